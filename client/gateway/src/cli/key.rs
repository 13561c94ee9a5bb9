//! `fairpost-gateway key`: the keys that encrypt the secrets in the database.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::output::print;
use super::{Exit, create_secret_file};

/// Manage the key that encrypts the mails and secrets in the database.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    New(NewKeyArgs),
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self {
            Self::New(command) => command.run(),
        }
    }
}

/// Create an encryption key, and print its public key, for `recovery` in the configuration.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway key new --out gateway.key\n\n\
                        The file has the format of `age-keygen`. Create a second key on another machine, keep it \
                        in a safe, and put its public key in `recovery`: it can decrypt everything that the first \
                        key can.")]
pub(super) struct NewKeyArgs {
    /// The file for the key; it must not exist. Only its owner may read it.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Do nothing, and exit with 0, if the file exists.
    #[arg(long)]
    if_missing: bool,
}

impl NewKeyArgs {
    fn run(self) -> anyhow::Result<Exit> {
        if self.if_missing && self.out.exists() {
            return Ok(Exit::Done);
        }
        let (text, public) = fairpost_gateway::storage::encryption_at_rest::generate_key();
        create_secret_file(&self.out, text.as_bytes())?;
        print(&format!("{public}\n"))?;
        Ok(Exit::Done)
    }
}
