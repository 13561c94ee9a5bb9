//! Casts this member's votes, counts those of others, and finds the leaves that they certify.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::vote::Vote;
use tracing::info;

use super::{
    DurableWrite, LOG, OutgoingMessage, ROUND_TIME, RateLimitedWarning, SigningEngine, SigningRequestKind,
    Storage,
};
use crate::ledger::{AppliedEntryRecord, RecordedMailOutcome};
use crate::messages::signer::SignerError;
use crate::signing::metrics;
use crate::signing::safety_rules::{self, MailFirstSeenTimes, MerkleTreeHead, RefusalToSign};
use crate::signing::vote_tally::{CountedVote, InvalidVoteReason, ReceivedVote, Tally, VoteBitmap};

/// How many entries' tallies are kept in memory once they are complete; older ones are read from the store.
const KEPT: usize = 256;
/// Maximum number of entries voted on with one sync, and whose votes are requested at a time.
pub const BATCH: usize = 64;
/// Number of entries after the last checkpoint at which votes are requested even if no leaf needs them. The log is
/// retained from the checkpoint on, and each entry may be several megabytes.
const UNVOUCHED: u64 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddVoteResult {
    /// The vote is new, and was counted.
    New,
    /// No honest member sends it: its signature is invalid, or it belongs to another cluster or view.
    Forged,
    /// The vote is a duplicate, or was not counted.
    Nothing,
}

impl<F: Storage> SigningEngine<F> {
    /// Reloads the entries that were voted on before a start and lack a certificate or acknowledgements. Returns their
    /// range, whose end is the first entry to vote on.
    pub fn resume(&mut self) -> Result<Range<u64>, F::Error> {
        self.voted = self.past.facts.last_chosen()?;
        self.others = self.others_heard()?;
        // A ledger that ends before the last that was voted on was rebuilt, and may have other entries from the
        // last one on that a quorum has checkpointed.
        let next = match self.voted {
            last if self.found < last => self.checkpoint().min(last) + 1,
            last => last + 1,
        };
        let first = next.saturating_sub(KEPT as u64).max(1);
        for sequence in first..next {
            let edition = self.past.facts.edition();
            if let Some(block) = self.past.facts.block(sequence)? {
                self.begin_later(&block);
                self.load(edition, block)?;
                self.mark_superseded(sequence)?;
            }
        }
        self.known = next.saturating_sub(1);
        // Its own vote may be all that it takes.
        self.certify(first..next);
        self.resume_promised()?;
        Ok(first..next)
    }

    /// Skips entries that this member does not vote on, because it received them in a snapshot or does not sign at all.
    /// Returns the next sequence. Their votes are fetched on demand.
    ///
    /// A snapshot's last entry is not skipped. Its ballot is empty, but signs the log that this member has rebuilt,
    /// which helps the next member that receives a snapshot to verify it.
    pub fn skip(&mut self, next: u64, last: u64) -> u64 {
        let from = if self.may_sign() {
            self.past.facts.taken().min(last).max(next)
        } else {
            last.saturating_sub(KEPT as u64).max(next)
        };
        if from > next {
            self.messages.push(OutgoingMessage::WakeAll);
            if self.may_sign() {
                let to = from - 1;
                info!(
                    target: LOG,
                    from = next,
                    to,
                    "this server skips voting on the mails in some log entries, because it received them in \
                     a snapshot instead of one by one"
                );
                metrics::skipped(from - next);
            }
        }
        from
    }

    /// Chooses the ballots for the entries from `next` to at most `last`. Returns the next sequence.
    pub fn vote(&mut self, next: u64, last: u64) -> Result<u64, F::Error> {
        if self.is_voting {
            return Err(super::write_in_progress().into());
        }
        let end = last.min(next + BATCH as u64 - 1);
        let (mut blocks, mut choices, mut receipts) = (Vec::new(), Vec::new(), Vec::new());
        let (edition, mut log) = (self.past.facts.edition(), self.past.facts.log()?);
        for sequence in next..=end {
            // A block is written with the state that names it.
            let Some(block) = self.past.facts.block(sequence)? else { continue };
            // Whoever has voted for leaves under a sequence does not vote under it again, whatever stands there now.
            let facts = &self.past.facts;
            let done = sequence <= self.voted
                && (facts.chose(sequence)? == Some(true) || facts.chosen(&block)?.is_some());
            if !done && let Some(leaves) = self.choose(&block, log, &mut receipts)? {
                log = Some(MerkleTreeHead::after(&block));
                choices.push((block.clone(), leaves));
            }
            blocks.push(block);
        }
        if choices.is_empty() {
            self.have_voted(edition, blocks)?;
        } else {
            self.is_voting = true;
            self.writes.push_back(DurableWrite::Ballots { edition, blocks, choices, receipts });
        }
        Ok(end + 1)
    }

