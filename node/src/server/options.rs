//! Derives the options of listeners, connections and Raft from the configuration and the view.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_proto::ids::Span;
use fairpost_proto::quorum::Quorum;
use tonic::transport::Server;

use super::Error;
use crate::config::{Config, Limits};
use crate::consensus;
use crate::members::auth::Authenticator;

/// How many files the node may need for other things than connections of strangers: the databases of two epochs
/// and the history, its linked ledgers, and members.
const FILES: usize = 2560;

/// The most bytes of headers that a request may have.
const HEADERS: u32 = 16 * 1024;
/// How many requests may be taken back before they are looked at, and how many this side may break off, before the
/// connection is closed.
const RESETS: usize = 256;

/// Accepts TLS connections. Peers that `gate` knows do not count towards the limits for anonymous clients.
pub(super) fn incoming(
    listeners: impl futures::Stream<Item = tokio::net::TcpListener> + Send + 'static,
    credentials: &Credentials,
    config: &Config,
    gate: &Authenticator,
) -> Result<Incoming, Error> {
    let tls = server_config(credentials).map_err(|error| Error::Tls(error.to_string()))?;
    let (tls, gate) = (Arc::new(ArcSwap::new(tls)), gate.clone());
    Ok(Incoming::behind_proxies(
        listeners,
        tls,
        incoming_options(&config.limits),
        Arc::new(move |peer| gate.knows(peer)),
        config.trusted_proxies().map_err(Error::Fatal)?,
    ))
}

/// A gRPC server builder, with limits on the resources that one connection may use.
pub(super) fn server(limits: &Limits) -> Server {
    Server::builder()
        .max_concurrent_streams(limits.requests_per_connection)
        .http2_max_header_list_size(HEADERS)
        .http2_max_pending_accept_reset_streams(Some(RESETS))
        .http2_max_local_error_reset_streams(Some(RESETS))
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
        .tcp_nodelay(true)
}

fn incoming_options(limits: &Limits) -> IncomingOptions {
    // Who fills all connections must not keep the databases from opening their files.
    let files = open_files().unwrap_or(usize::MAX);
    let most = files.saturating_sub(FILES).max(files / 4);
    if most < limits.connections {
        tracing::warn!(
            files,
            asked = limits.connections,
            most,
            "allowing fewer connections than limits.connections: the open file limit is too low (ulimit -n)"
        );
    }
    IncomingOptions {
        handshake_timeout: Duration::from_millis(limits.handshake_millis),
        max_handshakes: limits.handshakes,
        max_handshakes_per_source: (limits.handshakes / 8).max(1),
        max_connections: limits.connections.min(most),
        max_connections_per_source: limits.connections_per_source,
        first_request: Duration::from_millis(limits.first_request_millis),
        idle: Duration::from_millis(limits.idle_millis),
        ..IncomingOptions::default()
    }
}

fn open_files() -> Option<usize> {
    let limits = std::fs::read_to_string("/proc/self/limits").ok()?;
    let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    soft.split_whitespace().next()?.parse().ok()
}

/// Raft's options for the member with this index, given the cluster's quorum and permitted clock skew.
pub(super) fn raft_options(index: u16, config: &Config, quorum: Quorum, skew: Span) -> consensus::Options {
    let raft = &config.raft;
    consensus::Options {
        heartbeat: Duration::from_millis(raft.heartbeat_millis),
        election_min: Duration::from_millis(raft.election_min_millis),
        election_max: Duration::from_millis(raft.election_max_millis),
        proposal_timeout: Duration::from_millis(config.limits.request_millis),
        agreement: consensus::clock_skew::SkewPolicy { members: quorum.n(), quorum: quorum.q(), skew },
        ..consensus::Options::new(u64::from(index))
    }
}
