//! A gateway's health and failed requests. They are kept in memory, because the database may be the failing part.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use fairpost::Timestamp;

use crate::model::PickupLink;
use crate::storage::store::{self, Store};

/// Limits the memory for failed visits: while the database is down, invented links look like real ones.
const MAX_FAILED_VISITS: usize = 10_000;

/// A link, and whether the request was to show the mail.
type Visit = (PickupLink, bool);

#[derive(Default)]
pub(crate) struct HealthState {
    /// Whether the last probe of database, files and keys failed.
    pub(crate) is_unhealthy: AtomicBool,
    /// Whether this gateway leaves the queue to a healthy one.
    pub(crate) leaves_tasks_to_others: AtomicBool,
    /// Whether its files are not those of its database, so that a new mail would be lost.
    pub(crate) has_wrong_file_store: AtomicBool,
    /// Whether its database has gone back in time while it was running, which stops it.
    pub(crate) has_older_database: AtomicBool,
    /// Whether the clusters contradict this machine's clock.
    pub(crate) has_wrong_clock: AtomicBool,
    /// A time that the clusters' clocks are known to have reached.
    pub(crate) passed_time_millis: AtomicI64,
    /// The time of the recipient CA's test signature that the last heartbeat reported.
    pub(crate) last_reported_signature_at: Mutex<Option<Instant>>,
    failed_visits: Mutex<HashMap<Visit, Timestamp>>,
}

impl HealthState {
    /// Records a failed request for a pickup page, now or when the database is back. `visit` is the link, and whether
    /// the request was to show the mail.
    pub(crate) async fn record_failed_visit(&self, store: &Store, visit: Visit, at: Timestamp) {
        if store.add_failed_visit(&visit.0, at, visit.1).await.is_err()
            && self.lock_failed_visits().len() < MAX_FAILED_VISITS
        {
            self.lock_failed_visits().entry(visit).or_insert(at);
        }
    }

    pub(crate) async fn flush_failed_visits(&self, store: &Store) -> store::Result<()> {
        let visits = self.lock_failed_visits().clone();
        for (visit, at) in visits {
            store.add_failed_visit(&visit.0, at, visit.1).await?;
            self.lock_failed_visits().remove(&visit);
        }
        Ok(())
    }

    fn lock_failed_visits(&self) -> MutexGuard<'_, HashMap<Visit, Timestamp>> {
        self.failed_visits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
