use std::collections::BTreeSet;
use std::path::Path;

use fairpost_proto::log_entry::Entry;
use fairpost_proto::merkle;
use fairpost_proto::misconduct::VerdictVote;
use fairpost_witness::ledger::LedgerState;

use super::*;
use crate::signing::voting_round_validation;
use crate::store::{Database, MemoryBudget};
use crate::testing::{Files, LedgerMessages, Opened, TestSigners, after, open};

/// A member's witness store and misbehaviour recorder. Reopening it simulates a restart.
struct Node {
    blame: MisbehaviorReporter,
    stop: watch::Sender<bool>,
    running: tokio::task::JoinHandle<Result<(), store::Error>>,
    files: Files,
}

impl Node {
    async fn open(folder: &Path, world: &TestSigners) -> Self {
        let Opened { store, files, .. } = open(folder, world, 0).await;
        let options = Options { trust: Arc::new(world.trust()), clock: || after(20) };
        let (service, blame) = MisbehaviorRecorder::open(options, store).unwrap();
        let (stop, stopped) = watch::channel(false);
        Self { blame, stop, running: tokio::spawn(service.run(stopped)), files }
    }

    /// Shuts down cleanly, so that the store is flushed and can be reopened.
    async fn close(self) {
        self.stop.send_replace(true);
        self.running.await.unwrap().unwrap();
        assert_eq!(self.blame.flush().await, Err(ShuttingDownError));
        drop(self.blame);
        self.files.close().await;
    }
}

fn kinds(blame: &MisbehaviorReporter) -> Vec<(KeyId, MisbehaviorKind, u64)> {
    blame.records().iter().map(|record| (record.member, record.kind, record.count)).collect()
}

#[tokio::test]
async fn votes_that_contradict_each_other_convict_and_others_do_not() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::open(folder.path(), &world).await;
    let (blame, trust) = (&node.blame, world.trust());
    let other_root = |vote: &mut Vote| vote.log_root = Digest::of(b"another root");
    let honest = || world.vote(2, 7, |_| {});
    assert_eq!((blame.is_blamed(2), blame.names()), (false, vec![]));

    // Votes of two members, a forged vote, and votes for different clusters or log sizes convict nobody.
    blame.votes([honest(), world.vote(1, 7, other_root)]);
    let forged = Signed::sign(*world.vote(2, 7, other_root).payload(), world.key(2), &world.identities[3]);
    blame.votes([honest(), forged]);
    let other_cluster = world.vote(2, 7, |vote| vote.cluster = fairpost_proto::ids::ClusterId::new([1; 32]));
    assert!(!blame.convict(Equivocation::Roots(Box::new([honest(), other_cluster]))));
    assert!(!blame.convict(Equivocation::Roots(Box::new([honest(), world.vote(2, 8, other_root)]))));
    assert_eq!(kinds(blame), []);

    for _ in 0..3 {
        blame.votes([world.vote(2, 7, other_root), honest()]);
    }
    assert_eq!(
        kinds(blame),
        [(world.key(2), MisbehaviorKind::Roots, 1)],
        "one contradiction, however often it is seen"
    );
    assert_eq!((blame.is_blamed(2), blame.is_blamed(1), blame.names()), (true, false, vec!["n3".to_owned()]));
    blame.votes([honest(), world.vote(2, 7, |vote| vote.ballot = Digest::of(b"another ballot"))]);
    blame.votes([world.vote(2, 9, |_| {}), world.vote(2, 9, other_root)]);

    let leaf = |verdict| world.leaf(1, verdict, after(3));
    let verdict_vote = |verdict| {
        let ballot = [leaf(verdict).hash()];
        let vote = world.vote(2, 7, |vote| vote.ballot = merkle::root(&ballot));
        VerdictVote { leaf: leaf(verdict), vote, proof: merkle::inclusion(&ballot, 0).unwrap() }
    };
    let both = [Verdict::Released, Verdict::Expired].map(verdict_vote);
    assert!(blame.convict(Equivocation::Leaves(Box::new(both.clone()))));
    assert!(!blame.convict(Equivocation::Leaves(Box::new(both))));
    let head = |time| {
        let (batch, previous) = (Digest::of(b"batch"), Digest::of(b"previous"));
        let cluster = world.view.cluster();
        world.sign(
            2,
            EntryHeader { cluster, epoch: 0, term: 3, sequence: 4, previous, time: after(time), batch },
        )
    };
    blame.entries([head(1), head(2)]);
    blame.entries([head(1), head(1)]);
    let culprit = world.key(2);
    let expected = [
        (MisbehaviorKind::Leaves, 1),
        (MisbehaviorKind::Roots, 2),
        (MisbehaviorKind::Entries, 1),
        (MisbehaviorKind::Ballots, 1),
    ];
    assert_eq!(kinds(blame), expected.map(|(kind, count)| (culprit, kind, count)));
    for record in blame.records() {
        let proof = Misconduct::parse(&record.evidence);
        assert_eq!(proof.is_ok(), record.kind.is_transferable(), "{:?}", record.kind);
        let Ok(proof) = proof else { continue };
        let conviction = misconduct::verify(&proof, &trust).unwrap();
        assert!(
            matches!(&conviction.culprit, Culprit::Member { name, .. } if name == "n3"),
            "{conviction:?}"
        );
        assert_eq!(conviction.subject, record.subject);
    }
    node.close().await;
}

