//! Tests that a leader cannot get votes for what an earlier epoch has forbidden.

use fairpost_proto::ids::{Digest, Verdict};
use fairpost_witness::epoch::revocations::{DatedRevocation, RevocationList};

use super::single_member::Node;
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn inherited_revocations_get_no_vote() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::start_signing(folder.path(), &world).await;
    let tenure = node.ledger.tenure();
    tenure.set_boundary(Timestamp::EPOCH);
    let votes_for = async |number, verdict| {
        let block = node.commit(&world, world.command(number, verdict)).await;
        assert_eq!(block.leaves.len(), 1, "the ledger records it either way");
        until("the member's ballot for the entry", || node.witness.voted().unwrap() >= block.sequence).await;
        node.witness.voted_round(&world.exchange(number)).unwrap().is_some()
    };
    tenure.revocations().set(RevocationList::new(), false);
    assert!(!votes_for(1, Verdict::Released).await, "the inherited revocations are still incomplete");

    let revocation = DatedRevocation { revoked_at: after(1), approved: Default::default() };
    tenure
        .revocations()
        .set([(Digest::of(&world.recipient.chain.certificates()[0]), revocation)].into(), true);
    assert!(!votes_for(2, Verdict::Released).await);
    let record = node.witness.refusals().into_iter().find(|record| record.exchange == world.exchange(2));
    let refusal = record.unwrap().refusal;
    assert_eq!(refusal.reason(), "other_epoch", "this metric label is released and must not change");
    assert!(refusal.to_string().contains("revoked certificate"), "{refusal}");
    let result = request_statement(&node.witness, &world.exchange(2), 2).await;
    assert!(
        matches!(result, Err(Error::Refused(RefusalToSign::NoReasonToRetry))),
        "the member gives no statement before the expiry"
    );
    assert!(votes_for(3, Verdict::Withdrawn).await, "the sender's certificate is not revoked");
    node.close().await;
}
