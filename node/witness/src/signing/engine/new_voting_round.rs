//! Later rounds: acknowledgements, and the statements that open them.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Span};
use fairpost_proto::log_entry::NewRoundJustification;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use tracing::{error, info};

use super::{
    ContestedSortKey, DurableWrite, OutgoingMessage, RateLimitedWarning, SigningEngine, SigningRequestKind,
    Storage,
};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome, voting_round};
use crate::messages::signer::SignerError;
use crate::signing::metrics;
use crate::signing::persistent_state::{StoredPaxosPromise, UndecidedMailState};
use crate::signing::safety_rules::{self, ReasonsToRetryVoting, RefusalToSign, VotingRoundStatus};
use crate::signing::vote_tally::{InvalidVoteReason, Tally};

/// Minimum time that a round gets before this member gives a statement for the next one.
pub const MIN_ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of exchanges checked at a time for a promised round that is still outstanding.
const MAX_CHECKED_EXCHANGES: usize = 64;
/// How long the start time of a later round is remembered: longer than any round's timeout.
const ROUND_TIMER_RETENTION: Duration = Duration::from_secs(60);

impl<F: Storage> SigningEngine<F> {
    /// Marks this entry's leaves as superseded if their exchange has a later round by now.
    pub(super) fn mark_superseded(&mut self, sequence: u64) -> Result<(), F::Error> {
        let Some(tally) = self.tallies.get(&sequence) else { return Ok(()) };
        for leaf in tally.pending_leaves().copied().collect::<Vec<Leaf>>() {
            let outcome = self.stored_state.storage().standing(&leaf.exchange)?;
            if outcome.is_some_and(|outcome| outcome.round > leaf.round) {
                self.supersede(sequence, &leaf);
            }
        }
        Ok(())
    }

    /// Stops waiting for leaves whose exchanges turn out to belong to an earlier epoch, or have left the log.
    pub fn drop_leaves_decided_elsewhere(&mut self) -> Result<(), F::Error> {
        let pending = self
            .tallies
            .iter()
            .flat_map(|(sequence, tally)| tally.pending_leaves().map(|leaf| (*sequence, *leaf)));
        for (sequence, leaf) in pending.take(MAX_CHECKED_EXCHANGES).collect::<Vec<_>>() {
            if self.stored_state.is_of_earlier_epoch(&leaf.exchange)? || self.needs_no_log(&leaf.exchange)? {
                self.supersede(sequence, &leaf);
            }
        }
        Ok(())
    }

    /// Whether the exchange has left the log, or a bundle settles it: a forked log may then never recover.
    fn needs_no_log(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let (stored_state, storage) = (&self.stored_state, self.stored_state.storage());
        Ok(stored_state.has_left_log(exchange)?
            || storage.received_bundle(exchange)?.is_some()
                && stored_state.settled_record(exchange)?.is_some())
    }

    /// Marks the earlier rounds as superseded for each exchange that gets a later round in this entry.
    pub(super) fn supersede_earlier_rounds(&mut self, block: &AppliedEntryRecord) -> Result<(), F::Error> {
        for leaf in block.leaves.iter().filter(|leaf| leaf.round > VotingRound::FIRST) {
            for earlier in self.stored_state.storage().rounds(&leaf.exchange)? {
                if earlier.leaf.round < leaf.round {
                    self.supersede(earlier.sequence, &earlier.leaf);
                }
            }
        }
        Ok(())
    }

    fn supersede(&mut self, sequence: u64, leaf: &Leaf) {
        if let Some(tally) = self.tallies.get_mut(&sequence)
            && let Some(leaf_index) = tally.block().leaves.iter().position(|other| other == leaf)
        {
            tally.supersede(leaf_index);
        }
    }

    /// Starts the timers of the later rounds in this entry.
    pub(super) fn start_round_timers(&mut self, block: &AppliedEntryRecord) {
        let now = self.now.instant;
        self.later_rounds
            .retain(|_, (_, opened_at)| now.saturating_duration_since(*opened_at) < ROUND_TIMER_RETENTION);
        let leaves = block.leaves.iter().filter(|leaf| leaf.round > VotingRound::FIRST);
        self.later_rounds.extend(leaves.map(|leaf| (leaf.exchange, (leaf.round, now))));
    }

