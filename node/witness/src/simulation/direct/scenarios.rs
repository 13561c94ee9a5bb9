//! Scripted direct rounds within one epoch. A test that should panic disables the rule of the test before it.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::voting_round::RoundChangeStatement;

use super::{BOUND_MILLIS, Milestone, request};
use crate::direct::rules::{self, first_round};
use crate::direct::{Driver, DriverOutcome, VerifiedCall};
use crate::epoch::tenure::EpochEndTime;
use crate::messages::advance::{AdvanceRequest, MemberStatus};
use crate::records::forwarded::ForwardedVerdict;
use crate::records::{self, TokenVerifier};
use crate::signing::engine::Storage as _;
use crate::signing::persistent_state::SigningState;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::scenarios::exact_clock_run;
use crate::simulation::{BYZANTINE, FEW_EXCHANGES, Run, RunInputs};
use crate::testing::{LIFETIME, TestSigners};

impl Run<'_> {
    /// A request about the first mail, with its evidence for `verdict`.
    pub(super) fn first_request(&self, verdict: Verdict) -> AdvanceRequest {
        request(self.inputs.exchanges[0], vec![self.inputs.commands[&(1, verdict)].clone()])
    }

    pub(super) fn force_first_mail(&mut self, verdict: Verdict, milestone: Milestone) -> ExchangeId {
        let (inputs, first) = (self.inputs, self.inputs.exchanges[0]);
        self.force_direct_round(&[0, 1], first, &inputs.commands[&(1, verdict)], milestone);
        first
    }

    /// The proposer of the first round, and a request that makes it vote. Any quorum has signed the opening.
    pub(super) fn first_opening(&self, verdicts: &[Verdict]) -> (usize, AdvanceRequest) {
        let (world, mut request) = (&self.inputs.world, self.first_request(Verdict::Expired));
        let statements = [0, 1, BYZANTINE]
            .map(|member| world.statement(member, (1, first_round().get()), self.time(), |it| it.number = 0));
        request.progress.opening = Some(world.opening(1, &statements, verdicts));
        (rules::proposer(&request.exchange, first_round(), 4).into(), request)
    }

    /// Runs a driver whose calls take no time, and which the Byzantine member does not answer.
    fn poll(&mut self, driver: &mut Driver) {
        let (rebuilder, now) = (self.members[0].rebuilder.clone(), self.members[0].now(self.clock));
        for _ in 0..10 {
            for (member, request) in driver.calls(&rebuilder, now).unwrap() {
                if self.is_byzantine(member.into()) {
                    driver.on_failure(member, now.instant);
                } else {
                    let reply = self.call(0, member.into(), &request).unwrap().unwrap();
                    driver.on_reply(&rebuilder, member, reply, now).unwrap();
                }
            }
        }
    }

    fn driver_for(&self, verdict: Verdict) -> Driver {
        let member = &self.members[0];
        let mut driver =
            Driver::new(&member.rebuilder.member, self.inputs.exchanges[0], member.now(self.clock).instant);
        driver.add_request(self.inputs.commands[&(1, verdict)].clone());
        driver
    }
}

#[test]
fn the_verifier_accepts_a_direct_proof() {
    let inputs = RunInputs::new(1);
    for verdict in Verdict::ALL {
        let (mut run, first) = (exact_clock_run(&inputs, None), inputs.exchanges[0]);
        run.clock += if verdict == Verdict::Expired { 2 * LIFETIME * 1000 } else { 0 };
        run.admit(0, first, inputs.commands[&(1, verdict)].clone());
        run.play_direct(14_900);
        assert!(!run.members[0].rebuilder.has_left_log(&first).unwrap(), "the log has 15 s");
        run.play_direct(5_000);
        let record = run.members[2].rebuilder.settled_record(&first).unwrap().unwrap();
        let evidence = record.evidence.unwrap_or_default();
        let answer = ForwardedVerdict { verdict, evidence: &evidence, token: &record.token };
        let (trust, nro) = (inputs.world.trust(), inputs.world.nro(1));
        assert!(answer.is_proved(&trust, &nro.payload().terms, nro.bytes(), &record.certificate.unwrap()));
    }
}

