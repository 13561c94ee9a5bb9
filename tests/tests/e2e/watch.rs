//! Tests watching an exchange while nodes crash, hang and shut down.

use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost::client::{Client, Event, Options, Outcome, Watch};
use fairpost::identity::Identity;
use fairpost_api::v1;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_node::config::Config;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::{Cluster, DEADLINE, Parties, Settings, eventually, request, sign_request, with_timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};
use tonic_types::StatusExt as _;

const HOUR: Span = Span::from_seconds(3600);
/// The node that is watched, and one that is not.
const WATCHED_NODE: usize = 1;
const OTHER_NODE: usize = 2;

/// Longer than any test.
const NEVER: Duration = Duration::from_secs(3600);

/// Returns options for a client that tries node `first` first, and never asks a second node about a watch.
fn options(first: usize) -> Options {
    Options { first: Some(first), deadline: DEADLINE, second_opinion: NEVER, ..Options::default() }
}

fn client_via(cluster: &Cluster, first: usize) -> Client {
    Client::new(cluster.trust.clone(), options(first)).unwrap()
}

async fn expect_keepalive(watch: &mut Watch<'_>) {
    let event = with_timeout("the watch's next keepalive", watch.next()).await.unwrap().unwrap();
    assert!(matches!(event, Some(Event::Undecided)), "{event:?}");
}

/// Skips keepalives, and returns the verdict.
async fn wait_for_verdict(watch: &mut Watch<'_>) -> Outcome {
    let waiting = async {
        loop {
            match watch.next().await.unwrap() {
                Some(Event::Undecided) => {}
                Some(Event::Decided(outcome)) => return outcome,
                None => panic!("the watch ended without a verdict"),
            }
        }
    };
    with_timeout("the verdict", waiting).await.unwrap()
}

