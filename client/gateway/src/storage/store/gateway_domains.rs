//! Which gateway serves which customer domain, and so which domains have been removed.
//!
//! # Specification
//!
//! Each gateway records its domains at its start, at a reload and periodically. It also records which of the other
//! known domains it lacks. A domain is *removed* if its newest record says that it is lacking, and no gateway has
//! served it within `RECORD_LIFETIME`. A gateway replaces its own records, so a single one removes a domain at once.
//!
//! A domain without records is new, or was removed before schema 21. Only a gateway that has no records either can't
//! know that, and takes its configuration for granted: it may have served the domain with an earlier release.
//!
//! A removed domain needs the provider's decision only while its account has something to close
//! (`api::tests::returning`).

use std::collections::{BTreeMap, BTreeSet, HashSet};

use fairpost::{Span, Timestamp};
use sqlx::Row as _;

use super::closed_accounts::Closing;
use super::{Database, Result, millis, time};

/// How long a gateway that has stopped still counts as serving its domains.
const RECORD_LIFETIME: Span = Span::from_seconds(86_400);
/// In place of a gateway: an administrator's command has admitted the domain, and no gateway has served it since.
const ADMINISTRATOR: &str = "";
const UPSERT_SQL: &str = "INSERT INTO gateway_domains (gateway, domain, is_served, recorded) VALUES ($1, $2, $3, $4) \
                          ON CONFLICT (gateway, domain) DO UPDATE SET is_served = $3, recorded = $4";

struct DomainRecord {
    gateway: String,
    is_served: bool,
    recorded_at: Timestamp,
}

impl DomainRecord {
    fn is_served_at(&self, now: Timestamp) -> bool {
        self.is_served && now <= self.recorded_at.plus(RECORD_LIFETIME)
    }
}

/// What the provider has to do about a domain from [`Database::inactive_domains`].
pub(crate) fn inactive_domain_advice(domain: &str) -> String {
    format!(
        "{domain} is inactive, because it was removed and its account is still open. For a new owner, run \
         `fairpost-gateway customer close {domain}`. If the same customer has returned, run `fairpost-gateway customer \
         reopen {domain}`. Then reload every gateway"
    )
}

impl Database {
    /// Those of these domains that were removed while their accounts stayed open, so that nobody may use them yet.
    /// `gateway` is the one that would serve them, or `None` for a command.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn inactive_domains(
        &self,
        gateway: Option<&str>,
        domains: &[String],
    ) -> Result<Vec<String>> {
        let (records, now) = (self.domain_records().await?, self.now().await?);
        let has_run_before =
            records.values().flatten().any(|record| gateway.is_none_or(|gateway| gateway == record.gateway));
        let is_removed = |domain: &String| {
            let Some(records) = records.get(domain) else { return has_run_before };
            let newest = records.iter().max_by_key(|record| record.recorded_at);
            newest.is_some_and(|newest| !newest.is_served)
                && !records.iter().any(|record| record.is_served_at(now))
        };
        let removed_domains: BTreeSet<String> =
            domains.iter().map(|domain| domain.to_ascii_lowercase()).filter(is_removed).collect();
        let mut inactive_domains = Vec::new();
        if !removed_domains.is_empty() {
            // One scan spares each new customer the several of `preview_closing`.
            let used_domains = self.used_domains().await?;
            for domain in removed_domains.into_iter().filter(|domain| used_domains.contains(domain)) {
                if Box::pin(self.preview_closing_at(&domain, None)).await? != Closing::default() {
                    inactive_domains.push(domain);
                }
            }
        }
        Ok(inactive_domains)
    }

    /// Whether this domain is among the [`Self::inactive_domains`].
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn is_inactive_domain(&self, domain: &str) -> Result<bool> {
        Ok(!Box::pin(self.inactive_domains(None, &[domain.to_owned()])).await?.is_empty())
    }

    /// Lets the gateways serve this domain with its present account, if one loads it within a day.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn admit_domain(&self, domain: &str) -> Result<()> {
        let (records, now) = (self.domain_records().await?, self.now().await?);
        // For a served domain, this record would outlast a removal. Without any records, the next start admits it.
        let is_served =
            records.get(domain).is_some_and(|records| records.iter().any(|record| record.is_served_at(now)));
        if !is_served && !records.is_empty() {
            let upsert = sqlx::query(UPSERT_SQL).bind(ADMINISTRATOR).bind(domain).bind(1_i64);
            self.execute(upsert.bind(millis(now))).await?;
        }
        Ok(())
    }

    /// Records that this gateway serves these domains, in lower case, and no others.
    pub(crate) async fn record_domains(
        &self,
        gateway: &str,
        served_domains: &BTreeSet<String>,
    ) -> Result<()> {
        let (records, now) = (self.domain_records().await?, millis(self.now().await?));
        let renew = sqlx::query("UPDATE gateway_domains SET recorded = $2 WHERE gateway = $1");
        let mut statements = vec![renew.bind(gateway.to_owned()).bind(now)];
        for domain in records.keys().chain(served_domains).collect::<BTreeSet<_>>() {
            let is_served = served_domains.contains(domain);
            let record_of = |name| records.get(domain)?.iter().find(|record| record.gateway == name);
            if record_of(gateway).map(|record| record.is_served) != Some(is_served) {
                let upsert = sqlx::query(UPSERT_SQL).bind(gateway.to_owned()).bind(domain.clone());
                statements.push(upsert.bind(i64::from(is_served)).bind(now));
            }
            if is_served && record_of(ADMINISTRATOR).is_some() {
                let delete = sqlx::query("DELETE FROM gateway_domains WHERE gateway = $1 AND domain = $2");
                statements.push(delete.bind(ADMINISTRATOR).bind(domain.clone()));
            }
        }
        // This gateway now has a record of each domain, so the expired ones of others decide nothing.
        let prune = sqlx::query("DELETE FROM gateway_domains WHERE recorded < $1 - $2");
        statements.push(prune.bind(now).bind(millis(Timestamp::EPOCH.plus(RECORD_LIFETIME))));
        let change = self.transact(|connection| {
            Box::pin(async move {
                for statement in statements {
                    statement.execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    async fn domain_records(&self) -> Result<BTreeMap<String, Vec<DomainRecord>>> {
        let query = sqlx::query("SELECT gateway, domain, is_served, recorded FROM gateway_domains");
        let mut records = BTreeMap::<_, Vec<_>>::new();
        for row in self.fetch_all(query).await? {
            records.entry(row.try_get("domain")?).or_default().push(DomainRecord {
                gateway: row.try_get("gateway")?,
                is_served: row.try_get::<i64, _>("is_served")? == 1,
                recorded_at: time(row.try_get("recorded")?),
            });
        }
        Ok(records)
    }

    /// All domains that may have something to close. A mail's sender has an identity.
    async fn used_domains(&self) -> Result<HashSet<String>> {
        let query = "SELECT owner FROM api_keys UNION SELECT owner FROM api_webhooks \
                     UNION SELECT address FROM customers UNION SELECT domain FROM usage_counts \
                     UNION SELECT domain FROM portal_sessions UNION SELECT address FROM portal_accounts \
                     UNION SELECT address FROM portal_drafts UNION SELECT domain FROM mailings \
                     UNION SELECT domain FROM received_mails";
        let rows = self.fetch_with_scan_timeout(sqlx::query(query)).await?;
        let domain_of = |owner: &str| owner.rsplit('@').next().unwrap_or(owner).to_owned();
        rows.iter().map(|row| row.try_get(0).map(domain_of)).collect()
    }
}
