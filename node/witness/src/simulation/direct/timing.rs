//! One mail in one epoch, against an adversary that owns every member's log and never stops.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Instant;

use fairpost_proto::cluster_config::{ClusterConfig, Member, View};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::threshold_signing::deal;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::adversary::Effect;
use crate::direct::rules::is_direct;
use crate::records::{self, TokenVerifier};
use crate::signing::engine::Storage as _;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::logs::BRANCHES;
use crate::simulation::{Faults, Run, RunInputs, catch_failure, first_seed, seeds};
use crate::testing::{LIFETIME, TestSigners, signing_key};

/// The time from a request's admission until all honest members of four have its proof.
pub(in crate::simulation) const BOUND_MILLIS: u64 = 90_000;
/// No bound is claimed for seven members. A mail that takes this long counts as one that never ends.
const SEVEN_MEMBERS_LIMIT_MILLIS: u64 = 600_000;
const DEADLINE_MILLIS: u64 = LIFETIME * 1000;
const GRACE_END_MILLIS: u64 = DEADLINE_MILLIS + 30_000;

#[derive(Default)]
pub(in crate::simulation) struct Report {
    /// The milliseconds from each request to its proof.
    pub(in crate::simulation) times: Vec<u64>,
    verdicts: BTreeMap<Verdict, usize>,
    effects: BTreeMap<Effect, usize>,
}

impl Report {
    pub(super) fn count(&mut self, effect: Effect, has_occurred: bool) {
        *self.effects.entry(effect).or_default() += usize::from(has_occurred);
    }

    pub(in crate::simulation) fn add(&mut self, other: &Self) {
        self.times.extend(&other.times);
        for (verdict, count) in &other.verdicts {
            *self.verdicts.entry(*verdict).or_default() += count;
        }
        other.effects.iter().for_each(|(effect, count)| *self.effects.entry(*effect).or_default() += count);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut times = self.times.clone();
        times.sort_unstable();
        let seconds = |time: Option<&u64>| time.map_or(0.0, |millis| *millis as f64 / 1000.0);
        let (median, worst) = (seconds(times.get(times.len() / 2)), seconds(times.last()));
        writeln!(f, "{} requests; time to a proof: median {median:.1} s, worst {worst:.1} s", times.len())?;
        write!(f, "verdicts: {:?}\neffects: {:?}", self.verdicts, self.effects)
    }
}

