//! Admission of placeholders, for real writes and for dry runs: a ResourceQuota, or a LimitRange that refuses them or
//! gives them defaults. The exact rules and words of the API server are tested on a real one
//! (`tests/cluster/placeholder_obstacles.rs`).

use k8s_openapi::apimachinery::pkg::api::resource::Quantity as Amount;
use noderotation_core::{
    api::{pod::Pod, quantity::Quantity},
    pods::requests::effective_requests,
};

/// A LimitRange, by its effect on placeholders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitRange {
    /// It bounds whole Pods, and refuses one without limits: every placeholder.
    RefusesAll,
    /// It refuses containers that want more cpu than this, and gives the others that limit.
    Cpu(&'static str),
    /// It makes all of them ask for more than they did.
    Enlarges,
}

/// Those that operators set.
pub const LIMITS: [LimitRange; 4] = [LimitRange::RefusesAll, LimitRange::Cpu("3500m"), LimitRange::Cpu("16"), LimitRange::Enlarges];

/// The rules of the placeholders' namespace.
#[derive(Default)]
pub struct Admission {
    /// Whether a ResourceQuota allows no Pod.
    pub is_full: bool,
    pub limits: Option<LimitRange>,
}

impl Admission {
    /// The Pod as it would be stored.
    pub fn admit(&self, mut pod: Pod) -> Result<Pod, (u16, String)> {
        let wanted = effective_requests(&pod).unwrap().get("cpu");
        let resources =
            pod.spec.iter_mut().flat_map(|spec| spec.containers.iter_mut()).map(|container| container.resources.get_or_insert_default());
        match self.limits {
            _ if self.is_full => return Err((403, "exceeded quota: placeholders".into())),
            None => {}
            Some(LimitRange::RefusesAll) => return Err((403, "maximum cpu usage per Pod is 1.  No limit is specified".into())),
            Some(LimitRange::Cpu(most)) if wanted.0 > Quantity::parse(most).unwrap().0 => {
                return Err((422, format!("must be less than or equal to cpu limit of {most}")));
            }
            Some(LimitRange::Cpu(most)) => {
                resources.for_each(|of| drop(of.limits.get_or_insert_default().insert("cpu".into(), Amount(most.into()))))
            }
            Some(LimitRange::Enlarges) => {
                resources.for_each(|of| drop(of.requests.get_or_insert_default().insert("ephemeral-storage".into(), Amount("8Gi".into()))))
            }
        }
        Ok(pod)
    }
}