    /// The entries with later-round leaves that are certified here, but that this member has not acknowledged.
    pub fn unacknowledged_entries(&self) -> Vec<u64> {
        let own_index = self.stored_state.member.index;
        let tallies = self.tallies.values().filter(|tally| {
            let mut certified_leaves = tally
                .unacknowledged_leaves()
                .filter(|(leaf_index, _)| !tally.has_acknowledged(*leaf_index, own_index));
            certified_leaves.any(|(_, leaf)| {
                let prior_signatures =
                    self.stored_state.storage().prior_signatures(&leaf.exchange, leaf.round);
                prior_signatures.is_ok_and(|prior_signatures| {
                    safety_rules::may_acknowledge(&prior_signatures, leaf).is_ok()
                })
            })
        });
        tallies.map(|tally| tally.block().sequence).collect()
    }

    /// Acknowledges the stored later-round certificates of these entries, where the safety rules allow it.
    pub fn acknowledge(&mut self, sequences: impl IntoIterator<Item = u64>) -> Result<(), F::Error> {
        if !self.may_sign() {
            return Ok(());
        }
        let tallies = sequences.into_iter().filter_map(|sequence| self.tallies.get(&sequence));
        let certified_leaves: Vec<Leaf> = tallies
            .flat_map(|tally| tally.unacknowledged_leaves().map(|(_, leaf)| *leaf).collect::<Vec<_>>())
            .collect();
        let (mut newly_acknowledged, mut leaves) = (Vec::new(), Vec::new());
        for leaf in certified_leaves {
            let Leaf { exchange, round, .. } = leaf;
            let prior_signatures = match self.stored_state.storage().prior_signatures(&exchange, round) {
                Ok(prior_signatures) => prior_signatures,
                Err(problem) => {
                    error!(
                        ?problem,
                        "failed to read this server's signed acknowledgements from its signature database \
                         (witness database)"
                    );
                    continue;
                }
            };
            match safety_rules::may_acknowledge(&prior_signatures, &leaf) {
                Ok(()) => {
                    leaves.push(leaf);
                    newly_acknowledged.extend(prior_signatures.acknowledged.is_none().then_some(leaf));
                }
                Err(refusal) => {
                    info!(%exchange, %round, %refusal, "refusing to acknowledge a quorum's votes on a mail's \
                        outcome, because that would break the voting protocol");
                    self.report_refusal(SigningRequestKind::Acknowledgement, &exchange, round, &refusal);
                }
            }
        }
        if leaves.is_empty() {
            return Ok(());
        }
        if newly_acknowledged.is_empty() {
            return self.send_acknowledgements(leaves);
        }
        self.writes.push_back(DurableWrite::Acknowledged { newly_acknowledged, leaves });
        Ok(())
    }

    /// Counts and broadcasts this member's acknowledgements of these leaves, once they are on disk.
    pub(super) fn send_acknowledgements(&mut self, leaves: Vec<Leaf>) -> Result<(), F::Error> {
        let acknowledgements =
            leaves.iter().filter_map(|leaf| self.stored_state.own_acknowledgement(leaf).transpose());
        let acknowledgements: Vec<Signed<QuorumCertificateAck>> =
            acknowledgements.collect::<Result<_, _>>()?;
        self.messages.push(OutgoingMessage::Acknowledgements(acknowledgements.clone()));
        let mut quorums = Vec::new();
        for acknowledgement in acknowledgements {
            quorums.extend(
                self.count_acknowledgement(self.stored_state.member.index, acknowledgement)?.ok().flatten(),
            );
        }
        self.store_acknowledgement_quorums(quorums);
        Ok(())
    }

