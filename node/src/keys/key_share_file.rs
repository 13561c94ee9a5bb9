//! The key share file.
//!
//! Only the share itself is encrypted. Cluster, epoch, member and witness store stay readable, so that the server can
//! check that it has the right file before anybody enters a passphrase.
//!
//! # Guarantees
//!
//! - It is used only if nobody but its owner can read it ([`super::secret_file`]).
//! - It is durably bound to one witness store before its first signature. Encrypting it concurrently preserves the
//!   binding (`concurrent_binding_and_encryption_both_take_effect`).
//! - An encrypted share exists in plaintext only while it is unlocked
//!   (`an_encrypted_share_is_in_memory_only_while_unlocked`).
//! - Replaced content is overwritten before its space is freed
//!   (`nothing_is_left_of_a_share_in_clear_once_it_is_encrypted`).
//! - Temporary files left by a crash are destroyed at start-up, and when the share is encrypted
//!   ([`KeyShareFile::sweep`]; `encrypting_a_share_destroys_leftover_temporary_files`).
//! - They are kept if the share file itself is damaged (`temporary_copies_of_a_damaged_share_are_kept`).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fairpost_common::directories::{directory_of, sync_directory};
use fairpost_common::text::excerpt;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::ClusterId;
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::{KeyShare, PolynomialCommitment, SharePublicKey};
use fairpost_witness::keys::GuardedShare;
use parking_lot::RwLock;
use rand::Rng as _;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize as _, Zeroizing};

use super::passphrase::{self, Passphrase};
use super::secret_file::{destroy_temp_files, lock, read_private, write_private};
use super::{KeyShareAvailability, KeyShareProvider};
use crate::config::credential;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot access the file {path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error(
        "the file {path} has mode {mode:04o}, but it contains a secret: run `chmod 0600` on it. If the platform sets \
         the mode, remove access for others and set FAIRPOST_SECRETS_GROUP to the file's group ID"
    )]
    Mode { path: PathBuf, mode: u32 },
    #[error("the file {path} is too large: the limit is {most} bytes")]
    TooLarge { path: PathBuf, most: u64 },
    #[error("the share file {path}: {problem}")]
    Malformed { path: PathBuf, problem: String },
    #[error("the share file {path} belongs to cluster {found}, but this server's is {expected}")]
    Cluster { path: PathBuf, expected: ClusterId, found: String },
    #[error("the share file {path} is for member {found} in epoch {epoch}, but this server is {expected}")]
    Member { path: PathBuf, expected: String, found: String, epoch: u32 },
    #[error(
        "the data directory {data} is empty, but the key share in {share} was already used with databases there: is \
         the disk mounted? If the data is permanently lost, replace this server: do not start it without its data \
         (docs/incidents.md#a-dead-server)"
    )]
    NoData { data: PathBuf, share: PathBuf },
    #[error("this server has no key share: the cluster key was generated without it")]
    NoShare,
    #[error("the key share in {path} is encrypted; unlock it with `fairpostctl share open`")]
    Encrypted { path: PathBuf },
    #[error(
        "the key share in {path} is erased: its epoch is over (a reconfiguration has replaced the share)"
    )]
    Erased { path: PathBuf },
    #[error("the key share in {path} is not encrypted: it needs no passphrase")]
    NotEncrypted { path: PathBuf },
    #[error("{path}: {source}")]
    Passphrase { path: PathBuf, source: passphrase::Error },
    #[error(
        "the key share {path} is a read-only systemd credential, but the server must write to it on first \
         use, to bind it to this server's database: point `share` at a file, run the server once, then \
         create the credential from that file"
    )]
    Credential { path: PathBuf },
    #[error("the key share in {path} does not match the cluster's public commitment: restore the right file")]
    Mismatch { path: PathBuf },
}

impl Error {
    /// Whether the stored share is damaged. Every other error is a mistake that an operator can fix.
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::Malformed { .. } | Self::Mismatch { .. })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    format: u32,
    cluster: String,
    epoch: u32,
    member: String,
    /// In format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    share: Option<String>,
    /// In format 2: an age file for one passphrase, with the share's 32 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encrypted_share: Option<String>,
    /// The ID of the witness database to which the share is bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    witness: Option<String>,
}

