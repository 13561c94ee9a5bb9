//! The endpoints with which a customer's program receives certified mail.
//!
//! # Guarantees
//!
//! Tested in `tests::receiving`.
//!
//! - A key sees only the mails to its owner, and nothing of a letter before it is accepted.
//! - No key answers a mail that needs a second factor or a confirmation, or that its own customer has sent.

use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use axum::{Extension, Json};
use fairpost::Verdict;
use fairpost::internal::authentication::{Authentication, Method};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error_response::{Code, Problem};
use super::evidence::certificate_delayed;
use super::paging::PageRequest;
use super::{SharedApi, parse_query};
use crate::delivery::accepted_letter::DecryptMailError;
use crate::delivery::answer::cluster_and_smtp_calls::RecipientRequest;
use crate::delivery::answer::sign_receipt_or_refusal::{AcceptOrDeclineResult, Credentials, submit_answer};
use crate::delivery::answer::{self, MailState, RecipientAgent, documents};
use crate::frontends::http_transfer::download;
use crate::model::custody::{MailFile, MailRows, Reader};
use crate::model::{ApiKey, Exchange, PROGRAM_LOGIN, ReceivedMail, ReceivedObject, ReceivedStage};
use crate::storage::store::mail_files::MailFiles;

const RETRY_SECONDS: u64 = 5;

/// Received mails that have come or changed.
#[derive(Serialize, ToSchema)]
pub(super) struct ReceivedList {
    /// The mails in their current state, in the order of their last change. Empty once you have seen all.
    mails: Vec<ReceivedObject>,
    /// The new position. Store it once you have handled the mails, and pass it as `after`.
    #[schema(example = "1772443800000001")]
    next: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    after: Option<String>,
    limit: Option<u32>,
}

/// List received mails
///
/// A mail is listed when it arrives, and again when it has ended or its content was erased. A program that passes
/// `next` as `after` misses none, for as long as the evidence is kept.
#[utoipa::path(get, path = "/v1/received", operation_id = "list_received_mails", tag = "Receiving",
    params(
        ("after" = Option<String>, Query, description = "The value of `next` in the previous response. Without it, the list begins with the first mail.", example = "0"),
        ("limit" = Option<u32>, Query, description = "Page size: 1 to 100; the default is 20.", minimum = 1, maximum = 100, example = 50),
    ),
    responses((status = 200, description = "The mails.", body = ReceivedList)))]
pub(super) async fn list(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
) -> Result<Json<ReceivedList>, Problem> {
    let query: ListQuery = parse_query(&uri)?;
    let after = query.after.as_deref().unwrap_or("0").parse::<i64>().ok().filter(|after| *after >= 0);
    let after =
        after.ok_or_else(|| Problem::invalid_field("after", "Give 0, or `next` from the last response."))?;
    let limit = PageRequest::parse(query.limit, None)?.limit;
    let mails = api.gateway.store.received_after(&key.owner, after, limit).await?;
    let next = mails.last().map_or(after, |(position, _)| *position).to_string();
    Ok(Json(ReceivedList { mails: mails.iter().map(|(_, mail)| ReceivedObject::new(mail)).collect(), next }))
}

/// Get a received mail
#[utoipa::path(get, path = "/v1/received/{id}", operation_id = "get_received_mail", tag = "Receiving",
    params(("id" = String, Path, description = "The mail's id.", example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")),
    responses((status = 200, description = "The current state of the mail.", body = ReceivedObject)))]
pub(super) async fn show(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<Exchange>,
) -> Result<Json<ReceivedObject>, Problem> {
    Ok(Json(ReceivedObject::new(&find_received_mail(&api, &key, &id).await?.0)))
}

/// The mail with this id, if it is in the key's scope. The error does not reveal whether it exists.
async fn find_received_mail(
    api: &SharedApi,
    key: &ApiKey,
    id: &Exchange,
) -> Result<(ReceivedMail, MailFiles), Problem> {
    let store = &api.gateway.store;
    let (mail, files) = (store.received(id).await?, store.mail_files(id, Reader::ReceivingKey).await?);
    match mail {
        Some(mail) if key.owner.owns(&mail.recipient) && files.may_read(MailRows::ReceivedEntry) => {
            Ok((mail, files))
        }
        _ => Err(Problem::new(
            Code::NotFound,
            format!(
                "There is no mail with the id {id:?}. `GET /v1/received` lists those that this key may see."
            ),
        )),
    }
}

