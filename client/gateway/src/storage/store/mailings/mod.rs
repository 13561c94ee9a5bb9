//! Mailings and their rows.
//!
//! # Guarantees
//!
//! - One transaction closes a draft and makes a mailing of it, so a draft gives at most one.
//! - One transaction stores a mail and takes its row out of `waiting`. So no row gives two mails, and none gives a mail
//!   once it has been stopped (`portal::tests::mailing::random`).
//! - A sent row is deleted with its mail's content, and the mailing after its last such row.

mod brake;
mod cleanup;
mod rows;
mod summaries;

use fairpost::{Address, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::paginated_queries::owner_column;
use super::portal_drafts::{Draft, Fields, Progress};
use super::records::Act;
use super::{Result, Store, address, millis, tasks, time};
use crate::model::mailing::{CommonLetter, Mailing, Row, UNSENT_RETENTION, UnsentReason};
use crate::model::{AddressOrDomain, MailingAction, MailingId, domain};
use brake::Brake;
pub(super) use brake::{hold, hold_unsent_mails_sql, is_at_relay, is_sendable_sql};
pub(super) use cleanup::{DELETE_ROW, STOP_AFTER_RESTORE};
pub(super) use rows::claim_row;
pub(crate) use summaries::SummaryState;
pub(super) use summaries::{ensure_summary_task, reopen_row};

const SELECT_MAILINGS: &str = "SELECT id, sender, author, created, started, about, stopped, stopped_by, \
                      CAST(CASE WHEN letter IS NULL THEN 0 ELSE 1 END AS BIGINT) AS has_letter FROM mailings";
const ROWS_PER_INSERT: usize = 100;

impl Store {
    /// Makes a mailing of this revision of a draft, and starts it. Returns `false` if the draft has changed or is sent.
    pub(crate) async fn start_mailing(
        &self,
        draft: &Draft,
        mailing: &Mailing,
        letter: &CommonLetter,
        rows: &[Row],
    ) -> Result<bool> {
        let close_draft = "UPDATE portal_drafts SET sent = 1, fields = $3, progress = $4 \
                     WHERE id = $1 AND changed = $2 AND sent = 0";
        let progress = Progress { mailing: Some(mailing.id.clone()), ..Progress::default() };
        let close_draft = sqlx::query(close_draft).bind(draft.id.clone()).bind(millis(draft.changed_at));
        let close_draft =
            close_draft.bind(self.encrypt_json(&Fields::default())?).bind(self.encrypt_json(&progress)?);
        // `about` is the metadata and `letter` the shared message. The columns from `revision` to `told_at` track the
        // summaries.
        let insert = sqlx::query(
            "INSERT INTO mailings (id, sender, domain, author, created, about, letter, started, revision, watcher, \
             told, told_at, cleanup_due) VALUES ($1, $2, $3, $4, $5, $6, $7, 0, 0, 0, 0, 0, 0)",
        )
        .bind(mailing.id.clone())
        .bind(mailing.sender.to_string())
        .bind(domain(&mailing.sender).to_owned())
        .bind(draft.author.to_string())
        .bind(millis(mailing.created))
        .bind(self.encrypt_json(&mailing.metadata)?)
        .bind(self.encrypt_json(letter)?);
        let move_files = sqlx::query("UPDATE portal_files SET draft = $2 WHERE draft = $1");
        let move_files = move_files.bind(draft.id.clone()).bind(mailing.id.clone());
        let mut encrypted_rows = Vec::new();
        for row in rows {
            encrypted_rows.push((
                i64::from(row.number),
                row.recipient.to_string(),
                self.encrypt_json(&row.content)?,
            ));
            tokio::task::yield_now().await;
        }
        let id = mailing.id.clone();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                if close_draft.execute(&mut *connection).await?.rows_affected() == 0 {
                    return Ok(false);
                }
                insert.execute(&mut *connection).await?;
                move_files.execute(&mut *connection).await?;
                for rows in encrypted_rows.chunks(ROWS_PER_INSERT) {
                    rows::insert(connection, &id, rows).await?;
                }
                start(connection, &id, Timestamp::EPOCH, &[]).await
            })
        });
        let is_started = change.await?;
        if is_started {
            self.save_mailing_record(&mailing.id).await;
            Box::pin(
                self.record_act(Act::SendDraft {
                    draft: draft.id.clone(),
                    mailing: Some(mailing.id.clone()),
                }),
            )
            .await?;
            self.wake_task_runner();
        }
        Ok(is_started)
    }

    /// Queues the unsent rows again, except `skipped_rows`. Returns `false` if the mailing was started again since
    /// `last_start`.
    pub(crate) async fn resume_mailing(
        &self,
        id: &MailingId,
        last_start: Timestamp,
        skipped_rows: Vec<u32>,
    ) -> Result<bool> {
        let id = id.to_owned();
        let change = self.database.transact(move |connection| {
            Box::pin(async move { start(connection, &id, last_start, &skipped_rows).await })
        });
        change.await.inspect(|_| self.wake_task_runner())
    }

    /// Stops, in the provider's name, all mailings from or by these senders, and returns how many waiting recipients
    /// therefore get no mail. Once it has returned, no further mail of them is stored or submitted to the relay.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn stop_mailings(&self, owner: &AddressOrDomain) -> Result<u64> {
        let owner_filter = format!("({} = $1 OR lower(author) = $1)", owner_column(owner, "lower(sender)"));
        // Only a mailing that still has its shared message (`letter`) can send anything.
        let update = format!(
            "UPDATE mailing_rows SET state = $2 WHERE state = 'waiting' AND mailing IN \
             (SELECT id FROM mailings WHERE letter IS NOT NULL AND {owner_filter})"
        );
        let owner = owner.to_string().to_ascii_lowercase();
        let update = sqlx::query(AssertSqlSafe(update.as_str()))
            .bind(&owner)
            .bind(UnsentReason::StoppedByProvider.name());
        let stopped_rows = self.database.execute(update).await?;
        self.database
            .execute(sqlx::query(AssertSqlSafe(hold_unsent_mails_sql(&owner_filter).as_str())).bind(&owner))
            .await
            .map(|_| stopped_rows)
    }

    pub(crate) async fn mailing(&self, id: &MailingId) -> Result<Option<Mailing>> {
        let query = format!("{SELECT_MAILINGS} WHERE id = $1");
        let row = self.database.fetch_optional(sqlx::query(AssertSqlSafe(query.as_str())).bind(id)).await?;
        row.map(|row| self.read_mailing(&row)).transpose()
    }

    /// A page of an owner's mailings before this time and id, the newest first.
    pub(crate) async fn mailings_of(
        &self,
        owner: &AddressOrDomain,
        (created, id): (i64, &str),
        limit: u32,
    ) -> Result<Vec<Mailing>> {
        let query = format!(
            "{SELECT_MAILINGS} WHERE {} = $1 AND (created, id) < ($2, $3) ORDER BY created DESC, id DESC LIMIT $4",
            owner_column(owner, "lower(sender)")
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(owner.to_string().to_ascii_lowercase())
            .bind(created)
            .bind(id);
        let rows = self.database.fetch_all(query.bind(i64::from(limit))).await?;
        rows.iter().map(|row| self.read_mailing(row)).collect()
    }

    /// The message that all of a mailing's recipients get; `None` once no more of them can be sent to.
    pub(crate) async fn mailing_letter(&self, id: &MailingId) -> Result<Option<CommonLetter>> {
        let query = sqlx::query("SELECT letter FROM mailings WHERE id = $1 AND letter IS NOT NULL").bind(id);
        let row = self.database.fetch_optional(query).await?;
        row.map(|row| self.decrypt_json(&row.try_get::<Vec<u8>, _>("letter")?)).transpose()
    }

    fn read_mailing(&self, row: &AnyRow) -> Result<Mailing> {
        let stopped_by = row.try_get::<Option<String>, _>("stopped_by")?;
        let stopped_by = stopped_by.and_then(|user| Address::parse(&user).ok());
        Ok(Mailing {
            stop: row.try_get::<Option<i64>, _>("stopped")?.map(|at| (time(at), stopped_by)),
            id: row.try_get("id")?,
            sender: address(row, "sender")?,
            author: Address::parse(row.try_get("author")?).ok(),
            created: time(row.try_get("created")?),
            started_at: time(row.try_get("started")?),
            metadata: self.decrypt_json(&row.try_get::<Vec<u8>, _>("about")?)?,
            has_common_letter: row.try_get::<i64, _>("has_letter")? == 1,
        })
    }
}

