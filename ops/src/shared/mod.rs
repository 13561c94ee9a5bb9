//! Code shared by several subcommands.

mod cluster;
mod exit;
mod one_node;
mod output;
mod work;

pub(crate) use cluster::{Files, PATIENCE, WhichCluster};
pub(crate) use exit::{AGAIN, DEGRADED, ERROR, Failure, INTERRUPTED, INVALID, NO_QUORUM, USAGE};
pub(crate) use one_node::OneNode;
pub(crate) use output::{Bar, Output, json, print, tell};
pub(crate) use work::{block_on, runtime, whole};
