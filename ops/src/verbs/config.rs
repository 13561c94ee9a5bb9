//! `fairpostctl config`: a node's configuration, explained and checked.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use fairpost_node::ceremony::Paths;
use fairpost_ops::settings::{Settings, exported};
use fairpost_ops::{lineage, startup};

use crate::Verb;
use crate::shared::{Output, print};

/// A node's configuration.
#[derive(Debug, Parser)]
pub(crate) enum Config {
    /// Show a node's configuration, and where each value comes from.
    #[command(after_help = "Example:\n  fairpostctl config show --effective --config demo/n1/fairpostd.toml")]
    Show {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Every value in force, defaults as well. (The JSON form always has them all.)
        #[arg(long)]
        effective: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Check a node's configuration, and that the files it names go together.
    #[command(after_help = "Example:\n  fairpostctl config validate --config demo/n1/fairpostd.toml")]
    Validate {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

impl Verb for Config {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Show { config, effective, output } => {
                output.show(&Settings::read(&config, &exported())?, |settings| settings.table(effective))?;
            }
            Self::Validate { config } => {
                for config in lineage::running(&config)? {
                    let valid = startup::validate(&config)?;
                    let without = Paths::new(&valid).is_without_share(&valid);
                    let without = if without { "; it has no share, and signs nothing" } else { "" };
                    print(&format!(
                        "{}: node {} is ready to start{without}\n",
                        config.display(),
                        valid.name
                    ))?;
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}
