//! `fairpost withdraw`, `status` and `proof`, which need only a sealed mail's header.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use fairpost::client::{self, ContentDisclosure};
use fairpost::delivery_certificate::Certificate;
use fairpost::identity::Identity;
use fairpost::internal::state_directory;
use fairpost::{PostingProof, SealedMail};
use fairpost_proto::ids::{Protocol, Verdict};
use serde::Serialize;

use crate::exit::{Exit, UsageError};
use crate::files::{
    LoadedCommandInputs, OutputFileArgs, SealedMailArgs, block_on, display_name, exchange_id, named,
    open_sealed, write,
};
use crate::output::{JSON_VERSION, OutputFormat, join_sorted, print, table, verdict_meaning, verdict_name};
use crate::pdf::PdfArgs;
use crate::trust_cache::CachingClient;
use crate::verify::proof_bundle::read_evidence;
use crate::wait_notice::with_wait_notice;

/// Withdraw a mail that you sent, if it is still undecided.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost withdraw --identity anna.id --cluster cluster.trust sealed.eml")]
pub(crate) struct WithdrawArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
}

impl WithdrawArgs {
    /// Withdraws the sealed mail that the `exchange` arguments name.
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let outcome = block_on(async {
            let (identity, client, mail) = load_header(&self.exchange)?;
            with_wait_notice(client.withdraw(&identity, &mail)).await.map_err(signed_request_error)
        })?;
        report_verdict(outcome.verdict, Verdict::Withdrawn)
    }
}

/// Loads the caller's identity, the client and the mail's header; the rest of the mail may be missing. Call this within
/// a Tokio runtime.
pub(crate) fn load_header(args: &SealedMailArgs) -> anyhow::Result<(Identity, CachingClient, SealedMail)> {
    let (identity, client) = args.load_identity_and_client()?;
    let stored_header = exchange_id(&args.mail).and_then(state_directory::find_header);
    let path = stored_header.as_ref().unwrap_or(&args.mail);
    let mut input = open_sealed(path)?;
    let mail = SealedMail::read_header(&mut input).with_context(|| display_name(path))?;
    if args.mail == Path::new("-") {
        // Drain standard input, or the process that writes the mail would get a broken pipe.
        io::copy(&mut input, &mut io::sink()).with_context(|| display_name(&args.mail))?;
    }
    Ok((identity, client, mail))
}

/// Converts the error of a signed request, adding a warning if the request may have arrived and can still take effect.
pub(crate) fn signed_request_error(error: client::Error) -> anyhow::Error {
    if !error.may_have_arrived() {
        return error.into();
    }
    let message = format!(
        "{error}. Your signed request may have reached the cluster and may still take effect: check the status, \
         or run this again"
    );
    anyhow::Error::new(error).context(message)
}

/// Prints the final verdict, or fails if it differs from the one that was requested.
pub(crate) fn report_verdict(verdict: Verdict, requested_verdict: Verdict) -> anyhow::Result<Exit> {
    if verdict != requested_verdict {
        bail!(
            "too late to change the mail's outcome, which is already final and is {verdict}: {}",
            verdict_meaning(verdict)
        );
    }
    print(&format!("{verdict}: {}\n", verdict_meaning(verdict)))?;
    Ok(Exit::Success)
}

/// Show the verdict on a mail that you sent or received.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost status --identity anna.id --cluster cluster.trust sealed.eml")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
    #[command(flatten)]
    form: OutputFormat,
}

/// The JSON form of `fairpost status`.
#[derive(Serialize)]
struct StatusReport {
    version: u32,
    exchange: String,
    verdict: String,
    meaning: &'static str,
    expires: String,
}

impl StatusArgs {
    /// Prints the mail's verdict in the chosen output format (`form`).
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let report = block_on(async {
            let (identity, client, mail) = load_header(&self.exchange)?;
            let outcome = with_wait_notice(client.status(&identity, &mail)).await?;
            let verdict = outcome.map(|outcome| outcome.verdict);
            Ok(StatusReport {
                version: JSON_VERSION,
                exchange: mail.exchange().to_string(),
                verdict: verdict_name(verdict),
                meaning: verdict.map_or("no verdict yet", verdict_meaning),
                expires: mail.terms().expires.to_string(),
            })
        })?;
        self.form.print(&report, |report| {
            table(&[
                ("Verdict", format!("{}: {}", report.verdict, report.meaning)),
                ("Deadline", report.expires.clone()),
                ("Exchange", report.exchange.clone()),
            ])
        })?;
        Ok(Exit::Success)
    }
}

