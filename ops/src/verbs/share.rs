//! `fairpostctl share`: a node's share of the cluster's key, encrypted in its file, opened and closed.

use std::cell::OnceCell;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::{Args, Parser};
use fairpost::interrupt;
use fairpost_node::keys::{Passphrase, read_passphrase};
use fairpost_ops::share::{self, Door, Here};
use fairpost_ops::{lineage, operator};
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use crate::Verb;
use crate::shared::{Failure, Files, INTERRUPTED, OneNode, block_on, print, runtime};

/// The longest passphrase that is read, with the end of its line.
const PASSPHRASE: u64 = 1026;

/// A node's share of the cluster's key: encrypted at rest, opened and closed.
#[derive(Debug, Parser)]
pub(crate) enum Share {
    /// Open a node's share, so that it signs.
    #[command(
        after_help = "Examples:\n  fairpostctl share open --config /etc/fairpost/n1/fairpostd.toml\n  \
        fairpostctl share open --dir demo --member n2 --passphrase-file n2.pass\n  \
        fairpostctl share open --config n1/fairpostd.toml --decrypt-file\n\n\
        On the node's own machine its identity key is enough; from elsewhere it takes an operator's. --config opens the shares of all epochs that\n\
        run there, --member that of the trust file's newest.\n\n\
        Exit codes: 0 it is open, 1 error or wrong passphrase, 64 wrong usage, 75 the node does not answer."
    )]
    Open {
        #[command(flatten)]
        which: Which,
        /// Have the share in its file without a passphrase again.
        #[arg(long, requires = "config", conflicts_with = "member")]
        decrypt_file: bool,
    },
    /// Encrypt a node's share in its file, if it is not yet, and have the node forget it until it is opened.
    #[command(
        after_help = "Examples:\n  fairpostctl share close --config /etc/fairpost/n1/fairpostd.toml\n  \
        fairpostctl share close --config n1/fairpostd.toml --keep-open\n  \
        fairpostctl share close --dir demo --member n2\n\n\
        A node whose share is closed serves evidence and metrics, and signs nothing. From elsewhere nothing but the node's memory is\n\
        changed. With --keep-open the file is encrypted, and the node goes on to sign until it is stopped.\n\n\
        Exit codes: 0 it is closed, 1 error, 64 wrong usage, 75 the node does not answer."
    )]
    Close {
        #[command(flatten)]
        which: Which,
        /// Only encrypt the file.
        #[arg(long, requires = "config", conflicts_with = "member")]
        keep_open: bool,
    },
    /// Make an encrypted copy of a server's share and identity, to be kept away from the server: if its disk dies, the next change takes it from there.
    #[command(after_help = "Examples:\n  \
        fairpostctl share copy --config /etc/fairpost/n1/fairpostd.toml --passphrase-file n1.pass > n1.copy\n  \
        fairpostctl share copy --config /etc/fairpost/n1/fairpostd.toml --for-operators > n1.copy\n\n\
        A copy never signs: `fairpostctl node init --copy` makes a server of it that deals the share on in a change. Where the share is encrypted, the passphrase \
        is that of the share. It is of the newest epoch that has begun: after each change make a new one, and destroy the old one: whoever has three of four, with their passphrases, has the cluster's key.")]
    Copy {
        /// The server's configuration.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// A file of mode 0600 with the passphrase; - for standard input [default: ask on the terminal].
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
        /// Have the copy under the operators' keys instead of a passphrase: as many of them open it together as have to agree on a change.
        #[arg(long)]
        for_operators: bool,
    },
    /// As an operator, give your part of the key of a copy that was made with --for-operators.
    #[command(after_help = "Example:\n  \
        fairpostctl share key-part --cluster cluster.trust --operator ada.key --out ada.part n1.copy\n\n\
        No server is asked. Hand the part to the member's owner alone, as you would a passphrase: `fairpostctl node init --copy` takes it. It opens no other copy.")]
    KeyPart {
        #[command(flatten)]
        files: Files,
        /// Where to write the part; the file gets mode 0600.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// The copy.
        copy: PathBuf,
    },
}

/// Whose share, and with which passphrase.
#[derive(Debug, Args)]
pub(crate) struct Which {
    #[command(flatten)]
    node: OneNode,
    /// A file of mode 0600 with the passphrase; - for standard input [default: ask on the terminal].
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    #[arg(skip)]
    given: OnceCell<Passphrase>,
}

