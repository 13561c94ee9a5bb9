//! Counts the answers that can't be verified, and decides when enough servers agree on one. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::quorum::Quorum;
use tonic::Code;

use super::error::{Error, Failure, FailureKind, Rejection};
use super::rejection_reason::Reason;

/// A response that carries no proof, or a failure.
#[derive(Clone, Debug)]
pub(super) enum UnverifiableResponse {
    Undecided,
    Rejected(Rejection),
    Failed(FailureKind, String),
}

/// An unverifiable response that is trusted because enough servers agree on it.
#[derive(Debug)]
pub(super) enum AgreedResponse {
    Undecided,
    /// The code and reason on which the servers agree. Their messages may differ, and any one server may be Byzantine.
    Rejected(Code, Reason),
}

/// The latest response of each server.
pub(super) struct ResponseTally {
    /// `f + 1`: that many rejections include one from an honest server.
    rejection_threshold: usize,
    /// Enough servers to include one that has the verdict, if there is a verdict ([`Quorum::denials`]).
    denial_threshold: usize,
    responses: BTreeMap<usize, UnverifiableResponse>,
    /// The servers that may have received the request.
    maybe_reached: BTreeSet<usize>,
}

impl ResponseTally {
    pub(super) const fn new(quorum: Quorum) -> Self {
        Self {
            rejection_threshold: quorum.f() + 1,
            denial_threshold: quorum.denials(),
            responses: BTreeMap::new(),
            maybe_reached: BTreeSet::new(),
        }
    }

    /// Records the response of the server at `server_index`. Returns it as agreed if enough servers have now given it.
    pub(super) fn record_response(
        &mut self,
        server_index: usize,
        response: UnverifiableResponse,
    ) -> Option<AgreedResponse> {
        let latest = response.clone();
        self.responses.insert(server_index, response);
        let count = self.responses.values().filter(|other| agree(other, &latest)).count();
        match latest {
            UnverifiableResponse::Undecided if count >= self.denial_threshold => {
                Some(AgreedResponse::Undecided)
            }
            UnverifiableResponse::Rejected(Rejection { code, reason, .. })
                if count >= self.threshold_for(&reason) =>
            {
                Some(AgreedResponse::Rejected(code, reason))
            }
            _ => None,
        }
    }

    /// Records that the server at `server_index` may have received the request, regardless of its later responses.
    pub(super) fn record_sent(&mut self, server_index: usize) {
        self.maybe_reached.insert(server_index);
    }

    /// Records that the call timed out during a request to the server at `server_index`. `response` counts only if that
    /// server has no earlier response.
    pub(super) fn record_call_timeout(&mut self, server_index: usize, response: UnverifiableResponse) {
        self.responses.entry(server_index).or_insert(response);
    }

    /// How many servers must reject for this reason. Some reasons imply that there is no verdict, which an honest
    /// server that lags may say wrongly, so these need as many servers as "undecided".
    fn threshold_for(&self, reason: &Reason) -> usize {
        let is_denial =
            fairpost_api::DENIAL_REASONS.iter().any(|name| Reason::parse((*name).into()) == *reason);
        if is_denial { self.denial_threshold } else { self.rejection_threshold }
    }

    /// The indexes of the servers that timed out.
    pub(super) fn timed_out_servers(&self) -> Vec<usize> {
        let is_timeout = |response: &UnverifiableResponse| {
            matches!(response, UnverifiableResponse::Failed(FailureKind::Silent, _))
        };
        self.responses
            .iter()
            .filter(|(_, response)| is_timeout(response))
            .map(|(server_index, _)| *server_index)
            .collect()
    }

    /// The error for a call that timed out. `names` lists the servers' names by index.
    pub(super) fn into_error(self, names: &[&str]) -> Error {
        let required_denials = self.denial_threshold;
        let is_undecided =
            |response: &&UnverifiableResponse| matches!(response, UnverifiableResponse::Undecided);
        let denial_count = self.responses.values().filter(is_undecided).count();
        let failures: Vec<Failure> = self
            .responses
            .into_iter()
            .map(|(server_index, response)| {
                let node = names
                    .get(server_index)
                    .map_or_else(|| server_index.to_string(), |name| (*name).to_owned());
                let (kind, message) = match response {
                    UnverifiableResponse::Undecided => {
                        (FailureKind::Undecided, "reports the mail as undecided".to_owned())
                    }
                    UnverifiableResponse::Rejected(rejection) => (
                        FailureKind::Rejected,
                        format!("rejects the request, but too few other servers agree: {rejection}"),
                    ),
                    UnverifiableResponse::Failed(FailureKind::Unreachable, message)
                        if self.maybe_reached.contains(&server_index) =>
                    {
                        (
                            FailureKind::Silent,
                            format!("{message}; an earlier request to this server got no answer"),
                        )
                    }
                    UnverifiableResponse::Failed(kind, message) => (kind, message),
                };
                Failure { node, fault: kind, message }
            })
            .collect();
        let has_any = |kinds: &[FailureKind]| failures.iter().any(|failure| kinds.contains(&failure.fault));
        if denial_count > 0 {
            Error::NotEnough { needed: required_denials, found: denial_count, failures }
        } else if has_any(&[
            FailureKind::Unavailable,
            FailureKind::Overloaded,
            FailureKind::Broken,
            FailureKind::Rejected,
        ]) {
            Error::NoQuorum { failures }
        } else if has_any(&[FailureKind::Lied]) {
            Error::NotBelieved { failures }
        } else {
            Error::NotReached { failures }
        }
    }
}

