//! Writes the schema of a policy's spec from its fields, and compares it with the CRD and the docs. `schemars` would
//! need derived types, which can't read a policy that has a wrong field.

use std::ops::RangeInclusive;

use super::*;
use crate::policy::read::fields::{List, ValidationRule};

const COMMITTED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crds/noderotation.io_rotationpolicies.yaml");
const DOCS: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/policies.md"));

/// The schema of an object whose fields are asked for.
struct Schema(Value);

impl Schema {
    fn of(read: impl FnOnce(&mut Self)) -> Value {
        let mut schema = Self(json!({"type": "object"}));
        read(&mut schema);
        schema.0
    }

    fn add(&mut self, name: &str, help: &str, mut schema: Value) {
        schema["description"] = help.into();
        self.0["properties"][name] = schema;
    }
}

fn add_rule(schema: &mut Value, cel: &str, message: &str) {
    let rules = schema.as_object_mut().unwrap().entry("x-kubernetes-validations").or_insert_with(|| json!([]));
    rules.as_array_mut().unwrap().push(json!({"rule": cel, "message": message}));
}

/// A regular expression alone is no answer to somebody who wrote `14d`, so each has its words beside it.
fn of_kind<T>(kind: &Kind<T>) -> Value {
    let mut schema: Value = serde_json::from_str(kind.schema).unwrap();
    if let Some(pattern) = schema["pattern"].as_str().map(str::to_owned) {
        add_rule(&mut schema, &format!("self.matches('{pattern}')"), kind.message);
    }
    if let Some(ValidationRule { cel, message, .. }) = kind.rule {
        add_rule(&mut schema, cel, message);
    }
    schema
}

fn of_list(sizes: &RangeInclusive<usize>, items: Value) -> Value {
    let mut schema = json!({"type": "array", "maxItems": sizes.end(), "items": items});
    if *sizes.start() > 0 {
        schema["minItems"] = (*sizes.start()).into();
    }
    schema
}

impl Fields for Schema {
    fn require(&mut self, names: &'static [&'static str]) {
        let names: BTreeSet<&str> = names.iter().copied().collect();
        self.0["required"] = json!(names);
    }

    fn value<T>(&mut self, name: &'static str, help: &str, kind: &Kind<T>) -> Option<T> {
        self.add(name, help, of_kind(kind));
        None
    }

    fn list<T>(&mut self, name: &'static str, help: &str, list: &List<T>) -> Option<Vec<T>> {
        let mut schema = of_list(&list.sizes, of_kind(&list.item));
        if let Some(ValidationRule { cel, message, .. }) = list.rule {
            add_rule(&mut schema, cel, message);
        }
        self.add(name, help, schema);
        None
    }

    fn map(&mut self, name: &'static str, help: &str, _: &Kind<String>, value: &Kind<String>) -> Option<BTreeMap<String, String>> {
        self.add(name, help, json!({"type": "object", "additionalProperties": of_kind(value)}));
        None
    }

    fn object<T>(&mut self, name: &'static str, help: &str, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.add(name, help, Self::of(|fields| drop(read(fields))));
        None
    }

    fn objects<T>(
        &mut self,
        name: &'static str,
        [help, item]: [&str; 2],
        sizes: RangeInclusive<usize>,
        _: &str,
        read: impl Fn(&mut Self) -> Option<T>,
    ) -> Vec<T> {
        let mut items = Self::of(|fields| drop(read(fields)));
        items["description"] = item.into();
        self.add(name, help, of_list(&sizes, items));
        Vec::new()
    }

    fn rule(&mut self, _: &str, cel: &str, message: &str, _: bool) {
        add_rule(&mut self.0, cel, message);
    }
}

pub(super) fn spec_schema() -> Value {
    Schema::of(|fields| drop(super::super::spec(fields, &mut None, &mut Settings::default())))
}

#[test]
fn the_committed_crd_has_the_schema_of_the_fields() {
    let committed = std::fs::read_to_string(COMMITTED).unwrap();
    let mut definition: Value = serde_yaml_ng::from_str(&committed).unwrap();
    let spec = &mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let description = spec["description"].take();
    *spec = spec_schema();
    spec["description"] = description;
    let written = serde_yaml_ng::to_string(&definition).unwrap();
    if std::env::var_os("UPDATE_CRD").is_some() {
        std::fs::write(COMMITTED, &written).unwrap();
    } else {
        assert!(
            committed == written,
            "{COMMITTED} differs from the fields: write it anew with `UPDATE_CRD=1 cargo test --lib committed_crd`"
        );
    }
}

/// The fields below a schema that the docs describe, as `path: default`: every leaf, every list, and the selector. Deprecated
/// fields have their own table.
fn fields(schema: &Value, path: &str, found: &mut BTreeMap<String, String>) {
    let required: Vec<&str> = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    for (name, field) in schema["properties"].as_object().unwrap() {
        let path = format!("{path}{name}");
        let described = field["description"].as_str().unwrap().replace('\n', " ");
        if described.starts_with("Deprecated") {
            continue;
        }
        let default = match described.split_once("Default: ") {
            Some((_, default)) => default.trim_end_matches('.'),
            None if required.contains(&name.as_str()) => "required",
            None => "none",
        };
        let items = &field["items"];
        let inner = if items["properties"].is_object() { items } else { field };
        let group = inner["properties"].is_object();
        if !group || field["type"] == "array" || default == "required" {
            found.insert(path.clone(), default.to_owned());
        }
        if group {
            let dot = if items.is_object() { "[]." } else { "." };
            fields(inner, &format!("{path}{dot}"), found);
        }
    }
}

#[test]
fn the_docs_table_has_every_field_with_its_default() {
    let mut expected = BTreeMap::new();
    fields(&spec_schema(), "", &mut expected);
    let (_, table) = DOCS.split_once("\n| field | type | default | rule |\n|---|---|---|---|\n").unwrap();
    let rows = table.lines().take_while(|line| line.starts_with('|')).map(|line| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        (cells[1].trim_matches('`').to_owned(), cells[3].to_owned())
    });
    assert_eq!(rows.collect::<BTreeMap<String, String>>(), expected);
}

#[test]
fn the_policy_of_the_docs_is_valid_and_the_documented_defaults_change_nothing() {
    let block = DOCS.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let (mut object, mut defaults): (Value, _) = (serde_yaml_ng::from_str(block).unwrap(), BTreeMap::new());
    assert_eq!(policy(&object).problems, []);
    fields(&spec_schema(), "", &mut defaults);
    defaults.retain(|_, default| !["required", "none", "the "].iter().any(|prefix| default.starts_with(prefix)));
    for (path, default) in defaults {
        let default = if default.contains(',') { format!("[{default}]") } else { default };
        *path.split('.').fold(&mut object["spec"], |field, key| &mut field[key]) = serde_yaml_ng::from_str(&default).unwrap();
    }
    let read = policy(&object);
    assert_eq!(read.problems, []);
    assert_eq!(read.settings, Settings { windows: read.settings.windows.clone(), requires_default: false, ..Settings::default() });
}
