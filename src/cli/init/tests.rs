use clap::Parser;
use rand::{Rng, SeedableRng, seq::IndexedRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use super::{proof::Kind, *};
use crate::{
    api::time::{later, parse_annotation, to_annotation},
    cli::Cli,
    world::history::{Event, is_open},
};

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

fn init(objects: &[Value], window: &str) -> Answer {
    let file = file(objects);
    let words = ["init", "--from", "2026-12-01", "--pods-per-node", "2", "--window", window, "-f", file.path().to_str().unwrap()];
    answer(&Typed::parse_from(words).args, Found::default(), &|_| ()).unwrap()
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

fn built_in() -> Value {
    json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "eks"}}, "spec": {"template": {"spec": {"terminationGracePeriod": "24h"}}}})
}

#[test]
fn each_pool_gets_its_way_and_the_changes_for_it() {
    let owned = json!({"spec": {"disruption": {"budgets": [{"nodes": "20%"}]}}});
    let full = json!({"spec": {"limits": {"nodes": 2}, "disruption": {"budgets": [{"nodes": "1"}]}}});
    let rival = json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "old"},
        "spec": {"nodePoolSelector": {}, "maintenanceWindows": [whatif::window(NIGHTS).unwrap()]}});
    let fleet = [
        pool("web", 3, 9, &json!({})),
        pool("api", 2, 9, &owned),
        pool("prepaid", 2, 9, &full),
        pool("system", 2, 9, &built_in()),
        pool("fixed", 2, 9, &json!({"metadata": {"labels": {"team": "db"}}, "spec": {"replicas": 2}})),
        vec![rival],
    ];
    let answer = init(&fleet.concat(), NIGHTS);
    insta::assert_snapshot!(text::manifest(&answer) + "\n" + &text::report(&answer));
}

