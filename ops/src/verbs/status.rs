//! `fairpostctl status`: the status of every member, and the cluster's health.

use std::process::ExitCode;

use clap::Parser;
use fairpost_ops::status;

use crate::shared::{Output, WhichCluster, block_on};
use crate::{EXITS, Verb};

/// Show the status of every member, and the health of the cluster.
#[derive(Debug, Parser)]
#[command(after_help = format!("Example:\n  fairpostctl status --dir demo\n\n{EXITS}"))]
pub(crate) struct Status {
    #[command(flatten)]
    cluster: WhichCluster,
    #[command(flatten)]
    output: Output,
}

impl Verb for Status {
    fn run(self) -> anyhow::Result<ExitCode> {
        let report = block_on(status::survey(&self.cluster.glance()?))??;
        self.output.show(&report, status::table)?;
        Ok(report.state.exit_code().into())
    }
}
