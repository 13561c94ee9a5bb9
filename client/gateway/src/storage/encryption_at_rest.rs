//! Encryption at rest: secrets, subjects and files are encrypted with age, to this gateway's key and to the provider's
//! recovery keys.
//!
//! What is encrypted is an ordinary age file: `age --decrypt -i RECOVERY-KEY` decrypts it without this program.
//!
//! The file with the keys is `age-keygen`'s: one identity a line. Secrets are encrypted for the first, and decrypted
//! with any of them. So a key is rotated by putting a new one first, and a lost one is replaced by adding a recovery
//! key: nothing has to be encrypted again.

#![expect(
    deprecated,
    reason = "age prefers post-quantum keys, but gateways and their owners hold X25519 keys"
)]

mod own_keys;

use std::io::{BufRead, Read, Write};
use std::iter::once;
use std::path::Path;
use std::sync::Arc;

use age::secrecy::ExposeSecret as _;
use age::stream::{StreamReader, StreamWriter};
use age::x25519::{Identity, Recipient};
use age::{Decryptor, Encryptor};
use anyhow::{Context as _, anyhow, bail};
use fairpost::internal::secret_file;
use zeroize::Zeroizing;

use own_keys::OwnKeys;

/// Encrypts and decrypts secrets. A clone is cheap.
#[derive(Clone)]
pub struct StorageCipher {
    own_keys: Arc<OwnKeys>,
    recovery_keys: Arc<[Recipient]>,
}

impl StorageCipher {
    /// Opens the age identities at `keys`; secrets are encrypted for `recovery` as well.
    ///
    /// # Errors
    ///
    /// When the file is missing, is open to others, or holds no age identity; when a recovery recipient is invalid.
    pub fn open(keys: &Path, recovery: &[String]) -> anyhow::Result<Self> {
        let path = keys.display();
        let text = secret_file::read(keys).map_err(|error| {
            let is_missing = !keys.exists();
            let error = anyhow::Error::from(error);
            if is_missing {
                error.context(format!(
                    "the gateway's key file is missing: create it with `age-keygen -o {path}`"
                ))
            } else {
                error
            }
        })?;
        let identities = read_identities(&text).with_context(|| path.to_string())?;
        let own_keys = OwnKeys::new(identities)
            .with_context(|| format!("{path} contains no key: create one with `age-keygen`"))?;
        let mut recipients: Vec<Recipient> = Vec::new();
        for recipient in recovery {
            let problem = |problem| {
                anyhow!(
                    "the setting `recovery` contains {recipient:?}, which is not a valid public key for \
                    the encryption tool age (age1…): {problem}"
                )
            };
            recipients.push(recipient.trim().parse().map_err(problem)?);
        }
        Ok(Self { own_keys: Arc::new(own_keys), recovery_keys: recipients.into() })
    }

    /// Encrypts a secret.
    ///
    /// # Errors
    ///
    /// When the system's random number generator fails.
    pub(crate) fn encrypt(&self, secret: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut encrypted = Vec::with_capacity(secret.len() + 1024);
        let mut writer = self.encrypt_stream(&mut encrypted)?;
        writer.write_all(secret)?;
        writer.finish()?;
        Ok(encrypted)
    }

    /// Returns a writer that encrypts into `output`. It must be finished.
    pub(crate) fn encrypt_stream<W: Write>(&self, output: W) -> anyhow::Result<StreamWriter<W>> {
        let recovery = self.recovery_keys.iter().map(|recipient| recipient as &dyn age::Recipient);
        let recipients = once(&*self.own_keys as &dyn age::Recipient).chain(recovery);
        Ok(Encryptor::with_recipients(recipients)?.wrap_output(output)?)
    }

    /// Returns a reader that decrypts `input` as a stream.
    pub(crate) fn decrypt_stream<R: BufRead>(&self, input: R) -> anyhow::Result<StreamReader<R>> {
        let identities = once(&*self.own_keys as &dyn age::Identity);
        let reader = Decryptor::new_buffered(input).and_then(|decryptor| decryptor.decrypt(identities));
        reader.context(
            "no key in the gateway's key file (`keys` in the configuration) can decrypt this stored secret",
        )
    }

    /// Decrypts the output of [`StorageCipher::encrypt`].
    ///
    /// # Errors
    ///
    /// When it was encrypted for another key, or was modified.
    pub(crate) fn decrypt(&self, encrypted: &[u8]) -> anyhow::Result<Zeroizing<Vec<u8>>> {
        let mut reader = self.decrypt_stream(encrypted)?;
        // Allocate once: a reallocation would leave a copy of the secret in freed memory.
        let mut secret = Zeroizing::new(Vec::with_capacity(encrypted.len()));
        reader.read_to_end(&mut secret)?;
        Ok(secret)
    }

