//! Finds the invitations and mailings that have waited for too long, and records who has heard of them.

use fairpost::{Address, Timestamp};
use sqlx::Row as _;

use super::columns::MAIL;
use super::{Result, Store, address, millis, number};
use crate::model::Mail;

/// Of a mail whose invitation is known not to have left, although it should. `$1` is the time.
const IS_UNSENT: &str = "stage = 'sealed' AND expires > $1 AND detail = '' AND restored = 0 AND link_disabled = 0 \
    AND undecidable IS NULL \
    AND NOT EXISTS (SELECT 1 FROM return_paths WHERE mail = mails.id AND offered IS NOT NULL) \
    AND NOT EXISTS (SELECT 1 FROM mailing_rows WHERE mail = mails.id AND held > 0) \
    AND NOT EXISTS (SELECT 1 FROM tasks WHERE name = 'withdraw:' || mails.id)";
const BATCH: u32 = 200;

impl Store {
    /// Some of the unsent mails from before `before` whose delay is not on record. A row's wait begins again when its
    /// mailing is resumed.
    pub(crate) async fn newly_delayed(&self, now: Timestamp, before: Timestamp) -> Result<Vec<Mail>> {
        let query = format!(
            "SELECT {MAIL} FROM mails WHERE delay = 0 AND created <= $2 AND {IS_UNSENT} AND NOT EXISTS \
             (SELECT 1 FROM mailing_rows r JOIN mailings g ON g.id = r.mailing WHERE r.mail = mails.id \
             AND g.started > $2) LIMIT {BATCH}"
        );
        self.fetch_mails(sqlx::query(&query).bind(millis(now)).bind(millis(before))).await
    }

    pub(crate) async fn record_delay(&self, mail: &Mail, is_to_be_told: bool) -> Result<()> {
        let update = sqlx::query("UPDATE mails SET delay = $2 WHERE id = $1 AND delay = 0");
        self.database
            .change_with(update.bind(mail.id.clone()).bind(if is_to_be_told { 1_i64 } else { 2 }))
            .await
    }

    /// The senders who have not heard of a delay.
    pub(crate) async fn untold_senders(&self, now: Timestamp) -> Result<Vec<Address>> {
        let query = format!("SELECT DISTINCT sender FROM mails WHERE delay = 1 AND {IS_UNSENT}");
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
        let mails = format!("FROM mails WHERE delay = 1 AND lower(sender) = $2 AND {IS_UNSENT}");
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
        let update = "UPDATE mails SET delay = 2 WHERE stage = 'sealed' AND delay = 1 \
                      AND lower(sender) = $1 AND created <= $2";
        let update = sqlx::query(update).bind(sender.as_str().to_ascii_lowercase()).bind(millis(before));
        self.database.execute(update).await.map(drop)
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
