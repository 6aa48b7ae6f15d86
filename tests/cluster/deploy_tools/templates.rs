//! A new template of a NodePool with the drift budget, under each tool that `docs/gitops.md` names, on real Karpenter.

use chrono::TimeDelta;
use control_plane::has_condition;
use futures::future::join_all;
use serde_json::{Value, json};

use super::Tool;
use crate::{
    passes::Passes,
    policy::{ending, minute_after, now, replacing_drifted},
    pools::{drift_budget, is_deleting, large, pool},
};

fn pool_of(tool: Tool) -> String {
    format!("{tool:?}").to_lowercase()
}

/// Lets each tool apply its NodePool with this lifetime and these budgets.
async fn apply_all(passes: &Passes, life: &str, budgets: &Value) {
    for tool in Tool::ALL {
        let mut manifest = pool(&pool_of(tool)).expire_after(life).objects().remove(1);
        manifest["spec"]["disruption"]["budgets"] = budgets.clone();
        tool.apply(&passes.plane, &manifest).succeeded();
        assert_eq!(passes.budgets(&pool_of(tool)).await, *budgets, "{tool:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn under_each_tool_a_new_template_waits_for_the_window_and_budgets_can_change_afterwards() {
    let passes = Passes::quick().await;
    let (pools, budgets) = (Tool::ALL.map(pool_of), json!([{"nodes": "20%"}, drift_budget()]));
    let policies = |end| pools.each_ref().map(|name| ending(replacing_drifted(name), end));
    passes.apply(&pools.each_ref().map(|name| pool(name).objects().remove(0))).await;
    apply_all(&passes, "720h", &budgets).await;
    join_all(pools.iter().map(async |name| passes.deploy(&large(name, 1)).await)).await;
    let old = join_all(pools.iter().map(|name| passes.only_claim(name))).await;
    passes.apply(&policies(now() + TimeDelta::hours(5))).await;
    passes.idle(2).await;

    apply_all(&passes, "600h", &budgets).await;
    passes.wait_for_karpenter().await;
    for (name, old) in pools.iter().zip(old) {
        let claim = passes.claim(&old).await.unwrap();
        assert!(has_condition(&claim, "Drifted") && !is_deleting(&claim) && passes.only_claim(name).await == old, "{claim:#}");
    }

    passes.apply(&policies(minute_after(1800))).await;
    let replaced = pools.each_ref().map(|name| (name.as_str(), json!({"success": 1})));
    passes.until_totals(&replaced).await;

    passes.kubectl("delete rotationpolicies --all").await;
    passes.idle(2).await;
    passes.assert_settled(&replaced).await;
    apply_all(&passes, "600h", &json!([{"nodes": "3"}])).await;
    passes.assert_rights_sufficed();
}
