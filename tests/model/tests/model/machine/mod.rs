//! A model of the release of one exchange's token, as a state machine for the model checker.
//!
//! # Specification
//!
//! There are four members, one of which is Byzantine; `q` is 3. The Byzantine member's messages are never steps: its
//! vote, acknowledgement and share count for every leaf at once, and its statements report whatever helps an attack. It
//! is also the leader and controls ordering: it may send any log to any honest member at any time, provided that the
//! statements for that log's rounds exist ([`State::openable`]). Sender and recipient both cheat, so a withdrawal and a
//! receipt are always available. A lost message is a step that is not taken. State that a member has not persisted
//! affects nothing, so a crash is not a step either, unless it destroys the disk ([`Change::StoreLost`]).
//!
//! Only honest members take steps: they vote, store a quorum certificate, give a statement, acknowledge a certificate,
//! give a signature share, or combine shares into a token. The server's production code determines whether a step is
//! enabled ([`rules`]).
//!
//! # Guarantees
//!
//! - Symmetry reduction is sound, because no rule distinguishes the honest members. They are sorted within each state,
//!   so one visit covers all their permutations.
//! - A leaf is identified by its round and verdict. Leaves that differ only in their timestamps count as one, so their
//!   votes add up, unlike in the server.

pub(crate) mod draw;
pub(crate) mod fair;
pub(crate) mod known;
pub(crate) mod merged;
pub(crate) mod reduced;
pub(crate) mod rules;
pub(crate) mod state;
pub(crate) mod trace;

use stateright::{Model, Property};

use fair::Logs;
use rules::{Change, Rules, Verdicts};
use state::{HONEST, Member, State, Statement, Verdict, Witness};

/// An action of one honest member. The member is identified by its index in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Votes for the proposed leaf with this round and verdict.
    Vote(u8, Verdict),
    /// Stores the quorum certificate of this leaf.
    Certify(u8, Verdict),
    /// Gives a statement for a round.
    State(u8, Statement),
    /// Acknowledges the certificate of this leaf.
    Acknowledge(u8, Verdict),
    /// Gives its signature share, based on the certificate of this leaf.
    Share(u8, Verdict),
    /// Combines shares into the token for this verdict.
    Combine(Verdict),
    /// Loses its disk.
    Lose,
    /// The reduced model's compound step, which ends with a statement for a round. The member first stores the
    /// certificate of the given leaf (round 0 means none) and those of lower rounds, and gives its share for round 1.
    /// The first flag says whether the statement reports a receipt; the second, whether the member first acknowledges
    /// the certificates that its promise would bar it from acknowledging.
    Promise(u8, (u8, Verdict), bool, bool),
}

/// A property that must hold in every state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// At most one verdict has shares from `q` members.
    OneToken,
    /// If a verdict has `q` shares, every quorum includes an honest member with its certificate, and thus its evidence.
    Proof,
    /// If a verdict has `q` shares, the honest members end with that verdict, whatever was attempted before.
    Decided,
    /// At least one honest member obtains a token, even if the Byzantine member stays silent from this state on.
    Live,
    /// All honest members obtain the token.
    Everywhere,
}

impl Rule {
    pub(crate) const ALL: [Self; 5] =
        [Self::OneToken, Self::Proof, Self::Decided, Self::Live, Self::Everywhere];

    /// The property's name in the model checker's output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::OneToken => "never two tokens",
            Self::Proof => "no opening without proof",
            Self::Decided => "decided stays decided",
            Self::Live => "a contested exchange can always be decided",
            Self::Everywhere => "all honest members get the token",
        }
    }
}

/// The model and its options.
pub(crate) struct Machine {
    pub(crate) rules: Rules,
    /// Which logs the honest members may be left with once the Byzantine member is silent.
    pub(crate) logs: Logs,
    /// The properties to check.
    pub(crate) properties: Vec<Rule>,
    /// Whether to use the [`reduced`] model, in which certificates, acknowledgements, shares and tokens are not
    /// separate steps.
    pub(crate) reduced: bool,
    /// Whether equivalent states are [`merged`].
    pub(crate) merged: bool,
}