#[test]
fn an_outage_leaves_no_promise() {
    let inputs = RunInputs::new(1);
    let (mut run, first) = (exact_clock_run(&inputs, None), inputs.exchanges[0]);
    run.members[2].engine.lock().unwrap();
    run.admit(0, first, inputs.commands[&(1, Verdict::Withdrawn)].clone());
    run.play_direct(60_000);
    run.members[2].engine.on_share_unlocked();
    run.play_direct(9_900);
    assert!(run.members.iter().all(|member| member.storage.promised_exchanges().unwrap().is_empty()));
    run.play_direct(5_000);
    assert_eq!(run.check_proofs(&first), Verdict::Withdrawn);
}

#[test]
fn a_clock_alarm_withholds_the_statement() {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, None);
    let mut request = run.first_request(Verdict::Withdrawn);
    request.progress.statements = [1, BYZANTINE]
        .map(|member| inputs.world.statement(member, (1, first_round().get()), run.time(), |_| {}))
        .into();
    let call = VerifiedCall::new(&inputs.world.view, 1, request, run.time()).unwrap();
    let (now, engine) = (run.members[0].now(run.clock), &mut run.members[0].engine);
    engine.set_time(now);
    for has_clock_alarm in [true, false] {
        let batch = engine.advance(vec![call.clone(), call.clone()], has_clock_alarm).unwrap();
        assert_eq!(batch.writes().count(), usize::from(!has_clock_alarm));
        assert!(
            engine.advance(Vec::new(), false).is_err() && engine.vote(1, 1).is_err(),
            "a write is outstanding"
        );
        let replies = engine.on_direct_batch_synced(batch);
        assert!(replies[0].as_ref().unwrap().reply.progress.statements.is_empty(), "nothing was written");
        assert!(replies[1].is_err(), "a batch has one step for each mail");
    }
}

#[test]
fn members_finish_what_a_liar_has_begun() {
    let inputs = RunInputs::new(1);
    for milestone in [Milestone::Statements, Milestone::Certificate, Milestone::Token] {
        let mut run = exact_clock_run(&inputs, None);
        run.direct.has_own_drivers = true;
        let first = run.force_first_mail(Verdict::Refused, milestone);
        if milestone == Milestone::Token {
            [0, 1].into_iter().for_each(|member| run.show_token(first, Verdict::Refused, member));
        }
        run.play_direct(BOUND_MILLIS);
        assert_eq!(run.check_proofs(&first), Verdict::Refused);
    }
}

#[test]
fn a_receipt_is_too_late_only_by_a_quorum() {
    let inputs = RunInputs::new(1);
    for (late_members, is_too_late) in [(1, false), (2, true)] {
        let mut run = exact_clock_run(&inputs, None);
        run.clock = LIFETIME * 1000 - 1_000;
        run.members[1..=late_members].iter_mut().for_each(|member| member.clock_offset = 2_000);
        let mut driver = run.driver_for(Verdict::Released);
        assert!(!driver.is_receipt_too_late());
        run.poll(&mut driver);
        assert_eq!((driver.is_receipt_too_late(), driver.has_begun()), (is_too_late, false));
    }
}

#[test]
fn an_erased_direct_verdict_stays_settled() {
    let inputs = RunInputs::new(1);
    let (mut run, first) = (exact_clock_run(&inputs, None), inputs.exchanges[0]);
    run.admit(0, first, inputs.commands[&(1, Verdict::Released)].clone());
    run.play_direct(20_000);
    run.clock += inputs.world.view.parameters().retention.millis();
    (0..BYZANTINE).for_each(|member| run.erase_direct_evidence(member));
    let mut driver = run.driver_for(Verdict::Withdrawn);
    run.poll(&mut driver);
    assert!(matches!(driver.outcome(), Some(DriverOutcome::Erased(Verdict::Released, _))));
    let rebuilder = &run.members[1].rebuilder;
    assert_eq!(rebuilder.evidence(&first).unwrap(), [], "no call brings evidence back");
    let record = rebuilder.settled_record(&first).unwrap().unwrap();
    records::verify(&inputs.world.view, &[record.to_bytes()], &TokenVerifier::default(), run.time()).unwrap();
}

