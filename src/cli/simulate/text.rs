//! The forecast as text: the answers, the sums, assumptions, pools, and the timeline last.

use std::fmt::Write;

use chrono::NaiveDate;

use super::answers::{Answer, EXAMPLE, answers};
use crate::{
    api::keys,
    cli::{
        calendar::Calendar,
        screen::{Screen, Styled, Tone, counted},
    },
    schedule::findings::Finding,
    world::{
        history::Remedy,
        scenario::{
            forecast::{Fate, Forecast, PoolForecast},
            gaps::WorkloadGaps,
            sum::Stretch,
        },
    },
};

/// The column in which the answers begin.
const ANSWERS: usize = 23;

pub const GAPS: [&str; 5] = ["WORKLOAD", "GAPS IN WINDOWS", "AT OTHER HOURS", "GAPS WITHOUT", "REMEDY"];

/// The whole text; with `every`, it has each event, and each workload with a gap.
pub fn text(forecast: &Forecast, every: bool, screen: Screen) -> String {
    let mut text = screen.lines(&Vec::from_iter(forecast.is_example.then(|| Styled(EXAMPLE.into(), Tone::Doubtful))));
    text += &three_answers(&answers(forecast), screen);
    let _ = write!(text, "\n{}\n{}", sums(forecast, screen), screen.lines(&[Styled(headline(forecast), Tone::Strong)]));
    for line in &forecast.assumed {
        let _ = writeln!(text, "{}", screen.wrap(&format!("- {line}"), 2));
    }
    for line in remarks(forecast) {
        let _ = writeln!(text, "\n{}", screen.wrap(&line, 2));
    }
    if every && !forecast.gaps.is_empty() {
        let _ = write!(text, "\n{}", screen.table(&GAPS, gaps(forecast).map(|row| row.map(Styled::plain).into()).collect()));
    }
    let timeline = if every { events(forecast, screen) } else { days(forecast, screen) };
    let _ = write!(text, "\n{}\n{timeline}", pools(forecast, screen));
    text
}

pub fn three_answers(answers: &[Answer], screen: Screen) -> String {
    let mut text = String::new();
    for Answer { question, text: answer, tone } in answers {
        let question = screen.paint(&format!("{question:<ANSWERS$}"), Tone::Strong);
        // Writing into a String has no way to fail.
        let _ = writeln!(text, "{question}{}", screen.paint(&screen.wrap(answer, ANSWERS), *tone));
    }
    text
}

pub fn calendar(forecast: &Forecast) -> Calendar {
    Calendar { now: forecast.from, zone: forecast.zone }
}

pub fn headline(forecast: &Forecast) -> String {
    let (nodes, pools) = (forecast.sum(|pool| pool.nodes), forecast.pools.len());
    format!(
        "{} in {}, {} from {} (seed {}). A simulation: nothing is touched.",
        counted(nodes, "node", "nodes"),
        counted(pools, "NodePool", "NodePools"),
        counted(usize::try_from((forecast.to - forecast.from).num_days()).unwrap_or_default(), "day", "days"),
        calendar(forecast).in_zone(forecast.from),
        forecast.seed
    )
}

/// A day, or the first of a week.
pub fn day(forecast: &Forecast, day: NaiveDate) -> String {
    let week = if forecast.step() == 7 { "week of " } else { "" };
    format!("{week}{}", day.format("%a %-d %b %Y"))
}

/// The rows below [`GAPS`].
pub fn gaps(forecast: &Forecast) -> impl Iterator<Item = [String; 5]> {
    forecast.gaps.iter().map(|WorkloadGaps { kind, namespace, name, with, without, remedy: way }| {
        let [inside, outside, without] = [with.inside, with.outside, without.all()].map(|count| count.to_string());
        [format!("{kind} {namespace}/{name}"), inside, outside, without, if with.all() > 0 { remedy(*way) } else { "-".into() }]
    })
}

fn remedy(remedy: Remedy) -> String {
    match remedy {
        Remedy::Rollout => format!("label its namespace {}={}", keys::MOVE, keys::BY_ROLLOUT),
        Remedy::Replica => "add a replica".into(),
        Remedy::Spread => "spread the replicas, or add a PodDisruptionBudget".into(),
    }
}

fn days(forecast: &Forecast, screen: Screen) -> String {
    let row = |stretch: &Stretch| {
        let bad = if stretch.outside.is_empty() { Tone::Plain } else { Tone::Doubtful };
        vec![
            Styled(day(forecast, stretch.day), Tone::Strong),
            Styled(stretch.inside.words(), Tone::Good),
            Styled(stretch.outside.words(), bad),
            Styled(stretch.without.words(), Tone::Bad),
        ]
    };
    let rows: Vec<Vec<Styled>> = forecast.stretches(None).iter().map(row).collect();
    if rows.is_empty() {
        return "No node ends in this time.\n".into();
    }
    let zone = format!("DAY ({})", forecast.zone);
    screen.table(&[&zone, "WITH, IN WINDOWS", "WITH, AT OTHER HOURS", "WITHOUT NODEROTATION"], rows)
}

fn events(forecast: &Forecast, screen: Screen) -> String {
    let rows = forecast.timeline.iter().map(|entry| {
        vec![
            Styled::plain(forecast.zone.local(entry.at).format("%a %Y-%m-%d %H:%M:%S")),
            Styled::plain(&entry.pool),
            Styled::plain(if entry.claim.is_empty() { "-".into() } else { entry.claim.clone() }),
            Styled::plain(entry.event),
            Styled(entry.detail.clone(), Tone::Faint),
        ]
    });
    screen.table(&[&format!("AT ({})", forecast.zone), "POOL", "NODECLAIM", "EVENT", "DETAIL"], rows.collect())
}

