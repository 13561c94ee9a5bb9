//! `fairpost-gateway demo`.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use clap::Args;
use fairpost::internal::sandbox::Settings;
use fairpost_common::log_filter;
use fairpost_gateway::admin::demo::{self, DemoMode, Options};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::writer::OptionalWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt};

use super::output::{OutputFormat, print};
use super::{Exit, block_on};

/// With a line for each request to the API, so that every `Request-Id` can be looked up.
const DEFAULT_LOG_FILTER: &str = "info,fairpost_gateway::frontends::api=debug";

/// Run a demo on this machine, with its own cluster and mail server, and an HTTP API to develop against.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway demo\n  \
                        fairpost-gateway demo --webhook http://127.0.0.1:3000/fairpost -- npm test\n\n\
                        When it is ready, it prints variables with the API's URL, a key and the trust file, and \
                        writes them to DIR/env for a shell. With -o json it prints one line.\n\n\
                        POST $FAIRPOST_DEMO/mails/ID/ACTION plays the recipient: accept, decline, bounce or delay. \
                        A mail to expire@example.net has a deadline of ten seconds, and the action expire waits \
                        for its end.\n\n\
                        POST $FAIRPOST_DEMO/send?to=anna@example.org plays a sender at another provider. \
                        $FAIRPOST_RECEIVING_KEY receives that mail.\n\n\
                        Needs fairpostd and fairpostctl in the same directory as this program, and uses Postfix \
                        if it is installed: a private one, with its own configuration and queue, that only this \
                        machine reaches. Without a command, Ctrl-C stops everything. Before it exits, the demo waits \
                        for the gateway to finish its current work; a further Ctrl-C ends that wait.")]
pub(super) struct Demo {
    /// The directory for all files, which is kept; it must be new, empty or an earlier demo's [default: a temporary
    /// directory, removed at the end].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Run a short scripted example without a browser, and exit.
    #[arg(long, conflicts_with_all = ["webhook", "command", "format"])]
    story: bool,
    /// The port of the HTTP API on 127.0.0.1 [default: a free one].
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
    /// Send all events about sent mails to this URL on this machine. The demo calls no other host or port.
    #[arg(long, value_name = "URL")]
    webhook: Option<url::Url>,
    /// What to write to DIR/gateway.log: a level, or levels by module. Warnings and errors also go to standard error.
    #[arg(long, env = "FAIRPOST_GATEWAY_LOG", default_value = DEFAULT_LOG_FILTER, value_name = "FILTER")]
    log: String,
    #[command(flatten)]
    output: OutputFormat,
    /// Run this command with the variables instead of printing them. Ctrl-C, SIGTERM and SIGHUP then go to it. When it
    /// has ended, stop, and exit with its code.
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl Demo {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let mode = if self.story { DemoMode::Story } else { DemoMode::Browser };
        let api_port = self.api_port.unwrap_or_default();
        let log_file_slot = start_log(&self.log)?;
        let options = Options {
            folder: self.dir,
            api_port,
            webhook: self.webhook,
            command: self.command,
            log: log_file_slot,
        };
        let is_json = self.output.is_json();
        // Write errors are ignored: a closed output must not stop the demo.
        let print_line = |text: &str| match is_json || !options.command.is_empty() {
            true => drop(writeln!(io::stderr(), "{text}")),
            false => drop(print(&format!("{text}\n"))),
        };
        let announce = |settings: &Settings| match is_json {
            true => drop(print(&format!("{}\n", settings.json()))),
            false => print_line(&format!("\nFor programs that use the HTTP API:\n{}", settings.exports())),
        };
        std::process::exit(block_on(Box::pin(demo::run(&options, mode, print_line, announce)))?)
    }
}

/// Starts logging. Returns a slot for the log file, which is opened later because its directory may not exist yet.
fn start_log(filter: &str) -> anyhow::Result<Arc<OnceLock<File>>> {
    let file = Arc::new(OnceLock::<File>::new());
    let file_slot = Arc::clone(&file);
    let writer = move || OptionalWriter::from(file.get().and_then(|file| file.try_clone().ok()));
    // Reporting a failed write would panic if standard error is closed.
    let file_layer = fmt::layer().with_ansi(false).log_internal_errors(false).with_writer(writer);
    let stderr_layer = fmt::layer().with_ansi(false).log_internal_errors(false).with_writer(io::stderr);
    tracing_subscriber::registry()
        .with(file_layer.with_filter(EnvFilter::try_new(log_filter::normalize(filter))?))
        .with(stderr_layer.without_time().with_target(false).with_filter(LevelFilter::WARN))
        .init();
    if let Some(problem) = log_filter::unknown_level(filter) {
        tracing::error!("{problem}");
    }
    Ok(file_slot)
}
