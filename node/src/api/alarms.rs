//! Acknowledging alarms, on an operator's request.

use fairpost_api::v1::{AcknowledgeAlarmRequest, AcknowledgeAlarmResponse};
use tonic::{Request, Response};

use super::misbehavior;
use crate::host::clock;
use crate::members::auth::Authenticator;
use crate::members::error;
use crate::members::error::GrpcResult;
use crate::telemetry::LocalStatus;
use crate::telemetry::alarm_acknowledgements::Acknowledgement;
use crate::telemetry::cluster_health::AlarmKind;

const MAX_COMMENT_CHARS: usize = 200;

/// Records an operator's acknowledgement of an alarm. Members may not call this: they could silence their own alarms.
pub(super) async fn acknowledge(
    authenticator: &Authenticator,
    local_status: &LocalStatus,
    request: Request<AcknowledgeAlarmRequest>,
) -> GrpcResult<AcknowledgeAlarmResponse> {
    let operator = authenticator.require_operator(&request)?;
    let AcknowledgeAlarmRequest { member, alarm, until_millis, comment } = request.into_inner();
    let kind = AlarmKind::parse(&alarm).ok_or_else(|| {
        let kind_names = AlarmKind::ALL.map(AlarmKind::name).join(", ");
        error::bad_field(
            "alarm",
            "malformed",
            format!("unknown alarm kind {alarm:?}; the kinds are {kind_names}"),
        )
    })?;
    if kind.is_members() {
        // This kind of alarm is about one member, which must exist.
        misbehavior::member_key(&local_status.contact.view, &member)?;
    } else if !member.is_empty() {
        return Err(error::bad_field(
            "member",
            "malformed",
            format!("the alarm {alarm} applies to the whole cluster, not to one member"),
        ));
    }
    if comment.chars().count() > MAX_COMMENT_CHARS || comment.chars().any(char::is_control) {
        let problem = format!("a comment must be one line of at most {MAX_COMMENT_CHARS} characters");
        return Err(error::bad_field("comment", "malformed", problem));
    }
    let acknowledgement =
        Acknowledgement { member, alarm, until_millis, by: hex::encode(operator.as_bytes()), comment };
    let acknowledgements = local_status.acknowledgements.clone();
    let write_result =
        tokio::task::spawn_blocking(move || acknowledgements.set(acknowledgement, clock::now())).await;
    let write_result = write_result.map_err(|_| error::unavailable("the server is shutting down"))?;
    write_result.map_err(error::internal)?;
    Ok(Response::new(AcknowledgeAlarmResponse {}))
}
