//! The OpenAPI description, generated from the handlers and the route table.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use utoipa::OpenApi;

use super::error_response::{self, Code, Problem};
use super::{Route, batch, events, evidence, mails, received, routes, submit, support, usage, webhooks};
use crate::model::{Event, ReceivedEvent, ReceivedTopic, Stage};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Fairpost",
        description = "Certified mail for applications: the recipient can read a mail if and only if you can \
                       prove that it was delivered.\n\n\
                       Each request needs the header `Authorization: Bearer fp_…` with a key that your provider \
                       gives you. Retry after a lost response, a 5xx or a response with `Retry-After`, for at most 15 \
                       minutes in all. Give each call that lists the header `Idempotency-Key` one of up to 255 \
                       characters, and keep it for the retries; other calls ignore it. Errors are \
                       `application/problem+json` (RFC 9457): branch on `code`, and read `detail`. Each response \
                       has a `Request-Id` header, which your provider can look up in its log."
    ),
    paths(
        submit::hand_in,
        mails::list,
        mails::show,
        mails::withdraw,
        mails::remind,
        batch::send,
        usage::show,
        evidence::certificate,
        evidence::certificate_without_content,
        evidence::proof,
        evidence::sealed,
        evidence::posting,
        evidence::posting_certificate,
        evidence::opening,
        received::list,
        received::show,
        received::accept,
        received::decline,
        received::letter,
        received::certificate,
        events::list,
        events::resend,
        webhooks::test,
        webhooks::roll_secret,
        webhooks::add,
        webhooks::list,
        webhooks::show,
        webhooks::enable,
        webhooks::remove,
        support::find,
        support::resend,
        error_response::explain,
        openapi,
    ),
    components(schemas(Problem, Event, ReceivedEvent)),
    tags(
        (name = "Mails", description = "Submit, list and withdraw mails."),
        (name = "Evidence", description = "Proofs and delivery certificates."),
        (name = "Receiving", description = "Answer and file the mails to your addresses. These calls need a key that \
            your provider has issued for receiving. Such a key also manages its own webhooks, and \
            gets 401 from all other calls."),
        (name = "Webhooks", description = "Get notified when a mail's stage changes."),
        (name = "Support", description = "For the provider's support desk, with its own token in place of a key."),
        (name = "Description", description = "The description of this API."),
    )
)]
struct Description;

static DOCUMENT: LazyLock<String> = LazyLock::new(|| document().to_string());

/// Fetch this description
#[utoipa::path(get, path = "/v1/openapi.json", operation_id = "get_description", tag = "Description", security(()),
    responses((status = 200, description = "This API in OpenAPI 3.1.", body = Object)))]
pub(super) async fn openapi() -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], DOCUMENT.as_str())
}

/// The complete OpenAPI document.
pub(super) fn document() -> Value {
    let mut document = serde_json::to_value(Description::openapi()).unwrap_or_default();
    insert_at(
        &mut document,
        "/components",
        "securitySchemes",
        json!({"key": {"type": "http", "scheme": "bearer", "description": "A key from your provider: `fp_…`."}}),
    );
    insert_at(&mut document, "", "security", json!([{"key": []}]));
    for route in routes() {
        let path = route.path.replace('~', "~0").replace('/', "~1");
        let responses = format!("/paths/{path}/{}/responses", route.method.as_str().to_ascii_lowercase());
        for (status, description) in problems_by_status(&route) {
            let schema = json!({"$ref": "#/components/schemas/Problem"});
            let content = json!({error_response::MEDIA_TYPE: {"schema": schema}});
            insert_at(
                &mut document,
                &responses,
                &status,
                json!({"description": description, "content": content}),
            );
        }
    }
    allow_null_factor(&mut document);
    describe_batch(&mut document);
    describe_large_files(&mut document);
    add_examples(&mut document);
    describe_headers(&mut document);
    let stages = Stage::ALL.map(Stage::name);
    insert_at(&mut document, "/components/schemas/Mail/properties/stage", "enum", json!(stages));
    let webhook_kinds = [Event::kinds(), ReceivedTopic::kinds()].concat();
    insert_at(
        &mut document,
        "/components/schemas/NewWebhook/properties/events/items",
        "enum",
        json!(webhook_kinds),
    );
    // Generated clients enforce a plain `enum`, but these lists may grow. `oneOf` is used because generators turn
    // `anyOf` into an empty type.
    let (kinds, codes) = (json!(Event::kinds()), json!(Code::ALL.map(Code::name)));
    for (field, known_values) in [
        ("Event/properties/type", &kinds),
        ("Webhook/properties/events/items", &json!(webhook_kinds)),
        ("Problem/properties/code", &codes),
        ("Kind/properties/code", &codes),
    ] {
        let open_enum = json!([
            {"type": "string", "enum": known_values},
            {"type": "string", "not": {"enum": known_values}}
        ]);
        insert_at(&mut document, &format!("/components/schemas/{field}"), "oneOf", open_enum);
    }
    let events: BTreeMap<String, Value> =
        webhook_kinds.into_iter().map(|kind| (kind.clone(), webhook_operation(&kind))).collect();
    insert_at(&mut document, "", "webhooks", json!(events));
    document
}

