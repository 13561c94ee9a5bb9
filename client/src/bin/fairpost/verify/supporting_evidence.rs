//! What `fairpost verify` reports besides the proof: the posting, the commitment, the authentication and the seal.

use std::io::Seek as _;

use fairpost::authentication::Authentication;
use fairpost::pades::{self, Status, TrustedCas};
use fairpost::spool::Spool;
use fairpost::{PostingProof, Trust, content_proof};
use fairpost_proto::delivery_terms::DeliveryTerms;
use serde::Serialize;

use crate::exit::InvalidPdfOrAttachmentError;
use crate::output::{names, table};

/// Further keys of the JSON form; each is null if there was nothing to verify.
#[derive(Debug, Default, Serialize)]
pub(super) struct SupportingEvidenceReport {
    posting: Option<Posting>,
    commitment: Option<Commitment>,
    authentication: Option<Authenticated>,
    seal: Option<Seal>,
}

#[derive(Debug, Serialize)]
struct Posting {
    valid: bool,
    posted: Option<String>,
    witnesses: Vec<String>,
    problem: Option<String>,
}

#[derive(Debug, Serialize)]
struct Commitment {
    valid: bool,
    bytes: Option<u64>,
    problem: Option<String>,
}

#[derive(Debug, Serialize)]
struct Authenticated {
    method: &'static str,
    name: Option<String>,
}

#[derive(Debug, Serialize)]
struct Seal {
    status: &'static str,
    problem: Option<String>,
    signer: Option<String>,
    issuer: Option<String>,
    timestamp: Option<String>,
    timestamp_authority: Option<String>,
    timestamp_trusted: bool,
    revocation_data: bool,
    #[serde(skip)]
    is_rejected: bool,
}

impl SupportingEvidenceReport {
    /// Verifies the seal of a PDF. With `cas`, only a seal from one of them is accepted.
    pub(super) fn add_seal(&mut self, pdf: &[u8], cas: Option<&TrustedCas>) {
        let report = pades::verify(pdf, cas.unwrap_or(&TrustedCas::default()));
        self.seal = Some(Seal {
            status: match report.status {
                Status::Unsealed => "none",
                Status::Intact => "intact",
                Status::Trusted => "trusted",
                Status::Untrusted => "untrusted",
                Status::Broken => "broken",
                _ => "unsupported",
            },
            problem: report.problem,
            signer: report.signer,
            issuer: report.issuer,
            timestamp: report.timestamp.map(|time| time.to_string()),
            timestamp_authority: report.timestamp_authority,
            timestamp_trusted: report.is_timestamp_trusted,
            revocation_data: report.has_revocation_data,
            is_rejected: report.status == Status::Broken || cas.is_some() && report.status != Status::Trusted,
        });
    }

    /// Verifies the proof of posting that came with a proof about `terms`.
    pub(super) fn add_posting(&mut self, bytes: &[u8], trust: &Trust, terms: &DeliveryTerms) {
        let posted = PostingProof::parse_for(bytes, trust.cluster()).and_then(|proof| proof.verify(trust));
        let invalid =
            |problem| Posting { valid: false, posted: None, witnesses: Vec::new(), problem: Some(problem) };
        self.posting = Some(match posted {
            Ok(posted) if posted.exchange == terms.exchange() => Posting {
                valid: true,
                posted: Some(posted.time.to_string()),
                witnesses: posted.witnesses,
                problem: None,
            },
            Ok(posted) => invalid(format!(
                "the proof of posting is for another exchange (a different mail), {}",
                posted.exchange
            )),
            Err(error) => invalid(error.to_string()),
        });
    }

    /// Verifies an opening, and returns its mail if that is what the sender signed.
    pub(super) fn add_opening(
        &mut self,
        opening: Spool,
        terms: &DeliveryTerms,
    ) -> anyhow::Result<Option<Spool>> {
        let mut mail = Spool::new()?;
        let checked = match content_proof::check(terms, opening, &mut mail) {
            // A full disk says nothing about the opening.
            Err(content_proof::Error::Io(error)) => return Err(error.into()),
            checked => checked.map_err(|error| error.to_string()),
        };
        let valid = checked.is_ok();
        self.commitment = Some(Commitment { valid, bytes: checked.clone().ok(), problem: checked.err() });
        mail.rewind()?;
        Ok(valid.then_some(mail))
    }

