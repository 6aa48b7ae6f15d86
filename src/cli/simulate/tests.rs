use std::fs;

use chrono::DurationRound;
use clap::Parser;
use noderotation_core::api::time::{later, to_annotation};

use super::*;
use crate::{clock::wall, world::history::Event};

mod fleets;
mod lead_time;
mod operators;
mod outages;
mod remedies;
mod reports;

#[derive(Debug, Parser)]
#[command(args_override_self = true)]
struct Typed {
    #[command(flatten)]
    args: SimulateArgs,
}

/// The forecast from 1 December for 9 days, unless these flags say otherwise. A value lasts until the next flag.
pub fn told(flags: &str) -> Result<Forecast, String> {
    all_told(&format!("{flags} --output json")).map(|forecasts| forecasts.forecast)
}

fn all_told(flags: &str) -> Result<Forecasts, String> {
    let line = format!("simulate --from 2026-12-01 --days 9 {flags}").replace(" --", "\n--");
    // `parse_from` would end the process, and all other tests with it.
    let typed = Typed::try_parse_from(line.lines().flat_map(|flag| flag.trim().splitn(2, ' '))).unwrap();
    forecast(&typed.args, FleetInput::default(), &|_| ())
}

fn small(flags: &str) -> Forecast {
    told(&format!("--nodes 6 --pools 2 {flags}")).unwrap()
}

pub const SCREEN: Screen = Screen { width: Some(80), ..Screen::PIPE };
pub const PIPE: Screen = Screen { width: None, ..SCREEN };

fn report(forecast: &Forecast) -> ForecastReport<'_> {
    ForecastReport::for_simulate(forecast, None, &CommandLine::default())
}

/// The default output, in a pipe.
fn summary(forecast: &Forecast) -> String {
    text::summary(&report(forecast), PIPE)
}

/// A forecast for a file with this text.
fn of_yaml(text: &str, flags: &str) -> Result<Forecast, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let path = file.path().to_str().unwrap();
    told(&format!("--filename {path} {flags}"))
        .map(|forecast| Forecast { source: Some("fleet.yaml".into()), ..forecast })
        .map_err(|why| why.replace(path, "fleet.yaml"))
}

#[test]
fn the_text_begins_with_the_answers() {
    let Forecasts { forecast, with_rollouts } = all_told("--nodes 6 --pools 2").unwrap();
    let text = text::summary(&ForecastReport::for_simulate(&forecast, with_rollouts.as_ref(), &CommandLine::default()), SCREEN);
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    insta::assert_snapshot!(text);
}

#[test]
fn with_rollouts_only_the_statefulset_of_the_example_has_outages() {
    let Forecasts { forecast, with_rollouts } = all_told("--nodes 6 --pools 2 --days 15").unwrap();
    let down = |forecast: &Forecast| {
        Vec::from_iter(forecast.outages.iter().filter(|outages| outages.with.all() > 0).map(|outages| outages.name.clone()))
    };
    assert_eq!(down(&forecast), ["api-single", "data-single"]);
    assert_eq!(down(&with_rollouts.unwrap()), ["data-single"]);
}

#[test]
fn the_wide_output_lists_the_nodepools_the_days_and_every_event() {
    let forecast = small("--pools 1 --nodes 2");
    insta::assert_snapshot!(text::wide(&report(&forecast), PIPE) + &text::events_table(&forecast, PIPE));
}

#[test]
fn json_has_the_documented_shape() {
    insta::assert_snapshot!(to_json_or_yaml(&small("--nodes 2 --days 5"), false));
}

