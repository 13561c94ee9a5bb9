//! `fairpost verify`: verifies a proof offline.

mod lifetime;
mod mail_listing;
pub(crate) mod proof_bundle;
mod reliance;
mod seal;
mod supporting_evidence;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use fairpost::internal::authentication::Authentication;
use fairpost::internal::evidence_bundle::EvidenceBundle;
use fairpost::internal::identification::Parties;
use fairpost::internal::{confirmation, file_import, state_directory};
use fairpost::pades::TrustedCas;
use fairpost::trust::Trust;
use fairpost::{PostingProof, Spool, content_proof};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::mail_sealing;
use fairpost_proto::misconduct::{self, Misconduct};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::verify::{self, ContentCheck, Report};
use serde::Serialize;

use crate::exit::{self, Exit, InvalidPdfOrAttachmentError, UsageError};
use crate::files::{
    TrustFileArgs, check_distinct_outputs, check_no_input_overwritten, check_not_both_stdin, display_name,
    named, open, write_guarded,
};
use crate::output::{JSON_VERSION, OutputFormat, join_sorted, table, verdict_meaning, verdict_name};
use crate::proof_of_posting;
use proof_bundle::{find_sealed, not_a_proof_error, read_evidence, read_together};
use seal::Seal;
use supporting_evidence::SupportingEvidenceReport;

/// Verify a proof offline, with only the cluster's trust file.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  fairpost verify --cluster cluster.trust proof --mail sealed.eml --output \
                  mail.eml\n  fairpost verify --cluster cluster.trust certificate.pdf posting.pdf\n\n\
                  Of a delivery certificate, only the embedded proof and mail are verified, not the printed page. \
                  Its seal is reported separately: it shows who issued the page. Anything but document \
                  time stamps and validation data that was added after the seal makes it exit with 4. The output \
                  names the day until which the seal can be validated, which later time stamps from a CA in \
                  --seal-ca can extend. After that day the seal has expired, and with --seal-ca it exits with 4. \
                  Revocation is not checked.\n\n\
                  A proof relies on the CAs that identified the parties, which the output names.\n\n\
                  A proof of posting shows by when the signed mail existed, not that it was sent.\n\n\
                  A proof of misconduct shows which server signed two contradictory statements.\n\n\
                  Exits with 0 if the proof is valid, whatever its verdict, and, for a released mail, the content \
                  was shown to match; with 5 if it is valid, but no content was shown for a released mail or for \
                  --output; with 6 if it proves that the sender sealed something other than what it signed, which is \
                  not a proof of delivery; with 4 if it is not valid, or if the seal, the posting or the opening that \
                  comes with it is not valid. Only the verdict \"released\" is a delivery."
)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    cluster: TrustFileArgs,
    /// The sealed mail that the proof is about, to verify that it decrypts to what the sender signed. A delivery
    /// certificate has it embedded.
    #[arg(long, value_name = "SEALED")]
    mail: Option<PathBuf>,
    /// The opening (the plaintext with the salt of its commitment): shows what the sender wrote, also if it was never
    /// accepted. May be a certificate or a saved mail that contains it.
    #[arg(long, value_name = "FILE", value_parser = named())]
    opening: Option<PathBuf>,
    /// Require a PDF with a seal from a CA in this PEM file. Include the CAs of all time-stamp services.
    #[arg(long, value_name = "FILE", value_parser = named())]
    seal_ca: Option<PathBuf>,
    /// Write the PDF as it was sealed to this file, without what was added later. Nothing is written unless that
    /// revision is intact.
    #[arg(long, value_name = "FILE", value_parser = named(), conflicts_with = "more")]
    save_sealed: Option<PathBuf>,
    /// Exit with 4 unless a second provider confirmed the recipient's answer under the CA with this SHA-256
    /// fingerprint. Repeat it to accept any of several.
    #[arg(long, value_name = "FINGERPRINT", value_parser = confirmation::parse_fingerprint)]
    require_confirmer: Vec<Digest>,
    /// Write the mail that was proved to this file, to be read. Unless the proof is valid and the content was shown to
    /// match, nothing is written and the command fails.
    #[arg(long, value_name = "FILE", value_parser = named())]
    output: Option<PathBuf>,
    #[command(flatten)]
    form: OutputFormat,
    /// The proof, or a certificate.pdf; - or nothing for standard input.
    #[arg(default_value = "-")]
    proof: PathBuf,
    /// Further certificates or proofs about the same mail, such as posting.pdf, to verify together.
    #[arg(value_parser = named())]
    more: Vec<PathBuf>,
}

