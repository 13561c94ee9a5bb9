//! Submits mails to Postfix over SMTP: sealed mails, notifications, and mails for customers.
//!
//! # Guarantees
//!
//! - A mail that Postfix accepted is not submitted again by [`Relay::send`]. If the gateway dies, or the connection
//!   breaks, at the moment of the reply, the mail is sent again with the same Message-ID.
//! - There are never more than `relay.connections`: one is opened only with a permit, and only if none is idle.
//! - No address or text can inject an SMTP command or a line (`connection`).

mod connection;
pub(crate) mod dns;
#[cfg(test)]
mod fuzzing;
mod pace;
mod probe;
mod return_path;
mod server;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fairpost::Address;

use sha2::{Digest as _, Sha256};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::common::metrics;
use crate::config::{Config, Relay as Settings};
use crate::model::Mail;
use crate::storage::files::SpooledBuffer;
pub(crate) use connection::OutgoingMail;
use connection::{Connection, SmtpFailure};
use pace::Pace;
pub use return_path::ReturnPath;
use server::Server;

/// The header field, with the gateway's domain, that marks a mail as sealed, so that it is not sealed again.
pub(crate) const MARK: &str = "Fairpost-Gateway";

/// How long, and how often, a mail that somebody waits for is offered to a relay that throttles.
const INSISTENCE: Duration = Duration::from_secs(20);
const RETRY: Duration = Duration::from_millis(400);

/// Why Postfix did not accept a mail.
#[derive(Debug, thiserror::Error)]
pub enum Error {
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
    room: Semaphore,
    pace: Mutex<Pace>,
    /// Connections for the next mails, and since when they have nothing to do.
    idle: Mutex<Vec<(Connection, Instant)>>,
    /// Whether it has accepted a mail since the last probe.
    has_accepted: AtomicBool,
}

/// The right to use one connection.
pub(crate) struct Reservation<'r> {
    _permit: SemaphorePermit<'r>,
    asked: Instant,
}

