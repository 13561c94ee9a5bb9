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
mod refusal;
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
use crate::model::{Mail, domain};
use crate::storage::files::SpooledBuffer;
pub(crate) use connection::OutgoingMail;
use connection::{Connection, SmtpFailure};
use pace::Pace;
pub(crate) use refusal::Refusal;
pub use return_path::ReturnPath;
use server::Server;

/// The header field, with the gateway's domain, that marks a mail as sealed, so that it is not sealed again.
pub(crate) const MARK: &str = "Fairpost-Gateway";

/// For how long a mail that somebody waits for is offered to a relay that throttles. The pauses grow, since such a
/// relay may also limit logins.
const INSISTENCE: Duration = Duration::from_secs(20);
const FIRST_PAUSE: Duration = Duration::from_millis(400);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);
const RESET_TIMEOUT: Duration = Duration::from_secs(5);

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
    is_closed: AtomicBool,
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
            is_closed: AtomicBool::new(false),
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

    /// Like `send`, for a mail of the queue that this customer has caused.
    pub(crate) async fn send_for(
        &self,
        customer: &Address,
        from: Option<&str>,
        to: &Address,
        mail: SpooledBuffer,
    ) -> Result<(), Error> {
        let customer = Some(domain(customer).to_owned());
        self.hand_over(OutgoingMail { customer, ..envelope(from, to, mail) }).await
    }

    /// Like `send`, for a person who is waiting. While the relay throttles, this asks more often than any queue.
    pub(crate) async fn send_awaited(
        &self,
        from: &str,
        to: &Address,
        mail: impl Into<SpooledBuffer>,
    ) -> Result<(), Error> {
        let (mut letter, began, mut pause) =
            (envelope(Some(from), to, mail.into()), Instant::now(), FIRST_PAUSE);
        loop {
            let Err(refusal) = self.submit(self.reserve().await?, &mut letter).await else { return Ok(()) };
            let left = INSISTENCE.saturating_sub(began.elapsed());
            if left.is_zero() || refusal.throttling(&letter.to).is_none() {
                return Err(refusal.error);
            }
            tokio::time::sleep(pause.min(left)).await;
            pause = (pause * 3 / 2).min(LONGEST_PAUSE);
        }
    }

    /// Whether the last mail failed whoever it was for, as when the relay is down.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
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
        self.submit(self.reserve().await?, &mut letter).await.map_err(|refusal| refusal.error)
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
    ) -> Result<(), Refusal> {
        let handed = Box::pin(self.attempt(letter)).await;
        let (refusal, customer) = (handed.as_ref().err(), letter.customer.as_deref());
        self.is_closed.store(refusal.is_some_and(|refusal| !refusal.knows_recipient()), Ordering::Relaxed);
        match refusal.map(|refusal| refusal.throttling(&letter.to)) {
            None => self.pace().record_taken(customer, Instant::now()),
            Some(Some(throttling)) => self.pace().record_throttled(
                throttling,
                customer,
                &letter.to,
                reservation.asked,
                Instant::now(),
            ),
            Some(None) => {}
        }
        metrics::relayed(reservation.asked.elapsed(), handed.is_ok());
        handed
    }

    async fn attempt(&self, letter: &mut OutgoingMail) -> Result<(), Refusal> {
        // The relay may have closed it meanwhile. As long as the mail's end was not sent, another connection may be
        // tried.
        if let Some(mut connection) = self.idle() {
            match connection.send(letter).await {
                Err(SmtpFailure::Early(_)) => {}
                Err(SmtpFailure::Refused(reply)) if reply.ends_idle_connection() => {}
                ended => return self.conclude(connection, ended).await,
            }
        }
        let mut connection = self.server.connect(self.timeout).await?;
        let ended = connection.send(letter).await;
        self.conclude(connection, ended).await
    }

    /// A connection that is still good is kept, also after a deferral: relays limit connections and logins too.
    async fn conclude(&self, connection: Connection, ended: Result<(), SmtpFailure>) -> Result<(), Refusal> {
        let kept = match &ended {
            Ok(()) => Some(connection),
            Err(SmtpFailure::Refused(reply)) if matches!(reply.response.code, 400..=420 | 422..=499) => {
                tokio::time::timeout(RESET_TIMEOUT, connection.reset()).await.ok().flatten()
            }
            Err(_) => None,
        };
        self.pool().extend(kept.map(|connection| (connection, Instant::now())));
        self.has_accepted.fetch_or(ended.is_ok(), Ordering::Relaxed);
        ended.map_err(|failure| failure.into_refusal(self.is_inbound))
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
    OutgoingMail {
        from,
        to: to.to_string(),
        customer: None,
        envelope_id: None,
        is_utf8: false,
        mail,
        is_unanswered: false,
    }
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
#[cfg(test)]
mod throttling_tests;
