//! The trust file, `cluster.trust`: a cluster's public key and members, which a client or a verifier must get from a
//! trusted source.
//!
//! The file is one PEM block that contains an encoded [`Trust`].

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::trust as proto;

pub use fairpost_proto::trust::Trust;

use crate::files::pem;
use crate::messages::file_import;

/// Why a trust file can't be loaded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file can't be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The text is not a trust file.
    #[error("cannot parse the trust file: {0}")]
    Armor(#[from] armor::Error),
    /// The text contains several trust files.
    #[error("expected one cluster in the trust file, found {found}: leave only the one that you mean")]
    Several {
        /// How many.
        found: usize,
    },
    /// The trust file does not verify.
    #[error("cannot verify the trust file: {0}")]
    Trust(#[from] proto::Error),
}

/// A server has answered with a trust file that [conflicts](Trust::conflicts_with) with the caller's. Only the
/// cluster's operators know which one is current, so the text advises asking them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "server {name} at {address} has a cluster configuration that conflicts with your trust file, so a disaster \
     recovery has abandoned one of the two: ask the cluster's operators for the current trust file"
)]
pub struct ViewConflict {
    name: String,
    address: String,
}

impl ViewConflict {
    /// The conflict with this server.
    #[doc(hidden)]
    pub fn new(server: &Member) -> Self {
        Self { name: server.name.clone(), address: server.address.clone() }
    }
}

/// Reads and checks the trust file at `path`, or the one in a mail that was saved there.
pub fn load(path: &Path) -> Result<Trust, Error> {
    let io = |source| Error::Io { path: path.to_owned(), source };
    let text = file_import::text(File::open(path).map_err(io)?).map_err(|error| match error {
        file_import::Error::Io(source) => io(source),
        other => io(io::Error::new(io::ErrorKind::InvalidData, other)),
    })?;
    parse(&text)
}

/// Reads and checks the text of a trust file.
pub fn parse(text: &str) -> Result<Trust, Error> {
    let bytes = pem::decode_single(armor::TRUST, text, |found| Error::Several { found })?;
    Ok(Trust::parse(&bytes)?)
}

/// The text of a trust file.
pub fn to_text(trust: &Trust) -> String {
    armor::encode(armor::TRUST, &trust.to_bytes())
}

/// Writes a trust file. It replaces no key and no opening.
pub fn save(path: &Path, trust: &Trust) -> Result<(), Error> {
    file_import::secret::check_no_secret(path, None)
        .and_then(|()| std::fs::write(path, to_text(trust)))
        .map_err(|source| Error::Io { path: path.to_owned(), source })
}

/// The path at which [`keep`] caches this cluster's trust file.
#[doc(hidden)]
pub fn kept(folder: &Path, trust: &Trust) -> PathBuf {
    folder.join(format!("{}.trust", trust.cluster()))
}

/// Returns `trust`, or the same cluster's trust file that [`keep`] has cached in the directory, if that continues it
/// with later views. One that has other views is from epochs that a disaster recovery has abandoned.
pub fn newest(folder: &Path, trust: Trust) -> Trust {
    load(&kept(folder, &trust)).ok().filter(|cached| cached.continues(&trust)).unwrap_or(trust)
}

/// Caches a trust file in `folder`, for [`newest`], so that a trust file from years ago still leads to today's
/// servers.
pub fn keep(folder: &Path, trust: &Trust) -> Result<(), Error> {
    let path = kept(folder, trust);
    atomic_file::write(&path, to_text(trust).as_bytes()).map_err(|source| Error::Io { path, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_trust_file_only_adds_later_views() {
        let vectors = include_str!("../../../proto/vectors/trust.json");
        let vectors: Vec<serde_json::Value> = serde_json::from_str(vectors).unwrap();
        let trust = |name: &str| {
            let vector = vectors.iter().find(|vector| vector["name"] == name).unwrap();
            let digits = vector["trust"].as_str().unwrap();
            let byte = |offset| u8::from_str_radix(&digits[offset..offset + 2], 16).unwrap();
            Trust::parse(&(0..digits.len()).step_by(2).map(byte).collect::<Vec<_>>()).unwrap()
        };
        let folder = tempfile::tempdir().unwrap();
        let epoch = |name: &str| newest(folder.path(), trust(name)).view().epoch();
        assert_eq!(epoch("genesis"), 0, "the cache is empty");
        keep(folder.path(), &trust("two-views")).unwrap();
        assert_eq!(["genesis", "two-views", "three-views"].map(epoch), [1, 1, 2]);
        std::fs::write(kept(folder.path(), &trust("genesis")), "damaged").unwrap();
        assert_eq!(epoch("genesis"), 0);
        let error = keep(&folder.path().join("gone"), &trust("genesis")).unwrap_err();
        assert!(error.to_string().contains("gone"), "{error}");
    }
}
