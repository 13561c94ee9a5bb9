//! Proposals: the members and rules of a new cluster, before its key exists.
//!
//! # Specification
//!
//! A **proposal** is a genesis without the commitment to a key. The operators approve it by signing its digest, and the
//! members generate its key ([`crate::key_ceremony`]). With the key, the proposal becomes the [genesis](View::genesis).
//!
//! # Guarantees
//!
//! Every [`Proposal`] yields a valid genesis with any commitment of `q` points ([`Proposal::genesis`]; vectors
//! `proposal.json`).

use ed25519_dalek::VerifyingKey;

use crate::cluster::cluster_config::{self, ClusterConfig, Member, Parameters, View};
use crate::crypto::cert_chain::{Anchor, key_id};
use crate::crypto::threshold_signing::PolynomialCommitment;
use crate::encoding::cbor::{self, Reader, Writer};
use crate::encoding::ids::{Digest, KeyId};
use crate::encoding::quorum::Quorum;

const TAG: &str = "fairpost/proposal/v1";

/// What is wrong with a proposal.
#[derive(Debug, thiserror::Error)]
#[error("invalid cluster configuration in the bootstrap proposal: {0}")]
pub struct Error(#[from] cluster_config::Error);

impl From<cbor::Error> for Error {
    fn from(error: cbor::Error) -> Self {
        Self(error.into())
    }
}

/// A cluster configuration without a key. See [`ClusterConfig`] for the meaning of each field.
#[derive(Clone, Debug)]
pub struct ProposedClusterConfig {
    /// The members; [`Proposal`] keeps them sorted by name.
    pub members: Vec<Member>,
    /// How many of them may be compromised.
    pub faults: usize,
    /// Keys of the operators.
    pub operators: Vec<VerifyingKey>,
    /// The approval threshold `k`: how many operators must approve a change.
    pub agreeing: u64,
    /// The trusted CAs.
    pub anchors: Vec<Anchor>,
    /// Who may read leaves, votes and roots.
    pub auditors: Vec<VerifyingKey>,
    /// The rules.
    pub parameters: Parameters,
}

impl ProposedClusterConfig {
    /// Completes the configuration with the commitment to the cluster's key. `agreeing` is the approval threshold.
    pub(crate) fn with(self, commitment: PolynomialCommitment) -> ClusterConfig {
        let Self { members, faults, operators, agreeing, anchors, auditors, parameters } = self;
        ClusterConfig { members, faults, commitment, operators, agreeing, anchors, auditors, parameters }
    }
}

/// A valid proposal.
#[derive(Clone)]
pub struct Proposal {
    bytes: Vec<u8>,
    digest: Digest,
    name: String,
    quorum: Quorum,
    member_key_ids: Vec<KeyId>,
    config: ProposedClusterConfig,
}

impl Proposal {
    /// The proposal of a cluster called `name`.
    pub fn new(name: &str, mut config: ProposedClusterConfig) -> Result<Self, Error> {
        config.members.sort_by(|a, b| a.name.cmp(&b.name));
        let mut writer = Writer::new();
        writer.map(9).uint(0).text(TAG).uint(1).text(name);
        cluster_config::write_proposed_config(&mut writer, &config, None);
        Self::parse(&writer.finish())
    }

    /// Parses the canonical encoding, and validates members, operators, approval threshold (`agreeing`), CAs and rules.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = cluster_config::size_limited_reader(bytes)?;
        let mut map = reader.map()?;
        map.tagged(&mut reader, TAG)?;
        map.key(&mut reader, 1)?;
        let name = cluster_config::read_printable_text(&mut reader, "the cluster's name", 1..=63)?;
        let config = cluster_config::read_proposed_config(&mut map, &mut reader)?;
        map.finish(&reader)?;
        Reader::finish(reader)?;
        let (quorum, member_key_ids) = cluster_config::check_proposed_config(
            &config.members,
            config.faults,
            &config.operators,
            config.agreeing,
            &config.parameters,
        )?;
        let digest = Digest::of_parts(&[TAG.as_bytes(), bytes]);
        Ok(Self { bytes: bytes.to_vec(), digest, name, quorum, member_key_ids, config })
    }

    /// Its bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// SHA-256("fairpost/proposal/v1" ‖ proposal), to which every message of its key ceremony is bound.
    pub const fn digest(&self) -> Digest {
        self.digest
    }

    /// The proposed name of the cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// `n`, `f` and `q`.
    pub const fn quorum(&self) -> Quorum {
        self.quorum
    }

    /// The proposed configuration.
    pub const fn draft(&self) -> &ProposedClusterConfig {
        &self.config
    }

    /// The members by index.
    pub fn members(&self) -> &[Member] {
        &self.config.members
    }

    /// The member with this index, and the digest of its key.
    pub fn member(&self, index: u16) -> Option<(&Member, KeyId)> {
        let index = usize::from(index);
        Some((self.config.members.get(index)?, *self.member_key_ids.get(index)?))
    }

    /// The index of the member with this identity key.
    pub fn index_of(&self, key: KeyId) -> Option<u16> {
        self.member_key_ids.iter().position(|id| *id == key).map(|index| index as u16)
    }

    /// The operator's key with this digest.
    pub(crate) fn operator(&self, key: KeyId) -> Option<&VerifyingKey> {
        self.config.operators.iter().find(|operator| key_id(operator) == key)
    }

    /// The genesis that this proposal becomes with this key.
    pub fn genesis(&self, commitment: PolynomialCommitment) -> Result<View, cluster_config::Error> {
        View::genesis(&self.name, self.config.clone().with(commitment))
    }
}

impl core::fmt::Debug for Proposal {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Proposal {{ name: {:?}, digest: {} }}", self.name, self.digest)
    }
}
