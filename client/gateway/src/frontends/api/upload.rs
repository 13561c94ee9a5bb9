//! Receives a mail's fields and files, as JSON or as `multipart/form-data` (RFC 7578). Files stay on disk.

use std::io::{self, BufReader, Read, Seek, SeekFrom};

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Uri};
use digest_io::IoWrapper;
use fairpost_mime::mime::{Encoding, Entity, TransferDecoder};
use fairpost_proto::armor;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use super::compose_mime::check_file_count;
use super::error_response::{Code, Problem};
use super::idempotency::with_earlier_mails;
use super::large_json::{self, DecodedAttachments, MAX_IN_MEMORY_BYTES};
use super::submit::{idempotency_key, rejection_problem};
use super::{Api, body};
use crate::delivery::certify_mail::{LetterFile, check_quota, max_attachment_bytes};
use crate::model::ApiKey;
use crate::storage::files::SpooledBuffer;

pub(super) const MULTIPART_FORM: &str = "multipart/form-data";

/// A request that submits mail.
pub(super) struct Upload {
    /// The body, or a form's part `mail`.
    pub(super) content: SpooledBuffer,
    pub(super) files: Vec<LetterFile>,
    /// A hash of the request as it was written.
    pub(super) digest: String,
}

impl Upload {
    pub(super) fn json_bytes(&self, is_json: bool) -> Result<u64, Problem> {
        if is_json { self.content.size().map_err(Problem::internal) } else { Ok(0) }
    }
}

pub(super) async fn receive(
    api: &Api,
    key: &ApiKey,
    headers: &HeaderMap,
    uri: &Uri,
    content: Body,
) -> Result<Upload, Problem> {
    match Box::pin(receive_within_limits(api, key, headers, uri, content)).await {
        Ok(upload) => Ok(upload),
        // A limit may have been lowered since an earlier attempt.
        Err(refusal) => Err(with_earlier_mails(&api.gateway, key, headers, refusal).await?),
    }
}

/// A request whose length shows that it is over a limit is refused before its body is read.
async fn receive_within_limits(
    api: &Api,
    key: &ApiKey,
    headers: &HeaderMap,
    uri: &Uri,
    content: Body,
) -> Result<Upload, Problem> {
    let (max_bytes, media_type) = (api.settings.max_bytes, body::media_type(headers));
    let length = body::announced_length(headers).unwrap_or_default();
    // Base64 needs four bytes for three, plus line breaks.
    let (limit, min_mail_bytes) = match media_type.as_str() {
        body::JSON => (max_bytes.saturating_mul(7) / 5, length / 7 * 5),
        MULTIPART_FORM => (max_bytes / 4 * 3, length),
        _ => (max_bytes, length),
    };
    if length <= limit
        && let Err(rejection) = check_quota(&api.gateway, key.owner.domain(), min_mail_bytes, 1).await
    {
        // A retry must get its first response, even if that mail has filled the quota.
        let stored_key = idempotency_key(key, headers).unwrap_or_default();
        api.gateway
            .store
            .idempotent_request(&stored_key)
            .await?
            .ok_or_else(|| rejection_problem(rejection))?;
    }
    let received =
        body::receive(headers, uri, content, limit).await.map_err(|problem| match problem.code {
            Code::TooLarge => too_large(max_bytes),
            _ => problem,
        })?;
    let Some(content_type) = headers.get(CONTENT_TYPE).filter(|_| media_type == MULTIPART_FORM).cloned()
    else {
        return Ok(Upload { content: received.spool.into(), files: Vec::new(), digest: received.digest });
    };
    let uri = uri.to_string();
    spawn_blocking(move || read_form(content_type.as_bytes(), &uri, received.spool))
        .await
        .map_err(Problem::internal)?
}

pub(super) fn too_large(limit: u64) -> Problem {
    let detail = format!(
        "Attachments may have {} bytes in total, because the limit for a mail is {limit} bytes after base64 encoding. \
         Send several mails, or ask your provider for a higher limit.",
        max_attachment_bytes(limit)
    );
    Problem::new(Code::TooLarge, detail)
}

