//! Finds the proof in the file that `fairpost verify` was given.

use std::io::{Read as _, Seek as _};
use std::path::Path;

use anyhow::{Context as _, bail};
use fairpost::delivery_certificate::ReadError;
use fairpost::internal::evidence_bundle::EvidenceBundle;
use fairpost::internal::file_import::FileType;
use fairpost::internal::mail;
use fairpost::{Proof, Spool};
use fairpost_proto::cbor::Reader;
use fairpost_proto::proof;

use crate::exit::NotAProofError;
use crate::files::{display_name, open};

/// How CMS begins in PEM, in base64 and in BER.
const CMS_PREFIXES: [&[u8]; 7] =
    [b"-----BEGIN PKCS7", b"-----BEGIN CMS", b"MIAG", b"MIMB", b"\x30\x80", b"\x30\x82", b"\x30\x83"];

/// Reads the evidence from a file or standard input. If there is none, `proof` is the start of the file, so that the
/// error can say what it is instead.
pub(crate) fn read_evidence(path: &Path) -> anyhow::Result<EvidenceBundle> {
    let mut bundle = EvidenceBundle::default();
    if let Some(leading_bytes) = add_file(&mut bundle, path)? {
        bundle.proof = leading_bytes;
    }
    Ok(bundle)
}

/// Reads several files, each of which must have a proof.
pub(super) fn read_together(paths: &[&Path]) -> anyhow::Result<EvidenceBundle> {
    let mut bundle = EvidenceBundle::default();
    for path in paths {
        if let Some(Err(error)) = add_file(&mut bundle, path)?.map(|leading_bytes| {
            Proof::parse(&leading_bytes).map_err(|error| not_a_proof_error(&leading_bytes, error))
        }) {
            return Err(error.context(display_name(path)));
        }
    }
    Ok(bundle)
}

/// Adds a file's evidence to `bundle`. Returns the start of the file if it has no proof.
fn add_file(bundle: &mut EvidenceBundle, path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    let (mut input, mut leading_bytes) = (open(path)?, Vec::new());
    input
        .by_ref()
        .take(proof::MAX_BYTES as u64 + 1)
        .read_to_end(&mut leading_bytes)
        .with_context(|| display_name(path))?;
    match bundle.add(leading_bytes.as_slice().chain(input)) {
        Ok(true) => Ok(None),
        Ok(false) | Err(ReadError::Mail(_)) => Ok(Some(leading_bytes)),
        Err(error) => Err(anyhow::Error::new(error).context(display_name(path))),
    }
}

/// The sealed part of the mail that a proof is about.
pub(super) fn find_sealed(path: &Path) -> anyhow::Result<Spool> {
    let mut input = open(path)?;
    let mut head = Vec::new();
    let mut sealed_part = Spool::new()?;
    input.by_ref().take(1024).read_to_end(&mut head)?;
    if FileType::of(&head) == Some(FileType::Opening) {
        bail!("this is the opening of a mail (its plaintext and salt), not a proof: give it with --opening");
    }
    match mail::find(head.as_slice().chain(input), &mut sealed_part) {
        Err(fairpost::MimeError::NoSealedPart { .. })
            if !head.is_empty() && FileType::of(&head).is_none() =>
        {
            bail!(
                "this mail is not sealed (encrypted). --mail requires the sealed mail as it was received, not the \
                 decrypted one"
            )
        }
        result => result?,
    };
    sealed_part.rewind()?;
    Ok(sealed_part)
}

/// Explains why these bytes are not a proof. The parser's `error` is kept for a damaged proof, but would not help a
/// user who gave the wrong file.
pub(super) fn not_a_proof_error(bytes: &[u8], error: proof::Error) -> anyhow::Error {
    let reason = if bytes.is_empty() {
        "the file is empty: `fairpost proof` wrote nothing. Was there a verdict on the mail yet?"
    } else if let Some(
        kind @ (FileType::OutlookMail
        | FileType::Zip
        | FileType::Encrypted
        | FileType::UnmarkedUtf16
        | FileType::CrLineEnds),
    ) = FileType::of(bytes)
    {
        kind.described()
    } else if FileType::of(bytes) == Some(FileType::Opening) {
        "this is the opening of a mail (its plaintext and salt): give it with --opening, together with a proof or a \
         certificate"
    } else if bytes.starts_with(b"\xFF\xFE") {
        "this looks like a proof that was damaged by being redirected as text. Write it again, with --output"
    } else if CMS_PREFIXES.iter().any(|start| bytes.starts_with(start)) {
        "this is not a proof. If it is a signed envelope (.p7m), extract its content with your signature software or \
         with `openssl cms -verify -noverify`, and give that"
    } else if Reader::new(bytes).map().is_err() {
        // A proof is one CBOR map, and no text file begins like a map.
        "this is not a proof. The sealed mail goes after --mail, the trust file after --cluster"
    } else {
        return error.into();
    };
    NotAProofError(reason).into()
}
