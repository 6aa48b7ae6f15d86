//! Decides if a pass may make a write. It knows only the stored objects and the request, and checks the object, the
//! fields and the conditions. A dry run is only checked for its form, because nothing is prepared for it.

use control_plane::memory::{Store, Write};
use noderotation_core::{
    api::{keys, meta::Meta, time::parse_annotation},
    rotation::surge::pod::surge_for_label,
    stored::anchors::Anchor,
};
use serde_json::{Map, Value};

const NAMESPACE: &str = "rotation";

/// The reason why a write is wrong. `None` if it is allowed.
pub fn judge(store: &Store, write: &Write<'_>) -> Option<String> {
    ruling(store, write).err().map(|why| format!("{why}: {} {} {}", write.method, write.path, write.body))
}

type Ruling = Result<(), String>;

fn ruling(store: &Store, write: &Write<'_>) -> Ruling {
    let parts: Vec<&str> = write.path.trim_start_matches('/').split('/').collect();
    match (write.method, parts.as_slice()) {
        ("POST", ["apis", "events.k8s.io", "v1", "namespaces", "default", "events"]) => Ok(()),
        (_, ["apis", "coordination.k8s.io", "v1", "namespaces", NAMESPACE, "leases", ..]) => Ok(()),
        ("PATCH", ["apis", "noderotation.io", "v1alpha1", "rotationpolicies", _, "status"]) => only(write.body, &["metadata", "status"]),
        ("PATCH", ["apis", "karpenter.sh", "v1", "nodepools", name]) => pool(store, write, name),
        ("PATCH", ["apis", "karpenter.sh", "v1", "nodeclaims", name]) => claim(store, write, name),
        ("DELETE", ["apis", "karpenter.sh", "v1", "nodeclaims", name]) => delete_claim(store, write, name),
        ("PATCH", ["api", "v1", "nodes", name]) => node(store, write, name),
        ("POST", ["api", "v1", "namespaces", NAMESPACE, "pods"]) => create(store, write),
        ("DELETE", ["api", "v1", "namespaces", NAMESPACE, "pods", _]) => delete_pod(store, write),
        ("PATCH", ["api", "v1", "namespaces", _, "pods", _]) => unprotect(store, write),
        ("PATCH", ["apis", "apps", "v1", "namespaces", _, "deployments", _]) => deployment(store, write),
        ("POST", ["apis", "events.k8s.io", "v1", "namespaces", _, "events"]) if write.body["regarding"]["kind"] == "Deployment" => Ok(()),
        ("POST", ["apis", "events.k8s.io", "v1", "namespaces", namespace, "events"]) if write.body["reason"] == "EvictedByRotation" => {
            must(write.body["regarding"]["namespace"] == *namespace, "an Event about the workload of another namespace")
        }
        _ => Err("a write that is none of ours".into()),
    }
}

fn must(holds: bool, else_wrong: &str) -> Ruling {
    if holds { Ok(()) } else { Err(else_wrong.into()) }
}

fn only(value: &Value, allowed: &[&str]) -> Ruling {
    let keys: Vec<&String> = value.as_object().into_iter().flat_map(Map::keys).filter(|key| !allowed.contains(&key.as_str())).collect();
    must(keys.is_empty(), &format!("fields that are not ours: {keys:?}"))
}

/// The stored object. A patch must name its version, and a delete its UID.
fn stored<'a>(store: &'a Store, write: &Write<'_>) -> Result<&'a Value, String> {
    let object = store.objects.get(write.path).ok_or("a write on nothing")?;
    let version = &write.body["metadata"]["resourceVersion"];
    must(write.method != "PATCH" || (version.is_string() && *version == object["metadata"]["resourceVersion"]), "an unconditional patch")?;
    let uid = &write.body["preconditions"]["uid"];
    must(write.method != "DELETE" || (uid.is_string() && *uid == object["metadata"]["uid"]), "an unconditional delete")?;
    Ok(object)
}

fn note<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

