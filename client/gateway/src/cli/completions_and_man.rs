//! `fairpost-gateway completions` and `man`: for packagers and shells.

use std::path::PathBuf;

use clap::{Args, CommandFactory as _};
use fairpost_common::completions_and_man::{Shell, completions, man_pages};

use super::output::print;
use super::{Arguments, Exit};

/// What the manual says of variables that belong to no option.
const ENVIRONMENT_HELP: &str = "Variables FAIRPOST_GATEWAY_… set keys of the configuration, with __ between table and \
                           key. TMPDIR names the directory where large mails are buffered while they are sealed \
                           [default: /tmp].";

/// Print completions for a shell.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost-gateway completions bash > /etc/bash_completion.d/fairpost-gateway"
)]
pub(super) struct Completions {
    /// Which shell.
    shell: Shell,
}

impl Completions {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        print(&completions(self.shell, Arguments::command()))?;
        Ok(Exit::Done)
    }
}

/// Write a man page for each subcommand.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway man --out /usr/local/share/man/man1")]
pub(super) struct Man {
    /// The directory for the pages, which is created if necessary.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl Man {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        man_pages(Arguments::command(), Some(ENVIRONMENT_HELP), &self.out)?;
        Ok(Exit::Done)
    }
}
