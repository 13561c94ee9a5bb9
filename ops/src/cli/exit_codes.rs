//! Exit codes.

use std::fmt::Display;

/// The command failed.
pub(crate) const ERROR: u8 = 1;
/// Something is wrong with the cluster.
pub(crate) const DEGRADED: u8 = 2;
/// The cluster has no quorum to decide mails or elect a leader.
pub(crate) const NO_QUORUM: u8 = 3;
/// Evidence failed verification.
pub(crate) const INVALID: u8 = 4;
/// `EX_USAGE` of sysexits.h.
pub(crate) const USAGE: u8 = 64;
/// `EX_TEMPFAIL` of sysexits.h.
pub(crate) const TEMPORARY_FAILURE: u8 = 75;
/// The shell's code for termination by SIGINT.
pub(crate) const INTERRUPTED: u8 = 130;

/// An error with its own exit code.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
pub(crate) struct ExitError {
    pub(crate) code: u8,
    problem: String,
}

impl ExitError {
    pub(crate) fn new(code: u8, problem: impl Display) -> Self {
        Self { code, problem: problem.to_string() }
    }

    /// A usage error.
    pub(crate) fn usage(problem: impl Display) -> Self {
        Self::new(USAGE, problem)
    }
}
