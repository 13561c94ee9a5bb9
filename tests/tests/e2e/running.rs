//! Tests that a cluster keeps serving while nodes stop, hang, lose a database and rejoin.

use std::fs;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost::client::Client;
use fairpost_api::v1::{NodeStatus, ShareState, State};
use fairpost_node::config::Config;
use fairpost_node::store::DatabaseKind;
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, Parties, Settings, call, eventually, get_proof, open, prove, request, sign_request, test_mail,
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
const EXCHANGE_SERVICE: &str = "fairpost.v1.Exchange";
const OTHERS: [usize; 3] = [1, 2, 3];

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_serves_while_one_node_fails_and_rejoins() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mut first = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut first).await.unwrap(), test_mail());

    a_node_serves_reflection_health_and_metrics(&cluster, &people, &first).await;
    a_stopping_node_finishes_its_requests(&mut cluster, &people).await;
    a_leader_that_stops_holds_up_nobody(&mut cluster, &people).await;
    sigterm_under_load_loses_nothing(&mut cluster, &people).await;
    a_leader_that_hangs_is_replaced_and_rejoins(&mut cluster, &people).await;
    a_lost_ledger_is_rebuilt_from_the_log(&mut cluster, &people, &first).await;
    a_node_without_its_witness_store_signs_nothing(&mut cluster, &people, &first).await;
    assert_eq!(cluster.direct_verdict_count(), 0);
}

/// Returns the value of a metric, given with its labels, from the exporter's text.
fn sample(text: &str, metric: &str) -> f64 {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
    lines.next_back().unwrap_or_else(|| panic!("no {metric} in\n{text}")).parse().unwrap()
}

async fn a_node_serves_reflection_health_and_metrics(
    cluster: &Cluster,
    people: &Parties,
    first: &SealedMail,
) {
    let mut reflection = ServerReflectionClient::new(cluster.channel(0).unwrap());
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let reflection_request =
        tokio_stream::once(ServerReflectionRequest { host: String::new(), message_request });
    let mut responses = reflection.server_reflection_info(reflection_request).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().and_then(|response| response.message_response);
    let Some(MessageResponse::ListServicesResponse(list)) = response else { panic!("{response:?}") };
    let services: Vec<&str> = list.service.iter().map(|service| service.name.as_str()).collect();
    for service in ["Exchange", "Cluster", "Peer", "Consensus", "Admin"] {
        assert!(services.contains(&format!("fairpost.v1.{service}").as_str()), "{service}: {services:?}");
    }
    assert!(services.contains(&"grpc.health.v1.Health"), "{services:?}");

    // On a busy machine the leader may change, and the node is then briefly not serving.
    for service in ["", EXCHANGE_SERVICE] {
        let serves =
            async || (cluster.health(0, service).await.unwrap() == ServingStatus::Serving).then_some(());
        eventually("the node's health to be SERVING", serves).await.unwrap();
    }
    assert!(cluster.health(0, "fairpost.v1.Nothing").await.is_err());

    // The client may have had its answer from another node.
    let (channel, id) = (cluster.channel(0).unwrap(), cluster.trust.cluster());
    let fetch_proof = async || get_proof(&channel, id, &people.sender, first.nro()).await.ok();
    eventually("the node's proof", fetch_proof).await.unwrap();
    let has_leader = async || {
        let text = cluster.metrics(0).await.unwrap();
        (sample(&text, "fairpost_has_leader") == 1.0).then_some(text)
    };
    let text = eventually("the metric fairpost_has_leader to be 1", has_leader).await.unwrap();
    assert_eq!(sample(&text, "fairpost_share_usable"), 1.0);
    assert!(sample(&text, "fairpost_verdicts_total{verdict=\"released\"}") >= 1.0);
    assert!(sample(&text, "fairpost_log_fsync_seconds_count") >= 1.0);
    assert!(sample(&text, "fairpost_witness_fsync_seconds_count") >= 1.0);
}

