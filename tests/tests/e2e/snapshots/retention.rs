//! Tests that the parties' signed messages are deleted after the retention period, while the verdict is kept.

use fairpost::SealedMail;
use fairpost::client::{Error, Reason};
use fairpost_api::v1::State;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, Parties, call, eventually, get_proof, open, prove, request, sign_request, test_mail,
};
use tonic::{Code, Status};

use super::{delete_ledger, start_with_eager_purge, wait_for_catch_up, wait_for_purge};
use crate::helpers::SHORT_RETENTION;

const LIFETIME: Span = Span::from_seconds(15);

/// Opens and proves a mail through this node. If it expires first, as it may on a busy machine, tries another.
async fn deliver_and_prove(cluster: &Cluster, people: &Parties, node: usize) -> SealedMail {
    let client = cluster.client(node).unwrap();
    let in_time = async || {
        let mut sealed = people.seal(cluster, Protocol::Cmp2, LIFETIME).unwrap();
        let opened = open(&client, people, &mut sealed).await;
        let proved = prove(&client, people, &mut sealed).await;
        if fairpost::now() >= sealed.terms().expires {
            return None;
        }
        assert_eq!(opened.unwrap(), test_mail());
        assert_eq!(proved.unwrap().verdict, Verdict::Released);
        Some(sealed)
    };
    Box::pin(eventually("a mail to be proved before its deadline", in_time)).await.unwrap()
}

/// Advances the ledger's time with new mails until the node has erased this mail's evidence. Returns its refusal of the
/// proof.
async fn wait_for_erasure(cluster: &Cluster, people: &Parties, node: usize, sealed: &SealedMail) -> Status {
    let probe = async || {
        deliver_and_prove(cluster, people, node).await;
        let (channel, id) = (cluster.channel(node).unwrap(), cluster.trust.cluster());
        let refused = get_proof(&channel, id, &people.sender, sealed.nro()).await.err()?;
        // A busy node may be briefly unavailable.
        refused.downcast::<Status>().ok().filter(|refused| refused.code() != Code::Unavailable)
    };
    eventually("the erasure of the mail's evidence", probe).await.unwrap()
}

/// Asserts that the node returns the verdict and its token, and reports the evidence as erased.
async fn assert_verdict_without_evidence(
    cluster: &Cluster,
    people: &Parties,
    node: usize,
    sealed: &SealedMail,
) {
    let (channel, id) = (cluster.channel(node).unwrap(), cluster.trust.cluster());
    let payload = request(id, Method::Status, sealed.nro(), None);
    let message = sign_request(&people.sender, payload, sealed.nro().bytes(), None).unwrap();
    let outcome = call(&channel, Method::Status, message).await.unwrap();
    assert_eq!((outcome.state(), outcome.token.len(), outcome.evidence.len()), (State::Released, 96, 0));
    assert!(outcome.evidence_dropped_millis > 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn signed_bytes_are_dropped_in_time_and_the_verdict_stays() {
    let (mut cluster, people) = start_with_eager_purge(SHORT_RETENTION).await;
    let mut old = deliver_and_prove(&cluster, &people, 0).await;
    for node in [0, 1, 2, 3] {
        let refused = wait_for_erasure(&cluster, &people, node, &old).await;
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
        assert!(refused.message().contains("deleted at"), "{refused:?}");
        assert_verdict_without_evidence(&cluster, &people, node, &old).await;
    }
    // A client gets the verdict, and a definite error for the proof, without suspecting any node.
    let outcome = cluster.client(1).unwrap().status(&people.sender, &old).await.unwrap().unwrap();
    assert_eq!((outcome.verdict, outcome.evidence), (Verdict::Released, None));
    let refused =
        prove(&cluster.client(1).unwrap(), &people, &mut old).await.unwrap_err().downcast::<Error>().unwrap();
    assert!(
        matches!(&refused, Error::Rejected(rejection) if rejection.reason == Reason::EvidenceDropped),
        "{refused}"
    );

    // A node that rebuilds its ledger gets the leaf without the evidence, and creates the token again.
    wait_for_purge(&cluster, &[0, 1, 2, 3]).await;
    cluster.stop(2).await.unwrap();
    delete_ledger(&cluster, 2);
    cluster.launch(2).unwrap();
    cluster.wait_ready(2).await.unwrap();
    wait_for_catch_up(&cluster, 2, 0).await;
    assert_verdict_without_evidence(&cluster, &people, 2, &old).await;
    // A recent mail still has its evidence.
    deliver_and_prove(&cluster, &people, 2).await;
}
