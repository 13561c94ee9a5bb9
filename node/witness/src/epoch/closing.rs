//! A member freezes its epoch, and then reports what it knows of each exchange to the next one.
//!
//! A token takes `q` shares, and an honest member gives one only with the certificate on disk, before it freezes. So
//! any `q` closings include that certificate, or a higher one for the same verdict.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::log_entry::Command;

use crate::epoch::tenure::{HandoverStage, InheritedMailStatus};
use crate::records::{evidence_rank, is_final, named_by};
use crate::signing::engine::{SigningEngine, Storage};
use crate::signing::persistent_state::{PreviousEpochMailState, SigningState, UndecidedMailState};

/// One member's final report on an exchange, encoded and unverified. Empty bytes stand for nothing.
#[derive(Clone, Debug, Default)]
pub struct Closing {
    /// A [`VerdictRecord`], if the member has the token.
    pub record: Vec<u8>,
    /// Its highest quorum certificate.
    pub certificate: Vec<u8>,
    /// The parties' commands.
    pub evidence: Vec<Vec<u8>>,
    /// When it first saw a receipt.
    pub receipt_millis: Option<u64>,
    /// This and the following fields are those of [`PreviousEpochMailState`].
    pub voted_round: u32,
    pub is_blocked: bool,
    pub since_millis: u64,
}

impl<F: Storage> SigningEngine<F> {
    /// Stops voting and giving shares for good. Returns `false`, and does nothing, unless all that this member has
    /// signed or chosen is known to be on its disk.
    pub fn freeze(&self) -> bool {
        let may_freeze = self.may_sign() && !self.is_voting;
        if may_freeze {
            self.past.facts.tenure().reach(HandoverStage::Frozen);
        }
        may_freeze
    }

    /// Whether this member may have signed more in this epoch than it remembers.
    pub fn has_forgotten(&self) -> bool {
        self.past.has_forgotten(self.state())
    }

    /// Whether this member gives closings, or will once it has frozen.
    pub fn will_close(&self) -> bool {
        let tenure = self.past.facts.tenure();
        let will_freeze = self.may_sign() && tenure.ends().is_some_and(|end| end.is_agreed);
        // Only the share's file shows that the witness store is the one that has recorded all signatures.
        let lacks_share = matches!(self.state(), SigningState::NoShare | SigningState::Damaged { .. });
        !self.has_forgotten() && !lacks_share && (will_freeze || tenure.is_freeze_synced())
    }

    /// This member's closing, from its best `record` and what it has `inherited` itself. `None` if it cannot tell yet.
    pub fn closing(
        &self,
        exchange: &ExchangeId,
        record: Option<VerdictRecord>,
        inherited: Option<PreviousEpochMailState>,
    ) -> Result<Option<Closing>, F::Error> {
        if !self.will_close() || !self.past.facts.tenure().is_freeze_synced() {
            return Ok(None);
        }
        let epoch = self.past.member.view.epoch();
        if let Some(record) = record.as_ref().filter(|it| is_final(evidence_rank(it), it.epoch, epoch)) {
            return Ok(Some(Closing { record: record.to_bytes(), ..Default::default() }));
        }
        let record = record.map(|record| record.to_bytes()).unwrap_or_default();
        // A token alone would let the next epoch stop looking for its certificate.
        let Some(inherited) = inherited else { return Ok(None) };
        let UndecidedMailState { certificate, receipt, evidence } =
            self.undecided(exchange, &self.past.facts.rounds(exchange)?)?;
        // A crash can take the evidence out of the ledger until Raft applies it again. The next epoch asks only once.
        let is_behind =
            self.past.facts.held(exchange)?.is_some_and(|held| held.sequence > self.past.facts.last());
        if is_behind && certificate.as_ref().is_some_and(|it| named_by(it.leaf(), &evidence).is_none()) {
            return Ok(None);
        }
        Ok(Some(Closing {
            record,
            certificate: certificate.map(|certificate| certificate.to_bytes()).unwrap_or_default(),
            evidence: evidence.into_iter().map(|demand| Command::Party(demand).to_bytes()).collect(),
            receipt_millis: receipt.map(Timestamp::millis),
            voted_round: self
                .past
                .facts
                .voted_round(exchange)?
                .max(inherited.voted)
                .map_or(0, VotingRound::get),
            is_blocked: inherited.is_blocked,
            since_millis: inherited.since.millis(),
        }))
    }

    /// What this member has imported, for a late member of its own epoch. `None` if it cannot tell yet.
    pub fn imported_closing(
        &self,
        exchange: &ExchangeId,
        record: Option<VerdictRecord>,
        known: Option<PreviousEpochMailState>,
        is_record_unreadable: bool,
    ) -> Result<Option<Closing>, F::Error> {
        let previous = self.past.member.view.epoch().saturating_sub(1);
        let is_enough = record.as_ref().is_some_and(|it| is_final(evidence_rank(it), it.epoch, previous));
        let record = record.map(|record| record.to_bytes()).unwrap_or_default();
        // A record that cannot be read must not pass for an undecided exchange.
        if self.has_forgotten() || is_record_unreadable || !is_enough && known.is_none() {
            return Ok(None);
        }
        // Nor must one that the caller does not accept.
        let is_blocked = !record.is_empty();
        let Some(known) = known else {
            return Ok(Some(Closing { record, is_blocked, ..Default::default() }));
        };
        let evidence = self.past.evidence(exchange)?.into_iter();
        Ok(Some(Closing {
            record,
            certificate: known.certificate.map(|certificate| certificate.to_bytes()).unwrap_or_default(),
            evidence: evidence.map(|demand| Command::Party(demand).to_bytes()).collect(),
            receipt_millis: self.past.facts.receipt(exchange)?.map(|receipt| receipt.seen.millis()),
            voted_round: known.voted.map_or(0, VotingRound::get),
            is_blocked: is_blocked || known.is_blocked,
            since_millis: known.since.millis(),
        }))
    }
}

/// Which epoch decides an older exchange, given what was imported of it, and whether the history has its token. `None`
/// stands for what is unknown or unreadable.
///
/// Members may disagree on how far back they know the past. A quorum certificate settles that: its honest voters knew.
pub fn status(
    known: Option<PreviousEpochMailState>,
    has_token: Option<bool>,
    created: Timestamp,
) -> InheritedMailStatus {
    match (known, has_token) {
        (_, Some(true)) => InheritedMailStatus::Earlier,
        (Some(known), Some(false))
            if known.is_blocked || created <= known.since && known.certificate.is_none() =>
        {
            InheritedMailStatus::Earlier
        }
        (Some(_), Some(false)) => InheritedMailStatus::Inherited,
        _ => InheritedMailStatus::Unknown,
    }
}
