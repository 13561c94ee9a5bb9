//! Verifying proofs and writing delivery certificates, offline.

use std::io::{self, BufReader, BufWriter, Read as _, Seek as _};
use std::path::PathBuf;

use fairpost::delivery_certificate::{self, Brand, Certificate, Language, TimeZone};
use fairpost::internal::evidence_bundle::EvidenceBundle;
use fairpost::internal::file_import::FileType;
use fairpost::internal::identification::Parties;
use fairpost::internal::secret_file::OutputPath;
use fairpost::internal::{mail, state_directory};
use fairpost::pades::{self, Status, TrustedCas};
use fairpost::verify::{self, ContentCheck};
use fairpost::{PostingProof, Proof, Spool, Trust, content_proof, output_guard};
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::proof::Claim;
use pyo3::prelude::*;

use crate::error::{Error, Result};
use crate::identification::Reliance;
use crate::job::CancellationSignal;
use crate::mail::MailMetadata;
use crate::stream::{self, CancellableReader, InputSource};

/// Reads a proof, a certificate, or a saved mail with any of these.
fn read_evidence(source: InputSource, cancel: &CancellationSignal) -> Result<EvidenceBundle> {
    let (mut input, mut head, mut bundle) =
        (source.open_until(cancel)?, Vec::new(), EvidenceBundle::default());
    input.by_ref().take(1024).read_to_end(&mut head)?;
    if !bundle.add(head.as_slice().chain(input))? {
        let found = FileType::of(&head).map(|kind| format!(", and this is {kind}")).unwrap_or_default();
        return Err(Error::invalid("PROOF", format!("expected a proof or a delivery certificate{found}")));
    }
    for pdf in std::mem::take(&mut bundle.pdfs) {
        let seal = pades::verify(&pdf, &TrustedCas::default());
        if seal.status == Status::Broken {
            let problem = seal.problem.unwrap_or_default();
            let state = if seal.additions.is_empty() { "is broken" } else { "does not cover the whole PDF" };
            return Err(Error::invalid("PROOF", format!("the certificate's seal {state}: {problem}")));
        }
    }
    Ok(bundle)
}

fn sealed_part(mail: InputSource, cancel: &CancellationSignal) -> Result<Spool> {
    let mut part = Spool::new()?;
    mail::find(mail.open_until(cancel)?, &mut part)?;
    part.rewind()?;
    Ok(part)
}

fn find_opening(source: InputSource, exchange: ExchangeId, cancel: &CancellationSignal) -> Result<Spool> {
    Ok(content_proof::find(source.open_until(cancel)?, exchange)?)
}

#[derive(IntoPyObject)]
pub(crate) struct Report {
    terms: MailMetadata,
    verdict: Option<String>,
    decided: Option<u64>,
    posted: Option<u64>,
    content_verified: bool,
    reliance: Option<Reliance>,
}

pub(crate) fn verify(
    trust: &Trust,
    proof: InputSource,
    mail: Option<InputSource>,
    opening: Option<InputSource>,
    output: Option<PathBuf>,
    wants_content: bool,
    cancel: &CancellationSignal,
) -> Result<(Report, Option<stream::Spool>)> {
    let file = output.as_deref().map(OutputPath::find).transpose()?;
    let evidence = read_evidence(proof, cancel)?;
    let part = match mail {
        Some(mail) => Some(sealed_part(mail, cancel)?),
        None => evidence.sealed.as_deref().map(Spool::of).transpose()?,
    };
    let part = part.map(|part| CancellableReader(BufReader::new(part), cancel));
    let mut content = wants_content.then(Spool::new).transpose()?;

    let (terms, decision, mut posted, parties) = if PostingProof::is(&evidence.proof) {
        let proof = PostingProof::parse_for(&evidence.proof, trust.cluster())?;
        let posted = proof.verify(trust)?;
        part.map(|part| proof.check_mail(part)).transpose()?;
        (posted.terms, None, Some(posted.time), Parties::of_posting(&proof, trust))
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
        (report.terms.clone(), Some(report), None, Parties::of_proof(&proof))
    };
    evidence.verify_other_proofs(trust).map_err(|problem| Error::invalid("PROOF", problem))?;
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
    let has_opening = evidence.opening.is_some() || opening.is_some();
    let embedded = evidence.opening.as_deref().map(Spool::of).transpose()?;
    let given = opening.map(|source| find_opening(source, terms.exchange(), cancel)).transpose()?;
    for opening in embedded.into_iter().chain(given) {
        let opening = CancellableReader(opening, cancel);
        content = wants_content.then(Spool::new).transpose()?;
        match &mut content {
            Some(content) => content_proof::check(&terms, opening, content),
            None => content_proof::check(&terms, opening, io::sink()),
        }?;
    }

    let content_verified = has_opening
        || decision.as_ref().is_some_and(|report| matches!(report.opening, ContentCheck::Shown { .. }));
    if wants_content && !content_verified {
        let message = "there is no content to write: that requires a released mail and a proof that discloses it, \
                       or the opening that `seal` wrote";
        return Err(Error::invalid("NOT_SHOWN", message));
    }
    if let (Some(path), Some(content)) = (&output, &mut content) {
        output_guard::check_for(path, content)?;
    }
    let report = Report {
        terms: MailMetadata::of(&terms),
        verdict: decision.as_ref().map(|report| report.verdict.to_string()),
        decided: decision.map(|report| report.time.millis()),
        posted: posted.map(fairpost::Timestamp::millis),
        content_verified,
        reliance: parties.as_ref().map(Reliance::of),
    };
    Ok((report, content.map(|content| stream::deliver(content, file, cancel)).transpose()?.flatten()))
}

