//! Reconstructs this member's earlier signed messages from disk. Signing again yields the same bytes.

use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, KeyId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

use super::Storage;
use crate::keys::{IdentityKey, Permit};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome};
use crate::signing::persistent_state::{QuorumCertificateLocation, StoredPaxosPromise, name};
use crate::signing::safety_rules::RefusalToSign;
use crate::signing::vote_tally::{self, CountedVote, Tally};

#[derive(Clone)]
pub struct MemberIdentity {
    pub view: Arc<View>,
    pub index: u16,
    pub identity: Arc<IdentityKey>,
}

impl MemberIdentity {
    pub fn key(&self) -> KeyId {
        self.identity.key_id()
    }
}

/// The acknowledgements of the leaf at a place.
type Quorum = (usize, Vec<Cose<QuorumCertificateAck>>);

/// Rebuilds a member's signed messages from its stored records.
#[derive(Clone)]
pub struct SignedMessageRebuilder<F> {
    pub member: MemberIdentity,
    pub facts: F,
}

impl<F: Storage> SignedMessageRebuilder<F> {
    pub fn own_vote(&self, block: &AppliedEntryRecord) -> Result<Option<CountedVote>, F::Error> {
        let Some(chosen) = self.facts.chosen(block)? else { return Ok(None) };
        let view = &self.member.view;
        let payload = Vote {
            cluster: view.cluster(),
            epoch: view.epoch(),
            sequence: block.sequence,
            log_size: block.log_size,
            log_root: block.log_root,
            ballot: vote_tally::root(block, &chosen.leaves),
            number: chosen.number,
        };
        let vote = self.member.identity.sign_permitted(Permit::new(payload));
        Ok(Some(CountedVote { vote, leaves: chosen.leaves }))
    }

    pub fn own_acknowledgement(&self, leaf: &Leaf) -> Result<Option<Cose<QuorumCertificateAck>>, F::Error> {
        let Leaf { exchange, round, .. } = *leaf;
        let acknowledged = self.facts.acknowledged(&exchange, round)?;
        let Some((number, hash)) = acknowledged.filter(|(_, hash)| *hash == leaf.hash()) else {
            return Ok(None);
        };
        let (cluster, epoch) = (self.member.view.cluster(), self.member.view.epoch());
        let payload = QuorumCertificateAck { cluster, epoch, exchange, round, leaf: hash, number };
        Ok(Some(self.member.identity.sign_permitted(Permit::new(payload))))
    }

