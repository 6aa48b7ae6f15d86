//! The rights of a pass are enough, and it needs each of them.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use control_plane::{ACCOUNT, Options, Pool, Workload, one_in};
use serde_json::{Value, json};

use super::{list, root};
use crate::{
    passes::Passes,
    policy::{With, policy},
};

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
    // Passes can do without these: `doomed.rs`, `workloads.rs` and `successor.rs` try them.
    rights.retain(|right| !right.resource.starts_with("persistentvolume") && right.group != "apps" && right.resource != "csinodes");
    rights
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_fail_without_each_single_permission_and_name_it() {
    let options = Options { pod_ready_delay: Duration::from_secs(2), ..Options::default() };
    let passes = Passes::start(options).await;
    forbidden(&passes).await;
    let pool = Pool::new("web").label("rotate", "web").expire_after("720h");
    passes.install(&pool).await;
    passes.deploy(&Workload::new("web", "web").replicas(2).cpu("3")).await;
    passes.apply(&[slow_drains()]).await;

    let rotated = async || passes.totals("web").await["success"].as_u64() >= Some(1);
    passes.until("a rotation has succeeded", rotated).await;
    surge_that_fails(&passes).await;
    let requests = passes.requests();
    let refused = requests.iter().find(|request| request.code == 403);
    assert!(refused.is_none(), "the shipped rights are enough: {refused:#?}");
    let used: BTreeSet<_> = requests.into_iter().map(|request| (request.verb, request.group, request.resource)).collect();
    let unused: Vec<Right> = rights().into_iter().filter(|right| !used.contains(&right.used())).collect();
    assert_eq!(unused, [], "each shipped right is used");

    for right in rights().into_iter().step_by(one_in(3)) {
        let start = Instant::now();
        // This right is only used while a placeholder has no Node. So Karpenter must be stopped.
        let is_of_trouble = right.namespace.as_deref() == Some("node-rotation-system") && right.resource == "events";
        if is_of_trouble {
            let rests = async || passes.anchor("web").await.is_none();
            passes.until("no rotation is in flight", rests).await;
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
    passes.apply(&[slow_drains().with("surge.readyTimeout", "8s")]).await;
    let failed = async || passes.totals("web").await["failure"].as_u64() >= Some(1);
    passes.until("a surge has failed", failed).await;
    passes.plane.release_new_nodes().unwrap();
    passes.apply(&[slow_drains()]).await;
}

/// Every drain takes longer than estimated, so passes look for its cause. Failed attempts are soon repeated.
fn slow_drains() -> Value {
    policy("web").with("surge.drainEstimate", "1s").with("surge.retryBackoff", "5s")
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
    let kind = right.namespace.as_ref().map_or("clusterrole".into(), |namespace| format!("-n {namespace} role"));
    passes.kubectl(&format!("patch {kind} {} --type=json --patch={patch}", right.role)).await;
    if right.resource == "leases" && right.verb == "create" {
        passes.delete_lease().await;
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
        let answer = passes.plane.run_kubectl(&args, "").await.err().map(|error| error.0).unwrap_or_else(|| "yes".into());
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
