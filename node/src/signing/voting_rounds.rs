//! Finds exchanges that fail to get a quorum certificate, and opens their next voting round.
//!
//! # Specification
//!
//! An exchange is contested when its last round has lacked the votes for a share for some time, or when shares for it
//! were refused ([`NewRoundTrigger::report_stuck`]). The leader acts first, and the others later in case it does not. A
//! member collects statements and evidence for the next round from all members, until a quorum's determine a leaf
//! ([`assemble`]), and submits them to the log. If the exchange stays contested, another round follows. Each round gets
//! a longer timeout, because a new round aborts the previous one, and on slow members none would otherwise finish.
//!
//! Safety does not depend on this task: the statements are signed, and every member derives the leaf itself.
//!
//! # Guarantees
//!
//! - Statements from a quorum of honest members determine a leaf. Members give them only if something could decide the
//!   exchange (`safety_rules::may_state`), and the set is chosen so that no single clock or missing piece
//!   spoils it (`honest_statements_always_make_a_leaf`), even if an X.509 certificate expires between them
//!   (`where_a_certificate_ends_between_two_statements_the_exchange_expires`). Neither does invalid evidence
//!   (`invalid_evidence_does_not_displace_valid_evidence`), or a Byzantine member that knows the expiry time
//!   (`a_statement_timed_at_a_certificate_expiry_blocks_no_round`).
//! - From the third round on, each timeout is longer than the last, up to half a minute, whichever honest member opens
//!   the next (`each_round_gets_more_time_than_the_one_before`). It depends on the round's number, and runs from when a
//!   member learned of the round (`a_later_rounds_timeout_starts_when_the_witness_reaches_it`).
//! - Only a few exchanges are handled at a time, however many are contested, and none starves (`scheduler`).

mod scheduler;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::Command;
use fairpost_witness::ledger::MailOutcomeLookup as _;
use fairpost_witness::messages::NewVotingRoundReply;
use fairpost_witness::signing::round_opening::CollectedPaxosPromises;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep_until;
use tracing::{debug, info};

use super::collect_signature_shares::SignatureShareCollector;
use super::{metrics, voting_round_validation};
use crate::host::shutdown::wait_for_shutdown;
use crate::host::ticker;
use crate::members::PeerRpcClient;
use crate::signing;
use scheduler::RoundScheduler;

/// Interval between checks for contested exchanges, while any exchange is incomplete.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval otherwise. It is less than [`LEADER_ROUND_TIMEOUT`], so that none is noticed too late.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a round gets before the leader opens the next: somewhat longer than members wait before they give
/// statements.
const LEADER_ROUND_TIMEOUT: Duration = Duration::from_millis(1500);
const FOLLOWER_ROUND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the leader waits at most, in later rounds.
const MAX_ROUND_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of doublings after which the timeout reaches that limit.
const MAX_DOUBLINGS: u32 = 5;
/// Deadline for collecting the statements and committing their round.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_STUCK_REPORTS: usize = 1024;

/// This task's interface to Raft: leadership, and the submission of commands.
pub(crate) trait CommandProposer: Send + Sync + 'static {
    /// A stream of the entries that arrive from leaders; `None` if there is no such stream.
    fn entries(&self) -> Option<mpsc::Receiver<Bytes>> {
        None
    }
    /// Whether this server is the Raft leader.
    fn leads(&self) -> bool;
    /// Submits a command to the leader, which may be this server. The error is a message for logging.
    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>>;
}

#[derive(Clone)]
pub(crate) struct Options {
    pub witness: signing::SigningHandle,
    /// Assembles the token if that turns out to be possible without a new round.
    pub collector: SignatureShareCollector,
    pub members: Arc<dyn PeerRpcClient>,
    /// Submits the commands that open rounds.
    pub lead: Arc<dyn CommandProposer>,
}

/// Reports exchanges whose signature shares are refused.
#[derive(Clone)]
pub(crate) struct NewRoundTrigger(mpsc::Sender<ExchangeId>);

impl NewRoundTrigger {
    /// Reports that a quorum of shares could not be collected for this exchange, whose token somebody awaits.
    pub(crate) fn report_stuck(&self, exchange: ExchangeId) {
        // A full queue may drop the report, because the caller repeats it.
        let _ = self.0.try_send(exchange);
    }
}

pub(crate) struct VotingRoundTask {
    options: Options,
    stuck_reports: mpsc::Receiver<ExchangeId>,
    /// When refused shares were first and last reported, by exchange.
    stuck_exchanges: HashMap<ExchangeId, (Instant, Instant)>,
    scheduler: RoundScheduler,
}

