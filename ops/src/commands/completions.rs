//! `fairpostctl completions`: shell completions.

use std::process::ExitCode;

use clap::Parser;
use clap_complete::{Shell, generate};

use crate::cli::print;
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
        let mut script = Vec::new();
        generate(self.shell, &mut command(), "fairpostctl", &mut script);
        print(&String::from_utf8(script)?)?;
        Ok(ExitCode::SUCCESS)
    }
}
