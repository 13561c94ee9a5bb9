//! One mail for several recipients.

use std::io::{self, Seek as _};

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use fairpost::internal::address;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::compose_mime::NewMail;
use super::error_response::Problem;
use super::idempotency::{ApiResponse, Attempt, StoredRandomSeedAndTime, ids_of, run_idempotently};
use super::large_text::run_blocking;
use super::request_digest::RequestDigest;
use super::submit::{idempotency_key, rejection_problem, submission_from_fields};
use super::upload::{self, MULTIPART_FORM, Upload};
use super::{MAX_BATCH_RECIPIENTS, SharedApi, body};
use crate::delivery::certify_mail::{self, LetterFile, PreparedMails, SubmittedMail};
use crate::model::{ApiKey, Mail, MailObject, Repetition, is_same};
use crate::storage::files::SpooledBuffer;

/// The mails of one request.
#[derive(Serialize, ToSchema)]
pub(super) struct Batch {
    /// One for each recipient, in the order of `to`.
    mails: Vec<MailObject>,
}

/// Send one mail to several recipients
///
/// The fields are those of `POST /v1/mails`, with a list in `to`. Each recipient gets a mail of their own, which names
/// none of the others. If one would be refused, none is sent. It can still stop halfway, as when other requests use
/// up a limit: then the problem's `mails` names those that were sent.
#[utoipa::path(post, path = "/v1/batches", operation_id = "send_batch", tag = "Mails",
    params(("Idempotency-Key" = Option<String>, Header, description = "Repeating a request with the same key \
        returns the first response for 24 hours. After an error, it sends only the mails that are missing.",
        example = "b7e4c7a0-6d5f-4f0e-9f55-3a2f3c1f7d13")),
    request_body = Object,
    responses((status = 201, description = "All mails are sealed and stored.", body = Batch)))]
pub(super) async fn send(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
    headers: HeaderMap,
    content: Body,
) -> Result<Response, Problem> {
    if body::media_type(&headers) != body::JSON && body::media_type(&headers) != MULTIPART_FORM {
        return Err(body::unsupported_media_type(&headers, &format!("{} or {MULTIPART_FORM}", body::JSON)));
    }
    let upload = upload::receive(&api, &key, &headers, &uri, content).await?;
    let (digest, upload) =
        RequestDigest::of_upload(&api, key.owner.domain(), &headers, &uri, upload, true).await?;
    let work = async |Attempt { seed_and_time, earlier_mails: mut sent_mails, .. }| {
        let _permits = api.batch_limiter.acquire(key.owner.domain()).await?;
        let request = run_blocking(upload.json_bytes(true)?, move || parse_request(upload)).await??;
        let result = send_missing(&api, &key, &headers, request, seed_and_time, &mut sent_mails).await;
        result.map_err(|problem| problem.with_sent_mails(ids_of(&sent_mails)))
    };
    run_idempotently(&api.gateway, &key, &headers, &digest, work).await
}

/// Checks and then sends the mails that are not among `sent_mails`, and adds them there.
async fn send_missing(
    api: &SharedApi,
    key: &ApiKey,
    headers: &HeaderMap,
    mut request: BatchRequest,
    seed_and_time: StoredRandomSeedAndTime,
    sent_mails: &mut Vec<Mail>,
) -> Result<ApiResponse, Problem> {
    let earlier_mail = |index| {
        let message_id = seed_and_time.for_batch_index(index).message_id(key.owner.domain());
        let mail = sent_mails.iter().find(|mail| mail.message_id == message_id)?;
        Some(MailObject::for_submission(mail, Some(Repetition::Exact)))
    };
    let mut mails: Vec<_> = (0..request.to.len()).map(earlier_mail).collect();
    let missing_indexes: Vec<_> =
        mails.iter().enumerate().filter(|(_, mail)| mail.is_none()).map(|(index, _)| index).collect();
    let mut recipients = Vec::new();
    for &index in &missing_indexes {
        let submission = compose_submission(api, key, &mut request, index, seed_and_time).await?;
        if recipients.iter().any(|earlier| is_same(earlier, &submission.recipient)) {
            return Err(Problem::invalid_field(
                format!("to[{index}]"),
                format!("{} is in the list of recipients twice.", submission.recipient),
            ));
        }
        let unchecked_count = (missing_indexes.len() - recipients.len()) as u64;
        recipients.push(submission.recipient.clone());
        let submission = SubmittedMail { key: idempotency_key(key, headers), ..submission };
        Box::pin(certify_mail::check(&api.gateway, submission, unchecked_count))
            .await
            .map_err(rejection_problem)?;
        // Only now, so that a mail that is refused for everybody causes no more queries.
        if recipients.len() == 1 {
            let to = missing_indexes.iter().filter_map(|index| address::read(request.to.get(*index)?).ok());
            let to: Vec<_> = to.collect();
            Box::pin(certify_mail::prefetch_cards(&api.gateway, &to)).await;
        }
    }
    let (mut is_replay, mut unsent_indexes) = (true, missing_indexes.as_slice());
    // The first mail goes alone: if the scanner refuses the content, that stops the batch after one scan.
    let mut mail_bytes = u64::MAX;
    while !unsent_indexes.is_empty() {
        let slots = certify_mail::CopySlots::take(&api.gateway, unsent_indexes.len(), mail_bytes);
        let group;
        (group, unsent_indexes) = unsent_indexes.split_at(slots.count());
        let mut submissions = Vec::new();
        for &index in group {
            let mut submission = compose_submission(api, key, &mut request, index, seed_and_time).await?;
            submission.key = idempotency_key(key, headers);
            submission.requested.api_key = Some(key.id.clone());
            mail_bytes = submission.mail.size().map_err(Problem::internal)?;
            submissions.push(submission);
        }
        let mut prepared = Box::pin(PreparedMails::new(&api.gateway, submissions)).await;
        for &index in group {
            let (mail, repetition) = match prepared.commit_next().await {
                Ok(result) => result,
                Err(rejection) => {
                    Box::pin(prepared.discard_rest()).await;
                    return Err(rejection_problem(rejection));
                }
            };
            is_replay &= repetition.is_some();
            if let Some(slot) = mails.get_mut(index) {
                *slot = Some(MailObject::for_submission(&mail, repetition));
            }
            sent_mails.push(mail);
        }
    }
    let batch = Batch { mails: mails.into_iter().flatten().collect() };
    Ok(ApiResponse::new(StatusCode::CREATED, None, &batch)?.with_replay_flag(is_replay))
}

