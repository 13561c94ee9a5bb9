//! `fairpost post`: gets proof of when a signed mail existed, whatever its verdict.

use std::path::Path;

use clap::Args;
use fairpost::delivery_certificate::Certificate;
use fairpost::identity::Identity;
use fairpost::{Client, PostingProof, SealedMail, Trust, client};
use fairpost_proto::proof_of_posting::VerifiedPosting;
use serde::Serialize;

use crate::exit::Exit;
use crate::files::{OutputFileArgs, SealedMailArgs, block_on, resolve_evidence_output, write};
use crate::mail_status_commands::load_header;
use crate::output::{JSON_VERSION, join_sorted, table};
use crate::pdf::PdfArgs;
use crate::trust_cache::CachingClient;
use crate::wait_notice::with_wait_notice;

/// The caveat for a proof that contains no answer from the recipient.
pub(crate) const NOT_PROVED_CAVEAT: &str = "that the mail was sent, or that it arrived";

/// Get a proof of posting: the cluster's time stamp on a signed mail, whether or not it is accepted.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost post --identity anna.id --cluster cluster.trust --output posting \
                  sealed.eml\n\n\
                  Run it when you send the mail, or let `fairpost seal --post` do it. It proves that the mail \
                  existed then, with its addresses, but not that it was sent. `fairpost verify` verifies it, \
                  and with --mail also checks that a mail is the one that was time-stamped."
)]
pub(crate) struct ProofOfPostingArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
    /// Write a human-readable certificate of posting: a PDF with the proof embedded.
    #[arg(long)]
    pdf: bool,
    #[command(flatten)]
    certificate: PdfArgs,
    #[command(flatten)]
    output: OutputFileArgs,
}

impl ProofOfPostingArgs {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        self.output.check_not_terminal()?;
        let inputs: Vec<_> = self.exchange.files().into_iter().chain(self.certificate.files()).collect();
        let output = self.output.resolve_for_proof(&inputs, self.pdf)?;
        let (file, posting) = block_on(async {
            let (identity, client, mail) = load_header(&self.exchange)?;
            let (proof, posting) = request_verified_proof(&client, &identity, &mail).await?;
            if !self.pdf {
                return Ok((proof.to_bytes(), posting));
            }
            let certificate = Certificate::of_posting(&proof, client.trust());
            Ok((self.certificate.write(certificate, posting.exchange, None, None).await?, posting))
        })?;
        write(output, &mut file.as_slice())?;
        print_summary(&posting);
        Ok(Exit::Success)
    }
}

/// Has the cluster confirm a mail's posting, and writes the proof to `path`.
pub(crate) fn post(identity: &Identity, trust: &Trust, mail: &SealedMail, path: &Path) -> anyhow::Result<()> {
    let (proof, posting) = block_on(async {
        let client = CachingClient(Client::new(trust.clone(), client::Options::default())?);
        request_verified_proof(&client, identity, mail).await
    })?;
    write(Some(resolve_evidence_output(path)?), &mut proof.to_bytes().as_slice())?;
    print_summary(&posting);
    Ok(())
}

async fn request_verified_proof(
    client: &Client,
    identity: &Identity,
    mail: &SealedMail,
) -> anyhow::Result<(PostingProof, VerifiedPosting)> {
    let proof = with_wait_notice(client.post(identity, mail)).await?;
    let posting = proof.verify(client.trust())?;
    Ok((proof, posting))
}

fn print_summary(posting: &VerifiedPosting) {
    say!(
        "The signed mail existed no later than {}, as time-stamped by servers {}. Keep this proof of posting: \
         the servers store no copy.",
        posting.time,
        join_sorted(&posting.witnesses)
    );
}

/// The JSON form of `fairpost verify` for a proof of posting; null where it does not verify.
#[derive(Debug, Serialize)]
pub(crate) struct PostingReport {
    version: u32,
    valid: bool,
    claim: &'static str,
    posted: Option<String>,
    from: Option<String>,
    to: Option<String>,
    created: Option<String>,
    expires: Option<String>,
    exchange: Option<String>,
    cluster: Option<String>,
    epoch: Option<u32>,
    witnesses: Vec<String>,
}

impl PostingReport {
    /// The report for `posting`, which is `None` if invalid. Its `witnesses` are the servers that time-stamped the
    /// mail.
    pub(crate) fn new(posting: Option<&VerifiedPosting>) -> Self {
        Self {
            version: JSON_VERSION,
            valid: posting.is_some(),
            claim: "posting",
            posted: posting.map(|posting| posting.time.to_string()),
            from: posting.map(|posting| posting.terms.sender.address.to_string()),
            to: posting.map(|posting| posting.terms.recipient.address.to_string()),
            created: posting.map(|posting| posting.terms.created.to_string()),
            expires: posting.map(|posting| posting.terms.expires.to_string()),
            exchange: posting.map(|posting| posting.exchange.to_string()),
            cluster: posting.map(|posting| posting.cluster.to_string()),
            epoch: posting.map(|posting| posting.epoch),
            witnesses: posting.map(|posting| posting.witnesses.clone()).unwrap_or_default(),
        }
    }

    pub(crate) fn table(&self, page_authenticity: Option<String>) -> String {
        let Self {
            posted: Some(posted_at), from: Some(from), to: Some(to), exchange: Some(exchange), ..
        } = self
        else {
            return table(&[("Existed", "not proved".to_owned())]);
        };
        let mut rows =
            vec![("Existed", format!("by {posted_at}: this says nothing about the mail's outcome"))];
        rows.extend(page_authenticity.map(|page_authenticity| ("Pages", page_authenticity)));
        rows.extend([
            ("From", from.clone()),
            ("To", to.clone()),
            ("Exchange", exchange.clone()),
            ("Witnesses", join_sorted(&self.witnesses)),
            ("Not proved", NOT_PROVED_CAVEAT.to_owned()),
        ]);
        table(&rows)
    }
}
