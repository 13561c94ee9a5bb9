//! Changes: the operators' signed request to reconfigure a cluster with other members or rules, or to refresh its
//! members' key shares.
//!
//! # Specification
//!
//! A **change** names the [view](cluster_config) that it replaces, and describes the next one as a
//! [proposal](bootstrap_proposal), that is, without the commitment to the key. The quorum of operators that the old
//! view requires signs the change's digest; if there are no operators, a quorum of its members does. The new members
//! then receive shares of the existing key ([`crate::key_ceremony::Resharing`]). With their commitment, the proposal
//! becomes the next view.
//!
//! At least `q` old members, identified by their identity keys, must stay:
//!
//! - new shares are made from `q` old ones, which only old members that stay can deal;
//! - whatever a quorum had on disk is held by an honest member that stays, because the `q` that hold it and the `q`
//!   that stay overlap in at least `2q − n ≥ f + 1` members.
//!
//! So a cluster of four servers can replace one at a time. Replacing more requires several changes.
//!
//! If too few servers are left to sign, the change names the time of the **loss**: the latest time at which a server of
//! the old view can have been running. The new members then sign the next view themselves, with their new shares. Mails
//! created up to twice the clock skew after the loss are never decided ([`Change::frozen_until`]), because the lost
//! servers may have decided them without leaving a record. Servers go by the time at which they get their new
//! shares, if that is later.
//!
//! # Guarantees
//!
//! - A change that [`ApprovedChange::agreed`] returns was signed by enough distinct operators of the view that it
//!   replaces (vectors `change.json`; test `a_change_needs_the_views_approval_threshold`).
//! - A change is bound to one view of one cluster, so it can't be replayed later (test
//!   `a_change_is_good_for_one_view_only`).
//! - Nothing that lost servers can have decided is decided again ([`Change::frozen_until`]; test
//!   `mails_from_before_a_disaster_stay_undecided`).
//! - Cluster and key stay the same: [`Change::view`] makes no view with another key (test
//!   `the_next_view_has_the_same_cluster_and_key`).

use std::collections::BTreeMap;

use ed25519_dalek::SigningKey;

use crate::cluster::bootstrap_proposal::{self, Proposal, ProposedClusterConfig};
use crate::cluster::cluster_config::{self, View};
use crate::cluster::trust::Trust;
use crate::cluster::upgrade;
use crate::crypto::cert_chain::key_id;
use crate::crypto::cose::{self, Payload, Signed};
use crate::crypto::merkle;
use crate::crypto::threshold_signing::{PolynomialCommitment, PublicKey};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::feature_level::FeatureLevel;
use crate::encoding::ids::{ClusterId, Digest, KeyId, Timestamp};

const TAG: &str = "fairpost/change/v1";
const APPROVED_TAG: &str = "fairpost/approved-change/v1";
/// At least as many as a view has operators, or members.
const MAX_APPROVALS: u64 = 64;

/// The largest change that is accepted, with its approvals.
pub(crate) const MAX_BYTES: usize = cluster_config::MAX_BYTES + 32 * 1024;

