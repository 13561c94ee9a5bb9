//! Progress timers, which time only the oldest pending command, as PBFT does.
//!
//! A command that waits behind older ones says nothing about the leader. So its timer restarts whenever an older one
//! completes. Newer ones don't restart it: a command that the leader censors becomes the oldest, and times out.
//! Restarts end after a while, or a leader could hoard commands and release them one by one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The timers of this node's pending commands. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct ProgressTimers {
    pending: Arc<Mutex<BTreeMap<u64, Arc<Notify>>>>,
}

/// One command's timer.
pub(super) struct Timer {
    timers: ProgressTimers,
    /// Higher than that of all older timers that still exist.
    number: u64,
    restart: Arc<Notify>,
}

impl ProgressTimers {
    pub(super) fn start(&self) -> Timer {
        let (mut timers, restart) = (self.pending.lock(), Arc::<Notify>::default());
        let number = timers.last_key_value().map_or(0, |(newest, _)| newest + 1);
        timers.insert(number, Arc::clone(&restart));
        Timer { timers: self.clone(), number, restart }
    }
}

impl Timer {
    /// Reports that the command has succeeded, which restarts all newer timers.
    pub(super) fn complete(&self) {
        self.timers.pending.lock().range(self.number + 1..).for_each(|(_, newer)| newer.notify_one());
    }

    /// Runs `wait` to its end. Within `restart_window`, starts it again whenever an older command completes.
    pub(super) async fn run<F: Future<Output = ()>>(&self, restart_window: Duration, wait: impl Fn() -> F) {
        let started = Instant::now();
        loop {
            self.restart.notified().now_or_never();
            tokio::select! {
                () = self.restart.notified(), if started.elapsed() < restart_window => {}
                () = wait() => return,
            }
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.timers.pending.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn hoarded_commands_do_not_restart_timers_forever() {
        let (timers, starts) = (ProgressTimers::default(), Cell::new(0));
        let [hoarded, censored] = [(); 2].map(|()| timers.start());
        let mut running = Box::pin(censored.run(Duration::ZERO, || {
            starts.set(starts.get() + 1);
            std::future::pending()
        }));
        for _ in 0..3 {
            hoarded.complete();
            assert!(running.as_mut().now_or_never().is_none());
        }
        assert_eq!(starts.get(), 1);
    }

    #[test]
    fn only_older_commands_restart_a_timer() {
        let (timers, starts) = (ProgressTimers::default(), Cell::new(0));
        let [oldest, older, censored] = [(); 3].map(|()| timers.start());
        let mut running = Box::pin(censored.run(Duration::MAX, || {
            starts.set(starts.get() + 1);
            std::future::pending()
        }));
        let mut starts_after = |completed: Timer| {
            completed.complete();
            assert!(running.as_mut().now_or_never().is_none());
            starts.replace(0)
        };
        assert_eq!(starts_after(timers.start()), 1, "the timer starts once");
        assert_eq!([older, oldest].map(&mut starts_after), [1, 1]);
        assert_eq!([(); 9].map(|()| starts_after(timers.start())), [0; 9], "newer commands restart no timer");
    }
}
