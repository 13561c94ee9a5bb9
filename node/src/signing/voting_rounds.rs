//! Finds exchanges that fail to get a quorum certificate, and opens their next voting round.
//!
//! # Specification
//!
//! An exchange is contested when its last round has lacked the votes for a share for some time, or when shares for it
//! were refused ([`NewRoundTrigger::stuck`]). The leader acts first, and the others later in case it does not. A member
//! collects statements and evidence for the next round from all members, until a quorum's determine a leaf
//! ([`assemble`]), and submits them to the log. If the exchange stays contested, another round follows. Each round gets
//! a longer timeout, because a new round aborts the previous one, and on slow members none would otherwise finish.
//!
//! Safety does not depend on this task: the statements are signed, and every member derives the leaf itself.
//!
//! # Guarantees
//!
//! - Statements from a quorum of honest members determine a leaf. Members give them only if something could decide the
//!   exchange ([`super::safety_rules::may_state`]), and the set is chosen so that no single clock or missing piece
//!   spoils it (`honest_statements_always_make_a_leaf`), even if an X.509 certificate expires between them
//!   (`where_a_certificate_ends_between_two_statements_the_exchange_expires`). Neither does invalid evidence
//!   (`false_evidence_that_comes_first_spoils_nothing`), or a Byzantine member that knows the expiry time
//!   (`who_knows_when_a_certificate_ends_spoils_nothing`).
//! - From the third round on, each timeout is longer than the last, up to half a minute, whichever honest member opens
//!   the next (`each_round_gets_more_time_than_the_one_before`). It depends on the round's number, and runs from when a
//!   member learned of the round (`a_later_round_has_its_time_from_when_the_witness_has_come_to_it`).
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
pub use fairpost_witness::signing::round_opening::{CollectedPaxosPromises, assemble};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep_until;
use tracing::{debug, info};

use super::collect_signature_shares::SignatureShareCollector;
use super::{metrics, voting_round_validation};
use crate::host::shutdown::halted;
use crate::host::ticker;
use crate::ledger::MailOutcomeLookup as _;
use crate::members::PeerRpcClient;
use crate::messages::NewVotingRoundReply;
use crate::signing;
use scheduler::RoundScheduler;

/// Interval between checks for contested exchanges, while any exchange is incomplete.
const EVERY: Duration = Duration::from_millis(250);
/// The interval otherwise. It is less than [`LEADER`], so that none is noticed too late.
const REST: Duration = Duration::from_secs(1);
/// How long a round gets before the leader has the next one opened: somewhat longer than others wait before they state.
const LEADER: Duration = Duration::from_millis(1500);
/// The same timeout for members other than the leader.
const OTHERS: Duration = Duration::from_secs(5);
/// How long the leader waits at most, in later rounds.
const LONGEST: Duration = Duration::from_secs(30);
/// Number of doublings after which the timeout reaches that limit.
const DOUBLINGS: u32 = 5;
/// Deadline for collecting the statements and committing their round.
pub(super) const LIMIT: Duration = Duration::from_secs(8);
const QUEUE: usize = 1024;

/// This task's interface to Raft: leadership, and the submission of commands.
pub trait CommandProposer: Send + Sync + 'static {
    /// A stream of the entries that arrive from leaders; `None` if there is no such stream.
    fn entries(&self) -> Option<mpsc::Receiver<Bytes>> {
        None
    }
    fn leads(&self) -> bool;
    /// Submits a command to the leader, which may be this server. The error is a message for logging.
    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>>;
}

#[derive(Clone)]
pub struct Options {
    pub witness: signing::SigningHandle,
    /// Assembles the token if that turns out to be possible without a new round.
    pub collector: SignatureShareCollector,
    pub members: Arc<dyn PeerRpcClient>,
    pub lead: Arc<dyn CommandProposer>,
}

/// Reports exchanges whose signature shares are refused.
#[derive(Clone)]
pub struct NewRoundTrigger(mpsc::Sender<ExchangeId>);

