//! `fairpostctl backup`: the cluster's evidence, saved while it runs.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use fairpost_ops::backup::{self, Restored, Saved};
use fairpost_ops::cluster::{Cluster, latest_trust};
use fairpost_ops::settings;

use crate::Verb;
use crate::shared::{Bar, Failure, INVALID, Output, WhichCluster, block_on, print};

/// Backups of the cluster's evidence: what was decided, with all that proves it. No key, share or other secret is in them.
#[derive(Debug, Parser)]
pub(crate) enum Backup {
    /// Save what the cluster has decided since the last time, while it serves on.
    #[command(
        after_help = "Example:\n  fairpostctl backup save --cluster cluster.trust --operator ada.key /backup/post\n\n\
        The folder is made if it is not there. What persons signed is in it: keep it as you keep personal data, and begin a new folder when the time to keep that is \
        over.\n\n\
        Exit codes: 0 saved, or nothing is new, 1 error, 64 wrong usage, 75 interrupted, or no server answers: run it again."
    )]
    Save {
        #[command(flatten)]
        cluster: WhichCluster,
        /// The server to save from [default: the first that answers].
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        /// The epoch to save, by its servers [default: the newest, and all before it that have not retired].
        #[arg(long, value_name = "NUMBER")]
        epoch: Option<u32>,
        /// The backup's folder.
        folder: PathBuf,
    },
    /// List what is in a backup, without checking it.
    #[command(after_help = "Example:\n  fairpostctl backup inspect /backup/post")]
    Inspect {
        /// The backup's folder.
        folder: PathBuf,
    },
    /// Verify a backup, offline: signatures, votes and tokens, and that nothing is missing.
    #[command(after_help = "Example:\n  fairpostctl backup verify --cluster cluster.trust /backup/post\n\n\
        Exit codes: 0 all of it holds, 1 error, 4 something does not, 64 wrong usage.")]
    Verify {
        /// The cluster's trust file, from a source that you trust.
        #[arg(long, value_name = "FILE", env = "FAIRPOSTCTL_CLUSTER")]
        cluster: PathBuf,
        #[command(flatten)]
        output: Output,
        /// The backup's folder.
        folder: PathBuf,
    },
    /// Have a server answer for what earlier epochs decided, whose servers are lost. For servers that still run there is `fairpostctl node retire`.
    #[command(
        after_help = "Example:\n  fairpostctl backup restore --config /etc/fairpost/n1-2/fairpostd.toml /backup/post\n\n\
        Run it on the server's machine, as the server's user, while the server is off. The backup is verified first.\n\n\
        Exit codes: 0 restored, 1 error, 64 wrong usage."
    )]
    Restore {
        /// The server's configuration.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The backup's folder.
        folder: PathBuf,
    },
}

impl Verb for Backup {
    fn run(self) -> anyhow::Result<ExitCode> {
        let bar = Bar::default();
        let draw = |what: &str, done: u64, all: u64| bar.draw(what, done, all);
        match self {
            Self::Save { cluster, node, epoch, folder } => {
                let mut cluster = cluster.open()?;
                // A nightly job outlives its trust file.
                cluster.trust = block_on(latest_trust(cluster.trust))??;
                let epochs = if let Some(epoch) = epoch {
                    vec![epoch]
                } else {
                    (0..=cluster.view().epoch()).rev().collect()
                };
                let mut done = Ok(());
                for (place, epoch) in epochs.into_iter().enumerate() {
                    let cluster = cluster
                        .at(epoch)
                        .ok_or_else(|| Failure::usage(format!("there is no epoch {epoch} yet")))?;
                    // Earlier epochs may have had other members.
                    let node = node
                        .clone()
                        .filter(|node| place == 0 || cluster.view().member_by_name(node).is_some());
                    done = done.and(save(&cluster, &folder, node, &bar));
                }
                done?;
            }
            Self::Inspect { folder } => print(&backup::listed(&backup::parts(&folder)?))?,
            Self::Verify { cluster, output, folder } => {
                let report = backup::verify(&folder, &settings::read_trust(&cluster)?, &draw);
                bar.clear();
                let report = report?;
                output.show(&report, backup::table)?;
                if !report.valid {
                    return Ok(INVALID.into());
                }
            }
            Self::Restore { config, folder } => {
                let restored = backup::restore(&folder, &config, &draw);
                bar.clear();
                print(&answers_for(&restored?))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn save(cluster: &Cluster, folder: &Path, node: Option<String>, bar: &Bar) -> anyhow::Result<()> {
    let draw = |what: &str, done: u64, all: u64| bar.draw(what, done, all);
    let (saved, epoch) =
        (block_on(Box::pin(backup::save(cluster, folder, node, &draw)))?, cluster.view().epoch());
    bar.clear();
    let saved = saved.map_err(|error| match &error {
        backup::Error::Export(export) => {
            Failure::new(export.exit_code(), format!("epoch {epoch}: {error}")).into()
        }
        _ => anyhow::Error::from(error),
    })?;
    let Saved { node, size, new, part, bytes } = saved;
    Ok(print(&match part {
        None => format!("nothing is new: all {size} leaves of epoch {epoch} are there\n"),
        Some(part) => {
            format!(
                "{}: {new} new leaves of epoch {epoch} from {node}, {size} in all; {bytes} bytes\n",
                part.display()
            )
        }
    })?)
}

/// What a server has taken in, for people.
pub(super) fn answers_for(restored: &Restored) -> String {
    let open = match restored.open {
        0 => String::new(),
        open => format!("; {open} had no token when they were saved, and stay undecided"),
    };
    format!(
        "the server answers for {} exchanges of earlier epochs once it is started{open}\n",
        restored.exchanges
    )
}
