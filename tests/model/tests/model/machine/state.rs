//! What the honest members have on disk and have sent, in a few bytes.

use super::rules::{LIAR, Rules, Verdicts};

/// The honest members; with the Byzantine member there are four.
pub(crate) const HONEST: usize = 3;
/// As many rounds as there is room for: those of the order that is tried, and a few in which a fair run may end.
pub(crate) const ROUNDS: usize = 8;

/// A verdict: [`RELEASED`], [`WITHDRAWN`] or [`EXPIRED`]; 0 is none.
pub(crate) type Verdict = u8;
/// There is a receipt.
pub(crate) const RELEASED: Verdict = 1;
/// There is a withdrawal.
pub(crate) const WITHDRAWN: Verdict = 2;
/// Nothing came in time.
pub(crate) const EXPIRED: Verdict = 3;

/// A verdict, or none, for each round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PerRound(u16);

impl PerRound {
    /// That of this round; 0 if there is none.
    pub(crate) const fn get(self, round: u8) -> Verdict {
        ((self.0 >> (2 * (round - 1))) & 3) as u8
    }

    /// Sets that of this round.
    pub(crate) const fn set(&mut self, round: u8, verdict: Verdict) {
        self.0 = self.0 & !(3 << (2 * (round - 1))) | ((verdict as u16) << (2 * (round - 1)));
    }

    /// The highest round that has one; 0 if none has.
    pub(crate) const fn last(self) -> u8 {
        (17 - self.0.leading_zeros() as u8) / 2
    }

    /// Which verdicts there are.
    fn all(self) -> Verdicts {
        (1..=ROUNDS as u8).map(|round| self.get(round)).filter(|verdict| *verdict != 0).collect()
    }
}

/// A statement in one byte: 0 if there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Statement(pub(crate) u8);

impl Statement {
    /// Beyond the last one that there is.
    pub(crate) const END: u8 = 1 + 2 * (3 * ROUNDS as u8 + 1);

    /// With the certificate of this round and verdict, or none if the round is 0.
    pub(crate) const fn new(certificate: (u8, Verdict), receipt: bool) -> Self {
        let (round, verdict) = certificate;
        let certificate = if round == 0 { 0 } else { 3 * (round - 1) + verdict };
        Self(1 + receipt as u8 + 2 * certificate)
    }

    /// Whether there is one.
    pub(crate) const fn is_there(self) -> bool {
        self.0 != 0
    }

    /// Whether its author saw a receipt in time.
    pub(crate) const fn receipt(self) -> bool {
        self.0 != 0 && (self.0 - 1) % 2 == 1
    }

    /// Round and verdict of its certificate.
    pub(crate) const fn certificate(self) -> Option<(u8, Verdict)> {
        match self.0.saturating_sub(1) / 2 {
            0 => None,
            certificate => Some(((certificate - 1) / 3 + 1, (certificate - 1) % 3 + 1)),
        }
    }
}

/// What a member has signed and stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Witness {
    /// For which leaf it voted.
    pub(crate) voted: PerRound,
    /// Of which leaf it has the certificate.
    pub(crate) held: PerRound,
    /// Of which leaf it acknowledged the certificate.
    pub(crate) acknowledged: PerRound,
    /// What it stated, from round 2 on.
    stated: [Statement; ROUNDS - 1],
}

impl Witness {
    /// Its statement for a round from 2 on.
    pub(crate) fn stated(&self, round: u8) -> Statement {
        self.stated.get(usize::from(round).wrapping_sub(2)).copied().unwrap_or_default()
    }

    /// Stores a statement.
    pub(crate) fn state(&mut self, round: u8, statement: Statement) {
        if let Some(place) = self.stated.get_mut(usize::from(round).wrapping_sub(2)) {
            *place = statement;
        }
    }

    /// The highest round that it promised; 0 if none.
    pub(crate) fn promised(&self) -> u8 {
        self.stated.iter().rposition(|stated| stated.is_there()).map_or(0, |place| place as u8 + 2)
    }

    /// The certificate of the highest round; round 0 if there is none.
    pub(crate) fn highest(&self) -> (u8, Verdict) {
        match self.held.last() {
            0 => (0, 0),
            round => (round, self.held.get(round)),
        }
    }

    /// Whether it can't but know that it saw a receipt in time: it has said so, or vouched for the time of its entry.
    pub(crate) fn saw_receipt(&self) -> bool {
        self.voted.get(1) == RELEASED || self.stated.iter().any(|stated| stated.receipt())
    }

    /// The last round that it must have had in its log for all that.
    pub(crate) fn reached(&self) -> u8 {
        let stated = self.promised().saturating_sub(1);
        self.voted.last().max(self.held.last()).max(stated).max(1)
    }
}