#[test]
fn rare_windows_have_a_price_and_the_answer_ends_with_the_remedy() {
    let answer = |window| report(&small(&format!("--days 40 --window {window}"))).three_answers()[1..].join(" ");
    insta::assert_snapshot!(answer("Wed,Sat 02:00-06:00 Europe/Berlin"), @"2.1 times the drains: 35 instead of 17. Outages: 12 (0 outside the windows) instead of 6 (6 outside the windows). (Optional) Open a window every night, for 20 drains instead of 35.");
    insta::assert_snapshot!(answer("daily 02:00-06:00 Europe/Berlin"), @"1.2 times the drains: 20 instead of 17. Outages: 7 (0 outside the windows) instead of 6 (6 outside the windows). Generate policies for your own cluster. That changes nothing in it.");
    // One node expires before the first window opens at ten.
    insta::assert_snapshot!(answer("Wed,Sat 10:00-12:00 Europe/Berlin"), @"2.1 times the drains: 35 instead of 17. Outages: 12 (0 outside the windows) instead of 6 (6 outside the windows). Open a one-off window now, to replace the oldest nodes of data in time. (Optional) Open a window every day, for 20 drains instead of 35, and 0 expirations instead of 1.");
}

#[test]
fn a_long_forecast_is_summarized_by_week() {
    let forecast = small("--days 60 --nodes 2");
    assert!(forecast.stretches(None).len() < 10);
    assert!(text::wide(&report(&forecast), PIPE).contains("week of Mon 7 Dec 2026"));
}

#[test]
fn the_page_is_one_file_without_network_and_escapes_its_values() {
    let pool =
        "apiVersion: karpenter.sh/v1\nkind: NodePool\nmetadata: {name: '<script>alert(1)</script>&\"'}\nspec: {limits: {nodes: 60}}\n";
    let forecast = of_yaml(pool, "--nodes 3").unwrap();
    let page = html::page(&report(&forecast), None);
    assert!(!page.contains("<script"), "{page}");
    assert!(!page.contains("http:") && !page.contains("https:"));
    assert!(page.contains("&#60;script&#62;alert(1)&#60;/script&#62;&#38;&#34;"));
    assert!(page.contains("spec.limits allow 60") && page.contains(concat!("noderotation ", env!("CARGO_PKG_VERSION"))));
    assert!(page.contains("With noderotation: 1 drain, 0 outside windows, up to 1 at once. Outages are unknown."), "{page}");
}

