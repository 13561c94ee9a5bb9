//! The simulation across reconfigurations: one [`Run`] for each epoch, each with its own Byzantine member.
//!
//! A seed has two acts. In each, the cluster is reconfigured twice amid [`events`], and then led honestly. [`checks`]
//! asserts that no mail gets two verdicts, that every token leaves a proof, that a revoked key decides nothing, and
//! that every mail ends. Some seeds have a [`disaster`], and some stay at the lower [`levels`]. Runs with
//! [`accidents`] also cancel changes, and let all clocks jump. Both kinds also run with [`direct`] rounds.

mod accidents;
mod checks;
mod direct;
mod direct_scenarios;
mod disaster;
mod events;
mod fixture;
mod forwarding;
mod handover;
mod history;
mod imports;
mod levels;
mod mutation_tests;
pub(super) mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Instant;

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Span, Timestamp, Verdict};
use fairpost_proto::vote::QuorumCertificate;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::disaster::AbandonedBranch;
use self::events::{Event, WEIGHTS};
use self::fixture::{ACT_STARTS, CREATION_TIMES, Fixture, Mail, PlannedEpoch, SEEDS_PER_FIXTURE};
use self::storage::History;
use super::disabled_rules::DisabledSafetyRule;
use super::members::HonestMember;
use super::{MEMBERS, Run, first_seed, run_duration};
use crate::epoch::next_view::ClusterSignedConfig;
use crate::testing::after;

const HONEST: [usize; 3] = [0, 1, 2];
/// Disasters are frequent in the seeds that are multiples of this.
const DISASTER_SEED_INTERVAL: u64 = 10;

/// An epoch, and a member's index in it.
type Seat = (usize, usize);

struct Cluster<'f> {
    fixture: &'f Fixture,
    plan: &'f [PlannedEpoch],
    mutant: Option<DisabledSafetyRule>,
    has_direct_rounds: bool,
    random: ChaCha8Rng,
    weights: Vec<(Event, u32)>,
    /// The mail that most events concern.
    focus: &'f Mail,
    clock: u64,
    /// The latest time from which the clocks were set back.
    leapt_to: Timestamp,
    /// The members that have signed another view than the planned one.
    rivals: BTreeSet<Seat>,
    runs: Vec<Run<'f>>,
    /// The oldest epoch that has not retired.
    oldest: usize,
    /// For each epoch, all starts that a quorum has signed.
    starts: Vec<Vec<Rc<ClusterSignedConfig>>>,
    histories: BTreeMap<KeyId, History>,
    backups: Vec<Vec<VerdictRecord>>,
    certificates: BTreeMap<ExchangeId, Vec<QuorumCertificate>>,
    /// The leaf that was last certified with former members' keys.
    forged: BTreeMap<ExchangeId, Leaf>,
    /// How likely each part of a Byzantine closing is false.
    lie_probabilities: [f64; 7],
    /// How likely a disaster takes the place of a reconfiguration.
    disaster_probability: f64,
    /// The first epoch after the last disaster.
    recovered: usize,
    /// For each disaster, the branch of views that it has abandoned.
    abandoned: Vec<AbandonedBranch>,
    /// Some member takes the mails that were created up to this time for older than a disaster.
    lost_until: Timestamp,
    /// The certificates whose revocation an operator has submitted.
    submitted: BTreeSet<Digest>,
    /// The epoch that has acknowledged each revocation.
    revoked: BTreeMap<Digest, usize>,
    /// The commands that were signed before a revocation forbade them.
    authorized: BTreeSet<(ExchangeId, Verdict)>,
    /// How often a member has imported a pending mail.
    pending: usize,
}

impl<'f> Cluster<'f> {
    fn new(fixture: &'f Fixture, mutant: Option<DisabledSafetyRule>, seed: u64) -> Self {
        Self {
            fixture,
            plan: fixture.plan(seed),
            mutant,
            has_direct_rounds: false,
            random: ChaCha8Rng::seed_from_u64(seed),
            weights: Vec::new(),
            focus: &fixture.mails[0],
            clock: 0,
            leapt_to: Timestamp::EPOCH,
            rivals: BTreeSet::new(),
            runs: Vec::new(),
            oldest: 0,
            starts: Vec::new(),
            histories: BTreeMap::new(),
            backups: Vec::new(),
            certificates: BTreeMap::new(),
            forged: BTreeMap::new(),
            lie_probabilities: [0.0; 7],
            disaster_probability: if seed.is_multiple_of(DISASTER_SEED_INTERVAL) { 0.5 } else { 0.05 },
            recovered: 0,
            abandoned: Vec::new(),
            lost_until: Timestamp::EPOCH,
            submitted: BTreeSet::new(),
            revoked: BTreeMap::new(),
            authorized: BTreeSet::new(),
            pending: 0,
        }
    }

