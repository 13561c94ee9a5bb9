//! `POST /v1/mails`: submits a mail.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use fairpost::Address;

use serde::Deserialize;

use super::compose_mime::{ComposedMail, NewMail};
use super::error_response::{Code, Problem};
use super::idempotency::{
    ApiResponse, Attempt, KEY_HEADER, StoredRandomSeedAndTime, ids_of, run_idempotently,
};
use super::large_text::run_blocking;
use super::request_digest::RequestDigest;
use super::upload::{self, MULTIPART_FORM, Upload};
use super::{SharedApi, body, parse_query, raw_message};
use crate::common::i18n::Catalog;
use crate::delivery::certify_mail::{LetterFile, SubmissionRejection, SubmittedMail, submit};
use crate::model::{AddressOrDomain, ApiKey, Mail, MailObject, Repetition, is_same};
use crate::storage::files::SpooledBuffer;

/// The media type of a complete MIME message.
const RAW_MESSAGE: &str = "message/rfc822";

/// The query parameters of a submission.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct SubmitQuery {
    to: Option<String>,
    days: Option<u32>,
    last_day: Option<String>,
    language: Option<String>,
}

/// Submit a mail
///
/// The gateway seals it, sends it, and reports its verdict. Once this request has succeeded, the mail can't be lost.
///
/// For large files, send `multipart/form-data`: the JSON in a part named `mail`, and a part for each file.
///
/// Send JSON, or a complete mail as `message/rfc822` with its recipient in `to`. A complete mail takes its options from
/// header fields such as `Fairpost-Passphrase`.
///
/// A complete mail is not sent again if its sender, recipient, Message-ID, content and `Idempotency-Key`, or the lack
/// of one, are those of an earlier mail. The response then shows that mail, with `Idempotent-Replayed: true`, and warns
/// of options that differ. If it asks for another second factor or confirmer, it gets `mail_refused`. Two different
/// keys always make two mails, and so do two requests with JSON and no key.
#[utoipa::path(post, path = "/v1/mails", operation_id = "send_mail", tag = "Mails",
    params(
        ("to" = Option<String>, Query, description = "The recipient of a `message/rfc822` body. The mail's own To header is ignored.", example = "ben@example.net"),
        ("days" = Option<u32>, Query, description = "How many days the recipient has to accept. With JSON, give it either here or in the body.", example = 7),
        ("last_day" = Option<String>, Query, description = "The last day for accepting, in place of `days`: \
            a date such as 2027-03-29."),
        ("language" = Option<String>, Query, description = "The language of the invitation, such as `de`. With JSON, give it either here or in the body.", example = "de"),
        ("Idempotency-Key" = Option<String>, Header, description = "Repeating a request with the same key returns \
            the first response for 24 hours, and sends no second mail.", example = "b7e4c7a0-6d5f-4f0e-9f55-3a2f3c1f7d11"),
    ),
    request_body(content((NewMail = "application/json"), (String = "message/rfc822", example = "From: anna@example.org\r\nTo: ben@example.net\r\nSubject: Notice\r\n\r\nJune.\r\n"))),
    responses((status = 201, description = "The mail is sealed and stored. `Location` has its URL.", body = MailObject)))]
pub(super) async fn hand_in(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
    headers: HeaderMap,
    content: Body,
) -> Result<Response, Problem> {
    let media_type = body::media_type(&headers);
    if ![body::JSON, MULTIPART_FORM, RAW_MESSAGE].contains(&media_type.as_str()) {
        return Err(body::unsupported_media_type(
            &headers,
            &format!("{}, {MULTIPART_FORM} or {RAW_MESSAGE}", body::JSON),
        ));
    }
    let (is_json, query): (_, SubmitQuery) = (media_type != RAW_MESSAGE, parse_query(&uri)?);
    let upload = upload::receive(&api, &key, &headers, &uri, content).await?;
    let (digest, mut upload) =
        RequestDigest::of_upload(&api, key.owner.domain(), &headers, &uri, upload, is_json).await?;
    let work = async |Attempt { seed_and_time, is_retry, mut earlier_mails }| {
        if let Some(mail) = earlier_mails.pop() {
            return created_response(&mail, Some(Repetition::Exact));
        }
        let mut earlier_copies = Vec::new();
        if is_retry && !is_json {
            earlier_copies = find_raw_copies(&api, &key, &mut upload, &query, seed_and_time).await?;
        }
        let submitting = async {
            // The fields are in memory while the mail is written.
            let permits = api.compose_limiter.acquire(key.owner.domain()).await?;
            let (owner, texts) = (key.owner.clone(), api.gateway.texts.clone());
            let json_bytes = upload.json_bytes(is_json)?;
            let parse = move || parse_submission(upload, is_json, query, &owner, &texts, &seed_and_time);
            let mut submission = run_blocking(json_bytes, parse).await??;
            drop(permits);
            (submission.key, submission.max_bytes) =
                (idempotency_key(&key, &headers), Some(api.max_composed_bytes()));
            submission.requested.api_key = Some(key.id.clone());
            Box::pin(submit(&api.gateway, submission)).await.map_err(rejection_problem)
        };
        let (mail, repetition) =
            submitting.await.map_err(|problem| problem.with_sent_mails(ids_of(&earlier_copies)))?;
        created_response(&mail, repetition)
    };
    run_idempotently(&api.gateway, &key, &headers, &digest, work).await
}

