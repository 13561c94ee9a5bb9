//! Tests of the ledger's rules, with real signatures.

use std::collections::HashMap;

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use proptest::prelude::*;

use super::CommandOutcome::{
    Decided, Invalid, NotRevoked, NotUpgraded, ReliesOnRevoked, Revoked, TooEarly, TooLate, Upgraded,
};
use super::*;
use crate::messages::signer::SignerError;
use crate::testing::{LIFETIME, LedgerMessages, MemoryLedger, TestSigners, after};

fn verdict_of(outcome: &CommandOutcome) -> Option<Verdict> {
    match outcome {
        Decided { verdict, .. } => Some(*verdict),
        _ => None,
    }
}

#[test]
fn each_command_records_its_verdict() {
    let world = TestSigners::new();
    for (number, verdict) in (1..).zip(Verdict::ALL) {
        let mut ledger = MemoryLedger::new();
        let time = after(if verdict == Verdict::Expired { LIFETIME + 30 } else { 10 });
        let outcomes = ledger.order(&world, time, &[world.command(number, verdict)]);
        assert_eq!(outcomes.iter().map(verdict_of).collect::<Vec<_>>(), [Some(verdict)]);
        let leaf = ledger.blocks[0].leaves[0];
        assert_eq!(
            (leaf.verdict, leaf.time, leaf.evidence.is_none()),
            (verdict, time, verdict == Verdict::Expired)
        );
    }
}

#[test]
fn the_first_verdict_stands_and_later_requests_learn_of_it() {
    let world = TestSigners::new();
    let mut ledger = MemoryLedger::new();
    let all =
        [Verdict::Refused, Verdict::Released, Verdict::Withdrawn].map(|verdict| world.command(1, verdict));
    let outcomes = ledger.order(&world, after(10), &all);
    assert!(outcomes.iter().all(|outcome| verdict_of(outcome) == Some(Verdict::Refused)));
    let later = ledger.order(&world, after(5000), &[world.command(1, Verdict::Expired)]);
    assert!(matches!(later[..], [Decided { verdict: Verdict::Refused, sequence: 1 }]));
    assert_eq!(ledger.state.log.size(), 1);
}

#[test]
fn a_receipt_counts_before_the_deadline_and_an_expiry_after_the_grace() {
    let world = TestSigners::new();
    let outcome =
        |time, verdict| MemoryLedger::new().order(&world, time, &[world.command(1, verdict)]).remove(0);
    let millisecond_before = Timestamp::from_millis(after(LIFETIME).millis() - 1).unwrap();
    assert_eq!(verdict_of(&outcome(millisecond_before, Verdict::Released)), Some(Verdict::Released));
    assert!(matches!(outcome(after(LIFETIME), Verdict::Released), TooLate { .. }));
    assert!(matches!(outcome(after(LIFETIME + 29), Verdict::Expired), TooEarly { .. }));
    assert_eq!(verdict_of(&outcome(after(LIFETIME + 30), Verdict::Expired)), Some(Verdict::Expired));
    assert_eq!(verdict_of(&outcome(after(LIFETIME + 9), Verdict::Refused)), Some(Verdict::Refused));
}

#[test]
fn forged_commands_change_nothing() {
    let world = TestSigners::new();
    let good = world.command(1, Verdict::Released);
    let mut forged = good.clone();
    if let Some(last) = forged.evidence.as_mut().and_then(|evidence| evidence.last_mut()) {
        *last ^= 1;
    }
    let as_receipt = |verdict| ClientCommand { verdict: Verdict::Released, ..world.command(1, verdict) };
    let swapped = ClientCommand { evidence: world.command(2, Verdict::Released).evidence, ..good.clone() };
    for bad in [
        forged,
        as_receipt(Verdict::Refused),
        as_receipt(Verdict::Withdrawn),
        as_receipt(Verdict::Expired),
        swapped,
    ] {
        let mut ledger = MemoryLedger::new();
        let root = ledger.state.log.root();
        let outcomes = ledger.order(&world, after(10), &[bad]);
        assert!(matches!(outcomes[..], [Invalid(_)]), "{outcomes:?}");
        assert_eq!((ledger.state.log.root(), ledger.exchanges.len()), (root, 0));
    }
}

