//! A NodePool whose limits are filled by the empty node of a canceled attempt.

use noderotation_core::testing::fleet::{Object, days};

use super::*;

fn with_spare(change: impl FnOnce(Object) -> Object) -> Fleet {
    let ours = |claim: Object| claim.spec("requirements", json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}])).age(days(1));
    due().host("spare", |claim| change(ours(claim))).limits(json!({"cpu": "8"}), json!({"cpu": "8"}))
}

#[test]
fn only_an_empty_node_of_ours_that_fits_the_placeholder_makes_up_for_headroom() {
    let spare = || with_spare(|claim| claim);
    for (case, fleet, starts) in [
        ("empty", spare(), true),
        ("a Pod", spare().pod("other", "node-spare", |pod| pod), false),
        ("a newer node", spare().claim("newer", |claim| claim.age(mins(5))), false),
        ("not ours", with_spare(|claim| claim.spec("requirements", json!([]))), false),
        ("too small", with_spare(|claim| claim.status("allocatable", json!({"cpu": "500m"}))), false),
        ("another zone", with_spare(|claim| claim.label(keys::ZONE_LABEL, "b")), false),
        ("drifted", with_spare(|claim| claim.drifted_since(mins(5))), false),
        ("not initialized", with_spare(|claim| claim.status("conditions", json!([]))), false),
    ] {
        let start = look(&fleet, &config()).decision.steps.remove("web").unwrap().start;
        assert_eq!(start.is_some(), starts, "{case}");
        for source in ["status", "plan", "nodes"] {
            let text = screen(&fleet, source);
            assert_eq!(text.contains("spec.limits"), !starts, "{case}, {source}: {text}");
        }
    }
}

#[test]
fn with_forceful_fallback_the_node_of_a_full_nodepool_is_expected_at_its_last_chance() {
    let full = due().old_claim(|claim| claim.status("capacity", json!({"cpu": "4"}))).limits(json!({"cpu": "4"}), json!({"cpu": "4"}));
    let selector = json!({keys::NODEPOOL_LABEL: "web"});
    let beside_sibling = full.clone().pool("other", |pool| pool.spec("weight", json!(10)));
    for fleet in [full, beside_sibling.change(Kind::Pod, "app-a", |pod| pod.spec("nodeSelector", selector))] {
        let falling_back = screen(&fleet.clone().surge("forcefulFallback", json!({"enabled": true})), "nodes");
        assert!(falling_back.contains("Wed 9 Dec at the latest"), "{falling_back}");
        assert!(screen(&fleet, "nodes").contains("expires Thu 10 Dec"));
    }
}
