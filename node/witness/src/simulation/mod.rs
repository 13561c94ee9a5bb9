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
//! [`epochs`] chains such runs through reconfigurations.
//!
//! | variable | meaning |
//! |---|---|
//! | `FAIRPOST_SIMULATION_SECONDS` | duration of each kind of run; default 2 |
//! | `FAIRPOST_SIMULATION_SEED` | the first seed; default 1. A failure prints the seed of its run |

mod adversary;
mod disabled_rules;
mod disk;
mod epochs;
mod logs;
mod member_storage;
mod members;
mod mutation_tests;
mod scenarios;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::vote::QuorumCertificate;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::disabled_rules::DisabledSafetyRule;
use self::logs::ForkedLogs;
use self::members::{HonestMember, InFlightMessage, SimulatedNetwork};
use crate::messages::NewVotingRoundReply;
use crate::signing::engine::Storage as _;
use crate::signing::round_opening::{self, CollectedPaxosPromises};
use crate::signing::vote_tally::VoteBitmap;
use crate::testing::{LIFETIME, LedgerMessages, World, after};

const MEMBERS: usize = 4;
/// The member that lies, where one does.
const LIAR: usize = 3;
/// How many exchanges there are in a run where each gets into trouble.
const FEW: u8 = 4;
/// And in one where most go their way.
const MANY: u8 = 200;

/// What may go wrong in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Trouble {
    /// A member signs whatever is of use to somebody.
    liar: bool,
    /// Leaders show two logs, and members change from one to the other.
    fork: bool,
    /// A rule that does not hold.
    mutant: Option<DisabledSafetyRule>,
}

/// What each run needs, and which takes long to make.
struct Stage {
    world: Arc<World>,
    count: u8,
    /// By exchange and verdict.
    commands: BTreeMap<(u8, Verdict), ClientCommand>,
    exchanges: Vec<ExchangeId>,
}

impl Stage {
    fn new(count: u8) -> Self {
        let world = Arc::new(World::new());
        let all = (1..=count).flat_map(|number| Verdict::ALL.map(|verdict| (number, verdict)));
        let commands = all.map(|(number, verdict)| ((number, verdict), world.command(number, verdict)));
        let exchanges = (1..=count).map(|number| world.exchange(number));
        Self { commands: commands.collect(), exchanges: exchanges.collect(), count, world }
    }
}

struct Run<'s> {
    stage: &'s Stage,
    trouble: Trouble,
    random: ChaCha8Rng,
    logs: ForkedLogs,
    members: Vec<HonestMember>,
    post: SimulatedNetwork,
    /// Milliseconds since the exchanges were made.
    clock: u64,
    /// Who gave its share, by exchange and verdict.
    shares: BTreeMap<(ExchangeId, Verdict), BTreeSet<usize>>,
    /// What the liar attaches to its next statement.
    planted: (Option<QuorumCertificate>, Vec<ClientCommand>),
}

impl<'s> Run<'s> {
    fn new(stage: &'s Stage, trouble: Trouble, seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let logs = ForkedLogs::new(Arc::clone(&stage.world));
        let (start, skew) = (Instant::now(), stage.world.view.parameters().skew.millis() as i64);
        let members = (0..MEMBERS).map(|index| {
            // One clock may be wrong by more than it should.
            let wrong = if index == 2 { 2 * skew } else { skew / 3 };
            let offset = random.gen_range(-wrong..=wrong);
            let log = usize::from(trouble.fork && index % 2 == 1);
            HonestMember::new(&stage.world, &logs, index, log, offset, start, trouble.mutant)
        });
        let members = members.collect();
        let (post, shares) = (SimulatedNetwork::new(&logs), BTreeMap::new());
        Self {
            stage,
            trouble,
            random,
            logs,
            members,
            post,
            clock: 10_000,
            shares,
            planted: Default::default(),
        }
    }

    fn lies(&self, member: usize) -> bool {
        self.trouble.liar && member == LIAR
    }

