//! Outages. Each is one row, which a mail's timeline joins when it is read, so recording one touches no open mail.
//!
//! A row of `heartbeats` says since when a service has not been seen working. Healthy gateways keep renewing theirs;
//! a relay or a cluster has one only while it fails. A row that is older than a restart is an outage that still
//! lasts, so a mail that expires before anybody has recorded the outage has it too (`queue::tests::outages`).

use anyhow::ensure;
use fairpost::Timestamp;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::{Result, Store, millis, time};
use crate::model::{Outage, RESTART, display_line};

const MAX_REASON_CHARS: usize = 150;
/// Recorded outages, and those that last until `$1` and began before `$2`.
const ALL: &str = "(SELECT cluster, reason, began, ended FROM outages UNION ALL \
                   SELECT cluster, reason, began, CAST($1 AS BIGINT) FROM heartbeats WHERE began < $2) AS known";

/// What recipients need in order to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service<'s> {
    Gateway,
    Relay,
    Cluster(&'s str),
}

impl Service<'_> {
    /// Its cluster and reason in the database.
    fn key(self) -> (String, &'static str) {
        match self {
            Self::Gateway => (String::new(), ""),
            Self::Relay => (String::new(), "the provider's mail server could not be reached"),
            Self::Cluster(name) => (name.to_owned(), "the cluster could not be reached"),
        }
    }
}