pub(crate) struct FailedVoteRetryQueue(mpsc::Receiver<ExchangeId>);

/// Creates the channel over which stuck exchanges are reported to the task.
pub(crate) fn reports() -> (NewRoundTrigger, FailedVoteRetryQueue) {
    let (sender, receiver) = mpsc::channel(MAX_STUCK_REPORTS);
    (NewRoundTrigger(sender), FailedVoteRetryQueue(receiver))
}

impl VotingRoundTask {
    pub(crate) fn new(options: Options, reports: FailedVoteRetryQueue) -> Self {
        Self {
            options,
            stuck_reports: reports.0,
            stuck_exchanges: HashMap::new(),
            scheduler: RoundScheduler::default(),
        }
    }

    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let mut next_check_at = ticker::next(CHECK_INTERVAL);
        let mut attempts = FuturesUnordered::new();
        let Options { witness, lead: proposer, .. } = &self.options;
        let view = Arc::clone(&witness.member().view);
        let mut entry_validation =
            pin!(voting_round_validation::check_entries(view, witness.blame().clone(), proposer.entries()));
        loop {
            tokio::select! {
                () = &mut entry_validation => {}
                () = wait_for_shutdown(&mut stop) => return,
                Some(exchange) = self.stuck_reports.recv() => self.record_stuck(exchange),
                Some((exchange, has_opened_round)) = attempts.next() => {
                    self.stuck_exchanges.remove(&exchange);
                    self.scheduler.finish_attempt(Instant::now(), &exchange, has_opened_round);
                }
                () = sleep_until(next_check_at) => {
                    for exchange in self.select_exchanges() {
                        let options = self.options.clone();
                        attempts.push(async move {
                            let result =
                                tokio::time::timeout(ATTEMPT_TIMEOUT, open_next_round(&options, exchange)).await;
                            match &result {
                                Ok(Ok(())) => {}
                                Ok(Err(problem)) => debug!(%exchange, problem, "failed to open a new voting round"),
                                Err(_) => debug!(%exchange, "timed out opening a new voting round on a mail's \
                                    outcome; will retry while the mail is undecided"),
                            }
                            (exchange, matches!(result, Ok(Ok(()))))
                        });
                    }
                    let has_work = !self.stuck_exchanges.is_empty() || self.options.witness.is_any_contested();
                    next_check_at = ticker::next(if has_work { CHECK_INTERVAL } else { IDLE_CHECK_INTERVAL });
                }
            }
        }
    }

    /// Records a report that too few members give their shares for this exchange, and shortens its backoff.
    fn record_stuck(&mut self, exchange: ExchangeId) {
        let now = Instant::now();
        self.scheduler.retry_by(now + FOLLOWER_ROUND_TIMEOUT, &exchange);
        if self.stuck_exchanges.len() < MAX_STUCK_REPORTS || self.stuck_exchanges.contains_key(&exchange) {
            self.stuck_exchanges.entry(exchange).or_insert((now, now)).1 = now;
        }
    }

    /// Selects the contested exchanges for which to open a new round now.
    fn select_exchanges(&mut self) -> Vec<ExchangeId> {
        let (now, base_timeout) = (
            Instant::now(),
            if self.options.lead.leads() { LEADER_ROUND_TIMEOUT } else { FOLLOWER_ROUND_TIMEOUT },
        );
        self.stuck_exchanges
            .retain(|_, (_, last_report_at)| now.duration_since(*last_report_at) < FOLLOWER_ROUND_TIMEOUT);
        let stuck = self
            .stuck_exchanges
            .iter()
            .filter(|(_, (first_report_at, _))| now.duration_since(*first_report_at) >= base_timeout);
        let mut stuck: Vec<_> =
            stuck.map(|(exchange, (first_report_at, _))| (*first_report_at, *exchange)).collect();
        // Oldest first, so that no token starves.
        stuck.sort_unstable();
        let stuck = stuck.into_iter().map(|(_, exchange)| exchange).collect();
        let witness = &self.options.witness;
        let has_timed_out = |exchange: &ExchangeId| {
            witness.round_timed_out(exchange, |round| round_timeout(base_timeout, round))
        };
        self.scheduler.select(
            now,
            has_timed_out,
            |cursor, max_count, filter| {
                witness.contested(
                    base_timeout,
                    |round| round_timeout(base_timeout, round),
                    cursor,
                    max_count,
                    filter,
                )
            },
            stuck,
        )
    }
}

