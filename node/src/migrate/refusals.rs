//! The two states in which the migration changes nothing. Safety rests on neither check.

use std::time::Duration;

use fairpost_api::tls::{self, ChannelOptions, ExpectedPeer};
use fairpost_api::v1::GetNodeRequest;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::feature_level::FeatureLevel;
use futures::future::join_all;
use tokio::time::timeout;

use super::{Epoch, claims};
use crate::server::Error;
use crate::store::FORMAT_MIGRATED;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Refuses while the cluster still runs at a lower level: a server that was migrated alone could not go back.
pub(super) async fn check_members(view: &View, own_name: &str) -> Result<(), Error> {
    let others = view.members().iter().filter(|member| member.name != own_name);
    let queries = others.map(|member| async move {
        let level = timeout(RESPONSE_TIMEOUT, reported_level(member)).await.ok()??;
        (level < FeatureLevel::OLDEST.get().into()).then_some(member.name.as_str())
    });
    let members: Vec<&str> = join_all(queries).await.into_iter().flatten().collect();
    if members.len() > view.quorum().f() {
        Err(Error::EarlierServers { members: members.join(", ") })
    } else {
        Ok(())
    }
}

async fn reported_level(member: &Member) -> Option<u32> {
    let config = tls::client_config(ExpectedPeer::Identity(member.identity), None).ok()?;
    let channel = tls::channel(&member.address.parse().ok()?, config, ChannelOptions::default());
    Some(ClusterClient::new(channel).get_node(GetNodeRequest {}).await.ok()?.into_inner().level)
}

/// Refuses if `epoch` has not settled its claims, and the members that continue are no quorum of the next one.
///
/// A newcomer cannot tell whether the old epoch has settled, so it blocks the claimed mails. Once the old epoch is
/// frozen, only a quorum of the other members could decide those.
pub(super) fn check_hand_over(epoch: &Epoch) -> Result<(), Error> {
    if epoch.format == Some(FORMAT_MIGRATED) || claims::is_settled(epoch) {
        return Ok(());
    }
    let Ok(Some(next)) = epoch.files.next(&epoch.trust) else { return Ok(()) };
    let next_view = next.trust.view();
    let continuing =
        next_view.members().iter().filter(|member| epoch.view().member_by_key(member.key_id()).is_some());
    if claims::began_by_claims(&next) && continuing.count() < next_view.quorum().q() {
        return Err(Error::UnsettledHandOver { epoch: epoch.view().epoch() });
    }
    Ok(())
}
