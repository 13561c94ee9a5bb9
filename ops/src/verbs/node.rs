//! `fairpostctl node`: one server, its beginning and its end.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_ops::node::{self, Joins, Options};
use fairpost_ops::operator;
use fairpost_ops::retire::{self, Plan};

use crate::Verb;
use crate::shared::{AGAIN, Bar, ERROR, Failure, print, whole};
use crate::verbs::backup::answers_for;

/// One server: its beginning and its end.
#[derive(Debug, Parser)]
pub(crate) enum Node {
    /// Make a server's keys and configuration, and print its public card.
    #[command(after_help = "Example:\n  \
        fairpostctl node init --dir /etc/fairpost/n1 --name n1 --address n1.example.org:7400 > n1.card\n\n\
        No private key leaves the folder. Hand the card to whoever writes the proposal, and put the approved proposal \
        into the folder as cluster.proposal.\n\n\
        For a cluster that has a key already, name its trust file with --joins, or with --after the configuration that the same member has so far. \
        What goes into the folder then is the approved change, as cluster.change: see `fairpostctl change`.")]
    Init {
        /// The folder for everything; it must be empty, or not exist.
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// The server's name in the cluster.
        #[arg(long)]
        name: String,
        /// Where members and clients reach it.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// Where it listens [default: all addresses of the machine, at the port of --address].
        #[arg(long, value_name = "ADDRESS:PORT")]
        listen: Option<SocketAddr>,
        /// The folder for what the server writes itself: its databases, its share, the trust file [default: --dir].
        #[arg(long, value_name = "DIR")]
        state: Option<PathBuf>,
        /// The trust file of the cluster that it joins by a change.
        #[arg(long, value_name = "FILE", conflicts_with = "after")]
        joins: Option<PathBuf>,
        /// The configuration of the same member before the change: it keeps its identity key.
        #[arg(long, value_name = "FILE")]
        after: Option<PathBuf>,
        /// The copy of a member whose server is lost (`fairpostctl share copy`): it keeps its identity key, and deals its share on.
        #[arg(long, value_name = "FILE", requires_all = ["joins", "copy_key"])]
        copy: Option<PathBuf>,
        /// A file of mode 0600 with the copy's passphrase.
        #[arg(long, value_name = "FILE", requires = "copy", group = "copy_key")]
        passphrase_file: Option<PathBuf>,
        /// An operator's part of the copy's key (`fairpostctl share key-part`): once for each operator that has to agree.
        #[arg(long, value_name = "FILE", requires = "copy", group = "copy_key")]
        key_part: Vec<PathBuf>,
    },
    /// Not needed: epochs retire by themselves. With --force, give up an epoch that has no quorum for its hand-over.
    #[command(after_help = "Example:\n  \
        fairpostctl node retire --config /etc/fairpost/n1/fairpostd.toml --epoch 0 --force\n\n\
        For --force every current member runs it, as the server's user and while the server is off.\n\n\
        Exit codes: 0 done, 1 error, 64 wrong usage, 75 the epoch has not handed over, or is not archived yet.")]
    Retire {
        /// The configuration that the member's unit runs.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The epoch.
        #[arg(long, value_name = "NUMBER")]
        epoch: u32,
        /// Also if it has not handed over its open mails: those may never get a verdict.
        #[arg(long, visible_alias = "force")]
        even_so: bool,
        /// Only say whether it can be done. Nothing is changed.
        #[arg(long)]
        dry_run: bool,
        /// A directory of `fairpostctl backup save`. It is restored if the member has not archived the epoch yet.
        backup: Option<PathBuf>,
    },
}

impl Verb for Node {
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
                    (Some(trust), Some(copy)) => Some(Joins::Restored {
                        trust,
                        copy,
                        passphrase: passphrase_file,
                        key_parts: key_part,
                    }),
                    (joins, _) => joins.map(Joins::New).or(after.map(Joins::Stays)),
                };
                init(&Options { folder, name, address, listen, state }, joins.as_ref())?;
            }
            Self::Retire { config, epoch, even_so, dry_run, backup } => {
                retire(&Plan { config: &config, epoch, backup: backup.as_deref(), force: even_so, dry_run })?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn init(options: &Options, joins: Option<&Joins>) -> anyhow::Result<()> {
    let made = whole(|| match joins {
        Some(joins) => node::init_joining(options, joins, operator::now()),
        None => node::init(options, operator::now()),
    })?;
    let member = made.map_err(|error| Failure::new(error.exit_code(), error))?;
    let card = options.folder.join(node::CARD);
    print(&std::fs::read_to_string(&card).map_err(|error| anyhow!("{}: {error}", card.display()))?)?;
    let _ = writeln!(io::stderr(), "{} at {}, key {}", member.name, member.address, member.key_id());
    Ok(())
}

fn retire(plan: &Plan<'_>) -> anyhow::Result<()> {
    let bar = Bar::default();
    let draw = |what: &str, done: u64, all: u64| bar.draw(what, done, all);
    let retired = retire::retire(plan, operator::now(), &draw);
    bar.clear();
    let restored = retired.map_err(|error| {
        let waits = matches!(error, retire::Error::TooEarly(_) | retire::Error::NotArchived(_));
        Failure::new(if waits { AGAIN } else { ERROR }, error)
    })?;
    let (epoch, restored) = (plan.epoch, restored.as_ref().map(answers_for).unwrap_or_default());
    Ok(print(&match (plan.dry_run, plan.force) {
        (true, _) => format!("epoch {epoch} can retire here\n"),
        (false, true) => {
            format!("{restored}epoch {epoch} has retired here: nobody waits for its hand-over\n")
        }
        (false, false) => format!("{restored}epoch {epoch} retires by itself: nothing is left to do here\n"),
    })?)
}
