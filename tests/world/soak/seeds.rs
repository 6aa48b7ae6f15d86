//! Many simulated clusters, each from its seed.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::repeat_with,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Instant,
};

use serde_json::json;

use super::{
    Price, Told, known_losses,
    losses::{self, play_and_compare},
    play,
};
use crate::{
    failing_pods::Theme,
    judges,
    outcomes::{self, Exception},
    scenario::Scenario,
};

/// The ceilings hold for the seeds below this one. `make verify` always plays them.
const FIXED_SEEDS: u64 = 2000;

/// How many cases are printed of an exception that exceeds its ceiling.
const LISTED_CASES: usize = 30;

/// The most expirations in the worlds of each theme, apart from those that passes choose. Raise one only with a reason.
const MOST_EXPIRATIONS: [(Theme, usize); 7] = [
    (Theme::Calm, 4),
    (Theme::Busy, 3),
    (Theme::Stuck, 57),
    (Theme::FailingPods, 102),
    (Theme::Jobs, 170),
    (Theme::Mixed, 0),
    (Theme::Losses, 220),
];

/// Returns the most cases of an exception. Worlds with the theme `Losses` are counted apart, so that they hide no rise in
/// the others.
fn most_cases(exception: Exception) -> usize {
    match exception {
        Exception::OneNode => 35_000,
        Exception::OutOfTime => 640,
        Exception::LastChance | Exception::SettleTimeoutZero => 370,
        Exception::Retry | Exception::MergedByScheduler => 170,
        Exception::IllAndOutOfTime | Exception::ReallyDown => 55,
        Exception::IllAfterwards | Exception::OnlyUnreadyPods => 65,
        Exception::LastChanceInHalt => 150,
        Exception::AskedFor => 36,
        Exception::LargerHost => 10,
        Exception::MoveEvict | Exception::EmptyDir | Exception::EphemeralVolume => 500,
        Exception::LossRequested | Exception::OwnerlessPod => 50,
        Exception::ExpiresWithLocalVolume | Exception::ExpiresWithJob => 320,
        Exception::ExpiresWithUnusedVolume | Exception::ExpiresWithIdleRunner => 25,
        Exception::ExpiresWithLostPod => 40,
        Exception::ExpiresAfterFailedRollout => 120,
        Exception::ExpiresInHalt => 850,
        Exception::ExpiresForMajority => 200,
        Exception::PodAfterLastRead => 40,
        Exception::NoRoomForAnotherHost => 2,
        Exception::PodWaitsForLateNode | Exception::RolloutOvertaken | Exception::NoTimeForAnotherHost => 5,
    }
}

#[derive(Default)]
struct Sums {
    worlds: u64,
    rotations: u64,
    writes: usize,
    with_known_losses: usize,
    /// The command that repeats each objection.
    failing: Vec<String>,
    /// The command that repeats each excused case, by its exception and by whether its world has the theme `Losses`.
    exceptions: BTreeMap<(Exception, bool), Vec<String>>,
    /// Of the worlds with a theme, by seed.
    prices: BTreeMap<Theme, BTreeMap<u64, Price>>,
}

/// Returns the number in this environment variable.
pub fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn judge_names() -> impl Iterator<Item = &'static str> {
    judges::JUDGES.iter().map(|(name, _)| *name).chain(outcomes::JUDGES.iter().map(|(name, _)| *name)).chain([losses::NAME])
}

impl Sums {
    fn add(&mut self, scenario: &Scenario, told: &Told) {
        self.worlds += 1;
        self.rotations += told.rotations;
        self.writes += told.attempted.len();
        let command = |words: &String| format!("make soak SEED={}    # {words}", scenario.seed);
        for (exception, words) in &told.exceptions {
            self.exceptions.entry((*exception, Theme::of(scenario) == Some(Theme::Losses))).or_default().push(command(words));
        }
        if let Some(theme) = Theme::of(scenario) {
            let chosen = told.exceptions.iter().filter(|(_, words)| words.starts_with(outcomes::expirations::NAME)).count();
            self.prices.entry(theme).or_default().insert(scenario.seed, Price { expired: told.price.expired - chosen, ..told.price });
        }
        // Later objections of the ledger, or of the same judge, may follow from the first.
        let of_judges = judge_names().filter_map(|name| told.wrong.iter().find(|wrong| wrong.starts_with(name)));
        let firsts = BTreeSet::from_iter(told.wrong.first().into_iter().chain(of_judges));
        self.failing.extend(firsts.into_iter().map(command));
    }

    /// Names every exceeded ceiling, because another run takes long.
    fn assert_below_ceilings(&self) {
        let mut exceeded = Vec::new();
        for (theme, most) in MOST_EXPIRATIONS {
            let expired: usize = self.prices.get(&theme).into_iter().flatten().map(|(_, price)| price.expired).sum();
            if expired > most {
                exceeded.push(format!("{theme:?} has {expired} expirations"));
            }
        }
        for ((exception, _), cases) in &self.exceptions {
            if cases.len() > most_cases(*exception) {
                let listed = cases[..cases.len().min(LISTED_CASES)].join("\n");
                exceeded.push(format!("{exception:?} excuses {} cases, such as:\n{listed}", cases.len()));
            }
        }
        if self.with_known_losses > known_losses::MOST_SEEDS {
            exceeded.push(format!("{} seeds have a known loss", self.with_known_losses));
        }
        assert!(exceeded.is_empty(), "{}", exceeded.join("\n"));
    }

