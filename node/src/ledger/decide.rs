//! What a command does to an exchange: the whole rule, in one function.

use fairpost_proto::cluster_view::Parameters;
use fairpost_proto::evidence::VerifiedEvidence;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::verdict_leaf::{Leaf, VotingRound};

/// What a command does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandDecision {
    /// The exchange gets its verdict: this leaf.
    Decided(Leaf),
    /// It has one already, which stands.
    Stands(Verdict),
    /// The receipt was ordered at or after the deadline.
    TooLate { expires: Timestamp },
    /// The expiry was ordered before deadline and grace had passed.
    TooEarly {
        /// Deadline and grace.
        due: Timestamp,
    },
}

/// Decides a command whose signatures hold, at the time of its entry, on an exchange with this standing verdict.
pub fn decide(
    parameters: &Parameters,
    standing: Option<Verdict>,
    command: &VerifiedEvidence,
    time: Timestamp,
) -> CommandDecision {
    if let Some(verdict) = standing {
        return CommandDecision::Stands(verdict);
    }
    let expires = command.terms().expires;
    let due = expires.plus(parameters.grace);
    match command.verdict {
        Verdict::Released if time >= expires => CommandDecision::TooLate { expires },
        Verdict::Expired if time < due => CommandDecision::TooEarly { due },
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
