//! Tests how a member merges other members' lists of revocations, and the file in which it stores the result.

use std::io::ErrorKind;
use std::sync::Arc;

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::log_entry::Command;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_witness::epoch::revocations::{DatedRevocation, Listing, RevocationList, Source, is_complete};

use super::collector::Collector;
use super::*;
use crate::testing::{TestSigners, after};

/// Later than every epoch in which the test's revocation is authorized.
const EPOCH_WITHOUT_SIGNERS: u32 = 2;

fn signed_revocation(world: &TestSigners, approvals: usize) -> (Digest, Vec<u8>) {
    let Command::Revoke(approved) = world.revocation(&world.sender, approvals) else {
        panic!("expected a revocation command")
    };
    (ApprovedRevocation::parse(&approved).unwrap().revocation().certificate, approved)
}

/// A collector that has verified one revocation, and the digest of the revoked certificate.
async fn collector(world: &TestSigners) -> (Collector, Digest) {
    let collector = Collector::new(Arc::new(world.trust_after_a_change()), None, &RevocationList::new());
    let (certificate, approved) = signed_revocation(world, 3);
    collector.verify(Source { epoch: 0, member: 0 }, vec![(certificate, approved)]).await.unwrap();
    (collector, certificate)
}

fn listing(dates: impl Into<RevocationDates>) -> Listing {
    Listing { dates: Arc::new(dates.into()), is_complete: true, has_ended: true, ..Listing::default() }
}

#[tokio::test]
async fn one_member_revokes_nothing_without_authority() {
    let world = TestSigners::new();
    let ((collector, certificate), source) = (collector(&world).await, Source { epoch: 0, member: 3 });
    for invalid in
        [signed_revocation(&world, 2), (Digest::of(b"another certificate"), signed_revocation(&world, 3).1)]
    {
        collector.verify(source, vec![invalid]).await.unwrap_err();
    }
    // Adds one more member's listing, and tells whether the revocation is then merged.
    let is_merged = |(epoch, member), oldest_epoch| {
        let mut list = RevocationList::new();
        collector.put(Source { epoch, member }, listing([(certificate, after(5))]));
        collector.merge_into(&mut list, oldest_epoch);
        list.contains_key(&certificate)
    };
    assert!(is_merged((0, 3), 0));
    assert!(!is_merged((0, 3), EPOCH_WITHOUT_SIGNERS));
    assert!(!is_merged((1, 2), EPOCH_WITHOUT_SIGNERS), "each epoch may have a Byzantine member");
    assert!(is_merged((0, 1), EPOCH_WITHOUT_SIGNERS));
}

#[tokio::test]
async fn one_member_cannot_change_a_revocations_date() {
    for false_date in [after(1), after(9)] {
        let ((collector, certificate), mut list) =
            (collector(&TestSigners::new()).await, RevocationList::new());
        collector.put(Source { epoch: 0, member: 3 }, listing([(certificate, false_date)]));
        for member in 0..2 {
            collector.put(Source { epoch: 0, member }, listing([(certificate, after(5))]));
            collector.merge_into(&mut list, 0);
        }
        assert_eq!(list[&certificate].revoked_at, after(5));
    }
}

#[test]
fn completeness_takes_a_quorum_or_agreeing_peers() {
    let trust = TestSigners::new().trust_after_a_change();
    let is_complete_with = |epoch, others: usize, last_listing: Listing| {
        let listings = vec![listing([]); others].into_iter().chain([last_listing]);
        let listings = (0..).map(|member| Source { epoch, member }).zip(listings).collect();
        is_complete((trust.view_of(0).unwrap(), trust.view()), &listings, &RevocationList::new())
    };
    for (epoch, others) in [(0, 2), (1, 1)] {
        assert!(
            is_complete_with(epoch, others, listing([])) && !is_complete_with(epoch, others - 1, listing([]))
        );
        assert!(!is_complete_with(epoch, others, Listing { is_complete: false, ..listing([]) }));
    }
    assert!(!is_complete_with(0, 2, Listing { has_ended: false, ..listing([]) }));
    assert!(
        !is_complete_with(1, 1, listing([(Digest::of(b"unconfirmed"), after(5))])),
        "a peer's list with an unmerged revocation does not count"
    );
}

#[test]
fn the_revocation_file_is_stable_and_detects_damage() {
    const VECTOR: &str = "a300781b66616972706f73742f7265766f636174696f6e2d66696c652f763101582b818358200707\
        0707070707070707070707070707070707070707070707070707070707071903e843616263025820\
        beb1b1d7584a6f3fe79313aadbc38b813f9667744ced06c677299253197b0f40";
    let (dir, since) = (tempfile::tempdir().unwrap(), Timestamp::from_millis(1000).unwrap());
    let list = RevocationList::from([(
        Digest::new([7; 32]),
        DatedRevocation { revoked_at: since, approved: "abc".into() },
    )]);
    list_file::write(dir.path(), &list).unwrap();
    assert_eq!(list_file::read(dir.path()).unwrap(), Some(list));
    let bytes = std::fs::read(list_file::path(dir.path())).unwrap();
    assert_eq!(hex::encode(&bytes), VECTOR);
    for offset in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[offset] ^= 1;
        std::fs::write(list_file::path(dir.path()), damaged).unwrap();
        assert_eq!(list_file::read(dir.path()).unwrap_err().kind(), ErrorKind::InvalidData, "byte {offset}");
    }
}