impl VerifyArgs {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        if let Some(mail) = &self.mail {
            check_not_both_stdin(mail, &self.proof)?;
        }
        let outputs: Vec<_> =
            [&self.output, &self.save_sealed].into_iter().filter_map(Option::as_deref).collect();
        check_distinct_outputs(&outputs)?;
        for output in outputs {
            let optional_inputs =
                [&self.mail, &self.opening, &self.seal_ca].into_iter().filter_map(Option::as_deref);
            let inputs: Vec<&Path> =
                optional_inputs.chain([self.cluster.cluster.as_path()]).chain(self.proof_paths()).collect();
            check_no_input_overwritten(output, &inputs)?;
        }
        // Without --mail or --opening, only the evidence itself shows whether there is a mail for --output.
        let needs_embedded_mail = self.output.is_some() && self.mail.is_none() && self.opening.is_none();
        let preloaded_evidence = needs_embedded_mail.then(|| self.read());
        if let Some(Ok(EvidenceBundle { sealed: None, opening: None, .. })) = preloaded_evidence {
            let message = "--output requires the sealed mail or its plaintext: give --mail, --opening, or a PDF \
                           certificate that embeds the mail";
            return Err(UsageError(message.to_owned()).into());
        }
        let trust = self.cluster.load()?;
        let mut supporting_evidence = SupportingEvidenceReport::default();
        let mut evidence = match preloaded_evidence.unwrap_or_else(|| self.read()) {
            Err(error) if exit::of(&error) == Exit::Invalid => {
                self.print(&VerdictReport::of_no_proof(), String::new(), &supporting_evidence)?;
                return Err(error);
            }
            result => result?,
        };
        if self.save_sealed.is_some() && evidence.pdfs.len() != 1 {
            return Err(
                UsageError("--save-sealed requires exactly one PDF delivery certificate".to_owned()).into()
            );
        }
        let mut save_sealed_failed = false;
        if !evidence.pdfs.is_empty() {
            say!(
                "fairpost: verifying the proof inside {}. The printed page is ignored: rely on this output",
                display_name(&self.proof)
            );
            let cas = self.trusted_cas()?;
            for pdf in evidence.pdfs.iter_mut().map(std::mem::take) {
                let seal = Seal::verify(&pdf, cas.as_ref());
                match (&self.save_sealed, seal.revision.clone().and_then(|range| pdf.get(range))) {
                    (Some(path), Some(revision)) => write_guarded(path, &mut Spool::of(revision)?)?,
                    (path, _) => save_sealed_failed = path.is_some(),
                }
                supporting_evidence.add_seal(seal);
            }
        } else if self.seal_ca.is_some() {
            return Err(UsageError(format!(
                "--seal-ca requires a PDF delivery certificate, and {} is not one",
                display_name(&self.proof)
            ))
            .into());
        }
        let exit = if Misconduct::is(&evidence.proof) {
            self.verify_misconduct(&evidence.proof, &trust, &supporting_evidence)?
        } else if PostingProof::is(&evidence.proof) {
            self.verify_posting(&evidence, &trust, &mut supporting_evidence)?
        } else {
            self.verify_verdict(&evidence, &trust, &mut supporting_evidence)?
        };
        let check_result = supporting_evidence
            .check(&self.require_confirmer)
            .and_then(|()| evidence.verify_other_proofs(&trust));
        check_result.map_err(|problem| {
            InvalidPdfOrAttachmentError(format!("the proof itself is valid, but {problem}"))
        })?;
        anyhow::ensure!(
            !save_sealed_failed,
            "--save-sealed wrote nothing: the PDF has no seal that can be verified"
        );
        if let Some(exchange) = supporting_evidence.unshown_exchange
            && self.output.is_some()
            && exit != Exit::Fraud
        {
            // The stored opening is only named: a judge must get the same result from the same files.
            let location = state_directory::find_opening(exchange)
                .map(|path| format!(". It is in {}", path.display()))
                .unwrap_or_default();
            say!(
                "fairpost: --output wrote nothing, because these files do not show the mail's content: give its \
                 opening with --opening{location}"
            );
            return Ok(Exit::ContentNotShown);
        }
        Ok(exit)
    }

    fn proof_paths(&self) -> Vec<&Path> {
        std::iter::once(&self.proof).chain(&self.more).map(PathBuf::as_path).collect()
    }

    /// Reads the evidence from the proof file and from any further ones (`more`).
    fn read(&self) -> anyhow::Result<EvidenceBundle> {
        if self.more.is_empty() { read_evidence(&self.proof) } else { read_together(&self.proof_paths()) }
    }

    /// Prints the proof's report (`sheet`) and the supporting evidence's (`annex`) as one, in the chosen format.
    fn print(
        &self,
        report: &impl Serialize,
        table: String,
        supporting_evidence: &SupportingEvidenceReport,
    ) -> anyhow::Result<()> {
        #[derive(Serialize)]
        struct CombinedReport<'b, S> {
            #[serde(flatten)]
            sheet: &'b S,
            #[serde(flatten)]
            annex: &'b SupportingEvidenceReport,
        }
        self.form.print(&CombinedReport { sheet: report, annex: supporting_evidence }, |_| {
            if table.is_empty() { table } else { table + &supporting_evidence.table() }
        })
    }

    fn trusted_cas(&self) -> anyhow::Result<Option<TrustedCas>> {
        let read = |path: &Path| -> anyhow::Result<_> {
            Ok(TrustedCas::from_pem(&file_import::text(open(path)?)?)?)
        };
        self.seal_ca.as_deref().map(|path| read(path).with_context(|| display_name(path))).transpose()
    }

    /// The sealed part from `--mail`, or else from the certificate.
    fn sealed_part(&self, evidence: &EvidenceBundle) -> anyhow::Result<Option<Spool>> {
        match (&self.mail, &evidence.sealed) {
            (Some(path), _) => find_sealed(path).with_context(|| display_name(path)).map(Some),
            (None, sealed) => Ok(sealed.as_deref().map(Spool::of).transpose()?),
        }
    }

    /// Verifies the opening from `--opening` or the certificate, and returns its mail if it matches `terms`.
    fn committed_mail(
        &self,
        evidence: &EvidenceBundle,
        terms: &DeliveryTerms,
        supporting_evidence: &mut SupportingEvidenceReport,
    ) -> anyhow::Result<Option<Spool>> {
        let opening = match (&self.opening, &evidence.opening) {
            (Some(path), _) => {
                content_proof::find(open(path)?, terms.exchange()).with_context(|| display_name(path))?
            }
            (None, Some(embedded)) => Spool::of(embedded.as_slice())?,
            (None, None) => return Ok(None),
        };
        supporting_evidence.add_opening(opening, terms)
    }

    /// Lists the mail that was proved, and writes it to `--output`.
    fn show_mail(
        &self,
        mail: Option<Spool>,
        exchange: ExchangeId,
        supporting_evidence: &mut SupportingEvidenceReport,
    ) -> anyhow::Result<()> {
        let Some(mut mail) = mail else {
            supporting_evidence.unshown_exchange = Some(exchange);
            return Ok(());
        };
        supporting_evidence.add_mail(&mut mail)?;
        let Some(path) = &self.output else { return Ok(()) };
        write_guarded(path, &mut mail)
    }

    /// Verifies a proof of a verdict, or of the sender's fraud.
    fn verify_verdict(
        &self,
        evidence: &EvidenceBundle,
        trust: &Trust,
        supporting_evidence: &mut SupportingEvidenceReport,
    ) -> anyhow::Result<Exit> {
        let proof = match Proof::parse_for(&evidence.proof, trust.cluster()) {
            Ok(proof) => proof,
            Err(error) => {
                // The table is empty, since the reason goes to standard error.
                self.print(&VerdictReport::of_no_proof(), String::new(), supporting_evidence)?;
                let error = if !evidence.pdfs.is_empty() {
                    anyhow::Error::new(error).context(
                        "the embedded proof is damaged: get the PDF again, and give the file unmodified",
                    )
                } else {
                    not_a_proof_error(&evidence.proof, error)
                };
                return Err(error.context(display_name(&self.proof)));
            }
        };
        let sealed_part = self.sealed_part(evidence)?;
        self.output.as_deref().map(crate::files::resolve_output).transpose()?;
        let mut plaintext = sealed_part.as_ref().map(|_| Spool::new()).transpose()?;
        let (report, result) = match &mut plaintext {
            Some(mail) => verify_proof(&proof, trust, sealed_part, mail),
            // Without a sealed mail, no temporary file is needed.
            None => verify_proof(&proof, trust, sealed_part, std::io::sink()),
        };
        let result = match result {
            // An I/O error, such as a full disk, must not be reported as an invalid proof.
            Err(verify::Error::Sealed(
                mail_sealing::Error::Read(error) | mail_sealing::Error::Write(error),
            )) => {
                return Err(error.into());
            }
            result => result,
        };
        if let (Some(report), Ok(_)) = (&report, &result) {
            if let Some(posting) = &evidence.posting {
                supporting_evidence.add_posting(posting, trust, &report.terms);
            }
            supporting_evidence.add_parties(Parties::of_proof(&proof));
            supporting_evidence.add_authentication(Authentication::of_proof(&proof));
            let committed_mail = self.committed_mail(evidence, &report.terms, supporting_evidence)?;
            supporting_evidence.is_decrypted = matches!(report.opening, ContentCheck::Shown { .. });
            let mail = match report.opening {
                ContentCheck::Shown { .. } => plaintext,
                ContentCheck::NotShown => committed_mail,
                ContentCheck::Fraud(_) => None,
            };
            self.show_mail(mail, report.exchange, supporting_evidence)?;
        }
        let verdict_report = VerdictReport::new(&proof, report.as_ref(), result.as_ref().err());
        self.print(&verdict_report, verdict_report.table(supporting_evidence), supporting_evidence)?;
        match (result, report) {
            (Err(error @ verify::Error::OtherMail { .. }), Some(Report { terms, .. })) => {
                Err(anyhow::Error::new(error).context(format!(
                    "{} is not the mail that the proof is about: the proof is about a mail from {} to {}, sealed at {}",
                    self.mail_name(),
                    terms.sender.address,
                    terms.recipient.address,
                    terms.created
                )))
            }
            (result, ..) => Ok(result?),
        }
    }

    fn mail_name(&self) -> String {
        self.mail.as_deref().map_or_else(|| "the one in the certificate".to_owned(), display_name)
    }

    /// Verifies a proof of posting, and that the given mail is the one that was posted.
    fn verify_posting(
        &self,
        evidence: &EvidenceBundle,
        trust: &Trust,
        supporting_evidence: &mut SupportingEvidenceReport,
    ) -> anyhow::Result<Exit> {
        let parsed = PostingProof::parse_for(&evidence.proof, trust.cluster());
        let posting = parsed.and_then(|proof| {
            let posting = proof.verify(trust)?;
            Ok((proof, posting))
        });
        let result = posting.map_err(anyhow::Error::from).and_then(|(proof, posting)| {
            if let Some(sealed_part) = self.sealed_part(evidence)? {
                proof
                    .check_mail(sealed_part)
                    .map_err(|error| anyhow::Error::from(error).context(self.mail_name()))?;
            }
            supporting_evidence.add_parties(Parties::of_posting(&proof, trust));
            Ok(posting)
        });
        if let Ok(posting) = &result {
            self.show_mail(
                self.committed_mail(evidence, &posting.terms, supporting_evidence)?,
                posting.exchange,
                supporting_evidence,
            )?;
        }
        let report = proof_of_posting::PostingReport::new(result.as_ref().ok());
        self.print(&report, report.table(supporting_evidence.page_authenticity()), supporting_evidence)?;
        result.map(|_| Exit::Success)
    }

    /// Verifies a proof of misconduct, which is about a server and involves no mail.
    fn verify_misconduct(
        &self,
        bytes: &[u8],
        trust: &Trust,
        supporting_evidence: &SupportingEvidenceReport,
    ) -> anyhow::Result<Exit> {
        if self.mail.is_some() || self.opening.is_some() {
            return Err(UsageError(
                "this is a proof of a server's misconduct: leave out --mail and --opening".into(),
            )
            .into());
        }
        let parsed = Misconduct::parse_for(bytes, trust.cluster());
        let conviction = parsed.and_then(|proof| misconduct::verify(&proof, trust));
        let report = match &conviction {
            Ok(conviction) => VerifiedMisconduct {
                culprit: Some(conviction.culprit.to_string()),
                subject: Some(conviction.subject.clone()),
                first: Some(conviction.first.clone()),
                second: Some(conviction.second.clone()),
                ..VerifiedMisconduct::default()
            },
            Err(_) => VerifiedMisconduct { valid: false, ..VerifiedMisconduct::default() },
        };
        self.print(&report, report.table(), supporting_evidence)?;
        conviction.map(|_| Exit::Success).map_err(Into::into)
    }
}

