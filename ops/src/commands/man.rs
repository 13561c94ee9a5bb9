//! `fairpostctl man`: man pages, for packagers.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use fairpost_common::completions_and_man::man_pages;

use crate::{RunCommand, command};

/// What the manual says of variables that belong to no option.
const ENVIRONMENT_HELP: &str = "TMPDIR is the directory for logs that `audit` fetches without --keep [default: /tmp]. \
    `config show` reads the variables FAIRPOSTD_… as a server does.";

/// Write a man page for each subcommand.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl man --out /usr/local/share/man/man1")]
pub(crate) struct Man {
    /// The directory for the pages, which is created if necessary.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl RunCommand for Man {
    fn run(self) -> anyhow::Result<ExitCode> {
        man_pages(command(), Some(ENVIRONMENT_HELP), &self.out)?;
        Ok(ExitCode::SUCCESS)
    }
}