#[test]
fn early_statements_expire_no_mail() {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, None);
    let (proposer, request) = run.first_opening(&[]);
    run.clock += 2 * LIFETIME * 1000;
    assert!(run.call(BYZANTINE, proposer, &request).is_err());
}

/// One member gives its statement before all record a receipt, and another only after the grace period.
fn expire_by_an_old_statement(disabled_rule: Option<DisabledSafetyRule>) {
    let inputs = RunInputs::new(1);
    let (mut run, first) = (exact_clock_run(&inputs, disabled_rule), inputs.exchanges[0]);
    let command = |verdict| &inputs.commands[&(1, verdict)];
    let pair = [0, 1];
    run.force_direct_round(&pair[..1], first, command(Verdict::Withdrawn), Milestone::Statements);
    run.members.iter().for_each(|member| member.see_receipt(run.clock, &first, command(Verdict::Released)));
    run.clock += 2 * LIFETIME * 1000;
    run.force_direct_round(&pair[1..], first, command(Verdict::Expired), Milestone::Statements);
    let statements = pair
        .map(|member| run.members[member].rebuilder.own_statement(&first, first_round()).unwrap().unwrap());
    let false_statement = inputs.world.statement(BYZANTINE, (1, first_round().get()), run.time(), |_| {});
    let (mut request, [early, late]) = (run.first_request(Verdict::Expired), statements);
    request.progress.opening = Some(inputs.world.opening(1, &[early, late, false_statement], &[]));
    let proposer = rules::proposer(&first, first_round(), 4).into();
    let reply = run.call(BYZANTINE, proposer, &request).unwrap().unwrap();
    assert!(reply.progress.votes.is_empty(), "a vote to expire a timely receipt");
    run.admit(0, first, command(Verdict::Expired).clone());
    run.play_direct(BOUND_MILLIS);
    assert_eq!(run.check_proofs(&first), Verdict::Released);
}

#[test]
fn an_old_statement_expires_no_timely_receipt() {
    expire_by_an_old_statement(None);
}

#[test]
#[should_panic(expected = "a vote to expire a timely receipt")]
fn a_hasty_expiry_would_lose_a_receipt() {
    expire_by_an_old_statement(Some(DisabledSafetyRule::HastyExpiry));
}

/// One member's ledger has a refusal whose X.509 certificate has expired since.
fn submit_a_receipt_after_a_lapsed_refusal(disabled_rule: Option<DisabledSafetyRule>) {
    let inputs = RunInputs::with_world(TestSigners::with_recipient_until(50), 1);
    let (mut run, first) = (exact_clock_run(&inputs, disabled_rule), inputs.exchanges[0]);
    let receipt = &inputs.commands[&(1, Verdict::Released)];
    run.append_command(1, Verdict::Refused);
    run.apply_and_vote(0);
    run.members.iter().for_each(|member| member.see_receipt(run.clock, &first, receipt));
    run.clock = 60_000;
    run.admit(1, first, receipt.clone());
    run.play_direct(BOUND_MILLIS);
    assert!(run.settled_at(&first).is_some(), "a mail misses its bound");
}

#[test]
fn a_lapsed_refusal_delays_no_receipt() {
    submit_a_receipt_after_a_lapsed_refusal(None);
}

#[test]
#[should_panic(expected = "a mail misses its bound")]
fn the_logs_reasons_would_delay_a_receipt() {
    submit_a_receipt_after_a_lapsed_refusal(Some(DisabledSafetyRule::LapsedEvidence));
}

#[test]
fn a_direct_promise_ends_the_rounds_of_the_log() {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, None);
    run.append_command(1, Verdict::Refused);
    run.apply_and_vote(0);
    let first = run.force_first_mail(Verdict::Withdrawn, Milestone::Statements);
    for round in [VotingRound::new(2), first_round().next()] {
        let statement =
            run.members[0].give_statement(run.clock, &first, round.unwrap(), None, &mut run.network);
        assert!(statement.is_none());
    }
    run.apply_and_vote(1);
    assert_eq!(run.members[1].storage.voted_round(&first).unwrap(), None);
    run.restart(0);
    run.run_maintenance(0);
    assert!(!run.members[0].engine.is_any_contested(), "the member expects no round from the log");
}