#[test]
fn an_upgrade_records_its_number_and_changes_no_rule() {
    // The view has level 1, whose releases required a key usage in X.509 certificates.
    let world = TestSigners::with_recipient(|params| params.key_usages.clear());
    let (mut ledger, second) = (MemoryLedger::new(), FeatureLevel::new(2).unwrap());
    let receipt: Command = world.command(1, Verdict::Released).into();
    let outcomes = ledger.order(&world, after(10), &[world.upgrade(2, 2), receipt]);
    assert!(matches!(outcomes[0], NotUpgraded(_)), "{outcomes:?}");
    assert_eq!(verdict_of(&outcomes[1]), Some(Verdict::Released));
    assert_eq!((ledger.state.raised_level, ledger.state.level(&world.view).get()), (None, 1));

    for (seconds, number) in [(11, 2), (12, 1)] {
        let outcomes = ledger.order(&world, after(seconds), &[world.upgrade(number, 3)]);
        assert!(matches!(outcomes[..], [Upgraded(level)] if level == second), "{outcomes:?}");
    }
    assert_eq!(
        ledger.blocks.iter().map(|block| block.raised_level).collect::<Vec<_>>()[1..],
        [Some(second); 2]
    );
}

#[test]
fn entries_must_follow_one_another() {
    let world = TestSigners::new();
    let mut ledger = MemoryLedger::new();
    ledger.order(&world, after(10), &[world.command(1, Verdict::Released)]);
    let old_root = ledger.state.log.root();
    let command = [world.command(2, Verdict::Released)];
    let state = ledger.state.clone();
    let entry_after = |change: &dyn Fn(&mut LedgerState)| {
        let mut other = state.clone();
        change(&mut other);
        world.entry(0, &other, after(11), &command)
    };
    let repeated = entry_after(&|state| state.sequence = 0);
    assert!(matches!(ledger.apply(&world, &repeated), Err(InvalidEntry::Sequence { expected: 2, found: 1 })));
    let wrong_head = entry_after(&|state| state.header_digest = Digest::of(b"another head"));
    assert!(matches!(ledger.apply(&world, &wrong_head), Err(InvalidEntry::Previous { .. })));
    let backdated = world.entry(0, &state, after(9), &command);
    assert!(matches!(ledger.apply(&world, &backdated), Err(InvalidEntry::Time { .. })));
    let mut stranger = TestSigners::new();
    stranger.identities[0] = ed25519_dalek::SigningKey::from_bytes(&[77; 32]);
    let foreign = stranger.entry(0, &state, after(11), &command);
    assert!(matches!(ledger.apply(&world, &foreign), Err(InvalidEntry::Header(SignerError::NoMember(_)))));
    assert_eq!(ledger.state.log.root(), old_root);
    let valid = world.entry(3, &state, after(10), &command);
    assert!(ledger.apply(&world, &valid).is_ok(), "any member may lead, and time may stand still");
}

#[test]
fn records_survive_an_encoding_round_trip() {
    let world = TestSigners::new();
    let mut ledger = MemoryLedger::new();
    ledger.order(
        &world,
        after(10),
        &[world.command(1, Verdict::Released), world.command(2, Verdict::Refused)],
    );
    for block in &ledger.blocks {
        assert_eq!(AppliedEntryRecord::parse(&block.to_bytes()).unwrap(), *block);
    }
    for exchange in ledger.exchanges.values() {
        assert_eq!(DecidedMailRecord::parse(&exchange.to_bytes()).unwrap(), *exchange);
    }
    let state = LedgerState::parse(&ledger.state.to_bytes()).unwrap();
    assert_eq!(
        (state.sequence, state.header_digest, state.log.root()),
        (1, ledger.state.header_digest, ledger.state.log.root())
    );
}

/// A snapshot's records: each block with its exchanges.
#[derive(Clone)]
struct Snapshot {
    state: LedgerState,
    blocks: Vec<(AppliedEntryRecord, Vec<DecidedMailRecord>)>,
}

impl MemoryLedger {
    fn snapshot(&self) -> Snapshot {
        let exchange = |leaf: &Leaf| self.exchanges[&leaf.exchange].clone();
        let blocks =
            self.blocks.iter().map(|block| (block.clone(), block.leaves.iter().map(exchange).collect()));
        Snapshot { state: self.state.clone(), blocks: blocks.collect() }
    }
}

