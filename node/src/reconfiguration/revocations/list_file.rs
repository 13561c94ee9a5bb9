//! The file of dated revocations in a backup and in an epoch's data directory: `revocation-file` in fairpost.cddl.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fairpost_common::atomic_file;
use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::ids::Digest;
use fairpost_witness::epoch::revocations::{DatedRevocation, RevocationList};
use fairpost_witness::ledger::read_time;

const FORMAT_TAG: &str = "fairpost/revocation-file/v1";

pub fn path(directory: &Path) -> PathBuf {
    directory.join("revocations")
}

/// Reads the revocation file in `directory`, if there is one. No signature is verified.
///
/// # Errors
///
/// If it cannot be read; [`ErrorKind::InvalidData`] if it is damaged.
pub fn read(directory: &Path) -> io::Result<Option<RevocationList>> {
    let corruption_error =
        |error| io::Error::new(ErrorKind::InvalidData, format!("the file is damaged: {error}"));
    match fs::read(path(directory)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => parse(&result?).map(Some).map_err(corruption_error),
    }
}

/// Durably replaces the revocation file in `directory`.
///
/// # Errors
///
/// If the disk fails.
pub fn write(directory: &Path, list: &RevocationList) -> io::Result<()> {
    let mut entries = Writer::new();
    entries.array(list.len());
    for (certificate, DatedRevocation { revoked_at, approved: signed_revocation }) in list {
        entries.array(3).bytes(certificate.as_bytes()).uint(revoked_at.millis()).bytes(signed_revocation);
    }
    let entries = entries.finish();
    let mut file = Writer::new();
    file.map(3)
        .uint(0)
        .text(FORMAT_TAG)
        .uint(1)
        .bytes(&entries)
        .uint(2)
        .bytes(Digest::of(&entries).as_bytes());
    atomic_file::write(&path(directory), &file.finish())
}

/// Parses each certificate's revocation time and its signed revocation (`approved`).
fn parse(bytes: &[u8]) -> Result<RevocationList, cbor::Error> {
    let mut file = Reader::new(bytes);
    let mut map = file.map()?;
    map.tagged(&mut file, FORMAT_TAG)?;
    map.key(&mut file, 1)?;
    let entries = file.bytes()?;
    map.key(&mut file, 2)?;
    let checksum = Digest::new(file.bytes32("the checksum")?);
    map.finish(&file)?;
    file.finish()?;
    if checksum != Digest::of(entries) {
        let (what, expected) = ("the checksum", "the SHA-256 of the revocations");
        return Err(cbor::Error::Value { what, expected, found: checksum.to_string() });
    }
    let mut reader = Reader::new(entries);
    let mut list = RevocationList::new();
    for _ in 0..reader.array("the revocations", entries.len() as u64)? {
        reader.array_of("a revocation", 3, "3")?;
        let (certificate, revoked_at) = (Digest::new(reader.bytes32("a digest")?), read_time(&mut reader)?);
        list.insert(
            certificate,
            DatedRevocation { revoked_at, approved: Bytes::copy_from_slice(reader.bytes()?) },
        );
    }
    reader.finish()?;
    Ok(list)
}
