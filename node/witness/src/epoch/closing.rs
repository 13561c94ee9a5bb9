//! A member freezes its epoch, and then reports what it knows of each exchange to the next one.
//!
//! A token takes `q` shares, and an honest member gives one only with the certificate on disk, before it freezes. So
//! any `q` closings include that certificate, or a higher one for the same verdict.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::vote::QuorumCertificate;

use crate::epoch::tenure::{HandoverStage, InheritedMailStatus};
use crate::records::{evidence_rank, find_leaf_evidence, is_erasable, is_final};
use crate::signing::engine::{SigningEngine, Storage};
use crate::signing::persistent_state::{
    PreviousEpochMailState, QuorumCertificateLocation, SigningState, UndecidedMailState,
};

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
    pub stays_with_earlier_epoch: bool,
    pub records_complete_after_millis: u64,
}

impl<F: Storage> SigningEngine<F> {
    /// Stops voting and giving shares for good. Returns `false`, and does nothing, unless all that this member has
    /// signed or chosen is known to be on its disk.
    pub fn freeze(&self) -> bool {
        let may_freeze = self.may_sign() && !self.has_unsynced_ballots;
        if may_freeze {
            self.stored_state.storage().tenure().advance_to(HandoverStage::Frozen);
        }
        may_freeze
    }

    /// Whether this member may have signed more in this epoch than it remembers.
    pub fn may_have_lost_state(&self) -> bool {
        self.stored_state.may_have_lost_state(self.state())
    }

    /// Whether this member gives closings, or will once it has frozen.
    pub fn gives_closings(&self) -> bool {
        let tenure = self.stored_state.storage().tenure();
        let will_freeze = self.may_sign() && tenure.end_time().is_some_and(|end| end.is_agreed);
        // Only the share's file shows that the witness store is the one that has recorded all signatures.
        let lacks_share = matches!(self.state(), SigningState::NoShare | SigningState::Damaged { .. });
        !self.may_have_lost_state() && !lacks_share && (will_freeze || tenure.is_freeze_synced())
    }

    /// Builds this member's closing for an exchange. `record` is the best record of a verdict that it has, and
    /// `inherited_state` what it has imported from the previous epoch. `None` if it cannot answer yet.
    pub fn closing(
        &self,
        exchange: &ExchangeId,
        record: Option<VerdictRecord>,
        inherited_state: Option<PreviousEpochMailState>,
    ) -> Result<Option<Closing>, F::Error> {
        if !self.gives_closings() || !self.stored_state.storage().tenure().is_freeze_synced() {
            return Ok(None);
        }
        let epoch = self.stored_state.member.view.epoch();
        if let Some(record) =
            record.as_ref().filter(|record| is_final(evidence_rank(record), record.epoch, epoch))
        {
            return Ok(Some(Closing { record: record.to_bytes(), ..Default::default() }));
        }
        let record = record.map(|record| record.to_bytes()).unwrap_or_default();
        // Even with a token, wait for the inherited state, which may have the quorum certificate: after a closing with
        // the token alone, the next epoch would stop looking for it.
        let Some(inherited_state) = inherited_state else { return Ok(None) };
        let UndecidedMailState { certificate, receipt, mut evidence } =
            self.undecided_state(exchange, &self.stored_state.storage().rounds(exchange)?)?;
        // A crash can cut the certified entry off the ledger, and a stopped Raft group never applies it again. The next
        // epoch asks only once, so the closing must not lack the evidence.
        if let Some(certificate) = &certificate
            && find_leaf_evidence(certificate.leaf(), &evidence).is_none()
            && let Some(location) = self.stored_state.storage().certificate_location(exchange)?
            && location.sequence > self.stored_state.storage().last_applied()
        {
            let retention = self.stored_state.member.view.parameters().retention;
            if is_erasable(certificate.leaf().time, retention, self.now.clock) {
                if let Some(record) = self.erased_record(certificate)? {
                    return Ok(Some(Closing { record: record.to_bytes(), ..Default::default() }));
                }
            } else if let Some(command) = self.evidence_in_raft_log(certificate.leaf(), &location)? {
                evidence.push(command);
            } else {
                return Ok(None);
            }
        }
        Ok(Some(Closing {
            record,
            certificate: certificate.map(|certificate| certificate.to_bytes()).unwrap_or_default(),
            evidence: evidence.into_iter().map(|command| Command::Party(command).to_bytes()).collect(),
            receipt_millis: receipt.map(Timestamp::millis),
            voted_round: self
                .stored_state
                .storage()
                .voted_round(exchange)?
                .max(inherited_state.voted_round)
                .map_or(0, VotingRound::get),
            stays_with_earlier_epoch: inherited_state.stays_with_earlier_epoch,
            records_complete_after_millis: inherited_state.records_complete_after.millis(),
        }))
    }

