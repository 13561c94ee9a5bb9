//! Errors as clients see them: a gRPC status with details that a program can act on (AIP-193).

use std::collections::HashMap;
use std::time::Duration;

use fairpost_proto::ids::Timestamp;
use fairpost_proto::{evidence, request};
use metrics::counter;
use tonic::{Code, Response, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The result of a gRPC handler.
pub(crate) type GrpcResult<T> = Result<Response<T>, Status>;

const DOMAIN: &str = "fairpost";

pub(crate) fn count_rejection(reason: &'static str) {
    rejection_counter(reason).increment(1);
}

pub(crate) fn rejection_counter(reason: &'static str) -> metrics::Counter {
    counter!("fairpost_rejections_total", "reason" => reason)
}

/// A field of the request is malformed or does not verify.
pub(crate) fn bad_field(field: &'static str, reason: &'static str, message: String) -> Status {
    count_rejection(reason);
    let mut details = ErrorDetails::with_bad_request_violation(field, &message);
    details.set_error_info(reason.to_uppercase(), DOMAIN, HashMap::new());
    Status::with_error_details(Code::InvalidArgument, message, details)
}

/// The request is well-formed, but cannot be granted in the current state.
pub(crate) fn precondition(reason: &'static str, message: String, metadata: &[(&str, String)]) -> Status {
    count_rejection(reason);
    let metadata: HashMap<String, String> =
        metadata.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
    let details = ErrorDetails::with_error_info(reason.to_uppercase(), DOMAIN, metadata);
    Status::with_error_details(Code::FailedPrecondition, message, details)
}

/// A receipt came after its exchange's deadline.
pub(crate) fn too_late(expires: Timestamp, time: Timestamp) -> Status {
    let message = format!("the recipient's signed receipt arrived at {time}, but the deadline was {expires}");
    precondition("too_late", message, &[("expires_millis", expires.millis().to_string())])
}

pub(crate) fn too_early(time: Timestamp) -> Status {
    precondition(
        "too_early",
        format!("at {time} the mail can't expire yet: its deadline and grace period have not passed"),
        &[],
    )
}

/// The caller is not a party to the exchange.
pub(crate) fn stranger(message: String) -> Status {
    count_rejection("stranger");
    let details = ErrorDetails::with_error_info("STRANGER", DOMAIN, HashMap::new());
    Status::with_error_details(Code::PermissionDenied, message, details)
}

/// There is currently no quorum. The client should retry later, or on another node.
pub(crate) fn unavailable(message: impl Into<String>) -> Status {
    count_rejection("unavailable");
    let details = ErrorDetails::with_retry_info(Some(Duration::from_millis(200)));
    Status::with_error_details(Code::Unavailable, message, details)
}

/// This node's disk is full, so it cannot decide new exchanges. As with a lost quorum, the client should retry later,
/// or on another node.
pub(crate) fn disk_full() -> Status {
    count_rejection("disk_full");
    let mut details = ErrorDetails::with_retry_info(Some(Duration::from_secs(1)));
    details.set_error_info("DISK_FULL", DOMAIN, HashMap::new());
    let message = "this server's disk is full: it accepts no new exchanges (mails), but still serves the \
        outcomes and proofs of existing ones; try another server, or retry later";
    Status::with_error_details(Code::Unavailable, message, details)
}

/// This node is overloaded. The client should retry after `retry_after`, or on another node.
pub(crate) fn overloaded(reason: &str, retry_after: Duration) -> Status {
    count_rejection("overloaded");
    overloaded_status(reason, retry_after)
}

/// Like [`overloaded`], but not counted in the metrics.
pub(crate) fn overloaded_status(reason: &str, retry_after: Duration) -> Status {
    let mut details = ErrorDetails::with_retry_info(Some(retry_after));
    details.set_error_info("OVERLOADED", DOMAIN, HashMap::new());
    let message = format!("{reason}; retry in {} ms, or try another server", retry_after.as_millis());
    Status::with_error_details(Code::ResourceExhausted, message, details)
}

/// The request timed out. It may still take effect, and is safe to retry.
pub(crate) fn deadline(waited: Duration) -> Status {
    count_rejection("deadline");
    let details = ErrorDetails::with_retry_info(Some(Duration::from_millis(200)));
    let message = format!(
        "the mail's outcome was not decided within {} ms; it is safe to retry, on this or another server",
        waited.as_millis()
    );
    Status::with_error_details(Code::DeadlineExceeded, message, details)
}

pub(crate) fn internal(error: impl std::error::Error) -> Status {
    tracing::error!(%error, "a request failed with an internal error");
    count_rejection("internal");
    Status::internal("internal error; see this server's log, and try another server")
}

pub(crate) fn evidence(field: &'static str, error: &evidence::Error) -> Status {
    use evidence::Error as E;
    let message = error.to_string();
    match error {
        E::Cose { .. } => bad_field(field, "malformed", message),
        E::Certificate { .. } | E::CertificateTooShort { .. } => bad_field(field, "certificate", message),
        E::ForeignKey { .. } | E::ForeignExchange { .. } | E::ForeignNro { .. } => {
            bad_field(field, "foreign", message)
        }
        E::ForeignCluster { .. } => precondition("other_cluster", message, &[]),
        E::Lifetime { .. } => precondition("lifetime", message, &[]),
        E::CreatedLater { .. } => precondition("created_later", message, &[]),
        E::Presence { .. } => bad_field(field, "presence", message),
    }
}

pub(crate) fn request(error: &request::Error) -> Status {
    use request::Error as E;
    let message = error.to_string();
    match error {
        E::Cose(_) => bad_field("request", "malformed", message),
        E::Cluster { .. } => precondition("other_cluster", message, &[]),
        E::Method { .. } | E::Exchange { .. } | E::Body { .. } => bad_field("request", "foreign", message),
        E::Time { server, .. } => {
            precondition("clock", message, &[("server_time_millis", server.millis().to_string())])
        }
        E::Stranger { .. } | E::Certificate(_) => stranger(message),
    }
}
