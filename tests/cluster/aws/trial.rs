//! `docs/trial.sh` beside a pool whose nodes are drifted.

use std::{thread, time::Duration};

use tokio::{runtime::Handle, task::block_in_place, time::sleep};

use super::Cloud;
use crate::delivery::{
    root,
    trial::{POOL, User, assert_bears_interruptions, assert_passes},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_trial_passes_and_leaves_only_events_also_after_interruptions() {
    let cloud = Cloud::start().await;
    let fleet = cloud.fleet(POOL, &["m7i.large"], &["on-demand"]).await;
    cloud.play(fleet.deploy(&fleet.pods(2, "1", 512))).await;
    fleet.new_image().await;
    cloud.passes.kubectl(&format!("delete -k {}/kustomize/without-cronjob", root().display())).await;

    let (plane, runtime) = (&cloud.passes.plane, Handle::current());
    let trials = async || {
        let user = User::of(plane);
        assert_passes(&user).await;
        assert_bears_interruptions(&user).await;
    };
    // The user's commands block, and machines must boot meanwhile.
    block_in_place(|| {
        thread::scope(|scope| {
            let trials = scope.spawn(|| runtime.block_on(trials()));
            while !trials.is_finished() {
                runtime.block_on(async {
                    cloud.boot().await;
                    sleep(Duration::from_secs(2)).await;
                });
            }
        });
    });
}
