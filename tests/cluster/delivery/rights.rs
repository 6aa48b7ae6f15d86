//! The rights of a pass are enough, and it needs each of them.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use control_plane::{Options, Pool, Workload, one_in};
use serde_json::{Value, json};

use super::{list, root};
use crate::{
    passes::Passes,
    policy::{policy, with},
};

const ACCOUNT: &str = "system:serviceaccount:node-rotation-system:noderotation";

/// One verb in one rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Right {
    /// The namespace of the Role. `None` for the ClusterRole.
    namespace: Option<String>,
    role: String,
    rule: usize,
    group: String,
    resource: String,
    verb: String,
}

impl Right {
    /// The answer of the API server without this right.
    fn refusal(&self) -> String {
        format!("cannot {} resource \"{}\"", self.verb, self.resource)
    }

    /// Verb, group and resource, as in the audit log.
    fn used(&self) -> (String, String, String) {
        (self.verb.clone(), self.group.clone(), self.resource.clone())
    }

    fn args(&self) -> Vec<String> {
        match &self.namespace {
            Some(namespace) => vec!["role".into(), self.role.clone(), format!("--namespace={namespace}")],
            None => vec!["clusterrole".into(), self.role.clone()],
        }
    }
}

/// The shipped roles.
fn roles() -> Vec<Value> {
    use serde::Deserialize;
    let text = std::fs::read_to_string(root().join("kustomize/without-cronjob/rbac.yaml")).unwrap();
    let documents = serde_yaml_ng::Deserializer::from_str(&text).map(|document| Value::deserialize(document).unwrap());
    documents.filter(|object| object["rules"].is_array()).collect()
}

fn rights() -> Vec<Right> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let mut rights = Vec::new();
    for role in roles() {
        for (rule, content) in role["rules"].as_array().unwrap().iter().enumerate() {
            for resource in content["resources"].as_array().unwrap() {
                rights.extend(content["verbs"].as_array().unwrap().iter().map(|verb| Right {
                    namespace: role["metadata"]["namespace"].as_str().map(str::to_owned),
                    role: text(&role["metadata"]["name"]),
                    rule,
                    group: text(&content["apiGroups"][0]),
                    resource: text(resource),
                    verb: text(verb),
                }));
            }
        }
    }
    // Passes can do without these: `doomed.rs` tries them.
    rights.retain(|right| !right.resource.starts_with("persistentvolume"));
    rights
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_fail_without_each_single_right_and_name_it() {
    let options = Options { pod_ready_delay: Duration::from_secs(2), ..Options::default() };
    let passes = Passes::start(options).await;
    forbidden(&passes).await;
    let pool = Pool::new("web").label("rotate", "web").expire_after("720h");
    passes.plane.install(&pool).await.unwrap();
    passes.plane.deploy(&Workload::new("web", "web").replicas(2).cpu("3")).await.unwrap();
    passes.plane.apply_objects(&[slow_drains()]).await.unwrap();

    let rotated = async |_: &_| passes.totals("web").await["success"].as_u64() >= Some(1);
    passes.until("a rotation has succeeded", Duration::from_secs(300), rotated).await;
    surge_that_fails(&passes).await;
    let (used, refused) = audited(&passes);
    assert_eq!(refused, BTreeSet::new(), "the shipped rights are enough");
    let unused: Vec<Right> = rights().into_iter().filter(|right| !used.contains(&right.used())).collect();
    assert_eq!(unused, [], "each shipped right is used");

    for right in rights().into_iter().step_by(one_in(3)) {
        let start = Instant::now();
        // This right is only used while a placeholder has no Node. So Karpenter must be stopped.
        let is_of_trouble = right.namespace.as_deref() == Some("node-rotation-system") && right.resource == "events";
        if is_of_trouble {
            let rests = async |_: &_| passes.anchor("web").await.is_none();
            passes.until("no rotation is in flight", Duration::from_secs(120), rests).await;
            passes.plane.stop_karpenter();
        }
        // Several roles grant the rights on Events.
        for same in rights().iter().filter(|other| other.used() == right.used()) {
            take_away(&passes, same).await;
        }
        let told = missed(&passes, &right).await;
        if is_of_trouble {
            passes.plane.start_karpenter().unwrap();
        }
        println!("without {right:?}: {told:?} after {:?}", start.elapsed());
        give_back(&passes).await;
    }
}

/// Lets an attempt fail, because its new node never becomes Ready. Later nodes become Ready again.
async fn surge_that_fails(passes: &Passes) {
    passes.plane.hold_new_nodes().unwrap();
    passes.plane.apply_objects(&[with(slow_drains(), "surge.readyTimeout", json!("8s"))]).await.unwrap();
    let failed = async |_: &_| passes.totals("web").await["failure"].as_u64() >= Some(1);
    passes.until("a surge has failed", Duration::from_secs(180), failed).await;
    passes.plane.release_new_nodes().unwrap();
    passes.plane.apply_objects(&[slow_drains()]).await.unwrap();
}

