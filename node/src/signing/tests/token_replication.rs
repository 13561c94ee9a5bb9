//! Tests of token replication between members.

use fairpost_proto::ids::Verdict;
use fairpost_witness::ledger::MailOutcomeLookup as _;

use super::cluster::{Cluster, Fault, Member};
use super::*;
use crate::host::background_work::PAUSE_CALLS;
use crate::messages::ReplicatedThresholdSignature;

impl Cluster {
    /// Starts token replication on every member.
    fn start_replication(&self) {
        for member in &self.members {
            let replication_task = member.replication_task.lock().take().unwrap();
            let (collector, witness) = (member.collector.clone(), member.witness.clone());
            tokio::spawn(replication_task.run(collector, witness, self.stop.subscribe()));
        }
    }

    /// Waits until these members can prove the verdict alone.
    async fn wait_until_provable(&self, members: &[usize], exchange: &ExchangeId) {
        until("a token and a certificate on each member", || {
            members.iter().all(|member| {
                let Member { ledger, witness, .. } = &self.members[*member];
                let standing = ledger.standing(exchange).unwrap().unwrap();
                ledger.token(exchange, standing.verdict).unwrap().is_some()
                    && witness.can_show(&standing).unwrap()
            })
        })
        .await;
    }
}

#[tokio::test]
async fn each_token_is_soon_on_every_member() {
    let cluster = Cluster::start().await;
    cluster.start_replication();
    for (number, verdict) in (1..).zip([Verdict::Released, Verdict::Refused, Verdict::Withdrawn]) {
        let exchange = cluster.commit(number, verdict).await;
        assert_eq!(cluster.collect_token(usize::from(number), &exchange).await.unwrap(), verdict);
        cluster.wait_until_provable(&[0, 1, 2, 3], &exchange).await;
    }
}

#[tokio::test]
async fn a_member_that_was_down_fetches_missed_tokens() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[3]);
    let old = cluster.commit(1, Verdict::Released).await;
    assert_eq!(
        cluster.collect_token(0, &old).await.unwrap(),
        Verdict::Released,
        "assembled before replication starts"
    );
    cluster.start_replication();
    let exchange = cluster.commit(2, Verdict::Refused).await;
    assert_eq!(cluster.collect_token(1, &exchange).await.unwrap(), Verdict::Refused);
    cluster.wait_until_provable(&[0, 1, 2], &old).await;
    cluster.wait_until_provable(&[0, 1, 2], &exchange).await;
    assert_eq!(cluster.members[3].ledger.token(&exchange, Verdict::Refused).unwrap(), None);

    // The shares are invalid now, so member 3 can only fetch the tokens.
    cluster.set_fault(Fault::WrongShare, &[0, 1, 2]);
    cluster.set_fault(Fault::Isolated, &[]);
    for exchange in [old, exchange] {
        cluster.wait_until_provable(&[3], &exchange).await;
    }
}

#[tokio::test]
async fn waiting_copies_are_checked_when_asked() {
    let cluster = Cluster::start().await;
    let Member { replication, ledger, .. } = &cluster.members[0];
    let mut exchanges = Vec::new();
    for number in 1..=3 {
        let exchange = cluster.commit(number, Verdict::Refused).await;
        let token = cluster.world.token(&exchange, Verdict::Refused).to_bytes();
        replication
            .ingest(1, vec![ReplicatedThresholdSignature { exchange, verdict: Verdict::Refused, token }])
            .unwrap();
        exchanges.push(exchange);
    }
    let stored_count =
        || exchanges.iter().filter(|id| ledger.token(id, Verdict::Refused).unwrap().is_some()).count();
    assert_eq!(stored_count(), 0);
    replication.check_all().await.unwrap();
    assert_eq!(stored_count(), 3);
}

#[tokio::test]
async fn repair_assembles_a_token_that_no_member_has() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.start_replication();
    cluster.wait_until_provable(&[0, 1, 2, 3], &exchange).await;
}

#[tokio::test]
async fn making_missing_tokens_yields_to_requests() {
    let cluster = Cluster::start().await;
    cluster.commit(1, Verdict::Released).await;
    cluster.start_replication();
    until("a pause after the repair step", || PAUSE_CALLS.get() > 0).await;
}

#[tokio::test]
async fn an_invalid_token_does_not_displace_a_valid_one() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    let copy = |verdict| {
        let token = cluster.world.token(&exchange, verdict).to_bytes();
        ReplicatedThresholdSignature { exchange, verdict: Verdict::Released, token }
    };
    let (Member { replication, ledger, witness, .. }, wrong) = (&cluster.members[0], copy(Verdict::Refused));
    replication.ingest(1, vec![wrong, ReplicatedThresholdSignature { token: [7; 96], ..wrong }]).unwrap();
    assert_eq!(replication.token(&exchange, Verdict::Released).await.unwrap(), None);
    until("the blame for an invalid token", || witness.blame().is_blamed(1)).await;

    replication.ingest(1, vec![wrong]).unwrap();
    replication.ingest(2, vec![copy(Verdict::Released)]).unwrap();
    assert_eq!(
        ledger.token(&exchange, Verdict::Released).unwrap(),
        None,
        "the token is not stored before it is verified"
    );
    let found = replication.token(&exchange, Verdict::Released).await.unwrap().unwrap();
    assert_eq!(found.to_bytes(), copy(Verdict::Released).token);
    assert!(!witness.blame().is_blamed(2));
}

#[tokio::test]
async fn each_member_hashes_a_message_once() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.collect_token(1, &exchange).await.unwrap();
    cluster.start_replication();
    cluster.wait_until_provable(&[0, 1, 2, 3], &exchange).await;
    let hashes: Vec<_> =
        cluster.members.iter().map(|member| *member.witness.own_shares().hashes.lock()).collect();
    assert_eq!(hashes, [1; 4]);
}

#[tokio::test]
async fn copies_from_a_blamed_member_still_count() {
    let cluster = Cluster::start().await;
    cluster.start_replication();
    let (Member { replication, ledger, witness, .. }, verdict) = (&cluster.members[0], Verdict::Released);
    let [bad, exchange] = [1, 2].map(|number| cluster.world.exchange(number));
    let token = cluster.world.token(&exchange, verdict).to_bytes();
    replication.ingest(1, vec![ReplicatedThresholdSignature { exchange: bad, verdict, token }]).unwrap();
    until("the blame for an invalid token", || witness.blame().is_blamed(1)).await;
    replication.ingest(1, vec![ReplicatedThresholdSignature { exchange, verdict, token }]).unwrap();
    until("the blamed member's valid token", || ledger.token(&exchange, verdict).unwrap().is_some()).await;
    assert_eq!(ledger.token(&bad, verdict).unwrap(), None);
}
