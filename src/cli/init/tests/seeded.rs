//! The answer of `init` for fleets that are drawn from seeds.

use noderotation_core::{api::budget, schedule::findings::FINDINGS};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_pcg::Pcg64Mcg;

use super::*;
use crate::{cli::Cli, world::history::is_open};

/// Too rare for nodes that live 14 days.
const SATURDAYS: &str = "Sat 01:00-05:00";

fn seeded_fleet(rng: &mut Pcg64Mcg) -> Vec<Value> {
    let sizes = [2, 2, 5, 5, 12, 12, 30];
    let mut fleet = Vec::new();
    for index in 0..rng.random_range(1..4) {
        let nodes = *sizes.choose(rng).unwrap();
        let by_day = json!([{"nodes": "20%"}, office_hours()]);
        let aks = json!({"expireAfter": "Never", "terminationGracePeriod": null});
        let kinds = [
            json!({}),
            json!({"metadata": {"labels": {"team": format!("team-{index}")}}}),
            json!({"spec": {"disruption": {"budgets": by_day}}}),
            json!({"spec": {"disruption": {"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]}}}),
            json!({"spec": {"weight": 10 * (index + 1)}}),
            json!({"spec": {"weight": 50, "limits": {"nodes": nodes}}}),
            json!({"spec": {"limits": {"cpu": 8 * nodes}, "disruption": {"budgets": [{"nodes": "1"}, office_hours()]}}}),
            json!({"spec": {"replicas": nodes}}),
            built_in(),
            json!({"spec": {"template": {"spec": aks}, "disruption": {"budgets": [{"nodes": "30%"}]}}}),
        ];
        // With the label of a built-in pool, the third is a copy.
        fleet.extend(pool(["general-purpose", "system", "third"][index], nodes, rng.random_range(1..14), kinds.choose(rng).unwrap()));
    }
    fleet
}

/// The nodes of 100 that Karpenter may disrupt, for each reason and each hour of a week.
fn allowed(pool: &Value) -> Vec<usize> {
    let entries = budget::of_others(&serde_json::from_value(pool.clone()).unwrap());
    let monday = parse_annotation("2026-12-07T00:00:00Z").unwrap();
    let of_reason = |reason| {
        let mut entries = Vec::from_iter(entries.iter().filter(|entry| budget::is_about(entry, reason)).cloned());
        entries.iter_mut().for_each(|entry| entry["reasons"] = Value::Null);
        (0..168).map(move |hour| budget::allowed(&entries, 100, monday + TimeDelta::hours(hour)))
    };
    ["Drifted", "Empty", "Underutilized"].into_iter().flat_map(of_reason).collect()
}

fn assert_one_verdict(answer: &InitResult, seed: u64) {
    let answers = text::report(answer, &CommandLine::default()).three_answers();
    let (json, report) = (json!(InitJson { answer, answers }), report(answer));
    let word = match (answer.exit_code(), json["exceptions"] == json!([])) {
        (ExitCode::Done, true) => "Yes",
        (ExitCode::Done, false) => "Yes, except",
        _ => "No",
    };
    assert!(report.starts_with(&format!("Are all nodes replaced in a window, before they expire? {word}")), "seed {seed}: {report}");
    assert!(json["answers"][0].as_str().unwrap().starts_with(word), "seed {seed}: {json}");
    assert_eq!([json["safe"] == true, json["troubles"] == json!({})], [word != "No"; 2], "seed {seed}");
    assert!(FINDINGS.iter().all(|(_, code, ..)| !json["answers"][2].to_string().contains(code)), "seed {seed}: {report}");
}

fn assert_nothing_is_loosened(fleet: &[Value], answer: &InitResult, seed: u64) {
    let mut fleet = fleet.to_vec();
    for change in answer.changes.iter().chain(&answer.offers) {
        let pool = nodepool(&mut fleet, &change.pool);
        let before = allowed(pool);
        json_patch::merge(pool, &change.patch);
        let is_looser = allowed(pool).iter().zip(before).any(|(after, before)| *after > before);
        assert!(!is_looser, "seed {seed}: {change:?}");
    }
}

/// The advice for static, full and built-in pools: their Pods move to an ordinary NodePool.
fn assert_ordinary_pools_end_the_exceptions(fleet: &[Value], answer: &InitResult, window: &str, seed: u64) {
    let is_of_its_kind = |kind| [Kind::LeftToKarpenter, Kind::BuiltInDrift].contains(&kind);
    let mut after = fleet.to_vec();
    for exception in answer.exceptions.iter().filter(|exception| is_of_its_kind(exception.kind)) {
        json_patch::merge(
            nodepool(&mut after, &exception.pool),
            &json!({"metadata": {"labels": null}, "spec": {"replicas": null, "limits": null}}),
        );
    }
    assert!(after == fleet || !init(&after, window).exceptions.iter().any(|exception| is_of_its_kind(exception.kind)), "seed {seed}");
}

/// The window of the command that the report advises.
fn advised(answer: &InitResult) -> Option<String> {
    Some(report(answer).split_once("--window '")?.1.split_once('\'')?.0.to_owned())
}

#[test]
#[ignore = "make verify"]
fn the_answer_for_seeded_fleets_has_one_verdict_loosens_nothing_and_holds_with_another_seed() {
    let mut unsafe_at_first = 0;
    for seed in 0..100 {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let fleet = seeded_fleet(&mut rng);
        let windows = [SATURDAYS, NIGHTS, "Tue,Thu,Sat 02:00-06:00", NIGHTS, NIGHTS, NIGHTS];
        let mut window = windows[usize::try_from(seed).unwrap() % windows.len()].to_owned();
        let mut answer = init(&fleet, &window);
        println!("seed {seed}: {} objects, safe: {}", fleet.len(), answer.is_safe);
        assert_one_verdict(&answer, seed);
        assert_nothing_is_loosened(&fleet, &answer, seed);
        if answer.serves_none {
            assert!(!answer.is_safe, "seed {seed}");
            continue;
        }
        if !answer.is_safe {
            assert_eq!(window, SATURDAYS, "seed {seed}: {}", report(&answer));
            unsafe_at_first += 1;
            window = advised(&answer).unwrap_or_else(|| panic!("seed {seed}: {}", report(&answer)));
            answer = init(&fleet, &window);
            assert!(answer.is_safe, "seed {seed}: {window} is not enough");
        }
        assert_ordinary_pools_end_the_exceptions(&fleet, &answer, &window, seed);
        assert_it_holds(&changed(fleet, &answer), &answer, seed);
    }
    assert!(unsafe_at_first > 0, "no advice on windows was followed");
}

#[test]
#[ignore = "make verify"]
fn the_answer_for_seeded_fleets_of_one_large_pool_is_the_placeholder() {
    for (nodes, life, window) in [(150, "336h", NIGHTS), (300, "336h", NIGHTS), (500, "336h", NIGHTS), (150, "720h", SATURDAYS)] {
        let fleet = pool("web", nodes, 12, &json!({"spec": {"template": {"spec": {"expireAfter": life}}}}));
        let answer = init(&fleet, window);
        let (spec, report) = (&answer.policies[0]["spec"], report(&answer));
        println!("{nodes} nodes, {life}, {window}: maxSurge {}, {} chances", spec["surge"]["maxSurge"], spec["minRotationChances"]);
        assert!(answer.is_safe && answer.prices.is_empty() && spec["replaceDrifted"] == true, "{report}");
        assert_it_holds(&changed(fleet, &answer), &answer, 0);
        println!("{}", text::report(&answer, &CommandLine::default()).three_answers()[1]);
    }
}

/// With another seed, and another day of the image.
fn assert_it_holds(changed: &[Value], answer: &InitResult, seed: u64) {
    let file = file(changed);
    let path = file.path().to_str().unwrap();
    assert_eq!(Cli::try_parse_from(["noderotation", "check", path]).unwrap().execute(), ExitCode::Done, "seed {seed}");
    let flags = format!("--days 30 --seed 77 --pods-per-node 2 --drift-at 2026-12-09T11:00:00Z --filename {path}");
    let forecast = crate::cli::simulate::tests::told(&flags).unwrap();
    for pool in &forecast.pools {
        let is_named = |kind| answer.exceptions.iter().any(|exception| exception.pool == pool.name && exception.kind == kind);
        if is_named(Kind::LeftToKarpenter) {
            assert!(pool.policy.is_none() && pool.conflict.is_empty(), "seed {seed}, {}: a policy selects it", pool.name);
            continue;
        }
        let expired = pool.with.expired - if is_named(Kind::BeforeFirstWindow) { pool.with.expired_before_first_window } else { 0 };
        let drifted = forecast.timeline.iter().filter(|entry| entry.pool == pool.name && entry.event == Event::Drifted);
        let is_stray = |at| !is_open(&pool.windows, at) && !is_open(&pool.windows, at - TimeDelta::minutes(15));
        let strays = drifted.filter(|entry| is_stray(entry.at)).count();
        assert!(expired == 0 || is_named(Kind::HeldNodes), "seed {seed}, {}: {expired} expire", pool.name);
        assert!(pool.with.forced == 0 || expired > 0 || is_named(Kind::ForcedDrains), "seed {seed}, {}: drains are forced", pool.name);
        assert!(strays == 0 || is_named(Kind::BuiltInDrift), "seed {seed}, {}: {strays} drift outside", pool.name);
    }
}
