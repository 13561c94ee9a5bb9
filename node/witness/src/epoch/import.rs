//! What a new member concludes from the closings of `q` old members, or from what `f + 1` new ones have imported.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;

use super::merge_mail_states::{combine, combine_imported, corroborate};
use crate::epoch::closing::Closing;
use crate::epoch::merge_mail_states::{MergedMailState, ReportedMailState};
use crate::messages::MAX_EVIDENCE_ITEMS;
use crate::records::{TokenVerifier, assemble_proof, evidence_rank, find_leaf_evidence};
use crate::signing::persistent_state::{PreviousEpochMailState, ReceiptArrivalRecord};

/// The members' closings for one exchange.
#[derive(Clone, Default)]
pub struct CollectedClosings {
    /// The closings, by member index.
    pub by_member: BTreeMap<usize, Closing>,
    /// This member's own closing of the previous epoch.
    pub own: Option<Closing>,
    /// Whether `by_member` has what members of this epoch have imported, and not the closings of a quorum.
    pub are_relayed: bool,
}

/// An exchange's state according to the closings.
pub enum ImportedMailState {
    Decided(VerdictRecord),
    Undecided {
        inherited: PreviousEpochMailState,
        evidence: Vec<ClientCommand>,
        receipt: Option<ReceiptArrivalRecord>,
    },
}

impl ImportedMailState {
    /// Whether there is nothing to store, so that the exchange is treated like any that nobody has listed.
    pub const fn is_blank(&self) -> bool {
        let Self::Undecided { inherited, receipt: None, .. } = self else { return false };
        !inherited.stays_with_earlier_epoch
            && inherited.voted_round.is_none()
            && inherited.certificate.is_none()
    }
}

/// Why the members must be asked again.
#[derive(Debug)]
pub struct Inconclusive(pub &'static str);

pub struct ImportRules<'a> {
    /// Ends with this member's own view.
    pub trust: &'a Trust,
    pub previous_view: &'a View,
    /// Whether this member belonged to the previous epoch too.
    pub was_member: bool,
    pub now: Timestamp,
    pub tokens: &'a TokenVerifier,
}

