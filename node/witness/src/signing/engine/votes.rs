//! Casts this member's votes, counts those of others, and finds the leaves that they certify.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::vote::Vote;
use tracing::info;

use super::{
    DurableWrite, MIN_ROUND_TIMEOUT, OutgoingMessage, RateLimitedWarning, SigningEngine, SigningRequestKind,
    Storage,
};
use crate::ledger::{AppliedEntryRecord, RecordedMailOutcome};
use crate::messages::signer::SignerError;
use crate::signing::metrics;
use crate::signing::safety_rules::{self, MailFirstSeenTimes, MerkleTreeHead, RefusalToSign};
use crate::signing::vote_tally::{CountedVote, InvalidVoteReason, ReceivedVote, Tally, VoteBitmap};

/// How many entries' tallies are kept in memory once they are complete; older ones are read from the store.
const TALLY_CACHE_SIZE: usize = 256;
/// Maximum number of entries voted on with one sync, and whose votes are requested at a time.
pub const MAX_BATCH_ENTRIES: usize = 64;
/// Number of entries after the last checkpoint at which votes are requested even if no leaf needs them. The log is
/// retained from the checkpoint on, and each entry may be several megabytes.
const MAX_CHECKPOINT_LAG: u64 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddVoteResult {
    /// The vote is new, and was counted.
    New,
    /// No honest member sends it: its signature is invalid, or it belongs to another cluster or view.
    Forged,
    /// The vote is a duplicate, or was not counted.
    Ignored,
}

impl<F: Storage> SigningEngine<F> {
    /// Reloads the latest entries that were voted on before this start, which may lack certificates or
    /// acknowledgements. Returns their range, whose end is the first entry to vote on.
    pub fn resume(&mut self) -> Result<Range<u64>, F::Error> {
        self.last_voted_at_start = self.stored_state.storage().last_voted_sequence()?;
        self.fork_detector = self.load_fork_detector()?;
        // A ledger that ends before the last voted entry was rebuilt, and may have different entries after the
        // checkpoint.
        let next = match self.last_voted_at_start {
            last_voted if self.last_applied_at_start < last_voted => self.checkpoint().min(last_voted) + 1,
            last_voted => last_voted + 1,
        };
        let first = next.saturating_sub(TALLY_CACHE_SIZE as u64).max(1);
        for sequence in first..next {
            let edition = self.stored_state.storage().edition();
            if let Some(block) = self.stored_state.storage().block(sequence)? {
                self.start_round_timers(&block);
                self.load_block(edition, block)?;
                self.mark_superseded(sequence)?;
            }
        }
        self.last_processed = next.saturating_sub(1);
        // This member's own vote may have completed a quorum.
        self.certify(first..next);
        self.reload_promises()?;
        Ok(first..next)
    }

    /// Skips entries that this member does not vote on, because it received them in a snapshot or does not sign at all.
    /// Returns the next sequence. Their votes are fetched on demand.
    ///
    /// A snapshot's last entry is not skipped. Its ballot is empty, but signs the log that this member has rebuilt,
    /// which helps the next member that receives a snapshot to verify it.
    pub fn skip_entries(&mut self, next_sequence: u64, last_applied: u64) -> u64 {
        let resume_at = if self.may_sign() {
            let snapshot_end = self.stored_state.storage().last_snapshot_sequence();
            snapshot_end.min(last_applied).max(next_sequence)
        } else {
            last_applied.saturating_sub(TALLY_CACHE_SIZE as u64).max(next_sequence)
        };
        if resume_at > next_sequence {
            self.messages.push(OutgoingMessage::WakeAll);
            if self.may_sign() {
                let last_skipped = resume_at - 1;
                info!(
                    from = next_sequence,
                    to = last_skipped,
                    "this server skips voting on the mails in some log entries, because it received them in \
                     a snapshot instead of one by one"
                );
                metrics::count_skipped_entries(resume_at - next_sequence);
            }
        }
        resume_at
    }

