//! News about a mail other than its verdict, such as a delay, of which its sender is notified.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// What has happened to a mail on its way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryReport {
    /// A mail server is still trying to deliver the invitation, and gives this reason.
    Delayed(String),
    /// A mail server gave up for this reason, after the mail had reached its end.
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
    /// The recipient answered, and the cluster rejected the sender's certificate or his.
    CertificateRejected,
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
        }
    }

    /// The same for all repeats, so that the sender hears of each thing once. `original` is the mail that brought it.
    pub fn id(&self, original: Option<&[u8]>) -> String {
        let mut hash = Sha256::new().chain_update(self.kind());
        if let Self::BranchFailed { address, .. } = self {
            hash.update(address.to_lowercase());
        }
        hash.update(original.unwrap_or_default());
        hex::encode(hash.finalize()).chars().take(16).collect()
    }
}
