//! Tests of what the witness store persists, and how it is interpreted.

use std::fs;

use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::signing::persistent_state::{
    ReceiptArrivalRecord, StoredBallot, StoredPaxosPromise, digest_of_block,
};
use fairpost_witness::signing::safety_rules;
use fairpost_witness::signing::vote_tally::{Tally, VoteBitmap};

use super::*;
use crate::host::clock;
use crate::keys::KeyShareProvider as _;
use crate::store::ColumnFamilySpec;
use crate::testing::MemoryLedger;

/// Opens a new store. Its directory is deleted when the returned guard is dropped.
async fn new_store(world: &TestSigners) -> (Store, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    (open(folder.path(), world, 0).await.store, folder)
}

/// The block of an entry that gives exchange 1 this verdict.
fn block_with(world: &TestSigners, verdict: Verdict) -> AppliedEntryRecord {
    let mut ledger = MemoryLedger::new();
    ledger.order(world, after(10), &[world.command(1, verdict)]);
    ledger.blocks.remove(0)
}

/// Stores a certificate for a block's only leaf.
async fn certify(store: &Store, block: &AppliedEntryRecord) {
    store.put_certificates(&[(Tally::new(block.clone()), VoteBitmap::of(1, [0]))]).await.unwrap();
}

#[tokio::test]
async fn a_share_without_its_store_does_not_sign() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let state = async || {
        let Opened { store, state, files, .. } = open(folder.path(), &world, 0).await;
        drop(store);
        files.close().await;
        state
    };
    assert_eq!(state().await, SigningState::Enabled, "the first use binds share and store");
    assert_eq!(state().await, SigningState::Enabled, "the binding survives a restart");
    let (store, moved_store) = (folder.path().join("witness"), folder.path().join("away"));
    fs::rename(&store, &moved_store).unwrap();
    assert!(matches!(state().await, SigningState::StoreLost { found: None, .. }));
    fs::remove_dir_all(&store).unwrap();
    fs::rename(&moved_store, &store).unwrap();
    assert_eq!(state().await, SigningState::Enabled);
    assert!(open(folder.path(), &world, 0).await.share.witness().is_some());
}

#[tokio::test]
async fn a_share_from_a_backup_never_signs() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let path = folder.path().join("share.toml");
    KeyShareFile::create_to_deal(&path, &world.view, "n1", &world.shares[0]).unwrap();
    for _ in 0..2 {
        let Opened { store, share, state, files } = open(folder.path(), &world, 0).await;
        assert!(matches!(state, SigningState::StoreLost { found: None, .. }), "{state:?}");
        assert!(share.share().is_some(), "the share can still be dealt in a resharing");
        drop(store);
        files.close().await;
    }
}

#[tokio::test]
async fn a_stored_ballot_applies_only_to_its_own_leaves() {
    let world = TestSigners::new();
    let (store, _folder) = new_store(&world).await;
    let (chosen, other) = (block_with(&world, Verdict::Released), block_with(&world, Verdict::Withdrawn));
    let leaves = VoteBitmap::of(1, [0]);
    store.choose(&[(chosen.clone(), leaves.clone())], &[]).await.unwrap();
    assert_eq!(store.own_ballot(&chosen).unwrap(), Some(StoredBallot { signature_number: 1, leaves }));
    assert_eq!(store.own_ballot(&other).unwrap(), None, "the same sequence, another block");
    let in_other_log = AppliedEntryRecord { log_root: Digest::of(b"other leaves before"), ..chosen.clone() };
    assert_eq!(store.own_ballot(&in_other_log).unwrap(), None, "the same leaves, another log");
    assert_eq!(store.last_voted_sequence().unwrap(), 1);
    let exchange = chosen.leaves[0].exchange;
    assert_eq!(
        store.prior_signatures(&exchange, VotingRound::FIRST).unwrap().voted,
        Some(chosen.leaves[0].hash())
    );
}

#[tokio::test]
async fn the_latest_ballot_never_goes_back() {
    let world = TestSigners::new();
    let (store, _folder) = new_store(&world).await;
    for (time, leaves) in
        [(50, VoteBitmap::of(1, [0])), (20, VoteBitmap::of(1, [0])), (90, VoteBitmap::none(1))]
    {
        let block = AppliedEntryRecord { time: after(time), ..block_with(&world, Verdict::Released) };
        store.choose(&[(block, leaves)], &[]).await.unwrap();
        assert_eq!(store.latest_ballot_time().unwrap(), after(50));
    }
}

#[tokio::test]
async fn a_receipts_first_arrival_time_is_kept() {
    let (store, _folder) = new_store(&TestSigners::new()).await;
    let exchange = ExchangeId::new([9; 32]);
    assert_eq!(store.receipt(&exchange).unwrap(), None);
    let now = clock::now();
    let receipt = |seen, signed: &[u8]| ReceiptArrivalRecord {
        seen_at: seen,
        nro_and_nrr: Some((b"nro".to_vec(), signed.to_vec())),
    };
    for (seen, signed) in [(now, &b"first"[..]), (after(0), b"second")] {
        store.put_receipt(&exchange, &receipt(seen, signed)).await.unwrap();
        assert_eq!(store.receipt(&exchange).unwrap(), Some(receipt(now, b"first")));
    }
    // Nor does a ballot overwrite it with the time at which it saw the receipt.
    store.choose(&[], &[(exchange, after(5)), (ExchangeId::new([8; 32]), after(6))]).await.unwrap();
    assert_eq!(store.receipt(&exchange).unwrap(), Some(receipt(now, b"first")));
    let arrival_only = ReceiptArrivalRecord { seen_at: after(6), nro_and_nrr: None };
    assert_eq!(store.receipt(&ExchangeId::new([8; 32])).unwrap(), Some(arrival_only));
}