    /// Chooses the ballots for the entries from `next_sequence` to at most `last_applied`. Returns the next sequence.
    pub fn vote(&mut self, next_sequence: u64, last_applied: u64) -> Result<u64, F::Error> {
        if self.has_unsynced_ballots {
            return Err(super::write_in_progress().into());
        }
        let end = last_applied.min(next_sequence + MAX_BATCH_ENTRIES as u64 - 1);
        let (mut blocks, mut ballots, mut receipts) = (Vec::new(), Vec::new(), Vec::new());
        let edition = self.stored_state.storage().edition();
        let mut longest_signed_log = self.stored_state.storage().longest_signed_log()?;
        for sequence in next_sequence..=end {
            // A block is written atomically with the ledger's state, so there is no point in waiting for a missing one.
            let Some(block) = self.stored_state.storage().block(sequence)? else { continue };
            // Skip a sequence at which this member has voted for any leaf, even if a fork has replaced the entry, and a
            // block that already has its ballot.
            let storage = self.stored_state.storage();
            let has_voted = sequence <= self.last_voted_at_start
                && (storage.has_nonempty_ballot(sequence)? == Some(true)
                    || storage.own_ballot(&block)?.is_some());
            if !has_voted
                && let Some(leaves) = self.choose_ballot(&block, longest_signed_log, &mut receipts)?
            {
                longest_signed_log = Some(MerkleTreeHead::after(&block));
                ballots.push((block.clone(), leaves));
            }
            blocks.push(block);
        }
        if ballots.is_empty() {
            self.on_ballots_synced(edition, blocks)?;
        } else {
            self.has_unsynced_ballots = true;
            self.writes.push_back(DurableWrite::Ballots { edition, blocks, ballots, receipts });
        }
        Ok(end + 1)
    }

    /// The leaves of a block that this member may vote for, or `None` if it may not sign the resulting log. Receipts
    /// among the other leaves are added to `receipts`, because it has seen them even though it does not vote for them.
    fn choose_ballot(
        &mut self,
        block: &AppliedEntryRecord,
        longest_signed_log: Option<MerkleTreeHead>,
        receipts: &mut Vec<(ExchangeId, Timestamp)>,
    ) -> Result<Option<VoteBitmap>, F::Error> {
        if !self.may_sign() {
            return Ok(None);
        }
        if let Err(refusal) = safety_rules::may_sign_log(longest_signed_log, MerkleTreeHead::after(block)) {
            for Leaf { exchange, round, .. } in &block.leaves {
                self.report_refusal(SigningRequestKind::Vote, exchange, *round, &refusal);
            }
            let sequence = block.sequence;
            self.messages
                .push(OutgoingMessage::Report(RateLimitedWarning::EntryRefused { sequence, refusal }));
            return Ok(None);
        }
        let mut leaves = VoteBitmap::none(block.leaves.len());
        let entry_seen_at = self.stored_state.storage().first_seen(block.index);
        for (leaf_index, leaf) in block.leaves.iter().enumerate() {
            if !self.stored_state.is_of_this_epoch(&leaf.exchange)?
                || self.stored_state.is_forbidden_by_revocation(leaf, block.index)?
            {
                self.report_refusal(
                    SigningRequestKind::Vote,
                    &leaf.exchange,
                    leaf.round,
                    &RefusalToSign::OtherEpoch,
                );
                continue;
            }
            match self.check_leaf(leaf, block.index, entry_seen_at)? {
                Ok(()) => leaves.insert(leaf_index),
                Err(refusal) => {
                    self.report_refusal(SigningRequestKind::Vote, &leaf.exchange, leaf.round, &refusal);
                    self.messages.push(OutgoingMessage::Report(RateLimitedWarning::LeafRefused {
                        leaf: *leaf,
                        refusal,
                    }));
                    if let (Verdict::Released, Some(seen_at)) = (leaf.verdict, entry_seen_at) {
                        receipts.push((leaf.exchange, seen_at));
                    }
                }
            }
        }
        Ok(Some(leaves))
    }

