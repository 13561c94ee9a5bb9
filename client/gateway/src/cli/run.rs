//! `fairpost-gateway run`.

use std::io;

use clap::{Args, ValueEnum};
use fairpost_common::log_filter;
use fairpost_common::text::printable;
use fairpost_gateway::admin::run;
use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, warn};
use tracing_subscriber::EnvFilter;

use super::{ConfigArgs, Exit, block_on, describe_error};

/// Run until SIGTERM or SIGINT. SIGHUP reloads the customers.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway run --config gateway.toml")]
pub(super) struct Run {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    log: Log,
}

/// What is logged on standard error.
#[derive(Debug, Args)]
struct Log {
    /// What to log: a level, or levels by module. Without a level, the other modules log their errors.
    #[arg(long, env = "FAIRPOST_GATEWAY_LOG", default_value = "info", value_name = "FILTER")]
    log: String,
    /// The log format.
    #[arg(long, env = "FAIRPOST_GATEWAY_LOG_FORMAT", value_enum, default_value_t = Format::Text)]
    log_format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// Lines of text.
    Text,
    /// One JSON object a line.
    Json,
}

impl Run {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        self.log.start()?;
        let result = self.config.read().map_err(anyhow::Error::from).and_then(|config| {
            block_on(async {
                let gateway = run::run(
                    config,
                    || notify_systemd(&[NotifyState::Ready, NotifyState::Status("ready")]),
                    wait_for_stop_signal(),
                );
                Box::pin(gateway).await
            })
        });
        if let Err(error) = &result {
            let status = printable(&format!("the gateway failed: {}", describe_error(error)));
            notify_systemd(&[NotifyState::Status(&status)]);
        }
        result.map(|()| Exit::Done)
    }
}

impl Log {
    fn start(&self) -> anyhow::Result<()> {
        let filter = EnvFilter::try_new(log_filter::normalize(&self.log))?;
        // Internal errors are not logged: that would panic if standard error is closed.
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).with_ansi(false);
        let log = log.log_internal_errors(false);
        match self.log_format {
            Format::Text => log.init(),
            Format::Json => log.json().init(),
        }
        if let Some(problem) = log_filter::unknown_level(&self.log) {
            // That filter would hide a warning.
            error!("{problem}");
        }
        Ok(())
    }
}

async fn wait_for_stop_signal() {
    // Until the gateway is ready to reload, SIGHUP would end the process.
    let _hangup = signal(SignalKind::hangup());
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        warn!("cannot install signal handlers");
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    notify_systemd(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Does nothing unless systemd has started this process.
fn notify_systemd(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        warn!(%error, "cannot notify the service manager (sd_notify)");
    }
}