struct BatchRequest {
    to: Vec<String>,
    /// Without what is in `content`.
    fields: NewMail,
    content: SpooledContent,
}

/// The large parts of a batch, which wait on disk between its mails.
#[derive(Default)]
struct SpooledContent {
    text_and_html: [SpooledBuffer; 2],
    files: Vec<LetterFile>,
}

impl SpooledContent {
    /// Puts the texts back into `fields`. An empty text makes the same mail as none.
    fn restore_texts(&mut self, fields: &mut NewMail) -> io::Result<()> {
        for (field, spooled) in [&mut fields.text, &mut fields.html].into_iter().zip(&mut self.text_and_html)
        {
            spooled.rewind()?;
            *field = Some(io::read_to_string(spooled)?);
        }
        Ok(())
    }
}

fn parse_request(mut upload: Upload) -> Result<BatchRequest, Problem> {
    let (mut fields, large_contents) = upload::parse::<Value>(&mut upload.content)?;
    let to = match fields.get_mut("to").map(|to| std::mem::replace(to, "".into())) {
        Some(Value::Array(to)) if (1..=MAX_BATCH_RECIPIENTS).contains(&to.len()) => to,
        _ => {
            return Err(Problem::invalid_field(
                "to",
                format!("Give a list of 1 to {MAX_BATCH_RECIPIENTS} addresses."),
            ));
        }
    };
    if to.len() > 1 && fields.pointer("/factor/sms").is_some_and(Value::is_string) {
        let detail =
            "Every recipient's code would go to this one number. Send each mail with its own number.";
        return Err(Problem::invalid_field("factor.sms", detail));
    }
    let parse_address = |(index, to)| {
        body::from_value(to).map_err(|problem| Problem { field: Some(format!("to[{index}]")), ..problem })
    };
    let to = to.into_iter().enumerate().map(parse_address).collect::<Result<_, _>>()?;
    let mut fields: NewMail = body::from_value(fields)?;
    let files = fields.take_files(large_contents, upload.files)?;
    let spool = |text: Option<String>| {
        SpooledBuffer::of(text.unwrap_or_default().as_bytes()).map_err(Problem::internal)
    };
    let text_and_html = [spool(fields.text.take())?, spool(fields.html.take())?];
    Ok(BatchRequest { to, fields, content: SpooledContent { text_and_html, files } })
}

/// Composes the mail for the recipient at `index`.
async fn compose_submission(
    api: &SharedApi,
    key: &ApiKey,
    request: &mut BatchRequest,
    index: usize,
    seed_and_time: StoredRandomSeedAndTime,
) -> Result<SubmittedMail<SpooledBuffer>, Problem> {
    let (mut fields, mut content) = (request.fields.clone(), std::mem::take(&mut request.content));
    fields.to = request.to.get(index).cloned().unwrap_or_default();
    let seed_and_time = seed_and_time.for_batch_index(index);
    let (owner, texts) = (key.owner.clone(), api.gateway.texts.clone());
    let text_bytes = content.text_and_html.iter().map(SpooledBuffer::size).sum::<io::Result<u64>>();
    let text_bytes = text_bytes.map_err(Problem::internal)?;
    let compose = move || {
        let restored = content.restore_texts(&mut fields).map_err(Problem::internal);
        let files = &mut content.files;
        (
            restored.and_then(|()| submission_from_fields(fields, files, &owner, &texts, &seed_and_time)),
            content,
        )
    };
    let (submission, content) = run_blocking(text_bytes, compose).await?;
    request.content = content;
    let submission = submission.map_err(|problem| match problem.field.as_deref() {
        Some("to") => Problem { field: Some(format!("to[{index}]")), ..problem },
        _ => problem,
    })?;
    Ok(SubmittedMail { max_bytes: Some(api.max_composed_bytes()), ..submission })
}
