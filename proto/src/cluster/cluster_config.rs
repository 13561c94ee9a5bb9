//! Views: a cluster's configuration in one epoch, with its members, their keys and its rules.
//!
//! # Specification
//!
//! The **genesis** is view 0. Its digest is the cluster's id, and the first point of its commitment is the cluster's
//! public key `PK`, which never changes. A later **view** names its epoch, the digest of the view before it, and that
//! view's final log size and root. Genesis and views are each signed by a token of the one threshold key, so whoever
//! knows `PK` can check any of them: [`crate::trust`].
//!
//! # Guarantees
//!
//! Every [`View`] is consistent: members are distinct and sorted by name, operators are distinct, `n ≥ 3f + 1`, the
//! commitment has exactly `q` points, and the approval threshold does not exceed the number of operators
//! ([`View::parse_genesis`], [`View::parse_view`]; vectors `genesis.json`, `trust.json`).

use core::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use ed25519_dalek::VerifyingKey;

use crate::cluster::bootstrap_proposal::ProposedClusterConfig;
use crate::crypto::cert_chain::{self, Anchor};
use crate::crypto::threshold_signing::{self, PolynomialCommitment, PublicKey, SharePublicKey};
use crate::crypto::verify_cache::VerifyCache;
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::feature_level::FeatureLevel;
use crate::encoding::ids::{ClusterId, Digest, KeyId, Span};
use crate::encoding::quorum::{self, Quorum};

const GENESIS_TAG: &str = "fairpost/genesis/v1";
const VIEW_TAG: &str = "fairpost/view/v1";
const MAX_ANCHORS: u64 = 64;
const MAX_KEYS: u64 = 64;
const POINT_BYTES: usize = 48;

/// The largest view that is accepted.
pub const MAX_BYTES: usize = 512 * 1024;

/// What is wrong with a view.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the cluster configuration has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// It is not the canonical CBOR that the format requires.
    #[error("view: {0}")]
    Cbor(#[from] cbor::Error),
    /// Its numbers of members and of tolerated faults do not form a valid quorum.
    #[error("view: {0}")]
    Quorum(#[from] quorum::Error),
    /// Its commitment is malformed.
    #[error("view: {0}")]
    Commitment(#[from] threshold_signing::Error),
    /// A trust anchor is invalid.
    #[error("trust anchor {place}: {source}")]
    Anchor {
        /// Its index in the list of anchors.
        place: usize,
        /// What is wrong with it.
        source: cert_chain::Error,
    },
    /// A key is not a valid Ed25519 key.
    #[error("{what} is not a valid Ed25519 key")]
    Key {
        /// Whose key.
        what: String,
    },
    /// Members are not sorted, or a name or key occurs twice.
    #[error("member {name:?}: {problem}")]
    Member {
        /// Its name.
        name: String,
        /// What is wrong.
        problem: &'static str,
    },
    /// The approval threshold exceeds the number of operators, or is zero although there are operators.
    #[error(
        "{k} of {operators} operators is not a valid approval threshold: it must be between 1 and the number of \
         operators"
    )]
    Operators {
        /// How many must agree.
        k: u64,
        /// How many there are.
        operators: usize,
    },
    /// An operator is listed twice, so that one approval would count as two.
    #[error("operator {key} is listed twice")]
    OperatorTwice {
        /// The operator.
        key: KeyId,
    },
    /// The retention period is so short that signed statements could be deleted while their exchange may still be open.
    #[error(
        "the evidence retention period, {found}, is too short: it must be at least {least}, the longest mail lifetime \
         plus the grace period after a deadline"
    )]
    Retention {
        /// The minimum: the longest lifetime plus the grace period.
        least: Span,
        /// The retention.
        found: Span,
    },
    /// The shortest lifetime is longer than the longest.
    #[error("the shortest lifetime of a mail, {least}, is longer than the longest, {most}")]
    Lifetimes {
        /// The shortest.
        least: Span,
        /// The longest.
        most: Span,
    },
}

/// A server that a view names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its name: unique, shown to operators.
    pub name: String,
    /// Where it is reached: host:port.
    pub address: String,
    /// Its Ed25519 identity key, which signs its votes and binds its TLS key.
    pub identity: VerifyingKey,
}

