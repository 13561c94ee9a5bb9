//! A Jepsen-style checker for the history of client operations in a fault test.
//!
//! # Specification
//!
//! Clients record every operation with its response. After all faults are healed, every node is queried about every
//! exchange. From these two sources, and without trusting a node's claims about itself, [`check`] finds these
//! violations:
//!
//! - a token that does not verify, or tokens for two verdicts on one exchange;
//! - an opened mail, or any returned verdict, without a proof that the verifier accepts;
//! - an earlier response that a node has lost or contradicts;
//! - an exchange that a retry does not complete, unless it is *contested*: fewer than `q` voters remain, because the
//!   others refused to vote (they did not see the entry within the skew, or they saw a receipt in time);
//! - nodes with different evidence logs.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::ids::{ExchangeId, Verdict};

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A verdict with its token.
    Verdict {
        verdict: Verdict,
        token: Vec<u8>,
        /// Whether the token verifies under the cluster's public key, for this verdict on this exchange.
        valid: bool,
    },
    /// A proof of this verdict that the verifier accepted.
    Proof(Verdict),
    /// There is no verdict.
    Undecided,
    /// The request was rejected, and a retry would not help.
    Rejected(String),
    /// No response; the operation may still take effect.
    Failed(String),
}

/// One client operation.
#[derive(Clone, Debug)]
pub struct Event {
    pub exchange: ExchangeId,
    /// One of redeem, refuse, withdraw, status and proof.
    pub operation: &'static str,
    /// When the request was sent, in milliseconds since the start of the run.
    pub start: u128,
    /// When the response arrived.
    pub end: u128,
    pub answer: Answer,
}

/// The final state of an exchange, read after all faults are healed.
#[derive(Clone, Debug, Default)]
pub struct FinalState {
    /// Each node's response to a request for the verdict.
    pub nodes: BTreeMap<usize, Answer>,
    /// Each node's response to a request for the proof.
    pub proofs: BTreeMap<usize, Answer>,
    /// The nodes that refused to vote on the exchange because they did not see it in time.
    pub refused: BTreeSet<usize>,
}

/// Everything that was recorded in one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The clients' operations, in any order.
    pub events: Vec<Event>,
    /// The final state of each exchange that a client sent a request about.
    pub final_states: BTreeMap<ExchangeId, FinalState>,
    /// The size and root of each node's evidence log, after all nodes have caught up.
    pub logs: BTreeMap<usize, (u64, Vec<u8>)>,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of votes that a verdict requires.
    pub quorum: usize,
}

/// A violated safety or liveness property.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// A token does not verify.
    #[error("{exchange}: a token for {verdict} that does not verify")]
    BadToken {
        exchange: ExchangeId,
        /// The verdict that the token claims.
        verdict: Verdict,
    },
    /// One exchange has two different verdicts.
    #[error("{exchange}: tokens for {first} and for {second}")]
    TwoVerdicts {
        exchange: ExchangeId,
        /// The verdict that was seen first.
        first: Verdict,
        /// The conflicting verdict.
        second: Verdict,
    },
    /// A node has lost or changed a verdict that was returned earlier.
    #[error("{exchange}: {expected} was answered, and node {node} now says {found:?}")]
    Lost {
        exchange: ExchangeId,
        node: usize,
        /// The verdict that was returned earlier.
        expected: Verdict,
        /// The node's final response, if it was queried.
        found: Option<Answer>,
    },
    /// A node has no valid proof of a verdict that was returned.
    #[error("{exchange}: {expected} was answered, and node {node} proves it with {found:?}")]
    NoProof {
        exchange: ExchangeId,
        node: usize,
        /// The verdict that was returned.
        expected: Verdict,
        /// The node's response, if it was queried.
        found: Option<Answer>,
    },
    /// A retry did not complete the exchange.
    #[error(
        "{exchange}: no verdict although {refused} of {nodes} nodes refused their vote and {quorum} are enough"
    )]
    Stuck {
        exchange: ExchangeId,
        /// The number of nodes that refused to vote.
        refused: usize,
        /// The number of nodes.
        nodes: usize,
        /// The number of votes required.
        quorum: usize,
    },
    /// Evidence logs differ.
    #[error("the evidence logs differ: {0:?}")]
    Fork(BTreeMap<usize, (u64, Vec<u8>)>),
}

