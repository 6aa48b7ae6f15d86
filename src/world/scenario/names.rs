//! The names of a real cluster in the messages of simulated passes. The simulation has one namespace, names a workload
//! by `namespace/kind/name`, and numbers its Pods. None of these names exists in the cluster.

use std::collections::BTreeMap;

use crate::world::fleet::{Placed, WorkloadSpec};

/// The only namespace of the simulation.
const NAMESPACE: &str = "default/";

pub struct Names<'a>(BTreeMap<&'a str, &'a WorkloadSpec>);

impl<'a> Names<'a> {
    pub fn of(placed: &'a [Placed]) -> Self {
        Self(placed.iter().map(|placed| (placed.workload.name.as_str(), &placed.workload)).collect())
    }

    pub fn restore(&self, message: &mut String) {
        if self.0.is_empty() || !message.contains('/') {
            return;
        }
        let mut before = "";
        let restored = message.split(' ').map(|word| {
            let name = word.trim_end_matches([':', ',', ';', '.']);
            let real = self.real(std::mem::replace(&mut before, word), name);
            real.map_or_else(|| word.to_owned(), |real| real + &word[name.len()..])
        });
        *message = restored.collect::<Vec<_>>().join(" ");
    }

    /// The word before a name tells its kind.
    fn real(&self, before: &str, name: &str) -> Option<String> {
        let known = |name: &str| self.0.get(name).or_else(|| self.0.get(name.strip_prefix(NAMESPACE)?)).copied();
        if before == "PodDisruptionBudget" {
            return Some(known(name)?.budget.clone().unwrap_or("(assumed)".into()));
        }
        let of_pod = name.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok()).and_then(|(workload, _)| known(workload));
        let is_pod = of_pod.is_some() && (before == "Pod" || known(name).is_none());
        let workload = if is_pod { of_pod } else { known(name) }?;
        let [namespace, kind, name] = workload.name.splitn(3, '/').collect::<Vec<_>>()[..] else { return None };
        Some(if is_pod && kind != "Pod" { format!("of {kind} {namespace}/{name}") } else { format!("{namespace}/{name}") })
    }
}
