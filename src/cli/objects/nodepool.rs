//! Validates the NodePool fields that noderotation reads, by the rules in Karpenter's
//! `pkg/apis/crds/karpenter.sh_nodepools.yaml`.

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        budget::{ENTRIES, Nodes},
        cron::Cron,
        keys,
        quantity::Quantity,
        time::{format_duration, parse_duration},
    },
    policy::{
        Problem, read,
        read::{Fields, Kind, List, Reader},
    },
};
use serde_json::Value;

use super::{
    envelope,
    envelope::{ANNOTATION, LABEL, is_subdomain, kind, string_if, variable},
};

const VERSION: Kind<()> = kind("must be karpenter.sh/v1", |value| (value == "karpenter.sh/v1").then_some(()));
const TEXT: Kind<String> = kind("must be a quoted string", |value| value.as_str().map(str::to_owned));
const TEXTS: List<String> = List { sizes: 0..=usize::MAX, message: "must be a list, such as [\"a\"]", item: TEXT, rule: None };
const REPLICAS: Kind<u64> = kind("must be a non-negative integer, without quotes", Value::as_u64);
const WEIGHT: Kind<u64> = kind("must be an integer from 1 to 100", |value| value.as_u64().filter(|weight| (1..=100).contains(weight)));
const LIMIT: Kind<String> = kind("must be an integer, or a quantity such as 1000Gi or \"1.5\"", |value| {
    Quantity::parse_value(value).filter(|_| !value.is_f64()).map(|_| String::new())
});
const GROUP: Kind<String> = kind("must be an API group without a version, such as karpenter.k8s.aws", |value| {
    string_if(value, |group| !group.is_empty() && !group.contains('/'))
});
const FREE_KEY: Kind<String> =
    kind("is a label that only Karpenter may set: remove it", |value| string_if(value, |key| !is_restricted(key)));
const KEY: Kind<String> =
    kind("must be a label key such as kubernetes.io/arch", |value| string_if(value, |key| is_name(key) && key.len() <= 316));
