//! The server's state for an open connection.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use fairpost_proto::ids::KeyId;
use futures::task::AtomicWaker;

/// How many parties' keys are remembered for one connection. The oldest is evicted first.
const KEYS: usize = 256;

/// A connection's activity, and the keys that have signed requests on it.
#[derive(Debug)]
pub struct Connection {
    number: u64,
    port: u16,
    is_former: bool,
    usage: Mutex<Usage>,
    proven: Mutex<VecDeque<KeyId>>,
    cut: AtomicBool,
    /// Of the task that reads and writes.
    driver: AtomicWaker,
}

#[derive(Debug)]
struct Usage {
    /// Requests that came and are not answered.
    open: usize,
    /// Whether any came.
    begun: bool,
    /// When the last one ended, or the connection was made.
    since: Instant,
}

impl Connection {
    /// Creates the state of a new connection.
    pub fn new() -> Arc<Self> {
        Self::at(0, false)
    }

    pub(super) fn at(port: u16, is_former: bool) -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let usage = Usage { open: 0, begun: false, since: Instant::now() };
        Arc::new(Self {
            number: NEXT.fetch_add(1, Ordering::Relaxed),
            port,
            is_former,
            usage: Mutex::new(usage),
            proven: Mutex::new(VecDeque::new()),
            cut: AtomicBool::new(false),
            driver: AtomicWaker::new(),
        })
    }

    /// An id that is unique among this process's connections.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The server port that accepted it.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Whether one of the `former` listeners of `Incoming::with_former` accepted it.
    #[deprecated(since = "0.3.0", note = "use `port`")]
    pub const fn is_at_former_address(&self) -> bool {
        self.is_former
    }

    /// Records the start of a request, which is in progress until the returned guard is dropped. A connection that
    /// stays idle for long is closed.
    pub fn begin(self: &Arc<Self>) -> InFlightRequestGuard {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.open += 1;
        usage.begun = true;
        InFlightRequestGuard(Arc::clone(self))
    }

    /// Records that a request on this connection had a valid signature by `key`.
    pub fn prove(&self, key: KeyId) {
        let mut proven = self.proven.lock().unwrap_or_else(PoisonError::into_inner);
        if proven.contains(&key) {
            return;
        }
        if proven.len() >= KEYS {
            proven.pop_front();
        }
        proven.push_back(key);
    }

    /// Whether `key` has signed a request that came over this connection.
    pub fn has_proven(&self, key: &KeyId) -> bool {
        self.proven.lock().unwrap_or_else(PoisonError::into_inner).contains(key)
    }

    /// Whether any key has signed a request on this connection.
    pub fn has_proven_any(&self) -> bool {
        !self.proven.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Closes the connection at once, aborting all requests in progress.
    pub fn cut(&self) {
        self.cut.store(true, Ordering::Relaxed);
        self.driver.wake();
    }

    /// Whether the connection is marked to be closed.
    pub fn is_cut(&self) -> bool {
        self.cut.load(Ordering::Relaxed)
    }

    /// Ready once the connection is marked to be closed. Only the last task that polled is woken.
    pub fn poll_cut(&self, context: &Context<'_>) -> Poll<()> {
        self.driver.register(context.waker());
        if self.is_cut() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// How much longer the connection may stay idle; `None` if it has timed out. The timeout is `first` before the
    /// first request, and `next` afterwards.
    pub(super) fn may_idle(&self, first: Duration, next: Duration) -> Option<Duration> {
        let usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        let limit = if usage.begun { next } else { first };
        if usage.open > 0 {
            return Some(limit);
        }
        limit.checked_sub(usage.since.elapsed()).filter(|left| !left.is_zero())
    }
}

/// Marks a request as in progress until it is dropped.
#[derive(Debug)]
pub struct InFlightRequestGuard(Arc<Connection>);

impl Drop for InFlightRequestGuard {
    fn drop(&mut self) {
        let mut usage = self.0.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.open = usage.open.saturating_sub(1);
        usage.since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn whoever_drives_a_connection_is_woken_when_it_is_cut() {
        let connection = Connection::new();
        let driven = poll_fn(|context| connection.poll_cut(context));
        let driven = tokio::time::timeout(Duration::from_secs(180), driven);
        let (ended, ()) = futures::join!(driven, async { connection.cut() });
        ended.expect("nobody was woken");
    }
}
