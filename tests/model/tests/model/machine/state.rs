//! The model's state: a compact encoding of what the honest members have persisted and sent.

use super::rules::{BYZANTINE, Rules, Verdicts};

/// The number of honest members. The Byzantine member is the fourth.
pub(crate) const HONEST: usize = 3;
/// The number of rounds that the encoding can store: the explored rounds, and a few more in which a fair run can
/// finish.
pub(crate) const ROUNDS: usize = 8;

/// A verdict: [`RELEASED`], [`WITHDRAWN`] or [`EXPIRED`]; 0 is none.
pub(crate) type Verdict = u8;
/// The recipient has signed a receipt.
pub(crate) const RELEASED: Verdict = 1;
/// The sender has signed a withdrawal.
pub(crate) const WITHDRAWN: Verdict = 2;
/// Neither arrived before the deadline.
pub(crate) const EXPIRED: Verdict = 3;

/// A verdict, or none, for each round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PerRound(u16);

impl PerRound {
    /// Returns the verdict of `round`, or 0 if it has none.
    pub(crate) const fn get(self, round: u8) -> Verdict {
        ((self.0 >> (2 * (round - 1))) & 3) as u8
    }

    pub(crate) const fn set(&mut self, round: u8, verdict: Verdict) {
        self.0 = self.0 & !(3 << (2 * (round - 1))) | ((verdict as u16) << (2 * (round - 1)));
    }

    /// Returns the highest round that has a verdict, or 0 if none has.
    pub(crate) const fn last(self) -> u8 {
        (17 - self.0.leading_zeros() as u8) / 2
    }

    /// The verdicts of all rounds.
    fn all(self) -> Verdicts {
        (1..=ROUNDS as u8).map(|round| self.get(round)).filter(|verdict| *verdict != 0).collect()
    }
}

/// A statement encoded in one byte; 0 means no statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Statement(pub(crate) u8);

impl Statement {
    /// The exclusive upper bound of the encoded values.
    pub(crate) const END: u8 = 1 + 2 * (3 * ROUNDS as u8 + 1);

    /// Encodes a statement that reports the certificate with this round and verdict, or no certificate if the round is
    /// 0.
    pub(crate) const fn new(certificate: (u8, Verdict), receipt: bool) -> Self {
        let (round, verdict) = certificate;
        let certificate = if round == 0 { 0 } else { 3 * (round - 1) + verdict };
        Self(1 + receipt as u8 + 2 * certificate)
    }

    /// Whether this is a statement, rather than the empty value.
    pub(crate) const fn is_present(self) -> bool {
        self.0 != 0
    }

    /// Whether its author saw a receipt in time.
    pub(crate) const fn receipt(self) -> bool {
        self.0 != 0 && (self.0 - 1) % 2 == 1
    }

    /// The round and verdict of the certificate that it reports.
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
    /// The leaf that it voted for in each round.
    pub(crate) voted: PerRound,
    /// The leaf whose quorum certificate it has stored in each round.
    pub(crate) certified: PerRound,
    /// The leaf whose certificate it acknowledged in each round.
    pub(crate) acknowledged: PerRound,
    /// Its statements, from round 2 on.
    statements: [Statement; ROUNDS - 1],
}

impl Witness {
    /// Returns its statement for `round`. Statements begin with round 2.
    pub(crate) fn stated(&self, round: u8) -> Statement {
        self.statements.get(usize::from(round).wrapping_sub(2)).copied().unwrap_or_default()
    }

    /// Stores a statement.
    pub(crate) fn state(&mut self, round: u8, statement: Statement) {
        if let Some(slot) = self.statements.get_mut(usize::from(round).wrapping_sub(2)) {
            *slot = statement;
        }
    }

    /// The highest round that it promised; 0 if none.
    pub(crate) fn promised(&self) -> u8 {
        self.statements
            .iter()
            .rposition(|statement| statement.is_present())
            .map_or(0, |index| index as u8 + 2)
    }

    /// The certificate of the highest round; round 0 if there is none.
    pub(crate) fn highest(&self) -> (u8, Verdict) {
        match self.certified.last() {
            0 => (0, 0),
            round => (round, self.certified.get(round)),
        }
    }

    /// Whether it has committed itself to having seen a receipt in time: it reported one in a statement, or attested
    /// the time of the receipt's entry by voting for it in round 1.
    pub(crate) fn saw_receipt(&self) -> bool {
        self.voted.get(1) == RELEASED || self.statements.iter().any(|statement| statement.receipt())
    }

    /// The highest round that its log must have contained, given its votes, certificates and statements.
    pub(crate) fn reached(&self) -> u8 {
        let stated = self.promised().saturating_sub(1);
        self.voted.last().max(self.certified.last()).max(stated).max(1)
    }
}

