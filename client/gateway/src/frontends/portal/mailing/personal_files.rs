//! Receives the files that each go to one row.
//!
//! A file that the draft already has is skipped, so an interrupted upload can simply be repeated. Another file of the
//! same name replaces nothing: the review then asks which is meant.

use std::collections::BTreeMap;
use std::io::Write as _;

use fairpost_common::text::sanitized_line;
use futures::future::join_all;
use multer::Field;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::common::concurrently::MAX_JOBS;
use crate::delivery::certify_mail::{max_attachment_bytes, quota_left};
use crate::frontends::portal::visit::{Failure, User};
use crate::model::{MAX_CONCURRENT_MAIL_BYTES, domain};
use crate::storage::files::EncryptingWriter;
use crate::storage::store::portal_drafts::Draft;

/// The limit on the texts and files of all letters together.
pub(super) const MAX_MAILING_BYTES: u64 = 2_000_000_000;
const MAX_FILES: usize = 2000;
/// No file system has longer names, so none is cut.
const MAX_NAME_CHARS: usize = 255;

#[derive(Default)]
pub(in crate::frontends::portal) struct PerRecipientFiles {
    /// Maps the digest of a file's name and content to that of its content alone, which version 0.5.0 did not store.
    digests: BTreeMap<String, Option<String>>,
    bytes: u64,
    /// Those that are received, and wait to be stored together.
    unstored_files: Vec<ReceivedFile>,
}

struct ReceivedFile {
    name: String,
    size: u64,
    content: EncryptingWriter,
    digests: String,
}

impl PerRecipientFiles {
    pub(in crate::frontends::portal) async fn of(user: &User, draft: &Draft) -> Result<Self, Failure> {
        let size_by_digests = user.store().per_recipient_file_digests(&draft.id).await?;
        let split = |digests: &String| {
            let mut parts = digests.split(' ').map(str::to_owned);
            (parts.next().unwrap_or_default(), parts.next())
        };
        Ok(Self {
            bytes: size_by_digests.values().sum(),
            digests: size_by_digests.keys().map(split).collect(),
            unstored_files: Vec::new(),
        })
    }

    /// Whether there are several files, all with the same content.
    pub(super) fn are_all_equal(&self) -> bool {
        let first = self.digests.values().next().and_then(Option::as_ref);
        self.count() > 1 && first.is_some() && self.digests.values().all(|content| content.as_ref() == first)
    }

    pub(super) fn count(&self) -> usize {
        self.digests.len()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes a part of a form, which is in the draft after [`Self::store`]. Returns the message if it is refused.
    pub(in crate::frontends::portal) async fn receive(
        &mut self,
        user: &User,
        draft: &Draft,
        mut part: Field<'static>,
        on_chunk: impl Fn(),
    ) -> Result<Option<String>, Failure> {
        let path = part.file_name().unwrap_or_default().replace("%22", "\"");
        let name = sanitized_line(path.rsplit(['/', '\\']).next().unwrap_or_default(), MAX_NAME_CHARS);
        let refuse = |id: &str, bytes: u64| {
            let variables =
                [("name", &*name), ("size", &user.format_size(bytes)), ("limit", &MAX_FILES.to_string())];
            Ok(Some(user.texts.format(id, &variables)))
        };
        let max_bytes = user.portal.settings.max_bytes;
        let mut content = user.store().file_writer(max_bytes)?;
        let mut digest = Sha256::new().chain_update(&draft.id).chain_update(Sha256::digest(&name));
        let (mut content_digest, mut size) = (Sha256::new().chain_update(&draft.id), 0);
        while let Some(chunk) = part.chunk().await.map_err(|_| Failure::BadForm)? {
            on_chunk();
            size += chunk.len() as u64;
            if size > max_bytes {
                return refuse("mailing-file-too-large", max_bytes);
            }
            digest.update(&chunk);
            content_digest.update(&chunk);
            content = spawn_blocking(move || content.write_all(&chunk).map(|()| content)).await??;
        }
        let [digest, content_digest] = [digest, content_digest].map(|hash| hex::encode(hash.finalize()));
        if self.digests.contains_key(&digest) {
            return Ok(None);
        }
        if self.count() >= MAX_FILES || self.bytes + size > MAX_MAILING_BYTES {
            return refuse("mailing-files-too-many", MAX_MAILING_BYTES);
        }
        let available_bytes = max_attachment_bytes(quota_left(user.gateway(), domain(&user.address)).await?);
        let unstored_bytes: u64 = self.unstored_files.iter().map(|file| file.size).sum();
        if user.store().draft_bytes(&user.address).await? + unstored_bytes + size > available_bytes {
            return Ok(Some(user.translate("portal-quota")));
        }
        self.unstored_files.push(ReceivedFile {
            name,
            size,
            content,
            digests: format!("{digest} {content_digest}"),
        });
        self.digests.insert(digest, Some(content_digest));
        self.bytes += size;
        if self.unstored_files.len() < MAX_JOBS && size <= MAX_CONCURRENT_MAIL_BYTES {
            return Ok(None);
        }
        self.store(user, draft).await
    }

    /// Adds the received files to the draft. Returns the message if it is no longer editable.
    pub(in crate::frontends::portal) async fn store(
        &mut self,
        user: &User,
        draft: &Draft,
    ) -> Result<Option<String>, Failure> {
        let mut writes = Vec::new();
        for ReceivedFile { name, size, content, digests } in std::mem::take(&mut self.unstored_files) {
            writes.push(Box::pin(async move {
                user.store().add_file(draft, &name, size, content, Some(digests)).await
            }));
        }
        let are_added = join_all(writes).await.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
        Ok(are_added.contains(&false).then(|| user.translate("portal-already-sent")))
    }
}
