//! The world behind an API server in memory, so that whole passes with their real client run on it. Its time
//! is that of tokio's clock: with that clock paused, a pass takes no time but its waits.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::memory::{ApiServer, Models};
use noderotation::world::models::World;
use noderotation_core::{
    api::{
        json,
        karpenter::NodePool,
        keys,
        pod::Pod,
        state::State,
        time::{Time, later},
    },
    effect::{ClaimWrite, Effect, Kind, Patch, Target},
    view::{Facts, NO_NODE, Need},
};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::operator::Operator;

const NODEPOOLS: &str = "/apis/karpenter.sh/v1/nodepools";
const NODECLAIMS: &str = "/apis/karpenter.sh/v1/nodeclaims";
const NODES: &str = "/api/v1/nodes";
const BUDGETS: &str = "/poddisruptionbudgets";

/// The world, and its time at a moment of tokio's clock.
pub struct Served {
    pub world: World,
    begun: (Time, Instant),
}

pub type Server = ApiServer<Served>;

/// Serves a world from `now` on.
pub fn serve(world: World, now: Time) -> Server {
    ApiServer::over(Served { world, begun: (now, Instant::now()) })
}

/// Another server that goes on from where this one was last asked.
pub fn fork(server: &Server) -> Server {
    server.fork(|served| Served { world: served.world.clone(), begun: (served.world.now, Instant::now()) })
}

/// Moves the server's time on, as it seems to a process that was suspended.
pub fn leap(server: &Server, span: TimeDelta) {
    server.store(|store| store.models.begun.0 = later(store.models.begun.0, span));
}

/// Looks at the world as it is now.
pub fn look<T>(server: &Server, look: impl FnOnce(&World) -> T) -> T {
    server.store(|store| {
        store.time();
        look(&store.models.world)
    })
}

impl Models for Served {
    fn go_on(&mut self) -> Option<Time> {
        let (begin, moment) = self.begun;
        let now = later(begin, TimeDelta::from_std(Duration::from_secs(moment.elapsed().as_secs())).unwrap());
        if self.world.now < now {
            self.world.schedule();
            self.world.advance(now);
        }
        Some(now)
    }

    fn list(&self, collection: &str) -> Option<Vec<Value>> {
        let world = &self.world;
        Some(match collection {
            NODEPOOLS => world.view.pools.values().map(value).collect(),
            NODECLAIMS => world.view.claims.values().map(value).collect(),
            NODES => world.pools.iter().flat_map(|pool| pool.nodes.values()).map(value).collect(),
            path if path.ends_with(BUDGETS) => {
                let (_, namespace) = path.trim_end_matches(BUDGETS).rsplit_once("/namespaces/").unwrap_or(("", "default"));
                world.budgets(namespace).map(value).collect()
            }
            "/api/v1/pods" => pods(world),
            path if path.ends_with("/events") && !path.contains("/default/") => events(world),
            path if path.ends_with("/events") => Vec::new(),
            "/api/v1/namespaces/default/pods" => pods(world).into_iter().filter(|pod| pod["metadata"]["namespace"] == "default").collect(),
            path if path.ends_with("/pods") => world.view.placeholders.values().map(value).collect(),
            _ => return None,
        })
    }

    fn create(&mut self, collection: &str, object: &Value) -> bool {
        let is_placeholder = collection.ends_with("/pods") && object["metadata"]["labels"][keys::NODEPOOL_LABEL].is_string();
        if is_placeholder {
            self.world.add_placeholder(json::from_value::<Pod>(object).unwrap().into());
        }
        is_placeholder
    }

    fn patch(&mut self, collection: &str, name: &str, patch: &Value, after: &Value) {
        let world = &mut self.world;
        let kind = match collection {
            NODEPOOLS => Kind::NodePool,
            NODECLAIMS => Kind::NodeClaim,
            NODES => Kind::Node,
            path if path.ends_with(BUDGETS) => {
                return world.allow(name, after["spec"]["maxUnavailable"].as_u64().unwrap().try_into().unwrap());
            }
            _ => return,
        };
        world.patch(&Target { kind, namespace: String::new(), name: name.into() }, typed(patch));
        if let Some(pool) = world.pool_named(name).filter(|_| kind == Kind::NodePool && patch["spec"].is_object()) {
            let spec = json::from_value::<NodePool>(after).unwrap().spec;
            world.pools[pool].spec.pool.spec = spec.clone();
            world.view.pools.get_mut(name).unwrap().spec = spec;
            if patch["spec"]["template"].is_object() {
                world.change_template(pool);
            }
        }
    }

    fn delete(&mut self, collection: &str, name: &str) {
        let world = &mut self.world;
        if collection != NODECLAIMS {
            return world.remove_placeholder(name);
        }
        let Some(meta) = world.view.claims.get(name).map(|claim| &claim.metadata) else { return };
        match State::of(meta) {
            _ if meta.is_deleting() => {}
            State::Draining => drop(world.perform(&Effect::Claim(name.into(), ClaimWrite::Delete { uid: meta.uid.clone() }), "")),
            _ => world.delete_claim(name),
        }
    }
}

fn value(object: &impl serde::Serialize) -> Value {
    serde_json::to_value(object).unwrap()
}

/// All Pods: those on Nodes, and those that wait for one.
fn pods(world: &World) -> Vec<Value> {
    let nodes = world.pools.iter().flat_map(|pool| pool.nodes.keys().map(String::as_str));
    nodes.chain([NO_NODE]).flat_map(|node| world.objects_on(node)).map(|pod| value(&pod)).collect()
}

/// Karpenter's Events about placeholders.
fn events(world: &World) -> Vec<Value> {
    let mut facts = Facts::default();
    let about = world.view.placeholders.iter().filter_map(|(name, pod)| {
        world.answer(&Need::EventsAbout(name.clone()), &mut facts);
        let (reporter, said) = facts.events.remove(name)?.pop_first()?;
        Some(json!({"metadata": {"name": name}, "regarding": {"kind": "Pod", "name": name, "uid": pod.metadata.uid},
            "reportingController": reporter, "reason": said.reason, "note": said.message}))
    });
    about.collect()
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
