//! Tests of later voting rounds, with real signatures.

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{Command, NewRoundJustification};
use proptest::prelude::*;

use super::CommandOutcome::{Decided, RoundRejected};
use super::voting_round::{Error, check, nro, open};
use crate::testing::{LIFETIME, MemoryLedger, TestSigners, after};

const GRACE: u64 = 30;

fn second_round() -> VotingRound {
    VotingRound::new(2).unwrap()
}

fn open_after(world: &TestSigners, last: u32, opening: &NewRoundJustification) -> Result<Leaf, Error> {
    open(&world.view, &nro(opening)?, VotingRound::new(last).unwrap(), opening, Timestamp::EPOCH)
}

/// Opens round 2 of exchange 1. Each statement is a member's receipt time, if it has seen one, and its clock.
fn open_second(
    world: &TestSigners,
    statements: [(Option<u64>, u64); 3],
    verdicts: &[Verdict],
) -> Result<Leaf, Error> {
    let statements = (0..).zip(statements).map(|(member, (receipt, clock))| {
        world.statement(member, (1, 2), after(clock), |statement| statement.receipt = receipt.map(after))
    });
    open_after(world, 1, &world.opening(1, &statements.collect::<Vec<_>>(), verdicts))
}

/// In order of precedence.
const PARTY_VERDICTS: [Verdict; 3] = [Verdict::Released, Verdict::Withdrawn, Verdict::Refused];

#[test]
fn receipts_in_time_come_first_then_withdrawal_refusal_and_expiry() {
    let world = TestSigners::new();
    let decide = |statements, verdicts: &[Verdict]| {
        open_second(&world, statements, verdicts).map(|leaf| (leaf.round, leaf.verdict, leaf.time))
    };
    let clocks = [(None, 1100), (None, 1050), (None, 1070)];
    let receipts = [(Some(900), 1100), (None, 1050), (Some(850), 1070)];
    let expected = |verdict, seconds| (second_round(), verdict, after(seconds));
    assert_eq!(decide(receipts, &PARTY_VERDICTS).unwrap(), expected(Verdict::Released, 900));
    let all = [(Some(900), 1100), (Some(800), 1050), (Some(850), 1070)];
    assert_eq!(decide(all, &PARTY_VERDICTS).unwrap(), expected(Verdict::Released, 850), "the median");
    assert_eq!(decide(clocks, &PARTY_VERDICTS).unwrap(), expected(Verdict::Withdrawn, 1070));
    assert_eq!(decide(clocks, &[Verdict::Refused]).unwrap(), expected(Verdict::Refused, 1070));
    assert_eq!(decide(clocks, &[Verdict::Released]).unwrap(), expected(Verdict::Expired, 1070));
    // A single timely receipt may be Byzantine, and one at the deadline is late.
    let one = [(Some(900), 1100), (None, 1050), (Some(LIFETIME), 1070)];
    assert_eq!(decide(one, &PARTY_VERDICTS).unwrap(), expected(Verdict::Withdrawn, 1070));
}

#[test]
fn expiry_takes_deadline_and_grace_by_one_honest_clock_at_least() {
    let world = TestSigners::new();
    let due = LIFETIME + GRACE;
    let expiry =
        |first, second, third| open_second(&world, [(None, first), (None, second), (None, third)], &[]);
    assert_eq!(expiry(due, 10, due + 5).unwrap().time, after(due));
    let early = expiry(due - 1, 10, due + 5_000).unwrap_err();
    assert!(
        matches!(early, Error::NoVerdictYet { time, grace_end: end } if (time, end) == (after(due - 1), after(due))),
        "{early}"
    );
}

#[test]
fn inconclusive_statements_expire_the_mail_by_the_entry_time() {
    let (world, mut ledger) = (TestSigners::with_recipient_until(50), MemoryLedger::new());
    ledger.order(&world, after(30), &[world.command(1, Verdict::Refused)]);
    // The refusal is valid only by the first clock, and the expiry is due only by the last. Either may be Byzantine.
    let due = LIFETIME + GRACE;
    let statements = [(0, None, 45), (1, Some(40), 60), (2, None, due)].map(|(member, receipt, clock)| {
        world.statement(member, (1, 2), after(clock), |statement| statement.receipt = receipt.map(after))
    });
    let opening = Command::Round(world.opening(1, &statements, &[Verdict::Refused]));
    let early = ledger.order(&world, after(due - 1), std::slice::from_ref(&opening));
    assert!(matches!(early[..], [RoundRejected(Error::NoVerdictYet { .. })]), "{early:?}");
    let outcomes = ledger.order(&world, after(due + 5), &[opening]);
    assert!(matches!(outcomes[..], [Decided { verdict: Verdict::Expired, .. }]), "{outcomes:?}");
    let expired = ledger.blocks[2].leaves[0];
    assert_eq!((expired.round, expired.time), (second_round(), after(due)), "dated by the statements");
}