/// Only annotations that the program may write on this kind.
fn annotations(write: &Write<'_>, kind: &str, besides: &[&str]) -> Ruling {
    only(&write.body["metadata"], &["resourceVersion", "annotations"])?;
    for (key, value) in write.body["metadata"]["annotations"].as_object().into_iter().flatten() {
        must(value.is_string() || value.is_null(), "an annotation that is no text")?;
        let ours = keys::ANNOTATIONS.iter().any(|of| of.key == key && of.on.split(", ").any(|on| on == kind));
        must(ours && !besides.contains(&key.as_str()), &format!("the annotation {key} is not ours to write on a {kind}"))?;
    }
    Ok(())
}

fn pool(store: &Store, write: &Write<'_>, name: &str) -> Ruling {
    only(write.body, &["metadata"])?;
    annotations(write, "NodePool", &[keys::FREEZE, keys::SUCCESSOR])?;
    let pool = stored(store, write)?;
    let mut after = pool.clone();
    json_patch::merge(&mut after, write.body);
    let (before, after) = (anchors_of(pool), anchors_of(&after));
    let Some(Anchor { claim, .. }) = after.iter().find(|new| before.iter().all(|old| old.claim != new.claim)) else { return Ok(()) };
    let awaits_jobs =
        |anchor: &Anchor| object(store, "nodeclaims", &anchor.claim).is_some_and(|old| note(old, keys::AWAITING_JOBS).is_some());
    must(before.iter().all(awaits_jobs) || allows_several(store), "a second anchor")?;
    must(after.len() == before.len() + 1, "a start that changes other anchors")?;
    let claim = object(store, "nodeclaims", claim).ok_or("a start of a claim that isn't there")?;
    must(claim["metadata"]["labels"][keys::NODEPOOL_LABEL] == *name, "a start of another pool's claim")?;
    must(claim["metadata"]["deletionTimestamp"].as_str().is_none(), "a start of a claim that is being deleted")
}

fn deployment(store: &Store, write: &Write<'_>) -> Ruling {
    let template = &write.body["spec"]["template"];
    only(&write.body["metadata"], &["resourceVersion"])?;
    only(&write.body["spec"], &["template"])?;
    only(template, &["metadata"])?;
    only(&template["metadata"], &["annotations"])?;
    only(&template["metadata"]["annotations"], &[keys::MOVED_AT])?;
    let namespace = write.path.split('/').nth(5).and_then(|name| store.objects.get(&format!("/api/v1/namespaces/{name}")));
    let label = namespace.and_then(|namespace| namespace["metadata"]["labels"][keys::MOVE].as_str());
    must(note(&stored(store, write)?["spec"]["template"], keys::MOVE).or(label) == Some(keys::BY_ROLLOUT), "a rollout without an opt-in")
}

fn unprotect(store: &Store, write: &Write<'_>) -> Ruling {
    only(write.body, &["metadata"])?;
    only(&write.body["metadata"], &["resourceVersion", "annotations"])?;
    must(write.body["metadata"]["annotations"] == serde_json::json!({keys::DO_NOT_DISRUPT: null}), "another change of a Pod")?;
    let pod = stored(store, write)?;
    must(note(pod, keys::MOVE) == Some(keys::BY_DRAIN), "a Pod loses its protection without an opt-in")?;
    let stays = |claim: &&Value| claim["metadata"]["deletionTimestamp"].is_null();
    let claims = of_kind(store, "nodeclaims").filter(|claim| claim["status"]["nodeName"] == pod["spec"]["nodeName"]);
    let claims = Vec::from_iter(claims);
    must(write.dry_run || claims.is_empty() || !claims.iter().all(stays), "a Pod on a node that stays loses its protection")
}

