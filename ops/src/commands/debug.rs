//! `fairpostctl debug`: support bundles and log filters.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use fairpost::internal::interrupt;
use fairpost_api::v1::LogFilter;
use fairpost_common::log_filter;
use fairpost_common::output::print;
use fairpost_ops::doctor;
use fairpost_ops::support_bundle::{Error, Options, make};

use super::doctor::CheckTargetArgs;
use crate::RunCommand;
use crate::cli::{ExitError, INTERRUPTED, ServerArgs, block_on, warn};

/// Collect a support bundle, or change a server's log level.
#[derive(Debug, Parser)]
pub(crate) enum Debug {
    /// Write the state of the servers and the cluster to a tar file, with secrets and mail addresses redacted.
    #[command(after_help = "Examples:\n  fairpostctl debug bundle --dir demo --out bundle.tar\n  \
        journalctl -u fairpostd@n1 --since -2h > n1.log\n  \
        fairpostctl debug bundle --config /etc/fairpost/n1/fairpostd.toml --log n1.log --out bundle.tar\n\n\
        Review the bundle before you send it: tar xf bundle.tar")]
    Bundle {
        #[command(flatten)]
        patient: CheckTargetArgs,
        /// A log file to include; repeatable. Only the tail of a long file is included.
        #[arg(long, value_name = "FILE")]
        log: Vec<PathBuf>,
        /// The file to create.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Show a server's log filter, or change it until the next restart.
    #[command(after_help = "Examples:\n  fairpostctl debug log --dir demo --member n2 \
            info,fairpost_node::consensus=debug\n  fairpostctl debug log --config /etc/fairpost/n1/fairpostd.toml \
            --reset\n\n\
            On the server's machine its identity key is sufficient; remote use requires an operator key.\n\n\
            Exit codes: 0 done, 1 error, 64 wrong usage, 75 the server does not answer.")]
    Log {
        #[command(flatten)]
        node: ServerArgs,
        /// A log level, or levels per module, as for `fairpostd run --log` [default: only show the current filter].
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        filter: Option<String>,
        /// Restore the log filter that the server was started with.
        #[arg(long, conflicts_with = "filter")]
        reset: bool,
    },
}

impl RunCommand for Debug {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Bundle { patient: target_args, log, out } => bundle(&target_args, log, out)?,
            Self::Log { node, filter, reset } => {
                let filter = filter.or_else(|| reset.then(String::new));
                let logging =
                    block_on(node.admin_access()?.set_log_filter(filter))?.map_err(ExitError::from)?;
                let LogFilter { filter, configured } = logging;
                log_filter::unknown_level(&filter).into_iter().for_each(warn);
                let restart_note = if filter == configured {
                    String::new()
                } else {
                    format!("after a restart: {configured}\n")
                };
                print(&format!("{filter}\n{restart_note}"))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn bundle(target_args: &CheckTargetArgs, logs: Vec<PathBuf>, out: PathBuf) -> anyhow::Result<()> {
    let now = fairpost::now();
    let options = Options { out, logs };
    if options.out.exists() {
        return Err(Error::Exists { path: options.out }.into());
    }
    let result = block_on(async {
        let build_bundle = async {
            let targets = target_args.targets()?;
            let report = doctor::run(&targets, now).await;
            Ok::<_, anyhow::Error>(make(&options, &targets, &report, now).await?)
        };
        tokio::select! {
            biased;
            // Dropping the other future deletes the partial file.
            Ok(()) = interrupt::wait() => None,
            result = build_bundle => Some(result),
        }
    })?;
    let names = result.ok_or_else(|| ExitError::new(INTERRUPTED, "interrupted: no bundle was written"))??;
    print(&format!("{} has {} files:\n  {}\n", options.out.display(), names.len(), names.join("\n  ")))?;
    Ok(())
}
