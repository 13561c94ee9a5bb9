//! The record of a mailing that has unsent rows. It counts as one of the mailing's files, and so is deleted with them.

use anyhow::ensure;
use serde::{Deserialize, Serialize};

use super::rows::{RecordedRow, Table};
use crate::model::MailingId;
use crate::model::mailing::UnsentReason;
use crate::storage::store::portal_drafts::draft_file_name;
use crate::storage::store::purge::keyed;
use crate::storage::store::{Store, mailings, millis};

pub(super) const MAILINGS: Table = Table {
    name: "mailings",
    columns: "id sender domain author created about started revision watcher told told_at cleanup_due",
};
pub(super) const MAILING_ROWS: Table =
    Table { name: "mailing_rows", columns: "mailing number recipient content state mail brake" };
const LETTERS: Table = Table { name: "mailings", columns: "letter" };
const PORTAL_FILES: Table =
    Table { name: "portal_files", columns: "id draft address domain created size name personal" };

#[derive(Serialize, Deserialize)]
struct MailingRecord {
    mailing: RecordedRow,
    letter: RecordedRow,
    rows: Vec<RecordedRow>,
    files: Vec<RecordedRow>,
}

/// A mailing's row as it is before its first summary, and without a task that would send one.
pub(super) fn unwatched(mailing: &RecordedRow) -> RecordedRow {
    mailing.clone().with("watcher", 0).with("told", 0)
}

impl Store {
    /// Records a mailing that has been started, or has lost a row. Without the record, a restore rebuilds only its sent rows.
    pub(in crate::storage::store) async fn save_mailing_record(&self, id: &MailingId) {
        if !self.files.is_frozen()
            && let Err(error) = Box::pin(self.try_save_mailing_record(id)).await
        {
            tracing::warn!(
                mailing = id.as_str(),
                "a restore would lose the mailing's unsent rows: {error:#}"
            );
            drop(self.remove_draft_files_by("id", id.as_str()).await);
        }
    }

    async fn try_save_mailing_record(&self, id: &MailingId) -> anyhow::Result<()> {
        let (database, key, name) = (&self.database, id.as_str(), draft_file_name(id.as_str()));
        let attach = "INSERT INTO portal_files (id, draft, address, domain, created, size, name) \
                      SELECT id, id, lower(author), domain, $2, 0, $3 FROM mailings WHERE id = $1 ON CONFLICT DO NOTHING";
        database
            .execute(keyed(attach, id).bind(millis(fairpost::now())).bind(self.encrypt_json(&"")?))
            .await?;
        let mailing = MAILINGS.select(database, "id = $1", key).await?.pop();
        if let Some((mailing, letter)) = mailing.zip(LETTERS.select(database, "id = $1", key).await?.pop()) {
            let rows = MAILING_ROWS.select(database, "mailing = $1", key).await?;
            let files = PORTAL_FILES.select(database, "draft = $1", key).await?;
            self.put_json(&name, &MailingRecord { mailing, letter, rows, files }).await?;
        }
        // The mailing may have ended meanwhile, and its files been deleted.
        if LETTERS.select(database, "id = $1", key).await?.is_empty() {
            self.files.remove(&name).await?;
            self.remove_draft_files_by("id", key).await?;
        }
        Ok(())
    }

    /// Adds a mailing whose rows all wait for its author. The records of its mails then claim theirs.
    pub(super) async fn apply_mailing_record(&self, id: &MailingId) -> anyhow::Result<()> {
        let name = draft_file_name(id.as_str());
        let Some(record) = self.read_json::<MailingRecord>(&name).await? else {
            ensure!(
                !self.files.exists(&name).await?,
                "{name} is damaged, so the mailing lacks its unsent rows"
            );
            return Ok(());
        };
        let mut transaction = self.database.begin().await?;
        if MAILINGS.insert(&mut transaction, &unwatched(&record.mailing)).await? {
            let update = keyed("UPDATE mailings SET letter = $2 WHERE id = $1", id);
            update.bind(record.letter.bytes("letter")).execute(&mut *transaction).await?;
            for row in record.rows {
                let row = row.with("state", UnsentReason::RestoredFromBackup.name()).without("mail");
                MAILING_ROWS.insert(&mut transaction, &row).await?;
            }
            for file in &record.files {
                PORTAL_FILES
                    .upsert(&mut transaction, file, "(id) DO UPDATE SET draft = excluded.draft")
                    .await?;
            }
            mailings::ensure_summary_task(&mut transaction, id, fairpost::now()).await?;
        }
        Ok(transaction.commit().await?)
    }

    /// Deletes the files that a mailing no longer needs once this row has become a mail.
    pub(super) async fn remove_files_of_row(&self, mailing: &MailingId, number: u32) -> anyhow::Result<()> {
        for (row, _) in self.mailing_rows(mailing, &[number]).await? {
            for file in &row.content.files {
                self.remove_mailing_file(&file.id).await?;
            }
        }
        self.delete_letter_if_unneeded(mailing).await
    }
}
