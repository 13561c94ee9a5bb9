//! Classifies mail to a return path: delivery status notifications (RFC 3464, RFC 6533), free-text bounces and replies.
//!
//! A false failure withdraws a certified mail, whereas an unrecognised one still reaches the sender. So only what a
//! mail system says in its own words counts, and conflicting evidence yields [`Classification::Unknown`]. Time is
//! linear in the input.
//!
//! | module | task |
//! |---|---|
//! | `bounce_parts` | separates the report from the returned original, also in damaged MIME |
//! | `mailer_daemon_detection` | tells mail systems from people and autoresponders |
//! | `status` | reads the machine-readable per-recipient fields |
//! | `free_text_classifier` | decides what a free-text report says, using `bounce_phrases` |
//! | `failure_details` | finds the failed addresses and the reason in free text |
//! | `address` | normalises and compares addresses |
//! | `cause` | decides what a refusal is about |
//! | `acceptance` | reads and authenticates Postfix's reports about the next server |

mod acceptance;
mod address;
mod bounce_parts;
mod bounce_phrases;
mod cause;
mod failure_details;
mod free_text_classifier;
#[cfg(test)]
mod fuzzing;
mod mailer_daemon_detection;
mod status;
#[cfg(test)]
mod tests;

pub use acceptance::{Acceptance, acceptance, refusing_next_hop};
use bounce_parts::ReportParts;
pub use cause::Cause;
use free_text_classifier::BounceText;
use mailer_daemon_detection::SenderKind;
use status::PerRecipientFields;

const MAX_REASON_CHARS: usize = 500;

/// What a mail to the return path says. Every string is one non-empty line of at most 500 characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Classification {
    /// Delivery to the recipient failed permanently, or the report names nobody else. Holds the server's reason.
    Failed(String),
    /// Delivery failed for another address only: a branch of an alias, list or forward. Others may have arrived.
    BranchFailed { address: String, reason: String },
    /// Delivery is still being retried. Holds the server's reason.
    Delayed(String),
    /// Reported as failed, although a filter only holds the mail. Holds its reason.
    Held(String),
    /// Delivered, relayed or expanded, or a disposition notification or spam complaint (RFC 5965).
    Success,
    /// An out-of-office notice, or another reply by a person or a program.
    AutoReply,
    /// It looks like a report, and is not understood.
    Unknown,
}

/// The outcome of a delivery attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Failed,
    Delayed,
    Delivered,
}

/// Classifies `mail`, which may be truncated, as a response to a mail that was sent to `recipient`.
pub fn classify(mail: &[u8], recipient: &str) -> Classification {
    let recipient = address::normalize(recipient);
    let parts = ReportParts::split(mail);
    if parts.report_type.as_deref() == Some(bounce_parts::FEEDBACK_REPORT) {
        return Classification::Success;
    }
    let sender_kind = SenderKind::of(&parts, &recipient);
    if sender_kind == SenderKind::Correspondent {
        return Classification::AutoReply;
    }
    let free_text = BounceText::new(&parts);
    match parts.report_type.as_deref() {
        // Sieve's `reject` sends a disposition notification (RFC 5429), which must not pass as a success.
        Some(bounce_parts::DISPOSITION_NOTIFICATION) if free_text.is_sieve_rejection() => {
            return Classification::Unknown;
        }
        Some(bounce_parts::DISPOSITION_NOTIFICATION) => return Classification::Success,
        _ if sender_kind == SenderKind::Uncertain => return Classification::Unknown,
        _ => {}
    }
    let entries = status::entries(&parts.status_fields);
    let entries = if entries.is_empty() { status::entries(&parts.text) } else { entries };
    classify_status_fields(&entries, &parts, &free_text, &recipient)
        .unwrap_or_else(|| classify_free_text(&entries, &parts, &free_text, &recipient))
}

/// What the failure that `mail` reports with this reason is about.
pub fn cause(mail: &[u8], reason: &str) -> Cause {
    Cause::of(&reason_with_status_code(mail, reason))
}

/// Like [`cause()`], for a reason that the provider's relay gave.
pub fn cause_at_relay(mail: &[u8], reason: &str) -> Cause {
    Cause::at_relay(&reason_with_status_code(mail, reason))
}

