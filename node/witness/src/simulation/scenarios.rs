//! Scripted scenarios that random runs rarely reach, each with and without the rule that it exercises.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::Command;

use super::disabled_rules::DisabledSafetyRule;
use super::members::{HonestMember, MAX_INCOMPLETE_TALLIES};
use super::{FEW_EXCHANGES, Faults, LIAR, MEMBERS, Run, Stage};
use crate::denial::Doubt;
use crate::epoch::closing::Closing;
use crate::epoch::revocations::{DatedRevocation, RevocationList};
use crate::epoch::tenure::EpochEndTime;
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::signing::engine::{SigningEngine, Storage as _};
use crate::signing::persistent_state::{PreviousEpochMailState, ReceiptArrivalRecord, SigningState};
use crate::testing::{LIFETIME, after};

struct Outcome {
    verdict: Option<Verdict>,
    certificates: usize,
}

impl Run<'_> {
    /// All honest members apply and vote on what there is, and hear each other.
    fn vote_all(&mut self) {
        for member in 0..LIAR {
            self.members[member].work(self.clock, usize::MAX, None, &mut self.network);
        }
        self.deliver_all();
    }

    /// The first exchange is withdrawn, and these members saw its receipt.
    fn withdraw_the_first(&mut self, saw_receipt: &[usize]) {
        let first = self.stage.exchanges[0];
        for member in saw_receipt {
            let command = &self.stage.commands[&(1, Verdict::Released)];
            self.members[*member].see_receipt(self.clock, &first, command);
        }
        let withdrawn = self.stage.commands[&(1, Verdict::Withdrawn)].clone();
        self.append(None, &[withdrawn.into()]);
        self.vote_all();
    }

    fn ask_all_for_shares(&mut self) {
        let first = self.stage.exchanges[0];
        (0..MEMBERS).for_each(|member| self.ask_for_share(member, &first));
    }

    fn outcome(&mut self) -> Outcome {
        self.settle();
        self.check();
        self.check_decided();
        let first = self.stage.exchanges[0];
        Outcome { verdict: self.token(&first), certificates: self.certified(&first).len() }
    }
}

pub(super) fn with_steady_clocks(stage: &Stage, mutant: Option<DisabledSafetyRule>) -> Run<'_> {
    let mut run = Run::new(stage, Faults { liar: true, fork: false, mutant }, 1);
    run.members.iter_mut().for_each(|member| member.offset = 0);
    run
}

/// Two members vote in round 1, and the liar keeps its vote back until three have stated that there was no certificate.
fn a_vote_kept_back(mutant: Option<DisabledSafetyRule>) -> Outcome {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, mutant);
    run.members[2].offset = 11_000;
    run.withdraw_the_first(&[0, 2]);
    run.clock += 10_000;
    run.open(1, 0, &[0, 1, 2], 0.0);
    run.lie_to_all();
    run.deliver_all();
    run.ask_all_for_shares();
    run.vote_all();
    run.outcome()
}

#[test]
fn a_vote_kept_back_brings_no_second_token() {
    let outcome = a_vote_kept_back(None);
    assert_eq!(outcome.verdict, Some(Verdict::Released));
    assert_eq!(outcome.certificates, 2, "there are certificates for both, and a token for one");
}

#[test]
#[should_panic(expected = "two tokens")]
fn broken_promises_would_bring_a_second_token() {
    a_vote_kept_back(Some(DisabledSafetyRule::Promises));
}

/// Round 1 has its token, and then a second round is opened without need.
fn a_round_too_many(mutant: Option<DisabledSafetyRule>) -> Outcome {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, mutant);
    run.withdraw_the_first(&[0, 1, 2]);
    run.ask_all_for_shares();
    run.clock += 10_000;
    run.open(1, 0, &[0, 1, 2], 0.0);
    run.vote_all();
    run.ask_all_for_shares();
    run.outcome()
}

#[test]
fn a_round_after_the_token_repeats_its_verdict() {
    let outcome = a_round_too_many(None);
    assert_eq!((outcome.verdict, outcome.certificates), (Some(Verdict::Withdrawn), 2));
}