    /// Applies the safety rules for a vote on this leaf, of the entry at `raft_index`.
    fn check_leaf(
        &self,
        leaf: &Leaf,
        raft_index: u64,
        entry_seen_at: Option<Timestamp>,
    ) -> Result<Result<(), RefusalToSign>, F::Error> {
        let prior_signatures = self.stored_state.storage().prior_signatures(&leaf.exchange, leaf.round)?;
        let receipt = self.stored_state.storage().receipt(&leaf.exchange)?.map(|receipt| receipt.seen_at);
        let arrival_times = MailFirstSeenTimes { entry: entry_seen_at, receipt };
        let skew = self.stored_state.member.view.parameters().skew;
        let inheritance_check =
            self.stored_state.storage().inherited_state(&leaf.exchange)?.map_or(Ok(()), |state| {
                safety_rules::may_vote_on_inherited(
                    state.certificate.is_some(),
                    state.voted_round,
                    leaf.round,
                )
            });
        let time_check = self.check_leaf_time(leaf, raft_index)?;
        Ok(inheritance_check
            .and(time_check)
            .and_then(|()| safety_rules::may_vote(&prior_signatures, &arrival_times, leaf, skew)))
    }

    /// Refuses a leaf that is postdated, or whose time would make its proof invalid.
    fn check_leaf_time(&self, leaf: &Leaf, raft_index: u64) -> Result<Result<(), RefusalToSign>, F::Error> {
        // In round 1, the ledger compares the time with the deadline, and `may_vote` with the entry's arrival.
        if leaf.round == VotingRound::FIRST
            || is_rule_disabled_in_test!(self.stored_state.storage(), LeafTime)
        {
            return Ok(Ok(()));
        }
        let skew = self.stored_state.member.view.parameters().skew;
        if let Err(refusal) = safety_rules::check_not_postdated(leaf, self.now.clock, skew)
            && !self.stored_state.repeats_certificate(leaf, raft_index)
            && !is_rule_disabled_in_test!(self.stored_state.storage(), Postdating)
        {
            return Ok(Err(refusal));
        }
        let nro = self
            .stored_state
            .storage()
            .exchange(&leaf.exchange)?
            .and_then(|record| Signed::<Nro>::parse(&record.nro).ok());
        let grace = self.stored_state.member.view.parameters().grace;
        // Without an NRO the evidence is erased, so there can be no proof and the time does not matter.
        Ok(nro.map_or(Ok(()), |nro| safety_rules::check_provable(leaf, nro.payload().terms.expires, grace)))
    }

    /// Loads these entries' tallies and broadcasts this member's votes, once its choices are on disk.
    pub(super) fn on_ballots_synced(
        &mut self,
        edition: u64,
        blocks: Vec<AppliedEntryRecord>,
    ) -> Result<(), F::Error> {
        let mut own_votes = Vec::new();
        let mut last_processed = self.last_processed;
        for block in blocks {
            last_processed = last_processed.max(block.sequence);
            self.supersede_earlier_rounds(&block)?;
            self.start_round_timers(&block);
            let (sequence, leaves) = (block.sequence, block.leaves.clone());
            own_votes.extend(self.load_block(edition, block)?);
            // A tally that was loaded earlier may be complete already, and then no further vote would wake its waiters.
            if self.tallies.get(&sequence).is_some_and(Tally::is_complete) {
                self.wake_waiters(sequence, leaves.iter().map(|leaf| leaf.exchange));
            }
        }
        self.last_processed = last_processed;
        let outgoing_votes: Vec<ReceivedVote> =
            own_votes.iter().filter(|vote| !vote.leaves.is_empty()).map(ReceivedVote::from).collect();
        if !outgoing_votes.is_empty() {
            self.messages.push(OutgoingMessage::Votes(outgoing_votes));
        }
        Ok(())
    }

    /// Takes the votes that arrived before their entries, for entries up to `last_applied`.
    pub fn take_early_votes(&mut self, last_applied: u64) -> Vec<(u16, ReceivedVote)> {
        let still_early = self.early_votes.split_off(&last_applied.saturating_add(1));
        std::mem::replace(&mut self.early_votes, still_early).into_values().flatten().collect()
    }

