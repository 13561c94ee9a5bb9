//! The reduced model: a partial-order reduction that defers steps which restrict no member until they matter.
//!
//! Storing a certificate, acknowledging it, giving a share and combining a token disable no other step. They matter
//! only where a promise disables them ([`Step::Promise`]), and to the properties. So only votes and promises are steps.
//! In each state, the properties are checked after each subset of the members has taken the deferred steps that are
//! enabled before the next vote or promise.

use super::rules::Verdicts;
use super::state::{HONEST, State, Statement, Verdict};
use super::{Change, Machine, Rule, Step};

impl Machine {
    /// Whether this leaf has enough votes for a certificate.
    fn certifiable(&self, state: &State, round: u8, verdict: Verdict) -> bool {
        state.votes(round, verdict) >= self.rules.quorum()
    }

    /// Appends the enabled steps of the member at `index` to `steps`.
    pub(super) fn reduced_steps(
        &self,
        state: &State,
        index: usize,
        openable: &[Verdicts],
        steps: &mut Vec<(usize, Step)>,
    ) {
        let rules = &self.rules;
        let witness = &state.members[index].witness;
        let (promised, saw_receipt, (highest_round, _)) =
            (witness.promised(), witness.saw_receipt(), witness.highest());
        for round in 1..=rules.rounds() {
            for verdict in openable[usize::from(round)].iter() {
                let voted = witness.voted.get(round);
                if voted == 0 && rules.may_vote(voted, promised, (round, verdict), saw_receipt) {
                    steps.push((index, Step::Vote(round, verdict)));
                }
            }
            let has_previous_round = || openable[usize::from(round) - 1].iter().next().is_some();
            if round == 1
                || witness.stated(round).is_present()
                || !has_previous_round()
                || !rules.may_state(promised, round, false)
            {
                continue;
            }
            let mut promise = |certificate: (u8, Verdict)| {
                let bars_acknowledgement = (promised.max(2)..round.min(certificate.0 + 1)).any(|lower| {
                    rules.verdicts().iter().any(|verdict| {
                        self.certifiable(state, lower, verdict)
                            && rules.may_acknowledge(
                                witness.acknowledged.get(lower),
                                promised,
                                (lower, verdict),
                            )
                    })
                });
                // Where there is a certificate, receipts do not matter, now or later.
                let receipt_matters = certificate.0 == 0 || rules.is(Change::NoHighest);
                let may_report = |receipt: &bool| match (rules.heeds_receipts, receipt_matters) {
                    (false, _) => *receipt,
                    (true, true) => *receipt || !saw_receipt,
                    (true, false) => !*receipt,
                };
                for receipt in [false, true].into_iter().filter(may_report) {
                    steps.push((index, Step::Promise(round, certificate, receipt, true)));
                    if bars_acknowledgement {
                        steps.push((index, Step::Promise(round, certificate, receipt, false)));
                    }
                }
            };
            promise(witness.highest());
            for higher in highest_round + 1..=rules.rounds() {
                for verdict in rules.verdicts().iter() {
                    if self.certifiable(state, higher, verdict) {
                        promise((higher, verdict));
                    }
                }
            }
        }
        if rules.is(Change::StoreLost) && state.losses == 0 && *witness != Default::default() {
            steps.push((index, Step::Lose));
        }
    }

    /// Expands a compound step into the steps of the full model.
    pub(crate) fn expand(&self, state: &State, index: usize, step: Step) -> Vec<Step> {
        let Step::Promise(round, certificate, receipt, acknowledges) = step else { return vec![step] };
        let mut current = state.clone();
        let mut parts = Vec::new();
        let mut take = |current: &mut State, step: Step| {
            *current = self.apply(current, (index, step));
            parts.push(step);
        };
        let promised = current.members[index].witness.promised();
        for lower in 1..=certificate.0 {
            for verdict in self.rules.verdicts().iter() {
                let leaf = (lower, verdict);
                let witness = &current.members[index].witness;
                let is_stored = witness.certified.get(lower) == verdict;
                let can_store =
                    witness.certified.get(lower) == 0 && self.certifiable(&current, lower, verdict);
                let acknowledges_now = lower > 1
                    && lower < round
                    && acknowledges
                    && self.rules.may_acknowledge(witness.acknowledged.get(lower), promised, leaf);
                let promise_bars_share = lower == 1 || self.rules.is(Change::PromisesSuffice);
                if can_store
                    && (leaf == certificate || acknowledges_now || promise_bars_share && promised <= lower)
                {
                    take(&mut current, Step::Certify(lower, verdict));
                } else if !is_stored {
                    continue;
                }
                if acknowledges_now {
                    take(&mut current, Step::Acknowledge(lower, verdict));
                }
                let member = &current.members[index];
                if promise_bars_share && !member.shared.has(verdict) && self.may_share(&current, member, leaf)
                {
                    take(&mut current, Step::Share(lower, verdict));
                }
            }
        }
        let stated = if self.rules.is(Change::NoHighest) { (0, 0) } else { certificate };
        take(&mut current, Step::State(round, Statement::new(stated, receipt)));
        parts
    }