    /// So many events, and what follows from them.
    fn play(&mut self, events: usize) {
        for _ in 0..events {
            self.clock += self.random.gen_range(0..60);
            let member = self.random.gen_range(0..MEMBERS);
            match self.random.gen_range(0..100) {
                0..8 => self.order(),
                8..32 => self.work(member),
                32..66 => self.deliver(),
                66..74 => self.ask_for_shares(),
                74..80 => self.open_round(),
                80..84 => self.see_receipt(member),
                84..87 => self.restart(member),
                87..89 if self.trouble.fork => self.change_log(member),
                89..94 if self.trouble.liar => self.lie(),
                94 => self.clock += self.random.gen_range(0..2_000),
                95 if self.random.gen_bool(0.2) => self.clock += (LIFETIME + 30) * 1000,
                _ => self.look_after(member),
            }
        }
    }

    /// A leader orders a few commands: in each log the same, or in one of them.
    fn order(&mut self) {
        let count = self.random.gen_range(1..4.max(self.stage.count / 8));
        let commands: Vec<Command> = (0..count)
            .map(|_| {
                let number = self.random.gen_range(1..=self.stage.count);
                let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
                self.stage.commands[&(number, verdict)].clone().into()
            })
            .collect();
        let only = (self.trouble.fork && self.random.gen_bool(0.7)).then(|| self.random.gen_range(0..2));
        self.append(only, &commands);
    }

    fn append(&mut self, only: Option<usize>, commands: &[Command]) {
        for log in (0..=usize::from(self.trouble.fork)).filter(|log| only.is_none_or(|only| only == *log)) {
            self.logs.append(log, self.time(), commands);
        }
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_millis(after(0).millis() + self.clock).unwrap()
    }

    /// A member applies what its log has, votes, and has all on disk that it decided, unless it crashes on the way.
    fn work(&mut self, member: usize) {
        if !self.lies(member) {
            let crash = self.random.gen_bool(0.04).then(|| self.random.gen_range(0..4));
            let (clock, few) = (self.clock, self.random.gen_range(1..4));
            self.members[member].work(clock, few, crash, &mut self.post);
        }
    }

    /// Something that was sent arrives, or gets lost, or arrives and will come again.
    fn deliver(&mut self) {
        let Some(place) = self.post.len().checked_sub(1).map(|last| self.random.gen_range(0..=last)) else {
            return;
        };
        let fate = self.random.gen_range(0..20);
        let parcel = if fate < 2 { self.post.copy(place) } else { self.post.take(place) };
        if fate < 18 {
            self.hand(parcel);
        }
    }

    fn hand(&mut self, parcel: InFlightMessage) {
        if !self.lies(parcel.to) {
            self.members[parcel.to].receive(self.clock, parcel, &mut self.post);
        }
    }

    /// Somebody collects shares for an exchange, from some members.
    fn ask_for_shares(&mut self) {
        let exchange = *self.stage.exchanges.choose(&mut self.random).unwrap();
        for member in 0..MEMBERS {
            if self.random.gen_bool(0.7) {
                self.ask_for_share(member, &exchange);
            }
        }
        let Some(verdict) = self.token(&exchange) else { return };
        for member in 0..MEMBERS {
            if self.random.gen_bool(0.5) {
                self.members[member].keep_token(&exchange, verdict);
            }
        }
    }

    fn ask_for_share(&mut self, member: usize, exchange: &ExchangeId) {
        if self.lies(member) {
            for verdict in Verdict::ALL {
                self.shares.entry((*exchange, verdict)).or_default().insert(member);
            }
            return;
        }
        let clock = self.clock;
        let Some(verdict) = self.members[member].share(clock, exchange, &mut self.post) else { return };
        let called_for = self.certified(exchange).iter().any(|leaf| leaf.verdict == verdict);
        assert!(called_for, "a share for {verdict} without a certificate");
        self.shares.entry((*exchange, verdict)).or_default().insert(member);
    }

    fn quorum(&self) -> usize {
        self.stage.world.view.quorum().q()
    }

    /// Somebody collects statements for an exchange's next round, and has it ordered if they make a leaf. Not all are
    /// reached, and some crash over it.
    fn open_round(&mut self) {
        let number = self.random.gen_range(1..=self.stage.count);
        let log = if self.trouble.fork { self.random.gen_range(0..2) } else { 0 };
        let mut asked: Vec<usize> = (0..MEMBERS).filter(|_| self.random.gen_bool(0.8)).collect();
        asked.shuffle(&mut self.random);
        self.open(number, log, &asked, 0.05);
    }