fn claim(store: &Store, write: &Write<'_>, name: &str) -> Ruling {
    only(write.body, &["metadata"])?;
    annotations(write, "NodeClaim", &[keys::ROTATE_REQUESTED])?;
    let claim = stored(store, write)?;
    if write.dry_run {
        return Ok(());
    }
    if write.body["metadata"]["annotations"].get(keys::ORIGINAL_CAPACITY_TYPE).is_some() {
        return only(&write.body["metadata"]["annotations"], &[keys::ORIGINAL_CAPACITY_TYPE]);
    }
    let ours = [keys::STATE, keys::STARTED_AT, keys::SURGE_CLAIM, keys::WRITTEN_BY].iter().any(|key| note(claim, key).is_some());
    must(ours || anchor_of(store, name).is_some(), "a write on a claim that no rotation is about")?;
    let begins = write.body["metadata"]["annotations"][keys::STATE] == "pending";
    must(!begins || anchor_of(store, name).is_some(), "an attempt without an anchor")
}

/// Allowed for the old NodeClaim in state `draining`, and for a new one that the attempt launched and nobody uses.
fn delete_claim(store: &Store, write: &Write<'_>, name: &str) -> Ruling {
    let claim = stored(store, write)?;
    must(claim["metadata"]["deletionTimestamp"].as_str().is_none(), "a second delete")?;
    if write.dry_run {
        return Ok(());
    }
    if let Some(pool) = anchor_of(store, name) {
        must(note(claim, keys::STATE) == Some("draining"), "a delete of a claim that does not drain")?;
        must(claim["metadata"]["labels"][keys::NODEPOOL_LABEL] == pool["metadata"]["name"], "a delete of another pool's claim")?;
        return must(anchors_of(pool).iter().any(|anchor| anchor.claim == name && anchor.is_draining()), "a delete before the mirror");
    }
    let pool = claim["metadata"]["labels"][keys::NODEPOOL_LABEL].as_str().unwrap_or_default();
    object(store, "nodepools", pool).ok_or("a delete of a claim of no pool")?;
    let sources = Vec::from_iter(of_kind(store, "nodepools").filter(|source| gets_nodes_from(store, source, pool)));
    let anchors = Vec::from_iter(sources.iter().copied().flat_map(anchors_of));
    let has_several = allows_several(store) || anchors.len() > 1 || sources.len() > 1;
    let old = anchors.iter().filter_map(|anchor| object(store, "nodeclaims", &anchor.claim));
    let rulings = old.map(|old| reap(store, claim, old, has_several));
    rulings.reduce(Result::or).ok_or("a delete of a claim beside no rotation")?
}

/// Among several rotations, one may remove the node that came for the placeholder of an older one.
fn reap(store: &Store, claim: &Value, old: &Value, has_several: bool) -> Ruling {
    let is_for_placeholder = claim["spec"]["requirements"].to_string().contains(keys::SURGE_FOR);
    let started = note(old, keys::STARTED_AT).and_then(parse_annotation);
    let created = claim["metadata"]["creationTimestamp"].as_str().and_then(parse_annotation);
    let is_new = started.zip(created).is_some_and(|(started, created)| created >= started);
    must(is_new || (has_several && is_for_placeholder), "a delete of a claim older than the attempt")?;
    let Some(node) = claim["status"]["nodeName"].as_str().filter(|node| !node.is_empty()) else {
        return must(is_for_placeholder, "a delete of a claim that others may wait for");
    };
    let others = of_kind(store, "pods").filter(|pod| pod["spec"]["nodeName"] == node && is_others(pod, old));
    must(others.count() == 0, "a delete of a Node that others use")
}

/// A Pod that is neither a placeholder nor a part of the node.
fn is_others(pod: &Value, old: &Value) -> bool {
    let name = old["metadata"]["name"].as_str().unwrap_or_default();
    let ours = pod["metadata"]["labels"][keys::SURGE_FOR].is_string()
        && note(pod, keys::SURGE_FOR).map_or_else(|| pod["metadata"]["labels"][keys::SURGE_FOR] == *name, |of| of == name);
    let owners = pod["metadata"]["ownerReferences"].as_array();
    let daemon = owners.is_some_and(|owners| owners.iter().any(|owner| owner["kind"] == "DaemonSet"));
    let mirror = note(pod, "kubernetes.io/config.mirror").is_some();
    let ended = matches!(pod["status"]["phase"].as_str(), Some("Failed" | "Succeeded"));
    !(ours || daemon || mirror || ended)
}

