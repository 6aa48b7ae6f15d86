//! Follows README on real Karpenter, and then each guide on the same pool. Only the hours of the window are others.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::{ControlPlane, Options, Pool, has_condition};
use serde_json::{Value, json};

use super::{
    commands::{RunBy, of_page},
    init_dir::{self, FIRST_PASS, Tool},
    readers_folder, root,
};
use crate::{
    passes::{Passes, assert_has},
    policy::{POLICIES, minute_after, now},
    pools::large,
    shell::bash,
};

const POOL: &str = "web";

struct Reader {
    passes: Passes,
    folder: tempfile::TempDir,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_ami_waits_for_the_window_and_no_guide_undoes_another() {
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.unwrap();
    plane.apply_objects(&template("720h").objects()).await.unwrap();
    plane.apply_objects(&large(POOL, 1).objects()).await.unwrap();
    plane.wait_for_claims(POOL, 1, "Initialized").await.unwrap();

    let folder = readers_folder();
    let opens = minute_after(90);
    let hours = format!("{}-{} UTC", opens.format("%R"), (opens + TimeDelta::hours(4)).format("%R"));
    let report = bash(&plane, folder.path(), &init_dir::command().replace("01:00-05:00 Europe/Berlin", &hours)).succeeded().log;
    for command in init_dir::required_commands(&report, Tool::Kustomize) {
        // No container runs here.
        bash(&plane, folder.path(), &command.replace(FIRST_PASS, &format!("noderotation run && {FIRST_PASS}"))).succeeded();
    }
    let reader = Reader { passes: Passes::on(plane).await, folder };

    let old = reader.new_image("600h").await;
    assert!(now() < opens, "the machine is too slow for this test");
    reader.passes.until("the window opens", async || now() > opens - TimeDelta::seconds(5)).await;
    assert_eq!(reader.passes.only_claim(POOL).await, old);
    reader.passes.until_totals(&[(POOL, json!({"success": 1}))]).await;
    assert_ne!(reader.passes.only_claim(POOL).await, old);

    reader.follow_the_guides().await;
}

/// The provider of these tests has no images. A new template makes nodes drift in the same way.
fn template(life: &str) -> Pool {
    Pool::new(POOL).expire_after(life).termination_grace_period("10m")
}

impl Reader {
    /// Returns the NodeClaim, when Karpenter has had its chance to take it.
    async fn new_image(&self, life: &str) -> String {
        let old = self.passes.only_claim(POOL).await;
        let patch = json!({"spec": {"template": {"spec": {"expireAfter": life}}}});
        self.type_in(&format!("kubectl patch nodepool POOL --type=merge -p '{patch}'"));
        self.passes.until("the node has drifted", async || has_condition(&self.passes.claim(&old).await.unwrap(), "Drifted")).await;
        self.passes.wait_for_karpenter().await;
        assert_eq!(self.passes.only_claim(POOL).await, old);
        old
    }

    /// By day. After each guide, the policy works, drift waits, and the earlier guides still have their effect.
    async fn follow_the_guides(&self) {
        let later = now() + TimeDelta::hours(8);
        let [start, end] = [later, later + TimeDelta::hours(4)].map(|time| time.format("%R").to_string());
        let windows = json!({"spec": {"maintenanceWindows": [{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]}});
        self.type_in(&format!("kubectl patch rotationpolicy by-placeholder --type=merge -p '{windows}'"));
        for guide in ["guides/max-age", "guides/new-image", "guides/spot", "guides/large-pools"] {
            of_page(&root(), &format!("docs/{guide}.md"), RunBy::ControlPlane).iter().for_each(|command| self.type_in(command));
            self.passes.idle(1).await;
            let policy: Value = self.passes.plane.read(&format!("{POLICIES}/by-placeholder")).await.unwrap();
            assert!(has_condition(&policy, "Ready"), "{guide}: {policy}");
            assert_has(&policy["spec"], json!({"maxAge": "21d"}));
            assert_eq!(self.passes.told_as_json("status").await["needsYou"], json!([]), "{guide}");
        }
        let old = self.new_image("500h").await;
        self.type_in("noderotation open POOL --for 1h");
        self.passes.until_totals(&[(POOL, json!({"success": 2}))]).await;
        assert_ne!(self.passes.only_claim(POOL).await, old);
    }

    fn type_in(&self, command: &str) {
        let is_asking = command.starts_with("noderotation open") || command.starts_with("noderotation close");
        let command = format!("{}{}", command.replace("POOL", POOL), if is_asking { " --yes" } else { "" });
        bash(&self.passes.plane, self.folder.path(), &command).succeeded();
    }
}
