//! The life of a release on a real control plane, by the documented commands: install, a rotation, an upgrade during it,
//! and the uninstall.

use std::{fs, os::unix::fs::symlink, time::Duration};

use control_plane::{ControlPlane, Options, Workload};
use serde_json::{Value, json};

use super::{
    admission::{placeholder, refused_as},
    commands::{RunBy, of_page, pages},
    cronjob::{as_in_pod, started},
    list, readers_folder, removal, root,
};
use crate::{
    deploy_tools::installed,
    passes::{CADENCE, LIMIT, NAMESPACE, annotation},
    policy::once,
    pools::{name, pool},
    shell::{Finish, Pass, bash},
};

struct Release {
    plane: ControlPlane,
    folder: tempfile::TempDir,
    names: Names,
}

#[derive(Clone, Copy)]
struct Names {
    release: &'static str,
    namespace: &'static str,
    account: &'static str,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn helm_4_installs_upgrades_and_uninstalls() {
    life("helm4", Names { release: "noderotation", namespace: NAMESPACE, account: "noderotation" }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn helm_3_does_the_same_under_other_names() {
    life("helm3", Names { release: "nodes", namespace: "ops", account: "rotator" }).await;
}

async fn life(version: &str, names: Names) {
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.unwrap();
    let folder = readers_folder();
    symlink(installed(version).join("bin/helm"), folder.path().join("programs/helm")).unwrap();
    let release = Release { plane, folder, names };
    let [install, check, without_hooks, crd, upgrade, uninstall, keep] = documented();
    release.plane.part_fill(&pool("web"), Workload::new("web", "web"), 1).await.unwrap();
    release.plane.hold_new_nodes().unwrap();

    release.change_values(json!({
        "serviceAccount": {"name": names.account}, "people": {"enabled": true},
        "policies": {"web": once("web")["spec"]},
    }));
    release.refuses(&format!("{install} --set policies.web.suspended=true"), "'suspended'");
    assert!(bash(&release.plane, release.folder.path(), &check).succeeded().stdout.contains("by-placeholder"));
    release.recovers_from_a_failed_install(&install, &upgrade, &without_hooks);
    release.type_in(&install).succeeded();
    let pod = release.pod_of_a_pass("installed").await;
    release.passes_until(&pod, async || release.placeholders().await > 0).await;
    release.limits_the_token().await;

    release.change_values(json!({"image": {"tag": "next"}}));
    release.type_in(&crd).succeeded();
    release.type_in(&upgrade).succeeded();
    let pod = release.pod_of_a_pass("upgraded").await;
    assert_eq!(pod["spec"]["containers"][0]["image"], "YOUR/REPOSITORY/noderotation:next");
    release.plane.release_new_nodes().unwrap();
    release.passes_until(&pod, async || release.annotation("last-rotation-at").await.is_some()).await;
    assert_eq!(release.annotation("last-failure-at").await, None);

    release.refuses(&uninstall, "`kubectl delete rotationpolicies --all`");
    release.refuses(&uninstall, "`helm rollback`");
    release.type_in(&keep.replace("REVISION", "2")).succeeded();
    release.type_in(&upgrade).succeeded();
    release.uninstalls_only_after_passes_have_undone_all(&uninstall, &pod).await;
}

fn documented() -> [String; 7] {
    let on = |page: &str| of_page(&root(), page, RunBy::Helm);
    assert_eq!(pages(&root()).iter().flat_map(|page| on(page.to_str().unwrap())).count(), 7, "a new command has to be run here");
    ["docs/install.md", "docs/upgrade.md", "docs/uninstall.md"].map(on).concat().try_into().unwrap()
}

impl Release {
    fn type_in(&self, command: &str) -> Pass {
        let command = command.replace(" noderotation ", &format!(" {} ", self.names.release)).replace(NAMESPACE, self.names.namespace);
        bash(&self.plane, self.folder.path(), &format!("export HOME=$PWD; {command}"))
    }

    #[track_caller]
    fn refuses(&self, command: &str, words: &str) {
        let refused = self.type_in(command);
        assert!(refused.code == Some(1) && refused.log.contains(words), "{}", refused.said());
    }

    /// The Pushgateway has no node, so the install times out.
    fn recovers_from_a_failed_install(&self, install: &str, upgrade: &str, without_hooks: &str) {
        let failing = "--atomic --timeout=15s --set pushgateway.enabled=true --set pushgateway.nodeSelector.absent=label";
        self.refuses(&format!("{install} {failing}"), "nothing was removed");
        self.refuses(upgrade, "has no deployed releases");
        self.type_in(without_hooks).succeeded();
    }

    fn change_values(&self, patch: Value) {
        let path = self.folder.path().join("values.yaml");
        let mut values: Value = serde_yaml_ng::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        json_patch::merge(&mut values, &patch);
        fs::write(path, values.to_string()).unwrap();
    }

    async fn pod_of_a_pass(&self, job: &str) -> Value {
        self.type_in(&format!("kubectl create job {job} --from=cronjob/noderotation --namespace {NAMESPACE}")).succeeded();
        started(&self.plane, job).await
    }

    async fn passes_until(&self, pod: &Value, done: impl AsyncFn() -> bool) {
        let pass = async || {
            as_in_pod(&self.plane, pod).await.finish().await.succeeded();
            tokio::time::sleep(CADENCE).await;
            Ok(done().await)
        };
        self.plane.wait_for("passes have done their work", LIMIT, pass).await.unwrap();
    }

    async fn placeholders(&self) -> usize {
        list(&self.plane, &["pods", "--selector=noderotation.io/surge-for", "--namespace", self.names.namespace]).await.len()
    }

    async fn annotation(&self, key: &str) -> Option<String> {
        annotation(&json!(self.plane.node_pools().get("web").await.unwrap()), key)
    }

    async fn limits_the_token(&self) {
        let Names { namespace, account, .. } = self.names;
        let pass = format!("--as=system:serviceaccount:{namespace}:{account}");
        refused_as(&self.plane, &[&pass], &["label", "nodepool", "web", "a=b"], "", "must not be changed").await;
        let operator = ["--as=somebody", "--as-group=noderotation:operators"];
        let privileged = json!({"containers": [{"name": "a", "image": "a", "securityContext": {"capabilities": {"add": ["SYS_ADMIN"]}}}]});
        for (user, spec, words) in [
            (&[pass.as_str()][..], json!({"serviceAccountName": account}), "must be default"),
            (&[pass.as_str()], privileged, "must be that of a placeholder"),
            (&operator, json!({"serviceAccountName": account}), "operators may not start Pods"),
        ] {
            let mut pod = placeholder("x");
            json_patch::merge(&mut pod, &json!({"metadata": {"namespace": namespace}, "spec": spec}));
            refused_as(&self.plane, user, &["create", "--filename=-"], &pod.to_string(), words).await;
        }
    }

    async fn uninstalls_only_after_passes_have_undone_all(&self, uninstall: &str, pod: &Value) {
        self.plane.hold_new_nodes().unwrap();
        self.type_in("kubectl annotate nodepool web noderotation.io/last-rotation-at-").succeeded();
        self.passes_until(pod, async || self.placeholders().await > 0).await;
        self.type_in(&removal::add_earlier_budgets("web")).succeeded();
        let traces = || self.type_in("kubectl get nodes,nodepools -o jsonpath='{.items[*].spec}'").succeeded().stdout;
        assert!(["unschedulable", "Drifted"].iter().all(|word| traces().contains(word)), "{}", traces());

        self.type_in("kubectl delete rotationpolicies --all").succeeded();
        let is_told = async || Ok(self.type_in(uninstall).log.contains("NodePool web still has a rotation in progress"));
        self.plane.wait_for("the uninstall names the pool", Duration::from_secs(30), is_told).await.unwrap();
        let names_the_script = async || self.type_in(uninstall).log.contains("Run the commands that docs/held-drift.sh prints");
        self.passes_until(pod, names_the_script).await;
        self.type_in(&format!("{} | bash -e", removal::documented().held_drift.trim())).succeeded();
        self.passes_until(pod, async || self.type_in(uninstall).code == Some(0)).await;
        assert!(!["unschedulable", "Drifted"].iter().any(|word| traces().contains(word)), "{}", traces());

        let kinds = "clusterroles,roles,priorityclasses,cronjobs,configmaps,validatingadmissionpolicies,validatingadmissionpolicybindings";
        let left: Vec<String> = list(&self.plane, &[kinds, "--all-namespaces"]).await.iter().map(name).collect();
        assert!(!left.concat().contains("noderotation"), "{left:?}");
    }
}
