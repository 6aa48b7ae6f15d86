//! `status` and the alert's metric say in advance whether a blackout or a freeze will let nodes expire.

use chrono::TimeDelta;
use control_plane::{Options, Pool, Pushgateway};
use serde_json::json;

use crate::{
    metrics::sample,
    passes::Passes,
    policy::{now, policy},
    shell::Finish,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_blackout_that_outlasts_the_nodes_is_reported_and_a_short_one_is_only_named() {
    let (passes, gateway) = (Passes::start(Options::default()).await, Pushgateway::start().await.unwrap());
    passes.plane.part_filled_fleet(&Pool::new("web").expire_after("504h").termination_grace_period("10m"), 1).await.unwrap();
    // Returns the screen of `status`, and whether the alert's metric is 1.
    let with_blackout = async |first_day: i64, days: i64| {
        let day = |days: i64| (now() + TimeDelta::days(days)).format("%F").to_string();
        let [start, end] = [6, 10].map(|hours| (now() + TimeDelta::hours(hours)).format("%R").to_string());
        let mut nightly = policy("web");
        nightly["spec"] = json!({
            "nodePoolSelector": {}, "maintenanceWindows": [{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}],
            "blackouts": [{"timezone": "UTC", "from": day(first_day), "to": day(first_day + days - 1), "reason": "year-end"}],
        });
        passes.apply(&[nightly]).await;
        passes.command().args(["--pushgateway", &gateway.url()]).finish().await.succeeded();
        let alerts = sample(&gateway.metrics().await.unwrap(), "noderotation_pause_too_long", &[("nodepool", "web")]).unwrap() == 1.0;
        let status = passes.operator("status").await.succeeded().stdout;
        println!("{days} days from day {first_day}, alert {alerts}:\n{status}");
        assert!(status.contains("Blackout (year-end)"), "{status}");
        (status, alerts)
    };

    let (status, alerts) = with_blackout(3, 4).await;
    assert!(status.starts_with("No action needed.") && !alerts, "{status}");
    for (first_day, is_soon) in [(9, false), (3, true)] {
        let (status, alerts) = with_blackout(first_day, 23).await;
        assert!(status.starts_with("Warning: ") && status.contains("expireAfter: ") && alerts == is_soon, "{status}");
    }
    let (status, alerts) = with_blackout(-1, 25).await;
    assert!(status.starts_with("Warning: web: 1 node will expire on ") && status.contains("shorten the blackout") && !alerts, "{status}");

    passes.operator("freeze --all --for 22d --yes").await.succeeded();
    let (status, alerts) = with_blackout(3, 4).await;
    assert!(status.contains("`noderotation unfreeze --all") && alerts, "{status}");
}
