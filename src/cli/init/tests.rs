use clap::Parser;
use noderotation_core::{
    api::{
        keys,
        time::{later, parse_annotation, to_annotation},
    },
    policy::{read, resolve::governing},
};
use serde_json::{Value, json};

use super::*;
use crate::{
    cli::simulate::tests::{PIPE, SCREEN},
    world::{history::Event, scenario::verdict::Exception as Kind},
};

mod jobs;
mod losses;
mod search;
mod seeded;
mod steps;
mod successor;
mod unserved;
mod upgrade;

const NIGHTS: &str = "daily 01:00-05:00 Europe/Berlin";

#[derive(Parser)]
struct Typed {
    #[command(flatten)]
    args: InitArgs,
}

fn file(objects: &[Value]) -> tempfile::NamedTempFile {
    let file = tempfile::Builder::new().suffix(".json").tempfile().unwrap();
    std::fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()).unwrap();
    file
}

fn init(objects: &[Value], window: &str) -> InitResult {
    try_init(objects, &["--from", "2026-12-01", "--window", window]).unwrap()
}

fn try_init(objects: &[Value], flags: &[&str]) -> Result<InitResult, String> {
    init_with_progress(objects, flags, &|_| ())
}

fn init_with_progress(objects: &[Value], flags: &[&str], progress: candidate::SearchProgress<'_>) -> Result<InitResult, String> {
    let file = file(objects);
    let words = ["init", "--pods-per-node", "2", "-f", file.path().to_str().unwrap()];
    let mut answer = generate(&Typed::try_parse_from([&words, flags].concat()).unwrap().args, FleetInput::default(), progress)?;
    answer.forecast.source = Some("fleet.json".into());
    Ok(answer)
}

/// The default report, in a pipe.
fn report(answer: &InitResult) -> String {
    summary(&text::report(answer, &CommandLine::default()), PIPE)
}

fn with_budgets(budgets: Value) -> Value {
    json!({"spec": {"disruption": {"budgets": budgets}}})
}

fn office_hours() -> Value {
    json!({"nodes": "0", "schedule": "0 8 * * 1-5", "duration": "10h"})
}

/// A NodePool with this patch, and its NodeClaims. The oldest has lived so many of its 14 days.
fn pool(name: &str, nodes: i32, oldest: i64, patch: &Value) -> Vec<Value> {
    let life = json!({"expireAfter": "336h", "terminationGracePeriod": "1h"});
    let status = json!({"resources": {"cpu": (8 * nodes).to_string(), "nodes": nodes.to_string()}});
    let mut pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name}, "spec": {"template": {"spec": life}}, "status": status});
    json_patch::merge(&mut pool, patch);
    let claim = |index: i32| {
        let created = later(parse_annotation("2026-12-01T00:00:00Z").unwrap(), -TimeDelta::days(oldest) * (index + 1) / nodes);
        let (name, size) = (format!("{name}-{index}"), json!({"cpu": "8", "memory": "32Gi", "pods": "110"}));
        let conditions = ["Launched", "Registered", "Initialized", "Ready"].map(|kind| json!({"type": kind, "status": "True"}));
        json!({
            "apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": pool["spec"]["template"]["spec"],
            "metadata": {"name": name, "uid": name, "creationTimestamp": to_annotation(created), "labels": {"karpenter.sh/nodepool": pool["metadata"]["name"]}},
            "status": {"nodeName": name, "capacity": size, "allocatable": size, "conditions": conditions},
        })
    };
    (0..nodes).map(claim).chain([pool.clone()]).collect()
}

fn existing_policy(name: &str, mut spec: Value) -> Value {
    spec["maintenanceWindows"] = json!([whatif::parse_window(NIGHTS).unwrap()]);
    json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": name}, "spec": spec})
}

