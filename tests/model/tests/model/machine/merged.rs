//! The merged model: the reduced model with equivalent states merged. It scales to many rounds, but checks only the
//! property "never two tokens".
//!
//! - A round whose verdict no quorum certificate dictates may have any verdict, regardless of receipts. This
//!   over-approximates the protocol.
//! - Once a round has a certificate, it cannot get another; nor can it get one when too few members may still vote.
//!   From then on it is irrelevant who voted in it, and which statements opened it.
//! - Once `q` members have acknowledged a certificate, every member may give its share on it. Once `q` acknowledgements
//!   have become impossible, no member ever does.
//! - A member's statements report only its highest certificate. It can rebuild the others from the votes.

use super::rules::Change;
use super::state::{EXPIRED, HONEST, PerRound, State, Statement};
use super::{Machine, Rule};

/// The placeholder for a statement whose content no longer matters.
const IRRELEVANT_STATEMENT: Statement = Statement::new((0, 0), true);

impl Machine {
    /// Creates the merged model with two interchangeable verdicts. A third verdict marks rounds without a certificate.
    pub(crate) fn merged(rounds: u8, changes: &'static [Change]) -> Self {
        let mut machine = Self::new(rounds, 2, changes).with_properties(&[Rule::OneToken]);
        (machine.reduced, machine.merged) = (true, true);
        machine.rules.ignore_receipts();
        machine
    }

    /// Normalizes `state`, so that states with the same possible outcomes become equal.
    pub(crate) fn merge(&self, state: &mut State) {
        let (rules, quorum) = (&self.rules, self.rules.quorum());
        for round in 1..=rules.rounds() {
            let count_able = |state: &State, has_signed: &dyn Fn(usize) -> bool| {
                (0..HONEST)
                    .filter(|index| !has_signed(*index) && state.members[*index].witness.promised() <= round)
                    .count()
            };
            let remaining = count_able(state, &|index| state.members[index].witness.voted.get(round) != 0);
            let certified = rules.verdicts().iter().find(|verdict| state.votes(round, *verdict) >= quorum);
            if certified.is_none()
                && rules.verdicts().iter().any(|verdict| state.votes(round, verdict) + remaining >= quorum)
            {
                continue;
            }
            let verdict = certified.unwrap_or(EXPIRED);
            let acknowledged = state.acknowledgements(round, verdict);
            let remaining =
                count_able(state, &|index| state.members[index].witness.acknowledged.get(round) != 0);
            for member in &mut state.members {
                let witness = &mut member.witness;
                witness.voted.set(round, verdict);
                if witness.stated(round).is_present() {
                    witness.state(round, IRRELEVANT_STATEMENT);
                }
                if certified.is_none() || acknowledged + remaining < quorum {
                    witness.acknowledged.set(round, 0);
                } else if acknowledged >= quorum {
                    witness.acknowledged.set(round, verdict);
                }
            }
        }
        for member in &mut state.members {
            let (round, verdict) = member.witness.highest();
            member.witness.certified = PerRound::default();
            if round != 0 {
                member.witness.certified.set(round, verdict);
            }
        }
    }
}
