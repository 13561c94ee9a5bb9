//! `fairpostctl completions`: shell completions.

use std::process::ExitCode;

use clap::Parser;
use fairpost_common::completions_and_man::{Shell, completions};
use fairpost_common::output::print;

use crate::{RunCommand, command};

/// Print shell completions.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl completions bash > /etc/bash_completion.d/fairpostctl")]
pub(crate) struct Completions {
    /// The shell to generate completions for.
    shell: Shell,
}

impl RunCommand for Completions {
    fn run(self) -> anyhow::Result<ExitCode> {
        print(&completions(self.shell, command()))?;
        Ok(ExitCode::SUCCESS)
    }
}