/// The result of [`check`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub violations: Vec<Violation>,
    /// The number of exchanges with a verdict.
    pub decided: usize,
    /// The exchanges that are waiting for another voting round.
    pub contested: Vec<ExchangeId>,
}

/// Checks a history.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    let mut answered: BTreeMap<ExchangeId, Verdict> = BTreeMap::new();
    let during_run = history.events.iter().map(|event| (event.exchange, &event.answer));
    let at_end = history.final_states.iter().flat_map(|(exchange, final_state)| {
        final_state.nodes.values().chain(final_state.proofs.values()).map(|answer| (*exchange, answer))
    });
    for (exchange, answer) in during_run.chain(at_end) {
        let verdict = match answer {
            Answer::Verdict { verdict, valid: true, .. } | Answer::Proof(verdict) => *verdict,
            Answer::Verdict { verdict, valid: false, .. } => {
                findings.violations.push(Violation::BadToken { exchange, verdict: *verdict });
                continue;
            }
            _ => continue,
        };
        let first = *answered.entry(exchange).or_insert(verdict);
        let conflict = Violation::TwoVerdicts { exchange, first, second: verdict };
        if first != verdict && !findings.violations.contains(&conflict) {
            findings.violations.push(conflict);
        }
    }
    for event in &history.events {
        // An exchange without a final state would escape all checks.
        if !history.final_states.contains_key(&event.exchange) {
            let stuck = stuck_violation(event.exchange, 0, history);
            if !findings.violations.contains(&stuck) {
                findings.violations.push(stuck);
            }
        }
    }
    for (exchange, final_state) in &history.final_states {
        match answered.get(exchange) {
            Some(expected) => {
                findings.decided += 1;
                check_verdict_retained(
                    *exchange,
                    *expected,
                    final_state,
                    history.nodes,
                    &mut findings.violations,
                );
            }
            None if history.nodes - final_state.refused.len().min(history.nodes) < history.quorum => {
                findings.contested.push(*exchange);
            }
            None => findings.violations.push(stuck_violation(*exchange, final_state.refused.len(), history)),
        }
    }
    let logs: BTreeSet<_> = history.logs.values().collect();
    if logs.len() != 1 || history.logs.len() != history.nodes {
        findings.violations.push(Violation::Fork(history.logs.clone()));
    }
    findings
}

fn stuck_violation(exchange: ExchangeId, refused: usize, history: &History) -> Violation {
    Violation::Stuck { exchange, refused, nodes: history.nodes, quorum: history.quorum }
}

