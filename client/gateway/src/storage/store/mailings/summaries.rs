//! The state of a mailing's summaries, and of the one task that watches the mailing and sends them.

use fairpost::Timestamp;
use sqlx::AssertSqlSafe;
use sqlx::{AnyConnection, Row as _};

use crate::model::mailing::{Phase, RowProgress};
use crate::model::{MailId, MailingAction, MailingId, MailingPlace};
use crate::storage::store::{Result, Store, millis, tasks, time};

pub(crate) struct SummaryState {
    id: MailingId,
    summary_task_id: i64,
    /// Incremented by each change that a summary may have to report.
    revision: i64,
    pub(crate) reported_phase: Phase,
    pub(crate) last_summary_at: Timestamp,
}

impl Store {
    /// The state of a mailing's summaries; `None` if `summary_task_id` is no longer the id of the task that sends them.
    pub(crate) async fn summary_state(
        &self,
        id: &MailingId,
        summary_task_id: i64,
    ) -> Result<Option<SummaryState>> {
        let query =
            sqlx::query("SELECT revision, told, told_at FROM mailings WHERE id = $1 AND watcher = $2");
        let Some(row) = self.database.fetch_optional(query.bind(id).bind(summary_task_id)).await? else {
            return Ok(None);
        };
        let reported_phase = match row.try_get::<i64, _>("told")? {
            0 => Phase::Sending,
            1 => Phase::Open,
            _ => Phase::Ended,
        };
        let last_summary_at = time(row.try_get("told_at")?);
        Ok(Some(SummaryState {
            id: id.to_owned(),
            summary_task_id,
            revision: row.try_get("revision")?,
            reported_phase,
            last_summary_at,
        }))
    }

    /// Records that a summary has reported this phase, and the obstacles of these rows. The column `told` holds a
    /// mailing's reported phase and a row's count of reported obstacles; `watcher` is the summary task's id.
    pub(crate) async fn record_summary(
        &self,
        state: &SummaryState,
        phase: Phase,
        rows: &[&RowProgress],
        now: Timestamp,
    ) -> Result<()> {
        let update =
            sqlx::query("UPDATE mailings SET told = $3, told_at = $4 WHERE id = $1 AND watcher = $2");
        let update =
            update.bind(state.id.clone()).bind(state.summary_task_id).bind(phase as i64).bind(millis(now));
        let mut rows_by_obstacle_count = std::collections::BTreeMap::<i64, Vec<u32>>::new();
        for row in rows {
            rows_by_obstacle_count.entry(row.obstacle_count()).or_default().push(row.number);
        }
        let id = state.id.clone();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                if update.execute(&mut *connection).await?.rows_affected() > 0 {
                    for (obstacle_count, numbers) in rows_by_obstacle_count {
                        let numbers = super::rows::sql_list(&numbers);
                        let mark = format!(
                            "UPDATE mailing_rows SET told = $2 WHERE mailing = $1 AND number IN ({numbers})"
                        );
                        sqlx::query(AssertSqlSafe(mark.as_str()))
                            .bind(&id)
                            .bind(obstacle_count)
                            .execute(&mut *connection)
                            .await?;
                    }
                }
                Ok(())
            })
        });
        change.await
    }

    /// Clears the id of the mailing's summary task (`watcher`). Returns `false` if the mailing has changed since
    /// `state` was read.
    pub(crate) async fn end_summary_task(&self, state: &SummaryState) -> Result<bool> {
        let update = sqlx::query("UPDATE mailings SET watcher = 0 WHERE id = $1 AND revision = $2");
        Ok(self.database.execute(update.bind(&state.id).bind(state.revision)).await? > 0)
    }

    /// Counts a report for the next summary. If the summary task has ended, a new one runs at `due_at`.
    pub(crate) async fn count_row_report(&self, row: &MailingPlace, due_at: Timestamp) -> Result<()> {
        let MailingPlace { mailing, number, .. } = row.clone();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                ensure_summary_task(connection, &mailing, due_at).await?;
                let count =
                    "UPDATE mailing_rows SET reports = reports + 1 WHERE mailing = $1 AND number = $2";
                sqlx::query(count).bind(&mailing).bind(i64::from(number)).execute(connection).await.map(drop)
            })
        });
        change.await
    }
}

/// Reopens the row of this mail, if it has one, because a replacement is its letter now. The mailing gets another
/// last summary.
pub(in crate::storage::store) async fn reopen_row(
    connection: &mut AnyConnection,
    mail: &MailId,
) -> Result<()> {
    let select = sqlx::query("SELECT mailing FROM mailing_rows WHERE mail = $1").bind(mail);
    let Some(row) = select.fetch_optional(&mut *connection).await? else { return Ok(()) };
    let id: MailingId = row.try_get("mailing")?;
    ensure_summary_task(connection, &id, fairpost::now()).await?;
    let reopen = sqlx::query("UPDATE mailings SET told = $2 WHERE id = $1 AND told > $2");
    reopen.bind(&id).bind(Phase::Open as i64).execute(&mut *connection).await?;
    let reset = "UPDATE mailing_rows SET handled = 1, downloaded = 0, told = reports WHERE mail = $1";
    sqlx::query(reset).bind(mail).execute(connection).await.map(drop)
}

/// Keeps the mailing's summary task from ending, or queues a new one. `watcher` is that task's id, or 0 without one.
pub(in crate::storage::store) async fn ensure_summary_task(
    connection: &mut AnyConnection,
    id: &MailingId,
    due_at: Timestamp,
) -> Result<()> {
    let update = "UPDATE mailings SET revision = revision + 1, \
                  watcher = CASE WHEN watcher = 0 THEN revision + 1 ELSE watcher END WHERE id = $1 RETURNING watcher";
    let Some(row) = sqlx::query(update).bind(id).fetch_optional(&mut *connection).await? else {
        return Ok(());
    };
    let task = MailingAction::Summarize { watcher: row.try_get("watcher")? }.on(id);
    tasks::insert(connection, &[task], due_at).await
}
