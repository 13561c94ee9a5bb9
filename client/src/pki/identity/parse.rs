//! Reads an identity file, and names the files that users mistake for one.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use fairpost_proto::armor;
use zeroize::Zeroizing;

use crate::files::secret_file::{self, Error};

/// The largest text that is looked at, as in [`secret_file`].
const MAX_BYTES: u64 = 64 * 1024;

/// Files that users mistake for an identity: the PEM label, and the error message.
const WRONG_FILE_TYPES: [(&str, &str); 4] = [
    (
        "-----BEGIN FAIRPOST CARD-----",
        "this is a card, not an identity: others need it to write to its owner. Your identity is the secret file \
         that `fairpost identity new` made",
    ),
    (
        "-----BEGIN FAIRPOST CLUSTER TRUST-----",
        "this is a cluster's trust file, not an identity: give it with --cluster",
    ),
    (
        "-----BEGIN CERTIFICATE REQUEST-----",
        "this is a certificate request, not an identity: your CA needs it. Your identity is the secret file that \
         `fairpost identity new` made",
    ),
    (
        "-----BEGIN CERTIFICATE-----",
        "this is a certificate, not an identity: add it to your identity with `fairpost identity install`",
    ),
];

/// Reads the file, provided that only its owner has access to it.
pub(super) fn read(path: &Path) -> Result<Zeroizing<String>, Error> {
    match secret_file::read(path) {
        // The file may be a public one, such as a card. Then report its type, since its mode is fine.
        Err(error @ Error::Mode { .. }) => {
            let text = read_bytes(path).map(|bytes| armor::secret_text(&bytes));
            Err(text.ok().and_then(|text| wrong_file_type_error(path, &text)).unwrap_or(error))
        }
        text => text,
    }
}

/// An explanatory error, if the file is another kind of Fairpost file instead of an identity.
pub(super) fn wrong_file_type_error(path: &Path, text: &str) -> Option<Error> {
    if text.contains("PRIVATE KEY-----") {
        return None;
    }
    let (_, message) = WRONG_FILE_TYPES.iter().find(|(label, _)| text.contains(label))?;
    let source = io::Error::new(io::ErrorKind::InvalidData, *message);
    Some(Error::Io { path: path.to_owned(), source })
}

fn read_bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    // Reserve the full capacity, since reallocating would leave copies of the keys in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_BYTES as usize + 1));
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes));
    read.map_err(|source| Error::Io { path: path.to_owned(), source })?;
    Ok(bytes)
}