fn pools(forecast: &Forecast, screen: Screen) -> String {
    let headers = ["POOL", "NODES", "POLICY", "ROTATED", "FALLBACK", "FAILED", "EXPIRED", "MISSED WINDOWS", "EXPIRED WITHOUT"];
    let row = |pool: &PoolForecast| {
        vec![
            Styled(pool.name.clone(), Tone::Strong),
            Styled::plain(pool.nodes),
            governed(pool),
            Styled::plain(pool.outcomes.success),
            Styled::plain(pool.outcomes.fallback),
            Styled::count(pool.outcomes.failure, Tone::Doubtful),
            Styled::count(pool.with.expired as u64, Tone::Bad),
            Styled::count(pool.window_missed, Tone::Bad),
            Styled::count(pool.forced_without as u64, Tone::Bad),
        ]
    };
    screen.table_without(&headers, forecast.pools.iter().map(row).collect(), &["FALLBACK", "POLICY"])
}

fn governed(pool: &PoolForecast) -> Styled {
    match &pool.policy {
        Some(policy) => Styled::plain(policy),
        None if pool.conflict.is_empty() => Styled("none".into(), Tone::Bad),
        None => Styled("conflict".into(), Tone::Bad),
    }
}

/// Sentences about pools without a policy, findings, and conditions. Pools with the same sentence share it.
pub fn remarks(forecast: &Forecast) -> Vec<String> {
    let mut told: Vec<(String, Vec<&str>)> = Vec::new();
    for pool in &forecast.pools {
        for remark in remarks_on(forecast, pool) {
            match told.iter_mut().find(|(known, _)| *known == remark) {
                Some((_, pools)) => pools.push(&pool.name),
                None => told.push((remark, vec![&pool.name])),
            }
        }
    }
    let drift = forecast.drift.iter().map(|drift| {
        let last = drift.last.map(|last| format!(", the last on {}", calendar(forecast).moment(last))).unwrap_or_default();
        let nodes = counted(drift.in_window, "drifted node", "drifted nodes");
        let way = if drift.replace_drifted {
            "replaceDrifted: true, the pools replace".into()
        } else {
            format!("driftInWindows: {}, Karpenter replaces", drift.drift_in_windows)
        };
        format!("With {way} {nodes} inside windows and {} at other hours{last}.", drift.elsewhere)
    });
    let left_out = forecast.left_out.iter().map(|objects| format!("Left out: {objects}"));
    left_out.chain(told.into_iter().map(|(remark, pools)| format!("{}: {remark}", pools.join(", ")))).chain(drift).collect()
}

pub fn remarks_on(forecast: &Forecast, pool: &PoolForecast) -> Vec<String> {
    let mut remarks = Vec::new();
    if pool.policy.is_none() {
        remarks.push(if pool.conflict.is_empty() {
            "no policy selects this NodePool, so it is not rotated and fares as it does without noderotation.".to_owned()
        } else {
            let tied = pool.conflict.join(", ");
            format!("the policies {tied} match equally well, so nothing is rotated. Give one of them another constraint.")
        });
    }
    let findings = pool.findings.iter();
    remarks.extend(findings.map(|Finding { code, message }| {
        format!("{} {}: {message}", if code.is_only_a_pace() { "note" } else { code.level().name() }, code.name())
    }));
    let is_finding = |reason: &str| pool.findings.iter().any(|finding| finding.code.name() == reason) || reason == "PolicyConflict";
    let conditions = pool.conditions.iter().filter(|condition| !is_finding(condition.reason));
    remarks.extend(
        conditions.map(|condition| {
            format!("{}, first at {}: {}", condition.reason, calendar(forecast).moment(condition.first), condition.message)
        }),
    );
    remarks.iter().map(|remark| calendar(forecast).retell(remark)).collect()
}

/// Rows of the comparison: name, number without noderotation, number with it.
pub fn comparison(forecast: &Forecast) -> Vec<(&'static str, [usize; 2])> {
    let sum = |of: fn(&Fate) -> usize| [forecast.sum(|pool| of(&pool.without)), forecast.sum(|pool| of(&pool.with))];
    let most = |of: fn(&Fate) -> u32| [forecast.most(|pool| of(&pool.without)) as usize, forecast.most(|pool| of(&pool.with)) as usize];
    vec![
        ("Nodes drained", sum(|fate| fate.ended)),
        ("Nodes that Karpenter expired", sum(|fate| fate.expired)),
        ("Drains ended by force", sum(|fate| fate.forced)),
        ("Pods moved inside windows", sum(|fate| fate.moved.inside)),
        ("Pods moved at other hours", sum(|fate| fate.moved.outside)),
        ("Gaps of services inside windows", sum(|fate| fate.gaps.inside)),
        ("Gaps of services at other hours", sum(|fate| fate.gaps.outside)),
        ("Most Pods of a pool down at once, inside windows", most(|fate| fate.most_down.inside)),
        ("  outside, once the first window has opened", most(|fate| fate.most_down.outside)),
    ]
}

fn sums(forecast: &Forecast, screen: Screen) -> String {
    let rows = comparison(forecast).into_iter().map(|(what, [without, with])| {
        vec![Styled::plain(what), Styled::plain(format!("{without:>7}")), Styled::plain(format!("{with:>4}"))]
    });
    screen.table(&["", "WITHOUT", "WITH NODEROTATION"], rows.collect())
}
