//! Finds out whether the relay works, with the connections that the mails use.
//!
//! After 30 seconds without an accepted mail, the probe goes as far as `MAIL FROM`. After a refused login it pauses for
//! up to five minutes, so that the relay does not ban the gateway.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::{Connection, Error, Relay};

/// The pause between probes, and how long a spare connection is kept.
const PAUSE: Duration = Duration::from_secs(30);
/// The pause after a first refused login. It is too short for a single refusal to become an outage.
const FIRST_LOGIN_PAUSE: Duration = Duration::from_secs(100);
/// Relays throttle or ban a client whose logins keep failing.
const LOGIN_PAUSE: Duration = Duration::from_secs(300);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

impl Relay {
    /// Succeeds if a mail was accepted since the last call. Otherwise it asks the relay, or returns `None` if that is
    /// not `due` yet.
    pub(crate) async fn probe(&self, due: &mut Instant, patience: Duration) -> Option<Result<(), Error>> {
        let refused_before = self.server.refused_logins.load(Relaxed);
        let mut result = Ok(());
        if !self.has_accepted.load(Relaxed) {
            if Instant::now() < *due {
                return None;
            }
            let asked = timeout(patience, self.ask(patience / 2)).await;
            result = asked.unwrap_or_else(|_| Err(Error::Temporary("the relay does not answer".to_owned())));
        }
        // Also a mail behind which the probe has waited in vain.
        if self.has_accepted.swap(false, Relaxed) {
            result = Ok(());
        }
        self.is_closed.fetch_and(result.is_err(), Relaxed);
        *due = Instant::now()
            + match self.server.refused_logins.load(Relaxed) {
                refused if result.is_ok() || refused <= refused_before => PAUSE,
                1 => FIRST_LOGIN_PAUSE,
                _ => LOGIN_PAUSE,
            };
        Some(result)
    }

    async fn ask(&self, idle_timeout: Duration) -> Result<(), Error> {
        let _place = self.room.acquire().await;
        let connection = loop {
            let Some(mut connection) = self.idle() else { break self.rehearse(self.timeout).await? };
            if matches!(timeout(idle_timeout, connection.rehearse(&self.own_sender())).await, Ok(Ok(()))) {
                break connection;
            }
        };
        self.pool().push((connection, Instant::now()));
        Ok(())
    }

    /// A new connection, on which the relay has accepted the gateway as a sender.
    pub(super) async fn rehearse(&self, patience: Duration) -> Result<Connection, Error> {
        let mut connection = self.server.connect(patience).await.map_err(|refusal| refusal.error)?;
        let refused = |error| Error::Temporary(format!("the relay takes no mail: {error}"));
        connection.rehearse(&self.own_sender()).await.map_err(refused)?;
        Ok(connection)
    }

    fn own_sender(&self) -> String {
        self.server.greeting.as_ref().map(|domain| format!("bounce@{domain}")).unwrap_or_default()
    }

    /// Closes the connections that are no longer needed, except one for the probe.
    pub(crate) async fn close_spare(&self, now: Instant) {
        while let Ok(_place) = self.room.try_acquire() {
            let (connection, _) = {
                let mut pool = self.pool();
                let is_old = pool.first().is_some_and(|(_, since)| *since + PAUSE <= now);
                if !is_old || pool.len() == 1 && !self.is_inbound {
                    return;
                }
                pool.remove(0)
            };
            drop(timeout(QUIT_TIMEOUT, connection.quit()).await);
        }
    }
}
