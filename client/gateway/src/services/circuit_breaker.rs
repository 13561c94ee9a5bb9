//! A circuit breaker. Without it, calls that wait for a dead service would occupy all workers of the task queue.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::bail;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::common::concurrently;

/// How long a call waits for the outcome of another one's probe.
const PROBE_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// After a failure, one call at a time probes the service, and the others fail quickly.
#[derive(Default)]
pub(crate) struct CircuitBreaker {
    is_open: AtomicBool,
    probe_lock: Mutex<()>,
}

impl CircuitBreaker {
    /// Opens the breaker, for a call that was cancelled and so could not record its own failure.
    pub(crate) fn open(&self) {
        self.is_open.store(true, Ordering::Relaxed);
    }

    /// Runs concurrent jobs that call the service. After a failure the first runs alone, since the others would give
    /// up during a slow probe.
    pub(crate) async fn map<'i, T, U, F: Future<Output = U>>(
        &self,
        items: &'i [T],
        job: impl Fn(&'i T) -> F,
    ) -> Vec<U> {
        let (probe, others) =
            items.split_at(usize::from(self.is_open.load(Ordering::Relaxed)).min(items.len()));
        let mut results = concurrently::map(probe, &job).await;
        results.extend(concurrently::map(others, &job).await);
        results
    }

    pub(crate) async fn call<T>(&self, call: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let mut probe_guard = None;
        if self.is_open.load(Ordering::Relaxed) {
            probe_guard = timeout(PROBE_WAIT_TIMEOUT, self.probe_lock.lock()).await.ok();
            match (self.is_open.load(Ordering::Relaxed), &probe_guard) {
                (false, _) => probe_guard = None,
                (true, None) => bail!(
                    "the service was not called, because the last call to it failed and \
                    another call is still testing whether it has recovered"
                ),
                (true, Some(_)) => {}
            }
        }
        let result = call.await;
        self.is_open.store(result.is_err(), Ordering::Relaxed);
        drop(probe_guard);
        result
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn one_call_probes_a_failed_service() {
        let breaker = CircuitBreaker::default();
        breaker.call::<()>(async { bail!("down") }).await.unwrap_err();
        let mut hanging = Box::pin(breaker.call::<()>(std::future::pending()));
        assert!((&mut hanging).now_or_never().is_none());
        assert!(breaker.call(async { Ok(()) }).await.is_err());
        drop(hanging);
        breaker.call(async { Ok(()) }).await.unwrap();
    }

    #[tokio::test]
    async fn jobs_wait_for_the_first_only_after_a_failure() {
        let breaker = CircuitBreaker::default();
        let started_jobs = || {
            let started = std::cell::Cell::new(0);
            let job = |_| {
                started.set(started.get() + 1);
                std::future::pending::<()>()
            };
            assert!(breaker.map(&[1, 2, 3], job).now_or_never().is_none());
            started.get()
        };
        assert_eq!(started_jobs(), 3);
        breaker.open();
        assert_eq!(started_jobs(), 1);
    }
}
