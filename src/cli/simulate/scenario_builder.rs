//! Builds the scenario from the arguments and the objects that were read: fleet, policies, time, and what-ifs.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroUsize,
};

use chrono::{DurationRound, SubsecRound, TimeDelta};
use noderotation_core::{
    api::{
        budget::NO_DRIFT,
        karpenter::NodePool,
        time::{Time, later, to_annotation},
    },
    policy::{Policy, resolve::governing},
    rotation::context::Config,
};

use super::{ClusterArgs, PolicyArgs, WhatIfArgs, files, files::FleetInput, whatif};
use crate::{
    cli::{
        calendar::Calendar,
        objects::{names, unread::Listing},
        screen::counted,
    },
    clock::wall,
    world::{
        fleet::{Given, LeftOut, Model, POD_START, POD_START_WITH_VOLUME},
        scenario::{
            Scenario, invent,
            objects::{Fleet, LifetimeOverrides, Objects},
        },
    },
};

/// The command-line arguments that define a scenario.
pub(crate) struct ScenarioArgs<'a> {
    pub cluster: &'a ClusterArgs,
    pub policy: &'a PolicyArgs,
    pub what_if: &'a WhatIfArgs,
}

/// Builds the scenario to simulate from the arguments and the objects that were read. The error says which argument or
/// file is invalid.
pub(crate) fn build(args: &ScenarioArgs<'_>, found: FleetInput) -> Result<Scenario, String> {
    let from = args.what_if.from.or(found.now.map(|now| now.trunc_subsecs(0))).unwrap_or_else(next_midnight);
    let until = later(from, TimeDelta::days(args.what_if.days));
    let is_read = found.now.is_some() || !args.cluster.fleet.files.is_empty();
    let mut assumed = [found.notes, found.skipped].concat();
    let named = files::read(&args.policy.policies, Listing::Count)?;
    assumed.extend(named.source.filter(|_| named.has_build).map(|source| format!("the policies are those of {source}")));
    let policies = resolve_policies(args, (named.policies, found.policies), is_read, &mut assumed)?;
    let suspended = policies.values().filter(|policy| policy.settings.suspend);
    assumed.extend(suspended.map(|policy| format!("the policy {} is suspended, so it starts no rotations", policy.name)));
    let pausing = policies.values().filter(|policy| policy.settings.pause_while.is_some());
    assumed
        .extend(pausing.map(|policy| format!("pauseWhile of the policy {} is not evaluated, so it never pauses rotations", policy.name)));
    let Fleet { mut pools, mut given, assumed } = build_fleet(args, found.objects, &policies, from, assumed)?;
    given.left_out.extend(found.left_out.into_iter().map(LeftOut::Unread));
    given.not_built = found.not_built.or(named.not_built);
    pools.iter_mut().for_each(|pool| pool.start = pool.start.filter(|_| args.what_if.provisioning.is_none()));
    for (flag, at) in [("--drift-at", args.what_if.drift_at), ("--bad-image-at", args.what_if.bad_image_at)] {
        if let Some(at) = at.filter(|at| !(from..until).contains(at)) {
            let [at, from, until] = [at, from, until].map(to_annotation);
            return Err(format!("{flag} {at} must be within the forecast, from {from} to {until} (--from, --days)"));
        }
    }
    let config = found.config.unwrap_or_else(|| args.cluster.setup.config());
    let mut scenario = Scenario {
        pools,
        given,
        policies,
        model: Model {
            drain: args.what_if.drain.map_or(0, |drain| drain.num_seconds()),
            drift_at: args.what_if.drift_at,
            bad_image: args.what_if.bad_image_at.map(|at| at..at + TimeDelta::days(1)),
            ..Model::default()
        },
        config: Config { max_in_flight: args.what_if.max_in_flight.map(NonZeroUsize::get).or(config.max_in_flight), ..config },
        from,
        until,
        seed: args.what_if.seed,
        outages: Vec::new(),
        assumed,
    };
    let first = first_opening(&scenario);
    let zone = scenario.zone();
    scenario.model.no_capacity = args.what_if.fail_capacity.iter().flat_map(|when| when.intervals(from, until, zone, first)).collect();
    scenario.outages = args.what_if.outage.iter().flat_map(|when| when.intervals(from, until, zone, first)).collect();
    scenario.outages.sort_unstable();
    scenario.assumed.extend(scenario.expected_times());
    scenario.assumed.push(pod_start_times());
    scenario.assumed.extend(describe_what_ifs(args, &scenario));
    Ok(scenario)
}

