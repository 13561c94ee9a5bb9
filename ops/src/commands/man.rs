//! `fairpostctl man`: man pages, for packagers.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;

use crate::{HEALTH_EXIT_CODES, RunCommand, command};

/// What the manual says of variables that belong to no option.
const ENVIRONMENT: &str = "TMPDIR is the directory for logs that `audit` fetches without --keep [default: /tmp]. \
    `config show` reads the variables FAIRPOSTD_… as a server does.";

/// Write a man page for each subcommand.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl man --out /usr/local/share/man/man1")]
pub(crate) struct Man {
    /// The directory for the pages.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl RunCommand for Man {
    fn run(self) -> anyhow::Result<ExitCode> {
        let command = command().after_help(format!("{HEALTH_EXIT_CODES}\n\n{ENVIRONMENT}"));
        clap_mangen::generate_to(command, &self.out).with_context(|| self.out.display().to_string())?;
        Ok(ExitCode::SUCCESS)
    }
}