impl Drop for Text {
    fn drop(&mut self) {
        self.share.zeroize();
    }
}

#[derive(Clone)]
struct Owner {
    cluster: ClusterId,
    epoch: u32,
    member: String,
    commitment: PolynomialCommitment,
    /// What the share must match.
    public_share: Option<SharePublicKey>,
}

impl Owner {
    fn new(view: &View, member: &str) -> Self {
        let commitment = view.constitution().commitment.clone();
        let public_share = view.member_by_name(member).map(|(index, _)| commitment.share_key(index));
        let (cluster, epoch, member) = (view.cluster(), view.epoch(), member.to_owned());
        Self { cluster, epoch, member, commitment, public_share }
    }
}

enum Content {
    Share(KeyShare),
    Encrypted(Vec<u8>),
    /// Its epoch is over. The file remains, without the share.
    Erased,
}

/// The share's state in memory.
enum ShareState {
    Locked,
    Unlocked(Arc<GuardedShare>),
    /// `on_disk` stays false for a systemd credential, which cannot be erased there.
    Erased {
        on_disk: bool,
    },
}

pub struct KeyShareFile {
    path: PathBuf,
    owner: Owner,
    share: RwLock<ShareState>,
    witness_id: Option<[u8; 16]>,
}

impl KeyShareFile {
    /// Writes the file for `member`'s share, which is not bound to a witness store yet.
    pub fn create(path: &Path, view: &View, member: &str, share: &KeyShare) -> Result<(), Error> {
        Self::write_new(path, view, member, share, None)
    }

    /// Like `create`, but encrypted from the start.
    pub(crate) fn create_encrypted(
        path: &Path,
        view: &View,
        member: &str,
        share: &KeyShare,
        passphrase: &Passphrase,
    ) -> Result<(), Error> {
        let content = Content::Encrypted(encrypt_share(path, share, passphrase)?);
        write(path, &to_text(&Owner::new(view, member), &content, None))
    }

    /// Like `create`, for a share restored from a backup. It can be dealt in a resharing but never signs, because it is
    /// bound to a witness store that does not exist.
    pub fn create_to_deal(path: &Path, view: &View, member: &str, share: &KeyShare) -> Result<(), Error> {
        let mut nonexistent_witness_id = [0; 16];
        os_rng().fill_bytes(&mut nonexistent_witness_id);
        Self::write_new(path, view, member, share, Some(nonexistent_witness_id))
    }

    fn write_new(
        path: &Path,
        view: &View,
        member: &str,
        share: &KeyShare,
        witness_id: Option<[u8; 16]>,
    ) -> Result<(), Error> {
        let owner = Owner::new(view, member);
        let share = KeyShare::from_bytes(&share.to_bytes());
        let share = share.map_err(|error| malformed(path, error.to_string()))?;
        write(path, &to_text(&owner, &Content::Share(share), witness_id))
    }

    /// Opens the file. The share is checked against the view's commitment now or, if it is encrypted, when it is
    /// unlocked.
    pub fn open(path: &Path, view: &View, member: &str) -> Result<Self, Error> {
        let owner = Owner::new(view, member);
        let (content, witness_id) = read(path, &owner)?;
        let share = match content {
            Content::Share(share) => ShareState::Unlocked(Arc::new(share.into())),
            Content::Encrypted(_) => ShareState::Locked,
            Content::Erased => ShareState::Erased { on_disk: true },
        };
        Ok(Self { path: path.to_owned(), owner, share: RwLock::new(share), witness_id })
    }

    /// Reads the secret itself, for its owner's tools; `None` if it is erased. `tools/check-layers` keeps the server
    /// from calling this.
    pub fn export_secret(&self, passphrase: Option<&Passphrase>) -> Result<Option<KeyShare>, Error> {
        match (read(&self.path, &self.owner)?.0, passphrase) {
            (Content::Share(share), _) => Ok(Some(share)),
            (Content::Encrypted(bytes), Some(passphrase)) => {
                decrypt_share(&self.path, &self.owner, &bytes, passphrase).map(Some)
            }
            (Content::Encrypted(_), None) => Err(Error::Encrypted { path: self.path.clone() }),
            (Content::Erased, _) => Ok(None),
        }
    }

