//! After a disaster recovery, reports lost servers that still run or have returned: a quorum of them could give a mail
//! a second verdict.
//!
//! They are only asked, and never told of the recovery, which may be a rehearsal (e2e test
//! `a_returning_old_server_raises_an_alarm`).

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::conditions_client::ConditionsClient;
use fairpost_api::v1::{GetConditionsRequest, GetTrustRequest};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::trust::{self, Trust};
use futures::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::Code;
use tracing::warn;

use crate::host::conditions::ConditionKind;
use crate::members::for_epoch;
use crate::members::grpc_clients::{answered, connect, within};
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::telemetry::LocalStatus;

const EVERY: Duration = Duration::from_secs(10);
const ANSWER: Duration = Duration::from_secs(5);

/// Returns at once unless this member has joined in a recovery.
pub(super) async fn watch(own: LocalStatus, credentials: Credentials) {
    let recovered = match EpochFilePaths::new(&own.succession.config.data).own(&own.history.trust()) {
        Ok(Some(first)) if first.is_after_loss() => first.trust,
        Ok(_) => return,
        Err(error) => {
            return warn!(%error, "cannot tell whether a disaster recovery has left old servers behind");
        }
    };
    let epoch = recovered.view().epoch().saturating_sub(1);
    let Some(lost) = recovered.view_of(epoch) else { return };
    let (own, recovered, credentials) = (&own, &recovered, &credentials);
    let watch_one = |old| async move {
        let Member { name, address, .. }: &Member = old;
        loop {
            if runs_old_epoch(old, recovered, own.history.trust(), credentials).await == Some(true) {
                let text = format!(
                    "the old server {name} at {address} still runs, although a disaster recovery has replaced epoch \
                     {epoch}: stop it, or mails may get two verdicts"
                );
                own.conditions.set(ConditionKind::OldServers, name, text);
            } else {
                own.conditions.clear(ConditionKind::OldServers, name);
            }
            sleep(EVERY).await;
        }
    };
    join_all(lost.members().iter().map(watch_one)).await;
}

/// A new server may have the old one's address and identity, so an answer alone proves nothing. `None` without one.
async fn runs_old_epoch(
    old: &Member,
    recovered: &Trust,
    known: Arc<Trust>,
    credentials: &Credentials,
) -> Option<bool> {
    // A current member that answers from another epoch has an alarm of its own.
    if known.view().member_by_key(old.key_id()).is_some_and(|(_, new)| new.address == old.address) {
        return Some(false);
    }
    let channel = connect(old, credentials).ok()?;
    let mut public = ClusterClient::new(channel.clone()).max_decoding_message_size(trust::MAX_BYTES);
    let bytes = answered(ANSWER, public.get_trust(GetTrustRequest {})).await.ok()?.trust;
    let theirs = spawn_blocking(move || Trust::parse_for(&bytes, known.cluster())).await.ok()?.ok()?;
    if !theirs.continues(recovered) {
        return Some(true);
    }
    // An old server that has heard of the recovery goes on all the same. Only a running epoch answers, or refuses.
    let mut lost = ConditionsClient::new(for_epoch(channel, recovered.view().epoch().checked_sub(1)?))
        .max_decoding_message_size(limits::STATUS);
    let answer = within(ANSWER, lost.get_conditions(GetConditionsRequest {})).await;
    Some(answer.err().is_none_or(|status| status.code() == Code::PermissionDenied))
}