impl Machine {
    /// Creates the full model with `verdicts` possible verdicts, in which the Byzantine member may open up to `rounds`
    /// rounds.
    pub(crate) fn new(rounds: u8, verdicts: u8, changes: &'static [Change]) -> Self {
        Self {
            rules: Rules::new(rounds, verdicts, changes),
            logs: Logs::Kept,
            properties: Rule::ALL.to_vec(),
            reduced: false,
            merged: false,
        }
    }

    /// Checks only these properties.
    pub(crate) fn with_properties(mut self, rules: &[Rule]) -> Self {
        self.properties = rules.to_vec();
        self
    }

    /// The verdicts that have enough shares for a token.
    fn verdicts_with_token(&self, state: &State) -> Verdicts {
        let has_quorum = |verdict: &Verdict| state.shares(*verdict) >= self.rules.quorum();
        self.rules.verdicts().iter().filter(has_quorum).collect()
    }

    /// Whether `rule` holds in this state and, in the reduced model, after any of the steps that it defers.
    pub(crate) fn holds(&self, rule: Rule, state: &State) -> bool {
        if self.reduced { self.find_violation(rule, state).is_none() } else { self.holds_now(rule, state) }
    }

    fn holds_now(&self, rule: Rule, state: &State) -> bool {
        let tokens = self.verdicts_with_token(state);
        match rule {
            Rule::OneToken => tokens.iter().count() <= 1,
            Rule::Proof => tokens.iter().all(|verdict| {
                state.members.iter().filter(|member| member.proves(verdict)).count()
                    >= HONEST - rules::BYZANTINE
            }),
            Rule::Decided => tokens.iter().all(|verdict| {
                fair::outcomes(self, state)
                    .all(|outcome| outcome.is_ok_and(|outcome| outcome == verdict) || outcome.is_err())
            }),
            Rule::Live => fair::outcomes(self, state)
                .all(|outcome| outcome.map_or_else(|stall| stall.is_decided(), |_| true)),
            Rule::Everywhere => fair::outcomes(self, state).all(|outcome| outcome.is_ok()),
        }
    }

    /// Appends the enabled steps of the member at `index`. `openable` has each round's possible verdicts, computed once
    /// for all members.
    fn steps(&self, state: &State, index: usize, openable: &[Verdicts], steps: &mut Vec<(usize, Step)>) {
        let (rules, member) = (&self.rules, &state.members[index]);
        let Member { witness, .. } = member;
        let promised = witness.promised();
        let mut step = |step| steps.push((index, step));
        for round in 1..=rules.rounds() {
            let proposable = openable[usize::from(round)];
            for verdict in rules.verdicts().iter() {
                let leaf = (round, verdict);
                let voted = witness.voted.get(round);
                if voted == 0
                    && proposable.has(verdict)
                    && rules.may_vote(voted, promised, leaf, witness.saw_receipt())
                {
                    step(Step::Vote(round, verdict));
                }
                let has_certificate = witness.certified.get(round) == verdict;
                if witness.certified.get(round) == 0 && state.votes(round, verdict) >= rules.quorum() {
                    step(Step::Certify(round, verdict));
                }
                let acknowledged = witness.acknowledged.get(round);
                if has_certificate && acknowledged == 0 && rules.may_acknowledge(acknowledged, promised, leaf)
                {
                    step(Step::Acknowledge(round, verdict));
                }
                if !member.shared.has(verdict) && self.may_share(state, member, leaf) {
                    step(Step::Share(round, verdict));
                }
            }
            if round > 1 && !witness.stated(round).is_present() {
                self.statements(state, member, round, openable[usize::from(round) - 1])
                    .for_each(|statement| step(Step::State(round, statement)));
            }
        }
        for verdict in self.verdicts_with_token(state).iter().filter(|_| member.token == 0) {
            if member.proves(verdict) {
                step(Step::Combine(verdict));
            }
        }
        if rules.is(Change::StoreLost) && state.losses == 0 && *witness != Witness::default() {
            step(Step::Lose);
        }
    }

