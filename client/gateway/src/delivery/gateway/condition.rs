//! What a gateway knows of its own faults. It is in memory, because the database may be what fails.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use fairpost::Timestamp;

use crate::storage::store::{self, Store};

/// Anybody can make up links while the database is down.
const MAX_VISITS: usize = 10_000;

/// A link, and whether the request was to show the mail.
type Visit = (String, bool);

#[derive(Default)]
pub(crate) struct Condition {
    /// Whether the last probe of database, files and keys failed.
    pub(crate) is_unhealthy: AtomicBool,
    /// Whether this gateway leaves the queue to a healthy one.
    pub(crate) yields_tasks: AtomicBool,
    /// Whether its files are not those of its database, so that a new mail would be lost.
    pub(crate) has_wrong_files: AtomicBool,
    /// When the CA for recipients made the signature on which the last heartbeat rests.
    pub(crate) reported_signature: Mutex<Option<Instant>>,
    failed_visits: Mutex<HashMap<Visit, Timestamp>>,
}

impl Condition {
    /// Records a failed request for a recipient's page, now or when the database is back.
    pub(crate) async fn visit_failed(&self, store: &Store, visit: Visit, at: Timestamp) {
        if store.add_failed_visit(&visit.0, at, visit.1).await.is_err() && self.visits().len() < MAX_VISITS {
            self.visits().entry(visit).or_insert(at);
        }
    }

    pub(crate) async fn record_failed_visits(&self, store: &Store) -> store::Result<()> {
        let visits = self.visits().clone();
        for (visit, at) in visits {
            store.add_failed_visit(&visit.0, at, visit.1).await?;
            self.visits().remove(&visit);
        }
        Ok(())
    }

    fn visits(&self) -> MutexGuard<'_, HashMap<Visit, Timestamp>> {
        self.failed_visits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
