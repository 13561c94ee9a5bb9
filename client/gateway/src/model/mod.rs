//! The types that all layers share.
//!
//! May use: `common`.

mod access_scope;
pub(crate) mod address_list;
pub(crate) mod custody;
mod delivery_report;
mod ids;
mod json;
mod mail;
mod mail_options;
pub(crate) mod mail_state;
pub(crate) mod mail_status;
pub(crate) mod mailing;
pub(crate) mod mistyped_domain;
mod outage;
mod outgoing;
pub(crate) mod own_reasons;
mod received;
pub(crate) mod reference;
pub(crate) mod retention;
mod sanitize;
pub(crate) mod spelling;
pub(crate) mod task;
mod timeline;

use fairpost::Address;
use rand::Rng as _;
use sha2::{Digest as _, Sha256};

pub use access_scope::{AddressOrDomain, ApiKey, KeyPurpose};
pub(crate) use address_list::read_address_list;
pub(crate) use delivery_report::{DeliveryReport, Obstacle};
pub(crate) use ids::PickupLink;
pub use ids::{Exchange, MailId, MailingId};
pub(crate) use json::{Event, EventTopic, MailObject};
pub(crate) use mail::{MAX_CONCURRENT_MAIL_BYTES, MailForPickup, sender_label};
pub use mail::{Mail, Stage};
pub(crate) use mail_options::MAX_REMINDERS;
pub use mail_options::{
    ContentWarning, DelayAfterSubmission, MailOptions, OptionDigests, SecondFactor, WaivedAuthFactor,
};
pub(crate) use mail_options::{Repetition, is_same_passphrase};
pub use mailing::MailingPlace;
pub(crate) use outage::MAX_RESTART_DURATION;
pub use outage::{Outage, OutageKind, OutageRecord};
pub use outgoing::Attempt;
pub(crate) use outgoing::Purpose;
pub use received::ReceivedTopic;
pub(crate) use received::{
    LetterHashes, PROGRAM_LOGIN, ReceivedEvent, ReceivedMail, ReceivedObject, ReceivedStage,
};
pub(crate) use sanitize::{spreadsheet_cell, without_secrets};
pub use task::{ExchangeAction, MailAction, MailingAction, Task};
pub(crate) use task::{TaskKind, TaskOutcome};
pub(crate) use timeline::TimelineEntry;
pub use timeline::TimelineEventKind;

/// The part after the `@`.
pub(crate) fn domain(address: &Address) -> &str {
    address.as_str().rsplit_once('@').map_or("", |(_, domain)| domain)
}

/// Whether two addresses are equal, ignoring ASCII case.
pub(crate) fn is_same(one: &Address, other: &Address) -> bool {
    one.as_str().eq_ignore_ascii_case(other.as_str())
}

/// The SHA-256 of an address in lower case, by which customers and their cards are looked up.
pub(crate) fn address_hash(address: &Address) -> String {
    hex::encode(Sha256::digest(address.as_str().to_ascii_lowercase()))
}

/// An unguessable id of 32 hexadecimal digits.
pub(crate) fn random_id() -> String {
    let mut bytes = [0; 16];
    fairpost_proto::os_rng().fill_bytes(&mut bytes);
    hex::encode(bytes)
}

/// Parses an RFC 3339 time, or a date, which stands for midnight UTC.
///
/// # Errors
///
/// A message that shows the expected formats.
pub fn parse_time(text: &str) -> Result<fairpost::Timestamp, String> {
    // A `+` in a query string arrives as a space.
    let rfc3339 = if text.len() == 10 { format!("{text}T00:00:00Z") } else { text.replace(' ', "+") };
    let millis =
        rfc3339.parse::<jiff::Timestamp>().ok().and_then(|time| u64::try_from(time.as_millisecond()).ok());
    millis
        .and_then(fairpost::Timestamp::from_millis)
        .ok_or_else(|| format!("{text:?} is neither 2026-03-02 nor 2026-03-02T09:30:00Z"))
}
