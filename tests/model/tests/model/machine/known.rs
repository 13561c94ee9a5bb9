//! The known counterexamples, which the example `model` prints and draws. Each names the changed rule, the violated
//! property and the size of model that it requires.

use std::collections::HashSet;

use stateright::{Checker as _, HasDiscoveries, Model as _, Path};

use super::fair::Logs;
use super::rules::Change;
use super::state::{RELEASED, State, WITHDRAWN};
use super::trace::{ModelPath, Trace, describe};
use super::{Machine, Rule, Step};

/// A change to the rules, and the violation that it causes.
pub(crate) struct Counterexample {
    /// The diagram's file name, without the extension.
    pub(crate) name: &'static str,
    /// The diagram's title.
    pub(crate) title: &'static str,
    pub(crate) changes: &'static [Change],
    /// The violated property.
    pub(crate) violates: Rule,
    /// The number of voting rounds that the counterexample requires.
    pub(crate) rounds: u8,
    /// Which logs the honest members may be left with.
    pub(crate) logs: Logs,
    /// Whether to use the reduced model, in which certificates, acknowledgements, shares and tokens are not separate
    /// steps.
    pub(crate) reduced: bool,
    /// The steps to the violation, if it is too deep for a search that keeps the detail needed for a trace; otherwise
    /// empty. Which member takes each step is still searched for.
    pub(crate) script: &'static [Step],
}

const fn counterexample(
    name: &'static str,
    changes: &'static [Change],
    title: &'static str,
    violates: Rule,
    rounds: u8,
) -> Counterexample {
    Counterexample { name, title, changes, violates, rounds, logs: Logs::Kept, reduced: false, script: &[] }
}

const NO_CERTIFICATES: &[Change] = &[Change::NoCertificates];
const NO_PROMISES: &[Change] = &[Change::NoPromises];
const NO_HIGHEST: &[Change] = &[Change::NoHighest];
const NO_ACKNOWLEDGEMENTS: &[Change] = &[Change::NoAcknowledgements];
const PROMISES_SUFFICE: &[Change] = &[Change::PromisesSuffice];
const SMALL_QUORUM: &[Change] = &[Change::SmallQuorum];
const STORE_LOST: &[Change] = &[Change::StoreLost];
const SHARES_FOLLOW_VOTES: &[Change] = &[Change::SharesFollowVotes];
const SILENT_HOLDER: &[Change] = &[Change::SilentHolder];
const NO_HAND_OVER: &[Change] = &[Change::NoHandOver];

/// Shares for one verdict come from rounds 1 and 3, and those for the other from rounds 2 and 4: each round is opened
/// with the statements of members that lack the previous round's certificate.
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

pub(crate) const ALL: [Counterexample; 12] = [
    counterexample(
        "no-certificates-proof",
        NO_CERTIFICATES,
        "Shares without certificates: no proof",
        Rule::Proof,
        1,
    ),
    counterexample(
        "no-certificates",
        NO_CERTIFICATES,
        "Shares without certificates: two tokens",
        Rule::OneToken,
        2,
    ),
    counterexample("no-promises", NO_PROMISES, "Promises that bind nobody", Rule::OneToken, 2),
    counterexample("no-highest", NO_HIGHEST, "Statements without certificates", Rule::OneToken, 2),
    Counterexample {
        reduced: true,
        ..counterexample(
            "no-acknowledgements",
            NO_ACKNOWLEDGEMENTS,
            "Later rounds without acknowledgements",
            Rule::OneToken,
            3,
        )
    },
    Counterexample {
        script: FOUR_ROUNDS,
        reduced: true,
        ..counterexample(
            "promises-suffice",
            PROMISES_SUFFICE,
            "Promises in place of acknowledgements",
            Rule::OneToken,
            4,
        )
    },
    counterexample("small-quorum", SMALL_QUORUM, "A quorum of two", Rule::OneToken, 2),
    counterexample("store-lost", STORE_LOST, "A witness store that is lost", Rule::OneToken, 1),
    counterexample("shares-follow-votes", SHARES_FOLLOW_VOTES, "No share after another vote", Rule::Live, 2),
    counterexample("no-hand-over", NO_HAND_OVER, "Tokens that are kept back", Rule::Everywhere, 2),
    Counterexample {
        reduced: true,
        ..counterexample("token-at-one", SILENT_HOLDER, "A token that stays with one", Rule::Everywhere, 3)
    },
    Counterexample {
        logs: Logs::CutBack,
        ..counterexample("branch-undone", &[], "A branch that is undone", Rule::Live, 3)
    },
];

impl Counterexample {
    /// Returns the shortest counterexample, or the one given in `script`, and the number of states explored. Returns
    /// `None` if the property is not violated.
    pub(crate) fn find(&self) -> Option<(Trace, usize)> {
        let machine = || {
            let mut machine = Machine::new(self.rounds, 2, self.changes).with_properties(&[self.violates]);
            (machine.logs, machine.reduced) = (self.logs, self.reduced);
            machine
        };
        if !self.script.is_empty() {
            let (path, states) = replay(&machine(), self.violates, self.script)?;
            return Some((describe(&machine(), self.violates, path), states));
        }
        // A single thread keeps the trace deterministic: more would find different ones of the same length.
        let checker = machine().checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();
        let path = checker.discovery(self.violates.name())?;
        Some((describe(&machine(), self.violates, path), checker.unique_state_count()))
    }
}

/// Finds members to take the steps of `script` so that `rule` is violated. Returns the path, and the number of states
/// explored.
fn replay(machine: &Machine, rule: Rule, script: &[Step]) -> Option<(ModelPath, usize)> {
    let mut seen = HashSet::new();
    let mut reached = vec![(State::default(), Vec::new())];
    for step in script {
        let mut next = Vec::new();
        for (state, steps) in reached {
            let mut enabled = Vec::new();
            machine.actions(&state, &mut enabled);
            for action in enabled.into_iter().filter(|(_, candidate)| candidate == step) {
                let next_state = machine.next_state(&state, action)?;
                if seen.insert(next_state.clone()) {
                    next.push((next_state, [steps.as_slice(), &[action]].concat()));
                }
            }
        }
        reached = next;
    }
    let (_, steps) = reached.into_iter().find(|(state, _)| !machine.holds(rule, state))?;
    Some((Path::from_actions(machine, State::default(), &steps)?, seen.len()))
}