    /// Counts a vote received from member `from`.
    pub fn count_vote(&mut self, from: u16, received: ReceivedVote) -> Result<AddVoteResult, F::Error> {
        let (sequence, last_applied) =
            (received.vote.payload().sequence, self.stored_state.storage().last_applied());
        if sequence <= last_applied {
            return self.add_to_tally(sequence, from, received);
        }
        // Buffer the vote until its entry is applied. To bound the buffer, accept only nearby entries, and `n` votes
        // per entry from each sender, which may relay those of all members.
        if sequence <= last_applied + TALLY_CACHE_SIZE as u64 {
            let buffered_votes = self.early_votes.entry(sequence).or_default();
            let votes_from_sender = buffered_votes.iter().filter(|(sender, _)| *sender == from).count();
            if votes_from_sender < self.stored_state.member.view.quorum().n() {
                buffered_votes.push((from, received));
            }
        }
        Ok(AddVoteResult::Ignored)
    }

    fn add_to_tally(
        &mut self,
        sequence: u64,
        from: u16,
        received: ReceivedVote,
    ) -> Result<AddVoteResult, F::Error> {
        self.load_tally(sequence)?;
        let view = Arc::clone(&self.stored_state.member.view);
        let Some(tally) = self.tallies.get_mut(&sequence) else { return Ok(AddVoteResult::Ignored) };
        // A bitmap that does not fit counts as empty: the vote may be from a fork in which this entry has a different
        // number of leaves.
        let leaf_count = tally.block().leaves.len();
        let leaves =
            VoteBitmap::parse(&received.leaves, leaf_count).unwrap_or_else(|| VoteBitmap::none(leaf_count));
        let (local_root, vote) = (tally.block().log_root, received.vote.clone());
        let (signer, voted_root) = (*vote.signer(), vote.payload().log_root);
        match tally.add(&view, CountedVote { vote: received.vote, leaves }) {
            Ok(false) => Ok(AddVoteResult::Ignored),
            Ok(true) => {
                self.record_signature(signer, vote.payload().number, vote.bytes())?;
                self.compare_logs(&vote, local_root != voted_root);
                if local_root != voted_root {
                    self.messages.push(OutgoingMessage::Report(RateLimitedWarning::Fork {
                        from,
                        signer,
                        sequence,
                        ours: local_root,
                        theirs: voted_root,
                    }));
                    metrics::count_fork();
                    self.report_conflicting_root(&vote);
                }
                Ok(AddVoteResult::New)
            }
            Err(problem) => self.on_invalid_vote(from, &vote, problem, local_root != voted_root),
        }
    }

    /// Reports a vote that its tally has rejected, and any misbehavior or fork that the vote shows.
    fn on_invalid_vote(
        &mut self,
        from: u16,
        vote: &Signed<Vote>,
        problem: InvalidVoteReason,
        roots_differ: bool,
    ) -> Result<AddVoteResult, F::Error> {
        let (signer, sequence) = (*vote.signer(), vote.payload().sequence);
        let reason = problem.to_string();
        self.messages.push(OutgoingMessage::Report(RateLimitedWarning::VoteIgnored {
            from,
            signer,
            sequence,
            problem: reason,
        }));
        match problem {
            InvalidVoteReason::Equivocation { votes: both_votes } => {
                self.messages.push(OutgoingMessage::Contradiction(both_votes))
            }
            InvalidVoteReason::Signer(SignerError::Signature(_)) => {
                let description = format!("a vote on entry {sequence} with a forged signature of {signer}");
                self.messages.push(OutgoingMessage::Forged {
                    from,
                    description,
                    bytes: vote.bytes().to_vec(),
                });
                return Ok(AddVoteResult::Forged);
            }
            problem if problem.is_foreign() => return Ok(AddVoteResult::Forged),
            // The signature is valid, but the leaves are not this ledger's, so the vote may be from a fork.
            InvalidVoteReason::Ballot { .. } => {
                self.record_signature(signer, vote.payload().number, vote.bytes())?;
                self.compare_logs(vote, roots_differ);
                self.report_conflicting_root(vote);
            }
            _ => {}
        }
        Ok(AddVoteResult::Ignored)
    }

