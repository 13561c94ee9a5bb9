//! Tests that a sender whose clock is wrong is warned when sealing, and that the recipient can still open the mail.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use ed25519_dalek::SigningKey;
use fairpost::seal::clock_skew::ClockSkew;
use fairpost::{SealedMail, Timestamp, Trust};
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::cluster_server::{Cluster, ClusterServer};
use fairpost_api::v1::{GetNodeRequest, GetNodeResponse, GetTrustRequest, GetTrustResponse};
use fairpost_fixtures::cluster::dealt;
use fairpost_fixtures::mock_cluster::certified;
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::os_rng;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status};

use crate::HANG_TIMEOUT;
use crate::workdir::fairpost_command;

/// In milliseconds.
const HOUR: i64 = 3_600_000;

/// A node that only reports its time: this machine's plus `offset_millis`.
#[derive(Clone)]
struct TimeServer {
    offset_millis: i64,
    request_count: Arc<AtomicUsize>,
}

#[tonic::async_trait]
impl Cluster for TimeServer {
    async fn get_trust(&self, _: Request<GetTrustRequest>) -> Result<Response<GetTrustResponse>, Status> {
        Err(Status::unimplemented("nobody asks for it"))
    }

    async fn get_node(&self, _: Request<GetNodeRequest>) -> Result<Response<GetNodeResponse>, Status> {
        self.request_count.fetch_add(1, Ordering::Relaxed);
        let server_time_millis = fairpost::now().millis().saturating_add_signed(self.offset_millis);
        Ok(Response::new(GetNodeResponse { server_time_millis, ..GetNodeResponse::default() }))
    }
}

/// Four nodes with skewed clocks, and a sender and a recipient who were certified a day ago.
struct SkewedCluster {
    folder: tempfile::TempDir,
    trust: Trust,
    request_count: Arc<AtomicUsize>,
    _nodes: JoinSet<()>,
}

impl SkewedCluster {
    fn new(offset_millis: [i64; 4]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let yesterday = Timestamp::from_seconds(fairpost::now().seconds() - 86_400).unwrap();
        let anchor = Anchor::parse(
            fairpost::ca::Ca::new(&folder.path().join("ca")).init("Test CA", &[], yesterday).unwrap(),
        )
        .unwrap();
        for (name, address) in [("sender", "sender@example.org"), ("recipient", "recipient@example.org")] {
            certify(folder.path(), name, address, yesterday);
        }
        let (request_count, mut nodes) = (Arc::default(), JoinSet::new());
        let members = offset_millis.into_iter().enumerate().map(|(index, offset_millis)| {
            let key = SigningKey::generate(&mut os_rng());
            let node = TimeServer { offset_millis, request_count: Arc::clone(&request_count) };
            let address = serve(node, &key, &mut nodes);
            Member { name: format!("n{}", index + 1), address, identity: key.verifying_key() }
        });
        let members: Vec<_> = members.collect();
        let (trust, _) = dealt("test", |config| (config.members, config.anchors) = (members, vec![anchor]));
        fairpost::trust::save(&folder.path().join("cluster.trust"), &trust).unwrap();
        Self { folder, trust, request_count, _nodes: nodes }
    }

    async fn seal(&self, arguments: &[&str]) -> (Output, String) {
        let mail = b"From: sender@example.org\nTo: recipient@example.org\nSubject: x\n\nbody\n";
        fs::write(self.folder.path().join("mail.eml"), mail).unwrap();
        let line = "seal --identity sender.id --to recipient.card --cluster cluster.trust";
        let mut command = tokio::process::Command::from(fairpost_command(self.folder.path(), line));
        let output = command.args(arguments).arg("mail.eml").output().await.unwrap();
        let stderr = String::from_utf8(output.stderr.clone()).unwrap();
        assert_eq!(output.status.code(), Some(0), "{stderr}");
        (output, stderr)
    }
}

fn certify(folder: &Path, name: &str, address: &str, issued_at: Timestamp) {
    let identity = certified(&folder.join("ca"), address, 30, issued_at);
    identity.create(&folder.join(format!("{name}.id"))).unwrap();
    fs::write(folder.join(format!("{name}.card")), identity.card(fairpost::now()).unwrap()).unwrap();
}

/// Starts a node, and returns its address.
fn serve(node: TimeServer, key: &SigningKey, nodes: &mut JoinSet<()>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let credentials = Credentials::generate(key, &[], fairpost::now()).unwrap();
    let config = Arc::new(ArcSwap::from(server_config(&credentials).unwrap()));
    let incoming = Incoming::new(listener, config, IncomingOptions::default());
    nodes.spawn(async move {
        let server = tonic::transport::Server::builder().add_service(ClusterServer::new(node));
        server.serve_with_incoming(incoming).await.unwrap();
    });
    address
}

#[tokio::test]
async fn a_wrong_clock_dates_no_mail() {
    for (offset_millis, expected) in
        [(-2 * HOUR, "clock is 2 hours fast"), (2 * HOUR, "clock is 2 hours slow")]
    {
        let cluster = SkewedCluster::new([offset_millis; 4]);
        // On a busy machine, the command's clock check may time out before the nodes respond.
        let (sealed, stderr) = loop {
            let (sealed, stderr) = cluster.seal(&[]).await;
            if stderr.contains("clock") {
                break (sealed, stderr);
            }
        };
        assert!(stderr.contains(expected), "{stderr}");
        let mail = SealedMail::read(sealed.stdout.as_slice()).unwrap();
        let cluster_now = fairpost::now().millis().saturating_add_signed(offset_millis);
        mail.check(&cluster.trust, Timestamp::from_millis(cluster_now).unwrap()).unwrap();
        assert!(mail.terms().created.millis() <= cluster_now, "dated by the cluster's clock");
    }
}

#[tokio::test]
async fn sealing_offline_contacts_no_server() {
    let cluster = SkewedCluster::new([-2 * HOUR; 4]);
    let (_, stderr) = cluster.seal(&["--offline"]).await;
    assert!(!stderr.contains("clock"), "{stderr}");
    assert_eq!(cluster.request_count.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_correct_clock_causes_no_warning() {
    // The fourth node is Byzantine.
    let cluster = SkewedCluster::new([0, 0, 0, HOUR]);
    let clock = ClockSkew::compare(&cluster.trust, HANG_TIMEOUT).await;
    assert_eq!(clock, ClockSkew::Right);
    let (_, stderr) = cluster.seal(&[]).await;
    assert!(!stderr.contains("clock"), "{stderr}");
}

#[tokio::test]
async fn silent_nodes_delay_the_check_only_until_its_timeout() {
    // These nodes accept connections, but never respond.
    let silent = fairpost_fixtures::mock_cluster::MockCluster::new();
    assert_eq!(ClockSkew::compare(&silent.trust, Duration::from_millis(50)).await, ClockSkew::Unknown);
}
