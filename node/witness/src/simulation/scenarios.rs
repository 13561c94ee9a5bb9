//! Scripted scenarios that random runs rarely reach, each with and without the rule that it exercises.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::Command;

use super::disabled_rules::DisabledSafetyRule;
use super::members::{HonestMember, MAX_INCOMPLETE_TALLIES};
use super::{BYZANTINE, FEW_EXCHANGES, Faults, MEMBERS, Run, RunInputs};
use crate::denial::DenialObstacle;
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
    /// All honest members apply the log, vote, and exchange their votes.
    fn vote_all(&mut self) {
        for member in 0..BYZANTINE {
            self.apply_and_vote(member);
        }
        self.deliver_all();
    }

    fn withdraw_first_mail(&mut self, members_with_receipt: &[usize]) {
        let first = self.inputs.exchanges[0];
        for member in members_with_receipt {
            let command = &self.inputs.commands[&(1, Verdict::Released)];
            self.members[*member].see_receipt(self.clock, &first, command);
        }
        self.append_command(1, Verdict::Withdrawn);
        self.vote_all();
    }

    fn ask_all_for_shares(&mut self) {
        let first = self.inputs.exchanges[0];
        (0..MEMBERS).for_each(|member| self.ask_for_share(member, &first));
    }

    fn outcome(&mut self) -> Outcome {
        self.decide_all();
        self.check();
        self.check_decided();
        let first = self.inputs.exchanges[0];
        Outcome { verdict: self.token(&first), certificates: self.certified(&first).len() }
    }
}

pub(super) fn exact_clock_run(inputs: &RunInputs, disabled_rule: Option<DisabledSafetyRule>) -> Run<'_> {
    let mut run = Run::unforked(inputs, disabled_rule);
    run.members.iter_mut().for_each(|member| member.clock_offset = 0);
    run
}

/// Two members vote in round 1. The Byzantine vote comes only after three have stated that there is no certificate.
fn withhold_a_vote(disabled_rule: Option<DisabledSafetyRule>) -> Outcome {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, disabled_rule);
    run.members[2].clock_offset = 11_000;
    run.withdraw_first_mail(&[0, 2]);
    run.clock += 10_000;
    run.try_open_round(1, 0, &[0, 1, 2], 0.0);
    run.broadcast_byzantine_votes();
    run.deliver_all();
    run.ask_all_for_shares();
    run.vote_all();
    run.outcome()
}

#[test]
fn a_vote_kept_back_brings_no_second_token() {
    let outcome = withhold_a_vote(None);
    assert_eq!(outcome.verdict, Some(Verdict::Released));
    assert_eq!(outcome.certificates, 2, "both verdicts are certified, but one has a token");
}

#[test]
#[should_panic(expected = "two tokens")]
fn broken_promises_would_bring_a_second_token() {
    withhold_a_vote(Some(DisabledSafetyRule::Promises));
}

/// Round 1 has its token, and then a second round is opened without need.
fn open_a_needless_round(disabled_rule: Option<DisabledSafetyRule>) -> Outcome {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, disabled_rule);
    run.withdraw_first_mail(&[0, 1, 2]);
    run.ask_all_for_shares();
    run.clock += 10_000;
    run.try_open_round(1, 0, &[0, 1, 2], 0.0);
    run.vote_all();
    run.ask_all_for_shares();
    run.outcome()
}

#[test]
fn a_round_after_the_token_repeats_its_verdict() {
    let outcome = open_a_needless_round(None);
    assert_eq!((outcome.verdict, outcome.certificates), (Some(Verdict::Withdrawn), 2));
}

#[test]
#[should_panic(expected = "two tokens")]
fn hidden_certificates_would_bring_a_second_token() {
    open_a_needless_round(Some(DisabledSafetyRule::Certificates));
}

