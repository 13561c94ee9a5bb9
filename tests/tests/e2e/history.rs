//! Tests recovery when the history of past epochs is lost, damaged, or served by a Byzantine member.

use std::collections::HashSet;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, Error, Options};
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::history_client::HistoryClient;
use fairpost_api::v1::history_server::{History, HistoryServer};
use fairpost_api::v1::{
    ExportEvidenceResponse, ExportLogRequest, GetHoldingsRequest, HoldingState, Holdings,
    ListVerdictRecordsRequest, ListVerdictRecordsResponse,
};
use fairpost_node::config::Config;
use fairpost_node::keys::read_private;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::damage::false_erasure;
use fairpost_tests::{
    Cluster, FillOptions, Parties, Settings, ctl, disk_usage, eventually, fill_with_tokens, get_proof,
    member_channel, open, prove, test_mail, wait_for_archived_epochs, wait_for_epoch_start,
};
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt as _;

use crate::helpers::approved_change;

const HOUR: Span = Span::from_seconds(3600);
/// In chunks of 256 KiB: more than one of the batches that a member stores, and less than two.
const STALL_AFTER_CHUNKS: usize = 10;

/// Starts a cluster, decides a mail, and waits until every node has its proof.
async fn start_with_mail() -> (Cluster, Parties, SealedMail) {
    let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), cluster.client(0).unwrap());
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    open(&client, &people, &mut sealed).await.unwrap();
    for node in 0..4 {
        fairpost_tests::wait_for_proofs(&cluster, node, 1).await.unwrap();
    }
    (cluster, people, sealed)
}

/// Like [`start_with_mail`], and then waits until the mail's epoch has retired on every node.
async fn start_with_past_epoch() -> (Cluster, Parties, SealedMail) {
    let (mut cluster, people, sealed) = start_with_mail().await;
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    (cluster, people, sealed)
}