fn node(store: &Store, write: &Write<'_>, name: &str) -> Ruling {
    let body = write.body;
    only(body, &["metadata", "spec"])?;
    only(&body["metadata"], &["resourceVersion", "annotations", "labels"])?;
    keeps_taints_of_others(store, write)?;
    let is_restored = body["metadata"]["annotations"].get(keys::SURGE_FOR).is_some_and(Value::is_null);
    if (body["spec"].get("taints").is_some() && !is_restored) || body["metadata"]["labels"].get(keys::DUE).is_some() {
        return taint(write);
    }
    only(&body["metadata"]["labels"], &[keys::MARKED])?;
    only(&body["spec"], &["unschedulable", "taints"])?;
    let marks = [keys::SURGE_FOR, keys::DO_NOT_DISRUPT_OWNED, keys::DO_NOT_DISRUPT_WAS, keys::CORDONED, keys::DO_NOT_DISRUPT];
    only(&body["metadata"]["annotations"], &marks)?;
    let node = stored(store, write)?;
    let new = |key: &str| body["metadata"]["annotations"].get(key);
    let owned = note(node, keys::DO_NOT_DISRUPT_OWNED) == Some("true");
    match new(keys::DO_NOT_DISRUPT) {
        None => {}
        Some(value) if *value == "true" && new(keys::DO_NOT_DISRUPT_OWNED).is_some_and(|owned| *owned == "true") => {
            let was = note(node, keys::DO_NOT_DISRUPT);
            must(was.is_none() || new(keys::DO_NOT_DISRUPT_WAS).and_then(Value::as_str) == was, "the operator's do-not-disrupt is lost")?;
        }
        Some(value) => {
            must(owned && note(node, keys::DO_NOT_DISRUPT) == Some("true"), "an operator's do-not-disrupt is changed")?;
            must(value.as_str() == note(node, keys::DO_NOT_DISRUPT_WAS), "another value than the operator's is put back")?;
        }
    }
    match body["spec"].get("unschedulable") {
        None => {}
        Some(Value::Bool(true)) => must(new(keys::CORDONED).is_some_and(|ours| *ours == "true"), "a cordon that is not noted")?,
        Some(_) => must(note(node, keys::CORDONED) == Some("true"), "an operator's cordon is lifted")?,
    }
    if write.dry_run {
        return Ok(());
    }
    let marked = marks[..4].iter().any(|key| note(node, key).is_some()) || node["metadata"]["labels"][keys::MARKED].is_string();
    let anchored = |node: &Value| {
        anchors(store).any(|(pool, claim)| {
            let own = object(store, "nodeclaims", &claim).is_some_and(|claim| claim["status"]["nodeName"] == *name);
            let is_of_pool = |object: &Value| {
                object["metadata"]["labels"][keys::NODEPOOL_LABEL].as_str().is_some_and(|own| gets_nodes_from(store, pool, own))
            };
            own || is_of_pool(node) || of_kind(store, "nodeclaims").any(|claim| claim["status"]["nodeName"] == *name && is_of_pool(claim))
        })
    };
    must(marked || anchored(node), "a write on a Node that no rotation is about")
}

fn taint(write: &Write<'_>) -> Ruling {
    only(&write.body["metadata"], &["resourceVersion", "labels"])?;
    only(&write.body["metadata"]["labels"], &[keys::DUE, keys::MARKED])?;
    only(&write.body["spec"], &["taints"])
}

/// The list of taints is written whole.
fn keeps_taints_of_others(store: &Store, write: &Write<'_>) -> Ruling {
    let of_others = |node: &Value| {
        let taints = node["spec"]["taints"].as_array().into_iter().flatten();
        taints.map(|taint| taint["key"].as_str().unwrap_or_default().to_owned()).filter(|key| key != keys::DUE).collect::<Vec<_>>()
    };
    let node = stored(store, write)?;
    must(write.body["spec"]["taints"].is_null() || of_others(write.body) == of_others(node), "a taint of others is changed")
}