/// The JSON form of `fairpost verify` for a proof of misconduct; null where nobody is convicted.
#[derive(Debug, Serialize)]
struct VerifiedMisconduct {
    version: u32,
    valid: bool,
    claim: &'static str,
    culprit: Option<String>,
    subject: Option<String>,
    first: Option<String>,
    second: Option<String>,
}

impl Default for VerifiedMisconduct {
    fn default() -> Self {
        let (version, valid, claim) = (JSON_VERSION, true, "misconduct");
        Self { version, valid, claim, culprit: None, subject: None, first: None, second: None }
    }
}

impl VerifiedMisconduct {
    /// Shows the convicted server, and its two contradictory statements (`first`, `second`) about `subject`.
    fn table(&self) -> String {
        let Self { culprit: Some(culprit), subject: Some(subject), .. } = self else {
            return table(&[("Convicted", "nobody".to_owned())]);
        };
        let describe =
            |statement: &Option<String>| format!("for {}", statement.as_deref().unwrap_or_default());
        table(&[
            ("Convicted", culprit.clone()),
            ("Signed twice", subject.clone()),
            ("Once", describe(&self.first)),
            ("And", describe(&self.second)),
        ])
    }
}

/// Returns the verifier's report, unless a step before the opening failed, and the exit code. The mail is written to
/// `out`, and is valid only if its content was shown.
fn verify_proof(
    proof: &Proof,
    trust: &Trust,
    sealed_part: Option<Spool>,
    out: impl Write,
) -> (Option<Report>, Result<Exit, verify::Error>) {
    match verify::verify(proof, trust) {
        Ok(mut report) => {
            let exit = verify_content(proof, trust, sealed_part, out, &mut report);
            (Some(report), exit)
        }
        Err(error) => (None, Err(error)),
    }
}

