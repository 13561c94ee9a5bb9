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
    enough: usize,
    /// Enough servers to include one that has the verdict, if there is a verdict ([`Quorum::denials`]).
    denials: usize,
    said: BTreeMap<usize, UnverifiableResponse>,
    /// The servers that may have received the request.
    sent: BTreeSet<usize>,
}

impl ResponseTally {
    pub(super) const fn new(quorum: Quorum) -> Self {
        Self {
            enough: quorum.f() + 1,
            denials: quorum.denials(),
            said: BTreeMap::new(),
            sent: BTreeSet::new(),
        }
    }

    /// Records the response of the server at `place`. Returns it as agreed if enough servers have now given it.
    pub(super) fn hear(&mut self, place: usize, said: UnverifiableResponse) -> Option<AgreedResponse> {
        let heard = said.clone();
        self.said.insert(place, said);
        let count = self.said.values().filter(|other| agree(other, &heard)).count();
        match heard {
            UnverifiableResponse::Undecided if count >= self.denials => Some(AgreedResponse::Undecided),
            UnverifiableResponse::Rejected(Rejection { code, reason, .. })
                if count >= self.needed(&reason) =>
            {
                Some(AgreedResponse::Rejected(code, reason))
            }
            _ => None,
        }
    }

    /// Records that the server at `place` may have received the request, regardless of its later responses.
    pub(super) fn sent(&mut self, place: usize) {
        self.sent.insert(place);
    }

    /// Records that the call timed out during a request to the server at `place`. `said` counts only if that server has
    /// no earlier response.
    pub(super) fn cut_off(&mut self, place: usize, said: UnverifiableResponse) {
        self.said.entry(place).or_insert(said);
    }

    /// How many servers must reject for this reason.
    fn needed(&self, reason: &Reason) -> usize {
        let is_denial =
            fairpost_api::DENIAL_REASONS.iter().any(|name| Reason::parse((*name).into()) == *reason);
        if is_denial { self.denials } else { self.enough }
    }

    /// The indexes of the servers that timed out.
    pub(super) fn silent(&self) -> Vec<usize> {
        let silent = |said: &UnverifiableResponse| {
            matches!(said, UnverifiableResponse::Failed(FailureKind::Silent, _))
        };
        self.said.iter().filter(|(_, said)| silent(said)).map(|(place, _)| *place).collect()
    }

    /// The error for a call that timed out. `names` lists the servers' names by index.
    pub(super) fn give_up(self, names: &[&str]) -> Error {
        let (needed, undecided) =
            (self.denials, |said: &&UnverifiableResponse| matches!(said, UnverifiableResponse::Undecided));
        let found = self.said.values().filter(undecided).count();
        let failures: Vec<Failure> = self
            .said
            .into_iter()
            .map(|(place, said)| {
                let node = names.get(place).map_or_else(|| place.to_string(), |name| (*name).to_owned());
                let (fault, message) = match said {
                    UnverifiableResponse::Undecided => {
                        (FailureKind::Undecided, "reports the mail as undecided".to_owned())
                    }
                    UnverifiableResponse::Rejected(rejection) => (
                        FailureKind::Rejected,
                        format!("rejects the request, but too few other servers agree: {rejection}"),
                    ),
                    UnverifiableResponse::Failed(FailureKind::Unreachable, message)
                        if self.sent.contains(&place) =>
                    {
                        (
                            FailureKind::Silent,
                            format!("{message}; an earlier request to this server got no answer"),
                        )
                    }
                    UnverifiableResponse::Failed(fault, message) => (fault, message),
                };
                Failure { node, fault, message }
            })
            .collect();
        let any = |faults: &[FailureKind]| failures.iter().any(|failure| faults.contains(&failure.fault));
        if found > 0 {
            Error::NotEnough { needed, found, failures }
        } else if any(&[
            FailureKind::Unavailable,
            FailureKind::Overloaded,
            FailureKind::Broken,
            FailureKind::Rejected,
        ]) {
            Error::NoQuorum { failures }
        } else if any(&[FailureKind::Lied]) {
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
    fn one_liar_is_not_believed_and_two_of_four_are_enough() {
        let mut tally = tally();
        assert!(tally.hear(0, rejected("CLOCK")).is_none());
        assert!(tally.hear(0, rejected("CLOCK")).is_none(), "one node is one voice, however often it speaks");
        assert!(tally.hear(1, rejected("LIFETIME")).is_none());
        assert!(matches!(tally.hear(2, rejected("CLOCK")), Some(AgreedResponse::Rejected(_, Reason::Clock))));
    }

    #[test]
    fn what_a_node_says_that_lacks_the_verdict_is_believed_when_no_holder_can_be_left_out() {
        for reason in ["TOO_LATE", "CERTIFICATE", "INVALID"] {
            let mut tally = tally();
            assert!(tally.hear(0, rejected(reason)).is_none());
            assert!(tally.hear(1, rejected(reason)).is_none(), "a liar, and an honest one that is behind");
            assert!(
                matches!(tally.hear(2, rejected(reason)), Some(AgreedResponse::Rejected(..))),
                "{reason}"
            );
        }
    }

    #[test]
    fn undecided_is_believed_when_no_holder_of_a_verdict_can_be_left_out() {
        let mut tally = tally();
        assert!(tally.hear(3, UnverifiableResponse::Undecided).is_none());
        assert!(
            tally.hear(1, UnverifiableResponse::Undecided).is_none(),
            "a liar, and an honest one that is behind"
        );
        assert!(matches!(tally.hear(0, UnverifiableResponse::Undecided), Some(AgreedResponse::Undecided)));
    }

    #[test]
    fn who_takes_its_word_back_counts_no_more() {
        let mut tally = tally();
        assert!(tally.hear(0, UnverifiableResponse::Undecided).is_none());
        assert!(tally.hear(0, UnverifiableResponse::Failed(FailureKind::Silent, "silent".into())).is_none());
        assert!(tally.hear(1, UnverifiableResponse::Undecided).is_none());
        assert!(tally.hear(2, UnverifiableResponse::Undecided).is_none());
    }

    #[test]
    fn who_is_asked_again_when_time_runs_out_has_said_what_it_said() {
        let mut tally = tally();
        tally.hear(0, UnverifiableResponse::Undecided);
        for place in [0, 1] {
            tally.cut_off(place, UnverifiableResponse::Failed(FailureKind::Silent, "silent".into()));
        }
        assert_eq!(tally.silent(), [1]);
    }

    #[test]
    fn the_error_tells_nobody_there_from_no_quorum_and_from_liars() {
        let failed = |fault| {
            let mut tally = tally();
            tally.hear(0, UnverifiableResponse::Failed(FailureKind::Unreachable, "refused".into()));
            tally.hear(1, UnverifiableResponse::Failed(fault, "why".into()));
            tally.give_up(&["n1", "n2"])
        };
        assert!(matches!(failed(FailureKind::Silent), Error::NotReached { .. }));
        assert!(matches!(failed(FailureKind::Unavailable), Error::NoQuorum { .. }));
        assert!(matches!(failed(FailureKind::Lied), Error::NotBelieved { .. }));
        let mut tally = tally();
        tally.hear(2, UnverifiableResponse::Undecided);
        assert!(matches!(tally.give_up(&["n1"]), Error::NotEnough { needed: 3, found: 1, .. }));
        assert_eq!(
            failed(FailureKind::Silent).to_string(),
            "no server could be reached: n1: refused; n2: why"
        );
    }
}