    /// Decrypts a customer's or a recipient's keys.
    ///
    /// # Errors
    ///
    /// When no key decrypts it, or it is no identity.
    pub fn decrypt_identity(&self, encrypted: &[u8]) -> anyhow::Result<fairpost::Identity> {
        Ok(fairpost::Identity::from_secret_text(std::str::from_utf8(&self.decrypt(encrypted)?)?)?)
    }
}

/// Generates a key in `age-keygen`'s format, and returns it with its public key.
pub fn generate_key() -> (Zeroizing<String>, String) {
    let key = Identity::generate();
    let public = key.to_public().to_string();
    (Zeroizing::new(format!("# public key: {public}\n{}\n", key.to_string().expose_secret())), public)
}

/// What every age file begins with.
pub(crate) const MAGIC: &[u8] = b"age-encryption.org/v1\n";

/// Whether these bytes are an age file. Version 0.1.0-2 stored some data in the clear.
pub(crate) fn is_encrypted(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

fn read_identities(text: &str) -> anyhow::Result<Vec<Identity>> {
    let mut identities = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        // The error does not quote the line, which may be a secret.
        let Ok(identity) = line.parse() else {
            bail!("line {} is not an age identity (AGE-SECRET-KEY-1…)", index + 1);
        };
        identities.push(identity);
    }
    Ok(identities)
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions, write};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// A file with these keys, as `age-keygen` writes it.
    fn key_file(identities: &[&Identity]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        let line = |identity: &&Identity| {
            let secret = identity.to_string();
            format!("# public key: {}\r\n{}\r\n", identity.to_public(), secret.expose_secret())
        };
        write(file.path(), identities.iter().map(line).collect::<String>()).unwrap();
        file
    }

    #[test]
    fn a_recovery_key_opens_secrets() {
        let (own, recovery) = (Identity::generate(), Identity::generate());
        let file = key_file(&[&own]);
        let vault = StorageCipher::open(file.path(), &[recovery.to_public().to_string()]).unwrap();
        let encrypted = vault.encrypt(b"secret").unwrap();
        assert_eq!(vault.decrypt(&encrypted).unwrap().as_slice(), b"secret");
        // As `age --decrypt -i` does it.
        assert_eq!(age::decrypt(&recovery, &encrypted).unwrap(), b"secret");
        let stranger = StorageCipher::open(key_file(&[&Identity::generate()]).path(), &[]).unwrap();
        assert!(stranger.decrypt(&encrypted).is_err());
        let changed: Vec<u8> = encrypted.iter().rev().copied().collect();
        assert!(vault.decrypt(&changed).is_err());
    }

    #[test]
    fn a_new_key_goes_before_the_old() {
        let (old, new) = (Identity::generate(), Identity::generate());
        let before = StorageCipher::open(key_file(&[&old]).path(), &[]).unwrap().encrypt(b"before").unwrap();
        let vault = StorageCipher::open(key_file(&[&new, &old]).path(), &[]).unwrap();
        assert_eq!(vault.decrypt(&before).unwrap().as_slice(), b"before");
        let after = vault.encrypt(b"after").unwrap();
        assert!(age::decrypt(&new, &after).is_ok() && age::decrypt(&old, &after).is_err());
    }

    #[test]
    fn unusable_key_files_are_named() {
        let own = Identity::generate();
        let file = key_file(&[&own]);
        let error =
            |recovery: &[String]| format!("{:#}", StorageCipher::open(file.path(), recovery).err().unwrap());
        assert!(error(&["age1x".to_owned()]).contains("`recovery` contains \"age1x\""));
        set_permissions(file.path(), Permissions::from_mode(0o640)).unwrap();
        assert!(error(&[]).contains("chmod 600"), "{}", error(&[]));
        set_permissions(file.path(), Permissions::from_mode(0o600)).unwrap();
        write(file.path(), "# a key\nsecret words\n").unwrap();
        assert!(error(&[]).contains("line 2") && !error(&[]).contains("words"), "{}", error(&[]));
        write(file.path(), "").unwrap();
        assert!(error(&[]).contains("contains no key"), "{}", error(&[]));
        let missing = StorageCipher::open(Path::new("/nowhere/gateway.key"), &[]).err().unwrap();
        assert!(format!("{missing:#}").contains("age-keygen -o /nowhere/gateway.key"));
    }
}