#[tokio::test]
async fn only_the_proposer_of_an_invalid_opening_is_blamed() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::open(folder.path(), &world).await;
    let statements = |round| [0, 1, 2].map(|member| world.statement(member, (1, round), after(40), |_| {}));
    let opening = |round| world.opening(1, &statements(round), &[]);
    let entry_by =
        |leader, commands: &[Command]| world.entry(leader, &LedgerState::empty(), after(50), commands);
    let check_entry = |bytes: &[u8]| voting_round_validation::check_entry(&world.view, &node.blame, bytes);
    let party = Command::from(world.command(1, Verdict::Released));
    // Only the ledger can tell that these valid openings are needless or skip rounds, so nobody is blamed.
    check_entry(&entry_by(2, &[Command::Round(opening(2)), party.clone(), Command::Round(opening(9))]));
    let mut forged = opening(2);
    *forged.statements[1].last_mut().unwrap() ^= 1;
    let forged = Command::Round(forged);
    // An entry that is forged or truncated blames nobody.
    let entry = entry_by(2, &[party.clone(), forged.clone()]);
    let parsed = Entry::parse(&entry).unwrap();
    let forged_head = Signed::sign(*parsed.head.payload(), *parsed.head.signer(), &world.identities[3]);
    let batch = fairpost_proto::log_entry::write_batch(&parsed.commands);
    check_entry(&fairpost_proto::log_entry::write(&forged_head, &batch));
    check_entry(&entry[..entry.len() - 1]);
    assert_eq!(kinds(&node.blame), []);
    check_entry(&entry);
    check_entry(&entry);
    assert_eq!(kinds(&node.blame), [(world.key(2), MisbehaviorKind::Opening, 1)], "repeats count once");
    let record = node.blame.records().remove(0);
    let evidence = fairpost_proto::cbor::Writer::new()
        .array(2)
        .bytes(parsed.head.bytes())
        .bytes(&forged.to_bytes())
        .finish();
    assert_eq!(record.evidence, evidence);
    assert!(node.blame.watch_convicted().borrow().is_empty(), "an invalid opening convicts nobody");
    node.close().await;
}