/// Returns the policies to simulate, with the flags' overrides, and appends any assumptions to `assumed`.
///
/// They come from the first of: `--policy`, `--window`, the objects that were read, and an example policy.
fn resolve_policies(
    args: &ScenarioArgs<'_>,
    (named, read): (BTreeMap<String, Policy>, BTreeMap<String, Policy>),
    is_read: bool,
    assumed: &mut Vec<String>,
) -> Result<BTreeMap<String, Policy>, String> {
    let of_windows = |windows| whatif::policy_with_windows(windows).map(|policy| BTreeMap::from([(policy.name.clone(), policy)]));
    let mut policies = if !args.policy.policies.is_empty() {
        if named.is_empty() {
            return Err(format!("there is no RotationPolicy in {}", names(&args.policy.policies)));
        }
        named
    } else if !args.policy.windows.is_empty() {
        of_windows(args.policy.windows.clone())?
    } else if !read.is_empty() {
        read
    } else {
        let lead = if is_read { "there is no RotationPolicy in the input" } else { "the policy is an example" };
        assumed.push(format!("{lead}: every night 01:00-05:00 Europe/Berlin on every NodePool (--policy, --window)"));
        of_windows(vec![whatif::parse_window("daily 01:00-05:00 Europe/Berlin")?])?
    };
    let has_new_image = args.what_if.drift_at.or(args.what_if.bad_image_at).is_some();
    if has_new_image && policies.contains_key(whatif::POLICY) && args.policy.policies.is_empty() {
        assumed.push("this policy has no setting for drift: `init` writes the recommended one, and --policy simulates it".into());
    }
    for (name, policy) in &mut policies {
        policy.settings.provisioning_estimate = args.what_if.provisioning.or(policy.settings.provisioning_estimate);
        policy.settings.max_age = args.policy.max_age.or(policy.settings.max_age);
        policy.settings.max_surge = args.policy.max_surge.unwrap_or(policy.settings.max_surge);
        // Passes identify a version of a policy by its generation and UID, which files lack.
        policy.generation = policy.generation.max(1);
        if policy.uid.is_empty() {
            policy.uid.clone_from(name);
        }
    }
    Ok(policies)
}

