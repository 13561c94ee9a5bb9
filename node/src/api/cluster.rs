//! The public gRPC service that describes this cluster and this server.

use std::sync::Arc;

use fairpost_api::v1::cluster_server::Cluster;
use fairpost_api::v1::{GetNodeRequest, GetNodeResponse, GetTrustRequest, GetTrustResponse};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::trust::Trust;
use tokio::sync::watch;
use tonic::{Request, Response};

use crate::host::clock;
use crate::members::error::GrpcResult;

pub(crate) struct ClusterService {
    pub name: String,
    /// The newest trust file that this node knows.
    pub trust: watch::Receiver<Arc<Trust>>,
    pub engines: super::epoch_routing::EpochRoutingTable,
}

#[fairpost_macros::grpc_service]
impl Cluster for ClusterService {
    async fn get_trust(&self, _: Request<GetTrustRequest>) -> GrpcResult<GetTrustResponse> {
        Ok(Response::new(GetTrustResponse { trust: self.trust.borrow().to_bytes() }))
    }

    async fn get_node(&self, _: Request<GetNodeRequest>) -> GrpcResult<GetNodeResponse> {
        Ok(Response::new(GetNodeResponse {
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: self.trust.borrow().cluster().as_bytes().to_vec(),
            server_time_millis: clock::now().millis(),
            level: self
                .engines
                .newest()
                .map_or(FeatureLevel::OLDEST, |engine| engine.member.level())
                .get()
                .into(),
        }))
    }
}