    fn open(&mut self, number: u8, log: usize, asked: &[usize], crashes: f64) {
        let exchange = self.stage.exchanges[usize::from(number) - 1];
        let Some(last) = self.logs.last(log, &exchange) else { return };
        let next = last.next().unwrap();
        let world = Arc::clone(&self.stage.world);
        let (mut collected, clock) = (CollectedPaxosPromises::default(), self.clock);
        for member in asked {
            let answer = if self.lies(*member) {
                let (receipt, clock) = (self.random.gen_bool(0.5).then(|| self.any_time()), self.any_time());
                let (certificate, evidence) = std::mem::take(&mut self.planted);
                let lie = world.statement(*member, (number, next.get()), clock, |lie| {
                    (lie.exchange, lie.receipt, lie.certificate) = (exchange, receipt, certificate);
                });
                NewVotingRoundReply { statement: lie, evidence }
            } else {
                let crash = self.random.gen_bool(crashes).then(|| self.random.gen_range(0..2));
                let stated = self.members[*member].state(clock, &exchange, next, crash, &mut self.post);
                let Some(statement) = stated else { continue };
                self.post.record_statement(*member, &statement);
                let collects = asked.iter().find(|other| *other != member && !self.lies(**other));
                collects.iter().for_each(|other| self.members[**other].note(*member, &statement));
                NewVotingRoundReply { statement, evidence: self.members[*member].evidence(&exchange) }
            };
            let added = collected.add(&world.view, exchange, next, answer);
            assert!(
                added.is_ok() || self.lies(*member),
                "an honest member stated an invalid certificate: {added:?}"
            );
        }
        let opened = match asked.first().filter(|leader| !self.lies(**leader)) {
            Some(leader) => {
                self.members[*leader].past.next_round(exchange, last, &collected, self.time()).unwrap()
            }
            None => round_opening::assemble(
                FeatureLevel::NEWEST,
                &world.view,
                exchange,
                last,
                &collected,
                self.time(),
            ),
        };
        // A Byzantine leader may keep the promises, and drop the command.
        let is_dropped = asked.first().is_some_and(|leader| self.lies(*leader)) && self.random.gen_bool(0.2);
        if let Some((opening, _)) = opened.filter(|_| !is_dropped) {
            let only = self.trouble.fork.then_some(log);
            self.append(only, &[Command::Round(opening)]);
        }
    }

    fn see_receipt(&mut self, member: usize) {
        let number = self.random.gen_range(1..=self.stage.count);
        let exchange = self.stage.exchanges[usize::from(number) - 1];
        let demand = &self.stage.commands[&(number, Verdict::Released)];
        self.members[member].see_receipt(self.clock, &exchange, demand);
    }

    fn restart(&mut self, member: usize) {
        // Where nobody lies, one disk may have been set back: the others know better.
        let others = self.members.iter().enumerate().filter(|(other, _)| *other != member);
        let known = others.map(|(_, other)| other.newest_number(member)).max().unwrap_or_default();
        // What others have not looked at yet they can't tell it of: there it counts as the one that may lie.
        let may_be =
            !self.trouble.liar && !self.trouble.fork && !self.members[member].is_ahead(known, &self.post);
        let set_back = member == 1 && may_be && self.random.gen_bool(0.2);
        if set_back {
            self.post.forget(member, known.max(self.members[member].number_before()));
        }
        self.members[member].restart(self.clock, set_back, &mut self.post);
        // Until then it may sign nothing.
        if self.random.gen_bool(0.5) {
            self.tell(member);
        }
    }

    /// The others tell a member what they hold of it.
    fn tell(&mut self, member: usize) {
        if !self.members[member].is_waiting() {
            return;
        }
        for other in (0..MEMBERS).filter(|other| *other != member) {
            let newest = if self.lies(other) {
                self.any_signature(member)
            } else {
                self.members[other].newest_of(member)
            };
            let clock = self.clock;
            self.members[member].hear(clock, other, newest.as_deref(), &mut self.post);
        }
    }

