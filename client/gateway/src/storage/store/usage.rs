//! Counts of mails and SMS by sender and month, for billing. They outlast the mails.

use fairpost::{Address, Timestamp};
use serde::Serialize;
use sqlx::AssertSqlSafe;
use sqlx::{AnyConnection, Row as _};
use utoipa::ToSchema;

use super::closed_accounts::Tenure;
use super::{Result, Store};
use crate::model::{AddressOrDomain, domain};

const SHARDS: u8 = 8;

/// What one sender used in one month.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Usage {
    /// The calendar month, in UTC.
    #[schema(example = "2026-03")]
    pub month: String,
    /// The customer domain.
    #[schema(example = "example.org")]
    pub domain: String,
    /// The sender; null for the sum of senders who were erased.
    #[schema(required, format = Email, example = "anna@example.org")]
    pub sender: Option<String>,
    /// Mails submitted: one for each recipient.
    #[schema(example = 1200)]
    pub mails: u64,
    /// Codes sent by SMS.
    #[schema(example = 85)]
    pub sms: u64,
}

impl Store {
    /// The usage of one owner or of all, in one month (`2026-03`) or in all; the newest month first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn usage(&self, owner: Option<&AddressOrDomain>, month: Option<&str>) -> Result<Vec<Usage>> {
        self.sum_usage("true", owner, month).await
    }

    /// Like `usage`, without that of the domain's former owners.
    pub(crate) async fn current_owner_usage(
        &self,
        owner: &AddressOrDomain,
        month: Option<&str>,
    ) -> Result<Vec<Usage>> {
        self.sum_usage("account_closed = 0", Some(owner), month).await
    }

    /// Sums the counters that meet an SQL condition.
    async fn sum_usage(
        &self,
        condition: &str,
        owner: Option<&AddressOrDomain>,
        month: Option<&str>,
    ) -> Result<Vec<Usage>> {
        let (domain, sender) = match owner {
            Some(AddressOrDomain::Address(address)) => (domain(address), address.as_str()),
            Some(AddressOrDomain::Domain(name)) => (name.as_str(), ""),
            None => ("", ""),
        };
        let by_domain = if owner.is_some() { "domain = $1" } else { "$1 = ''" };
        let query = format!(
            "SELECT month, domain, sender, CAST(SUM(mails) AS BIGINT) AS mails, CAST(SUM(sms) AS BIGINT) AS sms \
             FROM usage_counts WHERE {by_domain} AND (sender = $2 OR $2 = '') AND (month = $3 OR $3 = '') \
             AND {condition} GROUP BY month, domain, sender ORDER BY month DESC, domain, sender"
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(domain)
            .bind(sender.to_ascii_lowercase())
            .bind(month.unwrap_or_default());
        let read = |row: &sqlx::any::AnyRow| {
            Ok(Usage {
                month: row.try_get("month")?,
                domain: row.try_get("domain")?,
                sender: Some(row.try_get::<String, _>("sender")?).filter(|sender| !sender.is_empty()),
                mails: row.try_get::<i64, _>("mails")?.unsigned_abs(),
                sms: row.try_get::<i64, _>("sms")?.unsigned_abs(),
            })
        };
        self.database.fetch_with_scan_timeout(query).await?.iter().map(read).collect()
    }

    pub(crate) async fn count_sms(&self, sender: &Address) -> Result<()> {
        let (sender, now) = (sender.clone(), fairpost::now());
        self.database
            .transact(move |connection| {
                Box::pin(async move { increment(connection, &sender, now, 0, 1).await })
            })
            .await
    }
}

/// Whether this is a month in the format that [`Store::usage`] expects.
pub fn is_month(text: &str) -> bool {
    text.len() == 7 && format!("{text}-01").parse::<jiff::civil::Date>().is_ok()
}

/// Adds to a sender's monthly counts, in a random shard so that concurrent submissions don't wait for one row lock.
pub(super) async fn increment(
    connection: &mut AnyConnection,
    sender: &Address,
    at: Timestamp,
    mails: i64,
    sms: i64,
) -> Result<()> {
    let month: String = at.to_string().chars().take(7).collect();
    let upsert = "INSERT INTO usage_counts (domain, month, sender, shard, mails, sms) VALUES ($1, $2, $3, $4, $5, $6) \
                  ON CONFLICT (domain, month, sender, account_closed, shard) \
                  DO UPDATE SET mails = usage_counts.mails + $5, sms = usage_counts.sms + $6";
    let upsert =
        sqlx::query(upsert).bind(domain(sender)).bind(month).bind(sender.as_str().to_ascii_lowercase());
    upsert
        .bind(i64::from(rand::random::<u8>() % SHARDS))
        .bind(mails)
        .bind(sms)
        .execute(connection)
        .await
        .map(drop)
}

/// Statements that remove the addresses that match an SQL condition from the counts. The totals stay the same.
pub(super) fn anonymize(senders: &str, ownership_period: Tenure) -> [String; 2] {
    let closed_millis = ownership_period.closed.map_or(0, super::millis);
    let rows = format!("FROM usage_counts WHERE {senders} AND account_closed = {closed_millis}");
    let add = format!(
        "INSERT INTO usage_counts (domain, month, sender, account_closed, shard, mails, sms) \
         SELECT domain, month, '', {closed_millis}, shard, SUM(mails), SUM(sms) {rows} GROUP BY domain, month, shard \
         ON CONFLICT (domain, month, sender, account_closed, shard) \
         DO UPDATE SET mails = usage_counts.mails + excluded.mails, sms = usage_counts.sms + excluded.sms"
    );
    [add, format!("DELETE {rows}")]
}
