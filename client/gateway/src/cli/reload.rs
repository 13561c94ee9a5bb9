//! `fairpost-gateway reload`.

use clap::Args;
use fairpost_gateway::admin::run::request_reload;

use super::output::print;
use super::{Exit, block_on};

/// Make a running gateway reload its customers, their settings and their users.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway reload $(pidof fairpost-gateway)\n\n\
    `systemctl reload fairpost-gateway` runs this. It names changed settings that need a restart. If a file is wrong, \
    nothing changes, and it exits with 1. It also does so if a removed domain is back, and stays inactive until you \
    run `customer close` or `customer reopen`; all other changes are then in force.")]
pub(super) struct Reload {
    /// The gateway's process ID; usually 1 in a container.
    pid: u32,
}

impl Reload {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        print(&(block_on(request_reload(self.pid))? + "\n"))?;
        Ok(Exit::Done)
    }
}
