//! A gate: one reason why no rotation starts in a pool.

use std::fmt;

use serde::Serialize;

use crate::api::time::Time;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gate {
    pub code: GateCode,
    pub detail: String,
    /// When it opens by itself, where that is known.
    pub until: Option<Time>,
}

/// `gates::closed` collects them in this order. Their names for people are in kebab case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum GateCode {
    Conflict,
    InvalidPolicy,
    Finding,
    Suspended,
    Deleting,
    PoolNotReady,
    StaticPool,
    StillDraining,
    MaxInFlight,
    WindowClosed,
    Blackout,
    Frozen,
    Cooldown,
    FailurePause,
    Staggered,
    Settling,
    Paused,
    QueryFailed,
    /// This one and the next are found by a try to start.
    Refused,
    Headroom,
    PodStranded,
    NewNodesBad,
    NoLaunches,
    SharedBudget,
}

impl fmt::Display for GateCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// The reach of a closed gate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stops {
    /// It only spaces out starts, and opens without anybody's help.
    Starts,
    /// It stops drift and takes marks back, and opens without anybody's help.
    AllForNow,
    /// Karpenter replaces drifted nodes all the same.
    AllButDrift,
    All,
}

impl Gate {
    /// One that doesn't open at a known time.
    pub fn new(code: GateCode, detail: String) -> Self {
        Self { code, detail, until: None }
    }

    fn stops(&self) -> Stops {
        use GateCode::*;
        match self.code {
            StillDraining | MaxInFlight | Cooldown | Staggered | Settling | SharedBudget => Stops::Starts,
            NewNodesBad | NoLaunches | Paused => Stops::AllForNow,
            StaticPool => Stops::AllButDrift,
            Conflict | InvalidPolicy | Finding | Suspended | Deleting | PoolNotReady => Stops::All,
            WindowClosed | Blackout | Frozen | FailurePause => Stops::All,
            QueryFailed | Refused | Headroom | PodStranded => Stops::All,
        }
    }

    /// Whether it takes marks back.
    pub fn stops_karpenter(&self) -> bool {
        self.stops() != Stops::Starts
    }

    pub fn stops_drift(&self) -> bool {
        match self.stops() {
            Stops::Starts | Stops::AllButDrift => false,
            Stops::AllForNow | Stops::All => true,
        }
    }

    /// Whether it stays closed until somebody acts. No forecast counts on a window behind it, and none counts as missed.
    pub fn is_lasting(&self) -> bool {
        match self.stops() {
            Stops::Starts | Stops::AllForNow => false,
            Stops::AllButDrift | Stops::All => self.until.is_none(),
        }
    }
}
