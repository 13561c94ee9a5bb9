//! `fairpost`: the command-line client for senders, recipients and verifiers.
//!
//! One file for each group of subcommands; [`exit`] has the exit codes, [`files`] loads keys, mails and clients,
//! [`output`] formats the output. The subcommands are thin: what they do is in the library.

/// Prints a line to standard error, ignoring write errors, on which `eprintln!` would panic.
macro_rules! say {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod completions_and_man;
mod demo;
mod dev;
mod duration;
mod exit;
mod files;
mod identity;
mod mail_status_commands;
mod output;
mod pdf;
mod proof_of_posting;
mod receive;
mod seal;
mod trust_cache;
mod verify;
mod wait_notice;
mod watch;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use fairpost_common::help_examples;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use exit::Exit;

/// Certified mail: the recipient can read it if and only if the sender can prove that it was delivered.
#[derive(Debug, Parser)]
#[command(
    name = "fairpost",
    version,
    after_help = format!("Start here:\n  fairpost demo\n\n{}", exit::EXIT_CODES_HELP)
)]
pub(crate) struct Arguments {
    /// Log what is going on to standard error.
    #[arg(short, long, global = true)]
    verbose: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create keys, get them certified, and print your card (public keys) for senders.
    #[command(subcommand)]
    Identity(identity::Subcommands),
    Seal(seal::SealArgs),
    Show(receive::ShowArgs),
    Open(receive::OpenArgs),
    Refuse(receive::RefuseArgs),
    Post(proof_of_posting::ProofOfPostingArgs),
    Withdraw(mail_status_commands::WithdrawArgs),
    Status(mail_status_commands::StatusArgs),
    Watch(watch::WatchArgs),
    Proof(mail_status_commands::ProofArgs),
    Verify(verify::VerifyArgs),
    Demo(demo::Demo),
    Dev(dev::Dev),
    Completions(completions_and_man::Completions),
    Man(completions_and_man::Man),
}

fn main() -> ExitCode {
    let parsed = help_examples::unwrapped(Arguments::command()).try_get_matches();
    let arguments = match parsed.and_then(|parsed| Arguments::from_arg_matches(&parsed)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let exit = if error.use_stderr() { Exit::Usage } else { Exit::Success };
            // A failure to print the message could not be reported either.
            let _ = error.print();
            return exit.into();
        }
    };
    let level = if arguments.verbose { tracing::Level::DEBUG } else { tracing::Level::ERROR };
    let logs = tracing_subscriber::fmt().with_max_level(level).with_writer(std::io::stderr);
    // Colours are for terminals.
    let logs = if std::io::stderr().is_terminal() { logs } else { logs.with_ansi(false) };
    // Reporting a failed log write would panic if standard error is closed.
    let logs = logs.log_internal_errors(false).finish();
    // A damaged PDF makes lopdf log an error for each of its objects.
    logs.with(Targets::new().with_default(level).with_target("lopdf", LevelFilter::OFF)).init();
    let (exit, message) = match run(arguments.command) {
        // A failed check has printed its own report.
        Ok(Exit::Invalid) => (Exit::Invalid, String::new()),
        Ok(exit) => return exit.into(),
        Err(error) => {
            say!("fairpost: {}", exit::error_message(&error));
            (exit::of(&error), format!("{error:#}"))
        }
    };
    if let Some(advice) = trust_cache::conflict_advice(&message) {
        say!("fairpost: {advice}");
    }
    exit.into()
}

fn run(command: Command) -> anyhow::Result<Exit> {
    match command {
        Command::Identity(args) => args.run(),
        Command::Seal(args) => args.run(),
        Command::Show(args) => args.run(),
        Command::Open(args) => args.run(),
        Command::Refuse(args) => args.run(),
        Command::Post(args) => args.run(),
        Command::Withdraw(args) => args.run(),
        Command::Status(args) => args.run(),
        Command::Watch(args) => args.run(),
        Command::Proof(args) => args.run(),
        Command::Verify(args) => args.run(),
        Command::Demo(args) => args.run(),
        Command::Dev(args) => args.run(),
        Command::Completions(args) => args.run(),
        Command::Man(args) => args.run(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subcommand_has_an_example() {
        fn check(command: &clap::Command) {
            if command.get_subcommands().next().is_none() {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                let example = ["Example:\n  fairpost ", "Examples:\n  fairpost "];
                assert!(example.iter().any(|start| help.contains(start)), "{}", command.get_name());
            }
            command.get_subcommands().for_each(check);
        }
        Arguments::command().debug_assert();
        check(&Arguments::command());
    }
}
