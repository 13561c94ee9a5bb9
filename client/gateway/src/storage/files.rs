//! The files that belong to mails: sealed parts, proofs, certificates. In a directory, or in an S3 bucket.
//!
//! # Guarantees
//!
//! - A file is written atomically, and synced before [`Files::put`] returns (test `a_file_is_written_atomically`).
//! - No name escapes the directory or the bucket's prefix (test `names_cannot_escape_the_root`).
//! - Memory does not grow with a file: it is streamed.

mod bulk_writer;
mod directory;
mod encrypted;
mod integrity;
mod s3;
mod spooled_buffer;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use tokio::task::spawn_blocking;

pub(crate) use bulk_writer::BulkWriter;
use directory::LocalDirectory;
pub(in crate::storage) use encrypted::EncryptedFiles;
pub(crate) use encrypted::EncryptingWriter;
pub(crate) use integrity::Integrity;
pub(crate) use s3::BucketDown;
use s3::{Bucket, CredentialSource};
pub use spooled_buffer::SpooledBuffer;

/// File systems allow 255 bytes in a path component.
const MAX_COMPONENT_BYTES: usize = 200;

/// File storage: a local directory or an S3 bucket. A clone is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Files(Arc<Backend>);

#[derive(Debug)]
enum Backend {
    Directory(LocalDirectory),
    Bucket(Box<Bucket>),
}

impl Files {
    /// Opens a directory, which is created if it is missing, or `s3://BUCKET?endpoint=URL&region=REGION`.
    ///
    /// `s3://BUCKET/PREFIX?…` uses only names that begin with `PREFIX/`. Without an endpoint the bucket is on AWS. The
    /// credentials come from `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or from a credentials file in the format
    /// of Amazon's tools.
    ///
    /// # Errors
    ///
    /// When it can't be reached or written.
    pub(crate) async fn open(location: &str) -> anyhow::Result<Self> {
        if location.starts_with("s3:") {
            let bucket = Bucket::open(location, CredentialSource::from_environment()?).await?;
            return Ok(Self(Arc::new(Backend::Bucket(Box::new(bucket)))));
        }
        let path = location.into();
        let directory = spawn_blocking(move || LocalDirectory::open(path)).await??;
        Ok(Self(Arc::new(Backend::Directory(directory))))
    }

    /// Like `open`, but it writes nothing.
    pub(crate) fn open_without_probe(location: &str) -> anyhow::Result<Self> {
        if !location.starts_with("s3:") {
            return Ok(Self::read_only(location.as_ref()));
        }
        Ok(Self(Arc::new(Backend::Bucket(Box::new(Bucket::new(
            location,
            CredentialSource::from_environment()?,
        )?)))))
    }

    /// A directory that is only read, and so need not be writable.
    pub(crate) fn read_only(directory: &std::path::Path) -> Self {
        Self(Arc::new(Backend::Directory(LocalDirectory(directory.to_owned()))))
    }

    /// An empty buffer for a file of about this size that is going to be stored.
    fn buffer(&self, size: u64) -> SpooledBuffer {
        match &*self.0 {
            Backend::Directory(directory) if size > spooled_buffer::MAX_IN_MEMORY_BYTES as u64 => {
                directory.staging_buffer().unwrap_or_default()
            }
            _ => SpooledBuffer::new(),
        }
    }

    /// Writes a file atomically and syncs it, replacing any file of that name.
    ///
    /// A name is made of letters, digits and `.`, `_`, `-`, with slashes between its parts.
    ///
    /// # Errors
    ///
    /// When it can't be written.
    pub(crate) async fn put(&self, name: &str, content: impl Into<SpooledBuffer>) -> anyhow::Result<()> {
        check_name(name)?;
        let content = content.into();
        let result = match &*self.0 {
            Backend::Directory(directory) => {
                let (directory, name) = (directory.clone(), name.to_owned());
                spawn_blocking(move || directory.put(&name, content)).await?
            }
            Backend::Bucket(bucket) => {
                let content = spawn_blocking(move || content.into_spool()).await??;
                bucket.put(name, content).await
            }
        };
        result.with_context(|| format!("the file {name} can't be written"))
    }

