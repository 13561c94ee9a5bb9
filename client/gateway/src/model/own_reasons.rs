//! The reasons that the gateway itself gives, where others are a mail server's reply.
//!
//! They are stored in English, and the API shows them so. Pages and notifications translate them.

use super::mail_status::NEVER_SENT_REASON;
use crate::common::i18n::LocalizedTexts;

/// Each reason as it is stored, and the id of its text (`portal::tests::statuses` finds each in the sources).
pub(crate) const OWN_REASONS: [(&str, &str); 9] = [
    (NEVER_SENT_REASON, "timeline-invitation-unsent"),
    ("no connection to the provider's mail server", "reason-no-connection"),
    ("the provider's mail server could not be reached", "reason-no-connection"),
    ("the invitation is waiting for the provider's mail server", "reason-waiting"),
    ("the mail server's answer to the invitation is not on record", "reason-no-record"),
    ("a certificate was revoked or no longer valid", "reason-certificate"),
    ("the cluster could not be reached", "reason-no-cluster"),
    ("the mail is sealed for a key that the gateway does not have", "reason-foreign-key"),
    ("an internal error occurred in the gateway", "reason-internal-error"),
];

/// The reason in the reader's language, with any reply that follows it. `None` for a server's or an operator's words.
pub(crate) fn translate(texts: &LocalizedTexts, reason: &str) -> Option<String> {
    OWN_REASONS
        .into_iter()
        .find_map(|(english, id)| reason.strip_prefix(english).map(|rest| texts.get(id) + rest))
}
