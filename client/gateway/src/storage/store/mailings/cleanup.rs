//! Mailings in retention, erasure, restores and the audit of files.

use fairpost::{Address, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use crate::common::concurrently;
use crate::model::{AddressOrDomain, MailingId};
use crate::storage::store::portal_drafts::draft_file_name;
use crate::storage::store::purge::{all_keyed, keyed};
use crate::storage::store::{Result, Store, millis, tasks};

/// Deletes the row of the mail `$1`, and makes its mailing's cleanup due. One with a letter has a due time already.
pub(in crate::storage::store) const DELETE_ROW: [&str; 2] = [
    "UPDATE mailings SET cleanup_due = 0 WHERE letter IS NULL \
     AND id IN (SELECT mailing FROM mailing_rows WHERE mail = $1)",
    "DELETE FROM mailing_rows WHERE mail = $1",
];
/// A row that waits in a backup may have been sent since.
pub(in crate::storage::store) const STOP_AFTER_RESTORE: &str =
    "UPDATE mailing_rows SET state = 'restored' WHERE state NOT IN ('sent', 'withdrawn')";

/// Sent rows, and their holds, stay as long as their mails.
const DELETE_UNSENT_ROWS: &str = "DELETE FROM mailing_rows WHERE mailing = $1 AND state <> 'sent'";
const DELETE_MAILING: &str = "DELETE FROM mailings WHERE id = $1";

impl Store {
    /// Deletes the shared message (`letter`) and the files of a mailing whose rows have all become mails, or were
    /// withdrawn.
    pub(crate) async fn delete_letter_if_unneeded(&self, id: &MailingId) -> anyhow::Result<()> {
        let update = "UPDATE mailings SET letter = NULL WHERE id = $1 AND NOT EXISTS \
                      (SELECT 1 FROM mailing_rows WHERE mailing = $1 AND state NOT IN ('sent', 'withdrawn'))";
        if self.database.execute(sqlx::query(update).bind(id)).await? > 0 {
            self.remove_draft_files_by("draft", id.as_str()).await?;
        }
        Ok(())
    }

    pub(crate) async fn remove_mailing_file(&self, file: &str) -> anyhow::Result<()> {
        // Detach the file first, so that a concurrent audit does not report it as missing.
        self.database
            .execute(sqlx::query("UPDATE portal_files SET draft = '' WHERE id = $1").bind(file))
            .await?;
        self.remove_draft_files_by("id", file).await
    }

    /// Deletes the shared message (`letter`) of mailings that have stayed unsent for too long, and the mailings that
    /// have no mail left. Their files then have no owner, and are removed with those of old drafts.
    pub(in crate::storage::store) async fn remove_old_mailings(&self, now: Timestamp) -> Result<()> {
        let due_mailings = sqlx::query("SELECT id FROM mailings WHERE cleanup_due < $1").bind(millis(now));
        for row in self.database.fetch_all(due_mailings).await? {
            let id: MailingId = row.try_get("id")?;
            let change = self.database.transact(move |connection| {
                Box::pin(async move {
                    let expire = "UPDATE mailings SET letter = NULL, cleanup_due = $3 \
                                  WHERE id = $1 AND cleanup_due < $2";
                    let expire = sqlx::query(expire).bind(&id).bind(millis(now)).bind(i64::MAX);
                    let any_sent_row = sqlx::query(
                        "SELECT 1 FROM mailing_rows WHERE mailing = $1 AND state = 'sent' LIMIT 1",
                    );
                    if expire.execute(&mut *connection).await?.rows_affected() > 0
                        && any_sent_row.bind(&id).fetch_optional(&mut *connection).await?.is_none()
                    {
                        for statement in [DELETE_UNSENT_ROWS, DELETE_MAILING] {
                            sqlx::query(statement).bind(&id).execute(&mut *connection).await?;
                        }
                    }
                    Ok(())
                })
            });
            change.await?;
        }
        Ok(())
    }

    /// Erases the mailings from this address. One that its user wrote for a shared mailbox is stopped, and loses only
    /// its author and its shared message (`letter`).
    pub(in crate::storage::store) async fn erase_mailings(&self, address: &Address) -> anyhow::Result<()> {
        self.stop_mailings(&AddressOrDomain::Address(address.clone())).await?;
        let lowercase_address = address.as_str().to_ascii_lowercase();
        let select_mailings =
            sqlx::query("SELECT id FROM mailings WHERE lower(sender) = $1").bind(&lowercase_address);
        for row in self.database.fetch_all(select_mailings).await? {
            let id: MailingId = row.try_get("id")?;
            self.remove_draft_files_by("draft", id.as_str()).await?;
            self.execute_queries(all_keyed([DELETE_MAILING, DELETE_UNSENT_ROWS], &id)).await?;
        }
        // The records that a restore reads name the author too.
        let select_authored = "SELECT id FROM mailings WHERE lower(author) = $1";
        let authored = self.database.fetch_all(keyed(select_authored, &lowercase_address)).await?;
        let updates = [
            "UPDATE mailings SET author = '', letter = NULL WHERE lower(author) = $1",
            "UPDATE mailings SET stopped_by = '' WHERE lower(stopped_by) = $1",
        ];
        self.execute_queries(all_keyed(updates, &lowercase_address)).await?;
        for row in authored {
            let id: MailingId = row.try_get("id")?;
            self.remove_draft_files_by("id", id.as_str()).await?;
            let select_mails = "SELECT mail FROM mailing_rows WHERE mailing = $1 AND mail IS NOT NULL";
            let rows = self.database.fetch_all(keyed(select_mails, &id)).await?;
            let mut transaction = self.database.begin().await?;
            for row in rows {
                tasks::schedule_record_of_mail(&mut transaction, &row.try_get("mail")?).await?;
            }
            transaction.commit().await?;
        }
        Ok(())
    }

    /// Adds the missing and damaged files of mailings that can still be sent.
    pub(in crate::storage::store) async fn find_unreadable_mailing_files(
        &self,
        unreadable: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let database = &self.database;
        let needed_files =
            "SELECT f.id FROM portal_files f JOIN mailings m ON m.id = f.draft WHERE m.letter IS NOT NULL";
        let still_needed = &format!("{needed_files} AND f.id = $1");
        let rows = database.fetch_with_scan_timeout(sqlx::query(needed_files)).await?;
        for group in rows.chunks(concurrently::MAX_JOBS) {
            let names = concurrently::try_map(group, |row| async move {
                let id: String = row.try_get("id")?;
                let is_unreadable = self.files.read_intact(&draft_file_name(&id)).await?.is_none()
                    && database
                        .fetch_optional(sqlx::query(AssertSqlSafe(still_needed.as_str())).bind(&id))
                        .await?
                        .is_some();
                anyhow::Ok(is_unreadable.then(|| draft_file_name(&id)))
            })
            .await?;
            unreadable.extend(names.into_iter().flatten());
        }
        Ok(())
    }
}