/// Get the proof of a mail's verdict, which anybody with the cluster's trust file can verify.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  fairpost proof --identity anna.id --cluster cluster.trust sealed.eml > proof\n  \
                  fairpost proof --identity anna.id --cluster cluster.trust --pdf --output certificate.pdf \
                  sealed.eml\n\n\
                  The delivery certificate is a human-readable PDF/A-3 with the proof and the sealed mail \
                  attached. `fairpost verify` accepts it in place of a proof with --mail.\n\n\
                  The sender's certificate of a mail that was not accepted also embeds the opening that `fairpost \
                  seal` stored in the state directory, so it proves the content and discloses it. A proof without \
                  --pdf can't hold the opening, so the command prints its path."
)]
pub(crate) struct ProofArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
    /// Prove only the outcome: leave out the key and the opening, with which the proof's readers could read the mail.
    /// An accepted mail must have been sealed with CMP2.
    #[arg(long, conflicts_with = "opening")]
    without_content: bool,
    /// Write a human-readable delivery certificate, as a PDF. The mail is embedded: whoever has the certificate can
    /// read it, and the page shows its subject and attachments, unless you give --without-content.
    #[arg(long)]
    pdf: bool,
    /// Embed this proof of posting, from `fairpost post` or `fairpost seal --post`. May be a PDF that contains it.
    #[arg(long, value_name = "FILE", requires = "pdf", value_parser = named())]
    posting: Option<PathBuf>,
    #[command(flatten)]
    certificate: PdfArgs,
    #[command(flatten)]
    output: OutputFileArgs,
}

impl ProofArgs {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        self.output.check_not_terminal()?;
        let inputs =
            self.exchange.files().into_iter().chain(self.certificate.files()).chain(self.posting.as_deref());
        let output = self.output.resolve_for_proof(&inputs.collect::<Vec<_>>(), self.pdf)?;
        let disclosure =
            if self.without_content { ContentDisclosure::Acceptance } else { ContentDisclosure::Content };
        let (file, report, stored_opening) = block_on(async {
            let has_sealed_mail = exchange_id(&self.exchange.mail).is_none();
            let embeds_mail = self.pdf && !self.without_content && has_sealed_mail;
            let (identity, client, mut mail) = if embeds_mail {
                let LoadedCommandInputs { identity, client, mail } = self.exchange.load()?;
                (identity, client, mail)
            } else {
                load_header(&self.exchange)?
            };
            let (proof, report) = with_wait_notice(client.proof(&identity, &mail, disclosure)).await?;
            let is_accepted = report.verdict == Verdict::Released;
            if self.without_content && is_accepted && mail.terms().protocol == Protocol::Cmp1 {
                let message = "this mail was sealed with protocol CMP1, whose proofs of acceptance always reveal \
                    the content: leave out --without-content";
                return Err(UsageError(message.to_owned()).into());
            }
            // A recipient who shares the sender's account must not get the letter without a receipt.
            let is_sender = *identity.address() == mail.terms().sender.address;
            let needs_opening = is_sender && !self.without_content && !(is_accepted && has_sealed_mail);
            let stored_opening = state_directory::find_opening(report.exchange).filter(|_| needs_opening);
            if needs_opening && stored_opening.is_none() && self.certificate.opening.is_none() {
                say!(
                    "This does not prove what you wrote: the mail's opening is not in your state directory. Give its \
                     file to `fairpost proof --pdf --opening` or `fairpost verify --opening`."
                );
            }
            let file = if self.pdf {
                let posting = self.posting.as_deref().map(|path| read_posting(path, &client)).transpose()?;
                let certificate = Certificate::new(&proof, client.trust());
                let certificate =
                    posting.as_ref().map_or(certificate, |posting| certificate.posting(posting));
                let mail = embeds_mail.then_some(&mut mail);
                self.certificate.write(certificate, report.exchange, mail, stored_opening.as_deref()).await?
            } else {
                proof.to_bytes()
            };
            Ok((file, report, stored_opening))
        })?;
        write(output, &mut file.as_slice())?;
        let voters = join_sorted(&report.voters);
        say!(
            "The proof shows the mail's outcome: {}, recorded at {}, voted for by servers {voters}. Keep it \
             with the sealed mail and the cluster's trust file, for `fairpost verify`.",
            report.verdict,
            report.time
        );
        if let Some(path) = stored_opening.filter(|_| !self.pdf) {
            say!(
                "To prove what you wrote too, add --pdf, or give `fairpost verify --opening` the file {}",
                path.display()
            );
        }
        Ok(Exit::Success)
    }
}

/// Reads a proof of posting from its own file, or from a PDF certificate.
fn read_posting(path: &Path, client: &CachingClient) -> anyhow::Result<PostingProof> {
    let evidence = read_evidence(path)?;
    let bytes = evidence.posting.unwrap_or(evidence.proof);
    if !PostingProof::is(&bytes) {
        bail!(
            "{}: this file is not a proof of posting: give the file that `fairpost post` wrote",
            display_name(path)
        );
    }
    PostingProof::parse_for(&bytes, client.trust().cluster()).with_context(|| display_name(path))
}
