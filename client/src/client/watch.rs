//! Watches an exchange, and returns the verdict as soon as any server has it.
//!
//! # Specification
//!
//! One server is watched (`Exchange.Watch`). It must send the exchange's state within [`Options::attempt`], and from
//! then on send a keepalive within [`Options::silence`]. One that is silent for longer, fails, sends something invalid,
//! or ends its stream is replaced by the next, by the [`HedgingSchedule`]. Its "undecided" reports reach the caller at
//! most once a second, and a server that floods the stream is replaced, too. A server that has not even accepted the
//! call within [`Options::attempt`] gets that time once more, because the connection may still be being established.
//!
//! Every [`Options::second_opinion`], `f` other servers are polled for the status. If the watched server hides the
//! verdict, it is itself one of the `f` that may be compromised, so at least one of the polled servers is honest.
//!
//! A server that is at its limit of watches may still answer status requests. So when one refuses the watch, others are
//! polled immediately, and then at least four times per [`Options::deadline`], until a server can be watched. Each poll
//! goes to `f + 1` servers, so that an honest one is always among them. The verdict then arrives later, but the watch
//! does not end (tests `where_no_node_has_a_place_for_a_watch_the_status_is_asked_for`,
//! `where_no_node_has_a_place_for_a_watch_one_that_is_down_is_not_asked_alone`), even if one of these requests gets no
//! answer (test `where_no_node_has_a_place_for_a_watch_there_is_time_to_ask_again`).
//!
//! Honest servers may have no token because they can't reach each other. So when there has been no verdict for
//! [`Options::second_opinion`], or a server sends something invalid, times out or makes no progress, all are asked for
//! their shares (`collect_signature_shares`). A server that knows no verdict is asked again after about
//! `second_opinion`, then after twice and four times as long: a watch that lasts for days asks each server every two
//! minutes. The first valid share shows that there is a quorum certificate: from then on the others are retried as in
//! an ordinary call.
//!
//! When the cluster has a newer view, the watch starts over with its members (`membership_refresh`).
//!
//! # Guarantees
//!
//! - A verdict is trusted only with its token (`response::outcome`), and is the last event.
//! - No server hides a verdict for longer than [`Options::second_opinion`] and [`Options::attempt`] together (test
//!   `a_watched_node_that_lies_hides_nothing_for_long`), and none that stops for longer than [`Options::silence`].
//! - Where `q` servers have the quorum certificate, the verdict comes within four times [`Options::second_opinion`],
//!   whether or not any of them reaches another (test `a_verdict_that_no_node_can_give_is_put_together_from_shares`).
//! - All pending work lives in the [`Watch`]: [`Watch::next`] may be dropped at any moment, and nothing is lost; when
//!   the watch is dropped, all of it stops.
//!
//! [`Options::attempt`]: super::Options::attempt
//! [`Options::deadline`]: super::Options::deadline
//! [`Options::silence`]: super::Options::silence
//! [`Options::second_opinion`]: super::Options::second_opinion

use std::future::pending;
use std::mem;
use std::time::Duration;

use fairpost_api::v1;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::request::Method;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::{Response, Status, Streaming};

use super::collect_signature_shares::{self, PollingBackoff, SignatureShareCollector};
use super::error::{Error, FailureKind};
use super::hedging_schedule::HedgingSchedule;
use super::membership_refresh::{self, POLL};
use super::response::{self, CheckedResponse};
use super::response_quorum::{AgreedResponse, ResponseTally, UnverifiableResponse};
use super::retrying_call;
use super::signature_shares::FromCombinedSignature as _;
use super::{Client, FRESH, Outcome, Party, check_party};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;

/// A stream that lasts this long resets the backoff.
const GOOD: Duration = Duration::from_secs(5);
/// The minimum interval between a server's "undecided" reports that reach the caller.
const QUIET: Duration = Duration::from_secs(1);
/// A stream with this many suppressed "undecided" reports is dropped. An honest server sends fewer in a whole stream.
const TOO_EARLY: u32 = 32;

/// An event of a watched exchange.
#[allow(
    clippy::large_enum_variant,
    reason = "there is one verdict for each exchange, and it is handed on at once"
)]
#[derive(Clone, Debug)]
pub enum Event {
    /// A server reports that there is no verdict yet. This is not verified, and repeats about every ten seconds.
    Undecided,
    /// The verified verdict. It is the last event.
    Decided(Outcome),
}

