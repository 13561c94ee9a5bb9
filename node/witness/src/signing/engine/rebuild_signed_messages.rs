//! Reconstructs this member's earlier signed messages from disk. Signing again yields the same bytes.

use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, KeyId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

use super::Storage;
use crate::keys::{IdentityKey, Permit};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome};
use crate::signing::persistent_state::{QuorumCertificateLocation, StoredPaxosPromise, digest_of_block};
use crate::signing::recent_trees::RecentTrees;
use crate::signing::safety_rules::RefusalToSign;
use crate::signing::vote_tally::{self, CountedVote, Tally};

#[derive(Clone)]
pub struct MemberIdentity {
    pub view: Arc<View>,
    pub index: u16,
    pub identity: Arc<IdentityKey>,
}

impl MemberIdentity {
    pub(crate) fn key(&self) -> KeyId {
        self.identity.key_id()
    }
}

/// A leaf's index, and its acknowledgements.
type LeafAcknowledgements = (usize, Vec<Signed<QuorumCertificateAck>>);

/// Rebuilds a member's signed messages from its stored records.
#[derive(Clone)]
pub struct SignedMessageRebuilder<F> {
    pub member: MemberIdentity,
    pub storage: F,
    /// The Merkle trees of the tallies that were last loaded.
    pub recent_trees: RecentTrees,
}

impl<F: Storage> SignedMessageRebuilder<F> {
    pub(crate) const fn storage(&self) -> &F {
        &self.storage
    }

    /// This member's vote on an entry, signed again from the ballot that it has stored.
    pub fn own_vote(&self, block: &AppliedEntryRecord) -> Result<Option<CountedVote>, F::Error> {
        let Some(stored_ballot) = self.storage().own_ballot(block)? else { return Ok(None) };
        let view = &self.member.view;
        let payload = Vote {
            cluster: view.cluster(),
            epoch: view.epoch(),
            sequence: block.sequence,
            log_size: block.log_size,
            log_root: block.log_root,
            ballot: vote_tally::root(block, &stored_ballot.leaves),
            number: stored_ballot.signature_number,
        };
        let vote = self.member.identity.sign_permitted(Permit::new(payload));
        Ok(Some(CountedVote { vote, leaves: stored_ballot.leaves }))
    }

    pub(crate) fn own_acknowledgement(
        &self,
        leaf: &Leaf,
    ) -> Result<Option<Signed<QuorumCertificateAck>>, F::Error> {
        let Leaf { exchange, round, .. } = *leaf;
        let acknowledged = self.storage().acknowledged_leaf(&exchange, round)?;
        let Some((number, hash)) = acknowledged.filter(|(_, hash)| *hash == leaf.hash()) else {
            return Ok(None);
        };
        let (cluster, epoch) = (self.member.view.cluster(), self.member.view.epoch());
        let payload = QuorumCertificateAck { cluster, epoch, exchange, round, leaf: hash, number };
        Ok(Some(self.member.identity.sign_permitted(Permit::new(payload))))
    }

