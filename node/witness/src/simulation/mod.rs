//! Deterministic simulation: four members' production engines in one thread, in memory, with a seeded order of events.
//!
//! A run includes crashes between any two steps; lost, delayed and duplicated messages; wrong clocks; a Byzantine
//! member that signs anything useful to anybody; and a leader that forks the log. After each run, [`Run::check`]
//! examines everything that honest members have signed:
//!
//! 1. no exchange has certificates for two leaves of one round;
//! 2. no exchange has `q` shares for two verdicts;
//! 3. no honest member gave a share without a certificate;
//! 4. no two signatures of an honest member contradict each other, as far as anybody has both;
//! 5. without a fork, every exchange in the log eventually has its token.
//!
//! [`direct`] adds direct rounds, and [`epochs`] chains such runs through reconfigurations.
//!
//! | variable | meaning |
//! |---|---|
//! | `FAIRPOST_SIMULATION_SECONDS` | duration of each kind of run; default 2 |
//! | `FAIRPOST_SIMULATION_SEED` | the first seed; default 1. A failure prints the seed of its run |

mod adversary;
mod direct;
pub(crate) mod disabled_rules;
mod disk;
mod epochs;
mod logs;
mod member_storage;
mod members;
mod mutation_tests;
mod scenarios;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::vote::QuorumCertificate;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::direct::DirectState;
use self::disabled_rules::DisabledSafetyRule;
use self::logs::ForkedLogs;
use self::members::{HonestMember, InFlightMessage, Network};
use crate::messages::NewVotingRoundReply;
use crate::signing::engine::Storage as _;
use crate::signing::round_opening::{self, CollectedPaxosPromises};
use crate::signing::vote_tally::VoteBitmap;
use crate::testing::{LIFETIME, LedgerMessages, TestSigners, after};

const MEMBERS: usize = 4;
/// The Byzantine member, if the run has one. Among seven members, the next one is Byzantine too.
const BYZANTINE: usize = 3;
/// The number of exchanges in a run in which faults hit each of them.
const FEW_EXCHANGES: u8 = 4;
/// The number of exchanges in a run in which most are undisturbed.
const MANY_EXCHANGES: u8 = 200;

/// What may go wrong in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Faults {
    byzantine: bool,
    /// The leader writes two branches of the log, and members switch between them.
    fork: bool,
    disabled_rule: Option<DisabledSafetyRule>,
}

/// The keys and commands that runs share, because they are slow to make.
struct RunInputs {
    world: Arc<TestSigners>,
    mail_count: u8,
    /// By exchange and verdict.
    commands: BTreeMap<(u8, Verdict), ClientCommand>,
    exchanges: Vec<ExchangeId>,
}

impl RunInputs {
    fn new(mail_count: u8) -> Self {
        Self::with_world(TestSigners::new(), mail_count)
    }

    fn with_world(world: TestSigners, mail_count: u8) -> Self {
        let world = Arc::new(world);
        let keys = (1..=mail_count).flat_map(|number| Verdict::ALL.map(|verdict| (number, verdict)));
        let commands = keys.map(|(number, verdict)| ((number, verdict), world.command(number, verdict)));
        let exchanges = (1..=mail_count).map(|number| world.exchange(number));
        Self { commands: commands.collect(), exchanges: exchanges.collect(), mail_count, world }
    }
}

struct Run<'s> {
    inputs: &'s RunInputs,
    faults: Faults,
    random: ChaCha8Rng,
    logs: ForkedLogs,
    members: Vec<HonestMember>,
    network: Network,
    /// The simulated time, in milliseconds since the mails were created.
    clock: u64,
    /// Who gave its share, by exchange and verdict.
    shares: BTreeMap<(ExchangeId, Verdict), BTreeSet<usize>>,
    /// The quorum certificate and the evidence for the Byzantine member's next statement.
    false_claims: (Option<QuorumCertificate>, Vec<ClientCommand>),
    direct: DirectState,
}

