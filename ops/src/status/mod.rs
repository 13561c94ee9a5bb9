//! How every member is, and what that means for the cluster.
//!
//! Every member of the newest view is asked, all at once, over TLS that is pinned to its identity. A
//! member that does not answer in time counts as down. What the answers amount to is for
//! [`assess`](fairpost_node::telemetry::assess) to say, as for a node's own status page; this module asks and shows.

mod probe;
mod show;

pub use fairpost_node::telemetry::assess::{Answer, Members, Node, Probe, Report, Share, State};
pub(crate) use fairpost_node::telemetry::assess::{ailment, authority, explain};
pub use probe::{probe, report, survey};
pub use show::{line, table};