#[test]
fn windows_that_are_too_rare_are_named_with_better_ones() {
    let answer = init(&pool("web", 3, 9, &json!({})), "Sat 01:00-05:00");
    assert!(!answer.is_safe);
    assert!(text::report(&answer).contains(r#"These are enough: --window "daily 01:00-05:00 UTC""#), "{}", text::report(&answer));
}

#[test]
fn a_node_that_expires_before_the_first_window_is_named_and_changes_no_exit_code() {
    let mut fleet = pool("web", 2, 13, &json!({}));
    fleet[1]["metadata"]["creationTimestamp"] = "2026-11-17T01:00:00Z".into();
    let answer = init(&fleet, "daily 03:00-07:00");
    assert_eq!((answer.is_safe, Vec::from_iter(answer.exceptions.iter().map(|one| one.kind))), (true, vec![Kind::BeforeFirstWindow]));
}

#[test]
fn a_built_in_pool_can_replace_all_nodes_of_one_image_in_time() {
    for window in [NIGHTS, "Tue,Thu,Sat 02:00-06:00"] {
        let answer = init(&pool("system", 30, 9, &built_in()), window);
        assert_eq!((answer.is_safe, &answer.policies[0]["spec"]["surge"]["by"]), (true, &json!("Karpenter")), "{window}");
    }
}

#[test]
fn the_new_image_comes_just_before_most_nodes_are_due() {
    assert_eq!([2, 13].map(|oldest| init(&pool("web", 2, oldest, &json!({})), NIGHTS).image_day), [10, 5]);
}

fn seeded_fleet(seed: u64, rng: &mut Pcg64Mcg) -> Vec<Value> {
    // The time of a forecast grows with the square of a pool, so few fleets are large.
    let sizes: &[i32] = match seed {
        _ if control_plane::one_in(100) > 1 => &[2, 5],
        99 => &[500],
        95.. => &[80, 150],
        _ => &[2, 2, 5, 5, 12, 12, 30],
    };
    let mut fleet = Vec::new();
    let mut left = 500;
    for index in 0..rng.random_range(1..4) {
        let nodes = (*sizes.choose(rng).unwrap()).min(left);
        left = (left - nodes).max(2);
        let by_day = json!([{"nodes": "20%"}, {"nodes": "0", "schedule": "0 8 * * 1-5", "duration": "10h"}]);
        let aks = json!({"expireAfter": "Never", "terminationGracePeriod": null});
        let kinds = [
            json!({}),
            json!({"metadata": {"labels": {"team": format!("team-{index}")}}}),
            json!({"spec": {"disruption": {"budgets": by_day}}}),
            json!({"spec": {"disruption": {"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]}}}),
            json!({"spec": {"weight": 10 * (index + 1)}}),
            json!({"spec": {"weight": 50, "limits": {"nodes": nodes}}}),
            json!({"spec": {"limits": {"cpu": 8 * nodes}}}),
            json!({"spec": {"replicas": nodes}}),
            built_in(),
            json!({"spec": {"template": {"spec": aks}, "disruption": {"budgets": [{"nodes": "30%"}]}}}),
        ];
        fleet.extend(pool(&format!("pool-{index}"), nodes, rng.random_range(1..14), kinds.choose(rng).unwrap()));
    }
    fleet
}

/// The fleet after the operator has followed the answer. The list that passes keep is in no manifest.
fn changed(mut fleet: Vec<Value>, answer: &Answer) -> Vec<Value> {
    for change in &answer.changes {
        let pool = fleet.iter_mut().find(|object| object["kind"] == "NodePool" && object["metadata"]["name"] == change.pool).unwrap();
        json_patch::merge(pool, &change.patch);
        if let Some(patch) = &change.patch_afterwards {
            let closed = crate::api::budget::for_drift(crate::api::budget::Nodes::Count(0));
            pool["spec"]["disruption"]["budgets"] = json!([{"nodes": "10%"}, closed]);
            json_patch::patch(pool, &serde_json::from_value::<json_patch::Patch>(patch.clone()).unwrap()).unwrap();
        }
    }
    fleet.into_iter().chain(answer.policies.clone()).collect()
}

#[test]
fn the_answer_for_seeded_fleets_holds_with_another_seed_and_another_day_of_the_image() {
    let (mut safe, mut wrong) = (0, Vec::new());
    for seed in (0..100).step_by(control_plane::one_in(25)) {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let fleet = seeded_fleet(seed, &mut rng);
        let answer = init(&fleet, [NIGHTS, NIGHTS, "Tue,Thu,Sat 02:00-06:00"].choose(&mut rng).unwrap());
        println!("seed {seed}: {} objects, safe: {}", fleet.len(), answer.is_safe);
        if !answer.is_safe {
            continue;
        }
        safe += 1;
        let file = file(&changed(fleet, &answer));
        let path = file.path().to_str().unwrap();
        assert_eq!(Cli::parse_from(["noderotation", "check", path]).execute(), ExitCode::Done, "seed {seed}");
        let flags = format!("--days 30 --seed 77 --pods-per-node 2 --drift-at 2026-12-09T11:00:00Z --filename {path}");
        let forecast = crate::cli::simulate::tests::told(&flags).unwrap();
        for pool in &forecast.pools {
            let is_named = |kind| answer.exceptions.iter().any(|exception| exception.pool == pool.name && exception.kind == kind);
            let expired = pool.with.expired - if is_named(Kind::BeforeFirstWindow) { pool.with.expired_before_first_window } else { 0 };
            let drifted = forecast.timeline.iter().filter(|entry| entry.pool == pool.name && entry.event == Event::Drifted);
            let is_stray = |at| !is_open(&pool.windows, at) && !is_open(&pool.windows, at - TimeDelta::minutes(15));
            let strays = drifted.filter(|entry| is_stray(entry.at)).count();
            if (expired > 0 && !is_named(Kind::StaticPool) && !is_named(Kind::HeldNodes)) || (strays > 0 && !is_named(Kind::BuiltInDrift)) {
                wrong.push(format!("seed {seed}, {}: {expired} expire, {strays} drift outside", pool.name));
            }
        }
    }
    println!("{safe} fleets are safe");
    assert!(safe > 0 && wrong.is_empty(), "{wrong:#?}");
}
