//! Arguments, exit codes, and what all subcommands have in common.

mod api_key;
mod backup;
mod ca;
mod check;
mod completions_and_man;
mod customer;
mod demo;
mod domain;
mod export;
mod files;
mod init;
mod journal;
mod key;
mod mail;
mod migrate;
mod outage;
mod output;
mod reload;
mod run;
mod status;
mod translations;
mod usage;
mod webhook;

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use fairpost::internal::path_args::refuse_dash;
use fairpost_common::help_examples;
use fairpost_gateway::config::{self, Config};
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::storage::store::closed_accounts::Tenure;

const EXIT_CODES_HELP: &str =
    "Exit codes: 0 done, or nothing is wrong; 1 error; 2 something needs fixing; 64 wrong usage.";

/// Certified mail from any mail program: receives mails from Postfix, seals them, and notifies their senders of the
/// outcome.
#[derive(Debug, Parser)]
#[command(
    name = "fairpost-gateway",
    version,
    after_help = format!("Start here:\n  fairpost-gateway demo\n\n{EXIT_CODES_HELP}")
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

// `tests/tests/gateway/journal.rs` fails until it knows whether a new subcommand is recorded in the journal.
#[derive(Debug, Subcommand)]
enum Command {
    Init(init::Init),
    Domain(domain::Domain),
    Ca(ca::NewCa),
    Run(run::Run),
    Reload(reload::Reload),
    Check(check::Check),
    Demo(demo::Demo),
    Status(status::Status),
    Files(files::AuditFiles),
    #[command(subcommand)]
    Outage(outage::Subcommands),
    Backup(backup::Backup),
    Restore(backup::Restore),
    AfterRestore(backup::AfterRestore),
    Migrate(migrate::Migrate),
    Export(export::Export),
    Usage(usage::BillingUsageCommand),
    Journal(journal::Journal),
    Texts(translations::PrintTranslations),
    #[command(subcommand)]
    Customer(customer::Subcommands),
    #[command(subcommand)]
    ApiKey(api_key::Subcommands),
    #[command(subcommand)]
    Webhook(webhook::Subcommands),
    #[command(subcommand)]
    Key(key::Subcommands),
    #[command(subcommand)]
    Mail(mail::Subcommands),
    Completions(completions_and_man::Completions),
    Man(completions_and_man::Man),
}

/// How the command ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    /// Done; nothing is wrong.
    Done = 0,
    /// Not done; standard error says why.
    Error = 1,
    /// Something is to be fixed.
    Degraded = 2,
    /// The command was not understood (`EX_USAGE` of sysexits.h).
    Usage = 64,
}

/// The configuration that a subcommand works with.
#[derive(Debug, Args)]
struct ConfigArgs {
    /// The configuration file. Relative paths in it are relative to its directory.
    #[arg(
        long,
        env = "FAIRPOST_GATEWAY_CONFIG",
        value_name = "FILE",
        default_value = "/etc/fairpost-gateway/gateway.toml"
    )]
    config: PathBuf,
}

impl ConfigArgs {
    fn read(&self) -> Result<Config, config::Error> {
        Config::read(&self.config)
    }

    /// Reads the configuration without the customers' files, so that an invalid one does not stop the command.
    fn read_without_customer_files(&self) -> Result<Config, config::Error> {
        Config::read_storage(&self.config)
    }
}

/// Which of a domain's owners a command is about.
#[derive(Debug, Args)]
struct OwnerArgs {
    /// The domain's Nth closed account, counted from the newest [default: its latest owner].
    #[arg(long, value_name = "N")]
    former: Option<u32>,
}

impl OwnerArgs {
    /// The period in which the selected owner had the domain. `former` counts closed accounts from the newest.
    async fn ownership_period(&self, gateway: &Gateway, domain: &str) -> anyhow::Result<Tenure> {
        Box::pin(gateway.store.choose_tenure(domain, gateway.config.customers.has(domain), self.former)).await
    }
}