impl Run<'_> {
    /// Returns the time from the first request to the proof.
    fn play_mail(&mut self, limit: u64) -> u64 {
        let number = self.random.random_range(1..=self.inputs.mail_count);
        let (inputs, exchange) = (self.inputs, self.inputs.exchanges[usize::from(number) - 1]);
        let command = |verdict| inputs.commands[&(number, verdict)].clone();
        self.draw_conditions();
        let (verdict, server) = (*Verdict::ALL.choose(&mut self.random).unwrap(), self.any_honest());
        let time_at_server = match (verdict, self.random.random_range(0..3)) {
            (Verdict::Expired, _) => GRACE_END_MILLIS + self.random.random_range(0..3) * 20_000,
            (Verdict::Released, 0) => DEADLINE_MILLIS - 12_000,
            (_, 1) => DEADLINE_MILLIS - self.random.random_range(12_000..70_000),
            _ => 200_000,
        };
        let request_at = time_at_server.saturating_add_signed(-self.members[server].clock_offset);
        self.clock = request_at - [0, 3_000, 12_000, 30_000, 70_000].choose(&mut self.random).unwrap();

        // The parties may collude with the adversary, and the recipient's key may be stolen.
        let mut verdicts: Vec<Verdict> =
            Verdict::ALL.into_iter().filter(|_| self.random.random_bool(0.6)).collect();
        verdicts.shuffle(&mut self.random);
        self.choose_tactics(exchange, verdicts.iter().copied().map(command).collect());
        verdicts.push(Verdict::Expired);
        if matches!(verdict, Verdict::Withdrawn | Verdict::Expired) && self.random.random_bool(0.4) {
            let Command::Revoke(bytes) = inputs.world.revocation(&inputs.world.recipient, self.quorum())
            else {
                panic!("the fixture builds a revocation")
            };
            let member = self.any_honest();
            assert!(self.send_revocation(member, &ApprovedRevocation::parse(&bytes).unwrap()));
        }
        self.start_attack(exchange);
        let log_activity = *[0, 1, 4].choose(&mut self.random).unwrap();
        while self.clock < request_at {
            (0..log_activity).for_each(|_| self.play_byzantine_leader(number, &verdicts, true));
            self.play_direct((request_at - self.clock).min(1_000));
        }

        self.admit(server, exchange, command(verdict));
        verdicts.push(verdict);
        let rival_request = self.random.random_bool(0.3).then(|| self.random.random_range(0..20));
        for second in 0..limit / 1_000 {
            if rival_request == Some(second) {
                let verdict = *[Verdict::Released, Verdict::Withdrawn, Verdict::Refused]
                    .choose(&mut self.random)
                    .unwrap();
                let server = self.any_honest();
                self.admit(server, exchange, command(verdict));
            }
            if second % 30 == 29 {
                self.admit(server, exchange, command(verdict));
            }
            (0..log_activity).for_each(|_| self.play_byzantine_leader(number, &verdicts, false));
            self.play_direct(1_000);
            if self.settled_at(&exchange).is_some() {
                break;
            }
        }
        self.check();
        let settled_at = self.settled_at(&exchange);
        let settled_at = settled_at
            .unwrap_or_else(|| panic!("a mail misses its bound{}", self.describe_rounds(&exchange)));
        let final_verdict = self.check_proofs(&exchange);
        assert!(
            verdict != Verdict::Released || final_verdict != Verdict::Expired,
            "a timely receipt expires"
        );
        *self.direct.report.verdicts.entry(final_verdict).or_default() += 1;
        settled_at.saturating_sub(request_at)
    }

    fn any_honest(&mut self) -> usize {
        *self.honest().choose(&mut self.random).unwrap()
    }

    /// Draws the network, the clocks within the skew, and the branch of the log that each member is given.
    fn draw_conditions(&mut self) {
        self.direct.latency = [2..=50, 2..=1_000, 1_000..=1_000].choose(&mut self.random).unwrap().clone();
        self.direct.has_own_drivers = self.random.random_bool(0.3);
        let branch_count = self.random.random_range(1..=BRANCHES);
        for (index, member) in self.members.iter_mut().enumerate() {
            let any_offset = self.random.random_range(-5_000..=5_000);
            member.clock_offset = *[-5_000, 5_000, any_offset].choose(&mut self.random).unwrap();
            member.storage.install_snapshot(index % branch_count, 0);
        }
    }

    /// The Byzantine leader takes one step in one member's log. A truncation restarts that member, so the bound allows
    /// none after the request.
    fn play_byzantine_leader(&mut self, number: u8, verdicts: &[Verdict], may_truncate: bool) {
        let (member, exchange) = (self.any_honest(), self.inputs.exchanges[usize::from(number) - 1]);
        let (storage, verdict) =
            (self.members[member].storage.clone(), *verdicts.choose(&mut self.random).unwrap());
        let commands = [self.inputs.commands[&(number, verdict)].clone().into()];
        let state = || {
            let promised = storage.prior_signatures(&exchange, VotingRound::FIRST).unwrap().promised;
            let voted =
                storage.disk(|disk| disk.voted.keys().filter(|(_, round)| !is_direct(*round)).count());
            (voted, promised, storage.certificate_location(&exchange).unwrap())
        };
        let old_state = state();
        match self.random.random_range(0..20) {
            0 | 1 => self.logs.append(storage.branch(), self.time(), &commands),
            2 => self.append_misdated(storage.branch(), &commands),
            3..10 => self.apply_and_vote(member),
            10..14 => (0..8).for_each(|_| self.deliver()),
            14 | 15 => self.send_byzantine_votes(),
            16 | 17 => {
                let mut members: Vec<usize> = (0..self.members.len()).collect();
                members.shuffle(&mut self.random);
                members.truncate(members.len() - self.random.random_range(0..2));
                self.try_open_round(number, storage.branch(), &members, 0.0);
            }
            18 => self.ask_for_promise(member, &exchange),
            _ if may_truncate => {
                self.switch_branch(member);
                self.direct.report.count(Effect::LogTruncated, true);
            }
            _ => self.run_maintenance(member),
        }
        let new_state = state();
        self.direct.report.count(Effect::LogVote, new_state.0 != old_state.0);
        self.direct.report.count(Effect::LogPromise, new_state.1 != old_state.1);
        self.direct.report.count(Effect::LogCertificate, new_state.2 != old_state.2);
    }

    /// Asserts that every honest member has a valid proof of the one verdict that has a token. Returns that verdict.
    pub(super) fn check_proofs(&self, exchange: &ExchangeId) -> Verdict {
        let (verdict, token_verifier) =
            (self.token(exchange).expect("a quorum has given shares"), TokenVerifier::default());
        for member in self.honest() {
            let record = self.members[member]
                .rebuilder
                .settled_record(exchange)
                .unwrap()
                .expect("the mail is settled");
            assert!(
                records::is_proof(Some(&record)) && record.leaf.verdict == verdict,
                "the record is the proof"
            );
            records::verify(&self.inputs.world.view, &[record.to_bytes()], &token_verifier, self.time())
                .unwrap();
        }
        verdict
    }

    pub(in crate::simulation) fn describe_rounds(&self, exchange: &ExchangeId) -> String {
        let describe = |member: usize| {
            let storage = &self.members[member].storage;
            let promised = storage.prior_signatures(exchange, VotingRound::FIRST).unwrap().promised;
            let certified =
                storage.received_bundle(exchange).unwrap().map(|certificate| certificate.leaf().round);
            let (voted, receipt) =
                (storage.voted_round(exchange).unwrap(), storage.receipt(exchange).unwrap().is_some());
            format!(
                "\nmember {member}: promised {promised:?}, voted {voted:?}, bundle {certified:?}, receipt {receipt}"
            )
        };
        self.honest().into_iter().map(describe).collect()
    }
}

