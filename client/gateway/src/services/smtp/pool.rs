//! The idle connections to the relay.
//!
//! Postfix gives each connection a process, which keeps its configuration across a reload. If that process has started
//! just before the reload, Postfix also counts it as free, and starts no other for the port until it exits. So a
//! connection to the provider's own Postfix is short-lived, whether it is busy or idle. A hosted relay's is kept,
//! because such relays limit connections and logins.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::time::{sleep_until, timeout};

use super::connection::Connection;

/// How long after its opening a connection may begin a mail.
const POSTFIX_REUSE_PERIOD: Duration = Duration::from_secs(2);
const HOSTED_REUSE_PERIOD: Duration = Duration::from_secs(300);
const SPARE_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Pool {
    pub(super) is_hosted: bool,
    /// Whoever opens, uses or closes a connection holds one.
    pub(super) permits: Semaphore,
    /// Each with the time since which it is idle.
    idle_connections: Mutex<Vec<(Connection, Instant)>>,
}

impl Pool {
    pub(super) fn new(max_connections: usize, is_hosted: bool) -> Self {
        Self { is_hosted, permits: Semaphore::new(max_connections), idle_connections: Mutex::default() }
    }

    /// Starts the reuse period of a new connection.
    pub(super) fn admit(self: &Arc<Self>, mut connection: Connection) -> Connection {
        let expiry = Instant::now() + if self.is_hosted { HOSTED_REUSE_PERIOD } else { POSTFIX_REUSE_PERIOD };
        connection.reusable_until = expiry;
        if !self.is_hosted {
            let pool = Arc::downgrade(self);
            tokio::spawn(async move {
                sleep_until(expiry.into()).await;
                if let Some(pool) = pool.upgrade() {
                    pool.close_expired(expiry).await;
                }
            });
        }
        connection
    }

    /// The most recently used connection. If that is too old, it is closed, and the caller opens its replacement.
    pub(super) async fn take(&self) -> Option<Connection> {
        let (connection, _) = self.lock_idle_connections().pop()?;
        if Instant::now() < connection.reusable_until {
            return Some(connection);
        }
        close(connection).await;
        None
    }

    pub(super) async fn put(&self, connection: Connection) {
        {
            // The time is read under the lock, so that no connection arrives after its timer has looked for it.
            let mut idle_connections = self.lock_idle_connections();
            let now = Instant::now();
            if now < connection.reusable_until {
                return idle_connections.push((connection, now));
            }
        }
        close(connection).await;
    }

    async fn close_expired(&self, now: Instant) {
        let _permit = self.permits.acquire().await;
        let take_expired = || {
            let mut idle_connections = self.lock_idle_connections();
            let index =
                idle_connections.iter().position(|(connection, _)| connection.reusable_until <= now)?;
            Some(idle_connections.remove(index).0)
        };
        while let Some(connection) = take_expired() {
            close(connection).await;
        }
    }

    /// Closes the connections that have been idle for long, except one for the probe.
    pub(super) async fn close_spare_connections(&self, now: Instant) {
        while let Ok(_permit) = self.permits.try_acquire() {
            let (connection, _) = {
                let mut idle_connections = self.lock_idle_connections();
                if !matches!(idle_connections.as_slice(), [(_, idle_since), _, ..] if *idle_since + SPARE_IDLE_TIMEOUT <= now)
                {
                    return;
                }
                idle_connections.remove(0)
            };
            close(connection).await;
        }
    }

    pub(super) fn lock_idle_connections(&self) -> MutexGuard<'_, Vec<(Connection, Instant)>> {
        self.idle_connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// QUIT only keeps a "lost connection" warning out of the relay's log, so its result is ignored.
pub(super) async fn close(connection: Connection) {
    drop(timeout(QUIT_TIMEOUT, connection.quit()).await);
}