/// The fleet after the operator has changed its NodePools and applied the policies of the answer.
fn changed(mut fleet: Vec<Value>, answer: &InitResult) -> Vec<Value> {
    for change in &answer.changes {
        json_patch::merge(nodepool(&mut fleet, &change.pool), &change.patch);
    }
    fleet.retain(|object| answer.policies.iter().all(|policy| policy["metadata"] != object["metadata"]));
    fleet.into_iter().chain(answer.policies.clone()).collect()
}

fn nodepool<'a>(fleet: &'a mut [Value], name: &str) -> &'a mut Value {
    fleet.iter_mut().find(|object| object["kind"] == "NodePool" && object["metadata"]["name"] == name).unwrap()
}

fn built_in() -> Value {
    json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "eks"}}, "spec": {"template": {"spec": {"terminationGracePeriod": "24h"}}}})
}

#[test]
fn each_pool_gets_its_way_and_the_changes_for_it() {
    let owned = json!({"metadata": {"labels": {"team": "shop"}}, "spec": {"disruption": {"budgets": [{"nodes": "20%"}]}}});
    let full = json!({"spec": {"limits": {"nodes": 2}, "disruption": {"budgets": [{"nodes": "1"}]}}});
    let rival = existing_policy("old", json!({"nodePoolSelector": {"matchLabels": {"team": "shop"}}}));
    let fleet = [
        pool("web", 3, 9, &json!({})),
        pool("api", 2, 9, &owned),
        pool("prepaid", 2, 9, &full),
        pool("system", 2, 9, &built_in()),
        pool("ci", 1, 0, &json!({"spec": {"template": {"spec": {"expireAfter": "24h"}}}})),
        pool("fixed", 2, 9, &json!({"metadata": {"labels": {"team": "db"}}, "spec": {"replicas": 2}})),
        vec![rival],
    ];
    let answer = init(&fleet.concat(), NIGHTS);
    insta::assert_snapshot!(text::manifest(&answer) + "\n" + &summary(&text::report(&answer, &CommandLine::default()), SCREEN));
}

#[test]
fn windows_that_are_too_rare_get_one_more_day_before_every_day() {
    let answer = init(&pool("web", 3, 9, &json!({})), "Sat 01:00-05:00");
    let report = report(&answer);
    assert!(report.starts_with("Are all nodes replaced in a window, before they expire? No: no rotation can start in web."), "{report}");
    assert!(report.contains("--window 'Wed,Sat 01:00-05:00 UTC'"), "{report}");
}

#[test]
#[ignore = "make verify"]
fn if_no_try_is_safe_the_mildest_is_printed_and_called_unsafe() {
    // No speed keeps this age, and nothing is fatal.
    let answer =
        try_init(&pool("web", 2, 1, &json!({})), &["--from", "2026-12-01", "--window", "Wed,Sat 01:00-05:00", "--max-age", "5d"]).unwrap();
    assert!(
        text::manifest(&answer).starts_with("# NOT SAFE") && !text::manifest(&answer).contains("maxSurge"),
        "{}",
        text::manifest(&answer)
    );
}

#[test]
fn a_built_in_pool_can_replace_all_nodes_of_one_image_in_time() {
    // Under rare windows, a third chance would cost nodes more than half their life.
    let raised = [(NIGHTS, "/minRotationChances", 2), ("Tue,Thu,Sat 02:00-06:00", "/surge/maxSurge", 1)];
    for (window, field, default) in raised.into_iter().step_by(control_plane::one_in(2)) {
        let answer = init(&pool("system", 30, 9, &built_in()), window);
        let spec = &answer.policies[0]["spec"];
        assert!(answer.is_safe && spec.pointer(field).and_then(Value::as_i64) > Some(default), "{window}: {spec}");
        assert_eq!(spec["replaceDrifted"], Value::Null);
    }
}