impl Snapshot {
    /// Recomputes all indexes, sizes, roots and history digests from the leaves, as a Byzantine sender would.
    fn recompute_digests(&mut self) {
        let mut state = LedgerState::empty();
        for (block, exchanges) in &mut self.blocks {
            for leaf in &block.leaves {
                state.log.push(leaf.hash());
            }
            (state.sequence, state.header_digest, state.time) =
                (block.sequence, block.header_digest, block.time);
            *block = state.finish_block(block.index, std::mem::take(&mut block.leaves));
            for (exchange, index) in exchanges.iter_mut().zip(0..) {
                (exchange.sequence, exchange.leaf_index) = (block.sequence, index);
            }
        }
        self.state = state;
    }

    fn rebuild(&self, world: &TestSigners) -> Result<LedgerState, Error> {
        self.rebuild_until(world, self.state.time)
    }

    /// Rebuilds the ledger from a sender whose newest entry may be as late as `latest`.
    fn rebuild_until(&self, world: &TestSigners, latest: Timestamp) -> Result<LedgerState, Error> {
        let retention = world.view.parameters().retention;
        let mut rebuild = LedgerRebuilder::new(&self.state.to_bytes(), retention, latest)?;
        for (block, exchanges) in &self.blocks {
            assert_eq!(rebuild.block(&block.to_bytes())?.block, *block);
            for exchange in exchanges {
                assert_eq!(rebuild.exchange(&exchange.to_bytes())?, *exchange);
            }
        }
        rebuild.finish()
    }
}

fn ledger_with_three_mails(world: &TestSigners) -> MemoryLedger {
    let mut ledger = MemoryLedger::new();
    ledger.order(
        world,
        after(10),
        &[world.command(1, Verdict::Released), world.command(2, Verdict::Refused)],
    );
    ledger.order(world, after(11), &[world.command(3, Verdict::Withdrawn)]);
    ledger
}

type Corruption<'a> = &'a dyn Fn(&mut Snapshot);