impl Relay {
    /// The relay for the gateway's own mails. It connects on first use.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub fn open(settings: &Settings) -> anyhow::Result<Self> {
        Ok(Self::to(Server::of(settings)?, settings))
    }

    /// The relay at `settings.address`, without TLS.
    pub fn new(settings: &Settings) -> Self {
        Self::to(Server::plain(settings.address), settings)
    }

    /// The relay for re-injecting incoming mail.
    pub fn for_inbound(settings: &Settings) -> Self {
        Self { is_inbound: true, ..Self::to(Server::plain(settings.inbound_address), settings) }
    }

    /// Greets with this domain instead of the local IP address, which hosted relays may refuse.
    pub(crate) fn greeting_as(mut self, domain: &str) -> Self {
        self.server.greeting = idna::domain_to_ascii_strict(domain).ok();
        self
    }

    fn to(server: Server, settings: &Settings) -> Self {
        Self {
            server,
            is_inbound: false,
            timeout: Duration::from_secs(settings.timeout_seconds),
            room: Semaphore::new(settings.connections.max(1)),
            pace: Mutex::new(Pace::new(settings.mails_per_minute, Instant::now())),
            idle: Mutex::default(),
            has_accepted: AtomicBool::new(false),
        }
    }

    /// Submits a mail, whose lines may end in LF or CR LF. `from` is the envelope sender, or `None` for the null
    /// sender. When this returns `Ok`, Postfix has it in its queue.
    ///
    /// # Errors
    ///
    /// [`Error::Permanent`] when Postfix refuses this mail or its recipient permanently, else [`Error::Temporary`].
    pub async fn send(
        &self,
        from: Option<&str>,
        to: &Address,
        mail: impl Into<SpooledBuffer>,
    ) -> Result<(), Error> {
        self.hand_over(envelope(from, to, mail.into())).await
    }

    /// Like `send`, for a person who is waiting. While the relay throttles, this asks more often than any queue.
    pub(crate) async fn send_awaited(
        &self,
        from: &str,
        to: &Address,
        mail: impl Into<SpooledBuffer>,
    ) -> Result<(), Error> {
        let (mut letter, began) = (envelope(Some(from), to, mail.into()), Instant::now());
        loop {
            match self.submit(self.reserve().await?, &mut letter).await {
                Err(Error::Temporary(reply))
                    if pace::may_be_throttling(&reply, &letter.to) && began.elapsed() < INSISTENCE => {}
                sent => return sent,
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    pub(crate) fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects, logs in and names a sender, without sending a mail.
    pub(crate) async fn check(&self, patience: Duration) -> Result<(), Error> {
        let connection = self.rehearse(patience).await?;
        // Only to keep a lost connection out of the relay's log.
        drop(connection.quit().await);
        Ok(())
    }

    /// Like `send`, with an envelope exactly as another server wrote it.
    pub(crate) async fn hand_over(&self, mut letter: OutgoingMail) -> Result<(), Error> {
        self.submit(self.reserve().await?, &mut letter).await
    }

    /// Waits until a connection is free.
    pub(crate) async fn reserve(&self) -> Result<Reservation<'_>, Error> {
        let asked = Instant::now();
        let permit = self.room.acquire().await.map_err(|error| Error::Temporary(error.to_string()))?;
        Ok(Reservation { _permit: permit, asked })
    }

    pub(crate) async fn submit(
        &self,
        reservation: Reservation<'_>,
        letter: &mut OutgoingMail,
    ) -> Result<(), Error> {
        let handed = self.attempt(letter).await;
        let deferral = if let Err(Error::Temporary(reply)) = &handed { Some(reply.as_str()) } else { None };
        self.pace().record(&letter.to, deferral, reservation.asked, Instant::now());
        metrics::relayed(reservation.asked.elapsed(), handed.is_ok());
        handed
    }

    async fn attempt(&self, letter: &mut OutgoingMail) -> Result<(), Error> {
        // Postfix may have closed it meanwhile. As long as the mail's end was not sent, another connection may be
        // tried.
        if let Some(mut connection) = self.idle() {
            match connection.send(letter).await {
                Err(SmtpFailure::Early(_)) => {}
                ended => return self.conclude(connection, ended),
            }
        }
        let mut connection = self.server.connect(self.timeout).await?;
        let ended = connection.send(letter).await;
        self.conclude(connection, ended)
    }

    /// A connection that is still good is kept. After a refusal it may be in the middle of a mail.
    fn conclude(&self, connection: Connection, ended: Result<(), SmtpFailure>) -> Result<(), Error> {
        ended.map_err(if self.is_inbound { SmtpFailure::for_inbound } else { Error::from })?;
        self.pool().push((connection, Instant::now()));
        self.has_accepted.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn idle(&self) -> Option<Connection> {
        self.pool().pop().map(|(connection, _)| connection)
    }

    fn pool(&self) -> MutexGuard<'_, Vec<(Connection, Instant)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn envelope(from: Option<&str>, to: &Address, mail: SpooledBuffer) -> OutgoingMail {
    let from = from.unwrap_or_default().to_owned();
    OutgoingMail { from, to: to.to_string(), envelope_id: None, is_utf8: false, mail, is_unanswered: false }
}

/// The Message-ID, without angle brackets, of the mail that carries a sealed part. It is deterministic, and does not
/// reveal the bounce address, because a reply to all would pass that on.
pub fn message_id(config: &Config, mail: &Mail) -> String {
    let digest = hex::encode(Sha256::digest(format!("Message-ID of {}", mail.id)));
    format!("{}@{}", digest.get(..32).unwrap_or_default(), config.domain)
}

/// The URL of the pickup page for this link.
pub fn page(config: &Config, link: &str) -> Option<String> {
    Some(format!("{}/m/{link}", config.pickup_url()?))
}

#[cfg(test)]
mod tests;
