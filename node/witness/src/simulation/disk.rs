//! A simulated member's witness store.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use super::epochs::storage::EpochFiles;
use super::logs::ballot_leaves;
use crate::direct::DirectVote;
use crate::ledger::AppliedEntryRecord;
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::signing::engine::DurableWrite;
use crate::signing::persistent_state::{
    QuorumCertificateLocation, ReceiptArrivalRecord, StoredPaxosPromise, digest_of_block,
};
use crate::signing::safety_rules::MerkleTreeHead;
use crate::signing::vote_tally::{self, CountedVote, VoteBitmap};

/// A member's durable state, which survives a crash.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) number: u64,
    pub(super) log: Option<MerkleTreeHead>,
    pub(super) voted: HashMap<(ExchangeId, VotingRound), Digest>,
    /// By sequence: the signature number, the chosen leaves, and the roots of the ballot and the log.
    pub(super) ballots: BTreeMap<u64, (u64, VoteBitmap, Digest, Digest)>,
    pub(super) latest_ballot: Option<Timestamp>,
    pub(super) votes: HashMap<(u64, Digest), Vec<CountedVote>>,
    pub(super) certificate_locations: BTreeMap<(ExchangeId, VotingRound), QuorumCertificateLocation>,
    pub(super) blocks: HashMap<(u64, Digest), AppliedEntryRecord>,
    pub(super) promised: BTreeMap<ExchangeId, VotingRound>,
    pub(super) statements: HashMap<(ExchangeId, VotingRound), StoredPaxosPromise>,
    pub(super) acknowledged: HashMap<(ExchangeId, VotingRound), (u64, Digest)>,
    pub(super) acknowledgement_quorums: HashMap<(ExchangeId, VotingRound), Vec<Signed<QuorumCertificateAck>>>,
    pub(super) receipts: HashMap<ExchangeId, ReceiptArrivalRecord>,
    pub(super) latest_signatures: HashMap<KeyId, (u64, Vec<u8>)>,
    pub(super) checkpoint: u64,
    pub(super) tokens: BTreeMap<(ExchangeId, Verdict), [u8; Token::SIZE]>,
    /// Tokens are not synced, so a crash loses these.
    pub(super) unsynced_tokens: Vec<(ExchangeId, Verdict)>,
    pub(super) bundles: HashMap<ExchangeId, BTreeMap<VotingRound, QuorumCertificateBundle>>,
    pub(super) direct_votes: BTreeMap<(ExchangeId, VotingRound), DirectVote>,
    pub(super) direct_evidence: HashMap<ExchangeId, Vec<ClientCommand>>,
    /// For each mail, the certificate of the highest round that a direct step has stored.
    pub(super) direct_certificates: HashMap<ExchangeId, QuorumCertificate>,
    pub(super) mails_to_drive: BTreeSet<ExchangeId>,
    pub(super) epoch: EpochFiles,
    /// When each entry of each log was first seen.
    pub(super) arrival_times: HashMap<(usize, u64), Timestamp>,
    /// The entries that were saved when their branch was truncated.
    pub(super) truncated_entries: HashSet<(usize, u64)>,
    pub(super) rolled_back: Option<(u64, u64)>,
}

