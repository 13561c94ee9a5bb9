//! Opens a later voting round: a quorum's statements determine the only leaf that may be voted for in it.
//!
//! # Specification
//!
//! The statements come from `q` distinct members of the view, all for one exchange and for the round after its last one
//! in the applied log. The leaf is
//!
//! 1. that of the highest-round quorum certificate among them, if any, with only the round changed; else
//! 2. the leaf that `f + 1` of them have [imported](crate::epoch::import) from an earlier epoch,
//!    likewise; else
//! 3. Released, if `f + 1` of them first saw a receipt in time; its time is the (f+1)-th earliest of these; else
//! 4. Withdrawn, if there is a valid withdrawal; else Refused, if there is a valid refusal; else Expired, if the
//!    deadline and grace period have passed. Its time is the (f+1)-th earliest of the statements' clocks; else
//! 5. Expired, if the deadline and grace period have passed by the time of the entry that contains the statements. Its
//!    time is the end of the grace period.
//!
//! Otherwise there is no leaf, and the round is not opened. Of `f + 1` times at least one is honest. Likewise one of
//! `f + 1` members that saw a receipt really has it, so the collector of the statements must submit it.
//!
//! # Relies on
//!
//! - Only its arguments: every server computes the same leaf.
//! - No honest server accepts an entry from the future (`consensus::message_filter`), so no single member can expire an
//!   exchange early.
//!
//! # Guarantees
//!
//! - A valid quorum certificate in any statement decides ([`open()`]; `the_highest_certificate_decides`).
//! - The leader can validate the statements before it proposes them ([`check`];
//!   `what_holds_whatever_the_ledger_has_is_known_beforehand`).
//! - The leaf's evidence is present, covers the NRO that it names, and its signatures and certificates are valid at its
//!   time (`what_the_leaf_names_must_be_handed_in`).
//! - Statements that determine no leaf yet do so once the deadline and grace period have passed
//!   (`what_the_clocks_do_not_decide_expires_by_the_time_of_the_entry`).

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{Command, Entry, NewRoundJustification};
use fairpost_proto::vote::{self, QuorumCertificate};
use fairpost_proto::voting_round::RoundChangeStatement;

use crate::messages::signer::{SignerError, signed_by};

/// Why a round is not opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the sender's signed statement (NRO) is invalid: {0}")]
    Nro(cose::Error),
    #[error("cannot open a new voting round on mail {0}: the log has no earlier round for that mail")]
    NoFirst(ExchangeId),
    #[error(
        "cannot restart the vote on the outcome of mail {0}: the current vote began in this same log entry"
    )]
    SameEntry(ExchangeId),
    #[error("the vote on the outcome of mail {0} has reached the maximum number of voting rounds")]
    NoMore(ExchangeId),
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {place} is invalid: \
         {source}"
    )]
    Statement { place: usize, source: cose::Error },
    /// The statements are not in strictly ascending order of signer, so one could be a duplicate.
    #[error(
        "cannot restart the vote on a mail's outcome: the members' requests must be sorted by signing key, \
         without duplicates, but key {found} at index {place} follows key {before}"
    )]
    Order { place: usize, before: KeyId, found: KeyId },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {place} is invalid: \
         {source}"
    )]
    Signer { place: usize, source: SignerError },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {place} is for mail \
         {found}, but the vote is on mail {expected}"
    )]
    Exchange { place: usize, expected: ExchangeId, found: ExchangeId },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {place} names round \
         {found}, expected {expected}"
    )]
    Round { place: usize, expected: VotingRound, found: VotingRound },
    #[error("only {found} members have signed a request for a new voting round, but {needed} are required")]
    Count { needed: usize, found: usize },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {place} has an invalid \
         quorum certificate: {source}"
    )]
    Certificate { place: usize, source: vote::Error },
    #[error("the evidence for the mail outcome {verdict} at {time} is invalid: {source}")]
    Evidence { verdict: Verdict, time: Timestamp, source: evidence::Error },
    #[error(
        "cannot restart the vote on a mail's outcome: a quorum already voted on evidence with digests \
         {expected:?}, but the evidence supplied now has digests {found:?}"
    )]
    ForeignEvidence {
        /// The digests that the leaf names: of the NRO and of the evidence.
        expected: (Digest, Option<Digest>),
        found: (Digest, Option<Digest>),
    },
    #[error(
        "the mail's outcome cannot be decided at {time}: the mail has not been accepted, refused or \
         withdrawn in time, and does not expire until {due}"
    )]
    Nothing { time: Timestamp, due: Timestamp },
}

impl Error {
    /// Whether this error proves a member Byzantine, if it returned the statement when asked for its own for an
    /// exchange and round.
    pub const fn is_lie(&self) -> bool {
        match self {
            Self::Signer { source, .. } => !matches!(source, SignerError::Epoch { .. }),
            Self::Statement { .. }
            | Self::Certificate { .. }
            | Self::Exchange { .. }
            | Self::Round { .. } => true,
            _ => false,
        }
    }
}

