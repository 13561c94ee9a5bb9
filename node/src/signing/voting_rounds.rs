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

use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, NewRoundJustification};
use fairpost_proto::voting_round::RoundChangeStatement;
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
use crate::ledger::voting_round::{self, PaxosPromise, ValueToPropose};
use crate::members::PeerRpcClient;
use crate::messages::{EVIDENCE, NewVotingRoundReply};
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
    /// Reports that a quorum of shares could not be collected for this exchange, although it is certified here.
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
        if self.told.len() < QUEUE || self.told.contains_key(&exchange) {
            self.told.entry(exchange).or_insert((now, now)).1 = now;
        }
    }

    /// The contested exchanges that are to be seen to now.
    fn due(&mut self) -> Vec<ExchangeId> {
        let (now, wait) = (Instant::now(), if self.options.lead.leads() { LEADER } else { OTHERS });
        self.told.retain(|_, (_, last)| now.duration_since(*last) < OTHERS);
        let refused = self.told.iter().filter(|(_, (since, _))| now.duration_since(*since) >= wait);
        let refused = refused.map(|(exchange, _)| *exchange).collect();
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
        let (author, number) = (*answer.statement.signer(), answer.statement.payload().number);
        let (bytes, certificate) =
            (answer.statement.bytes().to_vec(), answer.statement.payload().certificate.clone());
        match collected.add(view, exchange, next, answer) {
            // What it holds may show that somebody voted twice.
            Ok(()) => {
                options.witness.note(author, number, &bytes).map_err(|error| fail(&error))?;
                certificate
                    .map_or(Ok(()), |certificate| options.witness.compare(&certificate))
                    .map_err(|error| fail(&error))?;
            }
            Err(problem) => {
                debug!(%exchange, round = %next, member, %problem, "a member sent an invalid request for a new \
                    voting round on a mail's outcome");
                if problem.is_lie() && member != own_index {
                    options.witness.blame().statement(member, &exchange, &problem, &bytes);
                }
            }
        }
        let (shared, set, now) = (Arc::clone(view), collected.clone(), options.witness.now());
        let level = options.witness.level();
        let work = move || assemble(level, &shared, exchange, last, &set, now);
        let assembled = tokio::task::spawn_blocking(work).await;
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

/// The statements and evidence collected for one round.
#[derive(Clone, Debug, Default)]
pub struct CollectedPaxosPromises {
    /// Valid statements, by their authors' indices.
    statements: BTreeMap<u16, Signed<RoundChangeStatement>>,
    evidence: Vec<ClientCommand>,
}

impl CollectedPaxosPromises {
    /// Adds a reply if its statement is valid for this exchange and round, with its first [`EVIDENCE`] evidence items.
    pub fn add(
        &mut self,
        view: &View,
        exchange: ExchangeId,
        round: VotingRound,
        answer: NewVotingRoundReply,
    ) -> Result<(), voting_round::Error> {
        voting_round::holds(view, exchange, round, &answer.statement)?;
        if let Some((index, _)) = view.member_by_key(*answer.statement.signer()) {
            self.statements.entry(index).or_insert(answer.statement);
            for demand in answer.evidence.into_iter().take(EVIDENCE) {
                if !self.evidence.contains(&demand) {
                    self.evidence.push(demand);
                }
            }
        }
        Ok(())
    }
}

/// A statement's sort key: the round of its certificate, then a number. The lowest comes first.
type Ranking<'a> = dyn Fn(&Signed<RoundChangeStatement>) -> (std::cmp::Reverse<u32>, u64) + 'a;

/// Builds the command that opens the next round in an entry at time `now`, and its leaf. Returns `None` if no quorum of
/// the statements determines a leaf.
///
/// The choice of statements matters: a receipt that only a few saw, or a slow or fast clock, must not displace a
/// statement that would decide.
pub fn assemble(
    level: FeatureLevel,
    view: &View,
    exchange: ExchangeId,
    last: VotingRound,
    collected: &CollectedPaxosPromises,
    now: Timestamp,
) -> Option<(NewRoundJustification, Leaf)> {
    let q = view.quorum().q();
    let all: Vec<&Signed<RoundChangeStatement>> = collected.statements.values().collect();
    if all.len() < q {
        return None;
    }
    // Whoever states that it saw a receipt submits one that is valid at that time, or lies: such are left out where
    // others are enough.
    let is_shown = |statement: &&Signed<RoundChangeStatement>| {
        let holds = |seen| {
            collected.evidence.iter().filter(|demand| demand.verdict == Verdict::Released).any(|demand| {
                let (nro, evidence) = (&demand.nro, demand.evidence.as_deref());
                evidence::check_at(level, view, demand.verdict, nro, evidence, seen).is_ok()
            })
        };
        statement.payload().receipt.is_none_or(holds)
    };
    let shown: Vec<_> = all.iter().copied().filter(is_shown).collect();
    let all = if shown.len() < q { all } else { shown };
    let certified = |statement: &Signed<RoundChangeStatement>| {
        let PaxosPromise { certified, inherited, .. } = PaxosPromise::of(view, statement.payload());
        certified.map_or(inherited.is_some().into(), |leaf| leaf.round.get().saturating_add(1))
    };
    let receipt =
        |statement: &Signed<RoundChangeStatement>| statement.payload().receipt.unwrap_or(Timestamp::MAX);
    let first = |order: &Ranking<'_>| {
        let mut set = all.clone();
        set.sort_by_key(|statement| order(statement));
        set.truncate(q);
        set.sort_by_key(|statement| *statement.signer());
        set
    };
    let highest = |statement: &Signed<RoundChangeStatement>| std::cmp::Reverse(certified(statement));
    let none = std::cmp::Reverse(0);
    let (seen, early) = (
        |statement: &Signed<RoundChangeStatement>| receipt(statement).millis(),
        |statement: &Signed<RoundChangeStatement>| statement.payload().clock.millis(),
    );
    let late = |statement: &Signed<RoundChangeStatement>| u64::MAX - early(statement);
    let sets = [
        first(&|statement| (highest(statement), seen(statement))),
        first(&|statement| (highest(statement), late(statement))),
        first(&|statement| (highest(statement), early(statement))),
        // Should nobody have what a certificate names, statements without it may do.
        first(&|statement| (none, seen(statement))),
        first(&|statement| (none, late(statement))),
        first(&|statement| (none, early(statement))),
    ];
    // What can be decided by the clocks that were stated comes before an expiry that is due only by now.
    for now in [Timestamp::EPOCH, now] {
        for set in &sets {
            for opening in openings(level, view, exchange, set, &collected.evidence) {
                let nro = voting_round::nro(&opening).ok();
                let opened = |nro| voting_round::open(level, view, &nro, last, &opening, now).ok();
                if let Some(leaf) = nro.and_then(opened) {
                    return Some((opening, leaf));
                }
            }
        }
    }
    None
}

