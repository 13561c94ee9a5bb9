//! `fairpostctl operator`: operators' keys.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use clap::Parser;
use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::EncodePublicKey as _;
use ed25519_dalek::pkcs8::spki::der::pem::LineEnding;
use fairpost_common::output::print;
use fairpost_ops::operator;
use fairpost_ops::reconfiguration::ConfigEdit;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::os_rng;

use crate::RunCommand;
use crate::commands::change::{PROPOSE_HELP, ReconfigurationArgs};

/// Create an operator key, or add or remove operators.
#[derive(Debug, Parser)]
pub(crate) enum OperatorKeyCommand {
    /// Create an operator key, and print its public key.
    #[command(after_help = "Example:\n  fairpostctl operator new --out ada.key > ada.pub\n\n\
        The key's id goes to standard error: `fairpostctl proposal show` lists operators by this id.")]
    New {
        /// The file for the private key, mode 0600; it must not exist.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Propose adding an operator.
    #[command(after_help = format!("Example:\n  fairpostctl operator add --cluster cluster.trust --operator ada.key cleo.pub > cluster.change\n\n{PROPOSE_HELP}"))]
    Add {
        #[command(flatten)]
        proposing: ReconfigurationArgs,
        /// The public key, PEM.
        key: PathBuf,
    },
    /// Propose removing an operator.
    #[command(after_help = format!("Example:\n  fairpostctl operator remove --cluster cluster.trust --operator ada.key KEY > cluster.change\n\n{PROPOSE_HELP}"))]
    Remove {
        #[command(flatten)]
        proposing: ReconfigurationArgs,
        /// The operator's public key file, or its ID, as shown by `fairpostctl change show`.
        key: String,
        /// The public key of an operator to add in the same change.
        #[arg(long, value_name = "FILE")]
        with: Option<PathBuf>,
    },
}

impl RunCommand for OperatorKeyCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::New { out } => create_key(&out),
            Self::Add { proposing: change_args, key } => change_args.propose(&ConfigEdit::AddOperator(key)),
            Self::Remove { proposing: change_args, key, with: replacement } => change_args
                .propose_with(ConfigEdit::RemoveOperator(key), replacement.map(ConfigEdit::AddOperator)),
        }
    }
}

/// Writes a new private key to `out`, its public key to standard output, and its ID to standard error.
pub(crate) fn create_key(out: &Path) -> anyhow::Result<ExitCode> {
    if out.exists() {
        bail!("{} already exists, and was not changed; choose another file", out.display());
    }
    let key = SigningKey::generate(&mut os_rng());
    operator::write_key(out, &key)?;
    print(&key.verifying_key().to_public_key_pem(LineEnding::LF)?)?;
    let _ = writeln!(io::stderr(), "key {}", key_id(&key.verifying_key()));
    Ok(ExitCode::SUCCESS)
}
