//! Upgrades: the operators' signed approval to raise the cluster's [`FeatureLevel`].
//!
//! # Specification
//!
//! The quorum of operators that the view requires signs the new level; if there are no operators, a quorum of the
//! members does. Their approvals enter the log as one command, and from the next entry on all servers apply the rules
//! of that level.
//!
//! # Guarantees
//!
//! [`ApprovedUpgrade::agreed`] returns only a level that enough distinct signers of exactly this view have signed
//! (vectors `upgrade.json`).

use std::collections::BTreeMap;

use ed25519_dalek::{SigningKey, VerifyingKey};

use crate::cluster::cluster_config::View;
use crate::crypto::cert_chain::key_id;
use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::feature_level::FeatureLevel;
use crate::encoding::ids::{ClusterId, KeyId};

/// At least as many as a view has operators, or members.
const MAX_APPROVALS: u64 = 64;

/// Why an upgrade is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid cluster upgrade: {0}")]
    Cbor(#[from] cbor::Error),
    /// An approval is not well-formed, or its signature does not verify.
    #[error("invalid approval of a cluster upgrade: {0}")]
    Cose(#[from] cose::Error),
    /// An approval is for another upgrade.
    #[error("the approval is for the cluster upgrade {found:?}, expected {expected:?}")]
    Other {
        /// The expected value.
        expected: Upgrade,
        /// The value found.
        found: Upgrade,
    },
    /// The approvals are not sorted by key, or one occurs twice.
    #[error(
        "the approvals must be sorted by signing key, without duplicates, but key {found} follows key {last}"
    )]
    Order {
        /// The preceding key.
        last: KeyId,
        /// The key that is out of order.
        found: KeyId,
    },
    /// An approval is signed by an unauthorized key.
    #[error("key {found} is not one of the {expected} keys that may approve an upgrade of this cluster")]
    Stranger {
        /// The number of authorized keys.
        expected: usize,
        /// Who signed.
        found: KeyId,
    },
    /// It has too few approvals.
    #[error("the upgrade has only {found} approvals, but {expected} are required")]
    TooFew {
        /// The number that the view requires.
        expected: usize,
        /// The number of approvals.
        found: usize,
    },
    /// This program does not know the level.
    #[error(
        "the upgrade is to feature level {found}, but this program supports only up to {}: install a newer version",
        FeatureLevel::NEWEST
    )]
    Unknown {
        /// The level.
        found: u16,
    },
}

/// The payload that is signed to approve an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The new feature level.
    pub level: u16,
}

impl Upgrade {
    /// The upgrade of this view's cluster to this level.
    pub const fn new(view: &View, level: FeatureLevel) -> Self {
        Self { cluster: view.cluster(), epoch: view.epoch(), level: level.get() }
    }
}

impl Payload for Upgrade {
    const TYP: &'static str = "application/vnd.fairpost.upgrade+cose";
    const TAG: &'static str = "fairpost/upgrade/v1";
    const KEYS: usize = 4;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let epoch = cbor_fields::read_epoch(reader)?;
        map.key(reader, 3)?;
        let number = reader.uint()?;
        let level = u16::try_from(number).map_err(|_| cbor::Error::Value {
            what: "the level",
            expected: "16 bits",
            found: number.to_string(),
        })?;
        Ok(Self { cluster, epoch, level })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer.uint(3).uint(u64::from(self.level));
    }
}

/// An upgrade with approvals, perhaps not enough yet.
#[derive(Clone, Debug)]
pub struct ApprovedUpgrade {
    upgrade: Upgrade,
    approvals: BTreeMap<KeyId, Signed<Upgrade>>,
}

impl ApprovedUpgrade {
    /// Creates it with one approval, signed with this key.
    pub fn new(upgrade: Upgrade, key: &SigningKey) -> Self {
        let signer = key_id(&key.verifying_key());
        Self { upgrade, approvals: BTreeMap::from([(signer, Signed::sign(upgrade, signer, key))]) }
    }

    /// What is approved.
    pub const fn upgrade(&self) -> &Upgrade {
        &self.upgrade
    }

    /// The claimed signers of its approvals, unverified.
    pub fn approvers(&self) -> impl Iterator<Item = KeyId> {
        self.approvals.keys().copied()
    }

    /// Adds the approvals that another copy has.
    ///
    /// # Errors
    ///
    /// If they are for another upgrade.
    pub fn merge(&mut self, other: Self) -> Result<(), Error> {
        let (expected, found) = (self.upgrade, other.upgrade);
        if expected != found {
            return Err(Error::Other { expected, found });
        }
        self.approvals.extend(other.approvals);
        Ok(())
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(self.approvals.len());
        for approval in self.approvals.values() {
            writer.bytes(approval.bytes());
        }
        writer.finish()
    }

    /// Parses the canonical encoding. No signature is checked yet.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let count = reader.array_from_one("the approvals", MAX_APPROVALS)?;
        let first = Signed::<Upgrade>::parse(reader.bytes()?)?;
        let mut approved = Self { upgrade: *first.payload(), approvals: BTreeMap::new() };
        let mut last_signer = *first.signer();
        approved.approvals.insert(last_signer, first);
        for _ in 1..count {
            let approval = Signed::<Upgrade>::parse(reader.bytes()?)?;
            let (expected, found) = (approved.upgrade, *approval.payload());
            if expected != found {
                return Err(Error::Other { expected, found });
            }
            let found = *approval.signer();
            if last_signer >= found {
                return Err(Error::Order { last: last_signer, found });
            }
            last_signer = found;
            approved.approvals.insert(found, approval);
        }
        reader.finish()?;
        Ok(approved)
    }

    /// The level to which this view's cluster upgrades, if there are enough authorized approvals.
    ///
    /// # Errors
    ///
    /// If it is for another view, a signer is unauthorized (`Stranger`), approvals are invalid or too few, or this
    /// program does not support the level (`Unknown`).
    pub fn agreed(&self, view: &View) -> Result<FeatureLevel, Error> {
        let expected = Upgrade { cluster: view.cluster(), epoch: view.epoch(), ..self.upgrade };
        if expected != self.upgrade {
            return Err(Error::Other { expected, found: self.upgrade });
        }
        let (signers, needed) = signers(view);
        for (signer_id, approval) in &self.approvals {
            let signer = signers.iter().find(|key| key_id(key) == *signer_id);
            let signer = signer.ok_or(Error::Stranger { expected: signers.len(), found: *signer_id })?;
            approval.verify(signer)?;
        }
        let found = self.approvals.len();
        if found < needed {
            return Err(Error::TooFew { expected: needed, found });
        }
        let found = self.upgrade.level;
        FeatureLevel::new(found).ok_or(Error::Unknown { found })
    }
}

/// Who may approve an upgrade, and how many must: operators, or members where there are no operators.
pub(crate) fn signers(view: &View) -> (Vec<VerifyingKey>, usize) {
    let config = view.constitution();
    if config.operators.is_empty() {
        let members = view.members().iter().map(|member| member.identity);
        return (members.collect(), view.quorum().q());
    }
    let threshold = usize::try_from(config.agreeing).unwrap_or(usize::MAX);
    (config.operators.clone(), threshold)
}
