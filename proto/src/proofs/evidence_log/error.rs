//! Why an evidence log is rejected.

use crate::crypto::{cose, merkle, threshold_signing};
use crate::encoding::cbor;
use crate::encoding::ids::Digest;

/// Why a file is not a valid evidence log.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It can't be read.
    #[error("the evidence log can't be read: {0}")]
    Io(#[from] std::io::Error),
    /// A record is invalid.
    #[error("{problem}; it is in record {record} of the evidence log, at byte {at}")]
    At {
        /// The record's number, from 1.
        record: u64,
        /// Its byte offset in the file.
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
    #[error("the cluster's threshold signature on the mail's outcome is malformed: {0}")]
    Token(#[from] threshold_signing::Error),
    /// It exceeds the size limit.
    #[error("a record of the evidence log has {found} bytes, the limit is {most}")]
    TooLarge {
        /// The limit.
        most: usize,
        /// The record's declared size.
        found: u64,
    },
    /// The file is truncated within the record.
    #[error("the file is truncated within a record: {missing} bytes are missing")]
    Truncated {
        /// The number of bytes known to be missing.
        missing: u64,
    },
    /// A record is out of order.
    #[error("the evidence log's records are out of order: found {found} where {expected} was expected")]
    Order {
        /// The expected kind of record.
        expected: &'static str,
        /// The kind found.
        found: &'static str,
    },
    /// The votes of an entry are not in ascending order of their signers.
    #[error("the votes in a log entry must be sorted by signer, but vote {place} is out of order")]
    Votes {
        /// The vote's index, from 0.
        place: usize,
    },
    /// A ballot's bitmap does not have one bit for each leaf.
    #[error(
        "a vote's bitmap ({found} bytes) has the wrong size: it needs exactly one bit for each of the {expected} mail \
         outcomes in the log entry"
    )]
    Ballot {
        /// The number of leaves in the entry.
        expected: usize,
        /// The bitmap's size in bytes.
        found: usize,
    },
    /// The record must have either the signed statements or the time of their deletion.
    #[error(
        "the signed statements of sender and recipient are {found}, but a record must contain either these \
         statements or the time at which they were deleted"
    )]
    Statements {
        /// What it has instead.
        found: &'static str,
    },
    /// The counts in the end record don't match the records that were read.
    #[error(
        "the evidence log is damaged: its final record counts {expected} records before it, but there are {found}"
    )]
    Count {
        /// The count in the end record.
        expected: u64,
        /// The number of records read.
        found: u64,
    },
    /// The digest in the end record does not match the file.
    #[error(
        "the evidence log is damaged: its final record gives the file's digest as {expected}, but the digest is {found}"
    )]
    Digest {
        /// The digest in the end record.
        expected: Digest,
        /// The file's digest.
        found: Digest,
    },
    /// Data follows the end record.
    #[error("trailing data follows the final record of the evidence log")]
    Trailing,
}