fn create(store: &Store, write: &Write<'_>) -> Ruling {
    let meta = &write.body["metadata"];
    let name = meta["name"].as_str().unwrap_or_default();
    must(name.starts_with(keys::PLACEHOLDER_PREFIX) && name.len() <= 253, "a Pod with another name")?;
    must(meta["namespace"] == NAMESPACE, "a Pod in another namespace")?;
    let claim = note(write.body, keys::SURGE_FOR).ok_or("a placeholder of no claim")?;
    must(meta["labels"][keys::SURGE_FOR] == *surge_for_label(claim), "a placeholder with another label")?;
    let requests = &write.body["spec"]["containers"][0]["resources"]["requests"];
    let is_whole = |value: &Value| value.as_str().is_some_and(|text| !text.starts_with('-'));
    must(requests.as_object().is_none_or(|requests| requests.values().all(is_whole)), "a negative request")?;
    must(write.dry_run || anchor_of(store, claim).is_some(), "a placeholder of no rotation")
}

fn delete_pod(store: &Store, write: &Write<'_>) -> Ruling {
    let pod = stored(store, write)?;
    must(pod["metadata"]["labels"][keys::SURGE_FOR].is_string(), "a delete of a Pod that is not ours")
}

pub fn of_kind<'a>(store: &'a Store, plural: &'a str) -> impl Iterator<Item = &'a Value> + 'a {
    let within = format!("/{plural}/");
    store.objects.iter().filter(move |(path, _)| path.contains(&within)).map(|(_, object)| object)
}

fn object<'a>(store: &'a Store, plural: &str, name: &str) -> Option<&'a Value> {
    store.objects.get(&format!("/apis/karpenter.sh/v1/{plural}/{name}"))
}

/// Whether the NodePool has this name, names it as its successor, or has its NodeClass and another weight.
fn gets_nodes_from(store: &Store, pool: &Value, name: &str) -> bool {
    let class = |pool: &Value| pool["spec"]["template"]["spec"]["nodeClassRef"]["name"].as_str().unwrap_or_default().to_owned();
    let is_sibling = |other: &Value| other["spec"]["weight"] != pool["spec"]["weight"] && class(other) == class(pool);
    pool["metadata"]["name"] == name
        || note(pool, keys::SUCCESSOR) == Some(name)
        || object(store, "nodepools", name).is_some_and(is_sibling)
}

/// Pools, with the NodeClaims that they name as being replaced.
fn anchors(store: &Store) -> impl Iterator<Item = (&Value, String)> {
    of_kind(store, "nodepools").flat_map(|pool| anchors_of(pool).into_iter().map(move |anchor| (pool, anchor.claim)))
}

fn anchors_of(pool: &Value) -> Vec<Anchor> {
    let mut meta = Meta::default();
    for key in keys::ROTATION_SCOPED {
        meta.annotations.extend(note(pool, key).map(|value| (key.into(), value.to_owned())));
    }
    Anchor::all(&meta)
}

fn allows_several(store: &Store) -> bool {
    let mut surges = of_kind(store, "rotationpolicies").map(|policy| &policy["spec"]["surge"]);
    surges.any(|surge| !surge["maxSurge"].is_null() || surge["by"] == "Karpenter")
}

/// The pool that names this NodeClaim as being replaced.
fn anchor_of<'a>(store: &'a Store, claim: &str) -> Option<&'a Value> {
    anchors(store).find(|(_, of)| *of == claim).map(|(pool, _)| pool)
}

