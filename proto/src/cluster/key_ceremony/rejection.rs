//! Why a ceremony message is rejected.

use super::{Kind, Step};
use crate::crypto::cose;
use crate::encoding::ids::{Digest, KeyId};

/// Why a message is rejected. A rejected message changes no state.
#[derive(Debug, thiserror::Error)]
pub enum MessageRejection {
    /// Its signature does not verify.
    #[error(transparent)]
    Signature(#[from] cose::Error),
    /// It is about another proposal.
    #[error("the key generation message is for another cluster proposal: {found}, not {expected}")]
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
    #[error(
        "the key generation message is for attempt {found}, but the running attempt is {expected} (0 means that none \
         is running)"
    )]
    Attempt {
        /// The running attempt, 0 if there is none.
        expected: u32,
        /// The message's.
        found: u32,
    },
    /// It belongs to an attempt with the same number but another begin message.
    #[error(
        "the key generation message is from another attempt that has the same number as the running one: it \
         refers to start message {found}, but the running attempt began with message {expected}"
    )]
    Begun {
        /// The digest of the running attempt's begin message.
        expected: Digest,
        /// The one in the message.
        found: Digest,
    },
    /// An attempt has the number of an older one, or one that is far above the next.
    #[error("key generation attempt {found} can't begin: the next attempt is number {expected}")]
    Number {
        /// The next attempt.
        expected: u32,
        /// The one that was to begin.
        found: u32,
    },
    /// The key is fixed, but not all required members have proved that their shares work.
    #[error(
        "the key generation cannot be restarted, because attempt {attempt} has already determined the cluster's key: \
         to get \
         another key, make a new cluster proposal"
    )]
    Fixed {
        /// The attempt.
        attempt: u32,
    },
    /// The key generation has already finished.
    #[error("the cluster's key is already generated: key generation attempt {attempt} has finished")]
    Finished {
        /// The attempt that made it.
        attempt: u32,
    },
    /// The new shares are fixed, but not all required members have proved that theirs work.
    #[error(
        "the key resharing cannot be restarted, because attempt {attempt} has already determined the new shares: to \
         get other shares, propose a new configuration change"
    )]
    SharesFixed {
        /// The attempt.
        attempt: u32,
    },
    /// The resharing has already finished.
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
    UnauthorizedStarter {
        /// Who signed.
        found: KeyId,
    },
    /// Too few participants are expected to have an old share.
    #[error(
        "resharing the key requires {needed} participants that hold an old key share, but there are only {found}"
    )]
    TooFewDealers {
        /// The old threshold.
        needed: usize,
        /// How many there are.
        found: usize,
    },
    /// A dealing is from a new member, which has no old share.
    #[error(
        "{member} cannot contribute to the key resharing: it is a new member, and has no share of the key"
    )]
    NothingToDeal {
        /// The author.
        member: String,
    },
    /// The signer of the start message is not an operator.
    #[error(
        "the key generation message is not authorized: key {found} is not one of the proposal's {operators} operators"
    )]
    NoOperator {
        /// How many there are.
        operators: usize,
        /// Who signed.
        found: KeyId,
    },
    /// A participant is no member.
    #[error("key generation participant {found} is not one of the {members} members")]
    NoMember {
        /// How many there are.
        members: usize,
        /// The index found.
        found: u16,
    },
    /// Too few take part.
    #[error(
        "only {found} members take part in the key generation, but {needed} are required to begin an attempt"
    )]
    TooFew {
        /// q + f.
        needed: usize,
        /// How many there are.
        found: usize,
    },
    /// Its author does not take part in this attempt.
    #[error("{found} does not take part in key generation attempt {attempt}")]
    Stranger {
        /// The attempt.
        attempt: u32,
        /// The author.
        found: KeyId,
    },
    /// It arrived before the step that it depends on was complete.
    #[error("the key generation message ({kind}) of {member} comes too early: the attempt is still {step}")]
    Early {
        /// The kind of message.
        kind: Kind,
        /// Its author.
        member: String,
        /// How far the attempt is.
        step: Step,
    },
    /// All required dealings have already arrived.
    #[error(
        "the key generation contribution (dealing) of {member} comes too late: all {dealings} required contributions \
         have arrived"
    )]
    Late {
        /// Its author.
        member: String,
        /// How many there are.
        dealings: usize,
    },
    /// The author has already sent this message, or has already been proven to equivocate.
    #[error("the key generation message ({kind}) of {member} is a duplicate")]
    Repeated {
        /// The kind of message.
        kind: Kind,
        /// Its author.
        member: String,
    },
    /// The dealing has the wrong threshold.
    #[error(
        "the key generation contribution (dealing) of {member} is for a threshold of {found} shares, expected \
         {expected}"
    )]
    Threshold {
        /// Its author.
        member: String,
        /// q.
        expected: usize,
        /// The dealing's.
        found: usize,
    },
    /// The dealing has the wrong number of rows.
    #[error(
        "the key generation contribution (dealing) of {member} must have one encrypted share for each of the \
         {expected} \
         participants, but has {found}"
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
        "{member} reports key generation contribution (dealing) number {found} as invalid, but there are only \
         {dealings} \
         contributions"
    )]
    NoSuchPlace {
        /// The author.
        member: String,
        /// How many there are.
        dealings: usize,
        /// The index in the complaint.
        found: u16,
    },
    /// An opening is for a dealing that its author did not deal.
    #[error(
        "{member} may reveal only the key shares that it generated itself, but revealed one from \
         contribution {found}, which is not its own"
    )]
    NotItsDealing {
        /// The author.
        member: String,
        /// The dealing that was to be opened.
        found: Digest,
    },
    /// An opening reveals a row for which no complaint is to be answered.
    #[error(
        "{member} may not reveal the key generation share of member {reader}: a share is revealed only if \
         its recipient is among the first {answered} members to report an invalid share from this sender"
    )]
    NotAsked {
        /// The author.
        member: String,
        /// For how many complaints a dealer reveals the row: `f`.
        answered: usize,
        /// The index of the member whose row it is.
        reader: u16,
    },
    /// A member voted for a set although it lacks one of its rows.
    #[error(
        "{member} voted to accept the key generation contribution of {dealer} without having a valid share of that \
         contribution"
    )]
    Unresolved {
        /// The author.
        member: String,
        /// Whose row it lacks.
        dealer: String,
    },
}