impl<'s> Run<'s> {
    fn new(inputs: &'s RunInputs, faults: Faults, seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let logs = ForkedLogs::new(Arc::clone(&inputs.world));
        let (start, skew) = (Instant::now(), inputs.world.view.parameters().skew.millis() as i64);
        let member_count = inputs.world.identities.len();
        let members = (0..member_count).map(|index| {
            // Member 2's clock may be off by more than the permitted skew.
            let max_offset = if index == 2 { 2 * skew } else { skew / 3 };
            let offset = random.random_range(-max_offset..=max_offset);
            let branch = usize::from(faults.fork && index % 2 == 1);
            HonestMember::new(&inputs.world, &logs, index, branch, offset, start, faults.disabled_rule)
        });
        let members = members.collect();
        let (network, shares) = (Network::new(&logs, member_count), BTreeMap::new());
        let (false_claims, direct) = Default::default();
        Self { inputs, faults, random, logs, members, network, clock: 10_000, shares, false_claims, direct }
    }

    /// A run for a script: with a Byzantine member, and a single log.
    fn unforked(inputs: &'s RunInputs, disabled_rule: Option<DisabledSafetyRule>) -> Self {
        Self::new(inputs, Faults { byzantine: true, fork: false, disabled_rule }, 1)
    }

    fn is_byzantine(&self, member: usize) -> bool {
        self.byzantine_members().contains(&member)
    }

    fn byzantine_members(&self) -> Range<usize> {
        BYZANTINE..BYZANTINE + if self.faults.byzantine { self.inputs.world.view.quorum().f() } else { 0 }
    }

