//! Asks other members which epochs they have. Former members are asked only while they may have missing data.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::history_client::HistoryClient;
use fairpost_api::v1::{GetHoldingsRequest, GetTrustRequest, Holding, Holdings};
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::config_change::Change;
use fairpost_proto::trust::{self, Trust};
use futures::future::join_all;

use super::HistoryReplicator;
use crate::members::MemberChannel;
use crate::members::grpc_clients::{connect, response_within};
use crate::store::{self, EpochImportStatus};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A member at one of its addresses.
#[derive(Clone)]
pub(crate) struct Peer {
    pub member: Member,
    /// The newest epoch in which it had this address.
    pub epoch: u32,
    pub is_current: bool,
    pub channel: MemberChannel,
    /// A connection for long streams, so that they delay no other call.
    pub streams: MemberChannel,
    /// None if it did not answer the last time.
    pub holdings: Option<Arc<Holdings>>,
}

impl Peer {
    /// What the peer reports to have of `epoch`. Its reports on epochs after its last membership are ignored: they
    /// would describe an abandoned epoch with the same number.
    pub(crate) fn holding(&self, epoch: u32) -> Option<&Holding> {
        let holding = self.holdings.as_ref()?.epochs.get(epoch as usize)?;
        (holding.epoch == epoch && epoch <= self.epoch).then_some(holding)
    }

    async fn refresh_holdings(self) -> Self {
        let mut client = HistoryClient::new(self.channel.clone()).max_decoding_message_size(limits::STATUS);
        let holdings =
            response_within(REQUEST_TIMEOUT, client.get_holdings(GetHoldingsRequest {})).await.ok();
        Self { holdings: holdings.map(Arc::new), ..self }
    }

    async fn fetch_newer_trust(&self, known_trust: &Arc<Trust>) -> Option<Trust> {
        let mut client = ClusterClient::new(self.channel.clone()).max_decoding_message_size(trust::MAX_BYTES);
        let bytes = response_within(REQUEST_TIMEOUT, client.get_trust(GetTrustRequest {})).await.ok()?.trust;
        // Skip a file that is too short to have a new view, because each view takes a pairing to verify.
        if bytes.len() <= known_trust.to_bytes().len() {
            return None;
        }
        let known_trust = Arc::clone(known_trust);
        tokio::task::spawn_blocking(move || Trust::parse_update(&bytes, &known_trust).ok()).await.ok()?
    }
}

impl HistoryReplicator {
    /// Adopts `trust` if it extends the newest known trust file, and agrees with any recovery that this server waits
    /// for.
    pub(crate) fn adopt_trust(&self, trust: &Trust) {
        self.0.options.newest.send_if_modified(|newest| {
            let epoch = newest.view().epoch();
            let recovery = self.0.awaited_recovery.get().filter(|change| change.epoch() > epoch);
            let is_abandoned = recovery.is_some_and(|change| {
                trust.at(change.epoch()).is_some_and(|trust_at_recovery| !change.leads_to(&trust_at_recovery))
            });
            let is_newer = trust.continues(newest) && trust.view().epoch() > epoch && !is_abandoned;
            if is_newer {
                *newest = Arc::new(trust.clone());
            }
            is_newer
        });
        self.update_peer_list();
    }

    /// Adopts the trust of an epoch that starts here. While it waited, the server may have heard of another branch.
    pub(crate) fn adopt_own_trust(&self, own_trust: &Arc<Trust>) {
        self.0.options.newest.send_if_modified(|newest| {
            let lacks_own_view = newest.cluster() == own_trust.cluster() && !newest.continues(own_trust);
            if lacks_own_view {
                *newest = Arc::clone(own_trust);
            }
            lacks_own_view
        });
    }

    /// Asks the members of the newest known view for a newer one.
    pub(crate) async fn refresh_trust(&self) {
        let (known_trust, peers) = (self.trust(), self.peers());
        let requests: Vec<_> = peers
            .iter()
            .filter(|peer| peer.is_current)
            .map(|peer| peer.fetch_newer_trust(&known_trust))
            .collect();
        for trust in join_all(requests).await.into_iter().flatten() {
            self.adopt_trust(&trust);
        }
    }

    /// Notes that this server waits for a disaster recovery. Old servers may run other epochs after the same view.
    pub(crate) fn await_recovery(&self, change: Change) {
        let _ = self.0.awaited_recovery.set(change);
    }

