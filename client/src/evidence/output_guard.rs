//! Keeps an output from destroying a file that can't be made again. Call it before anything is signed.
//!
//! It protects identities, private keys, key shares, openings, sealed mails and proofs of posting, and certificates that
//! embed an opening or a proof of posting. The proof of a verdict may be replaced, since the sealed mail fetches it
//! again. Pipes and devices are not inspected.
//!
//! The tests are in `client/tests/promises/command/outputs.rs`.

use std::fs;
use std::io::{self, Read, Seek};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use fairpost_common::directories::directory_of;
use fairpost_proto::proof_of_posting::PostingProof;

use super::content_proof::copy_and_hash;
use crate::files::secret_file::Error;
use crate::messages::file_import::FileType;
use crate::messages::file_import::secret::{Secret, existing_file};
use crate::messages::mail;
use crate::messages::sealed_mail::{self, SealedMail};

/// As many symbolic links as Linux follows.
const MAX_LINKS: usize = 40;

/// Checks that an output to `path` would replace nothing that can't be made again.
///
/// # Errors
///
/// [`Error::Io`]: of the kind `AlreadyExists` for a protected file, or of another if the file can't be read.
pub fn check(path: &Path) -> Result<(), Error> {
    check_existing_file(path).map_err(|source| Error::Io { path: path.to_owned(), source })
}

/// Like [`check`], but allows replacing a file that equals `content`. Leaves `content` at its start.
///
/// # Errors
///
/// Those of [`check`].
#[doc(hidden)]
pub fn check_for(path: &Path, content: &mut (impl Read + Seek)) -> Result<(), Error> {
    let result = check(path);
    let mut has_same_content = || {
        content.rewind()?;
        if result.is_ok() {
            return Ok(false);
        }
        let old_digest = existing_file(path)?.map(|file| copy_and_hash(&[], file, io::sink())).transpose()?;
        let new_digest = copy_and_hash(&[], &mut *content, io::sink())?;
        content.rewind().map(|()| old_digest == Some(new_digest))
    };
    if has_same_content().map_err(|source| Error::Io { path: path.to_owned(), source })? {
        Ok(())
    } else {
        result
    }
}

/// Whether two outputs would go to one regular file, which need not exist yet.
#[doc(hidden)]
pub fn is_same_file(first: &Path, second: &Path) -> bool {
    match (fs::metadata(first), fs::metadata(second)) {
        (Ok(first), Ok(second)) => {
            first.is_file() && (first.dev(), first.ino()) == (second.dev(), second.ino())
        }
        _ => destination(first).is_some_and(|first| Some(first) == destination(second)),
    }
}

/// Where a file would be created; `None` if its directory is missing.
fn destination(path: &Path) -> Option<PathBuf> {
    let follow = |link: &PathBuf| Some(directory_of(link).join(fs::read_link(link).ok()?));
    let path = std::iter::successors(Some(path.to_owned()), follow).take(MAX_LINKS + 1).last()?;
    Some(directory_of(&path).canonicalize().ok()?.join(path.file_name()?))
}

fn check_existing_file(path: &Path) -> io::Result<()> {
    let Some(file) = existing_file(path)? else { return Ok(()) };
    if let Some(secret) = Secret::of(&file)? {
        return Err(secret.overwrite_error());
    }
    let Some(evidence) = describe_evidence(file)? else { return Ok(()) };
    let message =
        format!("refusing to overwrite {evidence}: choose another file name, or move this file away");
    Err(io::Error::new(io::ErrorKind::AlreadyExists, message))
}

/// Says what the file is, if it has evidence that can't be made again.
fn describe_evidence(mut file: fs::File) -> io::Result<Option<String>> {
    const POSTING: &str = "a proof of posting, since a new one would prove only a later time";
    let mut head = Vec::new();
    file.rewind()?;
    (&file).take(1024).read_to_end(&mut head)?;
    file.rewind()?;
    Ok(match FileType::of(&head) {
        Some(FileType::Proof) => PostingProof::is(&head).then(|| POSTING.to_owned()),
        #[cfg(feature = "pdf")]
        Some(FileType::Pdf) => match super::delivery_certificate::read_all(file) {
            Err(super::delivery_certificate::ReadError::Io(error)) => return Err(error),
            certificates => certificates.iter().flatten().find_map(|(contents, _)| {
                if contents.opening.is_some() {
                    return Some("a certificate that embeds the opening of a mail".to_owned());
                }
                let has_posting = contents.posting.is_some() || PostingProof::is(&contents.proof);
                has_posting.then(|| format!("a certificate that embeds {POSTING}"))
            }),
        },
        _ => match SealedMail::read_header(file) {
            Ok(mail) => Some(format!(
                "the sealed mail to {} with exchange ID {}, which its proof needs",
                mail.terms().recipient.address,
                mail.exchange()
            )),
            Err(sealed_mail::Error::Mail(mail::Error::MoreThanOne { count })) => {
                Some(format!("{count} sealed mails, which their proofs need"))
            }
            Err(_) => None,
        },
    })
}
