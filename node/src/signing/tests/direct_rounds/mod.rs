//! Tests of direct rounds on real stores.

mod limits;
mod stored_proofs;

use std::future::{pending, ready};
use std::net::{IpAddr, Ipv4Addr};

use fairpost_fixtures::people::signing_key;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_witness::direct::rules::{first_round, is_direct};
use fairpost_witness::messages::advance::{AdvanceReply, AdvanceRequest, MailProgress};
use fairpost_witness::records::{self, TokenVerifier};
use fairpost_witness::signing::persistent_state::StoredPaxosPromise;
use futures::future::{BoxFuture, FutureExt as _};

use super::cluster::{Cluster, Fault, Member};
use super::*;
use crate::direct_rounds::{CallError, DriverRequest, LogResult, RequestEnd, Submission};

impl Member {
    fn settled_record(&self, exchange: &ExchangeId) -> Option<VerdictRecord> {
        self.witness.stored_state().settled_record(exchange).unwrap()
    }

    /// This member's reply to a call of member 3.
    async fn advance(&self, exchange: ExchangeId, progress: MailProgress) -> Result<AdvanceReply, CallError> {
        let request = AdvanceRequest { exchange, progress, is_quorum_ready: false };
        self.direct_rounds.answer(3, request.to_bytes()).await
    }
}

impl Cluster {
    /// Lets members 0 and 1 promise the first direct round, so that nobody waits ten seconds for the log.
    async fn skip_ready_delay(&self, number: u8, verdict: Verdict) {
        let receipt = (verdict == Verdict::Released).then(|| after(20));
        for member in &self.members[..2] {
            let promise =
                StoredPaxosPromise { signature_number: 0, certificate: None, receipt, clock: after(20) };
            member.store.state(&self.world.exchange(number), first_round(), promise, &[]).await.unwrap();
        }
    }

    /// A client's request to member 0, which the log answers by `log_attempt`.
    fn request(
        &self,
        number: u8,
        verdict: Verdict,
        log_attempt: BoxFuture<'static, LogResult>,
    ) -> DriverRequest {
        let (command, arrival) =
            (self.world.command(number, verdict), self.members[0].direct_rounds.arrival());
        DriverRequest {
            exchange: self.world.exchange(number),
            source: IpAddr::V4(Ipv4Addr::LOCALHOST).into(),
            party: self.world.key(0),
            submission: Some(Submission { command, arrival, log_attempt }),
        }
    }

    async fn drive(&self, request: DriverRequest) -> RequestEnd {
        let driving = self.members[0].direct_rounds.drive(request, true);
        tokio::time::timeout(EVENT_TIMEOUT, driving).await.expect("the driver ends").unwrap()
    }

    /// Decides a mail in a direct round, and waits until members 0 to 2 have its proof.
    async fn decide_directly(&self, number: u8, verdict: Verdict) -> VerdictRecord {
        self.skip_ready_delay(number, verdict).await;
        let end = self.drive(self.request(number, verdict, pending().boxed())).await;
        assert!(matches!(end, RequestEnd::Settled(record, _) if record.leaf.verdict == verdict));
        self.wait_until_settled(0..3, &self.world.exchange(number)).await
    }

    /// Returns the last member's proof, after verifying each one's.
    async fn wait_until_settled(
        &self,
        members: std::ops::Range<usize>,
        exchange: &ExchangeId,
    ) -> VerdictRecord {
        let members = &self.members[members];
        until("a proof on each member", || {
            members.iter().all(|member| member.settled_record(exchange).is_some())
        })
        .await;
        let proofs =
            Vec::from_iter(members.iter().map(|member| member.settled_record(exchange).unwrap().to_bytes()));
        records::verify(&self.world.view, &proofs, &TokenVerifier::default(), after(20))
            .unwrap()
            .pop()
            .unwrap()
    }

