//! Lets the rogue lead correctly, except for the commands that it censors.

use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::log_entry::Command;
use futures::future::join_all;
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

use super::{ForwardedBatch, Leadership, LogBranch, decided_results};
use crate::rogue_cluster::RogueCluster;

/// The rogue as a leader that chooses which commands it orders, and who gets them.
pub struct Censor<'a> {
    pub setup: &'a RogueCluster,
    pub leadership: &'a Leadership,
    pub branch: LogBranch,
    /// The nodes that get its entries. The others get only heartbeats.
    pub followers: &'a [usize],
}

impl<'a> Censor<'a> {
    /// Continues the log that all nodes had when the rogue took over.
    pub fn new(setup: &'a RogueCluster, leadership: &'a Leadership, followers: &'a [usize]) -> Self {
        Self { setup, leadership, branch: setup.branch.clone(), followers }
    }

    /// Commits an entry, and signs its log but none of its leaves. So checkpoints advance. Returns
    /// the entry's sequence number.
    pub async fn commit_entry(&mut self, commands: &[Command]) -> anyhow::Result<u64> {
        let (rogue, cluster, leadership) = (&self.setup.rogue, &self.setup.cluster, self.leadership);
        let entry = self.branch.append(&rogue.identity, leadership.leader(), fairpost::now(), commands)?;
        let (vote, _) =
            rogue.vote_for_leaves(entry.block.sequence, (entry.block.log_size, entry.block.log_root), &[]);
        let votes = [(vote, vec![0; entry.block.leaves.len().div_ceil(8)])];
        // Nodes that have deposed the rogue refuse the entry.
        join_all(self.followers.iter().map(async |node| {
            leadership.send_committed(*node, &entry).await?;
            rogue.cast_votes(cluster, *node, &votes).await
        }))
        .await;
        Ok(entry.block.sequence)
    }

    /// Orders every forwarded batch without a censored command. It meets the others with silence or with a lie, chosen
    /// at random, and sets `has_censored`.
    pub async fn lead(
        mut self,
        mut is_censored: impl FnMut(&Command) -> bool,
        has_censored: &AtomicBool,
        random: &mut impl Rng,
    ) -> anyhow::Result<()> {
        let lies = [Kind::Decided, Kind::Invalid, Kind::Void, Kind::TooLate, Kind::TooEarly];
        let lie = lies.choose(random).filter(|_| random.random_ratio(5, 6));
        let (mut batches, mut unanswered) = (self.setup.rogue.accept_forwarded_batches().await, Vec::new());
        while let Some(ForwardedBatch { commands, responder, .. }) = batches.recv().await {
            if !commands.iter().any(&mut is_censored) {
                let _ = responder.send(decided_results(&commands, self.commit_entry(&commands).await?));
                continue;
            }
            has_censored.store(true, Ordering::Relaxed);
            match lie.map(|kind| CommandResult { kind: (*kind).into(), ..CommandResult::default() }) {
                Some(lie) => drop(responder.send(vec![lie; commands.len()])),
                None => unanswered.push(responder),
            }
        }
        Ok(())
    }
}
