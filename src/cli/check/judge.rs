//! Judges the objects of all files together, with the same code as a pass.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use crate::{
    api::{budget, karpenter::NodePool, time::Time},
    candidates::{Population, Rules},
    cli::{
        ExitCode,
        objects::{
            Input, Place,
            diagnostic::{Diagnostic, Object, Severity},
        },
    },
    headroom,
    policy::{
        Policy, Way,
        resolve::{Constraint, constraints, governing},
    },
    schedule::{
        derive::Derivation,
        findings::{Code, Finding, Level, drift_not_held, max_age_kept_for},
        window::Schedule,
    },
};

const BUDGETS: &str = "spec.disruption.budgets";

/// The flags of `check`.
#[derive(Debug, Clone, PartialEq)]
pub struct Terms {
    pub now: Time,
    pub cadence: TimeDelta,
    /// The number of nodes of each pool.
    pub nodes: usize,
    /// A pool with the lifetime of the command line, to judge every policy against.
    pub pool: Option<NodePool>,
}

#[derive(Debug)]
pub struct Verdict {
    /// Sorted by file and place.
    pub diagnostics: Vec<Diagnostic>,
    pub policies: Vec<Judged>,
    /// Governed pools, and those of the command line.
    pub pools: Vec<OnPool>,
}

#[derive(Debug)]
pub struct Judged {
    pub policy: Policy,
    pub schedule: Schedule,
    object: Object,
}

#[derive(Debug)]
pub struct OnPool {
    /// The NodePool's name; `None` for that of the command line.
    pub pool: Option<String>,
    pub policy: String,
    pub derivation: Derivation,
    pub findings: Vec<Finding>,
    /// The size of the largest pool in which `maxAge` is kept.
    pub max_age_kept_for: Option<usize>,
}

impl Verdict {
    pub fn exit_code(&self) -> ExitCode {
        let errors: Vec<&str> = self.diagnostics.iter().filter(|told| told.severity == Severity::Error).map(|told| told.code).collect();
        match errors.as_slice() {
            [] => ExitCode::Done,
            errors if errors.iter().any(|code| ["NoPolicy", "PolicyConflict", "UnknownKind"].contains(code)) => ExitCode::Usage,
            _ => ExitCode::Failed,
        }
    }
}

pub fn judge(input: Input, terms: &Terms) -> Verdict {
    let Input { first_file, policies, pools, errors: mut told, flaws, .. } = input;
    let judged = |(policy, object): (Policy, Object)| Judged { schedule: Schedule::under(&policy.settings, terms.now), policy, object };
    let policies: Vec<Judged> = policies.into_iter().map(judged).collect();
    if policies.is_empty() && told.is_empty() {
        let file = first_file.as_deref().unwrap_or("-");
        let message = "no RotationPolicy found, so no node would be rotated. `noderotation init` generates one";
        told.push(Diagnostic::of_file("NoPolicy", file, Place::START, message));
    }
    told.extend(flaws);
    told.extend(twice(&policies));
    told.extend(policies.iter().filter_map(unevaluated));
    let valid = policies.iter().filter(|judged| judged.policy.is_valid());
    let mut judged: Vec<OnPool> = valid.map(|judged| alone(judged, terms, !pools.is_empty(), &mut told)).collect();
    judged.retain(|on| terms.pool.is_some() || (pools.is_empty() && on.derivation.max_age.is_some()));
    judged.extend(together(&policies, &pools, terms, &mut told));
    told.sort();
    told.dedup();
    Verdict { diagnostics: told, policies, pools: judged }
}

/// Finds policies of the same name: the later one would replace the earlier one.
fn twice(policies: &[Judged]) -> impl Iterator<Item = Diagnostic> + '_ {
    policies.iter().enumerate().filter_map(|(index, judged)| {
        let Judged { object, .. } = policies[..index].iter().find(|earlier| earlier.policy.name == judged.policy.name)?;
        let at = format!("{}:{}", object.file, object.place("metadata.name").line);
        let message = format!("a policy with this name is already defined at {at}, and this one would overwrite it: rename or remove one");
        Some(Diagnostic::error("DuplicateName", &judged.object, "metadata.name", &message))
    })
}

fn unevaluated(judged: &Judged) -> Option<Diagnostic> {
    judged.policy.settings.pause_while.as_ref()?;
    let message = "check doesn't evaluate the query: test it in Prometheus, and set --prometheus on the CronJob";
    Some(Diagnostic::new(Severity::Note, "QueryNotEvaluated", &judged.object, "spec.pauseWhile", message))
}