#[test]
fn the_highest_certificate_decides() {
    let world = TestSigners::new();
    let certificate = |round, verdict| world.certificate(world.leaf(round, verdict, after(10)), &[0, 1, 3]);
    let statements = |certificates: [Option<(u32, Verdict)>; 3]| {
        let statements = (0..).zip(certificates).map(|(member, certified)| {
            world.statement(member, (1, 4), after(2000), |statement| {
                statement.receipt = Some(after(9));
                statement.certificate = certified.map(|(round, verdict)| certificate(round, verdict));
            })
        });
        open_after(&world, 3, &world.opening(1, &statements.collect::<Vec<_>>(), &PARTY_VERDICTS))
    };
    let expected = |verdict| world.leaf(4, verdict, after(10));
    let (low, high) = (Some((1, Verdict::Withdrawn)), Some((3, Verdict::Refused)));
    for certificates in [[low, None, high], [high, low, None], [None, high, low]] {
        assert_eq!(statements(certificates).unwrap(), expected(Verdict::Refused));
    }
    assert_eq!(statements([None, low, None]).unwrap(), expected(Verdict::Withdrawn));
    assert_eq!(statements([None; 3]).unwrap().verdict, Verdict::Released);
    let expired = Some((2, Verdict::Expired));
    assert_eq!(statements([expired, low, None]).unwrap(), expected(Verdict::Expired));
}

#[test]
fn an_opening_must_carry_the_evidence_of_its_leaf() {
    let world = TestSigners::new();
    let certified_opening = |verdict, verdicts: &[Verdict]| {
        let certificate = world.certificate(world.leaf(1, verdict, after(10)), &[0, 1, 2]);
        let statement = |member| {
            world.statement(member, (1, 2), after(50), |statement| {
                statement.certificate = Some(certificate.clone());
            })
        };
        world.opening(1, &[0, 1, 2].map(statement), verdicts)
    };
    for verdict in PARTY_VERDICTS {
        let opening = certified_opening(verdict, &[verdict]);
        assert_eq!(open_after(&world, 1, &opening).unwrap(), world.leaf(2, verdict, after(10)));
        let error = open_after(&world, 1, &certified_opening(verdict, &[])).unwrap_err();
        assert!(matches!(error, Error::ForeignEvidence { .. }), "{error}");
        // Another NRO over the same terms makes the same exchange.
        let mut payload = world.nro(1).payload().clone();
        payload.sealed = Digest::of(b"another sealed mail");
        let other =
            fairpost_proto::cose::Signed::sign_as(payload, world.sender.chain.clone(), &world.sender.key);
        let swapped = NewRoundJustification { nro: other.unwrap().bytes().to_vec(), ..opening };
        let error = open_after(&world, 1, &swapped).unwrap_err();
        assert!(matches!(error, Error::ForeignEvidence { .. }), "{error}");
    }
    // If `f + 1` members state a receipt, the opening must carry it.
    let receipts = [(Some(900), 1100), (Some(900), 1100), (Some(900), 1100)];
    for verdicts in [&[][..], &[Verdict::Withdrawn]] {
        let error = open_second(&world, receipts, verdicts).unwrap_err();
        assert!(matches!(error, Error::Evidence { verdict: Verdict::Released, .. }), "{error}");
    }
    // An invalid withdrawal is ignored.
    let clocks = [0, 1, 2].map(|member| world.statement(member, (1, 2), after(50), |_| {}));
    let mut forged = world.opening(1, &clocks, &[Verdict::Withdrawn, Verdict::Refused]);
    *forged.withdrawal.as_mut().unwrap().last_mut().unwrap() ^= 1;
    assert_eq!(open_after(&world, 1, &forged).unwrap().verdict, Verdict::Refused);
    forged.refusal = forged.withdrawal.clone();
    assert!(matches!(open_after(&world, 1, &forged).unwrap_err(), Error::NoVerdictYet { .. }));
}