/// Why a change is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the configuration change file has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid configuration change: {0}")]
    Cbor(#[from] cbor::Error),
    /// The proposed next view is invalid.
    #[error("invalid configuration change: {0}")]
    Proposal(#[from] bootstrap_proposal::Error),
    /// It is for another cluster.
    #[error("the configuration change is for cluster {found}, but this cluster is {expected}")]
    Cluster {
        /// This cluster.
        expected: ClusterId,
        /// The cluster that the change names.
        found: ClusterId,
    },
    /// It renames the cluster, which is not allowed.
    #[error("the configuration change renames the cluster to {found:?}, but its name must stay {expected:?}")]
    Name {
        /// The cluster's name.
        expected: String,
        /// The name in the change.
        found: String,
    },
    /// It replaces a view that this cluster never had.
    #[error(
        "the configuration change is based on configuration {found}, but this cluster has a different one in epoch \
         {epoch}"
    )]
    View {
        /// The epoch that it would end.
        epoch: u32,
        /// The view that it names.
        found: Digest,
    },
    /// The view that it replaces is no longer, or not yet, the newest.
    #[error(
        "the configuration change leads to epoch {found}, but the next epoch is {expected}: propose a new change"
    )]
    Epoch {
        /// The next epoch.
        expected: u32,
        /// The one that it leads to.
        found: u32,
    },
    /// Too few old members stay.
    #[error(
        "only {found} of the old members stay after the change, but {needed} are required to transfer the key and the \
         evidence: replace fewer at a time"
    )]
    Staying {
        /// The old quorum.
        needed: usize,
        /// How many stay.
        found: usize,
    },
    /// It has expired.
    #[error("the configuration change expired at {until}, and the time is {at}: propose a new one")]
    Late {
        /// When it expired.
        until: Timestamp,
        /// When it was to be applied.
        at: Timestamp,
    },
    /// This program does not know the level.
    #[error(
        "the configuration change is for feature level {found}, but this program supports only up to {}: upgrade it",
        FeatureLevel::NEWEST
    )]
    Unknown {
        /// The level.
        found: u16,
    },
    /// The new shares are of another key.
    #[error("the new shares belong to the public key {found}, but the cluster's key is {expected}")]
    Key {
        /// The cluster's key.
        expected: PublicKey,
        /// The other one.
        found: PublicKey,
    },
    /// The change results in an invalid view.
    #[error("invalid configuration change: {0}")]
    Next(#[from] cluster_config::Error),
    /// An approval is not well-formed, or its signature does not verify.
    #[error("invalid approval of a configuration change: {0}")]
    Cose(#[from] cose::Error),
    /// An approval is for another change.
    #[error("the approval is for change {found}, but this configuration change is {expected}")]
    Other {
        /// The digest of this change.
        expected: Digest,
        /// What was approved.
        found: Digest,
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
    #[error(
        "key {found} is not one of the {expected} keys that may approve a configuration change of this cluster"
    )]
    Stranger {
        /// The number of authorized keys.
        expected: usize,
        /// Who signed.
        found: KeyId,
    },
    /// It has too few approvals.
    #[error("the configuration change has only {found} approvals, but {expected} are required")]
    TooFew {
        /// The number that the view requires.
        expected: usize,
        /// The number of approvals.
        found: usize,
    },
}

/// A well-formed change. [`Change::check`] verifies that it is a valid successor of a cluster's view.
#[derive(Clone, Debug)]
pub struct Change {
    bytes: Vec<u8>,
    digest: Digest,
    cluster: ClusterId,
    replaced_view_digest: Digest,
    epoch: u32,
    valid_until: Timestamp,
    next_config: Proposal,
    lost_at: Option<Timestamp>,
}

impl Change {
    /// Creates a change from this cluster's newest view to `next`. `valid_until` counts in whole seconds.
    ///
    /// # Errors
    ///
    /// Those of [`Change::check`].
    pub fn new(trust: &Trust, next: ProposedClusterConfig, valid_until: Timestamp) -> Result<Self, Error> {
        Self::build(trust, next, valid_until, None)
    }

    /// Like [`Change::new`], for disaster recovery when too few servers are left. None of the servers has run after
    /// `lost_at`, which is in whole seconds.
    ///
    /// # Errors
    ///
    /// Those of [`Change::check`].
    pub fn after_loss(
        trust: &Trust,
        next: ProposedClusterConfig,
        valid_until: Timestamp,
        lost_at: Timestamp,
    ) -> Result<Self, Error> {
        Self::build(trust, next, valid_until, Some(lost_at))
    }