/// The "opening" step: checks the sealed mail's content, if it is given, and updates `report`. Returns the exit code.
fn verify_content(
    proof: &Proof,
    trust: &Trust,
    sealed_part: Option<Spool>,
    out: impl Write,
    report: &mut Report,
) -> Result<Exit, verify::Error> {
    match sealed_part {
        Some(sealed_part) => *report = verify::verify_with_mail(proof, trust, sealed_part, out)?,
        None if proof.claim == Claim::Fraud => return Err(verify::Error::FraudUnseen),
        None => {}
    }
    Ok(match (&report.opening, report.verdict) {
        (ContentCheck::NotShown, Verdict::Released) => Exit::ContentNotShown,
        // Fraud has its own exit code, so that a script never takes it for a delivery: a sender of malformed content
        // can relabel its proof of delivery as one of fraud.
        (ContentCheck::Fraud(_), _) => Exit::Fraud,
        // The content was shown, or the verdict releases no content.
        _ => Exit::Success,
    })
}

/// The verification steps, in their order.
const VERIFICATION_STEPS: [&str; 6] = ["trust", "NRO", "evidence", "certificate", "token", "opening"];

/// The index in [`VERIFICATION_STEPS`] of the step that failed with `error`.
const fn failed_step_index(error: &verify::Error) -> usize {
    use verify::Error as E;
    match error {
        E::Cluster { .. } | E::Epoch { .. } => 0,
        E::Nro(_) => 1,
        E::Evidence(_) => 2,
        E::LeafExchange { .. }
        | E::LeafNro { .. }
        | E::LeafEvidence { .. }
        | E::Late { .. }
        | E::Early { .. }
        | E::Certificate(_) => 3,
        E::Token { .. } => 4,
        _ => 5,
    }
}