    fn honest(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|member| !self.is_byzantine(*member)).collect()
    }

    fn skew(&self) -> Span {
        self.inputs.world.view.parameters().skew
    }

    /// Plays this many random events.
    fn play(&mut self, events: usize) {
        for _ in 0..events {
            self.clock += self.random.random_range(0..60);
            let member = self.random.random_range(0..MEMBERS);
            match self.random.random_range(0..100) {
                0..8 => self.order_commands(),
                8..32 => self.work(member),
                32..66 => self.deliver(),
                66..74 => self.ask_for_shares(),
                74..80 => self.open_round(),
                80..84 => self.see_receipt(member),
                84..87 => self.restart(member),
                87..89 if self.faults.fork => self.switch_branch(member),
                89..94 if self.faults.byzantine => self.send_byzantine_votes(),
                94 => self.clock += self.random.random_range(0..2_000),
                95 if self.random.random_bool(0.2) => self.clock += (LIFETIME + 30) * 1000,
                _ => self.run_maintenance(member),
            }
        }
    }

    /// The leader appends a few random commands, to all branches or to one.
    fn order_commands(&mut self) {
        let count = self.random.random_range(1..4.max(self.inputs.mail_count / 8));
        let commands: Vec<Command> = (0..count)
            .map(|_| {
                let number = self.random.random_range(1..=self.inputs.mail_count);
                let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
                self.inputs.commands[&(number, verdict)].clone().into()
            })
            .collect();
        let only_branch =
            (self.faults.fork && self.random.random_bool(0.7)).then(|| self.random.random_range(0..2));
        self.append(only_branch, &commands);
    }

    fn append(&mut self, only_branch: Option<usize>, commands: &[Command]) {
        let branches = match only_branch {
            Some(branch) if self.faults.fork => branch..=branch,
            _ => only_branch.unwrap_or(0)..=usize::from(self.faults.fork),
        };
        for branch in branches {
            self.logs.append(branch, self.time(), commands);
        }
    }

    fn append_command(&mut self, mail_number: u8, verdict: Verdict) {
        self.append(None, &[self.inputs.commands[&(mail_number, verdict)].clone().into()]);
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_millis(after(0).millis() + self.clock).unwrap()
    }

    /// A member applies entries, votes, and syncs its choices, unless it crashes on the way.
    fn work(&mut self, member: usize) {
        if !self.is_byzantine(member) {
            let crash = self.random.random_bool(0.04).then(|| self.random.random_range(0..4));
            let (clock, max_entries) = (self.clock, self.random.random_range(1..4));
            self.members[member].work(clock, max_entries, crash, &mut self.network);
        }
    }

    /// A member applies all entries and votes on them, without a crash.
    fn apply_and_vote(&mut self, member: usize) {
        self.members[member].work(self.clock, usize::MAX, None, &mut self.network);
    }

    /// Delivers, drops or duplicates a random message.
    fn deliver(&mut self) {
        let Some(index) = self.network.len().checked_sub(1).map(|last| self.random.random_range(0..=last))
        else {
            return;
        };
        let roll = self.random.random_range(0..20);
        let message = if roll < 2 { self.network.copy(index) } else { self.network.take(index) };
        if roll < 18 {
            self.deliver_message(message);
        }
    }

    fn deliver_message(&mut self, message: InFlightMessage) {
        if !self.is_byzantine(message.to) {
            self.members[message.to].receive(self.clock, message, &mut self.network);
        }
    }

    /// Asks some members for their shares of a random exchange, and lets some store the resulting token.
    fn ask_for_shares(&mut self) {
        let exchange = *self.inputs.exchanges.choose(&mut self.random).unwrap();
        for member in 0..MEMBERS {
            if self.random.random_bool(0.7) {
                self.ask_for_share(member, &exchange);
            }
        }
        let Some(verdict) = self.token(&exchange) else { return };
        for member in 0..MEMBERS {
            if self.random.random_bool(0.5) {
                self.members[member].store_token(&exchange, verdict);
            }
        }
    }

    fn ask_for_share(&mut self, member: usize, exchange: &ExchangeId) {
        if self.is_byzantine(member) {
            for verdict in Verdict::ALL {
                self.shares.entry((*exchange, verdict)).or_default().insert(member);
            }
            return;
        }
        let clock = self.clock;
        let Some(verdict) = self.members[member].share(clock, exchange, &mut self.network) else { return };
        self.record_share(member, exchange, verdict);
    }

    fn record_share(&mut self, member: usize, exchange: &ExchangeId, verdict: Verdict) {
        let is_certified = self.certified(exchange).iter().any(|leaf| leaf.verdict == verdict);
        assert!(is_certified, "a share for {verdict} without a certificate");
        self.shares.entry((*exchange, verdict)).or_default().insert(member);
    }

    fn quorum(&self) -> usize {
        self.inputs.world.view.quorum().q()
    }

    /// Collects statements for a random exchange's next round, and orders them if they determine a leaf. Some members
    /// are unreachable, and some crash.
    fn open_round(&mut self) {
        let number = self.random.random_range(1..=self.inputs.mail_count);
        let branch = if self.faults.fork { self.random.random_range(0..2) } else { 0 };
        let mut queried_members: Vec<usize> = (0..MEMBERS).filter(|_| self.random.random_bool(0.8)).collect();
        queried_members.shuffle(&mut self.random);
        self.try_open_round(number, branch, &queried_members, 0.05);
    }

    fn try_open_round(
        &mut self,
        number: u8,
        branch: usize,
        queried_members: &[usize],
        crash_probability: f64,
    ) {
        let exchange = self.inputs.exchanges[usize::from(number) - 1];
        let Some(last) = self.logs.last_round(branch, &exchange) else { return };
        let round = last.next().unwrap();
        let world = Arc::clone(&self.inputs.world);
        let (mut collected, clock) = (CollectedPaxosPromises::default(), self.clock);
        for member in queried_members {
            let answer = if self.is_byzantine(*member) {
                let (receipt, clock) =
                    (self.random.random_bool(0.5).then(|| self.any_time()), self.any_time());
                let (certificate, evidence) = std::mem::take(&mut self.false_claims);
                let lie = world.statement(*member, (number, round.get()), clock, |lie| {
                    (lie.exchange, lie.receipt, lie.certificate) = (exchange, receipt, certificate);
                });
                NewVotingRoundReply { statement: lie, evidence }
            } else {
                let crash =
                    self.random.random_bool(crash_probability).then(|| self.random.random_range(0..2));
                let statement =
                    self.members[*member].give_statement(clock, &exchange, round, crash, &mut self.network);
                let Some(statement) = statement else { continue };
                self.network.record_statement(*member, &statement);
                let is_collector = |other: &&usize| *other != member && !self.is_byzantine(**other);
                if let Some(collector) = queried_members.iter().find(is_collector) {
                    self.members[*collector].record_statement(*member, &statement);
                }
                NewVotingRoundReply { statement, evidence: self.members[*member].evidence(&exchange) }
            };
            let result = collected.add(&world.view, exchange, round, answer);
            assert!(
                result.is_ok() || self.is_byzantine(*member),
                "an honest member stated an invalid certificate: {result:?}"
            );
        }
        let (view, now) = (&world.view, self.time());
        let opening = match queried_members.first().filter(|leader| !self.is_byzantine(**leader)) {
            Some(leader) => {
                self.members[*leader].rebuilder.next_round_opening(exchange, last, &collected, now).unwrap()
            }
            None => round_opening::assemble(view, exchange, last, &collected, now),
        };
        // A Byzantine leader may keep the promises, and drop the command.
        let is_dropped = queried_members.first().is_some_and(|leader| self.is_byzantine(*leader))
            && self.random.random_bool(0.2);
        if let Some((opening, _)) = opening.filter(|_| !is_dropped) {
            let only_branch = self.faults.fork.then_some(branch);
            self.append(only_branch, &[Command::Round(opening)]);
        }
    }

    fn see_receipt(&mut self, member: usize) {
        let number = self.random.random_range(1..=self.inputs.mail_count);
        let exchange = self.inputs.exchanges[usize::from(number) - 1];
        let command = &self.inputs.commands[&(number, Verdict::Released)];
        self.members[member].see_receipt(self.clock, &exchange, command);
    }

    fn restart(&mut self, member: usize) {
        // Without a Byzantine member, one disk may be rolled back, which the rollback check must detect.
        let others = self.members.iter().enumerate().filter(|(other, _)| *other != member);
        let last_known_number =
            others.map(|(_, other)| other.latest_number_of(member)).max().unwrap_or_default();
        // The others cannot report a vote that they have not processed yet. A rollback would then count as a Byzantine
        // fault.
        let may_roll_back = !self.faults.byzantine
            && !self.faults.fork
            && !self.members[member].has_delivered_vote_above(last_known_number, &self.network);
        let roll_back = member == 1 && may_roll_back && self.random.random_bool(0.2);
        if roll_back {
            self.network.forget(member, last_known_number.max(self.members[member].old_disk_number()));
        }
        self.members[member].restart(self.clock, roll_back, &mut self.network);
        self.restart_drivers(member);
        // The member signs nothing before its rollback check.
        if self.random.random_bool(0.5) {
            self.answer_rollback_check(member);
        }
    }

    /// The other members report this member's latest signature to it.
    fn answer_rollback_check(&mut self, member: usize) {
        if !self.members[member].is_waiting() {
            return;
        }
        for other in (0..self.members.len()).filter(|other| *other != member) {
            let signature = if self.is_byzantine(other) {
                self.any_signature(member)
            } else {
                self.members[other].latest_signature_of(member)
            };
            let clock = self.clock;
            self.members[member].on_rollback_reply(clock, other, signature.as_deref(), &mut self.network);
        }
    }

    fn switch_branch(&mut self, member: usize) {
        self.members[member].switch_branch(self.clock, &mut self.network);
        self.restart_drivers(member);
        self.answer_rollback_check(member);
    }

    fn run_maintenance(&mut self, member: usize) {
        if !self.is_byzantine(member) {
            if self.members[member].is_waiting() {
                self.answer_rollback_check(member);
            }
            let clock = self.clock;
            let vote_requests = self.members[member].run_maintenance(clock, &mut self.network);
            for sequence in vote_requests {
                for other in (0..self.members.len()).filter(|other| *other != member) {
                    if !self.is_byzantine(other) {
                        self.members[other].answer_vote_request(clock, member, sequence, &mut self.network);
                    }
                }
            }
        }
    }

    /// Sends one member Byzantine votes and acknowledgements for random entries of any branch.
    fn send_byzantine_votes(&mut self) {
        let to = self.random.random_range(0..BYZANTINE);
        for (block, leaves) in self.logs.recent_full_ballots() {
            if self.random.random_bool(0.3) {
                let vote = self.inputs.world.ballot(BYZANTINE, &block, &leaves, 1);
                self.network.send(BYZANTINE, to, &InFlightMessage::vote(vote));
            }
        }
        for leaf in self.logs.later_round_leaves() {
            if self.random.random_bool(0.3) {
                let acknowledgement = self.inputs.world.acknowledgement(BYZANTINE, &leaf, |_| {});
                self.network.send(BYZANTINE, to, &InFlightMessage::acknowledgement(acknowledgement));
            }
        }
    }

    /// `pair` and the Byzantine member vote on the exchange's last round, exchange votes, and are asked for shares.
    fn force_vote(&mut self, pair: [usize; 2], exchange: &ExchangeId) {
        let delayed_count = self.network.len();
        for member in pair {
            self.answer_rollback_check(member);
            self.apply_and_vote(member);
            let (storage, world) = (&self.members[member].storage, &self.inputs.world);
            let Some(record) = storage.exchange(exchange).unwrap() else { continue };
            let block = storage.block(record.sequence).unwrap().unwrap();
            let all = VoteBitmap::of(block.leaves.len(), 0..block.leaves.len());
            let vote = world.ballot(BYZANTINE, &block, &all, 1);
            self.network.send(BYZANTINE, member, &InFlightMessage::vote(vote));
            if record.leaf.round > VotingRound::FIRST {
                let acknowledgement = world.acknowledgement(BYZANTINE, &record.leaf, |_| {});
                self.network.send(BYZANTINE, member, &InFlightMessage::acknowledgement(acknowledgement));
            }
        }
        while self.network.len() > delayed_count {
            let message = self.network.take(delayed_count);
            if pair.contains(&message.to) {
                self.deliver_message(message);
            }
        }
        [pair[0], pair[1], BYZANTINE].into_iter().for_each(|member| self.ask_for_share(member, exchange));
    }

    /// Sends all members Byzantine votes for the recent entries of every branch.
    fn broadcast_byzantine_votes(&mut self) {
        for (block, leaves) in self.logs.recent_full_ballots() {
            let vote = self.inputs.world.ballot(BYZANTINE, &block, &leaves, 1);
            self.network.send_all(BYZANTINE, &InFlightMessage::vote(vote));
        }
    }

    /// Delivers all messages, lets every member work, and opens further rounds for undecided exchanges.
    fn decide_all(&mut self) {
        for _ in 0..12 {
            self.honest().into_iter().for_each(|member| self.apply_and_vote(member));
            self.deliver_all();
            let logged = self.logs.exchanges(0);
            for exchange in &logged {
                (0..MEMBERS).for_each(|member| self.ask_for_share(member, exchange));
            }
            let undecided: Vec<ExchangeId> =
                logged.into_iter().filter(|exchange| self.token(exchange).is_none()).collect();
            if undecided.is_empty() {
                return;
            }
            self.clock += LIFETIME * 1000;
            for exchange in undecided {
                let number =
                    self.inputs.exchanges.iter().position(|other| *other == exchange).unwrap() as u8 + 1;
                self.try_open_round(number, 0, &[0, 1, 2, 3], 0.0);
            }
        }
    }

    /// To a member whose clock is behind by more than the skew, every new leaf looks postdated.
    fn correct_slow_clocks(&mut self) {
        let min_offset = -(self.skew().millis() as i64) / 3;
        for member in &mut self.members {
            member.clock_offset = member.clock_offset.max(min_offset);
        }
    }

    fn deliver_all(&mut self) {
        for _ in 0..4 {
            while self.network.len() > 0 {
                let message = self.network.take(0);
                self.deliver_message(message);
            }
            (0..MEMBERS).for_each(|member| self.run_maintenance(member));
        }
    }

    /// The verdicts for which a quorum has given shares.
    fn tokens(&self, exchange: &ExchangeId) -> Vec<Verdict> {
        let shares = |verdict| self.shares.get(&(*exchange, verdict)).map_or(0, BTreeSet::len);
        Verdict::ALL.into_iter().filter(|verdict| shares(*verdict) >= self.quorum()).collect()
    }

    fn token(&self, exchange: &ExchangeId) -> Option<Verdict> {
        self.tokens(exchange).first().copied()
    }

    /// The exchange's leaves for which a quorum has voted, counting every vote that was ever sent.
    fn certified(&self, exchange: &ExchangeId) -> Vec<Leaf> {
        let mut voters: HashMap<Digest, (Leaf, BTreeSet<usize>)> = HashMap::new();
        for (member, leaf) in self.network.votes_for(exchange) {
            voters.entry(leaf.hash()).or_insert_with(|| (leaf, BTreeSet::new())).1.insert(member);
        }
        let certified = voters.into_values().filter(|(_, voters)| voters.len() >= self.quorum());
        certified.map(|(leaf, _)| leaf).collect()
    }

    fn check(&self) {
        // First, so that a failure names the cause and not its effect.
        let honest = |member: usize| !self.is_byzantine(member);
        self.network.check_signatures(honest);
        for exchange in &self.inputs.exchanges {
            let certified = self.certified(exchange);
            let rounds: BTreeSet<VotingRound> = certified.iter().map(|leaf| leaf.round).collect();
            assert_eq!(certified.len(), rounds.len(), "two certificates for one round: {certified:?}");
            let tokens = self.tokens(exchange);
            assert!(tokens.len() <= 1, "two tokens for one exchange: {tokens:?}");
        }
    }

    /// Asserts that every exchange in the unforked log has its token.
    fn check_decided(&mut self) {
        for exchange in self.logs.exchanges(0) {
            if self.token(&exchange).is_none() {
                let round = self.logs.last_round(0, &exchange).unwrap();
                let clock = self.clock;
                let refusals =
                    self.members.iter_mut().map(|it| it.describe_refusals(clock, &exchange, round));
                let refusals = Vec::from_iter(refusals).join("\n");
                panic!("exchange {exchange} is never decided; in round {round}:\n{refusals}");
            }
        }
    }
}

