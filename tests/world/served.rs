//! Embedded pools behind an API server in memory, so that whole passes with their real client run on them. Their time
//! is that of tokio's clock: with that clock paused, a pass takes no time but its waits.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::memory::{ApiServer, Models};
use noderotation::{
    api::{
        json,
        karpenter::NodePool,
        keys,
        pod::Pod,
        state::State,
        time::{Time, later},
    },
    effect::{ClaimWrite, Effect, Kind, Patch, Target},
    view::{Facts, Need, TERMINATING},
    world::pool::PoolWorld,
};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::operator::Operator;

const NODEPOOLS: &str = "/apis/karpenter.sh/v1/nodepools";
const NODECLAIMS: &str = "/apis/karpenter.sh/v1/nodeclaims";
const NODES: &str = "/api/v1/nodes";
const BUDGETS: &str = "/poddisruptionbudgets";

/// The pools, and their time at a moment of tokio's clock.
pub struct Served {
    pub pools: Vec<PoolWorld>,
    begun: (Time, Instant),
}

pub type Server = ApiServer<Served>;

/// Serves pools that are all at `now`.
pub fn serve(pools: Vec<PoolWorld>, now: Time) -> Server {
    ApiServer::over(Served { pools, begun: (now, Instant::now()) })
}

/// Another server that goes on from where this one was last asked.
pub fn fork(server: &Server) -> Server {
    server.fork(|served| Served { pools: served.pools.clone(), begun: (served.pools[0].now, Instant::now()) })
}

/// Moves the server's time on, as it seems to a process that was suspended.
pub fn leap(server: &Server, span: TimeDelta) {
    server.store(|store| store.models.begun.0 = later(store.models.begun.0, span));
}

/// Looks at the pools as they are now.
pub fn look<T>(server: &Server, look: impl FnOnce(&[PoolWorld]) -> T) -> T {
    server.store(|store| {
        store.time();
        look(&store.models.pools)
    })
}

impl Served {
    fn having(&mut self, collection: &str, name: &str) -> Option<&mut PoolWorld> {
        self.pools.iter_mut().find(|pool| match collection {
            NODEPOOLS => pool.name == name,
            NODECLAIMS => pool.view.claims.contains_key(name),
            NODES => pool.nodes.contains_key(name),
            path if path.ends_with(BUDGETS) => pool.workloads.iter().any(|workload| workload.spec.name == name),
            _ => pool.view.placeholders.contains_key(name),
        })
    }
}

impl Models for Served {
    fn go_on(&mut self) -> Option<Time> {
        let (begin, moment) = self.begun;
        let now = later(begin, TimeDelta::from_std(Duration::from_secs(moment.elapsed().as_secs())).unwrap());
        for pool in self.pools.iter_mut().filter(|pool| pool.now < now) {
            pool.schedule();
            pool.advance(now);
        }
        Some(now)
    }

    fn list(&self, collection: &str) -> Option<Vec<Value>> {
        let all = |of: &dyn Fn(&PoolWorld) -> Vec<Value>| Some(self.pools.iter().flat_map(of).collect());
        match collection {
            NODEPOOLS => all(&|pool| pool.view.pools.values().map(value).collect()),
            NODECLAIMS => all(&|pool| pool.view.claims.values().map(value).collect()),
            NODES => all(&|pool| pool.nodes.values().map(value).collect()),
            path if path.ends_with(BUDGETS) => {
                let (_, namespace) = path.trim_end_matches(BUDGETS).rsplit_once("/namespaces/").unwrap_or(("", "default"));
                all(&|pool| pool.budgets(namespace).iter().map(value).collect())
            }
            "/api/v1/pods" => all(&pods),
            path if path.ends_with("/events") && !path.contains("/default/") => all(&events),
            path if path.ends_with("/events") => all(&terminating),
            // Only placeholders are looked for in a namespace.
            path if path.ends_with("/pods") => all(&|pool| pool.view.placeholders.values().map(value).collect()),
            _ => None,
        }
    }