/// Runs `interruption` between the proposer's choice of a vote and the sync. Returns its result, and whether the
/// proposer then signs the vote.
fn interrupt_a_vote(
    disabled_rule: Option<DisabledSafetyRule>,
    interruption: fn(&Run<'_>, usize) -> bool,
) -> (bool, bool) {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, disabled_rule);
    let (proposer, request) = run.first_opening(&[Verdict::Withdrawn]);
    let batch = run.begin_step(BYZANTINE, proposer, &request).unwrap();
    assert!(batch.writes().any(|write| write.vote.is_some()));
    let result = interruption(&run, proposer);
    (result, !run.finish_step(proposer, request.exchange, batch).progress.votes.is_empty())
}

fn sign_a_start_before_the_sync(disabled_rule: Option<DisabledSafetyRule>) {
    let (has_signed_start, has_voted) = interrupt_a_vote(disabled_rule, |run, member| {
        let member = &run.members[member];
        member
            .storage
            .tenure()
            .set_end(EpochEndTime { last_creation_time: Timestamp::EPOCH, is_agreed: false });
        !member.rebuilder.may_have_voted_since(Timestamp::EPOCH, run.skew()).unwrap()
    });
    assert!(has_signed_start && !has_voted, "a vote on a mail of the next epoch");
}

#[test]
fn a_start_withholds_an_unsynced_direct_vote() {
    sign_a_start_before_the_sync(None);
}

#[test]
#[should_panic(expected = "a vote on a mail of the next epoch")]
fn one_check_of_the_bounds_would_miss_a_start() {
    sign_a_start_before_the_sync(Some(DisabledSafetyRule::BoundsAfterSync));
}

fn freeze_before_the_sync(disabled_rule: Option<DisabledSafetyRule>) {
    let (has_frozen, has_voted) = interrupt_a_vote(disabled_rule, |run, member| {
        run.members[member]
            .storage
            .tenure()
            .set_end(EpochEndTime { last_creation_time: Timestamp::MAX, is_agreed: true });
        run.members[member].engine.freeze()
    });
    assert!(has_voted && !has_frozen, "a vote that a closing can lack");
}

#[test]
fn a_freeze_waits_for_a_direct_vote() {
    freeze_before_the_sync(None);
}

#[test]
#[should_panic(expected = "a vote that a closing can lack")]
fn an_early_freeze_would_miss_a_direct_vote() {
    freeze_before_the_sync(Some(DisabledSafetyRule::DirectFreeze));
}

/// A member gives a direct statement, a driver shows that to the others, and the member's disk is rolled back.
fn roll_back_a_direct_statement(disabled_rule: Option<DisabledSafetyRule>) {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, disabled_rule);
    run.force_first_mail(Verdict::Withdrawn, Milestone::Statements);
    let mut driver = run.driver_for(Verdict::Withdrawn);
    run.poll(&mut driver);
    run.members[1].restart(run.clock, true, &mut run.network);
    for other in [0, 2] {
        let latest_signature = run.members[other].latest_signature_of(1);
        run.members[1].on_rollback_reply(run.clock, other, latest_signature.as_deref(), &mut run.network);
    }
    assert!(
        matches!(run.members[1].engine.state(), SigningState::RolledBack { .. }),
        "a rollback goes unnoticed"
    );
    let reply = run.call(0, 1, &run.first_request(Verdict::Withdrawn)).unwrap().unwrap();
    assert!(reply.status == MemberStatus::NotReady && reply.progress.statements.is_empty());
}

#[test]
fn a_direct_signature_reveals_a_rollback() {
    roll_back_a_direct_statement(None);
}

#[test]
#[should_panic(expected = "a rollback goes unnoticed")]
fn unnoted_direct_signatures_would_hide_a_rollback() {
    roll_back_a_direct_statement(Some(DisabledSafetyRule::DirectSignatures));
}

fn vote_on_all_mails(disabled_rule: Option<DisabledSafetyRule>) {
    let inputs = RunInputs::new(FEW_EXCHANGES);
    let mut run = exact_clock_run(&inputs, disabled_rule);
    for (number, exchange) in (1..).zip(&inputs.exchanges) {
        let refusal = &inputs.commands[&(number, Verdict::Refused)];
        run.force_direct_round(&[0, 1], *exchange, refusal, Milestone::Certificate);
    }
    run.check();
    assert!(run.members.iter().all(|member| member.engine.may_sign()), "a member suspects a rollback");
}

