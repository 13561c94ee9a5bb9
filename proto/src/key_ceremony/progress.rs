//! A ceremony's progress for operators: its step, whom it waits for, and who misbehaved.

use core::fmt;

use super::Kind;
use crate::ids::Digest;

/// How far an attempt is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Step {
    /// No attempt has begun.
    NotBegun,
    /// The participants publish their one-time keys.
    Joining,
    /// They deal.
    Dealing,
    /// They confirm their rows or complain, and dealers open what was complained of.
    Reporting,
    /// They sign the qualified set.
    Signing,
    /// They show that their shares work.
    Proving,
    /// The token over the genesis is there.
    Done,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotBegun => "not begun",
            Self::Joining => "joining",
            Self::Dealing => "dealing",
            Self::Reporting => "reporting",
            Self::Signing => "signing the set",
            Self::Proving => "proving its shares",
            Self::Done => "done",
        })
    }
}

/// Something that a member has yet to say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AwaitedMessage {
    /// The index of the member.
    pub member: u16,
    /// What is awaited.
    pub kind: Kind,
}

/// Why an attempt can't finish any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptFailure {
    /// Too many dealings are out.
    Dealings {
        /// f + 1, and 2 where there are two members. In a resharing as many as old shares make a token.
        needed: usize,
        /// How many can still qualify.
        left: usize,
    },
    /// Too many participants said what can't count.
    Members {
        /// What it is that too few can say.
        kind: Kind,
        /// q + f.
        needed: usize,
        /// How many can still say it, or have said it.
        left: usize,
    },
    /// The qualified dealings make no key.
    Key(String),
}

impl fmt::Display for AttemptFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dealings { needed, left } => {
                write!(
                    f,
                    "only {left} DKG contributions (dealings) can still qualify, and {needed} are required"
                )
            }
            Self::Members { kind, needed, left } => {
                write!(
                    f,
                    "at most {left} members can send their DKG message ({kind}), and {needed} are required"
                )
            }
            Self::Key(why) => write!(f, "the DKG contributions (dealings) do not yield a key: {why}"),
        }
    }
}

/// What a member did that no honest member does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misbehavior {
    /// In which attempt.
    pub attempt: u32,
    /// The index of the member.
    pub member: u16,
    /// What.
    pub offence: MisbehaviorKind,
}

/// The kinds of misdeeds, with the signed messages that show them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MisbehaviorKind {
    /// It said two things where it may say one.
    Equivocation {
        /// What it said.
        kind: Kind,
        /// The message that counts.
        first: Vec<u8>,
        /// The one that contradicts it.
        second: Vec<u8>,
    },
    /// It opened a row that does not fit its own commitment.
    WrongRow {
        /// The dealing.
        dealing: Vec<u8>,
        /// The opening.
        opening: Vec<u8>,
    },
    /// Its share of the token does not verify under its share key in the genesis.
    WrongShare {
        /// The genesis.
        genesis: Vec<u8>,
        /// The message.
        proof: Vec<u8>,
    },
    /// It dealt something else than its old share.
    WrongConstant {
        /// The dealing.
        dealing: Vec<u8>,
    },
    /// Its share of the token does not verify under its key in the new commitment.
    WrongNewShare {
        /// The new commitment.
        commitment: Vec<u8>,
        /// The message.
        proof: Vec<u8>,
    },
    /// It speaks of other dealings, another set or another genesis than this log gives. Either it lies, or its log is
    /// another: so this names it, and convicts nobody.
    OtherLog {
        /// What it said.
        kind: Kind,
        /// What this log gives.
        expected: Digest,
        /// What it spoke of.
        found: Digest,
        /// The message.
        message: Vec<u8>,
    },
}

impl MisbehaviorKind {
    /// Whether the signed messages alone prove it, to anybody.
    pub const fn convicts(&self) -> bool {
        !matches!(self, Self::OtherLog { .. })
    }
}

impl fmt::Display for MisbehaviorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Equivocation { kind, .. } => write!(f, "signed two contradicting messages: {kind}"),
            Self::WrongRow { .. } => {
                f.write_str("opened a row that does not fit its own commitment (an invalid DKG share)")
            }
            Self::WrongShare { .. } => f.write_str("gave a share of the genesis token that is none"),
            Self::WrongConstant { .. } => f.write_str("dealt something else than its share of the key"),
            Self::WrongNewShare { .. } => f.write_str("gave a proof of its new share that is none"),
            Self::OtherLog { kind, expected, found, .. } => {
                write!(
                    f,
                    "sent a DKG message ({kind}) with the digest {found}, where this log has {expected}"
                )
            }
        }
    }
}

/// A complaint about a row. By itself it names neither side: encryption may have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadShareComplaint {
    /// The index of the member that complained.
    pub by: u16,
    /// The index of the dealer.
    pub dealer: u16,
    /// Whether the dealer has published a row that is right.
    pub opened: bool,
}

/// How far a ceremony is.
#[derive(Clone, Debug)]
pub struct KeyGenerationProgress {
    /// The running attempt, 0 if none has begun.
    pub attempt: u32,
    /// How far it is.
    pub step: Step,
    /// How many more members have to say what the step is about. Openings are not counted: a step may wait for these
    /// alone.
    pub missing: usize,
    /// The messages that are still awaited. Not all are required if there are more than `q + f` participants.
    pub awaited: Vec<AwaitedMessage>,
    /// Why the attempt can't finish any more, if that is so. Then an operator may let another one begin.
    pub dead: Option<AttemptFailure>,
    /// All misdeeds so far, those of older attempts too.
    pub misdeeds: Vec<Misbehavior>,
    /// All complaints of this attempt.
    pub complaints: Vec<BadShareComplaint>,
}