/// The timeout of `round` for a member whose timeout in the first two rounds is `base_timeout`. Followers always act
/// the same amount of time after the leader.
fn round_timeout(base_timeout: Duration, round: VotingRound) -> Duration {
    let doublings = round.get().saturating_sub(2).min(MAX_DOUBLINGS);
    let leader_timeout = Duration::from_secs(1 << doublings).min(MAX_ROUND_TIMEOUT);
    base_timeout + leader_timeout.saturating_sub(LEADER_ROUND_TIMEOUT)
}

/// Collects statements for the exchange's next round until they make a leaf, and has the round ordered.
async fn open_next_round(options: &Options, exchange: ExchangeId) -> Result<(), String> {
    let describe = |error: &dyn std::error::Error| error.to_string();
    let (own_index, view) = (options.witness.member().index, &options.witness.member().view);
    let outcome = options.witness.ledger().standing(&exchange).map_err(|error| describe(&error))?;
    let last_round = outcome.ok_or("the mail is not in the ledger (state machine)")?.round;
    let next_round = last_round.next().ok_or("the mail has reached the maximum number of voting rounds")?;
    let own_reply = async {
        let statement =
            options.collector.statement(&exchange, next_round).await.map_err(|error| describe(&error))?;
        let evidence = options.witness.evidence(&exchange).map_err(|error| describe(&error))?;
        Ok(NewVotingRoundReply { statement, evidence })
    };
    type MemberReply = (u16, Result<NewVotingRoundReply, String>);
    let mut replies: FuturesUnordered<BoxFuture<'_, MemberReply>> = FuturesUnordered::new();
    replies.push(Box::pin(async { (own_index, own_reply.await) }));
    for member in (0..view.quorum().n() as u16).filter(|member| *member != own_index) {
        let reply = options.members.statement(member, exchange, next_round);
        replies.push(Box::pin(async move { (member, reply.await) }));
    }
    // The local evidence counts even if this server refuses to give its own statement.
    let evidence = options.witness.evidence(&exchange).map_err(|error| describe(&error))?;
    let mut collected = CollectedPaxosPromises { evidence, ..CollectedPaxosPromises::default() };
    let q = view.quorum().q();
    // Stop waiting once the outstanding replies cannot complete a quorum. But always wait for this server's own,
    // because it first tries to assemble the token.
    let mut awaits_own_reply = true;
    while (awaits_own_reply || collected.statements.len() + replies.len() >= q)
        && let Some((member, reply)) = replies.next().await
    {
        awaits_own_reply &= member != own_index;
        let reply = match reply {
            Ok(reply) => reply,
            Err(problem) => {
                debug!(%exchange, round = %next_round, problem, "a member did not send its signed request for a new \
                    voting round on a mail's outcome");
                continue;
            }
        };
        add_reply(options, &mut collected, exchange, next_round, member, reply)
            .map_err(|error| describe(&error))?;
        let (witness, statements) = (options.witness.clone(), collected.clone());
        let build_opening = move || {
            witness.stored_state().next_round_opening(exchange, last_round, &statements, witness.now())
        };
        let assembled = tokio::task::spawn_blocking(build_opening).await.map_err(|error| describe(&error))?;
        if let Some((opening, leaf)) = assembled.map_err(|error| describe(&error))? {
            options.lead.order(Command::Round(opening)).await?;
            let (round, verdict) = (leaf.round, leaf.verdict);
            info!(%exchange, %round, %verdict, "opened a new voting round on a mail's outcome, because the members' \
                votes were split");
            metrics::count_opened_round();
            return Ok(());
        }
    }
    Err(format!(
        "{} members sent a request for a new voting round ({next_round}), but these are not enough to determine which \
         outcome to propose for the mail",
        collected.statements.len()
    ))
}

/// Adds a member's reply to `collected` if it is valid, and blames the member if no honest one would send it.
fn add_reply(
    options: &Options,
    collected: &mut CollectedPaxosPromises,
    exchange: ExchangeId,
    next_round: VotingRound,
    member: u16,
    reply: NewVotingRoundReply,
) -> Result<(), super::Error> {
    let (own_index, view) = (options.witness.member().index, &options.witness.member().view);
    let statement = reply.statement.clone();
    match collected.add(view, exchange, next_round, reply) {
        // Record the statement for its author's rollback check. Its quorum certificate may show that a member voted
        // twice.
        Ok(()) => {
            options.witness.note(&statement)?;
            statement
                .payload()
                .certificate
                .as_ref()
                .map_or(Ok(()), |certificate| options.witness.compare(certificate))?;
        }
        Err(problem) => {
            debug!(%exchange, round = %next_round, member, %problem, "a member sent an invalid request for a new \
                voting round on a mail's outcome");
            if problem.proves_misbehavior() && member != own_index {
                options.witness.blame().statement(member, &exchange, &problem, statement.bytes());
            }
        }
    }
    Ok(())
}
