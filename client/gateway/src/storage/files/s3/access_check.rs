//! Read-only probes of a bucket and its credentials, for `fairpost-gateway check`.

use std::io;
use std::path::{Path, PathBuf};

use super::{ABSENT, Bucket, Keys, credentials};
use crate::storage::files::Files;

impl Files {
    /// The file with the S3 credentials, or `None` if they are in the environment. Fails if there are none.
    pub(crate) fn credentials_file() -> anyhow::Result<Option<PathBuf>> {
        Ok(Keys::from_environment()?.file().map(Path::to_owned))
    }

    /// Whether other users have access to a credentials file.
    pub(crate) fn are_credentials_exposed(path: &Path) -> io::Result<bool> {
        credentials::is_exposed(path)
    }

    /// Succeeds if the bucket at `place` reports a missing object as missing.
    pub(crate) async fn probe_bucket(place: &str) -> anyhow::Result<()> {
        Bucket::new(place, Keys::from_environment()?)?.get(ABSENT).await.map(|_| ())
    }
}