/// Kills all other nodes, and asserts that this one proves the mail.
async fn assert_proves_alone(cluster: &mut Cluster, node: usize, people: &Parties, sealed: &mut SealedMail) {
    for other in (0..cluster.nodes.len()).filter(|other| *other != node) {
        if cluster.process_id(other).is_some() {
            cluster.kill(other).unwrap();
        }
    }
    assert_eq!(prove(&cluster.client(0).unwrap(), people, sealed).await.unwrap().verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn lost_history_is_reported_and_restored() {
    let (mut cluster, people, mut sealed) = start_with_past_epoch().await;
    let dir = cluster.path().display().to_string();
    let (backup, change) = (format!("{dir}/backup"), format!("{dir}/cluster.change"));
    ctl(["backup", "save", "--dir", &dir, "--timeout", "20", &backup]).expect(0).await;
    for node in 0..4 {
        cluster.stop(node).await.unwrap();
        fs::remove_dir_all(cluster.data_directory(node).join("history")).unwrap();
    }
    cluster.launch_each(0..4).unwrap();
    let is_reported = async || {
        let status = cluster.ctl("status").await.ok()?;
        let has_message = String::from_utf8_lossy(&status.out).contains("no member has a copy of epoch 0");
        (has_message && status.code == Some(2)).then_some(())
    };
    eventually("the alarm that no member has epoch 0", is_reported).await.unwrap();
    let short_deadline = Options { deadline: Duration::from_secs(3), ..Options::default() };
    let refused =
        open(&Client::new(cluster.trust.clone(), short_deadline).unwrap(), &people, &mut sealed).await;
    let refused = refused.unwrap_err();
    assert!(!matches!(refused.downcast_ref(), Some(Error::Rejected(_))), "{refused}");

    // A member that does not answer may have the last copy.
    cluster.kill(3).unwrap();
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    approved_change(&cluster, &["member", "replace", "n4", "--with", &card]).await;
    let apply = ["change", "apply", "--dir", &dir, &change];
    for flags in [&["--dry-run"][..], &["--timeout", "1"]] {
        let output = ctl(apply).args(flags).expect(75).await;
        assert!(output.contains("0 of the remaining members store the history of epoch 0"), "{output}");
    }
    ctl(apply).args(["--force"]).expect(0).await;
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    cluster.wait_for_hand_over(&["n4"]).await.unwrap();
    ctl(["alarm", "acknowledge", "--dir", &dir, "--timeout", "20", "--alarm", "history-lost"])
        .expect(0)
        .await;
    let report = cluster.status_report().await.unwrap();
    let mut alarms = report["alarm_details"].as_array().unwrap().iter();
    assert!(alarms.any(|alarm| alarm["alarm"] == "history-lost" && alarm["acknowledged_until"].is_string()));

    cluster.stop(0).await.unwrap();
    ctl(["backup", "restore", "--config", &cluster.nodes[0].config.display().to_string(), &backup])
        .expect(0)
        .await;
    cluster.launch(0).unwrap();
    cluster.wait_for_history().await.unwrap();
    assert_proves_alone(&mut cluster, 4, &people, &mut sealed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_damaged_old_epoch_stops_nothing() {
    let (mut cluster, people, mut sealed) = start_with_mail().await;
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    // While a member is down, the others keep the old epoch's databases.
    cluster.kill(3).unwrap();
    cluster.wait_for_hand_over(&["n4"]).await.unwrap();
    cluster.stop(0).await.unwrap();
    for database in ["witness", "history"] {
        fs::create_dir_all(cluster.data_directory(0).join(database)).unwrap();
        fs::write(cluster.data_directory(0).join(database).join("CURRENT"), "damaged").unwrap();
    }
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let mut new = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut new).await.unwrap(), test_mail());
    let has_fetched = async || cluster.log(0).contains("fetched the history of a past epoch").then_some(());
    eventually("the history from the others", has_fetched).await.unwrap();
    assert_proves_alone(&mut cluster, 0, &people, &mut sealed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_reconfiguration_copies_no_stored_mail() {
    const EXCHANGES: usize = 3000;
    let mut cluster =
        Cluster::create(Settings { skew_millis: 2000, slow_elections: true, ..Settings::default() }).unwrap();
    let fill_options = FillOptions { exchanges: EXCHANGES, exchanges_per_entry: 16, users: 10, threads: 2 };
    fill_with_tokens(&cluster.path(), fill_options).await.unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    // While a member is down, the others keep the old epoch's databases.
    cluster.kill(3).unwrap();
    cluster.wait_for_hand_over(&["n4"]).await.unwrap();
    let is_archived = async || {
        let holding = cluster.status(0).await.ok()?.history?.epochs.into_iter().next()?;
        (holding.state() == HoldingState::Archived && holding.proofs == EXCHANGES as u64).then_some(())
    };
    eventually("the archived epoch", is_archived).await.unwrap();
    cluster.stop(0).await.unwrap();
    let mut seen = HashSet::new();
    let [ledger, _, history] = ["ledger", "witness", "history"]
        .map(|database| disk_usage(&cluster.data_directory(0).join(database), &mut seen));
    // RocksDB's logs and options files take some hundred kilobytes.
    assert!(ledger > 2_000_000 && history < ledger / 2, "{history} bytes beside a ledger of {ledger}");

    [0, 3].into_iter().for_each(|node| cluster.launch(node).unwrap());
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    let dir = cluster.path().display().to_string();
    let backup = format!("{dir}/backup");
    ctl(["backup", "save", "--dir", &dir, "--timeout", "60", &backup]).expect(0).await;
    let verified =
        ctl(["backup", "verify", "--cluster", &format!("{dir}/cluster.trust"), &backup]).expect(0).await;
    assert!(verified.contains(&EXCHANGES.to_string()), "{verified}");
}

/// A source of history that claims more records than an honest member has, so that it is asked first.
struct ByzantineSource {
    honest: HistoryClient<Channel>,
    fault: Fault,
}

enum Fault {
    /// Sends its log with another recipient's address.
    Forges,
    /// Stalls after some megabytes of a download from the start, and reports after which entry each request begins.
    Stalls(UnboundedSender<u64>),
    /// Sends this record without end, each time with a later date, and reports each page.
    Repeats(Box<VerdictRecord>, UnboundedSender<()>),
}

impl ByzantineSource {
    /// Takes the place of n4.
    async fn serve(cluster: &mut Cluster, fault: Fault) -> JoinHandle<impl Send + use<>> {
        cluster.stop(3).await.unwrap();
        let config = Config::load(&cluster.nodes[3].config).unwrap();
        let identity = fairpost_ops::operator::read_key(&config.identity).unwrap();
        let source =
            Self { honest: HistoryClient::new(member_channel(cluster, &identity, 1).unwrap()), fault };
        let credentials = Credentials::from_pem(&read_private(&config.tls).unwrap()).unwrap();
        let (listener, tls) =
            (tokio::net::TcpListener::bind(config.listen).await, server_config(&credentials));
        // This server does not report a connection's first request, so the listener would hang up after ten seconds.
        let options =
            IncomingOptions { first_request: Duration::from_secs(3600), ..IncomingOptions::default() };
        let incoming = Incoming::new(listener.unwrap(), Arc::new(tls.unwrap().into()), options);
        tokio::spawn(Server::builder().serve_with_incoming(HistoryServer::new(source), incoming))
    }
}

#[tonic::async_trait]
impl History for ByzantineSource {
    type ExportLogStream = BoxStream<'static, Result<ExportEvidenceResponse, Status>>;

    async fn get_holdings(&self, _: Request<GetHoldingsRequest>) -> Result<Response<Holdings>, Status> {
        let mut holdings = self.honest.clone().get_holdings(GetHoldingsRequest {}).await?.into_inner();
        holdings.epochs.iter_mut().for_each(|holding| holding.verdicts += 100);
        if let Fault::Repeats(..) = self.fault {
            holdings.epochs.iter_mut().for_each(|holding| holding.records += 100);
        }
        Ok(Response::new(holdings))
    }

    async fn export_log(
        &self,
        request: Request<ExportLogRequest>,
    ) -> Result<Response<Self::ExportLogStream>, Status> {
        let after = request.get_ref().after_sequence;
        // The honest member limits concurrent exports. Passing its rejection on would send the caller elsewhere.
        let log = loop {
            match self.honest.clone().export_log(*request.get_ref()).await {
                Err(status) if status.code() == Code::ResourceExhausted => {
                    let retry_delay = status.get_details_retry_info().and_then(|info| info.retry_delay);
                    tokio::time::sleep(retry_delay.ok_or(status)?).await;
                }
                response => break response?.into_inner(),
            }
        };
        if let Fault::Repeats(..) = self.fault {
            return Ok(Response::new(log.boxed()));
        }
        if let Fault::Stalls(requests) = &self.fault {
            let _ = requests.send(after);
            let stalled =
                |log: tonic::Streaming<_>| log.take(STALL_AFTER_CHUNKS).chain(stream::pending()).boxed();
            return Ok(Response::new(if after == 0 { stalled(log) } else { log.boxed() }));
        }
        let forged = log.map_ok(|mut chunk| {
            let address = b"recipient@example.org";
            if let Some(index) = chunk.records.windows(address.len()).position(|bytes| bytes == address) {
                chunk.records[index] ^= 1;
            }
            chunk
        });
        Ok(Response::new(forged.boxed()))
    }

    async fn list_verdict_records(
        &self,
        request: Request<ListVerdictRecordsRequest>,
    ) -> Result<Response<ListVerdictRecordsResponse>, Status> {
        let Fault::Repeats(record, pages) = &self.fault else {
            return Ok(Response::new(ListVerdictRecordsResponse::default()));
        };
        let _ = pages.send(());
        // The source is slow too, but stays well within the timeout for one page.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (page, mut record) =
            (request.into_inner().cursor.try_into().map_or(0, u64::from_be_bytes), record.clone());
        record.leaf.time = record.leaf.time.plus(Span::from_seconds(page));
        let cursor = (page + 1).to_be_bytes().to_vec();
        Ok(Response::new(ListVerdictRecordsResponse { records: vec![record.to_bytes()], cursor }))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_byzantine_source_cannot_spoil_history() {
    let (mut cluster, people, mut sealed) = start_with_past_epoch().await;
    let source_task = ByzantineSource::serve(&mut cluster, Fault::Forges).await;

    cluster.stop(0).await.unwrap();
    fs::remove_dir_all(cluster.data_directory(0).join("history")).unwrap();
    cluster.launch(0).unwrap();
    let has_tried_both = async || {
        let log = cluster.log(0);
        let has_failed = log.lines().any(|line| line.contains("failed to fetch") && line.contains("from n4"));
        (has_failed && log.contains("fetched the history of a past epoch")).then_some(())
    };
    eventually("a failed fetch from n4, and a successful one", has_tried_both).await.unwrap();
    source_task.abort();
    assert_proves_alone(&mut cluster, 0, &people, &mut sealed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_catch_up_resumes_after_a_crash() {
    const EXCHANGES: usize = 2000;
    const EXCHANGES_PER_ENTRY: usize = 16;
    let mut cluster =
        Cluster::create(Settings { skew_millis: 2000, slow_elections: true, ..Settings::default() }).unwrap();
    let fill_options =
        FillOptions { exchanges: EXCHANGES, exchanges_per_entry: EXCHANGES_PER_ENTRY, users: 10, threads: 2 };
    fill_with_tokens(&cluster.path(), fill_options).await.unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    let (requests, mut requested) = unbounded_channel();
    let source_task = ByzantineSource::serve(&mut cluster, Fault::Stalls(requests)).await;
    cluster.stop(0).await.unwrap();
    fs::remove_dir_all(cluster.data_directory(0).join("history")).unwrap();
    cluster.launch(0).unwrap();
    let proofs = async |cluster: &Cluster| {
        let holdings = cluster.status(0).await.ok()?.history?.epochs;
        Some(holdings.iter().find(|holding| holding.epoch == 0)?.proofs as usize)
    };
    let stored =
        eventually("a first batch", async || proofs(&cluster).await.filter(|proofs| *proofs > 0)).await;
    assert!(stored.unwrap() < EXCHANGES);

    cluster.kill(0).unwrap();
    cluster.launch(0).unwrap();
    // The other members send requests too, but for entries after the end of the log.
    let is_within = |after: &u64| (1..(EXCHANGES / EXCHANGES_PER_ENTRY) as u64).contains(after);
    eventually("a request for the rest", async || requested.try_recv().ok().filter(is_within)).await.unwrap();
    eventually("the whole epoch", async || proofs(&cluster).await.filter(|proofs| *proofs == EXCHANGES))
        .await
        .unwrap();
    source_task.abort();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn an_endless_source_blocks_no_catch_up() {
    let (mut cluster, people, mut sealed) = start_with_past_epoch().await;
    let proof =
        get_proof(&cluster.channel(0).unwrap(), cluster.trust.cluster(), &people.sender, sealed.nro()).await;
    let (record, (pages, mut paged)) = (false_erasure(&proof.unwrap()).unwrap(), unbounded_channel());
    let source_task = ByzantineSource::serve(&mut cluster, Fault::Repeats(Box::new(record), pages)).await;
    cluster.stop(0).await.unwrap();
    fs::remove_dir_all(cluster.data_directory(0).join("history")).unwrap();
    cluster.launch(0).unwrap();
    eventually("a page from the endless source", async || paged.try_recv().ok()).await.unwrap();
    wait_for_archived_epochs(&cluster, 0).await.unwrap();
    source_task.abort();
    assert_proves_alone(&mut cluster, 0, &people, &mut sealed).await;
}
