//! Tests every verdict of an exchange, under both CMP1 and CMP2.

use fairpost::client::Client;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_proto::verify::ContentCheck;
use fairpost_tests::{
    Cluster, Parties, Settings, open, prove, request, sign_request, test_mail, with_timeout,
};

const HOUR: Span = Span::from_seconds(3600);

#[tokio::test(flavor = "multi_thread")]
async fn an_exchange_ends_in_one_verdict_that_both_can_prove() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        check_release(&cluster, &people, &client, protocol).await;
        check_refusal(&cluster, &people, &client, protocol).await;
        check_withdrawal(&cluster, &people, &client, protocol).await;
        check_expiry(&cluster, &people, &client, protocol).await;
    }
    any_node_serves_any_client(&cluster, &people).await;
    check_posting(&cluster, &people, &client).await;
}

async fn check_posting(cluster: &Cluster, people: &Parties, client: &Client) {
    let sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let before = fairpost::now();
    let posting = client.post(&people.sender, &sealed).await.unwrap().verify(&cluster.trust).unwrap();
    assert!((before..=fairpost::now()).contains(&posting.time), "{}", posting.time);
    assert!(
        client.status(&people.sender, &sealed).await.unwrap().is_none(),
        "a proof of posting is not a verdict"
    );

    let payload = request(cluster.trust.cluster(), Method::Status, sealed.nro(), None);
    let message = sign_request(&people.sender, payload, sealed.nro().bytes(), None).unwrap();
    let response = ExchangeClient::new(cluster.channel(0).unwrap()).confirm_posting(message).await.unwrap();
    let newest_view = response.metadata().get_bin(fairpost_api::NEWEST_VIEW).unwrap().to_bytes().unwrap();
    assert_eq!(&newest_view[..], cluster.trust.view().digest().as_bytes().as_slice());
}

async fn check_release(cluster: &Cluster, people: &Parties, client: &Client, protocol: Protocol) {
    let mut sealed = people.seal(cluster, protocol, HOUR).unwrap();
    assert!(client.status(&people.sender, &sealed).await.unwrap().is_none(), "undecided before the receipt");
    let before = client.proof(&people.sender, &sealed, fairpost::client::ContentDisclosure::Content).await;
    assert!(matches!(before, Err(fairpost::client::Error::Undecided)), "nothing to prove before the receipt");

    assert_eq!(open(client, people, &mut sealed).await.unwrap(), test_mail(), "byte for byte");
    let report = prove(client, people, &mut sealed).await.unwrap();
    assert_eq!((report.verdict, report.exchange), (Verdict::Released, sealed.exchange()));
    assert_eq!(report.opening, ContentCheck::Shown { bytes: test_mail().len() as u64 });
    assert!(report.voters.len() >= 3, "{:?}", report.voters);

    // Later requests do not change the verdict.
    assert_eq!(client.withdraw(&people.sender, &sealed).await.unwrap().verdict, Verdict::Released);
    assert_eq!(client.refuse(&people.recipient, &sealed).await.unwrap().verdict, Verdict::Released);
    assert_eq!(open(client, people, &mut sealed).await.unwrap(), test_mail(), "asking again is safe");
}

async fn check_refusal(cluster: &Cluster, people: &Parties, client: &Client, protocol: Protocol) {
    let mut sealed = people.seal(cluster, protocol, HOUR).unwrap();
    assert_eq!(client.refuse(&people.recipient, &sealed).await.unwrap().verdict, Verdict::Refused);
    assert_eq!(client.redeem(&people.recipient, &sealed).await.unwrap().verdict, Verdict::Refused);
    assert_eq!(prove(client, people, &mut sealed).await.unwrap().verdict, Verdict::Refused);
}

async fn check_withdrawal(cluster: &Cluster, people: &Parties, client: &Client, protocol: Protocol) {
    let mut sealed = people.seal(cluster, protocol, HOUR).unwrap();
    assert_eq!(client.withdraw(&people.sender, &sealed).await.unwrap().verdict, Verdict::Withdrawn);
    assert_eq!(client.redeem(&people.recipient, &sealed).await.unwrap().verdict, Verdict::Withdrawn);
    assert_eq!(prove(client, people, &mut sealed).await.unwrap().verdict, Verdict::Withdrawn);
}

async fn check_expiry(cluster: &Cluster, people: &Parties, client: &Client, protocol: Protocol) {
    let mut sealed = people.seal(cluster, protocol, Span::from_seconds(1)).unwrap();
    let due = sealed.terms().expires.plus(cluster.trust.view().parameters().grace);
    let outcome = with_timeout("an expiry", async {
        loop {
            if let Some(outcome) = client.status(&people.sender, &sealed).await.unwrap() {
                return outcome;
            }
            // No event signals a deadline, so sleep until it has passed.
            let remaining = due.millis().saturating_sub(fairpost::now().millis()) + 10;
            tokio::time::sleep(std::time::Duration::from_millis(remaining)).await;
        }
    });
    assert_eq!(outcome.await.unwrap().verdict, Verdict::Expired);
    assert!(fairpost::now() >= due);
    let report = prove(client, people, &mut sealed).await.unwrap();
    assert_eq!(report.verdict, Verdict::Expired);
    assert!(report.time >= due, "recorded for {}, due at {due}", report.time);
    let late = client.redeem(&people.recipient, &sealed).await.unwrap();
    assert_eq!(late.verdict, Verdict::Expired, "a receipt that comes too late gets the verdict that stands");
}

async fn any_node_serves_any_client(cluster: &Cluster, people: &Parties) {
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    for first in 0..cluster.nodes.len() {
        let client = cluster.client(first).unwrap();
        let mut other = people.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(
            open(&client, people, &mut other).await.unwrap(),
            test_mail(),
            "a fresh exchange at node {first}"
        );
        assert_eq!(
            open(&client, people, &mut sealed).await.unwrap(),
            test_mail(),
            "the same exchange at node {first}"
        );
        assert_eq!(prove(&client, people, &mut sealed).await.unwrap().verdict, Verdict::Released);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_cluster_completes_an_exchange() {
    let cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().verdict, Verdict::Released);
}
