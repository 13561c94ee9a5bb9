//! Finds the proof in the file that `fairpost verify` was given.

use std::collections::BTreeSet;
use std::io::{Read as _, Seek as _};
use std::path::Path;

use anyhow::{Context as _, bail};
use fairpost::file_import::{self, FileType};
use fairpost::spool::Spool;
use fairpost::{delivery_certificate, mail};
use fairpost_proto::cbor::Reader;
use fairpost_proto::proof;

use crate::exit::NotAProofError;
use crate::files::{open, shown};

/// The evidence found in the input of `fairpost verify`.
#[derive(Default)]
pub(crate) struct ProofBundle {
    /// The proof; or, if there is none, the start of the file, so that the error can say what it is instead.
    pub(crate) proof: Vec<u8>,
    /// The other files embedded in a delivery certificate.
    pub(crate) sealed: Option<Vec<u8>>,
    pub(crate) posting: Option<Vec<u8>>,
    pub(crate) opening: Option<Vec<u8>>,
    /// The delivery certificate, if the input was one.
    pub(crate) pdf: Option<Vec<u8>>,
}

impl ProofBundle {
    fn bare(proof: Vec<u8>) -> Self {
        Self { proof, ..Self::default() }
    }
}

/// Reads the proof from a file or standard input: bare, in a delivery certificate, or attached to a saved mail as
/// either.
pub(crate) fn read_evidence(path: &Path) -> anyhow::Result<ProofBundle> {
    let (mut input, mut bytes) = (open(path)?, Vec::new());
    let limit = proof::MAX_BYTES as u64 + 1;
    input.by_ref().take(limit).read_to_end(&mut bytes).with_context(|| shown(path))?;
    // `pdfdetach` takes posting.cbor out with its tag.
    let untagged = bytes.strip_prefix(delivery_certificate::SELF_DESCRIBED).unwrap_or(&bytes);
    if FileType::of(untagged) == Some(FileType::Proof) {
        return Ok(ProofBundle::bare(untagged.to_vec()));
    }
    // It is searched twice.
    let mut file =
        Spool::of(bytes.as_slice().chain(input.take(file_import::MAX_MAIL))).with_context(|| shown(path))?;
    let mut found = BTreeSet::new();
    let searched = file_import::pieces(&mut file, |piece| {
        if FileType::of(&piece.bytes) == Some(FileType::Proof) {
            found.insert(piece.bytes.clone());
        }
    });
    if let Err(file_import::Error::Io(error)) = searched {
        return Err(anyhow::Error::new(error).context(shown(path)));
    }
    match (found.pop_first(), found.len()) {
        (Some(proof), 0) => return Ok(ProofBundle::bare(proof)),
        (Some(_), others) => {
            bail!(
                "{}: expected one proof, found {}: save only the one that you mean",
                shown(path),
                others + 1
            )
        }
        (None, _) => {}
    }
    file.rewind()?;
    match delivery_certificate::read_with_pdf(&mut file) {
        Ok(Some((delivery_certificate::Contents { proof, sealed, posting, opening, .. }, pdf))) => {
            Ok(ProofBundle { proof, sealed, posting, opening, pdf: Some(pdf) })
        }
        Ok(None) | Err(delivery_certificate::ReadError::Mail(_)) => Ok(ProofBundle::bare(bytes)),
        Err(error) => Err(anyhow::Error::new(error).context(shown(path))),
    }
}

/// The sealed part of the mail that a proof is about.
pub(super) fn find_sealed(path: &Path) -> anyhow::Result<Spool> {
    let (mut input, mut head, mut part) = (open(path)?, Vec::new(), Spool::new()?);
    input.by_ref().take(1024).read_to_end(&mut head)?;
    if FileType::of(&head) == Some(FileType::Opening) {
        bail!("this is the opening of a mail (its plaintext and salt), not a proof: give it with --opening");
    }
    match mail::find(head.as_slice().chain(input), &mut part) {
        Err(mail::Error::NoSealedPart { .. }) if !head.is_empty() && FileType::of(&head).is_none() => {
            bail!(
                "this mail is not sealed (encrypted). --mail requires the sealed mail as it was received, not the \
                 decrypted one"
            )
        }
        found => found?,
    };
    part.rewind()?;
    Ok(part)
}

/// Explains why these bytes are not a proof. The parser's `error` is kept for a damaged proof, but would not help a
/// user who gave the wrong file.
pub(super) fn no_proof(bytes: &[u8], error: proof::Error) -> anyhow::Error {
    let why = if bytes.is_empty() {
        "the file is empty: `fairpost proof` wrote nothing. Was there a verdict on the mail yet?"
    } else if let Some(kind @ (FileType::OutlookMail | FileType::Zip | FileType::Encrypted)) =
        FileType::of(bytes)
    {
        kind.described()
    } else if FileType::of(bytes) == Some(FileType::Opening) {
        "this is the opening of a mail (its plaintext and salt): give it with --opening, together with a proof or a \
         certificate"
    } else if bytes.starts_with(b"\xFF\xFE") {
        "this looks like a proof that was damaged by being redirected as text. Write it again, with --output"
    } else if Reader::new(bytes).map().is_err() {
        // All of a proof is in one map, and no text begins like that.
        "this is not a proof. The sealed mail goes after --mail, the trust file after --cluster"
    } else {
        return error.into();
    };
    NotAProofError(why).into()
}