    /// The evidence for a certified leaf, if the Raft log still has the entry in which it was certified. The block that
    /// was saved with the certificate has that entry's Raft index.
    fn evidence_in_raft_log(
        &self,
        leaf: &Leaf,
        location: &QuorumCertificateLocation,
    ) -> Result<Option<ClientCommand>, F::Error> {
        let storage = self.stored_state.storage();
        let block = storage.saved_block(location.sequence, &location.block_digest)?;
        let Some(entry) = block.and_then(|block| storage.entry(block.index)) else { return Ok(None) };
        let commands = entry.commands.into_iter().filter_map(|command| match command {
            Command::Party(command) => Some(command),
            Command::Round(opening) => {
                let evidence = opening.evidence(leaf.verdict).map(<[u8]>::to_vec);
                Some(ClientCommand { verdict: leaf.verdict, nro: opening.nro, evidence })
            }
            Command::Upgrade(_) | Command::Revoke(_) => None,
        });
        Ok(find_leaf_evidence(leaf, &commands.collect::<Vec<_>>()))
    }

    /// Builds the record, without evidence, of a verdict whose retention period has ended; `None` without its token.
    /// An earlier release may have undone an entry whose evidence was already erased.
    fn erased_record(&self, certificate: &QuorumCertificate) -> Result<Option<VerdictRecord>, F::Error> {
        let (leaf, view) = (*certificate.leaf(), &self.stored_state.member.view);
        Ok(self.stored_state.storage().token(&leaf.exchange, leaf.verdict)?.map(|token| VerdictRecord {
            epoch: view.epoch(),
            leaf,
            nro: None,
            evidence: None,
            dropped: Some(leaf.time.plus(view.parameters().retention)),
            certificate: Some(certificate.to_bytes()),
            token,
        }))
    }

    /// Builds a closing from what this member has imported, for a member of its own epoch that imports later. `None` if
    /// it cannot answer yet.
    pub fn imported_closing(
        &self,
        exchange: &ExchangeId,
        record: Option<VerdictRecord>,
        imported_state: Option<PreviousEpochMailState>,
        is_record_unreadable: bool,
    ) -> Result<Option<Closing>, F::Error> {
        let previous_epoch = self.stored_state.member.view.epoch().saturating_sub(1);
        let is_record_final = record
            .as_ref()
            .is_some_and(|record| is_final(evidence_rank(record), record.epoch, previous_epoch));
        let record = record.map(|record| record.to_bytes()).unwrap_or_default();
        // An unreadable record must not be reported as an undecided exchange.
        if self.may_have_lost_state() || is_record_unreadable || !is_record_final && imported_state.is_none()
        {
            return Ok(None);
        }
        // Forbid a new verdict on the exchange, in case the requester rejects the record.
        let stays_with_earlier_epoch = !record.is_empty();
        let Some(imported_state) = imported_state else {
            return Ok(Some(Closing { record, stays_with_earlier_epoch, ..Default::default() }));
        };
        let evidence = self.stored_state.evidence(exchange)?.into_iter();
        Ok(Some(Closing {
            record,
            certificate: imported_state
                .certificate
                .map(|certificate| certificate.to_bytes())
                .unwrap_or_default(),
            evidence: evidence.map(|command| Command::Party(command).to_bytes()).collect(),
            receipt_millis: self
                .stored_state
                .storage()
                .receipt(exchange)?
                .map(|receipt| receipt.seen_at.millis()),
            voted_round: imported_state.voted_round.map_or(0, VotingRound::get),
            stays_with_earlier_epoch: stays_with_earlier_epoch || imported_state.stays_with_earlier_epoch,
            records_complete_after_millis: imported_state.records_complete_after.millis(),
        }))
    }
}

/// Which epoch decides an exchange that was created before this one. An argument is `None` if it is unknown or
/// unreadable. `has_token` tells whether the history has the exchange's token.
///
/// A mail created up to `records_complete_after` may have a verdict of which no record survives, so this epoch leaves
/// it alone. The exception is a mail with a quorum certificate, whose honest voters did know its past.
pub fn inherited_status(
    imported_state: Option<PreviousEpochMailState>,
    has_token: Option<bool>,
    created_at: Timestamp,
) -> InheritedMailStatus {
    match (imported_state, has_token) {
        (_, Some(true)) => InheritedMailStatus::Earlier,
        (Some(imported_state), Some(false))
            if imported_state.stays_with_earlier_epoch
                || created_at <= imported_state.records_complete_after
                    && imported_state.certificate.is_none() =>
        {
            InheritedMailStatus::Earlier
        }
        (Some(_), Some(false)) => InheritedMailStatus::Inherited,
        _ => InheritedMailStatus::Unknown,
    }
}
