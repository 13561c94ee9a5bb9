//! Asks the current servers whether they have signed a next view, or would sign one for this change.
//!
//! A server that signs votes on no later mail, and cannot take that back. So nobody is asked unless a quorum is
//! willing.

use std::collections::BTreeMap;

use fairpost_api::v1::{
    CheckChangeRequest, CheckChangeResponse, CheckStartResponse, EndEpochRequest, NodeStatus, ShareState,
};
use fairpost_node::reconfiguration::next_config_signatures::ConfigSignature;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::quorum::Quorum;
use fairpost_proto::trust::Trust;
use futures::future::join_all;

use super::apply::Error;
use super::server_connections::{ServerConnection, failure_text, request_with_timeout};
use super::signing_request::view_of;

pub(super) const CLOCKS_WERE_AHEAD_ADVICE: &str =
    "wait until then, or, if that is too long, follow the runbook \"The clocks were ahead\"";

/// Whether one server has signed a next view, or would sign one for the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SigningState {
    /// It has shown its signature on the view with this digest, of this change or another.
    Signed(Digest),
    Willing,
    Cancelled,
    Expired,
    /// It stores a mail or an epoch with this future date, and signs no earlier start.
    NotBefore(Timestamp),
    /// It does not answer, or cannot sign at present.
    Unavailable(String),
}

impl SigningState {
    /// A phrase that follows the server's name in a message.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Signed(_) => "has signed a new configuration".into(),
            Self::Willing => "is available".into(),
            Self::Cancelled => "says that the change was cancelled".into(),
            Self::Expired => "says that the change has expired".into(),
            Self::NotBefore(time) => format!("stores a mail or an epoch that is dated {time}"),
            Self::Unavailable(problem) => problem.clone(),
        }
    }
}

pub(super) struct Signer {
    pub(super) name: String,
    pub(super) state: SigningState,
    pub(super) status: Option<NodeStatus>,
    /// The request that it claims to have signed.
    pub(super) signed_request: Option<EndEpochRequest>,
}

/// The answers of all current servers.
pub(super) struct Signers {
    pub(super) members: Vec<Signer>,
    quorum: Quorum,
}

impl Signers {
    /// `servers` are the members of the newest view in their order.
    pub(super) async fn query(trust: &Trust, change: &ApprovedChange, servers: &[ServerConnection]) -> Self {
        let calls = (0..)
            .zip(servers)
            .map(|(member, server)| Box::pin(query_signer(trust.view(), change, member, server)));
        Self { members: join_all(calls).await, quorum: trust.view().quorum() }
    }

    pub(super) fn count(&self, state: &SigningState) -> usize {
        self.members.iter().filter(|signer| signer.state == *state).count()
    }

    pub(super) fn names(&self, predicate: impl Fn(&SigningState) -> bool) -> Vec<&str> {
        self.members
            .iter()
            .filter(|signer| predicate(&signer.state))
            .map(|signer| signer.name.as_str())
            .collect()
    }

    pub(super) fn signed_names(&self) -> Vec<&str> {
        self.names(|state| matches!(state, SigningState::Signed(_)))
    }

    pub(super) fn unavailable_names(&self) -> Vec<&str> {
        self.names(|state| matches!(state, SigningState::Unavailable(_)))
    }

    /// How many servers would give their signature on `view`, or on one that nobody has signed yet.
    pub(super) fn ready_count(&self, view: Option<Digest>) -> usize {
        self.count(&SigningState::Willing) + view.map_or(0, |view| self.count(&SigningState::Signed(view)))
    }

    /// Fails unless a quorum would sign `view`, assuming that `assumed_signers` more servers become available.
    pub(super) fn require_quorum(&self, view: Option<Digest>, assumed_signers: usize) -> Result<(), Error> {
        if self.ready_count(view) + assumed_signers >= self.quorum.q() {
            return Ok(());
        }
        let mut signers_by_view = BTreeMap::<Digest, Vec<&str>>::new();
        for signer in &self.members {
            if let SigningState::Signed(view) = signer.state {
                signers_by_view.entry(view).or_default().push(&signer.name);
            }
        }
        let largest_group = signers_by_view.values().map(Vec::len).max().unwrap_or_default();
        if self.members.len() - self.signed_names().len() + largest_group < self.quorum.q() {
            let groups: Vec<String> = signers_by_view.values().map(|names| names.join(" and ")).collect();
            return Err(Error::SplitSignatures(groups.join(" against ")));
        }
        let mut parts = vec![format!(
            "{} current servers must sign, but only {} can",
            self.quorum.q(),
            self.ready_count(view)
        )];
        let others = self.members.iter().filter(|signer| signer.state != SigningState::Willing);
        parts.extend(others.map(|signer| format!("{} {}", signer.name, signer.state.describe())));
        parts.extend(self.advice(view));
        Err(Error::Blocked(parts.join("; ")))
    }

    fn advice(&self, view: Option<Digest>) -> Option<String> {
        let missing_signers = self.quorum.q() - self.ready_count(view);
        let mut earliest_start_times = Vec::new();
        for signer in &self.members {
            if let SigningState::NotBefore(time) = signer.state {
                earliest_start_times.push(time);
            }
        }
        earliest_start_times.sort_unstable();
        // The earliest date that completes a quorum, so that one server's false date does not count.
        if let Some(time) = earliest_start_times.get(missing_signers - 1) {
            return Some(format!("the next epoch cannot start before {time}: {CLOCKS_WERE_AHEAD_ADVICE}"));
        }
        (self.count(&SigningState::Cancelled) + self.count(&SigningState::Expired) > 0).then(|| {
            let alternative = if self.signed_names().is_empty() { "propose a new change, or " } else { "" };
            format!(
                "{alternative}have the operators sign this change again with `fairpostctl change reinstate`"
            )
        })
    }