    /// Takes the deferred steps: the members selected by `who` store and acknowledge certificates, and then all members
    /// give the shares that they may. Returns the resulting state and the steps.
    pub(crate) fn take_deferred_steps(
        &self,
        state: &State,
        selected: impl Fn(usize) -> bool,
    ) -> (State, Vec<(usize, Step)>) {
        let mut current = state.clone();
        let mut steps = Vec::new();
        let mut take = |current: &mut State, index: usize, step: Step| {
            *current = self.apply(current, (index, step));
            steps.push((index, step));
        };
        let leaves = || {
            (1..=self.rules.rounds())
                .flat_map(|round| self.rules.verdicts().iter().map(move |verdict| (round, verdict)))
        };
        for index in (0..HONEST).filter(|index| selected(*index)) {
            for (round, verdict) in leaves() {
                let witness = &current.members[index].witness;
                if witness.certified.get(round) == 0 && self.certifiable(&current, round, verdict) {
                    take(&mut current, index, Step::Certify(round, verdict));
                }
                let witness = &current.members[index].witness;
                let acknowledged = witness.acknowledged.get(round);
                if witness.certified.get(round) == verdict
                    && acknowledged == 0
                    && self.rules.may_acknowledge(acknowledged, witness.promised(), (round, verdict))
                {
                    take(&mut current, index, Step::Acknowledge(round, verdict));
                }
            }
        }
        for index in 0..HONEST {
            for (round, verdict) in leaves() {
                let member = &current.members[index];
                if !member.shared.has(verdict) && self.may_share(&current, member, (round, verdict)) {
                    take(&mut current, index, Step::Share(round, verdict));
                }
            }
        }
        (current, steps)
    }

    /// Returns deferred steps that violate `rule`, if there are any, and the resulting state.
    pub(crate) fn find_violation(&self, rule: Rule, state: &State) -> Option<(State, Vec<(usize, Step)>)> {
        let (final_state, steps) = self.take_deferred_steps(state, |_| true);
        if !self.holds_now(rule, &final_state) {
            // Prefer a trace in which only two members act, because it is shorter.
            let pairs = [0b011, 0b101, 0b110]
                .map(|selected: usize| self.take_deferred_steps(state, |index| selected & (1 << index) != 0));
            let violating_pair =
                pairs.into_iter().find(|(partial_state, _)| !self.holds_now(rule, partial_state));
            return violating_pair.or(Some((final_state, steps)));
        }
        if matches!(rule, Rule::OneToken | Rule::Proof) {
            return None;
        }
        (0..1 << HONEST).find_map(|selected: usize| {
            let (partial_state, steps) =
                self.take_deferred_steps(state, |index| selected & (1 << index) != 0);
            if self.holds_now(rule, &partial_state) {
                self.find_violating_tokens(rule, &partial_state, &steps)
            } else {
                Some((partial_state, steps))
            }
        })
    }

    /// Tries each subset of the members that can assemble a token, and returns one whose tokens violate `rule`.
    fn find_violating_tokens(
        &self,
        rule: Rule,
        state: &State,
        steps: &[(usize, Step)],
    ) -> Option<(State, Vec<(usize, Step)>)> {
        self.verdicts_with_token(state).iter().find_map(|verdict| {
            let able = (0..HONEST).filter(|index| state.members[*index].proves(verdict));
            let able = able.fold(0_usize, |mask, index| mask | 1 << index);
            (1..1 << HONEST).filter(|selected| selected & !able == 0).find_map(|selected: usize| {
                let (mut next_state, mut steps) = (state.clone(), steps.to_vec());
                for (index, member) in next_state.members.iter_mut().enumerate() {
                    if selected & (1 << index) != 0 {
                        member.token = verdict;
                        steps.push((index, Step::Combine(verdict)));
                    }
                }
                (!self.holds_now(rule, &next_state)).then_some((next_state, steps))
            })
        })
    }
}
