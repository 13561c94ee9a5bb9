//! Stops and withdraws a mailing, and says how far its rows are ahead of the relay.

use fairpost::{Address, Timestamp};
use sqlx::{AnyConnection, Row as _};

use super::rows::list;
use crate::model::Attempt;
use crate::model::mailing::{About, IN_FLIGHT, Mailing, MailingPlace, Unsent};
use crate::model::task::family;
use crate::storage::store::task_order::DEQUEUE;
use crate::storage::store::tasks::LEASE;
use crate::storage::store::{Result, Store, millis, time, withdrawals};

/// No task takes longer, so an older offer belongs to a gateway that has died.
const LONGEST_OFFER_MILLIS: i64 = 600_000;

/// The values of `mailing_rows.held`, which keeps back an invitation that has not left.
#[derive(Clone, Copy)]
pub(super) enum Hold {
    None = 0,
    /// Until a user continues the mailing.
    Stopped = 1,
    Withdrawn = 2,
}

/// The SQL condition that neither a hold nor a withdrawal keeps back the invitation of a row of `mails`.
pub(in crate::storage::store) fn may_leave_sql() -> String {
    format!(
        "NOT EXISTS (SELECT 1 FROM mailing_rows WHERE mail = mails.id AND held <> {}) AND NOT EXISTS ({})",
        Hold::None as i64,
        withdrawals::task_sql()
    )
}

/// The statement that holds the signed, unsent letters of the mailings that meet a condition.
pub(in crate::storage::store) fn hold_sql(condition: &str) -> String {
    format!(
        "UPDATE mailing_rows SET held = {} WHERE held = {} AND mail IN (SELECT id FROM mails WHERE stage = 'sealed') \
         AND mailing IN (SELECT id FROM mailings WHERE {condition})",
        Hold::Stopped as i64,
        Hold::None as i64
    )
}

impl Store {
    /// Once this has returned, none of these rows becomes a mail, and no further invitation of theirs is offered. With
    /// a `withdrawal`, which is its reason, that is final.
    pub(crate) async fn stop_rows(
        &self,
        mailing: &Mailing,
        numbers: &[u32],
        user: &Address,
        withdrawal: Option<&str>,
    ) -> anyhow::Result<()> {
        // The rows that it stops, and those of them that get the hold.
        let (reason, hold, is_stopped, is_held) = match withdrawal {
            Some(_) => (Unsent::Withdrawn, Hold::Withdrawn, "true", "true"),
            None => (Unsent::Stopped, Hold::Stopped, "state IN ('waiting', 'sent')", "state = 'sent'"),
        };
        // One statement, so that a row which becomes a mail at this moment is held.
        let rows = format!(
            "UPDATE mailing_rows SET state = CASE WHEN state = 'sent' THEN state ELSE $2 END, \
             held = CASE WHEN {is_held} THEN $3 ELSE held END \
             WHERE mailing = $1 AND number IN ({}) AND held <= $3 AND {is_stopped}",
            list(numbers)
        );
        let about = About { withdrawal: withdrawal.map(str::to_owned), ..mailing.about.clone() };
        let about = withdrawal.map(|_| self.encrypt_json(&about)).transpose()?;
        // A withdrawal's record is never replaced.
        let record = "UPDATE mailings SET stopped = $2, stopped_by = $3, about = COALESCE($4, about) WHERE id = $1 \
                      AND NOT EXISTS (SELECT 1 FROM mailing_rows WHERE mailing = $1 AND held = $5)";
        let record = sqlx::query(record).bind(mailing.id.clone()).bind(millis(fairpost::now()));
        let record = record.bind(user.to_string()).bind(about).bind(Hold::Withdrawn as i64);
        let id = mailing.id.clone();
        let change = self.database.change(move |connection| {
            Box::pin(async move {
                record.execute(&mut *connection).await?;
                sqlx::query(&rows)
                    .bind(&id)
                    .bind(reason.name())
                    .bind(hold as i64)
                    .execute(connection)
                    .await
                    .map(drop)
            })
        });
        change.await?;
        self.release_mailing_letter(&mailing.id).await
    }