    /// Encrypts the share in the file. A running node keeps it in memory until it is told to lock it.
    pub fn encrypt(path: &Path, view: &View, member: &str, passphrase: &Passphrase) -> Result<(), Error> {
        convert_content(path, &Owner::new(view, member), |content| match content {
            Content::Share(share) => encrypt_share(path, share, passphrase).map(Content::Encrypted),
            Content::Encrypted(_) => Err(Error::Encrypted { path: path.to_owned() }),
            Content::Erased => Err(Error::Erased { path: path.to_owned() }),
        })
    }

    /// Decrypts the share in the file, so that it needs no passphrase.
    pub fn decrypt(path: &Path, view: &View, member: &str, passphrase: &Passphrase) -> Result<(), Error> {
        let owner = Owner::new(view, member);
        convert_content(path, &owner, |content| match content {
            Content::Encrypted(encrypted) => {
                decrypt_share(path, &owner, encrypted, passphrase).map(Content::Share)
            }
            Content::Share(_) => Err(Error::NotEncrypted { path: path.to_owned() }),
            Content::Erased => Err(Error::Erased { path: path.to_owned() }),
        })
    }

    /// Whether the share is encrypted in the file, as it is now.
    pub fn is_encrypted(path: &Path, view: &View, member: &str) -> Result<bool, Error> {
        let (content, _) = read(path, &Owner::new(view, member))?;
        Ok(matches!(content, Content::Encrypted(_)))
    }

    /// Destroys temporary files left by a crash during a write, which may contain the share in plaintext. Call this
    /// only after finding the share file intact: if it is damaged, they may be the only copy of the share.
    pub fn sweep(path: &Path) -> Result<(), Error> {
        let _lock = lock(path);
        destroy_temp_files(path)
    }

    /// Overwrites and removes the file, and any temporary files left by a crash.
    pub(crate) fn destroy(path: &Path) -> Result<(), Error> {
        Self::sweep(path)?;
        let result = super::secret_file::destroy(path).and_then(|()| sync_directory(directory_of(path)));
        result.map_err(|source| Error::Io { path: path.to_owned(), source })
    }
}

/// Replaces the file's content with the result of `convert`. That is slow and runs without the lock, so the file is
/// read again afterwards, and the operation is retried if the share has changed.
fn convert_content(
    path: &Path,
    owner: &Owner,
    convert: impl Fn(&Content) -> Result<Content, Error>,
) -> Result<(), Error> {
    loop {
        let (original, _) = read(path, owner)?;
        let converted = convert(&original)?;
        let _lock = lock(path);
        let (current, witness_id) = read(path, owner)?;
        let is_same = match (&original, &current) {
            // A member has only one valid share, and `read` has verified both.
            (Content::Share(_), Content::Share(_)) => true,
            (Content::Encrypted(original), Content::Encrypted(current)) => original == current,
            _ => false,
        };
        if is_same {
            if matches!(converted, Content::Encrypted(_)) {
                destroy_temp_files(path)?;
            }
            return write(path, &to_text(owner, &converted, witness_id));
        }
    }
}

/// The file's text, with the share in clear or encrypted.
fn to_text(owner: &Owner, content: &Content, witness_id: Option<[u8; 16]>) -> Text {
    let (format, share, encrypted_share) = match content {
        Content::Share(share) => (1, Some(hex::encode(*share.to_bytes())), None),
        Content::Encrypted(encrypted) => (2, None, Some(hex::encode(encrypted))),
        Content::Erased => (3, None, None),
    };
    let Owner { cluster, epoch, member, .. } = owner;
    let (cluster, epoch, member) = (cluster.to_string(), *epoch, member.clone());
    Text { format, cluster, epoch, member, share, encrypted_share, witness: witness_id.map(hex::encode) }
}

