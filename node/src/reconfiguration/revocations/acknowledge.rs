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
use tonic::Code;
use tonic::transport::Channel;

use crate::history_replication::HistoryReplicator;
use crate::members::grpc_clients::{connect, within};
use crate::reconfiguration::backoff::Backoff;

const ANSWER: Duration = Duration::from_secs(30);
/// How often to look for a newer epoch.
const LOOK: Duration = Duration::from_millis(200);

/// Waits until a quorum of the newest epoch has the revocation, which this member has synced in `epoch`.
pub(crate) async fn acknowledge(
    certificate: Digest,
    (epoch, key): (u32, KeyId),
    history: &HistoryReplicator,
    credentials: &Credentials,
) {
    loop {
        let (trust, peers, asked) = (history.trust(), history.peers(), FuturesUnordered::new());
        let (newest, mut confirmations) = (trust.view().epoch(), RevocationConfirmations::new(trust.view()));
        for (index, member) in trust.view().members().iter().enumerate() {
            let known = peers.iter().find(|peer| peer.member == *member).map(|peer| peer.channel.clone());
            if (newest, member.key_id()) == (epoch, key) {
                if confirmations.add(index) {
                    return;
                }
            } else if let Some(channel) = known.or_else(|| connect(member, credentials).ok()) {
                asked.push(until_held(channel, newest, certificate).map(move |()| index));
            }
        }
        let superseded = async {
            while history.trust().view().epoch() == newest {
                sleep(LOOK).await;
            }
        };
        tokio::select! {
            true = asked.any(|index| ready(confirmations.add(index))) => return,
            () = superseded => {}
        }
    }
}

async fn until_held(channel: Channel, epoch: u32, certificate: Digest) {
    let mut member = HandoverClient::new(channel).max_decoding_message_size(limits::CONSENSUS);
    let (certificates, pauses) = (vec![certificate.as_bytes().to_vec()], Backoff::new());
    loop {
        let request = GetRevocationsRequest { epoch, certificates: certificates.clone() };
        match within(ANSWER, member.get_revocations(request)).await.map(tonic::Response::into_inner) {
            Ok(said) if RevocationConfirmations::counts(!said.revocations.is_empty(), said.has_ended) => {
                return;
            }
            // Servers before version 0.3.0 cannot tell.
            Err(status) if status.code() == Code::Unimplemented => return,
            _ => pauses.pause_briefly().await,
        }
    }
}
