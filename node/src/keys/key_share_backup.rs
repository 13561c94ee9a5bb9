//! An offline backup of a member's key share and identity key, encrypted with a passphrase or the operators' keys.
//!
//! # Specification
//!
//! `share-copy` in fairpost.cddl. The identity key and the share, 32 bytes each, are encrypted as an age file for one
//! passphrase, or as an [`Escrow`].
//!
//! # Guarantees
//!
//! A restored share can take part in a resharing, but never signs, because what the member has signed since the backup
//! is unknown ([`KeyShareFile::create_to_deal`](super::KeyShareFile::create_to_deal); test
//! `a_share_from_a_backup_never_signs`).

use ed25519_dalek::SigningKey;
use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::ids::ClusterId;
use fairpost_proto::key_share_escrow::{self, Escrow, OperatorKeyShare};
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::KeyShare;
use fairpost_proto::vote;
use fairpost_witness::keys::{GuardedShare, IdentityKey, backup_content};

use super::passphrase::{self, Passphrase};

const TAG: &str = "fairpost/share-copy/v1";
/// The label in the first line of a backup file.
pub const LABEL: &str = "FAIRPOST SHARE COPY";
/// The label of an operator's part of a backup's key.
pub const PART_LABEL: &str = "FAIRPOST KEY PART";
/// The name of the file into which a share is restored. The server erases it once the next epoch has begun.
pub const RESTORED_SHARE: &str = "before.share.toml";

/// Why a backup cannot be created or opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the key share backup is damaged: {0}")]
    Cbor(#[from] cbor::Error),
    #[error("the key share backup belongs to cluster {found}, but this cluster is {expected}")]
    Cluster { expected: ClusterId, found: ClusterId },
    #[error(
        "the key share backup is from epoch {found}, but the cluster is in epoch {expected}, whose reconfiguration \
         replaced all key shares. If no newer backups are left, see \
         docs/operating/recovery.md#only-stale-share-backups-are-left"
    )]
    Epoch { expected: u32, found: u32 },
    #[error(
        "the key share backup is from epoch {found}, but the cluster is in epoch {expected} according to your trust \
         file: use a newer one, such as cluster.trust in the latest evidence backup"
    )]
    OldTrust { expected: u32, found: u32 },
    #[error(transparent)]
    Passphrase(#[from] passphrase::Error),
    #[error(transparent)]
    Escrow(#[from] key_share_escrow::Error),
    #[error("the key share backup is encrypted with a passphrase, not with the operators' keys")]
    UnderPassphrase,
    #[error(
        "the key share backup is encrypted with the operators' keys, not with a passphrase: each operator must run \
         `fairpostctl share key-part`"
    )]
    UnderOperators,
    #[error("the backup does not contain a member's identity key and key share")]
    Content,
}

