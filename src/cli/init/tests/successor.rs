//! The answer for a NodePool that moves to a successor.

use super::*;

#[test]
fn the_forecast_plays_the_move_and_leaves_the_limit_of_zero_alone() {
    let retired = json!({"metadata": {"annotations": {"noderotation.io/successor": "new"}}, "spec": {"limits": {"cpu": 0}}});
    let pod = |node: i32| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "db", "controller": true});
        json!({
            "apiVersion": "v1", "kind": "Pod", "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
            "metadata": {"name": format!("db-{node}"), "namespace": "shop", "ownerReferences": [owner]},
            "spec": {"nodeName": format!("old-{node}"), "containers": [{"name": "c", "resources": {"requests": {"cpu": "5"}}}]},
        })
    };
    let fleet = [pool("old", 3, 9, &retired), pool("new", 1, 2, &json!({})), (0..3).map(pod).collect()];
    let answer = init(&fleet.concat(), NIGHTS);
    assert!(answer.is_safe && !report(&answer).contains("limits"), "{}", report(&answer));
    let count = |pool: &str, event| answer.forecast.timeline.iter().filter(|entry| entry.pool == pool && entry.event == event).count();
    assert_eq!([count("old", Event::Completed), count("old", Event::Launched), count("old", Event::Expired)], [3, 0, 0]);
}