/// Accept a received mail
///
/// Signs the receipt in the recipient's name, which can't be undone: the sender can then prove the delivery. The
/// certificate says that a program has answered. The call can be repeated. After a 503 the answer may still count.
#[utoipa::path(post, path = "/v1/received/{id}/accept", operation_id = "accept_received_mail", tag = "Receiving",
    params(("id" = String, Path, description = "The mail's id.", example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")),
    responses((status = 200, description = "The mail is accepted.", body = ReceivedObject)))]
pub(super) async fn accept(
    state: State<SharedApi>,
    key: Extension<ApiKey>,
    Path(id): Path<Exchange>,
) -> Result<Json<ReceivedObject>, Problem> {
    Box::pin(expect_verdict(&state, &key, &id, RecipientRequest::Accept, Verdict::Released)).await
}

/// Decline a received mail
///
/// Signs the refusal in the recipient's name, which can't be undone: you never get the letter, and the sender can prove
/// that you declined. The call can be repeated. After a 503 the answer may still count.
#[utoipa::path(post, path = "/v1/received/{id}/decline", operation_id = "decline_received_mail", tag = "Receiving",
    params(("id" = String, Path, description = "The mail's id.", example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")),
    responses((status = 200, description = "The mail is refused.", body = ReceivedObject)))]
pub(super) async fn decline(
    state: State<SharedApi>,
    key: Extension<ApiKey>,
    Path(id): Path<Exchange>,
) -> Result<Json<ReceivedObject>, Problem> {
    Box::pin(expect_verdict(&state, &key, &id, RecipientRequest::Decline, Verdict::Refused)).await
}

/// Answers the mail unless it has a verdict, and fails if that is not the `expected` one.
async fn expect_verdict(
    api: &SharedApi,
    key: &ApiKey,
    id: &Exchange,
    request: RecipientRequest,
    expected: Verdict,
) -> Result<Json<ReceivedObject>, Problem> {
    let (mail, _) = find_received_mail(api, key, id).await?;
    if mail.needs_recipient() {
        return Err(needs_recipient(&mail));
    }
    let stage = ReceivedStage::Decided(match mail.stage() {
        ReceivedStage::Decided(verdict) => verdict,
        ReceivedStage::Open | ReceivedStage::Unknown => Box::pin(submit(api, &mail, request)).await?,
    });
    if stage != ReceivedStage::Decided(expected) {
        return Err(Problem::new(
            Code::AlreadyDecided,
            format!("The mail is {}, which is final.", stage.name()),
        ));
    }
    let (mail, _) = find_received_mail(api, key, id).await?;
    Ok(Json(ReceivedObject::new(&ReceivedMail { recorded_stage: stage, ..mail })))
}

/// Takes the steps of the recipient's page that follow his authentication.
async fn submit(api: &SharedApi, mail: &ReceivedMail, request: RecipientRequest) -> Result<Verdict, Problem> {
    let (gateway, store) = (&api.gateway, &api.gateway.store);
    let not_answerable = |reason: &str| Problem::new(Code::NotAnswerable, reason);
    let undecidable =
        || not_answerable("The mail can no longer be decided. Ask its sender to send it again.");
    if !gateway.config.is_customer(&mail.recipient) {
        return Err(not_answerable("This domain is no longer a customer: its key can only read its mails."));
    }
    let delivery = store.delivery_by_exchange(&mail.exchange).await?.ok_or_else(undecidable)?;
    let sent_mail = store.mail_by_exchange(&mail.exchange).await?;
    let state = MailState::of(&delivery, sent_mail.as_ref(), fairpost::now());
    let request = match state {
        MailState::Ended(verdict) => return Ok(verdict),
        MailState::Undecidable => return Err(undecidable()),
        // The pickup record lacks the token, which the letter needs.
        MailState::Accepted | MailState::PastDeadline => RecipientRequest::QueryVerdict,
        MailState::Open => {
            let recording = answer::record(gateway, &delivery, sent_mail.as_ref(), request, PROGRAM_LOGIN);
            recording.await.map(|()| request).map_err(Problem::internal)?
        }
    };
    let authentication = Authentication::new(Method::Program);
    let credentials = Credentials { authentication, confirmation: None, needs_confirmation: false };
    let result = submit_answer(RecipientAgent::new(gateway), delivery, request, credentials).await;
    if let Some((obstacle, reason)) = answer::obstacle(&result).filter(|_| state == MailState::Open) {
        store.add_obstacle(&mail.exchange, obstacle, reason).await?;
    }
    Err(match result.map_err(Problem::internal)? {
        AcceptOrDeclineResult::Verdict(verdict) => return Ok(verdict),
        AcceptOrDeclineResult::Undecided | AcceptOrDeclineResult::Unreachable => {
            let detail =
                "The cluster has not decided yet, and your answer may still count. Repeat the request.";
            Problem::new(Code::Unavailable, detail).retry_after(RETRY_SECONDS)
        }
        AcceptOrDeclineResult::FileLost => not_answerable(
            "The provider's copy of the mail is missing or damaged. Ask your provider to restore it.",
        ),
        AcceptOrDeclineResult::CertificateRejected => not_answerable(
            "The cluster rejects the sender's or the recipient's certificate. Ask your provider.",
        ),
        AcceptOrDeclineResult::RecipientKeyNotHeld => needs_recipient(mail),
        AcceptOrDeclineResult::Undecidable => undecidable(),
    })
}

