//! A test double for a member: it has the member's real keys, and answers only with a given status and no conditions.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::{NodeConditions, NodeStatus};
use fairpost_node::config::Config;
use fairpost_node::keys::read_private;
use fairpost_tests::Cluster;
use futures::future::{BoxFuture, Ready, ready};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// Listens at the address of a stopped node until it is dropped.
pub(super) struct Double(JoinHandle<()>);

impl Double {
    pub(super) async fn start(cluster: &Cluster, node: usize, status: NodeStatus) -> Self {
        let config = Config::load(&cluster.nodes[node].config).unwrap();
        let credentials = Credentials::from_pem(&read_private(&config.tls).unwrap()).unwrap();
        let listener = TcpListener::bind(config.listen).await.unwrap();
        let tls = Arc::new(server_config(&credentials).unwrap().into());
        let incoming = Incoming::new(listener, tls, IncomingOptions::default());
        let server = Server::builder()
            .add_service(FixedResponse(status))
            .add_service(FixedResponse(NodeConditions::default()));
        Self(tokio::spawn(async move { drop(server.serve_with_incoming(incoming).await) }))
    }
}

impl Drop for Double {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Clone)]
struct FixedResponse<T>(T);

impl NamedService for FixedResponse<NodeStatus> {
    const NAME: &'static str = "fairpost.v1.Admin";
}

impl NamedService for FixedResponse<NodeConditions> {
    const NAME: &'static str = "fairpost.v1.Conditions";
}

impl<T: Clone> UnaryService<()> for FixedResponse<T> {
    type Response = T;
    type Future = Ready<Result<Response<T>, Status>>;

    fn call(&mut self, _: Request<()>) -> Self::Future {
        ready(Ok(Response::new(self.0.clone())))
    }
}

impl<T: prost::Message + Clone + 'static> Service<http::Request<Body>> for FixedResponse<T> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(
            async move { Ok(Grpc::new(tonic_prost::ProstCodec::default()).unary(service, request).await) },
        )
    }
}
