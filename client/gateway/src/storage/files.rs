//! The files that belong to mails: sealed parts, proofs, certificates. In a directory, or in an S3 bucket.
//!
//! # Guarantees
//!
//! - A file is written atomically, and synced before [`Files::put`] returns (test `a_file_is_whole_or_not_there`).
//! - No name escapes the directory or the bucket's prefix (test `names_stay_inside`).
//! - Memory does not grow with a file: it is streamed.

mod directory;
mod encrypted;
mod s3;
mod spooled_buffer;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use fairpost::spool::Spool;
use tokio::task::spawn_blocking;

use directory::LocalDirectory;
pub use encrypted::EncryptedFiles;
pub(crate) use encrypted::EncryptingWriter;
pub(crate) use s3::BucketDown;
use s3::{Bucket, Keys};
pub use spooled_buffer::SpooledBuffer;

/// The maximum length of a path component, in bytes. File systems allow 255.
const MAX_PART: usize = 200;

/// File storage: a local directory or an S3 bucket. A clone is cheap.
#[derive(Clone, Debug)]
pub struct Files(Arc<Place>);

#[derive(Debug)]
enum Place {
    Folder(LocalDirectory),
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
    pub async fn open(place: &str) -> anyhow::Result<Self> {
        if place.starts_with("s3:") {
            let bucket = Bucket::open(place, Keys::from_environment()?).await?;
            return Ok(Self(Arc::new(Place::Bucket(Box::new(bucket)))));
        }
        let path = place.into();
        let folder = spawn_blocking(move || LocalDirectory::open(path)).await??;
        Ok(Self(Arc::new(Place::Folder(folder))))
    }

    /// Like `open`, but it writes nothing.
    pub(crate) fn unprobed(place: &str) -> anyhow::Result<Self> {
        if !place.starts_with("s3:") {
            return Ok(Self::read_only(place.as_ref()));
        }
        Ok(Self(Arc::new(Place::Bucket(Box::new(Bucket::new(place, Keys::from_environment()?)?)))))
    }

    /// A directory that is only read, and so need not be writable.
    pub(crate) fn read_only(directory: &std::path::Path) -> Self {
        Self(Arc::new(Place::Folder(LocalDirectory(directory.to_owned()))))
    }

    /// An empty buffer for a file of about this size that is going to be stored.
    fn buffer(&self, size: u64) -> SpooledBuffer {
        match &*self.0 {
            Place::Folder(folder) if size > spooled_buffer::MOST as u64 => folder.stage().unwrap_or_default(),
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
    pub async fn put(&self, name: &str, content: impl Into<SpooledBuffer>) -> anyhow::Result<()> {
        check(name)?;
        let content = content.into();
        let written = match &*self.0 {
            Place::Folder(folder) => {
                let (folder, name) = (folder.clone(), name.to_owned());
                spawn_blocking(move || folder.put(&name, content)).await?
            }
            Place::Bucket(bucket) => {
                let content = spawn_blocking(move || content.into_spool()).await??;
                bucket.put(name, content).await
            }
        };
        written.with_context(|| format!("the file {name} can't be written"))
    }

    /// Returns a temporary copy of the file, positioned at its start; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// When it can't be read.
    pub async fn get(&self, name: &str) -> anyhow::Result<Option<Spool>> {
        let Some(content) = self.read(name).await? else { return Ok(None) };
        Ok(Some(spawn_blocking(move || content.into_spool()).await??))
    }

    /// Like `get`, but without a temporary copy if the file is local or large. Beyond its header, a large file must
    /// be read on a thread that may block.
    ///
    /// # Errors
    ///
    /// When it can't be read.
    pub async fn read(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        check(name)?;
        let read = match &*self.0 {
            Place::Folder(folder) => {
                let (folder, name) = (folder.clone(), name.to_owned());
                spawn_blocking(move || folder.get(&name)).await?
            }
            Place::Bucket(bucket) => bucket.get(name).await,
        };
        read.with_context(|| format!("the file {name} can't be read"))
    }

    /// Sends the names in one directory, without that directory's.
    async fn list(
        &self,
        directory: &'static str,
        names: tokio::sync::mpsc::Sender<String>,
    ) -> anyhow::Result<()> {
        let listed = match &*self.0 {
            Place::Folder(folder) => {
                let folder = folder.clone();
                spawn_blocking(move || folder.list(directory, |name| names.blocking_send(name).is_ok()))
                    .await?
            }
            Place::Bucket(bucket) => bucket.list(directory, names).await,
        };
        listed.with_context(|| format!("the files in {directory}/ can't be listed"))
    }

    /// Whether the files are remote, so that reading the start of one can cost as much as reading all of it.
    pub fn are_far(&self) -> bool {
        matches!(*self.0, Place::Bucket(_))
    }

    /// Removes a file, if it is there.
    ///
    /// # Errors
    ///
    /// When it can't be removed.
    pub async fn remove(&self, name: &str) -> anyhow::Result<()> {
        check(name)?;
        let removed = match &*self.0 {
            Place::Folder(folder) => {
                let (folder, name) = (folder.clone(), name.to_owned());
                spawn_blocking(move || folder.remove(&name)).await?
            }
            Place::Bucket(bucket) => bucket.remove(name).await,
        };
        removed.with_context(|| format!("the file {name} can't be removed"))
    }
}

/// A name that changes every ten minutes, since a versioned bucket may limit the writes and deletions of one name.
pub(crate) fn probe_name(stem: &str, at: fairpost::Timestamp) -> String {
    format!("{stem}-{}", at.seconds() / 600)
}

/// Accepts only names that mean the same in every file system and bucket, and can't escape the root.
fn check(name: &str) -> anyhow::Result<()> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_part = |part: &str| {
        (1..=MAX_PART).contains(&part.len()) && !part.starts_with('.') && part.bytes().all(is_plain)
    };
    ensure!(name.split('/').all(is_part), "{name:?} is not a valid file name");
    Ok(())
}
