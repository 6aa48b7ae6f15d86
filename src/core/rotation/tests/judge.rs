//! `apply` of each effect on every state its object can be found in.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::{
    effect::{Effect, End, Fresh, NodeWrite, Owner, PlaceholderWrite, PoolWrite, SurgePath, Verdict, apply},
    testing::writes::{PASS, on_a_claim, words},
};

fn fresh(kind: Kind, object: &Value) -> Fresh {
    match kind {
        Kind::NodePool => Fresh::NodePool(typed(object)),
        Kind::NodeClaim => Fresh::NodeClaim(typed(object)),
        Kind::Node => Fresh::Node(typed(object)),
        Kind::Pod => Fresh::Pod(typed(object)),
        Kind::Deployment => Fresh::Deployment(typed(object)),
    }
}

/// Judges, proves what must hold of every verdict, and answers it as text.
fn judged(effect: &Effect, object: Option<&Value>) -> String {
    let kind = effect.target().kind;
    let verdict = apply(effect, object.map(|object| fresh(kind, object)).as_ref(), PASS);
    let again = |object: &Value| match apply(effect, Some(&fresh(kind, object)), PASS) {
        Verdict::Already | Verdict::NotMine(_) => {}
        other => panic!("{}: after its own write it answers {other:?}", words(effect)),
    };
    match verdict {
        Verdict::Patch(patch) => {
            let patch = patch.to_value();
            let mut object = object.unwrap().clone();
            assert_eq!(patch["metadata"]["resourceVersion"], object["metadata"]["resourceVersion"], "every patch is conditional");
            merge(&mut object, &patch);
            again(&object);
            let part = |value: &Value| if value.is_null() { String::new() } else { format!(" {value}") };
            format!("patch{}{}{}", part(&patch["metadata"]["annotations"]), part(&patch["metadata"]["labels"]), part(&patch["spec"]))
        }
        Verdict::Delete { uid } => {
            let mut object = object.unwrap().clone();
            assert_eq!(object["metadata"]["uid"], uid, "every delete names the UID");
            object["metadata"]["deletionTimestamp"] = json!(ago(secs(0)));
            again(&object);
            "delete".into()
        }
        Verdict::Create(pod) => {
            again(&serde_json::to_value(pod).unwrap());
            "create".into()
        }
        Verdict::Already => "already".into(),
        Verdict::NotMine(why) => format!("not mine: {why}"),
        Verdict::Gone => "gone".into(),
    }
}

/// The table of some effects on some states: per effect, each verdict with the states that lead to it.
fn table(effects: &[Effect], states: &[(impl AsRef<str>, Option<Value>)]) -> String {
    let mut lines = Vec::new();
    for effect in effects {
        lines.push(words(effect));
        let mut verdicts: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (name, object) in states {
            verdicts.entry(judged(effect, object.as_ref())).or_default().push(name.as_ref());
        }
        lines.extend(verdicts.into_iter().map(|(verdict, states)| format!("    {verdict}\n        {}", states.join(" | "))));
    }
    lines.join("\n")
}

#[test]
fn effects_on_a_pool() {
    let pool = |fleet: Fleet| Some(fleet.get(Kind::NodePool, "web"));
    let totals = r#"{"success":7,"failure":1}"#;
    let states = [
        ("absent", None),
        ("free", pool(fleet())),
        ("free, deleting", pool(fleet().change(Kind::NodePool, "web", |pool| pool.deleting(mins(1))))),
        ("free, signed by us", pool(fleet().note(keys::WRITTEN_BY, PASS))),
        ("free, signed by another", pool(fleet().note(keys::WRITTEN_BY, "other-pass"))),
        ("free, with leftovers", pool(fleet().note(keys::ACTIVE_ROTATION_STATE, "draining").note(keys::DRAINING_AT, "x"))),
        ("free, failed later", pool(fleet().note(keys::LAST_FAILURE_AT, ago(mins(5))))),
        ("on a", pool(fleet().anchored("a"))),
        ("on a, signed by us", pool(fleet().anchored("a").note(keys::WRITTEN_BY, PASS))),
        ("on a, with totals", pool(fleet().anchored("a").note(keys::TOTALS, totals).note(keys::LAST_FAILURE_AT, ago(mins(5))))),
        ("on a, draining", pool(fleet().with_draining_anchor("a", mins(3)))),
        ("on a, draining since the future", pool(fleet().with_draining_anchor("a", mins(-3)))),
        (
            "on a, draining, broken times",
            pool(fleet().with_draining_anchor("a", mins(3)).note(keys::SURGE_WAIT, "x").note(keys::DRAINING_AT, "x")),
        ),
        ("on a, fallback", pool(fleet().with_draining_anchor("a", mins(3)).note(keys::ROTATION_MODE, "forceful-fallback"))),
        ("on b", pool(fleet().anchored("b"))),
        ("on b, signed by us", pool(fleet().anchored("b").note(keys::WRITTEN_BY, PASS))),
    ];
    let (at, failed_at) = (now(), now() - mins(40));
    let anchor = |failed_at, is_fallback| PoolWrite::Anchor { claim: "a".into(), at, failed_at, is_fallback, beside: Vec::new() };
    let mirror = |surge| PoolWrite::MirrorDraining { claim: "a".into(), at, surge };
    let release = |end| PoolWrite::Release { claim: "a".into(), end, at, cooldown: secs(0) };
    let effects = [
        anchor(None, false),
        anchor(Some(failed_at), false),
        anchor(None, true),
        mirror(Some((secs(90), SurgePath::Provisioned))),
        mirror(None),
        release(End::Gone),
        release(End::Expired),
        release(End::Failed { failed_at }),
        release(End::NoRetry),
        release(End::WithoutOutcome),
        PoolWrite::DropOrphans,
        PoolWrite::ForgetWriter,
    ]
    .map(|write| Effect::Pool("web".into(), write));
    assert_snapshot!(table(&effects, &states));
}

