//! A View for tests of commands: a pool that may start, one that waits for its surge, one with a closed window, one
//! with policies in conflict, and one without a policy.

pub use noderotation_core::testing::fleet::at;
use noderotation_core::{
    api::{keys, time::Time},
    effect::Kind,
    rotation::{
        context::{Config, LookAhead},
        decide::{decide, schedules},
        records,
    },
    testing::fleet::{Fleet, Object, now},
    view::{NO_NODE, Need, View},
};
use serde_json::json;

use crate::pass::Look;

/// A Saturday, 03:00 in Berlin.
pub const NOW: &str = "2026-12-05T02:00:00Z";

/// A pass a minute.
pub fn config() -> Config {
    crate::cli::setup::SetupArgs { namespace: "node-rotation-system".into(), cadence: None, rollouts: false, drains: false }.config()
}

/// The View, and what a pass decides on it, with all held nodes.
pub fn look() -> Look {
    let (view, now) = (view(), at(NOW));
    let config = Config { look_ahead: LookAhead::Everywhere, ..config() };
    look_at(view, now, &config)
}

/// What a pass decides on this View, without reading more.
pub fn look_at(view: View, now: Time, config: &Config) -> Look {
    let schedules = schedules(&view, now);
    Look { decision: decide(&view, now, config, &schedules), records: records::read(&view), schedules, view, now }
}

fn pools() -> Fleet {
    let mut fleet = Fleet::default();
    for (name, team, days) in
        [("nights", "web", &["Wed", "Sat"][..]), ("weekdays", "api", &["Mon", "Thu"]), ("a", "tied", &["Sat"]), ("b", "tied", &["Sun"])]
    {
        let window = json!({"timezone": "Europe/Berlin", "days": days, "start": "02:00", "end": "06:00"});
        fleet = fleet.policy(name, json!({"team": team}), |spec| {
            spec["maintenanceWindows"][0] = window;
            spec["ageThreshold"] = json!("auto");
        });
        fleet.policies.get_mut(name).unwrap()["metadata"]["generation"].take();
    }
    for (name, team) in [("web", "web"), ("batch", "web"), ("api", "api"), ("tied", "tied"), ("alone", "none")] {
        fleet = fleet.pool(name, |pool| {
            pool.label("team", team)
                .unnote(keys::WINDOW_SETTLED_AT)
                .spec("limits", json!({"cpu": "100", "nodes": 20}))
                .status("resources", json!({"cpu": "48", "memory": "96Gi", "nodes": "3"}))
        });
    }
    let totals = json!({"success": 12, "failure": 1, "expired": 0, "fallback": 0, "windowMissed": 2});
    fleet.note(keys::TOTALS, totals.to_string()).note(keys::LAST_ROTATION_AT, "2026-12-02T03:10:00Z")
}

/// The View, with all facts.
pub fn view() -> View {
    let (mut fleet, placeholder) = (pools(), "noderotation-surge-batch-1");
    let mut needs = std::collections::BTreeSet::from([Need::LocalVolumes, Need::PodsOn(NO_NODE.into()), Need::BudgetsIn("shop".into())]);
    for (pool, number, created) in [
        ("web", 1, "11-22T08"),
        ("web", 2, "11-23T08"),
        ("web", 3, "11-22T12"),
        ("web", 4, "12-04T12"),
        ("batch", 1, "11-23T10"),
        ("api", 1, "11-26T10"),
        ("tied", 1, "12-01T10"),
        ("alone", 1, "12-01T10"),
    ] {
        let (name, node) = (format!("{pool}-{number}"), format!("node-{pool}-{number}"));
        let placed = |object: Object| {
            object
                .label(keys::NODEPOOL_LABEL, pool)
                .label(keys::ZONE_LABEL, "eu-1a")
                .unlabel("kubernetes.io/arch")
                .unlabel(keys::CAPACITY_TYPE_LABEL)
                .status("allocatable", json!({"cpu": "15", "memory": "30Gi"}))
        };
        fleet = fleet
            .host(&name, |claim| placed(claim).age(now() - at(&format!("2026-{created}:00:00Z"))))
            .change(Kind::Node, &node, placed)
            .pod(&format!("app-{node}"), &node, |pod| pod.requesting(json!({"cpu": "4", "memory": "8Gi"})));
        needs.extend([Need::NodesOfPool(pool.into()), Need::Node(node.clone()), Need::PodsOn(node)]);
    }
    needs.insert(Need::EventsAbout(placeholder.into()));
    let fleet = fleet
        .change(Kind::Pod, "app-node-web-2", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))
        .change(Kind::NodeClaim, "web-3", |claim| claim.failed(now() - at("2026-12-05T01:40:00Z")))
        .change(Kind::NodePool, "batch", |pool| pool.note(keys::ACTIVE_ROTATION, "batch-1"))
        .change(Kind::NodeClaim, "batch-1", |claim| claim.state("pending").note(keys::STARTED_AT, "2026-12-05T01:55:00Z"))
        .placeholder("batch-1", |pod| pod.label(keys::NODEPOOL_LABEL, "batch"))
        .patch(Kind::Pod, placeholder, json!({"metadata": {"namespace": "node-rotation-system"}}))
        .event("karpenter", "FailedScheduling", "no instance type fits");
    let mut view = fleet.load();
    fleet.answer(&mut view, &needs);
    view
}