fn read(path: &Path, owner: &Owner) -> Result<(Content, Option<[u8; 16]>), Error> {
    let malformed = |problem: String| malformed(path, problem);
    let raw = read_private(path)?;
    let text: Text = toml::from_str(&raw).map_err(|error| {
        // The line itself may be the secret, so only its number is shown.
        let text_before_error = error.span().and_then(|span| raw.get(..span.start)).unwrap_or_default();
        let line = text_before_error.matches('\n').count() + 1;
        malformed(format!("line {line}: {}", excerpt(&error.message().replace('\n', ", "), 80)))
    })?;
    if text.cluster != owner.cluster.to_string() {
        let (expected, found) = (owner.cluster, excerpt(&text.cluster, 80));
        return Err(Error::Cluster { path: path.to_owned(), expected, found });
    }
    if text.member != owner.member || text.epoch != owner.epoch {
        let (expected, found, epoch) = (owner.member.clone(), excerpt(&text.member, 80), text.epoch);
        return Err(Error::Member { path: path.to_owned(), expected, found, epoch });
    }
    let witness_id = match &text.witness {
        None => None,
        Some(id) => {
            let id = hex::decode(id).ok().and_then(|id| id.try_into().ok());
            Some(id.ok_or_else(|| {
                malformed("the `witness` field (database ID) is not 16 bytes of hexadecimal".into())
            })?)
        }
    };
    let content = match (text.format, &text.share, &text.encrypted_share) {
        (1, Some(share), None) => {
            let share =
                hex::decode(share).map_err(|_| malformed("the key share is not hexadecimal".into()))?;
            Content::Share(parse_own_share(path, owner, &Zeroizing::new(share))?)
        }
        (2, None, Some(encrypted)) => {
            let encrypted = hex::decode(encrypted);
            let problem = "the encrypted key share is not hexadecimal";
            Content::Encrypted(encrypted.map_err(|_| malformed(problem.into()))?)
        }
        (3, None, None) => Content::Erased,
        (1, ..) => {
            return Err(malformed(
                "key share file format 1 requires `share`, and no `encrypted_share`".into(),
            ));
        }
        (2, ..) => {
            return Err(malformed(
                "key share file format 2 requires `encrypted_share`, and no `share`".into(),
            ));
        }
        (3, ..) => {
            return Err(malformed(
                "the key share file is marked as erased (format 3), but still contains a share".into(),
            ));
        }
        (found, ..) => {
            return Err(malformed(format!("unknown key share file format {found}, expected 1 to 3")));
        }
    };
    Ok((content, witness_id))
}

/// Parses a share, and checks that it is this member's.
fn parse_own_share(path: &Path, owner: &Owner, bytes: &[u8]) -> Result<KeyShare, Error> {
    let malformed = |problem: String| malformed(path, problem);
    let share: Zeroizing<[u8; 32]> =
        Zeroizing::new(bytes.try_into().map_err(|_| {
            malformed(format!("the file holds a key share of {} bytes, not 32", bytes.len()))
        })?);
    let share = KeyShare::from_bytes(&share).map_err(|error| malformed(error.to_string()))?;
    if owner.public_share != Some(share.public_share()) {
        return Err(Error::Mismatch { path: path.to_owned() });
    }
    Ok(share)
}

fn encrypt_share(path: &Path, share: &KeyShare, passphrase: &Passphrase) -> Result<Vec<u8>, Error> {
    let encrypted = passphrase.encrypt(share.to_bytes().as_slice());
    encrypted.map_err(|source| Error::Passphrase { path: path.to_owned(), source })
}

fn decrypt_share(
    path: &Path,
    owner: &Owner,
    encrypted: &[u8],
    passphrase: &Passphrase,
) -> Result<KeyShare, Error> {
    let secret = passphrase.decrypt(encrypted);
    let secret = secret.map_err(|source| Error::Passphrase { path: path.to_owned(), source })?;
    parse_own_share(path, owner, &secret)
}

fn malformed(path: &Path, problem: String) -> Error {
    Error::Malformed { path: path.to_owned(), problem }
}

fn write(path: &Path, text: &Text) -> Result<(), Error> {
    let rendered = toml::to_string(text)
        .map_err(|error| Error::Malformed { path: path.to_owned(), problem: error.to_string() })?;
    write_private(path, &Zeroizing::new(rendered))
}

impl KeyShareProvider for KeyShareFile {
    fn commitment(&self) -> &PolynomialCommitment {
        &self.owner.commitment
    }

    fn held(&self) -> KeyShareAvailability {
        if matches!(*self.share.read(), ShareState::Locked) {
            KeyShareAvailability::Locked
        } else {
            KeyShareAvailability::Open
        }
    }

