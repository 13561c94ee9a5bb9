//! Later rounds: acknowledgements, and the statements that open them.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, NewRoundJustification};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use tracing::{error, info};

use super::{
    DisputedMailSortKey, DurableWrite, LOG, OutgoingMessage, RateLimitedWarning, SigningEngine,
    SigningRequestKind, Storage,
};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome, voting_round};
use crate::messages::signer::SignerError;
use crate::signing::metrics;
use crate::signing::persistent_state::{StoredPaxosPromise, UndecidedMailState};
use crate::signing::safety_rules::{self, ReasonsToRetryVoting, RefusalToSign, VotingRoundStatus};
use crate::signing::vote_tally::{InvalidVoteReason, Tally};

/// Minimum time that a round gets before this member gives a statement for the next one.
pub const ROUND_TIME: Duration = Duration::from_secs(1);
/// Maximum number of exchanges checked at a time for a promised round that is still outstanding.
const LOOKED_AT: usize = 64;
/// How long the start time of a later round is remembered: longer than any round's timeout.
const LATELY: Duration = Duration::from_secs(60);

impl<F: Storage> SigningEngine<F> {
    /// Marks this entry's leaves as superseded if their exchange has a later round by now.
    pub(super) fn mark_superseded(&mut self, sequence: u64) -> Result<(), F::Error> {
        let Some(tally) = self.tallies.get(&sequence) else { return Ok(()) };
        for leaf in tally.pending().copied().collect::<Vec<Leaf>>() {
            let last = self.past.facts.standing(&leaf.exchange)?;
            if last.is_some_and(|last| last.round > leaf.round) {
                self.supersede(sequence, &leaf);
            }
        }
        Ok(())
    }

    /// Stops waiting for leaves whose exchanges turn out to belong to an earlier epoch.
    pub fn drop_those_of_earlier_epochs(&mut self) -> Result<(), F::Error> {
        let pending =
            self.tallies.iter().flat_map(|(sequence, tally)| tally.pending().map(|it| (*sequence, *it)));
        for (sequence, leaf) in pending.take(LOOKED_AT).collect::<Vec<_>>() {
            if self.past.is_of_earlier_epoch(&leaf.exchange)? {
                self.supersede(sequence, &leaf);
            }
        }
        Ok(())
    }

    /// Marks the earlier rounds as superseded for each exchange that gets a later round in this entry.
    pub(super) fn supersede_earlier(&mut self, block: &AppliedEntryRecord) -> Result<(), F::Error> {
        for leaf in block.leaves.iter().filter(|leaf| leaf.round > VotingRound::FIRST) {
            for earlier in self.past.facts.rounds(&leaf.exchange)? {
                if earlier.leaf.round < leaf.round {
                    self.supersede(earlier.sequence, &earlier.leaf);
                }
            }
        }
        Ok(())
    }

    fn supersede(&mut self, sequence: u64, leaf: &Leaf) {
        if let Some(tally) = self.tallies.get_mut(&sequence)
            && let Some(place) = tally.block().leaves.iter().position(|held| held == leaf)
        {
            tally.supersede(place);
        }
    }

    /// Starts the timers of the later rounds in this entry.
    pub(super) fn begin_later(&mut self, block: &AppliedEntryRecord) {
        let now = self.now.instant;
        self.later.retain(|_, (_, since)| now.saturating_duration_since(*since) < LATELY);
        let leaves = block.leaves.iter().filter(|leaf| leaf.round > VotingRound::FIRST);
        self.later.extend(leaves.map(|leaf| (leaf.exchange, (leaf.round, now))));
    }

    /// The entries with later-round leaves that are certified here, but that this member has not acknowledged.
    pub fn unacknowledged(&self) -> Vec<u64> {
        let own = self.past.member.index;
        let lacking = self.tallies.values().filter(|tally| {
            let mut waiting = tally.waiting().filter(|(place, _)| !tally.has_acknowledged(*place, own));
            waiting.any(|(_, leaf)| {
                let signed = self.past.facts.signed(&leaf.exchange, leaf.round);
                signed.is_ok_and(|signed| safety_rules::may_acknowledge(&signed, leaf).is_ok())
            })
        });
        lacking.map(|tally| tally.block().sequence).collect()
    }