/// An exchange that is watched: see [`Client::watch`].
pub struct Watch<'w> {
    /// Fixed to the view whose members are watched.
    client: Client,
    /// Ends when there is a newer view.
    superseded: BoxFuture<'static, ()>,
    /// The same, and asks often: it is polled only while no member is heard.
    superseded_soon: BoxFuture<'static, ()>,
    /// Whether the mail has passed its check.
    is_checked: bool,
    identity: &'w Identity,
    mail: &'w SealedMail,
    line: Line,
    /// Whom to watch next, and when.
    schedule: HedgingSchedule,
    /// Whether a server had no place for it, and none has been heard since.
    turned_away: bool,
    checks: FuturesUnordered<BoxFuture<'static, (usize, Result<v1::Outcome, UnverifiableResponse>)>>,
    next_check: Instant,
    checked: usize,
    shares: SignatureShareCollector<'w>,
    tally: ResponseTally,
    /// Since when no server has said anything useful; later by all the time in which nobody waited for an event.
    alone: Instant,
    /// When somebody last stopped waiting.
    left: Instant,
    /// The verdict, if its token was made here: it is told once the servers have that.
    made: Option<(BoxFuture<'static, ()>, Outcome)>,
    done: bool,
}

/// Somebody who waits for an event, and may stop at any moment.
struct Waiting<'n, 'w>(&'n mut Watch<'w>);

impl Drop for Waiting<'_, '_> {
    fn drop(&mut self) {
        self.0.left = Instant::now();
    }
}

/// The server that is watched.
enum Line {
    Idle,
    Opening {
        place: usize,
        until: Instant,
        /// Whether it has been silent for an attempt, and has as long again.
        late: bool,
        call: BoxFuture<'static, Result<Response<Streaming<v1::Outcome>>, Status>>,
    },
    Open {
        place: usize,
        since: Instant,
        until: Instant,
        /// Whether it has said anything.
        heard: bool,
        /// Until when the caller does not hear that it says undecided.
        quiet: Instant,
        /// How often it has said so nevertheless.
        early: u32,
        stream: Box<Streaming<v1::Outcome>>,
    },
}

/// What came over the line.
enum Word {
    Opened(Box<Streaming<v1::Outcome>>),
    Outcome(v1::Outcome),
    Status(Status),
    Ended,
    Silent,
}

impl Line {
    /// The next word. May be dropped at any moment: nothing is lost.
    async fn word(&mut self) -> (usize, Word) {
        match self {
            Self::Idle => pending().await,
            Self::Opening { place, until, call, .. } => {
                let word = match timeout_at(*until, call).await {
                    Ok(Ok(stream)) => Word::Opened(Box::new(stream.into_inner())),
                    Ok(Err(status)) => Word::Status(status),
                    Err(_elapsed) => Word::Silent,
                };
                (*place, word)
            }
            Self::Open { place, until, stream, .. } => {
                let word = match timeout_at(*until, stream.message()).await {
                    Ok(Ok(Some(outcome))) => Word::Outcome(outcome),
                    Ok(Ok(None)) => Word::Ended,
                    Ok(Err(status)) => Word::Status(status),
                    Err(_elapsed) => Word::Silent,
                };
                (*place, word)
            }
        }
    }

    const fn place(&self) -> Option<usize> {
        match self {
            Self::Idle => None,
            Self::Opening { place, .. } | Self::Open { place, .. } => Some(*place),
        }
    }

    const fn is_heard(&self) -> bool {
        matches!(self, Self::Open { heard: true, .. })
    }

    /// Whether the watched server says undecided without a pause.
    const fn is_flood(&self) -> bool {
        matches!(self, Self::Open { early, .. } if *early >= TOO_EARLY)
    }

    /// Whether the caller hears that the server at `place` says undecided now.
    fn tells(&mut self, place: usize, now: Instant) -> bool {
        match self {
            Self::Open { place: watched, quiet, early, .. } if *watched == place => {
                let tells = now >= *quiet;
                if tells {
                    *quiet = now + QUIET;
                } else {
                    *early += 1;
                }
                tells
            }
            // Of nodes that are asked beside the watched one it hears when there is no such.
            _ => !self.is_heard(),
        }
    }
}

/// What [`Watch::next`] waits for.
enum Happened {
    Word(usize, Word),
    Checked(usize, Result<v1::Outcome, UnverifiableResponse>),
    Share(usize, collect_signature_shares::SignatureShareResponse),
    Superseded,
    Time,
}