#[test]
#[should_panic(expected = "two tokens")]
fn hidden_certificates_would_bring_a_second_token() {
    a_round_too_many(Some(DisabledSafetyRule::Certificates));
}

/// One honest member has a receipt, and the Byzantine leader dates its own just before the deadline. Returns the time
/// of the certified leaf, after `old_members` have voted as release a4cced0b does.
fn postdate_a_receipt(old_members: usize) -> Timestamp {
    let stage = Stage::new(FEW_EXCHANGES);
    let (mut run, first) = (with_steady_clocks(&stage, None), stage.exchanges[0]);
    run.members[0].see_receipt(run.clock, &first, &stage.commands[&(1, Verdict::Released)]);
    let late_entry = [stage.commands[&(1, Verdict::Withdrawn)].clone().into()];
    run.append(None, &late_entry);
    run.clock += 20_000;
    run.vote_all();
    run.clock += 2_000;
    let second = VotingRound::new(2).unwrap();
    let lie = stage.world.statement(LIAR, (1, 2), run.time(), |lie| lie.receipt = Some(after(LIFETIME - 1)));
    let [one, other] = [0, 1].map(|member| {
        run.members[member].give_statement(run.clock, &first, second, None, &mut run.network).unwrap()
    });
    run.append(None, &[Command::Round(stage.world.opening(1, &[one, other, lie], &[Verdict::Released]))]);
    for member in &mut run.members[..old_members] {
        // With a clock that is so far ahead, the rule has no effect.
        member.offset = LIFETIME as i64 * 1000;
        member.work(run.clock, usize::MAX, None, &mut run.network);
        member.offset = 0;
    }
    run.vote_all();
    run.lie_to_all();
    run.deliver_all();
    run.clock += 2_000;
    run.open(1, 0, &[0, 1, 2], 0.0);
    run.vote_all();
    run.ask_all_for_shares();
    assert_eq!(run.token(&first), Some(Verdict::Released));
    run.certified(&first).iter().map(|leaf| leaf.time).max().unwrap()
}

#[test]
fn no_member_postdates_a_release() {
    for old_members in [0, 1] {
        assert!(postdate_a_receipt(old_members) <= after(32), "the release has an honest member's time");
    }
}

#[test]
fn a_postdated_certificate_is_repeated() {
    assert_eq!(postdate_a_receipt(2), after(LIFETIME - 1));
}

#[test]
fn a_postdated_inherited_receipt_delays_no_release() {
    let stage = Stage::new(FEW_EXCHANGES);
    let (mut run, first) = (with_steady_clocks(&stage, None), stage.exchanges[0]);
    let command = stage.commands[&(1, Verdict::Released)].clone();
    let signed = command.evidence.map(|nrr| (command.nro, nrr));
    let receipt = ReceiptArrivalRecord { seen: after(LIFETIME - 1), signed };
    for member in &run.members {
        member.storage.disk(|disk| disk.see_receipt(&first, receipt.clone()));
    }
    run.append(None, &[stage.commands[&(1, Verdict::Withdrawn)].clone().into()]);
    run.clock += 20_000;
    run.vote_all();
    run.clock += 2_000;
    run.open(1, 0, &[0, 1, 2], 0.0);
    run.vote_all();
    run.ask_all_for_shares();
    assert_eq!(run.token(&first), Some(Verdict::Released));
}

/// Whether a member gives a statement for the second round of the first exchange.
fn gives_statement(run: &mut Run<'_>, member: usize) -> bool {
    let (first, round) = (run.stage.exchanges[0], VotingRound::new(2).unwrap());
    run.members[member].give_statement(run.clock, &first, round, None, &mut run.network).is_some()
}

#[test]
fn no_statement_is_given_before_the_timeout_or_with_a_token() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    assert!(!gives_statement(&mut run, 0), "the round has its time");
    run.clock += 1_000;
    run.members[1].store_token(&stage.exchanges[0], Verdict::Withdrawn);
    assert!(!gives_statement(&mut run, 1), "its token is here");
    assert!(gives_statement(&mut run, 0));
}