    /// Acknowledges the stored later-round certificates of these entries, where the safety rules allow it.
    pub fn acknowledge(&mut self, sequences: impl IntoIterator<Item = u64>) -> Result<(), F::Error> {
        if !self.may_sign() {
            return Ok(());
        }
        let tallies = sequences.into_iter().filter_map(|sequence| self.tallies.get(&sequence));
        let waiting: Vec<Leaf> =
            tallies.flat_map(|tally| tally.waiting().map(|(_, leaf)| *leaf).collect::<Vec<_>>()).collect();
        let (mut fresh, mut leaves) = (Vec::new(), Vec::new());
        for leaf in waiting {
            let Leaf { exchange, round, .. } = leaf;
            let signed = match self.past.facts.signed(&exchange, round) {
                Ok(signed) => signed,
                Err(problem) => {
                    error!(
                        target: LOG,
                        ?problem,
                        "failed to read this server's signed acknowledgements from its signature database \
                         (witness database)"
                    );
                    continue;
                }
            };
            match safety_rules::may_acknowledge(&signed, &leaf) {
                Ok(()) => {
                    leaves.push(leaf);
                    fresh.extend(signed.acknowledged.is_none().then_some(leaf));
                }
                Err(refusal) => {
                    info!(target: LOG, %exchange, %round, %refusal, "refusing to acknowledge a quorum's votes on a mail's \
                        outcome, because that would break the voting protocol");
                    self.refuse(SigningRequestKind::Acknowledgement, &exchange, round, &refusal);
                }
            }
        }
        if leaves.is_empty() {
            return Ok(());
        }
        if fresh.is_empty() {
            return self.send_acknowledgements(leaves);
        }
        self.writes.push_back(DurableWrite::Acknowledged { fresh, leaves });
        Ok(())
    }

    /// Counts and broadcasts this member's acknowledgements of these leaves, once they are on disk.
    pub(super) fn send_acknowledgements(&mut self, leaves: Vec<Leaf>) -> Result<(), F::Error> {
        let own = leaves.iter().filter_map(|leaf| self.past.own_acknowledgement(leaf).transpose());
        let own: Vec<Cose<QuorumCertificateAck>> = own.collect::<Result<_, _>>()?;
        self.messages.push(OutgoingMessage::Acknowledge(own.clone()));
        let mut quorums = Vec::new();
        for own in own {
            quorums.extend(self.confirm(self.past.member.index, own)?.ok().flatten());
        }
        self.keep_quorums(quorums);
        Ok(())
    }

    /// Counts an acknowledgement received from `from`. Returns the quorum's acknowledgements if this one completes the
    /// quorum. The inner error means that no honest member would have sent it.
    #[allow(clippy::type_complexity, reason = "the outer error is of what can't be read")]
    pub fn confirm(
        &mut self,
        from: u16,
        signed: Cose<QuorumCertificateAck>,
    ) -> Result<
        Result<Option<(RecordedMailOutcome, Vec<Cose<QuorumCertificateAck>>)>, InvalidVoteReason>,
        F::Error,
    > {
        let view = Arc::clone(&self.past.member.view);
        let (exchange, signer) = (signed.payload().exchange, *signed.signer());
        // Those of a round that is not the last here come too early or too late: they will be asked for. Evidence isn't
        // read: whoever sends this chooses the exchange, and one that can't be read must not end the witness.
        let last = self.past.facts.standing(&exchange)?;
        let Some(last) = last.filter(|last| last.round == signed.payload().round) else {
            return Ok(Ok(None));
        };
        self.load_tally(last.sequence)?;
        let Some(tally) = self.tallies.get_mut(&last.sequence) else { return Ok(Ok(None)) };
        match tally.acknowledge(&view, signed.clone()) {
            Ok(Some(place)) => {
                let held: Vec<_> = tally.acknowledgements(place).cloned().collect();
                let is_quorum = tally.confirmed(place) == 0 && held.len() >= view.quorum().q();
                self.note(signer, signed.payload().number, signed.bytes())?;
                Ok(Ok(is_quorum.then_some((last, held))))
            }
            Ok(None) => Ok(Ok(None)),
            Err(problem) => {
                let said = problem.to_string();
                let report =
                    RateLimitedWarning::AcknowledgementIgnored { from, signer, exchange, problem: said };
                self.messages.push(OutgoingMessage::Report(report));
                let is_forged = matches!(problem, InvalidVoteReason::Signer(SignerError::Signature(_)));
                if is_forged {
                    let what =
                        format!("an acknowledgement for mail {exchange} with a forged signature of {signer}");
                    self.messages.push(OutgoingMessage::Forged {
                        from,
                        what,
                        bytes: signed.bytes().to_vec(),
                    });
                }
                Ok(if is_forged || problem.is_foreign() { Err(problem) } else { Ok(None) })
            }
        }
    }