/// A window takes two nodes with one slot.
#[test]
#[ignore = "make verify"]
fn max_surge_goes_above_the_budget_only_against_an_expiry_and_says_so() {
    let answer = |nodes, budget: &str| {
        let answer = init(&pool("web", nodes, 3, &with_budgets(json!([{"nodes": budget}]))), "daily 01:00-01:45");
        assert!(answer.is_safe, "{}", report(&answer));
        (answer.policies[0]["spec"]["surge"]["maxSurge"].as_u64().unwrap_or(1), answer.prices.contains_key("web"))
    };
    assert_eq!(answer(16, "50%"), (2, false), "one slot would bring a new image in 8 nights");
    assert_eq!(answer(16, "1"), (1, false));
    assert_eq!(answer(30, "1"), (2, true));
}

#[test]
fn the_new_image_comes_at_noon_just_before_most_nodes_are_due() {
    let image = |(oldest, from)| {
        let answer = try_init(&pool("web", 2, oldest, &json!({})), &["--from", from, "--window", NIGHTS]).unwrap();
        to_annotation(answer.forecast.new_ami_at.unwrap())
    };
    assert_eq!([(2, "2026-12-01"), (13, "2026-12-01T14:00:00Z")].map(image), ["2026-12-10T11:00:00Z", "2026-12-04T11:00:00Z"]);
}

#[test]
fn budgets_of_the_user_stay() {
    let answer = init(&pool("web", 2, 9, &with_budgets(json!([office_hours()]))), NIGHTS);
    assert_eq!(answer.changes[0].patch, with_budgets(json!([{"nodes": "0", "reasons": ["Drifted"]}, office_hours()])));
}

#[test]
fn a_second_init_keeps_every_field_that_it_does_not_choose() {
    let fleet = pool("web", 2, 3, &json!({}));
    let mut policy = init(&fleet, NIGHTS).policies.remove(0);
    let fields = json!({"spec": {
        "maxAge": "12d", "ageThreshold": "7d", "minRotationChances": 3, "suspend": true, "pauseWhile": "ALERTS{severity=\"page\"} # x",
        "blackouts": [{"timezone": "Asia/Tokyo", "from": "2027-06-19", "to": "2027-06-20", "reason": "sale: \"summer\""}],
        "surge": {
            "readyTimeout": "25m", "cooldownAfter": "0s", "settleTimeout": "5m", "failurePause": "1h", "retryBackoff": "45m", "maxSurge": 2,
            "provisioningEstimate": "3m", "drainEstimate": "4m", "drainTimeout": "2h", "wholeNodeReservation": true,
            "matchNodeRequirements": {"required": ["1"], "preferred": []}, "forcefulFallback": {"enabled": true},
        },
    }});
    json_patch::merge(&mut policy, &fields);
    let again = init(&[fleet, vec![policy.clone()]].concat(), NIGHTS);
    assert_eq!(read::policy(&again.policies[0]), read::policy(&policy));
    assert!(read::policy(&policy).is_valid() && again.rivals.is_empty());
    assert!(report(&again).contains("Yes, except for the time in which the policy stays suspended"), "{}", report(&again));
}

fn never_expiring(budgets: Value) -> Vec<Value> {
    let patch =
        json!({"spec": {"template": {"spec": {"expireAfter": "Never"}}, "disruption": {"budgets": budgets, "consolidateAfter": "Never"}}});
    pool("web", 3, 9, &patch)
}

#[test]
fn the_side_without_noderotation_is_the_cluster_as_it_is() {
    let answer = init(&never_expiring(json!([{"nodes": "30%", "schedule": "0 1 * * mon", "duration": "4h"}])), NIGHTS);
    let pool = &answer.forecast.pools[0];
    assert_eq!([pool.without.elsewhere, pool.with.elsewhere, pool.with.in_window], [3, 0, 3]);
}

#[test]
fn a_cluster_that_keeps_images_in_the_windows_by_itself_is_reported_to_need_nothing() {
    let closed = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "0 5 * * *", "duration": "20h"});
    let answer = init(&never_expiring(json!([closed, {"nodes": "10%"}])), "daily 01:00-05:00");
    let report = report(&answer);
    assert!(report.contains("expire? Yes, also without noderotation"), "{report}");
    assert!(report.contains("1. (Optional) This cluster doesn't need noderotation. It would only add"), "{report}");
}

