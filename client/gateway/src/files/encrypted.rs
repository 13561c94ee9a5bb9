//! Files that only the gateway's keys decrypt. Each is an ordinary age file, which `age --decrypt` reads as well.

use std::io::{self, BufReader, Read as _, Seek as _};

use anyhow::Context as _;
use fairpost::spool::Spool;
use tokio::task::spawn_blocking;

use super::{Files, SpooledBuffer};
use crate::encryption_at_rest::{self, StorageCipher};

/// A file that is encrypted while it is written. If it is dropped, nothing remains of it.
pub(crate) type EncryptingWriter = age::stream::StreamWriter<SpooledBuffer>;

/// [`Files`] that are encrypted when they are written. Those that 0.1.0-2 wrote in the clear are read as they are.
#[derive(Clone)]
pub struct EncryptedFiles {
    files: Files,
    vault: StorageCipher,
}

impl EncryptedFiles {
    pub const fn new(files: Files, vault: StorageCipher) -> Self {
        Self { files, vault }
    }

    /// Encrypts a file, and stores it as [`Files::put`] does.
    ///
    /// # Errors
    ///
    /// When it can't be written.
    pub async fn put(&self, name: &str, content: impl Into<SpooledBuffer>) -> anyhow::Result<()> {
        let (files, mut content) = (self.clone(), content.into());
        let encrypt = move || {
            let mut writer = files.writer(content.size()?)?;
            content.rewind()?;
            io::copy(&mut content, &mut writer)?;
            anyhow::Ok(writer.finish()?)
        };
        let encrypted = spawn_blocking(encrypt).await?;
        self.files.put(name, encrypted.with_context(|| format!("the file {name} can't be encrypted"))?).await
    }

    /// Begins a file of about this size, for `put_written`.
    pub(crate) fn writer(&self, size: u64) -> anyhow::Result<EncryptingWriter> {
        self.vault.encrypting(self.files.buffer(size))
    }

    pub(crate) async fn put_written(&self, name: &str, writer: EncryptingWriter) -> anyhow::Result<()> {
        self.files.put(name, spawn_blocking(|| writer.finish()).await??).await
    }

    /// Returns a file's decrypted content, positioned at its start; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// When it can't be read, or no key decrypts it.
    pub async fn read(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        let Some(mut stored) = self.files.read(name).await? else { return Ok(None) };
        let vault = self.vault.clone();
        let decrypt = move || {
            if !is_encrypted(&mut stored)? {
                return anyhow::Ok(stored);
            }
            let size = stored.size()?;
            Ok(SpooledBuffer::decrypted(vault.decrypt_stream(BufReader::new(stored))?, size)?)
        };
        spawn_blocking(decrypt)
            .await?
            .map(Some)
            .with_context(|| format!("the file {name} can't be decrypted"))
    }

    /// Like `read`, but returns a temporary copy, which is authenticated as a whole before anybody reads from it.
    ///
    /// # Errors
    ///
    /// Those of [`EncryptedFiles::read`].
    pub async fn get(&self, name: &str) -> anyhow::Result<Option<Spool>> {
        let Some(content) = self.read(name).await? else { return Ok(None) };
        Ok(Some(spawn_blocking(move || content.into_spool()).await??))
    }

    /// Removes a file, if it exists.
    ///
    /// # Errors
    ///
    /// When it can't be removed.
    pub async fn remove(&self, name: &str) -> anyhow::Result<()> {
        self.files.remove(name).await
    }

    /// See [`Files::are_far`].
    pub fn are_far(&self) -> bool {
        self.files.are_far()
    }

    /// Encrypts a file if it exists in the clear.
    pub(crate) async fn encrypt_in_place(&self, name: &str) -> anyhow::Result<()> {
        let Some(mut stored) = self.files.read(name).await? else { return Ok(()) };
        if is_encrypted(&mut stored)? { Ok(()) } else { self.put(name, stored).await }
    }
}

fn is_encrypted(stored: &mut SpooledBuffer) -> io::Result<bool> {
    let mut start = Vec::new();
    stored.take(encryption_at_rest::MAGIC.len() as u64).read_to_end(&mut start)?;
    stored.rewind()?;
    Ok(encryption_at_rest::is_encrypted(&start))
}
