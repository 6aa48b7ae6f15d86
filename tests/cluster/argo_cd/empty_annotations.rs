//! Self-heal and Pod templates with an empty `annotations` key, as in "After a rollout" of `docs/gitops.md`.

use control_plane::{SLOW_START_ANNOTATION, Workload};
use serde_json::{Value, json};

use super::{
    applications::{Applications, SERVER_SIDE, sync_policy},
    platform::deployment,
};
use crate::{admission::mutate, chronicle::Chronicle, passes::Passes};

/// Each is a Deployment with its own Application, named after its `annotations` and its later remedy. All share a node.
const CASES: [&str; 4] = ["null-server-side", "null-omitted", "braces-server-side", "braces-omitted"];

pub async fn disturb_rollouts_until_a_remedy_is_applied(passes: &Passes) {
    let apps = Applications(&passes.plane);
    let write = |case, annotations| apps.write(&format!("{case}/app.yaml"), &[deployment(Workload::new(case, "tools"), annotations)]);
    let [null_server_side, null_omitted, braces_server_side, braces_omitted] = CASES;
    for (case, annotations) in CASES.into_iter().zip([Value::Null, Value::Null, json!({}), json!({})]) {
        write(case, Some(annotations));
    }
    apps.commit().await;
    for case in CASES {
        apps.apply(case, sync_policy(&[])).await;
    }
    let_self_heal_overtake_rollouts(passes).await;
    until_all_are_synced(&apps).await;

    assert_eq!(outages_in_rotation(passes, 1).await, [null_server_side, null_omitted]);
    for case in [null_server_side, null_omitted] {
        let events = passes.told("RolloutAbandoned", case).await.concat();
        assert!(events.contains(SERVER_SIDE) && events.contains("omit an empty annotations key"), "{events}");
    }
    for case in [braces_server_side, braces_omitted] {
        let syncs = |status: &Value| status["operationState"]["operation"]["sync"]["autoHealAttemptsCount"].as_u64();
        apps.until(case, "stays OutOfSync", |status| status["sync"]["status"] == "OutOfSync" && syncs(status) >= Some(3)).await;
    }

    passes.kubectl("delete mutatingadmissionpolicybinding slow-start").await;
    for case in [null_server_side, braces_server_side] {
        apps.apply(case, sync_policy(&[SERVER_SIDE])).await;
    }
    for case in [null_omitted, braces_omitted] {
        write(case, None);
    }
    apps.commit().await;
    until_all_are_synced(&apps).await;
    assert_eq!(outages_in_rotation(passes, 2).await, [""; 0]);
    until_all_are_synced(&apps).await;
    for case in CASES {
        assert!(crate::rollouts::moved_at(passes, case).await.is_some(), "{case}");
    }
}

/// Delays the new Pods of the rollouts that Argo CD reverts. A Pod that is Ready before the revert would have moved.
async fn let_self_heal_overtake_rollouts(passes: &Passes) {
    let is_rolled = "object.metadata.?annotations[?'noderotation.io/moved-at'].hasValue() && object.metadata.labels.app.startsWith('null')";
    let patch =
        format!("[JSONPatch{{op: 'add', path: '/metadata/annotations/{}', value: '120'}}]", SLOW_START_ANNOTATION.replace('/', "~1"));
    passes.apply(&mutate("slow-start", "pods", is_rolled, &patch)).await;
}

async fn until_all_are_synced(apps: &Applications<'_>) {
    apps.refresh().await;
    for case in CASES {
        apps.until_synced_and_healthy(case).await;
    }
}

/// Replaces the node for the first or second time, and returns the Deployments that had no Ready Pod meanwhile.
async fn outages_in_rotation(passes: &Passes, number: u32) -> Vec<&'static str> {
    let chronicle = Chronicle::begin(&passes.plane);
    passes.request(&passes.only_claim("tools").await).await;
    passes.until_totals(&[("tools", json!({"success": number}))]).await;
    let history = chronicle.history().await;
    CASES.into_iter().filter(|case| history.ready_min(case) == 0).collect()
}