#[test]
fn with_the_offered_budget_consolidation_no_longer_runs_outside_the_windows() {
    let mut fleet = pool("web", 2, 9, &with_budgets(json!([{"nodes": "20%"}])));
    let answer = init(&fleet, "daily 01:00-05:00");
    assert!(report(&answer).contains("It also runs outside the windows in web"));
    json_patch::patch(&mut fleet[2], &serde_json::from_value::<json_patch::Patch>(answer.offers[0].addition.clone().unwrap()).unwrap())
        .unwrap();
    assert_eq!(fleet[2]["spec"]["disruption"]["budgets"][0], json!({"nodes": "20%"}));
    let after = init(&fleet, "daily 01:00-05:00");
    assert!(after.offers.is_empty() && !report(&after).contains("It also runs outside"));
}

#[test]
fn a_nodepool_that_schedules_its_own_consolidation_is_offered_no_second_schedule() {
    let own = json!({"nodes": "0", "schedule": "0 8 * * *", "duration": "20h"});
    let answer = init(&pool("web", 2, 9, &with_budgets(json!([own]))), NIGHTS);
    assert!(answer.forecast.pools[0].consolidates && answer.offers.is_empty(), "{:?}", answer.offers);
}

#[test]
fn a_copy_of_a_built_in_pool_is_a_pool_of_ones_own() {
    let answer = init(&[pool("system", 2, 9, &built_in()), pool("copy", 2, 9, &built_in())].concat(), NIGHTS);
    let policies = Vec::from_iter(answer.forecast.pools.iter().map(|pool| pool.policy.as_deref().unwrap()));
    assert_eq!(policies, ["by-placeholder", "built-in-pools"]);
    assert!(answer.changes.iter().all(|change| change.pool == "copy"));
    assert!(report(&answer).contains("Move the Pods of system to a NodePool of your own"), "{}", report(&answer));
}

#[test]
fn a_pool_that_check_refuses_gets_no_policy() {
    let why =
        |spec: Value| try_init(&pool("web", 0, 0, &json!({"spec": {"template": {"spec": spec}}})), &["--window", NIGHTS]).err().unwrap();
    assert!(why(json!({"expiresAfter": "1h"})).contains("write it as spec.template.spec.expireAfter"));
    let class = json!({"group": "eks.amazonaws.com", "kind": "NodeClass", "name": "default"});
    assert!(why(json!({"expireAfter": "720h", "nodeClassRef": class})).contains("that EKS Auto Mode allows: set expireAfter to"));
}

#[test]
fn on_the_first_nodepool_of_karpenters_guide_no_warning_is_about_the_policy() {
    let life = json!({"spec": {"limits": {"cpu": 1000}, "template": {"spec": {"expireAfter": "720h", "terminationGracePeriod": null}}}});
    let answer = init(&pool("default", 22, 25, &life), NIGHTS);
    let (pool, report) = (&answer.forecast.pools[0], report(&answer));
    assert_eq!(Vec::from_iter(pool.conditions.iter().map(|met| met.reason)), ["DriftSpansWindows", "TGPUnset"]);
    assert!(report.contains("takes 3 windows.") && !report.contains("maxSurge"), "{report}");
    assert!(wide(&text::report(&answer, &CommandLine::default()), PIPE).contains("window of 4h"));
}