/// One honest member has a receipt, and the Byzantine leader dates its own just before the deadline. Returns the time
/// of the certified leaf, after `old_members` have voted as release a4cced0b does.
fn postdate_a_receipt(old_members: usize) -> Timestamp {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let (mut run, first) = (exact_clock_run(&inputs, None), inputs.exchanges[0]);
    run.members[0].see_receipt(run.clock, &first, &inputs.commands[&(1, Verdict::Released)]);
    run.append_command(1, Verdict::Withdrawn);
    run.clock += 20_000;
    run.vote_all();
    run.clock += 2_000;
    let second_round = VotingRound::new(2).unwrap();
    let false_statement =
        inputs.world.statement(BYZANTINE, (1, 2), run.time(), |it| it.receipt = Some(after(LIFETIME - 1)));
    let [one, other] = [0, 1].map(|member| {
        run.members[member].give_statement(run.clock, &first, second_round, None, &mut run.network).unwrap()
    });
    let opening = inputs.world.opening(1, &[one, other, false_statement], &[Verdict::Released]);
    run.append(None, &[Command::Round(opening)]);
    for member in &mut run.members[..old_members] {
        // With a clock that is so far ahead, the rule has no effect.
        member.clock_offset = LIFETIME as i64 * 1000;
        member.work(run.clock, usize::MAX, None, &mut run.network);
        member.clock_offset = 0;
    }
    run.vote_all();
    run.broadcast_byzantine_votes();
    run.deliver_all();
    run.clock += 2_000;
    run.try_open_round(1, 0, &[0, 1, 2], 0.0);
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
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let (mut run, first) = (exact_clock_run(&inputs, None), inputs.exchanges[0]);
    let command = inputs.commands[&(1, Verdict::Released)].clone();
    let signed = command.evidence.map(|nrr| (command.nro, nrr));
    let receipt = ReceiptArrivalRecord { seen_at: after(LIFETIME - 1), nro_and_nrr: signed };
    for member in &run.members {
        member.storage.disk(|disk| disk.see_receipt(&first, receipt.clone()));
    }
    run.append_command(1, Verdict::Withdrawn);
    run.clock += 20_000;
    run.vote_all();
    run.clock += 2_000;
    run.try_open_round(1, 0, &[0, 1, 2], 0.0);
    run.vote_all();
    run.ask_all_for_shares();
    assert_eq!(run.token(&first), Some(Verdict::Released));
}

/// Whether a member gives a statement for the second round of the first exchange.
fn gives_statement(run: &mut Run<'_>, member: usize) -> bool {
    let (first, round) = (run.inputs.exchanges[0], VotingRound::new(2).unwrap());
    run.members[member].give_statement(run.clock, &first, round, None, &mut run.network).is_some()
}

#[test]
fn no_statement_is_given_before_the_timeout_or_with_a_token() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    assert!(!gives_statement(&mut run, 0), "the round has not timed out");
    run.clock += 1_000;
    run.members[1].store_token(&inputs.exchanges[0], Verdict::Withdrawn);
    assert!(!gives_statement(&mut run, 1), "the member has the token");
    assert!(gives_statement(&mut run, 0));
}

#[test]
fn an_evicted_round_counts_as_timed_out() {
    let inputs = RunInputs::new(2 * MAX_INCOMPLETE_TALLIES as u8);
    let mut run = exact_clock_run(&inputs, None);
    let commands = inputs.commands.iter().filter(|((_, verdict), _)| *verdict == Verdict::Withdrawn);
    for (_, command) in commands {
        run.append(None, &[command.clone().into()]);
    }
    // Only this member votes, so the incomplete tallies exceed their limit.
    run.apply_and_vote(0);
    assert!(gives_statement(&mut run, 0), "evictions block no statement");
}