fn created_response(mail: &Mail, repetition: Option<Repetition>) -> Result<ApiResponse, Problem> {
    let is_replay = repetition.is_some();
    let location = Some(format!("/v1/mails/{}", mail.id));
    Ok(ApiResponse::new(StatusCode::CREATED, location, &MailObject::for_submission(mail, repetition))?
        .with_replay_flag(is_replay))
}

/// The mails to the request's recipient with the raw message's own Message-ID. A refusal names them, but they replace
/// no submission, since another key may have sent them.
async fn find_raw_copies(
    api: &SharedApi,
    key: &ApiKey,
    upload: &mut Upload,
    query: &SubmitQuery,
    seed_and_time: StoredRandomSeedAndTime,
) -> Result<Vec<Mail>, Problem> {
    let recipient = query.to.as_deref().and_then(|to| parse_recipient(to).ok());
    let Some((recipient, message_id)) = recipient.zip(raw_message::message_id(&mut upload.content)?) else {
        return Ok(Vec::new());
    };
    let mut mails =
        api.gateway.store.mails_of_request(key.owner.domain(), seed_and_time.time, &[message_id]).await?;
    mails.retain(|mail| key.owner.owns(&mail.sender) && is_same(&mail.recipient, &recipient));
    Ok(mails)
}

pub(super) fn idempotency_key(key: &ApiKey, headers: &HeaderMap) -> Option<String> {
    Some(format!("{} {}", key.owner, headers.get(KEY_HEADER)?.to_str().ok()?))
}

fn parse_submission(
    mut upload: Upload,
    is_json: bool,
    query: SubmitQuery,
    owner: &AddressOrDomain,
    texts: &Catalog,
    seed_and_time: &StoredRandomSeedAndTime,
) -> Result<SubmittedMail<SpooledBuffer>, Problem> {
    // A URL template leaves a parameter empty if it has no value.
    let non_empty = |value: Option<String>| value.filter(|value| !value.is_empty());
    let to = non_empty(query.to).as_deref().map(parse_recipient).transpose()?;
    let query_language = parse_language(texts, non_empty(query.language))?;
    if is_json {
        let (mut fields, large_contents) = upload::parse::<NewMail>(&mut upload.content)?;
        let mut files = fields.take_files(large_contents, upload.files)?;
        fields.last_day = from_body_or_query("last_day", fields.last_day.take(), non_empty(query.last_day))?;
        fields.days = from_body_or_query("days", fields.days, query.days)?;
        fields.language =
            from_body_or_query("language", parse_language(texts, fields.language.take())?, query_language)?;
        let submission = submission_from_fields(fields, &mut files, owner, texts, seed_and_time)?;
        return if to.is_some_and(|to| !is_same(&to, &submission.recipient)) {
            Err(conflict("to"))
        } else {
            Ok(submission)
        };
    }
    let missing_recipient_detail = "Specify the recipient: `POST /v1/mails?to=ben@example.net`. The mail's To header \
        is not used for delivery.";
    let recipient = to.ok_or_else(|| Problem::invalid_field("to", missing_recipient_detail))?;
    let uploaded_bytes = upload.content.size().map_err(Problem::internal)?;
    let (sender, mail) = raw_message::read(upload.content, seed_and_time)?;
    let has_added_fields = mail.size().map_err(Problem::internal)? > uploaded_bytes;
    let mut submission = SubmittedMail {
        language: query_language,
        ..SubmittedMail::new(authorize_sender(owner, sender)?, recipient, mail)
    };
    submission.requested.has_added_fields = has_added_fields;
    submission.requested.days = query.days;
    submission.requested.last_day = non_empty(query.last_day);
    Ok(submission)
}