    /// The leaves of a block that this member may vote for, or `None` if it may not sign the resulting log. `log` is
    /// the longest log that it has signed. Receipts among the other leaves are added to `receipts`, because it has seen
    /// them even though it does not vote for them.
    fn choose(
        &mut self,
        block: &AppliedEntryRecord,
        log: Option<MerkleTreeHead>,
        receipts: &mut Vec<(ExchangeId, Timestamp)>,
    ) -> Result<Option<VoteBitmap>, F::Error> {
        if !self.may_sign() {
            return Ok(None);
        }
        if let Err(refusal) = safety_rules::may_sign_log(log, MerkleTreeHead::after(block)) {
            for Leaf { exchange, round, .. } in &block.leaves {
                self.refuse(SigningRequestKind::Vote, exchange, *round, &refusal);
            }
            let sequence = block.sequence;
            self.messages
                .push(OutgoingMessage::Report(RateLimitedWarning::EntryRefused { sequence, refusal }));
            return Ok(None);
        }
        let mut leaves = VoteBitmap::none(block.leaves.len());
        let entry = self.past.facts.first_seen(block.index);
        for (place, leaf) in block.leaves.iter().enumerate() {
            if !self.past.is_of_this_epoch(&leaf.exchange)? || self.past.is_forbidden(leaf, block.index)? {
                self.refuse(SigningRequestKind::Vote, &leaf.exchange, leaf.round, &RefusalToSign::OtherEpoch);
                continue;
            }
            let signed = self.past.facts.signed(&leaf.exchange, leaf.round)?;
            let receipt = self.past.facts.receipt(&leaf.exchange)?.map(|receipt| receipt.seen);
            let (seen, skew) =
                (MailFirstSeenTimes { entry, receipt }, self.past.member.view.parameters().skew);
            let inherited = self.past.facts.inherited(&leaf.exchange)?.map_or(Ok(()), |inherited| {
                safety_rules::may_vote_on_inherited(
                    inherited.certificate.is_some(),
                    inherited.voted,
                    leaf.round,
                )
            });
            let provable = self.may_prove(leaf)?;
            match inherited.and(provable).and_then(|()| safety_rules::may_vote(&signed, &seen, leaf, skew)) {
                Ok(()) => leaves.insert(place),
                Err(refusal) => {
                    self.refuse(SigningRequestKind::Vote, &leaf.exchange, leaf.round, &refusal);
                    self.messages.push(OutgoingMessage::Report(RateLimitedWarning::LeafRefused {
                        leaf: *leaf,
                        refusal,
                    }));
                    if let (Verdict::Released, Some(seen)) = (leaf.verdict, entry) {
                        receipts.push((leaf.exchange, seen));
                    }
                }
            }
        }
        Ok(Some(leaves))
    }

    fn may_prove(&self, leaf: &Leaf) -> Result<Result<(), RefusalToSign>, F::Error> {
        #[cfg(test)]
        if self.past.facts.ignores_leaf_times() {
            return Ok(Ok(()));
        }
        // The ledger has compared a first round with the deadline.
        if leaf.round == VotingRound::FIRST {
            return Ok(Ok(()));
        }
        let nro =
            self.past.facts.exchange(&leaf.exchange)?.and_then(|held| Cose::<Nro>::parse(&held.nro).ok());
        let grace = self.past.member.view.parameters().grace;
        // Erased evidence makes no proof, whatever the time.
        Ok(nro.map_or(Ok(()), |nro| safety_rules::may_prove(leaf, nro.payload().terms.expires, grace)))
    }

    /// Loads these entries' tallies and broadcasts this member's votes, once its choices are on disk.
    pub(super) fn have_voted(
        &mut self,
        edition: u64,
        blocks: Vec<AppliedEntryRecord>,
    ) -> Result<(), F::Error> {
        let (mut own, mut end) = (Vec::new(), self.known);
        for block in blocks {
            end = end.max(block.sequence);
            self.supersede_earlier(&block)?;
            self.begin_later(&block);
            let (sequence, leaves) = (block.sequence, block.leaves.clone());
            own.extend(self.load(edition, block)?);
            // Of an entry that was here before, nothing more may be to come.
            if self.tallies.get(&sequence).is_some_and(Tally::is_complete) {
                self.have_released(sequence, leaves.iter().map(|leaf| leaf.exchange));
            }
        }
        self.known = end;
        let cast: Vec<ReceivedVote> =
            own.iter().filter(|counted| !counted.leaves.is_empty()).map(ReceivedVote::from).collect();
        if !cast.is_empty() {
            self.messages.push(OutgoingMessage::Cast(cast));
        }
        Ok(())
    }