    fn share(&self) -> Option<Arc<GuardedShare>> {
        if let ShareState::Unlocked(share) = &*self.share.read() { Some(Arc::clone(share)) } else { None }
    }

    fn unlock(&self, passphrase: Option<&Passphrase>) -> Result<(), Error> {
        if self.held() == KeyShareAvailability::Open {
            return Ok(());
        }
        let (content, witness_id) = read(&self.path, &self.owner)?;
        if witness_id != self.witness_id {
            let problem =
                "the key share has been bound to a different witness database (signing record) since this \
                 server started"
                    .into();
            return Err(Error::Malformed { path: self.path.clone(), problem });
        }
        let share = match (content, passphrase) {
            (Content::Share(share), _) => ShareState::Unlocked(Arc::new(share.into())),
            (Content::Encrypted(encrypted), Some(passphrase)) => ShareState::Unlocked(Arc::new(
                decrypt_share(&self.path, &self.owner, &encrypted, passphrase)?.into(),
            )),
            (Content::Erased, _) => ShareState::Erased { on_disk: true },
            (Content::Encrypted(_), None) => return Err(Error::Encrypted { path: self.path.clone() }),
        };
        let mut state = self.share.write();
        // The share may have been erased meanwhile, and must then stay erased.
        if matches!(*state, ShareState::Locked) {
            *state = share;
        }
        Ok(())
    }

    fn lock(&self) {
        let mut state = self.share.write();
        if matches!(*state, ShareState::Unlocked(_)) {
            *state = ShareState::Locked;
        }
    }

    fn erase(&self) -> Result<(), Error> {
        if self.is_erased() {
            return Ok(());
        }
        *self.share.write() = ShareState::Erased { on_disk: false };
        // A systemd credential is read-only, so it is erased only in memory.
        if !credential::is(&self.path) {
            let _lock = lock(&self.path);
            destroy_temp_files(&self.path)?;
            write(&self.path, &to_text(&self.owner, &Content::Erased, self.witness_id))?;
            *self.share.write() = ShareState::Erased { on_disk: true };
        }
        Ok(())
    }

    fn is_erased(&self) -> bool {
        matches!(*self.share.read(), ShareState::Erased { on_disk: true })
    }

    fn epoch(&self) -> u32 {
        self.owner.epoch
    }

    fn witness(&self) -> Option<[u8; 16]> {
        self.witness_id
    }