pub(crate) fn main() -> ExitCode {
    // `refuse_dash` rejects `-` for paths that can't be standard input or output.
    let parsed = help_examples::unwrapped(refuse_dash(Arguments::command())).try_get_matches();
    let arguments = match parsed.and_then(|parsed| Arguments::from_arg_matches(&parsed)) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Asking for help is no error.
            let exit = if error.use_stderr() { Exit::Usage } else { Exit::Done };
            // A failure to print has nowhere to be reported.
            let _ = error.print();
            return (exit as u8).into();
        }
    };
    let exit = run_command(arguments.command).unwrap_or_else(|error| {
        // `eprintln!` would panic if standard error is closed.
        let _ = writeln!(std::io::stderr(), "fairpost-gateway: {}", describe_error(&error));
        Exit::Error
    });
    (exit as u8).into()
}

fn run_command(command: Command) -> anyhow::Result<Exit> {
    match command {
        Command::Init(command) => command.run(),
        Command::Domain(command) => command.run(),
        Command::Ca(command) => command.run(),
        Command::Run(command) => command.run(),
        Command::Reload(command) => command.run(),
        Command::Check(command) => command.run(),
        Command::Demo(command) => command.run(),
        Command::Status(command) => command.run(),
        Command::Files(command) => command.run(),
        Command::Outage(command) => command.run(),
        Command::Backup(command) => command.run(),
        Command::Restore(command) => command.run(),
        Command::AfterRestore(command) => command.run(),
        Command::Migrate(command) => command.run(),
        Command::Export(command) => command.run(),
        Command::Usage(command) => command.run(),
        Command::Journal(command) => command.run(),
        Command::Texts(command) => command.run(),
        Command::Customer(command) => command.run(),
        Command::ApiKey(command) => command.run(),
        Command::Webhook(command) => command.run(),
        Command::Key(command) => command.run(),
        Command::Mail(command) => command.run(),
        Command::Completions(command) => command.run(),
        Command::Man(command) => command.run(),
    }
}

/// Joins an error and its causes, leaving out a cause that an outer message already includes.
fn describe_error(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string).filter(|cause| !cause.is_empty()) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Writes a file that is not there yet, and that only its owner may read.
fn create_secret_file(path: &Path, text: &[u8]) -> anyhow::Result<()> {
    let write = || {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(text)?;
        file.sync_all()
    };
    write().with_context(|| path.display().to_string())
}

/// Runs a future on a new runtime.
fn block_on<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(future);
    // A DNS lookup may still be running. It can't be cancelled, so don't wait for it.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn an_error_message_has_each_cause_once() {
        let error =
            anyhow::anyhow!("no such file").context("gateway.toml: no such file").context("configuration");
        assert_eq!(describe_error(&error), "configuration: gateway.toml: no such file");
    }

    #[test]
    fn no_listing_takes_a_missing_database_for_an_empty_one() {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("gateway.toml");
        let settings = "domain = 'certified.example.org'\ncustomers = ['example.org']\n\
                        clusters = [{ name = 'post', trust = 'cluster.trust' }]";
        std::fs::write(&config, settings).unwrap();
        for line in ["status", "api-key list", "webhook list", "journal"] {
            let words = ["fairpost-gateway"].into_iter().chain(line.split(' '));
            let arguments = Arguments::parse_from(words.chain(["--config", config.to_str().unwrap()]));
            let error = describe_error(&run_command(arguments.command).expect_err(line));
            assert!(error.contains("`fairpost-gateway restore`"), "{line}: {error}");
        }
    }

    #[test]
    fn every_subcommand_has_an_example() {
        fn check(command: &clap::Command) {
            if command.get_subcommands().next().is_none() {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                assert!(help.starts_with("Example:\n  fairpost-gateway "), "{}", command.get_name());
            }
            command.get_subcommands().for_each(check);
        }
        Arguments::command().debug_assert();
        check(&Arguments::command());
    }
}
