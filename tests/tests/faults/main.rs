//! Fault injection tests with real server processes.
//!
//! Each test runs in its own namespaces ([`sandboxed`](fairpost_tests::fault_injection::sandboxed)), which requires
//! Linux and root. tests/README.md explains how to run and reproduce the tests.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "these files are tests, with helpers beside the functions that are marked as such"
)]

mod away;
mod clocks;
mod disks;
mod failover;
mod links;
mod mixed;
mod nemesis;
mod network;
mod processes;
mod resolver;
mod shares;
mod traffic;

/// A scenario's default timeout. Most take less than a minute.
const LIMIT: std::time::Duration = std::time::Duration::from_secs(600);

/// Defines a test that runs in a sandbox, with an optional time limit.
macro_rules! scenario {
    ($(#[$tier:meta])? $name:ident, $body:expr) => {
        crate::scenario!($(#[$tier])? $name, crate::LIMIT, $body);
    };
    ($(#[$tier:meta])? $name:ident, $limit:expr, $body:expr) => {
        #[test]
        $(#[$tier])?
        fn $name() {
            let name = fairpost_tests::fault_injection::full_name(module_path!(), stringify!($name));
            fairpost_tests::fault_injection::sandboxed(&name, $limit, $body);
        }
    };
}
pub(crate) use scenario;
