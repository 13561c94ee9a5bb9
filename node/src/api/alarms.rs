//! Acknowledging alarms, on an operator's request.

use fairpost_api::v1::{AcknowledgeAlarmRequest, AcknowledgeAlarmResponse};
use tonic::{Request, Response};

use super::auth::Authenticator;
use super::error::GrpcResult;
use super::{error, misbehavior};
use crate::host::clock;
use crate::telemetry::LocalStatus;
use crate::telemetry::alarm_acknowledgements::Acknowledgement;
use crate::telemetry::cluster_health::AlarmKind;

/// The longest comment, in characters.
const COMMENT: usize = 200;

/// Records an operator's acknowledgement of an alarm. Members may not call this: they could silence their own alarms.
pub(super) async fn acknowledge(
    gate: &Authenticator,
    own: &LocalStatus,
    request: Request<AcknowledgeAlarmRequest>,
) -> GrpcResult<AcknowledgeAlarmResponse> {
    let by = gate.operator_alone(&request)?;
    let AcknowledgeAlarmRequest { member, alarm, until_millis, comment } = request.into_inner();
    let kind = AlarmKind::parse(&alarm).ok_or_else(|| {
        let words = AlarmKind::ALL.map(AlarmKind::word).join(", ");
        error::bad_field("alarm", "malformed", format!("unknown alarm kind {alarm:?}; the kinds are {words}"))
    })?;
    if kind.is_members() {
        misbehavior::member(&own.contact.view, &member)?;
    } else if !member.is_empty() {
        return Err(error::bad_field(
            "member",
            "malformed",
            format!("the alarm {alarm} applies to the whole cluster, not to one member"),
        ));
    }
    if comment.chars().count() > COMMENT || comment.chars().any(char::is_control) {
        let problem = format!("a comment must be one line of at most {COMMENT} characters");
        return Err(error::bad_field("comment", "malformed", problem));
    }
    let known = Acknowledgement { member, alarm, until_millis, by: hex::encode(by.as_bytes()), comment };
    let kept = own.acknowledgements.clone();
    let written = tokio::task::spawn_blocking(move || kept.set(known, clock::now())).await;
    let written = written.map_err(|_| error::unavailable("the server is shutting down"))?;
    written.map_err(error::internal)?;
    Ok(Response::new(AcknowledgeAlarmResponse {}))
}
