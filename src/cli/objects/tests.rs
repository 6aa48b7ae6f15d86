use serde_json::json;

use super::{tree::ParsedValue, *};

/// The objects up to the first fault, and that fault.
fn documents(text: &str) -> (Vec<ParsedValue>, Option<String>) {
    let mut nodes = Vec::new();
    let stop = FileContents::new(text.as_bytes()).unwrap().for_each_object(&mut |node| nodes.push(node)).err();
    nodes.retain(|node| node.json().is_object());
    let fault = stop.map(|stop| match stop {
        ParseError::Syntax(at, why) => format!("{}:{}: {why}", at.line, at.column),
        ParseError::Unreadable(error) => error.to_string(),
    });
    (nodes, fault)
}

#[test]
fn json_has_the_same_places_as_yaml() {
    let text = "\n{\"ä\\\"\": [1,true, {\"b\":\n\t\"x, y\"}],\"c\": {\"d\": -1.5}}\n---\nc: 1";
    let places = |text: &str| {
        let paths = ["ä\"", "ä\"[0]", "ä\"[1]", "ä\"[2]", "ä\"[2].b", "c", "c.d"];
        documents(text).0.iter().map(|node| (node.json(), paths.map(|path| node.locate(path)))).collect::<Vec<_>>()
    };
    assert_eq!(places(text).len(), 2);
    assert_eq!(places(text), places(&format!("# YAML{text}")));
}

#[test]
fn items_are_handed_on_before_their_list_ends() {
    for text in ["items:\n- kind: Pod\n- kind: Pod\n- [", r#"{"items": [{"kind": "Pod"}, {"kind": "Pod"}, ["#] {
        let (items, fault) = documents(text);
        assert_eq!((items.len(), fault.is_some()), (2, true), "{text}");
    }
}

#[test]
fn unread_lists_of_a_long_file_are_skipped_and_all_else_stays() {
    let text = "c:\n- env:\n  - a: |\n      x\n\n# y\n  - b\n  images:\n  - &i z\n  name: *i\n- env:\n    prod\nlast: 1\n";
    let (read, fault) = documents(&("\n".repeat(20_000) + text));
    assert_eq!((read[0].json(), fault), (json!({"c": [{"images": ["z"], "name": "z"}, {"env": "prod"}], "last": 1}), None));
    assert_eq!(read[0].locate("last").line, 20_013);
}

#[test]
fn an_endless_stream_is_refused() {
    let stop = FileContents::new(io::repeat(b'x')).unwrap().for_each_object(&mut drop).unwrap_err();
    assert!(matches!(stop, ParseError::Unreadable(error) if error.to_string().starts_with("one object has more than 64 MiB")));
    assert!(documents(&"{}".repeat(500_001)).1.unwrap().starts_with("it has more than 4 GiB or 500000 objects"));
}

#[test]
fn every_value_knows_its_place_and_a_missing_one_its_parents() {
    let text = "kind: X\nspec:\n  windows:\n    - start: 2\n      days: [Mon,\n        Tue]\n  labels:\n    example.com/team: a\n";
    let (documents, fault) = documents(text);
    assert_eq!((documents.len(), fault), (1, None));
    let node = &documents[0];
    let expected = json!({"kind": "X", "spec": {"windows": [{"start": 2, "days": ["Mon", "Tue"]}], "labels": {"example.com/team": "a"}}});
    assert_eq!(node.json(), expected);
    for (path, line, column) in [
        ("spec", 2, 1),
        ("spec.windows", 3, 3),
        ("spec.windows[0].start", 4, 14),
        ("spec.windows[0].days[1]", 6, 9),
        ("spec.windows[0].end", 4, 7),
        ("spec.windows[7].end", 3, 3),
        ("spec.labels.example.com/team", 8, 23),
        ("spec.surge.readyTimeout", 2, 1),
        ("metadata.name", 1, 1),
    ] {
        let at = node.locate(path);
        assert_eq!((at.line, at.column), (line, column), "{path}");
    }
}

#[test]
fn documents_before_a_fault_count_and_the_fault_has_a_place() {
    let (documents, fault) = documents("a: 1\n---\n---\nb: [1\n");
    assert_eq!(documents.len(), 1);
    assert!(fault.unwrap().starts_with("4:"));
}

#[test]
fn scalars_are_read_as_the_api_server_reads_them() {
    for (text, expected) in [
        ("no", json!(false)),
        ("On", json!(true)),
        ("~", json!(null)),
        ("Mon", json!("Mon")),
        ("02:00", json!("02:00")),
        ("240h", json!("240h")),
        ("1.5h", json!("1.5h")),
        ("2026-12-19", json!("2026-12-19")),
        ("\"2\"", json!("2")),
        ("+2", json!(2)),
        ("-2", json!(-2)),
        ("010", json!(8)),
        ("08", json!(8)),
        ("0x10", json!(16)),
        ("1_000", json!(1000)),
        ("2.0", json!(2)),
        ("1.5", json!(1.5)),
        ("1e999", json!("1e999")),
        ("0", json!(0)),
        ("!!str 1", json!("1")),
        ("1e3", json!(1000)),
    ] {
        let (read, fault) = documents(&format!("a: {text}\n"));
        assert_eq!((read[0].as_written(), fault), (json!({"a": expected}), None), "{text}");
    }
    assert!(documents("a: .nan\n").1.is_some());
}

#[test]
fn aliases_and_merges_are_written_out() {
    let (read, fault) = documents("base: &b {a: 1, b: 2}\nuse: {<<: *b, b: 3}\nlist: [*b]\n");
    assert_eq!(fault, None);
    assert_eq!(read[0].json(), json!({"base": {"a": 1, "b": 2}, "use": {"b": 3, "a": 1}, "list": [{"a": 1, "b": 2}]}));
}

#[test]
fn wrong_budgets_are_named() {
    let budgets = json!([{"nodes": 0}, {"reasons": ["drifted"]}, {"schedule": "@daily"}, {"nodes": "5%", "schedule": "0 9 * * mon", "duration": "8h"}]);
    let spec = json!({"template": {"spec": {}}, "disruption": {"budgets": budgets}});
    let problems =
        nodepool::problems(&json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "a"}, "spec": spec}));
    let paths: Vec<_> = problems.iter().map(|problem| problem.path.trim_start_matches("spec.disruption.budgets")).collect();
    assert_eq!(paths, ["[0].nodes", "[1].reasons[0]", "[2].duration"]);
}
