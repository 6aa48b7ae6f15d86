//! The smallest documented kustomization with the settings of `docs/gitops.md`, and the policies in an Application of their own.

use serde_json::json;

use super::{
    applications::{Applications, sync_policy},
    empty_annotations,
    platform::{self, POLICY_DIRECTORY, snippet},
    uninstall,
};
use crate::{
    admission::{mutate, rule},
    delivery::root,
    passes::Passes,
};

const APPLICATION: &str = "installation";
const CRONJOB: &str = "/apis/batch/v1/namespaces/node-rotation-system/cronjobs/noderotation";
const KUSTOMIZATION: &str = "installation/kustomization.yaml";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_kustomization_rolls_out_deployments_under_self_heal_and_is_uninstalled() {
    let (plane, _argo_cd) = platform::start().await;
    install(&Applications(&plane)).await;
    let passes = Passes::on(plane).await.with(&["--rollouts"]);

    empty_annotations::disturb_rollouts_until_a_remedy_is_applied(&passes).await;
    failed_job_degrades_only_without_the_patch(&passes).await;
    let delete = format!("delete applications {POLICY_DIRECTORY} {APPLICATION} --namespace argocd --wait=false");
    uninstall::during_a_rotation(&passes, POLICY_DIRECTORY, &delete).await;
}

async fn install(apps: &Applications<'_>) {
    apps.write(KUSTOMIZATION, &[snippet("docs/install.md", "kustomize/base")]);
    let copy = format!("{APPLICATION}/noderotation");
    apps.run(&format!("mkdir {copy} && cp --recursive '{}'/{{crds,cronjob,kustomize}} {copy}", root().display()));
    apps.commit().await;
    apps.apply(POLICY_DIRECTORY, snippet("docs/gitops.md", "syncPolicy")["syncPolicy"].take()).await;
    apps.apply(APPLICATION, sync_policy(&[])).await;
    apps.until_synced_and_healthy(APPLICATION).await;
    apps.until_synced_and_healthy(POLICY_DIRECTORY).await;
}

async fn failed_job_degrades_only_without_the_patch(passes: &Passes) {
    let apps = Applications(&passes.plane);
    passes.wait_for("a Job has succeeded", async || passes.read(CRONJOB).await["status"]["lastSuccessfulTime"].is_string()).await;
    let mut fail_jobs = mutate("fail-jobs", "", "true", "[JSONPatch{op: 'add', path: '/spec/activeDeadlineSeconds', value: 1}]");
    fail_jobs[0]["spec"]["matchConstraints"]["resourceRules"] = json!([rule("CREATE", "batch", "jobs")]);
    passes.apply(&fail_jobs).await;
    apps.until(APPLICATION, "is Degraded", |status| status["health"]["status"] == "Degraded").await;

    let mut kustomization = snippet("docs/install.md", "kustomize/base");
    json_patch::merge(&mut kustomization, &snippet("docs/gitops.md", "patches"));
    apps.write(KUSTOMIZATION, &[kustomization]);
    apps.commit().await;
    apps.until_synced_and_healthy(APPLICATION).await;
    // While a Job runs, a CronJob is Healthy even without the patch.
    passes.wait_for("no Job runs", async || passes.read(CRONJOB).await["status"]["active"].is_null()).await;
    apps.refresh().await;
    assert_eq!(apps.status(APPLICATION).await["health"]["status"], "Healthy");
}
