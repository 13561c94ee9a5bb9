//! From the SDK's errors to the exceptions of `python/fairpost/_errors.py`.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;

use fairpost::client::{self, Reason};
use fairpost::internal::{address, certificates, file_import};
use fairpost::{Verdict, ca, content_proof, delivery_certificate, identity, seal, trust, verify};
use fairpost_proto::{evidence, mail_sealing, proof, proof_of_posting, request};
use pyo3::exceptions::{PyOSError, PyRuntimeError, PyTimeoutError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyDict;

/// Suggested pauses in seconds. The SDK has obeyed the servers' own delays until its deadline and does not report them,
/// so these are its longest pause between attempts, and the longest time for which it counts a server as overloaded.
const PAUSE: f64 = 2.0;
const OVERLOADED_PAUSE: f64 = 10.0;

pub(crate) type Result<T> = std::result::Result<T, Error>;

pub(crate) enum Error {
    /// A subclass of `fairpost.Error`.
    Fairpost(Box<ExceptionDetails>),
    Os(io::Error, Option<PathBuf>),
    Value(String),
    Timeout(String),
    Forked,
    Internal(String),
}

#[derive(Default)]
pub(crate) struct ExceptionDetails {
    class: &'static str,
    message: String,
    reason: String,
    retry_after: Option<f64>,
    may_have_arrived: bool,
    proof: Option<Vec<u8>>,
}

impl Error {
    fn new(class: &'static str, reason: &str, message: impl Display) -> Self {
        ExceptionDetails {
            class,
            reason: reason.to_owned(),
            message: message.to_string(),
            ..ExceptionDetails::default()
        }
        .into()
    }

    pub(crate) fn invalid(reason: &str, message: impl Display) -> Self {
        Self::new("InvalidError", reason, message)
    }

    /// Adds the advice for a conflict, because an abandoned view also fails offline checks.
    pub(crate) fn with_view_conflict(mut self, conflict: Option<trust::ViewConflict>) -> Self {
        if let (Self::Fairpost(details), Some(conflict)) = (&mut self, conflict) {
            details.message.push_str(&format!(". Also, {conflict}"));
        }
        self
    }

    pub(crate) fn fraud(garbage: impl Display) -> Self {
        Self::new(
            "FraudError",
            "FRAUD",
            format!("the mail does not open to what its sender signed: {garbage}"),
        )
    }

    pub(crate) fn not_released(verdict: Verdict) -> Self {
        let reason = verdict.to_string().to_uppercase();
        Self::new("NotReleasedError", &reason, format!("the mail cannot be opened: its verdict is {verdict}"))
    }
}

impl From<ExceptionDetails> for Error {
    fn from(details: ExceptionDetails) -> Self {
        Self::Fairpost(Box::new(details))
    }
}

impl From<Error> for PyErr {
    fn from(error: Error) -> Self {
        match error {
            Error::Fairpost(details) => {
                Python::attach(|py| exception(py, *details).unwrap_or_else(|error| error))
            }
            Error::Os(error, path) => os_error(&error, path),
            Error::Value(message) => PyValueError::new_err(message),
            Error::Timeout(message) => PyTimeoutError::new_err(message),
            Error::Forked => PyRuntimeError::new_err(
                "fairpost cannot be used in this process, which was forked while a call was in progress: fork \
                 earlier, or use the start method 'spawn' or 'forkserver'",
            ),
            Error::Internal(message) => {
                PyRuntimeError::new_err(format!("internal error in fairpost: {message}"))
            }
        }
    }
}

fn exception(py: Python<'_>, details: ExceptionDetails) -> PyResult<PyErr> {
    let keywords = PyDict::new(py);
    keywords.set_item("reason", details.reason)?;
    keywords.set_item("retry_after", details.retry_after)?;
    keywords.set_item("may_have_arrived", details.may_have_arrived)?;
    let class = py.import("fairpost._errors")?.getattr(details.class)?;
    let exception = class.call((details.message,), Some(&keywords))?;
    if let Some(proof) = details.proof {
        exception.setattr("proof", proof)?;
    }
    Ok(PyErr::from_value(exception))
}

fn os_error(error: &io::Error, path: Option<PathBuf>) -> PyErr {
    let message = error.to_string();
    match (error.raw_os_error(), path) {
        // OSError picks its subclass by the number.
        (Some(number), path) => {
            let message = message.trim_end_matches(&format!(" (os error {number})")).to_owned();
            PyOSError::new_err((number, message, path.map(PathBuf::into_os_string)))
        }
        (None, Some(path)) => io::Error::new(error.kind(), format!("{}: {message}", path.display())).into(),
        (None, None) => io::Error::new(error.kind(), message).into(),
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Os(error, None)
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        use client::Error as E;

        let (class, reason) = match error {
            E::Io(error) => return error.into(),
            E::Identity(error) => return error.into(),
            E::Sealed(error) => return error.into(),
            E::NotReached { .. } => ("UnavailableError", "NOT_REACHED"),
            E::NoQuorum { .. } => ("UnavailableError", "NO_QUORUM"),
            E::NotBelieved { .. } => ("UnavailableError", "NOT_BELIEVED"),
            E::NotEnough { .. } => ("UnavailableError", "NOT_ENOUGH"),
            E::TooFewShares { .. } => ("UnavailableError", "TOO_FEW_SHARES"),
            E::Undecided => ("UndecidedError", "UNDECIDED"),
            E::Rejected(ref rejection) if rejection.reason == Reason::Undecided => {
                ("UndecidedError", "UNDECIDED")
            }
            E::Rejected(ref rejection) => ("RejectedError", rejection.reason.as_str()),
            E::Fraud(_) => ("FraudError", "FRAUD"),
            E::Stranger { .. } => ("InvalidError", "STRANGER"),
            E::OtherCluster { .. } => ("InvalidError", "OTHER_CLUSTER"),
            E::OtherNro { .. } => ("InvalidError", "OTHER_NRO"),
            E::CreatedLater { .. } => ("InvalidError", "CREATED_LATER"),
            E::Evidence(_) => ("InvalidError", "EVIDENCE"),
            E::Address { .. } | E::Tls { .. } => ("InvalidError", "TRUST"),
            _ => ("Error", "OTHER"),
        };
        let is_overloaded = |failures: &[client::Failure]| {
            failures.iter().any(|failure| failure.fault == client::FailureKind::Overloaded)
        };
        let pause = match &error {
            E::CreatedLater { created, now } => {
                (created.distance(now.plus(request::WINDOW)).millis() as f64 / 1000.0).max(PAUSE)
            }
            E::Rejected(rejection) if rejection.reason == Reason::Overloaded => OVERLOADED_PAUSE,
            E::NotReached { failures }
            | E::NoQuorum { failures }
            | E::NotEnough { failures, .. }
            | E::TooFewShares { failures, .. }
                if is_overloaded(failures) =>
            {
                OVERLOADED_PAUSE
            }
            _ => PAUSE,
        };
        ExceptionDetails {
            class,
            reason: reason.to_owned(),
            message: error.to_string(),
            retry_after: error.is_retryable().then_some(pause),
            may_have_arrived: error.may_have_arrived(),
            proof: match &error {
                E::Fraud(fraud) => fraud.proof.as_ref().ok().map(fairpost::Proof::to_bytes),
                _ => None,
            },
        }
        .into()
    }
}

/// Makes errors of these types an `InvalidError` with the given reason, except for the listed variants.
macro_rules! invalid {
    ($($type:ty: $reason:literal { $($variant:pat => $converted:expr),* };)*) => {$(
        impl From<$type> for Error {
            fn from(error: $type) -> Self {
                match error {
                    $($variant => $converted,)*
                    other => Self::invalid($reason, other),
                }
            }
        }
    )*};
}

invalid! {
    address::Error: "ADDRESS" {};
    ca::Error: "CERTIFICATE" {};
    fairpost::CardError: "CARD" {};
    delivery_certificate::Error: "PROOF" { delivery_certificate::Error::Io(error) => error.into() };
    delivery_certificate::ReadError: "PROOF" { delivery_certificate::ReadError::Io(error) => error.into() };
    certificates::Error: "CERTIFICATE" {};
    fairpost::seal::email::DraftError: "MAIL" { fairpost::seal::email::DraftError::Io(error) => error.into() };
    identity::CertifyError: "CERTIFICATE" {};
    identity::Error: "IDENTITY" {
        identity::Error::File(error) => error.into(),
        identity::Error::NoCertificate(address) => Error::invalid(
            "IDENTITY",
            format!("{address} has no certificate yet: send certificate_request() to a CA, then install() it"),
        )
    };
    fairpost::MimeError: "MAIL" { fairpost::MimeError::Io(error) => error.into() };
    content_proof::Error: "PROOF" { content_proof::Error::Io(error) => error.into() };
    proof_of_posting::Error: "PROOF" {};
    proof::Error: "PROOF" {};
    seal::email::Error: "MAIL" {
        seal::email::Error::Io(error) => error.into(),
        seal::email::Error::Draft(error) => error.into(),
        seal::email::Error::Header(error) => error.into(),
        seal::email::Error::Cover(error) => error.into(),
        error @ seal::email::Error::IdentityAsContent => {
            Error::invalid("MAIL", format!("{error}. Pass as_is=True if you mean it"))
        }
    };
    seal::Error: "MAIL" {
        seal::Error::Io(error) => error.into(),
        seal::Error::Identity(error) => error.into(),
        seal::Error::Card(error) => error.into(),
        seal::Error::Sealed(error) => error.into(),
        error @ seal::Error::Refused(evidence::Error::Lifetime { .. }) => Error::invalid("LIFETIME", error),
        error @ seal::Error::Refused(_) => Error::invalid("EVIDENCE", error)
    };
    mail_sealing::Error: "MAIL" { mail_sealing::Error::Read(error) | mail_sealing::Error::Write(error) => error.into() };
    fairpost::SealedMailError: "MAIL" {
        fairpost::SealedMailError::Io(error) => error.into(),
        fairpost::SealedMailError::Mail(error) => error.into(),
        fairpost::SealedMailError::Sealed(error) => error.into()
    };
    fairpost::FileError: "FILE" {
        fairpost::FileError::Io { path, source } => Error::Os(source, Some(path))
    };
    trust::Error: "TRUST" {};
    verify::Error: "PROOF" {
        verify::Error::Sealed(mail_sealing::Error::Read(error) | mail_sealing::Error::Write(error)) => error.into()
    };
}

/// The PEM blocks in a file as people save it. `reason` says what the file should be.
pub(crate) fn saved_text(input: impl io::Read, reason: &str) -> Result<String> {
    file_import::text(input).map_err(|error| match error {
        file_import::Error::Io(error) => error.into(),
        other => Error::invalid(reason, other),
    })
}