    /// Queues a write of the acknowledgements that have reached a quorum.
    pub fn keep_quorums(&mut self, quorums: Vec<(RecordedMailOutcome, Vec<Cose<QuorumCertificateAck>>)>) {
        if !quorums.is_empty() {
            self.writes.push_back(DurableWrite::Quorums(quorums));
        }
    }

    /// Handles the completion of the write that `keep_quorums` queued.
    pub(super) fn have_confirmed(
        &mut self,
        quorums: Vec<(RecordedMailOutcome, Vec<Cose<QuorumCertificateAck>>)>,
    ) {
        for (last, _) in quorums {
            if let Some(tally) = self.tallies.get_mut(&last.sequence)
                && let Some(place) = tally.place_of(&last)
            {
                tally.confirm(&self.past.member.view, place);
            }
            self.have_released(last.sequence, [last.exchange]);
        }
    }

    /// Decides to give a statement for this round of an exchange, subject to the safety rules, unless there is one
    /// already. Once it is on disk, [`SigningEngine::statement`] returns it.
    pub fn state_round(&mut self, exchange: &ExchangeId, round: VotingRound) -> Result<(), F::Error> {
        self.check_open()?;
        if self.past.facts.stated(exchange, round)?.is_some() {
            return Ok(());
        }
        // A certificate that was still to be written would be missing in the statement, and a share could be given on
        // it before the promise is on disk.
        if self.is_writing || self.has_writes() {
            return Err(super::write_in_progress().into());
        }
        let (contested, stated) = self.look_at(exchange)?;
        if contested.last.is_some() && !self.past.is_of_this_epoch(exchange)? {
            return Err(RefusalToSign::OtherEpoch.into());
        }
        let signed = self.past.facts.signed(exchange, round)?;
        safety_rules::may_state(&signed, &contested, round, span(self.patience(exchange)))?;
        info!(target: LOG, %exchange, %round, "this server requests a new voting round on a mail's outcome, and will no \
            longer vote in that mail's earlier rounds");
        metrics::stated();
        let openings = self.unvouched_openings(exchange)?;
        self.writes.push_back(DurableWrite::Statement { exchange: *exchange, round, stated, openings });
        Ok(())
    }

    /// How long the exchange's last round gets. It doubles from round 4 on, up to 16 s, or one member could abort every
    /// round of a slow cluster by asking for the next.
    fn patience(&self, exchange: &ExchangeId) -> Duration {
        let Some((round, since)) = self.later.get(exchange) else { return ROUND_TIME };
        let patience = ROUND_TIME * (1 << round.get().saturating_sub(3).min(4));
        if self.elapsed(*since) < patience { patience } else { ROUND_TIME }
    }