/// Adds a violation for each node that no longer returns the `expected` verdict, or cannot prove it.
fn check_verdict_retained(
    exchange: ExchangeId,
    expected: Verdict,
    final_state: &FinalState,
    nodes: usize,
    violations: &mut Vec<Violation>,
) {
    for node in 0..nodes {
        match final_state.nodes.get(&node) {
            Some(Answer::Verdict { verdict, valid: true, .. }) if *verdict == expected => {}
            found => {
                violations.push(Violation::Lost { exchange, node, expected, found: found.cloned() });
            }
        }
        match final_state.proofs.get(&node) {
            Some(Answer::Proof(verdict)) if *verdict == expected => {}
            found => {
                violations.push(Violation::NoProof { exchange, node, expected, found: found.cloned() });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXCHANGE: ExchangeId = ExchangeId::new([1; 32]);

    fn verdict(verdict: Verdict) -> Answer {
        Answer::Verdict { verdict, token: vec![verdict.code(); 96], valid: true }
    }

    fn event(answer: Answer) -> Event {
        Event { exchange: EXCHANGE, operation: "redeem", start: 1, end: 2, answer }
    }

    /// A history with one released exchange and no violation.
    fn valid_history() -> History {
        let released = |node| (node, verdict(Verdict::Released));
        let state = FinalState {
            nodes: (0..4).map(released).collect(),
            proofs: (0..4).map(|node| (node, Answer::Proof(Verdict::Released))).collect(),
            refused: BTreeSet::new(),
        };
        History {
            events: vec![event(Answer::Failed("no quorum".into())), event(verdict(Verdict::Released))],
            final_states: BTreeMap::from([(EXCHANGE, state)]),
            logs: (0..4).map(|node| (node, (7, vec![9; 32]))).collect(),
            nodes: 4,
            quorum: 3,
        }
    }

    fn final_state(history: &mut History) -> &mut FinalState {
        history.final_states.get_mut(&EXCHANGE).unwrap()
    }

    fn violations(history: &History) -> Vec<Violation> {
        check(history).violations
    }

    #[test]
    fn a_correct_history_has_no_violation() {
        assert_eq!(check(&valid_history()), Findings { violations: vec![], decided: 1, contested: vec![] });
    }

    #[test]
    fn a_second_token_is_found_wherever_it_was_seen() {
        let conflict = Violation::TwoVerdicts {
            exchange: EXCHANGE,
            first: Verdict::Released,
            second: Verdict::Withdrawn,
        };
        let mut history = valid_history();
        history.events.push(event(verdict(Verdict::Withdrawn)));
        assert_eq!(violations(&history), std::slice::from_ref(&conflict));
        let mut history = valid_history();
        final_state(&mut history).nodes.insert(2, verdict(Verdict::Withdrawn));
        assert!(violations(&history).contains(&conflict));
        let mut history = valid_history();
        final_state(&mut history).proofs.insert(2, Answer::Proof(Verdict::Withdrawn));
        assert!(violations(&history).contains(&conflict));
    }

    #[test]
    fn a_token_that_does_not_verify_is_found() {
        let mut history = valid_history();
        let forged = Answer::Verdict { verdict: Verdict::Refused, token: vec![0; 96], valid: false };
        history.events.push(event(forged));
        assert_eq!(
            violations(&history),
            [Violation::BadToken { exchange: EXCHANGE, verdict: Verdict::Refused }]
        );
    }

    #[test]
    fn a_lost_verdict_is_found() {
        for final_answer in [Some(Answer::Undecided), Some(Answer::Failed("no answer".into())), None] {
            let mut history = valid_history();
            match &final_answer {
                Some(answer) => final_state(&mut history).nodes.insert(3, answer.clone()),
                None => final_state(&mut history).nodes.remove(&3),
            };
            let lost = Violation::Lost {
                exchange: EXCHANGE,
                node: 3,
                expected: Verdict::Released,
                found: final_answer.clone(),
            };
            assert_eq!(violations(&history), [lost]);
            let mut history = valid_history();
            match &final_answer {
                Some(answer) => final_state(&mut history).proofs.insert(0, answer.clone()),
                None => final_state(&mut history).proofs.remove(&0),
            };
            let unproven = Violation::NoProof {
                exchange: EXCHANGE,
                node: 0,
                expected: Verdict::Released,
                found: final_answer,
            };
            assert_eq!(violations(&history), [unproven]);
        }
    }

    #[test]
    fn a_released_mail_whose_exchange_was_contested_is_still_a_loss() {
        let mut history = valid_history();
        *final_state(&mut history) =
            FinalState { refused: BTreeSet::from([0, 1, 2]), ..FinalState::default() };
        assert_eq!(violations(&history).len(), 8, "lost and unproven at each node");
    }

    #[test]
    fn only_a_contested_exchange_may_stay_undecided() {
        let mut history = valid_history();
        history.events = vec![event(Answer::Failed("no answer".into()))];
        let undecided = |refused: &[usize]| FinalState {
            nodes: (0..4).map(|node| (node, Answer::Undecided)).collect(),
            proofs: BTreeMap::new(),
            refused: refused.iter().copied().collect(),
        };
        *final_state(&mut history) = undecided(&[0]);
        assert_eq!(
            violations(&history),
            [Violation::Stuck { exchange: EXCHANGE, refused: 1, nodes: 4, quorum: 3 }]
        );
        *final_state(&mut history) = undecided(&[0, 3]);
        assert_eq!(check(&history), Findings { violations: vec![], decided: 0, contested: vec![EXCHANGE] });
    }

    #[test]
    fn an_exchange_without_a_final_read_is_found() {
        let mut history = valid_history();
        history.final_states.clear();
        assert_eq!(
            violations(&history),
            [Violation::Stuck { exchange: EXCHANGE, refused: 0, nodes: 4, quorum: 3 }]
        );
    }

    #[test]
    fn a_fork_is_found() {
        let mut history = valid_history();
        history.logs.insert(1, (7, vec![8; 32]));
        assert!(matches!(&violations(&history)[..], [Violation::Fork(_)]));
        let mut history = valid_history();
        history.logs.remove(&1);
        assert!(matches!(&violations(&history)[..], [Violation::Fork(_)]), "a node that was not asked");
    }
}
