//! `fairpost-gateway check`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use fairpost_gateway::admin::check::{self, CheckOptions, Severity};

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on};

/// Check the set-up: configuration, keys, CAs, clusters, database, ports, DNS names, certificates, Postfix.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway check --config gateway.toml\n\n\
                        Run it as the gateway's user. It changes nothing, and each line says what to do. Exits \
                        with 2 if something needs fixing.")]
pub(super) struct Check {
    #[command(flatten)]
    config: ConfigArgs,
    /// Postfix's configuration directory [default: Postfix's own].
    #[arg(long, value_name = "DIR")]
    postfix: Option<PathBuf>,
    /// Also show the checks that passed.
    #[arg(long)]
    all: bool,
    /// The timeout for each network check, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=300))]
    timeout: u64,
    #[command(flatten)]
    form: OutputFormat,
}

impl Check {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let options = CheckOptions {
            config: self.config.config,
            postfix: self.postfix,
            patience: Duration::from_secs(self.timeout),
        };
        let report = block_on(async { Ok(Box::pin(check::run(&options)).await) })?;
        self.form.print(&report, |report| check::render(report, self.all))?;
        Ok(if report.worst > Severity::Note { Exit::Degraded } else { Exit::Done })
    }
}
