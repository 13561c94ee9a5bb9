//! Finds out whether the relay works, with the connections that the mails use.
//!
//! After 30 seconds without an accepted mail, the probe goes as far as `MAIL FROM`. After a refused login it pauses for
//! up to five minutes, so that the relay does not ban the gateway.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::{Connection, Error, Relay};

const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a first refused login. It is too short for a single refusal to become an outage.
const FIRST_LOGIN_BACKOFF: Duration = Duration::from_secs(100);
/// Relays throttle or ban a client whose logins keep failing.
const LOGIN_BACKOFF: Duration = Duration::from_secs(300);

impl Relay {
    /// Succeeds if a mail was accepted since the last call. Otherwise it probes the relay, or returns `None` before
    /// `next_probe_at`.
    pub(crate) async fn probe(
        &self,
        next_probe_at: &mut Instant,
        time_limit: Duration,
    ) -> Option<Result<(), Error>> {
        let earlier_refused_logins = self.server.refused_logins.load(Relaxed);
        let mut result = Ok(());
        if !self.has_accepted_mail.load(Relaxed) {
            if Instant::now() < *next_probe_at {
                return None;
            }
            let probe_result = timeout(time_limit, self.send_probe(time_limit / 2)).await;
            result = probe_result
                .unwrap_or_else(|_| Err(Error::Temporary("the relay does not answer".to_owned())));
        }
        // A mail accepted meanwhile shows that the relay works, even if the probe timed out waiting for its connection.
        if self.has_accepted_mail.swap(false, Relaxed) {
            result = Ok(());
        }
        self.is_unavailable.fetch_and(result.is_err(), Relaxed);
        *next_probe_at = Instant::now()
            + match self.server.refused_logins.load(Relaxed) {
                refused_logins if result.is_ok() || refused_logins <= earlier_refused_logins => {
                    PROBE_INTERVAL
                }
                1 => FIRST_LOGIN_BACKOFF,
                _ => LOGIN_BACKOFF,
            };
        Some(result)
    }

    async fn send_probe(&self, idle_timeout: Duration) -> Result<(), Error> {
        let _permit = self.pool.permits.acquire().await;
        let connection = loop {
            let Some(mut connection) = self.pool.take().await else {
                break self.pool.admit(self.connect_and_probe(self.timeout).await?);
            };
            if matches!(
                timeout(idle_timeout, connection.probe_sender(&self.probe_address())).await,
                Ok(Ok(()))
            ) {
                break connection;
            }
        };
        self.pool.put(connection).await;
        Ok(())
    }

    /// A new connection, on which the relay has accepted the gateway as a sender.
    pub(super) async fn connect_and_probe(&self, time_limit: Duration) -> Result<Connection, Error> {
        let mut connection = self.server.connect(time_limit).await.map_err(|refusal| refusal.error)?;
        let to_error = |error| Error::Temporary(format!("the relay takes no mail: {error}"));
        connection.probe_sender(&self.probe_address()).await.map_err(to_error)?;
        Ok(connection)
    }

    /// Whether the relay accepts a sender and a recipient. `None` if it is down, or defers them.
    pub(crate) async fn accepts_envelope(&self, time_limit: Duration) -> Option<bool> {
        let mut connection = self.server.connect(time_limit).await.ok()?;
        let is_accepted = connection.accepts_envelope(&self.probe_address()).await.ok();
        super::pool::close(connection).await;
        is_accepted
    }

    fn probe_address(&self) -> String {
        self.server.ehlo_name.as_ref().map(|domain| format!("bounce@{domain}")).unwrap_or_default()
    }
}