    /// This member's statement for a round, signed again from the promise that it has stored.
    pub(crate) fn own_statement(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<Signed<RoundChangeStatement>>, F::Error> {
        let Some(stored_promise) = self.storage().stored_promise(exchange, round)? else { return Ok(None) };
        let StoredPaxosPromise { signature_number: number, certificate, receipt, clock } = stored_promise;
        let (cluster, epoch) = (self.member.view.cluster(), self.member.view.epoch());
        let exchange = *exchange;
        let payload =
            RoundChangeStatement { cluster, epoch, exchange, round, certificate, receipt, clock, number };
        Ok(Some(self.member.identity.sign_permitted(Permit::new(payload))))
    }

    fn empty_tally(&self, block: AppliedEntryRecord) -> Tally {
        let ballot_trees = self.recent_trees.get(&block.leaves);
        Tally::with_trees(block, ballot_trees)
    }

    /// Loads an entry's tally from disk. This member's own acknowledgements are included only if it `may_sign`.
    pub fn tally(&self, block: AppliedEntryRecord, may_sign: bool) -> Result<Tally, F::Error> {
        let view = &self.member.view;
        let (votes, acknowledgements) =
            (self.storage().votes(&block)?, self.acknowledgements(&block, may_sign)?);
        let checkpoint_votes = self.storage().checkpoint_votes(&block)?;
        let mut tally = self.empty_tally(block);
        tally.restore(view, votes);
        tally.restore_acknowledgements(view, acknowledgements);
        for vote in checkpoint_votes {
            // These votes were verified with their snapshot, and the tally may have their authors' votes already.
            let _ = tally.add(view, vote);
        }
        Ok(tally)
    }

    /// The stored acknowledgements of each later-round leaf of this entry: a quorum's, or else only this member's.
    fn acknowledgements(
        &self,
        block: &AppliedEntryRecord,
        may_sign: bool,
    ) -> Result<Vec<LeafAcknowledgements>, F::Error> {
        let mut acknowledgements = Vec::new();
        let later_round_leaves =
            block.leaves.iter().enumerate().filter(|(_, leaf)| leaf.round > VotingRound::FIRST);
        for (leaf_index, leaf) in later_round_leaves {
            let stored = self.storage().acknowledgements(&leaf.exchange, leaf.round)?;
            if stored.len() >= self.member.view.quorum().q()
                && stored.iter().all(|signed| signed.payload().leaf == leaf.hash())
            {
                acknowledgements.push((leaf_index, stored));
            } else if may_sign && let Some(own_acknowledgement) = self.own_acknowledgement(leaf)? {
                acknowledgements.push((leaf_index, vec![own_acknowledgement]));
            }
        }
        Ok(acknowledgements)
    }

    /// The stored quorum certificate for this recorded outcome.
    pub(crate) fn certificate(
        &self,
        outcome: &RecordedMailOutcome,
    ) -> Result<Option<QuorumCertificate>, F::Error> {
        let Some(block) = self.storage().block(outcome.sequence)? else { return Ok(None) };
        let votes = self.storage().votes(&block)?;
        let mut tally = self.empty_tally(block);
        tally.restore(&self.member.view, votes);
        Ok(tally
            .leaf_index_of(outcome)
            .and_then(|leaf_index| tally.certificate(&self.member.view, leaf_index)))
    }

    /// The exchange's complete highest-round quorum certificate, from whichever source it was stored.
    pub(crate) fn highest_certificate(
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
        let (location, bundle_certificate) =
            (self.storage().certificate_location(id)?, self.storage().received_bundle(id)?);
        if let Some(bundle_certificate) = bundle_certificate
            && location.is_none_or(|location| location.round <= bundle_certificate.leaf().round)
        {
            return Ok(Ok(Some(bundle_certificate)));
        }
        let Some(QuorumCertificateLocation { round, sequence, block_digest, leaf_index }) = location else {
            return Ok(Ok(self.storage().inherited_state(id)?.and_then(|inherited| inherited.certificate)));
        };
        let ledger_record = rounds.iter().find(|record| {
            (record.leaf.round, record.sequence, record.leaf_index) == (round, sequence, leaf_index)
        });
        let block = match ledger_record {
            Some(record) => self.storage().block(record.sequence)?,
            None => None,
        };
        // The certificate's block is in the ledger, or was saved outside it. If neither, refuse: reporting a lower
        // certificate, or none, could lead to a second verdict.
        let refusal = RefusalToSign::CertifiedBlockMissing { round };
        let block = match block.filter(|block| digest_of_block(block) == block_digest) {
            Some(block) => block,
            None => match self.storage().saved_block(sequence, &block_digest)? {
                Some(block) => block,
                None => return Ok(Err(refusal)),
            },
        };
        let tally = self.tally(block, may_sign)?;
        let certificate = tally.certificate(&self.member.view, leaf_index as usize).filter(|certificate| {
            let leaf = certificate.leaf();
            (leaf.exchange, leaf.round) == (*id, round)
        });
        Ok(certificate.map(Some).ok_or(refusal))
    }

    /// All of this member's evidence for an exchange: from each of its rounds, from truncated forks and the previous
    /// epoch ([`Storage::saved_evidence`]), from certificate bundles, and a stored receipt.
    pub fn evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, F::Error> {
        let rounds = self.storage().rounds(exchange)?;
        let rounds = rounds.into_iter().filter(|record| record.dropped.is_none());
        let mut commands: Vec<ClientCommand> = rounds.map(|record| record.command()).collect();
        commands.extend(self.storage().saved_evidence(exchange)?);
        commands.extend(self.storage().bundle_evidence(exchange)?);
        if let Some((nro, nrr)) = self.storage().receipt(exchange)?.and_then(|receipt| receipt.nro_and_nrr) {
            commands.push(ClientCommand { verdict: Verdict::Released, nro, evidence: Some(nrr) });
        }
        let mut distinct_commands = Vec::new();
        for command in commands {
            if !distinct_commands.contains(&command) {
                distinct_commands.push(command);
            }
        }
        Ok(distinct_commands)
    }
}
