//! Selects the statements and evidence that open a later round. Only liveness depends on this, because every member
//! derives the leaf again.

use std::collections::BTreeMap;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, NewRoundJustification};
use fairpost_proto::voting_round::RoundChangeStatement;

use crate::ledger::voting_round;
use crate::ledger::voting_round::{PaxosPromise, ValueToPropose};
use crate::messages::{MAX_EVIDENCE_ITEMS, NewVotingRoundReply};
use crate::records::find_leaf_evidence;

/// The statements and evidence collected for one round.
#[derive(Clone, Debug, Default)]
pub struct CollectedPaxosPromises {
    /// Valid statements, by their authors' indices.
    pub statements: BTreeMap<u16, Signed<RoundChangeStatement>>,
    pub evidence: Vec<ClientCommand>,
}

impl CollectedPaxosPromises {
    /// Adds a reply if its statement is valid for this exchange and round, with its first [`MAX_EVIDENCE_ITEMS`] items.
    pub fn add(
        &mut self,
        view: &View,
        exchange: ExchangeId,
        round: VotingRound,
        reply: NewVotingRoundReply,
    ) -> Result<(), voting_round::Error> {
        voting_round::check_statement(view, exchange, round, &reply.statement)?;
        if let Some((index, _)) = view.member_by_key(*reply.statement.signer()) {
            self.statements.entry(index).or_insert(reply.statement);
            for command in reply.evidence.into_iter().take(MAX_EVIDENCE_ITEMS) {
                if !self.evidence.contains(&command) {
                    self.evidence.push(command);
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
pub(crate) fn assemble(
    view: &View,
    exchange: ExchangeId,
    last_round: VotingRound,
    promises: &CollectedPaxosPromises,
    now: Timestamp,
) -> Option<(NewRoundJustification, Leaf)> {
    let q = view.quorum().q();
    let statements: Vec<&Signed<RoundChangeStatement>> = promises.statements.values().collect();
    if statements.len() < q {
        return None;
    }
    // An honest member that reports a receipt also submits one that is valid at the reported time, which is not in the
    // future, and it submits its certificate's evidence. Drop the other statements, if a quorum remains.
    let latest_time = now.plus(view.parameters().skew);
    let is_substantiated = |statement: &&Signed<RoundChangeStatement>| {
        let has_valid_receipt = |seen_at| {
            promises.evidence.iter().filter(|command| command.verdict == Verdict::Released).any(|command| {
                let (nro, evidence) = (&command.nro, command.evidence.as_deref());
                evidence::check(view, command.verdict, nro, evidence, seen_at).is_ok()
            })
        };
        let certified_leaf = PaxosPromise::of(view, statement.payload()).certified;
        certified_leaf.is_none_or(|leaf| find_leaf_evidence(&leaf, &promises.evidence).is_some())
            && statement
                .payload()
                .receipt
                .is_none_or(|seen_at| seen_at <= latest_time && has_valid_receipt(seen_at))
    };
    let substantiated: Vec<_> = statements.iter().copied().filter(is_substantiated).collect();
    let candidates = if substantiated.len() < q { statements } else { substantiated };
    let certificate_rank = |statement: &Signed<RoundChangeStatement>| {
        let PaxosPromise { certified, inherited, .. } = PaxosPromise::of(view, statement.payload());
        certified.map_or(inherited.is_some().into(), |leaf| leaf.round.get().saturating_add(1))
    };
    let receipt_time =
        |statement: &Signed<RoundChangeStatement>| statement.payload().receipt.unwrap_or(Timestamp::MAX);
    let best_quorum = |order: &Ranking<'_>| {
        let mut quorum = candidates.clone();
        quorum.sort_by_key(|statement| order(statement));
        quorum.truncate(q);
        quorum.sort_by_key(|statement| *statement.signer());
        quorum
    };
    let highest_certificate =
        |statement: &Signed<RoundChangeStatement>| std::cmp::Reverse(certificate_rank(statement));
    let any_certificate = std::cmp::Reverse(0);
    let earliest_receipt = |statement: &Signed<RoundChangeStatement>| receipt_time(statement).millis();
    let earliest_clock = |statement: &Signed<RoundChangeStatement>| statement.payload().clock.millis();
    let latest_clock = |statement: &Signed<RoundChangeStatement>| u64::MAX - earliest_clock(statement);
    let quorums = [
        best_quorum(&|statement| (highest_certificate(statement), earliest_receipt(statement))),
        best_quorum(&|statement| (highest_certificate(statement), latest_clock(statement))),
        best_quorum(&|statement| (highest_certificate(statement), earliest_clock(statement))),
        // If no member has the evidence for a certificate, a quorum without that certificate may still decide.
        best_quorum(&|statement| (any_certificate, earliest_receipt(statement))),
        best_quorum(&|statement| (any_certificate, latest_clock(statement))),
        best_quorum(&|statement| (any_certificate, earliest_clock(statement))),
    ];
    // The first pass ignores the entry's time, so that a verdict by the statements' clocks wins over an expiry by that
    // time.
    for entry_time in [Timestamp::EPOCH, now] {
        for quorum in &quorums {
            for opening in candidate_openings(view, exchange, quorum, &promises.evidence) {
                let nro = voting_round::nro(&opening).ok();
                let derive_leaf = |nro| voting_round::open(view, &nro, last_round, &opening, entry_time).ok();
                if let Some(leaf) = nro.and_then(derive_leaf) {
                    return Some((opening, leaf));
                }
            }
        }
    }
    None
}

/// One candidate opening of `quorum` for each NRO, with the evidence for it that is valid at the resulting leaf's time,
/// since anybody may have sent invalid evidence. If a certificate decides, uses the evidence that it names.
fn candidate_openings(
    view: &View,
    exchange: ExchangeId,
    quorum: &[&Signed<RoundChangeStatement>],
    evidence: &[ClientCommand],
) -> Vec<NewRoundJustification> {
    let mut nros: Vec<(&[u8], Timestamp)> = Vec::new();
    for command in evidence {
        let Ok(nro) = Signed::<Nro>::parse(&command.nro) else { continue };
        let terms = &nro.payload().terms;
        if terms.exchange() == exchange && !nros.iter().any(|(other, _)| *other == command.nro) {
            nros.push((command.nro.as_slice(), terms.expires));
        }
    }
    let promises: Vec<PaxosPromise> =
        quorum.iter().map(|statement| PaxosPromise::of(view, statement.payload())).collect();
    let statements: Vec<Vec<u8>> = quorum.iter().map(|statement| statement.bytes().to_vec()).collect();
    let build_opening = |(nro, expires): (&[u8], Timestamp)| {
        let (certified_leaf, time) = match voting_round::choose(&promises, expires, view.quorum().f()) {
            ValueToPropose::Certified(leaf) => (Some(leaf), leaf.time),
            ValueToPropose::Released(time) | ValueToPropose::Unreleased(time) => (None, time),
        };
        let evidence_for = |verdict: Verdict| {
            let mut commands =
                evidence.iter().filter(|command| command.nro == nro && command.verdict == verdict);
            let is_usable = |command: &&ClientCommand| {
                let evidence = command.evidence.as_deref();
                let matches_leaf =
                    |leaf: Leaf| leaf.verdict != verdict || leaf.evidence == evidence.map(Digest::of);
                certified_leaf.is_none_or(matches_leaf)
                    && evidence::check(view, verdict, nro, evidence, time).is_ok()
            };
            commands.find(is_usable).and_then(|command| command.evidence.clone())
        };
        NewRoundJustification {
            nro: nro.to_vec(),
            statements: statements.clone(),
            receipt: evidence_for(Verdict::Released),
            withdrawal: evidence_for(Verdict::Withdrawn),
            refusal: evidence_for(Verdict::Refused),
        }
    };
    nros.into_iter().map(build_opening).collect()
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Span;
    use proptest::prelude::*;

    use super::*;
    use crate::signing::safety_rules::{PriorSignatures, ReasonsToRetryVoting, VotingRoundStatus, may_state};
    use crate::testing::{LIFETIME, TestSigners, after};

    const DUE: u64 = LIFETIME + 30;

    fn collect(
        world: &TestSigners,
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

    /// Assembles the leaf long after the expiry is due.
    fn assemble_leaf(world: &TestSigners, collected: &CollectedPaxosPromises) -> Option<Leaf> {
        assemble_leaf_at(world, collected, 3 * DUE)
    }

    fn assemble_leaf_at(
        world: &TestSigners,
        collected: &CollectedPaxosPromises,
        seconds: u64,
    ) -> Option<Leaf> {
        let (exchange, now) = (world.exchange(1), after(seconds));
        let (opening, leaf) = assemble(&world.view, exchange, VotingRound::FIRST, collected, now)?;
        let nro = voting_round::nro(&opening).unwrap();
        let derived_leaf = voting_round::open(&world.view, &nro, VotingRound::FIRST, &opening, now);
        assert_eq!(derived_leaf.unwrap(), leaf);
        Some(leaf)
    }

    /// Collects statements with these receipt times and clocks, and with evidence for `verdict`.
    fn promises(
        world: &TestSigners,
        verdict: Verdict,
        times: &[(Option<u64>, u64)],
    ) -> CollectedPaxosPromises {
        let state = |(member, (receipt, clock)): (usize, &(Option<u64>, u64))| {
            world.statement(member, (1, 2), after(*clock), |statement| {
                statement.receipt = receipt.map(after);
            })
        };
        let statements = times.iter().enumerate().map(state).collect();
        collect(world, statements, &[Verdict::Expired, verdict])
    }

    #[test]
    fn an_opening_selects_the_certified_evidence() {
        let world = TestSigners::new();
        let released = world.leaf(1, Verdict::Released, after(10));
        let certificate = world.certificate(released, &[0, 1, 2]);
        let statement = |member: usize| {
            world.statement(member, (1, 2), after(2 * DUE), |statement| {
                statement.certificate = (member == 3).then(|| certificate.clone());
            })
        };
        let all: Vec<_> = (0..4).map(statement).collect();
        let leaf = assemble_leaf(&world, &collect(&world, all.clone(), &Verdict::ALL)).unwrap();
        assert_eq!(leaf, Leaf { round: VotingRound::new(2).unwrap(), ..released });
        // Without the certified leaf's evidence, the other three statements decide another leaf.
        let leaf = assemble_leaf(&world, &collect(&world, all.clone(), &[Verdict::Expired])).unwrap();
        assert_eq!(leaf.verdict, Verdict::Expired);
        assert!(
            assemble_leaf(&world, &collect(&world, all[..2].to_vec(), &Verdict::ALL)).is_none(),
            "two are too few"
        );
        assert!(assemble_leaf(&world, &collect(&world, all, &[])).is_none(), "no NRO");
    }

    #[test]
    fn a_certificate_without_evidence_blocks_no_round() {
        let world = TestSigners::new();
        let certificate = world.certificate(world.leaf(1, Verdict::Refused, after(5)), &[0, 1, 3]);
        // By its receipt and its clock, the Byzantine statement is among the first three in every order.
        let statements = [(0, 20), (1, 21), (2, 23), (3, 22)].map(|(member, clock)| {
            world.statement(member, (1, 2), after(clock), |statement| {
                statement.certificate = (member == 3).then(|| certificate.clone());
                statement.receipt = Some(after(if member == 3 { 5 } else { 10 }));
            })
        });
        let leaf = assemble_leaf(&world, &collect(&world, statements.into(), &[Verdict::Released]));
        assert_eq!(leaf.map(|leaf| leaf.verdict), Some(Verdict::Released));
    }

    #[test]
    fn invalid_evidence_does_not_displace_valid_evidence() {
        let world = TestSigners::new();
        let (exchange, round) = (world.exchange(1), VotingRound::new(2).unwrap());
        for verdict in [Verdict::Released, Verdict::Withdrawn, Verdict::Refused] {
            let real = world.command(1, verdict);
            let lie = ClientCommand { evidence: world.command(2, verdict).evidence, ..real.clone() };
            let mut collected = CollectedPaxosPromises::default();
            for (member, command) in [(3, &lie), (0, &real), (1, &real)] {
                let statement = world.statement(member, (1, 2), after(20), |statement| {
                    statement.receipt = (verdict == Verdict::Released).then(|| after(10));
                });
                let answer = NewVotingRoundReply { statement, evidence: vec![command.clone()] };
                collected.add(&world.view, exchange, round, answer).unwrap();
            }
            let leaf = assemble_leaf(&world, &collected).expect("a leaf results");
            assert_eq!(leaf.verdict, verdict);
            assert_eq!(leaf.evidence, real.evidence.as_deref().map(Digest::of));
        }
    }

    #[test]
    fn a_statement_timed_at_a_certificate_expiry_blocks_no_round() {
        let world = TestSigners::with_recipient_until(50);
        // The first statement is Byzantine. Its receipt time would date a release after the certificate has expired.
        let late = [(Some(60), DUE + 2), (Some(40), DUE + 1), (None, DUE), (None, DUE)];
        let leaf =
            assemble_leaf(&world, &promises(&world, Verdict::Released, &late)).expect("a leaf results");
        assert_eq!((leaf.verdict, leaf.time), (Verdict::Expired, after(DUE)));
        // By the Byzantine clock, the refusal's certificate has expired, and the mail's expiry is not due.
        let early = [(None, 60), (None, DUE), (None, 40), (None, 45)];
        let leaf =
            assemble_leaf(&world, &promises(&world, Verdict::Refused, &early)).expect("a leaf results");
        assert_eq!((leaf.verdict, leaf.time), (Verdict::Refused, after(45)));
    }

    #[test]
    fn where_a_certificate_ends_between_two_statements_the_exchange_expires() {
        let world = TestSigners::with_recipient_until(50);
        // The first member stated while the refusal was valid, the second knew only a receipt, and the third waited for
        // the expiry. None can change its statement.
        let all = promises(&world, Verdict::Refused, &[(None, 45), (Some(40), 60), (None, DUE)]);
        assert_eq!(assemble_leaf_at(&world, &all, DUE - 1), None, "it can't expire yet");
        let leaf = assemble_leaf_at(&world, &all, DUE + 5).expect("a leaf results");
        assert_eq!((leaf.verdict, leaf.time), (Verdict::Expired, after(DUE)));
    }

    #[test]
    fn a_postdated_receipt_dates_no_leaf() {
        let world = TestSigners::new();
        let leaf = |lie| {
            let statements = [(Some(lie), 20), (Some(10), 20), (None, 20), (None, 20)];
            let mut collected = promises(&world, Verdict::Released, &statements);
            collected.evidence.push(world.command(1, Verdict::Withdrawn));
            assemble_leaf_at(&world, &collected, 20).map(|leaf| (leaf.verdict, leaf.time))
        };
        assert_eq!(leaf(30), Some((Verdict::Released, after(30))), "a clock may be one skew ahead");
        assert_eq!(leaf(31), Some((Verdict::Withdrawn, after(20))));
    }

    #[test]
    fn an_invalid_statement_is_rejected() {
        let world = TestSigners::new();
        let exchange = world.exchange(1);
        let mut collected = CollectedPaxosPromises::default();
        let statement = world.statement(0, (1, 3), after(10), |_| {});
        let answer = NewVotingRoundReply { statement, evidence: vec![world.command(1, Verdict::Withdrawn)] };
        let error = collected.add(&world.view, exchange, VotingRound::new(2).unwrap(), answer).unwrap_err();
        assert!(matches!(error, voting_round::Error::Round { .. }), "{error}");
        assert!(collected.statements.is_empty() && collected.evidence.is_empty());
    }

    #[test]
    fn evidence_from_one_member_is_capped() {
        let world = TestSigners::new();
        let exchange = world.exchange(1);
        let mut collected = CollectedPaxosPromises::default();
        for member in 0..2_usize {
            let command = |number: usize| ClientCommand {
                verdict: Verdict::Withdrawn,
                nro: member.to_be_bytes().to_vec(),
                evidence: Some(number.to_be_bytes().to_vec()),
            };
            let answer = NewVotingRoundReply {
                statement: world.statement(member, (1, 2), after(10), |_| {}),
                evidence: (0..10_000).map(command).collect(),
            };
            collected.add(&world.view, exchange, VotingRound::new(2).unwrap(), answer).unwrap();
        }
        assert_eq!(collected.evidence.len(), 2 * MAX_EVIDENCE_ITEMS);
    }

    /// Between the end of the recipient's certificate and the expiry.
    #[test]
    fn a_receipt_beside_a_lapsed_refusal_justifies_no_statement() {
        let world = TestSigners::with_recipient_until(15);
        let refusal = [world.command(1, Verdict::Refused)];
        let reasons = |commands: &[ClientCommand], clock| {
            let (view, receipt) = (&world.view, Some(after(12)));
            let expires = after(LIFETIME);
            ReasonsToRetryVoting::of(view, expires, commands, (false, receipt), after(clock))
        };
        assert!(reasons(&refusal, 14).has_timely_receipt, "while the refusal is valid");
        assert!(reasons(&[], 20).has_timely_receipt, "without a refusal");
        assert!(!reasons(&refusal, 20).has_timely_receipt);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        /// A member without evidence that could decide the mail gives its statement only when the expiry is due.
        #[test]
        fn honest_statements_always_make_a_leaf(
            honest in prop::array::uniform3((prop::option::of(0_u64..1300), 0_u64..1300, any::<bool>())),
            lie in (prop::option::of(0_u64..1_000_000), 0_u64..1_000_000),
            is_byzantine_first in any::<bool>(),
            certificate_end in 0_u64..1500,
        ) {
            // The recipient's receipt and refusal are invalid once its certificate has expired.
            let world = TestSigners::with_recipient_until(certificate_end);
            let command = |verdict| world.command(1, verdict);
            let (receipt, refusal) = (command(Verdict::Released), command(Verdict::Refused));
            let is_valid_at = |seen: u64| {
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
                // An honest member states no future receipt, and none that was invalid on arrival.
                let seen = seen.filter(|seen| *seen <= clock && is_valid_at(*seen));
                let commands: Vec<ClientCommand> = is_refused.then(|| refusal.clone()).into_iter().collect();
                let may_state_at = |clock: u64| {
                    let receipt = seen.map(after);
                    let (expires, now) = (after(LIFETIME), after(clock));
                    let retry_reasons =
                        ReasonsToRetryVoting::of(&world.view, expires, &commands, (false, receipt), now);
                    let second = Span::from_seconds(1);
                    let contested =
                        VotingRoundStatus {
                            last_round: Some(VotingRound::FIRST),
                            round_age: second,
                            has_token: false,
                            retry_reasons,
                        };
                    may_state(&PriorSignatures::default(), &contested, VotingRound::new(2).unwrap(), second).is_ok()
                };
                let clock = if may_state_at(clock) { clock } else { clock.max(DUE) };
                prop_assert!(may_state_at(clock));
                statements.push(state(member, seen, clock));
                now = now.max(clock);
            }
            let index = if is_byzantine_first { 0 } else { 3 };
            statements.insert(index, state(3, lie.0, lie.1));
            let verdicts = [Verdict::Expired, Verdict::Released, Verdict::Refused];
            let collected = collect(&world, statements, &verdicts);
            prop_assert!(assemble_leaf_at(&world, &collected, now).is_some());
        }
    }
}