    pub fn own_statement(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<Cose<RoundChangeStatement>>, F::Error> {
        let Some(stated) = self.facts.stated(exchange, round)? else { return Ok(None) };
        let StoredPaxosPromise { number, certificate, receipt, clock } = stated;
        let (cluster, epoch) = (self.member.view.cluster(), self.member.view.epoch());
        let exchange = *exchange;
        let payload =
            RoundChangeStatement { cluster, epoch, exchange, round, certificate, receipt, clock, number };
        Ok(Some(self.member.identity.sign_permitted(Permit::new(payload))))
    }

    /// Loads an entry's tally from disk. This member's own acknowledgements are included only if it `may_sign`.
    pub fn tally(&self, block: AppliedEntryRecord, may_sign: bool) -> Result<Tally, F::Error> {
        let view = &self.member.view;
        let (votes, quorums) = (self.facts.votes(&block)?, self.acknowledgements(&block, may_sign)?);
        let vouchers = self.facts.checkpoint_votes(&block)?;
        let mut tally = Tally::new(block);
        tally.restore(view, votes);
        tally.restore_acknowledgements(view, quorums);
        for counted in vouchers {
            // They were checked, and may be there already.
            let _ = tally.add(view, counted);
        }
        Ok(tally)
    }

    /// The stored acknowledgements of leaves of this entry: those of a quorum, or the own one.
    fn acknowledgements(&self, block: &AppliedEntryRecord, may_sign: bool) -> Result<Vec<Quorum>, F::Error> {
        let mut quorums = Vec::new();
        let later = block.leaves.iter().enumerate().filter(|(_, leaf)| leaf.round > VotingRound::FIRST);
        for (place, leaf) in later {
            let stored = self.facts.acknowledgements(&leaf.exchange, leaf.round)?;
            if stored.len() >= self.member.view.quorum().q()
                && stored.iter().all(|signed| signed.payload().leaf == leaf.hash())
            {
                quorums.push((place, stored));
            } else if may_sign && let Some(own) = self.own_acknowledgement(leaf)? {
                quorums.push((place, vec![own]));
            }
        }
        Ok(quorums)
    }

    /// The stored quorum certificate for this recorded outcome.
    pub fn certificate(&self, stood: &RecordedMailOutcome) -> Result<Option<QuorumCertificate>, F::Error> {
        let Some(block) = self.facts.block(stood.sequence)? else { return Ok(None) };
        let votes = self.facts.votes(&block)?;
        let mut tally = Tally::new(block);
        tally.restore(&self.member.view, votes);
        Ok(tally.place_of(stood).and_then(|place| tally.certificate(&self.member.view, place)))
    }

    /// The exchange's complete highest-round quorum certificate, from whichever source it was stored.
    pub fn highest_certificate(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
        may_sign: bool,
    ) -> Result<Option<QuorumCertificate>, F::Error> {
        Ok(self.find_highest_certificate(id, rounds, may_sign)??)
    }

    /// Like [`Self::highest_certificate`], but keeps a refusal apart from a storage error.
    pub(crate) fn find_highest_certificate(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
        may_sign: bool,
    ) -> Result<Result<Option<QuorumCertificate>, RefusalToSign>, F::Error> {
        let (held, handed) = (self.facts.held(id)?, self.facts.received_bundle(id)?);
        if let Some(handed) = handed
            && held.is_none_or(|held| held.round <= handed.leaf().round)
        {
            return Ok(Ok(Some(handed)));
        }
        let Some(QuorumCertificateLocation { round, sequence, entry, place }) = held else {
            return Ok(Ok(self.facts.inherited(id)?.and_then(|inherited| inherited.certificate)));
        };
        let found = rounds.iter().find(|exchange| {
            (exchange.leaf.round, exchange.sequence, exchange.place) == (round, sequence, place)
        });
        let block = match found {
            Some(exchange) => self.facts.block(exchange.sequence)?,
            None => None,
        };
        // A certificate that can't be shown may not be passed over either.
        let elsewhere = RefusalToSign::Elsewhere { round };
        let block = match block.filter(|block| name(block) == entry) {
            Some(block) => block,
            None => match self.facts.left_block(sequence, &entry)? {
                Some(block) => block,
                None => return Ok(Err(elsewhere)),
            },
        };
        let tally = self.tally(block, may_sign)?;
        let certificate = tally.certificate(&self.member.view, place as usize).filter(|certificate| {
            let leaf = certificate.leaf();
            (leaf.exchange, leaf.round) == (*id, round)
        });
        Ok(certificate.map(Some).ok_or(elsewhere))
    }

    /// All of this member's evidence for an exchange: from each of its rounds, from truncated forks, from certificate
    /// bundles, and a stored receipt.
    pub fn evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, F::Error> {
        let rounds = self.facts.rounds(exchange)?;
        let rounds = rounds.into_iter().filter(|exchange| exchange.dropped.is_none());
        let mut more: Vec<ClientCommand> = rounds.map(|held| held.command()).collect();
        more.extend(self.facts.left(exchange)?);
        more.extend(self.facts.bundle_evidence(exchange)?);
        if let Some((nro, nrr)) = self.facts.receipt(exchange)?.and_then(|receipt| receipt.signed) {
            more.push(ClientCommand { verdict: Verdict::Released, nro, evidence: Some(nrr) });
        }
        let mut all = Vec::new();
        for demand in more {
            if !all.contains(&demand) {
                all.push(demand);
            }
        }
        Ok(all)
    }
}