    /// Another change, if so many have signed it that this one cannot get a quorum, and that one still can.
    pub(super) fn rival_change(&self, trust: &Trust, change: &ApprovedChange) -> Option<ApprovedChange> {
        let tolerated_missing = self.quorum.n() - self.quorum.q();
        self.members.iter().find_map(|signer| {
            let signed_request = signer.signed_request.as_ref()?;
            let other = ApprovedChange::parse(&signed_request.change).ok()?;
            let is_other = other.agreed(trust).ok()?.digest() != change.change().digest();
            let count = self.count(&SigningState::Signed(view_of(trust, &other, signed_request)?.digest()));
            (is_other && count > tolerated_missing && self.signed_names().len() - count <= tolerated_missing)
                .then_some(other)
        })
    }
}

/// Asks one server for its signing state. An empty `EndEpochRequest` only fetches the signature that the server has
/// already given, with the request for it (`asked`).
async fn query_signer(
    view: &View,
    change: &ApprovedChange,
    member: u16,
    server: &ServerConnection,
) -> Signer {
    let mut epochs = server.epochs_client.clone();
    let mut handover = server.handover_client.clone();
    let (status, signing_response, change_check, start_check) = tokio::join!(
        server.status(),
        epochs.end_epoch(request_with_timeout(EndEpochRequest::default())),
        handover.check_change(request_with_timeout(CheckChangeRequest { change: change.to_bytes() })),
        server.check_start(change),
    );
    let signing_response = signing_response.map(tonic::Response::into_inner).ok();
    let signature =
        signing_response.as_ref().and_then(|response| ConfigSignature::read(view, member, response).ok());
    let state = match (&signature, &status, &change_check.map(tonic::Response::into_inner), &start_check) {
        (Some(signature), ..) => SigningState::Signed(signature.view()),
        (_, Ok(status), Ok(change_check), Ok(start_check)) => {
            state_before_signing(change.change().until(), status, change_check, start_check)
        }
        (_, Err(error), ..) | (_, _, Err(error), _) | (.., Err(error)) => {
            SigningState::Unavailable(failure_text(error))
        }
    };
    let signed_request = signature.and(signing_response).and_then(|response| response.asked);
    Signer { name: server.name.clone(), state, status: status.ok(), signed_request }
}

fn state_before_signing(
    expires_at: Timestamp,
    status: &NodeStatus,
    change_check: &CheckChangeResponse,
    start_check: &CheckStartResponse,
) -> SigningState {
    if change_check.is_cancelled {
        SigningState::Cancelled
    } else if !start_check.is_reinstated && status.server_time_millis / 1000 > expires_at.seconds() {
        SigningState::Expired
    } else if let Some(time) = start_check.not_before_millis.and_then(Timestamp::from_millis) {
        SigningState::NotBefore(time)
    } else if status.share() == ShareState::Working {
        SigningState::Willing
    } else {
        SigningState::Unavailable("says that its key share is unavailable".into())
    }
}

#[cfg(test)]
mod tests {
    use SigningState::{Cancelled, Expired, NotBefore, Signed, Willing};

    use super::*;

    fn refusal(states: [SigningState; 4]) -> Option<String> {
        let signer = |(number, state)| Signer {
            name: format!("n{number}"),
            state,
            status: None,
            signed_request: None,
        };
        let signers =
            Signers { members: (1..).zip(states).map(signer).collect(), quorum: Quorum::new(4, 1).unwrap() };
        signers.require_quorum(Some(Digest::of(b"own")), 0).err().map(|error| error.to_string())
    }

    #[test]
    fn one_unwilling_server_blocks_no_change() {
        let down = SigningState::Unavailable("is down".into());
        for state in [Cancelled, Expired, NotBefore(Timestamp::MAX), Signed(Digest::of(b"other")), down] {
            assert_eq!(refusal([state.clone(), Willing, Willing, Signed(Digest::of(b"own"))]), None);
            assert!(refusal([state.clone(), state, Willing, Willing]).is_some());
        }
    }

    #[test]
    fn each_refusal_comes_with_advice() {
        let signed = |view: &str| Signed(Digest::of(view.as_bytes()));
        let advice = refusal([Cancelled, Expired, signed("own"), signed("own")]).unwrap();
        assert!(advice.contains("change reinstate") && !advice.contains("new change"), "{advice}");
        assert!(refusal([Cancelled, Cancelled, Willing, Willing]).unwrap().contains("propose a new change"));
        let split = refusal(["own", "own", "other", "other"].map(signed)).unwrap();
        assert!(split.contains("disaster recovery") && split.contains("n3 and n4"), "{split}");
        let soon = Timestamp::from_seconds(1000).unwrap();
        let postponed = refusal([Timestamp::MAX, soon, soon, soon].map(NotBefore)).unwrap();
        assert!(postponed.contains(&format!("cannot start before {soon}")), "{postponed}");
    }

    #[test]
    fn a_change_expires_unless_it_is_reinstated() {
        let state = |server_time_millis, is_reinstated| {
            let mut status = NodeStatus { server_time_millis, ..NodeStatus::default() };
            status.set_share(ShareState::Working);
            let start = CheckStartResponse { is_reinstated, not_before_millis: None };
            state_before_signing(
                Timestamp::from_seconds(7).unwrap(),
                &status,
                &CheckChangeResponse::default(),
                &start,
            )
        };
        assert_eq!([state(7999, false), state(8000, false), state(8000, true)], [Willing, Expired, Willing]);
    }
}