    /// This member's statement for a round of an exchange, if it has given one.
    pub fn statement(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<Cose<RoundChangeStatement>>, F::Error> {
        self.check_open()?;
        self.past.own_statement(exchange, round)
    }

    /// Starts waiting for the promised round, once the promise is on disk.
    pub(super) fn have_stated(&mut self, exchange: &ExchangeId) -> Result<(), F::Error> {
        let ordered = self.ordered(exchange)?;
        self.promised.insert(ordered, self.now.instant);
        Ok(())
    }

    /// The commands that opened the exchange's later rounds after the last checkpoint. They may exist only in a fork,
    /// and a member that has promised the following round gives no new statement for such a round, so it can only
    /// resubmit the command.
    fn unvouched_openings(&self, id: &ExchangeId) -> Result<Vec<NewRoundJustification>, F::Error> {
        let (vouched, facts) = (self.checkpoint(), &self.past.facts);
        let mut openings = Vec::new();
        for later in facts.rounds(id)? {
            if later.leaf.round > VotingRound::FIRST && later.sequence > vouched {
                let entry = facts.block(later.sequence)?.and_then(|block| facts.entry(block.index));
                let view = &self.past.member.view;
                openings.extend(entry.and_then(|entry| voting_round::opening(view, &later.leaf, &entry)));
            }
        }
        Ok(openings)
    }

    /// Reloads, after a start, the promises whose rounds are not yet in the log.
    pub(super) fn resume_promised(&mut self) -> Result<(), F::Error> {
        for exchange in self.past.facts.all_promised()? {
            if self.awaits_round(&exchange)? {
                self.have_stated(&exchange)?;
            }
        }
        Ok(())
    }

    /// Whether this member has promised a round of this exchange that is not in the log, and has no token for it. It
    /// gives no share until that round is opened, so opening it must not be left to the requesters.
    fn awaits_round(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        // Of a ledger that came about anew: it comes again.
        let Some(last) = self.past.facts.standing(exchange)? else { return Ok(true) };
        let promised = self.past.facts.signed(exchange, VotingRound::FIRST)?.promised;
        Ok(promised.is_some_and(|promised| promised > last.round)
            && !self.past.has_token(exchange)?
            && !self.past.is_of_earlier_epoch(exchange)?)
    }

    /// Where the exchange's last round was ordered.
    fn ordered(&self, exchange: &ExchangeId) -> Result<DisputedMailSortKey, F::Error> {
        let last = self.past.facts.standing(exchange)?;
        Ok((last.map_or(0, |last| last.sequence), 0, *exchange))
    }

    /// Marks an exchange as awaiting a promised round.
    #[doc(hidden)]
    pub fn promise(&mut self, ordered: DisputedMailSortKey) {
        self.promised.insert(ordered, self.now.instant);
    }

    #[doc(hidden)]
    pub fn promises(&self, ordered: DisputedMailSortKey) -> bool {
        self.promised.contains_key(&ordered)
    }

    /// Whether any exchange lacks votes or acknowledgements, however briefly, or may be awaiting a promised round.
    pub fn is_any_contested(&self) -> bool {
        self.tallies.values().any(|tally| !tally.is_complete()) || !self.promised.is_empty()
    }

    /// Up to `most` of the newest exchanges in memory that have been incomplete, or awaiting a promised round, for at
    /// least `waited`. Includes only those that sort before `before` (if given), satisfy `is_due`, and whose last round
    /// has exceeded its timeout, `time`.
    pub fn contested(
        &mut self,
        waited: Duration,
        time: impl Fn(VotingRound) -> Duration,
        before: Option<DisputedMailSortKey>,
        most: usize,
        is_due: impl Fn(&ExchangeId) -> bool,
    ) -> Vec<DisputedMailSortKey> {
        let late = self.known_for().filter(|(sequence, known)| {
            *known >= waited && before.is_none_or(|(last, ..)| *sequence <= last)
        });
        let mut late: Vec<u64> = late.map(|(sequence, _)| sequence).collect();
        late.sort_unstable_by_key(|sequence| std::cmp::Reverse(*sequence));
        let newest = late.into_iter().flat_map(|sequence| {
            let lacking = self.tallies.get(&sequence).into_iter().flat_map(Tally::pending);
            let lacking = lacking.zip(0..).map(|(leaf, number)| (sequence, number, leaf.exchange));
            lacking.collect::<Vec<DisputedMailSortKey>>().into_iter().rev()
        });
        let earlier = newest.filter(|ordered| before.is_none_or(|before| *ordered < before));
        let is_due = |engine: &Self, exchange: &ExchangeId| {
            is_due(exchange) && engine.round_timed_out(exchange, &time)
        };
        let mut contested: Vec<DisputedMailSortKey> =
            earlier.filter(|(_, _, exchange)| is_due(self, exchange)).take(most).collect();
        for promised in self.promised(waited, before, most, is_due) {
            if !contested.iter().any(|(_, _, exchange)| *exchange == promised.2) {
                contested.push(promised);
            }
        }
        contested.sort_unstable_by_key(|ordered| std::cmp::Reverse(*ordered));
        contested.truncate(most);
        contested
    }

    /// The exchanges for which this member has awaited a promised round for at least `waited`.
    fn promised(
        &mut self,
        waited: Duration,
        before: Option<DisputedMailSortKey>,
        most: usize,
        is_due: impl Fn(&Self, &ExchangeId) -> bool,
    ) -> Vec<DisputedMailSortKey> {
        let before = before.map_or(Bound::Unbounded, Bound::Excluded);
        let earlier = self.promised.range((Bound::Unbounded, before)).rev();
        let late = earlier.filter(|(_, since)| self.elapsed(**since) >= waited).map(|(ordered, _)| *ordered);
        let late: Vec<DisputedMailSortKey> =
            late.filter(|(_, _, exchange)| is_due(self, exchange)).take(LOOKED_AT).collect();
        let mut awaited = Vec::new();
        for ordered in late {
            if awaited.len() >= most {
                break;
            }
            // What can't be read is tried again.
            if self.awaits_round(&ordered.2).unwrap_or(true) {
                awaited.push(ordered);
            } else {
                self.promised.remove(&ordered);
            }
        }
        awaited
    }

    /// Whether an exchange's last round has been known here for its timeout, `time`. A first round always counts as
    /// timed out: it gets only the wait in [`Self::contested`].
    pub fn round_timed_out(&self, exchange: &ExchangeId, time: impl Fn(VotingRound) -> Duration) -> bool {
        let later = self.later.get(exchange);
        if later.is_some_and(|(round, since)| self.elapsed(*since) < time(*round)) {
            return false;
        }
        // One that this member has not come to yet has only begun.
        let last = self.past.facts.standing(exchange);
        !last.is_ok_and(|last| last.is_some_and(|last| last.sequence > self.known))
    }

    /// The exchange's local voting status, and the contents of a statement about it.
    fn look_at(&mut self, id: &ExchangeId) -> Result<(VotingRoundStatus, StoredPaxosPromise), F::Error> {
        let (clock, rounds) = (self.now.clock, self.past.facts.rounds(id)?);
        let UndecidedMailState { certificate, receipt, evidence } = self.undecided(id, &rounds)?;
        let evidence = self.past.without_void(evidence)?;
        let (mut waited, mut token) = (Duration::ZERO, false);
        if let Some(last) = rounds.last() {
            self.load_tally(last.sequence)?;
            // What is forgotten again by now is not new.
            waited = self.since.get(&last.sequence).map_or(ROUND_TIME, |since| self.elapsed(*since));
            // What is not certified in this log can't be seen by others to have this token: then it takes another
            // round.
            token = self.past.has_token(id)? && self.is_releasable(&last.into())?;
        }
        let nros = rounds.iter().rev().filter_map(|exchange| Cose::<Nro>::parse(&exchange.nro).ok());
        // Where the signed bytes were dropped no round can be opened, and a promise would only take shares away from
        // what is certified.
        let outlook = nros.into_iter().next().map_or_else(ReasonsToRetryVoting::default, |nro| {
            let expires = nro.payload().terms.expires;
            let found = (certificate.is_some(), receipt);
            let view = &self.past.member.view;
            ReasonsToRetryVoting::of(self.past.facts.level(view), view, expires, &evidence, found, clock)
        });
        let last = rounds.last().map(|last| last.leaf.round);
        let contested = VotingRoundStatus { last, waited: span(waited), token, outlook };
        Ok((contested, StoredPaxosPromise { number: 0, certificate, receipt, clock }))
    }

    pub fn undecided(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
    ) -> Result<UndecidedMailState, F::Error> {
        let certificate = self.past.highest_certificate(id, rounds, self.may_sign())?;
        let evidence = self.past.evidence(id)?;
        let receipt = self.first_receipt(id, rounds, &self.past.without_void(evidence.clone())?)?;
        Ok(UndecidedMailState { certificate, receipt, evidence })
    }

    /// When this member first saw a receipt: the stored time, or else the arrival time of an entry that contains one. A
    /// receipt in the ledger counts as seen by now, however it got there.
    ///
    /// Returns `None` if no local receipt is valid at that time, because opening the round requires submitting one.
    fn first_receipt(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
        evidence: &[ClientCommand],
    ) -> Result<Option<Timestamp>, F::Error> {
        let (view, facts) = (&self.past.member.view, &self.past.facts);
        let mut first = facts.receipt(id)?.map(|receipt| receipt.seen);
        for exchange in rounds.iter().filter(|exchange| exchange.leaf.verdict == Verdict::Released) {
            let logged = facts.block(exchange.sequence)?.and_then(|block| facts.first_seen(block.index));
            let leaf = &exchange.leaf;
            // Its vote in round 1 vouches for the time, within the skew.
            let voted =
                leaf.round == VotingRound::FIRST && facts.signed(id, leaf.round)?.voted == Some(leaf.hash());
            let seen = logged.or(voted.then_some(leaf.time)).unwrap_or(self.now.clock);
            first = Some(first.map_or(seen, |first| first.min(seen)));
        }
        let Some(seen) = first else { return Ok(None) };
        let mut receipts = evidence.iter().filter(|demand| demand.verdict == Verdict::Released);
        Ok(receipts.find_map(|ClientCommand { verdict, nro, evidence }| {
            let created = Cose::<Nro>::parse(nro).ok()?.payload().terms.created;
            let seen = safety_rules::receipt_seen(seen, created, view.parameters().skew);
            let level = facts.level(view);
            evidence::check_at(level, view, *verdict, nro, evidence.as_deref(), seen).is_ok().then_some(seen)
        }))
    }
}

fn span(duration: Duration) -> Span {
    Span::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