#[test]
fn a_member_votes_on_a_new_branch_once_it_is_longer() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = Run::new(&inputs, Faults { byzantine: false, fork: true, disabled_rule: None }, 1);
    run.members[0].clock_offset = 0;
    let released = |number| Command::from(inputs.commands[&(number, Verdict::Released)].clone());
    run.append(Some(0), &[1, 2, 3].map(released));
    run.apply_and_vote(0);
    run.clock += 1;
    for number in 1..=FEW_EXCHANGES {
        run.append(Some(1), &[released(number)]);
    }
    run.switch_branch(0);
    run.apply_and_vote(0);
    run.check();
    let votes = [1, 2, 3, 4].map(|number| run.network.votes_for(&inputs.exchanges[number - 1]).count());
    assert_eq!(votes, [1, 1, 1, 1], "three votes on the old branch, and one on the new");
}

#[test]
fn a_frozen_member_gets_no_permit() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    let (HonestMember { engine, storage, .. }, first) = (&mut run.members[0], &inputs.exchanges[0]);
    let closing = |engine: &SigningEngine<_>| {
        engine.closing(first, None, Some(PreviousEpochMailState::blank(Timestamp::EPOCH))).unwrap()
    };
    storage.tenure().set_end(EpochEndTime { last_creation_time: Timestamp::MAX, is_agreed: true });
    assert!(engine.release_share(first).is_ok() && engine.freeze());
    assert!(engine.release_share(first).is_err());
    assert!(closing(engine).is_none(), "a crash would lift the freeze");
    storage.tenure().mark_freeze_synced();
    assert!(!closing(engine).unwrap().certificate.is_empty(), "the earlier permit may still be used");
}

#[test]
fn a_closing_takes_lost_evidence_from_the_raft_log() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    run.members[0].storage.disk(|disk| disk.epoch.is_frozen = true);
    run.members[0].storage.crash(1);
    run.restart(0);
    let (member, exchange) = (&mut run.members[0], inputs.exchanges[0]);
    let closing = |engine: &SigningEngine<_>| {
        engine
            .closing(&exchange, None, Some(PreviousEpochMailState::blank(Timestamp::EPOCH)))
            .unwrap()
            .unwrap()
    };
    assert!(member.rebuilder.evidence(&exchange).unwrap().is_empty());
    assert!(member.rebuilder.may_have_voted_since(Timestamp::MAX, Span::from_seconds(0)).unwrap());
    let withdrawal = Command::from(inputs.commands[&(1, Verdict::Withdrawn)].clone());
    assert_eq!(closing(&member.engine).evidence, [withdrawal.to_bytes()]);

    // After the retention period, the token makes an erased record, and the evidence stays out of the closing.
    let token = inputs.world.token(&exchange, Verdict::Withdrawn).to_bytes();
    member.storage.disk(|disk| disk.tokens.insert((exchange, Verdict::Withdrawn), token));
    let later = member.now(run.clock + inputs.world.view.parameters().retention.millis() + 60_000);
    member.engine.set_time(later);
    let Closing { record, evidence, .. } = closing(&member.engine);
    let record = VerdictRecord::parse(&record).unwrap();
    record.verify_except_token(&inputs.world.view, later.clock).unwrap();
    assert!(record.dropped.is_some() && record.certificate.is_some() && evidence.is_empty());
}

#[test]
fn nothing_overtakes_an_unsynced_ballot() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    run.append_command(2, Verdict::Released);
    let now = run.members[0].now(run.clock + 2_000);
    let (HonestMember { engine, storage, .. }, second_round) =
        (&mut run.members[0], VotingRound::new(2).unwrap());
    storage.apply(1, now.clock);
    engine.set_time(now);
    engine.vote(2, 2).unwrap();
    let write = engine.take_write().unwrap();
    assert!(engine.take_messages().is_empty() && engine.vote(2, 2).is_err());
    assert!(engine.promise_round(&inputs.exchanges[0], second_round).is_err() && !engine.freeze());
    storage.disk(|disk| disk.write(write.content()));
    engine.on_synced(write).unwrap();
    assert!(engine.promise_round(&inputs.exchanges[0], second_round).is_ok() && engine.freeze());
}