    fn print(&self) {
        for (theme, prices) in &self.prices {
            let sum = |part: fn(&Price) -> usize| prices.values().map(part).sum::<usize>();
            let expiring = BTreeMap::from_iter(prices.iter().map(|(seed, price)| (seed, price.expired)).filter(|(_, nodes)| *nodes > 0));
            println!(
                "{theme:?}: {} worlds, {} launches, {} nodes at the end, {} expirations, by seed {expiring:?}",
                prices.len(),
                sum(|price| price.launched),
                sum(|price| price.at_the_end),
                sum(|price| price.expired)
            );
        }
        for ((exception, is_of_losses), cases) in &self.exceptions {
            println!("Exception {exception:?}{}: {}", if *is_of_losses { " in Losses" } else { "" }, cases.len());
        }
    }
}

fn play_with_its_log(seed: u64) {
    let scenario = Scenario::of(seed);
    let mut told = play_and_compare(&scenario, None);
    known_losses::take_from(&mut told, seed);
    println!("policy {}", scenario.policy);
    for spec in &scenario.pools {
        println!("pool {}", json!([spec.pool.metadata.name, spec.pool.spec]));
        spec.placed.iter().for_each(|placed| println!("{placed:?}"));
    }
    println!("{:?}", scenario.model);
    told.log.iter().for_each(|line| println!("{line}"));
    told.exceptions.iter().for_each(|(exception, words)| println!("excused by {exception:?}: {words}"));
    BTreeSet::from_iter(told.notices.iter().map(|notice| &notice.message)).iter().for_each(|message| println!("told: {message}"));
    assert!(told.wrong.is_empty(), "{:#?}", told.wrong);
}

/// `NODEROTATION_SEEDS`: how many (`make soak` plays more of them), from `NODEROTATION_FIRST_SEED` on.
/// `NODEROTATION_THEMES`: of these, only the worlds with a theme in this list, such as `Busy,Stuck,None`.
/// `NODEROTATION_SEED`: only this one, with its log.
#[test]
fn invariants_hold_in_every_world() {
    if let Some(seed) = number("NODEROTATION_SEED") {
        return play_with_its_log(seed);
    }
    let (first, seeds) = (number("NODEROTATION_FIRST_SEED").unwrap_or(0), number("NODEROTATION_SEEDS").unwrap_or(2));
    let only = std::env::var("NODEROTATION_THEMES").ok();
    let started = Instant::now();
    let (next, sums) = (AtomicU64::new(first), Mutex::new(Sums::default()));
    let (of_fixed_seeds, with_sibling) = (Mutex::new(Sums::default()), Mutex::new(Sums::default()));
    let work = || {
        for seed in repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < first + seeds) {
            let scenario = Scenario::of(seed);
            if only.as_ref().is_some_and(|only| !only.contains(&Theme::of(&scenario).map_or("None".into(), |theme| format!("{theme:?}")))) {
                continue;
            }
            let mut told = play_and_compare(&scenario, None);
            let has_known_loss = known_losses::take_from(&mut told, seed);
            if seed < FIXED_SEEDS {
                let mut fixed = of_fixed_seeds.lock().unwrap();
                fixed.add(&scenario, &told);
                fixed.with_known_losses += usize::from(has_known_loss);
            }
            if scenario.has_sibling {
                with_sibling.lock().unwrap().add(&scenario, &told);
            }
            let mut sums = sums.lock().unwrap();
            sums.add(&scenario, &told);
            if let Some(wrong) = told.wrong.first() {
                println!("soak: seed {seed} fails: {wrong}");
            }
            if sums.worlds % 50 == 0 {
                println!("soak: at seed {} of {seeds}, {} objections, {:.0?}", seed - first + 1, sums.failing.len(), started.elapsed());
            }
        }
    };
    thread::scope(|scope| (0..thread::available_parallelism().unwrap().get()).for_each(|_| drop(scope.spawn(work))));
    let sums = sums.into_inner().unwrap();
    let Sums { worlds, rotations, writes, failing, .. } = &sums;
    println!("{worlds} worlds from seed {first} on, {rotations} rotations, {writes} writes, {:.0?}", started.elapsed());
    sums.print();
    let with_sibling = with_sibling.into_inner().unwrap();
    println!("Of these, {} worlds have weighted NodePools:", with_sibling.worlds);
    with_sibling.print();
    assert!(rotations > worlds, "{rotations} rotations only");
    let count = |name| format!("{name} {}", failing.iter().filter(|line| line.contains(&format!("# {name}"))).count());
    let broken = Vec::from_iter(judge_names().map(count));
    assert!(failing.is_empty(), "{}\nSeeds of {seeds} that break each judge: {}", failing.join("\n"), broken.join(", "));
    of_fixed_seeds.into_inner().unwrap().assert_below_ceilings();
}

/// A Deployment scales down during a deploy, and loses the new Pods that weren't Ready yet.
#[test]
#[ignore = "make verify"]
fn a_deploy_that_is_scaled_down_ends_and_holds_no_node() {
    assert_eq!(play(&Scenario::of(482), None, None).wrong, [""; 0]);
}

/// During a blocked rollout, its Deployment scales up. And a deleted NodeClaim can't be written.
#[test]
#[ignore = "make verify"]
fn invariants_hold_if_a_rotation_is_interrupted() {
    for seed in [399, 855] {
        assert_eq!(play(&Scenario::of(seed), None, None).wrong, [""; 0], "seed {seed}");
    }
}

#[test]
#[ignore = "make verify"]
fn invariants_hold_if_a_drain_hangs_under_max_in_flight() {
    assert_eq!(play(&Scenario::without_hazards(196), None, None).wrong, [""; 0]);
}
