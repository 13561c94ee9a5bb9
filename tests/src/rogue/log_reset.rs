//! The rogue's part in resets of the Raft log: its votes and its announcements.

use std::collections::BTreeMap;
use std::time::Duration;

use fairpost_api::v1::{HealRequest, HealResponse};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::raft_log_reset::{self, EraId, LedgerEntryId, LogResetAnnouncement, ResetVote};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::Rogue;

/// The age of a stale vote when it is sent. Members accept a vote for 60 s.
const STALE_VOTE_AGE: Duration = Duration::from_millis(58_700);
/// How long the rogue keeps a starter waiting: until that vote is too old, but not until the call times out.
const STARTER_DELAY: Duration = Duration::from_millis(1600);

/// A member's `Heal` call to the rogue. Without a response, the call fails.
pub(super) struct HealCall {
    pub(super) from: u16,
    pub(super) request: HealRequest,
    pub(super) response: oneshot::Sender<HealResponse>,
}

/// How the rogue votes when another member votes for a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetVoting {
    /// Like a member with an empty ledger.
    Plain,
    /// For a checkpoint that no ledger has.
    InventedCheckpoint,
    /// With a clock that is too old by the time that the starter uses the vote.
    Stale,
}

impl Rogue {
    /// Votes for every era that another member votes for, and announces those that the rogue starts. Never returns.
    pub(super) async fn take_part_in_resets(&self, voting: ResetVoting) {
        let (sender, mut calls) = mpsc::channel(16);
        self.heal_calls.send_replace(Some(sender));
        let (mut votes, mut responses) = (BTreeMap::new(), FuturesUnordered::new());
        loop {
            tokio::select! {
                Some(call) = calls.recv() => {
                    let vote = Signed::<ResetVote>::parse(&call.request.call).ok();
                    let era = vote.as_ref().map(|vote| vote.payload().era.number);
                    votes.extend(vote.map(|vote| (call.from, vote)));
                    let era_votes = votes.iter().filter(|(_, vote)| Some(vote.payload().era.number) == era);
                    let era_votes = era_votes.map(|(member, vote)| (*member, vote.clone())).collect();
                    responses.push(self.respond_to_heal_call(call, era, era_votes, voting));
                }
                Some(()) = responses.next() => {}
            }
        }
    }

    async fn respond_to_heal_call(
        &self,
        HealCall { from, request, response }: HealCall,
        era: Option<u32>,
        era_votes: BTreeMap<u16, Signed<ResetVote>>,
        voting: ResetVoting,
    ) {
        let Some(era) = era else {
            return drop(response.send(HealResponse { era: request.era, ..HealResponse::default() }));
        };
        let call = self.sign_reset_vote(era, voting).bytes().to_vec();
        if voting == ResetVoting::Stale {
            let vote = HealRequest { era: request.era, call, start: Vec::new() };
            let _ = tokio::join!(self.send_heal_request(from.into(), vote), sleep(STARTER_DELAY));
            return;
        }
        let _ = response.send(HealResponse { era: request.era, call, start: Vec::new() });
        if usize::from(raft_log_reset::starter(&self.view, era)) == self.index
            && era_votes.len() + 1 >= self.view.quorum().q()
        {
            self.announce_era(era, era_votes, voting).await;
        }
    }

    fn sign_reset_vote(&self, era: u32, voting: ResetVoting) -> Signed<ResetVote> {
        let age = if voting == ResetVoting::Stale { STALE_VOTE_AGE.as_millis() as u64 } else { 0 };
        let clock = Timestamp::from_millis(fairpost::now().millis() - age).unwrap_or(Timestamp::EPOCH);
        let invented = LedgerEntryId { sequence: 1 << 40, history: Digest::of(b"no ledger has this") };
        let landmarks = Vec::from_iter((voting == ResetVoting::InventedCheckpoint).then_some(invented));
        let vote = ResetVote { era: EraId::new(&self.view, era), clock, landmarks };
        Signed::sign(vote, self.key_id(), &self.identity)
    }

    /// Announces an era to all members, with the rogue's vote and these of other members. Returns how many members have
    /// responded.
    pub async fn announce_era(
        &self,
        era: u32,
        mut votes: BTreeMap<u16, Signed<ResetVote>>,
        voting: ResetVoting,
    ) -> usize {
        let own_vote = self.sign_reset_vote(era, voting);
        votes.insert(self.index as u16, own_vote.clone());
        let checkpoints =
            votes.values().map(|vote| vote.payload().landmarks.first().map(|entry| entry.sequence));
        let chosen =
            (0..).zip(checkpoints).max_by_key(|(_, sequence)| *sequence).map_or(0, |(index, _)| index);
        let calls = votes.values().map(|vote| vote.bytes().to_vec()).collect();
        let announcement = LogResetAnnouncement { era: EraId::new(&self.view, era), chosen, calls };
        let start = Signed::sign(announcement, self.key_id(), &self.identity).bytes().to_vec();
        let request = HealRequest { era, call: own_vote.bytes().to_vec(), start };
        let responses =
            join_all(self.others().map(|node| self.send_heal_request(node, request.clone()))).await;
        responses.into_iter().filter(Result::is_ok).count()
    }

    async fn send_heal_request(&self, node: u64, request: HealRequest) -> anyhow::Result<()> {
        self.peer_client(node)?.heal(self.epoch_request(request)).await?;
        Ok(())
    }
}