async fn redeem(cluster: &Cluster, people: &Parties, mail: &SealedMail) {
    let outcome = client_via(cluster, OTHER_NODE).redeem(&people.recipient, mail).await.unwrap();
    assert_eq!(outcome.verdict, Verdict::Released);
}

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Watches a new mail, redeems it after the first keepalive, and returns the time from then until the verdict.
async fn time_until_verdict(cluster: &Cluster, people: &Parties) -> Duration {
    let mail = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let client = client_via(cluster, WATCHED_NODE);
    let mut watch = client.watch(&people.sender, &mail).unwrap();
    expect_keepalive(&mut watch).await;
    let keepalive_at = Instant::now();
    redeem(cluster, people, &mail).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
    keepalive_at.elapsed()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: compares times"]
async fn a_verdict_does_not_wait_for_a_keepalive() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();

    // The verdict comes at once, not with the next keepalive. A busy machine may delay some, so one early verdict is
    // enough.
    let early = async || (time_until_verdict(&cluster, &people).await < KEEPALIVE_INTERVAL / 2).then_some(());
    Box::pin(eventually("a verdict before the next keepalive", early)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_outlives_the_node_that_is_watched() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    time_until_verdict(&cluster, &people).await;

    // The watched node is killed.
    let mail = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let client = client_via(&cluster, WATCHED_NODE);
    let mut watch = client.watch(&people.sender, &mail).unwrap();
    expect_keepalive(&mut watch).await;
    cluster.kill(WATCHED_NODE).unwrap();
    redeem(&cluster, &people, &mail).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
    cluster.launch(WATCHED_NODE).unwrap();
    cluster.wait_ready(WATCHED_NODE).await.unwrap();

    // The watched node hangs: the connection stays open, but nothing arrives.
    let mail = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let client = client_via(&cluster, WATCHED_NODE);
    let mut watch = client.watch(&people.sender, &mail).unwrap();
    expect_keepalive(&mut watch).await;
    cluster.signal(WATCHED_NODE, "STOP").unwrap();
    redeem(&cluster, &people, &mail).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
    cluster.signal(WATCHED_NODE, "CONT").unwrap();
    cluster.wait_ready(WATCHED_NODE).await.unwrap();

    // The watched node gets SIGTERM: it ends its streams, and exits before its grace period for requests is over.
    let mail = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let client = client_via(&cluster, WATCHED_NODE);
    let mut watch = client.watch(&people.sender, &mail).unwrap();
    expect_keepalive(&mut watch).await;
    assert!(cluster.stop(WATCHED_NODE).await.unwrap().success());
    let log = cluster.log(WATCHED_NODE);
    assert!(!log.contains("dropping the requests that are still in flight"), "{log}");
    expect_keepalive(&mut watch).await;
    redeem(&cluster, &people, &mail).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_watch_gives_keepalives_until_the_mail_expires() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    // The client never leaves a silent node, so the second keepalive must come from the same one.
    let client =
        Client::new(cluster.trust.clone(), Options { silence: NEVER, ..options(WATCHED_NODE) }).unwrap();
    let mail = people.seal(&cluster, Protocol::Cmp1, HOUR).unwrap();
    let mut watch = client.watch(&people.sender, &mail).unwrap();
    expect_keepalive(&mut watch).await;
    expect_keepalive(&mut watch).await;

    let mail = people.seal(&cluster, Protocol::Cmp1, Span::from_seconds(12)).unwrap();
    let mut watch = client.watch(&people.sender, &mail).unwrap();
    let outcome = wait_for_verdict(&mut watch).await;
    assert_eq!((outcome.verdict, outcome.evidence), (Verdict::Expired, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_limits_watchers_and_frees_their_slots() {
    let mut cluster = Cluster::create(Settings { nodes: 1, ..Settings::default() }).unwrap();
    let file = cluster.nodes[0].config.clone();
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{text}\n[limits]\nwatchers = 2\n")).unwrap();
    assert_eq!(Config::load(&file).unwrap().limits.watchers, 2);
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mail = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let channel = cluster.channel(0).unwrap();
    let watch = async || {
        let message = request(cluster.trust.cluster(), Method::Status, mail.nro(), None);
        let message = sign_request(&people.sender, message, mail.nro().bytes(), None).unwrap();
        ExchangeClient::new(channel.clone()).watch(message).await
    };
    let (first, _second) = (watch().await.unwrap(), watch().await.unwrap());
    let status = watch().await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!(status.get_details_error_info().unwrap().reason, "OVERLOADED");
    assert!(status.get_details_retry_info().unwrap().retry_delay.is_some());
    drop(first);
    eventually("a free watch slot", async || watch().await.ok()).await.unwrap();
}

/// Starts a watch on the exchange of this NRO, and returns the node's response.
async fn watch(
    cluster: &Cluster,
    channel: &Channel,
    party: &Identity,
    nro: &Signed<Nro>,
) -> Result<Response<Streaming<v1::Outcome>>, Status> {
    let message = request(cluster.trust.cluster(), Method::Status, nro, None);
    let message = sign_request(party, message, nro.bytes(), None).unwrap();
    ExchangeClient::new(channel.clone()).watch(message).await
}

/// Starts a single node with this limit on each party's watches.
async fn start_with_watch_limit(watchers_per_party: usize) -> Cluster {
    let mut cluster = Cluster::create(Settings { nodes: 1, ..Settings::default() }).unwrap();
    cluster.edit_limits(|limits| limits.watchers_per_party = watchers_per_party).unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn invented_recipients_do_not_raise_a_senders_watch_limit() {
    let cluster = start_with_watch_limit(1).await;
    let people = Parties::new(&cluster).unwrap();
    let channel = cluster.channel(0).unwrap();
    let [first, second] = [(); 2].map(|()| people.invent_recipient(&cluster, |_| {}).unwrap());
    let _invented = watch(&cluster, &channel, &first.0, &first.1).await.unwrap();
    let status = watch(&cluster, &channel, &second.0, &second.1).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    // The invented recipients share one slot, which is neither the sender's nor the real recipient's.
    let mail = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let _sender = watch(&cluster, &channel, &people.sender, mail.nro()).await.unwrap();
    let _recipient = watch(&cluster, &channel, &people.recipient, mail.nro()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn one_uncertified_recipient_cannot_take_all_watch_slots() {
    let cluster = start_with_watch_limit(64).await;
    let people = Parties::new(&cluster).unwrap();
    let channel = cluster.channel(0).unwrap();
    let [greedy, other] = [(); 2].map(|()| people.invent_recipient(&cluster, |_| {}).unwrap());
    let mut streams = Vec::new();
    let status = loop {
        match watch(&cluster, &channel, &greedy.0, &greedy.1).await {
            Ok(stream) => streams.push(stream),
            Err(status) => break status,
        }
    };
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(streams.len() > 1, "one uncertified recipient may have several watches");
    let _other = watch(&cluster, &channel, &other.0, &other.1).await.unwrap();
}