    /// Whether a mailing's letter must not leave. Its row is the permission, so deleting the row sends nothing.
    pub(crate) async fn is_held(&self, mail: &str) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM mailing_rows WHERE mail = $1 AND held = $2").bind(mail);
        Ok(self.database.fetch_optional(query.bind(Hold::None as i64)).await?.is_none())
    }

    /// Returns `false` while [`IN_FLIGHT`] other invitations of the mailing are being offered, by any gateway.
    pub(crate) async fn begin_offer(&self, place: &MailingPlace) -> Result<bool> {
        let (id, number, now) = (place.mailing.clone(), i64::from(place.number), millis(fairpost::now()));
        let change = self.database.change(move |connection| {
            Box::pin(async move {
                // PostgreSQL locks a row for whoever updates it.
                let lock = sqlx::query("UPDATE mailings SET revision = revision WHERE id = $1");
                lock.bind(&id).execute(&mut *connection).await?;
                let others = "SELECT 1 FROM mailing_rows r JOIN mails m ON m.id = r.mail WHERE r.mailing = $1 \
                              AND r.offered IS NOT NULL AND r.offered > $3 AND r.number <> $2 AND m.stage = 'sealed'";
                let others = sqlx::query(others).bind(&id).bind(number).bind(now - LONGEST_OFFER_MILLIS);
                if others.fetch_all(&mut *connection).await?.len() >= IN_FLIGHT {
                    return Ok(false);
                }
                let begin = sqlx::query("UPDATE mailing_rows SET offered = $3 WHERE mailing = $1 AND number = $2");
                begin.bind(&id).bind(number).bind(now).execute(connection).await.map(|_| true)
            })
        });
        change.await
    }

    pub(crate) async fn end_offer(&self, place: &MailingPlace) -> Result<()> {
        let end = sqlx::query("UPDATE mailing_rows SET offered = NULL WHERE mailing = $1 AND number = $2");
        self.database.change_with(end.bind(place.mailing.clone()).bind(i64::from(place.number))).await
    }

    /// When the mails of the rows around this one were made whose invitations wait for their first try. `with_failed`
    /// adds those that wait for another.
    pub(crate) async fn rows_ahead(
        &self,
        id: &str,
        number: u32,
        with_failed: bool,
    ) -> Result<Vec<Timestamp>> {
        let query = format!(
            "SELECT m.created FROM mailing_rows r JOIN tasks t ON t.name = {} \
             JOIN mails m ON m.id = r.mail WHERE r.mailing = $1 AND r.number BETWEEN $4 - 50 AND $4 + 50 \
             AND r.held = {} AND CASE WHEN t.failing_since IS NULL THEN t.due <= $2 ELSE $3 = 1 END",
            family::DELIVER.name_sql(&["r.mail"]),
            Hold::None as i64
        );
        let leased = millis(fairpost::now().plus(LEASE).plus(LEASE));
        let query =
            sqlx::query(&query).bind(id).bind(leased).bind(i64::from(with_failed)).bind(i64::from(number));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("created").map(time)).collect()
    }
}

/// Lets the invitations go that a stop has kept back. A task that is running is left alone: it would be run twice.
pub(super) async fn release(connection: &mut AnyConnection, id: &str, now: Timestamp) -> Result<()> {
    let is_stopped = format!("mailing = $1 AND held = {}", Hold::Stopped as i64);
    let hurry = format!(
        "UPDATE tasks SET due = $2, {DEQUEUE} WHERE tries = 0 AND name IN \
         (SELECT {} FROM mailing_rows WHERE {is_stopped} UNION SELECT {} FROM mailing_rows WHERE {is_stopped})",
        family::DELIVER.name_sql(&["mail"]),
        family::REINVITE.name_sql(&["mail", &format!("'{}'", Attempt::default())])
    );
    sqlx::query(&hurry).bind(id).bind(millis(now)).execute(&mut *connection).await?;
    // A summary may have counted the hold as an obstacle, which must not hide the next one.
    let release = format!(
        "UPDATE mailing_rows SET held = {}, told = CASE WHEN told > reports THEN reports ELSE told END \
         WHERE {is_stopped}",
        Hold::None as i64
    );
    sqlx::query(&release).bind(id).execute(connection).await.map(drop)
}