impl Member {
    /// The digest of its identity key, by which signed objects name it.
    pub fn key_id(&self) -> KeyId {
        cert_chain::key_id(&self.identity)
    }
}

/// The rules that operators can choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parameters {
    /// The permitted difference between honest clocks, and the longest delay after which a member still votes for an
    /// entry.
    pub skew: Span,
    /// How long after the deadline an exchange may expire.
    pub grace: Span,
    /// The shortest time between `created` and `expires`.
    pub shortest_lifetime: Span,
    /// The longest.
    pub longest_lifetime: Span,
    /// The feature level: the version of the rules that applies.
    pub feature_level: u16,
    /// The minimum time after the verdict for which signed statements are kept. Leaves, verdicts, votes and tokens are
    /// not deleted.
    pub retention: Span,
}

impl Default for Parameters {
    /// Skew 10 s, grace 30 s, lifetime 5 minutes to 90 days, retention 30 months (913 days).
    fn default() -> Self {
        Self {
            skew: Span::from_seconds(10),
            grace: Span::from_seconds(30),
            shortest_lifetime: Span::from_seconds(300),
            longest_lifetime: Span::from_seconds(90 * 86_400),
            feature_level: 1,
            retention: Span::from_seconds(913 * 86_400),
        }
    }
}

/// The cluster configuration: the fields that a later view and the genesis have in common.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The members; [`View`] keeps them sorted by name.
    pub members: Vec<Member>,
    /// How many of them may be compromised.
    pub faults: usize,
    /// Commitment to the polynomial that shares the key.
    pub commitment: PolynomialCommitment,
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

impl ClusterConfig {
    /// The configuration without the commitment to the key, as in a proposal. `agreeing` is the approval threshold.
    pub fn draft(&self) -> ProposedClusterConfig {
        ProposedClusterConfig {
            members: self.members.clone(),
            faults: self.faults,
            operators: self.operators.clone(),
            agreeing: self.agreeing,
            anchors: self.anchors.clone(),
            auditors: self.auditors.clone(),
            parameters: self.parameters,
        }
    }
}

/// The link from a view to its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviousConfigLink {
    /// SHA-256 of the view before (or of the genesis).
    pub view: Digest,
    /// Final size of that view's evidence log.
    pub log_size: u64,
    /// Its final root.
    pub log_root: Digest,
}

/// A valid view of a cluster; epoch 0 is its genesis.
#[derive(Clone)]
pub struct View {
    bytes: Vec<u8>,
    cluster: ClusterId,
    epoch: u32,
    previous_view_link: Option<PreviousConfigLink>,
    quorum: Quorum,
    member_key_ids: Vec<KeyId>,
    public_key: PublicKey,
    /// Computed lazily: that is the slowest part of loading a view, and only verifying signature shares requires them.
    share_keys: Arc<OnceLock<Vec<SharePublicKey>>>,
    verify_cache: Arc<VerifyCache>,
    config: ClusterConfig,
}

impl View {
    /// The genesis of a new cluster called `name`.
    pub fn genesis(name: &str, mut config: ClusterConfig) -> Result<Self, Error> {
        config.members.sort_by(|a, b| a.name.cmp(&b.name));
        let mut writer = Writer::new();
        writer.map(10).uint(0).text(GENESIS_TAG).uint(1).text(name);
        write_config(&mut writer, &config);
        Self::parse_genesis(&writer.finish())
    }

    /// Parses the canonical encoding of a genesis. The cluster's id is its digest.
    pub fn parse_genesis(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = size_limited_reader(bytes)?;
        let mut map = reader.map()?;
        map.tagged(&mut reader, GENESIS_TAG)?;
        map.key(&mut reader, 1)?;
        read_printable_text(&mut reader, "the cluster's name", 1..=63)?;
        let config = read_config(&mut map, &mut reader)?;
        map.finish(&reader)?;
        reader.finish()?;
        let cluster = ClusterId::new(*Digest::of_parts(&[GENESIS_TAG.as_bytes(), bytes]).as_bytes());
        Self::from_config(bytes, cluster, 0, None, config)
    }

    /// The cluster's name, which only the genesis has.
    pub fn cluster_name(&self) -> Option<String> {
        let mut reader = Reader::new(&self.bytes);
        let mut map = reader.map().ok()?;
        map.tagged(&mut reader, GENESIS_TAG).ok()?;
        map.key(&mut reader, 1).ok()?;
        reader.text("the cluster's name", 63).ok().map(str::to_owned)
    }

