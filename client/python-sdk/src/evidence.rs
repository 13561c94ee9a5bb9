//! Verifying proofs and writing delivery certificates, offline.

use std::collections::BTreeSet;
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _};
use std::path::PathBuf;

use fairpost::delivery_certificate::{self, Brand, Certificate, Language, TimeZone};
use fairpost::file_import::{self, FileType};
use fairpost::pades::{self, Status, TrustedCas};
use fairpost::secret_file::OutputPath;
use fairpost::spool::Spool;
use fairpost::verify::{self, ContentCheck};
use fairpost::{PostingProof, Proof, Trust, content_proof, mail};
use fairpost_proto::proof::{self, Claim};
use pyo3::prelude::*;

use crate::error::{Error, Result};
use crate::job::CancellationSignal;
use crate::mail::MailMetadata;
use crate::stream::{self, CancellableReader, InputSource};

/// A proof, and what a certificate embeds with it.
#[derive(Default)]
struct Evidence {
    proof: Vec<u8>,
    sealed: Option<Vec<u8>>,
    posting: Option<Vec<u8>>,
    opening: Option<Vec<u8>>,
}

impl Evidence {
    /// Reads a proof, a certificate, or a saved mail with either.
    fn read(source: InputSource, cancel: &CancellationSignal) -> Result<Self> {
        let (mut input, mut head) = (source.open_until(cancel)?, Vec::new());
        input.by_ref().take(proof::MAX_BYTES as u64 + 1).read_to_end(&mut head)?;
        let untagged = head.strip_prefix(delivery_certificate::SELF_DESCRIBED).unwrap_or(&head);
        if FileType::of(untagged) == Some(FileType::Proof) {
            return Ok(Self { proof: untagged.to_vec(), ..Self::default() });
        }
        let mut file = Spool::of(head.as_slice().chain(input.take(file_import::MAX_MAIL)))?;
        let mut attached = BTreeSet::new();
        // Its other errors mean that this is no mail, and it may still be a PDF.
        if let Err(file_import::Error::Io(error)) =
            file_import::pieces(CancellableReader(&mut file, cancel), |piece| {
                attached.extend(
                    (FileType::of(&piece.bytes) == Some(FileType::Proof)).then(|| piece.bytes.clone()),
                );
            })
        {
            return Err(error.into());
        }
        if attached.len() > 1 {
            return Err(Error::invalid("PROOF", format!("expected one proof, found {}", attached.len())));
        }
        if let Some(proof) = attached.pop_first() {
            return Ok(Self { proof, ..Self::default() });
        }
        file.rewind()?;
        let Some((contents, pdf)) = delivery_certificate::read_with_pdf(CancellableReader(file, cancel))?
        else {
            let found = FileType::of(&head).map(|kind| format!(", and this is {kind}")).unwrap_or_default();
            return Err(Error::invalid(
                "PROOF",
                format!("expected a proof or a delivery certificate{found}"),
            ));
        };
        let seal = pades::verify(&pdf, &TrustedCas::default());
        if seal.status == Status::Broken {
            let problem = seal.problem.unwrap_or_default();
            return Err(Error::invalid("PROOF", format!("the certificate's seal is broken: {problem}")));
        }
        let delivery_certificate::Contents { proof, sealed, posting, opening, .. } = contents;
        Ok(Self { proof, sealed, posting, opening })
    }
}

fn sealed_part(mail: InputSource, cancel: &CancellationSignal) -> Result<Spool> {
    let mut part = Spool::new()?;
    mail::find(mail.open_until(cancel)?, &mut part)?;
    part.rewind()?;
    Ok(part)
}

#[derive(IntoPyObject)]
pub(crate) struct Report {
    terms: MailMetadata,
    verdict: Option<String>,
    decided: Option<u64>,
    posted: Option<u64>,
    content_verified: bool,
}