/// Starts or resumes a mailing. The start time is in its tasks' names, since an earlier task may be about to end.
async fn start(
    connection: &mut AnyConnection,
    id: &MailingId,
    last_start: Timestamp,
    skipped_rows: &[u32],
) -> Result<bool> {
    let now = fairpost::now();
    let started_millis = millis(now).max(millis(last_start) + 1);
    // The summaries start again: `watcher` is their task's id, and `told` is what they have reported.
    let update = "UPDATE mailings SET started = $3, watcher = 0, told = 0, told_at = $3, cleanup_due = $4, \
                  stopped = NULL, stopped_by = NULL WHERE id = $1 AND started = $2 AND EXISTS \
                  (SELECT 1 FROM mailing_rows WHERE mailing = $1 AND brake <> $5)";
    let update = sqlx::query(update).bind(id).bind(millis(last_start)).bind(started_millis);
    let update = update.bind(millis(now.plus(UNSENT_RETENTION))).bind(Brake::Withdrawn as i64);
    if update.execute(&mut *connection).await?.rows_affected() == 0 {
        return Ok(false);
    }
    let requeue = format!(
        "UPDATE mailing_rows SET state = 'waiting', detail = NULL, failing_since = NULL, told = 0 \
         WHERE mailing = $1 AND state NOT IN ('waiting', 'sent', 'withdrawn') AND number NOT IN ({}) \
         AND EXISTS (SELECT 1 FROM mailings WHERE id = $1 AND letter IS NOT NULL)",
        rows::sql_list(skipped_rows)
    );
    sqlx::query(AssertSqlSafe(requeue.as_str())).bind(id).execute(&mut *connection).await?;
    brake::release_holds(connection, id, skipped_rows, now).await?;
    // No row has this number, so its task only queues the first one.
    let first_task = MailingAction::SendRow { start: started_millis.unsigned_abs(), number: 0 }.on(id);
    tasks::insert(connection, &[first_task], now).await?;
    summaries::ensure_summary_task(connection, id, now).await?;
    Ok(true)
}