    /// Checks whether the author of this verified vote has signed a different root for the same log size.
    fn report_conflicting_root(&mut self, vote: &Signed<Vote>) {
        let Some((member, _)) = self.stored_state.member.view.member_by_key(*vote.signer()) else { return };
        let new_vote = vote.payload();
        let mut earlier_votes =
            self.tallies.values().filter_map(|tally| tally.vote_of(member)).map(|counted| &counted.vote);
        let conflicting_vote = earlier_votes.find(|earlier| {
            let earlier = earlier.payload();
            earlier.log_size == new_vote.log_size && earlier.log_root != new_vote.log_root
        });
        if let Some(conflicting_vote) = conflicting_vote.cloned() {
            self.messages.push(OutgoingMessage::Contradiction(Box::new([conflicting_vote, vote.clone()])));
        }
    }

    /// Queues a write of these entries' new quorum certificates, and of the votes that prove a new checkpoint.
    pub fn certify(&mut self, sequences: impl IntoIterator<Item = u64>) {
        let view = Arc::clone(&self.stored_state.member.view);
        let changed_tallies = sequences.into_iter().filter_map(|sequence| self.tallies.get(&sequence));
        let changed_tallies: Vec<&Tally> = changed_tallies.collect();
        let new_checkpoint = self.find_new_checkpoint(&view, &changed_tallies);
        let to_write = changed_tallies.into_iter().filter_map(|tally| {
            // Store a checkpoint's votes even if they certify no leaf: the receiver of a snapshot that ends there needs
            // them.
            let is_checkpoint = new_checkpoint == Some(tally.block().sequence);
            let certified_leaves = tally
                .unstored_certificates(&view)
                .or_else(|| is_checkpoint.then(|| tally.certified(&view)))?;
            Some((tally.clone(), certified_leaves))
        });
        let tallies: Vec<(Tally, VoteBitmap)> = to_write.collect();
        self.latest_checkpoint = self.latest_checkpoint.max(new_checkpoint.unwrap_or_default());
        if !tallies.is_empty() {
            self.writes.push_back(DurableWrite::Certificates { tallies, checkpoint: new_checkpoint });
        }
    }

    /// The last of these entries whose log a quorum has signed, if it advances the checkpoint.
    fn find_new_checkpoint(&self, view: &View, tallies: &[&Tally]) -> Option<u64> {
        let checkpoints =
            tallies.iter().filter(|tally| tally.is_checkpointed(view)).map(|tally| tally.block().sequence);
        // Entries from a snapshot are checkpointed anyway, and do not show that this member can follow the log from
        // there.
        checkpoints.max().filter(|sequence| {
            *sequence > self.stored_state.storage().last_snapshot_sequence()
                && *sequence > self.latest_checkpoint
        })
    }

    /// Handles the completed write of these votes, and thus of the certificates of these leaves.
    pub(super) fn on_certificates_synced(
        &mut self,
        tallies: Vec<(Tally, VoteBitmap)>,
    ) -> Result<(), F::Error> {
        let mut entries_to_acknowledge = Vec::new();
        for (synced_tally, certified_leaves) in tallies {
            let sequence = synced_tally.block().sequence;
            let tally = self.tallies.get_mut(&sequence).filter(|tally| tally.block() == synced_tally.block());
            let Some(tally) = tally else { continue };
            let newly_certified = tally.mark_certificates_stored(synced_tally, certified_leaves);
            if newly_certified.iter().any(|leaf| leaf.round > VotingRound::FIRST) {
                entries_to_acknowledge.push(sequence);
            }
            metrics::count_certificates(newly_certified.len());
            self.wake_waiters(sequence, newly_certified.iter().map(|leaf| leaf.exchange));
        }
        self.evict_tallies();
        self.acknowledge(entries_to_acknowledge)
    }