    fn play_acts(&mut self) {
        let fork = self.random.gen_bool(0.3);
        self.start_epoch(fork, Vec::new());
        if !self.has_closings() {
            return self.play_claims();
        }
        for (act, begins) in (1..).zip(ACT_STARTS) {
            self.clock = begins * 1000;
            self.focus = self.any_mail();
            self.lie_probabilities = [(); 7].map(|()| [0.0, 0.0, 0.2, 0.9][self.random.gen_range(0..4)]);
            // The second change may come before the first has taken effect.
            let is_hasty = self.random.gen_bool(0.3);
            for is_first in [true, false] {
                self.phase(if is_hasty { 20 } else { 50 });
                let fork = self.random.gen_bool(0.4);
                if self.random.gen_bool(self.disaster_probability) {
                    self.recover(fork);
                    self.phase(100);
                    continue;
                }
                let stolen = self.random.gen_bool(0.15).then(|| self.any_mail());
                if let Some(mail) = stolen {
                    self.revoke(&mail.revocations[0], 0);
                }
                self.reconfigure(fork, if is_hasty { 0 } else { 4 });
                if is_hasty && is_first {
                    continue;
                }
                let from = self.starts[self.newest()][0].from;
                self.clock = self.clock.max((from.millis() - after(0).millis()).saturating_sub(2_000));
                if let Some(mail) = stolen {
                    self.withdraw_at_start(mail);
                }
                self.phase(100);
            }
            self.phase(60);
            self.settle(&self.fixture.mails[..act * CREATION_TIMES.len()]);
        }
    }

    fn has_closings(&self) -> bool {
        self.plan[1].trust.view().level() >= FeatureLevel::FOURTH
    }

    fn phase(&mut self, events: usize) {
        self.weights =
            WEIGHTS.map(|(event, it)| (event, it * [0, 1, 1, 1, 2, 4][self.random.gen_range(0..6)])).into();
        self.play(events);
    }

    fn now(&self) -> Timestamp {
        after(0).plus(Span::from_millis(self.clock))
    }

    const fn newest(&self) -> usize {
        self.runs.len() - 1
    }

    fn run(&mut self, epoch: usize) -> &mut Run<'f> {
        self.runs[epoch].clock = self.clock;
        &mut self.runs[epoch]
    }

    fn member(&self, (epoch, member): Seat) -> &HonestMember {
        &self.runs[epoch].members[member]
    }

    /// The same server's seat in another epoch.
    fn seat_in(&self, epoch: usize, seat: Seat) -> Option<Seat> {
        let key = self.plan[seat.0].stage.world.key(seat.1);
        Some((epoch, self.plan[epoch].trust.view().member_by_key(key)?.0.into()))
    }

    fn some_members(&mut self, chance: f64) -> Vec<usize> {
        let mut members: Vec<usize> = (0..MEMBERS).filter(|_| self.random.gen_bool(chance)).collect();
        members.shuffle(&mut self.random);
        members
    }

    /// Mostly one of the newer mails. A sender's clock may be ahead.
    fn any_mail(&mut self) -> &'f Mail {
        let count =
            self.fixture.mails.partition_point(|it| it.created <= self.now().plus(Span::from_seconds(10)));
        let first = if self.random.gen_bool(0.8) { count.saturating_sub(4) } else { 0 };
        &self.fixture.mails[self.random.gen_range(first..count)]
    }
}

fn play(fixture: &Fixture, mutant: Option<DisabledSafetyRule>, seed: u64) -> Result<Cluster<'_>, String> {
    play_script(fixture, mutant, seed, Cluster::play_acts)
}

fn play_script<'f>(
    fixture: &'f Fixture,
    mutant: Option<DisabledSafetyRule>,
    seed: u64,
    script: fn(&mut Cluster<'f>),
) -> Result<Cluster<'f>, String> {
    let mut cluster = Cluster::new(fixture, mutant, seed);
    match catch_unwind(AssertUnwindSafe(|| script(&mut cluster))) {
        Ok(()) => Ok(cluster),
        Err(panic) => Err(format!(
            "FAIRPOST_SIMULATION_SEED={seed}: {}",
            fairpost_hostile::panic_message(panic.as_ref())
        )),
    }
}

#[test]
fn with_reconfigurations_fairness_holds() {
    play_seeds(20);
}

#[test]
#[ignore = "needs much CPU time"]
fn fairness_holds_for_200_seeds() {
    play_seeds(200);
}

fn play_seeds(min_seeds: u64) {
    let (mut fixture, began, mut failures) = (Fixture::new(first_seed()), Instant::now(), Vec::new());
    let (mut seeds, mut reconfigurations, mut pending) = (0, 0, 0);
    while (seeds < min_seeds || began.elapsed() < run_duration()) && failures.len() < 20 {
        match play(&fixture, None, first_seed() + seeds) {
            Ok(run) => {
                reconfigurations += run.newest();
                pending += run.pending;
            }
            Err(failure) => failures.push(failure),
        }
        seeds += 1;
        if (first_seed() + seeds).is_multiple_of(SEEDS_PER_FIXTURE) {
            fixture = Fixture::new(first_seed() + seeds);
        }
    }
    println!(
        "{seeds} seeds from {} and {reconfigurations} reconfigurations in {:?}",
        first_seed(),
        began.elapsed()
    );
    println!("{pending} imports of pending mails");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(pending > 0, "no mail was pending during a hand-over");
}
