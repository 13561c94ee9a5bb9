//! Tests that the OpenAPI document describes the whole API, and that responses conform to it.

use std::collections::BTreeSet;

use axum::http::Method;
use serde_json::Value;

use super::{ApiGateway, ApiResponse};
use crate::frontends::api::error_response::{self, Code};
use crate::frontends::api::{openapi, routes};

const METHODS: [&str; 3] = ["get", "post", "delete"];

/// All of a description's operations, each with its method and path.
fn operations(document: &Value) -> Vec<(String, String, &Value)> {
    let paths = document["paths"].as_object().unwrap().iter();
    let operations = paths.flat_map(|(path, item)| {
        item.as_object()
            .unwrap()
            .iter()
            .map(move |(method, operation)| (method.clone(), path.clone(), operation))
    });
    operations.collect()
}

/// Asserts that the OpenAPI document describes the response's status and body for this route.
pub(super) fn expect_described(document: &Value, method: &Method, path: &str, response: &ApiResponse) {
    let matches_path = |template: &str| {
        let words: Vec<&str> = path.split('?').next().unwrap().split('/').collect();
        let template: Vec<&str> = template.split('/').collect();
        words.len() == template.len()
            && words.iter().zip(&template).all(|(word, known)| known.starts_with('{') || word == known)
    };
    let method = method.as_str().to_ascii_lowercase();
    let operations = operations(document);
    let Some((_, template, operation)) =
        operations.iter().find(|(known, path, _)| *known == method && matches_path(path))
    else {
        assert!([404, 405].contains(&response.status), "{method} {path} is not described: {response:?}");
        return;
    };
    let documented = &operation["responses"][response.status.to_string()];
    assert!(
        documented.is_object(),
        "{method} {template} must describe the status {}: {response:?}",
        response.status
    );
    let Some(media_type) = response.header("content-type") else { return };
    let content = &documented["content"][media_type];
    assert!(content.is_object(), "{method} {template} must describe the media type {media_type}");
    if media_type == error_response::MEDIA_TYPE {
        let code = format!("`{}`", response.text("code"));
        assert!(
            documented["description"].as_str().unwrap().contains(&code),
            "{method} {template} does not name {code}"
        );
    }
    if media_type.ends_with("json") {
        expect_conforms(document, &content["schema"], &response.json(), template);
    } else {
        assert_eq!(
            [&content["schema"]["type"], &content["schema"]["format"]],
            ["string", "binary"],
            "{template}"
        );
    }
}

/// Asserts that `value` has the fields and types that `schema` specifies, and no others.
pub(super) fn expect_conforms(document: &Value, schema: &Value, value: &Value, location: &str) {
    if let Some(name) = schema["$ref"].as_str() {
        let schema =
            document.pointer(name.trim_start_matches('#')).unwrap_or_else(|| panic!("{name} is missing"));
        return expect_conforms(document, schema, value, location);
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let kinds = match &schema["type"] {
        Value::Array(kinds) => kinds.clone(),
        kind => vec![kind.clone()],
    };
    assert!(kinds.iter().any(|known| known == kind), "{location} is {value}, and described as {schema}");
    if let (Some(values), false) = (schema["enum"].as_array(), value.is_null()) {
        assert!(values.contains(value), "{location}: {value} is none of {values:?}");
    }
    if let Some(items) = value.as_array() {
        items.iter().for_each(|item| expect_conforms(document, &schema["items"], item, location));
    }
    let (Some(fields), Some(known)) = (value.as_object(), schema["properties"].as_object()) else { return };
    for name in schema["required"].as_array().into_iter().flatten() {
        assert!(fields.contains_key(name.as_str().unwrap()), "{location}.{name} is missing in {value}");
    }
    for (name, value) in fields {
        assert!(known.contains_key(name), "{location}.{name} is not described");
        expect_conforms(document, &known[name], value, &format!("{location}.{name}"));
    }
}

#[test]
fn all_routes_are_described() {
    let document = openapi::document();
    let described: BTreeSet<_> =
        operations(&document).into_iter().map(|(method, path, _)| (method, path)).collect();
    let routes =
        routes().into_iter().map(|route| (route.method.as_str().to_ascii_lowercase(), route.path.to_owned()));
    assert_eq!(routes.collect::<BTreeSet<_>>(), described);
    assert!(described.iter().all(|(method, _)| METHODS.contains(&method.as_str())));
}

/// A field that replaces another needs no example, because tools put all examples into one request.
fn has_example(field: &Value) -> bool {
    !field["example"].is_null() || field["description"].to_string().to_lowercase().contains("in place of")
}

#[test]
fn all_that_is_described_is_explained() {
    let document = openapi::document();
    // Generated clients name their functions after `operationId`, so it must be unique.
    let mut names = BTreeSet::new();
    for (method, path, operation) in operations(&document) {
        assert!(names.insert(operation["operationId"].as_str().unwrap()), "{method} {path}");
        assert!(operation["summary"].is_string(), "{method} {path}");
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            assert!(parameter["description"].is_string() && has_example(parameter), "{path}: {parameter}");
        }
    }
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        for (field, schema) in schema["properties"].as_object().into_iter().flatten() {
            // A `$ref` takes its examples from the schema that it refers to.
            let is_explained = has_example(schema) || schema.to_string().contains("$ref");
            assert!(schema["description"].is_string() && is_explained, "{name}.{field}: {schema}");
        }
    }
    let stages = document["components"]["schemas"]["Mail"]["properties"]["stage"]["enum"].as_array().unwrap();
    assert_eq!((stages.len(), document["webhooks"].as_object().unwrap().len()), (7, 9));
}

