//! `rotate --pool`: asks for all nodes that a NodePool has now, or withdraws that.

use chrono::SubsecRound;

use super::RotateArgs;
use crate::{
    api::{
        keys,
        time::{Time, later, to_annotation},
    },
    cli::{consent::unchanged, exit::Ended, only::exists, plan::forecast::forecast, reach::Reached, screen::counted, when::Reader},
    cluster::Cluster,
    effect::Kind,
    pass::{Look, decided},
    rotation::{
        context::Config,
        decide::schedules,
        step::{Assessment, GateCode},
    },
    schedule::window::Schedule,
};

/// Windows in which the last node is looked for.
const WINDOWS: usize = 366;
/// Windows that are listed.
const LISTED: usize = 7;

pub async fn restart(args: &RotateArgs, reached: &Reached, name: &str) -> Result<String, Ended> {
    let (session, config) = (reached.session().await?, &reached.config);
    let mut view = session.load().await?;
    exists(&view, "NodePool", name, &view.pools).map_err(unchanged)?;
    view.pools.retain(|pool, _| pool == name);
    let pool = view.pools.get_mut(name).ok_or_else(|| unchanged(format!("NodePool {name} can't be read")))?;
    let (shown, now) = (pool.metadata.clone(), session.now().trunc_subsecs(0));
    let earlier = shown.annotation(keys::RESTART_REQUESTED);
    if args.cancel {
        let Some(earlier) = earlier else { return Ok(format!("NodePool {name} is not being restarted.")) };
        let change = format!("The restart of NodePool {name} from {earlier} ends. Replacements that have begun go on.");
        args.consent.write(reached, &change, (Kind::NodePool, &shown), (keys::RESTART_REQUESTED, None)).await?;
        return Ok(format!("The restart of NodePool {name} is withdrawn."));
    }
    // As if the request were written already.
    pool.metadata.annotations.insert(keys::RESTART_REQUESTED.into(), to_annotation(now));
    let schedules = schedules(&view, now);
    let mut change = told(&decided(&session, view, config, &schedules).await, name, config).map_err(unchanged)?;
    change.extend(earlier.map(|earlier| format!("\nThe restart from {earlier} is not through. Its new nodes are replaced once more.")));
    args.consent.write(reached, &change, (Kind::NodePool, &shown), (keys::RESTART_REQUESTED, Some(&to_annotation(now)))).await?;
    Ok(format!("NodePool {name} is being restarted; `noderotation status` shows the nodes that are left."))
}

/// The nodes, their windows and the last day. The error says why the request would have no effect.
fn told(Look { view, decision, now }: &Look, name: &str, config: &Config) -> Result<String, String> {
    let seen = &decision.steps.get(name).ok_or_else(|| decision.errors.get(name).cloned().unwrap_or_default())?.assessment;
    let policy = seen.policy.as_ref().and_then(|policy| view.policies.get(policy));
    let (policy, derivation) = policy.zip(seen.derivation).ok_or_else(|| format!("no RotationPolicy governs NodePool {name}"))?;
    let zone = policy.settings.windows.first().map(|window| window.timezone).unwrap_or_default();
    let (at, nodes) = (|time: Time| Reader::at(*now).moment(time, zone), |count| counted(count, "node", "nodes"));
    let all = view.claims_of(name).filter(|claim| !claim.metadata.is_deleting()).count();
    let mut lines =
        vec![format!("NodePool {name} is restarted under policy {}: {}, up to {} at a time.", policy.name, nodes(all), derivation.at_once)];
    let mut windows = forecast(view, seen, policy, *now, config, WINDOWS);
    let lost: usize = windows.iter().map(|window| window.lost).sum();
    windows.retain(|window| !window.claims.is_empty());
    lines.extend(windows.iter().take(LISTED).map(|one| {
        let opens = if one.window.start <= *now { "now".into() } else { at(one.window.start) };
        format!("  {opens}: {}", nodes(one.claims.len()))
    }));
    lines.extend((windows.len() > LISTED).then(|| format!("  and {} more windows", windows.len() - LISTED)));
    if let Some(last) = windows.last() {
        let from = seen.gates.iter().filter_map(|gate| gate.until).fold(last.window.start.max(*now), Time::max);
        let pace = derivation.pace(&policy.settings, &Schedule::under(&policy.settings, *now));
        let end = later(from, pace * i32::try_from(last.claims.len()).unwrap_or_default()).min(last.window.end);
        lines.push(format!("The last day is {}, unless nodes are held or attempts fail.", zone.local(end).format("%a %-d %b %Y")));
    }
    lines.extend((lost > 0).then(|| format!("Karpenter expires {} before that.", nodes(lost))));
    lines.extend(closed_gates(seen));
    Ok(lines.join("\n"))
}

/// A sentence for each closed gate but the window.
pub fn closed_gates(seen: &Assessment) -> impl Iterator<Item = String> {
    seen.gates.iter().filter(|gate| gate.code != GateCode::WindowClosed).map(|gate| format!("Nothing starts yet: {}.", gate.detail))
}