    /// Takes the votes that arrived before their entries, for entries up to `last`.
    pub fn take_early(&mut self, last: u64) -> Vec<(u16, ReceivedVote)> {
        let later = self.early.split_off(&last.saturating_add(1));
        std::mem::replace(&mut self.early, later).into_values().flatten().collect()
    }

    /// Counts a vote received from member `from`.
    pub fn count(&mut self, from: u16, received: ReceivedVote) -> Result<AddVoteResult, F::Error> {
        let (sequence, last) = (received.vote.payload().sequence, self.past.facts.last());
        if sequence <= last {
            return self.add(sequence, from, received);
        }
        // Bounded: only so many entries ahead, and only so many votes for each from one member, which may have those of
        // all.
        if sequence <= last + KEPT as u64 {
            let waiting = self.early.entry(sequence).or_default();
            let sent = waiting.iter().filter(|(sender, _)| *sender == from).count();
            if sent < self.past.member.view.quorum().n() {
                waiting.push((from, received));
            }
        }
        Ok(AddVoteResult::Nothing)
    }

    fn add(&mut self, sequence: u64, from: u16, received: ReceivedVote) -> Result<AddVoteResult, F::Error> {
        self.load_tally(sequence)?;
        let view = Arc::clone(&self.past.member.view);
        let Some(tally) = self.tallies.get_mut(&sequence) else { return Ok(AddVoteResult::Nothing) };
        // Leaves that this entry does not have are another's: the vote may be in another log, where this entry decides
        // less, or more.
        let count = tally.block().leaves.len();
        let leaves = VoteBitmap::parse(&received.leaves, count).unwrap_or_else(|| VoteBitmap::none(count));
        let (ours, vote) = (tally.block().log_root, received.vote.clone());
        let (signer, theirs) = (*vote.signer(), vote.payload().log_root);
        let problem = match tally.add(&view, CountedVote { vote: received.vote, leaves }) {
            Ok(false) => return Ok(AddVoteResult::Nothing),
            Ok(true) => {
                self.note(signer, vote.payload().number, vote.bytes())?;
                self.compare_logs(&vote, ours != theirs);
                if ours != theirs {
                    self.messages.push(OutgoingMessage::Report(RateLimitedWarning::Fork {
                        from,
                        signer,
                        sequence,
                        ours,
                        theirs,
                    }));
                    metrics::forked();
                    self.compare_roots(&vote);
                }
                return Ok(AddVoteResult::New);
            }
            Err(problem) => problem,
        };
        let said = problem.to_string();
        self.messages.push(OutgoingMessage::Report(RateLimitedWarning::VoteIgnored {
            from,
            signer,
            sequence,
            problem: said,
        }));
        match problem {
            InvalidVoteReason::Equivocation { both } => {
                self.messages.push(OutgoingMessage::Contradiction(both))
            }
            InvalidVoteReason::Signer(SignerError::Signature(_)) => {
                let what = format!("a vote on entry {sequence} with a forged signature of {signer}");
                self.messages.push(OutgoingMessage::Forged { from, what, bytes: vote.bytes().to_vec() });
                return Ok(AddVoteResult::Forged);
            }
            problem if problem.is_foreign() => return Ok(AddVoteResult::Forged),
            // The signature holds, and the leaves are not this ledger's: it may be a vote in another log.
            InvalidVoteReason::Ballot { .. } => {
                self.note(signer, vote.payload().number, vote.bytes())?;
                self.compare_logs(&vote, ours != theirs);
                self.compare_roots(&vote);
            }
            _ => {}
        }
        Ok(AddVoteResult::Nothing)
    }

    /// Checks whether the author of this verified vote has signed a different root for the same log size.
    fn compare_roots(&mut self, vote: &Cose<Vote>) {
        let Some((member, _)) = self.past.member.view.member_by_key(*vote.signer()) else { return };
        let said = vote.payload();
        let mut held = self.tallies.values().filter_map(|tally| tally.vote_of(member)).map(|held| &held.vote);
        let other = held.find(|held| {
            let held = held.payload();
            held.log_size == said.log_size && held.log_root != said.log_root
        });
        if let Some(other) = other.cloned() {
            self.messages.push(OutgoingMessage::Contradiction(Box::new([other, vote.clone()])));
        }
    }

