//! Domains whose owner has left. The time of each closing divides a domain's mails among its owners, so closing
//! rewrites no mail (`api::tests::leaving`).

use anyhow::{Context as _, ensure};
use fairpost::{Span, Timestamp};
use serde::Serialize;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::custody::Candidates;
use super::purge::Occasion;
use super::records::Act;
use super::{Database, Result, Store, millis, read_count, time, withdrawals};
use crate::model::Mail;

/// How far in the future a domain's newest mail may be dated. Closing the account waits until that time has passed.
const MAX_SKEW: Span = Span::from_seconds(60);

/// The period in which a domain had one owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    pub from: Timestamp,
    /// When the account was closed; `None` for the current owner.
    pub closed: Option<Timestamp>,
}

impl Tenure {
    /// The SQL condition that a column's time is within this owner's period.
    pub(super) fn contains_sql(self, column: &str) -> String {
        format!("{column} BETWEEN {} AND {}", millis(self.from), self.closed.map_or(i64::MAX, millis))
    }
}

/// What closing an account ends, and what it keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Closing {
    pub api_keys: u64,
    pub webhooks: u64,
    pub sessions: u64,
    pub linked_accounts: u64,
    pub drafts: u64,
    /// Their pages and unsent letters. The sent ones are among the mails.
    pub mailings: u64,
    /// Identities that are retired, and still serve the old mails.
    pub identities: u64,
    /// Mails that are kept.
    pub mails: u64,
    /// Those of them that stay open.
    pub open_mails: u64,
    /// Received mails that are kept.
    pub received_mails: u64,
    /// The mailings' letters that are signed but have not left. They are withdrawn.
    pub unsent_letters: u64,
}

/// The SQL condition that a column has the domain `$1`, or an address in it.
pub(super) fn in_domain_sql(column: &str) -> String {
    format!("({column} = $1 OR substr({column}, length({column}) - length($1)) = '@' || $1)")
}

/// The SQL condition that a column's time is not after `at`, if there is one.
fn not_after_sql(column: &str, at: Option<Timestamp>) -> String {
    format!("{column} <= {}", at.map_or(i64::MAX, millis))
}

/// The SQL condition for the sealed but unsent mails of the mailings that closing the account of the domain `$1`
/// deletes.
fn is_unsent_mailing_mail_sql(at: Option<Timestamp>) -> String {
    format!(
        "stage = 'sealed' AND id IN (SELECT mail FROM mailing_rows WHERE state = 'sent' AND mailing IN \
         (SELECT id FROM mailings WHERE domain = $1 AND {}))",
        not_after_sql("created", at)
    )
}

impl Store {
    /// The period of a domain's current owner (`index` 0), or of the `index`-th owner before him.
    pub(crate) async fn ownership_period(&self, domain: &str, index: u32) -> Result<Tenure> {
        self.database.ownership_period(domain, index).await
    }

    /// The ownership period that a command means: the latest owner's, or that of the `former`-th newest closed account.
    ///
    /// # Errors
    ///
    /// When there is no such account, or the database can't be read.
    pub async fn choose_tenure(
        &self,
        domain: &str,
        is_customer: bool,
        former: Option<u32>,
    ) -> anyhow::Result<Tenure> {
        let periods = self.database.ownership_periods(domain).await?;
        let closed_count = periods.len() - 1;
        let index = match former {
            Some(index) => index as usize,
            None if is_customer || closed_count == 0 => 0,
            None => (self.preview_closing(domain).await? == Closing::default()).into(),
        };
        periods
            .get(index)
            .copied()
            .with_context(|| format!("--former {index}: {domain} has {closed_count} closed accounts"))
    }

