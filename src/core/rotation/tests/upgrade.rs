//! The first passes after an upgrade from a version with marks and `driftInWindows`.

use super::*;
use crate::{
    api::karpenter::NodePool,
    rotation::report::problems,
    schedule::findings::{Code, Finding},
};

fn ours(nodes: &str, schedule: &str) -> Value {
    json!({"nodes": nodes, "reasons": ["Drifted"], "schedule": schedule, "duration": "7997h37m0s"})
}

fn default_budget() -> Value {
    json!({"nodes": "10%"})
}

fn drift_budget() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"]})
}

fn closed() -> Value {
    json!([default_budget(), ours("0", "* * * * *")])
}

/// Returns budgets that allow one node, until five minutes after [`now`].
fn open() -> Value {
    json!([default_budget(), ours("1", "* * * * *"), ours("0", "5 3 2 12 *")])
}

fn with_budgets(fleet: Fleet, budgets: Value) -> Fleet {
    fleet.patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": budgets}}}))
}

/// Returns a NodePool under `driftInWindows` whose only node has drifted, and isn't due by age.
fn drifted(budgets: Value) -> Fleet {
    with_budgets(fleet().setting("driftInWindows", json!(true)).claim("a", |claim| claim.age(days(1)).drifted_since(hours(1))), budgets)
}

fn messages(fleet: &Fleet) -> Vec<String> {
    let is_about_upgrade = |finding: &&Finding| finding.code == Code::UpgradeIncomplete;
    only_step(fleet).assessment.findings.iter().filter(is_about_upgrade).map(|finding| finding.message.clone()).collect()
}

fn needs_action(fleet: &Fleet) -> bool {
    let pool: NodePool = typed(&fleet.get(Kind::NodePool, "web"));
    problems::reasons(&pool, &only_step(fleet), now()).iter().any(|kind| kind.needs_action())
}

/// Returns the first merge patch in the command of a message.
fn patch_in(message: &str) -> Value {
    let (_, rest) = message.split_once(" -p '").unwrap();
    serde_json::Deserializer::from_str(&rest.replace(r"'\''", "'")).into_iter().next().unwrap().unwrap()
}

/// Returns the cluster after the command of this message.
fn after(mut fleet: Fleet, message: &str) -> Fleet {
    if message.contains("`kubectl patch nodepool web ") {
        return fleet.patch(Kind::NodePool, "web", patch_in(message));
    }
    assert!(message.contains("`kubectl patch rotationpolicy weekly "), "{message}");
    merge(fleet.policies.get_mut("weekly").unwrap(), &patch_in(message));
    fleet
}

fn after_all(fleet: &Fleet) -> Fleet {
    messages(fleet).iter().fold(fleet.clone(), |fleet, message| after(fleet, message))
}

fn budgets(fleet: &Fleet) -> Value {
    fleet.get(Kind::NodePool, "web")["spec"]["disruption"]["budgets"].take()
}

#[test]
fn each_command_ends_its_own_finding_and_after_both_the_drifted_node_is_replaced() {
    for stored in [closed(), open()] {
        let fleet = drifted(stored).surge("by", json!("Karpenter"));
        let [of_pool, of_policy] = &messages(&fleet)[..] else { panic!("{}", check(&fleet)) };
        assert_eq!(action(&fleet), IDLE);
        for (run, left) in [(of_pool, of_policy), (of_policy, of_pool)] {
            let halfway = after(fleet.clone(), run);
            assert_eq!((messages(&halfway), needs_action(&halfway)), (vec![left.clone()], true));
            assert!(!check(&halfway).contains("at any hour"), "{}", check(&halfway));
        }
        let done = after_all(&fleet);
        assert_eq!((budgets(&done), needs_action(&done)), (json!([drift_budget(), default_budget()]), false));
        assert_eq!(only_step(&done).action, Action::Start);
    }
}

#[test]
fn values_that_selected_neither_method_need_no_action() {
    assert_like(&due().setting("driftInWindows", json!(false)).surge("by", json!("Placeholder")).surge("atOnce", json!(3)), &due(), &[]);
}

#[test]
fn a_node_that_is_due_by_age_gets_a_placeholder_under_an_unchanged_policy() {
    let fleet = with_budgets(due().setting("driftInWindows", json!(true)).surge("by", json!("Karpenter")), closed());
    assert_eq!(action(&fleet), STARTS);
    assert_step_contains(&fleet, &["create the placeholder of a"]);
}

#[test]
fn a_users_own_budget_keeps_drifted_nodes_until_an_edit_that_warns_of_it() {
    let own = json!([default_budget(), drift_budget()]);
    for stored in [own.clone(), json!([default_budget(), drift_budget(), ours("0", "* * * * *")])] {
        let fleet = drifted(stored);
        assert_eq!(action(&fleet), IDLE);
        let of_policy = messages(&fleet).pop().unwrap();
        assert!(of_policy.split('`').next().unwrap().contains("also replaces drifted nodes that your own disruption budgets block"));
        let done = after_all(&fleet);
        assert_eq!((budgets(&done), only_step(&done).action), (own.clone(), Action::Start));
    }
}

