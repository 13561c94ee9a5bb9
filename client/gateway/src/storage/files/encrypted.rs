//! Files that only the gateway's keys decrypt. Each is an ordinary age file, which `age --decrypt` reads as well.

use std::io::{self, BufReader, Read as _, Seek as _};

use anyhow::Context as _;
use rustix::io::Errno;
use tokio::task::spawn_blocking;

use super::{Files, SpooledBuffer};
use crate::storage::encryption_at_rest::{self, StorageCipher};

/// No certificate is larger. Of a larger file only both ends are checked for damage.
const MAX_SCANNED_BYTES: u64 = 96 << 20;

/// A file that is encrypted while it is written. If it is dropped, nothing remains of it.
pub(crate) type EncryptingWriter = age::stream::StreamWriter<SpooledBuffer>;

/// [`Files`] that are encrypted when they are written. Those that 0.1.0-2 wrote in the clear are read as they are.
#[derive(Clone)]
pub(crate) struct EncryptedFiles {
    files: Files,
    cipher: StorageCipher,
    is_frozen: bool,
}

impl EncryptedFiles {
    pub(crate) const fn new(files: Files, cipher: StorageCipher) -> Self {
        Self { files, cipher, is_frozen: false }
    }

    /// The same files, for which writing and removing do nothing.
    pub(crate) fn frozen(&self) -> Self {
        Self { is_frozen: true, ..self.clone() }
    }

    pub(crate) const fn is_frozen(&self) -> bool {
        self.is_frozen
    }

    /// Encrypts a file, and stores it as [`Files::put`] does.
    ///
    /// # Errors
    ///
    /// When it can't be written.
    pub(crate) async fn put(&self, name: &str, content: impl Into<SpooledBuffer>) -> anyhow::Result<()> {
        if self.is_frozen {
            return Ok(());
        }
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

    /// Begins a file of about this size, for `finish_and_put`.
    pub(crate) fn writer(&self, size: u64) -> anyhow::Result<EncryptingWriter> {
        self.cipher.encrypt_stream(self.files.buffer(size))
    }

    pub(crate) async fn finish_and_put(&self, name: &str, writer: EncryptingWriter) -> anyhow::Result<()> {
        self.files.put(name, spawn_blocking(|| writer.finish()).await??).await
    }

    /// Returns a file's decrypted content, positioned at its start; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// When it can't be read, or no key decrypts it.
    pub(crate) async fn read(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        let Some(stored_file) = self.files.read(name).await? else { return Ok(None) };
        self.decrypt(name, stored_file).await
    }

    /// Like [`Self::read`], but a file that is cut off or can't be decrypted counts as missing. An unreachable bucket
    /// or a transient failure is still an error.
    pub(crate) async fn read_usable(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        let result = match self.files.read(name).await {
            Ok(Some(mut stored_file)) => match has_known_magic(&mut stored_file) {
                true => self.decrypt(name, stored_file).await,
                false => Err(anyhow::anyhow!("the file {name} is damaged")),
            },
            // A bucket's error, or a transient one, does not show that this file is damaged.
            Err(error) if self.are_far() || is_transient(&error) => return Err(error),
            other => other,
        };
        Ok(result.inspect_err(|error| tracing::error!("{error:#}")).unwrap_or_default())
    }

    /// Like `read_usable`, and also finds damage in the middle of a file.
    pub(crate) async fn read_intact(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        let Some(mut file) = self.read_usable(name).await? else { return Ok(None) };
        // Decrypting it into memory has authenticated all of it.
        if file.is_in_memory() {
            return Ok(Some(file));
        }
        let scan = move || {
            if file.size()? <= MAX_SCANNED_BYTES {
                io::copy(&mut file, &mut io::sink())?;
            }
            file.rewind().map(|()| file)
        };
        match spawn_blocking(scan).await? {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!("the file {name} is damaged: {error}");
                Ok(None)
            }
            scanned => Ok(Some(scanned.with_context(|| format!("the file {name} can't be read"))?)),
        }
    }

    /// Whether there is such a file, readable or not. An error from a bucket (`are_far`), or a transient one, is
    /// returned.
    pub(crate) async fn exists(&self, name: &str) -> anyhow::Result<bool> {
        match self.try_exists(name).await {
            Err(error) if !self.are_far() && !is_transient(&error) => Ok(true),
            result => result,
        }
    }

