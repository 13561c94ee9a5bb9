//! The two states in which the migration changes nothing. Safety rests on neither check.

use std::path::Path;
use std::time::Duration;

use fairpost_api::tls::{self, ChannelOptions, ExpectedPeer};
use fairpost_api::v1::GetNodeRequest;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use futures::future::join_all;
use tokio::time::timeout;

use super::{Epoch, claims};
use crate::reconfiguration::revocations::list_file;
use crate::server::Error;
use crate::store::{FORMAT_MIGRATED, PastEpochStore};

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

/// Refuses during an unsettled hand-over by claims, from or to `epoch`, that has added more than `f` members.
///
/// A newcomer converts the claims, and so blocks the claimed mails. More than `f` of them make the others do that too,
/// and the frozen old epoch can no longer decide those mails. `data` is the member's first data directory.
pub(super) fn check_hand_over(epoch: &Epoch, data: &Path) -> Result<(), Error> {
    if epoch.format == Some(FORMAT_MIGRATED) || claims::is_settled(&epoch.files) {
        return Ok(());
    }
    let number = epoch.view().epoch();
    if epoch.files.next(&epoch.trust).ok().flatten().is_some_and(|next| adds_too_many(&next)) {
        return Err(Error::UnsettledHandOver { epoch: number });
    }
    let Some(previous) = number.checked_sub(1).filter(|_| epoch.previous_files.is_none()) else {
        return Ok(());
    };
    let is_at_risk =
        |own: ClusterSignedConfig| adds_too_many(&own) && !claims::is_previous_given_up(epoch, &own);
    // A newcomer learns from its history that the old epoch has settled. Versions without the list of
    // revocations did not record that reliably, so there only the old members refuse.
    let records_erasures = list_file::path(&epoch.config.data).exists() || epoch.files.awaits_revocations();
    if records_erasures
        && epoch.files.signed_config(&epoch.trust).ok().flatten().is_some_and(is_at_risk)
        && PastEpochStore::knows_that_ended(data, previous) == Ok(false)
    {
        return Err(Error::UnsettledHandOver { epoch: previous });
    }
    Ok(())
}

fn adds_too_many(signed_config: &ClusterSignedConfig) -> bool {
    let view = signed_config.trust.view();
    let previous_view = view.epoch().checked_sub(1).and_then(|epoch| signed_config.trust.view_of(epoch));
    let is_new =
        |member: &&Member| previous_view.is_some_and(|old| old.member_by_key(member.key_id()).is_none());
    claims::began_by_claims(signed_config) && view.members().iter().filter(is_new).count() > view.quorum().f()
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::mock_cluster::Behaviour::{Dead, Honest};
    use fairpost_fixtures::mock_cluster::MockCluster;

    use super::*;

    /// The mock's members report level 0.
    #[tokio::test]
    async fn the_migration_waits_while_more_than_f_others_run_a_lower_level() {
        let cluster = MockCluster::new();
        let _members = cluster.serve([Honest, Honest, Dead, Dead]);
        check_members(cluster.trust.view(), "n1").await.unwrap();
        let error = check_members(cluster.trust.view(), "n4").await.unwrap_err();
        assert!(matches!(&error, Error::EarlierServers { members } if members == "n1, n2"), "{error}");
    }
}
