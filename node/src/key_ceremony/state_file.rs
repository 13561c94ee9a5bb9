//! The file with a member's secret state during one attempt of the key ceremony.
//!
//! It is not a database, because a write-ahead log would retain copies of the secrets.
//!
//! # Guarantees
//!
//! - Updates are atomic: after a crash the file has the old content, the new content, or does not exist.
//!   [`StateFile::put`] returns after the sync, and [`StateFile::erase`] removes the name first
//!   (`an_interrupted_erasure_leaves_no_state_to_load`).
//! - Replaced or erased content is overwritten before its space is freed. Copy-on-write file systems and SSDs may still
//!   retain copies, so the directory belongs on an encrypted disk.

use std::path::PathBuf;
use std::{fs, io};

use fairpost_common::directories::{directory_of, sync_directory};
use fairpost_proto::key_ceremony::MemberSecrets;
use zeroize::Zeroizing;

use super::Error;
use crate::keys::secret_file::{destroy, read_secret, write_secret};
use crate::keys::{self, Passphrase, PassphraseError};

/// More than a member's secrets take in the largest cluster.
const MAX_BYTES: u64 = 512 * 1024;

#[derive(Debug)]
pub(crate) struct StateFile(PathBuf);

impl StateFile {
    pub(crate) const fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(crate) fn get(&self) -> Result<Option<MemberSecrets>, Error> {
        self.get_with(None)
    }

    /// Reads the state, decrypting it with `passphrase` if it is encrypted.
    pub(crate) fn get_with(&self, passphrase: Option<&Passphrase>) -> Result<Option<MemberSecrets>, Error> {
        if !self.0.exists() {
            return Ok(None);
        }
        let mut bytes = read_secret(&self.0, MAX_BYTES)?;
        if let Some(passphrase) = passphrase.filter(|_| Passphrase::is_encrypted(&bytes)) {
            bytes = passphrase.decrypt(&bytes).map_err(|source| self.passphrase_error(source))?;
        }
        MemberSecrets::parse(&bytes).map(Some).map_err(|source| Error::Kept { path: self.0.clone(), source })
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        read_secret(&self.0, MAX_BYTES).is_ok_and(|bytes| Passphrase::is_encrypted(&bytes))
    }

    /// Durably replaces the state. If that fails, the previous state remains.
    pub(crate) fn put(&self, secrets: &MemberSecrets) -> Result<(), Error> {
        self.put_with(secrets, None)
    }

    /// Like `put`, but encrypts the state if there is a passphrase.
    pub(crate) fn put_with(
        &self,
        secrets: &MemberSecrets,
        passphrase: Option<&Passphrase>,
    ) -> Result<(), Error> {
        let mut bytes: Zeroizing<Vec<u8>> = secrets.to_bytes();
        if let Some(passphrase) = passphrase {
            bytes =
                Zeroizing::new(passphrase.encrypt(&bytes).map_err(|source| self.passphrase_error(source))?);
        }
        Ok(write_secret(&self.0, &self.temp_path(), &bytes)?)
    }

    fn passphrase_error(&self, source: PassphraseError) -> keys::Error {
        keys::Error::Passphrase { path: self.0.clone(), source }
    }

    pub(crate) fn erase(&self) -> Result<(), Error> {
        let erased = self
            .move_to_temp_path()
            .and_then(|()| destroy(&self.temp_path()))
            .and_then(|()| sync_directory(directory_of(&self.0)));
        erased.map_err(|source| Error::Io { path: self.0.clone(), source })
    }

    /// Renames the file to its temporary path before it is overwritten, because a half-overwritten state would be
    /// unreadable.
    fn move_to_temp_path(&self) -> io::Result<()> {
        destroy(&self.temp_path())?;
        match fs::rename(&self.0, self.temp_path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => sync_directory(directory_of(&self.0)),
        }
    }

    /// The temporary path at which new content is written, and old content is destroyed. The next write or erasure
    /// removes whatever a crash has left there.
    fn temp_path(&self) -> PathBuf {
        self.0.with_extension("new")
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::super::testing::{begin, finish, state};
    use super::*;
    use crate::testing::TestSigners;

    fn member_secrets() -> MemberSecrets {
        let world = TestSigners::new();
        let mut state = state(&world, "kept");
        begin(&mut state, &world);
        finish(&mut state, &world).remove(0)
    }

    #[test]
    fn secrets_persist_in_a_private_file_until_erased() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kept");
        let file = StateFile::new(path.clone());
        assert!(file.get().unwrap().is_none());
        let secrets = member_secrets();
        file.put(&secrets).unwrap();
        // A replaced file is overwritten with zeros, which a handle opened earlier shows.
        let assert_zeroed = |mut old: fs::File| {
            let mut content = Vec::new();
            std::io::Read::read_to_end(&mut old, &mut content).unwrap();
            assert!(content.iter().all(|byte| *byte == 0) && !content.is_empty());
        };
        let old = fs::File::open(&path).unwrap();
        file.put(&secrets).unwrap();
        assert_zeroed(old);
        assert_eq!(*file.get().unwrap().unwrap().to_bytes(), *secrets.to_bytes());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        // `erase` does the same, and also removes a temporary file left by a crash.
        fs::write(path.with_extension("new"), b"half").unwrap();
        let old = fs::File::open(&path).unwrap();
        file.erase().unwrap();
        assert_zeroed(old);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        file.erase().unwrap();
    }

    #[test]
    fn an_interrupted_erasure_leaves_no_state_to_load() {
        let folder = tempfile::tempdir().unwrap();
        let file = StateFile::new(folder.path().join("kept"));
        let (secrets, count) = (member_secrets(), || fs::read_dir(folder.path()).unwrap().count());
        for _ in 0..2 {
            file.put(&secrets).unwrap();
            assert_eq!(count(), 1);
            file.move_to_temp_path().unwrap();
            assert!(file.get().unwrap().is_none());
        }
        file.erase().unwrap();
        assert_eq!(count(), 0);
    }

    #[test]
    fn a_damaged_state_file_is_reported_and_left_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kept");
        let file = StateFile::new(path.clone());
        file.put(&member_secrets()).unwrap();
        let mut bytes = fs::read(&path).unwrap();
        bytes.truncate(40);
        fs::write(&path, &bytes).unwrap();
        assert!(matches!(file.get(), Err(Error::Kept { .. })));
        assert_eq!(fs::read(&path).unwrap(), bytes);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(file.get(), Err(Error::Secret(_))));
    }
}