    /// Wakes the waiters of these exchanges, all in this entry, after a missing certificate or quorum has arrived.
    pub(super) fn wake_waiters(&mut self, sequence: u64, exchanges: impl IntoIterator<Item = ExchangeId>) {
        if self.tallies.get(&sequence).is_some_and(Tally::is_complete) {
            self.messages.push(OutgoingMessage::Certified(sequence));
        }
        self.messages.extend(exchanges.into_iter().map(OutgoingMessage::Wake));
    }

    /// Requests votes that have been missing for a while. Returns whether any are missing.
    pub fn request_missing_votes(&mut self) -> bool {
        let view = Arc::clone(&self.stored_state.member.view);
        // Skip tallies that have every member's vote and need no acknowledgements: a request cannot help them.
        let incomplete_tallies = self.tallies.values().filter(|tally| {
            tally.lacks_acknowledgements()
                || !tally.missing_voters(&view).is_empty() && tally.pending_leaves().next().is_some()
        });
        let mut requests: Vec<(bool, u64)> =
            incomplete_tallies.map(|tally| (self.has_waiters(tally), tally.block().sequence)).collect();
        // Entries with waiters come first, however old. The newest follow, so that old entries that lack an absent
        // member's vote do not fill the batch.
        requests.sort_unstable_by_key(|request| std::cmp::Reverse(*request));
        requests.truncate(MAX_BATCH_ENTRIES);
        let fork_probes = self.next_fork_probes(!requests.is_empty(), MAX_BATCH_ENTRIES as u64);
        let is_any_missing = !requests.is_empty() || !fork_probes.is_empty();
        // No member broadcasts votes on an entry without leaves, so the checkpoint can lag. The votes on the last entry
        // advance it, because they cover the whole log.
        let (checkpoint, last_applied) = (self.checkpoint(), self.stored_state.storage().last_applied());
        let checkpoint_candidate =
            (last_applied.saturating_sub(checkpoint) >= MAX_CHECKPOINT_LAG).then_some(last_applied);
        // The requests also go to members that have voted, which may have the votes of unreachable ones.
        let sequences =
            requests.into_iter().map(|(_, sequence)| sequence).chain(fork_probes).chain(checkpoint_candidate);
        self.messages.extend(sequences.map(OutgoingMessage::RequestVotes));
        is_any_missing
    }

    /// Counts this member's own votes on entries that were loaded before it could sign. Returns their sequences.
    pub fn add_own_votes(&mut self) -> Result<Vec<u64>, F::Error> {
        let sequences: Vec<u64> = self.tallies.keys().copied().collect();
        for sequence in &sequences {
            let Some(block) = self.stored_state.storage().block(*sequence)? else { continue };
            let Some(own_vote) = self.stored_state.own_vote(&block)? else { continue };
            if let Some(tally) = self.tallies.get_mut(sequence)
                && *tally.block() == block
            {
                tally.add_own(&self.stored_state.member.view, own_vote);
            }
        }
        Ok(sequences)
    }

    /// Loads an entry's tally, and returns this member's own vote in it. Does nothing if the ledger's edition is no
    /// longer `edition`, from which the block was read.
    pub fn load_block(
        &mut self,
        edition: u64,
        block: AppliedEntryRecord,
    ) -> Result<Option<CountedVote>, F::Error> {
        let own_vote = if self.may_sign() { self.stored_state.own_vote(&block)? } else { None };
        self.discard_stale_tallies();
        if self.ledger_edition != edition {
            return Ok(None);
        }
        let sequence = block.sequence;
        self.loaded_at.entry(sequence).or_insert(self.now.instant);
        if !self.tallies.contains_key(&sequence) {
            // Never replace a tally in memory: only that one knows which of its certificates are synced.
            let tally = self.stored_state.tally(block, self.may_sign())?;
            let stored_votes: Vec<Signed<Vote>> = tally.votes().map(|counted| counted.vote.clone()).collect();
            self.tallies.insert(sequence, tally);
            for vote in stored_votes {
                self.record_signature(*vote.signer(), vote.payload().number, vote.bytes())?;
            }
        }
        if let (Some(own_vote), Some(tally)) = (own_vote.clone(), self.tallies.get_mut(&sequence)) {
            tally.add_own(&self.stored_state.member.view, own_vote);
        }
        Ok(own_vote)
    }