/// Adds multipart uploads and range requests to the document.
fn describe_large_files(document: &mut Value) {
    for (path, fields) in [("mails", "NewMail"), ("batches", "NewBatch")] {
        let file = json!({"type": "array", "items": {"type": "string", "format": "binary"}});
        let parts = json!({"mail": {"$ref": format!("#/components/schemas/{fields}")}, "file": file});
        let form = json!({"schema": {"type": "object", "required": ["mail"], "properties": parts}});
        insert_at(
            document,
            &format!("/paths/~1v1~1{path}/post/requestBody/content"),
            super::upload::MULTIPART_FORM,
            form,
        );
    }
    let sent_files = [
        "certificate",
        "certificate-without-content",
        "proof",
        "sealed",
        "posting",
        "posting-certificate",
        "opening",
    ];
    let received_files = ["letter", "certificate"].map(|file| ("received", file));
    for (list, file) in sent_files.map(|file| ("mails", file)).into_iter().chain(received_files) {
        let responses = format!("/paths/~1v1~1{list}~1{{id}}~1{file}/get/responses");
        let content =
            document.pointer_mut(&format!("{responses}/200/content")).and_then(Value::as_object_mut);
        let content = content.map(|content| {
            content
                .values_mut()
                .for_each(|media| *media = json!({"schema": {"type": "string", "format": "binary"}}));
            content.clone()
        });
        insert_at(
            document,
            &responses,
            "206",
            json!({"description": "The requested `Range`.", "content": content}),
        );
        insert_at(document, &responses, "416", json!({"description": "The `Range` begins past the end."}));
    }
}

/// A whole example for each request body.
fn add_examples(document: &mut Value) {
    let mail = |to: Value| {
        json!({
            "from": "Anna Muster <anna@example.org>", "to": to, "subject": "Notice of termination",
            "text": "Our contract ends in June.", "days": 7,
            "attachments": [{"name": "contract.pdf", "type": "application/pdf", "content": "JVBERi0xLjcK"}],
        })
    };
    for (path, schema, example) in [
        ("mails", "NewMail", mail(json!("ben@example.net"))),
        ("batches", "NewBatch", mail(json!(["ben@example.net", "carla@example.com"]))),
        (
            "mails~1{id}~1withdraw",
            "Withdrawal",
            json!({"notify_recipient": true, "reason": "A correction follows."}),
        ),
        (
            "webhooks",
            "NewWebhook",
            json!({"url": "https://example.org/fairpost", "events": ["mail.accepted"]}),
        ),
    ] {
        let content = format!("/paths/~1v1~1{path}/post/requestBody/content");
        insert_at(document, &format!("{content}/application~1json"), "example", example.clone());
        insert_at(document, &format!("{content}/multipart~1form-data"), "example", json!({"mail": example}));
        insert_at(document, &format!("/components/schemas/{schema}"), "example", example);
    }
}

