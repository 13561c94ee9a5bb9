//! A server's key share: encrypting its file with a passphrase, and locking and unlocking it in the running server.
//!
//! # Guarantees
//!
//! A file is replaced atomically, synced, and read back as the server would read it. A passphrase is sent only to the
//! server that needs it, over TLS pinned to that server's identity.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ed25519_dalek::SigningKey;
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::{CloseShareRequest, OpenOldShareRequest, OpenShareRequest};
use fairpost_node::config::Config;
use fairpost_node::keys::{
    self, BackupKey, EncryptedKeyShareBackup, KeyShareFile, KeyShareProvider as _, Passphrase,
    key_share_backup,
};
use fairpost_node::reconfiguration::joining::{self, JoinStage};
use fairpost_proto::armor;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::key_share_escrow::OperatorKeyShare;
use fairpost_proto::threshold_signing::KeyShare;
use fairpost_proto::trust::Trust;
use tonic::Code;
use tonic::transport::Channel;
use zeroize::Zeroizing;

use crate::cluster::{admin_client, request_for_epoch};
use crate::operator::{self, OperatorCredentials};
use crate::status::explain;
use crate::{local_servers, settings};

/// Why an operation on a key share failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration, or a file that it names, cannot be used.
    #[error(transparent)]
    Settings(#[from] settings::Error),
    /// The share file cannot be used.
    #[error(transparent)]
    File(#[from] keys::Error),
    /// The share is already encrypted with a different passphrase.
    #[error(
        "the key share in {path} is already encrypted, and was not changed: {problem}; to change the passphrase, \
         first run `fairpostctl share open --decrypt-file`"
    )]
    Encrypted {
        /// The share's file.
        path: PathBuf,
        /// What is wrong with the passphrase.
        problem: String,
    },
    /// The node's identity key cannot be used.
    #[error(transparent)]
    Key(#[from] operator::Error),
    /// A file is not a share backup or a key part.
    #[error("{path}: {source}")]
    NoCopy { path: PathBuf, source: armor::Error },
    /// A share backup cannot be created or decrypted.
    #[error("{path}: {source}")]
    Copy { path: PathBuf, source: key_share_backup::Error },
    /// The node rejected the request.
    #[error("{name}: {problem}")]
    Refused { name: String, problem: String },
    /// The node does not answer.
    #[error("{name} does not answer: {problem}")]
    Silent {
        name: String,
        /// The connection error.
        problem: String,
    },
}

/// A server, and the credentials with which to administer it.
pub struct ServerAdminAccess {
    /// The epoch whose share is meant; `None` for the current one.
    epoch: Option<u32>,
    member: Member,
    operator: OperatorCredentials,
    timeout: Duration,
}

/// A server on this machine, with its share file.
pub struct LocalServerKeyShare {
    config: Config,
    trust: Trust,
    /// Whether the server is waiting for its epoch to start.
    is_joining: bool,
    /// The running server, addressed locally with its own identity key.
    pub door: ServerAdminAccess,
}

impl ServerAdminAccess {
    /// Addresses a member with an operator's credentials.
    pub fn new(member: &Member, operator: OperatorCredentials, timeout: Duration) -> Self {
        Self { member: member.clone(), operator, timeout, epoch: None }
    }

    /// Unlocks the share in the running node.
    ///
    /// # Errors
    ///
    /// [`Error::Silent`], or [`Error::Refused`] if the passphrase is wrong.
    pub async fn open(&self, passphrase: Option<&Passphrase>) -> Result<(), Error> {
        let passphrase = passphrase.map(|passphrase| passphrase.reveal().as_bytes().to_vec());
        let request = OpenShareRequest { passphrase: passphrase.unwrap_or_default() };
        self.admin_client()?
            .open_share(request_for_epoch(self.epoch, request))
            .await
            .map(drop)
            .map_err(|status| self.call_error(&status))
    }

    /// Locks the share, which clears it from the node's memory.
    ///
    /// # Errors
    ///
    /// [`Error::Silent`], [`Error::Refused`].
    pub async fn close(&self) -> Result<(), Error> {
        self.admin_client()?
            .close_share(request_for_epoch(self.epoch, CloseShareRequest {}))
            .await
            .map(drop)
            .map_err(|status| self.call_error(&status))
    }

    pub(crate) fn admin_client(&self) -> Result<AdminClient<Channel>, Error> {
        admin_client(&self.operator, &self.member, self.timeout)
            .map_err(|problem| self.unreachable_error(problem))
    }

    fn unreachable_error(&self, problem: String) -> Error {
        Error::Silent { name: self.member.name.clone(), problem }
    }

