//! `fairpost-gateway key`: the keys under which secrets lie in the database.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::output::print;
use super::{Exit, create_secret};

/// The key that opens the secrets in the database.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    New(New),
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self {
            Self::New(verb) => verb.run(),
        }
    }
}

/// Make a key, and print its public part, for `recovery` in the configuration.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway key new --out gateway.key\n\n\
                        The file is what `age-keygen` writes. Make a second one on another machine, keep it in a safe, and name its \
                        public part in `recovery`: with it the provider opens what the first one would.")]
pub(super) struct New {
    /// The file for the key; it must not exist. Only its owner may read it.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl New {
    fn run(self) -> anyhow::Result<Exit> {
        let (text, public) = fairpost_gateway::vault::generate_key();
        create_secret(&self.out, text.as_bytes())?;
        print(&format!("{public}\n"))?;
        Ok(Exit::Done)
    }
}
