//! `manifest.json`: the files that a backup should have. Each save writes it last.
//!
//! Nobody signs it. So only `backup save` takes it as a record of earlier signature checks. To a verification or a
//! restore it shows what is missing.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{Error, checked_json};

pub(super) const MANIFEST_FILE: &str = "manifest.json";
const VERSION: u32 = 1;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// 0 stands for a backup without a manifest.
    version: u32,
    /// The newest epoch in the backup's trust file.
    pub(super) epoch: u32,
    /// How many revocations were saved; `None` if no save has written that file.
    pub(super) revocations: Option<usize>,
    pub(super) files: BTreeMap<String, ListedFile>,
    /// The epochs of which no server had a complete copy.
    pub(super) lost_epochs: BTreeMap<u32, LostEpoch>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ListedFile {
    pub(super) epoch: u32,
    /// The file's leaves, if it is a log segment.
    pub(super) leaves: Option<Range<u64>>,
    /// The number of records, if it is a file of verdict records.
    pub(super) records: Option<u64>,
    /// The digest in the file's end record, if its signatures were verified.
    pub(super) verified: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LostEpoch {
    /// How many of its leaves the backup had.
    pub(super) leaves: u64,
    /// Why the backup's copy of the epoch was incomplete too, if it was.
    pub(super) gap: Option<String>,
    /// The end of the operators' acknowledgement, which identifies it.
    pub(super) acknowledged_until: Option<String>,
}

impl Manifest {
    pub(super) fn read(folder: &Path) -> io::Result<Self> {
        match checked_json::read::<Self>(&folder.join(MANIFEST_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Ok(Self { version, .. }) if version != VERSION => {
                Err(io::Error::other(format!("its format has the unknown version {version}")))
            }
            read => read,
        }
    }

    pub(super) const fn exists(&self) -> bool {
        self.version > 0
    }

    pub(super) fn write(&mut self, folder: &Path) -> Result<(), Error> {
        self.version = VERSION;
        checked_json::write(&folder.join(MANIFEST_FILE), self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_readable_and_its_checksum_detects_changes() {
        let vector = include_str!("manifest-v1.json");
        let folder = tempfile::tempdir().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(folder.path().join(MANIFEST_FILE), bytes).unwrap();
            Manifest::read(folder.path()).ok().map(|manifest| format!("{manifest:?}"))
        };
        let expected = read(vector.as_bytes()).unwrap();
        assert!(expected.contains("leaves: Some(2..4)"), "{expected}");
        assert_eq!(read(format!("\u{feff}{}", vector.replace('\n', "\r\n")).as_bytes()).unwrap(), expected);
        for offset in 0..vector.len() {
            let mut bytes = vector.as_bytes().to_vec();
            bytes[offset] ^= 1;
            assert!(read(&bytes).is_none_or(|found| found == expected), "byte {offset}");
        }
    }
}
