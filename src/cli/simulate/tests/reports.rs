//! The advice of a report, and its picture.

use serde_json::{Value, json};

use super::{
    Forecast, PIPE,
    fleets::{budget, forecast, life, pods, pool},
    picture, report, small, summary, text, told,
};

/// The numbers of this class in one panel of the picture, from left to right.
fn numbers_in(forecast: &Forecast, panel: usize, class: &str) -> Vec<usize> {
    let picture = picture::svg_file(forecast);
    let panel = picture.split(r#"<tspan class="name">"#).nth(panel + 1).unwrap();
    let tag = format!(r#"<text class="{class}" "#);
    panel.split(&tag).skip(1).map(|rest| rest.split(['>', '<']).nth(1).unwrap().parse().unwrap()).collect()
}

#[test]
fn drains_that_overlap_share_a_marker_with_their_number_and_the_workloads_that_they_take_down() {
    let singles = [("a", 0), ("b", 0), ("c", 0), ("d", 1), ("e", 2)].map(|(name, node)| pods(name, "web", [node], |_| ())).concat();
    // Two nodes expire in the same minute, and the third a day later.
    let forecast = forecast(&[pool("web", &life(), [324, 324, 300]), singles, budget("maxUnavailable", 1)], "1");
    assert_eq!((numbers_in(&forecast, 0, "drains"), numbers_in(&forecast, 0, "outages")), (vec![2], vec![4]));
    let picture = picture::svg_file(&forecast);
    assert!(picture.contains("Today: 2 drains, 2 outside windows, up to 2 at once. 4 outages, up to 3 per drain."), "{picture}");
    assert!(picture.contains("web-0, Tue 1 Dec 13:00: 3 workloads down\nweb-1, Tue 1 Dec 13:00: 1 workload down"), "{picture}");
}

#[test]
fn one_protected_pod_is_one_exception_and_the_picture_has_the_figures_of_the_table() {
    let protected = pods("cache", "web", [0], |pod| pod["metadata"]["annotations"] = json!({"karpenter.sh/do-not-disrupt": "true"}));
    // Two other nodes are due in the night of its last chance.
    let others = pods("api", "web", [1, 2], |_| ());
    let forecast = forecast(&[pool("web", &life(), [324, 324, 324]), protected, others, budget("maxUnavailable", 1)], "2");
    assert_eq!((forecast.pools[0].with.ended, forecast.pools[0].with.forced), (3, 1));
    for (panel, fate) in [forecast.pools[0].without, forecast.pools[0].with].into_iter().enumerate() {
        let sums = ["drains", "forced", "outages"].map(|class| numbers_in(&forecast, panel, class).iter().sum::<usize>());
        assert_eq!(sums, [fate.ended, fate.forced, fate.outages.all()]);
    }
    insta::assert_snapshot!(report(&forecast).verdict.0, @"Yes, except for held nodes and their forced drains, such as the node of Pod shop/cache-web-0 (web). Outages outside the windows fall from 1 to 0. Drains still cause 1 outage.");
}

#[test]
fn the_picture_cuts_windows_at_midnight() {
    let picture = picture::svg_file(&small("--days 4 --window daily 22:00-04:00 Europe/Berlin"));
    assert!(picture.contains(r#"y="0" width="132" height="40""#) && picture.contains(r#"y="220" width="132" height="20""#), "{picture}");
}

#[test]
fn the_example_fleet_keeps_its_size_without_noderotation() {
    let forecast = told("--nodes 14 --pools 1 --days 15").unwrap();
    let count = |event| forecast.timeline_without.iter().filter(|entry| entry.event == event).count();
    assert_eq!(count(super::Event::Launched), count(super::Event::Expired));
}

#[test]
fn a_safe_forecast_advises_nothing_against_a_risk_that_it_has_not_met() {
    let forecast = told("--pools 1 --nodes 10 --days 3 --window daily 00:00-24:00").unwrap();
    let summary = summary(&forecast);
    assert!(
        summary.contains("Next steps:\n1. Generate policies")
            && !summary.contains("\n2. ")
            && summary.contains("if all nodes ever have the same age"),
        "{summary}"
    );
    assert!(!summary.contains("minRotationChances"), "{summary}");
    assert!(text::wide(&report(&forecast), PIPE).contains("ThroughputBurstShortfall"));
}

#[test]
fn a_namespace_is_labeled_only_once_and_a_label_without_the_component_is_reported() {
    let deployment = pods("cart-5d", "web", [0], |pod| pod["metadata"]["labels"]["pod-template-hash"] = json!("5d"));
    let advice = |labels: Value, flags| {
        let shop = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}});
        let forecast = forecast(&[pool("web", &life(), [250]), deployment.clone(), vec![shop]], flags);
        let text = text::wide(&report(&forecast), PIPE);
        ["label namespace shop", "label its namespace", "with the component `rollouts`", "has no effect"].map(|words| text.contains(words))
    };
    let labeled = json!({"noderotation.io/move": "rollout"});
    assert_eq!(advice(json!({}), "3"), [true, true, true, false]);
    assert_eq!(advice(json!({}), "3 --rollouts"), [true, true, false, false]);
    assert_eq!(advice(labeled.clone(), "3"), [false, false, true, true]);
    assert_eq!(advice(labeled, "3 --rollouts"), [false; 4]);
}