impl NewRoundTrigger {
    /// Reports that a quorum of shares could not be collected for this exchange, whose token somebody awaits.
    pub fn stuck(&self, exchange: ExchangeId) {
        // It will be told again.
        let _ = self.0.try_send(exchange);
    }
}

pub struct VotingRoundTask {
    options: Options,
    stuck: mpsc::Receiver<ExchangeId>,
    /// When refused shares were first and last reported, by exchange.
    told: HashMap<ExchangeId, (Instant, Instant)>,
    turns: RoundScheduler,
}

pub struct FailedVoteRetryQueue(mpsc::Receiver<ExchangeId>);

/// Creates the channel over which stuck exchanges are reported to the task.
pub fn reports() -> (NewRoundTrigger, FailedVoteRetryQueue) {
    let (sender, receiver) = mpsc::channel(QUEUE);
    (NewRoundTrigger(sender), FailedVoteRetryQueue(receiver))
}

impl VotingRoundTask {
    pub fn new(options: Options, reports: FailedVoteRetryQueue) -> Self {
        Self { options, stuck: reports.0, told: HashMap::new(), turns: RoundScheduler::default() }
    }

    pub async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let mut next = ticker::next(EVERY);
        let mut under_way = FuturesUnordered::new();
        let Options { witness, lead, .. } = &self.options;
        let view = Arc::clone(&witness.member().view);
        let mut looking = pin!(voting_round_validation::watch(view, witness.blame().clone(), lead.entries()));
        loop {
            tokio::select! {
                () = &mut looking => {}
                () = halted(&mut stop) => return,
                Some(exchange) = self.stuck.recv() => self.tell(exchange),
                Some((exchange, opened)) = under_way.next() => {
                    self.told.remove(&exchange);
                    self.turns.done(Instant::now(), &exchange, opened);
                }
                () = sleep_until(next) => {
                    for exchange in self.due() {
                        let options = self.options.clone();
                        under_way.push(async move {
                            let tried = tokio::time::timeout(LIMIT, attempt(&options, exchange)).await;
                            match &tried {
                                Ok(Ok(())) => {}
                                Ok(Err(problem)) => debug!(%exchange, problem, "failed to open a new voting round"),
                                Err(_) => debug!(%exchange, "timed out opening a new voting round on a mail's \
                                    outcome; will retry while the mail is undecided"),
                            }
                            (exchange, matches!(tried, Ok(Ok(()))))
                        });
                    }
                    let is_any = !self.told.is_empty() || self.options.witness.is_any_contested();
                    next = ticker::next(if is_any { EVERY } else { REST });
                }
            }
        }
    }

    fn tell(&mut self, exchange: ExchangeId) {
        let now = Instant::now();
        self.turns.retry_by(now + OTHERS, &exchange);
        if self.told.len() < QUEUE || self.told.contains_key(&exchange) {
            self.told.entry(exchange).or_insert((now, now)).1 = now;
        }
    }

    /// The contested exchanges that are to be seen to now.
    fn due(&mut self) -> Vec<ExchangeId> {
        let (now, wait) = (Instant::now(), if self.options.lead.leads() { LEADER } else { OTHERS });
        self.told.retain(|_, (_, last)| now.duration_since(*last) < OTHERS);
        let refused = self.told.iter().filter(|(_, (since, _))| now.duration_since(*since) >= wait);
        let mut refused: Vec<_> = refused.map(|(exchange, (since, _))| (*since, *exchange)).collect();
        // The leader is timed by the oldest.
        refused.sort_unstable();
        let refused = refused.into_iter().map(|(_, exchange)| exchange).collect();
        let witness = &self.options.witness;
        let is_over = |exchange: &ExchangeId| witness.round_timed_out(exchange, |round| time(wait, round));
        self.turns.take(
            now,
            is_over,
            |before, most, is_due| witness.contested(wait, |round| time(wait, round), before, most, is_due),
            refused,
        )
    }
}

/// The timeout of `round` for a member whose timeout in the first two rounds is `wait`. The other members always act
/// the same amount of time after the leader.
fn time(wait: Duration, round: VotingRound) -> Duration {
    let doublings = round.get().saturating_sub(2).min(DOUBLINGS);
    let leader = Duration::from_secs(1 << doublings).min(LONGEST);
    wait + leader.saturating_sub(LEADER)
}

