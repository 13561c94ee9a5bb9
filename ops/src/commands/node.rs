//! `fairpostctl node`: set up a server, or retire an epoch on it.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_ops::node::{self, InitOptions, JoinMode};
use fairpost_ops::operator;
use fairpost_ops::retire_epoch::{self, RetirementOptions};

use crate::RunCommand;
use crate::cli::{ERROR, ExitError, ProgressBar, TEMPORARY_FAILURE, print, whole};
use crate::commands::backup::answers_for;

/// Set up a new server, or retire an old epoch on one.
#[derive(Debug, Parser)]
pub(crate) enum Node {
    /// Create a server's keys and configuration, and print its card (name, address and public key).
    #[command(after_help = "Example:\n  fairpostctl node init --dir /etc/fairpost/n1 --name n1 --address \
        n1.example.org:7400 > n1.card\n\n\
        No private key leaves the directory. Send the card to whoever writes the proposal, and put the approved \
        proposal into the directory as cluster.proposal.\n\n\
        To join an existing cluster, pass its trust file with --joins, or an existing member's current configuration \
        with --after. `fairpostctl change apply` then sends the approved change to the running server. In a \
        disaster recovery, put it into the directory yourself, as cluster.change.")]
    Init {
        /// The output directory; it must be empty or not exist.
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// The server's name in the cluster.
        #[arg(long)]
        name: String,
        /// The address that peers and clients connect to.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// The address to listen on [default: all interfaces, on the port of --address].
        #[arg(long, value_name = "ADDRESS:PORT")]
        listen: Option<SocketAddr>,
        /// The state directory, for the databases, the key share and the trust file [default: --dir].
        #[arg(long, value_name = "DIR")]
        state: Option<PathBuf>,
        /// The trust file of the existing cluster that the server will join.
        #[arg(long, value_name = "FILE", conflicts_with = "after")]
        joins: Option<PathBuf>,
        /// This member's current configuration file; the new server keeps its identity key.
        #[arg(long, value_name = "FILE")]
        after: Option<PathBuf>,
        /// Restore a lost server from this backup (`fairpostctl share copy`): the new server keeps the identity key,
        /// and contributes the old share to the reconfiguration.
        #[arg(long, value_name = "FILE", requires_all = ["joins", "copy_key"])]
        copy: Option<PathBuf>,
        /// A file of mode 0600 with the copy's passphrase.
        #[arg(long, value_name = "FILE", requires = "copy", group = "copy_key")]
        passphrase_file: Option<PathBuf>,
        /// An operator's part of the backup's decryption key (`fairpostctl share key-part`); repeat for each required
        /// operator.
        #[arg(long, value_name = "FILE", requires = "copy", group = "copy_key")]
        key_part: Vec<PathBuf>,
    },
    /// Normally not needed: epochs retire automatically. With --force, abandon an epoch that has no quorum to transfer
    /// its pending mails.
    #[command(
        after_help = "Example:\n  fairpostctl node retire --config /etc/fairpost/n1/fairpostd.toml --epoch 0 \
        --force\n\n\
        With --force, run it on every current member, as the server's user and while the server is stopped.\n\n\
        Exit codes: 0 done, 1 error, 64 wrong usage, 75 the epoch has not transferred its pending mails, or is not \
        archived yet."
    )]
    Retire {
        /// The configuration file that the member's systemd unit uses.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The epoch to retire.
        #[arg(long, value_name = "NUMBER")]
        epoch: u32,
        /// Retire the epoch even if it has not transferred its pending mails, which may then never get a verdict.
        #[arg(long)]
        force: bool,
        /// Deprecated alias of --force.
        #[arg(long)]
        even_so: bool,
        /// Only report whether the epoch can be retired. Nothing is changed.
        #[arg(long)]
        dry_run: bool,
        /// A directory written by `fairpostctl backup save`. It is restored if the member has not archived the epoch
        /// yet.
        backup: Option<PathBuf>,
    },
}

impl RunCommand for Node {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Init {
                dir: folder,
                name,
                address,
                listen,
                state,
                joins,
                after,
                copy,
                passphrase_file,
                key_part,
            } => {
                let joins = match (joins, copy) {
                    (Some(trust), Some(copy)) => Some(JoinMode::Restored {
                        trust,
                        copy,
                        passphrase: passphrase_file,
                        key_parts: key_part,
                    }),
                    (joins, _) => joins.map(JoinMode::New).or(after.map(JoinMode::Stays)),
                };
                init(&InitOptions { folder, name, address, listen, state }, joins.as_ref())?;
            }
            Self::Retire { config, epoch, force, even_so, dry_run, backup } => {
                let force = force || even_so;
                retire(&RetirementOptions {
                    config: &config,
                    epoch,
                    backup: backup.as_deref(),
                    force,
                    dry_run,
                })?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn init(options: &InitOptions, joins: Option<&JoinMode>) -> anyhow::Result<()> {
    let made = whole(|| match joins {
        Some(joins) => node::init_joining(options, joins, operator::now()),
        None => node::init(options, operator::now()),
    })?;
    let member = made.map_err(|error| ExitError::new(error.exit_code(), error))?;
    let card = options.folder.join(node::CARD);
    print(&std::fs::read_to_string(&card).map_err(|error| anyhow!("{}: {error}", card.display()))?)?;
    let _ = writeln!(io::stderr(), "{} at {}, key {}", member.name, member.address, member.key_id());
    Ok(())
}

fn retire(plan: &RetirementOptions<'_>) -> anyhow::Result<()> {
    let bar = ProgressBar::default();
    let draw = |what: &str, done: u64, all: u64| bar.draw(what, done, all);
    let retired = retire_epoch::retire(plan, operator::now(), &draw);
    bar.clear();
    let restored = retired.map_err(|error| {
        let waits = matches!(error, retire_epoch::Error::TooEarly(_) | retire_epoch::Error::NotArchived(_));
        ExitError::new(if waits { TEMPORARY_FAILURE } else { ERROR }, error)
    })?;
    let (epoch, restored) = (plan.epoch, restored.as_ref().map(answers_for).unwrap_or_default());
    Ok(print(&match (plan.dry_run, plan.force) {
        (true, _) => format!("epoch {epoch} can be retired on this member\n"),
        (false, true) => {
            format!(
                "{restored}epoch {epoch} is retired on this member, which no longer waits for the transfer of its \
                pending mails\n"
            )
        }
        (false, false) => format!(
            "{restored}epoch {epoch} will be retired automatically: no action is needed on this member\n"
        ),
    })?)
}
