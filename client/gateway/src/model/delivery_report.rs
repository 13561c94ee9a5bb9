//! Events other than a mail's verdict, such as a delay, of which its sender is notified.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// An event during a mail's delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryReport {
    /// A mail server is still trying to deliver the invitation, and gives this reason.
    Delayed(String),
    /// A mail server gave up for this reason, after the mail had reached a final stage.
    FailedLate(String),
    /// The recipient's address is an alias or a list, and one of the addresses behind it failed.
    BranchFailed {
        /// The address that failed.
        address: String,
        /// The mail server's reason.
        reason: String,
    },
    /// An automatic reply, such as an out-of-office message.
    AutoReply,
    /// A report by a mail server that the gateway does not understand.
    Unknown,
    /// The recipient answered, but the cluster rejected the sender's or the recipient's certificate.
    CertificateRejected,
    /// The recipient answered, but the second provider did not supply a valid confirmation.
    ConfirmerFailed,
}

impl DeliveryReport {
    /// Its name in the database.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Delayed(_) => "delayed",
            Self::FailedLate(_) => "failed_late",
            Self::BranchFailed { .. } => "branch_failed",
            Self::AutoReply => "auto_reply",
            Self::Unknown => "unknown",
            Self::CertificateRejected => "certificate_rejected",
            Self::ConfirmerFailed => "confirmer_failed",
        }
    }

    /// An id that all duplicates share, so that the sender is notified only once. `original` is the mail that carried
    /// the report.
    pub fn id(&self, original: Option<&[u8]>) -> String {
        let mut hash = Sha256::new().chain_update(self.kind());
        if let Self::BranchFailed { address, .. } = self {
            hash.update(address.to_lowercase());
        }
        hash.update(original.unwrap_or_default());
        hex::encode(hash.finalize()).chars().take(16).collect()
    }
}
