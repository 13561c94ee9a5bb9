//! The portal's drafts and their files.
//!
//! # Guarantees
//!
//! - Every edit advances a draft's revision. None succeeds while the draft is being sent, or after that.
//! - A file has a row from before it is written until after it is removed, so a crash leaves none that cleanup misses.

use std::collections::{BTreeMap, HashMap};

use fairpost::{Address, Span, Timestamp};
use serde::{Deserialize, Serialize};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::database::Query;
use super::records::Act;
use super::{Database, Result, Store, address, millis, read_count, time};
use crate::common::concurrently;
pub(crate) use crate::model::mailing::StoredFile as DraftFile;
use crate::model::{Exchange, MailId, MailingId, SecondFactor, domain, random_id};
use crate::storage::files::{EncryptingWriter, SpooledBuffer};

const DRAFT_RETENTION: Span = Span::from_seconds(30 * 86_400);
/// No file takes longer to be stored.
const MAX_WRITE_DURATION: Span = Span::from_seconds(6 * 3600);
const NEXT_REVISION: &str = "UPDATE portal_drafts SET changed = CASE WHEN changed < $3 THEN $3 ELSE changed + 1 END \
                             WHERE id = $1 AND address = $2 AND sent = 0 AND lease < $3 AND ($4 < 0 OR changed = $4)";

/// A form's fields as they were typed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

impl Fields {
    /// The value without the white space around it; empty if there is none.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.untrimmed(name).trim()
    }

    /// The untrimmed value; empty if there is none.
    pub(crate) fn untrimmed(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Whether this is the draft of a mailing, whose recipients come from a pasted or uploaded table.
    pub(crate) fn is_mailing(&self) -> bool {
        self.non_empty("mailing").is_some()
    }

    /// The trimmed value, unless it is empty.
    pub(crate) fn non_empty(&self, name: &str) -> Option<&str> {
        Some(self.get(name)).filter(|value| !value.is_empty())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Draft {
    pub(crate) id: String,
    pub(crate) author: Address,
    /// The time of the last edit, and also the revision.
    pub(crate) changed_at: Timestamp,
    /// Until when a gateway is known to be sending it.
    pub(crate) lease_expires_at: Timestamp,
    pub(crate) is_sent: bool,
    pub(crate) fields: Fields,
    pub(crate) progress: Progress,
}

/// What came of the attempts to send a draft.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    /// The mails' Date in milliseconds, so that a retry composes the same bytes.
    pub(crate) date: u64,
    /// The ids of the mails.
    pub(crate) mails: Vec<MailId>,
    /// The revision that was tried last, and the field and message of its failure.
    pub(crate) revision: u64,
    pub(crate) problems: Vec<(String, String)>,
    /// The id of the mailing that it has become.
    pub(crate) mailing: Option<MailingId>,
    /// Set while the draft is an unsent copy. An older gateway's form would drop it from the fields.
    pub(crate) original: Option<Original>,
}

/// The mail that a draft was copied from, with the values that were chosen for its recipient.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Original {
    pub(crate) exchange: Exchange,
    pub(crate) recipient: String,
    pub(crate) recipient_name: String,
    pub(crate) reference: Option<String>,
    pub(crate) factor: Option<SecondFactor>,
    pub(crate) copy_to: Vec<String>,
    pub(crate) text_digest: String,
    /// The ids of the draft's copied files.
    pub(crate) files: Vec<String>,
}

pub(crate) fn draft_file_name(id: &str) -> String {
    format!("drafts/{id}")
}

impl Store {
    pub(crate) async fn draft(&self, id: &str) -> Result<Option<Draft>> {
        let row = self.database.fetch_optional(sqlx::query(select!(portal_drafts, "WHERE id = $1")).bind(id));
        row.await?.map(|row| self.read_draft(&row)).transpose()
    }

    /// The author's unsent drafts, the newest first.
    pub(crate) async fn drafts_of(&self, author: &Address) -> Result<Vec<Draft>> {
        let query =
            sqlx::query(select!(portal_drafts, "WHERE address = $1 AND sent = 0 ORDER BY changed DESC"));
        self.database
            .fetch_all(query.bind(author.as_str()))
            .await?
            .iter()
            .map(|row| self.read_draft(row))
            .collect()
    }