pub(super) fn submission_from_fields(
    mut fields: NewMail,
    files: &mut [LetterFile],
    owner: &AddressOrDomain,
    texts: &Catalog,
    seed_and_time: &StoredRandomSeedAndTime,
) -> Result<SubmittedMail<SpooledBuffer>, Problem> {
    let (requested, language) = (fields.take_options()?, parse_language(texts, fields.language.take())?);
    let ComposedMail { sender, recipient, mail } = fields.compose(files, seed_and_time)?;
    Ok(SubmittedMail {
        language,
        requested,
        ..SubmittedMail::new(authorize_sender(owner, sender)?, recipient, mail.into())
    })
}

fn parse_language(texts: &Catalog, code: Option<String>) -> Result<Option<String>, Problem> {
    let Some(code) = code else { return Ok(None) };
    let known_codes = || texts.iter().map(|texts| texts.code()).collect::<Vec<_>>().join(", ");
    let found = texts.find(&code).ok_or_else(|| {
        Problem::invalid_field("language", format!("{code:?} is not one of {}.", known_codes()))
    })?;
    Ok(Some(found.code().to_owned()))
}

fn parse_recipient(input: &str) -> Result<Address, Problem> {
    fairpost::internal::address::read(input)
        .map_err(|error| Problem::invalid_field("to", format!("{error}.")))
}

fn from_body_or_query<T: PartialEq>(
    field: &str,
    in_body: Option<T>,
    in_query: Option<T>,
) -> Result<Option<T>, Problem> {
    match (in_body, in_query) {
        (Some(in_body), Some(in_query)) if in_body != in_query => Err(conflict(field)),
        (in_body, in_query) => Ok(in_body.or(in_query)),
    }
}

fn conflict(field: &str) -> Problem {
    Problem::invalid_field(
        field,
        "The query string and the request body give different values for this field: set it in only one of them.",
    )
}

fn authorize_sender(owner: &AddressOrDomain, sender: Address) -> Result<Address, Problem> {
    let detail = format!(
        "This API key is for mails from {owner}, but this mail is from {sender}. Use that sender's key."
    );
    owner.canonical_sender(sender).ok_or_else(|| Problem {
        field: Some("from".to_owned()),
        ..Problem::new(Code::SenderNotAllowed, detail)
    })
}

/// Converts a rejection to an error response. `Later` is a temporary internal failure.
pub(super) fn rejection_problem(rejection: SubmissionRejection) -> Problem {
    if let SubmissionRejection::Option { name, problem } = &rejection {
        return Problem::invalid_field(name.field, format!("{}: {problem}.", name.field));
    }
    if let SubmissionRejection::Repeated { mail, field } = &rejection {
        let problem = Problem::new(Code::MailRefused, format!("{rejection}."));
        return Problem {
            field: Some((*field).to_owned()),
            mails: Some([mail.to_string()].into()),
            ..problem
        };
    }
    if let SubmissionRejection::TooLarge { limit, .. } = rejection {
        return upload::too_large(limit);
    }
    if let SubmissionRejection::Quota { .. } = rejection {
        return Problem::new(Code::QuotaExceeded, format!("{rejection}."));
    }
    if let SubmissionRejection::DailyLimit { is_sms, .. } = rejection {
        let daily_limit = Some(if is_sms { "sms_mails" } else { "mails" }.into());
        return Problem { daily_limit, ..Problem::new(Code::MailRefused, format!("{rejection}.")) };
    }
    if let SubmissionRejection::Later(error) = &rejection {
        tracing::error!("temporarily failed to process a submitted certified mail: {error:#}");
    }
    if rejection.is_temporary() {
        return Problem::new(Code::Unavailable, format!("{rejection}.")).retry_after(30);
    }
    // RFC 3463 §3.4: the message is too big.
    let is_too_large = rejection.status().enhanced == "5.3.4";
    Problem::new(if is_too_large { Code::TooLarge } else { Code::MailRefused }, format!("{rejection}."))
}
