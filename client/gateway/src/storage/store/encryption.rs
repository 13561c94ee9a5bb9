//! Encrypts what version 0.1.0-2 stored in the clear. A row is marked after its files, so a crash repeats work and
//! skips none; both forms can be read meanwhile.

use futures::{StreamExt as _, stream};

use super::BATCH_SIZE;
use super::Store;
use super::purge::Occasion;
use crate::model::custody::MailFile;
use crate::model::{Mail, MailForPickup};
use crate::storage::encryption_at_rest;

/// How many mails are encrypted concurrently, since each waits for the disk or the bucket.
const CONCURRENCY: usize = 4;

impl Store {
    /// Encrypts all mails that need it, and returns how many rows that changed.
    ///
    /// # Errors
    ///
    /// The first failure. The other mails are encrypted all the same.
    pub(crate) async fn encrypt_old(&self) -> anyhow::Result<usize> {
        let mut results = Results::default();
        let mut cursor = String::new();
        loop {
            let query = select!(mails, "WHERE encrypted_subject IS NULL AND id > $1 ORDER BY id LIMIT $2");
            let mails = self.fetch_mails(sqlx::query(query).bind(cursor).bind(BATCH_SIZE)).await?;
            let Some(last) = mails.last() else { break };
            cursor = last.id.to_string();
            let work = stream::iter(mails).map(|mail| self.encrypt_mail(mail));
            results.add(work.buffer_unordered(CONCURRENCY).collect().await);
        }
        let mut cursor = String::new();
        loop {
            let query = select!(deliveries, "WHERE encrypted = 0 AND link > $1 ORDER BY link LIMIT $2");
            let deliveries = self.fetch_deliveries(sqlx::query(query).bind(cursor).bind(BATCH_SIZE)).await?;
            let Some(last) = deliveries.last() else { break };
            cursor = last.link.expose_secret().to_owned();
            let work = stream::iter(deliveries).map(|delivery| self.encrypt_delivery(delivery));
            results.add(work.buffer_unordered(CONCURRENCY).collect().await);
        }
        if results.encrypted_count > 0 {
            self.database.vacuum().await?;
        }
        results.first_error.map_or(Ok(results.encrypted_count), Err)
    }

    async fn encrypt_mail(&self, mail: Mail) -> anyhow::Result<()> {
        for file in MailFile::ALL {
            self.files.encrypt_in_place(&file.name(&mail.exchange)).await?;
        }
        let update = sqlx::query("UPDATE mails SET plain_subject = '', encrypted_subject = $2 WHERE id = $1");
        let update = update.bind(&mail.id).bind(self.encrypt(mail.subject.as_bytes())?);
        if self.database.execute(update).await? == 0 {
            // The mail was removed meanwhile, and encrypting may have recreated its files.
            self.purge(&mail.exchange, Occasion::RecordedChange).await?;
        }
        Ok(())
    }

    async fn encrypt_delivery(&self, delivery: MailForPickup) -> anyhow::Result<()> {
        self.files.encrypt_in_place(&MailFile::Sealed.name(&delivery.exchange)).await?;
        let plaintext_token =
            delivery.token.as_deref().filter(|token| !encryption_at_rest::is_encrypted(token));
        let update =
            sqlx::query("UPDATE deliveries SET encrypted = 1, token = COALESCE($2, token) WHERE link = $1");
        let update =
            update.bind(&delivery.link).bind(plaintext_token.map(|token| self.encrypt(token)).transpose()?);
        if self.database.execute(update).await? == 0 {
            self.purge(&delivery.exchange, Occasion::RecordedChange).await?;
        }
        Ok(())
    }
}

#[derive(Default)]
struct Results {
    encrypted_count: usize,
    first_error: Option<anyhow::Error>,
}

impl Results {
    fn add(&mut self, results: Vec<anyhow::Result<()>>) {
        for result in results {
            match result {
                Ok(()) => self.encrypted_count += 1,
                Err(error) => _ = self.first_error.get_or_insert(error),
            }
        }
    }
}