    /// Updates the list of members to poll, reusing existing connections.
    pub(super) fn update_peer_list(&self) {
        let trust = self.trust();
        let (newest_epoch, is_member) = (trust.view().epoch(), self.current_engine().is_some());
        let first_incomplete_epoch = (0..newest_epoch).find(|epoch| {
            self.state(*epoch).completeness != EpochImportStatus::Complete || self.expects_more(*epoch)
        });
        let view_with_shares =
            newest_epoch.checked_sub(1).and_then(|previous_epoch| trust.view_of(previous_epoch));
        let view_with_shares =
            view_with_shares.filter(|view| self.state(view.epoch()).erased.len() < view.members().len());
        let oldest_epoch =
            first_incomplete_epoch.or(view_with_shares.map(View::epoch)).unwrap_or(newest_epoch);
        self.0.peers.send_if_modified(|peers| {
            let (old_peers, mut seen_addresses) = (std::mem::take(peers), BTreeSet::new());
            for view in (oldest_epoch..=newest_epoch).rev().filter_map(|epoch| trust.view_of(epoch)) {
                let (epoch, is_current) = (view.epoch(), view.epoch() == newest_epoch);
                for member in view.members() {
                    let is_self = is_member && is_current && member.key_id() == self.0.options.key;
                    if !seen_addresses.insert((member.key_id(), &member.address)) || is_self {
                        continue;
                    }
                    let connect = || connect(member, &self.0.options.credentials).ok();
                    let peer = old_peers.iter().find(|peer| peer.member == *member).cloned().or_else(|| {
                        let (member, channel, streams) = (member.clone(), connect()?, connect()?);
                        Some(Peer { member, epoch, is_current, channel, streams, holdings: None })
                    });
                    peers.extend(peer.map(|peer| Peer { epoch, is_current, ..peer }));
                }
            }
            false
        });
    }

    /// Polls every peer once. Returns whether any answer has changed.
    pub(super) async fn poll_peers(&self) -> bool {
        self.update_peer_list();
        let old_peers = self.peers();
        let polled_peers = join_all(old_peers.clone().into_iter().map(Peer::refresh_holdings)).await;
        let has_changed = old_peers.iter().zip(&polled_peers).any(|(old, new)| old.holdings != new.holdings);
        self.0.peers.send_modify(|peers| {
            for peer in peers {
                let polled_peer = polled_peers.iter().find(|polled_peer| polled_peer.member == peer.member);
                peer.holdings = polled_peer.and_then(|polled_peer| polled_peer.holdings.clone());
            }
        });
        let known_epoch = self.trust().view().epoch();
        let is_behind = polled_peers
            .iter()
            .flat_map(|peer| &peer.holdings)
            .any(|holdings| holdings.newest_epoch > known_epoch);
        // A former member must poll: nobody announces later views to it, and it authorizes only the newest view's
        // operators.
        if self.current_engine().is_none() || is_behind {
            self.refresh_trust().await;
        }
        has_changed
    }

    /// Records which members have erased their key share of this view's epoch, as reported by the member itself or by
    /// more than `f` members.
    pub(super) fn record_erasures(&self, view: &View) -> Result<(), store::Error> {
        // Until an epoch runs here, `view` may be an abandoned one.
        if self.engines().is_empty() {
            return Ok(());
        }
        let (epoch, peers, faults) = (view.epoch(), self.peers(), self.trust().view().quorum().f());
        let erased_members = (0_u16..).zip(view.members()).filter(|(index, member)| {
            let reports_erasure = |peer: &&Peer| {
                peer.holding(epoch).is_some_and(|holding| holding.erased.contains(&(*index).into()))
            };
            peers.iter().filter(reports_erasure).any(|peer| peer.member.identity == member.identity)
                || peers.iter().filter(reports_erasure).filter(|peer| peer.is_current).count() > faults
        });
        let erased_indexes: Vec<u16> = erased_members.map(|(index, _)| index).collect();
        if erased_indexes.is_empty() {
            Ok(())
        } else {
            self.store_or_create()?.note_erased(epoch, erased_indexes)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestSigners;

    #[tokio::test]
    async fn a_former_members_report_of_a_later_epoch_is_ignored() {
        let channel = tonic::transport::Channel::from_static("http://127.0.0.1:1").connect_lazy();
        let channel = MemberChannel::new(channel, fairpost_proto::ids::KeyId::new([1; 32]));
        let epochs = (0..3).map(|epoch| Holding { epoch, ..Holding::default() }).collect();
        let holdings = Some(Arc::new(Holdings { epochs, ..Holdings::default() }));
        let member = TestSigners::new().view.members()[0].clone();
        let peer = Peer { member, epoch: 1, is_current: false, streams: channel.clone(), channel, holdings };
        assert_eq!([0, 1, 2].map(|epoch| peer.holding(epoch).is_some()), [true, true, false]);
    }
}