/// One node with the only Pod of the Deployment `shop/cart`.
fn single_deployment() -> Vec<Value> {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "cart-5d", "uid": "1", "controller": true});
    let metadata = json!({"name": "cart", "namespace": "shop", "labels": {"pod-template-hash": "5d"}, "ownerReferences": [owner]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": "web-0"}});
    [pool("web", 1, 9, &json!({})), vec![pod]].concat()
}

#[test]
fn a_node_that_a_pdb_holds_gets_one_warning_with_its_real_name() {
    let mut fleet = single_deployment();
    fleet.last_mut().unwrap()["status"] = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    let status = json!({"currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0, "expectedPods": 1});
    let (metadata, spec) = (json!({"name": "cart", "namespace": "shop"}), json!({"minAvailable": 1, "selector": {}}));
    fleet.push(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata, "spec": spec, "status": status}));
    let report = report(&init(&fleet, NIGHTS));
    let warnings = Vec::from_iter(report.lines().filter(|line| line.starts_with("- web") && line.contains("PodDisruptionBudget")));
    assert!(matches!(warnings[..], [warning] if warning.contains("drained: web-0. ")), "{report}");
}

#[test]
fn single_deployments_get_the_offer_of_rollouts_with_a_column_in_the_table() {
    let mut fleet = single_deployment();
    let output = report(&init(&fleet, NIGHTS));
    let outages = output.lines().find_map(|line| line.strip_prefix("Outages inside windows")).unwrap();
    assert_eq!(Vec::from_iter(outages.split_whitespace()), ["0", "3", "0"], "{output}");
    assert!(output.contains("kubectl label namespace shop noderotation.io/move=rollout --field-manager=noderotation\n"), "{output}");
    assert!(
        output.contains("no node expires. Drains cause 3 outages, more than today (2).")
            && output.contains("assuming a new AMI on Thu 3 Dec"),
        "{output}"
    );
    assert!(output.contains("(Recommended) Move single-replica") && !output.contains("leave out rollouts"), "{output}");
    assert!(output.contains("revisionHistoryLimit") && output.contains("are assumed to allow a rollout: shop/cart"), "{output}");

    fleet.push(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cart", "namespace": "shop"}, "spec": {}}));
    fleet.push(
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": {"noderotation.io/move": "rollout"}}}),
    );
    let output = report(&init(&fleet, NIGHTS));
    assert!(output.contains("WITH ROLLOUTS") && output.contains("has no effect"), "{output}");
    assert!(!output.contains("Recreate") && !output.contains("kubectl label"), "{output}");
}

#[test]
fn the_page_has_the_policies_and_every_line_of_the_wide_report() {
    let answer = init(&single_deployment(), NIGHTS);
    let (manifest, report) = (text::manifest(&answer), text::report(&answer, &CommandLine::default()));
    let escapes = [("&#34;", "\""), ("&#39;", "'"), ("&#60;", "<"), ("&#62;", ">")];
    let page = escapes.iter().fold(html::page(&report, Some(&manifest)), |page, (escape, sign)| page.replace(escape, sign));
    assert!(page.contains(&manifest) && page.contains("With rollouts: 3 drains"), "{page}");
    // The tables of NodePools and days have another form there.
    let terminal = wide(&report, PIPE).split("\nNODEPOOL ").next().unwrap().to_lowercase();
    let page = page.to_lowercase();
    for line in terminal.lines() {
        let without_label = line.trim_start_matches(|sign: char| sign.is_ascii_digit() || ".- ".contains(sign)).trim_end_matches(':');
        without_label.split("  ").for_each(|cell| assert!(page.contains(cell.trim()), "{cell:?} is not on the page"));
    }
}

#[test]
fn kube_system_is_left_out_of_rollouts_with_the_reason_the_cost_and_its_own_command() {
    let mut in_system = single_deployment().pop().unwrap();
    in_system["metadata"]["namespace"] = "kube-system".into();
    for (others, commands) in [(pool("web", 1, 9, &json!({})), 1), (single_deployment(), 2)] {
        let output = report(&init(&[others, vec![in_system.clone()]].concat(), NIGHTS));
        assert!(output.contains("leave out rollouts in kube-system, because the manager of an add-on may revert"), "{output}");
        assert!(output.contains("That costs 3 outages of 1 Deployment."), "{output}");
        assert!(output.contains("kubectl label namespace kube-system noderotation.io/move=rollout --field-manager=noderotation\n"));
        assert_eq!(output.matches("kubectl label").count(), commands, "{output}");
    }
}
