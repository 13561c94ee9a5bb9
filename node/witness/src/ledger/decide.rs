//! The rule that decides a command's effect on an exchange.

use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::evidence::VerifiedEvidence;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Timestamp, Verdict};

/// The effect of a command on an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandDecision {
    /// The exchange gets its verdict, recorded in this leaf.
    Decided(Leaf),
    /// The exchange already has this verdict, and keeps it.
    AlreadyDecided(Verdict),
    /// The receipt was ordered at or after the deadline.
    TooLate { expires: Timestamp },
    /// The expiry was ordered before the end of the grace period.
    TooEarly { grace_end: Timestamp },
}

/// Decides a verified command at the time of its entry. `recorded_verdict` is the exchange's existing verdict, if any.
pub(crate) fn decide(
    parameters: &Parameters,
    recorded_verdict: Option<Verdict>,
    command: &VerifiedEvidence,
    time: Timestamp,
) -> CommandDecision {
    if let Some(verdict) = recorded_verdict {
        return CommandDecision::AlreadyDecided(verdict);
    }
    let expires = command.terms().expires;
    let grace_end = expires.plus(parameters.grace);
    match command.verdict {
        Verdict::Released if time >= expires => CommandDecision::TooLate { expires },
        Verdict::Expired if time < grace_end => CommandDecision::TooEarly { grace_end },
        verdict => CommandDecision::Decided(Leaf {
            exchange: command.exchange,
            round: VotingRound::FIRST,
            verdict,
            time,
            nro: command.nro.digest(),
            evidence: command.evidence,
        }),
    }
}