impl Client {
    /// Watches the exchange, as either party. [`Watch::next`] returns the verdict as soon as there is one, and reports
    /// "undecided" meanwhile. Nothing is sent before it is called.
    ///
    /// # Errors
    ///
    /// [`Error::OtherCluster`], [`Error::CreatedLater`], [`Error::Evidence`] or [`Error::Stranger`]. If a newer view
    /// could accept the sender's certificate, [`Error::Evidence`] comes from [`Watch::next`], which asks for one.
    pub fn watch<'w>(&'w self, identity: &'w Identity, mail: &'w SealedMail) -> Result<Watch<'w>, Error> {
        let is_checked = match self.check_mail_offline(mail) {
            Err(error) if membership_refresh::depends_on_view(&error) => false,
            checked => checked.map(|()| true)?,
        };
        check_party(identity, mail, Party::Either)?;
        Ok(Watch { is_checked, ..self.current().watch_members(identity, mail) })
    }

    fn watch_members<'w>(&self, identity: &'w Identity, mail: &'w SealedMail) -> Watch<'w> {
        let (now, quiet) = (Instant::now(), self.options.second_opinion);
        let (rarely, often) = (self.clone(), self.clone());
        Watch {
            client: self.clone(),
            superseded: Box::pin(async move { rarely.superseded(FRESH, 2 * FRESH).await }),
            superseded_soon: Box::pin(async move {
                sleep(POLL).await;
                often.superseded(POLL, POLL).await;
            }),
            is_checked: true,
            identity,
            mail,
            line: Line::Idle,
            schedule: self.one_at_a_time(now),
            turned_away: false,
            checks: FuturesUnordered::new(),
            next_check: now + quiet,
            checked: 0,
            shares: SignatureShareCollector::new(self, identity, mail, now + quiet)
                .resting(PollingBackoff(quiet)),
            tally: self.tally(),
            alone: now,
            left: now,
            made: None,
            done: false,
        }
    }

    fn one_at_a_time(&self, now: Instant) -> HedgingSchedule {
        HedgingSchedule::new(self.roster.nodes.len(), 1, Duration::ZERO, now)
    }
}