/// How long it may take a follower to get the next round ordered, once it reports an exchange in `round` as stuck.
pub fn repair_time(round: VotingRound) -> Duration {
    time(OTHERS, round) + LIMIT
}

/// Collects statements for the exchange's next round until they make a leaf, and has the round ordered.
async fn attempt(options: &Options, exchange: ExchangeId) -> Result<(), String> {
    let fail = |error: &dyn std::error::Error| error.to_string();
    let (own_index, view) = (options.witness.member().index, &options.witness.member().view);
    let standing = options.witness.ledger().standing(&exchange).map_err(|error| fail(&error))?;
    let last = standing.ok_or("the mail is not in the ledger (state machine)")?.round;
    let next = last.next().ok_or("the mail has reached the maximum number of voting rounds")?;
    let own = async {
        let statement = options.collector.statement(&exchange, next).await.map_err(|error| fail(&error))?;
        let evidence = options.witness.evidence(&exchange).map_err(|error| fail(&error))?;
        Ok(NewVotingRoundReply { statement, evidence })
    };
    type Answered = (u16, Result<NewVotingRoundReply, String>);
    let mut answers: FuturesUnordered<BoxFuture<'_, Answered>> = FuturesUnordered::new();
    answers.push(Box::pin(async { (own_index, own.await) }));
    for member in (0..view.quorum().n() as u16).filter(|member| *member != own_index) {
        let answer = options.members.statement(member, exchange, next);
        answers.push(Box::pin(async move { (member, answer.await) }));
    }
    // What is here is evidence even where the own statement is refused.
    let evidence = options.witness.evidence(&exchange).map_err(|error| fail(&error))?;
    let mut collected = CollectedPaxosPromises { evidence, ..CollectedPaxosPromises::default() };
    let q = view.quorum().q();
    // Those who don't answer are not waited for where they would be too few; but this node itself is: it tries to get
    // the token first.
    let mut is_own_due = true;
    while (is_own_due || collected.statements.len() + answers.len() >= q)
        && let Some((member, answer)) = answers.next().await
    {
        is_own_due &= member != own_index;
        let answer = match answer {
            Ok(answer) => answer,
            Err(problem) => {
                debug!(%exchange, round = %next, problem, "a member did not send its signed request for a new voting \
                    round on a mail's outcome");
                continue;
            }
        };

        let statement = answer.statement.clone();
        match collected.add(view, exchange, next, answer) {
            // What it holds may show that somebody voted twice.
            Ok(()) => {
                options.witness.note(&statement).map_err(|error| fail(&error))?;
                statement
                    .payload()
                    .certificate
                    .as_ref()
                    .map_or(Ok(()), |certificate| options.witness.compare(certificate))
                    .map_err(|error| fail(&error))?;
            }
            Err(problem) => {
                debug!(%exchange, round = %next, member, %problem, "a member sent an invalid request for a new \
                    voting round on a mail's outcome");
                if problem.is_lie() && member != own_index {
                    options.witness.blame().statement(member, &exchange, &problem, statement.bytes());
                }
            }
        }
        let (witness, set) = (options.witness.clone(), collected.clone());
        let work = move || witness.stored().next_round(exchange, last, &set, witness.now());
        let assembled = tokio::task::spawn_blocking(work).await.map_err(|error| fail(&error))?;
        if let Some((opening, leaf)) = assembled.map_err(|error| fail(&error))? {
            options.lead.order(Command::Round(opening)).await?;
            let (round, verdict) = (leaf.round, leaf.verdict);
            info!(%exchange, %round, %verdict, "opened a new voting round on a mail's outcome, because the members' \
                votes were split");
            metrics::opened();
            return Ok(());
        }
    }
    Err(format!(
        "{} members sent a request for a new voting round ({next}), but these are not enough to determine which \
         outcome to propose for the mail",
        collected.statements.len()
    ))
}