    /// Counts an acknowledgement received from `from`. Returns the quorum's acknowledgements if this one completes the
    /// quorum. The inner error means that no honest member would have sent it.
    #[allow(clippy::type_complexity, reason = "the outer error is of what can't be read")]
    pub fn count_acknowledgement(
        &mut self,
        from: u16,
        acknowledgement: Signed<QuorumCertificateAck>,
    ) -> Result<
        Result<Option<(RecordedMailOutcome, Vec<Signed<QuorumCertificateAck>>)>, InvalidVoteReason>,
        F::Error,
    > {
        let view = Arc::clone(&self.stored_state.member.view);
        let (exchange, signer) = (acknowledgement.payload().exchange, *acknowledgement.signer());
        // Ignore an acknowledgement for any round but the last one here; if it is early, it is requested again later.
        // Read only the outcome, not the evidence: the sender chooses the exchange, and unreadable evidence must not
        // stop the witness.
        let outcome = self.stored_state.storage().standing(&exchange)?;
        let Some(outcome) = outcome.filter(|outcome| outcome.round == acknowledgement.payload().round) else {
            return Ok(Ok(None));
        };
        self.load_tally(outcome.sequence)?;
        let Some(tally) = self.tallies.get_mut(&outcome.sequence) else { return Ok(Ok(None)) };
        match tally.acknowledge(&view, acknowledgement.clone()) {
            Ok(Some(leaf_index)) => {
                let acknowledgements: Vec<_> = tally.acknowledgements(leaf_index).cloned().collect();
                let completes_quorum = tally.stored_acknowledgement_count(leaf_index) == 0
                    && acknowledgements.len() >= view.quorum().q();
                self.record_signature(signer, acknowledgement.payload().number, acknowledgement.bytes())?;
                Ok(Ok(completes_quorum.then_some((outcome, acknowledgements))))
            }
            Ok(None) => Ok(Ok(None)),
            Err(problem) => {
                let reason = problem.to_string();
                let report =
                    RateLimitedWarning::AcknowledgementIgnored { from, signer, exchange, problem: reason };
                self.messages.push(OutgoingMessage::Report(report));
                let is_forged = matches!(problem, InvalidVoteReason::Signer(SignerError::Signature(_)));
                if is_forged {
                    let description =
                        format!("an acknowledgement for mail {exchange} with a forged signature of {signer}");
                    self.messages.push(OutgoingMessage::Forged {
                        from,
                        description,
                        bytes: acknowledgement.bytes().to_vec(),
                    });
                }
                Ok(if is_forged || problem.is_foreign() { Err(problem) } else { Ok(None) })
            }
        }
    }

    /// Queues a write of the acknowledgements that have reached a quorum.
    pub fn store_acknowledgement_quorums(
        &mut self,
        quorums: Vec<(RecordedMailOutcome, Vec<Signed<QuorumCertificateAck>>)>,
    ) {
        if !quorums.is_empty() {
            self.writes.push_back(DurableWrite::AcknowledgementQuorums(quorums));
        }
    }

    /// Marks each quorum's acknowledgements as stored, and wakes the tasks that wait for them.
    pub(super) fn on_quorums_synced(
        &mut self,
        quorums: Vec<(RecordedMailOutcome, Vec<Signed<QuorumCertificateAck>>)>,
    ) {
        for (outcome, _) in quorums {
            if let Some(tally) = self.tallies.get_mut(&outcome.sequence)
                && let Some(leaf_index) = tally.leaf_index_of(&outcome)
            {
                tally.mark_acknowledgements_stored(&self.stored_state.member.view, leaf_index);
            }
            self.wake_waiters(outcome.sequence, [outcome.exchange]);
        }
    }

