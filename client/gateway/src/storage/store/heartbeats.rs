//! Derives outages from the probes' results.
//!
//! A row of `heartbeats` says since when a service has not been seen working, by the database's clock. Healthy gateways
//! keep renewing theirs; a relay or a cluster has one only while it fails. A row that is older than a restart is an
//! outage that still lasts, so a mail that expires before anybody has recorded the outage has it too.
//!
//! Two outages with the same reason become one if only one successful probe separates them.

use fairpost::Timestamp;
use sqlx::{AnyConnection, Row as _};

use super::database::{Query, database_now};
use super::outages::record_outage;
use super::{Database, Result, Store, millis, time};
use crate::model::{MAX_RESTART_DURATION, Outage, OutageRecord};

/// What recipients need in order to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service<'s> {
    Gateway,
    Relay,
    Cluster(&'s str),
}

impl Service<'_> {
    /// The service's key in `heartbeats`: its cluster's name, if any, and the reason that its outages state.
    fn key(self) -> (String, &'static str) {
        match self {
            Self::Gateway => (String::new(), ""),
            Self::Relay => (String::new(), "the provider's mail server could not be reached"),
            Self::Cluster(name) => (name.to_owned(), "the cluster could not be reached"),
        }
    }
}

impl Store {
    /// Records that a service is up at this time, or else now, and the outage that this ends.
    ///
    /// Without a time it records nothing, and returns `false`, if the database's clock needs confirming: for the first
    /// heartbeat, and if the service's row is further away than a restart, in either direction.
    pub(crate) async fn record_service_up(
        &self,
        service: Service<'_>,
        at: impl Into<Option<Timestamp>>,
    ) -> Result<bool> {
        let (cluster, reason) = service.key();
        let has_heartbeat = service == Service::Gateway;
        let at = at.into();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                // Read the time within the transaction, so that a gateway that was paused writes no stale time.
                let now = at.unwrap_or(database_now(connection).await?);
                if at.is_none() {
                    let query =
                        sqlx::query("SELECT began FROM heartbeats WHERE cluster = $1 AND reason = $2");
                    let row = query.bind(&cluster).bind(reason).fetch_optional(&mut *connection).await?;
                    match row.map(|row| row.try_get("began").map(time)).transpose()? {
                        Some(began) if began.distance(now) <= MAX_RESTART_DURATION => {}
                        Some(_) => return Ok(false),
                        None => return Ok(!has_heartbeat),
                    }
                }
                stop_outage_timer(connection, &cluster, reason, now).await?;
                if has_heartbeat {
                    start_outage_timer(Service::Gateway, now).execute(connection).await?;
                }
                Ok(true)
            })
        });
        change.await
    }

    pub(crate) async fn record_service_down(
        &self,
        service: Service<'_>,
        at: impl Into<Option<Timestamp>>,
    ) -> Result<()> {
        let now = match at.into() {
            Some(at) => at,
            None => {
                let now = time(millis(self.database.now().await?) - self.database.clock_error());
                // A clock that has jumped back must not backdate the outage.
                now.max(self.last_heartbeat().await?.unwrap_or(now))
            }
        };
        self.database.execute(start_outage_timer(service, now)).await.map(drop)
    }

    /// When a gateway was last healthy.
    pub(crate) async fn last_heartbeat(&self) -> Result<Option<Timestamp>> {
        self.database.last_heartbeat().await
    }
}

impl Database {
    /// When a gateway was last healthy. The gateways' row has no cluster and no reason.
    pub(crate) async fn last_heartbeat(&self) -> Result<Option<Timestamp>> {
        let query = sqlx::query("SELECT began FROM heartbeats WHERE cluster = '' AND reason = ''");
        self.fetch_optional(query).await?.map(|row| row.try_get("began").map(time)).transpose()
    }
}

/// The statement that records since when a service has not been seen working, unless that is recorded already.
pub(super) fn start_outage_timer(service: Service<'_>, now: Timestamp) -> Query<'static> {
    let insert = "INSERT INTO heartbeats (cluster, reason, began) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
    let (cluster, reason) = service.key();
    sqlx::query(insert).bind(cluster).bind(reason).bind(millis(now))
}

/// Deletes a service's row in `heartbeats`, and records an outage if the row is older than a restart may take.
pub(super) async fn stop_outage_timer(
    connection: &mut AnyConnection,
    cluster: &str,
    reason: &str,
    now: Timestamp,
) -> Result<()> {
    let delete = sqlx::query("DELETE FROM heartbeats WHERE cluster = $1 AND reason = $2 RETURNING began");
    for row in delete.bind(cluster).bind(reason).fetch_all(&mut *connection).await? {
        let began = time(row.try_get("began")?);
        if began.plus(MAX_RESTART_DURATION) < now {
            tracing::warn!(%began, cluster, reason, "an outage has ended, and will stand on certificates");
            let outage = OutageRecord::new(Outage { began, ended: now, reason: reason.to_owned() });
            record_outage(connection, &OutageRecord { cluster: cluster.to_owned(), ..outage }).await?;
            merge_with_previous_outage(connection, cluster, reason, began).await?;
        }
    }
    Ok(())
}

/// Merges two outages that meet at this time, as those of a crash loop do. A period whose records a restore has lost
/// (`is_gap`) is not merged.
async fn merge_with_previous_outage(
    connection: &mut AnyConnection,
    cluster: &str,
    reason: &str,
    at: Timestamp,
) -> Result<()> {
    let query = |text: &'static str| {
        sqlx::query(text).bind(cluster.to_owned()).bind(reason.to_owned()).bind(millis(at))
    };
    let delete = query(
        "DELETE FROM outages WHERE cluster = $1 AND reason = $2 AND ended = $3 AND is_gap = 0 AND corrected IS NULL \
         RETURNING began",
    );
    let rows = delete.fetch_all(&mut *connection).await?;
    let starts = rows.iter().map(|row| row.try_get("began")).collect::<Result<Vec<i64>>>()?;
    if let Some(began) = starts.into_iter().min() {
        let extend = query(
            "UPDATE outages SET began = $4 WHERE cluster = $1 AND reason = $2 AND began = $3 AND corrected IS NULL",
        );
        extend.bind(began).execute(connection).await?;
    }
    Ok(())
}