    fn create(&mut self, collection: &str, object: &Value) -> bool {
        let of_pool = |pool: &&mut PoolWorld| object["metadata"]["labels"][keys::NODEPOOL_LABEL] == pool.name.as_str();
        let Some(pool) = self.pools.iter_mut().find(of_pool).filter(|_| collection.ends_with("/pods")) else { return false };
        pool.add_placeholder(json::from_value::<Pod>(object).unwrap().into());
        true
    }

    fn patch(&mut self, collection: &str, name: &str, patch: &Value, after: &Value) {
        let Some(pool) = self.having(collection, name) else { return };
        let kind = match collection {
            NODEPOOLS => Kind::NodePool,
            NODECLAIMS => Kind::NodeClaim,
            NODES => Kind::Node,
            _ => return pool.allow(name, after["spec"]["maxUnavailable"].as_u64().unwrap().try_into().unwrap()),
        };
        pool.patch(&Target { kind, namespace: String::new(), name: name.into() }, typed(patch));
        if kind == Kind::NodePool && patch["spec"].is_object() {
            let spec = json::from_value::<NodePool>(after).unwrap().spec;
            pool.spec.pool.spec = spec.clone();
            pool.view.pools.get_mut(name).unwrap().spec = spec;
        }
    }

    fn delete(&mut self, collection: &str, name: &str) {
        let Some(pool) = self.having(collection, name) else { return };
        if collection != NODECLAIMS {
            return pool.remove_placeholder(name);
        }
        let meta = &pool.view.claims[name].metadata;
        match State::of(meta) {
            _ if meta.is_deleting() => {}
            State::Draining => drop(pool.perform(&Effect::Claim(name.into(), ClaimWrite::Delete { uid: meta.uid.clone() }), "")),
            _ => pool.delete_claim(name),
        }
    }
}

fn value(object: &impl serde::Serialize) -> Value {
    serde_json::to_value(object).unwrap()
}

/// All Pods: those on Nodes, and those that wait for one.
fn pods(pool: &PoolWorld) -> Vec<Value> {
    let bound = pool.nodes.keys().flat_map(|node| pool.objects_on(node));
    bound.chain(pool.pending.iter().filter_map(|id| pool.object(*id))).map(|pod| value(&pod)).collect()
}

/// Karpenter's Events about placeholders.
fn events(pool: &PoolWorld) -> Vec<Value> {
    let mut facts = Facts::default();
    let about = pool.view.placeholders.iter().filter_map(|(name, pod)| {
        pool.answer(&Need::EventsAbout(name.clone()), &mut facts);
        let (reporter, said) = facts.events.remove(name)?.pop_first()?;
        Some(json!({"metadata": {"name": name}, "regarding": {"kind": "Pod", "name": name, "uid": pod.metadata.uid},
            "reportingController": reporter, "reason": said.reason, "note": said.message}))
    });
    about.collect()
}

fn terminating(pool: &PoolWorld) -> Vec<Value> {
    let event = |(uid, note)| json!({"metadata": {"name": uid}, "regarding": {"kind": "NodeClaim", "uid": uid}, "reason": TERMINATING, "note": note});
    pool.claim_events(TERMINATING).into_iter().map(event).collect()
}

/// The part of a merge patch that the models keep: annotations, labels, taints and the cordon.
fn typed(patch: &Value) -> Patch {
    let annotations = patch["metadata"]["annotations"].as_object().into_iter().flatten();
    let mut typed = annotations.fold(Patch::default(), |typed, (key, value)| match value.as_str() {
        Some(value) => typed.set(key.clone(), value),
        None => typed.clear(key.clone()),
    });
    for (key, value) in patch["metadata"]["labels"].as_object().into_iter().flatten() {
        typed = typed.label(key.clone(), value.as_str());
    }
    if let Some(taints) = patch["spec"].get("taints") {
        typed = typed.taints(json::from_value(taints).unwrap());
    }
    match patch["spec"].get("unschedulable") {
        Some(cordoned) => typed.cordon(*cordoned == json!(true)),
        None => typed,
    }
}