/// The key that decrypts a backup.
#[derive(Clone, Copy)]
pub enum BackupKey<'a> {
    Passphrase(&'a Passphrase),
    /// The key parts of a quorum of operators.
    Parts(&'a [OperatorKeyShare]),
}

pub struct EncryptedKeyShareBackup {
    cluster: ClusterId,
    epoch: u32,
    encrypted: Vec<u8>,
}

impl EncryptedKeyShareBackup {
    /// Encrypts this identity key and share for the view's epoch, with the passphrase or, without one, for the view's
    /// operators.
    ///
    /// # Errors
    ///
    /// If it can't be encrypted.
    pub fn new(
        view: &View,
        identity: &SigningKey,
        share: &KeyShare,
        passphrase: Option<&Passphrase>,
    ) -> Result<Self, Error> {
        let secret = backup_content(identity, share);
        let (member, _) = view.member_by_key(key_id(&identity.verifying_key())).ok_or(Error::Content)?;
        let encrypted = match passphrase {
            Some(passphrase) => passphrase.encrypt(&secret)?,
            None => Escrow::seal(view, member, &secret, &mut os_rng())?.to_bytes(),
        };
        Ok(Self { cluster: view.cluster(), epoch: view.epoch(), encrypted })
    }

    /// Like [`Self::new`] without a passphrase, for a running server.
    pub(crate) fn for_operators(
        view: &View,
        identity: &IdentityKey,
        share: &GuardedShare,
    ) -> Result<Self, Error> {
        let encrypted = identity.escrow(view, share).ok_or(Error::Content)??.to_bytes();
        Ok(Self { cluster: view.cluster(), epoch: view.epoch(), encrypted })
    }

    /// The canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(4).uint(0).text(TAG).uint(1).bytes(self.cluster.as_bytes());
        writer.uint(2).uint(u64::from(self.epoch)).uint(3).bytes(&self.encrypted).finish()
    }

    /// Parses a backup without decrypting it.
    ///
    /// # Errors
    ///
    /// If the bytes are not a backup.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, TAG)?;
        map.key(&mut reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(&mut reader, 2)?;
        let epoch = vote::read_epoch(&mut reader)?;
        map.key(&mut reader, 3)?;
        let encrypted = reader.bytes()?.to_vec();
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { cluster, epoch, encrypted })
    }

    /// Checks that the backup belongs to this view, and returns its escrow, or `None` if it is encrypted with a
    /// passphrase.
    fn escrow(&self, view: &View) -> Result<Option<Escrow>, Error> {
        if self.cluster != view.cluster() {
            return Err(Error::Cluster { expected: view.cluster(), found: self.cluster });
        }
        if self.epoch > view.epoch() {
            return Err(Error::OldTrust { expected: view.epoch(), found: self.epoch });
        }
        if self.epoch < view.epoch() {
            return Err(Error::Epoch { expected: view.epoch(), found: self.epoch });
        }
        Ok((!Passphrase::is_encrypted(&self.encrypted))
            .then(|| Escrow::parse(&self.encrypted))
            .transpose()?)
    }

    pub(crate) const fn epoch(&self) -> u32 {
        self.epoch
    }

    /// The member that the backup names, unauthenticated, or `None` if it is encrypted with a passphrase.
    ///
    /// # Errors
    ///
    /// If the backup is malformed, or belongs to another cluster or epoch.
    pub fn escrowed_member<'v>(&self, view: &'v View) -> Result<Option<&'v Member>, Error> {
        let member = |escrow: Escrow| view.members().get(usize::from(escrow.member())).ok_or(Error::Content);
        self.escrow(view)?.map(member).transpose()
    }

    /// This operator's part of the backup's key, and the member whose backup it is.
    ///
    /// # Errors
    ///
    /// If the key is not an operator's, or the backup is encrypted with a passphrase or belongs to another cluster or
    /// epoch.
    pub fn key_part<'v>(
        &self,
        view: &'v View,
        operator: &SigningKey,
    ) -> Result<(OperatorKeyShare, &'v Member), Error> {
        let escrow = self.escrow(view)?.ok_or(Error::UnderPassphrase)?;
        let member = view.members().get(usize::from(escrow.member())).ok_or(Error::Content)?;
        Ok((escrow.part(view, operator)?, member))
    }

    /// Decrypts the identity key and the share, and checks that they belong to a member of this view.
    ///
    /// # Errors
    ///
    /// If the key is wrong, or the backup belongs to another cluster or epoch.
    pub fn open(&self, view: &View, key: BackupKey<'_>) -> Result<(SigningKey, KeyShare), Error> {
        let secret = match (self.escrow(view)?, key) {
            (None, BackupKey::Passphrase(passphrase)) => passphrase.decrypt(&self.encrypted)?,
            (None, BackupKey::Parts(_)) => return Err(Error::UnderPassphrase),
            (Some(_), BackupKey::Passphrase(_)) => return Err(Error::UnderOperators),
            (Some(escrow), BackupKey::Parts(parts)) => escrow.open(view, parts)?,
        };
        let (identity, share) = secret.split_first_chunk::<32>().ok_or(Error::Content)?;
        let identity = SigningKey::from_bytes(identity);
        let share = share.try_into().ok().and_then(|share| KeyShare::from_bytes(share).ok());
        let share = share.ok_or(Error::Content)?;
        let member = view.member_by_key(key_id(&identity.verifying_key()));
        let expected = member.and_then(|(index, _)| view.share_keys().get(usize::from(index)).copied());
        if expected == Some(share.public_share()) { Ok((identity, share)) } else { Err(Error::Content) }
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::armor;

    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn a_backup_decrypts_for_its_own_epoch() {
        let (world, right) = (TestSigners::new(), Passphrase::new(b"right").unwrap());
        let backup =
            EncryptedKeyShareBackup::new(&world.view, &world.identities[1], &world.shares[1], Some(&right))
                .unwrap();
        let text = armor::encode(LABEL, &backup.to_bytes());
        let read = |text: &str| EncryptedKeyShareBackup::parse(&armor::decode(LABEL, text).unwrap());
        let (identity, share) =
            read(&text).unwrap().open(&world.view, BackupKey::Passphrase(&right)).unwrap();
        assert_eq!(identity.to_bytes(), world.identities[1].to_bytes());
        assert_eq!(*share.to_bytes(), *world.shares[1].to_bytes());

        let wrong = Passphrase::new(b"wrong").unwrap();
        let open_error = |backup: EncryptedKeyShareBackup, passphrase| {
            backup.open(&world.view, BackupKey::Passphrase(passphrase)).map(drop).unwrap_err().to_string()
        };
        assert!(open_error(read(&text).unwrap(), &wrong).contains("wrong passphrase"));
        let later = EncryptedKeyShareBackup { epoch: 1, ..read(&text).unwrap() };
        assert!(open_error(later, &right).contains("from epoch 1, but the cluster is in epoch 0"));
        let other = EncryptedKeyShareBackup { cluster: ClusterId::new([9; 32]), ..read(&text).unwrap() };
        assert!(open_error(other, &right).contains("to cluster 0909"));
        let mixed =
            EncryptedKeyShareBackup::new(&world.view, &world.identities[1], &world.shares[2], Some(&right))
                .unwrap();
        assert!(open_error(mixed, &right).contains("does not contain"));
        let bytes = backup.to_bytes();
        assert!(EncryptedKeyShareBackup::parse(&bytes[..bytes.len() - 1]).is_err());
    }
}
