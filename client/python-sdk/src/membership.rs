//! Follows reconfigurations in the operations that also work without the cluster, as the command does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fairpost::Trust;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::error::{Error, Result};
use crate::job::CancellationSignal;

/// How long a view is used without asking for a newer one.
const FRESH_MILLIS: u64 = 60_000;
/// How long an operation that may not need a newer view waits for one.
const PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Membership {
    pub(crate) known: Arc<Trust>,
    /// `None` if the cluster must not be asked.
    pub(crate) client: Option<fairpost::Client>,
    pub(crate) deadline: Duration,
    /// When the cluster was last asked, in milliseconds since 1970. A lock would not survive a fork.
    pub(crate) asked: Arc<AtomicU64>,
}

impl Membership {
    /// Runs `work` with a recent view, and again if it fails and the cluster has a newer one. Blocks.
    pub(crate) fn with_trust<T>(
        &self,
        cancel: &CancellationSignal,
        mut work: impl FnMut(&Trust) -> Result<T>,
    ) -> Result<T> {
        let Some(client) = &self.client else { return work(&self.known) };
        let refresh = |limit: Duration| {
            Handle::current().block_on(cancel.clone().during(async {
                // Without an answer, the known view has to do.
                let _ = timeout(limit, Box::pin(client.latest_trust())).await;
                self.asked.store(fairpost::now().millis(), Ordering::Relaxed);
                Ok(client.known_trust())
            }))
        };
        let is_fresh = fairpost::now().millis().abs_diff(self.asked.load(Ordering::Relaxed)) < FRESH_MILLIS;
        let trust = if is_fresh { client.known_trust() } else { refresh(PATIENCE.min(self.deadline))? };
        let result = work(&trust);
        if matches!(result, Ok(_) | Err(Error::Os(..))) {
            return result;
        }
        let newest = refresh(self.deadline)?;
        let result = if newest.view().epoch() > trust.view().epoch() { work(&newest) } else { result };
        result.map_err(|error| error.with_view_conflict(client.view_conflict()))
    }
}