    fn bind(&mut self, witness_id: [u8; 16]) -> Result<(), Error> {
        if credential::is(&self.path) {
            return Err(Error::Credential { path: self.path.clone() });
        }
        let _lock = lock(&self.path);
        // The share stays as it is in the file, encrypted or not.
        let (content, _) = read(&self.path, &self.owner)?;
        write(&self.path, &to_text(&self.owner, &content, Some(witness_id)))?;
        self.witness_id = Some(witness_id);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::io::Read as _;
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use super::*;
    use crate::testing::TestSigners;

    /// Writes n1's share to a file in a temporary directory.
    fn plaintext_share() -> (TestSigners, tempfile::TempDir, PathBuf) {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let path = folder.path().join("share.toml");
        KeyShareFile::create(&path, &world.view, "n1", &world.shares[0]).unwrap();
        (world, folder, path)
    }

    #[test]
    fn an_encrypted_share_is_in_memory_only_while_unlocked() {
        let (world, _folder, path) = plaintext_share();
        let (right, wrong) = (Passphrase::new(b"right").unwrap(), Passphrase::new(b"wrong").unwrap());
        let plaintext = fs::read_to_string(&path).unwrap();
        let secret = hex::encode(*world.shares[0].to_bytes());
        assert!(plaintext.contains(&secret));
        assert!(matches!(
            KeyShareFile::decrypt(&path, &world.view, "n1", &right),
            Err(Error::NotEncrypted { .. })
        ));

        KeyShareFile::encrypt(&path, &world.view, "n1", &right).unwrap();
        assert!(!fs::read_to_string(&path).unwrap().contains(&secret));
        assert!(matches!(
            KeyShareFile::encrypt(&path, &world.view, "n1", &right),
            Err(Error::Encrypted { .. })
        ));
        let mut share = KeyShareFile::open(&path, &world.view, "n1").unwrap();
        assert_eq!((share.held(), share.share().is_some()), (KeyShareAvailability::Locked, false));
        share.bind([7; 16]).unwrap();
        assert!(KeyShareFile::is_encrypted(&path, &world.view, "n1").unwrap());
        assert!(matches!(share.unlock(None), Err(Error::Encrypted { .. })));
        assert!(matches!(share.unlock(Some(&wrong)), Err(Error::Passphrase { .. })));
        assert_eq!(share.held(), KeyShareAvailability::Locked);
        share.unlock(Some(&right)).unwrap();
        assert_eq!(share.share().unwrap().public_share(), world.shares[0].public_share());
        share.lock();
        assert_eq!((share.held(), share.share().is_some()), (KeyShareAvailability::Locked, false));

        KeyShareFile::decrypt(&path, &world.view, "n1", &right).unwrap();
        let reopened = KeyShareFile::open(&path, &world.view, "n1").unwrap();
        assert_eq!((reopened.held(), reopened.witness()), (KeyShareAvailability::Open, Some([7; 16])));
        // A locked share needs no passphrase once its file is decrypted.
        share.unlock(None).unwrap();
        assert_eq!(share.held(), KeyShareAvailability::Open);
    }

    #[test]
    fn concurrent_binding_and_encryption_both_take_effect() {
        let (world, _folder, path) = plaintext_share();
        let (owner, passphrase) = (Owner::new(&world.view, "n1"), Passphrase::new(b"right").unwrap());
        let encrypted = encrypt_share(&path, &world.shares[0], &passphrase).unwrap();
        convert_content(&path, &owner, |_| {
            // The node binds the share after the conversion has read the file.
            KeyShareFile::open(&path, &world.view, "n1").unwrap().bind([7; 16]).unwrap();
            Ok(Content::Encrypted(encrypted.clone()))
        })
        .unwrap();
        let share = KeyShareFile::open(&path, &world.view, "n1").unwrap();
        assert_eq!((share.held(), share.witness()), (KeyShareAvailability::Locked, Some([7; 16])));
        share.unlock(Some(&passphrase)).unwrap();
    }

    #[test]
    fn a_share_is_bound_and_encrypted_one_after_the_other() {
        let (world, _folder, path) = plaintext_share();
        let owner = Owner::new(&world.view, "n1");
        let mut node = KeyShareFile::open(&path, &world.view, "n1").unwrap();
        let (sender, done) = mpsc::channel();
        let guard = lock(&path);
        thread::scope(|scope| {
            scope.spawn(|| sender.send(node.bind([7; 16])));
            scope.spawn(|| sender.send(convert_content(&path, &owner, |_| Ok(Content::Encrypted(vec![1])))));
            assert!(done.recv_timeout(Duration::from_millis(200)).is_err(), "both wait for the lock");
            drop(guard);
            for _ in 0..2 {
                done.recv().unwrap().unwrap();
            }
        });
        let share = KeyShareFile::open(&path, &world.view, "n1").unwrap();
        assert_eq!((share.held(), share.witness()), (KeyShareAvailability::Locked, Some([7; 16])));
    }

    #[test]
    fn the_second_of_two_concurrent_encryptions_changes_nothing() {
        let (world, _folder, path) = plaintext_share();
        let owner = Owner::new(&world.view, "n1");
        let second = convert_content(&path, &owner, |content| match content {
            Content::Share(_) => {
                convert_content(&path, &owner, |_| Ok(Content::Encrypted(vec![1]))).unwrap();
                Ok(Content::Encrypted(vec![2]))
            }
            _ => Err(Error::Encrypted { path: path.clone() }),
        });
        assert!(matches!(second, Err(Error::Encrypted { .. })));
        assert!(matches!(read(&path, &owner).unwrap().0, Content::Encrypted(first) if first == [1]));
    }

    #[test]
    fn nothing_is_left_of_a_share_in_clear_once_it_is_encrypted() {
        let (world, _folder, path) = plaintext_share();
        let unbound = File::open(&path).unwrap();
        KeyShareFile::open(&path, &world.view, "n1").unwrap().bind([7; 16]).unwrap();
        let bound = File::open(&path).unwrap();
        KeyShareFile::encrypt(&path, &world.view, "n1", &Passphrase::new(b"right").unwrap()).unwrap();
        for mut old in [unbound, bound] {
            let mut content = Vec::new();
            old.read_to_end(&mut content).unwrap();
            assert!(content.iter().all(|byte| *byte == 0) && !content.is_empty());
        }
    }

    #[test]
    fn encrypting_a_share_destroys_leftover_temporary_files() {
        let (world, folder, path) = plaintext_share();
        let file = |name: &str| folder.path().join(name);
        let leftover = file(".share.toml.new-0123456789abcdef");
        fs::copy(&path, &leftover).unwrap();
        // The sweep spares a locked temporary file, which is being written, and those of other files.
        let writing = File::open(&leftover).unwrap();
        writing.lock().unwrap();
        fs::write(file(".other.toml.new-0123456789abcdef"), "somebody's").unwrap();
        KeyShareFile::sweep(&path).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
        drop(writing);
        KeyShareFile::encrypt(&path, &world.view, "n1", &Passphrase::new(b"right").unwrap()).unwrap();
        let secret = hex::encode(*world.shares[0].to_bytes());
        let files: Vec<PathBuf> =
            fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(files.len(), 2, "{files:?}");
        assert!(files.iter().all(|file| !fs::read_to_string(file).unwrap().contains(&secret)));
    }

    #[test]
    fn an_encrypted_share_of_another_member_or_bound_elsewhere_is_not_opened() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let file = |name: &str| folder.path().join(name);
        let passphrase = Passphrase::new(b"right").unwrap();
        for (index, name) in [(0, "n1"), (1, "n2")] {
            KeyShareFile::create(&file(name), &world.view, name, &world.shares[index]).unwrap();
            KeyShareFile::encrypt(&file(name), &world.view, name, &passphrase).unwrap();
        }
        let (one, two) = (fs::read_to_string(file("n1")).unwrap(), fs::read_to_string(file("n2")).unwrap());
        let line =
            |text: &str| text.lines().find(|line| line.starts_with("encrypted_share")).unwrap().to_owned();
        write_private(&file("mixed"), &one.replace(&line(&one), &line(&two))).unwrap();
        let mixed = KeyShareFile::open(&file("mixed"), &world.view, "n1").unwrap();
        assert!(matches!(mixed.unlock(Some(&passphrase)), Err(Error::Mismatch { .. })));
        for (malformed, expected) in [
            (one.replace("format = 2", "format = 1"), "format 1"),
            (one.replace("format = 2", "format = 3"), "format 3"),
            (one.replace("encrypted_share", "share"), "format 2"),
            (one.clone() + "share = \"00\"\n", "format 2"),
        ] {
            write_private(&file("wrong"), &malformed).unwrap();
            let error = KeyShareFile::open(&file("wrong"), &world.view, "n1").err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
        let own = KeyShareFile::open(&file("n1"), &world.view, "n1").unwrap();
        let mut other = KeyShareFile::open(&file("n1"), &world.view, "n1").unwrap();
        other.bind([9; 16]).unwrap();
        let error = own.unlock(Some(&passphrase)).unwrap_err().to_string();
        assert!(error.contains("a different witness database"), "{error}");
    }

    #[test]
    fn an_erased_share_never_comes_back() {
        let (world, _folder, path) = plaintext_share();
        let mut running = KeyShareFile::open(&path, &world.view, "n1").unwrap();
        running.bind([7; 16]).unwrap();
        let before = std::fs::File::open(&path).unwrap();
        running.erase().unwrap();
        let secret = hex::encode(*world.shares[0].to_bytes());
        assert!(!std::io::read_to_string(before).unwrap().contains(&secret), "the old file is overwritten");
        assert!(!std::fs::read_to_string(&path).unwrap().contains(&secret));
        for share in [running, KeyShareFile::open(&path, &world.view, "n1").unwrap()] {
            share.lock();
            share.unlock(None).unwrap();
            assert!(share.is_erased() && share.share().is_none());
            assert_eq!((share.held(), share.witness()), (KeyShareAvailability::Open, Some([7; 16])));
        }
    }
}