#[test]
fn windows_and_times_are_read_as_people_write_them() {
    let days = |text: &str| whatif::parse_window(text).map(|entry| entry["days"].to_string());
    assert_eq!(days("Wed,Sat 02:00-06:00 Europe/Berlin").unwrap(), r#"["Wed","Sat"]"#);
    assert_eq!(days("Fri-Mon 02:00-06:00").unwrap(), r#"["Fri-Mon"]"#);
    assert_eq!(days("daily 22:00-04:00 UTC").unwrap(), r#"["Mon-Sun"]"#);
    for (text, why) in [
        ("Wed 02:00-06:00 CEST", r#"timezone: "CEST": must be an IANA time zone, such as Europe/Berlin or UTC"#),
        ("Wed 2-06:00", r#"start: "2": must be "HH:MM" with two digits each, from "00:00" to "23:59""#),
        (
            "02:00-06:00",
            r#"specify days, hours and a time zone, such as "Wed,Sat 02:00-06:00 Europe/Berlin". The default time zone is UTC"#,
        ),
    ] {
        assert_eq!(days(text).unwrap_err(), why);
    }
    assert!(days("Wedn 02:00-06:00").unwrap_err().starts_with("days[0]: \"Wedn\""));
    assert_eq!(super::value_parsers::parse_time("2026-12-01").map(to_annotation), Ok("2026-12-01T00:00:00Z".into()));
    assert_eq!(super::value_parsers::parse_time("2026-12-01T01:00:00.5+01:00").map(to_annotation), Ok("2026-12-01T00:00:00Z".into()));
    assert!(super::value_parsers::parse_time("tomorrow").is_err());
    assert!(whatif::parse_missed_passes("2026-12-02/2026-12-01").is_err());
    assert!(whatif::parse_hours("02:00").is_err());
}

#[test]
fn what_ifs_are_listed_with_their_times() {
    let told = small("--fail-capacity 02:00-03:00 --drain 45m --outage 6h").assumed;
    assert_eq!(
        told[4..],
        [
            "what if no instances are available 9 times, first Tue 1 Dec 02:00 to 03:00, last Wed 9 Dec 02:00 to 03:00",
            "what if every drain takes 45m or longer",
            "what if no pass runs Tue 1 Dec 01:00 to 07:00",
        ]
    );
    let limited = |max| small(&format!("--max-in-flight {max}"));
    assert_eq!(limited("1").assumed[4..], ["what if no more than 1 rotation is in progress in the cluster"]);
    assert_eq!(limited("2"), small(""));
    let between = small("--outage 2026-12-02T01:00:00Z/2026-12-02T02:00:00Z --fail-capacity 23:30-00:30 UTC").assumed;
    assert_eq!(between[5], "what if no pass runs Wed 2 Dec 02:00 to 03:00");
    assert!(between[4].starts_with("what if no instances are available 10 times, first Tue 1 Dec 00:30"), "{between:?}");
}

const FLEET: &str = r#"
apiVersion: v1
kind: List
items:
- apiVersion: karpenter.sh/v1
  kind: NodePool
  metadata: {name: web, labels: {team: a}}
  spec: {template: {spec: {expireAfter: 336h, terminationGracePeriod: 1h}}}
- apiVersion: karpenter.sh/v1
  kind: NodeClaim
  metadata: {name: web-1, creationTimestamp: "2026-11-25T00:00:00Z", labels: {karpenter.sh/nodepool: web}}
  spec: {expireAfter: 336h, terminationGracePeriod: 1h}
  status: {nodeName: node-1, capacity: {cpu: "4", memory: 16Gi}}
---
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: other}
spec:
  nodePoolSelector: {matchLabels: {team: b}}
  maintenanceWindows: [{timezone: UTC, days: [Wed], start: "02:00", end: "06:00"}]
"#;

#[test]
fn a_pool_that_no_policy_selects_is_reported_and_has_the_baseline_result() {
    let forecast = of_yaml(FLEET, "").unwrap();
    assert_eq!(forecast.pools[0].policy, None);
    let text = summary(&forecast);
    assert!(text.contains("web: no policy selects this NodePool, so it is not rotated"), "{text}");
    assert_eq!(forecast.pools[0].with, forecast.pools[0].without);
    let with = of_yaml(FLEET, "--window Wed,Sat 02:00-06:00").unwrap();
    assert_eq!(with.pools[0].policy.as_deref(), Some("windows"));
    let suspended = of_yaml(&FLEET.replace("  nodePoolSelector", "  suspend: true\n  nodePoolSelector"), "").unwrap();
    assert_eq!(suspended.assumed[1], "the policy other is suspended, so it starts no rotations");
    let pausing = of_yaml(&FLEET.replace("  nodePoolSelector", "  pauseWhile: ALERTS\n  nodePoolSelector"), "").unwrap();
    assert_eq!(pausing.assumed[1], "pauseWhile of the policy other is not evaluated, so it never pauses rotations");
    // On 2 December, and its replacement a week later.
    assert_eq!(with.pools[0].outcomes.success, 2);
}

#[test]
fn each_policy_governs_a_made_up_pool_and_each_pool_has_a_policy() {
    let governing = |policies: &str| -> Vec<Option<String>> {
        let forecast = told(&format!("--policy {policies} --days 1 --pools 1")).unwrap();
        forecast.pools.into_iter().map(|pool| pool.policy).collect()
    };
    assert_eq!(governing("kustomize/policies/eks-auto-mode.yaml"), [Some("eks-auto-mode".to_owned())]);
    assert_eq!(
        governing("kustomize/policies"),
        ["careful", "eks-auto-mode", "eks-auto-mode-own-pools", "nights"].map(|name| Some(name.to_owned()))
    );
}

#[test]
fn a_pool_known_by_its_claims_alone_is_under_the_policy() {
    let (_, claim) = FLEET.split_once("- apiVersion: karpenter.sh/v1\n  kind: NodeClaim").unwrap();
    let forecast = of_yaml(&format!("kind: List\nitems:\n- apiVersion: karpenter.sh/v1\n  kind: NodeClaim{claim}"), "").unwrap();
    assert_eq!(forecast.pools[0].policy.as_deref(), Some("other"));
    assert_eq!(forecast.assumed[2], "these NodePools have the labels that the policies select");
}

#[test]
fn no_fleet_is_made_up_in_place_of_output_that_kubectl_failed_to_give() {
    let why = |text: &str| of_yaml(text, "").unwrap_err();
    assert_eq!(why("\n"), "fleet.yaml is empty");
    assert_eq!(why("NAME   NODECLASS\nweb    default\n"), "fleet.yaml is a table: add `-o yaml` to the kubectl command");
    let node = "apiVersion: v1\nkind: Node\nmetadata: {name: a, creationTimestamp: 2026-11-25T00:00:00Z}\n";
    let (_, policy) = FLEET.split_once("---\n").unwrap();
    for text in ["apiVersion: v1\nkind: List\nitems: []\n", "nodepool.karpenter.sh/web\n", node, &format!("{node}---\n{policy}")] {
        assert_eq!(why(text), "there is no NodePool in fleet.yaml: is it the output of `kubectl get -o yaml`?");
    }
    // A policy alone is for a fleet that is made up.
    assert_eq!(of_yaml(policy, "--nodes 4").unwrap().pools.len(), 4);
    let wrong = why(&FLEET.replace("noderotation.io", "noderotations.io"));
    assert!(wrong.ends_with("apiVersion: \"noderotations.io/v1alpha1\": must be noderotation.io/v1alpha1"), "{wrong}");
}

#[test]
fn what_cannot_be_read_is_named_with_its_place_and_what_would_be_right() {
    let wrong = |from: &str, to: &str| of_yaml(&FLEET.replacen(from, to, 1), "").unwrap_err();
    let told = [
        wrong("expireAfter: 336h", "expireAfter: 14d"),
        wrong(
            "kind: NodeClaim\n  metadata: {name: web-1, creationTimestamp: \"2026-11-25T00:00:00Z\",",
            "kind: NodeClaim\n  metadata: {name: web-1,",
        ),
        wrong("creationTimestamp: \"2026-11-25T00:00:00Z\"", "creationTimestamp: yesterday"),
        wrong("start: \"02:00\"", "start: 2am"),
        wrong("items:", "items: ["),
        wrong("name: web-1, ", ""),
        told("--filename there-is-no-such-file.yaml").unwrap_err(),
        told("--policy kustomize/base/kustomization.yaml").unwrap_err(),
        told("--nodes 2 --pools 3").unwrap_err(),
    ];
    insta::assert_snapshot!(told.join("\n"));
}

const WORKLOAD: &str = r#"
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart, namespace: shop}
spec: {replicas: 2}
---
apiVersion: v1
kind: Pod
metadata:
  {name: cart-1, namespace: shop, labels: {app: cart}, ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: cart, uid: u}]}
spec: {nodeName: node-1, containers: [{name: c, resources: {requests: {cpu: 500m}}}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: cart, namespace: shop}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: cart}}}
"#;

