//! The server's state for an open connection.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use fairpost_proto::ids::KeyId;
use futures::task::AtomicWaker;

/// How many parties' keys are remembered for one connection. The oldest is evicted first.
const MAX_AUTHENTICATED_KEYS: usize = 256;

/// A connection's activity, and the keys that have signed requests on it.
#[derive(Debug)]
pub struct Connection {
    number: u64,
    port: u16,
    usage: Mutex<Usage>,
    authenticated_keys: Mutex<VecDeque<KeyId>>,
    must_close: AtomicBool,
    /// Wakes the task that reads and writes the socket.
    io_waker: AtomicWaker,
}

#[derive(Debug)]
struct Usage {
    requests_in_flight: usize,
    has_had_request: bool,
    /// When the last request ended, or the connection was accepted.
    idle_since: Instant,
}

impl Connection {
    /// Creates the state of a new connection.
    pub fn new() -> Arc<Self> {
        Self::accepted_at_port(0)
    }

    pub(super) fn accepted_at_port(port: u16) -> Arc<Self> {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let usage = Usage { requests_in_flight: 0, has_had_request: false, idle_since: Instant::now() };
        Arc::new(Self {
            number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
            port,
            usage: Mutex::new(usage),
            authenticated_keys: Mutex::new(VecDeque::new()),
            must_close: AtomicBool::new(false),
            io_waker: AtomicWaker::new(),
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

    /// Records the start of a request, which is in progress until the returned guard is dropped. A connection that
    /// stays idle for long is closed.
    pub fn begin(self: &Arc<Self>) -> InFlightRequestGuard {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.requests_in_flight += 1;
        usage.has_had_request = true;
        InFlightRequestGuard(Arc::clone(self))
    }

    /// Records that a request on this connection had a valid signature by `key`.
    pub fn prove(&self, key: KeyId) {
        let mut authenticated_keys = self.authenticated_keys.lock().unwrap_or_else(PoisonError::into_inner);
        if authenticated_keys.contains(&key) {
            return;
        }
        if authenticated_keys.len() >= MAX_AUTHENTICATED_KEYS {
            authenticated_keys.pop_front();
        }
        authenticated_keys.push_back(key);
    }

    /// Whether `key` has signed a request that came over this connection.
    pub fn has_proven(&self, key: &KeyId) -> bool {
        self.authenticated_keys.lock().unwrap_or_else(PoisonError::into_inner).contains(key)
    }

    /// Whether any key has signed a request on this connection.
    pub fn has_proven_any(&self) -> bool {
        !self.authenticated_keys.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Closes the connection at once, aborting all requests in progress.
    pub fn cut(&self) {
        self.must_close.store(true, Ordering::Relaxed);
        self.io_waker.wake();
    }

    /// Whether the connection is marked to be closed.
    pub fn is_cut(&self) -> bool {
        self.must_close.load(Ordering::Relaxed)
    }

    /// Ready once the connection is marked to be closed. Only the last task that polled is woken.
    pub fn poll_cut(&self, context: &Context<'_>) -> Poll<()> {
        self.io_waker.register(context.waker());
        if self.is_cut() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// How much longer the connection may stay idle; `None` if it has timed out.
    pub(super) fn remaining_idle_time(
        &self,
        first_request_timeout: Duration,
        idle_timeout: Duration,
    ) -> Option<Duration> {
        let usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        let timeout = if usage.has_had_request { idle_timeout } else { first_request_timeout };
        if usage.requests_in_flight > 0 {
            return Some(timeout);
        }
        timeout.checked_sub(usage.idle_since.elapsed()).filter(|remaining| !remaining.is_zero())
    }
}

/// Marks a request as in progress until it is dropped.
#[derive(Debug)]
pub struct InFlightRequestGuard(Arc<Connection>);

impl Drop for InFlightRequestGuard {
    fn drop(&mut self) {
        let mut usage = self.0.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.requests_in_flight = usage.requests_in_flight.saturating_sub(1);
        usage.idle_since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn closing_a_connection_wakes_its_task() {
        let connection = Connection::new();
        let closed = poll_fn(|context| connection.poll_cut(context));
        let closed = tokio::time::timeout(Duration::from_secs(180), closed);
        let (result, ()) = futures::join!(closed, async { connection.cut() });
        result.expect("closing the connection wakes its task");
    }
}
