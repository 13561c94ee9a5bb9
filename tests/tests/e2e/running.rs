//! Tests that a cluster keeps serving while nodes stop, hang, lose a database and rejoin.

use std::fs;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use fairpost::client::Client;
use fairpost::sealed_mail::SealedMail;
use fairpost_api::v1::{NodeStatus, ShareState, State};
use fairpost_node::config::Config;
use fairpost_node::store::DatabaseKind;
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, Parties, Settings, call, eventually, get_proof, mail, open, prove, request, sign_request,
};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

const HOUR: Span = Span::from_seconds(3600);
const EXCHANGE: &str = "fairpost.v1.Exchange";
const OTHERS: [usize; 3] = [1, 2, 3];

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_serves_while_one_node_fails_and_rejoins() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mut first = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut first).await.unwrap(), mail());

    a_node_tells_what_it_is_and_how_it_does(&cluster, &people, &first).await;
    what_a_node_has_begun_it_finishes_before_it_stops(&mut cluster, &people).await;
    a_leader_that_stops_holds_up_nobody(&mut cluster, &people).await;
    sigterm_under_load_loses_nothing(&mut cluster, &people).await;
    a_leader_that_hangs_is_replaced_and_rejoins(&mut cluster, &people).await;
    a_lost_ledger_is_rebuilt_from_the_log(&mut cluster, &people, &first).await;
    a_node_without_its_witness_store_signs_nothing(&mut cluster, &people, &first).await;
    assert_eq!(cluster.direct_verdict_count(), 0);
}

/// The sample of a metric with these labels, out of the exporter's text.
fn sample(text: &str, metric: &str) -> f64 {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
    lines.next_back().unwrap_or_else(|| panic!("no {metric} in\n{text}")).parse().unwrap()
}

async fn a_node_tells_what_it_is_and_how_it_does(cluster: &Cluster, people: &Parties, first: &SealedMail) {
    let mut reflection = ServerReflectionClient::new(cluster.channel(0).unwrap());
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let asked = tokio_stream::once(ServerReflectionRequest { host: String::new(), message_request });
    let mut answers = reflection.server_reflection_info(asked).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().and_then(|answer| answer.message_response);
    let Some(MessageResponse::ListServicesResponse(list)) = answer else { panic!("{answer:?}") };
    let services: Vec<&str> = list.service.iter().map(|service| service.name.as_str()).collect();
    for service in ["Exchange", "Cluster", "Peer", "Consensus", "Admin"] {
        assert!(services.contains(&format!("fairpost.v1.{service}").as_str()), "{service}: {services:?}");
    }
    assert!(services.contains(&"grpc.health.v1.Health"), "{services:?}");

    // Where the leader changes, as on a busy machine, it does not serve for a moment.
    for service in ["", EXCHANGE] {
        let serves =
            async || (cluster.health(0, service).await.unwrap() == ServingStatus::Serving).then_some(());
        eventually("a node that serves", serves).await.unwrap();
    }
    assert!(cluster.health(0, "fairpost.v1.Nothing").await.is_err());

    // The client may have had its answer from another node.
    let (channel, id) = (cluster.channel(0).unwrap(), cluster.trust.cluster());
    let asked = async || get_proof(&channel, id, &people.sender, first.nro()).await.ok();
    eventually("the node's proof", asked).await.unwrap();
    let led = async || {
        let text = cluster.metrics(0).await.unwrap();
        (sample(&text, "fairpost_has_leader") == 1.0).then_some(text)
    };
    let text = eventually("a node that has a leader", led).await.unwrap();
    assert_eq!(sample(&text, "fairpost_share_usable"), 1.0);
    assert!(sample(&text, "fairpost_verdicts_total{verdict=\"released\"}") >= 1.0);
    assert!(sample(&text, "fairpost_log_fsync_seconds_count") >= 1.0);
    assert!(sample(&text, "fairpost_witness_fsync_seconds_count") >= 1.0);
}

/// How long a node that was told to stop gives to requests under way.
const GIVEN: Duration = Duration::from_secs(5);

/// Or, on a machine that is too busy for that, has given it its time.
async fn what_a_node_has_begun_it_finishes_before_it_stops(cluster: &mut Cluster, people: &Parties) {
    let leader = cluster.leader().await.unwrap();
    let [asked, others @ ..] = [1, 2, 3].map(|after| (leader + after) % 4);
    let sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let (nro, receipt) = (sealed.nro(), people.recipient.sign(Nrr(MailReference::to(sealed.nro()))).unwrap());
    let signed = request(cluster.trust.cluster(), Method::Redeem, nro, Some(receipt.bytes()));
    let message = sign_request(&people.recipient, signed, nro.bytes(), Some(receipt.bytes())).unwrap();
    let before = cluster.status(leader).await.unwrap().last_log_index;
    let said = cluster.log(asked).len();
    // As long as these hang no majority stores anything.
    for node in others {
        cluster.signal(node, "STOP").unwrap();
    }
    let channel = cluster.channel(asked).unwrap();
    let redeemed = tokio::spawn(async move { call(&channel, Method::Redeem, message).await });
    let ordered = async || (cluster.status(leader).await.ok()?.last_log_index > before).then_some(());
    eventually("the receipt in the leader's log", ordered).await.unwrap();
    let told = Instant::now();
    cluster.signal(asked, "TERM").unwrap();
    let stops = async || cluster.log(asked).get(said..)?.contains("shutdown requested").then_some(());
    eventually("the node's word that it stops", stops).await.unwrap();
    for node in others {
        cluster.signal(node, "CONT").unwrap();
    }
    let (redeemed, took) = (redeemed.await.unwrap(), told.elapsed());
    assert_eq!(cluster.wait_for_exit(asked).await.unwrap().code(), Some(0), "{}", cluster.log(asked));
    cluster.launch(asked).unwrap();
    cluster.wait_ready(asked).await.unwrap();
    match redeemed {
        Ok(outcome) => assert_eq!((outcome.state(), outcome.token.len()), (State::Released, 96)),
        Err(status) => assert!(took >= GIVEN, "after {took:?}: {status}"),
    }
}