fn needs_recipient(mail: &ReceivedMail) -> Problem {
    let reason = if !mail.is_guarded && mail.is_from_own_customer() {
        "Your own organisation has sent this mail"
    } else {
        "This mail needs a second factor, a confirmation or the recipient's own key"
    };
    Problem::new(Code::NeedsRecipient, format!("{reason}. Ask {} to use the invitation.", mail.recipient))
}

/// Fetch a received letter
///
/// The accepted mail, byte for byte as its sender signed it. By default it is kept for 90 days after the deadline. It
/// comes from outside, and has passed none of your mail filters.
#[utoipa::path(get, path = "/v1/received/{id}/letter", operation_id = "get_received_letter", tag = "Receiving",
    params(("id" = String, Path, description = "The mail's id.", example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")),
    responses((status = 200, description = "The letter.", content_type = "message/rfc822")))]
pub(super) async fn letter(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<Exchange>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let ((mail, files), store) = (find_received_mail(&api, &key, &id).await?, &api.gateway.store);
    let letter = match Box::pin(documents::received_letter(&api.gateway, &files)).await {
        Ok(Some(letter)) => letter,
        Ok(None) if mail.is_guarded => return Err(needs_recipient(&mail)),
        Ok(None) if mail.stage() != ReceivedStage::ACCEPTED => {
            let detail = format!("The mail is {}. Only an accepted letter can be read.", mail.stage().name());
            return Err(Problem::new(Code::NotAccepted, detail));
        }
        Ok(None) => {
            let detail = "The letter was deleted. Its certificate still proves the outcome.";
            return Err(Problem::new(Code::NotFound, detail));
        }
        Err(DecryptMailError::Fraud) => {
            let detail = "The sender has encrypted something other than what it signed. The recipient's page has \
                          the proof of that.";
            return Err(Problem::new(Code::SenderFraud, detail));
        }
        Err(error) => return Err(Problem::internal(error)),
    };
    store.mark_shown(&id).await?;
    download(&headers, &format!("{id}.eml"), "message/rfc822", letter.into()).await.map_err(Problem::internal)
}

/// Fetch a received mail's certificate
///
/// The recipient's delivery certificate, a PDF that `fairpost verify` verifies offline. It is there once `decided` is
/// set. While `has_letter` is true, it embeds the letter if that has at most 64 MiB. Once the letter is deleted, it
/// lists the SHA-256 of the letter and of each attachment. Otherwise it proves only the outcome.
#[utoipa::path(get, path = "/v1/received/{id}/certificate", operation_id = "get_received_certificate", tag = "Receiving",
    params(("id" = String, Path, description = "The mail's id.", example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")),
    responses((status = 200, description = "The certificate.", content_type = "application/pdf")))]
pub(super) async fn certificate(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<Exchange>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (mail, files) = find_received_mail(&api, &key, &id).await?;
    if mail.recorded_stage == ReceivedStage::Open {
        let detail = "The certificate is created when the mail has an outcome: wait until `decided` is set.";
        return Err(Problem::new(Code::NotReady, detail).retry_after(RETRY_SECONDS));
    }
    let agent = RecipientAgent::new(&api.gateway);
    match Box::pin(documents::received_certificate(&agent, &files, &mail, true))
        .await
        .map_err(certificate_delayed)?
    {
        Some(pdf) => {
            download(&headers, &format!("{id}.pdf"), "application/pdf", pdf).await.map_err(Problem::internal)
        }
        None if !files.may_read(MailFile::Evidence) => Err(needs_recipient(&mail)),
        None => Err(Problem::new(
            Code::NotFound,
            "The gateway has no proof of this mail's outcome. Ask its sender.",
        )),
    }
}
