//! Asking the members.

use std::time::Instant;

use fairpost_api::limits;
use fairpost_api::v1::GetNodeStatusRequest;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_node::telemetry::assess::{Answer, Probe, Probed, Report};
use fairpost_proto::view::Member;
use tonic::transport::Channel;

use crate::cluster::{Cluster, Stranger};
use crate::operator;

/// How all members are, as far as they answer.
///
/// # Errors
///
/// As [`probe`].
pub async fn report(cluster: &Cluster) -> Result<Report, Stranger> {
    Ok(Report::new(cluster.view(), &probe(cluster).await?, operator::now()))
}

/// The same, with the servers of earlier epochs that have not retired.
///
/// # Errors
///
/// As [`probe`].
pub async fn survey(cluster: &Cluster) -> Result<Report, Stranger> {
    let (newest, earlier) = probe_epochs(cluster).await?;
    Ok(Report::with_earlier(&newest, &earlier, operator::now()))
}

/// Asks the servers of the newest epoch, and those of all before it that have not retired, the latest first.
///
/// # Errors
///
/// As [`probe`] of the newest.
pub async fn probe_epochs(cluster: &Cluster) -> Result<(Probed, Vec<Probed>), Stranger> {
    let newest = Probed { view: cluster.view().clone(), probes: probe(cluster).await? };
    let needed =
        |later: &Probed| cluster.at(later.view.epoch().checked_sub(1).filter(|_| later.may_need_before())?);
    let mut earlier = Vec::new();
    while let Some(before) = needed(earlier.last().unwrap_or(&newest)) {
        earlier
            .push(Probed { view: before.view().clone(), probes: probe(&before).await.unwrap_or_default() });
    }
    Ok((newest, earlier))
}

/// Asks every member.
///
/// # Errors
///
/// If they refuse the operator's key: that says nothing about the cluster.
pub async fn probe(cluster: &Cluster) -> Result<Vec<Probe>, Stranger> {
    let connect = |member: &Member| {
        cluster.admin(member).map(|client| client.max_decoding_message_size(limits::STATUS))
    };
    let said = cluster.each_with(connect, ask).await?;
    let asked = said.into_iter().zip(cluster.view().members());
    Ok(asked
        .map(|((name, outcome), member)| Probe { name, address: member.address.clone(), outcome })
        .collect())
}

async fn ask(mut client: AdminClient<Channel>) -> Result<Answer, tonic::Status> {
    // The first call also connects; the second alone is timed.
    client.get_node_status(GetNodeStatusRequest {}).await?;
    let (asked, sent) = (operator::now(), Instant::now());
    let answer = client.get_node_status(GetNodeStatusRequest {}).await?;
    Ok(Answer::new(answer.into_inner(), asked, sent.elapsed()))
}