const OPERATOR: Kind<String> = kind("must be In, NotIn, Exists, DoesNotExist, Gt, Lt, Gte or Lte", |value| {
    string_if(value, |operator| ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt", "Gte", "Lte"].contains(&operator))
});
const MIN_VALUES: Kind<u64> = kind("must be an integer from 1 to 50", |value| value.as_u64().filter(|count| (1..=50).contains(count)));
const NAME: Kind<String> =
    kind("must be a name such as \"true\" or example.com/gpu, in quotes", |value| string_if(value, is_name).or_else(|| variable(value)));
const EFFECT: Kind<String> = kind("must be NoSchedule, PreferNoSchedule or NoExecute", |value| {
    string_if(value, |effect| ["NoSchedule", "PreferNoSchedule", "NoExecute"].contains(&effect))
});
const SCHEDULE: Kind<String> = kind(
    "must be a five-field cron expression such as \"0 9 * * mon-fri\", without ranges that wrap around (write sat,sun or 22-23,0-4). \
     If Karpenter can't parse a schedule, it allows no disruption",
    |value| string_if(value, |schedule| Cron::parse(schedule).is_some()),
);
const CONSOLIDATE_AFTER: Kind<String> = kind("must be Never, or whole hours, minutes and seconds such as 24h or 0s", |value| {
    string_if(value, |span| span == "Never" || parse_karpenter_duration(span).is_some())
});
/// Only the name from `v1beta1` is an error, because Karpenter adds policies.
const CONSOLIDATION_POLICY: Kind<String> = kind("must be a policy of karpenter.sh/v1, such as WhenEmptyOrUnderutilized", |value| {
    string_if(value, |policy| policy != "WhenUnderutilized")
});
const NOT_EMPTY: Kind<String> = kind("must be a string that isn't empty", |value| string_if(value, |text| !text.is_empty()));

/// The fields that noderotation reads, by the path of their parent.
const KNOWN_FIELDS: [(&str, &[&str]); 8] = [
    ("spec", &["template", "limits", "replicas", "weight", "disruption"]),
    ("spec.disruption", &["budgets", "consolidateAfter", "consolidationPolicy"]),
    ("spec.disruption.budgets[]", &["reasons", "schedule", "duration"]),
    ("spec.template", &["spec", "metadata"]),
    ("spec.template.metadata", &["labels", "annotations"]),
    ("spec.template.spec", &["expireAfter", "terminationGracePeriod", "requirements", "taints", "startupTaints", "nodeClassRef"]),
    ("spec.template.spec.requirements[]", &["key", "operator", "values", "minValues"]),
    ("spec.template.spec.nodeClassRef", &["group"]),
];

/// Returns the invalid and unknown fields of a NodePool, except those that [`lifetime_problems`] validates.
/// `nodeClassRef` and `requirements` may be omitted, because no result then depends on them.
pub(super) fn problems(pool: &Value) -> Vec<Problem> {
    envelope::problems(pool, &VERSION, |pool| {
        pool.require(&["spec"]);
        pool.object("spec", "", |spec| {
            spec.require(&["template"]);
            spec.object("template", "", check_template);
            let limits = spec.map("limits", "", &TEXT, &LIMIT).unwrap_or_default();
            let is_static = spec.value("replicas", "", &REPLICAS).is_some();
            let has_weight = spec.value("weight", "", &WEIGHT).is_some();
            spec.rule("limits", "", "can only limit nodes if spec.replicas is set", !is_static || limits.keys().all(|key| key == "nodes"));
            spec.rule("weight", "", "is not allowed together with spec.replicas: remove it", !(is_static && has_weight));
            spec.object("disruption", "", |disruption| {
                disruption.objects("budgets", [""; 2], 0..=ENTRIES, "must be a list of objects such as {nodes: 10%}", check_budget);
                disruption.value("consolidateAfter", "", &CONSOLIDATE_AFTER);
                disruption.value("consolidationPolicy", "", &CONSOLIDATION_POLICY);
            });
        });
    })
}

/// Validates one entry of `spec.disruption.budgets`, and records its problems in the reader.
fn check_budget(fields: &mut Reader<'_>) -> Option<()> {
    let nodes = kind("must be a quoted number or percentage, such as \"5\" or \"10%\"", |value| {
        value.as_str()?.parse().ok().filter(|nodes| !matches!(nodes, Nodes::Percent(101..)))
    });
    fields.value("nodes", "", &nodes);
    let reason = kind("must be Drifted, Empty, Underutilized or Unhealthy", |value| {
        string_if(value, |reason| ["Drifted", "Empty", "Underutilized", "Unhealthy"].contains(&reason))
    });
    fields.list("reasons", "", &List { item: reason, ..TEXTS });
    fields.value("schedule", "", &SCHEDULE);
    fields.value(
        "duration",
        "",
        &kind("must be hours and minutes, such as 8h30m", |value| {
            parse_karpenter_duration(value.as_str()?).filter(|span| span.num_seconds() % 60 == 0)
        }),
    );
    fields.rule("duration", "", "schedule and duration must be set together", fields.has("schedule") == fields.has("duration"));
    Some(())
}

/// Validates `spec.template`, and records its problems in the reader.
fn check_template(template: &mut Reader<'_>) {
    template.require(&["spec"]);
    template.object("metadata", "", |metadata| {
        let labels = metadata.map("labels", "", &FREE_KEY, &LABEL).unwrap_or_default();
        metadata.rule("labels", "", "must have at most 100 entries", labels.len() <= 100);
        metadata.map("annotations", "", &TEXT, &ANNOTATION);
    });
    template.object("spec", "", |spec| {
        spec.allow(&["expireAfter", "terminationGracePeriod"]);
        spec.objects("requirements", [""; 2], 0..=100, "must be a list of objects with key, operator and values", check_requirement);
        for taints in ["taints", "startupTaints"] {
            spec.objects(taints, [""; 2], 0..=usize::MAX, "must be a list of objects with key, value and effect", |taint| {
                taint.require(&["key", "effect"]);
                taint.value("key", "", &NAME);
                taint.value("value", "", &NAME);
                taint.allow(&["timeAdded"]);
                taint.value("effect", "", &EFFECT)
            });
        }
        spec.object("nodeClassRef", "", |class| {
            class.require(&["group", "kind", "name"]);
            class.value("group", "", &GROUP);
            class.value("kind", "", &NOT_EMPTY);
            class.value("name", "", &NOT_EMPTY);
        });
    });
}

/// Validates one entry of `requirements`, and records its problems in the reader.
fn check_requirement(fields: &mut Reader<'_>) -> Option<()> {
    fields.require(&["key", "operator"]);
    let key = fields.value("key", "", &KEY).unwrap_or_default();
    fields.rule("key", "", FREE_KEY.message, !is_restricted(&key));
    let operator = fields.value("operator", "", &OPERATOR);
    let values = fields.list("values", "", &TEXTS).unwrap_or_default();
    let least = fields.value("minValues", "", &MIN_VALUES).unwrap_or(1);
    match operator?.as_str() {
        "In" => fields.rule("values", "", &format!("must be a list of {least} or more values"), values.len() as u64 >= least),
        "Gt" | "Lt" | "Gte" | "Lte" => {
            let is_number = matches!(&values[..], [only] if only.parse::<i64>().is_ok_and(|number| number >= 0));
            fields.rule("values", "", "must be a single non-negative integer, such as [\"4\"]", is_number);
        }
        _ => {}
    }
    Some(())
}

/// Parses a duration as Karpenter's CRD accepts it, without days or fractions.
fn parse_karpenter_duration(text: &str) -> Option<TimeDelta> {
    read::duration(text).filter(|_| !text.contains(['d', '.']))
}

/// Returns the problems with `expireAfter` and `terminationGracePeriod` in a NodeClaim spec or NodePool template. Every
/// result depends on these two.
pub(super) fn lifetime_problems(spec: &Value, path: &str) -> Vec<Problem> {
    let fields = [("expireAfter", "Never, or a duration such as 336h"), ("terminationGracePeriod", "a duration such as 1h")];
    let problem = |(field, form): (&str, &str)| {
        let value = spec.get(field)?;
        let text = value.as_str().unwrap_or_default();
        if parse_karpenter_duration(text).is_some() || (text == "Never" && field == "expireAfter") {
            return None;
        }
        let advice = match parse_duration(text).or_else(|| read::duration(text)).filter(|span| span.num_seconds() > 0) {
            Some(span) => format!("must be whole hours, minutes and seconds: write {}", format_duration(span)),
            None if text.contains(['$', '{']) => format!("must be {form}: render the template first"),
            None => format!("must be {form}"),
        };
        Some(Problem { path: format!("{path}.{field}"), message: format!("{value}: {advice}") })
    };
    fields.into_iter().filter_map(problem).collect()
}

/// Returns the path of the known field that an unknown one is probably a misspelled or misplaced form of.
pub(super) fn intended_field(path: &str) -> Option<String> {
    let name = match path.rsplit('.').next()? {
        "ttlSecondsUntilExpired" => "expireafter".into(),
        name => name.to_lowercase().replace("seconds", ""),
    };
    let is_like = |field: &&&str| strsim::osa_distance(&field.to_lowercase(), &name) <= field.len().div_ceil(6);
    KNOWN_FIELDS.iter().find_map(|(object, fields)| Some(format!("{object}.{}", fields.iter().find(is_like)?)))
}

/// Returns whether `text` has the syntax of a label key, without its length limit.
fn is_name(text: &str) -> bool {
    let (prefix, name) = text.split_once('/').unwrap_or(("a", text));
    let is_edge = |letter: char| letter.is_ascii_alphanumeric();
    is_subdomain(prefix)
        && name.starts_with(is_edge)
        && name.ends_with(is_edge)
        && name.chars().all(|inner| is_edge(inner) || "-_.".contains(inner))
}

/// Returns whether Karpenter forbids this label key in a NodePool.
fn is_restricted(key: &str) -> bool {
    let domain = key.split('/').next().unwrap_or_default();
    key == keys::HOSTNAME_LABEL || (domain.ends_with("karpenter.sh") && key != "karpenter.sh/capacity-type")
}
