//! A member's status response, sanitized and limited in size.

use std::error::Error as _;
use std::time::Duration;

use fairpost_api::tls::connect_error;
use fairpost_api::v1::{NodeConditions, NodeStatus};
use fairpost_proto::ids::Timestamp;

use super::LogPosition;

const MAX_REASON_CHARS: usize = 400;
/// The longest name or version that is shown, in characters.
const MAX_NAME_CHARS: usize = 64;
/// No view has more members.
const MAX_MEMBERS: usize = 64;
/// The most conditions that are shown of one member.
const MAX_CONDITIONS: usize = 32;
const VALID_ROLES: [&str; 5] = ["leader", "follower", "candidate", "learner", "shutdown"];

/// A status query to one member, with its response or the reason why there is none.
#[derive(Clone, Debug)]
pub struct StatusQuery {
    pub name: String,
    pub address: String,
    pub outcome: Result<StatusResponse, String>,
}

#[derive(Clone, Debug)]
pub struct StatusResponse {
    pub status: NodeStatus,
    /// How far its clock is ahead of this machine's, in milliseconds, half the round trip assumed each way.
    pub clock_offset_millis: i64,
    pub round_trip: Duration,
    /// `None` until [`Self::with_conditions`] adds them.
    pub conditions: Option<NodeConditions>,
    /// How far it had applied the log one allowed skew ago, if it reports that.
    pub overdue_position: Option<LogPosition>,
}

impl StatusResponse {
    /// Wraps a member's response to a query sent at the local time `sent_at`. Its text fields are truncated and
    /// sanitized.
    pub fn new(mut status: NodeStatus, sent_at: Timestamp, round_trip: Duration) -> Self {
        let clock_offset_millis = clock_offset(sent_at.millis(), round_trip, status.server_time_millis);
        status.name = sanitize(&status.name, MAX_NAME_CHARS);
        status.version = sanitize(&status.version, MAX_NAME_CHARS);
        status.leader = sanitize(&status.leader, MAX_NAME_CHARS);
        status.not_ready_because = sanitize(&status.not_ready_because, MAX_REASON_CHARS);
        if !VALID_ROLES.contains(&status.role.as_str()) {
            status.role = "unknown".into();
        }
        status.evidence_log_root.truncate(32);
        status.blamed.truncate(MAX_MEMBERS);
        for name in &mut status.blamed {
            *name = sanitize(name, MAX_NAME_CHARS);
        }
        Self { status, clock_offset_millis, round_trip, conditions: None, overdue_position: None }
    }

    /// Adds the member's answer to `GetConditions`, truncated and sanitized.
    ///
    /// # Errors
    ///
    /// If that call has failed.
    pub fn with_conditions(
        self,
        response: Result<tonic::Response<NodeConditions>, tonic::Status>,
    ) -> Result<Self, tonic::Status> {
        let (metadata, mut reported, _) = response?.into_parts();
        reported.conditions.truncate(MAX_CONDITIONS);
        reported
            .conditions
            .iter_mut()
            .for_each(|condition| condition.text = sanitize(&condition.text, MAX_REASON_CHARS));
        reported.unreachable.truncate(MAX_MEMBERS);
        reported.unreachable.iter_mut().for_each(|name| *name = sanitize(name, MAX_NAME_CHARS));
        Ok(Self {
            conditions: Some(reported),
            overdue_position: LogPosition::read_overdue(&metadata),
            ..self
        })
    }
}

/// How far the server's clock is ahead, assuming that it was read half-way through the round trip.
fn clock_offset(sent_millis: u64, round_trip: Duration, server_millis: u64) -> i64 {
    let half_round_trip = u64::try_from(round_trip.as_millis() / 2).unwrap_or(u64::MAX);
    let local_millis = sent_millis.saturating_add(half_round_trip);
    let distance = i64::try_from(server_millis.abs_diff(local_millis)).unwrap_or(i64::MAX);
    if server_millis >= local_millis { distance } else { -distance }
}

/// Truncates untrusted text to `max_chars` characters, and replaces those that could control a terminal or change the
/// text direction.
pub(in crate::telemetry) fn sanitize(text: &str, max_chars: usize) -> String {
    let is_unsafe = |char: char| {
        char.is_control()
            || matches!(char, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
    };
    let mut sanitized: String =
        text.chars().take(max_chars).map(|char| if is_unsafe(char) { '\u{FFFD}' } else { char }).collect();
    if text.chars().nth(max_chars).is_some() {
        sanitized.push('…');
    }
    sanitized
}

/// Why a call failed, in a line.
pub fn explain(status: &tonic::Status) -> String {
    let problem = match connect_error(status) {
        Some(_) => status.message().to_owned(),
        None if status.code() == tonic::Code::Unimplemented => {
            "the server does not support this call: its version differs from this program's, or it has no data yet"
                .to_owned()
        }
        None => match (status.message(), status.source()) {
            ("", None) => status.code().description().to_owned(),
            ("", Some(source)) => source.to_string(),
            (message, _) => message.to_owned(),
        },
    };
    sanitize(&problem, MAX_REASON_CHARS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_allows_for_half_the_round_trip() {
        let trip = Duration::from_millis(10);
        assert_eq!(clock_offset(1_000, trip, 1_005), 0);
        assert_eq!(clock_offset(1_000, trip, 3_005), 2_000);
        assert_eq!(clock_offset(10_000, trip, 9_005), -1_000);
        assert_eq!(clock_offset(0, trip, u64::MAX), i64::MAX);
    }

    #[test]
    fn a_hostile_nodes_text_is_truncated_and_sanitized() {
        let status = NodeStatus {
            version: "\u{1b}[2J".repeat(1000),
            role: "king".into(),
            leader: "\u{202e}1n".into(),
            not_ready_because: "é".repeat(10_000),
            evidence_log_root: vec![7; 4096],
            blamed: vec!["n1\n".repeat(1000); 1000],
            server_time_millis: u64::MAX,
            ..NodeStatus::default()
        };
        let status = StatusResponse::new(status, Timestamp::EPOCH, Duration::ZERO).status;
        assert_eq!(status.version.chars().count(), MAX_NAME_CHARS + 1);
        assert!(!status.version.contains('\u{1b}'), "{:?}", status.version);
        assert_eq!((status.role.as_str(), status.leader.as_str()), ("unknown", "\u{FFFD}1n"));
        assert_eq!(status.not_ready_because, format!("{}…", "é".repeat(MAX_REASON_CHARS)));
        assert_eq!((status.evidence_log_root.len(), status.blamed.len()), (32, MAX_MEMBERS));
        assert!(
            status
                .blamed
                .iter()
                .all(|name| !name.contains('\n') && name.chars().count() <= MAX_NAME_CHARS + 1)
        );
    }
}
