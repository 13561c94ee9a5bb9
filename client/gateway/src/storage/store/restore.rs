//! Prepares a database that has gone back in time, so that a missing row is not taken for something that did not
//! happen (`queue::tests::restored`).

use anyhow::ensure;
use fairpost::{Span, Timestamp};
use sqlx::{AnyConnection, Row as _};

use super::heartbeats::{Service, start_clock, stop_clock};
use super::task_order::DEQUEUE;
use super::{Database, Result, mailings, millis, outages, time};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::retention::days;
use crate::model::task::family::{DELIVER, FOLLOW, REINVITE, RESEND, RETRY, UNFINISHED};
use crate::model::{Attempt, Outage, OutageKind, OutageRecord, RESTART};

/// People note times in whole seconds.
const SECOND: Span = Span::from_seconds(1);
/// Mail servers bounce a mail within this time.
const BOUNCE_PERIOD: Span = days(7);

impl Database {
    /// Returns the period whose records are lost. `taken` is when the backup was taken, and `failed` when the service
    /// stopped, if these are known. No gateway may be running.
    pub(crate) async fn bridge_restore(
        &self,
        taken: Option<Timestamp>,
        failed: Option<Timestamp>,
        now: Timestamp,
    ) -> anyhow::Result<Option<Outage>> {
        ensure!(failed.is_none_or(|failed| failed <= now), "--failed-at is in the future (it is {now})");
        let last = self.last_sign_of_life().await?.or(failed);
        if let Some((last, failed)) = last.zip(failed) {
            ensure!(
                last <= failed.plus(RESTART),
                "--failed-at is too early: the backup shows that the service worked at {last}"
            );
        }
        let mut transaction = self.begin().await?;
        for statement in [
            // A session may have been ended since, and a lower retention called off.
            "DELETE FROM portal_sessions",
            "UPDATE retention SET lowered_to = NULL, lowered_from = NULL",
            mailings::STOP_AFTER_RESTORE,
            // A mailing may have been stopped since.
            &mailings::hold_sql("true"),
        ] {
            sqlx::query(statement).execute(&mut *transaction).await?;
        }
        let lost = last.and_then(|last| lost_period(last, taken, failed, now));
        if let Some(last) = last {
            let stopped = failed.map_or(last, |failed| failed.max(last));
            let (known, down) = lost.as_ref().map_or((stopped, stopped), |lost| (lost.began, lost.ended));
            let clocks = sqlx::query("SELECT cluster, reason FROM heartbeats");
            for row in clocks.fetch_all(&mut *transaction).await? {
                stop_clock(&mut transaction, row.try_get("cluster")?, row.try_get("reason")?, known).await?;
            }
            start_clock(Service::Gateway, down).execute(&mut *transaction).await?;
        }
        if let Some(lost) = &lost {
            let record = OutageRecord { kind: OutageKind::RecordsLost, ..OutageRecord::new(lost.clone()) };
            outages::record(&mut transaction, &record).await?;
            doubt_pending_work(&mut transaction, lost.began).await?;
        }
        transaction.commit().await?;
        Ok(lost)
    }

    /// Gateways before 0.4.0, and those without the recipients' pages, have no heartbeat.
    async fn last_sign_of_life(&self) -> Result<Option<Timestamp>> {
        if let Some(heartbeat) = self.last_heartbeat().await? {
            return Ok(Some(heartbeat));
        }
        let newest =
            sqlx::query("SELECT created FROM mails WHERE archived = 0 ORDER BY created DESC LIMIT 1");
        self.fetch_optional(newest).await?.map(|row| row.try_get("created").map(time)).transpose()
    }
}

/// `None` only for a backup that was taken after the service had stopped.
fn lost_period(
    last: Timestamp,
    taken: Option<Timestamp>,
    failed: Option<Timestamp>,
    now: Timestamp,
) -> Option<Outage> {
    if failed.zip(taken).is_some_and(|(failed, taken)| last <= failed.plus(SECOND) && failed <= taken) {
        return None;
    }
    let began = taken.map_or(last, |taken| taken.max(last));
    let ended = failed.unwrap_or(now).max(began.plus(Span::from_millis(1)));
    Some(Outage { began, ended, reason: String::new() })
}

async fn doubt_pending_work(connection: &mut AnyConnection, since: Timestamp) -> Result<()> {
    let (now, first) = (millis(fairpost::now()), Attempt::default());
    let recently = millis(since) - millis(Timestamp::EPOCH.plus(BOUNCE_PERIOD));
    let [is_first, is_retry, is_unfinished] =
        [DELIVER, RETRY, UNFINISHED].map(|family| family.contains_sql());
    let statements = [
        format!(
            "UPDATE mails SET restored = 1 WHERE stage = 'sealed' OR stage = 'sent' AND id IN ({} UNION {})",
            RETRY.mails_sql(),
            RESEND.mails_sql()
        ),
        // Under a name that gateways of 0.5.0 leave alone.
        format!(
            "INSERT INTO tasks (name, due, tries) SELECT CASE WHEN {is_retry} THEN {} ELSE {} END, {now}, 0 \
             FROM tasks WHERE {is_first} OR {is_retry} ON CONFLICT DO NOTHING",
            REINVITE.name_sql(&[&RETRY.parts_sql()]),
            REINVITE.name_sql(&[&DELIVER.parts_sql(), &format!("'{first}'")])
        ),
        // An unfinished answer may have been finished.
        format!("DELETE FROM tasks WHERE {is_first} OR {is_retry} OR {is_unfinished}"),
        format!(
            "INSERT INTO tasks (name, due, tries) SELECT {}, {now}, 0 FROM mails \
             WHERE {LACKS_VERDICT} ON CONFLICT (name) DO UPDATE SET due = excluded.due, {DEQUEUE}",
            FOLLOW.name_sql(&["id"])
        ),
        // If the notification with an opening has bounced meanwhile, this is the last copy.
        format!(
            "UPDATE mails SET opening_expires = 0, opening_days = NULL WHERE opening_expires = 1 AND archived = 0 \
             AND opening_unmailed = 0 AND opening_days > 0 AND created > {recently}"
        ),
    ];
    for statement in statements {
        sqlx::query(&statement).execute(&mut *connection).await?;
    }
    Ok(())
}