    fn build(
        trust: &Trust,
        next: ProposedClusterConfig,
        valid_until: Timestamp,
        lost_at: Option<Timestamp>,
    ) -> Result<Self, Error> {
        let (view, next) = (trust.view(), Proposal::new(&cluster_name(trust), next)?);
        let mut writer = Writer::new();
        writer.map(7).uint(0).text(TAG).uint(1).bytes(view.cluster().as_bytes());
        writer.uint(2).bytes(view.digest().as_bytes()).uint(3).uint(u64::from(view.epoch()) + 1);
        writer.uint(4).uint(valid_until.seconds()).uint(5).bytes(next.bytes());
        match lost_at {
            Some(lost_at) => writer.uint(6).uint(lost_at.seconds()),
            None => writer.uint(6).null(),
        };
        let change = Self::parse(&writer.finish())?;
        change.check(trust)?;
        Ok(change)
    }

    /// Parses the canonical encoding of a change.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = size_limited_reader(bytes)?;
        let mut map = reader.map()?;
        map.tagged(&mut reader, TAG)?;
        map.key(&mut reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(&mut reader, 2)?;
        let view = Digest::new(reader.bytes32("the view's digest")?);
        map.key(&mut reader, 3)?;
        let epoch = match cbor_fields::read_epoch(&mut reader)? {
            0 => {
                let (what, expected, found) = ("the next epoch", "1 or more", 0.to_string());
                return Err(cbor::Error::Value { what, expected, found }.into());
            }
            epoch => epoch,
        };
        map.key(&mut reader, 4)?;
        let valid_until = cbor_fields::read_seconds(&mut reader, "the end of the change")?;
        map.key(&mut reader, 5)?;
        let next_config = Proposal::parse(reader.bytes()?)?;
        map.key(&mut reader, 6)?;
        let lost_at = if reader.null() {
            None
        } else {
            Some(cbor_fields::read_seconds(&mut reader, "the time of the loss")?)
        };
        map.finish(&reader)?;
        reader.finish()?;
        let digest = Digest::of_parts(&[TAG.as_bytes(), bytes]);
        Ok(Self {
            bytes: bytes.to_vec(),
            digest,
            cluster,
            replaced_view_digest: view,
            epoch,
            valid_until,
            next_config,
            lost_at,
        })
    }

    /// Its bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// SHA-256("fairpost/change/v1" ‖ change): what operators sign, and what everything in its resharing is bound to.
    pub const fn digest(&self) -> Digest {
        self.digest
    }

    /// The cluster.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The epoch to which it leads.
    pub const fn epoch(&self) -> u32 {
        self.epoch
    }

    /// The last second in which it is valid.
    pub const fn until(&self) -> Timestamp {
        self.valid_until
    }

    /// The proposed next view, without the commitment.
    pub const fn next(&self) -> &Proposal {
        &self.next_config
    }

    /// In a disaster recovery, the latest time at which servers of the old view can have been running.
    pub const fn loss(&self) -> Option<Timestamp> {
        self.lost_at
    }

    /// In a disaster recovery, the start of the next epoch. Mails created up to that time are never decided, because
    /// the lost servers may have decided them: an entry's time can be one skew ahead of their clocks, and a mail's
    /// creation time one skew ahead of its entry.
    ///
    /// # Errors
    ///
    /// Those of [`Change::check`].
    pub fn frozen_until(&self, trust: &Trust) -> Result<Option<Timestamp>, Error> {
        let skew = self.check(trust)?.parameters().skew;
        // Round up, so that all mails created in the same second belong to one epoch.
        let round_up =
            |time: Timestamp| Timestamp::from_seconds(time.millis().div_ceil(1000)).unwrap_or(time);
        Ok(self.lost_at.map(|lost_at| round_up(lost_at.plus(skew).plus(skew))))
    }

