//! The status of every member, and the health of the cluster.
//!
//! All members of the newest view are queried concurrently, over TLS pinned to their identities. A member that times
//! out counts as down. [`cluster_health`](fairpost_node::telemetry::cluster_health) evaluates the answers, as it does
//! for a server's own status page; this module only queries and formats.

mod probe;
mod recoverability;
mod render;

pub use fairpost_node::telemetry::cluster_health::{
    ClusterHealth, KeyShareStatus, MemberStatus, QuorumStatus, Report, ShareBackup, StatusQuery,
    StatusResponse,
};
pub(crate) use fairpost_node::telemetry::cluster_health::{authority, explain, node_problem};
pub use probe::{probe, report, survey};
pub(crate) use recoverability::is_loss_alarm;
pub use recoverability::{has_only_acknowledged_losses, unrecoverable};
pub(crate) use render::{LEADERLESS_ADVICE, lacks_only_a_leader};
pub use render::{line, table};
