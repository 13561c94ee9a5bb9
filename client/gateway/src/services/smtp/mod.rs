//! Submits mails to Postfix over SMTP: sealed mails, notifications, and mails for customers.
//!
//! # Guarantees
//!
//! - A mail that Postfix accepted is not submitted again by [`Relay::send`]. If the gateway dies, or the connection
//!   breaks, at the moment of the reply, the mail is sent again with the same Message-ID.
//! - There are never more than `relay.connections`: one is opened only with a permit, and only if none is idle
//!   or in place of one that was closed.
//! - A connection's state is not taken for the server's (`pool`).
//! - No address or text can inject an SMTP command or a line (`connection`).
//! - No mail that leaves through the relay for incoming mail passes for the gateway's own (`xforward`).

mod connection;
pub(crate) mod dns;
#[cfg(test)]
mod fuzzing;
mod pace;
mod pool;
mod probe;
mod refusal;
mod return_path;
mod server;
mod xforward;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fairpost::Address;

use sha2::{Digest as _, Sha256};
use tokio::sync::SemaphorePermit;

use crate::common::metrics;
use crate::config::{Config, Relay as Settings};
use crate::model::{Mail, PickupLink, domain};
use crate::storage::files::SpooledBuffer;
use connection::{Connection, SmtpFailure};
pub(crate) use connection::{OutgoingMail, is_xforward_offer};
use pace::RelayRateLimiter;
use pool::Pool;
pub(crate) use refusal::RelayFailure;
pub(crate) use return_path::ReturnPath;
use server::Server;
pub(crate) use xforward::OriginalClient;

/// The header field, with the gateway's domain, that marks a mail as sealed, so that it is not sealed again.
pub(crate) const SEALED_MARKER_FIELD: &str = "Fairpost-Gateway";

/// For how long a mail that somebody waits for is offered to a relay that throttles. The pauses grow, since such a
/// relay may also limit logins.
const INTERACTIVE_RETRY_PERIOD: Duration = Duration::from_secs(20);
const INITIAL_BACKOFF: Duration = Duration::from_millis(400);
const MAX_BACKOFF: Duration = Duration::from_secs(4);
const RESET_TIMEOUT: Duration = Duration::from_secs(5);

/// Why Postfix did not accept a mail.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A retry will not help.
    #[error("the SMTP server refused the mail permanently: {0}")]
    Permanent(String),
    /// A retry may succeed.
    #[error("deferred: {0}")]
    Temporary(String),
}

/// An SMTP client for Postfix, with a connection pool.
pub struct Relay {
    server: Server,
    is_inbound: bool,
    timeout: Duration,
    pool: Arc<Pool>,
    rate_limiter: Mutex<RelayRateLimiter>,
    /// Whether it has accepted a mail since the last probe.
    has_accepted_mail: AtomicBool,
    is_unavailable: AtomicBool,
}

/// The right to use one connection.
pub(crate) struct ConnectionReservation<'r> {
    _permit: SemaphorePermit<'r>,
    requested_at: Instant,
}

