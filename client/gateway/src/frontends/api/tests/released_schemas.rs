//! Compares the OpenAPI document with each `tests/released/*/openapi.json`.
//!
//! Generators derive names and types from a schema's form. So even a schema that only accepts more, such as null,
//! breaks the programs whose client is generated again.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use crate::frontends::api::openapi;

const DOCUMENTATION_KEYS: [&str; 5] = ["description", "example", "examples", "info", "summary"];

/// The paths at which `current` differs in more than documentation and additions. A released schema may gain only
/// properties, and values of an open list.
fn changes(released: &Value, current: &Value, path: &str) -> Vec<String> {
    let has_names_as_keys = path.ends_with("/properties") || path.ends_with("/schemas");
    let may_grow = has_names_as_keys || !path.contains("/schema");
    match (released, without_additions(released, current)) {
        (Value::Object(old), Value::Object(new)) => {
            let keys: BTreeSet<_> =
                old.keys().chain(new.keys().filter(|key| !may_grow || key.as_str() == "required")).collect();
            keys.into_iter()
                .filter(|key| has_names_as_keys || !DOCUMENTATION_KEYS.contains(&key.as_str()))
                .flat_map(|key| {
                    changes(&released[key], new.get(key).unwrap_or(&Value::Null), &format!("{path}/{key}"))
                })
                .collect()
        }
        (Value::Array(old), Value::Array(new))
            if new.len() == old.len() || may_grow && new.get(old.len()..).is_some_and(are_optional) =>
        {
            (0..old.len())
                .flat_map(|index| changes(&old[index], &new[index], &format!("{path}/{index}")))
                .collect()
        }
        (old, new) if *old == new => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

fn are_optional(parameters: &[Value]) -> bool {
    parameters.iter().all(|parameter| parameter["required"] != true)
}

/// Removes new properties from a response's `required`, and new values from both halves of an open list.
fn without_additions(released: &Value, current: &Value) -> Value {
    let mut schema = current.clone();
    // Only requests forbid unknown fields.
    let is_response = released["additionalProperties"] != false;
    if let Some(Value::Array(required)) = schema.get_mut("required").filter(|_| is_response) {
        required.retain(|name| released["properties"].get(name.as_str().unwrap()).is_some());
    }
    if let Some(Value::Array(released_values)) = released.pointer("/oneOf/1/not/enum") {
        for half in ["/oneOf/0/enum", "/oneOf/1/not/enum"] {
            if let Some(Value::Array(values)) = schema.pointer_mut(half) {
                values.retain(|value| released_values.contains(value));
            }
        }
    }
    schema
}

#[test]
fn released_schemas_are_unchanged() {
    let releases = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released")).unwrap();
    let files: Vec<_> = releases
        .map(|release| release.unwrap().path().join("openapi.json"))
        .filter(|file| file.exists())
        .collect();
    assert!(!files.is_empty());
    for file in files {
        let released = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        let changed = changes(&released, &openapi::document(), "");
        assert!(changed.is_empty(), "add a new field instead of changing {}: {changed:#?}", file.display());
    }
}

#[test]
fn only_documentation_and_additions_pass() {
    let open_list = |values: &[&str]| json!([{"enum": values}, {"not": {"enum": values}}]);
    let released = json!({"required": ["stage"], "properties": {
        "description": {"type": "string"}, "stage": {"enum": ["sent"]}, "event": {"oneOf": open_list(&["sent"])},
    }});
    for (parent, key, value, is_compatible) in [
        ("/properties/stage", "description", json!("The stage"), true),
        ("/properties/stage", "example", json!("sent"), true),
        ("/properties", "subject", json!({"type": "string"}), true),
        ("", "required", json!(["subject", "stage"]), true),
        ("/properties/event", "oneOf", open_list(&["lost", "sent"]), true),
        ("/properties/event", "oneOf", open_list(&["lost"]), false),
        ("/properties/stage", "enum", json!(["sent", "lost"]), false),
        ("/properties/description", "type", json!(["string", "null"]), false),
        ("/properties/description", "format", json!("uri"), false),
        ("", "properties", json!({}), false),
        ("", "required", json!([]), false),
        ("", "required", json!(["stage", "event"]), false),
    ] {
        let mut current = released.clone();
        current.pointer_mut(parent).unwrap()[key] = value;
        assert_eq!(
            changes(&released, &current, "/components/schemas/Mail").is_empty(),
            is_compatible,
            "{current}"
        );
    }
}

#[test]
fn a_request_gains_no_required_field() {
    let released = openapi::document();
    let mut current = released.clone();
    current["components"]["schemas"]["NewMail"]["required"].as_array_mut().unwrap().push(json!("postage"));
    assert_eq!(changes(&released, &current, ""), ["/components/schemas/NewMail/required"]);
}

#[test]
fn an_operation_gains_only_optional_parameters() {
    let released = json!([{"name": "from"}]);
    let count_changes = |current: Value| changes(&released, &current, "/parameters").len();
    assert_eq!(count_changes(json!([{"name": "from"}, {"name": "to", "required": false}])), 0);
    assert_eq!(count_changes(json!([{"name": "from"}, {"name": "to", "required": true}])), 1);
    assert_eq!(count_changes(json!([{"name": "from", "required": true}])), 1);
}