#[test]
fn an_evicted_round_counts_as_timed_out() {
    let stage = Stage::new(2 * MAX_INCOMPLETE_TALLIES as u8);
    let mut run = with_steady_clocks(&stage, None);
    let commands = stage.commands.iter().filter(|((_, verdict), _)| *verdict == Verdict::Withdrawn);
    for (_, command) in commands {
        run.append(None, &[command.clone().into()]);
    }
    // Only this member votes, so the incomplete tallies exceed their limit.
    run.members[0].work(run.clock, usize::MAX, None, &mut run.network);
    assert!(
        gives_statement(&mut run, 0),
        "else whoever has it forgotten again and again could keep it from ever stating"
    );
}

#[test]
fn a_member_votes_on_a_new_branch_once_it_is_longer() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = Run::new(&stage, Faults { liar: false, fork: true, mutant: None }, 1);
    run.members[0].offset = 0;
    let released = |number| Command::from(stage.commands[&(number, Verdict::Released)].clone());
    run.append(Some(0), &[1, 2, 3].map(released));
    run.members[0].work(run.clock, usize::MAX, None, &mut run.network);
    run.clock += 1;
    for number in 1..=FEW_EXCHANGES {
        run.append(Some(1), &[released(number)]);
    }
    run.change_log(0);
    run.members[0].work(run.clock, usize::MAX, None, &mut run.network);
    run.check();
    let votes = [1, 2, 3, 4].map(|number| run.network.votes_for(&stage.exchanges[number - 1]).count());
    assert_eq!(votes, [1, 1, 1, 1], "for three in the one log, and for the fourth in the other");
}

#[test]
fn a_frozen_member_gets_no_permit() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    let (HonestMember { engine, storage, .. }, first) = (&mut run.members[0], &stage.exchanges[0]);
    let closing = |engine: &SigningEngine<_>| {
        engine.closing(first, None, Some(PreviousEpochMailState::nothing(Timestamp::EPOCH))).unwrap()
    };
    storage.tenure().end(EpochEndTime { with: Timestamp::MAX, is_agreed: true });
    assert!(engine.release_any(first).is_ok() && engine.freeze());
    assert!(engine.release_any(first).is_err());
    assert!(closing(engine).is_none(), "a crash would lift the freeze");
    storage.tenure().freeze_synced();
    assert!(!closing(engine).unwrap().certificate.is_empty(), "the earlier permit may still be used");
}

#[test]
fn a_closing_takes_lost_evidence_from_the_raft_log() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    run.members[0].storage.disk(|disk| disk.epoch.is_frozen = true);
    run.members[0].storage.crash(1);
    run.restart(0);
    let (member, exchange) = (&mut run.members[0], stage.exchanges[0]);
    let closing = |engine: &SigningEngine<_>| {
        engine
            .closing(&exchange, None, Some(PreviousEpochMailState::nothing(Timestamp::EPOCH)))
            .unwrap()
            .unwrap()
    };
    assert!(member.rebuilder.evidence(&exchange).unwrap().is_empty());
    assert!(member.rebuilder.has_any_since(Timestamp::MAX, Span::from_seconds(0)).unwrap());
    let withdrawal = Command::from(stage.commands[&(1, Verdict::Withdrawn)].clone());
    assert_eq!(closing(&member.engine).evidence, [withdrawal.to_bytes()]);

    // After the retention period, the token makes an erased record, and the evidence stays out of the closing.
    let token = stage.world.token(&exchange, Verdict::Withdrawn).to_bytes();
    member.storage.disk(|disk| disk.tokens.insert((exchange, Verdict::Withdrawn), token));
    let later = member.now(run.clock + stage.world.view.parameters().retention.millis() + 60_000);
    member.engine.at(later);
    let Closing { record, evidence, .. } = closing(&member.engine);
    let record = VerdictRecord::parse(&record).unwrap();
    record.verify_except_token(&stage.world.view, later.clock).unwrap();
    assert!(record.dropped.is_some() && record.certificate.is_some() && evidence.is_empty());
}

