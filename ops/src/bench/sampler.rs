//! Samples the servers' resource use and metrics during a run.

use std::time::Instant;

use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::{GetMetricsRequest, GetNodeStatusRequest, NodeStatus};
use futures::future::try_join_all;
use tonic::transport::Channel;

use super::percentiles::{self, Histograms};
use crate::cluster::Cluster;
use crate::operator;

/// A member's status or metrics cannot be fetched.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection cannot be set up.
    #[error(transparent)]
    Operator(#[from] operator::Error),
    /// It did not answer.
    #[error("can't get the status of {name}: {problem}")]
    Silent {
        name: String,
        /// The gRPC error.
        problem: String,
    },
}

/// An operator's connections to all members.
pub(super) struct MetricsSampler(Vec<(String, AdminClient<Channel>)>);

/// One server's state at one moment.
#[derive(Clone)]
pub(super) struct ServerSample {
    pub(super) sampled_at: Instant,
    pub(super) status: NodeStatus,
    /// In Prometheus' text format.
    pub(super) metrics: String,
}

impl ServerSample {
    pub(super) fn histograms(&self) -> Histograms {
        percentiles::parse(&self.metrics)
    }

    pub(super) fn gauge(&self, name: &str) -> Option<f64> {
        self.metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}

impl MetricsSampler {
    pub(super) fn new(cluster: &Cluster) -> Result<Self, Error> {
        let options =
            ChannelOptions { request_timeout: Some(cluster.request_timeout), ..ChannelOptions::default() };
        let clients = cluster.view().members().iter().map(|member| {
            Ok((member.name.clone(), AdminClient::new(cluster.operator.channel(member, options)?)))
        });
        Ok(Self(clients.collect::<Result<_, Error>>()?))
    }

    /// Samples all nodes concurrently. Returns one sample each, in the view's order.
    pub(super) async fn sample(&self) -> Result<Vec<ServerSample>, Error> {
        try_join_all(self.0.iter().map(|(name, client)| async move {
            let call_error = |status: tonic::Status| Error::Silent {
                name: name.clone(),
                problem: format!("{:?}: {}", status.code(), status.message()),
            };
            let mut client = client.clone();
            let status =
                client.get_node_status(GetNodeStatusRequest {}).await.map_err(call_error)?.into_inner();
            let sampled_at = Instant::now();
            let metrics = client.get_metrics(GetMetricsRequest {}).await.map_err(call_error)?.into_inner();
            Ok(ServerSample { sampled_at, status, metrics: metrics.prometheus })
        }))
        .await
    }
}
