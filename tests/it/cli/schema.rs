//! Checks output against the schemas in `docs/json`.
//!
//! `docs/json/NAME.schema.json` defines the objects that a command prints. They are in its `$defs`,
//! keyed by their `"t"` field. Objects that several commands print are in `common.schema.json`. The
//! schemas allow additional fields, but these tests do not, because a field without a schema is
//! undocumented.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use jsonschema::Validator;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::support::RunResult;

fn folder() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/json")
}

fn schema(name: &str) -> Value {
    let path = folder().join(format!("{name}.schema.json"));
    let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Every schema, with its name.
pub(crate) fn schemas() -> impl Iterator<Item = (String, Value)> {
    fs::read_dir(folder()).expect("the schemas").map(|entry| {
        let file = entry.expect("an entry").file_name().into_string().expect("a name");
        let name = file.strip_suffix(".schema.json").expect("a schema");
        (name.to_owned(), schema(name))
    })
}

/// Returns the definition of an object kind and the schema that has it: the command's own, or else
/// the common one.
fn definition(name: &str, kind: &str) -> (Value, Value) {
    for name in [name, "common"] {
        let schema = schema(name);
        if let Some(found) = schema["$defs"].get(kind) {
            return (found.clone(), schema);
        }
    }
    panic!("docs/json/{name}.schema.json does not define {kind}");
}

/// The definition of a kind and its validator. Compiling a validator is slow, so each is compiled once.
fn compiled(name: &str, kind: &str) -> Arc<(Value, Validator)> {
    type Cache = BTreeMap<(String, String), Arc<(Value, Validator)>>;
    static CACHE: Mutex<Cache> = Mutex::new(Cache::new());
    let compile = || {
        let (definition, whole) = definition(name, kind);
        let schema = json!({"$defs": whole["$defs"], "$ref": format!("#/$defs/{kind}")});
        Arc::new((definition, jsonschema::validator_for(&schema).expect("a schema")))
    };
    Arc::clone(CACHE.lock().entry((name.to_owned(), kind.to_owned())).or_insert_with(compile))
}

/// Checks one object against the schema of a command, and returns the first violation.
fn violation(name: &str, object: &Value) -> Option<String> {
    let kind = object["t"].as_str().expect("a kind");
    let (definition, validator) = &*compiled(name, kind);
    if let Err(error) = validator.validate(object) {
        return Some(format!("{kind}: {error} at {}", error.instance_path()));
    }
    let unknown = object.as_object().expect("an object").keys();
    let mut unknown = unknown.filter(|field| definition["properties"].get(field).is_none());
    unknown.next().map(|field| format!("{kind}: the field {field} is in no schema"))
}

impl RunResult {
    /// Checks standard output against `docs/json/NAME.schema.json`.
    pub(crate) fn assert_valid(&self, name: &str) {
        assert_valid(name, self.text());
    }
}

/// Panics unless each line matches `docs/json/NAME.schema.json`.
pub(crate) fn assert_valid(name: &str, ndjson: &str) {
    for line in ndjson.lines() {
        let object: Value = serde_json::from_str(line).expect("JSON");
        if let Some(why) = violation(name, &object) {
            panic!("{name}: {why}\n{line}");
        }
    }
}

/// Every way in which an object can differ from its schema is detected.
#[test]
fn a_wrong_object_is_noticed() {
    let good = json!({"t": "summary", "codes": 1, "complete": true});
    assert_eq!(violation("explain", &good), None);
    for (field, value) in [("codes", json!("1")), ("complete", json!(false)), ("new", json!(1))] {
        let mut bad = good.clone();
        bad[field] = value;
        assert!(violation("explain", &bad).is_some(), "{field}");
    }
    assert!(violation("explain", &json!({"t": "summary", "complete": true})).is_some());
}

/// Adds the kinds, fields and enumerated values in a part of a schema.
fn collect_names(part: &Value, names: &mut BTreeSet<String>) {
    for (keyword, value) in part.as_object().into_iter().flatten() {
        match (keyword.as_str(), value) {
            ("$defs" | "properties", Value::Object(named)) => {
                names.extend(named.keys().cloned());
                for part in named.values() {
                    collect_names(part, names);
                }
            }
            ("enum", Value::Array(values)) => {
                names.extend(values.iter().filter_map(Value::as_str).map(str::to_owned));
            }
            _ => collect_names(value, names),
        }
    }
}

/// Returns the text of every description in a part of a schema. A field that is itself named
/// `description` has an object as its definition, so it is searched like any other field.
fn descriptions(part: &Value) -> Vec<&str> {
    match part {
        Value::Object(members) => {
            let own = members.get("description").and_then(Value::as_str);
            own.into_iter().chain(members.values().flat_map(descriptions)).collect()
        }
        Value::Array(items) => items.iter().flat_map(descriptions).collect(),
        _ => Vec::new(),
    }
}

/// A name is a lower-case word in backquotes, either in `docs/reference/json.md` or in a
/// description in a schema.
#[test]
fn every_name_on_the_page_or_in_a_description_is_in_a_schema() {
    let schemas: Vec<Value> = schemas().map(|(_, schema)| schema).collect();
    let mut known = BTreeSet::new();
    for schema in &schemas {
        collect_names(schema, &mut known);
    }
    let page = include_str!("../../../docs/reference/json.md").split("```").step_by(2);
    let prose = page.chain(schemas.iter().flat_map(descriptions));
    let is_name = |text: &&str| {
        text.starts_with(|c: char| c.is_ascii_lowercase())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let names: BTreeSet<&str> =
        prose.flat_map(|text| text.split('`').skip(1).step_by(2)).filter(is_name).collect();
    assert!(names.len() > 100, "{names:?}");
    let unknown: Vec<_> = names.iter().filter(|name| !known.contains(**name)).collect();
    assert!(unknown.is_empty(), "named in the documentation, but in no schema: {unknown:?}");
}