/// An honest member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    /// What it has on disk. All of it was sent, or may be sent at any time.
    pub(crate) witness: Witness,
    /// What it had sent before it lost its disk.
    pub(crate) lost: Witness,
    /// For which verdicts it gave its share.
    pub(crate) shared: Verdicts,
    /// The verdict of the token that it has.
    pub(crate) token: Verdict,
}

impl Member {
    /// Whether it voted for this leaf, remembers it or not.
    pub(crate) const fn voted(&self, round: u8, verdict: Verdict) -> bool {
        self.witness.voted.get(round) == verdict || self.lost.voted.get(round) == verdict
    }

    /// For which verdicts it voted, in any round.
    pub(crate) fn votes(&self) -> Verdicts {
        self.witness.voted.all()
    }

    const fn acknowledged(&self, round: u8, verdict: Verdict) -> bool {
        self.witness.acknowledged.get(round) == verdict || self.lost.acknowledged.get(round) == verdict
    }

    /// Whether it has a certificate for this verdict, of any round.
    pub(crate) fn proves(&self, verdict: Verdict) -> bool {
        self.witness.held.all().has(verdict)
    }
}

/// All that matters of the cluster for one exchange.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct State {
    /// The honest ones, in a canonical order: which is which matters to no rule.
    pub(crate) members: [Member; HONEST],
    /// How many have lost their disks.
    pub(crate) losses: u8,
}

impl State {
    /// How many votes there are for a leaf, that of the Byzantine member included.
    pub(crate) fn votes(&self, round: u8, verdict: Verdict) -> usize {
        LIAR + self.members.iter().filter(|member| member.voted(round, verdict)).count()
    }

    /// How many acknowledgements there are of a leaf's certificate, that of the Byzantine member included.
    pub(crate) fn acknowledgements(&self, round: u8, verdict: Verdict) -> usize {
        LIAR + self.members.iter().filter(|member| member.acknowledged(round, verdict)).count()
    }

    /// How many shares there are for a verdict, that of the Byzantine member included.
    pub(crate) fn shares(&self, verdict: Verdict) -> usize {
        LIAR + self.members.iter().filter(|member| member.shared.has(verdict)).count()
    }

    /// Sorts the members, and gives the place that each had before.
    pub(crate) fn sort(&mut self) -> [usize; HONEST] {
        let mut order = [0, 1, 2];
        order.sort_by_key(|place| self.members[*place]);
        self.members = order.map(|place| self.members[place]);
        order
    }

    /// The verdicts of the leaves that can be made for a round: in the first any, whatever the leader orders; later by
    /// the statements of a quorum, of which the Byzantine member may give one, as it likes.
    pub(crate) fn openable(&self, round: u8, rules: &Rules) -> Verdicts {
        if round == 1 {
            return rules.verdicts();
        }
        let mut found = Verdicts::default();
        self.sets(round, rules, |set| found.add(rules.opened(set.map(|(_, statement)| statement))));
        found
    }

    /// Every set of statements by which a later round may be opened, each with its author's place; the Byzantine
    /// member's is [`HONEST`].
    pub(crate) fn sets(&self, round: u8, rules: &Rules, mut each: impl FnMut([(usize, Statement); 3])) {
        let of = |member: &Member| {
            let (now, before) = (member.witness.stated(round), member.lost.stated(round));
            [now, if before == now { Statement::default() } else { before }]
        };
        let stated = self.members.each_ref().map(of);
        if stated.iter().flatten().filter(|statement| statement.is_there()).count() + LIAR < rules.quorum() {
            return;
        }
        let mut lies = Vec::with_capacity(16);
        let mut lie =
            |certificate| lies.extend([false, true].map(|receipt| Statement::new(certificate, receipt)));
        lie((0, 0));
        for certified in 1..=rules.rounds() {
            for verdict in rules.verdicts().iter() {
                if self.votes(certified, verdict) >= rules.quorum() {
                    lie((certified, verdict));
                }
            }
        }
        let there = |place: usize| {
            let there = stated[place].into_iter().filter(|statement| statement.is_there());
            there.map(move |statement| (place, statement))
        };
        let (none, lies) = ((HONEST, Statement::default()), lies.into_iter().map(|lie| (HONEST, lie)));
        for first in 0..HONEST {
            for one in there(first) {
                if rules.quorum() == 2 {
                    lies.clone().for_each(|lie| each([one, lie, none]));
                }
                for two in (first + 1..HONEST).flat_map(there) {
                    if rules.quorum() == 2 {
                        each([one, two, none]);
                        continue;
                    }
                    (two.0 + 1..HONEST).flat_map(there).for_each(|three| each([one, two, three]));
                    lies.clone().for_each(|lie| each([one, two, lie]));
                }
            }
        }
    }
}
