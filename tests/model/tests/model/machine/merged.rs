//! The reduced machine, with states as one that differ in nothing that can still matter: for many rounds, and for
//! "never two tokens" alone.
//!
//! - A round that no certificate decides may have any verdict, whatever receipts there are. That is more than can
//!   happen.
//! - Once a round has a certificate, no other can come about in it; nor can one where too few are left that may vote.
//!   From then on it does not matter who voted there, and what opened it.
//! - Once `q` members have acknowledged a certificate, all may share on it; where no `q` can any more, nobody ever
//!   does.
//! - Of its certificates a member states the highest. It can have the others again from the votes.

use super::rules::Change;
use super::state::{EXPIRED, HONEST, PerRound, State, Statement};
use super::{Machine, Rule};

/// Says nothing that matters.
const ANY: Statement = Statement::new((0, 0), true);

impl Machine {
    /// Two verdicts, which are as good as each other: the mark for rounds without a certificate is a third.
    pub(crate) fn merged(rounds: u8, changes: &'static [Change]) -> Self {
        let mut machine = Self::new(rounds, 2, changes).must(&[Rule::OneToken]);
        (machine.reduced, machine.merged) = (true, true);
        machine.rules.ignore_receipts();
        machine
    }

    /// Makes all states one that have the same ends.
    pub(crate) fn merge(&self, state: &mut State) {
        let (rules, quorum) = (&self.rules, self.rules.quorum());
        for round in 1..=rules.rounds() {
            let may = |state: &State, done: &dyn Fn(usize) -> bool| {
                (0..HONEST)
                    .filter(|place| !done(*place) && state.members[*place].witness.promised() <= round)
                    .count()
            };
            let left = may(state, &|place| state.members[place].witness.voted.get(round) != 0);
            let certified = rules.verdicts().iter().find(|verdict| state.votes(round, *verdict) >= quorum);
            if certified.is_none()
                && rules.verdicts().iter().any(|verdict| state.votes(round, verdict) + left >= quorum)
            {
                continue;
            }
            let verdict = certified.unwrap_or(EXPIRED);
            let acknowledged = state.acknowledgements(round, verdict);
            let left = may(state, &|place| state.members[place].witness.acknowledged.get(round) != 0);
            for member in &mut state.members {
                let witness = &mut member.witness;
                witness.voted.set(round, verdict);
                if witness.stated(round).is_there() {
                    witness.state(round, ANY);
                }
                if certified.is_none() || acknowledged + left < quorum {
                    witness.acknowledged.set(round, 0);
                } else if acknowledged >= quorum {
                    witness.acknowledged.set(round, verdict);
                }
            }
        }
        for member in &mut state.members {
            let (round, verdict) = member.witness.highest();
            member.witness.held = PerRound::default();
            if round != 0 {
                member.witness.held.set(round, verdict);
            }
        }
    }
}
