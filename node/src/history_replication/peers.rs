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
use tonic::transport::Channel;

use super::HistoryReplicator;
use crate::members::grpc_clients::{answered, connect};
use crate::store::{self, EpochImportStatus};

const TIMEOUT: Duration = Duration::from_secs(3);

/// A member at one of its addresses.
#[derive(Clone)]
pub struct Peer {
    pub member: Member,
    /// The newest epoch in which it had this address.
    pub epoch: u32,
    pub is_current: bool,
    pub channel: Channel,
    /// A connection for long streams, so that they delay no other call.
    pub streams: Channel,
    /// None if it did not answer the last time.
    pub holdings: Option<Arc<Holdings>>,
}

impl Peer {
    /// A former member speaks for no epoch after its last: an old server would mean an abandoned one of that number.
    pub fn holding(&self, epoch: u32) -> Option<&Holding> {
        let holding = self.holdings.as_ref()?.epochs.get(epoch as usize)?;
        (holding.epoch == epoch && epoch <= self.epoch).then_some(holding)
    }

    async fn ask_holdings(self) -> Self {
        let mut client = HistoryClient::new(self.channel.clone()).max_decoding_message_size(limits::STATUS);
        let holdings = answered(TIMEOUT, client.get_holdings(GetHoldingsRequest {})).await.ok();
        Self { holdings: holdings.map(Arc::new), ..self }
    }

    async fn ask_trust(&self, known: &Arc<Trust>) -> Option<Trust> {
        let mut client = ClusterClient::new(self.channel.clone()).max_decoding_message_size(trust::MAX_BYTES);
        let bytes = answered(TIMEOUT, client.get_trust(GetTrustRequest {})).await.ok()?.trust;
        // Each view takes a pairing to verify.
        if bytes.len() <= known.to_bytes().len() {
            return None;
        }
        let known = Arc::clone(known);
        tokio::task::spawn_blocking(move || Trust::parse_update(&bytes, &known).ok()).await.ok()?
    }
}

impl HistoryReplicator {
    /// Adopts this trust if it continues the newest one known, and any recovery that this server waits for.
    pub fn learn(&self, trust: &Trust) {
        self.0.options.newest.send_if_modified(|newest| {
            let epoch = newest.view().epoch();
            let recovery = self.0.recovery.get().filter(|change| change.epoch() > epoch);
            let is_abandoned = recovery
                .is_some_and(|change| trust.at(change.epoch()).is_some_and(|it| !change.leads_to(&it)));
            let is_newer = trust.continues(newest) && trust.view().epoch() > epoch && !is_abandoned;
            if is_newer {
                *newest = Arc::new(trust.clone());
            }
            is_newer
        });
        self.list_peers();
    }

    /// Adopts the trust of an epoch that starts here. While it waited, the server may have heard of another branch.
    pub(crate) fn learn_own_epoch(&self, own: &Arc<Trust>) {
        self.0.options.newest.send_if_modified(|newest| {
            let is_missing = newest.cluster() == own.cluster() && !newest.continues(own);
            if is_missing {
                *newest = Arc::clone(own);
            }
            is_missing
        });
    }

    /// Asks the members of the newest known view for a newer one.
    pub async fn refresh_trust(&self) {
        let (known, peers) = (self.trust(), self.peers());
        let asked: Vec<_> =
            peers.iter().filter(|peer| peer.is_current).map(|peer| peer.ask_trust(&known)).collect();
        for trust in join_all(asked).await.into_iter().flatten() {
            self.learn(&trust);
        }
    }

    /// Notes that this server waits for a disaster recovery. Old servers may run other epochs after the same view.
    pub(crate) fn await_recovery(&self, change: Change) {
        let _ = self.0.recovery.set(change);
    }

    /// Updates the list of members to poll, reusing existing connections.
    pub(super) fn list_peers(&self) {
        let trust = self.trust();
        let (newest, is_member) = (trust.view().epoch(), self.current_engine().is_some());
        let incomplete = (0..newest).find(|epoch| {
            self.state(*epoch).completeness != EpochImportStatus::Complete || self.expects_more(*epoch)
        });
        let unerased = newest.checked_sub(1).and_then(|before| trust.view_of(before));
        let unerased = unerased.filter(|view| self.state(view.epoch()).erased.len() < view.members().len());
        let oldest = incomplete.or(unerased.map(View::epoch)).unwrap_or(newest);
        self.0.peers.send_if_modified(|peers| {
            let (known, mut seen) = (std::mem::take(peers), BTreeSet::new());
            for view in (oldest..=newest).rev().filter_map(|epoch| trust.view_of(epoch)) {
                let (epoch, is_current) = (view.epoch(), view.epoch() == newest);
                for member in view.members() {
                    let is_self = is_member && is_current && member.key_id() == self.0.options.key;
                    if !seen.insert((member.key_id(), &member.address)) || is_self {
                        continue;
                    }
                    let connect = || connect(member, &self.0.options.credentials).ok();
                    let peer = known.iter().find(|peer| peer.member == *member).cloned().or_else(|| {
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
        self.list_peers();
        let before = self.peers();
        let answers = join_all(before.clone().into_iter().map(Peer::ask_holdings)).await;
        let has_news = before.iter().zip(&answers).any(|(before, now)| before.holdings != now.holdings);
        self.0.peers.send_modify(|peers| {
            for peer in peers {
                let answer = answers.iter().find(|answer| answer.member == peer.member);
                peer.holdings = answer.and_then(|answer| answer.holdings.clone());
            }
        });
        let known = self.trust().view().epoch();
        let is_behind = answers.iter().flat_map(|peer| &peer.holdings).any(|said| said.newest_epoch > known);
        // Nobody tells a member that has left of later views, and their operators alone have rights here.
        if self.current_engine().is_none() || is_behind {
            self.refresh_trust().await;
        }
        has_news
    }

    /// Records which members have erased their key share of this view's epoch, as reported by the member itself or by
    /// more than `f` members.
    pub(super) fn record_erasures(&self, view: &View) -> Result<(), store::Error> {
        // Until an epoch runs here, `view` may be an abandoned one.
        if self.engines().is_empty() {
            return Ok(());
        }
        let (epoch, peers, faults) = (view.epoch(), self.peers(), self.trust().view().quorum().f());
        let erased = (0_u16..).zip(view.members()).filter(|(index, member)| {
            let says =
                |peer: &&Peer| peer.holding(epoch).is_some_and(|it| it.erased.contains(&(*index).into()));
            peers.iter().filter(says).any(|peer| peer.member.identity == member.identity)
                || peers.iter().filter(says).filter(|peer| peer.is_current).count() > faults
        });
        let erased: Vec<u16> = erased.map(|(index, _)| index).collect();
        if erased.is_empty() { Ok(()) } else { self.store_or_create()?.note_erased(epoch, erased) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    #[tokio::test]
    async fn former_members_speak_for_no_later_epoch() {
        let channel = Channel::from_static("http://127.0.0.1:1").connect_lazy();
        let epochs = (0..3).map(|epoch| Holding { epoch, ..Holding::default() }).collect();
        let holdings = Some(Arc::new(Holdings { epochs, ..Holdings::default() }));
        let member = World::new().view.members()[0].clone();
        let peer = Peer { member, epoch: 1, is_current: false, streams: channel.clone(), channel, holdings };
        assert_eq!([0, 1, 2].map(|epoch| peer.holding(epoch).is_some()), [true, true, false]);
    }
}