/// Has enough mails that each member is likely to be the first proposer of one.
fn inputs_for(member_count: u8) -> RunInputs {
    let (world, faults) = (TestSigners::new(), usize::from(member_count - 1) / 3);
    let (commitment, shares) =
        deal(2 * faults + 1, member_count.into(), &mut ChaCha8Rng::seed_from_u64(1)).unwrap();
    let identities: Vec<_> = (1..=member_count).map(signing_key).collect();
    let members = identities.iter().enumerate().map(|(index, key)| Member {
        name: format!("n{index}"),
        address: format!("n{index}.example.org:7400"),
        identity: key.verifying_key(),
    });
    let config =
        ClusterConfig { members: members.collect(), faults, commitment, ..world.view.constitution().clone() };
    let view = View::genesis("world", config).unwrap();
    RunInputs::with_world(TestSigners { view, identities, shares, ..world }, 16)
}

fn play(inputs: &RunInputs, disabled_rule: Option<DisabledSafetyRule>, seed: u64) -> Result<Report, String> {
    let limit = if inputs.world.identities.len() == 4 { BOUND_MILLIS } else { SEVEN_MEMBERS_LIMIT_MILLIS };
    let mut run = Run::new(inputs, Faults { byzantine: true, fork: true, disabled_rule }, seed);
    let time = catch_failure(seed, || run.play_mail(limit))?;
    Ok(Report { times: vec![time], ..run.direct.report })
}

fn play_seeds(member_count: u8, min_seeds: u64) -> Report {
    let (inputs, started_at, mut report, mut failures) =
        (inputs_for(member_count), Instant::now(), Report::default(), Vec::new());
    let mut slowest = (0, 0);
    for seed in seeds(min_seeds) {
        match play(&inputs, None, seed) {
            Ok(run_report) => {
                slowest = slowest.max((run_report.times[0], seed));
                report.add(&run_report);
            }
            Err(failure) if failures.len() < 20 => failures.push(failure),
            Err(_) => break,
        }
    }
    let (first, time) = (first_seed(), started_at.elapsed());
    println!(
        "{member_count} members, seeds from {first} in {time:?}, the slowest is {}\n{report}",
        slowest.1
    );
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    report
}

mod also_long {
    use super::*;

    #[test]
    fn with_a_hostile_log_every_mail_ends_in_time() {
        play_seeds(4, 20);
    }

    #[test]
    fn with_two_liars_of_seven_every_mail_ends() {
        play_seeds(7, 3);
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn every_attack_on_direct_rounds_takes_effect() {
    let Report { effects, verdicts, .. } = play_seeds(4, 120);
    assert_eq!((effects.len(), verdicts.len()), (Effect::LogTruncated as usize + 1, Verdict::ALL.len()));
    assert!(effects.values().all(|count| *count > 0), "{effects:?}");
}

/// Searches a seed that fails with `violation` without the rule, and passes with it.
fn assert_detected(rule: DisabledSafetyRule, violation: &str) {
    let inputs = inputs_for(4);
    let fails =
        |seed: &u64| play(&inputs, Some(rule), *seed).is_err_and(|failure| failure.contains(violation));
    let seed = (1..=500).find(fails).expect("a seed shows the violation");
    assert_eq!(play(&inputs, None, seed).err(), None);
    println!("{rule:?} is found by seed {seed}");
}

#[test]
fn a_timer_from_the_own_statement_is_found() {
    assert_detected(DisabledSafetyRule::QuorumTimer, "misses its bound");
}

#[test]
fn catching_up_on_one_statement_is_found() {
    assert_detected(DisabledSafetyRule::CatchingUp, "misses its bound");
}

#[test]
fn rounds_without_a_proposer_are_found() {
    assert_detected(DisabledSafetyRule::Proposer, "misses its bound");
}

#[test]
fn a_postdated_direct_verdict_is_found() {
    assert_detected(DisabledSafetyRule::Postdating, "a postdated direct vote");
}
