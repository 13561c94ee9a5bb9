//! Finds the invitations and mailings that have waited for too long, and records who has heard of them.

use fairpost::{Address, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::columns::MAIL_COLUMNS;
use super::{Result, Store, address, millis, read_count};
use crate::model::{Mail, MailingId};

const BATCH_SIZE: u32 = 200;

/// The values of `mails.delay`.
enum Delay {
    Unrecorded = 0,
    NoticeDue = 1,
    /// The sender has been notified, or needs no notice.
    Settled = 2,
}

/// The SQL condition for mails in this state of `delay` whose invitation is due, and certainly unsent: no restore and
/// no submission to the relay (`offered`) puts that in doubt. `$1` is the current time.
fn is_unsent_sql(delay: Delay) -> String {
    format!(
        "delay = {} AND stage = 'sealed' AND restored = 0 AND {} AND {} \
         AND NOT EXISTS (SELECT 1 FROM return_paths WHERE mail = mails.id AND offered IS NOT NULL)",
        delay as i64,
        Mail::may_invite_sql("$1"),
        super::mailings::is_sendable_sql()
    )
}

impl Store {
    /// A batch of the unsent mails, created by `cutoff`, whose delay is not recorded yet. For a mailing's mail, the
    /// wait begins again when the mailing is resumed.
    pub(crate) async fn newly_delayed(&self, now: Timestamp, cutoff: Timestamp) -> Result<Vec<Mail>> {
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE created <= $2 AND {} AND NOT EXISTS \
             (SELECT 1 FROM mailing_rows r JOIN mailings g ON g.id = r.mailing WHERE r.mail = mails.id \
             AND g.started > $2) LIMIT {BATCH_SIZE}",
            is_unsent_sql(Delay::Unrecorded)
        );
        self.fetch_mails(sqlx::query(AssertSqlSafe(query.as_str())).bind(millis(now)).bind(millis(cutoff)))
            .await
    }

    pub(crate) async fn record_delay(&self, mail: &Mail, needs_notice: bool) -> Result<()> {
        let delay = if needs_notice { Delay::NoticeDue } else { Delay::Settled };
        let update =
            sqlx::query("UPDATE mails SET delay = $2 WHERE id = $1 AND delay = $3").bind(mail.id.clone());
        self.database.commit_statement(update.bind(delay as i64).bind(Delay::Unrecorded as i64)).await
    }

    /// The senders who have yet to be notified of a delay.
    pub(crate) async fn senders_with_unreported_delays(&self, now: Timestamp) -> Result<Vec<Address>> {
        let query = format!("SELECT DISTINCT sender FROM mails WHERE {}", is_unsent_sql(Delay::NoticeDue));
        let rows =
            self.database.fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(millis(now))).await?;
        rows.iter().map(|row| address(row, "sender")).collect()
    }

    /// The oldest delayed mails of which this sender has not been notified, and the total number of such mails.
    pub(crate) async fn unreported_delays(
        &self,
        sender: &Address,
        now: Timestamp,
        limit: usize,
    ) -> Result<(Vec<Mail>, usize)> {
        let from_mails =
            format!("FROM mails WHERE lower(sender) = $2 AND {}", is_unsent_sql(Delay::NoticeDue));
        let queries = [
            format!("SELECT {MAIL_COLUMNS} {from_mails} ORDER BY created, id LIMIT {limit}"),
            format!("SELECT COUNT(*) AS number {from_mails}"),
        ];
        let [oldest_query, count_query] = queries.each_ref().map(|query| {
            sqlx::query(AssertSqlSafe(query.as_str()))
                .bind(millis(now))
                .bind(sender.as_str().to_ascii_lowercase())
        });
        let count = read_count(&self.database.fetch_all(count_query).await?)?;
        Ok((self.fetch_mails(oldest_query).await?, count as usize))
    }

    pub(crate) async fn mark_delays_reported(&self, sender: &Address, cutoff: Timestamp) -> Result<()> {
        let update = "UPDATE mails SET delay = $3 WHERE stage = 'sealed' AND delay = $4 \
                      AND lower(sender) = $1 AND created <= $2";
        let update = sqlx::query(update).bind(sender.as_str().to_ascii_lowercase()).bind(millis(cutoff));
        self.database
            .execute(update.bind(Delay::Settled as i64).bind(Delay::NoticeDue as i64))
            .await
            .map(drop)
    }

    /// The ids of the mailings that were started by `cutoff`, and have not been checked for delays since.
    pub(crate) async fn mailings_to_check(&self, cutoff: Timestamp) -> Result<Vec<MailingId>> {
        let query = format!(
            "SELECT id FROM mailings WHERE checked < started AND started <= $1 ORDER BY started DESC LIMIT {BATCH_SIZE}"
        );
        let rows =
            self.database.fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(millis(cutoff))).await?;
        rows.iter().map(|row| row.try_get("id")).collect()
    }

    /// Records that the mailing has been checked for delayed invitations since its start at `started_at`.
    pub(crate) async fn mark_mailing_checked(&self, id: &MailingId, started_at: Timestamp) -> Result<()> {
        let update = sqlx::query("UPDATE mailings SET checked = $2 WHERE id = $1");
        self.database.execute(update.bind(id).bind(millis(started_at))).await.map(drop)
    }
}
