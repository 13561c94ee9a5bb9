//! A Byzantine member that claims to have finished the key ceremony, but serves an empty transcript.

use std::sync::Arc;

use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::ceremony_server::{Ceremony, CeremonyServer};
use fairpost_api::v1::{
    CeremonyProgress, CeremonySuspectRequest, CeremonySuspectResponse, GetProgressRequest,
    GetTranscriptRequest, SubmitRequest, SubmitResponse, TranscriptPart,
};
use fairpost_node::config::Config;
use fairpost_node::keys::read_private;
use fairpost_tests::{Cluster, with_timeout};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

struct FalseCompletionService;

#[tonic::async_trait]
impl Ceremony for FalseCompletionService {
    async fn submit(&self, _: Request<SubmitRequest>) -> Result<Response<SubmitResponse>, Status> {
        Ok(Response::new(SubmitResponse::default()))
    }

    async fn suspect(
        &self,
        _: Request<CeremonySuspectRequest>,
    ) -> Result<Response<CeremonySuspectResponse>, Status> {
        Ok(Response::new(CeremonySuspectResponse {}))
    }

    async fn get_progress(
        &self,
        _: Request<GetProgressRequest>,
    ) -> Result<Response<CeremonyProgress>, Status> {
        Ok(Response::new(CeremonyProgress { trust: vec![0], ..CeremonyProgress::default() }))
    }

    type GetTranscriptStream = BoxStream<'static, Result<TranscriptPart, Status>>;

    async fn get_transcript(
        &self,
        _: Request<GetTranscriptRequest>,
    ) -> Result<Response<Self::GetTranscriptStream>, Status> {
        Ok(Response::new(stream::empty().boxed()))
    }
}

/// A running mock server that impersonates a node.
pub(super) struct FalseCompleter {
    stop: oneshot::Sender<()>,
    server_task: JoinHandle<()>,
}

impl FalseCompleter {
    /// Listens in place of the node at `index`, which must not be running.
    pub(super) async fn start(cluster: &Cluster, index: usize) -> Self {
        let config = Config::load(&cluster.nodes[index].config).unwrap();
        let credentials = Credentials::from_pem(&read_private(&config.tls).unwrap()).unwrap();
        let tls = Arc::new(server_config(&credentials).unwrap().into());
        let listener = TcpListener::bind(config.listen).await.unwrap();
        let incoming = Incoming::new(listener, tls, IncomingOptions::default());
        let server = Server::builder().add_service(CeremonyServer::new(FalseCompletionService));
        let (stop, stopped) = oneshot::channel();
        let server_task = tokio::spawn(async move {
            let shutdown = async {
                let _ = stopped.await;
            };
            server.serve_with_incoming_shutdown(incoming, shutdown).await.unwrap();
        });
        Self { stop, server_task }
    }

    /// Stops the server, which frees the port for the real node.
    pub(super) async fn stop(self) {
        self.stop.send(()).unwrap();
        with_timeout("the mock server's shutdown", self.server_task).await.unwrap().unwrap();
    }
}