#[test]
fn a_certificate_in_a_statement_must_be_a_quorums() {
    let world = TestSigners::new();
    let leaf = world.leaf(1, Verdict::Released, after(10));
    for members in [&[0, 1][..], &[2], &[0, 1, 1]] {
        let certificate = world.certificate(leaf, members);
        let statement = |member| {
            world.statement(member, (1, 2), after(50), |statement| {
                statement.certificate = (member == 1).then(|| certificate.clone());
            })
        };
        let error =
            open_after(&world, 1, &world.opening(1, &[0, 1, 2].map(statement), &PARTY_VERDICTS)).unwrap_err();
        let malformed = matches!(error, Error::Statement { .. }) && members == [0, 1, 1];
        assert!(matches!(error, Error::Certificate { .. }) || malformed, "{members:?}: {error}");
    }
}

type Corruption<'a> = &'a dyn Fn(&mut fairpost_proto::voting_round::RoundChangeStatement);

#[test]
fn only_a_quorums_own_statements_for_this_round_open_it() {
    let world = TestSigners::new();
    let statement = |member, change: Corruption<'_>| world.statement(member, (1, 2), after(50), change);
    let open_changed = |change: Corruption<'_>| {
        let statements = [statement(0, &|_| {}), statement(1, change), statement(2, &|_| {})];
        open_after(&world, 1, &world.opening(1, &statements, &[Verdict::Withdrawn]))
    };
    assert_eq!(open_changed(&|_| {}).unwrap().verdict, Verdict::Withdrawn);
    let error = open_changed(&|statement| statement.epoch = 1).unwrap_err();
    assert!(matches!(error, Error::Signer { .. }) && !error.proves_misbehavior(), "{error}");
    let error = open_changed(&|statement| statement.exchange = ExchangeId::new([9; 32])).unwrap_err();
    assert!(matches!(error, Error::Exchange { .. }), "{error}");
    let error = open_changed(&|statement| statement.round = VotingRound::new(3).unwrap()).unwrap_err();
    assert!(matches!(error, Error::Round { .. }), "{error}");

    let valid = [0, 1, 2, 3].map(|member| statement(member, &|_| {}));
    let open_with =
        |statements: &[_]| open_after(&world, 1, &world.opening(1, statements, &[Verdict::Withdrawn]));
    for statements in [&valid[..], &valid[..2], &[]] {
        let (error, found) = (open_with(statements).unwrap_err(), statements.len());
        assert!(matches!(error, Error::Count { needed: 3, found: count } if count == found), "{error}");
    }
    let error = open_with(&[valid[0].clone(), valid[1].clone(), valid[1].clone()]).unwrap_err();
    assert!(matches!(error, Error::Order { previous: before, found, .. } if before == found), "{error}");
    let other = statement(1, &|statement| statement.number = 2);
    let error = open_with(&[valid[0].clone(), valid[1].clone(), other]).unwrap_err();
    assert!(matches!(error, Error::Order { .. }), "{error}");

    // The next round is the one after the last in the log, no other.
    let error = open_after(&world, 2, &world.opening(1, &valid[..3], &[Verdict::Withdrawn])).unwrap_err();
    assert!(matches!(error, Error::Round { expected, .. } if expected.get() == 3), "{error}");
    let error =
        open_after(&world, u32::MAX, &world.opening(1, &valid[..3], &[Verdict::Withdrawn])).unwrap_err();
    assert!(matches!(error, Error::RoundsExhausted(_)), "{error}");
}

#[test]
fn statements_are_validated_without_the_ledger() {
    let world = TestSigners::new();
    let valid = [0, 1, 2].map(|member| world.statement(member, (1, 5), after(40), |_| {}));
    let opening = world.opening(1, &valid, &[Verdict::Withdrawn]);
    check(&world.view, &opening).unwrap();
    assert!(open_after(&world, 1, &opening).is_err(), "its round is not the next");
    // Statements that decide nothing yet pass too, because that depends on receipts and clocks.
    check(&world.view, &world.opening(1, &valid, &[])).unwrap();
    let assert_rejected = |statements: Vec<Vec<u8>>| {
        let wrong = NewRoundJustification { statements, ..opening.clone() };
        let (check_error, open_error) =
            (check(&world.view, &wrong).unwrap_err(), open_after(&world, 4, &wrong).unwrap_err());
        assert_eq!(check_error.to_string(), open_error.to_string());
    };
    let mut forged = opening.statements.clone();
    *forged[1].last_mut().unwrap() ^= 1;
    assert_rejected(forged);
    assert_rejected(opening.statements[..2].to_vec());
    assert_rejected(opening.statements.iter().rev().cloned().collect());
    assert_rejected(vec![b"no statement".to_vec(); 3]);
    let leaf = world.leaf(4, Verdict::Withdrawn, after(10));
    let short_certificate = Some(world.certificate(leaf, &[0, 1]));
    let invalid =
        world.statement(0, (1, 5), after(40), |statement| statement.certificate = short_certificate);
    assert_rejected(world.opening(1, &[invalid, valid[1].clone(), valid[2].clone()], &[]).statements);
    assert!(
        check(&world.view, &NewRoundJustification { nro: b"no NRO".to_vec(), ..opening.clone() }).is_err()
    );
    let mixed = [world.statement(0, (1, 4), after(40), |_| {}), valid[1].clone(), valid[2].clone()];
    assert!(matches!(check(&world.view, &world.opening(1, &mixed, &[])), Err(Error::Round { .. })));
}