    /// Queues a write of these entries' new quorum certificates, and of the votes that prove a new checkpoint.
    pub fn certify(&mut self, sequences: impl IntoIterator<Item = u64>) {
        let view = Arc::clone(&self.past.member.view);
        let touched = sequences.into_iter().filter_map(|sequence| self.tallies.get(&sequence));
        let touched: Vec<&Tally> = touched.collect();
        let vouched = self.newly_vouched(&view, &touched);
        let written = touched.into_iter().filter_map(|tally| {
            // The votes on an entry without leaves, or that certify none, are needed as well: by whoever takes a
            // snapshot up to there.
            let vouches = vouched == Some(tally.block().sequence);
            let certified = tally.unstored(&view).or_else(|| vouches.then(|| tally.certified(&view)))?;
            Some((tally.clone(), certified))
        });
        let tallies: Vec<(Tally, VoteBitmap)> = written.collect();
        self.vouched = self.vouched.max(vouched.unwrap_or_default());
        if !tallies.is_empty() {
            self.writes.push_back(DurableWrite::Certificates { tallies, vouched });
        }
    }

    /// The last of these entries whose log a quorum has signed, if it advances the checkpoint.
    fn newly_vouched(&self, view: &View, tallies: &[&Tally]) -> Option<u64> {
        let vouched =
            tallies.iter().filter(|tally| tally.is_checkpointed(view)).map(|tally| tally.block().sequence);
        // What came by a snapshot is vouched for anyway, and does not show that this member can go on from there.
        vouched.max().filter(|sequence| *sequence > self.past.facts.taken() && *sequence > self.vouched)
    }

    /// Handles the completed write of these votes, and thus of the certificates of these leaves.
    pub(super) fn have_certified(&mut self, tallies: Vec<(Tally, VoteBitmap)>) -> Result<(), F::Error> {
        let mut later = Vec::new();
        for (written, certified) in tallies {
            let sequence = written.block().sequence;
            let tally = self.tallies.get_mut(&sequence).filter(|tally| tally.block() == written.block());
            let Some(tally) = tally else { continue };
            let fresh = tally.keep(written, certified);
            if fresh.iter().any(|leaf| leaf.round > VotingRound::FIRST) {
                later.push(sequence);
            }
            metrics::certified(fresh.len());
            self.have_released(sequence, fresh.iter().map(|leaf| leaf.exchange));
        }
        self.forget();
        self.acknowledge(later)
    }

    /// Wakes the waiters of these exchanges, all in this entry, after a missing certificate or quorum has arrived.
    pub(super) fn have_released(&mut self, sequence: u64, exchanges: impl IntoIterator<Item = ExchangeId>) {
        if self.tallies.get(&sequence).is_some_and(Tally::is_complete) {
            self.messages.push(OutgoingMessage::Certified(sequence));
        }
        self.messages.extend(exchanges.into_iter().map(OutgoingMessage::Wake));
    }

    /// Requests votes that have been missing for a while. Returns whether any are missing.
    pub fn repair(&mut self) -> bool {
        let view = Arc::clone(&self.past.member.view);
        // Whose votes are all here can't be helped by asking for more: looked at first, and left out.
        let lacking = self.tallies.values().filter(|tally| {
            tally.lacks_acknowledgements()
                || !tally.missing(&view).is_empty() && tally.pending().next().is_some()
        });
        let mut asks: Vec<(bool, u64)> =
            lacking.map(|tally| (self.is_awaited(tally), tally.block().sequence)).collect();
        // What somebody waits for first, however old; then the newest, so that old ones for which a member is gone do
        // not take all places.
        asks.sort_unstable_by_key(|ask| std::cmp::Reverse(*ask));
        asks.truncate(BATCH);
        let unvouched = self.next_unvouched(!asks.is_empty(), BATCH as u64);
        let any = !asks.is_empty() || !unvouched.is_empty();
        // An entry that decides nothing lacks no votes, and nobody sends any. Those on the last vouch for the log
        // before it as well.
        let (vouched, last) = (self.checkpoint(), self.past.facts.last());
        let last = (last.saturating_sub(vouched) >= UNVOUCHED).then_some(last);
        // Who has voted is asked, too: it may have the votes of those who can't be reached.
        let all = asks.into_iter().map(|(_, sequence)| sequence).chain(unvouched).chain(last);
        self.messages.extend(all.map(OutgoingMessage::Ask));
        any
    }

