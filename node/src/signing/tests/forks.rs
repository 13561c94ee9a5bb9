//! Tests of a forked log, and of when a member that is alone on its branch truncates it.

use bytes::Bytes;
use fairpost_proto::ids::{Digest, Span, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_witness::ledger::{LedgerState, MailOutcomeLookup as _};
use fairpost_witness::signing::persistent_state::ReceiptArrivalRecord;

use super::cluster::{Cluster, Fault, MEMBERS, Member, apply_entry};
use super::*;
use crate::api::peer;
use crate::consensus::state_machine_trait::{AppliedPosition, SnapshotRecords, SnapshotStager as _};
use crate::signing::collect_signature_shares;
use crate::signing::store::ForkedLogEntry;

impl Cluster {
    /// Applies a different entry at the next log index for each group of members, with the group's command.
    pub(super) async fn fork(&self, groups: &[(&[usize], (u8, Verdict))]) {
        let mut last_state = self.net.last_state.lock().await;
        let previous_state = last_state.take().unwrap_or_else(LedgerState::empty);
        let index = self.net.record_first_seen(after(10));
        for (members, (number, verdict)) in groups {
            let entry =
                self.world.entry(0, &previous_state, after(10), &[self.world.command(*number, *verdict)]);
            self.apply(members, index, entry).await;
        }
        *last_state = Some(self.members[0].ledger.state());
    }

    async fn apply(&self, members: &[usize], index: u64, entry: Vec<u8>) {
        let machines = self.net.machines.lock().clone();
        for member in members {
            apply_entry(&machines[*member].0, index, entry.clone().into()).await;
        }
    }

    /// Waits until `member` decides to truncate its log, and returns the last entry that it keeps.
    async fn wait_for_truncation(&self, member: usize) -> u64 {
        let mut truncation_target = self.members[member].truncation_target.clone();
        let target = tokio::time::timeout(EVENT_TIMEOUT, truncation_target.wait_for(Option::is_some));
        let target = *target.await.expect("the member detects its fork").unwrap();
        target.unwrap()
    }

    fn keeps_its_log(&self, member: usize) -> bool {
        self.members[member].truncation_target.borrow().is_none()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_alone_on_its_branch_truncates_to_the_checkpoint() {
    let cluster = Cluster::start().await;
    cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_checkpoint(0..4, 1).await;
    cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (2, Verdict::Withdrawn))]).await;
    assert_eq!(cluster.wait_for_truncation(3).await, 1);
    cluster.wait_for_checkpoint(0..3, 2).await;
    assert!(
        (0..3).all(|member| cluster.keeps_its_log(member)) && cluster.members[3].witness.checkpoint() == 1
    );
    // Member 3 has voted on entry 2 too, but its Raft log must keep that entry for the truncation.
    cluster.wait_for_votes(3).await;
    let purgeable_until = |member: usize| cluster.members[member].witness.done_with().unwrap();
    assert_eq!((purgeable_until(0), purgeable_until(3)), (2, 1));
    for member in [0, 3] {
        cluster.members[member].witness.close_share().unwrap();
    }
    assert_eq!(
        (purgeable_until(0), purgeable_until(3)),
        (2, 1),
        "a member with a locked share keeps the entry too"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_truncates_again_after_two_failures() {
    let cluster = Cluster::start().await;
    cluster.net.commit(&cluster.world, cluster.world.upgrade(2, 3), Span::from_millis(0)).await;
    cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_checkpoint(0..4, 2).await;
    for _ in 0..2 {
        cluster.members[3].store.count_left().await.unwrap();
    }
    cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (2, Verdict::Withdrawn))]).await;
    assert_eq!(cluster.wait_for_truncation(3).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_branch_decides_nothing_truncates_too() {
    for is_isolated in [false, true] {
        let cluster = Cluster::start().await;
        cluster.commit(1, Verdict::Released).await;
        cluster.wait_for_checkpoint(0..4, 1).await;
        if is_isolated {
            cluster.set_fault(Fault::Isolated, &[3]);
        }
        // Member 3's entry concerns an exchange that is already decided.
        cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
        assert_eq!(cluster.members[3].ledger.block(2).unwrap().unwrap().leaves, []);
        if is_isolated {
            // Member 3 cannot apply the next entry, and receives no votes.
            cluster.fork(&[(&[0, 1, 2, 3], (3, Verdict::Released))]).await;
        }
        let last = cluster.members[0].ledger.state().sequence;
        cluster.wait_for_checkpoint(0..3, last).await;
        cluster.set_fault(Fault::Isolated, &[]);
        assert_eq!(cluster.wait_for_truncation(3).await, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_the_smaller_branches_truncate() {
    let cluster = Cluster::start().await;
    // The Byzantine leader that caused the fork is silent.
    cluster.set_fault(Fault::Isolated, &[0]);
    cluster.fork(&[(&[0, 1, 2], (1, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
    assert_eq!(cluster.wait_for_truncation(3).await, 0);
    // The other members check as often as member 3, so they would have truncated by now.
    assert!((0..3).all(|member| cluster.keeps_its_log(member)));
    assert!((1..3).all(|member| cluster.members[member].witness.checkpoint() == 0), "two are no quorum");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_truncate_if_each_has_its_own_branch() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[0]);
    let branches = [Verdict::Released, Verdict::Withdrawn, Verdict::Refused].map(|verdict| (1, verdict));
    cluster.fork(&[(&[1], branches[0]), (&[2], branches[1]), (&[3], branches[2])]).await;
    for member in 1..MEMBERS {
        assert_eq!(cluster.wait_for_truncation(member).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_with_an_unknown_predecessor_reveals_a_fork() {
    // The entry names another predecessor, or skips a sequence.
    for skipped in [0, 1] {
        let cluster = Cluster::start().await;
        cluster.commit(1, Verdict::Released).await;
        cluster.wait_for_checkpoint(0..4, 1).await;
        // At index 2 the others get a valid entry, and member 3 one that it cannot apply.
        let state = cluster.members[3].ledger.state();
        let head = if skipped == 0 { Digest::of(b"another history") } else { state.header_digest };
        let unknown_state = LedgerState { header_digest: head, sequence: state.sequence + skipped, ..state };
        let command = cluster.world.command(2, Verdict::Released);
        let entry = cluster.world.entry(0, &unknown_state, after(10), &[command]);
        cluster.apply(&[3], 2, entry).await;
        cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released))]).await;
        assert_eq!(cluster.wait_for_truncation(3).await, 1);
        assert!((0..3).all(|member| cluster.keeps_its_log(member)));
        assert_eq!(cluster.members[3].ledger.state().sequence, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflicting_snapshot_makes_a_forked_member_truncate() {
    let cluster = Cluster::start().await;
    cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_checkpoint(0..4, 1).await;
    // Member 3's entry decides nothing, so it misses no votes, and it receives none. The others have purged the later
    // entries, so it is sent a snapshot.
    cluster.set_fault(Fault::Isolated, &[3]);
    cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
    cluster.wait_for_checkpoint(0..3, 2).await;
    cluster.set_fault(Fault::Isolated, &[]);
    let (machine, _) = cluster.net.machines.lock()[3].clone();
    let (feed, records) = SnapshotRecords::channel();
    // A snapshot's first record is the ledger's state, here that of a shorter ledger.
    let state = [&[3][..], &LedgerState::empty().to_bytes()].concat();
    feed.try_send(Some(Bytes::from(state))).unwrap();
    let error = machine
        .stage(AppliedPosition::default(), records)
        .await
        .err()
        .expect("the conflicting snapshot is refused");
    assert!(error.to_string().contains("fork detected"), "{error}");
    assert_eq!(cluster.wait_for_truncation(3).await, 1);
    assert!((0..3).all(|member| cluster.keeps_its_log(member)));
}

/// Commits an entry on all members but 3, and checks that member 3 does not truncate in the time that fork detection
/// takes.
async fn assert_lagging_member_keeps_its_log(cluster: &Cluster) {
    cluster.fork(&[(&[0, 1, 2], (1, Verdict::Released))]).await;
    let last = cluster.members[0].ledger.state().sequence;
    cluster.wait_for_checkpoint(0..3, last).await;
    let detection_time = Duration::from_millis(1500);
    let truncation_target = &mut cluster.members[3].truncation_target.clone();
    assert!(
        tokio::time::timeout(detection_time, truncation_target.wait_for(Option::is_some)).await.is_err(),
        "a member that only lags does not truncate"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn early_votes_cause_no_truncation() {
    assert_lagging_member_keeps_its_log(&Cluster::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn withheld_entries_and_a_false_conflict_cause_no_truncation() {
    let cluster = Cluster::start().await;
    cluster.commit(2, Verdict::Released).await;
    cluster.net.contradicted.send_replace(true);
    assert_lagging_member_keeps_its_log(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_fits_no_log_causes_no_truncation() {
    // Whether a valid entry follows the invalid one, before member 3 falls behind.
    for has_valid_entry in [true, false] {
        let cluster = Cluster::start().await;
        let far_ahead = LedgerState { sequence: u64::MAX - 1, ..LedgerState::empty() };
        let entry =
            cluster.world.entry(0, &far_ahead, after(10), &[cluster.world.command(2, Verdict::Released)]);
        cluster.net.record_first_seen(after(10));
        cluster.apply(&[0, 1, 2, 3], 1, entry).await;
        assert!(cluster.members.iter().all(|member| member.ledger.state().sequence == 0));
        if has_valid_entry {
            cluster.commit(3, Verdict::Released).await;
        }
        assert_lagging_member_keeps_its_log(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_checkpoint_resets_the_unsuccessful_truncations() {
    let cluster = Cluster::start().await;
    let store = &cluster.members[3].store;
    for times in 1..=3 {
        store.count_left().await.unwrap();
        assert_eq!(store.unsuccessful_truncations().unwrap(), times);
    }
    cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_checkpoint(3..4, 1).await;
    assert_eq!((store.unsuccessful_truncations().unwrap(), store.times_left().unwrap()), (0, 3));
    store.count_left().await.unwrap();
    assert_eq!(store.unsuccessful_truncations().unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_of_a_truncated_fork_is_kept() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    let withdrawn = cluster.commit(2, Verdict::Withdrawn).await;
    let Member { ledger, witness, store, .. } = &cluster.members[3];
    for exchange in [&exchange, &withdrawn] {
        cluster.wait_for_certificate(&[3], exchange).await;
    }
    until("a vote from each other member", || (0..3).all(|member| witness.newest(member).is_some())).await;
    let forked_entries = [(1, exchange), (2, withdrawn)].map(|(sequence, exchange)| ForkedLogEntry {
        block: ledger.block(sequence).unwrap().unwrap(),
        seen: after(9),
        exchanges: ledger.rounds(&exchange).unwrap(),
        openings: Vec::new(),
        commands: Vec::new(),
    });
    let number = store.signature_counter().unwrap();
    // The member had recorded only the receipt's arrival, at a later time.
    store
        .put_receipt(&exchange, &ReceiptArrivalRecord { seen_at: after(15), nro_and_nrr: None })
        .await
        .unwrap();
    store.save_forked_entries(&forked_entries).await.unwrap();
    store.count_left().await.unwrap();
    ledger.undo(0, Bytes::from_static(b"position")).await.unwrap();
    assert!(ledger.exchange(&exchange).unwrap().is_none());

    // The new log has the opposite verdicts.
    for (index, number, verdict) in [(3, 1, Verdict::Withdrawn), (4, 2, Verdict::Released)] {
        let entry =
            cluster.world.entry(0, &ledger.state(), after(11), &[cluster.world.command(number, verdict)]);
        cluster.net.record_first_seen(after(11));
        cluster.apply(&[3], index, entry).await;
    }
    assert_eq!(ledger.exchange(&exchange).unwrap().unwrap().leaf.verdict, Verdict::Withdrawn);
    assert_eq!(store.receipt(&exchange).unwrap().unwrap().seen_at, after(9));
    for (number, exchange, verdict) in [(1, exchange, Verdict::Released), (2, withdrawn, Verdict::Withdrawn)]
    {
        let evidence = witness.evidence(&exchange).unwrap();
        assert!(evidence.contains(&cluster.world.command(number, verdict)), "{verdict}");
        let statement = request_statement(witness, &exchange, 2).await.unwrap();
        let certificate =
            statement.payload().certificate.as_ref().expect("the certificate from the truncated fork");
        certificate.check(&cluster.world.view).unwrap();
        assert_eq!(certificate.leaf().verdict, verdict);
    }
    let forked_exchanges = store.exchanges_with_saved_evidence().unwrap();
    assert!(
        forked_exchanges.len() == 2
            && forked_exchanges.contains(&exchange)
            && forked_exchanges.contains(&withdrawn),
        "{forked_exchanges:?}"
    );
    assert_eq!(store.saved_evidence(&exchange).unwrap(), [cluster.world.command(1, Verdict::Released)]);
    assert_eq!(store.times_left().unwrap(), 1);
    let signature_numbers = store.counters_at_truncation().unwrap();
    assert!((0..3).all(|member| signature_numbers[&cluster.world.key(member)] >= 1), "{signature_numbers:?}");
    assert!(store.signature_counter().unwrap() > number, "the signature counter continues");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_from_a_truncated_fork_blocks_no_statement() {
    let cluster = Cluster::start().await;
    let delay = Span::from_seconds(11);
    let exchange = cluster.commit_seen_late(1, Verdict::Withdrawn, delay).await;
    let token = cluster.world.token(&exchange, Verdict::Released);
    let Member { ledger, witness, .. } = &cluster.members[1];
    // The token is from a truncated fork.
    ledger.put_token(&exchange, Verdict::Released, &token).await.unwrap();
    assert_eq!(witness.token(&exchange).unwrap(), None);
    assert_eq!(request_statement(witness, &exchange, 2).await.unwrap().payload().round, round(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_without_a_certificate_blocks_no_statement() {
    let cluster = Cluster::start().await;
    let delay = Span::from_seconds(11);
    let exchange = cluster.commit_seen_late(1, Verdict::Withdrawn, delay).await;
    let Member { ledger, witness, .. } = &cluster.members[1];
    // The token has the recorded verdict, but is from another round: the one in this log has no certificate.
    ledger
        .put_token(&exchange, Verdict::Withdrawn, &cluster.world.token(&exchange, Verdict::Withdrawn))
        .await
        .unwrap();
    assert_eq!(request_statement(witness, &exchange, 2).await.unwrap().payload().round, round(2));
    // With member 3 isolated, a quorum needs member 1's statement.
    cluster.set_fault(Fault::Isolated, &[3]);
    cluster.enable_later_rounds();
    for member in 0..3 {
        assert_eq!(cluster.wait_for_token(member, &exchange).await, Verdict::Withdrawn);
        cluster.wait_for_certificate(&[member], &exchange).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forked_member_gives_its_share_for_a_bundle() {
    for promised in [false, true] {
        let cluster = Cluster::start().await;
        let branches = [Verdict::Released, Verdict::Withdrawn].map(|verdict| (1, verdict));
        cluster.fork(&[(&[0, 1, 2], branches[0]), (&[3], branches[1])]).await;
        let exchange = cluster.world.exchange(1);
        cluster.wait_for_certificate(&[1, 2], &exchange).await;
        let Member { ledger, witness, store, .. } = &cluster.members[3];
        if promised {
            assert!(request_statement(witness, &exchange, 2).await.unwrap().payload().certificate.is_none());
        }
        // The Byzantine leader withholds its share, so all three other shares are needed.
        cluster.set_fault(Fault::Isolated, &[0]);
        cluster.set_fault(Fault::NoCertificate, &[3]);
        let result = cluster.collect_token(1, &exchange).await;
        let bundle = store.received_bundle(&exchange).unwrap().expect("the certificate, on disk");
        assert_eq!(bundle.leaf().verdict, Verdict::Released);
        let standing = ledger.standing(&exchange).unwrap().unwrap();
        assert_eq!(
            (standing.verdict, standing.round),
            (Verdict::Withdrawn, VotingRound::FIRST),
            "the member's ledger is unchanged"
        );
        assert!(witness.evidence(&exchange).unwrap().contains(&cluster.world.command(1, Verdict::Released)));
        if promised {
            assert!(
                matches!(result, Err(collect_signature_shares::Error::TooFew { needed: 3, found: 2 })),
                "{result:?}"
            );
            continue;
        }
        assert_eq!(result.unwrap(), Verdict::Released);
        // A member that gave a share on a certificate must report it in its statement.
        let statement = request_statement(witness, &exchange, 2).await.unwrap();
        let certificate = statement.payload().certificate.as_ref().expect("the bundle's certificate");
        assert_eq!(certificate.leaf(), bundle.leaf());
        // Retention drops the bundle's evidence with the ledger's, and keeps the certificate.
        store.drop_signed(&[exchange], 1).await.unwrap();
        assert_eq!(store.bundle_evidence(&exchange).unwrap(), []);
        assert!(store.received_bundle(&exchange).unwrap().is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_in_an_earlier_round_gives_its_share_for_a_later_bundle() {
    let cluster = Cluster::start().await;
    let Member { ledger, witness, .. } = &cluster.members[3];
    // Only member 3 receives the votes for the withdrawal.
    cluster.set_fault(Fault::Isolated, &[0, 1, 2]);
    let exchange = cluster.commit(1, Verdict::Withdrawn).await;
    for member in [0, 1] {
        cluster.wait_for_votes(member).await;
        witness.receive(member as u16, cluster.members[member].witness.votes(1).unwrap());
    }
    cluster.wait_for_certificate(&[3], &exchange).await;
    // The others have seen a receipt as well, and open a round of which member 3 never hears.
    let ClientCommand { nro, evidence, .. } = cluster.world.command(1, Verdict::Released);
    let (nrr, mut statements) = (evidence.unwrap(), Vec::new());
    for Member { witness, .. } in &cluster.members[..3] {
        witness.saw_receipt(&exchange, after(12), nro.clone(), nrr.clone()).await.unwrap();
        statements.push(request_statement(witness, &exchange, 2).await.unwrap());
    }
    assert!(statements.iter().all(|statement| statement.payload().certificate.is_none()));
    let opening = Command::Round(cluster.world.opening(1, &statements, &[Verdict::Released]));
    let entry = cluster.world.entry(0, &cluster.members[0].ledger.state(), after(13), &[opening]);
    cluster.net.record_first_seen(after(13));
    cluster.apply(&[0, 1, 2], 2, entry).await;
    cluster.set_fault(Fault::Isolated, &[]);
    for member in [1, 2] {
        let standing = cluster.members[member].ledger.standing(&exchange).unwrap().unwrap();
        assert_eq!(standing.verdict, Verdict::Released);
    }
    cluster.wait_for_certificate(&[1, 2], &exchange).await;

    // With member 0 isolated, all three other shares are needed.
    cluster.set_fault(Fault::Isolated, &[0]);
    assert_eq!(cluster.collect_token(1, &exchange).await.unwrap(), Verdict::Released);
    let standing = ledger.standing(&exchange).unwrap().unwrap();
    assert_eq!(
        (standing.verdict, standing.round),
        (Verdict::Withdrawn, VotingRound::FIRST),
        "the member's ledger is unchanged"
    );
    let response = peer::wait_for_share_or_token(witness, exchange).await;
    assert_eq!(
        response.verdict,
        u32::from(Verdict::Released.code()),
        "the member needs the bundle only once"
    );
}
