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

/// A fair run from here.
struct Run<'a> {
    rules: &'a Rules,
    state: State,
    round: u8,
    verdict: Verdict,
    /// Whether an honest one has acknowledgements of a quorum for this leaf, one of them the liar's, which it hands on.
    acknowledged: bool,
}

/// A fair run that stalls because too few members give a statement for the next round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stuck {
    /// The last round in the log with which the honest members began the run, and its verdict.
    pub(crate) left: (u8, Verdict),
    /// The round that cannot be opened.
    pub(crate) round: u8,
    /// The members' states when the run stalls.
    pub(crate) members: [Member; HONEST],
}

impl Stuck {
    /// Whether an honest member has the token despite the stall.
    pub(crate) fn is_decided(&self) -> bool {
        self.members.iter().any(|member| member.token != 0)
    }
}

/// Returns the outcome of a fair run for each log that the honest members may be left with: the verdict whose token all
/// of them obtain, or the stall.
pub(crate) fn ends(machine: &Machine, state: &State) -> impl Iterator<Item = Result<Verdict, Stuck>> {
    let Machine { rules, logs, .. } = machine;
    let reached = state.members.iter().map(|member| member.witness.reached()).max().unwrap_or(1);
    let certified = state.members.iter().map(|member| member.witness.highest()).max().unwrap_or_default();
    let least = if *logs == Logs::Kept { reached } else { certified.0.max(1) };
    let logs = (least..=rules.rounds()).flat_map(move |round| {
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
        Run { rules, state: state.clone(), round, verdict, acknowledged }.end()
    })
}

/// The round in which a member must have made its token, if there is only one in which it can have.
fn made_in(state: &State, rules: &Rules, member: &Member, verdict: Verdict) -> Option<u8> {
    let mut rounds = (1..=ROUNDS as u8).filter(|round| {
        let found = state.acknowledgements(*round, verdict);
        member.witness.held.get(*round) == verdict && (*round == 1 || found >= rules.quorum())
    });
    let first = rounds.next();
    first.filter(|_| rounds.next().is_none())
}

impl Run<'_> {
    fn end(mut self) -> Result<Verdict, Stuck> {
        let left = (self.round, self.verdict);
        loop {
            self.certify();
            self.combine();
            if self.state.members.iter().all(|member| member.token == self.verdict) {
                return Ok(self.verdict);
            }
            if self.open().is_none() {
                let State { members, .. } = self.state;
                return Err(Stuck { left, round: self.round + 1, members });
            }
        }
    }

    /// All vote that may; the certificate is everywhere if votes are enough or one has it; all acknowledge it that may.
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
        if votes < rules.quorum() && members.iter().all(|member| member.witness.held.get(round) != verdict) {
            return;
        }
        for member in members {
            let witness = &mut member.witness;
            witness.held.set(round, verdict);
            let acknowledged = witness.acknowledged.get(round);
            if rules.may_acknowledge(acknowledged, witness.promised(), (round, verdict)) {
                witness.acknowledged.set(round, verdict);
            }
        }
    }

    /// Whoever has what a share takes asks the others for theirs, or for the token.
    fn combine(&mut self) {
        let (rules, round, verdict) = (self.rules, self.round, self.verdict);
        let members = &mut self.state.members;
        let certified = |member: &Member| member.witness.held.get(round) == verdict;
        let acknowledged = |member: &&Member| member.witness.acknowledged.get(round) == verdict;
        let found = members.iter().filter(acknowledged).count();
        let shares = members.iter().filter(|member| {
            let follows = !rules.is(Change::SharesFollowVotes) || member.votes().none_but(verdict);
            let promised = member.witness.promised();
            certified(member) && follows && rules.may_share(promised, (round, verdict), found)
        });
        let enough = shares.count() >= rules.quorum();
        let handed_over =
            !rules.is(Change::NoHandOver) && members.iter().any(|member| member.token == verdict);
        let ripe = round == 1 || found >= rules.quorum() || self.acknowledged;
        for member in members.iter_mut() {
            let collects = certified(member) && ripe;
            if member.token != verdict && collects && (enough || handed_over) {
                member.token = verdict;
            }
        }
    }

    /// All state for the next round that may; if they are a quorum, it is opened.
    fn open(&mut self) -> Option<()> {
        let (rules, last) = (self.rules, self.verdict);
        let round = self.round + 1;
        if usize::from(round) > ROUNDS {
            return None;
        }
        let mut stated = [Statement::default(); HONEST];
        let acknowledged = |member: &&Member| member.witness.acknowledged.get(self.round) == last;
        let found = self.state.members.iter().filter(acknowledged).count();
        let found = if self.acknowledged { rules.quorum() } else { found };
        for (member, stated) in self.state.members.iter_mut().zip(&mut stated) {
            let settled = rules.settles(member, (self.round, last), found);
            let witness = &mut member.witness;
            if !witness.stated(round).is_there() && rules.may_state(witness.promised(), round, settled) {
                let certificate = if rules.is(Change::NoHighest) { (0, 0) } else { witness.highest() };
                witness.state(round, Statement::new(certificate, witness.saw_receipt()));
            }
            *stated = witness.stated(round);
        }
        if stated.iter().filter(|statement| statement.is_there()).count() < rules.quorum() {
            return None;
        }
        self.acknowledged = false;
        (self.round, self.verdict) = (round, rules.opened(stated).iter().next()?);
        Some(())
    }
}
