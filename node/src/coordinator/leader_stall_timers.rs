//! Progress timers, which time only the oldest pending command, as PBFT does.
//!
//! A command that waits behind older ones says nothing about the leader. So its timer restarts whenever an older one
//! completes. Newer ones don't restart it: a command that the leader censors becomes the oldest, and times out.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The timers of this node's pending commands. Clones share their state.
#[derive(Clone, Default)]
pub struct ProgressTimers(Arc<Mutex<BTreeMap<u64, Arc<Notify>>>>);

/// One command's timer. Clones share their state.
#[derive(Clone)]
pub(super) struct Timer(Arc<Registered>);

struct Registered {
    timers: ProgressTimers,
    /// Higher than that of all older timers that still exist.
    number: u64,
    restart: Arc<Notify>,
}

impl ProgressTimers {
    pub(super) fn start(&self) -> Timer {
        let (mut timers, restart) = (self.0.lock(), Arc::<Notify>::default());
        let number = timers.last_key_value().map_or(0, |(newest, _)| newest + 1);
        timers.insert(number, Arc::clone(&restart));
        Timer(Arc::new(Registered { timers: self.clone(), number, restart }))
    }
}

impl Timer {
    /// Reports that the command has its verdict, which restarts all newer timers.
    pub(super) fn complete(&self) {
        self.0.timers.0.lock().range(self.0.number + 1..).for_each(|(_, newer)| newer.notify_one());
    }

    /// Runs `wait`, and restarts it whenever an older command completes. Its argument is whether it was restarted.
    pub(super) async fn run<F: Future<Output = ()>>(&self, wait: impl Fn(bool) -> F) {
        let mut was_restarted = false;
        loop {
            was_restarted |= self.0.restart.notified().now_or_never().is_some();
            tokio::select! {
                () = self.0.restart.notified() => was_restarted = true,
                () = wait(was_restarted) => return,
            }
        }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.timers.0.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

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