    fn read_draft(&self, row: &AnyRow) -> Result<Draft> {
        let progress: Option<Vec<u8>> = row.try_get("progress")?;
        Ok(Draft {
            id: row.try_get("id")?,
            author: address(row, "address")?,
            changed_at: time(row.try_get("changed")?),
            lease_expires_at: time(row.try_get("lease")?),
            is_sent: row.try_get::<i64, _>("sent")? == 1,
            fields: self.decrypt_json(&row.try_get::<Vec<u8>, _>("fields")?)?,
            progress: progress.map(|progress| self.decrypt_json(&progress)).transpose()?.unwrap_or_default(),
        })
    }

    /// Stores a draft's fields. Returns `false` if it can't be edited, is no longer at the revision in `draft`, or
    /// would be one more than `max_drafts`.
    pub(crate) async fn save_draft(&self, draft: &Draft, max_drafts: i64) -> Result<bool> {
        let insert = "INSERT INTO portal_drafts (id, address, changed, lease, sent, fields) SELECT $1, $2, 0, 0, 0, $3 \
                      WHERE (SELECT COUNT(*) FROM portal_drafts WHERE address = $2 AND sent = 0) < $4 \
                      ON CONFLICT DO NOTHING";
        let fields = self.encrypt_json(&draft.fields)?;
        let insert = sqlx::query(insert).bind(draft.id.clone()).bind(draft.author.to_string());
        let update = sqlx::query("UPDATE portal_drafts SET fields = $2 WHERE id = $1").bind(draft.id.clone());
        self.edit_draft(draft, Some(insert.bind(fields.clone()).bind(max_drafts)), update.bind(fields)).await
    }