#[test]
fn a_snapshot_with_any_record_changed_is_refused() {
    let world = TestSigners::new();
    let original = ledger_with_three_mails(&world).snapshot();
    assert_eq!(original.rebuild(&world).unwrap().log.root(), original.state.log.root());
    let corruptions: [(&str, Corruption<'_>); 19] = [
        ("a verdict", &|snapshot| snapshot.blocks[0].0.leaves[0].verdict = Verdict::Withdrawn),
        ("the first block left out", &|snapshot| _ = snapshot.blocks.remove(0)),
        ("the last block left out", &|snapshot| _ = snapshot.blocks.pop()),
        ("an exchange left out", &|snapshot| _ = snapshot.blocks[0].1.remove(0)),
        ("the last exchange left out", &|snapshot| _ = snapshot.blocks[1].1.pop()),
        ("exchanges in another order", &|snapshot| snapshot.blocks[0].1.reverse()),
        ("an exchange twice", &|snapshot| {
            let again = snapshot.blocks[1].1[0].clone();
            snapshot.blocks[1].1.push(again);
        }),
        ("an NRO", &|snapshot| snapshot.blocks[0].1[1].nro.push(0)),
        ("evidence", &|snapshot| snapshot.blocks[0].1[1].evidence = Some(vec![1])),
        ("evidence left out", &|snapshot| snapshot.blocks[0].1[1].evidence = None),
        ("a block's time", &|snapshot| snapshot.blocks[1].0.time = after(12)),
        ("a block's index", &|snapshot| snapshot.blocks[1].0.index = snapshot.blocks[0].0.index),
        ("a block's head", &|snapshot| snapshot.blocks[0].0.header_digest = Digest::of(b"another head")),
        ("a block's history", &|snapshot| snapshot.blocks[0].0.history = Digest::of(b"another history")),
        ("the state's head", &|snapshot| snapshot.state.header_digest = Digest::of(b"another head")),
        ("the state's history", &|snapshot| snapshot.state.history = Digest::of(b"another history")),
        ("the state's sequence", &|snapshot| snapshot.state.sequence = 1),
        ("the state's time", &|snapshot| snapshot.state.time = after(12)),
        ("the state's log", &|snapshot| snapshot.state.log = fairpost_proto::merkle::MerkleFrontier::new()),
    ];
    for (case, change) in corruptions {
        let mut snapshot = original.clone();
        change(&mut snapshot);
        let result = snapshot.rebuild(&world);
        assert!(matches!(result, Err(Error::Inconsistent(_))), "{case}: {result:?}");
    }
}

#[test]
fn the_history_digest_binds_leaves_to_their_entries() {
    let world = TestSigners::new();
    let (mut ledger, command) = (MemoryLedger::new(), world.command(1, Verdict::Released));
    // The second entry repeats the command, so it has no leaf.
    for _ in 0..2 {
        ledger.order(&world, after(10), std::slice::from_ref(&command));
    }
    let original = ledger.snapshot();
    let corruptions: [(&str, bool, Corruption<'_>); 5] = [
        ("nothing", true, &|_| {}),
        ("an exchange under the next entry", false, &|snapshot| {
            let (block, exchanges) = &mut snapshot.blocks[0];
            let moved = (std::mem::take(&mut block.leaves), std::mem::take(exchanges));
            (snapshot.blocks[1].0.leaves, snapshot.blocks[1].1) = moved;
        }),
        ("the last head", false, &|snapshot| {
            snapshot.blocks[1].0.header_digest = Digest::of(b"another head")
        }),
        ("the time of an entry that decides nothing", false, &|snapshot| {
            snapshot.blocks[1].0.time = after(11)
        }),
        ("the Raft index", true, &|snapshot| snapshot.blocks[1].0.index += 1),
    ];
    for (case, keeps_history, corrupt) in corruptions {
        let mut snapshot = original.clone();
        corrupt(&mut snapshot);
        snapshot.recompute_digests();
        // The snapshot is consistent, and has the log root that a quorum has signed.
        let rebuilt = snapshot.rebuild(&world).unwrap();
        assert_eq!(rebuilt.log.root(), original.state.log.root(), "{case}");
        assert_eq!(rebuilt.history == original.state.history, keeps_history, "{case}");
    }
}

#[test]
fn a_history_is_a_digest_that_others_can_compute() {
    let (digest, time) = (|byte| Digest::new([byte; 32]), Timestamp::from_seconds(5).unwrap());
    let (exchange, round, verdict) = (ExchangeId::new([1; 32]), VotingRound::FIRST, Verdict::Released);
    let leaf = Leaf { exchange, round, verdict, time, nro: digest(2), evidence: Some(digest(3)) };
    let (log_root, head, leaves, history) = (digest(4), digest(5), vec![leaf], digest(0));
    let block = AppliedEntryRecord {
        sequence: 2,
        index: 9,
        time,
        log_size: 1,
        log_root,
        header_digest: head,
        leaves,
        history,
        raised_level: None,
        revocations: vec![],
    };
    let expected = "17cefc02e0dc92b5fd862e47eb95e98e352c4392a1002fe89ce7884ead867de7";
    assert_eq!(block.chained_history(&digest(6)).to_string(), expected);
}

#[test]
fn surplus_snapshot_records_are_refused_at_once() {
    let world = TestSigners::new();
    let (original, mut ledger) = (ledger_with_three_mails(&world), ledger_with_three_mails(&world));
    ledger.order(&world, after(11), &[world.command(1, Verdict::Refused)]);
    let snapshot = Snapshot { state: original.state, ..ledger.snapshot() };
    let error = snapshot.rebuild(&world).unwrap_err().to_string();
    assert!(
        error.contains("received block 3 of a snapshot, but the snapshot declares that block 2 is its last"),
        "{error}"
    );
}

#[test]
fn a_snapshot_may_lack_evidence_only_after_retention() {
    let world = TestSigners::new();
    let mut ledger = ledger_with_three_mails(&world);
    let due = after(10).plus(world.view.parameters().retention);
    ledger.order(&world, due, &[world.command(1, Verdict::Refused)]);
    let rebuild_erased = |erased_at: Timestamp, block: usize| {
        let mut snapshot = ledger.snapshot();
        snapshot.blocks[block].1[0] = snapshot.blocks[block].1[0].clone().without_evidence(erased_at);
        snapshot.rebuild(&world)
    };
    rebuild_erased(due, 0).unwrap();
    let too_early = Timestamp::from_millis(due.millis() - 1).unwrap();
    for (erased_at, block) in
        [(too_early, 0), (due, 1), (Timestamp::from_millis(due.millis() + 1).unwrap(), 0)]
    {
        let error = rebuild_erased(erased_at, block).unwrap_err().to_string();
        assert!(error.contains("deletion is allowed only"), "{error}");
    }
    // A sender of the ledger before the last entry may have erased the evidence that was due at that entry's time.
    let mut older_snapshot = ledger_with_three_mails(&world).snapshot();
    older_snapshot.blocks[0].1[0] = older_snapshot.blocks[0].1[0].clone().without_evidence(due);
    older_snapshot.rebuild(&world).unwrap_err();
    older_snapshot.rebuild_until(&world, due).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn no_order_of_commands_decides_an_exchange_twice(
        batches in prop::collection::vec(
            (prop::collection::vec((1_u8..4, 0_usize..4), 1..5), 0_u64..600), 1..6)
    ) {
        let world = TestSigners::new();
        let (mut one, mut other) = (MemoryLedger::new(), MemoryLedger::new());
        let mut time = 0;
        let mut first_verdicts: HashMap<ExchangeId, Verdict> = HashMap::new();
        for (commands, step) in batches {
            time += step;
            let commands: Vec<ClientCommand> = commands
                .into_iter()
                .map(|(number, verdict)| world.command(number, Verdict::ALL[verdict]))
                .collect();
            let entry = world.entry(1, &one.state, after(time), &commands);
            let (outcomes, other_outcomes) = (one.apply(&world, &entry).unwrap(), other.apply(&world, &entry).unwrap());
            prop_assert_eq!(format!("{outcomes:?}"), format!("{other_outcomes:?}"));
            for (id, exchange) in &one.exchanges {
                prop_assert_eq!(*first_verdicts.entry(*id).or_insert(exchange.leaf.verdict), exchange.leaf.verdict);
            }
        }
        prop_assert_eq!(one.state.log.root(), other.state.log.root());
        prop_assert_eq!(one.state.log.size() as usize, one.exchanges.len());
    }
}

#[test]
fn nothing_is_recorded_under_a_revoked_certificate() {
    let world = TestSigners::new();
    let mut ledger = MemoryLedger::new();
    let command = |number, verdict| Command::Party(world.command(number, verdict));
    let commands = [command(1, Verdict::Released), world.revocation(&world.recipient, 2)];
    let outcomes = ledger.order(&world, after(1), &commands);
    assert!(matches!(outcomes[..], [Decided { .. }, NotRevoked(_)]), "{outcomes:?}");

    let commands = [
        world.revocation(&world.recipient, 3),
        command(2, Verdict::Released),
        command(3, Verdict::Withdrawn),
    ];
    let outcomes = ledger.order(&world, after(2), &commands);
    // The sender's withdrawal still counts, and recorded verdicts stay.
    assert!(matches!(outcomes[..], [Revoked(_), ReliesOnRevoked(_), Decided { .. }]), "{outcomes:?}");
    let commands =
        [world.revocation(&world.recipient, 3), command(1, Verdict::Released), command(2, Verdict::Refused)];
    let outcomes = ledger.order(&world, after(3), &commands);
    assert!(matches!(outcomes[..], [Revoked(_), Decided { .. }, ReliesOnRevoked(_)]), "{outcomes:?}");
    let revocations: Vec<_> = ledger.blocks.iter().map(|block| block.revocations.len()).collect();
    assert_eq!(revocations, [0, 1, 0], "a repeated revocation is not recorded");
    for block in &ledger.blocks {
        assert_eq!(AppliedEntryRecord::parse(&block.to_bytes()).unwrap(), *block);
    }
    // A mail expires even if its sender's certificate is revoked.
    ledger.order(&world, after(4), &[world.revocation(&world.sender, 3)]);
    let outcomes = ledger.order(&world, after(LIFETIME + 3600), &[command(2, Verdict::Expired)]);
    assert!(matches!(outcomes[..], [Decided { .. }]), "{outcomes:?}");
}

#[test]
fn a_lookup_has_no_revocations_by_default() {
    struct OutcomesOnly;

    impl MailOutcomeLookup for OutcomesOnly {
        type Error = ();

        fn standing(&self, _: &ExchangeId) -> Result<Option<RecordedMailOutcome>, ()> {
            Ok(None)
        }
    }

    assert!(!OutcomesOnly.has_revocations());
    assert_eq!(OutcomesOnly.is_revoked(&Digest::of(b"certificate")), Ok(false));
}
