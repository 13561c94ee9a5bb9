//! Why an evidence log is rejected.

use crate::ids::Digest;
use crate::{cbor, cose, merkle, threshold_signing};

/// Why a file is no evidence log.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It can't be read.
    #[error("the evidence log can't be read: {0}")]
    Io(#[from] std::io::Error),
    /// Something in it is wrong.
    #[error("{problem}; it is in record {record} of the evidence log, at byte {at}")]
    At {
        /// The record, from 1.
        record: u64,
        /// Where it begins.
        at: u64,
        /// What is wrong.
        problem: Problem,
    },
}

/// What is wrong with a record.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// It is not a byte string, or not the canonical CBOR that the format requires.
    #[error("{0}")]
    Cbor(#[from] cbor::Error),
    /// A signed object in it is malformed.
    #[error("{0}")]
    Signed(#[from] cose::Error),
    /// The log's Merkle frontier is malformed.
    #[error("{0}")]
    Merkle(#[from] merkle::Error),
    /// The token is malformed.
    #[error("the token (threshold signature) is malformed: {0}")]
    Token(#[from] threshold_signing::Error),
    /// It is larger than any that is written.
    #[error("a record of the evidence log has {found} bytes, the limit is {most}")]
    TooLarge {
        /// The limit.
        most: usize,
        /// What it says.
        found: u64,
    },
    /// The file is truncated within the record.
    #[error("the file is truncated within a record: {missing} bytes are missing")]
    Truncated {
        /// How many, as far as is known.
        missing: u64,
    },
    /// Another record belongs here.
    #[error("the evidence log's records are out of order: found {found} where {expected} was expected")]
    Order {
        /// What belongs here.
        expected: &'static str,
        /// What came.
        found: &'static str,
    },
    /// The votes of an entry are not in ascending order of their signers.
    #[error("the votes in a log entry must be sorted by signer, but vote {place} is out of order")]
    Votes {
        /// Its place, from 0.
        place: usize,
    },
    /// A ballot's bitmap does not have one bit for each leaf.
    #[error(
        "a vote's bitmap ({found} bytes) has the wrong size: it needs exactly one bit for each of the {expected} mail \
         outcomes in the log entry"
    )]
    Ballot {
        /// The entry's leaves.
        expected: usize,
        /// The bytes that came.
        found: usize,
    },
    /// Signed statements are either here or dropped.
    #[error(
        "the signed statements of sender and recipient are {found}; expected either the statements or the time of \
         their deletion"
    )]
    Statements {
        /// What came.
        found: &'static str,
    },
    /// The counts in the end record don't match the records that were read.
    #[error(
        "the evidence log is damaged: its final record counts {expected} records before it, but there are {found}"
    )]
    Count {
        /// The end's.
        expected: u64,
        /// Those that came.
        found: u64,
    },
    /// The end names another digest than the file has.
    #[error(
        "the evidence log is damaged: its final record gives the file's digest as {expected}, but the digest is {found}"
    )]
    Digest {
        /// The end's.
        expected: Digest,
        /// The file's.
        found: Digest,
    },
    /// Something follows the end.
    #[error("trailing data follows the final record of the evidence log")]
    Trailing,
}
