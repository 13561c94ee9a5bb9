//! Names of version 0.2.0 that have no effect. Shedding below HTTP/2 was best effort, so a server that used it already
//! handles every call that gets through.
#![allow(deprecated)]

use std::sync::Arc;
use std::time::Duration;

use tonic::{Code, Status};

use super::{ConnectInfo, Connection, Incoming};

/// Decides which calls to reject. This crate never asks it.
#[deprecated(since = "0.3.0", note = "never called: shed load in a tower layer")]
pub trait LoadShedder: Send + Sync {
    /// Whether the server is overloaded.
    fn is_overloaded(&self) -> bool;

    /// The response to the call that carries this protobuf message, or `None` to let the call through.
    fn reject(&self, client: &ConnectInfo, message: &[u8]) -> Option<EncodedGrpcError>;
}

/// The response of a [`LoadShedder`].
#[deprecated(since = "0.3.0", note = "use `tonic::Status`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedGrpcError(Code, String, Vec<u8>);

impl EncodedGrpcError {
    /// Keeps the code, message and details of `status`.
    pub fn new(status: Status) -> Self {
        Self(status.code(), status.message().to_owned(), status.details().to_vec())
    }
}

impl Incoming {
    /// Does nothing: all calls reach the gRPC server.
    #[deprecated(since = "0.3.0", note = "has no effect: shed load in a tower layer")]
    pub fn with_load_shedder(self, shedder: Arc<dyn LoadShedder>) -> Self {
        drop(shedder);
        self
    }
}

impl Connection {
    /// Does nothing: reads are never delayed.
    #[deprecated(since = "0.3.0", note = "has no effect")]
    pub fn batch_io(&self, _latency: Duration) {}
}