    pub(crate) fn call_error(&self, status: &tonic::Status) -> Error {
        let problem = explain(status);
        match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => self.unreachable_error(problem),
            _ => Error::Refused { name: self.member.name.clone(), problem },
        }
    }
}

impl LocalServerKeyShare {
    /// Loads the newest epoch of the local node with this configuration. Calls to it authenticate with its own identity
    /// key.
    ///
    /// # Errors
    ///
    /// If the node's files are inconsistent.
    pub fn open_newest(config: &Path, timeout: Duration) -> Result<Self, Error> {
        Self::with_settings(local_servers::load_newest(config)?, timeout)
    }

    /// Like [`Self::open_newest`], for the settings of one epoch.
    ///
    /// # Errors
    ///
    /// If the node's files are inconsistent.
    pub fn with_settings(config: Config, timeout: Duration) -> Result<Self, Error> {
        let config = settings::check(config)?;
        // A server that waits for its first epoch to begin is listed only in the change.
        let (trust, members, is_joining) = match joining::due(&config).map_err(settings::Error::from)? {
            JoinStage::Epoch(trust, change) => (trust, change.change().next().members().to_vec(), true),
            _ => {
                let trust = settings::own_trust(&config)?;
                let members = trust.view().members().to_vec();
                (trust, members, false)
            }
        };
        let (member, _) = settings::find_member_and_key(&config, &members, &config.trust)?;
        let admin_access = ServerAdminAccess {
            member: with_local_address(&config, member),
            operator: OperatorCredentials::open(&config.identity)?,
            timeout,
            epoch: Some(trust.view().epoch()),
        };
        Ok(Self { config, trust, is_joining, door: admin_access })
    }

    /// Whether the node is waiting for its epoch to start. If so, it needs the previous epoch's share, and has no
    /// other.
    pub const fn joins(&self) -> bool {
        self.is_joining
    }

    /// Unlocks the previous epoch's share in a joining node, over its local admin connection (`door`).
    ///
    /// # Errors
    ///
    /// As [`ServerAdminAccess::open`].
    pub async fn open_old(&self, passphrase: &Passphrase) -> Result<(), Error> {
        let connect_timeout = self.door.timeout;
        let defaults = ChannelOptions::default();
        let request_timeout = defaults.request_timeout.max(Some(self.door.timeout));
        let options = ChannelOptions { connect_timeout, request_timeout, ..defaults };
        let channel = self.door.operator.channel(&self.door.member, options)?;
        let passphrase = passphrase.reveal().as_bytes().to_vec();
        let opened = EpochsClient::new(channel).open_old_share(OpenOldShareRequest { passphrase }).await;
        opened.map(drop).map_err(|status| self.door.call_error(&status))
    }

    /// Whether the share is encrypted in its file.
    ///
    /// # Errors
    ///
    /// If the file can't be used.
    pub fn is_encrypted(&self) -> Result<bool, Error> {
        Ok(KeyShareFile::is_encrypted(&self.config.share, self.trust.view(), &self.config.name)?)
    }

    /// Whether the share is erased, because its epoch is over.
    pub fn is_erased(&self) -> bool {
        KeyShareFile::open(&self.config.share, self.trust.view(), &self.config.name)
            .is_ok_and(|share| share.is_erased())
    }

    /// The view of the share's epoch.
    pub fn view(&self) -> &View {
        self.trust.view()
    }

    /// The member's name.
    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// The path of the share file.
    pub fn file(&self) -> &PathBuf {
        &self.config.share
    }

    /// Encrypts the share in its file.
    ///
    /// # Errors
    ///
    /// If it is encrypted already, or the file can't be used or written.
    pub fn encrypt(&self, passphrase: &Passphrase) -> Result<(), Error> {
        Ok(KeyShareFile::encrypt(&self.config.share, self.trust.view(), &self.config.name, passphrase)?)
    }

    /// Destroys files that a crash during a write left next to the share file, because they may contain the share in
    /// plaintext.
    ///
    /// # Errors
    ///
    /// If any such file remains, or that cannot be determined.
    pub fn sweep(&self) -> Result<(), Error> {
        Ok(KeyShareFile::sweep(&self.config.share)?)
    }

    /// Checks that the share is encrypted with this passphrase.
    ///
    /// # Errors
    ///
    /// [`Error::Encrypted`] if it is encrypted with another one. Also fails if the file cannot be used.
    pub fn check(&self, passphrase: &Passphrase) -> Result<(), Error> {
        let share = KeyShareFile::open(&self.config.share, self.trust.view(), &self.config.name)?;
        match share.unlock(Some(passphrase)) {
            Err(keys::Error::Passphrase { path, source }) => {
                Err(Error::Encrypted { path, problem: source.to_string() })
            }
            checked => Ok(checked?),
        }
    }

