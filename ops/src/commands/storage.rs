//! `fairpostctl storage`: check the databases for damage, and rebuild one.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::member;
use fairpost_ops::storage::{self, MemberStorage, Rebuild, RebuildError, Rebuildable, Report};

use crate::RunCommand;
use crate::cli::{ClusterArgs, DEGRADED, ERROR, ExitError, OutputArgs, TEMPORARY_FAILURE, block_on};

/// Check the servers' databases for damage, or rebuild one.
#[derive(Debug, Parser)]
pub(crate) enum Storage {
    /// Have the servers read all of their databases now, and wait for the result.
    #[command(after_help = "Example:\n  fairpostctl storage scrub --dir demo\n\n\
        Servers also scrub after each start and once a day, and repair what they can. A scrub continues if this \
        command is interrupted.\n\n\
        Exit codes: 0 no damage, 1 error, 2 damage was found or a server was not checked, 64 wrong usage, 75 no server \
        answered.")]
    Scrub {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Scrub only this server [default: all].
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show each server's last scrub, and the damage that it knows of.
    #[command(after_help = "Example:\n  fairpostctl storage status --dir demo\n\n\
        Exit codes: 0 no damage, 1 error, 2 a server is damaged or was not checked, 64 wrong usage, 75 no server \
        answered.")]
    Status {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Set a database of a stopped server aside, so that the server rebuilds it at its next start.
    #[command(
        after_help = "Example:\n  fairpostctl storage rebuild --config /etc/fairpost/n1/fairpostd.toml ledger\n\n\
        Run it on the server's machine, as the server's user. The server deletes the old copy once it is replaced. A \
        witness database cannot be rebuilt.\n\n\
        Exit codes: 0 done, 1 error, 64 wrong usage, 75 too few other members are known to have the data."
    )]
    Rebuild {
        /// The configuration file that the member's systemd unit uses.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Delete the ledger at once, to free disk space.
        #[arg(long, conflicts_with = "force")]
        delete: bool,
        /// Do not ask the other members. A cluster stalls if half of its members rebuild at once.
        #[arg(long)]
        force: bool,
        /// How many seconds to wait for a member.
        #[arg(long, value_name = "SECONDS", default_value_t = 10)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=300))]
        timeout: u64,
        /// The database to rebuild.
        database: Rebuildable,
    },
    /// Show where a server keeps its key share and databases, which move with every reconfiguration.
    #[command(after_help = "Example:\n  fairpostctl storage paths --config /etc/fairpost/n1/fairpostd.toml")]
    Paths {
        /// The configuration file that the member's systemd unit uses.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Copy the databases with proofs out of a stopped server's data directory, without its key shares.
    #[command(
        after_help = "Example:\n  fairpostctl storage copy --data /var/lib/fairpost/n1/data --out proofs/n1\n\n\
        Run it on the server's machine, as the server's user. The copy is for `backup restore --data`: no server can \
        start from it. It contains personal data.\n\n\
        Exit codes: 0 copied, 1 error, 2 the files that it names were not copied, 64 wrong usage."
    )]
    Copy {
        /// The directory that `data` names in the server's configuration.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// The directory to create.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Have a stopped server give up on damaged records of past epochs that no member and no backup has.
    #[command(
        after_help = "Example:\n  fairpostctl storage abandon --config /etc/fairpost/n1/fairpostd.toml\n\n\
        Run it on the server's machine, as the server's user. The damaged files are renamed, not deleted.\n\n\
        Exit codes: 0 done, 1 error, 64 wrong usage."
    )]
    Abandon {
        /// The configuration file that the member's systemd unit uses.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

impl RunCommand for Storage {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Scrub { cluster, node, output } => {
                let cluster = cluster.open()?;
                let members = match node {
                    Some(name) => {
                        std::slice::from_ref(member::find(cluster.view(), &name).map_err(ExitError::usage)?)
                    }
                    None => cluster.view().members(),
                };
                // This call only fails if the members reject the key, which would otherwise look like an outage.
                block_on(storage::status(&cluster))??;
                block_on(storage::start_scrub(&cluster, members))?.map_err(anyhow::Error::msg)?;
                show(&block_on(storage::scrub(&cluster, members))?, &output)
            }
            Self::Status { cluster, output } => show(&block_on(storage::status(&cluster.open()?))??, &output),
            Self::Paths { config } => {
                for (label, path) in storage::paths(&config)? {
                    let state =
                        if matches!(path.try_exists(), Ok(false)) { "  (does not exist)" } else { "" };
                    print(&format!("{label:<11}{}{state}\n", path.display()))?;
                }
                Ok(ExitCode::SUCCESS)
            }
            Self::Copy { data, out } => {
                let copied = storage::copy_databases(&data, &out)?;
                copied.failures.iter().try_for_each(|failure| print(&format!("NOT copied: {failure}\n")))?;
                print(&format!(
                    "copied {} bytes of databases to {}, and no key share\n",
                    copied.bytes,
                    out.display()
                ))?;
                Ok(if copied.failures.is_empty() { 0 } else { DEGRADED }.into())
            }
            Self::Abandon { config } => {
                let set_aside = storage::abandon_history(&config)?;
                if set_aside.is_empty() {
                    print("no part of the history is set aside: nothing was changed\n")?;
                }
                for path in set_aside {
                    print(&format!("the server now ignores {}\n", path.display()))?;
                }
                Ok(ExitCode::SUCCESS)
            }
            Self::Rebuild { delete: true, database: Rebuildable::History | Rebuildable::Log, .. } => {
                Err(ExitError::usage("--delete applies only to the ledger").into())
            }
            Self::Rebuild { config, delete, force, timeout, database } => {
                let options = Rebuild {
                    config: &config,
                    database,
                    delete,
                    force,
                    request_timeout: Duration::from_secs(timeout),
                };
                let set_aside = block_on(storage::rebuild(&options))?.map_err(|error| {
                    ExitError::new(
                        if matches!(error, RebuildError::Unsafe(_)) { TEMPORARY_FAILURE } else { ERROR },
                        error,
                    )
                })?;
                for path in set_aside {
                    print(&format!("the old copy is in {} until it is replaced\n", path.display()))?;
                }
                print("start the server to rebuild the database\n")?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

fn show(report: &Report, output: &OutputArgs) -> anyhow::Result<ExitCode> {
    output.show(report, storage::render)?;
    Ok(if report.members.iter().all(MemberStorage::is_intact) {
        ExitCode::SUCCESS
    } else if report.members.iter().all(|member| member.error.is_some()) {
        TEMPORARY_FAILURE.into()
    } else {
        DEGRADED.into()
    })
}
