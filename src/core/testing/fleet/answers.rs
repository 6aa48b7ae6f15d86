//! The answers of the cluster to the lists and the questions of a pass.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fleet, Object, typed};
use crate::{
    api::{karpenter::Node, keys, pod::Pod, query::QueryResult, shared::Shared},
    effect::{ClaimWrite, Effect, Kind},
    pods::workload::Workload,
    pods::{local_volumes::LocalVolumes, nodes_of_pods_with},
    policy::read,
    view::{Answer, NO_POOL, Need, Unread, View, Volume},
};

impl Fleet {
    fn all(&self, kind: Kind) -> impl Iterator<Item = (String, &Object)> {
        self.objects.iter().filter(move |((of, _), _)| *of == kind).map(|((_, name), object)| (name.clone(), object))
    }

    /// The answers to the lists.
    pub fn load(&self) -> View {
        let has = |object: &Object, key: &str| object.0["metadata"]["labels"].get(key).is_some();
        View {
            policies: self.policies.iter().map(|(name, policy)| (name.clone(), read::policy(policy))).collect(),
            pools: self.all(Kind::NodePool).map(|(name, object)| (name, typed(&object.0))).collect(),
            claims: self.all(Kind::NodeClaim).map(|(name, object)| (name, typed(&object.0))).collect(),
            placeholders: self
                .all(Kind::Pod)
                .filter(|(_, pod)| has(pod, keys::SURGE_FOR))
                .map(|(name, object)| (name, typed(&object.0)))
                .collect(),
            marked: self
                .all(Kind::Node)
                .filter(|(_, node)| has(node, keys::MARKED))
                .map(|(name, node)| (name, metadata(node).into()))
                .collect(),
            unreadable: self.unreadable.clone(),
            ..View::default()
        }
    }

    /// A Pod's node that the fleet doesn't have belongs to no pool, unless its name says that it is gone.
    fn other_nodes(&self) -> BTreeMap<String, Shared<Node>> {
        let nodes = self.all(Kind::Pod).filter_map(|(_, pod)| pod.0["spec"]["nodeName"].as_str()).filter(|node| *node != "gone");
        nodes.map(|node| (node.into(), Shared::default())).collect()
    }

    /// Answers what is asked.
    pub fn answer(&self, view: &mut View, needs: &BTreeSet<Need>) {
        let facts = &mut view.facts;
        facts.min_ready = self.min_ready.clone();

        for need in needs {
            if let Some(why) = self.failing.get(need) {
                facts.failed.insert(need.clone(), Unread::Failed(why.clone()));
                continue;
            }
            match need {
                Need::NodesOfPool(pool) if pool == NO_POOL => drop(facts.nodes_of_pool.insert(pool.clone(), self.other_nodes().into())),
                Need::Scales(namespace, controller) => drop(facts.scales.insert((namespace.clone(), *controller), self.scales.clone())),
                Need::Scale(workload) => drop(facts.scale.insert(workload.clone(), None)),
                Need::NodesOfPool(pool) => {
                    let nodes = self.all(Kind::Node).filter(|(_, node)| node.0["metadata"]["labels"][keys::NODEPOOL_LABEL] == *pool);
                    let nodes: BTreeMap<String, Shared<Node>> = nodes.map(|(name, node)| (name, metadata(node).into())).collect();
                    facts.nodes_of_pool.insert(pool.clone(), nodes.into());
                }
                Need::Node(name) => {
                    let node = self.objects.get(&(Kind::Node, name.clone())).map(|node| typed(&node.0));
                    facts.nodes.insert(name.clone(), node);
                }
                Need::PodsOn(node) => {
                    let pods = self.all(Kind::Pod).filter(|(_, pod)| pod.0["spec"]["nodeName"] == *node);
                    facts.pods_on.insert(node.clone(), pods.map(|(_, pod)| typed::<Pod>(&pod.0)).collect());
                }
                Need::PodsOf(workload) => {
                    let replicas = facts.pods_of.entry(workload.clone()).or_default();
                    let pods = self.all(Kind::Pod).map(|(_, pod)| typed(&pod.0));
                    pods.filter(|pod| Workload::all_of(pod).any(|own| own == *workload)).for_each(|pod| replicas.add(&pod));
                    if self.is_over_limit {
                        facts.some_pods_of.extend(facts.pods_of.remove_entry(workload));
                        facts.failed.insert(need.clone(), Unread::OverLimit("too many".into()));
                    }
                }
                Need::Deployment(namespace, name) => {
                    let found = self.objects.get(&(Kind::Deployment, name.clone())).map(|found| typed(&found.0));
                    facts.deployments.insert((namespace.clone(), name.clone()), found);
                }
                Need::RolloutNamespaces => facts.rollout_namespaces = Some(self.rollout_namespaces.iter().cloned().collect()),
                Need::BudgetsIn(namespace) => {
                    let budgets = self.budgets.iter().filter(|budget| budget["metadata"]["namespace"] == *namespace).map(typed);
                    facts.budgets.insert(namespace.clone(), budgets.collect());
                }
                Need::LocalVolumes => facts.local_volumes = Some(LocalVolumes::among(&self.volumes, |name| name.starts_with("node-"))),
                Need::CsiDrivers(node) => {
                    facts.csi_drivers.insert(node.clone(), self.csi_drivers.get(node).cloned().unwrap_or(Some(Vec::new())));
                }
                Need::PodsWith(namespace, labels) => {
                    let pods = Vec::from_iter(self.all(Kind::Pod).map(|(_, pod)| typed::<Pod>(&pod.0)));
                    facts.pods_with.insert((namespace.clone(), labels.clone()), nodes_of_pods_with(&pods, namespace, labels));
                }
                Need::Volume(namespace, claim) => {
                    let key = (namespace.clone(), claim.clone());
                    let volume = self.volumes.get(&key).or(self.volume.as_ref()).cloned();
                    facts.volumes.insert(key, volume.unwrap_or(Volume::Unbound));
                }
                Need::BlockedClaims => facts.blocked_claims = Some(self.said_of_claims.clone()),
                Need::Query(query) => drop(facts.queries.insert(query.clone(), self.query.clone().unwrap_or(QueryResult::Empty))),
                Need::EventsAbout(pod) => {
                    facts.events.insert(pod.clone(), self.said.clone());
                }
                Need::DryRun(dry_run) => drop(facts.dry_runs.insert(dry_run.clone(), self.try_write(&dry_run.0))),
            }
        }
    }

    fn try_write(&self, write: &Effect) -> Answer {
        let kind = match write {
            Effect::Claim(_, ClaimWrite::Delete { .. }) => "delete",
            Effect::Claim(..) => "stamp",
            Effect::Node(..) => "hold",
            Effect::Pool(..) | Effect::Placeholder(_) => "create",
            Effect::Deployment { .. } | Effect::Unprotect { .. } => "patch",
        };
        self.answers.get(&(kind, write.target().name)).cloned().unwrap_or(Answer::Agreed { after: None })
    }
}

/// A Node as a metadata list has it.
fn metadata(node: &Object) -> Node {
    Node { metadata: typed(&node.0["metadata"]), ..Node::default() }
}
