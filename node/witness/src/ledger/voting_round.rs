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
//!   `statements_are_validated_without_the_ledger`).
//! - The leaf's evidence is present, covers the NRO that it names, and its signatures and certificates are valid at its
//!   time (`an_opening_must_carry_the_evidence_of_its_leaf`).
//! - Statements that determine no leaf yet do so once the deadline and grace period have passed
//!   (`inconclusive_statements_expire_the_mail_by_the_entry_time`).

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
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
    NoEarlierRound(ExchangeId),
    #[error(
        "cannot restart the vote on the outcome of mail {0}: the current vote began in this same log entry"
    )]
    SameEntry(ExchangeId),
    #[error("the vote on the outcome of mail {0} has reached the maximum number of voting rounds")]
    RoundsExhausted(ExchangeId),
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {index} is invalid: \
         {source}"
    )]
    Statement { index: usize, source: cose::Error },
    /// The statements are not in strictly ascending order of signer, so one could be a duplicate.
    #[error(
        "cannot restart the vote on a mail's outcome: the members' requests must be sorted by signing key, \
         without duplicates, but key {found} at index {index} follows key {previous}"
    )]
    Order { index: usize, previous: KeyId, found: KeyId },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {index} is invalid: \
         {source}"
    )]
    Signer { index: usize, source: SignerError },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {index} is for mail \
         {found}, but the vote is on mail {expected}"
    )]
    Exchange { index: usize, expected: ExchangeId, found: ExchangeId },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {index} names round \
         {found}, expected {expected}"
    )]
    Round { index: usize, expected: VotingRound, found: VotingRound },
    #[error("only {found} members have signed a request for a new voting round, but {needed} are required")]
    Count { needed: usize, found: usize },
    #[error(
        "cannot restart the vote on a mail's outcome: the member's request at index {index} has an invalid \
         quorum certificate: {source}"
    )]
    Certificate { index: usize, source: vote::Error },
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
         withdrawn in time, and does not expire until {grace_end}"
    )]
    NoVerdictYet { time: Timestamp, grace_end: Timestamp },
}

