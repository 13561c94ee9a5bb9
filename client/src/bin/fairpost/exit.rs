//! Exit codes, and the mapping from errors to them.

use std::process::ExitCode;

use fairpost::delivery_certificate::ReadError;
use fairpost::{client, pades};
use fairpost_proto::{evidence, misconduct, proof, proof_of_posting, verify};

/// The codes, for `--help`.
pub(crate) const EXIT_CODES_HELP: &str = "Exit codes: 0 success, 1 error, 3 no quorum, 4 evidence invalid, 5 valid but \
                               content not shown, 6 the sender's fraud is proved, 64 wrong usage, 75 no server \
                               reachable: try again.";

/// The command's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Success, or the answer is yes.
    Success = 0,
    /// Failure; standard error says why.
    Error = 1,
    /// The cluster was reached, and has no quorum just now.
    NoQuorum = 3,
    /// Evidence does not verify.
    Invalid = 4,
    /// The proof is valid, but the mail's content was not shown.
    ContentNotShown = 5,
    /// It is proved that the mail is not what its sender signed.
    Fraud = 6,
    /// The command was not understood (`EX_USAGE` of sysexits.h).
    Usage = 64,
    /// No server was reached (`EX_TEMPFAIL`).
    TryAgain = 75,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        (exit as u8).into()
    }
}

/// A command line that clap accepts, but that is invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UsageError(pub(crate) String);

/// The file that was given as a proof is not one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotAProofError(pub(crate) &'static str);

/// Invalid supporting evidence that came with a valid proof.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidPdfOrAttachmentError(pub(crate) String);

/// Formats an error and its causes without repetition: most of our errors include their cause in their message.
pub(crate) fn error_message(error: &anyhow::Error) -> String {
    error.chain().map(ToString::to_string).fold(String::new(), |text, cause| match text.as_str() {
        "" => cause,
        message if message.contains(&cause) => text,
        // The cause already begins with the file name that the outer context adds.
        message if cause.starts_with(message) => cause,
        _ => format!("{text}: {cause}"),
    })
}

/// The code for an error.
pub(crate) fn of(error: &anyhow::Error) -> Exit {
    for cause in error.chain() {
        if cause.is::<UsageError>() {
            return Exit::Usage;
        }
        if cause.is::<NotAProofError>()
            || cause.is::<InvalidPdfOrAttachmentError>()
            || cause.is::<verify::Error>()
            || cause.is::<proof::Error>()
            || cause.is::<evidence::Error>()
            || cause.is::<misconduct::Error>()
            || cause.is::<proof_of_posting::Error>()
        {
            return Exit::Invalid;
        }
        if let Some(error) = cause.downcast_ref::<client::Error>() {
            return of_client(error);
        }
        if cause.downcast_ref::<pades::Error>().is_some_and(pades::Error::is_temporary) {
            return Exit::TryAgain;
        }
        if let Some(error) = cause.downcast_ref::<ReadError>() {
            return match error {
                ReadError::Io(_) | ReadError::Several { .. } => Exit::Error,
                _ => Exit::Invalid,
            };
        }
        if let Some(error) = cause.downcast_ref::<fairpost::SealedMailError>() {
            return match error {
                fairpost::SealedMailError::Mail(_) | fairpost::SealedMailError::Io(_) => Exit::Error,
                _ => Exit::Invalid,
            };
        }
    }
    Exit::Error
}

/// The exit code for a failed call. `NotEnough` means that too few servers have confirmed "no verdict".
const fn of_client(error: &client::Error) -> Exit {
    match error {
        client::Error::NotReached { .. } => Exit::TryAgain,
        client::Error::NoQuorum { .. }
        | client::Error::NotEnough { .. }
        | client::Error::TooFewShares { .. } => Exit::NoQuorum,
        client::Error::Fraud(_) => Exit::Fraud,
        client::Error::Evidence(_) | client::Error::Sealed(_) | client::Error::OtherNro { .. } => {
            Exit::Invalid
        }
        _ => Exit::Error,
    }
}