impl OnPool {
    fn new(Judged { policy, schedule, .. }: &Judged, pool: &NodePool, pools: &[&NodePool], terms: &Terms) -> Self {
        let nodes = terms.nodes;
        let derivation = Derivation::of_pool(&policy.settings, schedule, pool, nodes, terms.cadence);
        let rules = Rules::new(pool, &policy.settings, schedule, terms.cadence, terms.now);
        let found = rules.findings(policy, &derivation, Population::Count(nodes), pools);
        let max_age_kept_for = max_age_kept_for(pool, schedule, &policy.settings, terms.now, &derivation).and_then(Result::ok);
        Self { pool: None, policy: policy.name.clone(), derivation, findings: found, max_age_kept_for }
    }
}

/// Judges a policy by itself, on the pool of the command line. Without one, only findings that need no pool are told.
fn alone(judged: &Judged, terms: &Terms, has_pools: bool, told: &mut Vec<Diagnostic>) -> OnPool {
    let mut on = match &terms.pool {
        Some(pool) => OnPool::new(judged, pool, &[], terms),
        None => OnPool::new(judged, &NodePool::default(), &[], terms),
    };
    on.findings
        .retain(|finding| terms.pool.is_some() || needs_no_pool(finding.code) || (finding.code == Code::MaxAgeNotKept && !has_pools));
    // The command line has no budgets.
    on.findings.retain(|finding| finding.code != Code::DriftBudgetMissing);
    told.extend(on.findings.iter().map(|finding| tell(judged, None, finding)));
    on
}

fn needs_no_pool(code: Code) -> bool {
    matches!(
        code,
        Code::KBelowOne
            | Code::KBelowTwo
            | Code::NoWindows
            | Code::OverrideNonPositive
            | Code::ProvisioningEstimateAboveReadyTimeout
            | Code::RetryBackoffShort
    )
}

/// Judges each pool with the policy that governs it.
fn together(policies: &[Judged], pools: &[(NodePool, Object)], terms: &Terms, told: &mut Vec<Diagnostic>) -> Vec<OnPool> {
    let by_name: BTreeMap<String, Policy> = policies.iter().map(|judged| (judged.policy.name.clone(), judged.policy.clone())).collect();
    let (mut governed, mut tied_names) = (Vec::new(), BTreeSet::new());
    let all = Vec::from_iter(pools.iter().map(|(pool, _)| pool));
    for (pool, object) in pools {
        // The labels are often missing: the name has a place.
        let of_labels = |severity, code, message: &str| Diagnostic {
            path: "metadata.labels".into(),
            ..Diagnostic::new(severity, code, object, "metadata.name", message)
        };
        match &governing(&by_name, &pool.metadata.labels)[..] {
            [] => {
                told.push(of_labels(Severity::Note, "Ungoverned", "no policy in these files selects this NodePool, so it is not rotated"))
            }
            [policy] => {
                let Some(judged) = policies.iter().find(|judged| judged.policy.name == policy.name) else { continue };
                let on = OnPool::new(judged, pool, &all, terms);
                // The reader of the file has named such a field already.
                let new = on.findings.iter().filter(|finding| finding.code != Code::BudgetUnreadable);
                told.extend(new.map(|finding| tell(judged, Some(object), finding)));
                told.extend(not_held(judged, pool, object, terms.now));
                told.extend(on_limits(judged, pool, &all, object, terms.nodes));
                governed.push(OnPool { pool: Some(pool.metadata.name.clone()), ..on });
            }
            tied => {
                tied_names.extend(tied.iter().map(|policy| policy.name.as_str()));
                let names = tied.iter().map(|policy| policy.name.as_str()).collect::<Vec<_>>().join(", ");
                let advice = "add a constraint to the nodePoolSelector of one of them";
                let message = format!("the policies {names} match with equal specificity, so this NodePool is not rotated: {advice}");
                told.push(of_labels(Severity::Error, "PolicyConflict", &message));
            }
        }
    }
    told.extend(alike(policies, &tied_names));
    let is_busy = |judged: &&Judged| {
        tied_names.contains(judged.policy.name.as_str()) || governed.iter().any(|on: &OnPool| on.policy == judged.policy.name)
    };
    let idle = policies.iter().filter(|judged| !pools.is_empty() && !is_busy(judged));
    let message = "this policy applies to none of the NodePools in these files";
    told.extend(idle.map(|judged| Diagnostic::new(Severity::Note, "GovernsNothing", &judged.object, "spec.nodePoolSelector", message)));
    governed
}

