//! Connections to the servers that take part in a reconfiguration.

use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{
    CheckChangeRequest, CheckStartResponse, GetNodeStatusRequest, NodeStatus, PrepareEpochRequest,
};
use fairpost_node::members::{EpochChannel, MemberChannel, for_epoch};
use fairpost_node::reconfiguration::revocations::collector::LIST_BYTES;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::config_change::ApprovedChange;
use futures::future::join_all;
use tonic::{Request, Response, Status};

use super::apply::{ApplyOptions, Error};
use crate::operator::OperatorCredentials;

/// How long one server may take for its part.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The connection timeout, since a machine may be gone.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait before polling again when servers have made no progress.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(300);

pub(super) struct ServerConnection {
    pub(super) name: String,
    pub(super) epochs_client: EpochsClient<EpochChannel>,
    pub(super) handover_client: HandoverClient<EpochChannel>,
    pub(super) cluster_client: ClusterClient<EpochChannel>,
    admin_client: AdminClient<EpochChannel>,
}

impl ServerConnection {
    pub(super) async fn status(&self) -> Result<NodeStatus, Status> {
        self.admin_client
            .clone()
            .get_node_status(request_with_timeout(GetNodeStatusRequest {}))
            .await
            .map(Response::into_inner)
    }

    /// Asks the server for the earliest time at which the change's epoch may start, and whether the change is
    /// reinstated.
    pub(super) async fn check_start(&self, change: &ApprovedChange) -> Result<CheckStartResponse, Status> {
        self.handover_client
            .clone()
            .check_start(request_with_timeout(CheckChangeRequest { change: change.to_bytes() }))
            .await
            .map(Response::into_inner)
    }
}

pub(super) fn connect(
    members: &[Member],
    epoch: u32,
    operator: &OperatorCredentials,
) -> Result<Vec<ServerConnection>, Error> {
    let options = ChannelOptions { connect_timeout: CONNECT_TIMEOUT, ..ChannelOptions::default() };
    let server = |member: &Member| {
        let channel =
            for_epoch(MemberChannel::new(operator.channel(member, options)?, member.key_id()), epoch);
        let epochs = EpochsClient::new(channel.clone())
            .max_decoding_message_size(limits::CONSENSUS)
            .max_encoding_message_size(limits::CONSENSUS);
        let handover = HandoverClient::new(channel.clone()).max_decoding_message_size(LIST_BYTES);
        let cluster = ClusterClient::new(channel.clone());
        Ok(ServerConnection {
            name: member.name.clone(),
            epochs_client: epochs,
            handover_client: handover,
            cluster_client: cluster,
            admin_client: AdminClient::new(channel),
        })
    };
    members.iter().map(server).collect()
}

pub(super) fn request_with_timeout<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(REQUEST_TIMEOUT);
    request
}

/// Sends the change to all servers, so that those of the next epoch start. Failures are ignored here, because a missing
/// server is reported later.
pub(super) async fn prepare_epoch(
    options: &ApplyOptions<'_>,
    old_servers: &[ServerConnection],
    new_servers: &[ServerConnection],
) {
    let change = options.change.to_bytes();
    let calls = old_servers.iter().chain(new_servers).map(|server| {
        let (mut client, change) = (server.epochs_client.clone(), change.clone());
        async move { client.prepare_epoch(request_with_timeout(PrepareEpochRequest { change })).await }
    });
    join_all(calls).await;
}

/// Queries the status of each server concurrently.
pub(super) async fn statuses(servers: &[ServerConnection]) -> Vec<Result<NodeStatus, Status>> {
    join_all(servers.iter().map(ServerConnection::status)).await
}

pub(super) fn failure_text(status: &Status) -> String {
    let reason = if status.message().is_empty() { status.code().description() } else { status.message() };
    format!("is not participating: {reason}")
}