#[test]
fn each_problem_code_belongs_to_a_route() {
    let all = openapi::document()["paths"].to_string();
    for code in Code::ALL {
        // A 405 belongs to no operation, so the document cannot list it.
        assert!(
            code == Code::MethodNotAllowed || all.contains(&format!("`{}`", code.name())),
            "{}",
            code.name()
        );
    }
}

#[tokio::test]
async fn description_and_codes_need_no_key() {
    let api = ApiGateway::new().await;
    let open = [("authorization", "")];
    let description = api.request(Method::GET, "/v1/openapi.json", &open, "").await;
    assert_eq!((description.status, description.text("openapi").as_str()), (200, "3.1.0"));
    for code in Code::ALL {
        let path = format!("/v1/problems/{}", code.name());
        let response = api.request(Method::GET, &path, &open, "").await;
        assert_eq!((response.status, response.text("code").as_str()), (200, code.name()));
    }
    assert_eq!(api.request(Method::GET, "/v1/problems/none", &open, "").await.problem().0, 404);
}

#[tokio::test]
async fn unknown_paths_and_methods_are_problems() {
    let api = ApiGateway::new().await;
    assert_eq!(api.get("/v2/mails").await.problem(), (404, "not_found".to_owned()));
    assert_eq!(
        api.request(Method::PUT, "/v1/mails", &[], "").await.problem(),
        (405, "method_not_allowed".to_owned())
    );
}

#[test]
fn released_lists_are_open_or_unchanged() {
    let schemas = &openapi::document()["components"]["schemas"];
    for (schema, field) in
        [("Event", "type"), ("TimelineEntry", "type"), ("Problem", "code"), ("Kind", "code")]
    {
        let field = &schemas[schema]["properties"][field];
        assert!(field["type"] == "string" && field["enum"].is_null(), "{field}");
        assert!(
            field["anyOf"].is_null() && field["oneOf"][1]["not"]["enum"] == field["oneOf"][0]["enum"],
            "{field}"
        );
    }
    assert_eq!(
        crate::model::Event::kinds().join(" ").replace("mail.", ""),
        "sent accepted refused expired withdrawn undeliverable report",
        "released clients enforce this list: keep a new type from webhooks and listings that don't name it"
    );
}

#[test]
fn the_manual_has_the_current_description() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/developing/openapi.json");
    let current = format!("{:#}\n", openapi::document());
    if std::env::var_os("FAIRPOST_UPDATE").is_some() {
        std::fs::write(path, &current).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == current, "run this test with FAIRPOST_UPDATE=1");
}

/// The request that a tool builds from the examples of a schema's fields.
fn build_example(document: &Value, schema: &Value) -> Value {
    let schema = document.pointer(&schema["$ref"].as_str().unwrap()[1..]).unwrap();
    let fields = schema["properties"].as_object().unwrap().iter().map(|(name, field)| {
        let inner = &field["oneOf"][0];
        (
            name.clone(),
            if inner["$ref"].is_string() { build_example(document, inner) } else { field["example"].clone() },
        )
    });
    fields.filter(|(_, value)| !value.is_null()).collect()
}

#[tokio::test]
async fn every_example_of_a_request_succeeds() {
    let api = ApiGateway::open(super::repetition::PICKUP).await;
    let document = openapi::document();
    let mail = api.add_mail("anna@example.org", crate::model::Stage::Sent, 0).await;
    let mut count = 0;
    for (_, path, operation) in operations(&document) {
        let Some(media) = operation["requestBody"]["content"].get("application/json") else { continue };
        let in_query = operation["parameters"].as_array().unwrap().iter().filter(|one| one["in"] == "query");
        let query = in_query.filter_map(|one| Some(format!("{}={}", one["name"], one.get("example")?)));
        let path =
            format!("{}?{}", path.replace("{id}", mail.id.as_str()), query.collect::<Vec<_>>().join("&"));
        let from_fields = media["schema"].get("$ref").map(|_| build_example(&document, &media["schema"]));
        for body in from_fields.iter().chain([media.get("example").unwrap()]) {
            let response = api.post(&path.replace('"', ""), body).await;
            assert!(response.status < 300, "{path} {body}: {}", response.json());
            count += 1;
        }
    }
    assert!(count >= 7, "{count}");
}

pub(super) async fn expect_odd_bytes_refused(api: &ApiGateway) {
    for (path, status) in
        [("mails/%ff", 400), ("problems/%ff", 400), ("mails/%00", 404), ("events?mail=%00", 400)]
    {
        assert_eq!(api.get(&format!("/v1/{path}")).await.problem().0, status, "{path}");
    }
    let webhook = serde_json::json!({"url": "https://example.org/\0"});
    assert_eq!(api.post("/v1/webhooks", &webhook).await.problem().0, 422);
}

#[tokio::test]
async fn odd_bytes_in_urls_are_problems() {
    expect_odd_bytes_refused(&ApiGateway::new().await).await;
}