/// Limits that leave a replacement no room, or that will once the pool has filled.
fn on_limits(judged: &Judged, pool: &NodePool, pools: &[&NodePool], object: &Object, nodes: usize) -> Option<Diagnostic> {
    let remedy = headroom::remedy(pool, pools);
    let (severity, code, message) = match (headroom::full(pool, nodes), headroom::overflow(pool, pools)) {
        (_, Some(_)) if judged.policy.settings.by != Way::Placeholder => return None,
        (Some(short), _) => (
            Severity::Warning,
            "InsufficientHeadroom",
            format!("the limits leave no room for a replacement node, so no rotation starts ({short}). {remedy}"),
        ),
        (None, Some(_)) => {
            let message = format!("if Karpenter fills this NodePool before those with a lower weight, no replacement node fits. {remedy}");
            (Severity::Note, Code::FullPoolOverflows.name(), message)
        }
        (None, None) => return None,
    };
    Some(Diagnostic::new(severity, code, object, "spec.limits", &message))
}

/// Whether `driftInWindows` will have no effect once the NodePool is applied.
fn not_held(Judged { policy, schedule, .. }: &Judged, pool: &NodePool, object: &Object, now: Time) -> Option<Diagnostic> {
    let obstacle = budget::obstacle(pool).filter(|_| policy.settings.drift_in_windows)?;
    let message = drift_not_held(pool, &policy.settings, schedule, now, &obstacle);
    Some(Diagnostic::new(Severity::Warning, "DriftNotHeld", object, BUDGETS, &message))
}

/// Finds policies that select the same NodePools, so that none of them governs any. `told` are those whose conflict is
/// told already.
fn alike(policies: &[Judged], told: &BTreeSet<&str>) -> Vec<Diagnostic> {
    let (path, mut alike) = ("spec.nodePoolSelector", Vec::new());
    let mut seen: BTreeMap<Vec<Constraint>, &Judged> = BTreeMap::new();
    for judged in policies.iter().filter(|judged| !told.contains(judged.policy.name.as_str())) {
        let Some(selector) = &judged.policy.selector else { continue };
        let Judged { policy, object, .. } = *seen.entry(constraints(selector)).or_insert(judged);
        // Policies of one name are no conflict: the later one replaces the earlier one.
        if policy.name != judged.policy.name {
            let (other, at) = (&policy.name, format!("{}:{}", object.file, object.place(path).line));
            let advice = "add a constraint to one of the two selectors";
            let message = format!("the policy {other} ({at}) selects the same NodePools, so they are not rotated: {advice}");
            alike.push(Diagnostic::error("PolicyConflict", &judged.object, path, &message));
        }
    }
    alike
}

/// A finding, with the place of the field that causes it.
fn tell(judged: &Judged, pool: Option<&Object>, finding: &Finding) -> Diagnostic {
    // EKS refuses a NodePool over its cap, and a rule on age is broken if it only mostly holds.
    let is_error = finding.code.level() == Level::Fatal || matches!(finding.code, Code::HardCapExceeded | Code::MaxAgeNotKept);
    let severity = if is_error { Severity::Error } else { Severity::Warning };
    let (code, (of_pool, path)) = (finding.code.name(), field(finding.code));
    match pool.filter(|_| !needs_no_pool(finding.code)) {
        Some(pool) if of_pool => Diagnostic::new(severity, code, pool, path, &finding.message),
        pool => {
            let path = if of_pool { "spec" } else { path };
            let on = pool.map(|pool| format!("on {pool}: ")).unwrap_or_default();
            Diagnostic::new(severity, code, &judged.object, path, &format!("{on}{}", finding.message))
        }
    }
}

/// Whether the field that causes a finding is the NodePool's, and its path.
fn field(code: Code) -> (bool, &'static str) {
    match code {
        Code::KBelowOne | Code::KBelowTwo => (false, "spec.minRotationChances"),
        Code::OverrideNonPositive | Code::OverrideGBelowOne | Code::OverrideGBelowK => (false, "spec.ageThreshold"),
        Code::MaxAgeNotKept => (false, "spec.maxAge"),
        Code::RetryBackoffShort => (false, "spec.surge.retryBackoff"),
        Code::ProvisioningEstimateAboveReadyTimeout => (false, "spec.surge.provisioningEstimate"),
        Code::DrainEstimateAboveTGP => (false, "spec.surge.drainEstimate"),
        Code::RequirementDropped => (true, "spec.template.spec.requirements"),
        Code::TGPUnset => (true, "spec.template.spec.terminationGracePeriod"),
        Code::HardCapExceeded => (true, "spec.template.spec.expireAfter"),
        Code::StaticNodePool | Code::DriftInStaticPool => (true, "spec.replicas"),
        Code::BudgetForbidsDrift | Code::BudgetShortensWindow | Code::DriftBudgetMissing => (true, BUDGETS),
        Code::FullPoolOverflows => (true, "spec.limits"),
        Code::CheaperPoolHasRoom => (false, "spec.surge.by"),
        Code::BlackoutCutsChances => (false, "spec.blackouts"),
        _ => (false, "spec.maintenanceWindows"),
    }
}