/// The opening that the caller wants in a certificate.
#[derive(FromPyObject)]
enum OpeningChoice {
    /// Whether to embed the one in the state directory.
    Stored(bool),
    Given(InputSource),
}

/// The opening to embed. A stored one requires a choice, because the certificate may be meant for either party.
fn choose_opening(choice: Option<OpeningChoice>, exchange: ExchangeId) -> Result<Option<InputSource>> {
    match (choice, state_directory::find_opening(exchange)) {
        (Some(OpeningChoice::Given(source)), _) => Ok(Some(source)),
        (Some(OpeningChoice::Stored(true)), Some(path)) => Ok(Some(InputSource::Path(path))),
        (Some(OpeningChoice::Stored(false)), _) | (None, None) => Ok(None),
        (Some(OpeningChoice::Stored(true)), None) => Err(Error::Value(
            "the state directory has no opening of this mail: pass its file as opening, or opening=False".into(),
        )),
        (None, Some(_)) => Err(Error::Value(
            "this mail's opening is stored, and shows the letter to every reader of a certificate that embeds it: \
             pass opening=True for the sender's certificate, or opening=False for one that the recipient may see"
                .into(),
        )),
    }
}

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Pdf {
    proof: InputSource,
    mail: Option<InputSource>,
    posting: Option<InputSource>,
    opening: Option<OpeningChoice>,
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
        let bytes = read_evidence(self.proof, cancel)?.proof;
        let (proof, posting, embedded);
        let mut opening = Vec::new();
        let (mut certificate, exchange) = if PostingProof::is(&bytes) {
            posting = PostingProof::parse_for(&bytes, trust.cluster())?;
            (Certificate::of_posting(&posting, trust), posting.verify(trust)?.exchange)
        } else {
            proof = Proof::parse_for(&bytes, trust.cluster())?;
            (Certificate::new(&proof, trust), verify::verify(&proof, trust)?.exchange)
        };
        certificate = certificate.language(language).time_zone(&zone).describe_mail();
        if let Some(source) = self.posting {
            let found = read_evidence(source, cancel)?;
            embedded = PostingProof::parse_for(&found.posting.unwrap_or(found.proof), trust.cluster())?;
            certificate = certificate.posting(&embedded);
        }
        let has_stored_opening = matches!(self.opening, Some(OpeningChoice::Stored(true)));
        if let Some(source) = choose_opening(self.opening, exchange)? {
            let mut found = find_opening(source, exchange, cancel)?;
            if found.size()? > delivery_certificate::MAX_SEALED as u64 {
                let message =
                    "the opening is too large for a certificate: pass opening=False, and give it to verify()";
                return Err(Error::invalid("PROOF", message));
            }
            found.read_to_end(&mut opening)?;
            certificate = certificate.opening(&opening);
        }
        if let Some(subject) = &self.subject {
            certificate = certificate.subject(subject);
        }
        if let Some(provider) = &provider {
            certificate = certificate.provider(provider);
        }
        let Some(mail) = self.mail else { return Ok(certificate.write()?) };
        Ok(match certificate.write_with_mail(sealed_part(mail, cancel)?) {
            // If only one of them fits, the opening proves more than a mail that stays encrypted.
            Err(delivery_certificate::Error::TooLong) if has_stored_opening => certificate.write(),
            result => result,
        }?)
    }
}
