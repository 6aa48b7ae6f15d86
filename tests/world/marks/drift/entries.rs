//! Our entries in the NodePool's budgets, beside people and deploy tools that write the same list.

use noderotation::world::history::Event;
use noderotation_core::{
    api::{budget, keys},
    effect::{ClaimWrite, Effect},
    policy::Problem,
    rotation::step::Drift,
    view::Unreadable,
};
use serde_json::{Value, json};

use super::{Night, Outcomes, closed, drifted, stop, with_waiting_node};

fn wide() -> Value {
    json!({"nodes": "100%"})
}

fn delete_policy(night: &Night) {
    night.pool().view.policies.clear();
    night.pass();
}

impl Night {
    /// Somebody else writes the whole list.
    pub(super) fn write_budgets(&self, manager: &str, budgets: Value) {
        let mut world = self.pool();
        let pool = world.view.pools.get_mut("web").unwrap();
        pool.spec.disruption["budgets"] = budgets;
        pool.budget_managers = vec![(manager.into(), false)];
        world.note_change();
    }
}

#[test]
fn the_stop_of_an_operator_stays_with_or_without_our_entry() {
    for list in [json!([wide(), stop()]), json!([wide(), closed(), stop()])] {
        let night = drifted(3, |_| ());
        night.until("01:52");
        night.write_budgets("helm", list);
        night.until("04:05");
        delete_policy(&night);
        assert_eq!((night.count(Event::Drifted), night.budgets()), (0, json!([wide(), stop()])));
    }
}

#[test]
fn our_entries_are_kept_up_and_removed_whoever_owns_the_list() {
    let night = drifted(3, |_| ());
    let shared_with_a_tool = || {
        night.note(keys::DRIFT_BUDGETS, None);
        night.pool().view.pools.get_mut("web").unwrap().budget_managers = vec![("Terraform".into(), true)];
    };
    night.until("01:52");
    shared_with_a_tool();
    night.until("04:05");
    assert_eq!((night.settled(), night.told("DriftNotHeld", "")), (Outcomes::of_successes(3), 0));
    shared_with_a_tool();
    delete_policy(&night);
    assert_eq!(night.budgets(), json!([wide()]));
    assert_eq!(night.pool().view.pools["web"].budget_managers, []);
}

#[test]
fn entries_of_earlier_versions_are_taken_up_only_with_their_record() {
    let open = json!({"nodes": "10%", "reasons": ["Drifted"]});
    let closing = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "0 4 30 11 *", "duration": "8000h0m0s"});
    for (list, record, left) in [
        (json!([wide(), stop()]), Some(json!([stop()])), json!([wide()])),
        (json!([stop(), stop()]), Some(json!([stop()])), json!([stop()])),
        (json!([open, closing, stop()]), Some(json!([open, closing])), json!([stop()])),
        (json!([open, closing]), None, json!([open, closing])),
        (json!([wide()]), Some(json!([wide()])), json!([wide()])),
    ] {
        let night = drifted(0, |scenario| scenario.pools[0].pool.spec.disruption["budgets"] = list);
        night.note(keys::DRIFT_BUDGETS, record.map(|record| record.to_string()).as_deref());
        night.pass();
        assert_eq!(budget::ours(&night.pool().view.pools["web"]), [closed()]);
        assert_eq!(night.told("BudgetKept", "Drifted"), usize::from(left != json!([wide()])), "{left}");
        delete_policy(&night);
        assert_eq!(night.budgets(), left);
    }
}

#[test]
fn passes_give_way_to_a_tool_that_keeps_putting_an_entry_back() {
    for has_policy in [true, false] {
        let night = with_waiting_node();
        night.until("02:01");
        night.pool().view.policies.retain(|_, _| has_policy);
        let in_git = json!([wide(), closed()]);
        let mut undone = 0;
        night.each_minute("02:10", || {
            undone += usize::from(night.budgets() != in_git);
            night.write_budgets("argocd", in_git.clone());
        });
        assert_eq!((undone, night.budgets(), night.pass().drift), (3, in_git, Drift::NotHeld));
        assert!(night.told("DriftNotHeld", "argocd keeps restoring noderotation's old entries") > 0);

        night.write_budgets("argocd", json!([{"nodes": "10%"}]));
        assert_eq!(night.pass().drift, if has_policy { Drift::Open } else { Drift::Off });
        assert_eq!(night.pool().view.pools["web"].metadata.annotation(keys::BUDGETS_PUT_BACK), None);
    }
}

#[test]
fn a_list_that_becomes_full_stays_closed() {
    let night = drifted(2, |_| ());
    let mut full = vec![wide(); 49];
    full.push(closed());
    night.write_budgets("kubectl-edit", full.clone().into());
    night.until("02:10");
    assert_eq!(night.budgets(), json!(full));
    assert!(night.told("DriftNotHeld", "is full") > 0);
}

#[test]
fn doubt_never_opens_the_budget() {
    type Doubt = fn(&Night);
    let conflict: Doubt = |night| {
        let mut other = night.pool().view.policies["weekly"].clone();
        other.name = "earlier".into();
        other.settings.drift_in_windows = false;
        night.pool().view.policies.insert(other.name.clone(), other);
    };
    let invalid: Doubt = |night| {
        let mut pool = night.pool();
        let policy = pool.view.policies.get_mut("weekly").unwrap();
        policy.settings.drift_in_windows = false;
        policy.problems.push(Problem { path: "spec.driftInWindows".into(), message: "must be true or false".into() });
    };
    let without_selector: Doubt = |night| night.pool().view.policies.get_mut("weekly").unwrap().selector = None;
    let unreadable: Doubt = |night| {
        night.pool().view.policies.clear();
        night.pool().view.unreadable.push(Unreadable { kind: "RotationPolicy", name: "weekly".into(), pool: None, why: "deep".into() });
    };
    for (index, doubt) in [conflict, invalid, without_selector, unreadable].into_iter().enumerate() {
        let night = drifted(3, |_| ());
        night.until("01:52");
        doubt(&night);
        night.until("02:30");
        assert_eq!((night.count(Event::Drifted), night.budgets()), (0, json!([wide(), closed()])), "doubt {index}");
        assert!(night.told("PolicyConflict", "") + night.told("PolicyInvalid", "") > 0, "doubt {index}");
    }
}

#[test]
fn marks_go_before_the_budget_when_the_policy_goes() {
    let policy = json!({"driftInWindows": true, "surge": {"by": "Karpenter", "atOnce": 4}});
    let night = Night::new(8, &policy, crate::marks::slow_launches);
    night.until("02:12");
    let waiting = night.waiting();
    assert!(!waiting.is_empty());
    let night = Night { refuses: |effect| matches!(effect, Effect::Claim(_, ClaimWrite::Unmark { .. })), ..night };
    delete_policy(&night);
    night.until("02:30");
    assert_eq!((night.waiting(), night.budgets()), (waiting, json!([wide(), closed()])));
    let night = Night { refuses: |_| false, ..night };
    night.until("02:32");
    assert_eq!((night.marked().len(), night.budgets()), (0, json!([wide()])));
}

#[test]
fn the_open_entry_has_a_number_and_no_percentage() {
    let night = drifted(10, |scenario| scenario.policy["surge"] = json!({"atOnce": "10%", "settleTimeout": "0s"}));
    night.until("02:00");
    night.each_minute("02:08", || assert_eq!(night.budgets()[1]["nodes"], "1"));
}
