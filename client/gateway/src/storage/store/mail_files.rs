//! The only way to a mail's files from outside the storage layer. Each call asks the mail's [`Custody`].

use super::Store;
use crate::model::Exchange;
use crate::model::custody::{Custody, Item, MailFile, Reader};
use crate::storage::files::{EncryptingWriter, SpooledBuffer};

/// The files of one mail, as one reader may get them. A file that he may not get looks like a missing one.
#[derive(Clone)]
pub(crate) struct MailFiles {
    store: Store,
    exchange: Exchange,
    custody: Custody,
    reader: Reader,
}

impl MailFiles {
    pub(super) fn new(store: &Store, exchange: &Exchange, custody: Custody, reader: Reader) -> Self {
        Self { store: store.clone(), exchange: exchange.to_owned(), custody, reader }
    }

    pub(crate) fn exchange(&self) -> &Exchange {
        &self.exchange
    }

    pub(crate) const fn custody(&self) -> &Custody {
        &self.custody
    }

    pub(crate) const fn reader(&self) -> Reader {
        self.reader
    }

    /// The same mail for another reader, without another query.
    pub(crate) fn for_reader(&self, reader: Reader) -> Self {
        Self { reader, ..self.clone() }
    }

    pub(crate) fn may_read(&self, item: impl Into<Item>) -> bool {
        self.custody.may_read(self.reader, item)
    }

    fn readable_name(&self, file: MailFile) -> Option<String> {
        self.may_read(file).then(|| file.name(&self.exchange))
    }

    /// See [`EncryptedFiles::read`](crate::storage::files::EncryptedFiles::read).
    pub(crate) async fn read(&self, file: MailFile) -> anyhow::Result<Option<SpooledBuffer>> {
        let Some(name) = self.readable_name(file) else { return Ok(None) };
        self.store.files.read(&name).await
    }

    /// Like `read`, but a file that is cut off or can't be decrypted counts as missing.
    pub(crate) async fn read_usable(&self, file: MailFile) -> anyhow::Result<Option<SpooledBuffer>> {
        let Some(name) = self.readable_name(file) else { return Ok(None) };
        self.store.files.read_usable(&name).await
    }

    /// Like `read_usable`, and also finds damage in the middle of a file.
    pub(crate) async fn read_intact(&self, file: MailFile) -> anyhow::Result<Option<SpooledBuffer>> {
        let Some(name) = self.readable_name(file) else { return Ok(None) };
        self.store.files.read_intact(&name).await
    }

    /// Whether there is such a file, intact or not.
    pub(crate) async fn exists(&self, file: MailFile) -> anyhow::Result<bool> {
        let Some(name) = self.readable_name(file) else { return Ok(false) };
        self.store.files.exists(&name).await
    }

    /// Stores a proof or a certificate, unless no party keeps such a file any more.
    pub(crate) async fn put(&self, file: MailFile, content: impl Into<SpooledBuffer>) -> anyhow::Result<()> {
        match self.custody.is_stored(file) {
            true => self.store.files.put(&file.name(&self.exchange), content).await,
            false => Ok(()),
        }
    }
}

/// The files of a submission that has no row yet. Only their writer has this, so nobody else can discard them.
#[must_use = "the files stay behind unless their mail is stored, or they are discarded"]
pub(crate) struct SubmittedFiles {
    exchange: Exchange,
}

impl Store {
    pub(crate) async fn mail_files(&self, exchange: &Exchange, reader: Reader) -> sqlx::Result<MailFiles> {
        let mut custody = self.database.custody(exchange).await?;
        if reader == Reader::RecipientExport
            && let Some(page) = &mut custody.page
            && let Some(mail) = self.mail_by_exchange(exchange).await?.filter(|mail| !mail.is_archived)
        {
            page.is_guarded = mail.options.needs_one_time_key();
        }
        Ok(MailFiles::new(self, exchange, custody, reader))
    }

    /// Whether the sealed mail is missing or damaged. That discloses nothing, so it costs no query.
    pub(crate) async fn lacks_sealed_file(&self, exchange: &Exchange) -> anyhow::Result<bool> {
        Ok(self.files.read_usable(&MailFile::Sealed.name(exchange)).await?.is_none())
    }

    /// Whether the files are in a bucket, so that reading the start of one can cost as much as reading all of it.
    pub fn has_bucket(&self) -> bool {
        self.files.are_far()
    }

    /// Begins a file of about this size, which is encrypted while it is written.
    pub(crate) fn file_writer(&self, size: u64) -> anyhow::Result<EncryptingWriter> {
        self.files.writer(size)
    }

    /// Stores the files of a mail that has just been sealed. If that fails, nothing remains of the submission.
    pub(crate) async fn put_submission(
        &self,
        exchange: &Exchange,
        sealed: EncryptingWriter,
        opening: Option<EncryptingWriter>,
    ) -> anyhow::Result<SubmittedFiles> {
        let put = async |file: MailFile, writer| match writer {
            Some(writer) => self.files.finish_and_put(&file.name(exchange), writer).await,
            None => Ok(()),
        };
        let (sealed, opening) =
            tokio::join!(put(MailFile::Sealed, Some(sealed)), put(MailFile::Opening, opening));
        let files = SubmittedFiles { exchange: exchange.to_owned() };
        if let Err(error) = sealed.and(opening) {
            self.discard_submission(files).await;
            return Err(error);
        }
        Ok(files)
    }

    /// Removes what was stored for a submission that is known not to have become a mail. The cleanup removes what this
    /// can't.
    pub(crate) async fn discard_submission(&self, SubmittedFiles { exchange }: SubmittedFiles) {
        let discard = async {
            for file in [MailFile::Opening, MailFile::Sealed] {
                self.files.remove(&file.name(&exchange)).await?;
            }
            anyhow::Ok(self.free_quota(&exchange).await?)
        };
        if let Err(error) = discard.await {
            tracing::warn!(
                exchange = exchange.as_str(),
                "cannot remove all traces of a failed submission: {error:#}"
            );
        }
    }

    /// Stores another provider's sealed mail, unless it has been erased. Its row follows.
    pub(crate) async fn put_inbound(&self, exchange: &Exchange, sealed: SpooledBuffer) -> anyhow::Result<()> {
        match self.database.custody(exchange).await?.is_erased {
            true => Ok(()),
            false => self.files.put(&MailFile::Sealed.name(exchange), sealed).await,
        }
    }
}
