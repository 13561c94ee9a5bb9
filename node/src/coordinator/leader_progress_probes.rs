//! Leader probes: checks that the leader commits what it is sent.
//!
//! # Specification
//!
//! A leader may send heartbeats but commit nothing, censor some clients, or give false answers. So it is judged by its
//! progress: within the [progress timeout](consensus::RaftHandle::progress_timeout), a valid command must get its
//! quorum certificate, or be rejected for a reason that this server can confirm (`settles`).
//!
//! - The timer runs only while this process does, and only for the oldest pending command
//!   ([`super::leader_stall_timers`]).
//! - After half of the timeout, the server that received the command starts a probe and asks the other members to do so
//!   too: `f + 1` suspicions are needed, and each member suspects only on its own evidence.
//! - During a probe a member validates the command and keeps resubmitting it. At the timeout it suspects the leader,
//!   unless the leader has changed or is sending it a snapshot that it needs
//!   ([`suspect`](consensus::RaftHandle::suspect)).
//! - A probe ends with the certificate or the confirmed rejection, or after `LONGEST` timeouts. It continues if the
//!   client disconnects.
//! - A member runs at most `EACH` probes per requester, and per exchange and verdict one of its own and one requested
//!   by others.
//!
//! # Guarantees
//!
//! All members suspect a leader that does nothing, whichever of them received the request (e2e test
//! `a_leader_that_does_nothing_is_replaced`). Requesting a probe achieves nothing else: invalid commands are not
//! probed, and a commit or a justified rejection does not count against the leader (test
//! `a_leaders_word_ends_a_trial_only_where_this_node_sees_the_same`).

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::{CommandResult, SuspectRequest};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use tracing::debug;

use super::RequestCoordinator;
use super::leader_stall_timers::Timer;
use crate::consensus;
use crate::host::{clock, pause_aware_timers};
use crate::key_ceremony::leader_timeout::{self, LONGEST, RETRY};
use crate::members::MemberClients;

/// Maximum number of concurrent probes per requesting member.
const EACH: usize = 4;

pub type LeaderProbes = leader_timeout::ProbeConcurrencyLimiter<u16, Key, EACH>;

/// A probe's exchange and verdict, and whether the command is this node's own. A probe that another member requested
/// does not replace the one for an own command, which involves the others: otherwise a leader could pre-empt it.
type Key = (ExchangeId, Verdict, bool);

impl LeaderProbes {
    /// Starts a probe for one of this node's own commands, and asks the others to do so, once the command has been the
    /// oldest for half the progress timeout. It was submitted that long ago, when `followed` was this node's leader.
    pub(super) fn begin(
        &self,
        contact: &RequestCoordinator,
        exchange: ExchangeId,
        demand: &ClientCommand,
        timer: Timer,
        followed: Option<(u64, u64)>,
    ) {
        let Ok(own) = u16::try_from(contact.consensus.id()) else { return };
        let (contact, demand) = (contact.clone(), demand.clone());
        tokio::spawn(async move {
            let half = contact.consensus.progress_timeout() / 2;
            let is_oldest = timer.run(|was_restarted| pause_aware_timers::sleep(half * was_restarted.into()));
            tokio::select! {
                biased;
                _ = contact.witness.certified(&exchange) => return,
                () = is_oldest => {}
            }
            let waited = if contact.consensus.followed() == followed { half } else { Duration::ZERO };
            let asked =
                SuspectRequest { suspicions: Vec::new(), command: Command::Party(demand.clone()).to_bytes() };
            let peers = Arc::clone(&contact.peers);
            let ask = async move { peers.suspect(asked).await };
            contact.trials.start(&contact, own, (exchange, demand), (timer, waited), ask);
        });
    }

    /// Starts a probe at the request of `member`, if the command is valid.
    pub(crate) fn asked(
        &self,
        contact: &RequestCoordinator,
        member: u16,
        demand: ClientCommand,
    ) -> Result<(), evidence::Error> {
        let view = &contact.view;
        let exchange = check(contact.ledger.level(view), view, &demand, clock::now())?;
        // By now it may have come about.
        if !contact.stands(&exchange).unwrap_or(true) {
            self.start(
                contact,
                member,
                (exchange, demand),
                (contact.timers.start(), Duration::ZERO),
                async {},
            );
        }
        Ok(())
    }

    fn start(
        &self,
        contact: &RequestCoordinator,
        member: u16,
        (exchange, demand): (ExchangeId, ClientCommand),
        (timer, waited): (Timer, Duration),
        ask: impl Future<Output = ()> + Send + 'static,
    ) {
        let Some(place) = self.places.take(member) else { return };
        let key = (exchange, demand.verdict, u64::from(member) == contact.consensus.id());
        let Some(running) = self.running.take(key) else { return };
        let contact = contact.clone();
        tokio::spawn(async move {
            let (_place, _running, _waits) = (place, running, contact.waiting.enter());
            debug!(%exchange, member, "a client request is slow: probing whether the leader makes progress");
            let consensus = &contact.consensus;
            let timed = timer.run(|was_restarted| async move {
                tokio::select! {
                    () = leader_timeout::measure(consensus, if was_restarted { Duration::ZERO } else { waited }) => {}
                    () = pause_aware_timers::sleep(consensus.progress_timeout() * LONGEST) => {}
                }
            });
            let ended = async {
                tokio::select! {
                    _ = contact.witness.certified(&exchange) => {}
                    () = submit_with_retry(&contact, &demand) => {}
                    () = timed => {}
                }
            };
            tokio::join!(Box::pin(ended), ask);
        });
    }
}