#[tokio::test]
async fn repeated_offences_leave_one_record_per_kind() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::open(folder.path(), &world).await;
    let flood = 3 * PLACES as u64;
    for number in 1..=flood {
        let exchange = ExchangeId::new([number as u8; 32]);
        node.blame.share(1, &exchange, Verdict::Released, &number.to_be_bytes());
        node.blame.malformed_share(3, &exchange, &"x".repeat(10_000), &vec![7; 100_000]);
        node.blame.signature(1, format!("vote {number}"), &number.to_be_bytes());
        let roots =
            [b"one", b"two"].map(|root| world.vote(1, number, |vote| vote.log_root = Digest::of(root)));
        node.blame.votes(roots);
    }
    let records = node.blame.records();
    let found: Vec<_> = records.iter().map(|record| (record.kind, record.count)).collect();
    let expected =
        [(MisbehaviorKind::Roots, flood), (MisbehaviorKind::Share, flood), (MisbehaviorKind::Vote, flood)];
    assert!(expected.iter().all(|record| found.contains(record)) && found.len() == 4, "{found:?}");
    let first = records.iter().find(|record| record.kind == MisbehaviorKind::Vote).unwrap();
    assert_eq!((first.subject.as_str(), first.evidence.as_slice()), ("vote 1", &1_u64.to_be_bytes()[..]));
    let malformed = records.iter().find(|record| record.member == world.key(3)).unwrap();
    assert!(
        malformed.evidence.len() == MAX_MALFORMED_BYTES && malformed.subject.len() <= MAX_SUBJECT_BYTES,
        "{malformed:?}"
    );
    {
        let state = node.blame.0.state.lock();
        assert_eq!(
            (state.recent_offences.oldest_first.len(), state.recent_offences.ids.len()),
            (PLACES, PLACES)
        );
        assert!(state.dirty_keys.len() <= 4);
    }
    node.close().await;
}

#[tokio::test]
async fn blame_and_its_clearing_survive_a_restart() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    // An older version's store, without the column for blame.
    let columns: Vec<_> = Store::COLUMNS.iter().copied().filter(|column| column.name() != "blamed").collect();
    let database =
        Database::open(&folder.path().join("witness"), &columns, &MemoryBudget::new(8 << 20)).unwrap();
    drop(database);

    let node = Node::open(folder.path(), &world).await;
    node.blame.share(2, &ExchangeId::new([1; 32]), Verdict::Released, b"bad");
    node.blame.votes([world.vote(3, 7, |_| {}), world.vote(3, 7, |vote| vote.log_root = Digest::of(b"x"))]);
    node.blame.flush().await.unwrap();
    let records = node.blame.records();
    assert_eq!(records.len(), 2);
    assert_eq!(*node.blame.watch_convicted().borrow(), BTreeSet::from([3]), "a bad share proves nothing");
    node.close().await;

    let node = Node::open(folder.path(), &world).await;
    assert_eq!(node.blame.records(), records);
    let blamed = [0, 1, 2, 3].map(|member| node.blame.is_blamed(member));
    assert_eq!(blamed, [false, false, true, true]);
    node.blame.share(2, &ExchangeId::new([2; 32]), Verdict::Released, b"worse");
    let operator = KeyId::new([9; 32]);
    let mut convicted = node.blame.watch_convicted();
    assert_eq!(*convicted.borrow_and_update(), BTreeSet::from([3]));
    assert_eq!(node.blame.clear(world.key(3), operator).await, Ok(1));
    assert_eq!(node.blame.clear(world.key(1), operator).await, Ok(0));
    assert!(!node.blame.is_blamed(3));
    assert!(convicted.has_changed().unwrap() && convicted.borrow().is_empty());
    node.close().await;

    let node = Node::open(folder.path(), &world).await;
    assert_eq!((node.blame.is_blamed(2), node.blame.is_blamed(3)), (true, false));
    let record = &node.blame.records()[0];
    assert_eq!(
        (record.count, record.evidence.as_slice()),
        (2, &b"bad"[..]),
        "the first evidence is kept, and all offences are counted"
    );
    let cleared = AccusationClearedRecord { time: after(20), by: operator, records: 1 };
    assert_eq!(node.blame.cleared(), [(world.key(3), cleared)]);
    node.close().await;
}
