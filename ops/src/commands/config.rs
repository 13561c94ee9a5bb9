//! `fairpostctl config`: a server's configuration, explained and checked.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_common::output::print;
use fairpost_node::key_ceremony::CeremonyFilePaths;
use fairpost_ops::preflight;
use fairpost_ops::settings::{Settings, exported};

use crate::RunCommand;
use crate::cli::OutputArgs;

/// Show or validate a server's configuration.
#[derive(Debug, Parser)]
pub(crate) enum Config {
    /// Show a server's configuration, and where each value comes from.
    #[command(after_help = "Example:\n  fairpostctl config show --effective --config demo/n1/fairpostd.toml")]
    Show {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Include default values. The JSON output always includes them.
        #[arg(long)]
        effective: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Validate a server's configuration as its next start would use it, with the files that it refers to.
    #[command(after_help = "Example:\n  fairpostctl config validate --config demo/n1/fairpostd.toml")]
    Validate {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

impl RunCommand for Config {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Show { config, effective, output } => {
                output.show(&Settings::read(&config, &exported())?, |settings| settings.table(effective))?;
            }
            Self::Validate { config } => {
                let epochs =
                    preflight::validate_all(&config).map_err(|error| anyhow!(error.with_path(&config)))?;
                let (mut name, mut share_note) = ("", String::new());
                for epoch in &epochs {
                    name = &epoch.name;
                    if epoch.joins.is_some() && !epoch.trust.exists() {
                        share_note.push_str("; it gets its key share when the change is applied");
                    } else if CeremonyFilePaths::new(epoch).is_without_share(epoch) {
                        share_note = "; it has no key share, so it will not sign".into();
                    } else {
                        share_note.clear();
                    }
                }
                print(&format!("{}: node {name} is ready to start{share_note}\n", config.display()))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}
