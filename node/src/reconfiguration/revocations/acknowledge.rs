//! Waits until no later epoch can begin without a revocation.

use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::GetRevocationsRequest;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_proto::ids::{Digest, KeyId};
use fairpost_witness::quorums::RevocationConfirmations;
use futures::future::{FutureExt as _, ready};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;

use crate::history_replication::HistoryReplicator;
use crate::members::MemberChannel;
use crate::members::grpc_clients::{connect, with_timeout};
use crate::reconfiguration::backoff::Backoff;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until a quorum of the newest epoch confirms the revocation of `certificate`, and starts again whenever a newer
/// epoch begins. This member counts without a call if the newest epoch is `own_epoch`, in which it has synced the
/// revocation.
pub(crate) async fn acknowledge(
    certificate: Digest,
    (own_epoch, own_key): (u32, KeyId),
    history: &HistoryReplicator,
    credentials: &Credentials,
) {
    loop {
        let (trust, peers) = (history.trust(), history.peers());
        let requests = FuturesUnordered::new();
        let newest_epoch = trust.view().epoch();
        let mut confirmations = RevocationConfirmations::new(trust.view());
        for (index, member) in trust.view().members().iter().enumerate() {
            let existing_channel =
                peers.iter().find(|peer| peer.member == *member).map(|peer| peer.channel.clone());
            if (newest_epoch, member.key_id()) == (own_epoch, own_key) {
                if confirmations.add(index) {
                    return;
                }
            } else if let Some(channel) = existing_channel.or_else(|| connect(member, credentials).ok()) {
                requests.push(wait_for_confirmation(channel, newest_epoch, certificate).map(move |()| index));
            }
        }
        let newer_epoch_begins = async {
            while history.trust().view().epoch() == newest_epoch {
                sleep(EPOCH_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            true = requests.any(|index| ready(confirmations.add(index))) => return,
            () = newer_epoch_begins => {}
        }
    }
}

/// Polls a member until it reports both that it has the revocation of `certificate` and that `epoch` has not ended.
async fn wait_for_confirmation(channel: MemberChannel, epoch: u32, certificate: Digest) {
    let mut client = HandoverClient::new(channel).max_decoding_message_size(limits::CONSENSUS);
    let certificates = vec![certificate.as_bytes().to_vec()];
    let backoff = Backoff::new();
    loop {
        let request = GetRevocationsRequest { epoch, certificates: certificates.clone() };
        match with_timeout(REQUEST_TIMEOUT, client.get_revocations(request))
            .await
            .map(tonic::Response::into_inner)
        {
            Ok(response)
                if RevocationConfirmations::is_confirmation(
                    !response.revocations.is_empty(),
                    response.has_ended,
                ) =>
            {
                return;
            }
            _ => backoff.pause_briefly().await,
        }
    }
}
