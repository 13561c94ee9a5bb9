//! `fairpost completions` and `man`: for packagers and shells.

use std::path::PathBuf;

use clap::{Args, CommandFactory as _};
use fairpost_common::completions_and_man::{Shell, completions, man_pages};

use crate::Arguments;
use crate::exit::Exit;
use crate::files::named;
use crate::output::print;

/// What the manual says of variables that belong to no option.
const ENVIRONMENT_SECTION: &str = "TMPDIR names the directory where large mails are buffered while they are sealed and opened [default: /tmp].";

/// Print completions for a shell.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost completions bash > /etc/bash_completion.d/fairpost")]
pub(crate) struct Completions {
    /// Which shell.
    shell: Shell,
}

impl Completions {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        print(&completions(self.shell, Arguments::command()))?;
        Ok(Exit::Success)
    }
}

/// Write a man page for each subcommand.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost man --out /usr/local/share/man/man1")]
pub(crate) struct Man {
    /// The directory for the pages, which is created if necessary.
    #[arg(long, value_name = "DIR", value_parser = named())]
    out: PathBuf,
}

impl Man {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        man_pages(Arguments::command(), Some(ENVIRONMENT_SECTION), &self.out)?;
        Ok(Exit::Success)
    }
}
