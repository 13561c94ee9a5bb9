//! Receives a multipart form, and adds its files to a draft.
//!
//! A file that is announced as too large is refused before it is read. A file stays in an unnamed temporary file until
//! its last byte has arrived, so a broken upload leaves nothing behind (`tests::files`).

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use fairpost_common::text::sanitized_line;
use futures::{StreamExt as _, stream};
use multer::{Field, Multipart};
use tokio::task::spawn_blocking;

use super::mailing::personal_files::PerRecipientFiles;
use super::mailing::table_file;
use super::visit::{Failure, User};
use crate::delivery::certify_mail::{max_attachment_bytes, quota_left};
use crate::model::domain;
use crate::storage::store::portal_drafts::{Draft, DraftFile, Fields};

/// The limits on a form without its files.
pub(super) const MAX_TEXT_BYTES: usize = 2_000_000;
pub(super) const MAX_FIELDS: usize = 40;
pub(super) const MAX_FILES: usize = 100;
const MAX_NAME_CHARS: usize = 220;
/// The files of a mail that is too small to count towards the quota.
const QUOTA_EXEMPT_BYTES: u64 = 700_000;
/// Room for the headers of a form's parts.
const OVERHEAD_BYTES: u64 = 128_000;
/// The parser buffers a part's header whatever its size.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
/// The file inputs that only a mailing has.
const MAILING_FIELDS: [&str; 2] = ["personal", "table_file"];

#[derive(Default)]
pub(super) struct Upload {
    parts: Option<Multipart<'static>>,
    next_file: Option<Field<'static>>,
    announced_bytes: u64,
    text_bytes: usize,
    text_parts: usize,
    /// The field of the last file.
    pub(super) last_file_field: &'static str,
    /// How many bytes the parser has consumed since it last returned something.
    buffered_bytes: Arc<AtomicUsize>,
}

/// How many more bytes a draft can take, and what a user is told who exceeds that.
pub(super) struct UploadAllowance {
    pub(super) bytes: u64,
    pub(super) over_limit_message: String,
}

impl UploadAllowance {
    pub(super) fn by_mail_size_limit(user: &User, files: &[DraftFile]) -> Self {
        let limit = user.portal.settings.max_bytes;
        let bytes = limit.saturating_sub(files.iter().map(|file| file.size).sum());
        Self {
            bytes,
            over_limit_message: user.translate_with(
                "portal-files-too-large",
                "size",
                user.format_size(limit),
            ),
        }
    }

    /// Also considers the customer's quota, of which all drafts take their part.
    pub(super) async fn of(user: &User, files: &[DraftFile]) -> Result<Self, Failure> {
        let allowance = Self::by_mail_size_limit(user, files);
        let quota_bytes = quota_left(user.gateway(), domain(&user.address)).await?;
        let bytes =
            max_attachment_bytes(quota_bytes).saturating_sub(user.store().draft_bytes(&user.address).await?);
        let bytes = bytes.max(QUOTA_EXEMPT_BYTES.saturating_sub(files.iter().map(|file| file.size).sum()));
        Ok(if bytes < allowance.bytes {
            Self { bytes, over_limit_message: user.translate("portal-quota") }
        } else {
            allowance
        })
    }
}

impl Upload {
    pub(super) fn new(request: Request, boundary: String) -> Self {
        let length =
            request.headers().get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
        let buffered_bytes = Arc::new(AtomicUsize::new(0));
        let chunks = stream::unfold(
            (request.into_body().into_data_stream(), Arc::clone(&buffered_bytes)),
            |(mut body, buffered)| async move {
                // The parser takes all chunks that are ready, however much it has buffered, so many small files would
                // pile up. Yield until it has returned nothing meanwhile: the counter is reset whenever it returns
                // something.
                loop {
                    buffered.fetch_max(1, Ordering::Relaxed);
                    tokio::task::yield_now().await;
                    if buffered.load(Ordering::Relaxed) > 0 {
                        break;
                    }
                }
                // A failure ends the stream: an error would also cost the fields that are still buffered.
                let chunk = body.next().await?.ok()?;
                let is_bounded = buffered.fetch_add(chunk.len(), Ordering::Relaxed) <= MAX_BUFFERED_BYTES;
                is_bounded.then_some((io::Result::Ok(chunk), (body, buffered)))
            },
        );
        let parts = Some(Multipart::new(chunks.fuse(), boundary));
        Self { parts, announced_bytes: length.unwrap_or(0), buffered_bytes, ..Self::default() }
    }

    pub(super) const fn has_more_files(&self) -> bool {
        self.next_file.is_some()
    }

