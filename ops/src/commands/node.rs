//! `fairpostctl node`: set up a server, or retire an epoch on it.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::bootstrap_proposal::read_key_id;
use fairpost_ops::node::{self, InitOptions, JoinMode};
use fairpost_ops::retire_epoch::{self, RetirementOptions};
use fairpost_ops::system_service::SystemService;

use crate::RunCommand;
use crate::cli::{ExitError, run_uninterrupted};

/// Set up and start a new server, or retire an old epoch on one.
#[derive(Debug, Parser)]
#[allow(clippy::large_enum_variant, reason = "a run has one value")]
pub(crate) enum Node {
    /// Create a server's keys and configuration, and print its card (name, address and public key).
    #[command(after_help = "Example:\n  fairpostctl node init --system --name n1 --address \
        n1.example.org:7400 > n1.card\n\n\
        No private key leaves the directory. Send the card to whoever writes the proposal, and pass the approved \
        proposal to `fairpostctl node start`, or put it into the directory as cluster.proposal.\n\n\
        To join an existing cluster, pass its trust file with --joins, or an existing member's current configuration \
        with --after. `fairpostctl change apply` then sends the approved change to the running server. In a \
        disaster recovery, install it like a proposal, as cluster.change.")]
    Init {
        /// The output directory; it must be empty or not exist.
        #[arg(long, value_name = "DIR", required_unless_present = "system")]
        dir: Option<PathBuf>,
        /// Set the server up for the systemd unit fairpostd@NAME, in /etc/fairpost/NAME and /var/lib/fairpost/NAME.
        /// Requires root.
        #[arg(long, conflicts_with = "dir")]
        system: bool,
        /// Let this auditor read addresses, as backups and audits do: its public key file, or its ID.
        #[arg(long, value_name = "KEY")]
        evidence_reader: Vec<String>,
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
    /// Validate the files of a server from `node init --system`, and enable and start its systemd unit.
    #[command(after_help = "Example:\n  fairpostctl node start n1 cluster.proposal\n\n\
        Requires root. Exit codes: 0 started, 1 error, 64 wrong usage.")]
    Start {
        /// The server's name.
        name: String,
        /// The approved proposal to install first, or the approved change in a disaster recovery.
        file: Option<PathBuf>,
    },
    /// Normally not needed: epochs retire automatically. Abandon an epoch that has no quorum to transfer
    /// its pending mails.
    #[command(
        after_help = "Example:\n  fairpostctl node retire --config /etc/fairpost/n1/fairpostd.toml --epoch 0 \
        --force\n\n\
        Run it on every current member, as the server's user and while the server is stopped.\n\n\
        Exit codes: 0 done, 1 error, 64 wrong usage."
    )]
    Retire {
        /// The configuration file that the member's systemd unit uses.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The epoch to retire.
        #[arg(long, value_name = "NUMBER")]
        epoch: u32,
        /// Retire the epoch even if it has not transferred its pending mails, which may then never get a verdict.
        #[arg(long, required_unless_present = "dry_run")]
        force: bool,
        /// Only report whether the epoch can be retired. Nothing is changed.
        #[arg(long)]
        dry_run: bool,
    },
}

impl RunCommand for Node {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Init {
                dir,
                system,
                evidence_reader,
                name,
                address,
                listen,
                state,
                joins,
                after: current_config,
                copy: share_backup,
                passphrase_file,
                key_part,
            } => {
                let joins = match (joins, share_backup) {
                    (Some(trust), Some(share_backup)) => Some(JoinMode::Restored {
                        trust,
                        copy: share_backup,
                        passphrase: passphrase_file,
                        key_parts: key_part,
                    }),
                    (joins, _) => joins.map(JoinMode::New).or(current_config.map(JoinMode::Stays)),
                };
                let readers = evidence_reader.iter().map(|key| Ok(read_key_id(key)?.to_string()));
                let folder = dir.unwrap_or_default();
                let evidence_readers = readers.collect::<anyhow::Result<_>>()?;
                let options = InitOptions { folder, name, address, listen, state, evidence_readers };
                if system {
                    init_service(options, joins.as_ref())?;
                } else {
                    init(&options, joins.as_ref())?;
                }
            }
            Self::Start { name, file } => {
                SystemService::new(&name)?.start(file.as_deref())?;
                print(&format!("{name} is running\n"))?;
            }
            Self::Retire { config, epoch, dry_run, .. } => {
                retire_epoch::retire(&RetirementOptions { config: &config, epoch, dry_run })?;
                let state = if dry_run { "can be" } else { "is" };
                print(&format!(
                    "epoch {epoch} {state} retired on this member, without the transfer of its pending mails\n"
                ))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Sets up a server for its systemd unit, and hands its files over to the unit's user.
fn init_service(options: InitOptions, joins: Option<&JoinMode>) -> anyhow::Result<()> {
    let service = SystemService::new(&options.name)?;
    let state = options.state.unwrap_or_else(|| service.state.clone());
    service.create_directories(&state)?;
    init(&InitOptions { folder: service.directory.clone(), state: Some(state), ..options }, joins)?;
    service.hand_over()
}

fn init(options: &InitOptions, joins: Option<&JoinMode>) -> anyhow::Result<()> {
    let created = run_uninterrupted(|| match joins {
        Some(joins) => node::init_joining(options, joins, fairpost::now()),
        None => node::init(options, fairpost::now()),
    })?;
    let member = created.map_err(|error| ExitError::new(error.exit_code(), error))?;
    let card = options.folder.join(node::CARD);
    print(&std::fs::read_to_string(&card).map_err(|error| anyhow!("{}: {error}", card.display()))?)?;
    let _ = writeln!(io::stderr(), "{} at {}, key {}", member.name, member.address, member.key_id());
    for reader in &options.evidence_readers {
        let _ = writeln!(io::stderr(), "evidence reader {reader}");
    }
    Ok(())
}