    fn change_log(&mut self, member: usize) {
        self.members[member].change_log(self.clock, &mut self.post);
        self.tell(member);
    }

    fn look_after(&mut self, member: usize) {
        if !self.lies(member) {
            if self.members[member].is_waiting() {
                self.tell(member);
            }
            let clock = self.clock;
            let asked = self.members[member].look_after(clock, &mut self.post);
            for sequence in asked {
                for other in (0..MEMBERS).filter(|other| *other != member) {
                    if !self.lies(other) {
                        self.members[other].answer(clock, member, sequence, &mut self.post);
                    }
                }
            }
        }
    }

    /// The liar votes for something that either log has, or acknowledges it, and tells one member alone.
    fn lie(&mut self) {
        let to = self.random.gen_range(0..LIAR);
        for (block, leaves) in self.logs.everything() {
            if self.random.gen_bool(0.3) {
                let vote = self.stage.world.ballot(LIAR, &block, &leaves, 1);
                self.post.send(LIAR, to, &InFlightMessage::vote(vote));
            }
        }
        for leaf in self.logs.later_leaves() {
            if self.random.gen_bool(0.3) {
                let acknowledgement = self.stage.world.acknowledgement(LIAR, &leaf, |_| {});
                self.post.send(LIAR, to, &InFlightMessage::acknowledgement(acknowledgement));
            }
        }
    }

    /// These members and the liar vote on the exchange's last round, hear each other, and are asked for shares.
    fn rush(&mut self, pair: [usize; 2], exchange: &ExchangeId) {
        let delayed = self.post.len();
        for member in pair {
            self.tell(member);
            self.members[member].work(self.clock, usize::MAX, None, &mut self.post);
            let (place, world) = (&self.members[member].place, &self.stage.world);
            let Some(held) = place.exchange(exchange).unwrap() else { continue };
            let block = place.block(held.sequence).unwrap().unwrap();
            let all = VoteBitmap::of(block.leaves.len(), 0..block.leaves.len());
            self.post.send(LIAR, member, &InFlightMessage::vote(world.ballot(LIAR, &block, &all, 1)));
            if held.leaf.round > VotingRound::FIRST {
                self.post.send(
                    LIAR,
                    member,
                    &InFlightMessage::acknowledgement(world.acknowledgement(LIAR, &held.leaf, |_| {})),
                );
            }
        }
        while self.post.len() > delayed {
            let parcel = self.post.take(delayed);
            if pair.contains(&parcel.to) {
                self.hand(parcel);
            }
        }
        [pair[0], pair[1], LIAR].into_iter().for_each(|member| self.ask_for_share(member, exchange));
    }

    /// The liar votes for all that there is, and everybody gets it.
    fn lie_to_all(&mut self) {
        for (block, leaves) in self.logs.everything() {
            let vote = self.stage.world.ballot(LIAR, &block, &leaves, 1);
            self.post.send_all(LIAR, &InFlightMessage::vote(vote));
        }
    }

    /// Everything arrives at last, everybody does what it may, and what is still undecided gets further rounds.
    fn settle(&mut self) {
        for _ in 0..12 {
            for member in 0..MEMBERS {
                if !self.lies(member) {
                    self.members[member].work(self.clock, usize::MAX, None, &mut self.post);
                }
            }
            self.deliver_all();
            let decided = self.logs.exchanges(0);
            for exchange in &decided {
                (0..MEMBERS).for_each(|member| self.ask_for_share(member, exchange));
            }
            let open: Vec<ExchangeId> =
                decided.into_iter().filter(|exchange| self.token(exchange).is_none()).collect();
            if open.is_empty() {
                return;
            }
            self.clock += LIFETIME * 1000;
            for exchange in open {
                let number =
                    self.stage.exchanges.iter().position(|held| *held == exchange).unwrap() as u8 + 1;
                self.open(number, 0, &[0, 1, 2, 3], 0.0);
            }
        }
    }

    fn deliver_all(&mut self) {
        for _ in 0..4 {
            while self.post.len() > 0 {
                let parcel = self.post.take(0);
                self.hand(parcel);
            }
            (0..MEMBERS).for_each(|member| self.look_after(member));
        }
    }

