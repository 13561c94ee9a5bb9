//! Routes each call to an engine. This process runs one engine for each active epoch.
//!
//! # Specification
//!
//! A call from a member or an operator goes to the epoch named in its metadata ([`FOR_EPOCH`]). Without that it goes to
//! the newest epoch on the port that received it, which an old view may name, or else to the newest of all.
//!
//! The metadata is only for routing: each engine authenticates the caller and checks the Raft group itself, and votes
//! name their epoch.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};

use fairpost_api::FOR_EPOCH;
use fairpost_api::tls::ConnectInfo;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::{Request, Status};
use tower::{Service, ServiceExt as _};

use super::audit;
use super::mail_requests::MailRequestService;
use crate::coordinator::RequestCoordinator;
use crate::members::auth::Authenticator;
use crate::members::error;
use crate::reconfiguration::driver::ReconfigurationDriver;
use crate::reconfiguration::joining::JoiningServer;
use crate::telemetry::{Acknowledgements, Gauges};

/// The services of a running epoch's engine.
pub(crate) struct GrpcServicesOfEpoch {
    pub port: u16,
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    pub contact: RequestCoordinator,
    /// Drives this member's part in reconfigurations.
    pub member: Arc<ReconfigurationDriver>,
    /// The gRPC service `Exchange`, for senders and recipients.
    pub exchange: MailRequestService,
    pub audit: audit::AuditDataSources,
    /// The services that exist once for each epoch.
    pub routes: Routes,
    pub gauges: Gauges,
    /// The operators' acknowledgements of alarms.
    pub acknowledgements: Acknowledgements,
}

impl GrpcServicesOfEpoch {
    pub(crate) fn epoch(&self) -> u32 {
        self.contact.view.epoch()
    }
}

/// An epoch that has not started on this server yet.
#[derive(Clone)]
pub(crate) struct PendingEpoch {
    pub port: u16,
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    /// `None` for a new member that has not received its reconfiguration yet.
    pub joining: Option<JoiningServer>,
    /// Set once the files that the epoch needs in order to start are on disk.
    pub done: watch::Sender<bool>,
}

/// Clones share the same state.
#[derive(Clone, Default)]
pub(crate) struct EpochRoutingTable(Arc<RwLock<RoutingState>>);

#[derive(Default)]
struct RoutingState {
    engines: BTreeMap<u32, Arc<GrpcServicesOfEpoch>>,
    pending: Option<PendingEpoch>,
}

pub(super) fn epoch_not_begun_error() -> Status {
    error::unavailable("this server's epoch (cluster configuration) has not begun yet")
}

/// The epoch that a call names.
pub(super) fn named_epoch(headers: &http::HeaderMap) -> Result<Option<u32>, Status> {
    let parse = |value: &http::HeaderValue| value.to_str().ok()?.parse().ok();
    let malformed = || {
        error::bad_field(
            "epoch",
            "malformed",
            format!("the request header {FOR_EPOCH} must be an epoch number"),
        )
    };
    headers.get(FOR_EPOCH).map(|value| parse(value).ok_or_else(malformed)).transpose()
}

impl EpochRoutingTable {
    pub(crate) fn add(&self, engine: Arc<GrpcServicesOfEpoch>) {
        self.0.write().engines.insert(engine.epoch(), engine);
    }

    pub(crate) fn remove(&self, epoch: u32) {
        self.0.write().engines.remove(&epoch);
    }

    pub(crate) fn set_pending(&self, pending: Option<PendingEpoch>) {
        self.0.write().pending = pending;
    }

    pub(crate) fn pending(&self) -> Option<PendingEpoch> {
        self.0.read().pending.clone()
    }

    pub(crate) fn get(&self, epoch: u32) -> Option<Arc<GrpcServicesOfEpoch>> {
        self.0.read().engines.get(&epoch).cloned()
    }

    pub(crate) fn newest(&self) -> Option<Arc<GrpcServicesOfEpoch>> {
        self.0.read().engines.values().next_back().cloned()
    }

    /// All running engines, newest first.
    pub(crate) fn all(&self) -> Vec<Arc<GrpcServicesOfEpoch>> {
        self.0.read().engines.values().rev().cloned().collect()
    }

    /// The engine that this call is for.
    pub(super) fn for_request<T>(&self, request: &Request<T>) -> Result<Arc<GrpcServicesOfEpoch>, Status> {
        self.select(request.metadata().as_ref(), request.extensions())
    }

    fn select(
        &self,
        headers: &http::HeaderMap,
        extensions: &http::Extensions,
    ) -> Result<Arc<GrpcServicesOfEpoch>, Status> {
        if let Some(epoch) = named_epoch(headers)? {
            return self.get(epoch).ok_or_else(|| {
                error::unavailable(format!(
                    "the cluster configuration of epoch {epoch} is not running on this server"
                ))
            });
        }
        let port = extensions.get::<ConnectInfo>().map(|info| info.connection.port());
        let state = self.0.read();
        if state.engines.is_empty() && state.pending.as_ref().is_some_and(|pending| pending.joining.is_none())
        {
            return Err(error::unavailable(
                "it has no data, and waits for a reconfiguration that adds it. If it is a member already, replace it",
            ));
        }
        let is_pending = state.pending.as_ref().is_some_and(|pending| Some(pending.port) == port);
        let engine_at_port = state.engines.values().rfind(|engine| Some(engine.port) == port);
        engine_at_port
            .or(state.engines.values().next_back().filter(|_| !is_pending))
            .cloned()
            .ok_or_else(epoch_not_begun_error)
    }

    /// A service with the name of `S`, which passes each call to its engine.
    pub(crate) fn service<S>(&self) -> PerEpochService<S> {
        PerEpochService(self.clone(), PhantomData)
    }
}

pub(crate) struct PerEpochService<S>(EpochRoutingTable, PhantomData<fn() -> S>);

impl<S> Clone for PerEpochService<S> {
    fn clone(&self) -> Self {
        self.0.service()
    }
}

impl<S: NamedService> NamedService for PerEpochService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for PerEpochService<S> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.0.select(request.headers(), request.extensions()) {
            Ok(engine) => Box::pin(engine.gauges.scope(engine.routes.clone().oneshot(request))),
            Err(status) => Box::pin(std::future::ready(Ok(status.into_http()))),
        }
    }
}
