//! Why a ceremony message is rejected.

use super::{Kind, Step};
use crate::cose;
use crate::ids::{Digest, KeyId};

/// Why a message changes nothing.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// Its signature does not verify.
    #[error(transparent)]
    Signature(#[from] cose::Error),
    /// It is about another proposal.
    #[error("the DKG message is for cluster proposal {found}, but this DKG is for {expected}")]
    Proposal {
        /// The ceremony's.
        expected: Digest,
        /// The message's.
        found: Digest,
    },
    /// It is about another change.
    #[error(
        "the key resharing message is for configuration change {found}, but this resharing is for {expected}"
    )]
    Change {
        /// The resharing's.
        expected: Digest,
        /// The message's.
        found: Digest,
    },
    /// It belongs to an attempt that is over, or has not begun.
    #[error("the DKG message is for attempt {found}, but the running attempt is {expected} (0: none)")]
    Attempt {
        /// The running attempt, 0 if there is none.
        expected: u32,
        /// The message's.
        found: u32,
    },
    /// It belongs to an attempt of this number that began otherwise.
    #[error(
        "the DKG message is for an attempt with the start message {found}, but the running attempt has {expected}"
    )]
    Begun {
        /// The digest of the begin here.
        expected: Digest,
        /// The one in the message.
        found: Digest,
    },
    /// An attempt has the number of an older one, or one that is far above the next.
    #[error("DKG attempt {found} can't begin: the next attempt is number {expected}")]
    Number {
        /// The next attempt.
        expected: u32,
        /// The one that was to begin.
        found: u32,
    },
    /// The key is fixed, but not all required members have proved that their shares work.
    #[error(
        "DKG attempt {attempt} has already determined the cluster's key: only another cluster proposal can replace it"
    )]
    Fixed {
        /// The attempt.
        attempt: u32,
    },
    /// The key is made.
    #[error("the cluster's key is already generated: DKG attempt {attempt} has finished")]
    Finished {
        /// The attempt that made it.
        attempt: u32,
    },
    /// The new shares are fixed, but not all required members have proved that theirs work.
    #[error(
        "resharing attempt {attempt} has already determined the new shares of the key: only another configuration \
         change can replace them"
    )]
    SharesFixed {
        /// The attempt.
        attempt: u32,
    },
    /// The new shares are made.
    #[error("the new shares of the key are already generated: resharing attempt {attempt} has finished")]
    SharesMade {
        /// The attempt that made them.
        attempt: u32,
    },
    /// The signer is not authorized to start a resharing.
    #[error(
        "key {found} may not start the resharing of the cluster's key: only the cluster's operators may, or its \
         members if it has no operators"
    )]
    Beginner {
        /// Who signed.
        found: KeyId,
    },
    /// Too few participants are expected to have an old share.
    #[error("only {found} participants were members before, and resharing requires the shares of {needed}")]
    TooFewDealers {
        /// As many as old shares make a token.
        needed: usize,
        /// How many there are.
        found: usize,
    },
    /// A new member deals, which has no old share.
    #[error("{member} sent a resharing message (dealing), but is a new member: it has no share of the key")]
    NothingToDeal {
        /// The author.
        member: String,
    },
    /// The signer of the start message is not an operator.
    #[error(
        "the DKG message is not authorized: key {found} is not one of the proposal's {operators} operators"
    )]
    NoOperator {
        /// How many there are.
        operators: usize,
        /// Who signed.
        found: KeyId,
    },
    /// A participant is no member.
    #[error("DKG participant {found} is not one of the {members} members")]
    NoMember {
        /// How many there are.
        members: usize,
        /// The index found.
        found: u16,
    },
    /// Too few take part.
    #[error("only {found} members take part in the DKG, but {needed} are required to begin an attempt")]
    TooFew {
        /// q + f.
        needed: usize,
        /// How many there are.
        found: usize,
    },
    /// Its author does not take part in this attempt.
    #[error("{found} does not take part in DKG attempt {attempt}")]
    Stranger {
        /// The attempt.
        attempt: u32,
        /// The author.
        found: KeyId,
    },
    /// What it rests on is not there yet.
    #[error("the DKG message ({kind}) of {member} comes too early: the attempt is still {step}")]
    Early {
        /// What came.
        kind: Kind,
        /// Its author.
        member: String,
        /// How far the attempt is.
        step: Step,
    },
    /// There are as many dealings as there have to be.
    #[error(
        "the DKG contribution (dealing) of {member} comes too late: all {dealings} dealings have arrived"
    )]
    Late {
        /// Its author.
        member: String,
        /// How many there are.
        dealings: usize,
    },
    /// The author has said this, or was convicted of saying two things.
    #[error("the DKG message ({kind}) of {member} is a duplicate")]
    Repeated {
        /// What came.
        kind: Kind,
        /// Its author.
        member: String,
    },
    /// The dealing is for another number of shares.
    #[error(
        "the DKG contribution (dealing) of {member} is for a threshold of {found} shares, expected {expected}"
    )]
    Threshold {
        /// Its author.
        member: String,
        /// q.
        expected: usize,
        /// The dealing's.
        found: usize,
    },
    /// The dealing is for another number of readers.
    #[error(
        "the DKG contribution (dealing) of {member} has {found} encrypted shares (rows) for {expected} participants"
    )]
    Rows {
        /// Its author.
        member: String,
        /// How many take part.
        expected: usize,
        /// How many rows there are.
        found: usize,
    },
    /// A complaint is about a dealing that is not there.
    #[error(
        "{member} complains about DKG contribution (dealing) number {found}, but there are only {dealings}"
    )]
    NoSuchPlace {
        /// The author.
        member: String,
        /// How many there are.
        dealings: usize,
        /// The place.
        found: u16,
    },
    /// An opening is for a dealing that its author did not deal.
    #[error("{member} reveals a key share from DKG contribution {found}, which is not its own contribution")]
    NotItsDealing {
        /// The author.
        member: String,
        /// The dealing that was to be opened.
        found: Digest,
    },
    /// Nobody may ask for this row.
    #[error(
        "{member} reveals the DKG share of member {reader}, who is not among the {answered} members whose complaints \
         must be answered"
    )]
    NotAsked {
        /// The author.
        member: String,
        /// How many complaints about this dealing are answered.
        answered: usize,
        /// The row's reader.
        reader: u16,
    },
    /// A member signs a set of which it has not all rows.
    #[error(
        "{member} signs the set of accepted DKG contributions, but lacks its share of the contribution by {dealer}"
    )]
    Unresolved {
        /// The author.
        member: String,
        /// Whose row it lacks.
        dealer: String,
    },
}