#[tokio::test]
async fn a_certificate_of_another_log_is_known() {
    let world = TestSigners::new();
    let (store, _folder) = new_store(&world).await;
    let mut ledger = MemoryLedger::new();
    ledger.order(&world, after(10), &[world.command(1, Verdict::Released)]);
    let statements = [0, 1, 2].map(|member| world.statement(member, (1, 2), after(40), |_| {}));
    let opening = Command::Round(world.opening(1, &statements, &[Verdict::Withdrawn]));
    ledger.order(&world, after(41), &[opening]);
    let exchange = ledger.blocks[0].leaves[0].exchange;
    assert_eq!(store.certificate_location(&exchange).unwrap(), None);
    for (index, expected) in [(1, 2), (0, 2)] {
        certify(&store, &ledger.blocks[index]).await;
        let certified = store.certificate_location(&exchange).unwrap().unwrap();
        assert_eq!(certified.round.get(), expected, "the highest round, whichever came last");
        assert_eq!(
            (certified.sequence, certified.block_digest, certified.leaf_index),
            (2, digest_of_block(&ledger.blocks[1]), 0)
        );
    }
}

#[tokio::test]
async fn entries_with_the_same_log_root_do_not_share_votes() {
    let world = TestSigners::new();
    let (store, _folder) = new_store(&world).await;
    let mut ledger = MemoryLedger::new();
    ledger.order(&world, after(1), &[1, 2].map(|number| world.command(number, Verdict::Released)));
    // On another branch, the first of the two leaves was in the previous entry.
    let both_leaves = ledger.blocks[0].clone();
    let second = AppliedEntryRecord { leaves: both_leaves.leaves[1..].to_vec(), ..both_leaves.clone() };
    certify(&store, &second).await;
    let certified = store.certificate_location(&second.leaves[0].exchange).unwrap().unwrap();
    assert_eq!(store.saved_block(certified.sequence, &certified.block_digest).unwrap(), Some(second));
    assert_eq!(store.saved_block(certified.sequence, &digest_of_block(&both_leaves)).unwrap(), None);
}

#[tokio::test]
async fn votes_statements_and_acknowledgements_share_one_counter() {
    let world = TestSigners::new();
    let (store, _folder) = new_store(&world).await;
    let block = block_with(&world, Verdict::Released);
    let (first, second) = (block.leaves[0], round(2));
    store.choose(&[(block, VoteBitmap::none(1))], &[]).await.unwrap();
    let certificate = Some(world.certificate(first, &[0, 1, 2]));
    let promise =
        StoredPaxosPromise { signature_number: 0, certificate, receipt: Some(after(9)), clock: after(12) };
    assert_eq!(store.state(&first.exchange, second, promise, &[]).await.unwrap().signature_number, 2);
    let leaf = Leaf { round: second, ..first };
    store.acknowledge(&[leaf]).await.unwrap();
    assert_eq!(store.acknowledged_leaf(&leaf.exchange, second).unwrap(), Some((3, leaf.hash())));
    let stored_promise = store.stored_promise(&leaf.exchange, second).unwrap().unwrap();
    assert_eq!(
        (stored_promise.signature_number, stored_promise.receipt, stored_promise.clock),
        (2, Some(after(9)), after(12))
    );
    stored_promise.certificate.unwrap().check(&world.view).unwrap();
    let expected = safety_rules::PriorSignatures {
        voted: None,
        acknowledged: Some(leaf.hash()),
        promised: Some(second),
    };
    assert_eq!(store.prior_signatures(&leaf.exchange, second).unwrap(), expected);
    assert_eq!(store.prior_signatures(&leaf.exchange, VotingRound::FIRST).unwrap().acknowledged, None);
}

#[tokio::test]
async fn latest_signatures_are_stored_along_with_other_writes() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let Opened { store, files, .. } = open(folder.path(), &world, 0).await;
    let signed = [1, 2, 3].map(|member| world.vote(member, 3, |_| {}).bytes().to_vec());
    store.note(world.key(1), 3, &signed[0]);
    store.choose(&[], &[]).await.unwrap();
    store.note(world.key(2), 3, &signed[1]);
    store.put_certificates(&[]).await.unwrap();
    store.note(world.key(3), 3, &signed[2]);
    drop(store);
    files.close().await;
    let Opened { store, .. } = open(folder.path(), &world, 0).await;
    assert_eq!([1, 2].map(|member| store.newest(&world.key(member)).unwrap()), signed[..2]);
    assert_eq!(store.newest(&world.key(3)), None, "nothing was written since");
}

#[tokio::test]
async fn a_store_of_an_earlier_version_opens() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let old_columns = Store::COLUMNS.iter().copied().filter(|column| column.name() != "newest");
    let old_columns: Vec<ColumnFamilySpec> = old_columns.collect();
    drop(Database::open(&folder.path().join("witness"), &old_columns, &MemoryBudget::new(8 << 20)).unwrap());
    let store = open(folder.path(), &world, 0).await.store;
    assert_eq!((store.newest(&world.key(1)), store.longest_signed_log().unwrap()), (None, None));
}