impl Error {
    /// Whether this error proves a member Byzantine, if it returned the statement when asked for its own for an
    /// exchange and round.
    pub const fn proves_misbehavior(&self) -> bool {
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
    let first = first.transpose().map_err(|source| Error::Statement { index: 0, source })?;
    let round = first.map_or(VotingRound::FIRST, |first| first.payload().round);
    verify_statements(view, exchange, round, &opening.statements).map(drop)
}

/// Derives the only leaf that may be voted for in the round after `last_round`, the exchange's latest round in the
/// applied log. `now` is the time of the entry that opens the round.
pub fn open(
    view: &View,
    nro: &Signed<Nro>,
    last_round: VotingRound,
    opening: &NewRoundJustification,
    now: Timestamp,
) -> Result<Leaf, Error> {
    let (exchange, expires) = (nro.payload().terms.exchange(), nro.payload().terms.expires);
    let round = last_round.next().ok_or(Error::RoundsExhausted(exchange))?;
    let promises = verify_statements(view, exchange, round, &opening.statements)?;

    let make_leaf = |verdict, time| Leaf {
        exchange,
        round,
        verdict,
        time,
        nro: nro.digest(),
        evidence: opening.evidence(verdict).map(Digest::of),
    };
    let check_evidence = |leaf: &Leaf| {
        let evidence = opening.evidence(leaf.verdict);
        evidence::check(view, leaf.verdict, &opening.nro, evidence, leaf.time)
            .map_err(|source| Error::Evidence { verdict: leaf.verdict, time: leaf.time, source })
    };
    let time = match choose(&promises, expires, view.quorum().f()) {
        ValueToPropose::Certified(certified_leaf) => {
            let repeated_leaf = make_leaf(certified_leaf.verdict, certified_leaf.time);
            let (expected, found) =
                ((certified_leaf.nro, certified_leaf.evidence), (repeated_leaf.nro, repeated_leaf.evidence));
            if expected != found {
                return Err(Error::ForeignEvidence { expected, found });
            }
            check_evidence(&repeated_leaf)?;
            return Ok(repeated_leaf);
        }
        ValueToPropose::Released(time) => {
            let released = make_leaf(Verdict::Released, time);
            check_evidence(&released)?;
            return Ok(released);
        }
        ValueToPropose::Unreleased(time) => time,
    };
    for verdict in [Verdict::Withdrawn, Verdict::Refused] {
        let leaf = make_leaf(verdict, time);
        if leaf.evidence.is_some() && check_evidence(&leaf).is_ok() {
            return Ok(leaf);
        }
    }
    let grace_end = expires.plus(view.parameters().grace);
    // If a party's X.509 certificate expired between two statements' clocks, those clocks never decide the exchange. So
    // the entry's time may expire it too.
    if time.max(now) < grace_end {
        return Err(Error::NoVerdictYet { time, grace_end });
    }
    let expired = make_leaf(Verdict::Expired, time.max(grace_end));
    check_evidence(&expired)?;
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
    pub(crate) fn of(view: &View, statement: &RoundChangeStatement) -> Self {
        let RoundChangeStatement { certificate, receipt, clock, .. } = statement;
        let is_inherited = |certificate: &&QuorumCertificate| certificate.epoch() < Some(view.epoch());
        let inherited = certificate.as_ref().filter(is_inherited).map(|certificate| *certificate.leaf());
        let certified =
            certificate.as_ref().filter(|_| inherited.is_none()).map(|certificate| *certificate.leaf());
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
pub fn choose(promises: &[PaxosPromise], expires: Timestamp, f: usize) -> ValueToPropose {
    // Two certificates of one round have one leaf: any two quorums share an honest member.
    let highest_certified =
        promises.iter().filter_map(|promise| promise.certified).max_by_key(|leaf| leaf.round);
    if let Some(certified) = highest_certified {
        return ValueToPropose::Certified(certified);
    }
    // If an earlier epoch can have made a token, every honest member has inherited its leaf.
    let inherited_leaves = || {
        promises
            .iter()
            .filter_map(|promise| promise.inherited)
            .map(|leaf| Leaf { round: VotingRound::FIRST, ..leaf })
    };
    if let Some(leaf) =
        inherited_leaves().find(|leaf| inherited_leaves().filter(|other| other == leaf).count() > f)
    {
        return ValueToPropose::Certified(leaf);
    }
    // Skip the `f` earliest times, which Byzantine members may have backdated.
    let earliest_credible = |times: Vec<Timestamp>| {
        let mut times = times;
        times.sort_unstable();
        times.get(f).copied()
    };
    let timely_receipts =
        promises.iter().filter_map(|promise| promise.receipt).filter(|seen_at| *seen_at < expires);
    if let Some(time) = earliest_credible(timely_receipts.collect()) {
        return ValueToPropose::Released(time);
    }
    // A quorum has more than `f` members, so the default is never used.
    ValueToPropose::Unreleased(
        earliest_credible(promises.iter().map(|promise| promise.clock).collect()).unwrap_or(Timestamp::EPOCH),
    )
}

/// Verifies that the statements are a quorum's for this exchange and round, and returns their contents.
fn verify_statements(
    view: &View,
    exchange: ExchangeId,
    round: VotingRound,
    statements: &[Vec<u8>],
) -> Result<Vec<PaxosPromise>, Error> {
    let (needed, found) = (view.quorum().q(), statements.len());
    if needed != found {
        return Err(Error::Count { needed, found });
    }
    let mut previous_signer: Option<KeyId> = None;
    let mut promises = Vec::with_capacity(needed);
    for (index, bytes) in statements.iter().enumerate() {
        let signed = Signed::<RoundChangeStatement>::parse(bytes)
            .map_err(|source| Error::Statement { index, source })?;
        let signer = *signed.signer();
        if let Some(previous_signer) =
            previous_signer.replace(signer).filter(|previous_signer| *previous_signer >= signer)
        {
            return Err(Error::Order { index, previous: previous_signer, found: signer });
        }
        promises.push(verify_statement(view, exchange, round, index, &signed)?);
    }
    Ok(promises)
}

/// Verifies one statement for this exchange and round. `index` is its position in the list, for error messages.
fn verify_statement(
    view: &View,
    exchange: ExchangeId,
    round: VotingRound,
    index: usize,
    signed: &Signed<RoundChangeStatement>,
) -> Result<PaxosPromise, Error> {
    let statement = signed.payload();
    signed_by(view, signed).map_err(|source| Error::Signer { index, source })?;
    let (expected, found) = (exchange, statement.exchange);
    if expected != found {
        return Err(Error::Exchange { index, expected, found });
    }
    let (expected, found) = (round, statement.round);
    if expected != found {
        return Err(Error::Round { index, expected, found });
    }
    let promise = PaxosPromise::of(view, statement);
    if let Some(certificate) = statement.certificate.as_ref().filter(|_| promise.certified.is_some()) {
        certificate.check(view).map_err(|source| Error::Certificate { index, source })?;
    }
    Ok(promise)
}

/// Verifies a single statement for this exchange and round.
pub(crate) fn check_statement(
    view: &View,
    exchange: ExchangeId,
    round: VotingRound,
    signed: &Signed<RoundChangeStatement>,
) -> Result<(), Error> {
    verify_statement(view, exchange, round, 0, signed).map(drop)
}

/// Extracts from `entry` the command that opened this leaf's round, with only the evidence that the leaf names. The
/// rest was never validated, and may be too large for any leader to propose again.
pub fn opening(view: &View, leaf: &Leaf, entry: &Entry) -> Option<NewRoundJustification> {
    let last_round = leaf.round.get().checked_sub(1).and_then(VotingRound::new)?;
    let time = entry.head.payload().time;
    let openings = entry.commands.iter().filter_map(|command| match command {
        // Compare digests first, to avoid verifying the openings of other exchanges.
        Command::Round(opening) if Digest::of(&opening.nro) == leaf.nro => Some(opening),
        _ => None,
    });
    let mut matching_openings = openings.filter(|opening| {
        let Ok(nro) = self::nro(opening) else { return false };
        self::open(view, &nro, last_round, opening, time).is_ok_and(|derived| derived == *leaf)
    });
    Some(with_leaf_evidence(matching_openings.next()?, leaf))
}

/// The opening of this leaf, without the evidence that the leaf does not name.
pub(crate) fn with_leaf_evidence(opening: &NewRoundJustification, leaf: &Leaf) -> NewRoundJustification {
    let leaf_evidence = |verdict| {
        let evidence = opening.evidence(verdict).filter(|_| verdict == leaf.verdict);
        evidence.map(<[u8]>::to_vec)
    };
    NewRoundJustification {
        nro: opening.nro.clone(),
        statements: opening.statements.clone(),
        receipt: leaf_evidence(Verdict::Released),
        withdrawal: leaf_evidence(Verdict::Withdrawn),
        refusal: leaf_evidence(Verdict::Refused),
    }
}

/// Whether the statements that opened this leaf's round left no choice, because they report a quorum certificate.
pub(crate) fn repeats_certificate(view: &View, leaf: &Leaf, opening: &NewRoundJustification) -> bool {
    verify_statements(view, leaf.exchange, leaf.round, &opening.statements).is_ok_and(|promises| {
        matches!(choose(&promises, Timestamp::MAX, view.quorum().f()), ValueToPropose::Certified(_))
    })
}