    /// Counts this member's own votes on entries that were loaded before it could sign. Returns their sequences.
    pub fn add_own_votes(&mut self) -> Result<Vec<u64>, F::Error> {
        let sequences: Vec<u64> = self.tallies.keys().copied().collect();
        for sequence in &sequences {
            let Some(block) = self.past.facts.block(*sequence)? else { continue };
            let Some(own) = self.past.own_vote(&block)? else { continue };
            if let Some(tally) = self.tallies.get_mut(sequence)
                && *tally.block() == block
            {
                tally.add_own(&self.past.member.view, own);
            }
        }
        Ok(sequences)
    }

    /// Loads an entry's tally, and returns this member's own vote in it. Does nothing if the ledger's edition is no
    /// longer `edition`, from which the block was read.
    pub fn load(&mut self, edition: u64, block: AppliedEntryRecord) -> Result<Option<CountedVote>, F::Error> {
        let own = if self.may_sign() { self.past.own_vote(&block)? } else { None };
        self.refresh();
        if self.edition != edition {
            return Ok(None);
        }
        let sequence = block.sequence;
        self.since.entry(sequence).or_insert(self.now.instant);
        if !self.tallies.contains_key(&sequence) {
            // Of one that is here, only this engine knows which of its certificates are on disk.
            let tally = self.past.tally(block, self.may_sign())?;
            let stored: Vec<Cose<Vote>> = tally.votes().map(|counted| counted.vote.clone()).collect();
            self.tallies.insert(sequence, tally);
            for vote in stored {
                self.note(*vote.signer(), vote.payload().number, vote.bytes())?;
            }
        }
        if let (Some(own), Some(tally)) = (own.clone(), self.tallies.get_mut(&sequence)) {
            tally.add_own(&self.past.member.view, own);
        }
        Ok(own)
    }

    /// Loads an entry's tally, so that its votes are counted and missing ones requested.
    pub fn load_tally(&mut self, sequence: u64) -> Result<(), F::Error> {
        if self.tallies.contains_key(&sequence) {
            return Ok(());
        }
        let edition = self.past.facts.edition();
        let Some(block) = self.past.facts.block(sequence)? else { return Ok(()) };
        // Before: what is taken up is likely to be the oldest, and complete.
        self.forget();
        // It has had its time: else a member could have it forgotten again and again, and nobody would ever state.
        if sequence <= self.known
            && let Some(before) = self.now.instant.checked_sub(ROUND_TIME)
        {
            self.since.entry(sequence).or_insert(before);
        }
        self.load(edition, block)?;
        self.mark_superseded(sequence)?;
        self.messages.push(OutgoingMessage::TakenUp);
        Ok(())
    }

    /// Calls `look` with the tally and leaf index of an exchange's last round. Returns `None` if the ledger no longer
    /// has the leaf there.
    pub(super) fn look_up<T>(
        &mut self,
        exchange: &RecordedMailOutcome,
        look: impl Fn(&Tally, usize) -> Option<T>,
    ) -> Result<Option<T>, F::Error> {
        self.load_tally(exchange.sequence)?;
        let tally = self.tallies.get(&exchange.sequence);
        Ok(tally.and_then(|tally| look(tally, tally.place_of(exchange)?)))
    }

    /// Whether somebody waits for a certificate of this entry.
    fn is_awaited(&self, tally: &Tally) -> bool {
        tally.block().leaves.iter().any(|leaf| self.past.facts.is_awaited(&leaf.exchange))
    }

    /// Evicts tallies, oldest first: complete ones down to `KEPT`, and incomplete ones without waiters down to their
    /// limit.
    pub fn forget(&mut self) {
        let most = self.incomplete;
        if self.tallies.len() <= (2 * KEPT).min(most) {
            return;
        }
        let (mut complete, mut incomplete): (Vec<u64>, Vec<u64>) = self
            .tallies
            .keys()
            .partition(|sequence| self.tallies.get(sequence).is_some_and(Tally::is_complete));
        let mut over = Vec::new();
        if self.tallies.len() > 2 * KEPT {
            complete.sort_unstable();
            over.extend(complete.into_iter().take(self.tallies.len() - KEPT));
        }
        let beyond = incomplete.len().saturating_sub(most);
        if beyond > 0 {
            incomplete.sort_unstable();
            // Who has just begun to wait takes it up again.
            incomplete
                .retain(|sequence| self.tallies.get(sequence).is_some_and(|tally| !self.is_awaited(tally)));
            over.extend(incomplete.into_iter().take(beyond));
        }
        for sequence in over {
            self.tallies.remove(&sequence);
            self.since.remove(&sequence);
        }
    }

    /// The sequences of the entries whose tallies are in memory, and for how long each has been known here.
    pub(super) fn known_for(&self) -> impl Iterator<Item = (u64, Duration)> {
        self.since.iter().map(|(sequence, since)| (*sequence, self.elapsed(*since)))
    }
}