pub(crate) fn verify(
    trust: &Trust,
    proof: InputSource,
    mail: Option<InputSource>,
    output: Option<PathBuf>,
    wants_content: bool,
    cancel: &CancellationSignal,
) -> Result<(Report, Option<stream::Spool>)> {
    let file = output.as_deref().map(OutputPath::find).transpose()?;
    let evidence = Evidence::read(proof, cancel)?;
    let part = match mail {
        Some(mail) => Some(sealed_part(mail, cancel)?),
        None => evidence.sealed.as_deref().map(Spool::of).transpose()?,
    };
    let part = part.map(|part| CancellableReader(BufReader::new(part), cancel));
    let mut content = wants_content.then(Spool::new).transpose()?;

    let (terms, decision, mut posted) = if PostingProof::is(&evidence.proof) {
        let proof = PostingProof::parse_for(&evidence.proof, trust.cluster())?;
        let posted = proof.verify(trust)?;
        part.map(|part| proof.check_mail(part)).transpose()?;
        (posted.terms, None, Some(posted.time))
    } else {
        let proof = Proof::parse_for(&evidence.proof, trust.cluster())?;
        let report = match (part, &mut content) {
            (Some(part), Some(content)) => {
                verify::verify_with_mail(&proof, trust, part, BufWriter::new(content))
            }
            (Some(part), None) => verify::verify_with_mail(&proof, trust, part, io::sink()),
            (None, _) if proof.claim == Claim::Fraud => Err(verify::Error::FraudUnseen),
            (None, _) => verify::verify(&proof, trust),
        }?;
        // Its verdict is Released, which nobody must mistake for a delivery.
        if let ContentCheck::Fraud(garbage) = &report.opening {
            return Err(Error::fraud(garbage));
        }
        (report.terms.clone(), Some(report), None)
    };
    if let Some(bytes) = &evidence.posting {
        let posting = PostingProof::parse_for(bytes, trust.cluster())?.verify(trust)?;
        if posting.exchange != terms.exchange() {
            return Err(delivery_certificate::Error::OtherPosting {
                expected: terms.exchange(),
                found: posting.exchange,
            }
            .into());
        }
        posted = Some(posting.time);
    }
    if let Some(bytes) = &evidence.opening {
        content = wants_content.then(Spool::new).transpose()?;
        match &mut content {
            Some(content) => content_proof::check(&terms, bytes.as_slice(), content),
            None => content_proof::check(&terms, bytes.as_slice(), io::sink()),
        }?;
    }

    let content_verified = evidence.opening.is_some()
        || decision.as_ref().is_some_and(|report| matches!(report.opening, ContentCheck::Shown { .. }));
    if wants_content && !content_verified {
        let message = "there is no content to write: that requires a released mail and a proof that discloses it, \
                       or a certificate that embeds the opening";
        return Err(Error::invalid("NOT_SHOWN", message));
    }
    let report = Report {
        terms: MailMetadata::of(&terms),
        verdict: decision.as_ref().map(|report| report.verdict.to_string()),
        decided: decision.map(|report| report.time.millis()),
        posted: posted.map(fairpost::Timestamp::millis),
        content_verified,
    };
    Ok((report, content.map(|content| stream::deliver(content, file, cancel)).transpose()?.flatten()))
}

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Pdf {
    proof: InputSource,
    mail: Option<InputSource>,
    posting: Option<InputSource>,
    language: String,
    time_zone: String,
    subject: Option<String>,
    provider: Option<String>,
}

impl Pdf {
    pub(crate) fn write(self, trust: &Trust, cancel: &CancellationSignal) -> Result<Vec<u8>> {
        let language = Language::from_code(&self.language).ok_or_else(|| {
            let codes: Vec<_> = Language::ALL.iter().map(|language| language.code()).collect();
            Error::Value(format!("language must be one of {}, not {:?}", codes.join(", "), self.language))
        })?;
        let zone = TimeZone::new(&self.time_zone).map_err(|error| Error::Value(error.to_string()))?;
        let provider = self.provider.map(Brand::new);
        let bytes = Evidence::read(self.proof, cancel)?.proof;
        let (proof, posting, embedded);
        let mut certificate = if PostingProof::is(&bytes) {
            posting = PostingProof::parse_for(&bytes, trust.cluster())?;
            Certificate::of_posting(&posting, trust)
        } else {
            proof = Proof::parse_for(&bytes, trust.cluster())?;
            Certificate::new(&proof, trust)
        };
        certificate = certificate.language(language).time_zone(&zone).describe_mail();
        if let Some(source) = self.posting {
            embedded = PostingProof::parse_for(&Evidence::read(source, cancel)?.proof, trust.cluster())?;
            certificate = certificate.posting(&embedded);
        }
        if let Some(subject) = &self.subject {
            certificate = certificate.subject(subject);
        }
        if let Some(provider) = &provider {
            certificate = certificate.provider(provider);
        }
        Ok(match self.mail {
            Some(mail) => certificate.write_with_mail(sealed_part(mail, cancel)?),
            None => certificate.write(),
        }?)
    }
}
