//! One mail for several recipients.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;
use utoipa::ToSchema;

use super::error_response::Problem;
use super::idempotency::{ApiResponse, StoredRandomSeedAndTime, once};
use super::submit::{from_fields, idempotency_key, json_limit, refused};
use super::{Shared, body};
use crate::certify_mail::{self, SubmittedMail};
use crate::model::{ApiKey, MailObject, is_same};

pub(super) const MAX_RECIPIENTS: usize = 100;

/// The mails of one request.
#[derive(Serialize, ToSchema)]
pub(super) struct Batch {
    /// One for each recipient, in the order of `to`.
    mails: Vec<MailObject>,
}

/// Send one mail to several recipients
///
/// The fields are those of `POST /v1/mails`, with a list in `to`. Each recipient gets a mail of their own, which names
/// none of the others. If one would be refused, none is sent.
#[utoipa::path(post, path = "/v1/batches", operation_id = "send_batch", tag = "Mails",
    params(("Idempotency-Key" = Option<String>, Header, description = "Repeating a request with the same key \
        returns the first response for 24 hours. After a 5xx, a retry sends only the mails that are missing.", example = "b7e4c7a0-6d5f-4f0e-9f55-3a2f3c1f7d13")),
    request_body = Object,
    responses((status = 201, description = "All mails are sealed and stored.", body = Batch)))]
pub(super) async fn send(
    State(api): State<Shared>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
    headers: HeaderMap,
    content: Body,
) -> Result<Response, Problem> {
    if body::media_type(&headers) != body::JSON {
        return Err(body::unsupported(&headers, body::JSON));
    }
    let received = body::receive(&headers, &uri, content, json_limit(api.settings.max_bytes)).await?;
    let work = async |attempt| {
        let _room = api.composing.acquire().await.map_err(Problem::internal)?;
        let fields: Value =
            spawn_blocking(move || body::parse(received.spool)).await.map_err(Problem::internal)??;
        let count = fields.get("to").and_then(Value::as_array).map_or(0, Vec::len);
        if !(1..=MAX_RECIPIENTS).contains(&count) {
            return Err(Problem::field("to", format!("Give a list of 1 to {MAX_RECIPIENTS} addresses.")));
        }
        let (mut recipients, mut mails) = (Vec::new(), Vec::new());
        for index in 0..count {
            let original = original(&api, &key, &fields, index, attempt).await?;
            if recipients.iter().any(|known| is_same(known, &original.recipient)) {
                return Err(Problem::field(
                    format!("to[{index}]"),
                    format!("{} is in the list of recipients twice.", original.recipient),
                ));
            }
            recipients.push(original.recipient.clone());
            Box::pin(certify_mail::check(&api.gateway, original)).await.map_err(refused)?;
        }
        for index in 0..count {
            let original = original(&api, &key, &fields, index, attempt).await?;
            let original = SubmittedMail { key: idempotency_key(&key, &headers), ..original };
            mails.push(MailObject::new(
                &Box::pin(certify_mail::certify(&api.gateway, original)).await.map_err(refused)?,
            ));
        }
        ApiResponse::new(StatusCode::CREATED, None, &Batch { mails })
    };
    once(&api.gateway, &key.owner, &headers, &received.digest, work).await
}

/// The mail for one recipient.
async fn original(
    api: &Shared,
    key: &ApiKey,
    fields: &Value,
    index: usize,
    mut attempt: StoredRandomSeedAndTime,
) -> Result<SubmittedMail, Problem> {
    let mut fields = fields.clone();
    if let Some(to) = fields.get_mut("to") {
        *to = to.get(index).cloned().unwrap_or_default();
    }
    // Each mail has a Message-ID of its own.
    let seed = Sha256::new().chain_update(attempt.seed).chain_update((index as u64).to_be_bytes()).finalize();
    attempt.seed.iter_mut().zip(seed).for_each(|(to, from)| *to = from);
    let (owner, texts) = (key.owner.clone(), api.gateway.texts.clone());
    let read = spawn_blocking(move || from_fields(body::from_value(fields)?, &owner, &texts, &attempt));
    let original =
        read.await.map_err(Problem::internal)?.map_err(|problem| match problem.field.as_deref() {
            Some("to") => Problem { field: Some(format!("to[{index}]")), ..problem },
            _ => problem,
        })?;
    Ok(SubmittedMail { max_bytes: Some(api.composed_limit()), ..original })
}
