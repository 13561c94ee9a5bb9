//! Tests of the proofs and revocations that a member has outside its ledger.

use bytes::Bytes;
use fairpost_proto::ids::{Digest, Span, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;

use super::cluster::{Cluster, Fault, Member};
use super::*;
use crate::signing::store::ForkedLogEntry;
use crate::signing::unlogged_proofs::UnloggedProofs;

impl Member {
    /// Undoes all entries, and saves them in the witness store.
    async fn truncate_ledger(&self) {
        for sequence in (1..=self.ledger.last()).rev() {
            let block = self.ledger.block(sequence).unwrap().unwrap();
            let records = block.leaves.iter().flat_map(|leaf| self.ledger.rounds(&leaf.exchange).unwrap());
            let (exchanges, openings, commands) = (records.collect(), Vec::new(), Vec::new());
            self.store
                .save_forked_entries(&[ForkedLogEntry {
                    block,
                    seen: after(10),
                    exchanges,
                    openings,
                    commands,
                }])
                .await
                .unwrap();
        }
        self.lose_ledger_entries().await;
    }

    /// Undoes all entries without saving them, as a crash may.
    async fn lose_ledger_entries(&self) {
        self.ledger.undo(0, Bytes::from_static(b"position")).await.unwrap();
    }

    fn has_all_revocations(&self) -> bool {
        self.witness.engine(|engine| engine.has_all_revocations(false))
    }
}

impl Cluster {
    /// Stores a bundle with a certified receipt of this time, and the token, on member 0.
    async fn store_proof(&self, number: u8, time: Timestamp) {
        let (world, exchange) = (&self.world, self.world.exchange(number));
        let ClientCommand { verdict, nro, evidence } = world.command(number, Verdict::Released);
        let mut leaf = world.leaf(1, verdict, time);
        (leaf.exchange, leaf.nro, leaf.evidence) =
            (exchange, Digest::of(&nro), evidence.as_deref().map(Digest::of));
        let certificate = world.certificate(leaf, &[1, 2, 3]);
        let bundle = QuorumCertificateBundle::new(&world.view, certificate, nro, evidence, Vec::new());
        self.members[0].store.take_over(&[bundle.unwrap()]).await.unwrap();
        self.members[0].ledger.put_token(&exchange, verdict, &world.token(&exchange, verdict)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_verdict_is_proved_without_the_ledger() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[3]);
    cluster.fork(&[(&[0, 1, 2], (1, Verdict::Released))]).await;
    let exchange = cluster.world.exchange(1);
    cluster.wait_for_certificate(&[1, 2], &exchange).await;
    cluster.set_fault(Fault::Isolated, &[0, 3]);
    for member in &cluster.members[1..3] {
        member.truncate_ledger().await;
    }
    cluster.set_fault(Fault::Isolated, &[0]);
    let collector = &cluster.members[1].collector;
    assert!(collector.received_bundle(&exchange).await.unwrap().is_none());
    let attempts = [(); 2].map(|()| collector.attempt_outside_ledger(exchange));
    assert_eq!(attempts.map(|attempt| attempt.is_some()), [true, false]);
    collector.finish_outside_ledger(exchange).await.unwrap();
    let (record, certificate, _) = collector.received_bundle(&exchange).await.unwrap().unwrap();
    assert_eq!(record.command(), cluster.world.command(1, Verdict::Released));
    certificate.check(&cluster.world.view).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn proofs_outside_the_log_come_in_pages() {
    let cluster = Cluster::start().await;
    let Member { ledger, witness, .. } = &cluster.members[0];
    cluster.fork(&[(&[0, 1, 2, 3], (1, Verdict::Released))]).await;
    cluster.wait_for_certificate(&[0], &cluster.world.exchange(1)).await;
    for (number, time) in [(1, 10), (2, 12), (3, 11)] {
        cluster.store_proof(number, after(time)).await;
    }
    let (listing, mut cursor) = (UnloggedProofs::find(witness, ledger, after(12)).unwrap(), Vec::new());
    for number in [3, 2] {
        let (page, next) = listing.page(witness, &cursor, 1).unwrap();
        assert_eq!(
            page,
            [witness.verdict_record(&cluster.world.exchange(number)).unwrap().unwrap().to_bytes()]
        );
        cursor = next;
    }
    assert!(cursor.is_empty());
    let later = after(11).plus(cluster.world.view.parameters().retention);
    let retained = UnloggedProofs::find(witness, ledger, later).unwrap();
    assert_eq!(retained.page(witness, &[], usize::MAX).unwrap().0.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncation_loses_no_proof() {
    let cluster = Cluster::start().await;
    let member @ Member { ledger, witness, collector, .. } = &cluster.members[0];
    let exchange = cluster.commit(1, Verdict::Withdrawn).await;
    cluster.collect_token(0, &exchange).await.unwrap();
    let proof = witness.verdict_record(&exchange).unwrap().unwrap();
    let unlogged_mails =
        || Vec::from_iter(UnloggedProofs::find(witness, ledger, after(20)).unwrap().exchanges().copied());
    assert!(
        unlogged_mails().is_empty() && collector.proof_outside_ledger(&exchange).await.unwrap().is_none()
    );
    member.truncate_ledger().await;
    assert_eq!(
        witness.verdict_record(&exchange).unwrap().map(|record| record.to_bytes()),
        Some(proof.to_bytes())
    );
    let (_, certificate, _) = collector.received_bundle(&exchange).await.unwrap().unwrap();
    assert_eq!(Some(certificate.to_bytes()), proof.certificate);
    assert_eq!(unlogged_mails(), [exchange]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncertified_leaf_hides_no_proof() {
    let cluster = Cluster::start().await;
    let Member { witness, collector, .. } = &cluster.members[0];
    cluster.fork(&[(&[0], (1, Verdict::Released))]).await;
    cluster.store_proof(1, after(11)).await;
    let exchange = cluster.world.exchange(1);
    assert!(witness.token(&exchange).unwrap().is_some() && !witness.is_certified(&exchange).unwrap());
    let (record, certificate, _) = collector.proof_outside_ledger(&exchange).await.unwrap().unwrap();
    assert_eq!((record.leaf.time, certificate.leaf().time), (after(11), after(11)));
}

#[tokio::test(flavor = "multi_thread")]
async fn revocations_count_after_a_truncation_but_not_a_loss() {
    let cluster = Cluster::start().await;
    let certificate = cluster.world.recipient.certificate();
    for command in [cluster.world.upgrade(2, 3), cluster.world.revocation(&cluster.world.recipient, 3)] {
        cluster.net.commit(&cluster.world, command, Span::from_millis(0)).await;
    }
    let exchange = cluster.commit(1, Verdict::Withdrawn).await;
    cluster.wait_for_certificate(&[0, 1, 2, 3], &exchange).await;
    for member in 0..3 {
        cluster.wait_for_votes(member).await;
    }
    let [copied, truncated, lost, _] = &cluster.members[..] else { panic!("four members") };
    copied.store.copy_revocations_once(&copied.ledger).await.unwrap();
    copied.lose_ledger_entries().await;
    truncated.truncate_ledger().await;
    lost.lose_ledger_entries().await;
    assert!(!truncated.has_all_revocations(), "its ledger was truncated before the first copy");
    for Member { store, ledger, .. } in [copied, truncated, lost] {
        store.restore_revocations(ledger).unwrap();
        store.find_truncated_entries(ledger).unwrap();
        store.copy_revocations_once(ledger).await.unwrap();
    }
    assert_eq!([copied, truncated, lost].map(|member| member.witness.truncated_until()), [0, 3, 0]);
    assert_eq!([copied, truncated, lost].map(Member::has_all_revocations), [true, true, false]);
    for Member { ledger, .. } in [copied, truncated] {
        assert_eq!(ledger.tenure().revocations().synced_certificates(), [Digest::of(certificate)]);
    }
}
