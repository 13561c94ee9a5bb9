//! `fairpostctl share`: lock, unlock or back up a key share.

use std::cell::OnceCell;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Parser};
use fairpost::internal::interrupt;
use fairpost_common::output::print;
use fairpost_node::config::Config;
use fairpost_node::keys::{BackupKey, Passphrase, backup_record, read_passphrase};
use fairpost_ops::key_share::{self, LocalServerKeyShare, ServerAdminAccess};
use fairpost_ops::{local_servers, member, operator};
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use crate::RunCommand;
use crate::cli::{ClusterFileArgs, ExitError, INTERRUPTED, ServerArgs, block_on};

/// The longest passphrase that is read, with the end of its line.
const MAX_PASSPHRASE_BYTES: u64 = 1026;

/// Lock, unlock or back up a server's share of the cluster's key.
#[derive(Debug, Parser)]
pub(crate) enum KeyShareCommand {
    /// Unlock a server's key share, so that it can sign.
    #[command(
        after_help = "Examples:\n  fairpostctl share open --config /etc/fairpost/n1/fairpostd.toml\n  \
            fairpostctl share open --dir demo --member n2 --passphrase-file n2.pass\n  \
            fairpostctl share open --config n1/fairpostd.toml --decrypt-file\n\n\
            On the server's machine its identity key is sufficient; remote use requires an operator key. --config \
            unlocks the shares of all\nepochs that run there, --member only that of the newest epoch in the trust \
            file.\n\n\
            Exit codes: 0 unlocked, 1 error or wrong passphrase, 64 wrong usage, 75 the server does not answer."
    )]
    Open {
        #[command(flatten)]
        which: KeyShareArgs,
        /// Also remove the passphrase from the share file.
        #[arg(long, requires = "config", conflicts_with = "member")]
        decrypt_file: bool,
    },
    /// Lock a server's key share: encrypt its file if necessary, and clear it from memory until it is unlocked.
    #[command(
        after_help = "Examples:\n  fairpostctl share close --config /etc/fairpost/n1/fairpostd.toml\n  \
            fairpostctl share close --config n1/fairpostd.toml --keep-open\n  \
            fairpostctl share close --dir demo --member n2\n\n\
            A server whose share is locked still serves evidence and metrics, but does not sign. Remote use only \
            clears the share from the\nserver's memory. With --keep-open the file is encrypted, and the server keeps \
            signing until it is stopped.\n\n\
            Like `member drain`, the command refuses if the cluster needs this server for its quorum.\n\n\
            Exit codes: 0 locked, 1 error, 2 the cluster needs this server, 64 wrong usage, 75 the server does not \
            answer."
    )]
    Close {
        #[command(flatten)]
        which: KeyShareArgs,
        /// Only encrypt the file; leave the share unlocked.
        #[arg(long, requires = "config", conflicts_with = "member")]
        keep_open: bool,
        /// Lock the share even if the cluster loses its quorum, as after an intrusion.
        #[arg(long, conflicts_with = "keep_open")]
        force: bool,
    },
    /// Write an encrypted backup of a server's key share and identity key. Store it off the machine: if the disk fails,
    /// the next reconfiguration can use it.
    #[command(after_help = "Examples:\n  fairpostctl share copy --config /etc/fairpost/n1/fairpostd.toml \
        --passphrase-file n1.pass > n1.new && mv n1.new n1.copy\n  \
        fairpostctl share copy --config /etc/fairpost/n1/fairpostd.toml --for-operators > n1.new && \
        mv n1.new n1.copy\n\n\
        A copy is never used to sign: `fairpostctl node init --copy` turns it into a server that contributes the \
        share to the next reconfiguration. If the share is encrypted, give the share's own passphrase. A copy is \
        for the current epoch: after each reconfiguration make a new one and destroy the old one, because anyone \
        with three of four copies and their passphrases has the cluster's key.")]
    Copy {
        /// The server's configuration.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// A file of mode 0600 with the passphrase; - for standard input [default: ask on the terminal].
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
        /// Encrypt the backup to the operators' keys instead of a passphrase. Decrypting it requires as many operators
        /// as approving a change.
        #[arg(long)]
        for_operators: bool,
    },
    /// Check that a backup from `share copy` would restore a current key share. It is decrypted in memory only.
    #[command(after_help = "Examples:\n  \
        fairpostctl share check --cluster cluster.trust --passphrase-file n1.pass n1.copy\n  \
        fairpostctl share check --cluster cluster.trust --key-part ada.part --key-part ben.part n2.copy\n\n\
        The current epoch comes from the servers or, if none answers, from the trust file. With --config, the server \
        records that its share has a backup.\n\n\
        Exit codes: 0 the backup is usable, 1 it is stale, damaged or can't be decrypted, 64 wrong usage.")]
    Check(CheckArgs),
    /// Write this operator's part of the decryption key for a backup made with --for-operators.
    #[command(
        after_help = "Example:\n  fairpostctl share key-part --cluster cluster.trust --operator ada.key --out \
        ada.part n1.copy\n\n\
        Works offline. Treat the part as a passphrase, and send it only to the member's owner, who passes it to \
        `fairpostctl node init --copy`. It decrypts no other copy."
    )]
    KeyPart {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// Where to write the part; the file gets mode 0600.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// The backup, from `fairpostctl share copy`.
        copy: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    files: ClusterFileArgs,
    /// The configuration of the server whose backup it is, instead of a trust file.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A file of mode 0600 with the passphrase; - for standard input [default: ask on the terminal].
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// An operator's part of the key of a backup made with --for-operators; repeat for each required operator.
    #[arg(long, value_name = "FILE", conflicts_with = "passphrase_file")]
    key_part: Vec<PathBuf>,
    /// The backup.
    copy: PathBuf,
}