    /// Whether a member may give its share on the certificate of this leaf.
    fn may_share(&self, state: &State, member: &Member, leaf: (u8, Verdict)) -> bool {
        let (rules, (round, verdict)) = (&self.rules, leaf);
        let has_certificate = member.witness.certified.get(round) == verdict
            || rules.is(Change::NoCertificates) && member.witness.voted.get(round) == verdict;
        let agrees_with_votes = !rules.is(Change::SharesFollowVotes) || member.votes().none_but(verdict);
        let found = state.acknowledgements(round, verdict);
        has_certificate && agrees_with_votes && rules.may_share(member.witness.promised(), leaf, found)
    }

    /// The statements that a member may give for `round`, if the previous round in its log has one of
    /// `previous_verdicts`.
    fn statements(
        &self,
        state: &State,
        member: &Member,
        round: u8,
        previous_verdicts: Verdicts,
    ) -> impl Iterator<Item = Statement> + use<> {
        let Member { witness, .. } = member;
        let promised = witness.promised();
        let may_state = previous_verdicts.iter().any(|previous_verdict| {
            let found = state.acknowledgements(round - 1, previous_verdict);
            self.rules.may_state(
                promised,
                round,
                self.rules.settles(member, (round - 1, previous_verdict), found),
            )
        });
        let certificate = if self.rules.is(Change::NoHighest) { (0, 0) } else { witness.highest() };
        let saw_receipt = witness.saw_receipt();
        let receipts =
            [false, true].into_iter().filter(move |receipt| may_state && (*receipt || !saw_receipt));
        receipts.map(move |receipt| Statement::new(certificate, receipt))
    }

    /// Returns the state after a step, without re-sorting the members.
    pub(crate) fn apply(&self, state: &State, (index, step): (usize, Step)) -> State {
        if let Step::Promise(..) = step {
            let steps = self.expand(state, index, step);
            return steps.into_iter().fold(state.clone(), |state, step| self.apply(&state, (index, step)));
        }
        let mut state = state.clone();
        let member = &mut state.members[index];
        match step {
            Step::Vote(round, verdict) => member.witness.voted.set(round, verdict),
            Step::Certify(round, verdict) => member.witness.certified.set(round, verdict),
            Step::State(round, statement) => member.witness.state(round, statement),
            Step::Acknowledge(round, verdict) => member.witness.acknowledged.set(round, verdict),
            Step::Share(_, verdict) => member.shared.add([verdict].into_iter().collect()),
            Step::Combine(verdict) => member.token = verdict,
            Step::Lose => {
                member.lost = std::mem::take(&mut member.witness);
                member.token = 0;
                state.losses += 1;
            }
            Step::Promise(..) => {}
        }
        state
    }
}

impl Model for Machine {
    type State = State;
    type Action = (usize, Step);

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let mut openable = [Verdicts::default(); state::ROUNDS + 1];
        for round in 1..=self.rules.rounds() {
            openable[usize::from(round)] = state.openable(round, &self.rules);
        }
        for index in 0..HONEST {
            // Equal members have the same steps, so one of them suffices.
            if index == 0 || state.members[index] != state.members[index - 1] {
                if self.reduced {
                    self.reduced_steps(state, index, &openable, actions);
                } else {
                    self.steps(state, index, &openable, actions);
                }
            }
        }
    }

    fn next_state(&self, state: &State, action: Self::Action) -> Option<State> {
        let mut next = self.apply(state, action);
        if self.merged {
            self.merge(&mut next);
        }
        next.sort();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let property = |rule: &Rule| match rule {
            Rule::OneToken => {
                Property::always(rule.name(), |machine: &Self, state| machine.holds(Rule::OneToken, state))
            }
            Rule::Proof => {
                Property::always(rule.name(), |machine: &Self, state| machine.holds(Rule::Proof, state))
            }
            Rule::Decided => {
                Property::always(rule.name(), |machine: &Self, state| machine.holds(Rule::Decided, state))
            }
            Rule::Live => {
                Property::always(rule.name(), |machine: &Self, state| machine.holds(Rule::Live, state))
            }
            Rule::Everywhere => {
                Property::always(rule.name(), |machine: &Self, state| machine.holds(Rule::Everywhere, state))
            }
        };
        self.properties.iter().map(property).collect()
    }
}