/// The JSON form of `fairpost verify`.
#[derive(Debug, Serialize)]
struct VerdictReport {
    version: u32,
    valid: bool,
    /// Null if the file is damaged, or no proof.
    claim: Option<&'static str>,
    steps: Vec<Step>,
    /// Null if a step before the opening failed: then nothing in the proof is to be relied on.
    finding: Option<Finding>,
}

#[derive(Debug, Serialize)]
struct Step {
    name: &'static str,
    /// "passed", "failed" or "not done".
    result: &'static str,
    detail: String,
}

#[derive(Debug, Serialize)]
struct Finding {
    verdict: String,
    meaning: &'static str,
    from: String,
    to: String,
    protocol: String,
    created: String,
    expires: String,
    recorded: String,
    exchange: String,
    cluster: String,
    epoch: u32,
    voters: Vec<String>,
    /// "shown", "not shown", "none" (there is nothing to open) or "fraud".
    content: &'static str,
}

impl VerdictReport {
    /// For a file that is damaged, or no proof.
    fn of_no_proof() -> Self {
        let steps = VERIFICATION_STEPS.map(|name| Step { name, result: "not done", detail: String::new() });
        Self { version: JSON_VERSION, valid: false, claim: None, steps: steps.into(), finding: None }
    }

    fn new(proof: &Proof, report: Option<&Report>, error: Option<&verify::Error>) -> Self {
        let failure = error.map(|error| (failed_step_index(error), error.to_string()));
        let steps = VERIFICATION_STEPS.into_iter().enumerate().map(|(index, name)| {
            let (result, detail) = match (&failure, report) {
                (Some((failed_index, error)), _) if *failed_index == index => ("failed", error.clone()),
                (Some((failed_index, _)), _) if *failed_index < index => ("not done", String::new()),
                (_, Some(report)) => describe_step(index, proof, report),
                _ => ("passed", String::new()),
            };
            Step { name, result, detail }
        });
        Self {
            version: JSON_VERSION,
            valid: failure.is_none(),
            claim: Some(if proof.claim == Claim::Fraud { "fraud" } else { "verdict" }),
            steps: steps.collect(),
            finding: report.map(Finding::new),
        }
    }

