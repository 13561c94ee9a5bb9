//! The two columns of the witness database that turn a ledger into an evidence log: the votes on each entry, and the
//! acknowledgements of later voting rounds. [`crate::signing::store`] writes them.

use std::collections::BTreeMap;
use std::path::Path;

use fairpost_proto::cbor::{self, Reader};
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence_log::VoteRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::signing::persistent_state::digest_of_block;

use super::{ColumnFamilySpec, Database, DatabaseScrub, Error, MemoryBudget};

/// By [`certificate_key`]: the votes on an entry.
pub(crate) const CERTIFICATES: ColumnFamilySpec = ColumnFamilySpec::new("certificates");
/// By [`round_key`]: the acknowledgements of a quorum.
pub(crate) const ACKNOWLEDGEMENTS: ColumnFamilySpec = ColumnFamilySpec::new("acknowledgements");
const COLUMNS: &[ColumnFamilySpec] = &[CERTIFICATES, ACKNOWLEDGEMENTS];
/// By exchange and round: certificates received in bundles from other members.
pub(crate) const BUNDLE_CERTIFICATES: ColumnFamilySpec = ColumnFamilySpec::new("handed");
/// The evidence that came with the certificates in bundles, by exchange and round.
pub(crate) const BUNDLE_EVIDENCE: ColumnFamilySpec = ColumnFamilySpec::new("handed-evidence");

pub(crate) fn certificate_key(block: &AppliedEntryRecord) -> Vec<u8> {
    [&block.sequence.to_be_bytes()[..], digest_of_block(block).as_bytes()].concat()
}

/// Sorts the rounds of an exchange in their order.
pub(crate) fn round_key(exchange: &ExchangeId, round: VotingRound) -> Vec<u8> {
    [&exchange.as_bytes()[..], &round.get().to_be_bytes()].concat()
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum MalformedVoteRecord {
    #[error(transparent)]
    Cbor(#[from] cbor::Error),
    #[error(transparent)]
    Cose(#[from] cose::Error),
}

/// A member can have two votes, of which the later one counts. They were verified before they were stored.
pub(crate) fn parse_votes(bytes: &[u8]) -> Result<Vec<VoteRecord>, MalformedVoteRecord> {
    let (mut reader, mut votes) = (Reader::new(bytes), Vec::new());
    for _ in 0..reader.array("the votes", 128)? {
        reader.array_of("a vote", 2, "2")?;
        votes.push(VoteRecord { vote: Signed::parse(reader.bytes()?)?, leaves: reader.bytes()?.to_vec() });
    }
    reader.finish()?;
    Ok(votes)
}

pub(crate) fn parse_acknowledgements(
    bytes: &[u8],
) -> Result<Vec<Signed<QuorumCertificateAck>>, MalformedVoteRecord> {
    let (mut reader, mut acknowledgements) = (Reader::new(bytes), Vec::new());
    for _ in 0..reader.array("the acknowledgements", 64)? {
        acknowledgements.push(Signed::parse(reader.bytes()?)?);
    }
    reader.finish()?;
    Ok(acknowledgements)
}

/// Reads the votes in a witness database, or in a copy that has nothing else.
#[derive(Clone)]
pub struct StoredVotes(pub(crate) Database);

impl StoredVotes {
    pub(crate) const fn new(witness: Database) -> Self {
        Self(witness)
    }

    /// A scrub of the whole database that they are in.
    pub(crate) fn scrub(&self) -> DatabaseScrub {
        self.0.scrub()
    }

    /// Makes a copy that shares the files. It leaves out the other columns, some of which have personal data.
    pub(super) fn link_to(&self, path: &Path, memory: &MemoryBudget) -> Result<(), Error> {
        self.0.copy_columns_to(path, COLUMNS, memory)
    }

    pub(super) fn open_copy(path: &Path, memory: &MemoryBudget) -> Result<Self, Error> {
        Database::open_read_only(path, COLUMNS, memory).map(Self)
    }

    /// The votes that count for this entry, sorted by signer as in an evidence log.
    pub(super) fn ballots(&self, block: &AppliedEntryRecord) -> Result<Vec<VoteRecord>, Error> {
        let Some(bytes) = self.0.get(CERTIFICATES, certificate_key(block))? else { return Ok(Vec::new()) };
        let mut latest = BTreeMap::new();
        for ballot in parse_votes(&bytes).map_err(|error| self.corrupt(&error))? {
            latest.insert(*ballot.vote.signer(), ballot);
        }
        Ok(latest.into_values().collect())
    }

    pub(super) fn acknowledgements(&self, leaf: &Leaf) -> Result<Vec<Signed<QuorumCertificateAck>>, Error> {
        if leaf.round == VotingRound::FIRST {
            return Ok(Vec::new());
        }
        let bytes = self.0.get(ACKNOWLEDGEMENTS, round_key(&leaf.exchange, leaf.round))?;
        let acks = bytes.map(|bytes| parse_acknowledgements(&bytes)).transpose();
        let mut acks = acks.map_err(|error| self.corrupt(&error))?.unwrap_or_default();
        // Another fork may have had another leaf in this round.
        acks.retain(|signed| signed.payload().leaf == leaf.hash());
        Ok(acks)
    }

    fn corrupt(&self, error: &MalformedVoteRecord) -> Error {
        Error::Corrupt { path: self.0.path().to_owned(), reason: error.to_string() }
    }
}