#[test]
fn a_member_that_may_have_lost_state_denies_no_verdict() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    run.members[1].storage.tenure().mark_state_lost();
    run.switch_branch(2);
    let doubts = [0, 1, 2].map(|member| {
        run.members[member]
            .rebuilder
            .denial_obstacle(&inputs.exchanges[1], &SigningState::Enabled, None)
            .unwrap()
    });
    assert_eq!(
        doubts,
        [
            None,
            Some(DenialObstacle::UnknownState),
            Some(DenialObstacle::CatchingUp { last_applied: 0, last_voted: 1 })
        ]
    );
}

#[test]
fn a_certificate_is_repeated_despite_a_revocation() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    let sender = Digest::of(&inputs.world.sender.chain.certificates()[0]);
    let list = RevocationList::from([(
        sender,
        DatedRevocation { revoked_at: run.time(), approved: Default::default() },
    )]);
    run.members.iter().for_each(|member| member.storage.revocations().set(list.clone(), true));
    run.clock += 10_000;
    run.try_open_round(1, 0, &[0, 1, 2], 0.0);
    let outcome = run.outcome();
    assert_eq!((outcome.verdict, outcome.certificates), (Some(Verdict::Withdrawn), 2));
}

#[test]
fn stored_proofs_share_a_cached_tree() {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    let record = run.members[0].storage.exchange(&inputs.exchanges[0]).unwrap().unwrap();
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
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let (mut run, first) = (exact_clock_run(&inputs, None), &inputs.exchanges[0]);
    run.withdraw_first_mail(&[]);
    let record = run.members[0].storage.exchange(first).unwrap().unwrap();
    let certificate = run.members[0].rebuilder.proving_certificate(&record).unwrap().unwrap();
    let bundle =
        QuorumCertificateBundle::new(&inputs.world.view, certificate, record.nro, record.evidence, vec![])
            .unwrap();
    run.members[3].storage.disk(|disk| disk.store_bundle(&bundle));
    run.logs.append(1, run.time(), &[inputs.commands[&(2, Verdict::Released)].clone().into()]);
    for member in [0, 3] {
        assert!(run.members[member].engine.release_share(first).is_ok());
        run.switch_branch(member);
        run.apply_and_vote(member);
        assert!(
            run.members[member]
                .rebuilder
                .denial_obstacle(first, &SigningState::Enabled, None)
                .unwrap()
                .is_some()
        );
    }
}

#[test]
fn later_rounds_are_ever_harder_to_abort() {
    let inputs = RunInputs::new(1);
    let mut run = Run::unforked(&inputs, None);
    run.append_command(1, Verdict::Withdrawn);
    let seconds = [(); 8].map(|()| {
        for member in &mut run.members[..2] {
            member.work(run.clock, usize::MAX, None, &mut run.network);
        }
        let size = run.logs.size(0);
        (1..60).find(|_| {
            run.clock += 1_000;
            run.try_open_round(1, 0, &[0, 1, BYZANTINE], 0.0);
            run.logs.size(0) > size
        })
    });
    assert_eq!(seconds, [1, 1, 1, 2, 4, 8, 16, 16].map(Some));
}

#[test]
fn signing_begins_once_enough_members_answer_the_rollback_check() {
    let inputs = RunInputs::new(1);
    let run = exact_clock_run(&inputs, None);
    let (rebuilder, now) = (run.members[0].rebuilder.clone(), run.members[0].now(run.clock));
    let mut engine = SigningEngine::new(rebuilder, SigningState::Enabled, MAX_INCOMPLETE_TALLIES, now);
    assert!(engine.check_may_sign().is_err());
    assert_eq!([1, 2].map(|member| engine.on_rollback_reply(member, None).unwrap()), [false, true]);
    assert_eq!(engine.check_may_sign(), Ok(()));
}

