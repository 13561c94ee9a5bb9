//! Metrics, health probes and the status page, on a plain HTTP listener that is separate from gRPC.
//!
//! # Specification
//!
//! | path | |
//! |---|---|
//! | `/metrics` | Prometheus' text format |
//! | `/livez` | 200 as long as the process's runtime answers |
//! | `/readyz` | 200, or 503 with the reason; `?verbose` lists the checks |
//! | `/v1/status` | this server's status as JSON: see docs/reference/json-fairpostctl.md |
//! | `/` | the status page: the cluster's health as seen by this server |
//!
//! The listener runs for the whole life of the process, including while the server waits for the key ceremony or its
//! peers, recovers, or has a locked key share. It reports the current stage ([`Lifecycle`]).
//!
//! # Guarantees
//!
//! It is read-only and reveals no secret: GET and HEAD only (`routes`). Connections are few and short, with one request
//! each (`listener`). Members are polled only while somebody views the page (`member_status_polling`).
//!
//! Each component defines its own metrics.

pub(crate) mod alarm_acknowledgements;
pub mod cluster_health;
pub(crate) mod health;
mod lifecycle;
mod listener;
mod local_status;
mod mail_outcome_counts;
mod member_status_polling;
mod recorder;
mod routes;
pub(crate) mod sampled_gauges;
mod status_page;
mod voting_obstacle;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use metrics_exporter_prometheus::BuildError;
use tokio::net::TcpListener;

pub(crate) use alarm_acknowledgements::Acknowledgements;
pub(crate) use lifecycle::{Lifecycle, RunningState};
pub(crate) use local_status::LocalStatus;
pub(crate) use mail_outcome_counts::{OutcomeCountingTask as CountVerdicts, OutcomeCounts as Verdicts};
pub(crate) use recorder::{Gauges, PrometheusExporter};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Exporter(#[from] BuildError),
    #[error("another server in this process is already recording metrics")]
    Recorder,
    #[error("can't serve metrics on {address}: {source}; is another process using the port?")]
    Listen { address: SocketAddr, source: std::io::Error },
}

pub(crate) struct Options {
    pub name: String,
    pub address: SocketAddr,
    /// The HTTP listener's address. With `None` there is no listener, but metrics are still recorded.
    pub listen: Option<SocketAddr>,
    pub started: Instant,
}

pub(crate) struct TelemetryServer {
    listener: Option<TcpListener>,
    handle: TelemetryHandle,
}

/// Publishes the node's lifecycle stage to the HTTP listener. Clones share the same state.
#[derive(Clone)]
pub(crate) struct TelemetryHandle(Arc<Shared>);

struct Shared {
    options: Options,
    metrics: PrometheusExporter,
    lifecycle: ArcSwap<Lifecycle>,
}

impl TelemetryServer {
    /// Starts recording metrics, and binds the port.
    pub(crate) async fn open(options: Options) -> Result<(Self, TelemetryHandle), Error> {
        let listener = match options.listen {
            Some(address) => {
                let bound = TcpListener::bind(address).await;
                Some(bound.map_err(|source| Error::Listen { address, source })?)
            }
            None => None,
        };
        let metrics = recorder::start()?;
        let handle = TelemetryHandle(Arc::new(Shared {
            options,
            metrics,
            lifecycle: ArcSwap::from_pointee(Lifecycle::Starting),
        }));
        Ok((Self { listener, handle: handle.clone() }, handle))
    }

    pub(crate) async fn run(self) {
        let upkeep = recorder::run_upkeep(self.handle.0.metrics.clone());
        match self.listener {
            Some(listener) => {
                tokio::join!(upkeep, listener::serve(listener, routes::routes(self.handle)));
            }
            None => upkeep.await,
        }
    }
}

impl TelemetryHandle {
    /// Publishes the server's lifecycle stage.
    pub(crate) fn set_lifecycle(&self, lifecycle: Lifecycle) {
        self.0.lifecycle.store(Arc::new(lifecycle));
    }

    pub(crate) fn metrics(&self) -> PrometheusExporter {
        self.0.metrics.clone()
    }
}
