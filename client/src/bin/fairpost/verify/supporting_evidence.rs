//! What `fairpost verify` reports besides the proof: the mail, the CAs, the posting, the commitment and the seals.

use std::io::Seek as _;

use fairpost::internal::authentication::Authentication;
use fairpost::internal::identification::Parties;
use fairpost::{PostingProof, Spool, Trust, content_proof};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::{Digest, ExchangeId};
use serde::Serialize;
use serde_json::Value;

use super::mail_listing::MailListing;
use super::reliance;
use super::seal::Seal;
use crate::output::{join_sorted, table};

/// Further keys of the JSON form; each is null if there was nothing to verify.
#[derive(Debug, Default, Serialize)]
pub(super) struct SupportingEvidenceReport {
    posting: Option<Posting>,
    commitment: Option<Commitment>,
    authentication: Option<Authenticated>,
    identification: Option<Value>,
    confirmation: Option<Value>,
    certificates: Option<Value>,
    mail: Option<MailListing>,
    other_seals: Vec<Seal>,
    /// The worst one, if there are several PDFs.
    seal: Option<Seal>,
    #[serde(skip)]
    parties: Option<Parties>,
    /// Whether the sealed mail was decrypted.
    #[serde(skip)]
    pub(super) is_decrypted: bool,
    /// The exchange of a valid proof whose mail nothing has shown.
    #[serde(skip)]
    pub(super) unshown_exchange: Option<ExchangeId>,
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

impl SupportingEvidenceReport {
    pub(super) fn add_seal(&mut self, seal: Seal) {
        if self.seal.as_ref().is_none_or(|worst| seal.severity() > worst.severity()) {
            self.other_seals.extend(self.seal.replace(seal));
        } else {
            self.other_seals.push(seal);
        }
    }

    pub(super) fn add_parties(&mut self, parties: Option<Parties>) {
        self.identification = parties.as_ref().map(reliance::identification);
        self.confirmation = parties.as_ref().and_then(reliance::confirmation);
        self.certificates = parties.as_ref().map(reliance::certificates);
        self.parties = parties;
    }

    pub(super) fn add_mail(&mut self, mail: &mut Spool) -> std::io::Result<()> {
        self.mail = Some(MailListing::of(mail)?);
        Ok(())
    }

    /// Verifies the proof of posting that came with a proof about `terms`.
    pub(super) fn add_posting(&mut self, bytes: &[u8], trust: &Trust, terms: &DeliveryTerms) {
        let posting = PostingProof::parse_for(bytes, trust.cluster()).and_then(|proof| proof.verify(trust));
        let invalid =
            |problem| Posting { valid: false, posted: None, witnesses: Vec::new(), problem: Some(problem) };
        self.posting = Some(match posting {
            Ok(posting) if posting.exchange == terms.exchange() => Posting {
                valid: true,
                posted: Some(posting.time.to_string()),
                witnesses: posting.witnesses,
                problem: None,
            },
            Ok(posting) => invalid(format!(
                "the proof of posting is for another exchange (a different mail), {}",
                posting.exchange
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
        let result = match content_proof::check(terms, opening, &mut mail) {
            // A full disk says nothing about the opening.
            Err(content_proof::Error::Io(error)) => return Err(error.into()),
            result => result.map_err(|error| error.to_string()),
        };
        let valid = result.is_ok();
        self.commitment = Some(Commitment { valid, bytes: result.clone().ok(), problem: result.err() });
        mail.rewind()?;
        Ok(valid.then_some(mail))
    }

    pub(super) fn has_valid_opening(&self) -> bool {
        self.commitment.as_ref().is_some_and(|commitment| commitment.valid)
    }

    pub(super) fn add_authentication(&mut self, authentication: Option<Authentication>) {
        self.authentication = authentication.map(|authentication| Authenticated {
            method: authentication.method.code(),
            name: authentication.name,
        });
    }

    /// Fails if anything here is not valid, or if `confirmers` are given and none of them has confirmed.
    pub(super) fn check(&self, confirmers: &[Digest]) -> Result<(), String> {
        let seal_problem = self.seal.as_ref().and_then(Seal::rejection_reason);
        let posting = self.posting.as_ref().and_then(|posting| posting.problem.clone());
        let problem = posting.or_else(|| self.commitment.as_ref()?.problem.clone()).or(seal_problem);
        let confirmation_problem = || match self.parties.as_ref().and_then(Parties::confirmed) {
            _ if confirmers.is_empty() => None,
            Some(confirmation) if confirmers.contains(&confirmation.ca.fingerprint) => None,
            Some(_) => {
                Some("its confirmation is from another provider than --require-confirmer names".to_owned())
            }
            None => Some("it has no valid confirmation, which --require-confirmer requires".to_owned()),
        };
        problem.or_else(confirmation_problem).map_or(Ok(()), Err)
    }

    /// Paragraphs to follow the table of the proof.
    pub(super) fn table(&self) -> String {
        let failure_text =
            |problem: &Option<String>| format!("FAILED: {}", problem.as_deref().unwrap_or_default());
        let mut rows = Vec::new();
        rows.extend(self.posting.as_ref().map(|posting| match &posting.posted {
            Some(time) => {
                ("Existed", format!("by {time}, time-stamped by {}", join_sorted(&posting.witnesses)))
            }
            None => ("Posting", failure_text(&posting.problem)),
        }));
        match &self.commitment {
Some(Commitment { valid: true, .. }) if self.is_decrypted => {}
            Some(Commitment { bytes: Some(bytes), .. }) => rows.extend([
                (
                    "Commitment",
                    format!(
                        "the opening (disclosed plaintext) contains the mail that the sender signed, {bytes} bytes"
                    ),
                ),
                ("", "this does not prove that the sealed mail would have decrypted to it".to_owned()),
            ]),
            Some(Commitment { problem, .. }) => rows.push(("Commitment", failure_text(problem))),
            None => {}
        }
        if let Some(Authenticated { method, name }) = &self.authentication {
            let name = name
                .as_ref()
                .map(|name| format!(", as {}", super::mail_listing::quote(name)))
                .unwrap_or_default();
            rows.push(("Authenticated", format!("by {method}{name}, says the recipient's CA")));
        }
        let mut paragraphs: Vec<_> = self.mail.iter().map(MailListing::rows).collect();
        paragraphs.extend(self.parties.iter().map(reliance::rows).chain([rows]));
        paragraphs.extend(self.seal.iter().chain(&self.other_seals).map(Seal::rows));
        paragraphs.iter().filter(|rows| !rows.is_empty()).map(|rows| format!("\n{}", table(rows))).collect()
    }

    /// Describes whether the PDFs' printed pages are authentic, to be shown beside the verdict.
    pub(super) fn page_authenticity(&self) -> Option<String> {
        let description = self.seal.as_ref()?.page_authenticity();
        Some(match self.other_seals.len() {
            0 => description,
            others => format!("{description} (the worst result of {} PDFs)", others + 1),
        })
    }
}