    fn table(&self, supporting_evidence: &SupportingEvidenceReport) -> String {
        // The steps are about the sealed mail, which only an acceptance opens.
        let is_shown_by_opening = self.valid
            && supporting_evidence.has_valid_opening()
            && self.finding.as_ref().is_some_and(|finding| finding.content == "none");
        let steps: Vec<(&str, String)> = self
            .steps
            .iter()
            .map(|step| {
                // That step checks the quorum certificate, which readers would take for the PDF.
                let label = if step.name == "certificate" { "votes" } else { step.name };
                match step.detail.as_str() {
                    _ if label == "opening" && is_shown_by_opening => {
                        (label, "passed: the sender's opening has the mail that the sender signed".to_owned())
                    }
                    "" => (label, step.result.to_owned()),
                    detail => (label, format!("{}: {detail}", step.result)),
                }
            })
            .collect();
        let mut text = table(&steps);
        // Omit the verdict if a step failed, or readers would take it as proved.
        if let Some(finding) = self.finding.as_ref().filter(|_| self.valid) {
            text.push('\n');
            text.push_str(&finding.table(supporting_evidence));
        }
        text
    }
}

/// The result and the detail of a step that did not fail. `step_index` is its index in [`VERIFICATION_STEPS`].
fn describe_step(step_index: usize, proof: &Proof, report: &Report) -> (&'static str, String) {
    let terms = &report.terms;
    let detail = match (step_index, &report.opening) {
        (0, _) => format!("cluster {}", report.cluster),
        (1, _) => format!("signed as {}, for {}", terms.sender.address, terms.recipient.address),
        (2, _) => match report.verdict {
            Verdict::Released => format!("the receipt is signed as {}", terms.recipient.address),
            Verdict::Refused => format!("the refusal is signed as {}", terms.recipient.address),
            Verdict::Withdrawn => format!("the withdrawal is signed as {}", terms.sender.address),
            Verdict::Expired => "none is needed: the deadline had passed".to_owned(),
        },
        (3, _) => format!("voted for by {}; recorded at {}", join_sorted(&report.voters), report.time),
        (4, _) => format!("the cluster's, for {}", report.verdict),
        (_, ContentCheck::Shown { bytes }) => format!("{bytes} bytes, as the sender signed them"),
        (_, ContentCheck::Fraud(defect)) => {
            format!("the sealed content differs from what the sender signed: {defect}")
        }
        (_, ContentCheck::NotShown) if report.verdict == Verdict::Released => {
            let advice = if terms.protocol == fairpost::Protocol::Cmp2 && proof.disclosure.is_none() {
                "this proof lacks the mail's key, so only the sender's opening (--opening) can show it"
            } else {
                "give --mail"
            };
            return ("not done", format!("content not shown: {advice}"));
        }
        (_, ContentCheck::NotShown) => return ("not done", "nothing to open".to_owned()),
    };
    ("passed", detail)
}