#[test]
fn numbers_that_nobody_could_mean_are_refused_or_passed_over() {
    let fleet = format!("{FLEET}{WORKLOAD}");
    // The size of a workload is the number of its Pods, not its controller's `replicas`.
    let many = of_yaml(&fleet.replace("replicas: 2}", "replicas: 2000000000}"), "");
    assert_eq!(many, of_yaml(&fleet, ""));
    for (amount, told) in [
        (r#""18446744073709551615%""#, r#"spec.maxUnavailable: "18446744073709551615%""#),
        (r#""101%""#, r#"spec.maxUnavailable: "101%""#),
        ("some", r#"spec.maxUnavailable: "some""#),
        ("-1", "spec.maxUnavailable: -1"),
    ] {
        let why = of_yaml(&fleet.replace("maxUnavailable: 1", &format!("maxUnavailable: {amount}")), "").unwrap_err();
        let right = format!("PodDisruptionBudget cart: {told}: must be a non-negative integer, or a percentage such as \"50%\"");
        assert!(why.ends_with(&right), "{why}");
    }
}

#[test]
fn no_replacement_starts_if_the_only_gpu_of_a_pool_is_in_use() {
    let gpu = r#"cpu: "4", nvidia.com/gpu: "1""#;
    let fleet = format!("{FLEET}{WORKLOAD}").replace(r#"cpu: "4""#, gpu).replace("cpu: 500m", r#"cpu: 500m, nvidia.com/gpu: "1""#);
    let told = |limit: &str| {
        let forecast =
            of_yaml(&fleet.replace("spec: {template:", &format!("spec: {{limits: {limit}, template:")), "--window Wed,Sat 02:00-06:00");
        let pool = forecast.unwrap().pools.remove(0);
        (pool.with.expired, pool.outcomes.success, pool.conditions.into_iter().map(|condition| condition.reason).collect::<Vec<_>>())
    };
    assert_eq!(told(r#"{nvidia.com/gpu: "1"}"#), (1, 0, vec!["InsufficientHeadroom"]));
    assert_eq!(told(r#"{nvidia.com/gpu: "2"}"#), (0, 2, Vec::new()));
}

#[test]
fn pods_that_share_a_gpu_share_the_replacement_node_too() {
    let pod = |number: u8| WORKLOAD.split("---").nth(2).unwrap().replace("cart-1", &format!("cart-{number}"));
    let pods = [1, 2, 3].map(pod).join("---").replace("cpu: 500m", r#"cpu: 500m, nvidia.com/gpu: "1""#);
    let offering = |gpus: u8| format!(r#"allocatable: {{cpu: 3900m, memory: 15Gi, nvidia.com/gpu: "{gpus}"}}"#);
    let fleet = FLEET.replace("memory: 16Gi}", &format!(r#"memory: 16Gi, nvidia.com/gpu: "1"}}, {}"#, offering(1)));
    let metadata = r#"{name: node-1, creationTimestamp: "2026-11-25T00:00:00Z", labels: {karpenter.sh/nodepool: web}}"#;
    let node = format!("apiVersion: v1\nkind: Node\nmetadata: {metadata}\nstatus: {{{}}}", offering(4));
    let forecast = of_yaml(&format!("{fleet}---\n{node}\n---{pods}"), "--window Wed,Sat 02:00-06:00").unwrap();
    assert_eq!((forecast.pools[0].with.most_nodes, forecast.pools[0].with.expired), (2, 0));
}

#[test]
fn starts_are_as_long_as_those_that_nodeclaims_show() {
    let started = r#"status: {conditions: [{type: Initialized, status: "True", lastTransitionTime: "2026-11-25T00:03:10Z"}], "#;
    let forecast = of_yaml(&FLEET.replace("status: {", started), "--window Wed,Sat 02:00-06:00").unwrap();
    let expected = "a new node is Ready after about 3m30s (measured from its NodeClaims), and a drain takes at least 10m (drainEstimate)";
    assert!(forecast.assumed.contains(&expected.into()), "{:?}", forecast.assumed);
    let at = |event| forecast.timeline.iter().find(|entry| entry.event == event).unwrap().at;
    let start = at(Event::Ready) - at(Event::Launched);
    assert!((TimeDelta::seconds(180)..TimeDelta::seconds(240)).contains(&start), "{start}");
}

/// Nodes that live 14 days, and a blackout of 17.
const CHRISTMAS: &str = r#"
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: nights}
spec:
  nodePoolSelector: {}
  maintenanceWindows: [{timezone: Europe/Berlin, days: [Tue, Wed, Thu], start: "01:00", end: "05:00"}]
  blackouts: [{timezone: Europe/Berlin, from: "2026-12-19", to: "2027-01-04"}]
  surge: {readyTimeout: 20m}
"#;

#[test]
fn before_a_blackout_that_nodes_cannot_outlive_their_ends_stay_spread() {
    let told = |lifetime| {
        let forecast = of_yaml(CHRISTMAS, &format!("--nodes 14 --pools 1 --days 34 --from 2026-12-08 --expire-after {lifetime}")).unwrap();
        let expired = forecast.stretches(None).into_iter().map(|day| day.outside.of(Event::Expired)).max().unwrap_or_default();
        let blackout = forecast.pools[0].conditions.iter().find(|condition| condition.reason == "BlackoutCutsChances").cloned();
        (expired, blackout.map(|condition| (to_annotation(condition.first), condition.message)))
    };
    let (most, finding) = told("336h");
    assert!(most <= 5, "{most} nodes end in one night");
    let message = "All 14 nodes of this NodePool expire between 19 December and 4 January: they live 14 days, and no window opens for 19 days. \
                   expireAfter: 480h avoids it.";
    let warning = noderotation_core::policy::drift::template_warning(&Default::default(), &Default::default());
    assert_eq!(finding, Some(("2026-12-08T00:00:00Z".into(), format!("{message} {warning}."))));
    // The advice was tried.
    assert_eq!(told("480h").0, 0);
}

/// `kubectl get --raw` prints such a list where there is none.
#[test]
fn an_empty_list_of_budgets_says_that_no_workload_has_one() {
    let (fleet, _) = FLEET.split_once("---\n").unwrap();
    let pod = "---\napiVersion: v1\nkind: Pod\nmetadata: {name: cart, namespace: shop}\nspec: {nodeName: node-1}\n";
    let is_assumed = |budgets: &str| {
        let forecast = of_yaml(&format!("{fleet}{pod}{budgets}"), "").unwrap();
        forecast.assumed.iter().any(|line| line.starts_with("the input has no PodDisruptionBudgets"))
    };
    assert!(is_assumed("") && is_assumed("---\napiVersion: v1\nkind: List\nitems: []\n"));
    assert!(!is_assumed("---\napiVersion: policy/v1\nkind: PodDisruptionBudgetList\nitems: []\n"));
}

#[test]
fn it_begins_at_the_next_midnight() {
    let begin = scenario_builder::next_midnight();
    let now = wall();
    assert_eq!(begin.duration_trunc(TimeDelta::days(1)), Ok(begin));
    assert!(begin > now - TimeDelta::seconds(10) && begin <= later(now, TimeDelta::days(1)));
}

#[test]
fn nodes_that_would_expire_with_one_slot_do_not_with_five() {
    let fleet = "--nodes 40 --pools 1 --expire-after 120h --days 3 --pods-per-node 2 --window daily 00:00-02:00";
    let expired = ["1", "5"].map(|slots| small(&format!("--max-surge {slots} {fleet}")).pools[0].with.expired);
    assert!(expired[0] > 0 && expired[1] == 0, "{expired:?}");
}

#[test]
#[ignore = "make verify"]
fn with_the_max_surge_of_the_finding_no_node_expires() {
    let play = |slots| {
        let fleet = "--nodes 60 --pools 1 --expire-after 120h --days 3 --pods-per-node 2";
        small(&format!("{fleet} --window daily 00:00-02:00 --max-surge {slots}")).pools.remove(0)
    };
    let one = play("1");
    let (_, advice) = one.findings[0].message.split_once("set surge.maxSurge to ").unwrap();
    let advised = advice.split(' ').next().unwrap();
    assert!(one.conditions.iter().any(|condition| condition.message == one.findings[0].message), "passes advise the same: {one:?}");
    let enough = play(advised);
    assert!(one.with.expired > 0 && enough.with.expired == 0, "{enough:?}");
    // The throughput finding is gone. The remaining one says that a PDB now limits the pace.
    assert_eq!(Vec::from_iter(enough.findings.iter().map(|finding| finding.code.name())), ["PaceLimited"]);
}

#[test]
fn a_change_of_the_templates_is_shown_with_and_without_replace_drifted() {
    let flags = "--nodes 6 --days 2 --drift-at 2026-12-01T12:00:00Z";
    let policy = r#"{apiVersion: noderotation.io/v1alpha1, kind: RotationPolicy, metadata: {name: nights}, spec: {nodePoolSelector: {},
        replaceDrifted: true, maintenanceWindows: [{timezone: UTC, days: [Mon-Sun], start: "01:00", end: "05:00"}]}}"#;
    let pool = r#"{apiVersion: karpenter.sh/v1, kind: NodePool, metadata: {name: web}, spec: {disruption: {budgets: [BUDGETS]}}}"#;
    let unset = format!("{}\n---\n{}", policy.replace("true", "false"), pool.replace("BUDGETS", r#"{nodes: "10%"}"#));
    let set = format!("{policy}\n---\n{}", pool.replace("BUDGETS", r#"{nodes: "0", reasons: [Drifted]}"#));
    // Nothing replaces a drifted node behind the drift budget without the setting.
    for (objects, by_karpenter, with_policy) in [(unset, 6, (0, 6)), (set, 0, (6, 0))] {
        let forecast = of_yaml(&objects, flags).unwrap();
        let ways = Vec::from_iter(forecast.drift.iter().map(|way| (way.replace_drifted, way.in_window, way.elsewhere)));
        assert_eq!(ways, [(false, 0, by_karpenter), (true, 6, 0)], "{objects}");
        assert_eq!((forecast.pools[0].with.in_window, forecast.pools[0].with.elsewhere), with_policy, "{objects}");
        let text = summary(&forecast);
        assert!(text.contains("With replaceDrifted, noderotation replaces 6 drifted nodes inside windows and 0 outside"), "{text}");
        let says_without = text.contains("Without replaceDrifted, Karpenter replaces 0 drifted nodes inside windows and 6 outside");
        assert_eq!(says_without, by_karpenter > 0, "{text}");
    }
    assert!(told("--drift-at 2001-01-01").unwrap_err().contains("must be within the forecast"));
}

#[test]
fn a_finding_that_the_forecast_has_disproved_is_left_out() {
    let policy = r#"{apiVersion: noderotation.io/v1alpha1, kind: RotationPolicy, metadata: {name: nights}, spec: {nodePoolSelector: {},
        replaceDrifted: true, maintenanceWindows: [{timezone: UTC, days: [Mon-Sun], start: "00:00", end: "01:00"}]}}"#;
    let is_shown = |days| {
        let flags = format!("--nodes 13 --pools 1 --expire-after 168h --pods-per-node 1 --drift-at 2026-12-01T12:00:00Z --days {days}");
        let forecast = of_yaml(policy, &flags).unwrap();
        text::wide(&report(&forecast), PIPE).contains("Throughput")
    };
    assert_eq!([2, 8].map(is_shown), [true, false]);
}

#[test]
fn a_night_with_a_bad_image_is_reported() {
    let text = |flags| summary(&small(flags));
    assert!(text("--days 2 --bad-image-at 2026-12-01").contains("has not recovered from the drain"));
    assert!(!text("--days 2").contains("has not recovered"));
    assert!(told("--bad-image-at 2001-01-01").unwrap_err().contains("must be within the forecast"));
}

#[test]
fn the_step_for_a_long_blackout_names_a_lifetime_that_works() {
    let told =
        |lifetime| of_yaml(CHRISTMAS, &format!("--nodes 3 --pools 1 --days 30 --from 2026-12-08 --expire-after {lifetime}")).unwrap();
    let steps = report(&told("336h")).three_answers()[2].clone();
    assert!(steps.contains("expireAfter: 480h avoids it") && !steps.contains("longer windows"), "{steps}");
    assert!(told("480h").is_safe());
}

#[test]
fn rollouts_are_recommended_if_they_halve_the_outages() {
    let forecast = small("--days 15");
    let outages = forecast.sum(|pool| pool.with.outages.all());
    let as_many_today =
        forecast.pools.iter().map(|pool| crate::world::scenario::forecast::PoolForecast { without: pool.with, ..pool.clone() }).collect();
    let forecast = Forecast { pools: as_many_today, ..forecast };
    let heading = |prevents| advice::enable_rollouts(&forecast, &Default::default(), prevents).heading();
    assert!(heading(outages.div_ceil(2)).starts_with("(Recommended)") && heading(outages.div_ceil(2) - 1).starts_with("(Optional)"));
}
