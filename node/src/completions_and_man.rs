//! `fairpostd completions` and `man`: for packagers and shells.

use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;

use clap::{Args, CommandFactory as _};
use fairpost_common::completions_and_man::{Shell, completions, man_pages};

use crate::Arguments;

/// Print completions for a shell.
#[derive(Args)]
#[command(after_help = "Example:\n  fairpostd completions bash > /etc/bash_completion.d/fairpostd")]
pub(crate) struct Completions {
    /// The shell to print completions for.
    shell: Shell,
}

impl Completions {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match std::io::stdout().write_all(completions(self.shell, Arguments::command()).as_bytes()) {
            // A reader such as `head` may close the pipe early, which is no error.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            result => Ok(result?),
        }
    }
}

/// Write a man page for each subcommand.
#[derive(Args)]
#[command(after_help = "Example:\n  fairpostd man --out /usr/local/share/man/man1")]
pub(crate) struct Man {
    /// The directory for the pages, which is created if necessary.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl Man {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        anyhow::ensure!(self.out.as_os_str() != "-", "--out can't be standard output: give a directory");
        Ok(man_pages(Arguments::command(), None, &self.out)?)
    }
}