/// Whether two responses are the same, ignoring their message texts.
fn agree(a: &UnverifiableResponse, b: &UnverifiableResponse) -> bool {
    match (a, b) {
        (UnverifiableResponse::Undecided, UnverifiableResponse::Undecided) => true,
        (UnverifiableResponse::Rejected(a), UnverifiableResponse::Rejected(b)) => {
            (a.code, &a.reason) == (b.code, &b.reason)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally() -> ResponseTally {
        ResponseTally::new(Quorum::new(4, 1).unwrap())
    }

    fn rejected(reason: &str) -> UnverifiableResponse {
        let message = "no".to_owned();
        UnverifiableResponse::Rejected(Rejection {
            code: Code::FailedPrecondition,
            reason: Reason::parse(reason.to_owned()),
            message,
        })
    }

    #[test]
    fn a_rejection_needs_two_of_four_servers() {
        let mut tally = tally();
        assert!(tally.record_response(0, rejected("CLOCK")).is_none());
        assert!(tally.record_response(0, rejected("CLOCK")).is_none(), "a server counts only once");
        assert!(tally.record_response(1, rejected("LIFETIME")).is_none());
        assert!(matches!(
            tally.record_response(2, rejected("CLOCK")),
            Some(AgreedResponse::Rejected(_, Reason::Clock))
        ));
    }

    #[test]
    fn a_rejection_that_denies_a_verdict_needs_the_denial_threshold() {
        for reason in ["TOO_LATE", "CERTIFICATE", "INVALID"] {
            let mut tally = tally();
            assert!(tally.record_response(0, rejected(reason)).is_none());
            assert!(
                tally.record_response(1, rejected(reason)).is_none(),
                "one may be Byzantine and the other lagging"
            );
            assert!(
                matches!(tally.record_response(2, rejected(reason)), Some(AgreedResponse::Rejected(..))),
                "{reason}"
            );
        }
    }

    #[test]
    fn undecided_needs_the_denial_threshold() {
        let mut tally = tally();
        assert!(tally.record_response(3, UnverifiableResponse::Undecided).is_none());
        assert!(
            tally.record_response(1, UnverifiableResponse::Undecided).is_none(),
            "one may be Byzantine and the other lagging"
        );
        assert!(matches!(
            tally.record_response(0, UnverifiableResponse::Undecided),
            Some(AgreedResponse::Undecided)
        ));
    }

    #[test]
    fn only_a_servers_latest_response_counts() {
        let mut tally = tally();
        assert!(tally.record_response(0, UnverifiableResponse::Undecided).is_none());
        assert!(
            tally
                .record_response(0, UnverifiableResponse::Failed(FailureKind::Silent, "silent".into()))
                .is_none()
        );
        assert!(tally.record_response(1, UnverifiableResponse::Undecided).is_none());
        assert!(tally.record_response(2, UnverifiableResponse::Undecided).is_none());
    }

    #[test]
    fn a_call_timeout_keeps_a_servers_earlier_response() {
        let mut tally = tally();
        tally.record_response(0, UnverifiableResponse::Undecided);
        for index in [0, 1] {
            tally.record_call_timeout(
                index,
                UnverifiableResponse::Failed(FailureKind::Silent, "silent".into()),
            );
        }
        assert_eq!(tally.timed_out_servers(), [1]);
    }

    #[test]
    fn errors_distinguish_unreachable_no_quorum_and_invalid_responses() {
        let error_for = |fault| {
            let mut tally = tally();
            tally
                .record_response(0, UnverifiableResponse::Failed(FailureKind::Unreachable, "refused".into()));
            tally.record_response(1, UnverifiableResponse::Failed(fault, "why".into()));
            tally.into_error(&["n1", "n2"])
        };
        assert!(matches!(error_for(FailureKind::Silent), Error::NotReached { .. }));
        assert!(matches!(error_for(FailureKind::Unavailable), Error::NoQuorum { .. }));
        assert!(matches!(error_for(FailureKind::Lied), Error::NotBelieved { .. }));
        let mut tally = tally();
        tally.record_response(2, UnverifiableResponse::Undecided);
        assert!(matches!(tally.into_error(&["n1"]), Error::NotEnough { needed: 3, found: 1, .. }));
        assert_eq!(
            error_for(FailureKind::Silent).to_string(),
            "no server could be reached: n1: refused; n2: why"
        );
    }
}