fn run_duration() -> Duration {
    let seconds = std::env::var("FAIRPOST_SIMULATION_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(seconds.unwrap_or(2))
}

fn first_seed() -> u64 {
    std::env::var("FAIRPOST_SIMULATION_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// The seeds to play: `min_count` of them, and more until the time is over.
fn seeds(min_count: u64) -> impl Iterator<Item = u64> {
    let (first, started_at) = (first_seed(), Instant::now());
    (first..).take_while(move |seed| seed - first < min_count || started_at.elapsed() < run_duration())
}

/// Turns a panic of `play` into a message with the seed that repeats it.
fn catch_failure<T>(seed: u64, play: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(play)).map_err(|panic| {
        format!("FAIRPOST_SIMULATION_SEED={seed}: {}", fairpost_hostile::panic_message(panic.as_ref()))
    })
}

/// Plays one run, and prints its seed on failure. Returns its number of exchanges.
fn play(inputs: &RunInputs, faults: Faults, seed: u64) -> usize {
    let run = AssertUnwindSafe(|| {
        let mut run = Run::new(inputs, faults, seed);
        run.play(400);
        run.check();
        if !faults.fork {
            run.decide_all();
            run.correct_slow_clocks();
            run.decide_all();
            run.check();
            run.check_decided();
        }
        run.logs.exchanges(0).len()
    });
    catch_unwind(run).unwrap_or_else(|failure| {
        eprintln!("{faults:?}: FAIRPOST_SIMULATION_SEED={seed}");
        resume_unwind(failure)
    })
}

/// Plays runs until the time is over, but at least 20.
fn simulate(faults: Faults) {
    let (few, many, started_at, first) =
        (RunInputs::new(FEW_EXCHANGES), RunInputs::new(MANY_EXCHANGES), Instant::now(), first_seed());
    let (mut runs, mut exchanges) = (0, 0);
    while runs < 20 || started_at.elapsed() < run_duration() {
        let inputs = if runs % 2 == 0 { &few } else { &many };
        exchanges += play(inputs, faults, first + runs);
        runs += 1;
    }
    println!("{exchanges} exchanges in {:?}, seeds from {first}", started_at.elapsed());
}

#[test]
#[ignore = "system, ci, long: slow"]
fn with_one_log_every_decided_exchange_gets_its_one_token() {
    simulate(Faults { byzantine: false, fork: false, disabled_rule: None });
}

#[test]
fn a_vote_signed_again_after_a_rollback_counts() {
    let faults = Faults { byzantine: false, fork: false, disabled_rule: None };
    play(&RunInputs::new(MANY_EXCHANGES), faults, 20_270_122);
}

#[test]
#[ignore = "system, ci, long: slow"]
fn with_a_liar_and_late_entries_every_exchange_is_decided() {
    simulate(Faults { byzantine: true, fork: false, disabled_rule: None });
}

mod also_long {
    use super::*;

    #[test]
    fn with_two_logs_and_a_liar_there_are_never_two_tokens() {
        simulate(Faults { byzantine: true, fork: true, disabled_rule: None });
    }
}
