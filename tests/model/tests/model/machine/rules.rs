//! The server's production safety rules as lookup tables: each rule is evaluated once for every possible input.

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict as ProtoVerdict};
use fairpost_proto::quorum::Quorum;
use fairpost_witness::ledger::voting_round::{self, PaxosPromise, ValueToPropose};
use fairpost_witness::signing::safety_rules::{
    MailFirstSeenTimes, PeerAcknowledgementCount, PriorSignatures, ReasonsToRetryVoting, VotingRoundStatus,
    may_acknowledge, may_share, may_state, may_vote,
};

use super::state::{EXPIRED, HONEST, Member, RELEASED, ROUNDS, Statement, Verdict, WITHDRAWN};

/// The number of Byzantine members.
pub(crate) const BYZANTINE: usize = 1;

/// A set of verdicts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Verdicts(u8);

impl Verdicts {
    pub(crate) const fn has(self, verdict: Verdict) -> bool {
        self.0 & (1 << verdict) != 0
    }

    /// Adds all verdicts of `others`.
    pub(crate) const fn add(&mut self, others: Self) {
        self.0 |= others.0;
    }

    /// Whether the set contains no verdict other than `verdict`.
    pub(crate) const fn none_but(self, verdict: Verdict) -> bool {
        self.0 & !(1 << verdict) == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Verdict> {
        [RELEASED, WITHDRAWN, EXPIRED].into_iter().filter(move |verdict| self.has(*verdict))
    }
}

impl FromIterator<Verdict> for Verdicts {
    fn from_iter<I: IntoIterator<Item = Verdict>>(verdicts: I) -> Self {
        Self(verdicts.into_iter().fold(0, |all, verdict| all | 1 << verdict))
    }
}

/// A mutation of the protocol: a rule is removed or added, to show what the real rules prevent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A share requires no certificate: the member's own vote is enough.
    NoCertificates,
    /// Members ignore their promises.
    NoPromises,
    /// Statements carry no certificate.
    NoHighest,
    /// After round 1, a share requires no acknowledgements.
    NoAcknowledgements,
    /// `q − 1` members are a quorum.
    SmallQuorum,
    /// One member may lose its witness database, and continue with its key share.
    StoreLost,
    /// A member gives no share after it has voted for another verdict.
    SharesFollowVotes,
    /// A member that has the token does not pass it on.
    NoHandOver,
    /// A member gives its first statement for a round even if it has promised a higher one.
    LateStatements,
    /// After round 1, a share requires no acknowledgements, only that no higher round was promised, as in round 1.
    PromisesSuffice,
    /// A member that has the token gives no statement, even if the last round in its log has no certificate.
    SilentHolder,
}

impl Change {
    pub(crate) const ALL: [Self; 11] = [
        Self::NoCertificates,
        Self::NoPromises,
        Self::NoHighest,
        Self::NoAcknowledgements,
        Self::SmallQuorum,
        Self::StoreLost,
        Self::SharesFollowVotes,
        Self::NoHandOver,
        Self::LateStatements,
        Self::PromisesSuffice,
        Self::SilentHolder,
    ];

    /// The mutation's name on the command line, and that of its diagram.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::NoCertificates => "no-certificates",
            Self::NoPromises => "no-promises",
            Self::NoHighest => "no-highest",
            Self::NoAcknowledgements => "no-acknowledgements",
            Self::SmallQuorum => "small-quorum",
            Self::StoreLost => "store-lost",
            Self::SharesFollowVotes => "shares-follow-votes",
            Self::NoHandOver => "no-hand-over",
            Self::LateStatements => "late-statements",
            Self::PromisesSuffice => "promises-suffice",
            Self::SilentHolder => "silent-holder",
        }
    }
}

/// The precomputed results of the safety rules.
pub(crate) struct Rules {
    rounds: u8,
    verdicts: Verdicts,
    changes: &'static [Change],
    vote: Vec<bool>,
    acknowledge: Vec<bool>,
    share: Vec<bool>,
    state: Vec<bool>,
    opened: Vec<Verdicts>,
    /// Whether it matters who saw a receipt.
    pub(crate) heeds_receipts: bool,
}

const VERDICT_CODES: usize = 4;
const STATEMENT_CODES: usize = Statement::END as usize;

pub(crate) fn time() -> Timestamp {
    Timestamp::EPOCH.plus(Span::from_seconds(1000))
}

pub(crate) fn deadline() -> Timestamp {
    time().plus(Span::from_seconds(1000))
}

fn round_number(round: usize) -> Option<VotingRound> {
    VotingRound::new(round as u32)
}

pub(crate) fn leaf(round: usize, verdict: usize) -> Leaf {
    let proto_verdict = match verdict as Verdict {
        RELEASED => ProtoVerdict::Released,
        WITHDRAWN => ProtoVerdict::Withdrawn,
        _ => ProtoVerdict::Expired,
    };
    Leaf {
        exchange: ExchangeId::new([1; 32]),
        round: round_number(round).unwrap(),
        verdict: proto_verdict,
        time: time(),
        nro: Digest::of(b"nro"),
        evidence: (proto_verdict != ProtoVerdict::Expired).then(|| Digest::of(&[verdict as u8])),
    }
}