/// An honest member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    /// Its persistent state. All of it has been sent, or may be sent at any time.
    pub(crate) witness: Witness,
    /// What it had sent before it lost its disk.
    pub(crate) lost: Witness,
    /// The verdicts for which it has given its signature share.
    pub(crate) shared: Verdicts,
    /// The verdict of the token that it has.
    pub(crate) token: Verdict,
}

impl Member {
    /// Whether it voted for this leaf, even if it has lost that vote with its disk.
    pub(crate) const fn voted(&self, round: u8, verdict: Verdict) -> bool {
        self.witness.voted.get(round) == verdict || self.lost.voted.get(round) == verdict
    }

    /// The verdicts that it voted for, in any round.
    pub(crate) fn votes(&self) -> Verdicts {
        self.witness.voted.all()
    }

    const fn acknowledged(&self, round: u8, verdict: Verdict) -> bool {
        self.witness.acknowledged.get(round) == verdict || self.lost.acknowledged.get(round) == verdict
    }

    /// Whether it has a certificate for this verdict, of any round.
    pub(crate) fn proves(&self, verdict: Verdict) -> bool {
        self.witness.certified.all().has(verdict)
    }
}

/// The cluster's state for one exchange.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct State {
    /// The honest members, sorted because no rule distinguishes them.
    pub(crate) members: [Member; HONEST],
    /// The number of members that have lost their disks.
    pub(crate) losses: u8,
}

impl State {
    /// Counts the votes for a leaf, including the Byzantine member's.
    pub(crate) fn votes(&self, round: u8, verdict: Verdict) -> usize {
        BYZANTINE + self.members.iter().filter(|member| member.voted(round, verdict)).count()
    }

    /// Counts the acknowledgements of a leaf's certificate, including the Byzantine member's.
    pub(crate) fn acknowledgements(&self, round: u8, verdict: Verdict) -> usize {
        BYZANTINE + self.members.iter().filter(|member| member.acknowledged(round, verdict)).count()
    }

    /// Counts the signature shares for a verdict, including the Byzantine member's.
    pub(crate) fn shares(&self, verdict: Verdict) -> usize {
        BYZANTINE + self.members.iter().filter(|member| member.shared.has(verdict)).count()
    }

    /// Sorts the members, and returns the previous index of each.
    pub(crate) fn sort(&mut self) -> [usize; HONEST] {
        let mut order = [0, 1, 2];
        order.sort_by_key(|index| self.members[*index]);
        self.members = order.map(|index| self.members[index]);
        order
    }

    /// Returns the verdicts that can be proposed in `round`. In round 1 the leader may choose any. In later rounds they
    /// follow from a quorum's statements, one of which may be an arbitrary one from the Byzantine member.
    pub(crate) fn openable(&self, round: u8, rules: &Rules) -> Verdicts {
        if round == 1 {
            return rules.verdicts();
        }
        let mut found = Verdicts::default();
        self.for_each_statement_set(round, rules, |set| {
            found.add(rules.opened(set.map(|(_, statement)| statement)))
        });
        found
    }

    /// Calls `each` with every set of statements that can open a round after the first. Each statement comes with its
    /// author's index, which is [`HONEST`] for the Byzantine member.
    pub(crate) fn for_each_statement_set(
        &self,
        round: u8,
        rules: &Rules,
        mut each: impl FnMut([(usize, Statement); 3]),
    ) {
        let statements_of = |member: &Member| {
            let (current, lost) = (member.witness.stated(round), member.lost.stated(round));
            [current, if lost == current { Statement::default() } else { lost }]
        };
        let stated = self.members.each_ref().map(statements_of);
        if stated.iter().flatten().filter(|statement| statement.is_present()).count() + BYZANTINE
            < rules.quorum()
        {
            return;
        }
        let mut lies = Vec::with_capacity(16);
        let mut add_lies =
            |certificate| lies.extend([false, true].map(|receipt| Statement::new(certificate, receipt)));
        add_lies((0, 0));
        for certified in 1..=rules.rounds() {
            for verdict in rules.verdicts().iter() {
                if self.votes(certified, verdict) >= rules.quorum() {
                    add_lies((certified, verdict));
                }
            }
        }
        let given_by = |index: usize| {
            let given = stated[index].into_iter().filter(|statement| statement.is_present());
            given.map(move |statement| (index, statement))
        };
        let (none, lies) = ((HONEST, Statement::default()), lies.into_iter().map(|lie| (HONEST, lie)));
        for first in 0..HONEST {
            for one in given_by(first) {
                if rules.quorum() == 2 {
                    lies.clone().for_each(|lie| each([one, lie, none]));
                }
                for two in (first + 1..HONEST).flat_map(given_by) {
                    if rules.quorum() == 2 {
                        each([one, two, none]);
                        continue;
                    }
                    (two.0 + 1..HONEST).flat_map(given_by).for_each(|three| each([one, two, three]));
                    lies.clone().for_each(|lie| each([one, two, lie]));
                }
            }
        }
    }
}