    /// Checks the change, and returns the view that it replaces.
    ///
    /// # Errors
    ///
    /// If the cluster is another one or never had this view, or if too few old members stay.
    pub fn check<'t>(&self, trust: &'t Trust) -> Result<&'t View, Error> {
        let (expected, found) = (trust.cluster(), self.cluster);
        if expected != found {
            return Err(Error::Cluster { expected, found });
        }
        let (epoch, found) = (self.epoch - 1, self.replaced_view_digest);
        let view = trust.view_of(epoch).filter(|view| view.digest() == found);
        let view = view.ok_or(Error::View { epoch, found })?;
        let (expected, found) = (cluster_name(trust), self.next_config.name());
        if expected != found {
            return Err(Error::Name { expected, found: found.to_owned() });
        }
        let (needed, found) = (view.quorum().q(), self.old_member_indices(view).flatten().count());
        if found < needed { Err(Error::Staying { needed, found }) } else { Ok(view) }
    }

    /// Checks that the change can be applied at the time `at`.
    ///
    /// # Errors
    ///
    /// If it has expired, was superseded by another change, or is for an unknown level.
    pub fn check_now(&self, trust: &Trust, at: Timestamp) -> Result<(), Error> {
        let (expected, found) = (trust.view().epoch().saturating_add(1), self.epoch);
        if expected != found {
            return Err(Error::Epoch { expected, found });
        }
        if at.seconds() > self.valid_until.seconds() {
            return Err(Error::Late { until: self.valid_until, at });
        }
        let found = self.next_config.draft().parameters.feature_level;
        // A change that was half signed at a lower level must still end: all known numbers have the same rules.
        FeatureLevel::new(found).map(drop).ok_or(Error::Unknown { found })
    }

    /// For each new member, its index in the old view, if it was a member there with the same identity key.
    pub(crate) fn old_member_indices<'a>(&'a self, view: &'a View) -> impl Iterator<Item = Option<u16>> + 'a {
        let members = self.next_config.members().iter();
        members.map(|member| view.member_by_key(member.key_id()).map(|(index, _)| index))
    }

    /// Builds the next view from the resharing's commitment and the final size and root of the old view's log.
    ///
    /// # Errors
    ///
    /// If the change is not a valid successor, or the commitment is to another key.
    pub fn view(
        &self,
        trust: &Trust,
        commitment: PolynomialCommitment,
        log_size: u64,
        log_root: Digest,
    ) -> Result<View, Error> {
        let old_view = self.check(trust)?;
        let (expected, found) = (trust.public_key(), commitment.public_key());
        if expected != found {
            return Err(Error::Key { expected, found });
        }
        Ok(old_view.successor(self.next_config.draft().clone().with(commitment), log_size, log_root)?)
    }

    /// Builds the next view in a disaster recovery. It links to an empty log, because the end of the old log is
    /// unknown.
    ///
    /// # Errors
    ///
    /// Those of [`Change::view`].
    pub fn view_after_loss(&self, trust: &Trust, commitment: PolynomialCommitment) -> Result<View, Error> {
        self.view(trust, commitment, 0, merkle::empty_root())
    }

    /// Whether the newest view in `trust` is the result of this change.
    pub fn leads_to(&self, trust: &Trust) -> bool {
        let view = trust.view();
        let commitment = view.constitution().commitment.clone();
        view.previous().is_some_and(|link| {
            // A recovery must link to the empty log, because the view of an abandoned key refresh can have the same
            // members.
            let expected = match self.lost_at {
                Some(_) => self.view_after_loss(trust, commitment),
                None => self.view(trust, commitment, link.log_size, link.log_root),
            };
            expected.is_ok_and(|expected| expected.digest() == view.digest())
        })
    }
}

/// The cluster's name, which its genesis has.
fn cluster_name(trust: &Trust) -> String {
    trust.view_of(0).and_then(View::cluster_name).unwrap_or_default()
}

fn size_limited_reader(bytes: &[u8]) -> Result<Reader<'_>, Error> {
    let found = bytes.len();
    if found > MAX_BYTES { Err(Error::TooLarge { found }) } else { Ok(Reader::new(bytes)) }
}

/// The payload that an operator signs to approve a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeApproval {
    /// The change.
    pub change: Digest,
}

impl Payload for ChangeApproval {
    const TYP: &'static str = "application/vnd.fairpost.change-approval+cose";
    const TAG: &'static str = "fairpost/change-approval/v1";
    const KEYS: usize = 2;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        Ok(Self { change: Digest::new(reader.bytes32("the change's digest")?) })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.change.as_bytes());
    }
}

