//! Computes how an exchange ends under fair scheduling: the Byzantine member falls silent, the honest members take
//! every enabled step, and all their messages arrive.

use super::Machine;
use super::rules::{Change, Rules, Verdicts};
use super::state::{HONEST, Member, ROUNDS, State, Statement, Verdict};

/// What the honest members' log contains once they agree on one again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Logs {
    /// Every round that any honest member has had in its log.
    Kept,
    /// Possibly fewer rounds: a branch that only some members had may be truncated. A round for which an honest member
    /// has a quorum certificate stays, because enough members have signed that log that nobody truncates it.
    CutBack,
}

/// A fair run in progress, with the last round in the log and its verdict.
struct Run<'a> {
    rules: &'a Rules,
    state: State,
    round: u8,
    verdict: Verdict,
    /// Whether an honest member has a quorum's acknowledgements of this leaf, including the Byzantine member's, which
    /// it passes on.
    acknowledged: bool,
}

/// A fair run that stalls because too few members give a statement for the next round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stall {
    /// The last round in the log with which the honest members began the run, and its verdict.
    pub(crate) initial_leaf: (u8, Verdict),
    /// The round that cannot be opened.
    pub(crate) round: u8,
    /// The members' states when the run stalls.
    pub(crate) members: [Member; HONEST],
}

impl Stall {
    /// Whether an honest member has the token despite the stall.
    pub(crate) fn is_decided(&self) -> bool {
        self.members.iter().any(|member| member.token != 0)
    }
}

/// Returns the outcome of a fair run for each log that the honest members may be left with: the verdict whose token all
/// of them obtain, or the stall.
pub(crate) fn outcomes(machine: &Machine, state: &State) -> impl Iterator<Item = Result<Verdict, Stall>> {
    let Machine { rules, logs, .. } = machine;
    let reached = state.members.iter().map(|member| member.witness.reached()).max().unwrap_or(1);
    let certified = state.members.iter().map(|member| member.witness.highest()).max().unwrap_or_default();
    let min_round = if *logs == Logs::Kept { reached } else { certified.0.max(1) };
    let logs = (min_round..=rules.rounds()).flat_map(move |round| {
        let mut verdicts: Verdicts = state.openable(round, rules);
        if round == certified.0 {
            verdicts = [certified.1].into_iter().collect();
        }
        verdicts.iter().map(move |verdict| (round, verdict)).collect::<Vec<_>>()
    });
    logs.map(move |(round, verdict)| {
        let acknowledged = state
            .members
            .iter()
            .any(|member| member.token == verdict && made_in(state, rules, member, verdict) == Some(round));
        Run { rules, state: state.clone(), round, verdict, acknowledged }.finish()
    })
}

/// The round in which a member must have made its token, if there is only one in which it can have.
fn made_in(state: &State, rules: &Rules, member: &Member, verdict: Verdict) -> Option<u8> {
    let mut rounds = (1..=ROUNDS as u8).filter(|round| {
        let found = state.acknowledgements(*round, verdict);
        member.witness.certified.get(*round) == verdict && (*round == 1 || found >= rules.quorum())
    });
    let first = rounds.next();
    first.filter(|_| rounds.next().is_none())
}

impl Run<'_> {
    fn finish(mut self) -> Result<Verdict, Stall> {
        let initial_leaf = (self.round, self.verdict);
        loop {
            self.certify();
            self.combine();
            if self.state.members.iter().all(|member| member.token == self.verdict) {
                return Ok(self.verdict);
            }
            if self.open().is_none() {
                let State { members, .. } = self.state;
                return Err(Stall { initial_leaf, round: self.round + 1, members });
            }
        }
    }

    /// Every member votes if it may. If there is then a certificate, every member stores it, and acknowledges it if it
    /// may.
    fn certify(&mut self) {
        let (rules, round, verdict) = (self.rules, self.round, self.verdict);
        let members = &mut self.state.members;
        for member in &mut *members {
            let witness = &mut member.witness;
            let voted = witness.voted.get(round);
            if rules.may_vote(voted, witness.promised(), (round, verdict), witness.saw_receipt()) {
                witness.voted.set(round, verdict);
            }
        }
        let votes = members.iter().filter(|member| member.witness.voted.get(round) == verdict).count();
        if votes < rules.quorum()
            && members.iter().all(|member| member.witness.certified.get(round) != verdict)
        {
            return;
        }
        for member in members {
            let witness = &mut member.witness;
            witness.certified.set(round, verdict);
            let acknowledged = witness.acknowledged.get(round);
            if rules.may_acknowledge(acknowledged, witness.promised(), (round, verdict)) {
                witness.acknowledged.set(round, verdict);
            }
        }
    }

    /// Each member that has what a share requires asks the others for their shares, or for the token.
    fn combine(&mut self) {
        let (rules, round, verdict) = (self.rules, self.round, self.verdict);
        let members = &mut self.state.members;
        let certified = |member: &Member| member.witness.certified.get(round) == verdict;
        let acknowledged = |member: &&Member| member.witness.acknowledged.get(round) == verdict;
        let found = members.iter().filter(acknowledged).count();
        let shares = members.iter().filter(|member| {
            let agrees_with_votes = !rules.is(Change::SharesFollowVotes) || member.votes().none_but(verdict);
            let promised = member.witness.promised();
            certified(member) && agrees_with_votes && rules.may_share(promised, (round, verdict), found)
        });
        let has_quorum_of_shares = shares.count() >= rules.quorum();
        let handed_over =
            !rules.is(Change::NoHandOver) && members.iter().any(|member| member.token == verdict);
        let is_acknowledged = round == 1 || found >= rules.quorum() || self.acknowledged;
        for member in members.iter_mut() {
            let collects = certified(member) && is_acknowledged;
            if member.token != verdict && collects && (has_quorum_of_shares || handed_over) {
                member.token = verdict;
            }
        }
    }

    /// Every member gives its statement for the next round if it may. Opens that round, or returns `None` without a
    /// quorum.
    fn open(&mut self) -> Option<()> {
        let (rules, last_verdict) = (self.rules, self.verdict);
        let round = self.round + 1;
        if usize::from(round) > ROUNDS {
            return None;
        }
        let mut stated = [Statement::default(); HONEST];
        let acknowledged = |member: &&Member| member.witness.acknowledged.get(self.round) == last_verdict;
        let found = self.state.members.iter().filter(acknowledged).count();
        let found = if self.acknowledged { rules.quorum() } else { found };
        for (member, stated) in self.state.members.iter_mut().zip(&mut stated) {
            let settled = rules.settles(member, (self.round, last_verdict), found);
            let witness = &mut member.witness;
            if !witness.stated(round).is_present() && rules.may_state(witness.promised(), round, settled) {
                let certificate = if rules.is(Change::NoHighest) { (0, 0) } else { witness.highest() };
                witness.state(round, Statement::new(certificate, witness.saw_receipt()));
            }
            *stated = witness.stated(round);
        }
        if stated.iter().filter(|statement| statement.is_present()).count() < rules.quorum() {
            return None;
        }
        self.acknowledged = false;
        (self.round, self.verdict) = (round, rules.opened(stated).iter().next()?);
        Some(())
    }
}
