//! A server's keys: its share of the cluster's key, passphrases, and its TLS key.
//!
//! The first share comes from a key [`key_ceremony`](crate::key_ceremony), later ones from resharing. Other modules see
//! only a [`KeyShareProvider`].

pub mod backup_record;
pub mod key_share_backup;
mod key_share_file;
mod missing_database_check;
mod passphrase;
pub(crate) mod secret_file;
mod tls_file;

use std::sync::Arc;

use fairpost_proto::threshold_signing::PolynomialCommitment;
use fairpost_witness::keys::GuardedShare;

pub use key_share_backup::{BackupKey, EncryptedKeyShareBackup};
pub use key_share_file::{Error, KeyShareFile};
pub use missing_database_check::expect_data;
pub(crate) use passphrase::Error as PassphraseError;
pub use passphrase::Passphrase;
pub use secret_file::{read_passphrase, read_private, read_private_pem, write_private};
pub(crate) use tls_file::load_credentials;
pub(crate) use tls_file::{TlsError, TlsFile};

/// Whether a member's key share is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyShareAvailability {
    /// The member has no share, or only a damaged one.
    Nothing,
    /// It is encrypted, and has not been unlocked.
    Locked,
    /// It is unlocked, or it was erased and is no longer needed.
    Open,
}

/// Access to the key share that a member got from a key ceremony.
pub trait KeyShareProvider: Send {
    fn commitment(&self) -> &PolynomialCommitment;
    /// Whether the share is missing, locked or unlocked.
    fn held(&self) -> KeyShareAvailability;
    /// What is wrong with this member's share, if it has none because that is damaged.
    fn damage(&self) -> Option<&str> {
        None
    }
    fn share(&self) -> Option<Arc<GuardedShare>>;
    /// Unlocks the share. Does nothing if it is already unlocked.
    fn unlock(&self, passphrase: Option<&Passphrase>) -> Result<(), Error>;
    /// Removes the share from memory until it is unlocked again.
    fn lock(&self);
    /// Destroys the share permanently, in memory and on disk.
    fn erase(&self) -> Result<(), Error>;

    /// Whether nothing is left of the share on disk.
    fn is_erased(&self) -> bool;

    fn epoch(&self) -> u32;
    /// The ID of the witness store to which the share is permanently bound; `None` before the share's first use.
    fn witness(&self) -> Option<[u8; 16]>;
    /// Binds the share to its witness store, durably, before its first use.
    fn bind(&mut self, witness: [u8; 16]) -> Result<(), Error>;
}

/// The provider for a member that was left out of the key ceremony, or whose share is damaged.
pub(crate) struct MissingKeyShare {
    pub commitment: PolynomialCommitment,
    /// What is wrong with its share, if there is one.
    pub damage: Option<String>,
}

impl KeyShareProvider for MissingKeyShare {
    fn commitment(&self) -> &PolynomialCommitment {
        &self.commitment
    }

    fn held(&self) -> KeyShareAvailability {
        KeyShareAvailability::Nothing
    }

    fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    fn share(&self) -> Option<Arc<GuardedShare>> {
        None
    }

    fn unlock(&self, _: Option<&Passphrase>) -> Result<(), Error> {
        Err(Error::NoShare)
    }

    fn lock(&self) {}

    fn erase(&self) -> Result<(), Error> {
        Ok(())
    }

    fn is_erased(&self) -> bool {
        self.damage.is_none()
    }

    fn epoch(&self) -> u32 {
        0
    }

    fn witness(&self) -> Option<[u8; 16]> {
        None
    }

    fn bind(&mut self, _: [u8; 16]) -> Result<(), Error> {
        Ok(())
    }
}