/// Appends the status code of the report's first failed recipient to `reason`.
fn reason_with_status_code(mail: &[u8], reason: &str) -> String {
    let entries = status::entries(&ReportParts::split(mail).status_fields);
    let failed_entry = entries.iter().find(|entry| entry.outcome() == Some(Outcome::Failed));
    format!("{reason} {}", failed_entry.map_or("", |entry| &entry.status))
}

/// Classifies a report by its status fields, if they state an outcome. A branch is one target of an alias or list.
fn classify_status_fields(
    entries: &[PerRecipientFields],
    parts: &ReportParts,
    free_text: &BounceText,
    recipient: &str,
) -> Option<Classification> {
    // Some servers write `Action: failed` for an attempt that they will repeat.
    let is_warning = free_text.outcome() == Some(Outcome::Delayed)
        && entries
            .iter()
            .all(|entry| entry.outcome() != Some(Outcome::Delayed) && entry.lacks_permanent_status());
    let entries_with = |expected| {
        entries.iter().filter(move |entry| match entry.outcome() {
            Some(Outcome::Failed) if is_warning => expected == Outcome::Delayed,
            outcome => outcome == Some(expected),
        })
    };
    let reason = |entry: &PerRecipientFields| sanitize_to_line(&entry.reason(&parts.text));
    if let Some(entry) =
        entries_with(Outcome::Failed).find(|entry| entry.address_other_than(recipient).is_none())
    {
        let reason = reason(entry);
        // A mail that expires in a queue fails with a transient status too, so that status alone decides nothing.
        let is_quarantined = entry.status.starts_with("2.")
            || bounce_phrases::contains_any(
                &bounce_phrases::normalize_text(&reason),
                bounce_phrases::QUARANTINED,
            )
            || entry.lacks_permanent_status() && free_text.suggests_arrival();
        return Some(if is_quarantined {
            Classification::Held(reason)
        } else {
            Classification::Failed(reason)
        });
    }
    if let Some((entry, address)) =
        entries_with(Outcome::Failed).find_map(|entry| Some((entry, entry.address_other_than(recipient)?)))
    {
        return Some(Classification::BranchFailed {
            address: sanitize_to_line(&address),
            reason: reason(entry),
        });
    }
    if let Some(entry) =
        entries_with(Outcome::Delayed).min_by_key(|entry| entry.address_other_than(recipient).is_some())
    {
        return Some(Classification::Delayed(reason(entry)));
    }
    entries_with(Outcome::Delivered).next().map(|entry| {
        if entry.lacks_permanent_status() { Classification::Success } else { Classification::Unknown }
    })
}

/// Classifies a report by its text. Status fields without an outcome still say whom it is about: the recipient, or a
/// branch (one target of an alias or list).
fn classify_free_text(
    entries: &[PerRecipientFields],
    parts: &ReportParts,
    free_text: &BounceText,
    recipient: &str,
) -> Classification {
    let reason =
        |address: &str| sanitize_to_line(&failure_details::reason(&parts.text, address, &parts.subject));
    match free_text.outcome() {
        Some(Outcome::Failed) => {
            let other_address = if entries.is_empty() {
                failure_details::other_failed_address(parts, recipient)
            } else {
                let other_addresses: Option<Vec<_>> =
                    entries.iter().map(|entry| entry.address_other_than(recipient)).collect();
                other_addresses.and_then(|other_addresses| other_addresses.into_iter().next())
            };
            match other_address {
                Some(address) => Classification::BranchFailed {
                    reason: reason(&address),
                    address: sanitize_to_line(&address),
                },
                None => Classification::Failed(reason(recipient)),
            }
        }
        Some(Outcome::Delayed) => Classification::Delayed(reason(recipient)),
        Some(Outcome::Delivered) => Classification::Success,
        None => Classification::Unknown,
    }
}

/// Makes an outsider's text fit for a log line, a page or a certificate.
fn sanitize_to_line(text: &str) -> String {
    // Bidirectional controls could reorder the text around the quotation.
    let is_separator = |c: char| {
        c.is_whitespace()
            || c.is_control()
            || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let words = text.split(is_separator).filter(|word| !word.is_empty());
    let line: String =
        words.flat_map(|word| " ".chars().chain(word.chars())).skip(1).take(MAX_REASON_CHARS).collect();
    if line.is_empty() { "no reason was given".to_owned() } else { line.trim_end().to_owned() }
}