    /// Removes the passphrase from the share file.
    ///
    /// # Errors
    ///
    /// If it is not encrypted, the passphrase is wrong, or the file can't be used or written.
    pub fn decrypt(&self, passphrase: &Passphrase) -> Result<(), Error> {
        Ok(KeyShareFile::decrypt(&self.config.share, self.trust.view(), &self.config.name, passphrase)?)
    }

    /// Creates a backup of the identity key and the share, encrypted with `passphrase` or to the operators' keys. The
    /// passphrase also unlocks the share if that is encrypted.
    ///
    /// # Errors
    ///
    /// If the files cannot be used, or the passphrase is wrong.
    pub fn copy(&self, passphrase: Option<&Passphrase>, for_operators: bool) -> Result<String, Error> {
        let share = KeyShareFile::open(&self.config.share, self.trust.view(), &self.config.name)?;
        let share = share.export_secret(passphrase)?;
        let share = share.ok_or_else(|| keys::Error::Erased { path: self.config.share.clone() })?;
        let identity = operator::read_key(&self.config.identity)?;
        let backup = EncryptedKeyShareBackup::new(
            self.trust.view(),
            &identity,
            &share,
            passphrase.filter(|_| !for_operators),
        )
        .map_err(|source| Error::Copy { path: self.config.share.clone(), source })?;
        Ok(armor::encode(key_share_backup::LABEL, &backup.to_bytes()))
    }
}

/// Decrypts the identity key and the share from a backup made by a member of this view.
///
/// # Errors
///
/// If the backup is from another cluster or epoch, or the key is wrong.
pub fn read_copy(path: &Path, view: &View, key: BackupKey<'_>) -> Result<(SigningKey, KeyShare), Error> {
    with_backup(path, |backup| backup.open(view, key))
}

/// The member that a backup for the operators names, or `None` if the backup is encrypted with a passphrase.
///
/// # Errors
///
/// If the file is not a backup of this cluster and epoch.
pub fn escrowed_member<'v>(path: &Path, view: &'v View) -> Result<Option<&'v Member>, Error> {
    with_backup(path, |backup| backup.escrowed_member(view))
}

/// Writes an operator's part of a backup's decryption key to a file of mode 0600. Returns the member that the backup
/// belongs to.
///
/// # Errors
///
/// If the backup is not encrypted to this operator, or the file cannot be written.
pub fn write_key_part<'v>(
    backup_path: &Path,
    view: &'v View,
    operator: &SigningKey,
    out: &Path,
) -> Result<&'v Member, Error> {
    let (part, member) = with_backup(backup_path, |backup| backup.key_part(view, operator))?;
    keys::write_private(out, &Zeroizing::new(armor::encode(key_share_backup::PART_LABEL, &part.to_bytes())))?;
    Ok(member)
}

/// Reads an operator's key part from a file.
///
/// # Errors
///
/// If the file does not contain one.
pub fn read_key_part(path: &Path) -> Result<OperatorKeyShare, Error> {
    let part = OperatorKeyShare::parse(&read_armored(path, key_share_backup::PART_LABEL)?);
    part.map_err(|source| Error::Copy { path: path.to_owned(), source: source.into() })
}

/// Runs `work` on the key share backup at `path`. `Error::Copy` is the error for an unusable backup.
fn with_backup<T>(
    path: &Path,
    work: impl FnOnce(EncryptedKeyShareBackup) -> Result<T, key_share_backup::Error>,
) -> Result<T, Error> {
    let result = EncryptedKeyShareBackup::parse(&read_armored(path, key_share_backup::LABEL)?).and_then(work);
    result.map_err(|source| Error::Copy { path: path.to_owned(), source })
}

/// Reads the armored block with this label. Fails with `NoCopy` if the file has none.
fn read_armored(path: &Path, label: &'static str) -> Result<Zeroizing<Vec<u8>>, Error> {
    let file = std::fs::read(path).map_err(|source| keys::Error::Io { path: path.to_owned(), source })?;
    let bytes = armor::decode(label, &armor::secret_text(&Zeroizing::new(file)));
    bytes.map(Zeroizing::new).map_err(|source| Error::NoCopy { path: path.to_owned(), source })
}

/// The member, with the address at which it can be reached from its own machine.
pub(crate) fn with_local_address(config: &Config, member: &Member) -> Member {
    let mut address = config.listen;
    // `[::]` serves both families, and only IPv4 where the machine has no IPv6.
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    Member { address: address.to_string(), ..member.clone() }
}