#[test]
fn without_any_budget_for_drift_the_edit_leads_to_the_advice_to_add_one() {
    let done = after_all(&drifted(json!([default_budget()])));
    assert!(needs_action(&done) && messages(&done).is_empty());
    assert_step_contains(&done, &["Warning DriftBudgetMissing"]);
}

#[test]
fn a_static_nodepool_gets_budgets_that_allow_drift_only_in_the_windows() {
    let done = after_all(&drifted(closed()).change(Kind::NodePool, "web", |pool| pool.spec("replicas", json!(1))));
    let budgets = budgets(&done);
    let allowed = |time| crate::api::budget::allowed(budgets.as_array().unwrap(), 10, at(time));
    let times = ["2026-12-05T01:59:00Z", "2026-12-05T02:01:00Z", "2026-12-05T05:59:00Z", "2026-12-05T06:00:00Z", "2027-12-06T03:00:00Z"];
    assert_eq!(times.map(allowed), [0, 1, 1, 0, 0], "{budgets}");
    assert!(!needs_action(&done) && !check(&done).contains("DriftInStaticPool"), "{}", check(&done));
}

#[test]
fn the_drift_budget_ends_the_finding_even_if_a_first_version_had_written_an_equal_entry() {
    let record = json!([drift_budget()]).to_string();
    let fleet = drifted(json!([default_budget(), drift_budget()])).note(keys::DRIFT_BUDGETS, record);
    assert_eq!((messages(&fleet).len(), messages(&after_all(&fleet)).len()), (2, 0));
}

#[test]
fn entries_of_the_first_versions_are_replaced_and_an_equal_one_of_the_user_stays() {
    let fleet =
        drifted(json!([drift_budget(), default_budget(), drift_budget()])).note(keys::DRIFT_BUDGETS, json!([drift_budget()]).to_string());
    assert_eq!(budgets(&after_all(&fleet)), json!([drift_budget(), default_budget()]));
}

#[test]
fn the_records_of_the_budgets_are_removed_with_the_entries() {
    let fleet = drifted(closed()).note(keys::DRIFT_BUDGETS, json!([closed()[1]]).to_string()).note(keys::BUDGETS_PUT_BACK, "{}");
    let removals = |fleet: &Fleet| decided(fleet, &config()).sweep.len();
    let replaced_in_git = with_budgets(fleet.clone(), json!([drift_budget(), default_budget()]));
    assert_eq!([&fleet, &replaced_in_git].map(removals), [0, 2]);
}

#[test]
fn the_event_points_to_status_because_a_command_can_be_longer() {
    let told = "Warning UpgradeIncomplete on NodePool web: The upgrade is incomplete: `noderotation status web` prints";
    assert_step_contains(&drifted(closed()), &[told]);
    assert!(only_step(&drifted(closed())).events().all(|event| !event.message.contains("kubectl")));
}

#[test]
fn a_protected_node_is_restored_once_the_open_budget_has_closed() {
    let protected = |budgets| drifted(budgets).change(Kind::Node, "node-a", |node| node.frozen("a"));
    let is_restored = |fleet: Fleet| check(&fleet).contains("sweep: restore node-a");
    assert!(!is_restored(protected(open())), "Karpenter would drain it");
    assert!(is_restored(protected(open()).when(now() + mins(5))));
    assert!(is_restored(protected(closed())) && is_restored(after_all(&protected(open()))));
    assert!(is_restored(protected(open()).change(Kind::Node, "node-a", |node| node.held("a"))), "no cordon waits");
}

#[test]
fn hostile_text_stays_within_one_word_of_a_command() {
    let hostile = "'; `kubectl delete nodes --all` $(id) \"\n";
    let own = json!({"nodes": "1", "schedule": hostile, "duration": "1h"});
    let mut fleet = drifted(json!([own, ours("0", "* * * * *")]));
    fleet.policies.get_mut("weekly").unwrap()["metadata"]["name"] = json!("a'; $(id)");
    let [of_pool, of_policy] = &messages(&fleet)[..] else { panic!("{}", check(&fleet)) };
    assert!(of_pool.matches('`').count() == 2 && !of_pool.contains('\n') && of_pool.contains(r#":"'\''; "#), "{of_pool}");
    assert_eq!(patch_in(of_pool)["spec"]["disruption"]["budgets"], json!([drift_budget(), own]));
    assert!(of_policy.contains(r"rotationpolicy 'a'\''; $(id)' --type"), "{of_policy}");
}
