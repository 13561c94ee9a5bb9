//! Sheds a request before the gRPC server sees it, if the admission window would shed it at once anyway.
//!
//! Under overload most requests are rejected, so their cost decides how much time is left for verdicts. This shortcut
//! decides nothing on its own: a request that is malformed or might be served takes the full path unchanged
//! (`a_flood_is_shed_before_the_grpc_server`).

use std::sync::Arc;

use fairpost_api::tls::{ConnectInfo, EncodedGrpcError, LoadShedder};
use fairpost_api::v1::PartyRequest;
use fairpost_proto::cose;
use fairpost_proto::request::{Method, Request};
use prost::Message as _;

use crate::api::admission::Admission;
use crate::api::call_metrics::CallMetricsLayer;
use crate::api::epoch_routing::EpochRoutingTable;
use crate::ledger::EpochResponsibleForMail;

pub struct EarlyLoadShedder {
    pub admission: Arc<Admission>,
    pub engines: EpochRoutingTable,
    pub calls: CallMetricsLayer,
}

impl LoadShedder for EarlyLoadShedder {
    fn is_overloaded(&self) -> bool {
        self.admission.window.is_full()
    }

    fn reject(&self, client: &ConnectInfo, message: &[u8]) -> Option<EncodedGrpcError> {
        if !self.admission.window.overflows() {
            return None;
        }
        let request = PartyRequest::decode(message).ok()?;
        // The call's headers are not decoded. A request that is signed for another method than its call's is invalid.
        let method = cose::unverified_payload::<Request>(&request.request).ok()?.method;
        let path = submission_path(method)?;
        let engine = self.engines.newest()?;
        if engine.contact.ledger.tenure().owner_of(&request.nro) != EpochResponsibleForMail::This {
            return None;
        }
        let rejection = engine.exchange.shed_at_once(client.remote_addr.ip().into(), method, &request)?;
        self.calls.count_early_rejection(path);
        client.connection.batch_io(self.admission.window.latency());
        Some(rejection.encoded())
    }
}

/// The gRPC path of a method that asks for a verdict.
const fn submission_path(method: Method) -> Option<&'static str> {
    match method {
        Method::Redeem => Some("/fairpost.v1.Exchange/Redeem"),
        Method::Withdraw => Some("/fairpost.v1.Exchange/Withdraw"),
        Method::Refuse => Some("/fairpost.v1.Exchange/Refuse"),
        Method::Status | Method::Proof => None,
    }
}
