//! `fairpost show`, `open` and `refuse`: what recipients do.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use fairpost::client::{self, Fraud, OpenOutcome};
use fairpost::identity::Identity;
use fairpost::internal::secret_file::OutputPath;
use fairpost::output_guard;
use fairpost_proto::evidence;
use fairpost_proto::ids::{ExchangeId, Verdict};
use tokio::time::timeout;

use crate::exit::Exit;
use crate::files::{
    OutputFileArgs, SealedMailArgs, block_on, check_distinct_outputs, check_no_input_overwritten, named,
    read_sealed_mail, write,
};
use crate::mail_status_commands::{report_verdict, signed_request_error};
use crate::output::{MailSummary, OutputFormat, verdict_meaning};
use crate::trust_cache;
use crate::wait_notice::with_wait_notice;

/// How long `open` waits for the mail's status before it refuses to overwrite a protected file.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// Show who sent a sealed mail, what signing means, and the deadline. Signs nothing, and tells nobody about the mail.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost show --cluster cluster.trust sealed.eml")]
pub(crate) struct ShowArgs {
    /// The cluster's trust file, to verify the sender's certificate.
    #[arg(long, value_name = "FILE", env = "FAIRPOST_CLUSTER", value_parser = named())]
    cluster: Option<PathBuf>,
    /// Your identity file, to check that you will be able to open the mail.
    #[arg(long, value_name = "FILE", env = "FAIRPOST_IDENTITY", value_parser = named())]
    identity: Option<PathBuf>,
    #[command(flatten)]
    form: OutputFormat,
    /// The sealed mail, or the sealed attachment alone; - or nothing for standard input.
    #[arg(value_name = "SEALED", default_value = "-")]
    mail: PathBuf,
}

impl ShowArgs {
    /// Prints the mail's summary, with whether a trusted CA certifies the sender and whether the identity can open it.
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let mail = read_sealed_mail(&self.mail)?;
        let now = fairpost::now();
        let mut summary = MailSummary::of(&mail);
        let mut errors: Vec<anyhow::Error> = Vec::new();
        if let Some(path) = &self.cluster {
            let sender_check = mail.check(&trust_cache::load(path)?, now);
            match &sender_check {
                // These checks fail before the sender's certificate is verified.
                Err(
                    error @ (evidence::Error::ForeignCluster { .. }
                    | evidence::Error::Lifetime { .. }
                    | evidence::Error::CreatedLater { .. }),
                ) => summary.not_checked = error.to_string(),
                _ => summary.sender_vouched_for = Some(sender_check.is_ok()),
            }
            errors.extend(sender_check.err().map(client::Error::from).map(Into::into));
        }
        if let Some(path) = &self.identity {
            let identity = Identity::load(path).with_context(|| path.display().to_string())?;
            let certificate_expiry = client::lock_for_recipient(&identity, &mail)
                .and_then(|_lock| Ok(identity.chain()?.not_after()));
            match &certificate_expiry {
                Ok(_) if mail.terms().expires <= now => {
                    summary.too_late = Some("the deadline has passed".to_owned());
                }
                Ok(not_after) if *not_after < now => {
                    summary.too_late = Some(format!(
                        "your certificate expired at {not_after}. Renew it (fairpost identity request)"
                    ));
                }
                _ => summary.opens_for_you = Some(certificate_expiry.is_ok()),
            }
            errors.extend(certificate_expiry.err().map(Into::into));
        }
        self.form.print(&summary, MailSummary::table)?;
        errors.into_iter().next().map_or(Ok(Exit::Success), Err)
    }
}

/// Accept a sealed mail: signs the receipt, and opens the mail. The sender then has proof that you got it.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost open --identity ben.id --cluster cluster.trust sealed.eml > mail.eml"
)]
pub(crate) struct OpenArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
    #[command(flatten)]
    output: OutputFileArgs,
    /// Where to write a proof of fraud if the sealed content differs from what the sender signed [default:
    /// SEALED.ID.fraud, where ID is the start of the exchange's id].
    #[arg(long, value_name = "FILE", value_parser = named())]
    fraud_proof: Option<PathBuf>,
}