    /// What [`Store::close_account_at`] would affect.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn preview_closing(&self, domain: &str) -> Result<Closing> {
        self.database.preview_closing_at(domain, None).await
    }

    /// The current identities that closing the domain's account would deactivate, encrypted.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn identities_to_retire(&self, domain: &str, at: Option<Timestamp>) -> Result<Vec<Vec<u8>>> {
        let (address_filter, created_filter) = (in_domain_sql("address"), not_after_sql("created", at));
        let query = format!(
            "SELECT identity FROM customers WHERE {address_filter} AND {created_filter} ORDER BY address"
        );
        let rows = self
            .database
            .fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query.as_str())).bind(domain))
            .await?;
        rows.iter().map(|row| row.try_get("identity")).collect()
    }

    #[cfg(test)]
    pub(crate) async fn close_account(&self, domain: &str) -> anyhow::Result<()> {
        self.close_account_at(domain, None).await
    }

    /// When the account counts as closed: at the time `at`, or else now.
    ///
    /// # Errors
    ///
    /// When that time is in the future or in a closed account, or a mail is dated in the future.
    pub async fn closing_time(&self, domain: &str, at: Option<Timestamp>) -> anyhow::Result<Timestamp> {
        let now = self.database.earliest_now().await?;
        if let Some(at) = at {
            ensure!(at <= now, "--at is in the future (it is {now})");
            let from = self.ownership_period(domain, 0).await?.from;
            ensure!(from <= at, "{domain} has an account that was closed at {from}: give a later time");
            return Ok(at);
        }
        // A gateway's clock may be ahead of this one.
        let query = sqlx::query(
            "SELECT COALESCE(MAX(created), 0) AS number FROM (SELECT MAX(created) AS created FROM mails \
             WHERE domain = $1 UNION SELECT MAX(created) FROM received_mails WHERE domain = $1 AND created <= $2) \
             AS newest",
        );
        // Another provider dates its mails itself, and must not be able to block the closing.
        let query = query.bind(domain).bind(millis(now.plus(MAX_SKEW)));
        let newest_mail_at = time(read_count(&self.database.fetch_all(query).await?)?.try_into()?);
        ensure!(
            newest_mail_at <= now.plus(MAX_SKEW),
            "{domain} has a mail dated {newest_mail_at}, so closing would also hide a new owner's mails until then: \
             correct this machine's clock, wait, or export that mail and erase its sender with `customer remove`"
        );
        Ok(newest_mail_at.max(now))
    }

    /// Ends all access of a domain's owner, and hides his mails from later ones, in one transaction. What was created
    /// after the time `at` stays with the next owner.
    ///
    /// # Errors
    ///
    /// When the database can't be written or has a newer schema, and those of [`Store::closing_time`].
    pub async fn close_account_at(&self, domain: &str, at: Option<Timestamp>) -> anyhow::Result<()> {
        self.database.expect_known_schema().await?;
        let closed_at = self.closing_time(domain, at).await?;
        Box::pin(self.close_account_as_of(domain, closed_at, at.is_some())).await
    }

    /// `is_backdated` is whether a next owner may have used the domain since `closed_at`.
    pub(super) async fn close_account_as_of(
        &self,
        domain: &str,
        closed_at: Timestamp,
        is_backdated: bool,
    ) -> anyhow::Result<()> {
        let (at, now) = (is_backdated.then_some(closed_at), self.database.earliest_now().await?);
        self.execute_all(&self.closing_statements(closed_at, at, now), domain).await?;
        let act = Act::CloseAccount { domain: domain.to_owned(), closed: millis(closed_at), is_backdated };
        Box::pin(self.record_act(act)).await?;
        // Mails are dated in whole seconds. Wait for the next second, so that a new owner's mail is dated after this.
        let wait_millis = (closed_at.millis() / 1000 * 1000 + 1000).saturating_sub(now.millis());
        tokio::time::sleep(std::time::Duration::from_millis(wait_millis)).await;
        let has_rows = format!(
            "domain = $1 AND created <= {} AND (EXISTS (SELECT 1 FROM api_events WHERE mail = mails.id) \
             OR EXISTS (SELECT 1 FROM mailing_rows WHERE mail = mails.id))",
            millis(closed_at)
        );
        let candidates = Candidates::new("mails", "created", has_rows).with_key(domain);
        self.purge_all(candidates, Occasion::RecordedChange).await?;
        // Leave the draft files to the cleanup if the file store is unmounted, or some may be the next owner's.
        if at.is_none() && self.check_files_match_database().await.is_ok() {
            self.remove_draft_files_by("domain", domain).await?;
        }
        Ok(())
    }

    /// The SQL that closes an account. All sessions and linked accounts end: a next owner's users just sign in again.
    fn closing_statements(&self, closed_at: Timestamp, at: Option<Timestamp>, now: Timestamp) -> Vec<String> {
        let ([owner_filter, address_filter], created_filter) =
            (["owner", "address"].map(in_domain_sql), not_after_sql("created", at));
        let owner_filter = format!("{owner_filter} AND {created_filter}");
        let from_customers = format!("FROM customers WHERE {address_filter} AND {created_filter}");
        let from_mailings = format!("FROM mailings WHERE domain = $1 AND {created_filter}");
        let position_function = if self.database.is_sqlite() { "instr" } else { "strpos" };
        let retire_identities = |time| {
            format!(
                "INSERT INTO retired_identities (hash, retired, identity) \
                 SELECT hash, {time}, identity {from_customers}"
            )
        };
        let month: String = at.map_or("9999-99".to_owned(), |at| at.to_string().chars().take(7).collect());
        let closed_millis = closed_at.millis();
        let unsent_mail_filter = format!(
            "{} AND NOT EXISTS ({})",
            is_unsent_mailing_mail_sql(at),
            withdrawals::queued_withdrawal_sql()
        );
        let [record_withdrawals, queue_withdrawals] =
            withdrawals::by_provider_sql(&unsent_mail_filter, &now.millis().to_string());
        let mut statements = vec![
            format!("INSERT INTO closed_accounts (closed_domain, closed) VALUES ($1, {closed_millis})"),
            format!("DELETE FROM api_keys WHERE {owner_filter}"),
            format!(
                "DELETE FROM api_calls WHERE webhook IN (SELECT id FROM api_webhooks WHERE {owner_filter})"
            ),
            format!("DELETE FROM api_webhooks WHERE {owner_filter}"),
            format!(
                "DELETE FROM api_requests WHERE {created_filter} AND {}",
                in_domain_sql(&format!("rtrim(substr(name, 1, {position_function}(name, ' ')))"))
            ),
            format!("DELETE FROM portal_sessions WHERE {address_filter}"),
            format!("DELETE FROM portal_accounts WHERE {address_filter}"),
            format!("DELETE FROM portal_drafts WHERE {address_filter} AND {}", not_after_sql("changed", at)),
            record_withdrawals,
            queue_withdrawals,
            format!(
                "DELETE FROM mailing_rows WHERE state <> 'sent' AND mailing IN (SELECT id {from_mailings})"
            ),
            format!("DELETE {from_mailings}"),
            format!(
                "UPDATE mailings SET author = '', letter = NULL WHERE {} AND {created_filter}",
                in_domain_sql("author")
            ),
            format!("DELETE FROM portal_codes WHERE address_hash IN (SELECT hash {from_customers})"),
            retire_identities(closed_millis),
        ];
        // The next owner may have sent with these keys, and his mails must outlive an erasure of the closed account.
        statements.extend(at.map(|_| retire_identities(now.millis().max(closed_millis + 1))));
        statements.extend([
            format!(
                "UPDATE retired_identities SET domain = $1 \
                     WHERE hash IN (SELECT hash FROM customers WHERE {address_filter})"
            ),
            format!("DELETE {from_customers}"),
            format!(
                "UPDATE usage_counts SET account_closed = {closed_millis} WHERE domain = $1 \
                 AND account_closed = 0 AND month <= '{month}'"
            ),
            format!("DELETE FROM mail_sizes WHERE domain = $1 AND {created_filter}"),
            "DELETE FROM daily_counts WHERE domain = $1".to_owned(),
        ]);
        statements
    }

    /// Runs statements with this `$1` in one transaction, without a time limit.
    pub(super) async fn execute_all(&self, statements: &[String], key: &str) -> Result<()> {
        let mut transaction = self.database.begin().await?;
        for statement in statements {
            sqlx::query(AssertSqlSafe(statement.as_str())).bind(key).execute(&mut *transaction).await?;
        }
        transaction.commit().await
    }
}