/// Resubmits the command until it is justifiably rejected, or this epoch no longer accepts it.
async fn submit_with_retry(contact: &RequestCoordinator, demand: &ClientCommand) {
    let command = Command::Party(demand.clone());
    while !contact.ledger.tenure().rejects(&demand.nro) {
        match contact.submit_command(&command).await {
            Ok(result) if contact.settles(&result, demand) => return,
            // The certificate will show whether that is so; it takes a moment.
            Ok(result) if result.kind() == Kind::Decided => {
                tokio::time::sleep(contact.consensus.progress_timeout()).await;
            }
            _ => tokio::time::sleep(RETRY).await,
        }
    }
}

/// Whether this node can confirm the leader's rejection of a command: it is too late or too early by the local clock,
/// allowing for the skew, or invalid at some time within the skew. Only the ledger can confirm that it was decided.
pub(super) fn settles(
    level: FeatureLevel,
    view: &View,
    result: &CommandResult,
    demand: &ClientCommand,
    now: Timestamp,
) -> bool {
    let Ok(nro) = Signed::<Nro>::parse(&demand.nro) else { return true };
    let (skew, grace) = (view.parameters().skew, view.parameters().grace);
    let expires = nro.payload().terms.expires;
    match result.kind() {
        Kind::TooLate => demand.verdict == Verdict::Released && now.plus(skew) >= expires,
        Kind::TooEarly => demand.verdict == Verdict::Expired && now < expires.plus(grace).plus(skew),
        Kind::Invalid => {
            let earlier = now.millis().saturating_sub(skew.millis());
            let earlier = Timestamp::from_millis(earlier).unwrap_or(now);
            [earlier, now, now.plus(skew)].iter().any(|at| check(level, view, demand, *at).is_err())
        }
        Kind::Decided | Kind::Void | Kind::Unspecified => false,
    }
}

/// Verifies the command's signatures, and returns its exchange.
fn check(
    level: FeatureLevel,
    view: &View,
    demand: &ClientCommand,
    at: Timestamp,
) -> Result<ExchangeId, evidence::Error> {
    let (nro, evidence) = (&demand.nro, demand.evidence.as_deref());
    Ok(evidence::check_at(level, view, demand.verdict, nro, evidence, at)?.exchange)
}

/// Forwards suspicions to the other members as they arrive, and repeats them with exponential backoff in case some were
/// missed.
pub async fn pass_on(consensus: consensus::RaftHandle, peers: Arc<MemberClients>) {
    let tell = |suspicions| peers.suspect(SuspectRequest { suspicions, command: Vec::new() });
    leader_timeout::pass_on(consensus, tell).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{LIFETIME, World, after};

    #[test]
    fn a_leaders_word_ends_a_trial_only_where_this_node_sees_the_same() {
        let world = World::new();
        let parameters = world.view.parameters();
        let (skew, grace) = (parameters.skew.millis() / 1000, parameters.grace.millis() / 1000);
        let says = |kind: Kind, demand: &ClientCommand, now| {
            let result = CommandResult { kind: kind.into(), ..CommandResult::default() };
            settles(FeatureLevel::NEWEST, &world.view, &result, demand, after(now))
        };
        let receipt = world.command(1, Verdict::Released);
        let in_time = LIFETIME - skew - 1;
        assert!(!says(Kind::TooLate, &receipt, in_time), "it is not");
        assert!(
            says(Kind::TooLate, &receipt, LIFETIME - skew),
            "by a clock that is wrong by as much as may be"
        );
        assert!(!says(Kind::TooLate, &world.command(2, Verdict::Withdrawn), LIFETIME), "no withdrawal is");
        let expiry = world.command(3, Verdict::Expired);
        assert!(says(Kind::TooEarly, &expiry, LIFETIME + grace + skew - 1));
        assert!(!says(Kind::TooEarly, &expiry, LIFETIME + grace + skew), "it is not");
        assert!(!says(Kind::TooEarly, &receipt, in_time), "a receipt never is");
        assert!(!says(Kind::Invalid, &receipt, in_time), "it holds");
        let mut spoiled = receipt.clone();
        let evidence = spoiled.evidence.as_mut().unwrap();
        let last = evidence.len() - 1;
        evidence[last] ^= 1;
        assert!(says(Kind::Invalid, &spoiled, in_time));
        for kind in [Kind::Decided, Kind::Void, Kind::Unspecified] {
            assert!(!says(kind, &receipt, in_time), "the ledger will say");
        }
    }
}