/// Parses the submitted NRO, which identifies the exchange. Does not verify it.
pub fn nro(opening: &NewRoundJustification) -> Result<Signed<Nro>, Error> {
    Signed::parse(&opening.nro).map_err(Error::Nro)
}

/// Checks that the NRO parses, and that the statements are a quorum's, for its exchange and for a single round. The
/// result depends only on the view, not on the ledger. A leader proposes nothing that fails this check.
pub fn check(view: &View, opening: &NewRoundJustification) -> Result<(), Error> {
    let exchange = nro(opening)?.payload().terms.exchange();
    let first = opening.statements.first().map(|bytes| Signed::<RoundChangeStatement>::parse(bytes));
    let first = first.transpose().map_err(|source| Error::Statement { place: 0, source })?;
    let round = first.map_or(VotingRound::FIRST, |first| first.payload().round);
    statements(view, exchange, round, &opening.statements).map(drop)
}

/// Derives the only leaf that may be voted for in the round after `last`, the exchange's latest round in the applied
/// log. `now` is the time of the entry that opens the round, and `level` is that entry's feature level.
pub fn open(
    level: FeatureLevel,
    view: &View,
    nro: &Signed<Nro>,
    last: VotingRound,
    opening: &NewRoundJustification,
    now: Timestamp,
) -> Result<Leaf, Error> {
    let (exchange, expires) = (nro.payload().terms.exchange(), nro.payload().terms.expires);
    let round = last.next().ok_or(Error::NoMore(exchange))?;
    let known = statements(view, exchange, round, &opening.statements)?;

    let leaf = |verdict, time| Leaf {
        exchange,
        round,
        verdict,
        time,
        nro: nro.digest(),
        evidence: opening.evidence(verdict).map(Digest::of),
    };
    let check = |leaf: &Leaf| {
        let evidence = opening.evidence(leaf.verdict);
        evidence::check_at(level, view, leaf.verdict, &opening.nro, evidence, leaf.time)
            .map_err(|source| Error::Evidence { verdict: leaf.verdict, time: leaf.time, source })
    };
    let time = match choose(&known, expires, view.quorum().f()) {
        ValueToPropose::Certified(certified) => {
            let handed_in = leaf(certified.verdict, certified.time);
            let (expected, found) =
                ((certified.nro, certified.evidence), (handed_in.nro, handed_in.evidence));
            if expected != found {
                return Err(Error::ForeignEvidence { expected, found });
            }
            check(&handed_in)?;
            return Ok(handed_in);
        }
        ValueToPropose::Released(time) => {
            let released = leaf(Verdict::Released, time);
            check(&released)?;
            return Ok(released);
        }
        ValueToPropose::Unreleased(time) => time,
    };
    for verdict in [Verdict::Withdrawn, Verdict::Refused] {
        let leaf = leaf(verdict, time);
        if leaf.evidence.is_some() && check(&leaf).is_ok() {
            return Ok(leaf);
        }
    }
    let due = expires.plus(view.parameters().grace);
    // Where a certificate ended between two of the clocks they decide nothing, however long one waits.
    if time.max(now) < due {
        return Err(Error::Nothing { time, due });
    }
    let expired = leaf(Verdict::Expired, time.max(due));
    check(&expired)?;
    Ok(expired)
}

/// The contents of a statement, without its signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PaxosPromise {
    /// The leaf of the author's highest-round quorum certificate.
    pub certified: Option<Leaf>,
    /// Set instead of `certified` if that certificate is from an earlier epoch. It counts only as the author's claim,
    /// because the keys of past members are not protected indefinitely.
    pub inherited: Option<Leaf>,
    /// When the author first saw a receipt.
    pub receipt: Option<Timestamp>,
    pub clock: Timestamp,
}

impl PaxosPromise {
    pub fn of(view: &View, statement: &RoundChangeStatement) -> Self {
        let RoundChangeStatement { certificate, receipt, clock, .. } = statement;
        let is_inherited = |certificate: &&QuorumCertificate| {
            view.level() >= FeatureLevel::FOURTH && certificate.epoch() < Some(view.epoch())
        };
        let inherited = certificate.as_ref().filter(is_inherited).map(|certificate| *certificate.leaf());
        let certified = certificate.as_ref().filter(|_| inherited.is_none()).map(|it| *it.leaf());
        Self { certified, inherited, receipt: *receipt, clock: *clock }
    }
}

/// What the statements of a quorum decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueToPropose {
    /// The leaf of the highest-round quorum certificate, to be proposed again in the new round.
    Certified(Leaf),
    Released(Timestamp),
    /// There is no certificate, and too few members saw a receipt in time. Any other evidence decides, at this time.
    Unreleased(Timestamp),
}

