//! Decrypts and parses accepted mails. A large one is kept in a temporary file while it is being read, so that its
//! pages and downloads share one decryption. The caller checks the session on every request.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use fairpost_mime::mail_viewer::{MailStructure, TempFileRange};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use hashlink::LinkedHashMap;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::Pickup;
use super::request_context::MailPageContext;
use crate::common::i18n::LocalizedTexts;
use crate::delivery::accepted_letter::{self, DecryptMailError};
use crate::model::{Exchange, MailForPickup};
use crate::storage::store::mail_files::MailFiles;

/// A smaller mail is decrypted for each request.
const MIN_CACHED_BYTES: u64 = 2 << 20;
/// Beyond either limit, the mail that was used least recently is dropped.
const MAX_MAILS: usize = 16;
const MAX_BYTES: u64 = 4_500_000_000;
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Bounds the temporary files and threads of large mails that are being decrypted.
const MAX_CONCURRENT_DECRYPTIONS: usize = 2;
const MIN_BYTES_NEEDING_PERMIT: u64 = 32 << 20;

pub(super) struct OpenedMail {
    pub(super) content: TempFileRange,
    /// `None` if the mail can't be shown.
    pub(super) structure: Option<MailStructure>,
}

type OpenResult = Result<Arc<OpenedMail>, Arc<DecryptMailError>>;

struct Entry {
    mail: Shared<BoxFuture<'static, OpenResult>>,
    /// `None` while it is being decrypted.
    bytes: Option<u64>,
    last_used_at: Instant,
}

pub(super) struct OpenedMails {
    /// By exchange, the least recently used first.
    entries: Mutex<LinkedHashMap<Exchange, Entry>>,
    decryption_permits: Semaphore,
}

impl OpenedMails {
    pub(super) fn new() -> Self {
        Self { entries: Mutex::default(), decryption_permits: Semaphore::new(MAX_CONCURRENT_DECRYPTIONS) }
    }

    fn entries(&self) -> MutexGuard<'_, LinkedHashMap<Exchange, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes a mail's plaintext from the cache; running downloads continue. An entry without `bytes` is still being
    /// decrypted, and stays.
    pub(super) fn close(&self, exchange: &Exchange) {
        self.entries().retain(|key, entry| key != exchange || entry.bytes.is_none());
    }

    fn cache_or_discard(&self, exchange: &Exchange, result: &OpenResult) {
        let mut entries = self.entries();
        let Some(entry) = entries.remove(exchange) else { return };
        let Some(bytes) =
            result.as_ref().ok().map(|mail| mail.content.len()).filter(|bytes| *bytes >= MIN_CACHED_BYTES)
        else {
            return;
        };
        let sizes = || entries.values().filter_map(|entry| entry.bytes);
        let (mut count, mut total) = (sizes().count() + 1, sizes().sum::<u64>() + bytes);
        entries.retain_with_order(|_, entry| {
            let Some(bytes) = entry.bytes.filter(|_| count > MAX_MAILS || total > MAX_BYTES) else {
                return true;
            };
            (count, total) = (count - 1, total - bytes);
            false
        });
        entries.insert(exchange.to_owned(), Entry { bytes: Some(bytes), ..entry });
    }
}

pub(super) async fn close_idle(pickup: Weak<Pickup>) {
    loop {
        tokio::time::sleep(IDLE_TIMEOUT / 60).await;
        let Some(pickup) = pickup.upgrade() else { return };
        pickup
            .opened_mails
            .entries()
            .retain(|_, entry| entry.bytes.is_none() || entry.last_used_at.elapsed() < IDLE_TIMEOUT);
    }
}

/// Returns the decrypted mail. Decryption continues if the request is cancelled.
pub(super) async fn open(
    context: &MailPageContext,
    files: MailFiles,
) -> Result<Arc<OpenedMail>, DecryptMailError> {
    start_or_join_decryption(context, files).await.map_err(|error| match &*error {
        DecryptMailError::Fraud => DecryptMailError::Fraud,
        DecryptMailError::FileLost => DecryptMailError::FileLost,
        DecryptMailError::Other(error) => anyhow::anyhow!("{error:#}").into(),
    })
}

fn start_or_join_decryption(
    context: &MailPageContext,
    files: MailFiles,
) -> Shared<BoxFuture<'static, OpenResult>> {
    let (mut entries, exchange) = (context.pickup.opened_mails.entries(), &context.delivery.exchange);
    if let Some(entry) = entries.to_back(exchange) {
        entry.last_used_at = Instant::now();
        return entry.mail.clone();
    }
    let (pickup, delivery, texts) =
        (context.pickup.clone(), context.delivery.clone(), context.presentation.texts.clone());
    let task = tokio::spawn(async move {
        let result = Box::pin(decrypt(&pickup, &files, &delivery, texts)).await.map_err(Arc::new);
        pickup.opened_mails.cache_or_discard(&delivery.exchange, &result);
        result
    });
    let mail =
        task.map(|result| result.unwrap_or_else(|error| Err(Arc::new(other_error(error))))).boxed().shared();
    entries.insert(exchange.clone(), Entry { mail: mail.clone(), bytes: None, last_used_at: Instant::now() });
    mail
}

async fn decrypt(
    pickup: &Pickup,
    files: &MailFiles,
    delivery: &MailForPickup,
    texts: LocalizedTexts,
) -> Result<Arc<OpenedMail>, DecryptMailError> {
    let sealed = accepted_letter::sealed_file(files).await?;
    let size = sealed.size().map_err(other_error)?;
    let _permit = if size >= MIN_BYTES_NEEDING_PERMIT {
        pickup.opened_mails.decryption_permits.acquire().await.ok()
    } else {
        None
    };
    let content = accepted_letter::open(&pickup.gateway, delivery, sealed).await?;
    let parse = move || {
        let content = TempFileRange::new(content)?;
        let structure = MailStructure::read(&content, &texts)?;
        for file in
            structure.iter().flat_map(|structure| &structure.files).filter(|_| size >= MIN_CACHED_BYTES)
        {
            file.index()?;
        }
        std::io::Result::Ok(Arc::new(OpenedMail { content, structure }))
    };
    spawn_blocking(parse).await.map_err(other_error)?.map_err(other_error)
}

fn other_error(error: impl Into<anyhow::Error>) -> DecryptMailError {
    DecryptMailError::Other(error.into())
}
