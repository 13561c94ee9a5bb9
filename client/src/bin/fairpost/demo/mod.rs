//! `fairpost demo`: a guided tour on a temporary cluster.
//!
//! [`main_scenario`] is the main story and [`extra_scenarios`] what `--all` adds. [`mail_steps`] has the steps of one
//! mail, [`narrated_commands`] runs and prints commands, `local_cluster` owns the server processes,
//! [`thief`] signs with stolen keys, and [`mail`] is the sample mail.
//!
//! # Guarantees
//!
//! - Without `--all`, the output has at most 90 lines of 120 columns (test `the_main_story_fits_on_two_screens`).
//!   `tests/package.sh` runs `--all`.
//! - No server outlives the demo, whether it finishes, fails, panics, or gets SIGINT, SIGTERM or SIGHUP: a signal
//!   cancels the story's future, which drops its `Servers` (test `closing_the_terminal_stops_the_servers`). Under
//!   nohup, SIGHUP is ignored.

mod extra_scenarios;
mod mail;
mod mail_steps;
mod main_scenario;
mod narrated_commands;
mod thief;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use fairpost::internal::interrupt;
use fairpost::internal::local_cluster::{Reaper, hide_from_git};

use self::narrated_commands::DemoRun;
use crate::exit::Exit;
use crate::files::{block_on, named};

/// Start a temporary four-server cluster and send certified mails through it, step by step.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  fairpost demo\n  fairpost demo --all --dir /tmp/fairpost-demo\n\n\
                        Requires fairpostd and fairpostctl in the same directory as this program. Exits with 0 if \
                        every step had the expected result. Otherwise it exits with 1 and keeps its files.")]
pub(crate) struct Demo {
    /// Show the complete output, and add a theft of three servers, the protocol CMP1, refusal, expiry, the replacement
    /// of a server and the mail gateway.
    #[arg(long)]
    all: bool,
    /// Keep all files in this new or empty directory [default: a temporary directory, removed at the end].
    #[arg(long, value_name = "DIR", value_parser = named())]
    dir: Option<PathBuf>,
}

impl Demo {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let (directory, temporary) = match self.dir {
            Some(directory) => (create_empty_directory(&directory)?, None),
            None => {
                let directory = tempfile::Builder::new().prefix("fairpost-demo-").tempdir()?;
                (directory.path().to_owned(), Some(directory))
            }
        };
        let _reaper = temporary.as_ref().map(Reaper::of_directory).transpose()?;
        let demo = DemoRun::new(&directory, self.all);
        let finished = block_on(async {
            tokio::select! {
                // A signal may also have killed the running command, which is not a failure of the demo.
                biased;
                signal = interrupt::wait() => signal.map(|()| false).map_err(anyhow::Error::from),
                finished = Box::pin(main_scenario::run(&demo)) => finished.map(|()| true),
            }
        });
        match (finished, temporary) {
            (Ok(true), _) => Ok(Exit::Success),
            (Ok(false), _) => bail!("the demo was interrupted; its servers have been stopped"),
            (Err(error), temporary) => {
                if let Some(temporary) = temporary {
                    let path = temporary.keep();
                    say!("\nThe demo's files, including the servers' logs, are in {}.", path.display());
                }
                Err(error.context("the demo failed"))
            }
        }
    }
}

/// Creates the directory if necessary, and checks that it is empty.
fn create_empty_directory(directory: &Path) -> anyhow::Result<PathBuf> {
    let path_text = || directory.display().to_string();
    std::fs::create_dir_all(directory).with_context(path_text)?;
    if fairpost_common::container_environment::first_entry(directory).with_context(path_text)?.is_some() {
        bail!("{} is not empty; choose another directory, or remove this one first", directory.display());
    }
    hide_from_git(directory).with_context(path_text)?;
    directory.canonicalize().with_context(path_text)
}
