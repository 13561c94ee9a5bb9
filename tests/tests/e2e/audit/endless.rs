//! Tests that an audit terminates although a Byzantine member streams an endless evidence log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::audit_server::{Audit, AuditServer};
use fairpost_api::v1::{
    ExchangeDetails, ExportEvidenceRequest, ExportEvidenceResponse, GetExchangeRequest, ListExchangesRequest,
    ListExchangesResponse,
};
use fairpost_node::config::Config;
use fairpost_node::keys::read_private;
use fairpost_proto::evidence_log::{Entry, Header, frame};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::merkle::MerkleFrontier;
use fairpost_tests::{Cluster, eventually};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::OperatorShell;

/// The pause between two entries. It is short enough that an idle timeout never fires.
const ENTRY_INTERVAL: Duration = Duration::from_secs(1);

struct EndlessLog {
    header: Vec<u8>,
    was_asked: AtomicBool,
}

/// Builds an entry without leaves, in an empty evidence log.
fn entry(sequence: u64) -> Result<ExportEvidenceResponse, Status> {
    let (time, log_root) = (Timestamp::EPOCH, MerkleFrontier::new().root());
    let entry = Entry { sequence, time, log_size: 0, log_root, leaves: vec![], votes: vec![] };
    Ok(ExportEvidenceResponse { records: frame(&entry.to_bytes()) })
}

#[tonic::async_trait]
impl Audit for EndlessLog {
    async fn get_exchange(
        &self,
        _: Request<GetExchangeRequest>,
    ) -> Result<Response<ExchangeDetails>, Status> {
        Err(Status::unavailable("the rogue serves no exchanges"))
    }

    async fn list_exchanges(
        &self,
        _: Request<ListExchangesRequest>,
    ) -> Result<Response<ListExchangesResponse>, Status> {
        Err(Status::unavailable("the rogue serves no exchanges"))
    }

    type ExportEvidenceStream = BoxStream<'static, Result<ExportEvidenceResponse, Status>>;

    /// The first call repeats one entry at full speed. Later calls send consecutive entries slowly.
    async fn export_evidence(
        &self,
        _: Request<ExportEvidenceRequest>,
    ) -> Result<Response<Self::ExportEvidenceStream>, Status> {
        let header = stream::iter([Ok(ExportEvidenceResponse { records: self.header.clone() })]);
        let entries = if self.was_asked.swap(true, Ordering::Relaxed) {
            let slowly = |sequence| async move {
                sleep(ENTRY_INTERVAL).await;
                entry(sequence)
            };
            stream::iter(1..).then(slowly).boxed()
        } else {
            stream::repeat(1).map(entry).boxed()
        };
        Ok(Response::new(header.chain(entries).boxed()))
    }
}

/// Serves an endless log in place of the last node, which must not be running.
pub(super) async fn an_audit_terminates_despite_an_endless_log(cluster: &Cluster, shell: &OperatorShell) {
    let (node, view) = (cluster.nodes.last().unwrap(), cluster.trust.view());
    let config = Config::load(&node.config).unwrap();
    let credentials = Credentials::from_pem(&read_private(&config.tls).unwrap()).unwrap();
    let header = Header {
        cluster: view.cluster(),
        epoch: view.epoch(),
        view: view.digest(),
        node: node.name.clone(),
        sequence: 0,
        log: MerkleFrontier::new(),
        until: u64::MAX,
        size: u64::MAX,
    };
    let listener = eventually("the stopped node's port to be free", async || {
        TcpListener::bind(config.listen).await.ok()
    });
    let tls = Arc::new(server_config(&credentials).unwrap().into());
    // This server lacks the node's layers that report a connection's first request, so that timeout must not fire.
    let options = IncomingOptions { first_request: Duration::from_secs(3600), ..IncomingOptions::default() };
    let incoming = Incoming::new(listener.await.unwrap(), tls, options);
    let service = EndlessLog { header: frame(&header.to_bytes()), was_asked: AtomicBool::new(false) };
    let server = Server::builder().add_service(AuditServer::new(service));
    let server_task = tokio::spawn(async move { drop(server.serve_with_incoming(incoming).await) });
    for problem in ["received entry 1, expected entry 2", "the download had not finished after"] {
        // The download's deadline is a multiple of `--timeout`.
        let report = shell.json(2, "audit --dir % --timeout 5").await;
        assert_eq!((&report["state"], report["logs"].as_array().unwrap().len()), (&"incomplete".into(), 3));
        let missing = &report["missing"][0];
        assert_eq!(missing["node"], node.name, "{report:#}");
        assert!(missing["reason"].as_str().unwrap().contains(problem), "{report:#}");
    }
    server_task.abort();
    // Wait until the port is closed.
    let _ = server_task.await;
}