    /// The verdicts for which enough have given their shares.
    fn tokens(&self, exchange: &ExchangeId) -> Vec<Verdict> {
        let shares = |verdict| self.shares.get(&(*exchange, verdict)).map_or(0, BTreeSet::len);
        Verdict::ALL.into_iter().filter(|verdict| shares(*verdict) >= self.quorum()).collect()
    }

    fn token(&self, exchange: &ExchangeId) -> Option<Verdict> {
        self.tokens(exchange).first().copied()
    }

    /// The leaves of an exchange that, of all votes ever sent, a quorum is for.
    fn certified(&self, exchange: &ExchangeId) -> Vec<Leaf> {
        let mut voters: HashMap<Digest, (Leaf, BTreeSet<usize>)> = HashMap::new();
        for (member, leaf) in self.post.votes_for(exchange) {
            voters.entry(leaf.hash()).or_insert_with(|| (leaf, BTreeSet::new())).1.insert(member);
        }
        let certified = voters.into_values().filter(|(_, voters)| voters.len() >= self.quorum());
        certified.map(|(leaf, _)| leaf).collect()
    }

    fn check(&self) {
        // First, so that a failure names the cause and not its effect.
        let honest = |member: usize| !self.lies(member);
        self.post.check_signatures(honest);
        for exchange in &self.stage.exchanges {
            let certified = self.certified(exchange);
            let rounds: BTreeSet<VotingRound> = certified.iter().map(|leaf| leaf.round).collect();
            assert_eq!(certified.len(), rounds.len(), "two certificates for one round: {certified:?}");
            let tokens = self.tokens(exchange);
            assert!(tokens.len() <= 1, "two tokens for one exchange: {tokens:?}");
        }
    }

    /// That every exchange of the one log has its token.
    fn check_decided(&mut self) {
        for exchange in self.logs.exchanges(0) {
            if self.token(&exchange).is_none() {
                let last = self.logs.last(0, &exchange).unwrap();
                let clock = self.clock;
                let said: Vec<String> =
                    self.members.iter_mut().map(|member| member.explain(clock, &exchange, last)).collect();
                panic!("exchange {exchange} is never decided; in round {last}:\n{}", said.join("\n"));
            }
        }
    }
}

fn seconds() -> Duration {
    let given = std::env::var("FAIRPOST_SIMULATION_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(given.unwrap_or(2))
}

fn first_seed() -> u64 {
    std::env::var("FAIRPOST_SIMULATION_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// One run, whose failure names its seed; gives how many exchanges it had.
fn play(stage: &Stage, trouble: Trouble, seed: u64) -> usize {
    let run = AssertUnwindSafe(|| {
        let mut run = Run::new(stage, trouble, seed);
        run.play(400);
        run.check();
        if !trouble.fork {
            run.settle();
            run.check();
            run.check_decided();
        }
        run.logs.exchanges(0).len()
    });
    catch_unwind(run).unwrap_or_else(|failure| {
        eprintln!("{trouble:?}: FAIRPOST_SIMULATION_SEED={seed}");
        resume_unwind(failure)
    })
}

/// Runs until the time is over, but 20 at least; tells how many exchanges that were.
fn simulate(trouble: Trouble) {
    let (few, many, began, first) = (Stage::new(FEW), Stage::new(MANY), Instant::now(), first_seed());
    let (mut runs, mut exchanges) = (0, 0);
    while runs < 20 || began.elapsed() < seconds() {
        let stage = if runs % 2 == 0 { &few } else { &many };
        exchanges += play(stage, trouble, first + runs);
        runs += 1;
    }
    println!("{exchanges} exchanges in {:?}, seeds from {first}", began.elapsed());
}

#[test]
#[ignore = "needs much CPU time"]
fn with_one_log_every_decided_exchange_gets_its_one_token() {
    simulate(Trouble { liar: false, fork: false, mutant: None });
}

#[test]
#[ignore = "needs much CPU time"]
fn with_a_liar_and_late_entries_every_exchange_is_decided() {
    simulate(Trouble { liar: true, fork: false, mutant: None });
}

#[test]
fn with_two_logs_and_a_liar_there_are_never_two_tokens() {
    simulate(Trouble { liar: true, fork: true, mutant: None });
}