pub(crate) fn verdict(leaf: &Leaf) -> Verdict {
    match leaf.verdict {
        ProtoVerdict::Released => RELEASED,
        ProtoVerdict::Withdrawn => WITHDRAWN,
        _ => EXPIRED,
    }
}

/// The position in a lookup table of these arguments, each given with its exclusive bound.
fn table_index(arguments: &[(usize, usize)]) -> usize {
    arguments.iter().fold(0, |position, (value, bound)| position * bound + value)
}

fn leaf_hash(round: usize, verdict: usize) -> Option<Digest> {
    (verdict != 0).then(|| leaf(round, verdict).hash())
}

impl Rules {
    /// Evaluates the rules for `verdicts` possible verdicts, and up to `rounds` rounds opened by the Byzantine member.
    pub(crate) fn new(rounds: u8, verdicts: u8, changes: &'static [Change]) -> Self {
        let mut rules = Self {
            rounds,
            verdicts: (1..=verdicts).collect(),
            changes,
            vote: vec![],
            acknowledge: vec![],
            share: vec![],
            state: vec![],
            opened: vec![],
            heeds_receipts: true,
        };
        rules.fill_tables();
        rules
    }

    fn fill_tables(&mut self) {
        let timeout = Span::from_seconds(1);
        let changes = self.changes;
        let promise = |round: usize| round_number(round).filter(|_| !changes.contains(&Change::NoPromises));
        let Self { vote, acknowledge, share, state, .. } = &mut *self;
        for promised in 0..=ROUNDS {
            for round in 1..=ROUNDS {
                for verdict_code in 1..VERDICT_CODES {
                    let leaf = leaf(round, verdict_code);
                    for prior_signature in 0..VERDICT_CODES {
                        let (prior_signature, promised) =
                            (leaf_hash(round, prior_signature), promise(promised));
                        let signed = PriorSignatures {
                            voted: prior_signature,
                            acknowledged: prior_signature,
                            promised,
                        };
                        for receipt in [None, Some(time())] {
                            let seen = MailFirstSeenTimes { entry: Some(time()), receipt };
                            vote.push(may_vote(&signed, &seen, &leaf, timeout).is_ok());
                        }
                        acknowledge.push(may_acknowledge(&signed, &leaf).is_ok());
                    }
                    let signed =
                        PriorSignatures { promised: promise(promised), ..PriorSignatures::default() };
                    for found in 0..=HONEST + BYZANTINE {
                        let acknowledged = PeerAcknowledgementCount { needed: HONEST, found };
                        let request = (leaf.exchange, leaf.round);
                        share.push(may_share(&signed, request, Some(&leaf), acknowledged).is_ok());
                    }
                }
                for token in [false, true] {
                    let retry_reasons = ReasonsToRetryVoting {
                        has_withdrawal_or_refusal: true,
                        ..ReasonsToRetryVoting::default()
                    };
                    let last = round_number(round - 1);
                    let status = VotingRoundStatus {
                        last_round: last,
                        round_age: timeout,
                        has_token: token,
                        retry_reasons,
                    };
                    let allows_late_statements = changes.contains(&Change::LateStatements);
                    let signed = PriorSignatures {
                        promised: round_number(promised).filter(|_| !allows_late_statements),
                        ..PriorSignatures::default()
                    };
                    let next_round = round_number(round).unwrap();
                    state.push(may_state(&signed, &status, next_round, timeout).is_ok());
                }
            }
        }
        self.opened = vec![Verdicts::default(); STATEMENT_CODES * STATEMENT_CODES * STATEMENT_CODES];
        let decode = |code: usize| {
            let statement = Statement(code as u8);
            let certified = statement.certificate();
            statement.is_present().then(|| PaxosPromise {
                certified: certified.map(|(round, verdict)| leaf(round.into(), verdict.into())),
                inherited: None,
                receipt: statement.receipt().then(time),
                clock: time(),
            })
        };
        let promises: Vec<Option<PaxosPromise>> = (0..STATEMENT_CODES).map(decode).collect();
        let f = Quorum::new(HONEST + BYZANTINE, BYZANTINE).unwrap().f();
        for first in 0..STATEMENT_CODES {
            for second in first..STATEMENT_CODES {
                for third in second..STATEMENT_CODES {
                    let set = [first, second, third].map(|code| promises[code]);
                    let set: Vec<PaxosPromise> = set.into_iter().flatten().collect();
                    if set.len() < self.quorum() {
                        continue;
                    }
                    self.opened[table_index(&[
                        (first, STATEMENT_CODES),
                        (second, STATEMENT_CODES),
                        (third, STATEMENT_CODES),
                    ])] = match voting_round::choose(&set, deadline(), f) {
                        ValueToPropose::Certified(leaf) => [verdict(&leaf)].into_iter().collect(),
                        ValueToPropose::Released(_) => [RELEASED].into_iter().collect(),
                        // The cheating parties choose whether there is a withdrawal.
                        ValueToPropose::Unreleased(_) => {
                            self.verdicts.iter().filter(|verdict| *verdict != RELEASED).collect()
                        }
                    };
                }
            }
        }
    }