    pub(super) fn add_authentication(&mut self, authentication: Option<Authentication>) {
        self.authentication =
            authentication.map(|found| Authenticated { method: found.method.code(), name: found.name });
    }

    /// Fails if anything here is not valid, although the proof is.
    pub(super) fn check(&self) -> Result<(), InvalidPdfOrAttachmentError> {
        let seal = self.seal.as_ref().filter(|seal| seal.is_rejected).map(|seal| match &seal.problem {
            Some(problem) => format!("the PDF's digital seal is {}: {problem}", seal.status),
            None => "the PDF has no seal (digital signature), which --seal-ca requires".to_owned(),
        });
        let posting = self.posting.as_ref().and_then(|posting| posting.problem.clone());
        let problem = posting.or_else(|| self.commitment.as_ref()?.problem.clone()).or(seal);
        problem.map_or(Ok(()), |problem| {
            Err(InvalidPdfOrAttachmentError(format!("the proof itself is valid, but {problem}")))
        })
    }

    /// Paragraphs to follow the table of the proof.
    pub(super) fn table(&self) -> String {
        let failed = |problem: &Option<String>| format!("FAILED: {}", problem.as_deref().unwrap_or_default());
        let mut rows = Vec::new();
        rows.extend(self.posting.as_ref().map(|posting| match &posting.posted {
            Some(time) => ("Posted", format!("by {time}, confirmed by {}", names(&posting.witnesses))),
            None => ("Posted", failed(&posting.problem)),
        }));
        match &self.commitment {
            Some(Commitment { bytes: Some(bytes), .. }) => rows.extend([
                (
                    "Commitment",
                    format!(
                        "the opening (disclosed plaintext) contains the mail that the sender signed, {bytes} bytes"
                    ),
                ),
                ("", "this does not prove that the sealed mail would have decrypted to it".to_owned()),
            ]),
            Some(Commitment { problem, .. }) => rows.push(("Commitment", failed(problem))),
            None => {}
        }
        if let Some(Authenticated { method, name }) = &self.authentication {
            let name = name.as_ref().map(|name| format!(", as {name:?}")).unwrap_or_default();
            rows.push(("Authenticated", format!("by {method}{name}, says the recipient's CA")));
        }
        let paragraphs = [rows, self.seal.as_ref().map(Seal::rows).unwrap_or_default()];
        paragraphs.iter().filter(|rows| !rows.is_empty()).map(|rows| format!("\n{}", table(rows))).collect()
    }

    pub(super) fn is_posted(&self) -> bool {
        self.posting.as_ref().is_some_and(|posting| posting.valid)
    }
}

impl Seal {
    fn rows(&self) -> Vec<(&'static str, String)> {
        let meaning = match self.status {
            "none" => "the PDF's printed page is only a summary, which anybody could have written",
            "intact" => "unchanged since it was sealed; the signer was not verified: give --seal-ca",
            "trusted" => {
                "unchanged since it was sealed, by a signer whom your CA certified; revocation was not checked"
            }
            _ => self.problem.as_deref().unwrap_or_default(),
        };
        let mut rows = vec![("Seal", format!("{}: {meaning}", self.status))];
        rows.extend(self.signer.clone().map(|signer| ("Sealed by", signer)));
        rows.extend(self.issuer.clone().map(|issuer| ("Issuer", issuer)));
        if let (Some(time), Some(authority)) = (&self.timestamp, &self.timestamp_authority) {
            let trust =
                if self.timestamp_trusted { "trusted" } else { "not verified: its CA is not in --seal-ca" };
            rows.push(("Time stamp", format!("{time} by {authority} ({trust})")));
        }
        rows
    }
}
