//! Makes new Pods of workloads fail, as a bad node image (AMI) or a registry outage does. Only tests inject this.

use std::ops::Range;

use noderotation_core::api::{
    pod::{ContainerState, ContainerStateTerminated, ContainerStatus},
    time::{Time, later, to_api},
};

use super::{
    ScheduledEvent, World,
    pods::{Owner, Phase},
};
use crate::world::fleet::seconds;

/// A failure of the Pods that start in a period. All of them become Ready at its end.
#[derive(Debug, Clone)]
pub struct PodFault {
    pub period: Range<Time>,
    pub symptom: Symptom,
    pub nodes: FaultyNodes,
    /// The name of each affected workload contains this text.
    pub workloads: &'static str,
}

/// How a Pod fails. Times are in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    NeverReady,
    /// It is Ready for `up`, and then stays unready.
    Crash {
        up: i64,
    },
    /// It is Ready for `up` and unready for `down`, in turns.
    CrashLoop {
        up: i64,
        down: i64,
    },
    /// It is Ready for `up`, and then the kubelet evicts it. Later Pods of its workload never become Ready.
    Evicted {
        up: i64,
    },
}

/// The nodes on which Pods fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultyNodes {
    /// Those that are launched in the period of the fault.
    New,
    /// Those of them that are launched before this time. They stay faulty, and nothing drifts.
    NewUntil(Time),
    Any,
}

impl World {
    /// Injects this fault, or ends the present one.
    pub fn set_pod_fault(&mut self, fault: Option<PodFault>) {
        self.pod_fault = fault;
    }

    /// Makes a Pod Ready unless the fault prevents that, and schedules its crash if it has one.
    pub(super) fn become_ready(&mut self, id: u32) {
        match self.symptom_of(id) {
            None => self.set_ready(id, true),
            Some((Symptom::NeverReady, end)) => self.schedule_at(end, ScheduledEvent::PodUp(id)),
            Some((Symptom::Crash { up } | Symptom::CrashLoop { up, .. } | Symptom::Evicted { up }, _)) => {
                self.set_ready(id, true);
                self.schedule_after(up, ScheduledEvent::PodCrash(id));
            }
        }
    }

    /// Makes a Pod unready if the fault still applies, and schedules its restart.
    pub(super) fn crash_pod(&mut self, id: u32) {
        let restart = match self.symptom_of(id) {
            None => return,
            Some((Symptom::Evicted { .. }, _)) => return self.evict_by_kubelet(id),
            Some((Symptom::NeverReady | Symptom::Crash { .. }, end)) => end,
            Some((Symptom::CrashLoop { down, .. }, _)) => later(self.now, seconds(down)),
        };
        self.exit_container(id);
        self.schedule_at(restart, ScheduledEvent::PodUp(id));
        self.note_change();
    }

    /// Makes a Pod unready because its container has exited, and counts the restart.
    pub fn exit_container(&mut self, id: u32) {
        self.set_ready(id, false);
        let Some(status) = self.pods.get_mut(&id).and_then(|pod| pod.object.status.as_mut()) else { return };
        let restarts = status.container_statuses.iter().flatten().map(|container| container.restart_count).sum::<i32>();
        let terminated = Some(ContainerStateTerminated { finished_at: Some(to_api(self.now)) });
        let last_state = Some(ContainerState { waiting: None, terminated });
        status.container_statuses = Some(vec![ContainerStatus { restart_count: restarts + 1, last_state, ..ContainerStatus::default() }]);
    }

    /// Ends a Pod at once. A real one stays in the phase `Failed`, which passes ignore.
    fn evict_by_kubelet(&mut self, id: u32) {
        if let Owner::Workload(index) = self.pods[&id].owner {
            self.evicted_workloads.insert(index);
        }
        self.end_pod(id, true);
        self.note_change();
    }

    /// Returns how this Pod fails and until when, or `None` if the fault doesn't apply to it now.
    fn symptom_of(&self, id: u32) -> Option<(Symptom, Time)> {
        let fault = self.pod_fault.as_ref().filter(|fault| fault.period.contains(&self.now))?;
        let pod = self.pods.get(&id)?;
        let Owner::Workload(index) = pod.owner else { return None };
        let launched = self.view.claims.get(&self.hosts.get(pod.host?)?.claim)?.metadata.creation_timestamp?;
        let is_on_faulty_node = match fault.nodes {
            FaultyNodes::New => fault.period.contains(&launched),
            FaultyNodes::NewUntil(end) => (fault.period.start..end).contains(&launched),
            FaultyNodes::Any => true,
        };
        let is_affected = self.workloads[index].name.as_ref()?.name().contains(fault.workloads);
        let is_successor = pod.phase == Phase::Starting && self.evicted_workloads.contains(&index);
        let symptom = if is_successor { Symptom::NeverReady } else { fault.symptom };
        (is_on_faulty_node && is_affected).then_some((symptom, fault.period.end))
    }
}