    /// Lets a round have any verdict, regardless of receipts, unless a certificate dictates one.
    pub(crate) fn ignore_receipts(&mut self) {
        self.heeds_receipts = false;
        for first in 0..STATEMENT_CODES {
            for second in first..STATEMENT_CODES {
                for third in second..STATEMENT_CODES {
                    let certified = |code: usize| Statement(code as u8).certificate().is_some();
                    let opened = &mut self.opened[table_index(&[
                        (first, STATEMENT_CODES),
                        (second, STATEMENT_CODES),
                        (third, STATEMENT_CODES),
                    ])];
                    if *opened != Verdicts::default() && ![first, second, third].into_iter().any(certified) {
                        *opened = self.verdicts;
                    }
                }
            }
        }
    }

    /// The number of rounds that the Byzantine member may open.
    pub(crate) const fn rounds(&self) -> u8 {
        self.rounds
    }

    /// The possible verdicts.
    pub(crate) const fn verdicts(&self) -> Verdicts {
        self.verdicts
    }

    /// Whether this mutation is active.
    pub(crate) fn is(&self, change: Change) -> bool {
        self.changes.contains(&change)
    }

    pub(crate) fn quorum(&self) -> usize {
        let quorum = Quorum::new(HONEST + BYZANTINE, BYZANTINE).unwrap().q();
        if self.is(Change::SmallQuorum) { quorum - 1 } else { quorum }
    }

    /// Whether a member may vote for `leaf`. `voted` is its earlier vote in that round, and `receipt` is whether it has
    /// seen a receipt.
    pub(crate) fn may_vote(&self, voted: Verdict, promised: u8, leaf: (u8, Verdict), receipt: bool) -> bool {
        self.vote[table_index(&[
            (promised.into(), ROUNDS + 1),
            (usize::from(leaf.0) - 1, ROUNDS),
            (usize::from(leaf.1) - 1, VERDICT_CODES - 1),
            (voted.into(), VERDICT_CODES),
            (receipt.into(), 2),
        ])]
    }

    /// Whether a member that has the certificate of `leaf` may acknowledge it.
    pub(crate) fn may_acknowledge(&self, acknowledged: Verdict, promised: u8, leaf: (u8, Verdict)) -> bool {
        self.acknowledge[table_index(&[
            (promised.into(), ROUNDS + 1),
            (usize::from(leaf.0) - 1, ROUNDS),
            (usize::from(leaf.1) - 1, VERDICT_CODES - 1),
            (acknowledged.into(), VERDICT_CODES),
        ])]
    }

    /// Whether a member may give its share for `leaf`, whose certificate has `found` acknowledgements.
    pub(crate) fn may_share(&self, promised: u8, leaf: (u8, Verdict), found: usize) -> bool {
        let missing = HONEST - self.quorum();
        if self.is(Change::PromisesSuffice) && promised > leaf.0 {
            return false;
        }
        let skips_acknowledgements = self.is(Change::NoAcknowledgements) || self.is(Change::PromisesSuffice);
        let found = if skips_acknowledgements { HONEST } else { found + missing };
        self.share[table_index(&[
            (promised.into(), ROUNDS + 1),
            (usize::from(leaf.0) - 1, ROUNDS),
            (usize::from(leaf.1) - 1, VERDICT_CODES - 1),
            (found.min(HONEST + BYZANTINE), HONEST + BYZANTINE + 1),
        ])]
    }

    /// Whether a member need not give a statement for the round after `leaf`, the last one in its log. That is so if it
    /// has the token and everything that a share for `leaf` requires (given `found` acknowledgements), because then all
    /// members can obtain the token.
    pub(crate) fn settles(&self, member: &Member, leaf: (u8, Verdict), found: usize) -> bool {
        let (round, verdict) = leaf;
        let can_share =
            member.witness.certified.get(round) == verdict && (round == 1 || found >= self.quorum());
        member.token == verdict && (can_share || self.is(Change::SilentHolder))
    }

    /// Whether a member may give its first statement for `round`, which follows the last round in its log.
    pub(crate) fn may_state(&self, promised: u8, round: u8, token: bool) -> bool {
        self.state[table_index(&[
            (promised.into(), ROUNDS + 1),
            (usize::from(round) - 1, ROUNDS),
            (token.into(), 2),
        ])]
    }

    /// The verdicts that a round may propose if a quorum opens it with these statements.
    pub(crate) fn opened(&self, statements: [Statement; 3]) -> Verdicts {
        let mut codes = statements.map(|statement| usize::from(statement.0));
        codes.sort_unstable();
        self.opened[table_index(&codes.map(|code| (code, STATEMENT_CODES)))]
    }
}