impl Verb for Share {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Open { which, decrypt_file } => open(&which, decrypt_file)?,
            Self::Close { which, keep_open } => close(&which, keep_open)?,
            Self::Copy { config, passphrase_file, for_operators } => {
                let here = Here::open(&lineage::newest(&config)?, Duration::ZERO)?;
                let is_new = !here.is_encrypted()?;
                let given =
                    (!is_new || !for_operators).then(|| passphrase(passphrase_file.as_deref(), is_new));
                print(&here.copy(given.transpose()?.as_ref(), for_operators)?)?;
            }
            Self::KeyPart { files, out, copy } => {
                if out.exists() {
                    bail!("{} is there already, and stays as it is", out.display());
                }
                let files = files.or_exported();
                let (trust, key) = (files.newest_trust()?, operator::read_key(&files.operator()?)?);
                let name = &share::write_key_part(&copy, trust.view(), &key, &out)?.name;
                print(&format!(
                    "{} has your part of the key to the share of {name}: hand it to the owner of {name} alone\n",
                    out.display()
                ))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn open(which: &Which, decrypt_file: bool) -> anyhow::Result<()> {
    let opened = |door: &Door, passphrase: Option<&Passphrase>| {
        block_on(door.open(passphrase))?.map_err(Failure::from)?;
        anyhow::Ok(print(
            "the share is open: the node signs once the others have told what they hold of it\n",
        )?)
    };
    let Some(config) = &which.node.config else {
        return opened(&which.node.far()?, Some(which.passphrase(false)?));
    };
    which.each(&lineage::running(config)?, |here| {
        if here.joins() {
            block_on(here.open_old(which.passphrase(false)?))?.map_err(Failure::from)?;
            return Ok(print(
                "the share of the epoch before is open: the server takes part in the change\n",
            )?);
        }
        let passphrase = if here.is_encrypted()? { Some(which.passphrase(false)?) } else { None };
        if let (true, Some(passphrase)) = (decrypt_file, passphrase) {
            here.decrypt(passphrase)?;
            print(&format!("{} has the share without a passphrase\n", here.file().display()))?;
        }
        opened(&here.door, passphrase)
    })
}

fn close(which: &Which, keep_open: bool) -> anyhow::Result<()> {
    let closed = |door: &Door| {
        block_on(door.close())?.map_err(Failure::from)?;
        anyhow::Ok(print("the node has forgotten its share, and signs nothing until it is opened\n")?)
    };
    let Some(config) = &which.node.config else {
        if which.passphrase_file.is_some() {
            let problem = "a passphrase encrypts the share's file, which only its own machine has: give --config there, or no --passphrase-file";
            return Err(Failure::usage(problem).into());
        }
        return closed(&which.node.far()?);
    };
    which.each(&lineage::serving(config)?, |here| {
        if !here.is_encrypted()? {
            here.encrypt(which.passphrase(true)?)?;
            print(&format!("{} has the share encrypted\n", here.file().display()))?;
        } else if which.passphrase_file.is_some() {
            here.check(which.passphrase(false)?)?;
        }
        here.sweep()?;
        if keep_open { Ok(()) } else { closed(&here.door) }
    })
}

impl Which {
    /// Does this for each of a member's servers, also where it fails for one: each epoch has a share of its own.
    fn each(&self, configs: &[PathBuf], work: impl Fn(&Here) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let mut done = Ok(());
        for config in configs {
            if configs.len() > 1 {
                print(&format!("{}:\n", config.display()))?;
            }
            let here = Here::open(config, self.node.patience()).map_err(anyhow::Error::from);
            done = done.and(here.and_then(|here| {
                if here.is_erased() {
                    Ok(print("the share is erased: its epoch is over\n")?)
                } else {
                    work(&here)
                }
            }));
        }
        done
    }

    /// It is asked for once.
    fn passphrase(&self, is_new: bool) -> anyhow::Result<&Passphrase> {
        if let Some(given) = self.given.get() {
            return Ok(given);
        }
        let given = passphrase(self.passphrase_file.as_deref(), is_new)?;
        Ok(self.given.get_or_init(|| given))
    }
}

/// From the file, standard input or the terminal; a new one is asked for twice there.
fn passphrase(file: Option<&Path>, is_new: bool) -> anyhow::Result<Passphrase> {
    match file {
        Some(path) if path == Path::new("-") => {
            let mut bytes = Zeroizing::new(Vec::new());
            io::stdin().take(PASSPHRASE).read_to_end(&mut bytes)?;
            Ok(Passphrase::new(&bytes)?)
        }
        Some(path) => Ok(read_passphrase(path)?),
        None if !io::stdin().is_terminal() => {
            let problem = "there is no terminal to ask for the passphrase: give --passphrase-file FILE, or - for standard input";
            Err(Failure::usage(problem).into())
        }
        None => {
            let typed = ask("passphrase: ")?;
            if is_new && *typed != *ask("the same again: ")? {
                bail!("the two differ: nothing was done");
            }
            Ok(Passphrase::new(typed.as_bytes())?)
        }
    }
}

/// Asks for a secret, which is not shown while it is typed. Ctrl-C and the like end the program, and leave the terminal as it was.
fn ask(prompt: &'static str) -> io::Result<Zeroizing<String>> {
    let terminal = File::open("/dev/tty")?;
    let before = tcgetattr(&terminal)?;
    let asked = runtime()?.block_on(async {
        let typing = tokio::task::spawn_blocking(move || rpassword::prompt_password(prompt));
        tokio::select! {
            typed = typing => Some(typed),
            Ok(()) = interrupt::wait() => None,
        }
    });
    let Some(typed) = asked else {
        let _ = tcsetattr(&terminal, OptionalActions::Now, &before);
        let _ = writeln!(io::stderr(), "\nfairpostctl: interrupted: nothing was done");
        // The thread that reads from the terminal would hold up an orderly end.
        std::process::exit(INTERRUPTED.into());
    };
    Ok(Zeroizing::new(typed.map_err(io::Error::other)??))
}