/// How long a stopping node waits for requests in flight.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// On a machine that is too busy for the request to finish, the node must at least have waited its grace period.
async fn a_stopping_node_finishes_its_requests(cluster: &mut Cluster, people: &Parties) {
    let leader = cluster.leader().await.unwrap();
    let [contact, others @ ..] = [1, 2, 3].map(|offset| (leader + offset) % 4);
    let sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let (nro, receipt) = (sealed.nro(), people.recipient.sign(Nrr(MailReference::to(sealed.nro()))).unwrap());
    let signed = request(cluster.trust.cluster(), Method::Redeem, nro, Some(receipt.bytes()));
    let message = sign_request(&people.recipient, signed, nro.bytes(), Some(receipt.bytes())).unwrap();
    let before = cluster.status(leader).await.unwrap().last_log_index;
    let log_offset = cluster.log(contact).len();
    // While these nodes hang, no majority can store the entry.
    for node in others {
        cluster.signal(node, "STOP").unwrap();
    }
    let channel = cluster.channel(contact).unwrap();
    let redeemed = tokio::spawn(async move { call(&channel, Method::Redeem, message).await });
    let ordered = async || (cluster.status(leader).await.ok()?.last_log_index > before).then_some(());
    eventually("the receipt in the leader's log", ordered).await.unwrap();
    let signalled_at = Instant::now();
    cluster.signal(contact, "TERM").unwrap();
    let is_stopping =
        async || cluster.log(contact).get(log_offset..)?.contains("shutdown requested").then_some(());
    eventually("the node to log its shutdown", is_stopping).await.unwrap();
    for node in others {
        cluster.signal(node, "CONT").unwrap();
    }
    let (redeemed, elapsed) = (redeemed.await.unwrap(), signalled_at.elapsed());
    assert_eq!(cluster.wait_for_exit(contact).await.unwrap().code(), Some(0), "{}", cluster.log(contact));
    cluster.launch(contact).unwrap();
    cluster.wait_ready(contact).await.unwrap();
    match redeemed {
        Ok(outcome) => assert_eq!((outcome.state(), outcome.token.len()), (State::Released, 96)),
        Err(status) => assert!(elapsed >= SHUTDOWN_GRACE, "after {elapsed:?}: {status}"),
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
    let opening = open(&client, people, &mut sealed);
    let watching = async {
        while let Ok(Some(update)) = watch.message().await {
            if update.status() == ServingStatus::NotServing {
                return true;
            }
        }
        false
    };
    let (opened, saw_not_serving) = tokio::join!(opening, watching);
    assert_eq!(opened.unwrap(), test_mail());
    assert!(saw_not_serving, "a health watcher sees NOT_SERVING");
    assert_eq!(cluster.wait_for_exit(old).await.unwrap().code(), Some(0), "{}", cluster.log(old));
    cluster.launch(old).unwrap();
    cluster.wait_ready(old).await.unwrap();
}

/// How many mails are opened in all, and how many before the node gets SIGTERM.
const MAIL_COUNT: usize = 32;
const MAILS_BEFORE_STOP: usize = 6;

async fn sigterm_under_load_loses_nothing(cluster: &mut Cluster, people: &Parties) {
    let victim = cluster.leader().await.unwrap();
    let seal = |protocol| people.seal(cluster, protocol, HOUR).unwrap();
    let mails =
        (0..MAIL_COUNT).map(|count| seal(if count % 2 == 0 { Protocol::Cmp1 } else { Protocol::Cmp2 }));
    let waiting: Mutex<Vec<SealedMail>> = Mutex::new(mails.collect());
    let (opened, progress) = (Mutex::new(Vec::new()), Notify::new());
    let clients = [0, 1, 2, 3].map(|node| cluster.client(node).unwrap());
    let work = async |client: &Client| {
        loop {
            let Some(mut sealed) = waiting.lock().unwrap().pop() else { break };
            assert_eq!(open(client, people, &mut sealed).await.unwrap(), test_mail());
            opened.lock().unwrap().push(sealed);
            progress.notify_one();
        }
    };

    // One client connects and stays silent, and another keeps a call open.
    let address = cluster.trust.view().members()[victim].address.clone();
    let silent = TcpStream::connect(address).await.unwrap();
    let mut health = HealthClient::new(cluster.channel(victim).unwrap());
    let mut stalled = health.watch(HealthCheckRequest { service: String::new() }).await.unwrap().into_inner();
    assert!(stalled.message().await.unwrap().is_some());

    let stop = async {
        while opened.lock().unwrap().len() < MAILS_BEFORE_STOP {
            progress.notified().await;
        }
        assert!(!waiting.lock().unwrap().is_empty(), "the load was over before the node was told to stop");
        // The node waits for neither of these two clients.
        cluster.stop(victim).await.unwrap()
    };
    let [first, second, third, fourth] = &clients;
    let (.., status) = tokio::join!(work(first), work(second), work(third), work(fourth), stop);
    drop((silent, stalled));
    assert_eq!(status.code(), Some(0), "{}", cluster.log(victim));

    cluster.launch(victim).unwrap();
    cluster.wait_ready(victim).await.unwrap();
    // After all nodes are stopped at once and restarted, every acknowledged verdict is still there.
    for node in 0..4 {
        cluster.signal(node, "TERM").unwrap();
    }
    for node in 0..4 {
        assert_eq!(cluster.wait_for_exit(node).await.unwrap().code(), Some(0), "{}", cluster.log(node));
        cluster.launch(node).unwrap();
    }
    cluster.wait_each_ready(0..4).await.unwrap();
    let opened = opened.into_inner().unwrap();
    assert_eq!(opened.len(), MAIL_COUNT);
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
    // The client first tries the hung node, and then moves on to another.
    let opened = open(&cluster.client(old).unwrap(), people, &mut sealed).await;
    let new = cluster.leader_among(&others).await;
    cluster.signal(old, "CONT").unwrap();
    assert_eq!(opened.unwrap(), test_mail());
    let leader = cluster.nodes[new.unwrap()].name.clone();
    let name = cluster.nodes[old].name.clone();
    let rejoined = async || {
        let (current, reference) = (cluster.status(old).await.ok()?, cluster.status(others[0]).await.ok()?);
        let follows =
            current.leader == reference.leader && current.sequence == reference.sequence && current.ready;
        follows.then_some(current)
    };
    let status = eventually("the old leader's return", rejoined).await.unwrap();
    assert!(status.term > 1 && !leader.is_empty() && leader != name, "{leader} led after {name}: {status:?}");
    assert_eq!(
        prove(&cluster.client(old).unwrap(), people, &mut sealed).await.unwrap().verdict,
        Verdict::Released
    );
}

/// Stops a node, deletes one of its databases, and starts it again.
async fn restart_without(cluster: &mut Cluster, node: usize, store: DatabaseKind) {
    assert_eq!(cluster.stop(node).await.unwrap().code(), Some(0));
    let data = Config::load(&cluster.nodes[node].config).unwrap().data;
    fs::remove_dir_all(data.join(store.name())).unwrap();
    cluster.launch(node).unwrap();
}

/// Asserts that this node by itself returns all parts of the exchange's proof.
async fn assert_has_proof(cluster: &Cluster, node: usize, people: &Parties, sealed: &SealedMail) {
    let (channel, id) = (cluster.channel(node).unwrap(), cluster.trust.cluster());
    let parts = get_proof(&channel, id, &people.sender, sealed.nro()).await.unwrap();
    assert_eq!(parts.state(), State::Released);
    assert!(!parts.certificate.is_empty() && parts.token.len() == 96 && !parts.evidence.is_empty());
    let payload = request(id, Method::Status, sealed.nro(), None);
    let message = sign_request(&people.recipient, payload, sealed.nro().bytes(), None).unwrap();
    let outcome = call(&channel, Method::Status, message).await.unwrap();
    assert_eq!((outcome.state(), outcome.token), (State::Released, parts.token));
}

/// Waits until a node has the same evidence log as the first of the others, and returns its status.
async fn wait_for_catch_up(cluster: &Cluster, node: usize) -> NodeStatus {
    let probe = async || {
        let (status, reference) = (cluster.status(node).await.ok()?, cluster.status(OTHERS[0]).await.ok()?);
        let is_equal =
            status.sequence == reference.sequence && status.evidence_log_root == reference.evidence_log_root;
        is_equal.then_some(status)
    };
    eventually("the node to catch up", probe).await.unwrap()
}

async fn a_lost_ledger_is_rebuilt_from_the_log(cluster: &mut Cluster, people: &Parties, first: &SealedMail) {
    restart_without(cluster, 0, DatabaseKind::Ledger).await;
    cluster.wait_ready(0).await.unwrap();
    let status = wait_for_catch_up(cluster, 0).await;
    assert!(status.sequence > MAIL_COUNT as u64 / 4, "{status:?}");
    assert_has_proof(cluster, 0, people, first).await;
}

async fn a_node_without_its_witness_store_signs_nothing(
    cluster: &mut Cluster,
    people: &Parties,
    first: &SealedMail,
) {
    restart_without(cluster, 0, DatabaseKind::Witness).await;
    let not_ready_status = async || {
        let status = cluster.status(0).await.ok()?;
        status.not_ready_because.contains("witness database").then_some(status)
    };
    let status =
        eventually("the node to report its missing witness database", not_ready_status).await.unwrap();
    assert_eq!((status.ready, status.share()), (false, ShareState::Closed));
    let before = wait_for_catch_up(cluster, 0).await;
    for service in ["", EXCHANGE_SERVICE] {
        assert_eq!(cluster.health(0, service).await.unwrap(), ServingStatus::NotServing, "{service:?}");
    }
    let log = cluster.log(0);
    assert!(log.contains("still answers, but does not sign"), "{log}");
    assert_has_proof(cluster, 0, people, first).await;

    // The other three are a quorum, whichever node is asked.
    for node in [0, 1, 2, 3] {
        let mut sealed = people.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(open(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap(), test_mail());
        let report = prove(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap();
        assert!(!report.voters.contains(&cluster.nodes[0].name), "{:?}", report.voters);
    }
    let after = wait_for_catch_up(cluster, 0).await;
    assert!(after.sequence > before.sequence);
    assert_eq!((after.voted_sequence, after.share()), (before.voted_sequence, ShareState::Closed));
    assert_eq!(sample(&cluster.metrics(0).await.unwrap(), "fairpost_share_usable"), 0.0);
    // Another restart does not open the share either.
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    assert_eq!(wait_for_catch_up(cluster, 0).await.share(), ShareState::Closed);
}
