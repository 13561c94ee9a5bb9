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
    /// Whether there are votes enough for a certificate of this leaf.
    fn certifiable(&self, state: &State, round: u8, verdict: Verdict) -> bool {
        state.votes(round, verdict) >= self.rules.quorum()
    }

    /// Appends the enabled steps of the member at index `place` to `steps`.
    pub(super) fn few_steps(
        &self,
        state: &State,
        place: usize,
        openable: &[Verdicts],
        steps: &mut Vec<(usize, Step)>,
    ) {
        let rules = &self.rules;
        let witness = &state.members[place].witness;
        let (promised, saw, (last, _)) = (witness.promised(), witness.saw_receipt(), witness.highest());
        for round in 1..=rules.rounds() {
            for verdict in openable[usize::from(round)].iter() {
                let voted = witness.voted.get(round);
                if voted == 0 && rules.may_vote(voted, promised, (round, verdict), saw) {
                    steps.push((place, Step::Vote(round, verdict)));
                }
            }
            let may = || openable[usize::from(round) - 1].iter().next().is_some();
            if round == 1
                || witness.stated(round).is_there()
                || !may()
                || !rules.may_state(promised, round, false)
            {
                continue;
            }
            let mut promise = |held: (u8, Verdict)| {
                let ends = (promised.max(2)..round.min(held.0 + 1)).any(|lower| {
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
                let both = held.0 == 0 || rules.is(Change::NoHighest);
                let told = |receipt: &bool| match (rules.heeds_receipts, both) {
                    (false, _) => *receipt,
                    (true, true) => *receipt || !saw,
                    (true, false) => !*receipt,
                };
                for receipt in [false, true].into_iter().filter(told) {
                    steps.push((place, Step::Promise(round, held, receipt, true)));
                    if ends {
                        steps.push((place, Step::Promise(round, held, receipt, false)));
                    }
                }
            };
            promise(witness.highest());
            for higher in last + 1..=rules.rounds() {
                for verdict in rules.verdicts().iter() {
                    if self.certifiable(state, higher, verdict) {
                        promise((higher, verdict));
                    }
                }
            }
        }
        if rules.is(Change::StoreLost) && state.losses == 0 && *witness != Default::default() {
            steps.push((place, Step::Lose));
        }
    }

    /// Expands a compound step into the steps of the full model.
    pub(crate) fn parts(&self, state: &State, place: usize, step: Step) -> Vec<Step> {
        let Step::Promise(round, held, receipt, acknowledges) = step else { return vec![step] };
        let mut now = state.clone();
        let mut parts = Vec::new();
        let mut take = |now: &mut State, step: Step| {
            *now = self.after(now, (place, step));
            parts.push(step);
        };
        let promised = now.members[place].witness.promised();
        for lower in 1..=held.0 {
            for verdict in self.rules.verdicts().iter() {
                let leaf = (lower, verdict);
                let witness = &now.members[place].witness;
                let there = witness.held.get(lower) == verdict;
                let missing = witness.held.get(lower) == 0 && self.certifiable(&now, lower, verdict);
                let ends = lower > 1
                    && lower < round
                    && acknowledges
                    && self.rules.may_acknowledge(witness.acknowledged.get(lower), promised, leaf);
                let bound = lower == 1 || self.rules.is(Change::PromisesSuffice);
                if missing && (leaf == held || ends || bound && promised <= lower) {
                    take(&mut now, Step::Certify(lower, verdict));
                } else if !there {
                    continue;
                }
                if ends {
                    take(&mut now, Step::Acknowledge(lower, verdict));
                }
                let member = &now.members[place];
                if bound && !member.shared.has(verdict) && self.may_share(&now, member, leaf) {
                    take(&mut now, Step::Share(lower, verdict));
                }
            }
        }
        let stated = if self.rules.is(Change::NoHighest) { (0, 0) } else { held };
        take(&mut now, Step::State(round, Statement::new(stated, receipt)));
        parts
    }

    /// Takes the deferred steps: the members selected by `who` store and acknowledge certificates, and then all members
    /// give the shares that they may. Returns the resulting state and the steps.
    pub(crate) fn rest(&self, state: &State, who: impl Fn(usize) -> bool) -> (State, Vec<(usize, Step)>) {
        let mut now = state.clone();
        let mut steps = Vec::new();
        let mut take = |now: &mut State, place: usize, step: Step| {
            *now = self.after(now, (place, step));
            steps.push((place, step));
        };
        let leaves = || {
            (1..=self.rules.rounds())
                .flat_map(|round| self.rules.verdicts().iter().map(move |verdict| (round, verdict)))
        };
        for place in (0..HONEST).filter(|place| who(*place)) {
            for (round, verdict) in leaves() {
                let witness = &now.members[place].witness;
                if witness.held.get(round) == 0 && self.certifiable(&now, round, verdict) {
                    take(&mut now, place, Step::Certify(round, verdict));
                }
                let witness = &now.members[place].witness;
                let acknowledged = witness.acknowledged.get(round);
                if witness.held.get(round) == verdict
                    && acknowledged == 0
                    && self.rules.may_acknowledge(acknowledged, witness.promised(), (round, verdict))
                {
                    take(&mut now, place, Step::Acknowledge(round, verdict));
                }
            }
        }
        for place in 0..HONEST {
            for (round, verdict) in leaves() {
                let member = &now.members[place];
                if !member.shared.has(verdict) && self.may_share(&now, member, (round, verdict)) {
                    take(&mut now, place, Step::Share(round, verdict));
                }
            }
        }
        (now, steps)
    }

    /// Returns deferred steps that violate `rule`, if there are any, and the resulting state.
    pub(crate) fn worst(&self, rule: Rule, state: &State) -> Option<(State, Vec<(usize, Step)>)> {
        let (all, steps) = self.rest(state, |_| true);
        if !self.holds_now(rule, &all) {
            // Fewer tell it better.
            let two =
                [0b011, 0b101, 0b110].map(|who: usize| self.rest(state, |place| who & (1 << place) != 0));
            let enough = two.into_iter().find(|(some, _)| !self.holds_now(rule, some));
            return enough.or(Some((all, steps)));
        }
        if matches!(rule, Rule::OneToken | Rule::Proof) {
            return None;
        }
        (0..1 << HONEST).find_map(|who: usize| {
            let (some, steps) = self.rest(state, |place| who & (1 << place) != 0);
            if self.holds_now(rule, &some) {
                self.worst_tokens(rule, &some, &steps)
            } else {
                Some((some, steps))
            }
        })
    }

    /// Where a token can be made: whoever of those that may has it.
    fn worst_tokens(
        &self,
        rule: Rule,
        state: &State,
        steps: &[(usize, Step)],
    ) -> Option<(State, Vec<(usize, Step)>)> {
        self.combined(state).iter().find_map(|verdict| {
            let can = (0..HONEST).filter(|place| state.members[*place].proves(verdict));
            let can = can.fold(0_usize, |all, place| all | 1 << place);
            (1..1 << HONEST).filter(|who| who & !can == 0).find_map(|who: usize| {
                let (mut with, mut steps) = (state.clone(), steps.to_vec());
                for (place, member) in with.members.iter_mut().enumerate() {
                    if who & (1 << place) != 0 {
                        member.token = verdict;
                        steps.push((place, Step::Combine(verdict)));
                    }
                }
                (!self.holds_now(rule, &with)).then_some((with, steps))
            })
        })
    }
}