    /// Loads an entry's tally, so that its votes are counted. `TallyLoaded` wakes the task that requests missing ones.
    pub(crate) fn load_tally(&mut self, sequence: u64) -> Result<(), F::Error> {
        if self.tallies.contains_key(&sequence) {
            return Ok(());
        }
        let edition = self.stored_state.storage().edition();
        let Some(block) = self.stored_state.storage().block(sequence)? else { return Ok(()) };
        // Evict before loading: the new tally is probably old and complete, and would be evicted at once.
        self.evict_tallies();
        // Backdate a reloaded entry by the initial round timeout. Otherwise a Byzantine member could restart the timer
        // by forcing evictions, and no member would ever give a statement.
        if sequence <= self.last_processed
            && let Some(backdated_at) = self.now.instant.checked_sub(MIN_ROUND_TIMEOUT)
        {
            self.loaded_at.entry(sequence).or_insert(backdated_at);
        }
        self.load_block(edition, block)?;
        self.mark_superseded(sequence)?;
        self.messages.push(OutgoingMessage::TallyLoaded);
        Ok(())
    }

    /// Calls `read` with the tally and leaf index of an exchange's last round. Returns `None` if the ledger no longer
    /// has the leaf there.
    pub(super) fn with_tally<T>(
        &mut self,
        outcome: &RecordedMailOutcome,
        read: impl Fn(&Tally, usize) -> Option<T>,
    ) -> Result<Option<T>, F::Error> {
        self.load_tally(outcome.sequence)?;
        let tally = self.tallies.get(&outcome.sequence);
        Ok(tally.and_then(|tally| read(tally, tally.leaf_index_of(outcome)?)))
    }

    /// Whether a task waits for a certificate of this entry.
    fn has_waiters(&self, tally: &Tally) -> bool {
        tally.block().leaves.iter().any(|leaf| self.stored_state.storage().is_awaited(&leaf.exchange))
    }

    /// Evicts tallies, oldest first: complete ones down to `TALLY_CACHE_SIZE`, and incomplete ones without waiters down
    /// to their limit.
    pub fn evict_tallies(&mut self) {
        let max_incomplete = self.max_incomplete_tallies;
        if self.tallies.len() <= (2 * TALLY_CACHE_SIZE).min(max_incomplete) {
            return;
        }
        let (mut complete, mut incomplete): (Vec<u64>, Vec<u64>) = self
            .tallies
            .keys()
            .partition(|sequence| self.tallies.get(sequence).is_some_and(Tally::is_complete));
        let mut to_evict = Vec::new();
        if self.tallies.len() > 2 * TALLY_CACHE_SIZE {
            complete.sort_unstable();
            to_evict.extend(complete.into_iter().take(self.tallies.len() - TALLY_CACHE_SIZE));
        }
        let excess = incomplete.len().saturating_sub(max_incomplete);
        if excess > 0 {
            incomplete.sort_unstable();
            // A task that begins to wait after this check reloads its tally.
            incomplete
                .retain(|sequence| self.tallies.get(sequence).is_some_and(|tally| !self.has_waiters(tally)));
            to_evict.extend(incomplete.into_iter().take(excess));
        }
        for sequence in to_evict {
            self.tallies.remove(&sequence);
            self.loaded_at.remove(&sequence);
        }
    }

    /// The sequences of the entries whose tallies are in memory, and for how long each has been known here.
    pub(super) fn tally_ages(&self) -> impl Iterator<Item = (u64, Duration)> {
        self.loaded_at.iter().map(|(sequence, loaded_at)| (*sequence, self.elapsed(*loaded_at)))
    }
}
