//! Connections to the servers that take part in a reconfiguration.

use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{GetNodeStatusRequest, NodeStatus, PrepareEpochRequest};
use fairpost_node::members::{EpochChannel, for_epoch};
use fairpost_node::reconfiguration::revocations::collector::LIST_BYTES;
use fairpost_proto::cluster_config::Member;
use futures::future::join_all;
use tonic::{Request, Status};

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
    pub(super) epochs: EpochsClient<EpochChannel>,
    pub(super) handover: HandoverClient<EpochChannel>,
    admin: AdminClient<EpochChannel>,
}

pub(super) fn connect(
    members: &[Member],
    epoch: u32,
    operator: &OperatorCredentials,
) -> Result<Vec<ServerConnection>, Error> {
    let options = ChannelOptions { connect_timeout: CONNECT_TIMEOUT, ..ChannelOptions::default() };
    let server = |member: &Member| {
        let channel = for_epoch(operator.channel(member, options)?, epoch);
        let epochs = EpochsClient::new(channel.clone())
            .max_decoding_message_size(limits::CONSENSUS)
            .max_encoding_message_size(limits::CONSENSUS);
        let handover = HandoverClient::new(channel.clone()).max_decoding_message_size(LIST_BYTES);
        Ok(ServerConnection { name: member.name.clone(), epochs, handover, admin: AdminClient::new(channel) })
    };
    members.iter().map(server).collect()
}

pub(super) fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(REQUEST_TIMEOUT);
    request
}

/// Sends the change to all servers, so that those of the next epoch start. Failures are ignored here, because a missing
/// server is reported later.
pub(super) async fn prepare(plan: &ApplyOptions<'_>, old: &[ServerConnection], new: &[ServerConnection]) {
    let change = plan.change.to_bytes();
    let told = old.iter().chain(new).map(|server| {
        let (mut client, change) = (server.epochs.clone(), change.clone());
        async move { client.prepare_epoch(timed(PrepareEpochRequest { change })).await }
    });
    join_all(told).await;
}

/// Queries the status of each server concurrently.
pub(super) async fn statuses(servers: &[ServerConnection]) -> Vec<Result<NodeStatus, Status>> {
    let asked = servers.iter().map(|server| {
        let mut admin = server.admin.clone();
        async move {
            let said = admin.get_node_status(timed(GetNodeStatusRequest {})).await;
            said.map(tonic::Response::into_inner)
        }
    });
    join_all(asked).await
}

pub(super) fn why(status: &Status) -> String {
    format!("is not participating: {}", status.message())
}
