//! How a direct verdict is spread, repaired and erased.

use bytes::Bytes;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::ledger::MailOutcomeLookup as _;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;

use super::*;
use crate::recovery::evidence_retention::{BATCH_SIZE, RetentionTask};

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_down_fetches_direct_proofs() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[3]);
    let exchange = cluster.decide_directly(1, Verdict::Released).await.leaf.exchange;
    until("the driver's end", || !cluster.members[0].direct_rounds.has_driver(&exchange)).await;
    cluster.set_fault(Fault::Isolated, &[]);
    let late_member = &cluster.members[3];
    assert!(late_member.settled_record(&exchange).is_none());
    tokio::spawn(late_member.direct_rounds.clone().run());
    cluster.wait_until_settled(3..4, &exchange).await;
    assert_eq!(late_member.direct_rounds.verdict_count(), Some(0), "a fetched proof raises no alert");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endless_list_of_proofs_is_refused() {
    let cluster = Cluster::start().await;
    cluster.decide_directly(1, Verdict::Withdrawn).await;
    cluster.set_fault(Fault::EndlessProofList, &[3]);
    let compare_with = async |member| {
        let comparison = cluster.members[0].direct_rounds.fetch_proofs_from(member);
        tokio::time::timeout(EVENT_TIMEOUT, Box::pin(comparison)).await.expect("the comparison ends")
    };
    assert_eq!(compare_with(1).await, Ok(()));
    assert_eq!(compare_with(3).await, Err("it lists its proofs out of order".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_without_its_token_is_driven() {
    let cluster = Cluster::start().await;
    let (exchange, member) = (cluster.commit(1, Verdict::Refused).await, &cluster.members[0]);
    cluster.wait_for_certificate(&[0, 1, 2, 3], &exchange).await;
    let outcome = member.ledger.standing(&exchange).unwrap().unwrap();
    member.store.take_over(&[member.witness.certificate_bundle(&outcome).unwrap().unwrap()]).await.unwrap();
    member.ledger.undo(0, Bytes::from_static(b"position")).await.unwrap();
    tokio::spawn(member.direct_rounds.clone().run());
    assert_eq!(cluster.wait_until_settled(0..1, &exchange).await.leaf.verdict, Verdict::Refused);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_adds_the_acknowledgements_to_its_certificate() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[3]);
    let proof = cluster.decide_directly(1, Verdict::Withdrawn).await;
    let (exchange, member) = (proof.leaf.exchange, &cluster.members[3]);
    let certificate = QuorumCertificate::parse(&proof.certificate.unwrap()).unwrap();
    let evidence = vec![cluster.world.command(1, Verdict::Withdrawn)];
    let progress =
        MailProgress { evidence, certificate: Some(certificate.clone()), ..MailProgress::default() };
    assert!(member.advance(exchange, progress).await.unwrap().share.is_none());
    let acknowledgements = cluster.members[0].store.acknowledgements(&exchange, proof.leaf.round).unwrap();
    let (view, nro) = (&cluster.world.view, proof.nro.unwrap());
    let bundle =
        QuorumCertificateBundle::new(view, certificate, nro, proof.evidence, acknowledgements).unwrap();
    member.witness.store_bundle(bundle).await.unwrap();
    assert_eq!(member.witness.share_for(&exchange).unwrap().0, Verdict::Withdrawn);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_direct_verdict_is_erased_by_its_own_time() {
    let cluster = Cluster::start().await;
    let leaf = cluster.decide_directly(1, Verdict::Withdrawn).await.leaf;
    // The log takes the request after all, in an entry with an earlier time that gets no votes.
    cluster.commit(1, Verdict::Withdrawn).await;
    cluster.wait_for_votes(0).await;
    let member @ Member { ledger, store, witness, .. } = &cluster.members[0];
    until("the end of the mail's wait for a certificate", || witness.uncertified_leaf_count() == 0).await;
    let retention = cluster.world.view.parameters().retention;
    let has_evidence_after = async |time: Timestamp| {
        let task = RetentionTask::new(ledger.clone(), store.clone(), retention);
        ledger.set_retention_time(time.plus(retention));
        task.drop_expired(BATCH_SIZE).await.unwrap();
        task.drop_undecided(BATCH_SIZE).await.unwrap();
        member.settled_record(&leaf.exchange).unwrap().nro.is_some()
    };
    assert!(has_evidence_after(after(10)).await && ledger.kept_from().unwrap() == 2);
    assert!(!has_evidence_after(leaf.time).await, "the mail's deadline is later");
    assert_eq!(witness.evidence(&leaf.exchange).unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_leaf_on_a_branch_is_repaired_directly() {
    let cluster = Cluster::start().await;
    cluster.fork(&[(&[0, 1, 2], (1, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
    let Member { replication_task, replication, collector, witness, direct_rounds, .. } = &cluster.members[3];
    let task = replication_task.lock().take().unwrap().with_repair_fallback(direct_rounds.repair_fallback());
    tokio::spawn(task.run(collector.clone(), witness.clone(), cluster.stop.subscribe()));
    until("the detection of the missing proof", || replication.missing().all == 1).await;
    let proof = cluster.wait_until_settled(3..4, &cluster.world.exchange(1)).await;
    assert_eq!((proof.leaf.verdict, proof.leaf.round), (Verdict::Released, VotingRound::FIRST));
    until("the repair of the missing proof", || replication.missing().all == 0).await;
    until("the end of the mail's wait for a certificate", || witness.uncertified_leaf_count() == 0).await;
}
