//! Finds the invitations and mailings that have waited for too long, and records who has heard of them.

use fairpost::{Address, Timestamp};
use sqlx::Row as _;

use super::columns::MAIL;
use super::{Result, Store, address, millis, number};
use crate::model::Mail;

const BATCH: u32 = 200;

/// The values of `mails.delay`.
enum Delay {
    Unrecorded = 0,
    NoticeDue = 1,
    /// The sender has been notified, or needs no notice.
    Settled = 2,
}

/// The SQL condition that an invitation is known not to have left, although it should. `$1` is the time.
fn is_unsent(delay: Delay) -> String {
    format!(
        "delay = {} AND stage = 'sealed' AND restored = 0 AND {} AND {} \
         AND NOT EXISTS (SELECT 1 FROM return_paths WHERE mail = mails.id AND offered IS NOT NULL)",
        delay as i64,
        Mail::may_invite_sql("$1"),
        super::mailings::may_leave_sql()
    )
}

impl Store {
    /// Some of the unsent mails from before `before` whose delay is not on record. A row's wait begins again when its
    /// mailing is resumed.
    pub(crate) async fn newly_delayed(&self, now: Timestamp, before: Timestamp) -> Result<Vec<Mail>> {
        let query = format!(
            "SELECT {MAIL} FROM mails WHERE created <= $2 AND {} AND NOT EXISTS \
             (SELECT 1 FROM mailing_rows r JOIN mailings g ON g.id = r.mailing WHERE r.mail = mails.id \
             AND g.started > $2) LIMIT {BATCH}",
            is_unsent(Delay::Unrecorded)
        );
        self.fetch_mails(sqlx::query(&query).bind(millis(now)).bind(millis(before))).await
    }

    pub(crate) async fn record_delay(&self, mail: &Mail, is_to_be_told: bool) -> Result<()> {
        let delay = if is_to_be_told { Delay::NoticeDue } else { Delay::Settled };
        let update =
            sqlx::query("UPDATE mails SET delay = $2 WHERE id = $1 AND delay = $3").bind(mail.id.clone());
        self.database.change_with(update.bind(delay as i64).bind(Delay::Unrecorded as i64)).await
    }

    /// The senders who have not heard of a delay.
    pub(crate) async fn untold_senders(&self, now: Timestamp) -> Result<Vec<Address>> {
        let query = format!("SELECT DISTINCT sender FROM mails WHERE {}", is_unsent(Delay::NoticeDue));
        let rows = self.database.fetch_all(sqlx::query(&query).bind(millis(now))).await?;
        rows.iter().map(|row| address(row, "sender")).collect()
    }

    /// The oldest of the delayed mails that their sender has not heard of, and the number of all.
    pub(crate) async fn untold_delays(
        &self,
        sender: &Address,
        now: Timestamp,
        limit: usize,
    ) -> Result<(Vec<Mail>, usize)> {
        let mails = format!("FROM mails WHERE lower(sender) = $2 AND {}", is_unsent(Delay::NoticeDue));
        let queries = [
            format!("SELECT {MAIL} {mails} ORDER BY created, id LIMIT {limit}"),
            format!("SELECT COUNT(*) AS number {mails}"),
        ];
        let [oldest, count] = queries
            .each_ref()
            .map(|query| sqlx::query(query).bind(millis(now)).bind(sender.as_str().to_ascii_lowercase()));
        let count = number(&self.database.fetch_all(count).await?)?;
        Ok((self.fetch_mails(oldest).await?, count as usize))
    }

    pub(crate) async fn mark_delays_told(&self, sender: &Address, before: Timestamp) -> Result<()> {
        let update = "UPDATE mails SET delay = $3 WHERE stage = 'sealed' AND delay = $4 \
                      AND lower(sender) = $1 AND created <= $2";
        let update = sqlx::query(update).bind(sender.as_str().to_ascii_lowercase()).bind(millis(before));
        self.database
            .execute(update.bind(Delay::Settled as i64).bind(Delay::NoticeDue as i64))
            .await
            .map(drop)
    }

    /// The ids of the mailings that were started before this time, and not looked at since.
    pub(crate) async fn mailings_to_check(&self, before: Timestamp) -> Result<Vec<String>> {
        let query = format!(
            "SELECT id FROM mailings WHERE checked < started AND started <= $1 ORDER BY started DESC LIMIT {BATCH}"
        );
        let rows = self.database.fetch_all(sqlx::query(&query).bind(millis(before))).await?;
        rows.iter().map(|row| row.try_get("id")).collect()
    }

    pub(crate) async fn mark_mailing_checked(&self, id: &str, started: Timestamp) -> Result<()> {
        let update = sqlx::query("UPDATE mailings SET checked = $2 WHERE id = $1");
        self.database.execute(update.bind(id).bind(millis(started))).await.map(drop)
    }
}
