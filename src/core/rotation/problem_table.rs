//! Defines every kind of entry of `status` in one table. `noderotation_problem` has a series for those that need action.

use serde::{Serialize, Serializer};

use crate::rotation::notice::Notice;

struct Row {
    /// The reason in JSON output and in the metric. It must not change.
    name: &'static str,
    lists: &'static [List],
    /// The alert that reports it, without the prefix `Noderotation`.
    alert: Option<&'static str>,
    hidden_by: &'static [Cover],
}

/// A list in the JSON output of `status`.
#[derive(PartialEq, Eq)]
enum List {
    NeedsYou,
    NotBack,
    Held,
    Warnings,
    Notes,
    /// The notes that the default screen leaves to `-o wide`.
    Details,
}

/// Another entry that says the same.
#[derive(PartialEq, Eq)]
enum Cover {
    /// This kind of entry about the same node or gate takes its place, also in JSON.
    Instead(Kind),
    /// The default screen only shows this kind of entry about the same node.
    OfNode(Kind),
    /// The default screen only shows this kind of entry about the same NodePool.
    OfPool(Kind),
}

macro_rules! problems {
    ($($kind:ident, [$($list:ident),*], $alert:expr, [$($cover:ident($by:ident)),*];)*) => {
        /// The kind of a problem or note. Kinds are ordered by their rank, the most serious first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $($kind,)* }

        const ROWS: &[Row] = &[$(Row {
            name: stringify!($kind),
            lists: &[$(List::$list),*],
            alert: $alert,
            hidden_by: &[$(Cover::$cover(Kind::$by)),*],
        },)*];

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];
        }
    };
}

// Columns: name, lists, alert, what hides it. The order is the rank. An Event of the same name is such an entry.
problems! {
    NewNodesBad, [NeedsYou, NotBack], Some("WorkloadNotBack"), [OfPool(Incident)];
    DrainForced, [NeedsYou, NotBack], Some("DrainForced"), [];
    WorkloadNotBack, [NeedsYou, NotBack], Some("WorkloadNotBack"), [OfPool(Incident)];
    DrainStuck, [NeedsYou], Some("DrainStuck"), [];
    DrainBlocked, [NeedsYou], Some("DrainBlocked"), [OfNode(DrainStuck)];
    DrainHangs, [NeedsYou], Some("ActionNeeded"), [Instead(DrainBlocked)];
    Frozen, [NeedsYou], Some("ActionNeeded"), [OfPool(Outage)];
    Unjudged, [NeedsYou], Some("NoSuccessfulPass"), [];
    Gate, [NeedsYou], Some("NeedsRepair"), [Instead(NodeNeedsRepair), Instead(QueryFailed)];
    DriftBudgetMissing, [NeedsYou], Some("ActionNeeded"), [];
    Expiring, [NeedsYou], Some("DeadlineNear"), [];
    Postponed, [NeedsYou], Some("Postponed"), [];
    NodeTooOld, [NeedsYou], Some("NodeTooOld"), [];
    NodeNeedsRepair, [NeedsYou], Some("NeedsRepair"), [];
    NodeHeld, [NeedsYou, Held], Some("NodesHeld"), [OfNode(Incident), OfNode(FailedRollouts)];
    NodeUnjudged, [NeedsYou], Some("NodesHeld"), [];
    PodFitsNoNewNode, [NeedsYou], Some("NodesHeld"), [];
    NoLaunches, [NeedsYou], Some("ActionNeeded"), [];
    CapacityShortage, [NeedsYou], Some("ActionNeeded"), [];
    QueryFailed, [NeedsYou, Notes], Some("NeedsRepair"), [];
    EndlessDrift, [NeedsYou, Notes], Some("EndlessDrift"), [];
    DriftStalled, [NeedsYou, Notes], Some("DriftStalled"), [];
    Ungoverned, [NeedsYou], Some("ActionNeeded"), [];
    UpgradeIncomplete, [NeedsYou], Some("ActionNeeded"), [];

    NotChecked, [Warnings], None, [];
    VolumesUnlisted, [Warnings], None, [];
    NoReadyPod, [Warnings], None, [OfPool(Incident)];
    RolloutFailed, [Warnings], None, [OfPool(FailedRollouts)];
    ForcedSoon, [Warnings], None, [OfNode(NodeHeld)];
    ExpiringLater, [Warnings], None, [OfPool(Outage), OfPool(FailedRollouts), OfPool(NodeNeedsRepair), OfNode(NodeHeld),
        OfNode(PodFitsNoNewNode)];
    BlackoutTooLong, [Warnings], None, [];

    AwaitingJobs, [Held], None, [];
    NextCanary, [Notes], None, [OfNode(Outage)];
    Requested, [Notes], None, [Instead(NodeHeld), Instead(Rotation)];
    NextNode, [Notes], None, [OfPool(Outage), OfPool(Unjudged), OfPool(Gate), OfPool(NodeNeedsRepair), OfPool(NoLaunches),
        OfPool(QueryFailed), OfPool(PausedByQuery)];
    Blackout, [Notes], None, [];
    WindowOpened, [Notes], None, [];
    RestartPending, [Notes], None, [OfPool(Restart)];
    PausedByQuery, [Notes], None, [];
    PauseOverridden, [Notes], None, [];
    DriftedNodesKept, [Notes], None, [];
    Moving, [Notes], None, [];
    NodesUnchecked, [Notes], None, [OfPool(Outage)];
    PaceLimited, [Details], None, [];
    RolloutOptOut, [Details], None, [];
    LabelWithoutEffect, [Notes], None, [];

    // A rotation in flight and the progress of a restart have their own fields in JSON.
    Rotation, [], None, [];
    Restart, [], None, [];
    // Only the default screen summarizes the moved workloads of a NodePool. With a broken one, that is also an outage.
    Incident, [], None, [];
    Outage, [], None, [];
    // It also summarizes the failed rollouts of a NodePool.
    FailedRollouts, [], None, [];
}

impl Kind {
    /// Returns the kind of entry that an Event is, if `status` lists it.
    pub fn of(event: &Notice) -> Option<Self> {
        Self::named(event.reason)
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the name of the alert that reports it.
    pub fn alert(self) -> Option<String> {
        self.row().alert.map(|alert| format!("Noderotation{alert}"))
    }

    pub fn needs_action(self) -> bool {
        self.row().lists.contains(&List::NeedsYou)
    }

    pub fn is_outage(self) -> bool {
        self.row().lists.contains(&List::NotBack)
    }

    pub fn is_hold(self) -> bool {
        self.row().lists.contains(&List::Held)
    }

    pub fn is_warning(self) -> bool {
        self.row().lists.contains(&List::Warnings)
    }

    pub fn is_note(self) -> bool {
        self.row().lists.contains(&List::Notes) || self.is_detail()
    }

    pub fn is_detail(self) -> bool {
        self.row().lists.contains(&List::Details)
    }

    /// Whether an entry of the other kind about the same node or gate takes its place.
    pub fn is_replaced_by(self, other: Self) -> bool {
        self.row().hidden_by.contains(&Cover::Instead(other))
    }

    /// Whether an entry of the other kind about the same node hides it on the default screen.
    pub fn is_hidden_on_node_by(self, other: Self) -> bool {
        self.row().hidden_by.contains(&Cover::OfNode(other))
    }

    /// Whether an entry of the other kind about the same NodePool hides it on the default screen.
    pub fn is_hidden_in_pool_by(self, other: Self) -> bool {
        self.row().hidden_by.contains(&Cover::OfPool(other))
    }

    const fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }
}

impl Serialize for Kind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}