#[test]
fn matching_votes_show_no_fork() {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    let HonestMember { engine, storage, .. } = &mut run.members[0];
    let tally = engine.loaded_tally(&storage.block(1).unwrap().unwrap()).unwrap();
    assert_eq!(tally.votes_with_replaced().count(), 3);
    let plan = engine.check_for_fork().unwrap();
    assert_eq!((plan.last_applied, plan.members_to_query.len(), plan.truncate_to), (1, 0, None));
}

#[test]
fn the_acknowledgement_that_completes_a_quorum_returns_all() {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, None);
    run.withdraw_first_mail(&[]);
    run.clock += 10_000;
    run.try_open_round(1, 0, &[0, 1, 2], 0.0);
    run.apply_and_vote(0);
    let HonestMember { engine, storage, .. } = &mut run.members[0];
    let leaf = storage.rounds(&inputs.exchanges[0]).unwrap()[1].leaf;
    let quorum_sizes = [1_u16, 2, 3].map(|member| {
        let acknowledgement = inputs.world.acknowledgement(member.into(), &leaf, |ack| ack.number = 9);
        let quorum = engine.count_acknowledgement(member, acknowledgement).unwrap().unwrap();
        quorum.map(|(_, acknowledgements)| acknowledgements.len())
    });
    assert_eq!(quorum_sizes, [None, None, Some(3)]);
}

#[test]
fn the_oldest_tally_beyond_the_limit_is_evicted() {
    let mail_count = MAX_INCOMPLETE_TALLIES as u8 + 1;
    let inputs = RunInputs::new(mail_count);
    let mut run = exact_clock_run(&inputs, None);
    (1..=mail_count).for_each(|number| run.append_command(number, Verdict::Released));
    let now = run.time();
    let HonestMember { engine, storage, .. } = &mut run.members[0];
    storage.apply(usize::MAX, now);
    for sequence in 1..=u64::from(mail_count) {
        engine.load_block(storage.edition(), storage.block(sequence).unwrap().unwrap()).unwrap();
    }
    assert!(engine.is_tally_loaded(1));
    engine.evict_tallies();
    assert!(!engine.is_tally_loaded(1) && engine.is_tally_loaded(2));
}

/// A release below level 4 has rejected two planted receipts, and recorded a withdrawal in the same entry. Each member
/// then replays that entry by today's rules, which put a receipt in the place of the leaf that it has voted for.
fn replay_planted_receipts(has_token: bool, disabled_rule: Option<DisabledSafetyRule>) -> Option<Verdict> {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = Run::new(&inputs, Faults { byzantine: true, fork: true, disabled_rule }, 1);
    run.members.iter_mut().for_each(|member| member.clock_offset = 0);
    // Member 1 begins on the second branch, which stands for today's rules.
    run.switch_branch(1);
    let entry = [(1, Verdict::Released), (2, Verdict::Released), (1, Verdict::Withdrawn)]
        .map(|key| Command::from(inputs.commands[&key].clone()));
    run.append(Some(0), &entry[2..]);
    run.append(Some(1), &entry);
    (0..BYZANTINE).for_each(|member| run.apply_and_vote(member));
    if has_token {
        run.deliver_all();
        run.ask_all_for_shares();
    }

    (0..BYZANTINE).for_each(|member| run.switch_branch(member));
    for _ in 0..2 {
        run.broadcast_byzantine_votes();
        run.vote_all();
        run.ask_all_for_shares();
        run.clock += 10_000;
        run.try_open_round(1, 1, &[0, 1, BYZANTINE], 0.0);
    }
    run.check();
    run.token(&inputs.exchanges[0])
}

#[test]
fn a_replay_by_newer_rules_brings_no_second_token() {
    assert_eq!(replay_planted_receipts(true, None), Some(Verdict::Withdrawn));
    replay_planted_receipts(false, None);
}

#[test]
#[should_panic(expected = "voted twice")]
fn forgotten_votes_would_let_a_replay_vote_twice() {
    replay_planted_receipts(false, Some(DisabledSafetyRule::Votes));
}