/// Parses a mail's JSON, and returns it with the contents of its large attachments.
pub(super) fn parse<T: DeserializeOwned>(
    json: &mut SpooledBuffer,
) -> Result<(T, DecodedAttachments), Problem> {
    let mut first_bytes = Vec::new();
    json.by_ref()
        .take(2)
        .read_to_end(&mut first_bytes)
        .and_then(|_| json.rewind())
        .map_err(Problem::internal)?;
    if matches!(*first_bytes, [0xff, 0xfe] | [0xfe, 0xff]) {
        let size = json.size().map_err(Problem::internal)?;
        if size > MAX_IN_MEMORY_BYTES as u64 {
            return Err(Problem::new(
                Code::TooLarge,
                format!("JSON of more than {MAX_IN_MEMORY_BYTES} bytes must be UTF-8, not UTF-16."),
            ));
        }
        let mut utf16 = Vec::with_capacity(size as usize);
        json.read_to_end(&mut utf16).map_err(Problem::internal)?;
        let mut utf8 = armor::text(&utf16).into_bytes();
        drop(utf16);
        utf8.shrink_to_fit();
        // This only checks the limits: the stored digests of such requests cover their attachments inline.
        large_json::split(utf8.as_slice(), large_json::CHUNK_BYTES)?;
        return Ok((body::parse_bytes(&utf8)?, DecodedAttachments::new()));
    }
    let (remaining_json, contents) = large_json::split(BufReader::new(json), large_json::CHUNK_BYTES)?;
    Ok((body::parse_bytes(&remaining_json)?, contents))
}

pub(super) fn read_form(
    content_type: &[u8],
    uri: &str,
    mut form: impl Read + Seek,
) -> Result<Upload, Problem> {
    let invalid = || {
        let detail = "Send a complete form, with the JSON in one part named `mail`, and a file name on every other \
            part.";
        Problem::new(Code::InvalidRequest, detail)
    };
    let head = [b"Content-Type: ", content_type, b"\r\n\r\n"].concat();
    let root = Entity::read(BufReader::new(head.as_slice().chain(&mut form))).map_err(Problem::internal)?;
    // A part that reaches the end of the body has no delimiter after it, and may be truncated.
    let root = root
        .filter(|root| root.parts.iter().all(|part| part.body.end < root.body.end))
        .ok_or_else(invalid)?;
    check_file_count(root.parts.len().saturating_sub(1))?;
    // The boundary stays out of the digest: clients choose a new one for each attempt.
    let (mut digest, mut json, mut files) = (IoWrapper(Sha256::new().chain_update(uri)), None, Vec::new());
    for Entity { header, body, .. } in root.parts {
        let (name, media_type) = (header.file_name(Some("utf-8")), header.content_type().value);
        let mut copy = || {
            form.seek(SeekFrom::Start(body.start.saturating_sub(head.len() as u64)))?;
            let encoded = form.by_ref().take(body.end - body.start);
            let mut content = SpooledBuffer::of(TransferDecoder::new(
                encoded,
                header.encoding().unwrap_or(Encoding::Plain),
            ))?;
            digest.0.update(format!("\0{name:?} {media_type:?} {}\0", content.size()?));
            io::copy(&mut content, &mut digest)?;
            content.rewind().map(|()| content)
        };
        let content = copy().map_err(Problem::internal)?;
        match (header.disposition().token("name").as_deref() == Some("mail"), name) {
            (true, _) if json.is_none() => json = Some(content),
            (false, Some(name)) => {
                let mut file = LetterFile { name, media_type, content };
                if let Some(charset) = header.content_type().charset() {
                    file.add_charset(&charset);
                }
                files.push(file);
            }
            _ => return Err(invalid()),
        }
    }
    Ok(Upload { content: json.ok_or_else(invalid)?, files, digest: hex::encode(digest.0.finalize()) })
}
