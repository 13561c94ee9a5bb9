//! Queries the members' status.

use std::time::Instant;

use fairpost_api::limits;
use fairpost_api::tls::connect_error;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::conditions_client::ConditionsClient;
use fairpost_api::v1::{GetConditionsRequest, GetNodeStatusRequest};
use fairpost_node::telemetry::cluster_health::{Report, StatusQuery, StatusResponse};
use tonic::transport::Channel;

use crate::cluster::{Cluster, OperatorKeyRejected};

/// Builds a status report from the members that answer.
///
/// # Errors
///
/// As [`probe`].
pub async fn report(cluster: &Cluster) -> Result<Report, OperatorKeyRejected> {
    Ok(Report::new(cluster.view(), &probe(cluster).await?, fairpost::now()))
}

/// Like `report`, but includes past epochs.
///
/// # Errors
///
/// As [`probe`].
pub async fn survey(cluster: &Cluster) -> Result<Report, OperatorKeyRejected> {
    let probes = probe(cluster).await?;
    Ok(Report::of_cluster(&cluster.trust, &probes, fairpost::now()))
}

/// Queries the status of every member.
///
/// # Errors
///
/// If the members reject the operator's key, which says nothing about the cluster's health.
pub async fn probe(cluster: &Cluster) -> Result<Vec<StatusQuery>, OperatorKeyRejected> {
    let responses =
        cluster.call_all_with(|member| cluster.channel_without_timeout(member), query_status).await?;
    let with_members = responses.into_iter().zip(cluster.view().members());
    Ok(with_members
        .map(|((name, outcome), member)| StatusQuery { name, address: member.address.clone(), outcome })
        .collect())
}

async fn query_status(channel: Channel) -> Result<StatusResponse, tonic::Status> {
    let mut client = AdminClient::new(channel.clone()).max_decoding_message_size(limits::STATUS);
    let mut conditions = ConditionsClient::new(channel).max_decoding_message_size(limits::STATUS);
    // The first call also connects; the second alone is timed.
    let conditions = match conditions.get_conditions(GetConditionsRequest {}).await {
        Err(status) if connect_error(&status).is_some() => return Err(status),
        response => response,
    };
    let asked_at = fairpost::now();
    let sent_at = Instant::now();
    let response = client.get_node_status(GetNodeStatusRequest {}).await?;
    StatusResponse::new(response.into_inner(), asked_at, sent_at.elapsed()).with_conditions(conditions)
}
