//! The only place that decides whether this member gives its signature share.

use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::misconduct::VerdictVote;
use fairpost_proto::threshold_signing::Message;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use super::{SigningEngine, SigningRequestKind, Storage};
use crate::keys::Permit;
use crate::ledger::{AppliedEntryRecord, RecordedMailOutcome};
use crate::signing::safety_rules::{self, PeerAcknowledgementCount, RefusalToSign};
use crate::signing::vote_tally::{ReceivedVote, Tally};

impl<F: Storage> SigningEngine<F> {
    /// The verdict for which this member may give its share, and the permit, given the exchange's recorded outcome.
    pub fn permit_share_for_log_round(
        &mut self,
        outcome: &RecordedMailOutcome,
    ) -> Result<(Verdict, Permit<Message>), F::Error> {
        self.check_may_sign()?;
        // Read the certificate before the promise: any promise that is made later reports this certificate.
        let stored_leaf = self.with_tally(outcome, |tally, leaf_index| {
            Some((*tally.certified_leaf(leaf_index)?, tally.stored_acknowledgement_count(leaf_index)))
        })?;
        let (leaf, acknowledgement_count) = stored_leaf
            .map_or((None, 0), |(leaf, acknowledgement_count)| (Some(leaf), acknowledgement_count));
        self.permit_share((outcome.exchange, outcome.round), leaf.as_ref(), acknowledgement_count)
    }

    /// The verdict and the permit for this member's share, given a quorum certificate from any source: the local log's,
    /// or a bundle's if that is for a later round or the local log has none.
    pub fn release_share(&mut self, exchange: &ExchangeId) -> Result<(Verdict, Permit<Message>), F::Error> {
        self.check_may_sign()?;
        // Read the certificate before the promise: any promise that is made later reports this certificate.
        let bundle_leaf =
            self.stored_state.storage().received_bundle(exchange)?.map(|certificate| *certificate.leaf());
        if let Some(outcome) = self.stored_state.storage().standing(exchange)?
            && bundle_leaf.is_none_or(|leaf| leaf.round <= outcome.round)
            && self.is_releasable(&outcome)?
        {
            return self.permit_share_for_log_round(&outcome);
        }
        let round = bundle_leaf.map_or(VotingRound::FIRST, |leaf| leaf.round);
        let acknowledgements = self.stored_state.storage().acknowledgements(exchange, round)?;
        let acknowledgement_count = acknowledgements
            .iter()
            .filter(|signed| bundle_leaf.is_some_and(|leaf| leaf.hash() == signed.payload().leaf))
            .count();
        self.permit_share((*exchange, round), bundle_leaf.as_ref(), acknowledgement_count)
    }

    /// Permits a signature share if the safety rules allow it. `certified_leaf` is the leaf of the stored quorum
    /// certificate.
    fn permit_share(
        &mut self,
        request: (ExchangeId, VotingRound),
        certified_leaf: Option<&Leaf>,
        acknowledgement_count: usize,
    ) -> Result<(Verdict, Permit<Message>), F::Error> {
        let (exchange, round) = request;
        let prior_signatures = self.stored_state.storage().prior_signatures(&exchange, round)?;
        let acknowledgements = PeerAcknowledgementCount {
            needed: self.stored_state.member.view.quorum().q(),
            found: acknowledgement_count,
        };
        let verdict = safety_rules::may_share(&prior_signatures, request, certified_leaf, acknowledgements)
            .inspect_err(|refusal| {
            self.report_refusal(SigningRequestKind::Share, &exchange, round, refusal)
        })?;
        // Check the freeze last. The certificate was then on disk before any freeze, so every closing of this member
        // has it, however late the permit is used.
        if self.stored_state.storage().tenure().is_frozen() {
            return Err(RefusalToSign::OtherEpoch.into());
        }
        let cluster = self.stored_state.member.view.cluster();
        Ok((verdict, Permit::new(Message::Verdict { cluster, verdict, exchange })))
    }

    /// Whether everything required to give a share for this exchange's last round is stored here.
    pub fn is_releasable(&mut self, outcome: &RecordedMailOutcome) -> Result<bool, F::Error> {
        Ok(self
            .with_tally(outcome, |tally, leaf_index| tally.releasable_leaf(leaf_index).map(drop))?
            .is_some())
    }

    /// How many leaves in memory still lack the certificate or acknowledgements that a share requires.
    pub fn uncertified_leaf_count(&self) -> usize {
        self.tallies.values().map(|tally| tally.pending_leaves().count()).sum()
    }

    /// The age of the oldest such leaf, if there is one.
    pub fn oldest_uncertified_age(&self) -> Option<Duration> {
        let has_pending_leaf = |sequence: &u64| {
            self.tallies.get(sequence).is_some_and(|tally| tally.pending_leaves().next().is_some())
        };
        self.tally_ages().filter(|(sequence, _)| has_pending_leaf(sequence)).map(|(_, age)| age).max()
    }

    pub fn is_tally_loaded(&self, sequence: u64) -> bool {
        self.tallies.contains_key(&sequence)
    }

    /// The votes on an entry, if its tally is in memory.
    pub fn loaded_votes(&self, sequence: u64) -> Option<Vec<ReceivedVote>> {
        self.tallies.get(&sequence).map(|tally| tally.votes_with_replaced().map(ReceivedVote::from).collect())
    }

    /// The acknowledgements of an entry's leaves, if its tally is in memory.
    pub fn loaded_acknowledgements(&self, sequence: u64) -> Option<Vec<Signed<QuorumCertificateAck>>> {
        self.tallies.get(&sequence).map(|tally| tally.all_acknowledgements().cloned().collect())
    }

    /// The tally of exactly this block, if it is in memory.
    pub fn loaded_tally(&self, block: &AppliedEntryRecord) -> Option<Tally> {
        self.tallies.get(&block.sequence).filter(|tally| tally.block() == block).cloned()
    }

    /// The stored quorum certificate for this recorded outcome, if its entry is in memory.
    pub fn loaded_certificate(&self, outcome: &RecordedMailOutcome) -> Option<Option<QuorumCertificate>> {
        let tally = self.tallies.get(&outcome.sequence)?;
        let leaf_index =
            tally.leaf_index_of(outcome).filter(|leaf_index| tally.certified_leaf(*leaf_index).is_some())?;
        Some(tally.certificate(&self.stored_state.member.view, leaf_index))
    }

    /// The votes for the leaf of this recorded outcome.
    pub fn verdict_votes(&mut self, outcome: &RecordedMailOutcome) -> Result<Vec<VerdictVote>, F::Error> {
        Ok(self
            .with_tally(outcome, |tally, leaf_index| Some(tally.verdict_votes(leaf_index)))?
            .unwrap_or_default())
    }
}
