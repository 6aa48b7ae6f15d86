//! Notes on a Lease that a released version has left: freezes, late passes, and refused Events.

use chrono::TimeDelta;
use control_plane::memory::refuse;
use serde_json::json;

use crate::recorded::{LEASE, Recorded, VERSIONS, pool};

fn events(cluster: &Recorded, reason: &str) -> usize {
    cluster.server().store(|store| store.objects.values().filter(|object| object["reason"] == reason).count())
}

#[test]
fn a_freeze_of_all_pools_stops_starts_and_drains_until_it_is_ended() {
    let cluster = Recorded::now(VERSIONS[1]);
    assert_eq!((cluster.run("freeze --all").code, cluster.annotation(LEASE, "freeze")), (2, None));
    cluster.run("freeze --all --yes -n typo").logs("there is no Lease in namespace typo");
    cluster.ok("freeze --all --yes");
    cluster.ok("unfreeze frozen --yes").prints("The freeze of all NodePools still applies");
    cluster.ok("status").prints("All NodePools are frozen indefinitely");
    cluster.ok("run").logs("all NodePools are paused (freeze --all)");
    cluster.annotate(LEASE, "freeze", Some("true"));
    cluster.ok("run").logs("freeze on the Lease: \"true\" is not an RFC 3339 timestamp");
    assert_eq!((cluster.in_flight("frozen"), cluster.drains("ready"), cluster.annotation(&pool("ready"), "freeze")), (None, false, None));

    for line in ["freeze --all --for 2h --yes", "run", "unfreeze --all --yes", "run"] {
        cluster.ok(line);
    }
    assert!(cluster.in_flight("frozen").is_some() && cluster.drains("ready"));
    assert_eq!(events(&cluster, "FreezeRemoved"), 0);
}

#[test]
fn a_freeze_that_is_removed_before_its_time_is_reported_once() {
    let cluster = Recorded::now(VERSIONS[1]);
    for line in ["freeze failed --for 1m --yes", "freeze asked --yes", "run", "unfreeze asked --yes"] {
        cluster.ok(line);
    }
    cluster.annotate(&pool("frozen"), "freeze", None);
    cluster.server().store(|store| store.now = store.now.map(|now| now + TimeDelta::seconds(90)));
    for _ in 0..2 {
        cluster.ok("run");
        let status = cluster.ok("status").stdout;
        assert!(status.contains("\nfrozen: the freeze until"), "{status}");
        assert_eq!((status.matches("was removed early").count(), events(&cluster, "FreezeRemoved")), (1, 1));
    }
}

#[test]
fn a_pass_that_comes_late_says_so() {
    for (line, is_late) in [("run", true), ("run --cadence 5m", false)] {
        let cluster = Recorded::now(VERSIONS[1]);
        cluster.server().store(|store| store.now = store.now.map(|now| now + TimeDelta::minutes(4)));
        for told in [cluster.ok(line).log, cluster.ok("status").stdout] {
            assert_eq!(told.contains("elapsed between two passes, but --cadence is"), is_late, "{told}");
        }
    }
}

#[test]
fn refused_events_are_reported_until_the_permission_is_back() {
    let cluster = Recorded::now(VERSIONS[1]);
    cluster.ok("run");
    // The first pass below has one Event to write, the others have none.
    cluster.server().store(|store| store.objects.retain(|path, _| *path == LEASE || *path == pool("frozen")));
    cluster.change(&pool("frozen"), |pool| pool["metadata"]["annotations"] = json!({}));
    for is_refused in [true, true, false] {
        if is_refused {
            cluster.server().fault("POST", refuse(403, "events is forbidden"));
        }
        let metrics = cluster.ok("run --metrics-file -").stdout;
        assert_eq!(metrics.contains("noderotation_pass_errors{stage=\"events\"} 1"), is_refused);
        assert_eq!(cluster.ok("status").stdout.contains("Passes can't write Events: HTTP 403: events is forbidden"), is_refused);
    }
}

#[test]
fn a_condition_is_logged_even_if_its_event_exists() {
    let cluster = Recorded::now(VERSIONS[1]);
    cluster.annotate(&pool("frozen"), "freeze", Some("soon"));
    // Everybody who may create Events can take the name of ours. It isn't listed then, and our write conflicts.
    for is_foreign in [false, false, true] {
        if is_foreign {
            cluster.server().store(|store| {
                store.objects.values_mut().filter_map(|event| event.get_mut("reportingController")).for_each(|by| *by = json!("other"))
            });
        }
        cluster.ok("run").logs(r#"reason="FreezeUnreadable" kind="NodePool" name="frozen""#);
        assert_eq!(events(&cluster, "FreezeUnreadable"), 1);
    }
}
