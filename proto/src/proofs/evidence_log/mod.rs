//! A server's evidence log as a file, which an auditor can verify offline.
//!
//! The file is organized by ledger entry, because a quorum certificate for each leaf would repeat the votes of its
//! whole entry.
//!
//! # Specification
//!
//! The file is a CBOR sequence (RFC 8742) of byte strings, each of which holds one record:
//!
//! 1. one [`Header`]: the cluster, the server, and the range of entries;
//! 2. for each entry of the server's ledger an [`Entry`]: its leaves, the log's size and root after them, and the votes
//!    that the server has; directly followed by a [`VerdictEvidence`] for each of its leaves: the parties' signed
//!    statements and the token, if the server has them;
//! 3. one [`FileTrailer`]: the final position, and the digest of everything before it.
//!
//! A file without an end record is an incomplete export, which resumes after its last complete entry.
//!
//! # Guarantees
//!
//! - Records are returned in this order or not at all, and memory use is bounded by the largest record, for any input
//!   ([`Reader`]; fuzz targets `evidence-log` and `evidence-record`).
//! - A file with a valid end record is complete and unchanged ([`Reader::next`]; test
//!   `a_damaged_file_yields_no_end_record`). [`Verifier`] checks whether its content is *true*.

mod batch_verification;
mod duplicate_outcome_check;
mod error;
mod file;
mod findings;
mod record;
mod verdict;
mod verifier;

pub use batch_verification::{InvalidThresholdSignature, PendingSignatures};
pub use duplicate_outcome_check::MailOutcomeSummary;
pub use error::{Error, Problem};
pub use file::{Position, Reader, Writer, frame, split};
pub use findings::{
    CheckKind, Finding, Findings, PositionInLog, RecordCounts, SignedRoot, VerificationResult,
};
pub use record::{
    EncodedToken, Entry, FileTrailer, Header, RawVerdictEvidence, Record, VerdictEvidence, VoteRecord,
};
pub use verdict::VerdictRecord;
pub use verifier::Verifier;

/// Key 0 of the header.
pub(crate) const TAG: &str = "fairpost/evidence-log/v1";

/// The largest record that is written or read: an entry of 1,024 leaves with 64 votes has a third of that.
pub const MAX_RECORD: usize = 1024 * 1024;
