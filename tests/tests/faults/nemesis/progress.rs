//! Progress reports of a nemesis run. They are printed periodically, so that a run that is killed leaves some output,
//! and are included in the error if the run times out.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const REPORT_INTERVAL: Duration = Duration::from_secs(20);

/// A run's current phase and counters.
pub(super) struct Progress {
    started_at: Instant,
    phase: Mutex<String>,
    pub(super) faults: AtomicUsize,
    pub(super) exchanges: AtomicUsize,
    pub(super) operations: AtomicUsize,
    pub(super) final_reads: AtomicUsize,
}

impl Progress {
    pub(super) fn begin() -> Arc<Self> {
        Arc::new(Self {
            started_at: Instant::now(),
            phase: Mutex::new("starting".to_owned()),
            faults: AtomicUsize::default(),
            exchanges: AtomicUsize::default(),
            operations: AtomicUsize::default(),
            final_reads: AtomicUsize::default(),
        })
    }

    pub(super) fn set_phase(&self, phase: impl Into<String>) {
        *self.phase.lock().unwrap_or_else(PoisonError::into_inner) = phase.into();
    }

    /// Prints a report periodically until the future is dropped.
    pub(super) async fn report_periodically(&self) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            eprintln!("nemesis: {self}");
        }
    }
}

pub(super) fn increment(counter: &AtomicUsize) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [&self.faults, &self.exchanges, &self.operations, &self.final_reads];
        let [faults, exchanges, operations, final_reads] =
            counts.map(|counter| counter.load(Ordering::Relaxed));
        let phase = self.phase.lock().unwrap_or_else(PoisonError::into_inner);
        write!(
            f,
            "{} s, {faults} faults, {exchanges} exchanges with {operations} answers, \
             {final_reads} final reads; phase: {phase}",
            self.started_at.elapsed().as_secs()
        )
    }
}