/// Every drain takes longer than estimated, so passes look for its cause. Failed attempts are soon repeated.
fn slow_drains() -> Value {
    with(with(policy("web"), "surge.drainEstimate", json!("1s")), "surge.retryBackoff", json!("5s"))
}

/// The requests of the program so far: allowed ones and refused ones.
type Asked = BTreeSet<(String, String, String)>;
fn audited(passes: &Passes) -> (Asked, Asked) {
    let (mut granted, mut refused) = (BTreeSet::new(), BTreeSet::new());
    for request in passes.requests().into_iter().filter(|request| !request.resource.is_empty()) {
        let list = if request.code == 403 { &mut refused } else { &mut granted };
        list.insert((request.verb, request.group, request.resource));
    }
    (granted, refused)
}

async fn take_away(passes: &Passes, right: &Right) {
    let role = roles()
        .into_iter()
        .find(|role| role["metadata"]["name"] == *right.role && role["metadata"]["namespace"].as_str() == right.namespace.as_deref());
    let mut verbs = role.unwrap()["rules"][right.rule]["verbs"].as_array().unwrap().clone();
    verbs.retain(|verb| *verb != *right.verb);
    let path = format!("/rules/{}", right.rule);
    let patch = match verbs.is_empty() {
        true => json!([{"op": "remove", "path": path}]),
        false => json!([{"op": "replace", "path": format!("{path}/verbs"), "value": verbs}]),
    };
    let (patch, args) = (format!("--patch={patch}"), right.args());
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    passes.plane.run_kubectl(&[&["patch", "--type=json", patch.as_str()], &args[..]].concat(), "").await.unwrap();
    if right.resource == "leases" && right.verb == "create" {
        passes.plane.run_kubectl(&["delete", "lease", "noderotation", "--namespace=node-rotation-system"], "").await.unwrap();
    }
}

/// Runs passes until one names the missing right. Returns its exit code.
async fn missed(passes: &Passes, right: &Right) -> Option<i32> {
    let start = Instant::now();
    loop {
        let pass = passes.pass().await;
        if pass.log.replace('\\', "").contains(&right.refusal()) {
            return pass.code;
        }
        if start.elapsed() > Duration::from_secs(120) {
            let (pool, state) = (passes.pool("web").await, passes.plane.describe_state().await);
            panic!("nothing misses {right:?}: {}\n{pool:#}\n{state}", pass.log);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Restores all rights, and waits until a pass succeeds.
async fn give_back(passes: &Passes) {
    passes.plane.apply_kustomization(&root().join("kustomize/without-cronjob")).await.unwrap();
    let start = Instant::now();
    loop {
        let pass = passes.pass().await;
        if pass.code == Some(0) && !pass.log.contains("cannot ") {
            return;
        }
        assert!(start.elapsed() < Duration::from_secs(60), "{}", pass.log);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Asks the API server if the program has rights that it must never have.
async fn forbidden(passes: &Passes) {
    let never = [
        "get secrets",
        "list secrets",
        "list secrets -n node-rotation-system",
        "get configmaps -n node-rotation-system",
        "delete nodes",
        "create nodes",
        "delete pods",
        "create pods",
        "patch pods",
        "delete pods -n kube-system",
        "create pods --subresource=eviction",
        "get pods -n default",
        "create pods --subresource=exec -n node-rotation-system",
        "get pods --subresource=log -n node-rotation-system",
        "patch pods -n node-rotation-system",
        "create nodeclaims.karpenter.sh",
        "delete nodepools.karpenter.sh",
        "patch nodepools.karpenter.sh --subresource=status",
        "patch nodes --subresource=status",
        "deletecollection nodeclaims.karpenter.sh",
        "patch rotationpolicies.noderotation.io",
        "create rotationpolicies.noderotation.io",
        "patch clusterroles.rbac.authorization.k8s.io",
        "escalate clusterroles.rbac.authorization.k8s.io",
        "impersonate users",
        "create serviceaccounts --subresource=token -n node-rotation-system",
        "patch leases.coordination.k8s.io/other -n node-rotation-system",
        "create leases.coordination.k8s.io -n kube-system",
        "patch cronjobs.batch -n node-rotation-system",
        "watch nodes",
        "delete events -n default",
    ];
    for question in never {
        let args: Vec<&str> = ["auth", "can-i", "--as", ACCOUNT].into_iter().chain(question.split(' ')).collect();
        // The answer `no` has exit code 1.
        let answer = passes.plane.run_kubectl(&args, "").await.err().map(|error| error.to_string()).unwrap_or_else(|| "yes".into());
        assert!(answer.contains("\nno"), "{question}: {answer}");
    }
    assert_eq!(
        list(&passes.plane, &["rolebindings", "--namespace=kube-system"])
            .await
            .iter()
            .filter(|one| one["metadata"]["name"] == "noderotation")
            .count(),
        0
    );
}
