//! Options that select one server, local or remote, and the key to authenticate with.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use fairpost_ops::cluster::Cluster;
use fairpost_ops::key_share::{Error, LocalServerKeyShare, ServerAdminAccess};
use fairpost_ops::member;

use super::{ClusterFileArgs, ERROR, ExitError, TEMPORARY_FAILURE};

/// Options that select one server, local or remote.
#[derive(Debug, Args)]
pub(crate) struct ServerArgs {
    /// The configuration file of a server on this machine.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["dir", "cluster", "operator", "member"])]
    pub(crate) config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) files: ClusterFileArgs,
    /// The member's name.
    #[arg(long, value_name = "NAME", required_unless_present = "config")]
    pub(crate) member: Option<String>,
    /// How long to wait for the server, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=300))]
    timeout: u64,
}

impl ServerArgs {
    pub(crate) const fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    /// Admin access to the selected server. On its own machine, that access (`door`) uses the server's identity key.
    pub(crate) fn admin_access(&self) -> anyhow::Result<ServerAdminAccess> {
        match &self.config {
            Some(config) => Ok(LocalServerKeyShare::open_newest(config, self.timeout())?.door),
            None => self.remote_access(),
        }
    }

    /// The remote server selected with `--member`, with the operator's credentials.
    pub(crate) fn remote_access(&self) -> anyhow::Result<ServerAdminAccess> {
        let Cluster { trust, operator, request_timeout: timeout } = self.files.open(self.timeout())?;
        let name = self.member.as_deref().unwrap_or_default();
        let member = member::find(trust.view(), name).map_err(ExitError::usage)?;
        Ok(ServerAdminAccess::new(member, operator, timeout))
    }
}

impl From<Error> for ExitError {
    /// A server that does not answer (`Silent`) is a temporary failure.
    fn from(error: Error) -> Self {
        Self::new(if matches!(error, Error::Silent { .. }) { TEMPORARY_FAILURE } else { ERROR }, error)
    }
}