impl Finding {
    /// What a verified proof establishes. `report.opening` is the result of checking the mail's content.
    fn new(report: &Report) -> Self {
        let terms = &report.terms;
        Self {
            verdict: verdict_name(Some(report.verdict)),
            meaning: match report.opening {
                ContentCheck::Fraud(_) => {
                    "the recipient accepted in time, and the mail is not what its sender signed"
                }
                _ => verdict_meaning(report.verdict),
            },
            from: terms.sender.address.to_string(),
            to: terms.recipient.address.to_string(),
            protocol: terms.protocol.to_string(),
            created: terms.created.to_string(),
            expires: terms.expires.to_string(),
            recorded: report.time.to_string(),
            exchange: report.exchange.to_string(),
            cluster: report.cluster.to_string(),
            epoch: report.epoch,
            voters: report.voters.clone(),
            content: match (&report.opening, report.verdict) {
                (ContentCheck::Shown { .. }, _) => "shown",
                (ContentCheck::Fraud(_), _) => "fraud",
                (ContentCheck::NotShown, Verdict::Released) => "not shown",
                (ContentCheck::NotShown, _) => "none",
            },
        }
    }

    fn table(&self, supporting_evidence: &SupportingEvidenceReport) -> String {
        // The JSON keeps "none", which is about the sealed mail: programs may take "shown" for a delivery.
        let content = match self.content {
            "none" if supporting_evidence.has_valid_opening() => {
                "shown by the sender's opening (see Commitment)"
            }
            content => content,
        };
        let mut rows = vec![("Verdict", format!("{}: {}", self.verdict, self.meaning))];
        rows.extend(supporting_evidence.page_authenticity().map(|description| ("Pages", description)));
        rows.extend([
            ("Recorded", self.recorded.clone()),
            ("From", self.from.clone()),
            ("To", self.to.clone()),
            ("Sealed", format!("{}, says the sender", self.created)),
            ("Deadline", self.expires.clone()),
            ("Exchange", self.exchange.clone()),
            ("Content", content.to_owned()),
        ]);
        // With these verdicts the recipient has signed nothing, so the mail may never have been sent.
        if matches!(self.verdict.as_str(), "withdrawn" | "expired") {
            rows.push(("Not proved", proof_of_posting::NOT_PROVED_CAVEAT.to_owned()));
        }
        if self.content == "fraud" {
            rows.push(("Fraud by", self.from.clone()));
        }
        table(&rows)
    }
}