    /// Reads text fields up to the next file.
    pub(super) async fn read_fields(&mut self, fields: &mut Fields) -> Result<(), Failure> {
        let Some(parts) = &mut self.parts else { return Ok(()) };
        self.buffered_bytes.store(0, Ordering::Relaxed);
        while let Some(mut part) = parts.next_field().await.map_err(|_| Failure::BadForm)? {
            self.buffered_bytes.store(0, Ordering::Relaxed);
            if part.file_name().is_some_and(|name| !name.is_empty()) {
                self.next_file = Some(part);
                break;
            }
            let (name, mut value) =
                (sanitized_line(part.name().unwrap_or_default(), MAX_NAME_CHARS), Vec::new());
            self.text_parts += 1;
            while self.text_bytes <= MAX_TEXT_BYTES
                && let Some(chunk) = part.chunk().await.map_err(|_| Failure::BadForm)?
            {
                self.buffered_bytes.store(0, Ordering::Relaxed);
                self.text_bytes += chunk.len();
                value.extend(chunk);
            }
            if self.text_bytes > MAX_TEXT_BYTES || self.text_parts > MAX_FIELDS {
                return Err(Failure::TooLarge);
            }
            // A file input without a file is sent too.
            if part.file_name().is_none() {
                fields.0.insert(name, String::from_utf8_lossy(&value).replace('\0', ""));
            }
        }
        Ok(())
    }

    /// Adds the files to the draft, and reads the fields among them. Returns the message for a file that is refused.
    pub(super) async fn attach(&mut self, user: &User, draft: &mut Draft) -> Result<Option<String>, Failure> {
        let mut per_recipient_files = PerRecipientFiles::default();
        if draft.fields.is_mailing() && self.has_more_files() {
            per_recipient_files = PerRecipientFiles::of(user, draft).await?;
        }
        let refusal = Box::pin(self.receive_files(user, draft, &mut per_recipient_files)).await;
        // Also after a failure, so that an interrupted upload keeps what has arrived.
        let late_refusal = Box::pin(per_recipient_files.store(user, draft)).await?;
        Ok(refusal?.or(late_refusal))
    }

    async fn receive_files(
        &mut self,
        user: &User,
        draft: &mut Draft,
        per_recipient_files: &mut PerRecipientFiles,
    ) -> Result<Option<String>, Failure> {
        let mut announced_file_bytes =
            self.announced_bytes.saturating_sub(self.text_bytes as u64 + OVERHEAD_BYTES);
        while let Some(mut part) = self.next_file.take() {
            self.last_file_field =
                MAILING_FIELDS.into_iter().find(|name| part.name() == Some(name)).unwrap_or("files");
            if MAILING_FIELDS.contains(&self.last_file_field) {
                draft.fields.is_mailing().then_some(()).ok_or(Failure::BadForm)?;
                // The form's length says nothing about the attachments that follow.
                announced_file_bytes = 0;
                let buffered = &self.buffered_bytes;
                let on_chunk = || buffered.store(0, Ordering::Relaxed);
                let refusal = match self.last_file_field {
                    "personal" => Box::pin(per_recipient_files.receive(user, draft, part, on_chunk)).await?,
                    _ => Box::pin(table_file::receive(user, &mut draft.fields, part, on_chunk)).await?,
                };
                if refusal.is_some() {
                    return Ok(refusal);
                }
                self.read_fields(&mut draft.fields).await?;
                continue;
            }
            // They count towards this file's allowance.
            if let Some(refusal) = Box::pin(per_recipient_files.store(user, draft)).await? {
                return Ok(Some(refusal));
            }
            let files = user.store().draft_files(&draft.id).await?;
            let allowance = UploadAllowance::of(user, &files).await?;
            if files.len() >= MAX_FILES {
                return Ok(Some(user.translate_with("portal-files-too-many", "limit", MAX_FILES)));
            }
            if std::mem::take(&mut announced_file_bytes) > allowance.bytes {
                return Ok(Some(allowance.over_limit_message));
            }
            let path = part.file_name().unwrap_or_default().replace("%22", "\"");
            let (name, mut content, mut size) = (
                file_name(path.rsplit(['/', '\\']).next().unwrap_or_default()),
                user.store().file_writer(self.announced_bytes)?,
                0,
            );
            while let Some(chunk) = part.chunk().await.map_err(|_| Failure::BadForm)? {
                self.buffered_bytes.store(0, Ordering::Relaxed);
                size += chunk.len() as u64;
                if size > allowance.bytes {
                    return Ok(Some(allowance.over_limit_message));
                }
                content = spawn_blocking(move || content.write_all(&chunk).map(|()| content)).await??;
            }
            drop(part);
            if size == 0 {
                return Ok(Some(user.translate_with("portal-file-empty", "name", name)));
            }
            // Other uploads may have ended meanwhile.
            let files = user.store().draft_files(&draft.id).await?;
            let allowance = UploadAllowance::of(user, &files).await?;
            if size > allowance.bytes {
                return Ok(Some(allowance.over_limit_message));
            }
            if files.iter().any(|file| file.name.to_lowercase() == name.to_lowercase()) {
                return Ok(Some(user.translate_with("portal-file-twice", "name", name)));
            }
            if !Box::pin(user.store().add_draft_file(draft, &name, size, content)).await? {
                return Ok(Some(user.translate("portal-already-sent")));
            }
            self.read_fields(&mut draft.fields).await?;
        }
        Ok(None)
    }
}

/// Without slashes or invisible characters. A long name keeps its end, which has the extension.
pub(super) fn file_name(name: &str) -> String {
    let name = sanitized_line(&name.replace(['/', '\\'], "_"), usize::MAX);
    let name: String = name.chars().skip(name.chars().count().saturating_sub(MAX_NAME_CHARS)).collect();
    if name.is_empty() { "attachment".to_owned() } else { name }
}
