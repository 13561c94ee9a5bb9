//! Collects the evidence about one mail from the files that a verifier was given.
//!
//! A sender gets a certificate of posting, which has the content, and later one of the outcome. They may reach a court
//! separately or in one forwarded mail, and with the recipient's copy.

use std::collections::BTreeSet;
use std::io::{Read, Seek as _};

use fairpost_proto::proof;

use crate::evidence::delivery_certificate::{self, Contents, ReadError, SELF_DESCRIBED};
use crate::files::proof_head::ProofHead;
use crate::files::spool::Spool;
use crate::messages::file_import::{self, FileType};
use crate::pki::trust::Trust;
use crate::{PostingProof, Proof, verify};

/// The most proofs and certificates that are verified together.
pub const MAX_FILES: usize = 16;

/// The unverified evidence about one mail.
#[derive(Default)]
#[non_exhaustive]
pub struct EvidenceBundle {
    /// The proof that says most: one of the outcome, if there is one. Empty until a proof is found.
    pub proof: Vec<u8>,
    /// The sealed part of the mail.
    pub sealed: Option<Vec<u8>>,
    /// A proof of posting that accompanies [`EvidenceBundle::proof`].
    pub posting: Option<Vec<u8>>,
    /// The [opening](crate::content_proof) of the mail's commitment.
    pub opening: Option<Vec<u8>>,
    /// The certificates from which all this was taken, each of which may have a [seal](crate::pades::verify).
    pub pdfs: Vec<Vec<u8>>,
    /// All proofs, including the two above.
    proofs: BTreeSet<Vec<u8>>,
    files: usize,
}

impl EvidenceBundle {
    /// Adds a proof, a certificate, or a saved mail with any of these attached. Returns whether there was one.
    ///
    /// # Errors
    ///
    /// [`ReadError::Several`] unless everything is about the same mail, and any other [`ReadError`].
    pub fn add(&mut self, mut input: impl Read) -> Result<bool, ReadError> {
        let mut head = Vec::new();
        input.by_ref().take(proof::MAX_BYTES as u64 + 1).read_to_end(&mut head)?;
        // `pdfdetach` takes posting.cbor out with its tag.
        let untagged = head.strip_prefix(SELF_DESCRIBED).unwrap_or(&head);
        let (proofs, certificates) = if FileType::of(untagged) == Some(FileType::Proof) {
            (BTreeSet::from([untagged.to_vec()]), Vec::new())
        } else {
            let mut file = Spool::of(head.as_slice().chain(input.take(file_import::MAX_MAIL)))?;
            let proofs = attached_proofs(&mut file)?;
            file.rewind()?;
            let certificates = match (delivery_certificate::read_all(file), proofs.first()) {
                (all, None) => all?,
                // An attached proof says which mail is meant, whatever other documents come with it.
                (all, Some(proof)) => {
                    all.into_iter().flatten().filter(|(one, _)| can_combine(proof, &one.proof)).collect()
                }
            };
            (proofs, certificates)
        };
        let count = proofs.len() + certificates.len();
        self.files += count;
        if self.files > MAX_FILES {
            return Err(ReadError::Several { found: self.files });
        }
        for proof in proofs {
            self.merge(Contents { proof, sealed: None, posting: None, opening: None })?;
        }
        for (contents, pdf) in certificates {
            self.merge(contents)?;
            self.pdfs.push(pdf);
        }
        Ok(count > 0)
    }

    fn merge(&mut self, Contents { mut proof, sealed, posting, opening }: Contents) -> Result<(), ReadError> {
        let differ =
            |one: &Option<Vec<u8>>, other: &Option<Vec<u8>>| one.is_some() && other.is_some() && one != other;
        let fits = self.proof.is_empty() || can_combine(&self.proof, &proof);
        if !fits || differ(&self.sealed, &sealed) || differ(&self.opening, &opening) {
            return Err(ReadError::Several { found: self.files });
        }
        self.proofs.extend(posting.iter().chain([&proof]).cloned());
        if self.proof.is_empty() || rank(&proof) > rank(&self.proof) {
            std::mem::swap(&mut self.proof, &mut proof);
        }
        let lesser = (PostingProof::is(&proof) && !PostingProof::is(&self.proof)).then_some(proof);
        self.posting = self.posting.take().or(posting).or(lesser);
        self.sealed = self.sealed.take().or(sealed);
        self.opening = self.opening.take().or(opening);
        Ok(())
    }

    /// Verifies all proofs but [`EvidenceBundle::proof`] and [`EvidenceBundle::posting`], so that a forged one does not
    /// pass along with them.
    ///
    /// # Errors
    ///
    /// A message that says why one is not valid.
    pub fn verify_other_proofs(&self, trust: &Trust) -> Result<(), String> {
        let verdict = |bytes: &[u8]| {
            anyhow::Ok(verify::verify(&Proof::parse_for(bytes, trust.cluster())?, trust)?.verdict)
        };
        let check = |bytes: &Vec<u8>| {
            anyhow::ensure!(can_combine(&self.proof, bytes), "it is about another mail");
            if PostingProof::is(bytes) {
                PostingProof::parse_for(bytes, trust.cluster())?.verify(trust)?;
            } else {
                anyhow::ensure!(verdict(bytes)? == verdict(&self.proof)?, "it has another verdict");
            }
            Ok(())
        };
        let mut others =
            self.proofs.iter().filter(|one| **one != self.proof && Some(*one) != self.posting.as_ref());
        others
            .try_for_each(check)
            .map_err(|error| format!("another proof that came with it is not valid: {error}"))
    }
}

fn attached_proofs(file: &mut Spool) -> std::io::Result<BTreeSet<Vec<u8>>> {
    let mut found = BTreeSet::new();
    let searched = file_import::pieces(file, |piece| {
        if FileType::of(&piece.bytes) == Some(FileType::Proof) {
            found.insert(piece.bytes.clone());
        }
    });
    match searched {
        Err(file_import::Error::Io(error)) => Err(error),
        // The other errors mean that this is no mail. It may still be a PDF.
        _ => Ok(found),
    }
}

/// Whether both are about one mail. A claim of fraud contradicts a proof of delivery, so these two don't combine.
fn can_combine(one: &[u8], other: &[u8]) -> bool {
    let has_posting = PostingProof::is(one) || PostingProof::is(other);
    let heads = ProofHead::of(one).zip(ProofHead::of(other));
    one == other
        || heads.is_some_and(|(one, other)| one.nro == other.nro && (has_posting || one.tag == other.tag))
}

/// Orders proofs by how much they show: a posting, a verdict, a verdict with the disclosed lock.
fn rank(proof: &[u8]) -> (bool, bool) {
    let discloses = || {
        let mut reader = ProofHead::of(proof)?.rest;
        let mut value = || reader.uint().and_then(|_| reader.bytes_or_null()).ok();
        // Keys 3 to 6.
        [value()?, value()?, value()?, value()?].last().copied()?
    };
    (!PostingProof::is(proof), discloses().is_some())
}