    /// Creates the next view. `log_size` and `log_root` are the final ones of this view's evidence log.
    pub fn successor(
        &self,
        mut config: ClusterConfig,
        log_size: u64,
        log_root: Digest,
    ) -> Result<Self, Error> {
        config.members.sort_by(|a, b| a.name.cmp(&b.name));
        let mut writer = Writer::new();
        writer.map(11).uint(0).text(VIEW_TAG).uint(1).uint(u64::from(self.epoch) + 1);
        write_config(&mut writer, &config);
        writer.uint(10).array(3).bytes(self.digest().as_bytes()).uint(log_size).bytes(log_root.as_bytes());
        Self::parse_view(&writer.finish(), self.cluster)
    }

    /// Parses the canonical encoding of a later view of `cluster`.
    pub fn parse_view(bytes: &[u8], cluster: ClusterId) -> Result<Self, Error> {
        let mut reader = size_limited_reader(bytes)?;
        let mut map = reader.map()?;
        map.tagged(&mut reader, VIEW_TAG)?;
        map.key(&mut reader, 1)?;
        let epoch = match cbor_fields::read_epoch(&mut reader)? {
            0 => return Err(value_error("the epoch of a cluster configuration", "1 or more", 0).into()),
            epoch => epoch,
        };
        let config = read_config(&mut map, &mut reader)?;
        map.key(&mut reader, 10)?;
        reader.array_of("the previous view", 3, "3")?;
        let view = Digest::new(reader.bytes32("the previous view's digest")?);
        let log_size = reader.uint()?;
        let log_root = Digest::new(reader.bytes32("the previous log's final Merkle root")?);
        map.finish(&reader)?;
        reader.finish()?;
        Self::from_config(
            bytes,
            cluster,
            epoch,
            Some(PreviousConfigLink { view, log_size, log_root }),
            config,
        )
    }

    /// Validates the configuration, including its approval threshold (`agreeing`), and builds the view.
    fn from_config(
        bytes: &[u8],
        cluster: ClusterId,
        epoch: u32,
        previous_view_link: Option<PreviousConfigLink>,
        config: ClusterConfig,
    ) -> Result<Self, Error> {
        let (quorum, member_key_ids) = check_proposed_config(
            &config.members,
            config.faults,
            &config.operators,
            config.agreeing,
            &config.parameters,
        )?;
        let points = config.commitment.threshold();
        if points != quorum.q() {
            return Err(value_error(
                "the number of points in the threshold key's polynomial commitment",
                "q",
                points as u64,
            )
            .into());
        }
        let public_key = config.commitment.public_key();
        let share_keys = Arc::default();
        let verify_cache = Arc::default();
        let bytes = bytes.to_vec();
        Ok(Self {
            bytes,
            cluster,
            epoch,
            previous_view_link,
            quorum,
            member_key_ids,
            public_key,
            share_keys,
            verify_cache,
            config,
        })
    }