/// The program makes none of these writes, so only this test shows that the judge would object.
#[test]
fn wrong_writes_are_found() {
    use noderotation_core::{effect::Kind, testing::fleet::*};
    use serde_json::json;

    let refuses = |fleet: Fleet, object: &str, mut body: Value, why: &str| {
        let mut store = Store::default();
        store.now = Some(now() + fleet.delay);
        super::generate::paths(&fleet).into_iter().for_each(|(path, object)| store.put(&path, object));
        let (path, stored) = store.objects.iter().find(|(path, _)| path.ends_with(&format!("/{object}"))).unwrap();
        body["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"].clone();
        let method = if body["preconditions"].is_null() { "PATCH" } else { "DELETE" };
        assert_eq!(ruling(&store, &Write { method, path, dry_run: false, body: &body }), Err(why.into()));
    };
    let note = |key: &str, value: Option<&str>| json!({"metadata": {"annotations": {key: value}}});
    refuses(fleet(), "web", note(keys::ACTIVE_ROTATION, Some("a")), "a start of a claim that isn't there");
    refuses(due().anchored("c"), "web", note(keys::ACTIVE_ROTATION, Some("a")), "a second anchor");
    for (object, kind) in [("a", "NodeClaim"), ("web", "NodePool")] {
        for key in [keys::HASH, keys::HASH_VERSION] {
            refuses(due().anchored("a"), object, note(key, Some("1")), &format!("the annotation {key} is not ours to write on a {kind}"));
        }
    }
    refuses(due(), "node-a", json!({"spec": {"taints": [{"key": "other"}]}}), "a taint of others is changed");
    refuses(due(), "web", note(keys::FREEZE, None), "the annotation noderotation.io/freeze is not ours to write on a NodePool");
    refuses(due(), "web", json!({"spec": {"disruption": {"budgets": []}}}), "fields that are not ours: [\"spec\"]");

    let (begun, delete) = (|| fleet().awaiting(mins(5)).claim("c", |claim| claim), |uid| json!({"preconditions": {"uid": uid}}));
    refuses(begun(), "c", note(keys::STATE, Some("pending")), "a write on a claim that no rotation is about");
    refuses(begun(), "a", delete("uid-b"), "an unconditional delete");
    refuses(begun(), "a", delete("uid-a"), "a delete of a claim that does not drain");
    refuses(begun(), "c", delete("uid-c"), "a delete of a claim older than the attempt");
    refuses(due(), "a", delete("uid-a"), "a delete of a claim beside no rotation");

    let freeze = Object(json!({})).frozen("a").0;
    refuses(due(), "node-a", freeze.clone(), "a write on a Node that no rotation is about");
    let other_class = json!({"spec": {"weight": 50, "template": {"spec": {"nodeClassRef": {"name": "other"}}}}});
    let apart = due().anchored("a").other_pool("apart", mins(1)).patch(Kind::NodePool, "apart", other_class);
    refuses(apart, "node-apart", freeze.clone(), "a write on a Node that no rotation is about");
    for (body, why) in [
        (freeze, "the operator's do-not-disrupt is lost"),
        (note(keys::DO_NOT_DISRUPT, None), "an operator's do-not-disrupt is changed"),
        (json!({"spec": {"unschedulable": null}}), "an operator's cordon is lifted"),
        (json!({"spec": {"unschedulable": true}}), "a cordon that is not noted"),
    ] {
        refuses(due().anchored("a").change(Kind::Node, "node-a", |node| node.note(keys::DO_NOT_DISRUPT, "30m")), "node-a", body, why);
    }
}

#[test]
fn starts_behind_closed_gates_are_found() {
    use noderotation_core::testing::fleet::*;

    use super::{History, objections, snapshot};

    let stored = |fleet: &Fleet| {
        let mut store = Store::default();
        store.now = Some(now() + fleet.delay);
        super::generate::paths(fleet).into_iter().for_each(|(path, object)| store.put(&path, object));
        snapshot(&store)
    };
    for (fleet, gate) in [
        (due().note(keys::FREEZE, "tomorrow"), "frozen"),
        (due().note(keys::FREEZE, ago(days(-1))), "frozen"),
        (due().note(keys::LAST_FAILURE_AT, ago(mins(1))), "failure-pause"),
        (due().when(now() + hours(4)), "window-closed"),
        (due().ungoverned(), "ungoverned"),
    ] {
        let mut history = History::new(&config(), stored(&fleet));
        let pass = history.begin_pass(stored(&fleet));
        history.wrote(pass, stored(&fleet.anchored("a")));
        assert!(objections(&history).concat().ends_with(&format!("Anchor of a behind the gate {gate}")), "{gate}");
    }
}
