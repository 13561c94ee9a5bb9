//! The only place that decides whether this member gives its signature share.

use std::time::Duration;

use fairpost_proto::cose::Signed as Cose;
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
    pub fn release(&mut self, last: &RecordedMailOutcome) -> Result<(Verdict, Permit<Message>), F::Error> {
        self.check_open()?;
        // First the certificate, then the promise: whoever promised after that had the certificate, and stated it.
        let stored =
            self.look_up(last, |tally, place| Some((*tally.stored(place)?, tally.confirmed(place))))?;
        let (leaf, found) = stored.map_or((None, 0), |(leaf, found)| (Some(leaf), found));
        self.release_on((last.exchange, last.round), leaf.as_ref(), found)
    }

    /// Like `release`, for a certificate from any source: the local log's, or a bundle's if that is for a later round
    /// or the local log has none.
    pub fn release_any(&mut self, exchange: &ExchangeId) -> Result<(Verdict, Permit<Message>), F::Error> {
        self.check_open()?;
        // As always, the certificate before the promise.
        let handed = self.past.facts.received_bundle(exchange)?.map(|certificate| *certificate.leaf());
        if let Some(last) = self.past.facts.standing(exchange)?
            && handed.is_none_or(|leaf| leaf.round <= last.round)
            && self.is_releasable(&last)?
        {
            return self.release(&last);
        }
        let round = handed.map_or(VotingRound::FIRST, |leaf| leaf.round);
        let acknowledged = self.past.facts.acknowledgements(exchange, round)?;
        let same = acknowledged
            .iter()
            .filter(|signed| handed.is_some_and(|leaf| leaf.hash() == signed.payload().leaf))
            .count();
        self.release_on((*exchange, round), handed.as_ref(), same)
    }

    /// Applies the safety rule. `certified` is the leaf of the stored certificate, and `found` the number of
    /// its acknowledgements.
    fn release_on(
        &mut self,
        asked: (ExchangeId, VotingRound),
        certified: Option<&Leaf>,
        found: usize,
    ) -> Result<(Verdict, Permit<Message>), F::Error> {
        let (exchange, round) = asked;
        let signed = self.past.facts.signed(&exchange, round)?;
        let acknowledged = PeerAcknowledgementCount { needed: self.past.member.view.quorum().q(), found };
        let verdict = safety_rules::may_share(&signed, asked, certified, acknowledged)
            .inspect_err(|refusal| self.refuse(SigningRequestKind::Share, &exchange, round, refusal))?;
        // Checked last. The certificate was on disk before any freeze, so every closing of this member has it, however
        // late the permit is used.
        if self.past.facts.tenure().is_frozen() {
            return Err(RefusalToSign::OtherEpoch.into());
        }
        let cluster = self.past.member.view.cluster();
        Ok((verdict, Permit::new(Message::Verdict { cluster, verdict, exchange })))
    }

    /// Whether everything required to give a share for this exchange's last round is stored here.
    pub fn is_releasable(&mut self, last: &RecordedMailOutcome) -> Result<bool, F::Error> {
        Ok(self.look_up(last, |tally, place| tally.releasable(place).map(drop))?.is_some())
    }

    /// How many leaves in memory still lack the certificate or acknowledgements that a share requires.
    pub fn uncertified(&self) -> usize {
        self.tallies.values().map(|tally| tally.pending().count()).sum()
    }

    /// The age of the oldest such leaf, if there is one.
    pub fn longest_uncertified(&self) -> Option<Duration> {
        let lacks =
            |sequence: &u64| self.tallies.get(sequence).is_some_and(|tally| tally.pending().next().is_some());
        self.known_for().filter(|(sequence, _)| lacks(sequence)).map(|(_, known)| known).max()
    }

    /// Whether an entry's votes and acknowledgements are in memory.
    pub fn is_held(&self, sequence: u64) -> bool {
        self.tallies.contains_key(&sequence)
    }

    pub fn held_votes(&self, sequence: u64) -> Option<Vec<ReceivedVote>> {
        self.tallies.get(&sequence).map(|tally| tally.shown().map(ReceivedVote::from).collect())
    }

    pub fn held_acknowledgements(&self, sequence: u64) -> Option<Vec<Cose<QuorumCertificateAck>>> {
        self.tallies.get(&sequence).map(|tally| tally.all_acknowledgements().cloned().collect())
    }

    pub fn held_tally(&self, block: &AppliedEntryRecord) -> Option<Tally> {
        self.tallies.get(&block.sequence).filter(|tally| tally.block() == block).cloned()
    }

    /// The stored quorum certificate for this recorded outcome, if its entry is in memory.
    pub fn held_certificate(&self, stood: &RecordedMailOutcome) -> Option<Option<QuorumCertificate>> {
        let tally = self.tallies.get(&stood.sequence)?;
        let place = tally.place_of(stood).filter(|place| tally.stored(*place).is_some())?;
        Some(tally.certificate(&self.past.member.view, place))
    }

    /// The votes for the leaf of this recorded outcome.
    pub fn voted(&mut self, stood: &RecordedMailOutcome) -> Result<Vec<VerdictVote>, F::Error> {
        Ok(self.look_up(stood, |tally, place| Some(tally.voted(place)))?.unwrap_or_default())
    }
}