impl Relay {
    /// The relay for the gateway's own mails. It connects on first use.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub(crate) fn open(settings: &Settings) -> anyhow::Result<Self> {
        Ok(Self::with_server(Server::from_settings(settings)?, settings.host.is_some(), settings))
    }

    /// The relay at `settings.address`, without TLS.
    #[cfg(test)]
    pub(crate) fn new(settings: &Settings) -> Self {
        Self::with_server(Server::without_tls(settings.address), false, settings)
    }

    /// The relay for re-injecting incoming mail.
    pub(crate) fn for_inbound(settings: &Settings) -> Self {
        Self {
            is_inbound: true,
            ..Self::with_server(Server::without_tls(settings.inbound_address), false, settings)
        }
    }

    /// Greets with this domain instead of the local IP address, which hosted relays may refuse.
    pub(crate) fn with_ehlo_name(mut self, domain: &str) -> Self {
        self.server.ehlo_name = idna::domain_to_ascii_strict(domain).ok();
        self
    }

    fn with_server(server: Server, is_hosted: bool, settings: &Settings) -> Self {
        Self {
            server,
            is_inbound: false,
            timeout: Duration::from_secs(settings.timeout_seconds),
            pool: Arc::new(Pool::new(settings.connections.max(1), is_hosted)),
            rate_limiter: Mutex::new(RelayRateLimiter::new(settings.mails_per_minute, Instant::now())),
            has_accepted_mail: AtomicBool::new(false),
            is_unavailable: AtomicBool::new(false),
        }
    }

    /// Submits a mail, whose lines may end in LF or CR LF. `from` is the envelope sender, or `None` for the null
    /// sender. When this returns `Ok`, Postfix has it in its queue.
    ///
    /// # Errors
    ///
    /// [`Error::Permanent`] when Postfix refuses this mail or its recipient permanently, else [`Error::Temporary`].
    pub(crate) async fn send(
        &self,
        from: Option<&str>,
        to: &Address,
        mail: impl Into<SpooledBuffer>,
    ) -> Result<(), Error> {
        self.send_with_envelope(outgoing_mail(from, to, mail.into())).await
    }

    /// Like `send`, for a mail of the queue that this customer has caused.
    pub(crate) async fn send_for_customer(
        &self,
        customer: &Address,
        from: Option<&str>,
        to: &Address,
        mail: SpooledBuffer,
    ) -> Result<(), Error> {
        let customer = Some(domain(customer).to_owned());
        self.send_with_envelope(OutgoingMail { customer_domain: customer, ..outgoing_mail(from, to, mail) })
            .await
    }

    /// Like `send`, for a mail that a person is waiting for. While the relay throttles, it retries sooner than the
    /// queue would.
    pub(crate) async fn send_interactive(
        &self,
        from: &str,
        to: &Address,
        mail: impl Into<SpooledBuffer>,
    ) -> Result<(), Error> {
        let mut outgoing = outgoing_mail(Some(from), to, mail.into());
        let started_at = Instant::now();
        let mut backoff = INITIAL_BACKOFF;
        loop {
            let Err(failure) = self.submit(self.reserve_connection().await?, &mut outgoing).await else {
                return Ok(());
            };
            let time_left = INTERACTIVE_RETRY_PERIOD.saturating_sub(started_at.elapsed());
            if time_left.is_zero() || failure.throttling_scope(&outgoing.to).is_none() {
                return Err(failure.error);
            }
            tokio::time::sleep(backoff.min(time_left)).await;
            backoff = (backoff * 3 / 2).min(MAX_BACKOFF);
        }
    }

    /// Whether the last mail failed regardless of its recipient, as when the relay is down.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_unavailable.load(Ordering::Relaxed)
    }

    pub(crate) fn rate_limiter(&self) -> MutexGuard<'_, RelayRateLimiter> {
        self.rate_limiter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects, logs in and names a sender, without sending a mail.
    pub(crate) async fn check(&self, time_limit: Duration) -> Result<(), Error> {
        pool::close(self.connect_and_probe(time_limit).await?).await;
        Ok(())
    }

    /// Like `send`, with an envelope exactly as another server wrote it.
    pub(crate) async fn send_with_envelope(&self, mut outgoing: OutgoingMail) -> Result<(), Error> {
        self.submit(self.reserve_connection().await?, &mut outgoing).await.map_err(|failure| failure.error)
    }

    /// Waits until a connection is free.
    pub(crate) async fn reserve_connection(&self) -> Result<ConnectionReservation<'_>, Error> {
        let requested_at = Instant::now();
        let permit =
            self.pool.permits.acquire().await.map_err(|error| Error::Temporary(error.to_string()))?;
        Ok(ConnectionReservation { _permit: permit, requested_at })
    }

    pub(crate) async fn submit(
        &self,
        reservation: ConnectionReservation<'_>,
        outgoing: &mut OutgoingMail,
    ) -> Result<(), RelayFailure> {
        let result = Box::pin(self.try_send(outgoing)).await;
        let (failure, customer) = (result.as_ref().err(), outgoing.customer_domain.as_deref());
        self.is_unavailable
            .store(failure.is_some_and(|failure| !failure.may_depend_on_recipient()), Ordering::Relaxed);
        match failure.map(|failure| failure.throttling_scope(&outgoing.to)) {
            None => self.rate_limiter().record_accepted(customer, Instant::now()),
            Some(Some(throttling)) => self.rate_limiter().record_throttled(
                throttling,
                customer,
                &outgoing.to,
                reservation.requested_at,
                Instant::now(),
            ),
            Some(None) => {}
        }
        metrics::relayed(reservation.requested_at.elapsed(), result.is_ok());
        result
    }

    async fn try_send(&self, outgoing: &mut OutgoingMail) -> Result<(), RelayFailure> {
        // Outsiders also wrote the bounces and the accepted mails that the gateway itself sends through this relay.
        if self.is_inbound {
            outgoing.original_client.get_or_insert_default();
        }
        // The relay may have closed an idle connection. Retrying on a new one is safe as long as the final dot was not
        // sent.
        if let Some(mut connection) = self.pool.take().await {
            match connection.send(outgoing).await {
                Err(SmtpFailure::BeforeEndOfData(_)) => {}
                Err(SmtpFailure::Refused(reply)) if reply.ends_idle_connection() => {}
                Err(SmtpFailure::Refused(reply)) if reply.may_stem_from_connection(self.pool.is_hosted) => {
                    pool::close(connection).await;
                }
                result => return self.finish_attempt(connection, result).await,
            }
        }
        let mut connection = self.pool.admit(self.server.connect(self.timeout).await?);
        let result = connection.send(outgoing).await;
        self.finish_attempt(connection, result).await
    }

    /// Returns a usable connection to the pool, also after a deferral: relays limit connections and logins too.
    async fn finish_attempt(
        &self,
        connection: Connection,
        result: Result<(), SmtpFailure>,
    ) -> Result<(), RelayFailure> {
        match &result {
            Ok(()) => self.pool.put(connection).await,
            Err(SmtpFailure::Refused(reply)) if reply.may_stem_from_connection(self.pool.is_hosted) => {
                pool::close(connection).await;
            }
            Err(SmtpFailure::Refused(reply)) if matches!(reply.response.code, 400..=420 | 422..=499) => {
                if let Ok(Some(connection)) = tokio::time::timeout(RESET_TIMEOUT, connection.reset()).await {
                    self.pool.put(connection).await;
                }
            }
            Err(_) => {}
        }
        self.has_accepted_mail.fetch_or(result.is_ok(), Ordering::Relaxed);
        result.map_err(|failure| failure.into_relay_failure(self.is_inbound))
    }

    /// Closes a hosted relay's connections that are no longer needed.
    pub(crate) async fn close_spare_connections(&self, now: Instant) {
        self.pool.close_spare_connections(now).await;
    }
}

fn outgoing_mail(from: Option<&str>, to: &Address, mail: SpooledBuffer) -> OutgoingMail {
    let from = from.unwrap_or_default().to_owned();
    OutgoingMail {
        from,
        to: to.to_string(),
        original_paths: None,
        original_client: None,
        customer_domain: None,
        envelope_id: None,
        is_utf8: false,
        mail,
        is_final_reply_missing: false,
    }
}

/// The Message-ID, without angle brackets, of the mail that carries a sealed part. It is deterministic, and does not
/// reveal the bounce address, because a reply to all would pass that on.
pub(crate) fn message_id(config: &Config, mail: &Mail) -> String {
    let digest = hex::encode(Sha256::digest(format!("Message-ID of {}", mail.id)));
    format!("{}@{}", digest.get(..32).unwrap_or_default(), config.domain)
}

/// The URL of the pickup page with this link token.
pub(crate) fn page(config: &Config, link: &PickupLink) -> Option<String> {
    Some(format!("{}/m/{}", config.pickup_url()?, link.expose_secret()))
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod throttling_tests;
