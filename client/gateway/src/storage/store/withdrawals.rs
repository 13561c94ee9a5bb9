//! Withdrawals that a sender or the support desk has asked for. One is pending for as long as its task exists.

use fairpost::Timestamp;
use sqlx::Row as _;

use super::closed_accounts::Tenure;
use super::columns::MAIL_COLUMNS;
use super::records::Act;
use super::staff_actions::SUPPORT_ACTOR;
use super::{Result, Store, millis, read_count, tasks};
use crate::model::mail_state::HAS_VERDICT;
use crate::model::{AddressOrDomain, Exchange, Mail, MailAction, TaskKind};

/// Selects the queued withdrawal of a row of `mails`: 1 if somebody has asked for it, and 0 after a bounce.
pub(super) fn queued_withdrawal_sql() -> String {
    format!("SELECT awaited FROM tasks WHERE name = {}", TaskKind::Withdraw.name_sql(&["mails.id"]))
}

/// The statements that record, and then queue, the provider's withdrawal of the mails that meet a condition.
pub(super) fn by_provider_sql(condition: &str, now: &str) -> [String; 2] {
    let record = format!(
        "INSERT INTO timeline (exchange, step, happened, detail) \
         SELECT exchange, 'staff_withdraw', {now}, '{SUPPORT_ACTOR}' FROM mails WHERE {condition} \
         ON CONFLICT DO NOTHING"
    );
    let queue = format!(
        "INSERT INTO tasks (name, due, tries, awaited) SELECT {}, {now}, 0, 1 FROM mails WHERE {condition} {}",
        TaskKind::Withdraw.name_sql(&["id"]),
        tasks::on_conflict_prioritize()
    );
    [record, queue]
}

impl Store {
    /// The mail of this exchange, if it has a verdict or somebody has requested its withdrawal.
    pub(crate) async fn decided_or_withdrawing_mail(&self, exchange: &Exchange) -> Result<Option<Mail>> {
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE exchange = $1 AND ({HAS_VERDICT} OR ({}) = 1)",
            queued_withdrawal_sql()
        );
        Ok(self.fetch_mails(sqlx::query(sqlx::AssertSqlSafe(query.as_str())).bind(exchange)).await?.pop())
    }

    /// Queues a withdrawal that somebody has asked for.
    pub(crate) async fn request_withdrawal(
        &self,
        mail: &Mail,
        is_by_provider: bool,
        notifies_recipient: bool,
    ) -> Result<()> {
        self.make_due_now(&MailAction::Withdraw.on(&mail.id)).await?;
        let exchanges = vec![mail.exchange.clone()];
        Box::pin(self.record_act(Act::Withdraw { exchanges, is_by_provider, notifies_recipient })).await
    }

    /// [`Store::withdraw_all_in`] for the domain's current owner.
    #[cfg(test)]
    pub(crate) async fn withdraw_all(
        &self,
        senders: &AddressOrDomain,
        since: Timestamp,
        is_dry_run: bool,
    ) -> Result<u64> {
        self.withdraw_all_in(senders, self.ownership_period(senders.domain(), 0).await?, since, is_dry_run)
            .await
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
        ownership_period: Tenure,
        since: Timestamp,
        is_dry_run: bool,
    ) -> Result<u64> {
        let condition = format!(
            "domain = $1 AND $2 IN (domain, lower(sender)) AND created >= $3 AND {} AND {}",
            Mail::is_answerable_sql("$4"),
            ownership_period.contains_sql("created")
        );
        let count = format!("SELECT COUNT(*) AS number FROM mails WHERE {condition}");
        let [record, queue] = by_provider_sql(&condition, "$4");
        let select = format!("SELECT exchange FROM mails WHERE {condition}");
        let [count, select, queue, record] = [&count, &select, &queue, &record].map(|text| {
            let query = sqlx::query(sqlx::AssertSqlSafe(text.as_str()))
                .bind(senders.domain())
                .bind(senders.to_string().to_ascii_lowercase());
            // Mails are dated in whole seconds.
            query.bind(millis(since) / 1000 * 1000).bind(millis(fairpost::now()))
        });
        if is_dry_run {
            return read_count(&self.database.fetch_with_scan_timeout(count).await?);
        }
        if ownership_period.closed.is_none() {
            self.stop_mailings(senders).await?;
        }
        let mut transaction = self.database.begin().await?;
        record.execute(&mut *transaction).await?;
        let queued_count = queue.execute(&mut *transaction).await?.rows_affected();
        let rows = select.fetch_all(&mut *transaction).await?;
        transaction.commit().await?;
        let exchanges = rows.iter().map(|row| row.try_get("exchange")).collect::<Result<_>>()?;
        Box::pin(self.record_act(Act::Withdraw {
            exchanges,
            is_by_provider: true,
            notifies_recipient: false,
        }))
        .await?;
        Ok(queued_count)
    }
}
