//! Stops and withdraws a mailing, and says how far its rows are ahead of the relay.

use fairpost::{Address, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::{AnyConnection, Row as _};

use super::rows::sql_list;
use crate::model::mail_status::Hold;
use crate::model::mailing::{About, MAX_IN_FLIGHT, Mailing, MailingPlace, UnsentReason};
use crate::model::{Attempt, MailId, MailingId, TaskKind};
use crate::storage::store::records::Act;
use crate::storage::store::task_order::CLEAR_QUEUE_POSITION_SQL;
use crate::storage::store::tasks::LEASE;
use crate::storage::store::{Result, Store, millis, time, withdrawals};

/// No task takes longer, so an older slot belongs to a gateway that has died.
const SEND_SLOT_TIMEOUT_MILLIS: i64 = 600_000;

/// The values of `mailing_rows.brake`, which keeps back an invitation that has not left.
#[derive(Clone, Copy)]
pub(super) enum Brake {
    None = 0,
    /// Until a user continues the mailing.
    Stopped = 1,
    Withdrawn = 2,
}

/// Reads `mailing_rows.brake`.
pub(in crate::storage::store) const fn hold(brake: i64) -> Option<Hold> {
    match brake {
        _ if brake == Brake::None as i64 => None,
        _ if brake == Brake::Stopped as i64 => Some(Hold::Stopped),
        _ => Some(Hold::Withdrawn),
    }
}

/// Whether the invitation that took its send slot at `offered_millis` is still being handed over.
pub(in crate::storage::store) fn is_at_relay(offered_millis: i64) -> bool {
    millis(fairpost::now()) < offered_millis + SEND_SLOT_TIMEOUT_MILLIS
}

/// The SQL condition that a mail's invitation may be sent: its mailing has not put it on hold, and no withdrawal is
/// queued.
pub(in crate::storage::store) fn is_sendable_sql() -> String {
    format!(
        "NOT EXISTS (SELECT 1 FROM mailing_rows WHERE mail = mails.id AND brake <> {}) AND NOT EXISTS ({})",
        Brake::None as i64,
        withdrawals::queued_withdrawal_sql()
    )
}

/// The statement that puts the sealed but unsent mails of the mailings that meet a condition on hold.
pub(in crate::storage::store) fn hold_unsent_mails_sql(condition: &str) -> String {
    format!(
        "UPDATE mailing_rows SET brake = {} WHERE brake = {} AND mail IN (SELECT id FROM mails WHERE stage = 'sealed') \
         AND mailing IN (SELECT id FROM mailings WHERE {condition})",
        Brake::Stopped as i64,
        Brake::None as i64
    )
}

impl Store {
    /// Stops these rows: afterwards none becomes a mail, and none of their invitations is submitted to the relay. With
    /// a `withdrawal_reason`, they can't be resumed.
    pub(crate) async fn stop_rows(
        &self,
        mailing: &Mailing,
        numbers: &[u32],
        user: &Address,
        withdrawal_reason: Option<&str>,
    ) -> anyhow::Result<()> {
        let (reason, hold, stop_condition, hold_condition) = match withdrawal_reason {
            Some(_) => (UnsentReason::Withdrawn, Brake::Withdrawn, "true", "true"),
            None => (UnsentReason::Stopped, Brake::Stopped, "state IN ('waiting', 'sent')", "state = 'sent'"),
        };
        // One statement, so that a row which becomes a mail at this moment is held.
        let update_rows = format!(
            "UPDATE mailing_rows SET state = CASE WHEN state = 'sent' THEN state ELSE $2 END, \
             brake = CASE WHEN {hold_condition} THEN $3 ELSE brake END \
             WHERE mailing = $1 AND number IN ({}) AND brake <= $3 AND {stop_condition}",
            sql_list(numbers)
        );
        let metadata = About { withdrawal: withdrawal_reason.map(str::to_owned), ..mailing.metadata.clone() };
        let encrypted_metadata = withdrawal_reason.map(|_| self.encrypt_json(&metadata)).transpose()?;
        // A withdrawal's record is never replaced.
        let update_mailing = "UPDATE mailings SET stopped = $2, stopped_by = $3, about = COALESCE($4, about) \
                      WHERE id = $1 AND NOT EXISTS (SELECT 1 FROM mailing_rows WHERE mailing = $1 AND brake = $5)";
        let update_mailing =
            sqlx::query(update_mailing).bind(mailing.id.clone()).bind(millis(fairpost::now()));
        let update_mailing =
            update_mailing.bind(user.to_string()).bind(encrypted_metadata).bind(Brake::Withdrawn as i64);
        let id = mailing.id.clone();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                update_mailing.execute(&mut *connection).await?;
                sqlx::query(AssertSqlSafe(update_rows.as_str()))
                    .bind(&id)
                    .bind(reason.name())
                    .bind(hold as i64)
                    .execute(connection)
                    .await
                    .map(drop)
            })
        });
        change.await?;
        if withdrawal_reason.is_some() {
            Box::pin(
                self.record_act(Act::WithdrawMailing { mailing: mailing.id.clone(), rows: numbers.to_vec() }),
            )
            .await?;
        }
        self.delete_letter_if_unneeded(&mailing.id).await
    }

    /// Repeats the withdrawal of these rows after a restore, so that nobody can continue them.
    pub(in crate::storage::store) async fn withdraw_rows_again(
        &self,
        id: &MailingId,
        numbers: &[u32],
    ) -> anyhow::Result<()> {
        let update = format!(
            "UPDATE mailing_rows SET state = CASE WHEN state = 'sent' THEN state ELSE $2 END, brake = {} \
             WHERE mailing = $1 AND number IN ({})",
            Brake::Withdrawn as i64,
            sql_list(numbers)
        );
        self.database
            .execute(sqlx::query(AssertSqlSafe(update)).bind(id).bind(UnsentReason::Withdrawn.name()))
            .await?;
        self.delete_letter_if_unneeded(id).await
    }

    /// Whether a mailing's invitation must not be sent. A missing row counts as held, so deleting one sends nothing.
    pub(crate) async fn is_held(&self, mail: &MailId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM mailing_rows WHERE mail = $1 AND brake = $2").bind(mail);
        Ok(self.database.fetch_optional(query.bind(Brake::None as i64)).await?.is_none())
    }

    /// Marks a row's invitation as in flight. Returns `false` if [`MAX_IN_FLIGHT`] others of the mailing are, on any
    /// gateway.
    pub(crate) async fn acquire_send_slot(&self, row: &MailingPlace) -> Result<bool> {
        let id = row.mailing.clone();
        let number = i64::from(row.number);
        let now = millis(fairpost::now());
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                // This no-op update takes the mailing's row lock in PostgreSQL.
                let lock = sqlx::query("UPDATE mailings SET revision = revision WHERE id = $1");
                lock.bind(&id).execute(&mut *connection).await?;
                let in_flight = "SELECT 1 FROM mailing_rows r JOIN mails m ON m.id = r.mail WHERE r.mailing = $1 \
                              AND r.offered IS NOT NULL AND r.offered > $3 AND r.number <> $2 AND m.stage = 'sealed'";
                let in_flight = sqlx::query(in_flight).bind(&id).bind(number).bind(now - SEND_SLOT_TIMEOUT_MILLIS);
                if in_flight.fetch_all(&mut *connection).await?.len() >= MAX_IN_FLIGHT {
                    return Ok(false);
                }
                let update = sqlx::query("UPDATE mailing_rows SET offered = $3 WHERE mailing = $1 AND number = $2");
                update.bind(&id).bind(number).bind(now).execute(connection).await.map(|_| true)
            })
        });
        change.await
    }

    /// Marks a mailing row's invitation as no longer in flight. `offered` is when its submission began.
    pub(crate) async fn release_send_slot(&self, row: &MailingPlace) -> Result<()> {
        let update = sqlx::query("UPDATE mailing_rows SET offered = NULL WHERE mailing = $1 AND number = $2");
        self.database.commit_statement(update.bind(row.mailing.clone()).bind(i64::from(row.number))).await
    }

    /// The creation times of nearby rows' mails whose invitations await their first attempt. `with_failed` adds those
    /// that await a retry.
    pub(crate) async fn queued_invitation_times(
        &self,
        id: &MailingId,
        number: u32,
        with_failed: bool,
    ) -> Result<Vec<Timestamp>> {
        let query = format!(
            "SELECT m.created FROM mailing_rows r JOIN tasks t ON t.name = {} \
             JOIN mails m ON m.id = r.mail WHERE r.mailing = $1 AND r.number BETWEEN $4 - 50 AND $4 + 50 \
             AND r.brake = {} AND CASE WHEN t.failing_since IS NULL THEN t.due <= $2 ELSE $3 = 1 END",
            TaskKind::Deliver.name_sql(&["r.mail"]),
            Brake::None as i64
        );
        let latest_lease_end = millis(fairpost::now().plus(LEASE).plus(LEASE));
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(id)
            .bind(latest_lease_end)
            .bind(i64::from(with_failed))
            .bind(i64::from(number));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("created").map(time)).collect()
    }
}

