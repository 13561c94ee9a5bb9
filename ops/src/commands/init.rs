//! `fairpostctl init`: create a whole cluster on one machine.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::init::{self, CreatedCluster, Options};

use super::proposal::ParameterArgs;
use crate::RunCommand;
use crate::cli::{ExitError, run_uninterrupted};

/// Create a whole cluster on one machine: keys, configuration files, a development CA and an approved proposal.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl init --dir demo --nodes 4\n\n\
    The servers then generate the cluster's key: start them, and run `fairpostctl key ceremony --dir demo`.")]
pub(crate) struct Init {
    /// The output directory; it must be empty or not exist.
    #[arg(long, value_name = "DIR", env = "FAIRPOSTCTL_DIR")]
    dir: PathBuf,
    /// Number of servers.
    #[arg(long, default_value_t = 4)]
    nodes: usize,
    /// Number of Byzantine servers to tolerate [default: the maximum for the cluster size].
    #[arg(long)]
    faults: Option<usize>,
    /// The address at which all servers listen.
    #[arg(long, default_value = "127.0.0.1")]
    host: IpAddr,
    /// One address per server, comma-separated and in order, for servers on several machines.
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', conflicts_with = "host")]
    hosts: Vec<IpAddr>,
    /// Server i serves gRPC at this port + i, and metrics at this port + 100 + i.
    #[arg(long, default_value_t = 7400)]
    base_port: u16,
    /// The cluster's name.
    #[arg(long, default_value = "demo")]
    name: String,
    /// Do nothing, and exit with 0, if the directory already has a cluster.
    #[arg(long)]
    if_missing: bool,
    #[command(flatten)]
    rules: ParameterArgs,
}

impl RunCommand for Init {
    fn run(self) -> anyhow::Result<ExitCode> {
        // The proposal is written last, so a directory that has it is complete.
        if self.if_missing && self.dir.join(init::PROPOSAL).exists() {
            print(&format!("{} already has a cluster; nothing was changed\n", self.dir.display()))?;
            return Ok(ExitCode::SUCCESS);
        }
        let parameters = self.rules.parameters();
        let Self { dir: folder, nodes, faults, host, hosts, base_port, name, .. } = self;
        let options = Options { folder, name, nodes, faults, host, hosts, base_port, parameters };
        let created = run_uninterrupted(|| init::run(&options, fairpost::now()))?;
        print(&summary(&created.map_err(|error| ExitError::new(error.exit_code(), error))?))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Describes the new cluster and the next steps.
fn summary(created: &CreatedCluster) -> String {
    let (folder, quorum) = (created.folder.display(), created.quorum);
    let mut text = format!("Prepared a cluster of {} in {folder}:\n\n", pluralize(quorum.n(), "server"));
    text.push_str(&format!("  proposal    {}\n", created.proposal));
    for node in &created.nodes {
        text.push_str(&format!("  {:<10}  gRPC {}, metrics {}\n", node.name, node.listen, node.metrics));
    }
    text.push_str(&format!(
        "\nThe quorum is {} of {}; {} may be down.\n",
        quorum.q(),
        quorum.n(),
        quorum.spare()
    ));
    text.push_str(&if quorum.f() > 0 {
        format!("The cluster stays safe with up to {} compromised.\n", pluralize(quorum.f(), "server"))
    } else {
        "It is crash-tolerant only: a single compromised server can break its guarantees. Tolerating one requires at \
         least 4 servers.\n".into()
    });
    let first_config =
        created.nodes.first().map(|node| node.config.display().to_string()).unwrap_or_default();
    text.push_str(&format!(
        "\nNext, start each server, generate the cluster's key, and check the status:\n\n  fairpostd run --config \
         {first_config}\n  fairpostctl key ceremony --dir {folder}\n  \
         fairpostctl status --dir {folder}\n",
    ));
    text
}

fn pluralize(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