impl Disk {
    /// Applies `write` in the same way as the witness store.
    pub(super) fn write(&mut self, write: &DurableWrite) {
        match write {
            DurableWrite::Ballots { ballots: choices, receipts, .. } => {
                for (exchange, seen) in receipts {
                    let receipt = ReceiptArrivalRecord { seen_at: *seen, nro_and_nrr: None };
                    self.receipts.entry(*exchange).or_insert(receipt);
                }
                for (block, leaves) in choices {
                    self.number += 1;
                    let ballot = vote_tally::root(block, leaves);
                    self.ballots
                        .insert(block.sequence, (self.number, leaves.clone(), ballot, block.log_root));
                    let signed = MerkleTreeHead::after(block);
                    self.log = self.log.filter(|log| log.size > signed.size).or(Some(signed));
                    for leaf in ballot_leaves(block, leaves) {
                        self.voted.insert((leaf.exchange, leaf.round), leaf.hash());
                        self.latest_ballot = self.latest_ballot.max(Some(block.time));
                    }
                }
            }
            DurableWrite::Certificates { tallies, checkpoint } => {
                for (tally, certified) in tallies {
                    let block = tally.block();
                    let (sequence, entry) = (block.sequence, digest_of_block(block));
                    for (leaf_index, leaf) in tally.unstored_leaves(certified) {
                        let location = QuorumCertificateLocation {
                            round: leaf.round,
                            sequence,
                            block_digest: entry,
                            leaf_index: leaf_index as u32,
                        };
                        self.certificate_locations.insert((leaf.exchange, leaf.round), location);
                    }
                    self.votes.insert((sequence, entry), tally.votes_with_replaced().cloned().collect());
                    self.blocks.insert((sequence, entry), block.clone());
                }
                self.checkpoint = self.checkpoint.max(checkpoint.unwrap_or_default());
            }
            DurableWrite::Acknowledged { newly_acknowledged: fresh, .. } => {
                for leaf in fresh {
                    self.number += 1;
                    self.acknowledged.insert((leaf.exchange, leaf.round), (self.number, leaf.hash()));
                }
            }
            DurableWrite::AcknowledgementQuorums(quorums) => {
                for (outcome, acknowledgements) in quorums {
                    self.acknowledgement_quorums
                        .insert((outcome.exchange, outcome.round), acknowledgements.clone());
                }
            }
            DurableWrite::Statement { exchange, round, promise: stated, .. } => {
                self.number += 1;
                self.promised.insert(*exchange, *round);
                self.statements.insert(
                    (*exchange, *round),
                    StoredPaxosPromise { signature_number: self.number, ..stated.clone() },
                );
            }
            DurableWrite::RolledBack { own_counter: own, reported_counter: found } => {
                self.rolled_back = Some((*own, *found))
            }
        }
    }

    pub(super) fn record_signature(&mut self, signer: KeyId, number: u64, bytes: Vec<u8>) {
        if self.latest_signatures.get(&signer).is_none_or(|(latest_number, _)| *latest_number < number) {
            self.latest_signatures.insert(signer, (number, bytes));
        }
    }

    pub(super) fn latest_signature(&self, member: &KeyId) -> Option<Vec<u8>> {
        self.latest_signatures.get(member).map(|(_, bytes)| bytes.clone())
    }

    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    pub(super) fn latest_number_of(&self, member: &KeyId) -> u64 {
        self.latest_signatures.get(member).map_or(0, |(number, _)| *number)
    }

    pub(super) fn see_receipt(&mut self, exchange: &ExchangeId, receipt: ReceiptArrivalRecord) {
        self.receipts.entry(*exchange).or_insert(receipt);
    }

    /// Erases the statement for this exchange and round, and the exchange's promise. Returns the promised round.
    pub(super) fn forget_statement(
        &mut self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Option<VotingRound> {
        self.statements.remove(&(*exchange, round))?;
        self.promised.remove(exchange)
    }

    /// Asserts that `write` has no new first-round vote for an entry that this member saw outside the permitted skew,
    /// or for the expiry of a mail whose receipt it has seen.
    pub(super) fn check_arrival_times(&self, log: usize, write: &DurableWrite, skew: Span) {
        let DurableWrite::Ballots { ballots: choices, .. } = write else { return };
        for (block, leaves) in choices {
            for leaf in ballot_leaves(block, leaves).filter(|leaf| leaf.round == VotingRound::FIRST) {
                if self.voted.get(&(leaf.exchange, leaf.round)) == Some(&leaf.hash()) {
                    continue;
                }
                let seen = self.arrival_times[&(log, block.sequence)];
                assert!(seen.distance(leaf.time) <= skew, "a vote for what was seen late");
                let receipt = self.receipts.contains_key(&leaf.exchange);
                assert!(!receipt || leaf.verdict != Verdict::Expired, "a vote against a receipt in hand");
            }
        }
    }

    pub(super) const fn rolled_back(&self) -> Option<(u64, u64)> {
        self.rolled_back
    }

    pub(super) fn store_token(&mut self, exchange: &ExchangeId, verdict: Verdict, token: [u8; Token::SIZE]) {
        if self.tokens.insert((*exchange, verdict), token).is_none() {
            self.unsynced_tokens.push((*exchange, verdict));
        }
    }

    pub(super) fn store_bundle(&mut self, bundle: &QuorumCertificateBundle) {
        let Leaf { exchange, round, .. } = *bundle.leaf();
        self.acknowledgement_quorums.insert((exchange, round), bundle.acknowledgements().to_vec());
        self.bundles.entry(exchange).or_default().insert(round, bundle.clone());
    }
}