impl Store {
    /// Notes that a service works now, and records the outage that this ends.
    pub(crate) async fn service_works(&self, service: Service<'_>, now: Timestamp) -> Result<()> {
        let ((cluster, reason), is_renewed) = (service.key(), service == Service::Gateway);
        let change = self.database.change(move |connection| {
            Box::pin(async move {
                let take = sqlx::query("DELETE FROM heartbeats WHERE cluster = $1 AND reason = $2 RETURNING began");
                for row in take.bind(&cluster).bind(reason).fetch_all(&mut *connection).await? {
                    let began = time(row.try_get("began")?);
                    if began.plus(RESTART) < now {
                        tracing::warn!(%began, cluster, reason, "an outage has ended, and will stand on certificates");
                        record(connection, &cluster, &Outage { began, ended: now, reason: reason.to_owned() }).await?;
                        join_previous(connection, &cluster, reason, began).await?;
                    }
                }
                if is_renewed {
                    start_clock(Service::Gateway, now).execute(connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    pub(crate) async fn service_fails(&self, service: Service<'_>, now: Timestamp) -> Result<()> {
        self.database.execute(start_clock(service, now)).await.map(drop)
    }

    /// When a gateway was last healthy.
    pub(crate) async fn last_heartbeat(&self) -> Result<Option<Timestamp>> {
        let query = sqlx::query("SELECT began FROM heartbeats WHERE cluster = '' AND reason = ''");
        self.database.fetch_optional(query).await?.map(|row| row.try_get("began").map(time)).transpose()
    }

    /// Records an outage that no gateway could see. Returns how many mails get a new certificate.
    ///
    /// # Errors
    ///
    /// When the period is empty or not over, the reason is too long, or the database can't be written.
    pub async fn declare_outage(&self, outage: &Outage) -> anyhow::Result<u64> {
        ensure!(outage.began < outage.ended, "an outage must begin before it ends");
        let now = fairpost::now();
        ensure!(
            outage.ended <= now,
            "the end is in the future (it is {now}): declare an outage once it is over"
        );
        ensure!(
            outage.reason.chars().count() <= MAX_REASON_CHARS,
            "the reason is longer than {MAX_REASON_CHARS} characters"
        );
        let outage = Outage { reason: display_line(&outage.reason, MAX_REASON_CHARS), ..outage.clone() };
        let mut transaction = self.database.begin().await?;
        let mails = record(&mut transaction, "", &outage).await?;
        transaction.commit().await?;
        Ok(mails)
    }

    /// All outages, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn outages(&self) -> Result<Vec<Outage>> {
        let query = format!("SELECT reason, began, ended FROM {ALL} ORDER BY began, ended");
        self.database.fetch_all(as_of_now(&query)).await?.iter().map(from_row).collect()
    }

    /// Whether a certificate that was written at this time may lack one of the mail's outages, or its end.
    pub(crate) async fn has_outage_since(&self, exchange: &str, since: Timestamp) -> Result<bool> {
        let Some(last) = self.outages_of(exchange).await?.iter().map(|outage| outage.ended).max() else {
            return Ok(false);
        };
        let recorded = sqlx::query("SELECT 1 FROM outages WHERE recorded >= $1 LIMIT 1").bind(millis(since));
        Ok(last >= since || self.database.fetch_optional(recorded).await?.is_some())
    }

    /// The outages while a customer's mail was open.
    pub(crate) async fn outages_of(&self, exchange: &str) -> Result<Vec<Outage>> {
        let query = format!(
            "SELECT reason, began, ended FROM mails, {ALL} WHERE exchange = $3 AND ended > created \
             AND began < expires AND began < COALESCE(decided, expires) AND known.cluster IN ('', mails.cluster) \
             ORDER BY began, ended"
        );
        self.database.fetch_all(as_of_now(&query).bind(exchange)).await?.iter().map(from_row).collect()
    }
}

fn as_of_now(query: &str) -> super::database::Query<'_> {
    let now = millis(fairpost::now());
    sqlx::query(query).bind(now).bind(now - millis(Timestamp::EPOCH.plus(RESTART)))
}

fn start_clock(service: Service<'_>, now: Timestamp) -> super::database::Query<'static> {
    let insert = "INSERT INTO heartbeats (cluster, reason, began) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
    let (cluster, reason) = service.key();
    sqlx::query(insert).bind(cluster).bind(reason).bind(millis(now))
}

/// Also queues a new certificate for each mail that was open then and has ended since, and returns their number.
async fn record(connection: &mut AnyConnection, cluster: &str, outage: &Outage) -> Result<u64> {
    let query = |text: &'static str| {
        sqlx::query(text).bind(cluster.to_owned()).bind(millis(outage.began)).bind(millis(outage.ended))
    };
    let insert = "INSERT INTO outages (cluster, began, ended, reason, recorded) VALUES ($1, $2, $3, $4, $5) \
                  ON CONFLICT DO NOTHING";
    let now = millis(fairpost::now());
    if query(insert).bind(outage.reason.clone()).bind(now).execute(&mut *connection).await?.rows_affected()
        == 0
    {
        return Ok(0);
    }
    // `+ 0` keeps the planner away from the indexes that contain open mails.
    let reissue = "INSERT INTO tasks (name, due, tries) SELECT 'reissue:' || id || $4, $5, 0 FROM mails \
                   WHERE decided > $2 AND expires + 0 > $2 AND created + 0 < $3 AND $1 IN ('', cluster) \
                   ON CONFLICT DO NOTHING";
    Ok(query(reissue).bind(format!(":{now}")).bind(now).execute(connection).await?.rows_affected())
}

/// Makes one outage of two that meet at this time, as those of a crash loop do.
async fn join_previous(
    connection: &mut AnyConnection,
    cluster: &str,
    reason: &str,
    at: Timestamp,
) -> Result<()> {
    let query = |text: &'static str| {
        sqlx::query(text).bind(cluster.to_owned()).bind(reason.to_owned()).bind(millis(at))
    };
    let take = query("DELETE FROM outages WHERE cluster = $1 AND reason = $2 AND ended = $3 RETURNING began");
    let rows = take.fetch_all(&mut *connection).await?;
    let starts = rows.iter().map(|row| row.try_get("began")).collect::<Result<Vec<i64>>>()?;
    if let Some(began) = starts.into_iter().min() {
        let extend = query("UPDATE outages SET began = $4 WHERE cluster = $1 AND reason = $2 AND began = $3");
        extend.bind(began).execute(connection).await?;
    }
    Ok(())
}

fn from_row(row: &AnyRow) -> Result<Outage> {
    let (began, ended) = (time(row.try_get("began")?), time(row.try_get("ended")?));
    Ok(Outage { began, ended, reason: row.try_get("reason")? })
}