impl ImportRules<'_> {
    /// Merges the members' closings into the exchange's state. A part that fails to verify is ignored, because its
    /// sender could as well have withheld it.
    pub fn merge_closings(
        &self,
        exchange: ExchangeId,
        CollectedClosings { by_member: closings_by_member, own: own_closing, are_relayed }: &CollectedClosings,
    ) -> Result<ImportedMailState, Inconclusive> {
        let required_count =
            if *are_relayed { self.trust.view().quorum().f() + 1 } else { self.previous_view.quorum().q() };
        if closings_by_member.len() < required_count {
            return Err(Inconclusive("too few members have reported the state of a mail"));
        }
        let closings: Vec<&Closing> = closings_by_member.values().collect();
        let certificates: Vec<_> =
            closings.iter().map(|closing| self.verified_certificate(exchange, closing)).collect();
        let evidence: Vec<_> =
            closings.iter().flat_map(|closing| relevant_evidence(closing, &certificates)).collect();
        let records = self.records_with_token(exchange, &closings);
        if let Some(token_record) = records.first() {
            // A Byzantine member may send the token without the quorum certificate and evidence that make it a proof.
            let assembled_proofs: Vec<_> = certificates
                .iter()
                .flatten()
                .filter_map(|certificate| assemble_proof(token_record, certificate, &evidence))
                .collect();
            let mut records: Vec<_> = records.into_iter().chain(assembled_proofs).collect();
            records.sort_by_key(|record| Reverse(evidence_rank(record)));
            let is_valid = |record: &VerdictRecord| {
                self.earlier_view(record.epoch)
                    .is_some_and(|view| record.verify_except_token(view, self.now).is_ok())
            };
            if let Some(best_record) = records.into_iter().find(is_valid) {
                return Ok(ImportedMailState::Decided(best_record));
            }
            // After a disaster, a Byzantine member may be the only one with the token. Judge by the other closings, if
            // they are enough.
            let mut without_records = closings_by_member.clone();
            without_records.retain(|_, closing| closing.record.is_empty());
            return self.merge_closings(
                exchange,
                &CollectedClosings {
                    by_member: without_records,
                    own: own_closing.clone(),
                    are_relayed: *are_relayed,
                },
            );
        }
        let states = closings.iter().zip(&certificates).map(|(closing, certificate)| ReportedMailState {
            certified: certificate
                .as_ref()
                .and_then(|certificate| Some((certificate.epoch()?, certificate.leaf().round))),
            receipt: closing.receipt_millis.and_then(Timestamp::from_millis),
            stays_with_earlier_epoch: closing.stays_with_earlier_epoch,
            records_complete_after: Timestamp::from_millis(closing.records_complete_after_millis)
                .unwrap_or(Timestamp::MAX),
        });
        let states: Vec<ReportedMailState> = states.collect();
        let max_faults = if *are_relayed { self.trust.view() } else { self.previous_view }.quorum().f();
        let leaves: Vec<_> =
            certificates.iter().map(|certificate| certificate.as_ref().map(leaf_without_round)).collect();
        let states = corroborate(&states, &leaves, self.previous_view.epoch(), max_faults)
            .ok_or(Inconclusive("too few members agree on a mail's state in earlier epochs"))?;
        let merged_state = if *are_relayed {
            self.combine_relayed(exchange, states, &evidence)?
        } else {
            combine(&states, max_faults)
        };
        let highest_certificate =
            merged_state.highest_certificate_index.and_then(|index| certificates.get(index)?.as_ref());
        let certificate = highest_certificate
            .map(|highest| self.provable_certificate(highest, &certificates, &evidence).clone());
        let own_receipt_at =
            own_closing.as_ref().and_then(|closing| Timestamp::from_millis(closing.receipt_millis?));
        let seen_at = merged_state.receipt.into_iter().chain(own_receipt_at).min();
        let receipt =
            seen_at.and_then(|seen_at| Some((seen_at, self.timely_receipt(exchange, seen_at, &evidence)?)));
        let certified_command =
            certificate.as_ref().and_then(|certificate| find_leaf_evidence(certificate.leaf(), &evidence));
        // A member that has forgotten its votes has probably voted where the others have.
        let mut voted_rounds: Vec<u32> = closings.iter().map(|closing| closing.voted_round).collect();
        voted_rounds.sort_unstable();
        let presumed_round = voted_rounds.into_iter().nth_back(max_faults).filter(|_| self.was_member);
        let voted_round = own_closing
            .as_ref()
            .map(|closing| closing.voted_round)
            .or(presumed_round)
            .and_then(VotingRound::new);
        let inherited = PreviousEpochMailState {
            records_complete_after: merged_state.records_complete_after,
            stays_with_earlier_epoch: merged_state.stays_with_earlier_epoch,
            voted_round,
            certificate,
        };
        let commands = certified_command.into_iter().chain(receipt.map(|(_, command)| command.clone()));
        Ok(ImportedMailState::Undecided {
            evidence: commands.filter(|_| !inherited.stays_with_earlier_epoch).collect(),
            inherited,
            receipt: receipt.map(|(seen_at, command)| ReceiptArrivalRecord {
                seen_at,
                nro_and_nrr: command.evidence.clone().map(|nrr| (command.nro.clone(), nrr)),
            }),
        })
    }

    /// Merges the states that other members of this epoch have imported.
    fn combine_relayed(
        &self,
        exchange: ExchangeId,
        mut states: Vec<ReportedMailState>,
        evidence: &[ClientCommand],
    ) -> Result<MergedMailState, Inconclusive> {
        let keep_if_timely = |seen_at| self.timely_receipt(exchange, seen_at, evidence).map(|_| seen_at);
        // Members may disagree on whether they saw a receipt. If the receipt is still in time now, the disagreement
        // does not matter: a state without a timely receipt then gets the current time.
        let fallback_receipt_at =
            states.iter().any(|state| state.receipt.is_some()).then_some(self.now).and_then(keep_if_timely);
        for state in &mut states {
            state.receipt = state.receipt.and_then(keep_if_timely).or(fallback_receipt_at);
        }
        combine_imported(&states, self.trust.view().quorum().f())
            .ok_or(Inconclusive("the other members disagree on the state of a mail"))
    }

    /// Among the quorum certificates for the same leaf as `highest`, prefers one whose epoch's CAs accept the evidence.
    /// Former members' keys may have certified a genuine leaf again in an epoch whose CAs do not, and such a
    /// certificate would yield no valid proof.
    fn provable_certificate<'c>(
        &self,
        highest: &'c QuorumCertificate,
        certificates: &'c [Option<QuorumCertificate>],
        evidence: &[ClientCommand],
    ) -> &'c QuorumCertificate {
        let predates_previous_epoch = highest.epoch() < Some(self.previous_view.epoch());
        let Some(command) = find_leaf_evidence(highest.leaf(), evidence).filter(|_| predates_previous_epoch)
        else {
            return highest;
        };
        let accepts_evidence = |view: &View| {
            evidence::check(
                view,
                command.verdict,
                &command.nro,
                command.evidence.as_deref(),
                highest.leaf().time,
            )
            .is_ok()
        };
        let mut with_same_leaf = certificates
            .iter()
            .flatten()
            .filter(|certificate| leaf_without_round(certificate) == leaf_without_round(highest));
        with_same_leaf
            .find(|certificate| {
                certificate.epoch().and_then(|epoch| self.earlier_view(epoch)).is_some_and(accepts_evidence)
            })
            .unwrap_or(highest)
    }

    fn earlier_view(&self, epoch: u32) -> Option<&View> {
        self.trust.view_of(epoch).filter(|_| epoch < self.trust.view().epoch())
    }

    fn verified_certificate(&self, exchange: ExchangeId, closing: &Closing) -> Option<QuorumCertificate> {
        let certificate = QuorumCertificate::parse(&closing.certificate).ok()?;
        let view = self.earlier_view(certificate.epoch()?)?;
        (certificate.leaf().exchange == exchange && certificate.check(view).is_ok()).then_some(certificate)
    }

    /// The closings' verdict records whose tokens verify. The rest of each record is still unverified.
    fn records_with_token(&self, exchange: ExchangeId, closings: &[&Closing]) -> Vec<VerdictRecord> {
        let mut records: Vec<_> =
            closings.iter().filter_map(|closing| VerdictRecord::parse(&closing.record).ok()).collect();
        // Without a quorum certificate a record's epoch is unproven, and even an honest member's record may name too
        // late an epoch. Cap it at the previous one, or the record would never verify, and the hand-over would never
        // end.
        for record in records.iter_mut().filter(|record| record.certificate.is_none()) {
            record.epoch = record.epoch.min(self.previous_view.epoch());
        }
        records.dedup();
        records.retain(|VerdictRecord { leaf, token, .. }| {
            let message = Message::Verdict { cluster: self.trust.cluster(), verdict: leaf.verdict, exchange };
            leaf.exchange == exchange
                && Token::parse(token)
                    .is_ok_and(|token| self.tokens.verify(self.trust.view(), vec![(message, token)]))
        });
        records
    }

    /// A receipt for this exchange that was valid and in time at `seen_at`.
    fn timely_receipt<'a>(
        &self,
        exchange: ExchangeId,
        seen_at: Timestamp,
        commands: &'a [ClientCommand],
    ) -> Option<&'a ClientCommand> {
        commands.iter().filter(|command| command.verdict == Verdict::Released).find(
            |ClientCommand { verdict, nro, evidence }| {
                let is_timely = |nro: Signed<Nro>| {
                    nro.payload().terms.exchange() == exchange && seen_at < nro.payload().terms.expires
                };
                Signed::parse(nro).is_ok_and(is_timely)
                    && evidence::check(self.trust.view(), *verdict, nro, evidence.as_deref(), seen_at).is_ok()
            },
        )
    }
}

/// The closing's evidence for these certificates, and its first [`MAX_EVIDENCE_ITEMS`] receipts. Only receipts are
/// limited, because only they cost signature checks. A limit on all items would let a party crowd out a certificate's
/// evidence.
fn relevant_evidence(closing: &Closing, certificates: &[Option<QuorumCertificate>]) -> Vec<ClientCommand> {
    let parse = |bytes: &Vec<u8>| {
        if let Ok(Command::Party(command)) = Command::parse(bytes) { Some(command) } else { None }
    };
    let commands: Vec<_> = closing.evidence.iter().filter_map(parse).collect();
    let receipts =
        commands.iter().filter(|command| command.verdict == Verdict::Released).take(MAX_EVIDENCE_ITEMS);
    let leaves = certificates.iter().flatten().map(QuorumCertificate::leaf);
    receipts.cloned().chain(leaves.filter_map(|leaf| find_leaf_evidence(leaf, &commands))).collect()
}

fn leaf_without_round(certificate: &QuorumCertificate) -> Leaf {
    Leaf { round: VotingRound::FIRST, ..*certificate.leaf() }
}
