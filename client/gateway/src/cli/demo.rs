//! `fairpost-gateway demo`.

use std::path::PathBuf;

use clap::Args;
use fairpost_gateway::demo::{self, DemoMode};

use super::output::print;
use super::{Exit, block_on};

/// Run a demo on this machine, with its own cluster and mail server.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway demo\n\n\
                        Needs fairpostd and fairpostctl in the same directory as this program, and uses Postfix \
                        if it is installed: a private one, with its own configuration and queue, that only this \
                        machine reaches. Ctrl-C stops everything.")]
pub(super) struct Demo {
    /// The directory for all files, which is kept; it must be empty, or not exist [default: a temporary directory,
    /// removed at the end].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Run a short scripted example without a browser, and exit.
    #[arg(long)]
    story: bool,
}

impl Demo {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let form = if self.story { DemoMode::Story } else { DemoMode::Browser };
        // Whoever closed standard output has seen enough.
        let tell = |text: &str| drop(print(&format!("{text}\n")));
        block_on(Box::pin(demo::run(self.dir, form, tell)))?;
        Ok(Exit::Done)
    }
}
