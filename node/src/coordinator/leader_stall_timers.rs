//! Progress timers, which time only the oldest pending command, as PBFT does.
//!
//! A command that waits behind older ones says nothing about the leader. So its timer restarts whenever an older one
//! completes. Newer ones don't restart it: a command that the leader censors becomes the oldest, and times out.
//! Nor does one that took longer than a client waits, or a leader could hoard commands and release them one by one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::config::Limits;

/// The timers of this node's pending commands. Clones share their state.
#[derive(Clone)]
pub struct ProgressTimers {
    pending: Arc<Mutex<BTreeMap<u64, Arc<Notify>>>>,
    /// How long a command may take and still count as progress.
    longest: Duration,
}

/// One command's timer.
pub(super) struct Timer {
    started: Instant,
    timers: ProgressTimers,
    /// Higher than that of all older timers that still exist.
    number: u64,
    restart: Arc<Notify>,
}

impl Default for ProgressTimers {
    fn default() -> Self {
        Self::new(&Limits::default())
    }
}

impl ProgressTimers {
    pub fn new(limits: &Limits) -> Self {
        Self { pending: Arc::default(), longest: Duration::from_millis(limits.request_millis) }
    }

    pub(super) fn start(&self) -> Timer {
        let (mut timers, restart) = (self.pending.lock(), Arc::<Notify>::default());
        let number = timers.last_key_value().map_or(0, |(newest, _)| newest + 1);
        timers.insert(number, Arc::clone(&restart));
        Timer { started: Instant::now(), timers: self.clone(), number, restart }
    }
}

impl Timer {
    /// Reports that the command has succeeded, which restarts all newer timers.
    pub(super) fn complete(&self) {
        if self.started.elapsed() < self.timers.longest {
            self.timers.pending.lock().range(self.number + 1..).for_each(|(_, newer)| newer.notify_one());
        }
    }

    /// Runs `wait`, and restarts it whenever an older command completes. Its argument is whether it was restarted.
    pub(super) async fn run<F: Future<Output = ()>>(&self, wait: impl Fn(bool) -> F) {
        let mut was_restarted = false;
        loop {
            was_restarted |= self.restart.notified().now_or_never().is_some();
            tokio::select! {
                () = self.restart.notified() => was_restarted = true,
                () = wait(was_restarted) => return,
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
    fn a_hoarded_command_restarts_no_timer() {
        let timers = ProgressTimers::new(&Limits { request_millis: 0, ..Limits::default() });
        let [hoarded, censored] = [(); 2].map(|()| timers.start());
        hoarded.complete();
        assert!(censored.restart.notified().now_or_never().is_none());
    }

    #[test]
    fn only_older_commands_restart_a_timer() {
        let (timers, starts) = (ProgressTimers::default(), Cell::new(0));
        let [oldest, older, censored] = [(); 3].map(|()| timers.start());
        let mut running = Box::pin(censored.run(|_| {
            starts.set(starts.get() + 1);
            std::future::pending()
        }));
        let mut starts_after = |completed: Timer| {
            completed.complete();
            assert!(running.as_mut().now_or_never().is_none());
            starts.replace(0)
        };
        assert_eq!(starts_after(timers.start()), 1, "its first start");
        assert_eq!([older, oldest].map(&mut starts_after), [1, 1]);
        assert_eq!(
            [(); 9].map(|()| starts_after(timers.start())),
            [0; 9],
            "the leader serves only newer ones"
        );
    }
}
