//! The simulation across reconfigurations: one [`Run`] for each epoch, each with its own Byzantine member.
//!
//! A seed has two periods. In each, the cluster is reconfigured twice amid [`events`], and then led honestly.
//! [`checks`] asserts that no mail gets two verdicts, that every token leaves a proof, that a revoked key decides
//! nothing, and that every mail ends. Some seeds have a [`disaster`], and some a [`migration`]. Runs with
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
mod migration;
mod mutation_tests;
pub(super) mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Span, Timestamp, Verdict};
use fairpost_proto::vote::QuorumCertificate;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::disaster::AbandonedBranch;
use self::events::{Event, WEIGHTS};
use self::fixture::{CREATION_TIMES, Fixture, Mail, PERIOD_STARTS, PlannedEpoch, SEEDS_PER_FIXTURE};
use self::storage::History;
use super::disabled_rules::DisabledSafetyRule;
use super::members::HonestMember;
use super::{MEMBERS, Run, catch_failure, first_seed, run_duration};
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
    disabled_rule: Option<DisabledSafetyRule>,
    has_direct_rounds: bool,
    random: ChaCha8Rng,
    weights: Vec<(Event, u32)>,
    /// The mail that most events concern.
    focus_mail: &'f Mail,
    clock: u64,
    /// The latest time that the clocks showed before they were set back.
    latest_clock: Timestamp,
    /// The members that have signed another view than the planned one.
    rival_signers: BTreeSet<Seat>,
    runs: Vec<Run<'f>>,
    /// Earlier epochs have retired.
    oldest_epoch: usize,
    /// For each epoch, all starts that a quorum has signed.
    starts: Vec<Vec<Rc<ClusterSignedConfig>>>,
    histories: BTreeMap<KeyId, History>,
    backups: Vec<Vec<VerdictRecord>>,
    certificates: BTreeMap<ExchangeId, Vec<QuorumCertificate>>,
    /// The leaf that was last certified with former members' keys.
    forged_leaves: BTreeMap<ExchangeId, Leaf>,
    /// How likely each part of a Byzantine closing is false.
    lie_probabilities: [f64; 7],
    /// How likely a disaster takes the place of a reconfiguration.
    disaster_probability: f64,
    /// The first epoch after the last disaster.
    recovered_epoch: usize,
    /// For each disaster, the branch of views that it has abandoned.
    abandoned_branches: Vec<AbandonedBranch>,
    /// Mails created up to this time are, for some member, from before a disaster.
    lost_until: Timestamp,
    /// The certificates whose revocation an operator has submitted.
    submitted_revocations: BTreeSet<Digest>,
    /// The epoch that has acknowledged each revocation.
    revocation_epochs: BTreeMap<Digest, usize>,
    /// The commands that were signed before a revocation forbade them.
    authorized_commands: BTreeSet<(ExchangeId, Verdict)>,
    /// How often a member has imported a pending mail.
    pending_imports: usize,
}

impl<'f> Cluster<'f> {
    fn new(fixture: &'f Fixture, disabled_rule: Option<DisabledSafetyRule>, seed: u64) -> Self {
        Self {
            fixture,
            plan: fixture.plan(seed),
            disabled_rule,
            has_direct_rounds: false,
            random: ChaCha8Rng::seed_from_u64(seed),
            weights: Vec::new(),
            focus_mail: &fixture.mails[0],
            clock: 0,
            latest_clock: Timestamp::EPOCH,
            rival_signers: BTreeSet::new(),
            runs: Vec::new(),
            oldest_epoch: 0,
            starts: Vec::new(),
            histories: BTreeMap::new(),
            backups: Vec::new(),
            certificates: BTreeMap::new(),
            forged_leaves: BTreeMap::new(),
            lie_probabilities: [0.0; 7],
            disaster_probability: if seed.is_multiple_of(DISASTER_SEED_INTERVAL) { 0.5 } else { 0.05 },
            recovered_epoch: 0,
            abandoned_branches: Vec::new(),
            lost_until: Timestamp::EPOCH,
            submitted_revocations: BTreeSet::new(),
            revocation_epochs: BTreeMap::new(),
            authorized_commands: BTreeSet::new(),
            pending_imports: 0,
        }
    }

