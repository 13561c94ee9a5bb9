//! The evidence log of a server as a file: what an auditor takes away, and verifies without the cluster.
//!
//! The file has the ledger's shape, entry by entry: a quorum certificate for each leaf would repeat the votes of its
//! whole entry.
//!
//! # Specification
//!
//! The file is a CBOR sequence (RFC 8742) of byte strings, each of which holds one record:
//!
//! 1. one [`Header`]: of which cluster, which server, from where to where;
//! 2. for each entry of the server's ledger an [`Entry`]: its leaves, the log after them, and the votes that the server
//!    has; and right after it, for each of its leaves, a [`VerdictEvidence`]: what persons signed, and the token, as
//!    far as the server has them;
//! 3. one [`FileTrailer`]: how far it goes, and the digest of all before it.
//!
//! A file without an end is the beginning of one: an export that was interrupted resumes after its last whole entry.
//!
//! # Guarantees
//!
//! - Records come out in this order or not at all, in memory that is bounded by the largest record, whatever the file
//!   says ([`Reader`]; hostile targets `evidence-log` and `evidence-record`).
//! - A file with a valid end record is what was written: nothing is missing, nothing was changed ([`Reader::next`];
//!   test `a_damaged_file_has_no_end`). That what was written is *true* is for [`Verifier`] to say.

mod batch_verification;
mod duplicate_verdicts;
mod error;
mod file;
mod findings;
mod record;
mod verdict;
mod verifier;

pub use batch_verification::{InvalidVerdictSignature, PendingSignatures};
pub use duplicate_verdicts::VerdictSummary;
pub use error::{Error, Problem};
pub use file::{Position, Reader, Writer, frame, split};
pub use findings::{CheckKind, Finding, Findings, Location, RecordCounts, SignedRoot, VerificationResult};
pub use record::{
    EncodedToken, Entry, FileTrailer, Header, RawVerdictEvidence, Record, VerdictEvidence, VoteRecord,
};
pub use verdict::VerdictRecord;
pub use verifier::Verifier;

// The released names, which programs may use.
#[doc(hidden)]
pub use self::{
    CheckKind as Check, FileTrailer as End, InvalidVerdictSignature as InvalidToken,
    PendingSignatures as Tokens, PendingSignatures as PendingTokens, RecordCounts as Counts,
    VerificationResult as Verified, VoteRecord as Ballot,
};

/// Key 0 of the header.
pub const TAG: &str = "fairpost/evidence-log/v1";

/// The largest record that is written or read: an entry of 1,024 leaves with 64 votes has a third of that.
pub const MAX_RECORD: usize = 1024 * 1024;
