//! What a team sees of a rotation, if it may only read its own namespace.

use control_plane::{ControlPlane, Workload};
use serde_json::{Value, json};

use crate::{
    delivery::{
        admission::refused_as,
        kustomizations::{over, with_lines, without_karpenter},
    },
    passes::Passes,
    policy::by_placeholder,
    pools::pool,
    rollouts::COMPONENT,
};

const PASS: &str = "--as=system:serviceaccount:node-rotation-system:noderotation";
const REFUSED: &str = "metadata.namespace must be default";

/// Creates a namespace with a Deployment of the same name, and a user of that name who has the role `admin` there.
async fn add_team(passes: &Passes, team: &str) {
    passes.kubectl(&format!("create namespace {team}")).await;
    passes.kubectl(&format!("create rolebinding admin --clusterrole=admin --user={team} --namespace={team}")).await;
    let mut objects = Workload::new(team, "web").cpu("100m").without_budget().objects();
    objects.iter_mut().for_each(|object| object["metadata"]["namespace"] = json!(team));
    passes.apply(&objects).await;
    passes.kubectl(&format!("rollout status deployment/{team} --namespace={team} --timeout=5m")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_learns_in_its_namespace_why_its_pod_was_evicted() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    for team in ["shop", "billing"] {
        add_team(&passes, team).await;
    }
    let claim = passes.only_claim("web").await;
    let node = passes.node(&claim).await;
    passes.apply(&[by_placeholder("web")]).await;
    passes.request(&claim).await;
    let log = String::from_iter(passes.until_totals(&[("web", json!({"success": 1}))]).await.into_iter().map(|pass| pass.log));
    assert!(
        log.contains(&format!("the drain of Node {node} (NodeClaim {claim}) evicts Deployment billing/billing, Deployment shop/shop")),
        "{log}"
    );

    let as_team = async |words: &str| passes.kubectl(&format!("{words} --namespace=shop --as=shop")).await;
    let (events, described) = (as_team("events").await, as_team("describe deployment shop").await);
    println!("{events}");
    let message = format!("noderotation drains Node {node} at an administrator's request, which evicts Pod shop-");
    assert_eq!([&events, &described].map(|text| text.matches(&message).count()), [1, 1], "{events}{described}");
    assert!(!events.contains("billing"), "{events}");
}

fn event(changes: Value) -> String {
    let mut event = json!({
        "apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": {"name": "a", "namespace": "kube-system"},
        "eventTime": "2030-01-07T06:00:00.000000Z", "reportingController": "noderotation.io/noderotation", "reportingInstance": "a",
        "action": "Rotate", "reason": "EvictedByRotation", "type": "Normal",
        "regarding": {"apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": "kube-system", "name": "a"},
    });
    json_patch::merge(&mut event, &changes);
    event.to_string()
}

async fn is_allowed(plane: &ControlPlane, event: &str) -> bool {
    plane.run_kubectl(&["create", "--filename=-", "--dry-run=server", PASS], event).await.is_ok()
}

/// The chart has the same policy in both cases, as its own test shows.
#[tokio::test(flavor = "multi_thread")]
async fn a_pass_can_write_no_other_event_in_a_teams_namespace() {
    let passes = without_karpenter().await;
    let plane = &passes.plane;
    let refuses = async |event: &str| refused_as(plane, &[PASS], &["create", "--filename=-"], event, REFUSED).await;
    let allows_only_the_eviction = async || {
        for changes in [json!({"reason": "RolloutStarted"}), json!({"type": "Warning"}), json!({"reportingController": "karpenter"})] {
            refuses(&event(changes)).await;
        }
        assert!(is_allowed(plane, &event(json!({}))).await);
    };
    let about_a_rollout = event(json!({"reason": "RolloutFailed", "type": "Warning", "regarding": {"kind": "Deployment"}}));
    allows_only_the_eviction().await;
    refuses(&about_a_rollout).await;

    plane.apply_kustomization(with_lines(over("without-cronjob"), COMPONENT).path()).await.unwrap();
    passes.wait_for("the policy of the component is in effect", async || is_allowed(plane, &about_a_rollout).await).await;
    allows_only_the_eviction().await;
}
