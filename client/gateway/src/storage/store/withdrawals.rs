//! Withdrawals that a sender or the support desk has asked for. One is pending for as long as its task exists.

use fairpost::Timestamp;

use super::closed_accounts::Tenure;
use super::columns::MAIL;
use super::staff_actions::SUPPORT;
use super::{Result, Store, millis, number, tasks};
use crate::model::mail_state::HAS_VERDICT;
use crate::model::task::family;
use crate::model::{AddressOrDomain, Mail};

/// Selects the queued withdrawal of a row of `mails`: 1 if somebody has asked for it, and 0 after a bounce.
pub(super) fn task_sql() -> String {
    format!("SELECT awaited FROM tasks WHERE name = {}", family::WITHDRAW.name_sql(&["mails.id"]))
}

/// The statements that record, and then queue, the provider's withdrawal of the mails that meet a condition.
pub(super) fn by_provider_sql(condition: &str, now: &str) -> [String; 2] {
    let record = format!(
        "INSERT INTO timeline (exchange, step, happened, detail) \
         SELECT exchange, 'staff_withdraw', {now}, '{SUPPORT}' FROM mails WHERE {condition} ON CONFLICT DO NOTHING"
    );
    let queue = format!(
        "INSERT INTO tasks (name, due, tries, awaited) SELECT {}, {now}, 0, 1 FROM mails WHERE {condition} {}",
        family::WITHDRAW.name_sql(&["id"]),
        tasks::or_hurry()
    );
    [record, queue]
}

impl Store {
    /// The mail of this exchange as it is now, if it has such a withdrawal or has ended.
    pub(crate) async fn stopped_mail(&self, exchange: &str) -> Result<Option<Mail>> {
        let query = format!(
            "SELECT {MAIL} FROM mails WHERE exchange = $1 AND ({HAS_VERDICT} OR ({}) = 1)",
            task_sql()
        );
        Ok(self.fetch_mails(sqlx::query(&query).bind(exchange)).await?.pop())
    }

    /// [`Store::withdraw_all_in`] for the domain's current owner.
    ///
    /// # Errors
    ///
    /// The same.
    pub async fn withdraw_all(
        &self,
        senders: &AddressOrDomain,
        since: Timestamp,
        is_dry_run: bool,
    ) -> Result<u64> {
        self.withdraw_all_in(senders, self.tenure(senders.domain(), 0).await?, since, is_dry_run).await
    }

    /// Has the support desk withdraw all open mails that these senders submitted under one owner at or after `since`,
    /// in one transaction, and stops their mailings. Returns their number.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn withdraw_all_in(
        &self,
        senders: &AddressOrDomain,
        tenure: Tenure,
        since: Timestamp,
        is_dry_run: bool,
    ) -> Result<u64> {
        let condition = format!(
            "domain = $1 AND $2 IN (domain, lower(sender)) AND created >= $3 AND {} AND {}",
            Mail::is_answerable_sql("$4"),
            tenure.contains("created")
        );
        let count = format!("SELECT COUNT(*) AS number FROM mails WHERE {condition}");
        let [record, queue] = by_provider_sql(&condition, "$4");
        let [count, queue, record] = [&count, &queue, &record].map(|text| {
            let query =
                sqlx::query(text).bind(senders.domain()).bind(senders.to_string().to_ascii_lowercase());
            // Mails are dated in whole seconds.
            query.bind(millis(since) / 1000 * 1000).bind(millis(fairpost::now()))
        });
        if is_dry_run {
            return number(&self.database.scan(count).await?);
        }
        if tenure.closed.is_none() {
            self.stop_mailings(senders).await?;
        }
        let mut transaction = self.database.begin().await?;
        record.execute(&mut *transaction).await?;
        let queued = queue.execute(&mut *transaction).await?.rows_affected();
        transaction.commit().await?;
        Ok(queued)
    }
}