fn describe_headers(document: &mut Value) {
    let description = "`true` if an earlier request has done this, and nothing was sent or changed now.";
    let headers = json!({"Idempotent-Replayed": {"description": description, "schema": {"type": "string"}}});
    for (path, status) in
        [("mails", 201), ("batches", 201), ("webhooks", 201), ("webhooks~1{id}~1roll-secret", 200)]
    {
        insert_at(
            document,
            &format!("/paths/~1v1~1{path}/post/responses/{status}"),
            "headers",
            headers.clone(),
        );
    }
}

/// Makes `factor` nullable by hand: for an `Option`, utoipa would move the field's description into a `oneOf` branch.
fn allow_null_factor(document: &mut Value) {
    let factor = document.pointer_mut("/components/schemas/NewMail/properties/factor");
    if let Some(Value::Object(factor)) = factor
        && let Some(reference) = factor.remove("$ref")
    {
        factor.insert("oneOf".to_owned(), json!([{"$ref": reference}, {"type": "null"}]));
    }
}

/// A batch has the fields of one mail, with a list in `to`.
fn describe_batch(document: &mut Value) {
    let mut schema = document.pointer("/components/schemas/NewMail").cloned().unwrap_or_default();
    let to = json!({
        "type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": super::MAX_BATCH_RECIPIENTS,
        "description": "The recipients: addresses, each with an optional display name.",
        "example": ["ben@example.net", "Carla <carla@example.com>"],
    });
    insert_at(&mut schema, "/properties", "to", to);
    insert_at(document, "/components/schemas", "NewBatch", schema);
    let content = "/paths/~1v1~1batches/post/requestBody/content/application~1json";
    insert_at(document, content, "schema", json!({"$ref": "#/components/schemas/NewBatch"}));
}

/// For each status of a route's problems, what its codes mean.
fn problems_by_status(route: &Route) -> BTreeMap<String, String> {
    let mut statuses = BTreeMap::<String, String>::new();
    for code in route.problems() {
        let description = statuses.entry(code.status().as_str().to_owned()).or_default();
        let separator = if description.is_empty() { "" } else { " " };
        description.push_str(&format!("{separator}`{}`: {}", code.name(), code.title()));
    }
    statuses
}

/// Describes the request that a webhook endpoint receives for an event of this type.
fn webhook_operation(kind: &str) -> Value {
    let header = |name: &str, description: &str| json!({"name": name, "in": "header", "required": true, "description": description, "schema": {"type": "string"}});
    let name = if kind.starts_with("received.") { "ReceivedEvent" } else { "Event" };
    let schema = json!({"$ref": format!("#/components/schemas/{name}")});
    let summary = match kind {
        "received.arrived" => "A mail to one of your addresses has arrived".to_owned(),
        "received.ended" => "A received mail has reached its final stage".to_owned(),
        Event::REPORT => {
            "A mail server has reported on a mail, or its recipient has met an obstacle".to_owned()
        }
        _ => format!("A mail has reached the stage `{}`", kind.trim_start_matches("mail.")),
    };
    json!({"post": {
        "summary": summary,
        "parameters": [
            header("webhook-id", "The event's id. A retry has the same id."),
            header("webhook-timestamp", "When it was sent, as Unix time in seconds. Reject events that are older than five minutes."),
            header("webhook-signature", "`v1,` and the base64 HMAC-SHA-256 of id, timestamp and body, joined by \
                dots. After a secret was rolled there are two signatures, separated by a space."),
        ],
        "requestBody": {"required": true, "content": {"application/json": {"schema": schema}}},
        "responses": {"2XX": {"description": "The event is acknowledged. Any other status causes a retry."}, "410": {"description": "The endpoint is gone: the gateway disables it."}},
    }})
}

fn insert_at(document: &mut Value, pointer: &str, name: &str, value: Value) {
    if let Some(Value::Object(object)) = document.pointer_mut(pointer) {
        object.insert(name.to_owned(), value);
    }
}
