//! Passes work through a proxy that loses, repeats and refuses requests at random. In the end the counters agree with
//! the API server's audit log, and each outcome is counted once.

use std::{collections::BTreeMap, time::Instant};

use control_plane::one_in;

use crate::{churn, faulty_proxy::FaultyProxy};

const PASSES: usize = 200;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn counters_agree_with_the_audit_log_despite_lost_requests() {
    let seed = std::env::var("NODEROTATION_STORM_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(20_261_130);
    println!("NODEROTATION_STORM_SEED={seed}");
    let passes = churn::start().await;
    let proxy = FaultyProxy::start(&passes.plane, seed).await;
    // If the release of the Lease is lost, the next pass waits for its end: otherwise many passes would do nothing. It ends
    // 10 s after the deadline.
    let passes = passes.by(|kubeconfig| proxy.kubeconfig(kubeconfig)).with(&["--wait-for-lease=90s", "--deadline=15s"]);
    let (mut codes, began) = (BTreeMap::<i32, u32>::new(), Instant::now());
    let part = one_in(4);
    for _ in 0..PASSES / part {
        *codes.entry(churn::exit_code(&passes.pass().await)).or_default() += 1;
    }
    println!("{} passes in {:?}: exit codes {codes:?}, faults {:?}", PASSES / part, began.elapsed(), proxy.injected());
    proxy.calm();
    churn::settle(&passes).await;
    let [successes, failures, _] = churn::check_outcomes(&passes, &churn::stored(&passes, |_| false)).await;
    assert!(successes >= 10 / part && failures >= 1, "too few rotations for this test");
}