    /// Whether there is such a file, intact or not. Fails if it can't be read.
    pub(crate) async fn try_exists(&self, name: &str) -> anyhow::Result<bool> {
        Ok(self.files.read(name).await?.is_some())
    }

    /// See [`Files::list_where`].
    pub(crate) async fn list_where<T, F: Future<Output = anyhow::Result<Vec<T>>>>(
        &self,
        directory: &'static str,
        select: impl Fn(Vec<String>) -> F,
    ) -> anyhow::Result<Vec<T>> {
        self.files.list_where(directory, select).await
    }

    #[cfg(test)]
    pub(crate) async fn list(&self, directory: &'static str) -> anyhow::Result<Vec<String>> {
        self.list_where(directory, futures::future::ok).await
    }

    async fn decrypt(
        &self,
        name: &str,
        mut stored_file: SpooledBuffer,
    ) -> anyhow::Result<Option<SpooledBuffer>> {
        let cipher = self.cipher.clone();
        let decrypt = move || {
            if !is_encrypted(&mut stored_file)? {
                return anyhow::Ok(stored_file);
            }
            let size = stored_file.size()?;
            Ok(SpooledBuffer::decrypted(cipher.decrypt_stream(BufReader::new(stored_file))?, size)?)
        };
        spawn_blocking(decrypt)
            .await?
            .map(Some)
            .with_context(|| format!("the file {name} can't be decrypted"))
    }

    /// Like `read`, but returns a temporary copy, which is authenticated as a whole before anybody reads from it.
    #[cfg(test)]
    pub(crate) async fn get(&self, name: &str) -> anyhow::Result<Option<fairpost::Spool>> {
        let Some(content) = self.read(name).await? else { return Ok(None) };
        Ok(Some(spawn_blocking(move || content.into_spool()).await??))
    }

    /// Removes a file, if it exists.
    ///
    /// # Errors
    ///
    /// When it can't be removed.
    pub(crate) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        if self.is_frozen { Ok(()) } else { self.files.remove(name).await }
    }

    /// See [`Files::written_at`].
    pub(crate) async fn written_at(&self, name: &str) -> anyhow::Result<fairpost::Timestamp> {
        self.files.written_at(name).await
    }

    /// Whether the files are remote: see [`Files::are_far`].
    pub(crate) fn are_far(&self) -> bool {
        self.files.are_far()
    }

    /// Encrypts a file if it exists in the clear.
    pub(crate) async fn encrypt_in_place(&self, name: &str) -> anyhow::Result<()> {
        let Some(mut stored_file) = self.files.read(name).await? else { return Ok(()) };
        if is_encrypted(&mut stored_file)? { Ok(()) } else { self.put(name, stored_file).await }
    }
}

/// Whether an error is about the process or the mount, and says nothing about the file.
fn is_transient(error: &anyhow::Error) -> bool {
    let errno = error.downcast_ref::<io::Error>().and_then(Errno::from_io_error);
    errno.is_some_and(|errno| {
        [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::STALE, Errno::TIMEDOUT].contains(&errno)
    })
}

pub(super) fn is_encrypted(stored_file: &mut SpooledBuffer) -> io::Result<bool> {
    let mut start = Vec::new();
    stored_file.take(encryption_at_rest::MAGIC.len() as u64).read_to_end(&mut start)?;
    stored_file.rewind()?;
    Ok(encryption_at_rest::is_encrypted(&start))
}

/// Whether a file is encrypted, or begins like one that 0.1.0-2 wrote: a sealed mail, a PDF, or a proof's CBOR map.
pub(super) fn has_known_magic(stored_file: &mut SpooledBuffer) -> bool {
    let mut start = [0; encryption_at_rest::MAGIC.len()];
    stored_file.read_exact(&mut start).and_then(|()| stored_file.rewind()).is_ok()
        && (matches!(start, [0xa0..=0xb7, 0, ..])
            || [encryption_at_rest::MAGIC, fairpost::internal::mail::MAGIC, b"%PDF-"]
                .iter()
                .any(|magic| start.starts_with(magic)))
}
