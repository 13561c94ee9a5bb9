//! What `fairpostctl` does for operators: make a cluster, look after it, explain a node's configuration.
//!
//! - [`audit`](mod@audit): the evidence logs of all nodes, verified and compared.
//! - [`backup`](mod@backup): what the cluster has decided, saved while it runs.
//! - [`bench`](mod@bench): how fast a cluster is, and how fast its cryptography would let it be.
//! - [`bundle`]: what whoever helps needs to know, and nothing that is secret or private.
//! - [`cert`]: until when certificates last, and new ones.
//! - [`ceremony`]: the key ceremony, begun and watched.
//! - [`change`]: other servers, other rules, or new shares.
//! - [`cluster`]: a cluster, and an operator's calls to its members.
//! - [`doctor`](mod@doctor): what is wrong, and what to do about it.
//! - [`evidence`]: a node's evidence log, taken to a file and verified there.
//! - [`exchange`]: exchanges, as the nodes have them.
//! - [`init`]: all nodes of a cluster for one machine, with keys, a proposal and a development CA.
//! - [`lineage`]: a member's servers of several epochs on one machine.
//! - [`member`]: has one member step down, or takes it out of service.
//! - [`node`]: one new server, with its keys and its card.
//! - [`proposal`]: who is to be in a new cluster, and which operators agreed to it.
//! - [`retire`](mod@retire): the end of an epoch on a member's machine.
//! - [`revocation`]: people's certificates that count no more.
//! - [`status`]: how every member is, and what that means for the cluster.
//! - [`settings`]: each value of a node's configuration, and where it comes from.
//! - [`share`]: a share encrypted in its file, opened and closed in the node.
//! - [`startup`]: whether a node would start as it is.
//! - [`upgrade`]: whether all servers have a version, and the level by which they judge.
//! - [`alarm`]: what is wrong, and that operators know of it.
//! - [`operator`]: an operator's key, and the connections that it opens.
//!
//! The command itself, with a file for each verb in `verbs`, only reads arguments, calls one of these and prints.

pub mod alarm;
pub mod audit;
pub mod backup;
pub mod bench;
pub mod blame;
pub mod bundle;
pub mod ceremony;
pub mod cert;
pub mod change;
pub mod cluster;
pub mod doctor;
pub mod evidence;
pub mod exchange;
pub mod init;
pub mod lineage;
mod log_filter;
pub mod member;
pub mod node;
pub mod operator;
pub mod proposal;
pub mod retire;
pub mod revocation;
pub mod settings;
pub mod share;
pub mod startup;
pub mod status;
mod table;
pub mod upgrade;