async fn a_leader_that_stops_holds_up_nobody(cluster: &mut Cluster, people: &Parties) {
    let old = cluster.leader().await.unwrap();
    cluster.wait_ready(old).await.unwrap();
    let client = cluster.client((old + 1) % 4).unwrap();
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    // This call never ends by itself.
    let mut health = HealthClient::new(cluster.channel(old).unwrap());
    let mut watch = health.watch(HealthCheckRequest { service: String::new() }).await.unwrap().into_inner();
    assert!(watch.message().await.unwrap().is_some());
    cluster.signal(old, "TERM").unwrap();
    let opens = open(&client, people, &mut sealed);
    let hears = async {
        while let Ok(Some(update)) = watch.message().await {
            if update.status() == ServingStatus::NotServing {
                return true;
            }
        }
        false
    };
    let (opened, heard) = tokio::join!(opens, hears);
    assert_eq!(opened.unwrap(), mail());
    assert!(heard, "whoever watches its health is not told");
    assert_eq!(cluster.wait_for_exit(old).await.unwrap().code(), Some(0), "{}", cluster.log(old));
    cluster.launch(old).unwrap();
    cluster.wait_ready(old).await.unwrap();
}

/// How many mails are opened while a node is told to stop, and after how many it is.
const LOAD: usize = 32;
const BEFORE: usize = 6;

async fn sigterm_under_load_loses_nothing(cluster: &mut Cluster, people: &Parties) {
    let victim = cluster.leader().await.unwrap();
    let seal = |protocol| people.seal(cluster, protocol, HOUR).unwrap();
    let mails = (0..LOAD).map(|count| seal(if count % 2 == 0 { Protocol::Cmp1 } else { Protocol::Cmp2 }));
    let waiting: Mutex<Vec<SealedMail>> = Mutex::new(mails.collect());
    let (opened, progress) = (Mutex::new(Vec::new()), Notify::new());
    let clients = [0, 1, 2, 3].map(|node| cluster.client(node).unwrap());
    let work = async |client: &Client| {
        loop {
            let Some(mut sealed) = waiting.lock().unwrap().pop() else { break };
            assert_eq!(open(client, people, &mut sealed).await.unwrap(), mail());
            opened.lock().unwrap().push(sealed);
            progress.notify_one();
        }
    };

    // One that never says a word, and one that keeps a call open for ever.
    let address = cluster.trust.view().members()[victim].address.clone();
    let silent = TcpStream::connect(address).await.unwrap();
    let mut health = HealthClient::new(cluster.channel(victim).unwrap());
    let mut stalled = health.watch(HealthCheckRequest { service: String::new() }).await.unwrap().into_inner();
    assert!(stalled.message().await.unwrap().is_some());

    let stop = async {
        while opened.lock().unwrap().len() < BEFORE {
            progress.notified().await;
        }
        assert!(!waiting.lock().unwrap().is_empty(), "the load was over before the node was told to stop");
        // Neither of these two is waited for.
        cluster.stop(victim).await.unwrap()
    };
    let [first, second, third, fourth] = &clients;
    let (.., status) = tokio::join!(work(first), work(second), work(third), work(fourth), stop);
    drop((silent, stalled));
    assert_eq!(status.code(), Some(0), "{}", cluster.log(victim));

    cluster.launch(victim).unwrap();
    cluster.wait_ready(victim).await.unwrap();
    // Told to stop all at once, and started again: everything that was acknowledged is there.
    for node in 0..4 {
        cluster.signal(node, "TERM").unwrap();
    }
    for node in 0..4 {
        assert_eq!(cluster.wait_for_exit(node).await.unwrap().code(), Some(0), "{}", cluster.log(node));
        cluster.launch(node).unwrap();
    }
    for node in 0..4 {
        cluster.wait_ready(node).await.unwrap();
    }
    let opened = opened.into_inner().unwrap();
    assert_eq!(opened.len(), LOAD);
    let client = cluster.client(victim).unwrap();
    for mut sealed in opened {
        assert_eq!(prove(&client, people, &mut sealed).await.unwrap().verdict, Verdict::Released);
    }
}