    /// Its bytes, as they are signed.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// SHA-256 of its bytes.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.bytes)
    }

    /// The cluster.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// 0 for the genesis.
    pub const fn epoch(&self) -> u32 {
        self.epoch
    }

    /// The link to the previous view; `None` for the genesis.
    pub const fn previous(&self) -> Option<PreviousConfigLink> {
        self.previous_view_link
    }

    /// `n`, `f` and `q`.
    pub const fn quorum(&self) -> Quorum {
        self.quorum
    }

    /// The cluster's public key `PK`.
    pub const fn public_key(&self) -> PublicKey {
        self.public_key
    }

    /// The cache of successful verifications under this view's anchors. Clones share it.
    pub(crate) fn verify_cache(&self) -> &VerifyCache {
        &self.verify_cache
    }

    /// The public key of each member's share, by the member's index. The first call computes them, also for clones.
    pub fn share_keys(&self) -> &[SharePublicKey] {
        self.share_keys.get_or_init(|| {
            let members = 0..self.quorum.n();
            members.map(|index| self.config.commitment.share_key(index as u16)).collect()
        })
    }

    /// The members by index.
    pub fn members(&self) -> &[Member] {
        &self.config.members
    }

    /// The member with this identity key, and its index.
    pub fn member_by_key(&self, key: KeyId) -> Option<(u16, &Member)> {
        let index = self.member_key_ids.iter().position(|id| *id == key)?;
        Some((index as u16, self.config.members.get(index)?))
    }

    /// The member with this name, and its index.
    pub fn member_by_name(&self, name: &str) -> Option<(u16, &Member)> {
        let index = self.config.members.iter().position(|member| member.name == name)?;
        Some((index as u16, self.config.members.get(index)?))
    }

    /// The trusted CAs.
    pub fn anchors(&self) -> &[Anchor] {
        &self.config.anchors
    }

    /// Whether this is an operator's key.
    #[cfg(test)]
    pub(crate) fn is_operator(&self, key: KeyId) -> bool {
        self.config.operators.iter().any(|operator| cert_chain::key_id(operator) == key)
    }

    /// The cluster's parameters: time limits and feature level.
    pub const fn parameters(&self) -> &Parameters {
        &self.config.parameters
    }

    /// The number of its feature level. A server does not run a view whose level it does not know.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel::new(self.config.parameters.feature_level).unwrap_or(FeatureLevel::NEWEST)
    }

    /// The configuration: members, keys, operators, CAs and rules.
    pub const fn constitution(&self) -> &ClusterConfig {
        &self.config
    }

    /// What a token over this view signs.
    pub fn message(&self) -> threshold_signing::Message {
        match self.epoch {
            0 => threshold_signing::Message::Genesis { digest: Digest::new(*self.cluster.as_bytes()) },
            _ => threshold_signing::Message::View { cluster: self.cluster, digest: self.digest() },
        }
    }
}

/// Validates a configuration, except for its commitment. Returns the quorum and the digests of the members' keys.
pub(crate) fn check_proposed_config(
    members: &[Member],
    faults: usize,
    operators: &[VerifyingKey],
    approval_threshold: u64,
    parameters: &Parameters,
) -> Result<(Quorum, Vec<KeyId>), Error> {
    let quorum = Quorum::new(members.len(), faults)?;
    for pair in members.windows(2) {
        if let [previous, member] = pair
            && previous.name >= member.name
        {
            return Err(Error::Member {
                name: member.name.clone(),
                problem: "members must be sorted by name, without duplicates, and this one is out of order",
            });
        }
    }
    let key_ids: Vec<KeyId> = members.iter().map(Member::key_id).collect();
    for (member, key) in members.iter().zip(&key_ids) {
        if key_ids.iter().filter(|other| *other == key).count() > 1 {
            return Err(Error::Member {
                name: member.name.clone(),
                problem: "another member has the same key",
            });
        }
    }
    for (index, operator) in operators.iter().enumerate() {
        if operators.iter().take(index).any(|previous| previous == operator) {
            return Err(Error::OperatorTwice { key: cert_chain::key_id(operator) });
        }
    }
    let operators = operators.len();
    if approval_threshold > operators as u64 || (approval_threshold == 0 && operators > 0) {
        return Err(Error::Operators { k: approval_threshold, operators });
    }
    let (shortest, longest) = (parameters.shortest_lifetime, parameters.longest_lifetime);
    if shortest > longest {
        return Err(Error::Lifetimes { least: shortest, most: longest });
    }
    let (grace, retention) = (parameters.grace, parameters.retention);
    let min_retention = Span::from_millis(longest.millis().saturating_add(grace.millis()));
    if retention < min_retention {
        return Err(Error::Retention { least: min_retention, found: retention });
    }
    Ok((quorum, key_ids))
}

impl core::fmt::Debug for View {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "View {{ cluster: {}, epoch: {} }}", self.cluster, self.epoch)
    }
}

pub(crate) fn size_limited_reader(bytes: &[u8]) -> Result<Reader<'_>, Error> {
    if bytes.len() > MAX_BYTES { Err(Error::TooLarge { found: bytes.len() }) } else { Ok(Reader::new(bytes)) }
}

fn value_error(label: &'static str, expected: &'static str, found: u64) -> cbor::Error {
    cbor::Error::Value { what: label, expected, found: found.to_string() }
}