#[test]
fn rounds_follow_one_another() {
    let world = TestSigners::new();
    let mut ledger = MemoryLedger::new();
    let opening = |number, next| {
        let statement = |member| world.statement(member, (number, next), after(40), |_| {});
        Command::Round(world.opening(number, &[0, 1, 2].map(statement), &[Verdict::Refused]))
    };
    let outcomes = ledger.order(&world, after(30), &[opening(1, 2)]);
    assert!(matches!(outcomes[..], [RoundRejected(Error::NoEarlierRound(_))]), "{outcomes:?}");
    let both = [world.command(1, Verdict::Released).into(), opening(1, 2)];
    let outcomes = ledger.order(&world, after(30), &both);
    assert!(matches!(outcomes[..], [Decided { .. }, RoundRejected(Error::SameEntry(_))]), "{outcomes:?}");
    let commands = [opening(1, 3), opening(1, 2), world.command(1, Verdict::Withdrawn).into(), opening(1, 3)];
    let outcomes = ledger.order(&world, after(41), &commands);
    assert!(
        matches!(
            outcomes[..],
            [
                RoundRejected(Error::Round { .. }),
                Decided { verdict: Verdict::Refused, sequence: 3 },
                Decided { verdict: Verdict::Refused, sequence: 3 },
                RoundRejected(Error::SameEntry(_))
            ]
        ),
        "{outcomes:?}"
    );
    let outcomes = ledger.order(&world, after(42), &[opening(1, 2), opening(1, 3)]);
    assert!(
        matches!(
            outcomes[..],
            [RoundRejected(Error::Round { .. }), Decided { verdict: Verdict::Refused, sequence: 4 }]
        ),
        "{outcomes:?}"
    );
    let leaves: Vec<Leaf> = ledger.blocks.iter().flat_map(|block| block.leaves.clone()).collect();
    assert_eq!(leaves.iter().map(|leaf| leaf.round.get()).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!((ledger.state.log.size(), leaves[1].time), (3, after(40)));
    let outcomes = ledger.order(&world, after(50), &[opening(2, 2)]);
    assert!(matches!(outcomes[..], [RoundRejected(Error::NoEarlierRound(_))]), "{outcomes:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// One Byzantine statement cannot cause a release without an honest receipt, a time outside the honest clocks, or
    /// an expiry before an honest clock has reached it.
    #[test]
    fn one_byzantine_member_decides_nothing_alone(
        honest in prop::array::uniform2((prop::option::of(0_u64..1200), 0_u64..1200)),
        byzantine in (prop::option::of(0_u64..1_000_000), 0_u64..1_000_000),
        verdicts in prop::sample::subsequence(PARTY_VERDICTS.to_vec(), 0..=3),
    ) {
        let world = TestSigners::new();
        let Ok(leaf) = open_second(&world, [honest[0], honest[1], byzantine], &verdicts) else { return Ok(()) };
        let seconds = leaf.time.seconds() - after(0).seconds();
        match leaf.verdict {
            Verdict::Released => {
                let seen: Vec<u64> = honest.iter().filter_map(|(receipt, _)| *receipt).collect();
                prop_assert!(seen.iter().any(|seen| *seen < LIFETIME && *seen <= seconds) && seconds < LIFETIME);
            }
            verdict => {
                let clocks = honest.map(|(_, clock)| clock);
                prop_assert!(clocks.iter().any(|clock| *clock <= seconds));
                prop_assert!(clocks.iter().any(|clock| *clock >= seconds));
                prop_assert!(verdict != Verdict::Expired || clocks.iter().any(|clock| *clock >= LIFETIME + GRACE));
            }
        }
    }
}