async fn a_leader_that_hangs_is_replaced_and_rejoins(cluster: &mut Cluster, people: &Parties) {
    let old = cluster.leader().await.unwrap();
    let others: Vec<usize> = (0..4).filter(|node| *node != old).collect();
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    cluster.signal(old, "STOP").unwrap();
    // The client does not know that its node hangs, and goes on to one that does not.
    let opened = open(&cluster.client(old).unwrap(), people, &mut sealed).await;
    let new = cluster.leader_among(&others).await;
    cluster.signal(old, "CONT").unwrap();
    assert_eq!(opened.unwrap(), mail());
    let leader = cluster.nodes[new.unwrap()].name.clone();
    let name = cluster.nodes[old].name.clone();
    let rejoined = async || {
        let (at, reference) = (cluster.status(old).await.ok()?, cluster.status(others[0]).await.ok()?);
        let follows = at.leader == reference.leader && at.sequence == reference.sequence && at.ready;
        follows.then_some(at)
    };
    let status = eventually("the old leader's return", rejoined).await.unwrap();
    assert!(status.term > 1 && !leader.is_empty() && leader != name, "{leader} led after {name}: {status:?}");
    assert_eq!(
        prove(&cluster.client(old).unwrap(), people, &mut sealed).await.unwrap().verdict,
        Verdict::Released
    );
}

/// Stops a node, deletes one of its databases, and starts it again.
async fn lose(cluster: &mut Cluster, node: usize, store: DatabaseKind) {
    assert_eq!(cluster.stop(node).await.unwrap().code(), Some(0));
    let data = Config::load(&cluster.nodes[node].config).unwrap().data;
    fs::remove_dir_all(data.join(store.name())).unwrap();
    cluster.launch(node).unwrap();
}

/// That one node, by itself, has all that proves an exchange.
async fn has_proof(cluster: &Cluster, node: usize, people: &Parties, sealed: &SealedMail) {
    let (channel, id) = (cluster.channel(node).unwrap(), cluster.trust.cluster());
    let parts = get_proof(&channel, id, &people.sender, sealed.nro()).await.unwrap();
    assert_eq!(parts.state(), State::Released);
    assert!(!parts.certificate.is_empty() && parts.token.len() == 96 && !parts.evidence.is_empty());
    let asked = request(id, Method::Status, sealed.nro(), None);
    let message = sign_request(&people.recipient, asked, sealed.nro().bytes(), None).unwrap();
    let outcome = call(&channel, Method::Status, message).await.unwrap();
    assert_eq!((outcome.state(), outcome.token), (State::Released, parts.token));
}

/// Waits until a node has decided what the first of the others has, and gives its status.
async fn level(cluster: &Cluster, node: usize) -> NodeStatus {
    let probe = async || {
        let (at, reference) = (cluster.status(node).await.ok()?, cluster.status(OTHERS[0]).await.ok()?);
        let level = at.sequence == reference.sequence && at.evidence_log_root == reference.evidence_log_root;
        level.then_some(at)
    };
    eventually("a node's catching up", probe).await.unwrap()
}

async fn a_lost_ledger_is_rebuilt_from_the_log(cluster: &mut Cluster, people: &Parties, first: &SealedMail) {
    lose(cluster, 0, DatabaseKind::Ledger).await;
    cluster.wait_ready(0).await.unwrap();
    let status = level(cluster, 0).await;
    assert!(status.sequence > LOAD as u64 / 4, "{status:?}");
    has_proof(cluster, 0, people, first).await;
}

async fn a_node_without_its_witness_store_signs_nothing(
    cluster: &mut Cluster,
    people: &Parties,
    first: &SealedMail,
) {
    lose(cluster, 0, DatabaseKind::Witness).await;
    let said = async || {
        let status = cluster.status(0).await.ok()?;
        status.not_ready_because.contains("witness database").then_some(status)
    };
    let status = eventually("the reason why the node is not ready", said).await.unwrap();
    assert_eq!((status.ready, status.share()), (false, ShareState::Closed));
    let before = level(cluster, 0).await;
    for service in ["", EXCHANGE] {
        assert_eq!(cluster.health(0, service).await.unwrap(), ServingStatus::NotServing, "{service:?}");
    }
    let log = cluster.log(0);
    assert!(log.contains("still answers, but does not sign"), "{log}");
    has_proof(cluster, 0, people, first).await;

    // The other three are a quorum, whichever node is asked.
    for node in [0, 1, 2, 3] {
        let mut sealed = people.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(open(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap(), mail());
        let report = prove(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap();
        assert!(!report.voters.contains(&cluster.nodes[0].name), "{:?}", report.voters);
    }
    let after = level(cluster, 0).await;
    assert!(after.sequence > before.sequence);
    assert_eq!((after.voted_sequence, after.share()), (before.voted_sequence, ShareState::Closed));
    assert_eq!(sample(&cluster.metrics(0).await.unwrap(), "fairpost_share_usable"), 0.0);
    // Nor does starting it once more open the share.
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    assert_eq!(level(cluster, 0).await.share(), ShareState::Closed);
}
