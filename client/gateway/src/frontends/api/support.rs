//! The endpoints for the provider's support desk. Its token is no API key, and no API key works here. Each use
//! of it is recorded in the journal first.

use std::time::Instant;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use fairpost::internal::secret_file;
use fairpost_proto::ids::Digest;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error_response::{Code, Problem};
use super::{Api, Settings, SharedApi, bearer_token, parse_query};
use crate::delivery::support::{self, Refusal, SupportMail};
use crate::services::journal::Action;

const MIN_TOKEN_CHARS: usize = 32;

/// A recipient's mails.
#[derive(Serialize, ToSchema)]
pub(super) struct SupportMails {
    /// The newest hundred, the newest first.
    mails: Vec<SupportMail>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Search {
    to: String,
}

pub(crate) fn read_token_digest(settings: &Settings) -> anyhow::Result<Option<Digest>> {
    let Some(path) = &settings.support_token_file else { return Ok(None) };
    let token = secret_file::read(path)?;
    anyhow::ensure!(
        token.trim().len() >= MIN_TOKEN_CHARS,
        "the token needs at least {MIN_TOKEN_CHARS} characters"
    );
    Ok(Some(Digest::of(token.trim().as_bytes())))
}

fn authenticate(api: &Api, headers: &HeaderMap) -> Result<(), Problem> {
    if bearer_token(headers)
        .is_none_or(|token| Some(Digest::of(token.as_bytes())) != api.support_token_digest)
    {
        let detail = "Send the header `Authorization: Bearer …` with the token in api.support_token_file.";
        return Err(Problem::new(Code::Unauthorized, detail));
    }
    api.rate_limiter.count_request("support", Instant::now())
}

/// Find a recipient's mails
///
/// From all senders, each with its history.
#[utoipa::path(get, path = "/v1/support/mails", operation_id = "find_recipients_mails", tag = "Support",
    params(("to" = String, Query, description = "The recipient, in any letter case.", example = "ben@example.net")),
    responses((status = 200, description = "The mails.", body = SupportMails)))]
pub(super) async fn find(
    State(api): State<SharedApi>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Json<SupportMails>, Problem> {
    authenticate(&api, &headers)?;
    let recipient = parse_query(&uri).and_then(|Search { to }| {
        fairpost::internal::address::read(&to)
            .map_err(|error| Problem::invalid_field("to", format!("{error}.")))
    });
    let store = &api.gateway.store;
    let action = Action::new("mail find", recipient.as_ref().map_or("", fairpost::Address::as_str));
    action.record_for_support(store.database()).await?;
    Ok(Json(SupportMails { mails: support::find(store, &recipient?).await? }))
}

/// Send an invitation again
#[utoipa::path(post, path = "/v1/support/mails/{exchange}/resend", operation_id = "resend_invitation", tag = "Support",
    params(("exchange" = String, Path, description = "The mail's exchange.", example = "9f2b7c0d5e8a41f6")),
    responses((status = 202, description = "The invitation is queued.")))]
pub(super) async fn resend(
    State(api): State<SharedApi>,
    Path(exchange): Path<String>,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    authenticate(&api, &headers)?;
    let store = &api.gateway.store;
    // Skip the lookup of an ID with a NUL: PostgreSQL would fail on it before the action is recorded in the journal.
    let mail = if exchange.contains('\0') { None } else { support::show(store, &exchange).await? };
    support::action("mail resend", &exchange, mail.as_ref()).record_for_support(store.database()).await?;
    let Err(rejection) = support::resend(store, &exchange).await else {
        return Ok(StatusCode::ACCEPTED);
    };
    let code = match rejection {
        Refusal::Unknown => Code::NotFound,
        Refusal::Ended | Refusal::LinkDisabled => Code::AlreadyDecided,
        Refusal::TooOften => Code::TooManyRequests,
        Refusal::Store(error) => return Err(error.into()),
    };
    let problem = Problem::new(code, format!("Nothing was sent: {rejection}."));
    Err(if code == Code::TooManyRequests { problem.retry_after(3600) } else { problem })
}
