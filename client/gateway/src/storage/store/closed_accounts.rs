//! Domains whose owner has left. The time of each closing divides a domain's mails among its owners, so closing
//! rewrites no mail (`api::tests::leaving`).

use anyhow::{Context as _, ensure};
use fairpost::{Span, Timestamp};
use serde::Serialize;
use sqlx::Row as _;

use super::usage::SHARDS;
use super::{Result, Store, millis, number, time};

/// Closing waits for so long at most, until the time of the domain's newest mail has passed.
const MAX_SKEW: Span = Span::from_seconds(60);

/// The period in which a domain had one owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    pub from: Timestamp,
    /// When the account was closed; `None` for the current owner.
    pub closed: Option<Timestamp>,
}

impl Tenure {
    /// The SQL condition that a time is within it.
    pub(super) fn contains(self, column: &str) -> String {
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
    /// Those of them that have no verdict yet.
    pub open_mails: u64,
}

/// The SQL condition that a column has the domain `$1`, or an address in it.
pub(super) fn in_domain(column: &str) -> String {
    format!("({column} = $1 OR substr({column}, length({column}) - length($1)) = '@' || $1)")
}

impl Store {
    /// The tenure of the current owner, or of the one `back` owners earlier.
    pub(crate) async fn tenure(&self, domain: &str, back: u32) -> Result<Tenure> {
        self.tenures(domain).await?.get(back as usize).copied().ok_or(sqlx::Error::RowNotFound)
    }

    /// The newest first.
    async fn tenures(&self, domain: &str) -> Result<Vec<Tenure>> {
        let query =
            sqlx::query("SELECT closed FROM closed_accounts WHERE closed_domain = $1 ORDER BY closed DESC");
        let (mut tenures, mut closed) = (Vec::new(), None);
        for row in self.database.fetch_all(query.bind(domain)).await? {
            let earlier = time(row.try_get("closed")?);
            tenures
                .push(Tenure { from: earlier.plus(Span::from_millis(1)), closed: closed.replace(earlier) });
        }
        tenures.push(Tenure { from: Timestamp::EPOCH, closed });
        Ok(tenures)
    }

    /// The tenure that a command means: the latest owner's, or that of the `former`-th newest closed account.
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
        let tenures = self.tenures(domain).await?;
        let closed = tenures.len() - 1;
        let back = match former {
            Some(back) => back as usize,
            None if is_customer || closed == 0 => 0,
            None => (self.preview_closing(domain).await? == Closing::default()).into(),
        };
        tenures
            .get(back)
            .copied()
            .with_context(|| format!("--former {back}: {domain} has {closed} closed accounts"))
    }

    /// What [`Store::close_account`] would affect.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn preview_closing(&self, domain: &str) -> Result<Closing> {
        let count = async |table: &str, condition: &str| {
            let query = format!("SELECT COUNT(*) AS number FROM {table} WHERE {condition}");
            number(&self.database.scan(sqlx::query(&query).bind(domain)).await?)
        };
        let [owner, address] = ["owner", "address"].map(in_domain);
        let sent = format!("domain = $1 AND {}", self.tenure(domain, 0).await?.contains("created"));
        Ok(Closing {
            api_keys: count("api_keys", &owner).await?,
            webhooks: count("api_webhooks", &owner).await?,
            sessions: count("portal_sessions", &address).await?,
            linked_accounts: count("portal_accounts", &address).await?,
            drafts: count("portal_drafts", &format!("{address} AND sent = 0")).await?,
            mailings: count("mailings", "domain = $1").await?,
            identities: count("customers", &address).await?,
            mails: count("mails", &sent).await?,
            open_mails: count("mails", &format!("{sent} AND stage IN ('sealed', 'sent')")).await?,
        })
    }

    /// Ends all access of a domain's owner, and hides his mails from later ones, in one transaction.
    ///
    /// # Errors
    ///
    /// When the database can't be written or has a newer schema, or a mail is dated in the future.
    pub async fn close_account(&self, domain: &str) -> anyhow::Result<()> {
        self.database.expect_known_schema().await?;
        // A gateway's clock may be ahead of this one.
        let newest = sqlx::query("SELECT COALESCE(MAX(created), 0) AS number FROM mails WHERE domain = $1");
        let newest = time(number(&self.database.fetch_all(newest.bind(domain)).await?)?.try_into()?);
        let now = self.database.earliest_now().await?;
        ensure!(
            newest <= now.plus(MAX_SKEW),
            "{domain} has a mail dated {newest}, so closing would also hide a new owner's mails until then: correct \
             this machine's clock, wait, or export that mail and erase its sender with `customer remove`"
        );
        let closed = newest.max(now).millis();
        let [owner, address] = ["owner", "address"].map(in_domain);
        let users = format!("FROM customers WHERE {address}");
        let find = if self.database.is_sqlite() { "instr" } else { "strpos" };
        let statements = [
            format!("INSERT INTO closed_accounts (closed_domain, closed) VALUES ($1, {closed})"),
            format!("DELETE FROM api_keys WHERE {owner}"),
            format!("DELETE FROM api_calls WHERE webhook IN (SELECT id FROM api_webhooks WHERE {owner})"),
            format!("DELETE FROM api_webhooks WHERE {owner}"),
            format!(
                "DELETE FROM api_requests WHERE {}",
                in_domain(&format!("rtrim(substr(name, 1, {find}(name, ' ')))"))
            ),
            format!("DELETE FROM portal_sessions WHERE {address}"),
            format!("DELETE FROM portal_accounts WHERE {address}"),
            format!("DELETE FROM portal_drafts WHERE {address}"),
            "DELETE FROM mailing_rows WHERE mailing IN (SELECT id FROM mailings WHERE domain = $1)"
                .to_owned(),
            "DELETE FROM mailings WHERE domain = $1".to_owned(),
            format!("UPDATE mailings SET author = '', letter = NULL WHERE {}", in_domain("author")),
            format!("DELETE FROM pickup_logins WHERE link IN (SELECT 'portal:' || hash {users})"),
            format!(
                "INSERT INTO retired_identities (hash, retired, identity) SELECT hash, {closed}, identity {users}"
            ),
            format!("UPDATE retired_identities SET domain = $1 WHERE hash IN (SELECT hash {users})"),
            format!("DELETE {users}"),
            format!(
                "UPDATE usage_counts SET shard = shard + {SHARDS} * {closed} WHERE domain = $1 AND shard < {SHARDS}"
            ),
            "DELETE FROM api_events WHERE domain = $1".to_owned(),
            "DELETE FROM mail_sizes WHERE domain = $1".to_owned(),
            "DELETE FROM daily_counts WHERE domain = $1".to_owned(),
        ];
        self.execute_all(&statements, domain).await?;
        // A mail is dated in whole seconds, so a new owner's must not be of this one.
        tokio::time::sleep(std::time::Duration::from_millis(closed / 1000 * 1000 + 1000 - now.millis()))
            .await;
        // The cleanup removes them if the share is away now.
        if self.expect_own_files().await.is_ok() {
            self.remove_draft_files_by("domain", domain).await?;
        }
        Ok(())
    }

    /// Runs statements with this `$1` in one transaction, without a time limit.
    pub(super) async fn execute_all(&self, statements: &[String], key: &str) -> Result<()> {
        let mut transaction = self.database.begin().await?;
        for statement in statements {
            sqlx::query(statement).bind(key).execute(&mut *transaction).await?;
        }
        transaction.commit().await
    }
}