#[test]
fn nothing_overtakes_an_unsynced_ballot() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    run.append(None, &[stage.commands[&(2, Verdict::Released)].clone().into()]);
    let now = run.members[0].now(run.clock + 2_000);
    let (HonestMember { engine, storage, .. }, second) = (&mut run.members[0], VotingRound::new(2).unwrap());
    storage.apply(1, now.clock);
    engine.at(now);
    engine.vote(2, 2).unwrap();
    let write = engine.take_write().unwrap();
    assert!(engine.take_messages().is_empty() && engine.vote(2, 2).is_err());
    assert!(engine.state_round(&stage.exchanges[0], second).is_err() && !engine.freeze());
    storage.disk(|disk| disk.write(write.content()));
    engine.synced(write).unwrap();
    assert!(engine.state_round(&stage.exchanges[0], second).is_ok() && engine.freeze());
}

#[test]
fn a_member_that_may_have_lost_state_denies_no_verdict() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    run.members[1].storage.tenure().forget();
    run.change_log(2);
    let doubts = [0, 1, 2].map(|member| {
        run.members[member].rebuilder.doubt(&stage.exchanges[1], &SigningState::Open, None).unwrap()
    });
    assert_eq!(doubts, [None, Some(Doubt::Forgotten), Some(Doubt::Behind { applied: 0, signed: 1 })]);
}

#[test]
fn a_certificate_is_repeated_despite_a_revocation() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    let sender = Digest::of(&stage.world.sender.chain.certificates()[0]);
    let list =
        RevocationList::from([(sender, DatedRevocation { since: run.time(), approved: Default::default() })]);
    run.members.iter().for_each(|member| member.storage.revocations().set(list.clone(), true));
    run.clock += 10_000;
    run.open(1, 0, &[0, 1, 2], 0.0);
    let outcome = run.outcome();
    assert_eq!((outcome.verdict, outcome.certificates), (Some(Verdict::Withdrawn), 2));
}

#[test]
fn stored_proofs_share_a_cached_tree() {
    let stage = Stage::new(FEW_EXCHANGES);
    let mut run = with_steady_clocks(&stage, None);
    run.withdraw_the_first(&[]);
    let record = run.members[0].storage.exchange(&stage.exchanges[0]).unwrap().unwrap();
    let rebuilder = &mut run.members[0].rebuilder;
    rebuilder.recent_trees = Default::default();
    for _ in 0..2 {
        rebuilder.proving_certificate(&record).unwrap().unwrap();
        // The cache is private to another crate, so only `Debug` shows it.
        assert_eq!(format!("{:?}", rebuilder.recent_trees).matches(": Tree {").count(), 1);
    }
}

#[test]
fn a_member_that_gave_a_share_denies_no_verdict() {
    let stage = Stage::new(FEW_EXCHANGES);
    let (mut run, first) = (with_steady_clocks(&stage, None), &stage.exchanges[0]);
    run.withdraw_the_first(&[]);
    let record = run.members[0].storage.exchange(first).unwrap().unwrap();
    let certificate = run.members[0].rebuilder.proving_certificate(&record).unwrap().unwrap();
    let bundle =
        QuorumCertificateBundle::new(&stage.world.view, certificate, record.nro, record.evidence, vec![])
            .unwrap();
    run.members[3].storage.disk(|disk| disk.store_bundle(&bundle));
    run.logs.append(1, run.time(), &[stage.commands[&(2, Verdict::Released)].clone().into()]);
    for member in [0, 3] {
        assert!(run.members[member].engine.release_any(first).is_ok());
        run.change_log(member);
        run.members[member].work(run.clock, usize::MAX, None, &mut run.network);
        assert!(run.members[member].rebuilder.doubt(first, &SigningState::Open, None).unwrap().is_some());
    }
}

#[test]
fn later_rounds_are_ever_harder_to_abort() {
    let stage = Stage::new(1);
    let mut run = Run::new(&stage, Faults { liar: true, fork: false, mutant: None }, 1);
    run.append(None, &[stage.commands[&(1, Verdict::Withdrawn)].clone().into()]);
    let seconds = [(); 8].map(|()| {
        for member in &mut run.members[..2] {
            member.work(run.clock, usize::MAX, None, &mut run.network);
        }
        let size = run.logs.size(0);
        (1..60).find(|_| {
            run.clock += 1_000;
            run.open(1, 0, &[0, 1, super::LIAR], 0.0);
            run.logs.size(0) > size
        })
    });
    assert_eq!(seconds, [1, 1, 1, 2, 4, 8, 16, 16].map(Some));
}