impl OpenArgs {
    /// Accepts and decrypts the mail. It stays encrypted (`Shut`) if it was withdrawn or refused, or has expired.
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let inputs = self.exchange.files();
        let output = self.output.resolve(&inputs)?;
        let (open_result, fraud_file) = block_on(async {
            let mut loaded_inputs = self.exchange.load()?;
            let fraud_file = self.fraud_file(loaded_inputs.mail.exchange());
            check_no_input_overwritten(&fraud_file, &inputs)?;
            check_distinct_outputs(&[self.output.file().unwrap_or(Path::new("-")), &fraud_file])?;
            self.fraud_proof.as_deref().map(output_guard::check).transpose()?;
            if let Some(Err(overwrite_error)) = self.output.file().map(output_guard::check) {
                // The output file is protected. It may be this mail's own content, if that was accepted earlier.
                let status = timeout(
                    STATUS_TIMEOUT,
                    Box::pin(loaded_inputs.client.status(&loaded_inputs.identity, &loaded_inputs.mail)),
                )
                .await;
                if !matches!(status, Ok(Ok(Some(outcome))) if outcome.verdict == Verdict::Released) {
                    return Err(overwrite_error.into());
                }
            }
            let terms = loaded_inputs.mail.terms();
            say!("Accepting the mail from {} to {}.", terms.sender.address, terms.recipient.address);
            let open_result =
                with_wait_notice(loaded_inputs.client.open(&loaded_inputs.identity, &mut loaded_inputs.mail))
                    .await;
            Ok((open_result, fraud_file))
        })?;
        match open_result {
            Ok(OpenOutcome::Opened { mut mail, length, .. }) => {
                if let Some(path) = self.output.file() {
                    output_guard::check_for(path, &mut mail)?;
                }
                write(output, &mut mail).context(
                    "your receipt is recorded, but the decrypted mail could not be written: fix the output, \
                     and open the mail again",
                )?;
                say!(
                    "Your receipt is recorded, and the mail is open: {length} bytes, as the sender signed them."
                );
                Ok(Exit::Success)
            }
            Ok(OpenOutcome::Shut(outcome)) => {
                bail!(
                    "the mail cannot be opened, because its outcome is {}: {}",
                    outcome.verdict,
                    verdict_meaning(outcome.verdict)
                )
            }
            Err(client::Error::Fraud(fraud)) => {
                save_fraud_proof(&fraud, &fraud_file);
                Err(client::Error::Fraud(fraud).into())
            }
            Err(other) => Err(signed_request_error(other)),
        }
    }

    /// The path for a proof of fraud. The default includes the exchange ID, since two mails may have the same file
    /// name.
    fn fraud_file(&self, exchange: ExchangeId) -> PathBuf {
        let sealed = &self.exchange.mail;
        let default_path = || {
            let name = if sealed == Path::new("-") { "sealed".into() } else { OsString::from(sealed) };
            let id: String = exchange.to_string().chars().take(16).collect();
            PathBuf::from([name, format!(".{id}.fraud").into()].into_iter().collect::<OsString>())
        };
        self.fraud_proof.clone().unwrap_or_else(default_path)
    }
}

/// Writes a proof of fraud, and says what to do with it.
fn save_fraud_proof(fraud: &Fraud, path: &Path) {
    let write_result = match &fraud.proof {
        Ok(proof) => output_guard::check(path)
            .and_then(|_| OutputPath::find(path))
            .and_then(|file| file.write(|file| file.write_all(&proof.to_bytes())))
            .map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    match write_result {
        Ok(()) => say!(
            "The cluster released the mail's key, but the mail does not decrypt to what its sender signed. \
             The proof of this fraud is in {path}. Keep both the proof and the sealed mail: anybody can \
             check them with\n  fairpost verify --cluster cluster.trust {path} --mail SEALED",
            path = path.display()
        ),
        Err(error) => say!(
            "The cluster released the mail's key, but the mail does not decrypt to what its sender signed. \
             The proof of this fraud could not be written: {error}. Keep the sealed mail, and open it again \
             to retry writing the proof."
        ),
    }
}

/// Decline a sealed mail. The sender then has proof of that, and nobody can open the mail.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost refuse --identity ben.id --cluster cluster.trust sealed.eml")]
pub(crate) struct RefuseArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
}

impl RefuseArgs {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let outcome = block_on(async {
            let inputs = self.exchange.load()?;
            with_wait_notice(inputs.client.refuse(&inputs.identity, &inputs.mail))
                .await
                .map_err(signed_request_error)
        })?;
        report_verdict(outcome.verdict, Verdict::Refused)
    }
}
