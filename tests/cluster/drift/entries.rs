//! Our entries in the budgets, under the real field managers and the shipped admission policy.

use chrono::TimeDelta;
use noderotation_core::api::{budget, budget::Nodes, keys};
use serde_json::{Value, json};

use super::{in_windows, keep_one_drifted, stop, until_open};
use crate::{
    passes::Passes,
    policy::{ending, now},
    pools::pool,
};

impl Passes {
    async fn kubectl_with(&self, arguments: &[&str], input: &str) {
        self.plane.run_kubectl(arguments, input).await.unwrap();
    }

    /// Returns the NodePool's budgets, without the `reasons` that the CRD of Karpenter 1.16 fills in.
    pub async fn budgets(&self, pool: &str) -> Value {
        let mut budgets = self.pool(pool).await["spec"]["disruption"]["budgets"].take();
        for entry in budgets.as_array_mut().into_iter().flatten().filter(|entry| budget::has_all_reasons(entry)) {
            entry.as_object_mut().unwrap().remove("reasons");
        }
        budgets
    }

    async fn close_window(&self, pool: &str) {
        self.apply(&[ending(in_windows(pool), now() + TimeDelta::hours(5))]).await;
        self.idle(1).await;
    }

    async fn delete_policy(&self, pool: &str) {
        self.kubectl(&format!("delete rotationpolicy {pool}")).await;
        self.idle(1).await;
    }
}

fn default() -> Value {
    json!({"nodes": "10%"})
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn our_entries_are_known_whoever_writes_the_list() {
    let passes = Passes::quick().await;
    entries_of_an_earlier_version_are_taken_up(&passes).await;
    entries_that_a_person_applies_are_kept_up(&passes).await;
    passes_give_way_to_a_tool(&passes).await;
}

async fn entries_of_an_earlier_version_are_taken_up(passes: &Passes) {
    passes.install(&pool("earlier")).await;
    let open = json!({"nodes": "10%", "reasons": ["Drifted"]});
    let closing = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "0 4 30 11 *", "duration": "8000h0m0s"});
    let state = json!({
        "metadata": {"annotations": {keys::DRIFT_BUDGETS: json!([open, closing]).to_string()}},
        "spec": {"disruption": {"budgets": [default(), stop(), open, closing]}},
    });
    passes
        .kubectl_with(&["patch", "nodepool", "earlier", "--type=merge", "--field-manager=noderotation", "-p", &state.to_string()], "")
        .await;
    passes.close_window("earlier").await;
    assert_eq!(passes.budgets("earlier").await, json!([default(), stop(), budget::for_drift(Nodes::Count(0))]));
    passes.told_once("BudgetKept", &stop().to_string()).await;

    let without_stop = json!({"spec": {"disruption": {"budgets": [default()]}}}).to_string();
    let token = "--as=system:serviceaccount:node-rotation-system:noderotation";
    let refusal = passes.plane.run_kubectl(&["patch", "nodepool", "earlier", "--type=merge", "-p", &without_stop, token], "").await;
    assert!(refusal.unwrap_err().0.contains("except for the disruption budgets that noderotation manages"));

    passes.delete_policy("earlier").await;
    assert_eq!(passes.budgets("earlier").await, json!([default(), stop()]));
}

async fn entries_that_a_person_applies_are_kept_up(passes: &Passes) {
    passes.install(&pool("edited")).await;
    keep_one_drifted(passes, "edited").await;
    passes.close_window("edited").await;
    let mut file: Value = serde_json::from_str(&passes.kubectl("get nodepool edited -o json").await).unwrap();
    file["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    file["spec"]["disruption"]["budgets"][0]["nodes"] = json!("20%");
    passes.kubectl_with(&["apply", "-f", "-"], &file.to_string()).await;
    passes.apply(&[in_windows("edited")]).await;
    until_open(passes, "edited").await;
    let budgets = passes.budgets("edited").await;
    assert_eq!(budgets.as_array().unwrap()[..2], [json!({"nodes": "20%"}), budget::for_drift(Nodes::Count(1))]);
    passes.delete_policy("edited").await;
    assert_eq!(passes.budgets("edited").await, json!([{"nodes": "20%"}]));
}

async fn passes_give_way_to_a_tool(passes: &Passes) {
    let budgets = json!([default(), budget::for_drift(Nodes::Count(0))]);
    let in_git = pool("synced").spec("disruption", json!({"consolidateAfter": "Never", "budgets": budgets}));
    passes.install(&in_git).await;
    keep_one_drifted(passes, "synced").await;
    passes.apply(&[in_windows("synced")]).await;
    let mut stayed = Vec::new();
    for _ in 0..4 {
        passes.install(&in_git).await;
        passes.idle(1).await;
        stayed.push(passes.budgets("synced").await == budgets);
    }
    assert_eq!(stayed, [false, false, true, true]);
    passes.told_once("DriftNotHeld", "control-plane keeps restoring noderotation's old entries").await;
}