impl Watch<'_> {
    /// Waits for the next event. Returns `None` after the verdict.
    ///
    /// **Cancel safety.** May be dropped at any moment, as by `select!`, and called again: no event is lost.
    ///
    /// # Errors
    ///
    /// After one that [is retryable](Error::is_retryable), calling again resumes the watch. [`Error::Rejected`] ends
    /// the watch unless it is retryable. [`Error::NotReached`], [`Error::NoQuorum`] and [`Error::NotBelieved`] are
    /// returned when no server has given a usable answer for [`Options::deadline`](super::Options::deadline), counting
    /// only the time spent waiting in this method.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        self.alone += self.left.elapsed();
        let waiting = Waiting(self);
        let event = waiting.0.event().await;
        event.map_err(|error| waiting.0.client.with_view_conflict(error))
    }

    async fn event(&mut self) -> Result<Option<Event>, Error> {
        loop {
            if let Some((handing, _)) = &mut self.made {
                handing.await;
                return Ok(self.made.take().map(|(_, outcome)| Event::Decided(outcome)));
            }
            if self.done {
                return Ok(None);
            }
            if !self.is_checked {
                let checked = self.client.check_mail(self.mail).await;
                (self.is_checked, self.done, self.alone) = (true, checked.is_err(), Instant::now());
                checked?;
            }
            self.prepare()?;
            let (wake, is_heard) = (self.wake(), self.line.is_heard());
            let happened = tokio::select! {
                (place, word) = self.line.word() => Happened::Word(place, word),
                Some((place, given)) = self.checks.next() => Happened::Checked(place, given),
                Some((place, given)) = self.shares.next() => Happened::Share(place, given),
                () = &mut self.superseded => Happened::Superseded,
                () = &mut self.superseded_soon, if !is_heard => Happened::Superseded,
                () = sleep_until(wake) => Happened::Time,
            };
            let event = match happened {
                Happened::Word(place, word) => self.heard(place, word)?,
                Happened::Checked(place, Ok(given)) => self.judge(place, given)?,
                Happened::Checked(place, Err(said)) => self.take(place, said).map(|()| None)?,
                Happened::Share(place, given) => {
                    self.combine(place, given);
                    None
                }
                Happened::Superseded => {
                    *self = self.client.current().watch_members(self.identity, self.mail);
                    None
                }
                Happened::Time => None,
            };
            if event.is_some() {
                return Ok(event);
            }
            if self.is_lost() {
                let mut tally = mem::replace(&mut self.tally, self.client.tally());
                if let Some(place) = self.line.place() {
                    let limits = &self.client.options;
                    tally.cut_off(place, retrying_call::silent(limits.attempt.min(limits.deadline)));
                }
                // From here on it may be dropped: then the caller has had no error, and gets it after as long again.
                self.alone = Instant::now();
                let error = self.client.give_up(tally).await;
                self.alone = Instant::now();
                return Err(error);
            }
            // A node that never stops talking must leave the caller's task time for other things.
            tokio::task::yield_now().await;
        }
    }

    /// Starts what is due.
    fn prepare(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        if let Some(place) = self.schedule.pick(&self.client.roster.order(), now) {
            self.open(place, now)?;
        }
        if now >= self.next_check {
            let limits = &self.client.options;
            let most = if self.turned_away { limits.deadline / 4 } else { Duration::MAX };
            self.next_check = now + limits.second_opinion.min(most);
            self.check()?;
        }
        self.shares.prepare(now, self.client.options.attempt)
    }

    fn open(&mut self, place: usize, now: Instant) -> Result<(), Error> {
        let Some(node) = self.client.roster.nodes.get(place) else { return Ok(()) };
        let request = self.client.request(Method::Status, self.identity, self.mail, None, None)?;
        let mut exchange = ExchangeClient::new(node.watches.clone());
        let call = Box::pin(async move { exchange.watch(request).await });
        self.line = Line::Opening { place, until: now + self.client.options.attempt, late: false, call };
        Ok(())
    }

    /// Asks others than the watched server, another one first each time.
    fn check(&mut self) -> Result<(), Error> {
        let nodes = &self.client.roster.nodes;
        let others = (0..nodes.len()).map(|step| (self.checked + step) % nodes.len());
        let others: Vec<usize> = others.filter(|place| Some(*place) != self.line.place()).collect();
        let (limit, faults) = (self.client.options.attempt, self.client.faults());
        // Without a watched node, these answers are all that there is.
        let count = if self.turned_away { faults + 1 } else { faults.max(1) };
        for place in others.into_iter().take(count) {
            let Some(node) = nodes.get(place) else { continue };
            let request = self.client.request(Method::Status, self.identity, self.mail, None, Some(limit))?;
            let mut exchange = ExchangeClient::new(node.channel.clone());
            self.checks.push(Box::pin(async move {
                let given = match timeout(limit, exchange.get_status(request)).await {
                    Ok(Ok(given)) => Ok(given.into_inner()),
                    Ok(Err(status)) => Err(retrying_call::interpret(&status)),
                    Err(_elapsed) => Err(retrying_call::silent(limit)),
                };
                (place, given)
            }));
            self.checked = place + 1;
        }
        Ok(())
    }

    /// When something is due next.
    fn wake(&self) -> Instant {
        let due = [self.schedule.wake(), self.shares.wake()];
        let wake = due.into_iter().flatten().fold(self.next_check, Instant::min);
        if self.line.is_heard() { wake } else { wake.min(self.alone + self.client.options.deadline) }
    }

    fn is_lost(&self) -> bool {
        !self.line.is_heard() && Instant::now() >= self.alone + self.client.options.deadline
    }

    /// What came from the watched server.
    fn heard(&mut self, place: usize, word: Word) -> Result<Option<Event>, Error> {
        let (now, limits) = (Instant::now(), &self.client.options);
        let mut told = Duration::ZERO;
        let said = match word {
            Word::Opened(stream) => {
                let until = now + limits.attempt;
                self.line =
                    Line::Open { place, since: now, until, heard: false, quiet: now, early: 0, stream };
                return Ok(None);
            }
            Word::Outcome(given) => {
                if let Line::Open { until, heard, .. } = &mut self.line {
                    (*until, *heard) = (now + limits.silence, true);
                }
                self.turned_away = false;
                return self.judge(place, given);
            }
            // The node ends a stream that has lasted long enough, or it stops.
            Word::Ended => None,
            Word::Status(status) => {
                told = retrying_call::retry_delay(&status);
                let said = retrying_call::interpret(&status);
                if let UnverifiableResponse::Failed(FailureKind::Overloaded, message) = &said
                    && !mem::replace(&mut self.turned_away, true)
                {
                    tracing::debug!(
                        place,
                        message,
                        "a server refused the watch request; polling the other servers for the mail's status"
                    );
                    self.next_check = now;
                }
                Some(said)
            }
            Word::Silent if self.line.is_heard() => Some(retrying_call::silent(limits.silence)),
            Word::Silent => {
                let said = retrying_call::silent(limits.attempt);
                if let Line::Opening { until, late, .. } = &mut self.line
                    && !*late
                {
                    // A connection may take two attempts to make, and is made only while a call waits for it.
                    (*until, *late) = (now + limits.attempt, true);
                    return self.take(place, said).map(|()| None);
                }
                Some(said)
            }
        };
        self.hang_up(place, now, told);
        match said {
            Some(said) => self.take(place, said).map(|()| None),
            None => Ok(None),
        }
    }

    /// Closes the watched stream so that the next server is tried. `told` is the retry delay that the server requested.
    fn hang_up(&mut self, place: usize, now: Instant, told: Duration) {
        let line = mem::replace(&mut self.line, Line::Idle);
        if line.is_heard() {
            self.alone = now;
        }
        if matches!(line, Line::Open { since, .. } if now.duration_since(since) >= GOOD) {
            self.schedule = self.client.one_at_a_time(now);
        }
        self.schedule.failed(place, now, told, retrying_call::share());
    }

    /// Verifies a response, and turns it into an event.
    fn judge(&mut self, place: usize, given: v1::Outcome) -> Result<Option<Event>, Error> {
        let client = self.client.clone();
        let asker = self.identity.key_id();
        match response::outcome(&client.trust, asker, self.mail.nro(), crate::now(), given) {
            Ok(CheckedResponse::Proven(outcome)) => {
                client.roster.answered(place);
                self.end();
                Ok(Some(Event::Decided(outcome)))
            }
            Ok(CheckedResponse::Undecided) => {
                self.alone = Instant::now();
                let tells = self.line.tells(place, self.alone);
                if self.line.is_flood() {
                    self.hang_up(place, self.alone, Duration::ZERO);
                    let message =
                        "the server floods the watch stream with reports that the mail is undecided"
                            .to_owned();
                    return self
                        .take(place, UnverifiableResponse::Failed(FailureKind::Broken, message))
                        .map(|()| None);
                }
                self.tally.hear(place, UnverifiableResponse::Undecided);
                Ok(tells.then_some(Event::Undecided))
            }
            Err(lie) => {
                client.lied(place, &lie);
                if self.line.place() == Some(place) {
                    self.hang_up(place, Instant::now(), Duration::ZERO);
                }
                let message = format!("the server's answer does not verify: {lie}");
                self.take(place, UnverifiableResponse::Failed(FailureKind::Lied, message)).map(|()| None)
            }
        }
    }

    /// Makes the token if a share is enough for it, with those that came before.
    fn combine(&mut self, place: usize, given: collect_signature_shares::SignatureShareResponse) {
        let Some((parts, token)) = self.shares.take(place, given) else { return };
        let handing = self.client.hand_in(self.mail.exchange(), parts.state, &token);
        let (trust, asker, given) =
            (&self.client.trust, self.identity.key_id(), v1::Outcome::of(parts, &token));
        match response::outcome(trust, asker, self.mail.nro(), crate::now(), given) {
            Ok(CheckedResponse::Proven(outcome)) => {
                self.end();
                self.made = Some((handing, outcome));
            }
            Ok(CheckedResponse::Undecided) => {}
            Err(lie) => {
                tracing::warn!(
                    lie,
                    "the threshold signature combined from the servers' signature shares does not verify"
                )
            }
        }
    }

    /// Nothing continues, and nothing comes any more.
    fn end(&mut self) {
        (self.done, self.line) = (true, Line::Idle);
        (self.superseded, self.superseded_soon) = (Box::pin(pending()), Box::pin(pending()));
        self.checks.clear();
        self.shares.clear();
    }

    /// Records an unverifiable response or a failure.
    fn take(&mut self, place: usize, said: UnverifiableResponse) -> Result<(), Error> {
        if let UnverifiableResponse::Failed(fault, _) = &said {
            if *fault != FailureKind::Lied {
                self.client.roster.failed(place);
            }
            if matches!(fault, FailureKind::Lied | FailureKind::Silent | FailureKind::Unavailable) {
                self.shares.hurry(Instant::now());
            }
        }
        match self.tally.hear(place, said) {
            Some(AgreedResponse::Rejected(code, reason)) => {
                if reason.is_retryable() {
                    (self.tally, self.alone) = (self.client.tally(), Instant::now());
                } else {
                    self.end();
                }
                Err(Error::rejected(code, reason, self.identity, self.mail.terms()))
            }
            _ => Ok(()),
        }
    }
}