/// A change with approvals, perhaps not enough yet.
#[derive(Clone, Debug)]
pub struct ApprovedChange {
    change: Change,
    approvals: BTreeMap<KeyId, Signed<ChangeApproval>>,
}

impl ApprovedChange {
    /// A change that nobody has approved yet.
    pub const fn new(change: Change) -> Self {
        Self { change, approvals: BTreeMap::new() }
    }

    /// Parses the canonical encoding. An approval of another change is [`Error::Other`]. No signature is checked yet.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = size_limited_reader(bytes)?;
        let mut map = reader.map()?;
        map.tagged(&mut reader, APPROVED_TAG)?;
        map.key(&mut reader, 1)?;
        let mut approved = Self::new(Change::parse(reader.bytes()?)?);
        map.key(&mut reader, 2)?;
        for _ in 0..reader.array("the approvals", MAX_APPROVALS)? {
            let approval = Signed::<ChangeApproval>::parse(reader.bytes()?)?;
            let (expected, found) = (approved.change.digest, approval.payload().change);
            if expected != found {
                return Err(Error::Other { expected, found });
            }
            let found = *approval.signer();
            if let Some((last, _)) = approved.approvals.last_key_value().filter(|(last, _)| **last >= found) {
                return Err(Error::Order { last: *last, found });
            }
            approved.approvals.insert(found, approval);
        }
        map.finish(&reader)?;
        reader.finish()?;
        Ok(approved)
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(3).uint(0).text(APPROVED_TAG).uint(1).bytes(&self.change.bytes);
        writer.uint(2).array(self.approvals.len());
        for approval in self.approvals.values() {
            writer.bytes(approval.bytes());
        }
        writer.finish()
    }

    /// Adds an approval signed with this key.
    ///
    /// # Errors
    ///
    /// If the change is not a valid successor, or this key is not authorized to approve it ([`Error::Stranger`]).
    pub fn approve(&mut self, trust: &Trust, key: &SigningKey) -> Result<(), Error> {
        let (signers, _) = upgrade::signers(self.change.check(trust)?);
        let (public_key, signer) = (key.verifying_key(), key_id(&key.verifying_key()));
        if !signers.contains(&public_key) {
            return Err(Error::Stranger { expected: signers.len(), found: signer });
        }
        let approval = ChangeApproval { change: self.change.digest };
        self.approvals.insert(signer, Signed::sign(approval, signer, key));
        Ok(())
    }

    /// Adds the approvals that another copy of the same change has.
    ///
    /// # Errors
    ///
    /// If they are for another change.
    pub fn merge(&mut self, other: Self) -> Result<(), Error> {
        let (expected, found) = (self.change.digest, other.change.digest);
        if expected != found {
            return Err(Error::Other { expected, found });
        }
        self.approvals.extend(other.approvals);
        Ok(())
    }

    /// The change, whether or not enough approved.
    pub const fn change(&self) -> &Change {
        &self.change
    }

    /// The claimed signers of its approvals, unverified.
    pub fn approvers(&self) -> impl Iterator<Item = KeyId> {
        self.approvals.keys().copied()
    }

    /// Returns the change, if it is a valid successor of the view that it replaces, and has enough of the approvals
    /// that this view requires. [`Change::check_now`] checks whether it can still be applied.
    ///
    /// # Errors
    ///
    /// Those of [`Change::check`]; and if a signature does not verify or is by an unauthorized key, or there are too
    /// few.
    pub fn agreed(&self, trust: &Trust) -> Result<&Change, Error> {
        let (signers, threshold) = upgrade::signers(self.change.check(trust)?);
        for (signer_id, approval) in &self.approvals {
            let signer = signers.iter().find(|key| key_id(key) == *signer_id);
            let signer = signer.ok_or(Error::Stranger { expected: signers.len(), found: *signer_id })?;
            approval.verify(signer)?;
        }
        let found = self.approvals.len();
        if found < threshold { Err(Error::TooFew { expected: threshold, found }) } else { Ok(&self.change) }
    }
}

#[cfg(test)]
mod tests;