pub(crate) fn read_printable_text(
    reader: &mut Reader<'_>,
    label: &'static str,
    length: RangeInclusive<usize>,
) -> Result<String, cbor::Error> {
    let text = reader.text(label, *length.end())?;
    if length.contains(&text.len()) && text.chars().all(|char| !char.is_control()) {
        Ok(text.to_owned())
    } else {
        Err(cbor::Error::Value {
            what: label,
            expected: "printable text, not empty",
            found: format!("{text:?}"),
        })
    }
}

/// Writes the fields that a proposal also has (`draft`), and the commitment to the key.
fn write_config(writer: &mut Writer, config: &ClusterConfig) {
    write_proposed_config(writer, &config.draft(), Some(&config.commitment));
}

/// Writes a configuration. A proposal has no commitment yet. `agreeing` is the operators' approval threshold.
pub(crate) fn write_proposed_config(
    writer: &mut Writer,
    config: &ProposedClusterConfig,
    commitment: Option<&PolynomialCommitment>,
) {
    writer.uint(2).array(config.members.len());
    for member in &config.members {
        write_member(writer, member);
    }
    writer.uint(3).uint(config.faults as u64);
    if let Some(commitment) = commitment {
        writer.uint(4).array(commitment.threshold());
        for point in commitment.to_bytes().chunks(POINT_BYTES) {
            writer.bytes(point);
        }
    }
    let write_keys = |writer: &mut Writer, keys: &[VerifyingKey]| {
        writer.array(keys.len());
        for key in keys {
            writer.bytes(key.as_bytes());
        }
    };
    write_keys(writer.uint(5), &config.operators);
    writer.uint(6).uint(config.agreeing).uint(7).array(config.anchors.len());
    for anchor in &config.anchors {
        writer.bytes(anchor.der());
    }
    write_keys(writer.uint(8), &config.auditors);
    let parameters = &config.parameters;
    writer.uint(9).map(6).uint(0).uint(parameters.skew.millis()).uint(1).uint(parameters.grace.millis());
    writer.uint(2).uint(parameters.shortest_lifetime.millis() / 1000);
    writer.uint(3).uint(parameters.longest_lifetime.millis() / 1000);
    writer.uint(4).uint(u64::from(parameters.feature_level));
    writer.uint(5).uint(parameters.retention.millis() / 1000);
}

fn read_config(map: &mut Map, reader: &mut Reader<'_>) -> Result<ClusterConfig, Error> {
    let (members, faults) = read_members_and_fault_tolerance(map, reader)?;
    map.key(reader, 4)?;
    let points = reader.array("the commitment", Quorum::MAX_SERVERS as u64)?;
    let mut commitment = Vec::new();
    for _ in 0..points {
        commitment.extend(reader.fixed::<POINT_BYTES>("a point of the commitment", "48 bytes")?);
    }
    let commitment = PolynomialCommitment::parse(&commitment, points as usize)?;
    Ok(read_fields_after_commitment(map, reader, members, faults)?.with(commitment))
}

/// Reads what [`write_proposed_config`] writes without a commitment.
pub(crate) fn read_proposed_config(
    map: &mut Map,
    reader: &mut Reader<'_>,
) -> Result<ProposedClusterConfig, Error> {
    let (members, faults) = read_members_and_fault_tolerance(map, reader)?;
    read_fields_after_commitment(map, reader, members, faults)
}

fn read_members_and_fault_tolerance(
    map: &mut Map,
    reader: &mut Reader<'_>,
) -> Result<(Vec<Member>, usize), Error> {
    map.key(reader, 2)?;
    let count = reader.array("the members", Quorum::MAX_SERVERS as u64)?;
    let members = (0..count).map(|_| read_member(reader)).collect::<Result<Vec<_>, _>>()?;
    map.key(reader, 3)?;
    Ok((members, reader.uint()?.min(Quorum::MAX_SERVERS as u64) as usize))
}

