//! Code shared by several subcommands.

mod cluster_args;
mod exit_codes;
mod output;
mod runtime;
mod server_args;

pub(crate) use cluster_args::{ClusterArgs, ClusterFileArgs, DEFAULT_TIMEOUT};
pub(crate) use exit_codes::{
    DEGRADED, ERROR, ExitError, INTERRUPTED, INVALID, NO_QUORUM, TEMPORARY_FAILURE, USAGE,
};
pub(crate) use output::{OutputArgs, ProgressBar, print_stderr, warn};
pub(crate) use runtime::{block_on, run_uninterrupted, runtime};
pub(crate) use server_args::ServerArgs;