impl Database {
    async fn ownership_period(&self, domain: &str, index: u32) -> Result<Tenure> {
        self.ownership_periods(domain).await?.get(index as usize).copied().ok_or(sqlx::Error::RowNotFound)
    }

    /// The periods of a domain's owners, the newest first.
    pub(super) async fn ownership_periods(&self, domain: &str) -> Result<Vec<Tenure>> {
        let query =
            sqlx::query("SELECT closed FROM closed_accounts WHERE closed_domain = $1 ORDER BY closed DESC");
        let (mut periods, mut period_end) = (Vec::new(), None);
        for row in self.fetch_all(query.bind(domain)).await? {
            let closed_at = time(row.try_get("closed")?);
            periods.push(Tenure {
                from: closed_at.plus(Span::from_millis(1)),
                closed: period_end.replace(closed_at),
            });
        }
        periods.push(Tenure { from: Timestamp::EPOCH, closed: period_end });
        Ok(periods)
    }

    /// What [`Store::close_account_at`] would affect.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn preview_closing_at(&self, domain: &str, at: Option<Timestamp>) -> Result<Closing> {
        let count = async |table: &str, condition: &str| {
            let query = format!("SELECT COUNT(*) AS number FROM {table} WHERE {condition}");
            read_count(
                &self
                    .fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query.as_str())).bind(domain))
                    .await?,
            )
        };
        let ([owner_filter, address_filter], created_filter) =
            (["owner", "address"].map(in_domain_sql), not_after_sql("created", at));
        let (owner_filter, period) =
            (format!("{owner_filter} AND {created_filter}"), self.ownership_period(domain, 0).await?);
        let mail_filter =
            format!("domain = $1 AND {}", Tenure { closed: at, ..period }.contains_sql("created"));
        let is_unsent = is_unsent_mailing_mail_sql(at);
        Ok(Closing {
            api_keys: count("api_keys", &owner_filter).await?,
            webhooks: count("api_webhooks", &owner_filter).await?,
            sessions: count("portal_sessions", &address_filter).await?,
            linked_accounts: count("portal_accounts", &address_filter).await?,
            drafts: count(
                "portal_drafts",
                &format!("{address_filter} AND sent = 0 AND {}", not_after_sql("changed", at)),
            )
            .await?,
            mailings: count("mailings", &format!("domain = $1 AND {created_filter}")).await?,
            identities: count("customers", &format!("{address_filter} AND {created_filter}")).await?,
            mails: count("mails", &mail_filter).await?,
            open_mails: count(
                "mails",
                &format!("{mail_filter} AND {} AND NOT ({is_unsent})", Mail::is_open_sql()),
            )
            .await?,
            received_mails: count("received_mails", &mail_filter).await?,
            unsent_letters: count("mails", &is_unsent).await?,
        })
    }
}