    /// Returns a temporary copy of the file, positioned at its start; `None` if it does not exist.
    #[cfg(test)]
    pub(crate) async fn get(&self, name: &str) -> anyhow::Result<Option<fairpost::Spool>> {
        let Some(content) = self.read(name).await? else { return Ok(None) };
        Ok(Some(spawn_blocking(move || content.into_spool()).await??))
    }

    /// The file's content, or `None` if it does not exist. Beyond its header, a large file must be read on a thread
    /// that may block.
    ///
    /// # Errors
    ///
    /// When it can't be read.
    pub(crate) async fn read(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        check_name(name)?;
        let result = match &*self.0 {
            Backend::Directory(directory) => {
                let (directory, name) = (directory.clone(), name.to_owned());
                spawn_blocking(move || directory.get(&name)).await?
            }
            Backend::Bucket(bucket) => bucket.get(name).await,
        };
        result.with_context(|| format!("the file {name} can't be read"))
    }

    /// When a file was last written.
    pub(crate) async fn written_at(&self, name: &str) -> anyhow::Result<fairpost::Timestamp> {
        check_name(name)?;
        let written_at: jiff::Timestamp = match &*self.0 {
            Backend::Directory(directory) => {
                tokio::fs::metadata(directory.0.join(name)).await?.modified()?.try_into()?
            }
            Backend::Bucket(bucket) => bucket.written_at(name).await?,
        };
        fairpost::Timestamp::from_millis(written_at.as_millisecond().try_into()?)
            .context("the time is out of range")
    }

    /// The names in one directory that `select` keeps. It gets a page at a time, so the others need no memory.
    pub(crate) async fn list_where<T, F: Future<Output = anyhow::Result<Vec<T>>>>(
        &self,
        directory: &'static str,
        select: impl Fn(Vec<String>) -> F,
    ) -> anyhow::Result<Vec<T>> {
        const PAGE_SIZE: usize = 512;
        let (sender, mut names) = tokio::sync::mpsc::channel(PAGE_SIZE);
        let selecting = async {
            let (mut selected_names, mut page) = (Vec::new(), Vec::new());
            while names.recv_many(&mut page, PAGE_SIZE).await > 0 {
                selected_names.extend(select(std::mem::take(&mut page)).await?);
            }
            Ok(selected_names)
        };
        Ok(tokio::try_join!(self.list(directory, sender), selecting)?.1)
    }

    /// Sends the file names in `directory`, without its path, to `names`.
    async fn list(
        &self,
        directory: &'static str,
        names: tokio::sync::mpsc::Sender<String>,
    ) -> anyhow::Result<()> {
        let result = match &*self.0 {
            Backend::Directory(root) => {
                let root = root.clone();
                spawn_blocking(move || root.list(directory, |name| names.blocking_send(name).is_ok())).await?
            }
            Backend::Bucket(bucket) => bucket.list(directory, names).await,
        };
        result.with_context(|| format!("the files in {directory}/ can't be listed"))
    }

    /// Whether the files are remote, so that reading the start of one can cost as much as reading all of it.
    pub(crate) fn are_far(&self) -> bool {
        matches!(*self.0, Backend::Bucket(_))
    }

    /// Removes a file, if it is there.
    ///
    /// # Errors
    ///
    /// When it can't be removed.
    pub(crate) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        check_name(name)?;
        let result = match &*self.0 {
            Backend::Directory(directory) => {
                let (directory, name) = (directory.clone(), name.to_owned());
                spawn_blocking(move || directory.remove(&name)).await?
            }
            Backend::Bucket(bucket) => bucket.remove(name).await,
        };
        result.with_context(|| format!("the file {name} can't be removed"))
    }
}

/// A name that changes every ten minutes, since a versioned bucket may limit the writes and deletions of one name.
pub(crate) fn probe_name(stem: &str, at: fairpost::Timestamp) -> String {
    format!("{stem}-{}", probe_period(at))
}

pub(crate) fn probe_period(at: fairpost::Timestamp) -> u64 {
    at.seconds() / 600
}

/// Accepts only names that mean the same in every file system and bucket, and can't escape the root.
fn check_name(name: &str) -> anyhow::Result<()> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_valid_component = |component: &str| {
        (1..=MAX_COMPONENT_BYTES).contains(&component.len())
            && !component.starts_with('.')
            && component.bytes().all(is_plain)
    };
    ensure!(name.split('/').all(is_valid_component), "{name:?} is not a valid file name");
    Ok(())
}