    /// Decides to give a statement for this round of an exchange, subject to the safety rules, unless there is one
    /// already. Once it is on disk, [`SigningEngine::statement`] returns it.
    pub fn promise_round(&mut self, exchange: &ExchangeId, round: VotingRound) -> Result<(), F::Error> {
        self.check_may_sign()?;
        if self.stored_state.storage().stored_promise(exchange, round)?.is_some() {
            return Ok(());
        }
        // A certificate that was still to be written would be missing in the statement, and a share could be given on
        // it before the promise is on disk.
        if self.is_writing || self.has_writes() {
            return Err(super::write_in_progress().into());
        }
        let (round_status, promise) = self.prepare_statement(exchange)?;
        if round_status.last_round.is_some() && !self.stored_state.is_of_this_epoch(exchange)? {
            return Err(RefusalToSign::OtherEpoch.into());
        }
        let prior_signatures = self.stored_state.storage().prior_signatures(exchange, round)?;
        safety_rules::may_state(
            &prior_signatures,
            &round_status,
            round,
            to_span(self.round_timeout(exchange)),
        )?;
        let view = &self.stored_state.member.view;
        if !is_rule_disabled_in_test!(self.stored_state.storage(), ReportableCertificate) {
            safety_rules::may_report(
                safety_rules::round_in_epoch(promise.certificate.as_ref(), view),
                round,
            )?;
        }
        info!(%exchange, %round, "this server requests a new voting round on a mail's outcome, and will no \
            longer vote in that mail's earlier rounds");
        metrics::count_statement();
        let openings = self.openings_after_checkpoint(exchange)?;
        self.writes.push_back(DurableWrite::Statement { exchange: *exchange, round, promise, openings });
        Ok(())
    }

    /// The timeout of the exchange's last round. It doubles from round 4 on, up to 16 s, or one member could abort
    /// every round of a slow cluster by asking for the next.
    fn round_timeout(&self, exchange: &ExchangeId) -> Duration {
        let Some((round, opened_at)) = self.later_rounds.get(exchange) else { return MIN_ROUND_TIMEOUT };
        let timeout = MIN_ROUND_TIMEOUT * (1 << round.get().saturating_sub(3).min(4));
        if self.elapsed(*opened_at) < timeout { timeout } else { MIN_ROUND_TIMEOUT }
    }

