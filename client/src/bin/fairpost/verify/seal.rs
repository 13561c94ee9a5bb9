//! What `fairpost verify` reports about the seal of one PDF.

use std::ops::Range;

use fairpost::pades::{self, Status, TrustedCas};
use serde::Serialize;
use serde_json::Value;

use super::lifetime;
use super::reliance::Rows;

/// The status of a file with more than archival additions. Scripts take "intact" and "trusted" to cover the pages.
const AMENDED: &str = "amended";
const EXPIRED: &str = "expired";

#[derive(Debug, Serialize)]
pub(super) struct Seal {
    /// The status of the whole file.
    status: &'static str,
    problem: Option<String>,
    signer: Option<String>,
    issuer: Option<String>,
    timestamp: Option<String>,
    timestamp_authority: Option<String>,
    timestamp_trusted: bool,
    revocation_data: bool,
    level: Option<String>,
    /// The status of the sealed revision alone.
    revision_status: &'static str,
    additions: Vec<&'static str>,
    #[serde(flatten)]
    lifetime: Value,
    #[serde(skip)]
    lifetime_rows: Rows,
    #[serde(skip)]
    is_expired: bool,
    /// Where that revision is in the file, if it is intact.
    #[serde(skip)]
    pub(super) revision: Option<Range<usize>>,
    #[serde(skip)]
    is_rejected: bool,
    #[serde(skip)]
    is_required: bool,
}

impl Seal {
    /// With `cas`, only a seal from one of them is accepted, and only until it expires.
    pub(super) fn verify(pdf: &[u8], cas: Option<&TrustedCas>) -> Self {
        let report = pades::verify_sealed_revision(pdf, cas.unwrap_or(&TrustedCas::default()));
        let revision_status = match report.status {
            Status::Unsealed => "none",
            Status::Intact => "intact",
            Status::Trusted => "trusted",
            Status::Untrusted => "untrusted",
            Status::Broken => "broken",
            _ => "unsupported",
        };
        let is_broken = report.status == Status::Broken;
        let is_amended = !is_broken && !report.additions.iter().all(|addition| addition.is_archival());
        let amendment_problem = "the seal does not cover what was added to the PDF after it was sealed";
        Self {
            lifetime: lifetime::json_fields(&report),
            lifetime_rows: lifetime::rows(&report),
            is_expired: lifetime::is_expired(&report),
            status: if is_amended { AMENDED } else { revision_status },
            problem: report.problem.or_else(|| is_amended.then(|| amendment_problem.to_owned())),
            signer: report.signer,
            issuer: report.issuer,
            timestamp: report.timestamp.map(|time| time.to_string()),
            timestamp_authority: report.timestamp_authority,
            timestamp_trusted: report.is_timestamp_trusted,
            revocation_data: report.has_revocation_data,
            level: report.level.map(|level| level.to_string()),
            revision_status,
            additions: report.additions.iter().map(|addition| addition.name()).collect(),
            revision: report.sealed_revision.filter(|_| !is_broken),
            is_rejected: is_broken || is_amended || cas.is_some() && report.status != Status::Trusted,
            is_required: cas.is_some(),
        }
    }

    /// A key for ranking seals: higher is worse.
    pub(super) fn severity(&self) -> (bool, bool, bool) {
        let is_unverified = !matches!(self.revision_status, "trusted" | "intact");
        (self.is_rejected, is_unverified, self.is_expired && !self.is_rejected)
    }

    pub(super) fn rejection_reason(&self) -> Option<String> {
        if self.is_required && self.is_expired && !self.is_rejected {
            return Some(
                "the PDF's digital seal has expired: to verify only the proof, leave out --seal-ca"
                    .to_owned(),
            );
        }
        self.is_rejected.then(|| match (&self.problem, self.revision_status) {
            (Some(problem), "trusted" | "intact") => problem.clone(),
            (Some(problem), status) => format!("the PDF's digital seal is {status}: {problem}"),
            (None, _) => "the PDF has no seal (digital signature), which --seal-ca requires".to_owned(),
        })
    }

    /// The status in the text. The JSON form has the key `expired` instead.
    fn displayed_status(&self) -> &'static str {
        if self.is_expired && matches!(self.status, "trusted" | "intact") { EXPIRED } else { self.status }
    }

    /// Describes whether the seal authenticates the PDF's printed pages.
    pub(super) fn page_authenticity(&self) -> String {
        let signer = self.signer.as_deref().unwrap_or_default();
        match self.displayed_status() {
            "trusted" => format!("sealed by {signer:?}"),
            "intact" => format!("sealed in the name of {signer:?}, which is NOT VERIFIED without --seal-ca"),
            EXPIRED => "NOT AUTHENTICATED: the PDF's seal has expired. Rely only on this output".to_owned(),
            "none" => "NOT AUTHENTICATED: the PDF has no seal. Rely only on this output".to_owned(),
            AMENDED => "NOT AUTHENTICATED: the PDF was amended after it was sealed. Rely only on this output"
                .to_owned(),
            status => format!("NOT AUTHENTICATED: the PDF's seal is {status}. Rely only on this output"),
        }
    }

    pub(super) fn rows(&self) -> Rows {
        let integrity_text = match self.additions.as_slice() {
            [] => "unchanged since it was sealed",
            _ => "the sealed revision is intact",
        };
        let meaning = match self.revision_status {
            "none" => "the PDF's printed page is only a summary, which anybody could have written".to_owned(),
            "intact" => format!("{integrity_text}; the signer was not verified: give --seal-ca"),
            "trusted" => {
                format!("{integrity_text}, by a signer whom your CA certified; revocation was not checked")
            }
            _ => self.problem.clone().unwrap_or_default(),
        };
        let mut rows = vec![("Seal", format!("{}: {meaning}", self.displayed_status()))];
        rows.extend(self.signer.clone().map(|signer| ("Sealed by", signer)));
        rows.extend(self.issuer.clone().map(|issuer| ("Issuer", issuer)));
        if let (Some(time), Some(authority)) = (&self.timestamp, &self.timestamp_authority) {
            let trust =
                if self.timestamp_trusted { "trusted" } else { "not verified: its CA is not in --seal-ca" };
            rows.push(("Time stamp", format!("{time} by {authority} ({trust})")));
        }
        rows.extend(self.level.as_ref().map(|level| ("Level", format!("PAdES {level}"))));
        if !self.additions.is_empty() && self.revision.is_some() {
            rows.push(("Added later", format!("{} (not covered by the seal)", self.additions.join(", "))));
            rows.push((
                "",
                "the evidence is from the sealed revision: save that with --save-sealed FILE".to_owned(),
            ));
        }
        rows.extend_from_slice(&self.lifetime_rows);
        rows
    }
}
