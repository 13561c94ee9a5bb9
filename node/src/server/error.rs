//! Errors that prevent a server from starting, or stop it.

use std::net::SocketAddr;
use std::path::PathBuf;

use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::KeyId;
use fairpost_proto::trust;

use crate::recovery::log_fork;
use crate::{consensus, keys, members, reconfiguration, signing, store, telemetry};

/// Why a node does not start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use {what} {path}: {problem}")]
    File { what: &'static str, path: PathBuf, problem: String },
    #[error(
        "there is neither a trust file at {trust} nor a proposal at {proposal}: to create a cluster, install the \
         approved proposal, start all its servers, and run `fairpostctl key ceremony`"
    )]
    NoCluster { trust: PathBuf, proposal: PathBuf },
    #[error("cannot bootstrap the cluster from the proposal file {path}: {problem}")]
    Proposal { path: PathBuf, problem: String },
    #[error("the key ceremony failed: {0}")]
    Ceremony(#[from] crate::key_ceremony::Error),
    #[error("the trust file {path}: {source}")]
    Trust { path: PathBuf, source: trust::Error },
    #[error(
        "the cluster is at feature level {found}, but this fairpostd, {}, supports only up to {}: install a newer one",
        env!("CARGO_PKG_VERSION"),
        FeatureLevel::NEWEST
    )]
    Level { found: u16 },
    #[error("the cluster has no member {name:?}; its members are {members}")]
    NoMember { name: String, members: String },
    #[error(
        "the identity key in {path} is {found}, but {trust} lists {name} with the key {expected}: restore the right \
         file"
    )]
    Identity { path: PathBuf, name: String, trust: PathBuf, expected: KeyId, found: KeyId },
    #[error(transparent)]
    TlsFile(#[from] keys::TlsError),
    #[error("can't listen on {address}: {source}; is another process using the port?")]
    Listen { address: SocketAddr, source: std::io::Error },
    #[error(transparent)]
    Telemetry(#[from] telemetry::Error),
    #[error(transparent)]
    Joining(#[from] reconfiguration::joining::Error),
    #[error("cannot use the stored state of other cluster configurations (epochs): {0}")]
    Epochs(#[from] reconfiguration::epoch_files::Error),
    #[error("cannot use the stored mail records of earlier cluster configurations: {0}")]
    History(#[from] crate::history_replication::Error),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Share(#[from] keys::Error),
    #[error(transparent)]
    Witness(#[from] signing::store::Error),
    #[error("cannot use the Raft log: {0}")]
    Log(#[from] consensus::LogError),
    #[error(transparent)]
    Fork(#[from] log_fork::Error),
    #[error(
        "nothing was changed: the servers {members} still run an earlier version below feature level 5. With that \
         version, run `fairpostctl upgrade finish` if it is 0.8.0, and then upgrade one server at a time. Or stop all \
         servers, and start them with this version"
    )]
    EarlierServers { members: String },
    #[error(
        "nothing was changed: epoch {epoch} has not finished its hand-over to the members that were added, and some of \
         its mails would stay undecided for ever. Run the old and the new members with their previous version until \
         `fairpostctl health` says fine, and upgrade then. If the old ones are gone, give those mails up on each \
         member: `fairpostctl node retire --config FILE --epoch {epoch} --force`"
    )]
    UnsettledHandOver { epoch: u32 },
    #[error("consensus: {0}")]
    Consensus(#[from] consensus::Error),
    #[error(transparent)]
    Peers(#[from] members::Error),
    #[error("TLS: {0}")]
    Tls(String),
    #[error("gRPC: {0}")]
    Serve(#[from] tonic::transport::Error),
    #[error("the server stopped because {0}")]
    Fatal(String),
}