    fn play_periods(&mut self) {
        let fork = self.random.random_bool(0.3);
        self.start_epoch(fork, Vec::new());
        if self.has_claims() {
            return self.play_migration();
        }
        for (period, period_start) in (1..).zip(PERIOD_STARTS) {
            self.clock = period_start * 1000;
            self.focus_mail = self.any_mail();
            self.lie_probabilities = [(); 7].map(|()| [0.0, 0.0, 0.2, 0.9][self.random.random_range(0..4)]);
            // The second change may come before the first has taken effect.
            let changes_overlap = self.random.random_bool(0.3);
            for is_first in [true, false] {
                self.play_phase(if changes_overlap { 20 } else { 50 });
                let fork = self.random.random_bool(0.4);
                if self.random.random_bool(self.disaster_probability) {
                    self.recover(fork);
                    self.play_phase(100);
                    continue;
                }
                let mail_with_stolen_key = self.random.random_bool(0.15).then(|| self.any_mail());
                if let Some(mail) = mail_with_stolen_key {
                    self.revoke(&mail.revocations[0], 0);
                }
                self.reconfigure(fork, if changes_overlap { 0 } else { 4 });
                if changes_overlap && is_first {
                    continue;
                }
                let from = self.starts[self.newest()][0].starts_at;
                self.clock = self.clock.max((from.millis() - after(0).millis()).saturating_sub(2_000));
                if let Some(mail) = mail_with_stolen_key {
                    self.withdraw_at_start(mail);
                }
                self.play_phase(100);
            }
            self.play_phase(60);
            self.check_liveness(&self.fixture.mails[..period * CREATION_TIMES.len()]);
        }
    }

    fn is_disabled(&self, rule: DisabledSafetyRule) -> bool {
        self.disabled_rule == Some(rule)
    }

    fn has_claims(&self) -> bool {
        self.plan[1].trust.view().level() < FeatureLevel::OLDEST
    }

    /// Plays this many events, with newly drawn weights.
    fn play_phase(&mut self, events: usize) {
        self.weights = WEIGHTS
            .map(|(event, it)| (event, it * [0, 1, 1, 1, 2, 4][self.random.random_range(0..6)]))
            .into();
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
        let key = self.plan[seat.0].inputs.world.key(seat.1);
        Some((epoch, self.plan[epoch].trust.view().member_by_key(key)?.0.into()))
    }

    fn random_members(&mut self, probability: f64) -> Vec<usize> {
        let mut members: Vec<usize> = (0..MEMBERS).filter(|_| self.random.random_bool(probability)).collect();
        members.shuffle(&mut self.random);
        members
    }

    /// Draws a mail, usually one of the newest four. Its sender's clock may be 10 s ahead.
    fn any_mail(&mut self) -> &'f Mail {
        let count =
            self.fixture.mails.partition_point(|it| it.created <= self.now().plus(Span::from_seconds(10)));
        let first = if self.random.random_bool(0.8) { count.saturating_sub(4) } else { 0 };
        &self.fixture.mails[self.random.random_range(first..count)]
    }
}

fn play(fixture: &Fixture, rule: Option<DisabledSafetyRule>, seed: u64) -> Result<Cluster<'_>, String> {
    play_script(fixture, rule, seed, Cluster::play_periods)
}

fn play_script<'f>(
    fixture: &'f Fixture,
    disabled_rule: Option<DisabledSafetyRule>,
    seed: u64,
    script: fn(&mut Cluster<'f>),
) -> Result<Cluster<'f>, String> {
    let mut cluster = Cluster::new(fixture, disabled_rule, seed);
    catch_failure(seed, || script(&mut cluster))?;
    Ok(cluster)
}

mod also_long {
    use super::*;

    #[test]
    fn with_reconfigurations_fairness_holds() {
        play_seeds(20);
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn fairness_holds_for_200_seeds() {
    play_seeds(200);
}

fn play_seeds(min_seeds: u64) {
    let (mut fixture, started_at, mut failures) = (Fixture::new(first_seed()), Instant::now(), Vec::new());
    let (mut seeds, mut reconfigurations, mut pending) = (0, 0, 0);
    while (seeds < min_seeds || started_at.elapsed() < run_duration()) && failures.len() < 20 {
        match play(&fixture, None, first_seed() + seeds) {
            Ok(run) => {
                reconfigurations += run.newest();
                pending += run.pending_imports;
            }
            Err(failure) => failures.push(failure),
        }
        seeds += 1;
        if (first_seed() + seeds).is_multiple_of(SEEDS_PER_FIXTURE) {
            fixture = Fixture::new(first_seed() + seeds);
        }
    }
    let (first, time) = (first_seed(), started_at.elapsed());
    println!("{seeds} seeds from {first} and {reconfigurations} reconfigurations in {time:?}");
    println!("{pending} imports of pending mails");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(pending > 0, "no mail was pending during a hand-over");
}