/// Builds the fleet from `objects`, or an example fleet if there are none, together with the assumptions made.
fn build_fleet(
    args: &ScenarioArgs<'_>,
    objects: Objects,
    policies: &BTreeMap<String, Policy>,
    from: Time,
    mut assumed: Vec<String>,
) -> Result<Fleet, String> {
    let mut numbers = args.cluster.fleet.numbers();
    let labelled = |is_labelled: bool| is_labelled.then(|| "these NodePools have the labels that the policies select".to_owned());
    if objects.is_empty() {
        numbers.pools = numbers.pools.max(policies.len());
        if numbers.nodes < numbers.pools {
            return Err(format!("{} nodes are too few for {} NodePools (--nodes, --pools)", numbers.nodes, numbers.pools));
        }
        let lead = if args.cluster.fleet.files.is_empty() { "the fleet is an example" } else { "there is no NodePool in the input" };
        let grace = numbers.grace.as_deref().unwrap_or("none");
        assumed.push(format!(
            "{lead}: nodes of all ages, expireAfter {}, terminationGracePeriod {grace}, {} Pods per node, PDBs with maxUnavailable {}, \
             one single replica per NodePool",
            numbers.expire_after, numbers.pods_per_node, numbers.max_unavailable
        ));
        let mut pools = numbers.fleet(from);
        invent::add_single_replicas(&mut pools);
        assumed.extend(labelled(invent::put_under(policies, &mut pools)));
        assumed.extend(
            invent::forbid_drift(policies, &mut pools)
                .then(|| format!("for replaceDrifted, these NodePools get the disruption budget {NO_DRIFT}")),
        );
        return Ok(Fleet { pools, given: Given::default(), assumed });
    }
    let instead = LifetimeOverrides { expire_after: args.cluster.fleet.expire_after.clone(), grace: args.cluster.fleet.tgp.clone() };
    let known: BTreeSet<String> = objects.pools.keys().cloned().collect();
    let Fleet { mut pools, given, assumed: text } = objects.fleet(&numbers, &instead, from);
    // The fleet's assumptions come first, because they may limit the validity of the whole forecast.
    assumed.splice(..0, text);
    let is_unknown = |pool: &NodePool| !known.contains(&pool.metadata.name) && governing(policies, &pool.metadata.labels).is_empty();
    let unknown = pools.iter_mut().filter(|pool| is_unknown(&pool.pool));
    assumed.extend(labelled(invent::put_under(policies, unknown)));
    Ok(Fleet { pools, given, assumed })
}

/// Returns the assumption that states how long a moved Pod takes to become Ready.
fn pod_start_times() -> String {
    let [plain, with_volume] = [POD_START, POD_START_WITH_VOLUME].map(|seconds| format!("{} to {}s", seconds.start(), seconds.end()));
    format!("a moved Pod is Ready after {plain}, or {with_volume} with a volume. With a strict PDB, slower Pods make drains longer")
}

/// Returns the earliest time in the forecast at which any NodePool's window is open.
fn first_opening(scenario: &Scenario) -> Option<Time> {
    let first = scenario.rules().iter().filter_map(|rule| rule.open.first().map(|open| open.start)).min();
    first.map(|first| first.max(scenario.from))
}

/// Returns one line for each simulated what-if, such as insufficient capacity or missed passes.
fn describe_what_ifs(args: &ScenarioArgs<'_>, scenario: &Scenario) -> Vec<String> {
    let calendar = Calendar { now: scenario.from, zone: scenario.zone() };
    let show = |&(from, to): &(Time, Time)| calendar.time_range(from, to);
    let mut text = Vec::new();
    match scenario.model.no_capacity.as_slice() {
        [] => {}
        [only] => text.push(format!("what if no instances are available {}", show(only))),
        [first, .., last] => {
            let count = scenario.model.no_capacity.len();
            text.push(format!("what if no instances are available {count} times, first {}, last {}", show(first), show(last)));
        }
    }
    text.extend(args.what_if.drift_at.map(|at| format!("what if the templates of all NodePools change on {}", calendar.date_time(at))));
    let bad_image = |at| format!("what if no Pod becomes Ready on nodes that are launched in the 24 hours from {}", calendar.date_time(at));
    text.extend(args.what_if.bad_image_at.map(bad_image));
    if let Some(drain) = args.what_if.drain {
        text.push(format!("what if every drain takes {} or longer", noderotation_core::api::time::format_duration(drain)));
    }
    if let Some(max) = scenario.limit() {
        text.push(format!("what if no more than {} in progress in the cluster", counted(max, "rotation is", "rotations are")));
    }
    text.extend(scenario.outages.iter().map(|outage| format!("what if no pass runs {}", show(outage))));
    text
}

/// Returns the next midnight in UTC.
pub(crate) fn next_midnight() -> Time {
    let (now, day) = (wall(), TimeDelta::days(1));
    later(now, day).duration_trunc(day).unwrap_or(now)
}