/// Reads operators, approval threshold, CAs, auditors and parameters.
fn read_fields_after_commitment(
    map: &mut Map,
    reader: &mut Reader<'_>,
    members: Vec<Member>,
    faults: usize,
) -> Result<ProposedClusterConfig, Error> {
    map.key(reader, 5)?;
    let operators = read_keys(reader, "operator")?;
    map.key(reader, 6)?;
    let approval_threshold = reader.uint()?;
    map.key(reader, 7)?;
    let count = reader.array("the trust anchors", MAX_ANCHORS)? as usize;
    let mut anchors = Vec::new();
    for index in 0..count {
        anchors.push(
            Anchor::parse(reader.bytes()?.to_vec())
                .map_err(|source| Error::Anchor { place: index, source })?,
        );
    }
    map.key(reader, 8)?;
    let auditors = read_keys(reader, "auditor")?;
    map.key(reader, 9)?;
    let parameters = read_parameters(reader)?;
    Ok(ProposedClusterConfig {
        members,
        faults,
        operators,
        agreeing: approval_threshold,
        anchors,
        auditors,
        parameters,
    })
}

pub(crate) fn write_member(writer: &mut Writer, member: &Member) {
    writer.map(3).uint(0).text(&member.name).uint(1).text(&member.address);
    writer.uint(2).bytes(member.identity.as_bytes());
}

pub(crate) fn read_member(reader: &mut Reader<'_>) -> Result<Member, Error> {
    let mut map = reader.map()?;
    map.key(reader, 0)?;
    let name = read_printable_text(reader, "a member's name", 1..=63)?;
    map.key(reader, 1)?;
    let address = read_printable_text(reader, "a member's address", 1..=255)?;
    map.key(reader, 2)?;
    let identity = read_key(reader, || format!("the identity of member {name:?}"))?;
    map.finish(reader)?;
    Ok(Member { name, address, identity })
}

fn read_key(reader: &mut Reader<'_>, label: impl Fn() -> String) -> Result<VerifyingKey, Error> {
    let bytes = reader.bytes32("an Ed25519 key")?;
    // Accept only the canonical encoding: under a second one, the same key could count as two members.
    match cert_chain::Ed25519PublicKey::from_bytes(&bytes) {
        Ok(key) => Ok(*key.as_dalek()),
        Err(_) => Err(Error::Key { what: label() }),
    }
}

fn read_keys(reader: &mut Reader<'_>, label: &str) -> Result<Vec<VerifyingKey>, Error> {
    let count = reader.array("the keys", MAX_KEYS)?;
    (0..count).map(|index| read_key(reader, || format!("{label} {index}"))).collect()
}

fn read_parameters(reader: &mut Reader<'_>) -> Result<Parameters, cbor::Error> {
    let mut map = reader.map()?;
    let mut read_number = |key, label, expected, range: RangeInclusive<u64>| {
        map.key(reader, key)?;
        let found = reader.uint()?;
        if range.contains(&found) { Ok(found) } else { Err(value_error(label, expected, found)) }
    };
    let skew = read_number(0, "the skew", "1 ms to 1 hour", 1..=3_600_000)?;
    let grace = read_number(1, "the grace", "at most a day", 0..=86_400_000)?;
    let shortest = read_number(2, "the shortest lifetime", "1 second to 90 days", 1..=7_776_000)?;
    let longest = read_number(3, "the longest lifetime", "1 second to 90 days", 1..=7_776_000)?;
    let level = read_number(4, "the feature level", "1 to 65535", 1..=65_535)?;
    let retention = read_number(5, "the retention", "1 second to 100 years", 1..=3_155_760_000)?;
    map.finish(reader)?;
    Ok(Parameters {
        skew: Span::from_millis(skew),
        grace: Span::from_millis(grace),
        shortest_lifetime: Span::from_seconds(shortest),
        longest_lifetime: Span::from_seconds(longest),
        feature_level: level as u16,
        retention: Span::from_seconds(retention),
    })
}

#[cfg(test)]
mod tests {
    use crate::cluster::trust::Trust;
    use crate::test_vectors::load;

    #[test]
    fn share_keys_are_computed_lazily_and_once() {
        let file = load("trust.json").into_iter().find(|vector| vector.name == "three-views").unwrap();
        let trust = Trust::parse(&file.bytes("trust")).unwrap();
        for epoch in 0..3 {
            assert!(trust.view_of(epoch).unwrap().share_keys.get().is_none(), "epoch {epoch}");
        }
        let (view, clone) = (trust.view(), trust.view().clone());
        assert_eq!(view.share_keys().len(), view.quorum().n());
        assert!(clone.share_keys.get().is_some());
    }
}