#[test]
fn direct_votes_raise_no_false_alarm() {
    vote_on_all_mails(None);
}

#[test]
#[should_panic(expected = "signed two logs of one size")]
fn votes_for_other_logs_would_convict_a_member() {
    vote_on_all_mails(Some(DisabledSafetyRule::EmptyLog));
}

#[test]
#[should_panic(expected = "a member suspects a rollback")]
fn an_unstored_counter_would_fake_a_rollback() {
    vote_on_all_mails(Some(DisabledSafetyRule::DirectCounter));
}

/// A member that has promised nothing gets a direct certificate, and is then asked for a statement for the log.
fn state_below_a_certificate(disabled_rule: Option<DisabledSafetyRule>) {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, disabled_rule);
    run.append_command(1, Verdict::Refused);
    run.apply_and_vote(2);
    let first = run.force_first_mail(Verdict::Withdrawn, Milestone::Certificate);
    let certificate = run.hidden_certificates(first).remove(0);
    run.show_certificate(&certificate, &[2]);
    let round = VotingRound::new(2).unwrap();
    let statement = run.members[2].give_statement(run.clock, &first, round, None, &mut run.network);
    let is_valid =
        statement.is_none_or(|statement| Signed::<RoundChangeStatement>::parse(statement.bytes()).is_ok());
    assert!(is_valid, "an honest statement is malformed");
}

#[test]
fn no_statement_is_below_its_certificate() {
    state_below_a_certificate(None);
}

#[test]
#[should_panic(expected = "an honest statement is malformed")]
fn a_statement_below_its_certificate_would_be_malformed() {
    state_below_a_certificate(Some(DisabledSafetyRule::ReportableCertificate));
}

#[test]
fn a_forged_part_invalidates_the_call() {
    let inputs = RunInputs::new(2);
    let (run, world) = (exact_clock_run(&inputs, None), &inputs.world);
    let statement = |member, mail, round| world.statement(member, (mail, round), run.time(), |_| {});
    let (round, leaf) = (first_round().get(), world.leaf(first_round().get(), Verdict::Refused, run.time()));
    let mut valid = run.first_request(Verdict::Refused);
    valid.progress.statements = vec![statement(1, 1, round)];
    valid.progress.certificate = Some(world.certificate(leaf, &[0, 1, 2]));
    valid.progress.acknowledgements = vec![world.acknowledgement(1, &leaf, |_| {})];
    let verify = |request| VerifiedCall::new(&world.view, 3, request, run.time());
    assert!(verify(valid.clone()).is_ok());
    let forgeries: [&dyn Fn(&mut AdvanceRequest); 10] = [
        &|it| it.progress.statements.push(statement(1, 1, round + 1)),
        &|it| it.progress.statements.push(statement(2, 2, round)),
        &|it| it.progress.statements.push(statement(2, 1, 2)),
        &|it| it.progress.certificate = Some(world.certificate(leaf, &[0, 1])),
        &|it| it.progress.evidence.clear(),
        &|it| it.progress.acknowledgements.push(world.acknowledgement(1, &leaf, |ack| ack.number = 2)),
        &|it| it.progress.acknowledgements.push(world.acknowledgement(2, &leaf, |ack| ack.leaf = leaf.nro)),
        &|it| {
            it.progress.votes.push(Signed::sign(
                rules::vote(&world.view, leaf.hash(), 1),
                world.key(0),
                &world.identities[3],
            ))
        },
        &|it| {
            it.progress.token =
                Some((Verdict::Released, world.token(&leaf.exchange, Verdict::Refused).to_bytes()))
        },
        &|it| {
            it.progress.opening =
                Some(world.opening(1, &[0, 1, 2].map(|member| statement(member, 1, 2)), &[Verdict::Refused]))
        },
    ];
    for (index, forge) in forgeries.into_iter().enumerate() {
        let mut request = valid.clone();
        forge(&mut request);
        assert!(verify(request).is_err(), "forgery {index} is rejected");
    }
}