#[test]
fn effects_on_a_claim() {
    let (effects, states) = on_a_claim();
    assert_snapshot!(table(&effects, &states));
}

#[test]
fn effects_on_a_node() {
    let plain = || Object(due().get(Kind::Node, "node-a"));
    let cordoned = |node: Object| node.spec("unschedulable", json!(true));
    let states = [
        ("absent", None),
        ("plain", Some(plain().0)),
        ("the operator's true", Some(plain().note(keys::DO_NOT_DISRUPT, "true").0)),
        ("cordoned by the operator", Some(cordoned(plain()).0)),
        ("frozen by us", Some(plain().frozen("a").0)),
        ("held by us", Some(plain().held("a").0)),
        ("held by us over the operator's true", Some(plain().held("a").unnote(keys::DO_NOT_DISRUPT_OWNED).0)),
        (
            "held by us, then uncordoned and unfrozen by the operator",
            Some(plain().held("a").spec("unschedulable", json!(false)).note(keys::DO_NOT_DISRUPT, "false").0),
        ),
        ("held by us, the label gone", Some(plain().held("a").unlabel(keys::MARKED).0)),
        ("held for b", Some(plain().held("b").0)),
        ("marked, and nothing else", Some(plain().label(keys::MARKED, "true").0)),
    ];
    let restore = |owner| NodeWrite::Restore { owner };
    let effects = [
        NodeWrite::Protect { claim: "a".into() },
        NodeWrite::Cordon { claim: "a".into() },
        restore(Owner::Claim("a".into())),
        restore(Owner::NoneOf(BTreeSet::new())),
        restore(Owner::NoneOf(["a".into()].into())),
    ]
    .map(|write| Effect::Node("node-a".into(), write));
    assert_snapshot!(table(&effects, &states));
}

#[test]
fn whatever_was_done_to_a_node_is_undone_and_nothing_else() {
    let (freeze, hold) = (&NodeWrite::Protect { claim: "a".into() }, &NodeWrite::Cordon { claim: "a".into() });
    let perform =
        |node, write: &NodeWrite| match apply(&Effect::Node("node-a".into(), write.clone()), Some(&fresh(Kind::Node, &node)), PASS) {
            Verdict::Patch(patch) => merged(node, &patch.to_value()),
            _ => node,
        };
    let plain = Object(due().get(Kind::Node, "node-a")).note("example.com/note", "mine");
    let protections = [plain.clone(), plain.clone().note(keys::DO_NOT_DISRUPT, "true"), plain.note(keys::DO_NOT_DISRUPT, "2h")];
    for Object(before) in protections.into_iter().flat_map(|node| [node.clone(), node.spec("unschedulable", json!(true))]) {
        for done in [vec![], vec![freeze], vec![hold], vec![freeze, hold], vec![hold, hold, freeze]] {
            for owner in [Owner::Claim("a".into()), Owner::NoneOf(["b".into()].into())] {
                assert_eq!(perform(done.iter().copied().fold(before.clone(), perform), &NodeWrite::Restore { owner }), before, "{done:?}");
            }
        }
    }
}

#[test]
fn effects_on_a_placeholder() {
    let name = "noderotation-surge-a";
    let plain = || Object(placed(|pod| pod).get(Kind::Pod, name));
    let states = [
        ("absent", None),
        ("pending", Some(plain().0)),
        ("running", Some(plain().on("node-b").phase("Running").0)),
        ("failed", Some(plain().phase("Failed").0)),
        ("succeeded", Some(plain().phase("Succeeded").0)),
        ("terminating", Some(plain().deleting(secs(1)).0)),
        ("of another rotation", Some(plain().note(keys::SURGE_FOR, "b").0)),
        ("without our label", Some(plain().unlabel(keys::SURGE_FOR).0)),
        ("without the annotation", Some(plain().unnote(keys::SURGE_FOR).0)),
    ];
    let effects = [
        Effect::Placeholder(PlaceholderWrite::Create { pod: typed(&plain().0), claim: "a".into() }),
        Effect::Placeholder(PlaceholderWrite::Delete { namespace: "rotation".into(), name: name.into(), claim: "a".into() }),
    ];
    assert_snapshot!(table(&effects, &states));
}

#[test]
fn an_effect_on_an_object_of_another_kind_does_nothing() {
    let claim = fresh(Kind::NodeClaim, &due().get(Kind::NodeClaim, "a"));
    let verdict = apply(&Effect::Pool("a".into(), PoolWrite::ForgetWriter), Some(&claim), PASS);
    assert_eq!(verdict, Verdict::NotMine("NodePool a: remove noderotation.io/written-by: the object has a different kind".into()));
}