/// Chooses the safe proposal from a quorum's statements, for terms that expire at `expires`.
pub fn choose(stated: &[PaxosPromise], expires: Timestamp, f: usize) -> ValueToPropose {
    // Two certificates of one round have one leaf: any two quorums share an honest member.
    let highest = stated.iter().filter_map(|stated| stated.certified).max_by_key(|leaf| leaf.round);
    if let Some(certified) = highest {
        return ValueToPropose::Certified(certified);
    }
    // If an earlier epoch can have made a token, every honest member has inherited its leaf.
    let inherited =
        || stated.iter().filter_map(|it| it.inherited).map(|leaf| Leaf { round: VotingRound::FIRST, ..leaf });
    if let Some(leaf) = inherited().find(|leaf| inherited().filter(|other| other == leaf).count() > f) {
        return ValueToPropose::Certified(leaf);
    }
    let earliest = |times: Vec<Timestamp>| {
        let mut times = times;
        times.sort_unstable();
        times.get(f).copied()
    };
    let in_time = stated.iter().filter_map(|stated| stated.receipt).filter(|seen| *seen < expires);
    if let Some(time) = earliest(in_time.collect()) {
        return ValueToPropose::Released(time);
    }
    // A quorum has more than f members.
    ValueToPropose::Unreleased(
        earliest(stated.iter().map(|stated| stated.clock).collect()).unwrap_or(Timestamp::EPOCH),
    )
}

/// The statements, if they are a quorum's for this exchange and round.
fn statements(
    view: &View,
    exchange: ExchangeId,
    round: VotingRound,
    statements: &[Vec<u8>],
) -> Result<Vec<PaxosPromise>, Error> {
    let (needed, found) = (view.quorum().q(), statements.len());
    if needed != found {
        return Err(Error::Count { needed, found });
    }
    let (mut before, mut stated): (Option<KeyId>, Vec<PaxosPromise>) = (None, Vec::with_capacity(needed));
    for (place, bytes) in statements.iter().enumerate() {
        let signed = Signed::<RoundChangeStatement>::parse(bytes)
            .map_err(|source| Error::Statement { place, source })?;
        let found = *signed.signer();
        if let Some(before) = before.replace(found).filter(|before| *before >= found) {
            return Err(Error::Order { place, before, found });
        }
        stated.push(statement(view, exchange, round, place, &signed)?);
    }
    Ok(stated)
}

/// Verifies one statement for this exchange and round. `place` is its index in the list.
fn statement(
    view: &View,
    exchange: ExchangeId,
    round: VotingRound,
    place: usize,
    signed: &Signed<RoundChangeStatement>,
) -> Result<PaxosPromise, Error> {
    let statement = signed.payload();
    signed_by(view, signed).map_err(|source| Error::Signer { place, source })?;
    let (expected, found) = (exchange, statement.exchange);
    if expected != found {
        return Err(Error::Exchange { place, expected, found });
    }
    let (expected, found) = (round, statement.round);
    if expected != found {
        return Err(Error::Round { place, expected, found });
    }
    let known = PaxosPromise::of(view, statement);
    if let Some(certificate) = statement.certificate.as_ref().filter(|_| known.certified.is_some()) {
        certificate.check(view).map_err(|source| Error::Certificate { place, source })?;
    }
    Ok(known)
}

/// Verifies a single statement for this exchange and round.
pub fn holds(
    view: &View,
    exchange: ExchangeId,
    round: VotingRound,
    signed: &Signed<RoundChangeStatement>,
) -> Result<(), Error> {
    statement(view, exchange, round, 0, signed).map(drop)
}

/// Extracts from `entry` the command that opened this leaf's round, with only the evidence that the leaf names. The
/// rest was never validated, and may be too large for any leader to propose again.
pub fn opening(view: &View, leaf: &Leaf, entry: &Entry) -> Option<NewRoundJustification> {
    let last = leaf.round.get().checked_sub(1).and_then(VotingRound::new)?;
    let time = entry.head.payload().time;
    let openings = entry.commands.iter().filter_map(|command| match command {
        // Others in this entry cost no more than this.
        Command::Round(opening) if Digest::of(&opening.nro) == leaf.nro => Some(opening),
        _ => None,
    });
    let mut opened = openings.filter(|opening| {
        let Ok(nro) = self::nro(opening) else { return false };
        // The cluster may have been raised since.
        let opened =
            |level| self::open(level, view, &nro, last, opening, time).is_ok_and(|made| made == *leaf);
        [FeatureLevel::NEWEST, FeatureLevel::FIRST].into_iter().any(opened)
    });
    let opened = opened.next()?;
    let named = |verdict| {
        let evidence = opened.evidence(verdict).filter(|_| verdict == leaf.verdict);
        evidence.map(<[u8]>::to_vec)
    };
    Some(NewRoundJustification {
        nro: opened.nro.clone(),
        statements: opened.statements.clone(),
        receipt: named(Verdict::Released),
        withdrawal: named(Verdict::Withdrawn),
        refusal: named(Verdict::Refused),
    })
}

/// Whether the statements that opened this leaf's round left no choice, because they report a quorum certificate.
pub(crate) fn repeats_certificate(view: &View, leaf: &Leaf, opening: &NewRoundJustification) -> bool {
    statements(view, leaf.exchange, leaf.round, &opening.statements).is_ok_and(|known| {
        matches!(choose(&known, Timestamp::MAX, view.quorum().f()), ValueToPropose::Certified(_))
    })
}