/// Options that select the server and the passphrase.
#[derive(Debug, Args)]
pub(crate) struct KeyShareArgs {
    #[command(flatten)]
    node: ServerArgs,
    /// A file of mode 0600 with the passphrase; - for standard input [default: ask on the terminal].
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    // The passphrase, once it has been read.
    #[arg(skip)]
    given: OnceCell<Passphrase>,
}

impl RunCommand for KeyShareCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Open { which: args, decrypt_file } => unlock(&args, decrypt_file)?,
            Self::Close { which: args, keep_open, force } => {
                if !keep_open && !force {
                    check_quorum(&args.node)?;
                }
                lock(&args, keep_open)?;
            }
            Self::Copy { config, passphrase_file, for_operators } => {
                let local_share = LocalServerKeyShare::open_newest(&config, Duration::ZERO)?;
                let is_new_passphrase = !local_share.is_encrypted()?;
                let passphrase = (!is_new_passphrase || !for_operators)
                    .then(|| obtain_passphrase(passphrase_file.as_deref(), is_new_passphrase));
                print(&local_share.copy(passphrase.transpose()?.as_ref(), for_operators)?)?;
                record_backup(&config, &local_share);
            }
            Self::Check(arguments) => check_backup(&arguments)?,
            Self::KeyPart { files, out, copy } => {
                if out.exists() {
                    bail!("{} already exists, and was not changed", out.display());
                }
                let files = files.with_env_defaults();
                let trust = files.newest_trust()?;
                let key = operator::read_key(&files.operator_key_path()?)?;
                let name = &key_share::write_key_part(&copy, trust.view(), &key, &out)?.name;
                print(&format!(
                    "{} contains your part of the decryption key for the share backup of {name}: send it only to the \
                     owner of {name}\n",
                    out.display()
                ))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Records in the data directory that the key share has a backup. A failure is only a warning, since the backup exists.
fn record_backup(config: &Path, local_share: &LocalServerKeyShare) {
    let record = || {
        anyhow::Ok(backup_record::add(&Config::load_from_outside(config)?.data, local_share.view().epoch())?)
    };
    if let Err(error) = record() {
        let _ = writeln!(
            io::stderr(),
            "warning: `fairpostctl status` will not know of this backup, because it can't be recorded in the server's \
             data directory: {error}"
        );
    }
}

fn check_backup(
    CheckArgs { files, config, passphrase_file, key_part, copy }: &CheckArgs,
) -> anyhow::Result<()> {
    let open = |config| LocalServerKeyShare::open_newest(config, Duration::ZERO);
    let local_share = config.as_deref().map(open).transpose()?;
    let view = match &local_share {
        Some(local_share) => local_share.view().clone(),
        None => files.with_env_defaults().newest_trust()?.view().clone(),
    };
    let path = copy.display();
    let epoch = view.epoch();
    let parts = key_part.iter().map(|part| key_share::read_key_part(part)).collect::<Result<Vec<_>, _>>()?;
    let passphrase = match key_share::escrowed_member(copy, &view)? {
        _ if !parts.is_empty() => None,
        None => Some(obtain_passphrase(passphrase_file.as_deref(), false)?),
        Some(member) => bail!(
            "{path} is labelled as the backup of {} for the current epoch {epoch}, but checking its content takes \
             the operators' parts of its key: see `fairpostctl share key-part`, and pass them with --key-part",
            member.name
        ),
    };
    let key = passphrase.as_ref().map_or(BackupKey::Parts(&parts), BackupKey::Passphrase);
    let identity = key_share::read_copy(copy, &view, key)?.0.verifying_key();
    let member = view.members().iter().find(|member| member.identity == identity);
    let name = &member.context("the backup belongs to no member")?.name;
    if let Some((config, local_share)) = config.as_ref().zip(local_share) {
        if local_share.name() != name {
            bail!("{path} is the backup of {name}, but this server is {}", local_share.name());
        }
        record_backup(config, &local_share);
    }
    Ok(print(&format!("{path} contains the identity key and the key share of {name} for epoch {epoch}\n"))?)
}

/// Unlocks the key share: remotely, or for each epoch over the local admin connection (`door`). A server that is still
/// joining unlocks the previous epoch's share instead.
fn unlock(args: &KeyShareArgs, decrypt_file: bool) -> anyhow::Result<()> {
    let unlock_on_server = |admin_access: &ServerAdminAccess, passphrase: Option<&Passphrase>| {
        block_on(admin_access.open(passphrase))?.map_err(ExitError::from)?;
        anyhow::Ok(print(
            "the key share is unlocked: the server starts signing once its peers confirm that it has not been rolled \
             back\n",
        )?)
    };
    let Some(config) = &args.node.config else {
        return unlock_on_server(&args.node.remote_access()?, Some(args.passphrase(false)?));
    };
    args.for_each_epoch(config, &local_servers::running(config)?, |local_share| {
        if local_share.joins() {
            block_on(local_share.open_old(args.passphrase(false)?))?.map_err(ExitError::from)?;
            return Ok(print(
                "the previous epoch's key share is unlocked: the server can participate in the reconfiguration\n",
            )?);
        }
        let passphrase = if local_share.is_encrypted()? { Some(args.passphrase(false)?) } else { None };
        if let (true, Some(passphrase)) = (decrypt_file, passphrase) {
            local_share.decrypt(passphrase)?;
            print(&format!("the key share in {} is now unencrypted\n", local_share.file().display()))?;
        }
        unlock_on_server(&local_share.door, passphrase)
    })
}

/// Fails if locking this share would cost the quorum.
fn check_quorum(server: &ServerArgs) -> anyhow::Result<()> {
    let name_and_cluster = match &server.config {
        Some(config) => local_servers::as_member(config, server.timeout())
            .ok()
            .map(|(member, cluster)| (member.name, cluster)),
        None => server.member.clone().zip(server.files.open(server.timeout()).ok()),
    };
    // If the files can't be read, the attempt to lock reports that.
    let Some((name, cluster)) = name_and_cluster else { return Ok(()) };
    Ok(block_on(member::check_share_is_spare(&cluster, &name))?.map_err(super::member::with_exit_code)?)
}

/// Clears the key share from the server's memory, unless `keep_open`. On the server's machine, it first encrypts each
/// epoch's share file and destroys leftover temporary files (`sweep`), and uses the local admin connection (`door`).
fn lock(args: &KeyShareArgs, keep_open: bool) -> anyhow::Result<()> {
    let lock_on_server = |admin_access: &ServerAdminAccess| {
        block_on(admin_access.close())?.map_err(ExitError::from)?;
        anyhow::Ok(print(
            "the key share is locked: the server has cleared it from memory, and does not sign until it \
            is unlocked\n",
        )?)
    };
    let Some(config) = &args.node.config else {
        if args.passphrase_file.is_some() {
            let problem = "the share file can only be encrypted on the server's own machine: use --config there, or \
                omit --passphrase-file";
            return Err(ExitError::usage(problem).into());
        }
        return lock_on_server(&args.node.remote_access()?);
    };
    args.for_each_epoch(config, &local_servers::serving(config)?, |local_share| {
        if !local_share.is_encrypted()? {
            local_share.encrypt(args.passphrase(true)?)?;
            print(&format!("the key share in {} is encrypted\n", local_share.file().display()))?;
        } else if args.passphrase_file.is_some() {
            local_share.check(args.passphrase(false)?)?;
        }
        local_share.sweep()?;
        if keep_open { Ok(()) } else { lock_on_server(&local_share.door) }
    })
}

impl KeyShareArgs {
    /// Runs `work` on the key share of each epoch that the server runs, even if it fails for one.
    fn for_each_epoch(
        &self,
        config: &Path,
        servers: &[PathBuf],
        work: impl Fn(&LocalServerKeyShare) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut result = Ok(());
        for server in servers {
            let local_share =
                local_servers::load(config, server).map_err(anyhow::Error::from).and_then(|settings| {
                    if servers.len() > 1 {
                        print(&format!("{}:\n", settings.share.display()))?;
                    }
                    Ok(LocalServerKeyShare::with_settings(settings, self.node.timeout())?)
                });
            result = result.and(local_share.and_then(|local_share| {
                if local_share.is_erased() {
                    Ok(print("the key share was erased, because its epoch has ended in a reconfiguration\n")?)
                } else {
                    work(&local_share)
                }
            }));
        }
        result
    }

    /// Reads the passphrase on first use, and caches it.
    fn passphrase(&self, is_new_passphrase: bool) -> anyhow::Result<&Passphrase> {
        if let Some(passphrase) = self.given.get() {
            return Ok(passphrase);
        }
        let passphrase = obtain_passphrase(self.passphrase_file.as_deref(), is_new_passphrase)?;
        Ok(self.given.get_or_init(|| passphrase))
    }
}

/// Reads the passphrase from the file, standard input or the terminal. On the terminal, a new one must be repeated.
fn obtain_passphrase(file: Option<&Path>, is_new_passphrase: bool) -> anyhow::Result<Passphrase> {
    match file {
        Some(path) if path == Path::new("-") => {
            let mut bytes = Zeroizing::new(Vec::new());
            io::stdin().take(MAX_PASSPHRASE_BYTES).read_to_end(&mut bytes)?;
            Ok(Passphrase::new(&bytes)?)
        }
        Some(path) => Ok(read_passphrase(path)?),
        None if !io::stdin().is_terminal() => {
            let problem = "there is no terminal to ask for the passphrase: give --passphrase-file FILE, or - for standard input";
            Err(ExitError::usage(problem).into())
        }
        None => {
            let typed = prompt_secret("passphrase: ")?;
            if is_new_passphrase && *typed != *prompt_secret("repeat the passphrase: ")? {
                bail!("the passphrases do not match: nothing was done");
            }
            Ok(Passphrase::new(typed.as_bytes())?)
        }
    }
}

/// Prompts for a secret without echo. On Ctrl-C or a similar signal, restores the terminal and exits.
fn prompt_secret(prompt: &'static str) -> io::Result<Zeroizing<String>> {
    let terminal = File::open("/dev/tty")?;
    let terminal_settings = tcgetattr(&terminal)?;
    let input = read_until_interrupted(move || rpassword::prompt_password(prompt), interrupt::wait())?;
    let Some(typed) = input else {
        let _ = tcsetattr(&terminal, OptionalActions::Now, &terminal_settings);
        let _ = writeln!(io::stderr(), "\nfairpostctl: interrupted: nothing was done");
        // Exit directly, because the thread that reads from the terminal would block an orderly shutdown.
        std::process::exit(INTERRUPTED.into());
    };
    Ok(Zeroizing::new(typed?))
}

/// Returns `None` on an interruption, and leaves the thread behind that is blocked in `read`.
fn read_until_interrupted<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
    interruption: impl Future<Output = io::Result<()>>,
) -> io::Result<Option<T>> {
    block_on(async {
        tokio::select! {
            input = tokio::task::spawn_blocking(read) => input.map(Some).map_err(io::Error::other),
            Ok(()) = interruption => Ok(None),
        }
    })?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_prompt_does_not_wait_for_input() {
        let (keyboard, input) = std::sync::mpsc::channel::<()>();
        let (start, started) = futures::channel::oneshot::channel::<()>();
        let read = move || {
            start.send(()).unwrap();
            input.recv_timeout(Duration::from_secs(60))
        };
        let interruption = async { started.await.map_err(io::Error::other) };
        assert_eq!(read_until_interrupted(read, interruption).unwrap(), None);
        assert!(keyboard.send(()).is_ok(), "the prompt waited until the read had ended");
        assert_eq!(read_until_interrupted(|| 7, std::future::pending()).unwrap(), Some(7));
    }
}