/// One candidate opening of `set` for each NRO, with the evidence for it that is valid at the resulting leaf's time,
/// since anybody may have sent invalid evidence. If a certificate decides, uses the evidence that it names.
fn openings(
    level: FeatureLevel,
    view: &View,
    exchange: ExchangeId,
    set: &[&Signed<RoundChangeStatement>],
    evidence: &[ClientCommand],
) -> Vec<NewRoundJustification> {
    let mut nros: Vec<(&[u8], Timestamp)> = Vec::new();
    for demand in evidence {
        let Ok(nro) = Signed::<Nro>::parse(&demand.nro) else { continue };
        let terms = &nro.payload().terms;
        if terms.exchange() == exchange && !nros.iter().any(|(held, _)| *held == demand.nro) {
            nros.push((demand.nro.as_slice(), terms.expires));
        }
    }
    let known: Vec<PaxosPromise> =
        set.iter().map(|statement| PaxosPromise::of(view, statement.payload())).collect();
    let statements: Vec<Vec<u8>> = set.iter().map(|statement| statement.bytes().to_vec()).collect();
    let opening = |(nro, expires): (&[u8], Timestamp)| {
        let (certified, time) = match voting_round::choose(&known, expires, view.quorum().f()) {
            ValueToPropose::Certified(leaf) => (Some(leaf), leaf.time),
            ValueToPropose::Released(time) | ValueToPropose::Unreleased(time) => (None, time),
        };
        let of = |verdict: Verdict| {
            let mut found = evidence.iter().filter(|demand| demand.nro == nro && demand.verdict == verdict);
            let counts = |demand: &&ClientCommand| {
                let evidence = demand.evidence.as_deref();
                let named = |leaf: Leaf| leaf.verdict != verdict || leaf.evidence == evidence.map(Digest::of);
                certified.is_none_or(named)
                    && evidence::check_at(level, view, verdict, nro, evidence, time).is_ok()
            };
            found.find(counts).and_then(|demand| demand.evidence.clone())
        };
        NewRoundJustification {
            nro: nro.to_vec(),
            statements: statements.clone(),
            receipt: of(Verdict::Released),
            withdrawal: of(Verdict::Withdrawn),
            refusal: of(Verdict::Refused),
        }
    };
    nros.into_iter().map(opening).collect()
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Span;
    use proptest::prelude::*;

    use super::*;
    use crate::signing::safety_rules::{
        PriorSignatures as HasSigned, ReasonsToRetryVoting, VotingRoundStatus, may_state,
    };
    use crate::testing::{LIFETIME, World, after};

    const DUE: u64 = LIFETIME + 30;

    fn collected(
        world: &World,
        statements: Vec<Signed<RoundChangeStatement>>,
        verdicts: &[Verdict],
    ) -> CollectedPaxosPromises {
        let mut collected = CollectedPaxosPromises::default();
        let exchange = world.exchange(1);
        let evidence: Vec<ClientCommand> =
            verdicts.iter().map(|verdict| world.command(1, *verdict)).collect();
        for statement in statements {
            let answer = NewVotingRoundReply { statement, evidence: evidence.clone() };
            collected.add(&world.view, exchange, VotingRound::new(2).unwrap(), answer).unwrap();
        }
        collected
    }

    /// The leaf that they make when it has long been due.
    fn assembled(world: &World, collected: &CollectedPaxosPromises) -> Option<Leaf> {
        assembled_at(world, collected, 3 * DUE)
    }

    fn assembled_at(world: &World, collected: &CollectedPaxosPromises, seconds: u64) -> Option<Leaf> {
        let (exchange, now) = (world.exchange(1), after(seconds));
        let found = assemble(FeatureLevel::NEWEST, &world.view, exchange, VotingRound::FIRST, collected, now);
        found.map(|(opening, leaf)| {
            let nro = voting_round::nro(&opening).unwrap();
            assert_eq!(
                voting_round::open(
                    FeatureLevel::NEWEST,
                    &world.view,
                    &nro,
                    VotingRound::FIRST,
                    &opening,
                    now
                )
                .unwrap(),
                leaf
            );
            leaf
        })
    }

    /// What comes if members state when they first saw a receipt, and their clocks, and have evidence for this verdict.
    fn said(world: &World, verdict: Verdict, said: &[(Option<u64>, u64)]) -> CollectedPaxosPromises {
        let state = |(member, (receipt, clock)): (usize, &(Option<u64>, u64))| {
            world.statement(member, (1, 2), after(*clock), |statement| {
                statement.receipt = receipt.map(after);
            })
        };
        let statements = said.iter().enumerate().map(state).collect();
        collected(world, statements, &[Verdict::Expired, verdict])
    }

    #[test]
    fn what_a_certificate_names_is_found_among_what_came() {
        let world = World::new();
        let released = world.leaf(1, Verdict::Released, after(10));
        let certificate = world.certificate(released, &[0, 1, 2]);
        let statement = |member: usize| {
            world.statement(member, (1, 2), after(2 * DUE), |statement| {
                statement.certificate = (member == 3).then(|| certificate.clone());
            })
        };
        let all: Vec<_> = (0..4).map(statement).collect();
        let found = assembled(&world, &collected(&world, all.clone(), &Verdict::ALL)).unwrap();
        assert_eq!(found, Leaf { round: VotingRound::new(2).unwrap(), ..released });
        // Nobody has its evidence: then statements without it make another leaf.
        let found = assembled(&world, &collected(&world, all.clone(), &[Verdict::Expired])).unwrap();
        assert_eq!(found.verdict, Verdict::Expired);
        assert!(
            assembled(&world, &collected(&world, all[..2].to_vec(), &Verdict::ALL)).is_none(),
            "two are too few"
        );
        assert!(assembled(&world, &collected(&world, all, &[])).is_none(), "no NRO");
    }

    #[test]
    fn false_evidence_that_comes_first_spoils_nothing() {
        let world = World::new();
        let (exchange, round) = (world.exchange(1), VotingRound::new(2).unwrap());
        for verdict in [Verdict::Released, Verdict::Withdrawn, Verdict::Refused] {
            let real = world.command(1, verdict);
            let lie = ClientCommand { evidence: world.command(2, verdict).evidence, ..real.clone() };
            let mut collected = CollectedPaxosPromises::default();
            for (member, demand) in [(3, &lie), (0, &real), (1, &real)] {
                let statement = world.statement(member, (1, 2), after(20), |statement| {
                    statement.receipt = (verdict == Verdict::Released).then(|| after(10));
                });
                let answer = NewVotingRoundReply { statement, evidence: vec![demand.clone()] };
                collected.add(&world.view, exchange, round, answer).unwrap();
            }
            let found = assembled(&world, &collected).expect("a leaf");
            assert_eq!(found.verdict, verdict);
            assert_eq!(found.evidence, real.evidence.as_deref().map(Digest::of));
        }
    }

    #[test]
    fn who_knows_when_a_certificate_ends_spoils_nothing() {
        let world = World::with_recipient_until(50);
        // The first one lies. One receipt is too few, and with its own the time would be one at which none holds.
        let late = [(Some(60), DUE + 2), (Some(40), DUE + 1), (None, DUE), (None, DUE)];
        let found = assembled(&world, &said(&world, Verdict::Released, &late)).expect("a leaf");
        assert_eq!((found.verdict, found.time), (Verdict::Expired, after(DUE)));
        // By its clock the refusal holds no more, and it can't expire yet.
        let early = [(None, 60), (None, DUE), (None, 40), (None, 45)];
        let found = assembled(&world, &said(&world, Verdict::Refused, &early)).expect("a leaf");
        assert_eq!((found.verdict, found.time), (Verdict::Refused, after(45)));
    }

    #[test]
    fn where_a_certificate_ends_between_two_statements_the_exchange_expires() {
        let world = World::with_recipient_until(50);
        // The first one's refusal held, the second one knew of a receipt alone, and the third had to wait. None says
        // anything else later.
        let all = said(&world, Verdict::Refused, &[(None, 45), (Some(40), 60), (None, DUE)]);
        assert_eq!(assembled_at(&world, &all, DUE - 1), None, "it can't expire yet");
        let found = assembled_at(&world, &all, DUE + 5).expect("a leaf");
        assert_eq!((found.verdict, found.time), (Verdict::Expired, after(DUE)));
    }

    #[test]
    fn a_statement_that_does_not_hold_is_not_taken() {
        let world = World::new();
        let exchange = world.exchange(1);
        let mut collected = CollectedPaxosPromises::default();
        let statement = world.statement(0, (1, 3), after(10), |_| {});
        let answer = NewVotingRoundReply { statement, evidence: vec![world.command(1, Verdict::Withdrawn)] };
        let refused = collected.add(&world.view, exchange, VotingRound::new(2).unwrap(), answer).unwrap_err();
        assert!(matches!(refused, voting_round::Error::Round { .. }), "{refused}");
        assert!(collected.statements.is_empty() && collected.evidence.is_empty());
    }

    #[test]
    fn no_member_can_send_evidence_without_end() {
        let world = World::new();
        let exchange = world.exchange(1);
        let mut collected = CollectedPaxosPromises::default();
        for member in 0..2_usize {
            let demand = |number: usize| ClientCommand {
                verdict: Verdict::Withdrawn,
                nro: member.to_be_bytes().to_vec(),
                evidence: Some(number.to_be_bytes().to_vec()),
            };
            let answer = NewVotingRoundReply {
                statement: world.statement(member, (1, 2), after(10), |_| {}),
                evidence: (0..10_000).map(demand).collect(),
            };
            collected.add(&world.view, exchange, VotingRound::new(2).unwrap(), answer).unwrap();
        }
        assert_eq!(collected.evidence.len(), 2 * EVIDENCE);
    }

    /// Between the end of the recipient's certificate and the expiry.
    #[test]
    fn a_receipt_alone_states_no_ceased_refusal() {
        let world = World::with_recipient_until(15);
        let refusal = [world.command(1, Verdict::Refused)];
        let outlook = |known: &[ClientCommand], clock| {
            let found = (false, Some(after(12)));
            ReasonsToRetryVoting::of(
                FeatureLevel::NEWEST,
                &world.view,
                after(LIFETIME),
                known,
                found,
                after(clock),
            )
        };
        assert!(outlook(&refusal, 14).receipt, "while the refusal holds");
        assert!(outlook(&[], 20).receipt, "without a refusal");
        assert!(!outlook(&refusal, 20).receipt);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        /// Once the last of them has stated: whoever knows of nothing that could decide waits for the expiry.
        #[test]
        fn honest_statements_always_make_a_leaf(
            honest in prop::array::uniform3((prop::option::of(0_u64..1300), 0_u64..1300, any::<bool>())),
            lie in (prop::option::of(0_u64..1_000_000), 0_u64..1_000_000),
            lies_first in any::<bool>(),
            until in 0_u64..1500,
        ) {
            // With the recipient's certificate end its receipt, and its refusal, which some of them have.
            let world = World::with_recipient_until(until);
            let demand = |verdict| world.command(1, verdict);
            let (receipt, refusal) = (demand(Verdict::Released), demand(Verdict::Refused));
            let held = |seen: u64| {
                let nrr = receipt.evidence.as_deref();
                evidence::check(&world.view, receipt.verdict, &receipt.nro, nrr, after(seen)).is_ok()
            };
            let state = |member: usize, receipt: Option<u64>, clock: u64| {
                world.statement(member, (1, 2), after(clock), |statement| {
                    statement.receipt = receipt.map(after);
                })
            };
            let (mut statements, mut now) = (Vec::new(), 0);
            for (member, (seen, clock, is_refused)) in honest.into_iter().enumerate() {
                // Nobody has seen what is to come, nor states a receipt that did not hold.
                let seen = seen.filter(|seen| *seen <= clock && held(*seen));
                let known: Vec<ClientCommand> = is_refused.then(|| refusal.clone()).into_iter().collect();
                let may_state_at = |clock: u64| {
                    let receipt = seen.map(after);
                    let outlook =
                        ReasonsToRetryVoting::of(FeatureLevel::NEWEST, &world.view, after(LIFETIME), &known, (false, receipt), after(clock));
                    let second = Span::from_seconds(1);
                    let contested =
                        VotingRoundStatus { last: Some(VotingRound::FIRST), waited: second, token: false, outlook };
                    may_state(&HasSigned::default(), &contested, VotingRound::new(2).unwrap(), second).is_ok()
                };
                let clock = if may_state_at(clock) { clock } else { clock.max(DUE) };
                prop_assert!(may_state_at(clock));
                statements.push(state(member, seen, clock));
                now = now.max(clock);
            }
            let place = if lies_first { 0 } else { 3 };
            statements.insert(place, state(3, lie.0, lie.1));
            let verdicts = [Verdict::Expired, Verdict::Released, Verdict::Refused];
            let collected = collected(&world, statements, &verdicts);
            prop_assert!(assembled_at(&world, &collected, now).is_some());
        }
    }
}