/// Releases the invitations that a stop has held, except in `skipped_rows`. A running task is not made due, or it would
/// run twice.
pub(super) async fn release_holds(
    connection: &mut AnyConnection,
    id: &MailingId,
    skipped_rows: &[u32],
    now: Timestamp,
) -> Result<()> {
    let is_stopped = format!(
        "mailing = $1 AND brake = {} AND number NOT IN ({})",
        Brake::Stopped as i64,
        sql_list(skipped_rows)
    );
    let make_due = format!(
        "UPDATE tasks SET due = $2, {CLEAR_QUEUE_POSITION_SQL} WHERE tries = 0 AND name IN \
         (SELECT {} FROM mailing_rows WHERE {is_stopped} UNION SELECT {} FROM mailing_rows WHERE {is_stopped})",
        TaskKind::Deliver.name_sql(&["mail"]),
        TaskKind::Reinvite.name_sql(&["mail", &format!("'{}'", Attempt::default())])
    );
    sqlx::query(AssertSqlSafe(make_due.as_str()))
        .bind(id)
        .bind(millis(now))
        .execute(&mut *connection)
        .await?;
    // A summary may have counted the hold among the row's reported obstacles (`told`), which must not hide the next
    // obstacle.
    let release = format!(
        "UPDATE mailing_rows SET brake = {}, told = CASE WHEN told > reports THEN reports ELSE told END \
         WHERE {is_stopped}",
        Brake::None as i64
    );
    sqlx::query(AssertSqlSafe(release.as_str())).bind(id).execute(connection).await.map(drop)
}