    /// This member's statement for a round of an exchange, if it has given one.
    pub fn statement(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<Signed<RoundChangeStatement>>, F::Error> {
        self.check_may_sign()?;
        self.stored_state.own_statement(exchange, round)
    }

    /// Starts waiting for the promised round, once the promise is on disk.
    pub(super) fn on_statement_synced(&mut self, exchange: &ExchangeId) -> Result<(), F::Error> {
        let sort_key = self.sort_key(exchange)?;
        self.open_promises.insert(sort_key, self.now.instant);
        Ok(())
    }

    /// The commands that opened the exchange's later rounds after the last checkpoint. They may exist only in a fork,
    /// and a member that has promised the following round gives no new statement for such a round, so it can only
    /// resubmit the command.
    fn openings_after_checkpoint(&self, id: &ExchangeId) -> Result<Vec<NewRoundJustification>, F::Error> {
        let (checkpoint, storage) = (self.checkpoint(), self.stored_state.storage());
        let mut openings = Vec::new();
        for record in storage.rounds(id)? {
            if record.leaf.round > VotingRound::FIRST && record.sequence > checkpoint {
                let entry = storage.block(record.sequence)?.and_then(|block| storage.entry(block.index));
                let view = &self.stored_state.member.view;
                openings.extend(entry.and_then(|entry| voting_round::opening(view, &record.leaf, &entry)));
            }
        }
        Ok(openings)
    }

    /// Reloads, after a start, the promises whose rounds are not yet in the log.
    pub(super) fn reload_promises(&mut self) -> Result<(), F::Error> {
        for exchange in self.stored_state.storage().promised_exchanges()? {
            if self.awaits_round(&exchange)? {
                self.on_statement_synced(&exchange)?;
            }
        }
        Ok(())
    }

    /// Whether this member has promised a round of this exchange that is not in the log, and has no token for it. It
    /// gives no share until that round is opened, so opening it must not be left to the requesters.
    fn awaits_round(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        if self.needs_no_log(exchange)? {
            return Ok(false);
        }
        // A rebuilt ledger lacks the exchange until it is applied again, so keep waiting.
        let Some(outcome) = self.stored_state.storage().standing(exchange)? else { return Ok(true) };
        let promised_round =
            self.stored_state.storage().prior_signatures(exchange, VotingRound::FIRST)?.promised;
        Ok(promised_round.is_some_and(|promised_round| promised_round > outcome.round)
            && !self.stored_state.has_token(exchange)?
            && !self.stored_state.is_of_earlier_epoch(exchange)?)
    }

    /// The sort key for the log position of the exchange's last round.
    fn sort_key(&self, exchange: &ExchangeId) -> Result<ContestedSortKey, F::Error> {
        let outcome = self.stored_state.storage().standing(exchange)?;
        Ok((outcome.map_or(0, |outcome| outcome.sequence), 0, *exchange))
    }

    #[doc(hidden)]
    pub fn add_open_promise(&mut self, sort_key: ContestedSortKey) {
        self.open_promises.insert(sort_key, self.now.instant);
    }

    #[doc(hidden)]
    pub fn has_open_promise(&self, sort_key: ContestedSortKey) -> bool {
        self.open_promises.contains_key(&sort_key)
    }

    /// Whether any exchange lacks votes or acknowledgements, however briefly, or may be awaiting a promised round.
    pub fn is_any_contested(&self) -> bool {
        self.tallies.values().any(|tally| !tally.is_complete()) || !self.open_promises.is_empty()
    }

    /// The exchanges that may need another round, newest first: those in memory that have lacked a quorum, or awaited a
    /// promised round, for at least `min_age`. Includes only those that sort before `cursor` (if given), satisfy
    /// `is_retry_due`, and whose last round has timed out.
    pub fn contested(
        &mut self,
        min_age: Duration,
        timeout_of: impl Fn(VotingRound) -> Duration,
        cursor: Option<ContestedSortKey>,
        max_count: usize,
        is_retry_due: impl Fn(&ExchangeId) -> bool,
    ) -> Vec<ContestedSortKey> {
        let overdue_entries = self.tally_ages().filter(|(sequence, age)| {
            *age >= min_age && cursor.is_none_or(|(cursor_sequence, ..)| *sequence <= cursor_sequence)
        });
        let mut overdue_entries: Vec<u64> = overdue_entries.map(|(sequence, _)| sequence).collect();
        overdue_entries.sort_unstable_by_key(|sequence| std::cmp::Reverse(*sequence));
        let newest_first = overdue_entries.into_iter().flat_map(|sequence| {
            let pending = self.tallies.get(&sequence).into_iter().flat_map(Tally::pending_leaves);
            let pending = pending.zip(0..).map(|(leaf, index)| (sequence, index, leaf.exchange));
            pending.collect::<Vec<ContestedSortKey>>().into_iter().rev()
        });
        let candidates = newest_first.filter(|sort_key| cursor.is_none_or(|cursor| *sort_key < cursor));
        let is_retry_due = |engine: &Self, exchange: &ExchangeId| {
            is_retry_due(exchange) && engine.round_timed_out(exchange, &timeout_of)
        };
        let mut contested: Vec<ContestedSortKey> =
            candidates.filter(|(_, _, exchange)| is_retry_due(self, exchange)).take(max_count).collect();
        for sort_key in self.overdue_promises(min_age, cursor, max_count, is_retry_due) {
            if !contested.iter().any(|(_, _, exchange)| *exchange == sort_key.2) {
                contested.push(sort_key);
            }
        }
        contested.sort_unstable_by_key(|sort_key| std::cmp::Reverse(*sort_key));
        contested.truncate(max_count);
        contested
    }

    /// The exchanges for which this member has awaited a promised round for at least `min_age`.
    fn overdue_promises(
        &mut self,
        min_age: Duration,
        cursor: Option<ContestedSortKey>,
        max_count: usize,
        is_retry_due: impl Fn(&Self, &ExchangeId) -> bool,
    ) -> Vec<ContestedSortKey> {
        let cursor = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let promises = self.open_promises.range((Bound::Unbounded, cursor)).rev();
        let overdue = promises
            .filter(|(_, promised_at)| self.elapsed(**promised_at) >= min_age)
            .map(|(sort_key, _)| *sort_key);
        let overdue: Vec<ContestedSortKey> = overdue
            .filter(|(_, _, exchange)| is_retry_due(self, exchange))
            .take(MAX_CHECKED_EXCHANGES)
            .collect();
        let mut still_open = Vec::new();
        for sort_key in overdue {
            if still_open.len() >= max_count {
                break;
            }
            // After a read error, keep the promise, so that it is checked again.
            if self.awaits_round(&sort_key.2).unwrap_or(true) {
                still_open.push(sort_key);
            } else {
                self.open_promises.remove(&sort_key);
            }
        }
        still_open
    }

    /// Whether an exchange's last round has been known here for its timeout. A first round always counts as timed out:
    /// it gets only the wait in [`Self::contested`].
    pub fn round_timed_out(
        &self,
        exchange: &ExchangeId,
        timeout_of: impl Fn(VotingRound) -> Duration,
    ) -> bool {
        let later_round = self.later_rounds.get(exchange);
        if later_round.is_some_and(|(round, opened_at)| self.elapsed(*opened_at) < timeout_of(*round)) {
            return false;
        }
        // A round whose entry the engine has not processed yet has only just begun.
        let outcome = self.stored_state.storage().standing(exchange);
        !outcome.is_ok_and(|outcome| outcome.is_some_and(|outcome| outcome.sequence > self.last_processed))
    }

    /// The exchange's local voting status, and the contents of a statement about it.
    fn prepare_statement(
        &mut self,
        id: &ExchangeId,
    ) -> Result<(VotingRoundStatus, StoredPaxosPromise), F::Error> {
        let (clock, rounds) = (self.now.clock, self.stored_state.storage().rounds(id)?);
        let UndecidedMailState { certificate, receipt, evidence } = self.undecided_state(id, &rounds)?;
        let evidence = self.stored_state.without_revoked_evidence(evidence)?;
        let mut round_age = Duration::ZERO;
        let mut has_token = false;
        if let Some(last_record) = rounds.last() {
            self.load_tally(last_record.sequence)?;
            // A tally that has been evicted again is old, so it counts as having reached the initial round timeout.
            round_age = self
                .loaded_at
                .get(&last_record.sequence)
                .map_or(MIN_ROUND_TIMEOUT, |loaded_at| self.elapsed(*loaded_at));
            // Other members can obtain the token only if the last round is certified in this log. Otherwise another
            // round is needed.
            has_token = self.stored_state.has_token(id)? && self.is_releasable(&last_record.into())?;
        }
        let nros = rounds.iter().rev().filter_map(|record| Signed::<Nro>::parse(&record.nro).ok());
        // Once the evidence is erased, no round can be opened, and a promise would only withhold this member's share
        // from the certified leaf.
        let retry_reasons = nros.into_iter().next().map_or_else(ReasonsToRetryVoting::default, |nro| {
            let expires = nro.payload().terms.expires;
            let certified_and_receipt = (certificate.is_some(), receipt);
            let view = &self.stored_state.member.view;
            ReasonsToRetryVoting::of(view, expires, &evidence, certified_and_receipt, clock)
        });
        let last_round = rounds.last().map(|record| record.leaf.round);
        let round_status =
            VotingRoundStatus { last_round, round_age: to_span(round_age), has_token, retry_reasons };
        Ok((round_status, StoredPaxosPromise { signature_number: 0, certificate, receipt, clock }))
    }

    /// This member's highest quorum certificate, receipt time and evidence for an exchange.
    pub fn undecided_state(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
    ) -> Result<UndecidedMailState, F::Error> {
        let certificate = self.stored_state.highest_certificate(id, rounds, self.may_sign())?;
        let evidence = self.stored_state.evidence(id)?;
        let receipt = self.first_receipt(id, rounds)?.map(|(seen_at, _)| seen_at);
        Ok(UndecidedMailState { certificate, receipt, evidence })
    }
}

fn to_span(duration: Duration) -> Span {
    Span::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
