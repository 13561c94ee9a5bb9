//! Prepares a database that has gone back in time, so that a missing row is not taken for something that did not
//! happen (`queue::tests::restored`).

use anyhow::ensure;
use fairpost::{Span, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::{AnyConnection, Row as _};

use super::heartbeats::{Service, start_outage_timer, stop_outage_timer};
use super::task_order::CLEAR_QUEUE_POSITION_SQL;
use super::{Database, Result, mailings, millis, outages, time};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::retention::days;
use crate::model::{Attempt, MAX_RESTART_DURATION, Outage, OutageKind, OutageRecord, TaskKind};

/// Administrators enter times in whole seconds.
const INPUT_PRECISION: Span = Span::from_seconds(1);
/// How long after a restore the files are searched for mails that it has lost.
const SEARCH_PERIOD: Span = days(7);

impl Database {
    /// Prepares a restored database, and returns the period whose records are lost. `failed_at` is when the service
    /// stopped. No gateway may be running.
    pub(crate) async fn prepare_after_restore(
        &self,
        backup_at: Option<Timestamp>,
        failed_at: Option<Timestamp>,
        now: Timestamp,
    ) -> anyhow::Result<Option<Outage>> {
        ensure!(
            failed_at.is_none_or(|failed_at| failed_at <= now),
            "--failed-at is in the future (it is {now})"
        );
        let last_alive_at = self.last_alive_at().await?.or(backup_at.into_iter().chain(failed_at).min());
        if let Some((last_alive_at, failed_at)) = last_alive_at.zip(failed_at) {
            ensure!(
                last_alive_at <= failed_at.plus(MAX_RESTART_DURATION),
                "--failed-at is too early: the backup shows that the service worked at {last_alive_at}"
            );
        }
        let mut transaction = self.begin().await?;
        for statement in [
            // Since the backup, a session may have been ended, and a scheduled reduction of retention cancelled.
            "DELETE FROM portal_sessions",
            "UPDATE retention SET lowered_to = NULL, lowered_from = NULL",
            mailings::STOP_AFTER_RESTORE,
            // A mailing may have been stopped since.
            &mailings::hold_unsent_mails_sql("true"),
        ] {
            sqlx::query(AssertSqlSafe(statement)).execute(&mut *transaction).await?;
        }
        let gap =
            last_alive_at.and_then(|last_alive_at| lost_period(last_alive_at, backup_at, failed_at, now));
        if let Some(last_alive_at) = last_alive_at {
            let stopped_at = failed_at.map_or(last_alive_at, |failed_at| failed_at.max(last_alive_at));
            let (records_end, down_since) =
                gap.as_ref().map_or((stopped_at, stopped_at), |gap| (gap.began, gap.ended));
            let heartbeats = sqlx::query("SELECT cluster, reason FROM heartbeats");
            for row in heartbeats.fetch_all(&mut *transaction).await? {
                stop_outage_timer(
                    &mut transaction,
                    row.try_get("cluster")?,
                    row.try_get("reason")?,
                    records_end,
                )
                .await?;
            }
            start_outage_timer(Service::Gateway, down_since).execute(&mut *transaction).await?;
        }
        if let Some(gap) = &gap {
            let record = OutageRecord { kind: OutageKind::RecordsLost, ..OutageRecord::new(gap.clone()) };
            outages::record_outage(&mut transaction, &record).await?;
            mark_pending_work_uncertain(&mut transaction).await?;
        }
        transaction.commit().await?;
        Ok(gap)
    }

    /// The start of each period that a restore has lost, and the time of that restore, until a cleanup has completed a
    /// week after it.
    pub(crate) async fn recently_lost_periods(&self) -> Result<Vec<(Timestamp, Timestamp)>> {
        let query = "SELECT began, recorded FROM outages \
                     WHERE is_gap = 1 AND recorded + $1 > (SELECT COALESCE(MAX(completed), 0) FROM cleanups)";
        let rows =
            self.fetch_all(sqlx::query(query).bind(millis(Timestamp::EPOCH.plus(SEARCH_PERIOD)))).await?;
        rows.iter().map(|row| Ok((time(row.try_get("began")?), time(row.try_get("recorded")?)))).collect()
    }

    /// From when on the recent restores may have lost something. A fact gets its time before its row, so that is a
    /// little before the earliest of their backups.
    pub(crate) async fn recent_loss_start(&self) -> Result<Option<Timestamp>> {
        Ok(self.recently_lost_periods().await?.into_iter().map(|(began, _)| before_backup(began)).min())
    }

    /// The last heartbeat, or else the newest mail's time: gateways before 0.4.0 or without pickup pages have none.
    pub(crate) async fn last_alive_at(&self) -> Result<Option<Timestamp>> {
        if let Some(heartbeat) = self.last_heartbeat().await? {
            return Ok(Some(heartbeat));
        }
        let newest =
            sqlx::query("SELECT created FROM mails WHERE archived = 0 ORDER BY created DESC LIMIT 1");
        self.fetch_optional(newest).await?.map(|row| row.try_get("created").map(time)).transpose()
    }
}

/// The earliest time of a record or an act that a backup of this time can lack.
pub(crate) fn before_backup(backup_at: Timestamp) -> Timestamp {
    time(millis(backup_at) - millis(Timestamp::EPOCH.plus(MAX_RESTART_DURATION)))
}

/// The period whose records a restore has lost; `None` if the backup was taken after the service had stopped.
fn lost_period(
    last_alive_at: Timestamp,
    backup_at: Option<Timestamp>,
    failed_at: Option<Timestamp>,
    now: Timestamp,
) -> Option<Outage> {
    if failed_at.zip(backup_at).is_some_and(|(failed_at, backup_at)| {
        last_alive_at <= failed_at.plus(INPUT_PRECISION) && failed_at <= backup_at
    }) {
        return None;
    }
    let began = backup_at.map_or(last_alive_at, |backup_at| backup_at.max(last_alive_at));
    let ended = failed_at.unwrap_or(now).max(began.plus(Span::from_millis(1)));
    Some(Outage { began, ended, reason: String::new() })
}

/// Marks the backup's pending invitations as possibly sent, and has all open mails polled.
async fn mark_pending_work_uncertain(connection: &mut AnyConnection) -> Result<()> {
    let (now, first_attempt) = (millis(fairpost::now()), Attempt::default());
    let [is_first_delivery, is_retry, is_unfinished] =
        [TaskKind::Deliver, TaskKind::Retry, TaskKind::NotifyUnfinished].map(|kind| kind.contains_sql());
    let statements = [
        format!(
            "UPDATE mails SET restored = 1 WHERE stage = 'sealed' OR stage = 'sent' AND id IN ({} UNION {})",
            TaskKind::Retry.mails_sql(),
            TaskKind::Resend.mails_sql()
        ),
        // Queue the invitations again.
        format!(
            "INSERT INTO tasks (name, due, tries) SELECT CASE WHEN {is_retry} THEN {} ELSE {} END, {now}, 0 \
             FROM tasks WHERE {is_first_delivery} OR {is_retry} ON CONFLICT DO NOTHING",
            TaskKind::Reinvite.name_sql(&[&TaskKind::Retry.parts_sql()]),
            TaskKind::Reinvite.name_sql(&[&TaskKind::Deliver.parts_sql(), &format!("'{first_attempt}'")])
        ),
        // The notices of recipients' unfinished answers are deleted too, since those may have been finished.
        format!("DELETE FROM tasks WHERE {is_first_delivery} OR {is_retry} OR {is_unfinished}"),
        format!(
            "INSERT INTO tasks (name, due, tries) SELECT {}, {now}, 0 FROM mails \
             WHERE {LACKS_VERDICT} ON CONFLICT (name) DO UPDATE SET due = excluded.due, {CLEAR_QUEUE_POSITION_SQL}",
            TaskKind::Follow.name_sql(&["id"])
        ),
        format!(
            "UPDATE tasks SET due = {now}, {CLEAR_QUEUE_POSITION_SQL} WHERE {}",
            TaskKind::Receive.contains_sql()
        ),
    ];
    for statement in statements {
        sqlx::query(AssertSqlSafe(statement.as_str())).execute(&mut *connection).await?;
    }
    Ok(())
}