    fn recipient_revocation(&self, operators: u8) -> (Digest, Vec<u8>) {
        let certificate = self.world.recipient.certificate();
        let mut revocation =
            ApprovedRevocation::new(self.world.view.cluster(), certificate.to_vec()).unwrap();
        (1..=operators).for_each(|operator| revocation.approve(&signing_key(operator)));
        (Digest::of(certificate), revocation.to_bytes())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_decide_a_mail_without_a_log() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[3]);
    for (number, verdict) in [(1, Verdict::Released), (2, Verdict::Withdrawn)] {
        let Member { store, witness, .. } = &cluster.members[2];
        let signature_count = store.signature_counter().unwrap();
        let proof = cluster.decide_directly(number, verdict).await;
        assert!(is_direct(proof.leaf.round) && proof.nro.is_some());
        assert!(
            store.signature_counter().unwrap() >= signature_count + 3,
            "a statement, a vote and an acknowledgement"
        );
        assert_eq!(store.latest_direct_creation().unwrap(), after(cluster.world.created));
        assert!(
            witness.unlogged_mails(&cluster.members[2].ledger).await.unwrap().contains(&proof.leaf.exchange)
        );
        assert_eq!(
            (store.last_voted_sequence().unwrap(), store.longest_signed_log().unwrap()),
            (0, None),
            "no log is signed"
        );
    }
    until("two counted verdicts", || cluster.members[2].direct_rounds.verdict_count() == Some(2)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_from_the_log_stops_the_driver() {
    let cluster = Cluster::start().await;
    for (number, result) in [(1, LogResult::Token), (2, LogResult::Rejected)] {
        let end = cluster.drive(cluster.request(number, Verdict::Released, ready(result).boxed())).await;
        assert!(matches!(end, RequestEnd::Stopped));
        for member in &cluster.members {
            assert_eq!(member.witness.inspect(&cluster.world.exchange(number)).unwrap().promised, None);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_members_make_a_disputed_receipt_late() {
    let cluster = Cluster::start().await;
    cluster.skip_ready_delay(1, Verdict::Released).await;
    let disputed = || ready(LogResult::Disputed).boxed();
    let end = cluster.drive(cluster.request(1, Verdict::Released, disputed())).await;
    assert!(matches!(end, RequestEnd::Settled(..)), "all members have the receipt in time");

    let late_cluster =
        Cluster::start_with(TestSigners::new(), |options| options.clock = || after(crate::testing::LIFETIME))
            .await;
    let end = late_cluster.drive(late_cluster.request(1, Verdict::Released, disputed())).await;
    assert!(matches!(end, RequestEnd::TooLate));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_request_still_gets_its_driver() {
    let cluster = Cluster::start().await;
    cluster.skip_ready_delay(1, Verdict::Refused).await;
    let (direct_rounds, request) =
        (&cluster.members[0].direct_rounds, cluster.request(1, Verdict::Refused, pending().boxed()));
    direct_rounds.drive_later(request, direct_rounds.arrival(), Duration::from_millis(10));
    let exchange = cluster.world.exchange(1);
    let watcher =
        tokio::time::timeout(EVENT_TIMEOUT, cluster.members[3].direct_rounds.wait_for_proof(&exchange));
    assert_eq!(watcher.await.expect("the proof wakes a watcher").unwrap().0.leaf.verdict, Verdict::Refused);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_finishes_what_another_has_begun() {
    let cluster = Cluster::start().await;
    let (exchange, member) = (cluster.world.exchange(1), &cluster.members[2]);
    cluster.skip_ready_delay(1, Verdict::Withdrawn).await;
    let mut progress = MailProgress::default();
    for promiser in &cluster.members[..2] {
        progress
            .statements
            .extend(promiser.advance(exchange, MailProgress::default()).await.unwrap().progress.statements);
    }
    progress.evidence.push(cluster.world.command(1, Verdict::Withdrawn));
    assert_eq!(member.advance(exchange, progress).await.unwrap().progress.statements.len(), 1);
    tokio::spawn(member.direct_rounds.clone().run());
    assert_eq!(cluster.wait_until_settled(0..4, &exchange).await.leaf.verdict, Verdict::Withdrawn);
    until("the removal of the mail's mark", || !member.store.is_marked(&exchange).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approved_revocation_reaches_every_member() {
    let cluster = Cluster::start().await;
    let is_durable = |member: &Member, certificate| {
        member.ledger.tenure().revocations().synced_revocation(certificate).is_some()
    };
    let ((certificate, unapproved), (_, approved)) =
        (cluster.recipient_revocation(0), cluster.recipient_revocation(3));
    cluster.members[0].direct_rounds.spread_revocation(unapproved).await;
    assert!(!is_durable(&cluster.members[0], &certificate));
    assert!(cluster.members[0].direct_rounds.spread_revocation(approved).await);
    until("the revocation on each member", || {
        cluster.members.iter().all(|member| is_durable(member, &certificate))
    })
    .await;
    assert_eq!(cluster.members[3].store.left_commands().unwrap().len(), 1, "it is on disk, to be submitted");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_revoked_receipt_is_replaced() {
    let cluster = Cluster::start().await;
    let (exchange, Member { witness, direct_rounds, .. }) = (cluster.world.exchange(1), &cluster.members[0]);
    let store_receipt = async |seconds| {
        let receipt = cluster.world.command(1, Verdict::Released);
        witness.saw_receipt(&exchange, after(seconds), receipt.nro, receipt.evidence.unwrap()).await.unwrap();
        witness.inspect(&exchange).unwrap().receipt
    };
    assert_eq!([store_receipt(10).await, store_receipt(11).await], [Some(after(10)); 2]);
    direct_rounds.spread_revocation(cluster.recipient_revocation(3).1).await;
    assert_eq!(store_receipt(12).await, Some(after(12)));
}
