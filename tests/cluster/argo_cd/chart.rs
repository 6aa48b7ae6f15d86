//! The ApplicationSet of `docs/guides/argo-cd.md`, from its installation to its removal.

use serde_json::{Value, json};

use super::{
    applications::{Applications, COMMIT_ALL},
    platform::{self, SINGLES, snippet, with_drift_budget},
    uninstall,
};
use crate::{
    chronicle::Chronicle,
    delivery::{kustomizations::monitoring_crds, root},
    passes::{LIMIT, Passes},
    pools::pool,
};

const APPLICATION: &str = "noderotation-in-cluster";
const DELETE: &str = "delete applicationset noderotation --namespace argocd";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_chart_applies_a_new_template_without_downtime_and_is_uninstalled() {
    let (plane, _argo_cd) = platform::start().await;
    monitoring_crds(&plane).await;
    let application_set = publish_chart(&Applications(&plane));
    install(&Applications(&plane), &application_set).await;
    hook_blocks_an_early_removal(&Applications(&plane)).await;
    install(&Applications(&plane), &application_set).await;
    let passes = Passes::on(plane).await.with(&["--rollouts", "--log-format=json"]);

    let chronicle = Chronicle::begin(&passes.plane);
    freeze_survives_a_new_template(&passes).await;
    passes.operator("unfreeze web --yes").await.succeeded();
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    assert_eq!(Vec::from_iter(passes.claims("web").await.iter().map(|claim| &claim["spec"]["expireAfter"])), ["600h"; 2]);
    let apps = Applications(&passes.plane);
    apps.refresh().await;
    for name in [APPLICATION, "nodepools", "shop"] {
        apps.until_synced_and_healthy(name).await;
    }
    let history = chronicle.history().await;
    assert_eq!(SINGLES.map(|name| history.ready_min(name)), [1, 1]);

    uninstall::during_a_rotation(&passes, APPLICATION, DELETE).await;
}

/// Commits the chart to its own repository, and returns the guide's ApplicationSet with the URLs and the commit.
fn publish_chart(apps: &Applications<'_>) -> Value {
    apps.run(&format!("git init ../noderotation.git && cp --recursive '{}/charts' ../noderotation.git", root().display()));
    let commit = apps.run(&format!("cd ../noderotation.git && {COMMIT_ALL} && git rev-parse HEAD"));
    let printed = snippet("docs/guides/argo-cd.md", "kind: ApplicationSet").to_string();
    let server = format!("file://{}", apps.0.directory().display());
    printed.replace("https://git.example.com", &server).replace("COMMIT", commit.trim()).parse().unwrap()
}

async fn install(apps: &Applications<'_>, application_set: &Value) {
    apps.0.apply_objects(std::slice::from_ref(application_set)).await.unwrap();
    apps.until_synced_and_healthy(APPLICATION).await;
}

async fn hook_blocks_an_early_removal(apps: &Applications<'_>) {
    let hook = json!({"metadata": {"name": "noderotation-uninstall"}});
    let is_rejected = async || Ok(apps.0.admits("/api/v1/namespaces/node-rotation-system/configmaps", &hook).await.is_err());
    apps.0.wait_for("the API server has loaded the hook's admission policy", LIMIT, is_rejected).await.unwrap();
    apps.run(&format!("kubectl {DELETE}"));
    apps.until_reports(APPLICATION, "nothing was removed").await;
    apps.run("kubectl get cronjob noderotation --namespace node-rotation-system");
    apps.run("kubectl delete rotationpolicies --all");
    apps.until(APPLICATION, "is deleted", Value::is_null).await;
}

async fn freeze_survives_a_new_template(passes: &Passes) {
    let apps = Applications(&passes.plane);
    passes.good_pass().await;
    passes.operator("freeze web --yes").await.succeeded();
    apps.write("nodepools/web.yaml", &with_drift_budget(&pool("web").expire_after("600h")));
    apps.commit().await;
    passes.plane.wait_for_claims("web", 2, "Drifted").await.unwrap();
    apps.until_synced_and_healthy("nodepools").await;
    passes.good_pass().await.assert_step("web", "gated", "the NodePool is paused (freeze)");
}
