//! The known counterexamples, which the example `model` prints and draws. Each names the changed rule, the violated
//! property and the size of model that it requires.

use std::collections::HashSet;

use stateright::{Checker as _, HasDiscoveries, Model as _, Path};

use super::fair::Logs;
use super::rules::Change;
use super::state::{RELEASED, State, WITHDRAWN};
use super::trace::{Trace, Way, tell};
use super::{Machine, Rule, Step};

/// A change to the rules, and the violation that it causes.
pub(crate) struct Known {
    /// The diagram's file name, without the extension.
    pub(crate) name: &'static str,
    /// The diagram's title.
    pub(crate) title: &'static str,
    pub(crate) changes: &'static [Change],
    /// The violated property.
    pub(crate) breaks: Rule,
    /// The number of voting rounds that the counterexample requires.
    pub(crate) rounds: u8,
    /// Which logs the honest members may be left with.
    pub(crate) logs: Logs,
    /// Whether to use the reduced model, in which certificates, acknowledgements, shares and tokens are not separate
    /// steps.
    pub(crate) reduced: bool,
    /// The steps to the violation, if it is too deep for a search that keeps the detail needed for a trace; otherwise
    /// empty. Which member takes each step is still searched for.
    pub(crate) way: &'static [Step],
}

const fn left_out(
    name: &'static str,
    changes: &'static [Change],
    title: &'static str,
    breaks: Rule,
    rounds: u8,
) -> Known {
    Known { name, title, changes, breaks, rounds, logs: Logs::Kept, reduced: false, way: &[] }
}

const UNPROVED: &[Change] = &[Change::NoCertificates];
const UNPROMISED: &[Change] = &[Change::NoPromises];
const HIDDEN: &[Change] = &[Change::NoHighest];
const UNACKNOWLEDGED: &[Change] = &[Change::NoAcknowledgements];
const SUFFICING: &[Change] = &[Change::PromisesSuffice];
const SMALL: &[Change] = &[Change::SmallQuorum];
const LOST: &[Change] = &[Change::StoreLost];
const FOLLOWING: &[Change] = &[Change::SharesFollowVotes];
const SILENT: &[Change] = &[Change::SilentHolder];
const KEPT_BACK: &[Change] = &[Change::NoHandOver];

/// Shares for one verdict come from rounds 1 and 3, those for the other from 2 and 4: each round is opened by whoever
/// does not know of the one before it.
const FOUR_ROUNDS: &[Step] = &[
    Step::Vote(1, RELEASED),
    Step::Vote(1, RELEASED),
    Step::Promise(2, (0, 0), true, true),
    Step::Promise(2, (0, 0), false, true),
    Step::Vote(2, WITHDRAWN),
    Step::Vote(2, WITHDRAWN),
    Step::Promise(3, (1, RELEASED), false, true),
    Step::Promise(3, (0, 0), true, true),
    Step::Vote(3, RELEASED),
    Step::Vote(3, RELEASED),
    Step::Promise(4, (2, WITHDRAWN), false, true),
    Step::Promise(4, (1, RELEASED), false, true),
    Step::Vote(4, WITHDRAWN),
    Step::Vote(4, WITHDRAWN),
];

pub(crate) const ALL: [Known; 12] = [
    left_out("no-certificates-proof", UNPROVED, "Shares without certificates: no proof", Rule::Proof, 1),
    left_out("no-certificates", UNPROVED, "Shares without certificates: two tokens", Rule::OneToken, 2),
    left_out("no-promises", UNPROMISED, "Promises that bind nobody", Rule::OneToken, 2),
    left_out("no-highest", HIDDEN, "Statements without certificates", Rule::OneToken, 2),
    Known {
        reduced: true,
        ..left_out(
            "no-acknowledgements",
            UNACKNOWLEDGED,
            "Later rounds without acknowledgements",
            Rule::OneToken,
            3,
        )
    },
    Known {
        way: FOUR_ROUNDS,
        reduced: true,
        ..left_out("promises-suffice", SUFFICING, "Promises in place of acknowledgements", Rule::OneToken, 4)
    },
    left_out("small-quorum", SMALL, "A quorum of two", Rule::OneToken, 2),
    left_out("store-lost", LOST, "A witness store that is lost", Rule::OneToken, 1),
    left_out("shares-follow-votes", FOLLOWING, "No share after another vote", Rule::Live, 2),
    left_out("no-hand-over", KEPT_BACK, "Tokens that are kept back", Rule::Everywhere, 2),
    Known {
        reduced: true,
        ..left_out("token-at-one", SILENT, "A token that stays with one", Rule::Everywhere, 3)
    },
    Known { logs: Logs::CutBack, ..left_out("branch-undone", &[], "A branch that is undone", Rule::Live, 3) },
];

impl Known {
    /// Returns the shortest counterexample, or the one given in `way`, and the number of states explored. Returns
    /// `None` if the property is not violated.
    pub(crate) fn find(&self) -> Option<(Trace, usize)> {
        let machine = || {
            let mut machine = Machine::new(self.rounds, 2, self.changes).must(&[self.breaks]);
            (machine.logs, machine.reduced) = (self.logs, self.reduced);
            machine
        };
        if !self.way.is_empty() {
            let (path, states) = follow(&machine(), self.breaks, self.way)?;
            return Some((tell(&machine(), self.breaks, path), states));
        }
        // With one thread: others would find other traces of the same length.
        let checker = machine().checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();
        let path = checker.discovery(self.breaks.name())?;
        Some((tell(&machine(), self.breaks, path), checker.unique_state_count()))
    }
}

/// A path of these steps to where a rule does not hold, and how many states it took to find it.
fn follow(machine: &Machine, rule: Rule, way: &[Step]) -> Option<(Way, usize)> {
    let mut seen = HashSet::new();
    let mut reached = vec![(State::default(), Vec::new())];
    for step in way {
        let mut next = Vec::new();
        for (state, steps) in reached {
            let mut may = Vec::new();
            machine.actions(&state, &mut may);
            for action in may.into_iter().filter(|(_, may)| may == step) {
                let after = machine.next_state(&state, action)?;
                if seen.insert(after.clone()) {
                    next.push((after, [steps.as_slice(), &[action]].concat()));
                }
            }
        }
        reached = next;
    }
    let (_, steps) = reached.into_iter().find(|(state, _)| !machine.holds(rule, state))?;
    Some((Path::from_actions(machine, State::default(), &steps)?, seen.len()))
}