    /// Runs `edit` under the draft's row lock, if the draft can be edited. Returns whether it changed a row.
    async fn edit_draft(
        &self,
        draft: &Draft,
        create: Option<Query<'static>>,
        edit: Query<'static>,
    ) -> Result<bool> {
        let lock = sqlx::query(NEXT_REVISION).bind(draft.id.clone()).bind(draft.author.to_string());
        // Only `save_draft`, which passes `create`, can overwrite another edit. For the others, -1 skips the check.
        let revision = if create.is_some() { millis(draft.changed_at) } else { -1 };
        let lock = lock.bind(millis(fairpost::now())).bind(revision);
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                if let Some(create) = create {
                    create.execute(&mut *connection).await?;
                }
                Ok(lock.execute(&mut *connection).await?.rows_affected() > 0
                    && edit.execute(connection).await?.rows_affected() > 0)
            })
        });
        change.await
    }

    pub(crate) async fn discard_draft(&self, draft: &Draft) -> anyhow::Result<bool> {
        let delete = sqlx::query("DELETE FROM portal_drafts WHERE id = $1").bind(draft.id.clone());
        let is_deleted = self.edit_draft(draft, None, delete).await?;
        if is_deleted {
            self.remove_draft_files_by("draft", &draft.id).await?;
        }
        Ok(is_deleted)
    }

    /// Discards the drafts that were copied from this mail. One that is being sent stays.
    pub(crate) async fn discard_copies_of(&self, exchange: &Exchange) -> anyhow::Result<()> {
        // The original is named only in the encrypted progress.
        let query = sqlx::query(select!(portal_drafts, "WHERE sent = 0 AND progress IS NOT NULL"));
        for row in self.database.fetch_with_scan_timeout(query).await? {
            let draft = self.read_draft(&row)?;
            if draft.progress.original.as_ref().is_some_and(|original| original.exchange == *exchange) {
                self.discard_draft(&draft).await?;
            }
        }
        Ok(())
    }

    /// Takes or extends the right to send this revision, provided that the lease is still the one in `draft`.
    pub(crate) async fn lease_draft(&self, draft: &Draft, until: Timestamp) -> Result<bool> {
        let update =
            "UPDATE portal_drafts SET lease = $4 WHERE id = $1 AND changed = $2 AND lease = $3 AND sent = 0";
        let update = sqlx::query(update)
            .bind(&draft.id)
            .bind(millis(draft.changed_at))
            .bind(millis(draft.lease_expires_at));
        Ok(self.database.execute(update.bind(millis(until))).await? > 0)
    }

    pub(crate) async fn save_draft_progress(&self, draft: &Draft) -> Result<()> {
        let update = sqlx::query("UPDATE portal_drafts SET progress = $2 WHERE id = $1").bind(&draft.id);
        self.database.execute(update.bind(self.encrypt_json(&draft.progress)?)).await.map(drop)
    }

    /// Ends the lease, also for gateways whose clocks lag. The new value differs from what earlier readers have seen.
    pub(crate) async fn release_draft(&self, id: &str) -> Result<()> {
        let update = sqlx::query("UPDATE portal_drafts SET lease = $2 WHERE id = $1").bind(id);
        self.database.execute(update.bind(millis(fairpost::now()) - 10_000)).await.map(drop)
    }

    /// Erases the content of a draft that was sent. The row stays, so that a repeated request finds the result.
    pub(crate) async fn close_draft(&self, id: &str) -> anyhow::Result<()> {
        let update = sqlx::query("UPDATE portal_drafts SET sent = 1, fields = $2 WHERE id = $1").bind(id);
        self.database.execute(update.bind(self.encrypt_json(&Fields::default())?)).await?;
        Box::pin(self.record_act(Act::SendDraft { draft: id.to_owned(), mailing: None })).await?;
        self.remove_draft_files_by("draft", id).await
    }

    /// The files that all recipients get. Only per-recipient files have a digest in `personal`.
    pub(crate) async fn draft_files(&self, draft: &str) -> Result<Vec<DraftFile>> {
        self.draft_files_where(draft, "personal IS NULL").await
    }

    /// A mailing's per-recipient files: each goes only to the row that names it.
    pub(crate) async fn per_recipient_files(&self, draft: &str) -> Result<Vec<DraftFile>> {
        self.draft_files_where(draft, "personal IS NOT NULL").await
    }

    /// The digests (column `personal`) and sizes of a mailing's per-recipient files.
    pub(crate) async fn per_recipient_file_digests(&self, draft: &str) -> Result<BTreeMap<String, u64>> {
        let query =
            sqlx::query("SELECT personal, size FROM portal_files WHERE draft = $1 AND personal IS NOT NULL");
        let read =
            |row: &AnyRow| Ok((row.try_get("personal")?, row.try_get::<i64, _>("size")?.unsigned_abs()));
        self.database.fetch_all(query.bind(draft)).await?.iter().map(read).collect()
    }

    /// The digests of the contents of a mailing's per-recipient files, by their ids. Version 0.5.0 stored none.
    pub(crate) async fn content_digests(&self, draft: &str) -> Result<HashMap<String, String>> {
        let query =
            sqlx::query("SELECT id, personal FROM portal_files WHERE draft = $1 AND personal IS NOT NULL");
        let mut digests = HashMap::new();
        for row in self.database.fetch_all(query.bind(draft)).await? {
            if let Some((_, digest)) = row.try_get::<&str, _>("personal")?.split_once(' ') {
                digests.insert(row.try_get("id")?, digest.to_owned());
            }
        }
        Ok(digests)
    }

    async fn draft_files_where(&self, draft: &str, condition: &'static str) -> Result<Vec<DraftFile>> {
        let query = format!(
            "SELECT id, name, size FROM portal_files WHERE draft = $1 AND {condition} ORDER BY created, id"
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str())).bind(draft);
        let read = |row: &AnyRow| {
            let name = self.decrypt_json(&row.try_get::<Vec<u8>, _>("name")?)?;
            Ok(DraftFile {
                id: row.try_get("id")?,
                name,
                size: row.try_get::<i64, _>("size")?.unsigned_abs(),
            })
        };
        self.database.fetch_all(query).await?.iter().map(read).collect()
    }

    /// The size of the files of all drafts in the author's domain.
    pub(crate) async fn draft_bytes(&self, author: &Address) -> Result<u64> {
        let query =
            "SELECT CAST(COALESCE(SUM(size), 0) AS BIGINT) AS number FROM portal_files WHERE domain = $1";
        read_count(&self.database.fetch_all(sqlx::query(query).bind(domain(author))).await?)
    }

    /// Returns `false`, and keeps nothing, if the draft can no longer be edited.
    pub(crate) async fn add_draft_file(
        &self,
        draft: &Draft,
        name: &str,
        size: u64,
        content: EncryptingWriter,
    ) -> anyhow::Result<bool> {
        self.add_file(draft, name, size, content, None).await
    }

    /// Like `add_draft_file`. With a digest, the file is for a single recipient of a mailing.
    pub(crate) async fn add_file(
        &self,
        draft: &Draft,
        name: &str,
        size: u64,
        content: EncryptingWriter,
        per_recipient_digest: Option<String>,
    ) -> anyhow::Result<bool> {
        let (id, size) = (random_id(), i64::try_from(size)?);
        let insert = "INSERT INTO portal_files (id, draft, address, domain, created, size, name, personal) \
                      VALUES ($1, '', $2, $3, $4, $5, $6, $7)";
        let insert = sqlx::query(insert).bind(&id).bind(draft.author.as_str()).bind(domain(&draft.author));
        self.database
            .execute(
                insert
                    .bind(millis(fairpost::now()))
                    .bind(size)
                    .bind(self.encrypt_json(&name)?)
                    .bind(per_recipient_digest),
            )
            .await?;
        let attach = async {
            self.files.finish_and_put(&draft_file_name(&id), content).await?;
            let update = sqlx::query("UPDATE portal_files SET draft = $2 WHERE id = $1");
            anyhow::Ok(self.edit_draft(draft, None, update.bind(id.clone()).bind(draft.id.clone())).await?)
        };
        let attached = attach.await;
        if !matches!(attached, Ok(true)) {
            self.remove_draft_files_by("id", &id).await?;
        }
        attached
    }

    /// The content of a draft's or a mailing's file; `None` if it is missing or damaged.
    pub(crate) async fn read_draft_file(&self, id: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        self.files.read_usable(&draft_file_name(id)).await
    }

    pub(crate) async fn remove_draft_file(&self, draft: &Draft, file: &str) -> anyhow::Result<()> {
        let detach = sqlx::query("UPDATE portal_files SET draft = '' WHERE id = $1 AND draft = $2");
        if self.edit_draft(draft, None, detach.bind(file.to_owned()).bind(draft.id.clone())).await? {
            self.remove_draft_files_by("id", file).await?;
        }
        Ok(())
    }

    pub(crate) async fn remove_per_recipient_files(&self, draft: &Draft) -> anyhow::Result<()> {
        // No draft has this id, so the cleanup finishes the job after a crash.
        let unused_draft_id = format!("removed {}", draft.id);
        let detach =
            sqlx::query("UPDATE portal_files SET draft = $2 WHERE draft = $1 AND personal IS NOT NULL");
        self.edit_draft(draft, None, detach.bind(draft.id.clone()).bind(unused_draft_id.clone())).await?;
        self.remove_draft_files_by("draft", &unused_draft_id).await
    }

    pub(super) async fn remove_draft_files_by(
        &self,
        column: &'static str,
        value: &str,
    ) -> anyhow::Result<()> {
        let query = format!("SELECT id FROM portal_files WHERE {column} = $1");
        self.remove_draft_files(sqlx::query(AssertSqlSafe(query.as_str())).bind(value)).await
    }

    async fn remove_draft_files(&self, ids: Query<'_>) -> anyhow::Result<()> {
        let rows = self.database.fetch_all(ids).await?;
        concurrently::try_map(&rows, |row| async move {
            let id: String = row.try_get("id")?;
            self.files.remove(&draft_file_name(&id)).await?;
            self.database.execute(sqlx::query("DELETE FROM portal_files WHERE id = $1").bind(id)).await?;
            anyhow::Ok(())
        })
        .await
        .map(drop)
    }

    /// Removes expired sessions, old drafts and mailings, and the files that neither can send any more.
    pub(crate) async fn remove_old_portal_data(&self, now: Timestamp) -> anyhow::Result<()> {
        let ago = |span| millis(now) - millis(Timestamp::EPOCH.plus(span));
        self.database
            .execute(sqlx::query("DELETE FROM portal_sessions WHERE ends <= $1").bind(millis(now)))
            .await?;
        let drafts = sqlx::query("DELETE FROM portal_drafts WHERE changed < $1 AND lease < $1");
        self.database.execute(drafts.bind(ago(DRAFT_RETENTION))).await?;
        self.remove_old_mailings(now).await?;
        let files = "SELECT id FROM portal_files WHERE (draft <> '' OR created < $1) AND NOT EXISTS \
                     (SELECT 1 FROM portal_drafts WHERE portal_drafts.id = portal_files.draft AND sent = 0) \
                     AND NOT EXISTS (SELECT 1 FROM mailings WHERE mailings.id = portal_files.draft \
                     AND letter IS NOT NULL)";
        self.remove_draft_files(sqlx::query(files).bind(ago(MAX_WRITE_DURATION))).await
    }
}

impl Database {
    /// The names of all drafts' files.
    pub(crate) async fn draft_file_names(&self) -> Result<Vec<String>> {
        let rows = self
            .fetch_with_scan_timeout(sqlx::query("SELECT id FROM portal_files WHERE draft <> ''"))
            .await?;
        rows.iter().map(|row| Ok(draft_file_name(row.try_get("id")?))).collect()
    }
}
