//! Decides what the subject and free text of a mail system's report say.

use super::bounce_parts::ReportParts;
use super::{Outcome, bounce_phrases, cause, failure_details};

/// A report's wording, prepared for phrase matching.
pub(super) struct BounceText {
    subject: String,
    text: String,
    /// Whether the text quotes a permanent SMTP reply or status code.
    has_permanent_code: bool,
    has_transient_code: bool,
    /// Exim and others set `X-Failed-Recipients` on failures only.
    has_failed_recipients: bool,
}

impl BounceText {
    pub(super) fn new(parts: &ReportParts) -> Self {
        // The original's subject is the sender's text, and may say anything.
        let lines = parts.text.lines().filter(|line| !bounce_phrases::repeats_subject(line));
        let text: String = lines.flat_map(|line| unquoted(line).chain(["\n"])).collect();
        let has_code = |class| text.lines().any(|line| failure_details::code_class(line) == Some(class));
        Self {
            subject: bounce_phrases::subject_label(&parts.subject),
            has_permanent_code: has_code(b'5'),
            has_transient_code: has_code(b'4'),
            has_failed_recipients: !parts.failed_recipients.is_empty(),
            text: bounce_phrases::fold(&text),
        }
    }

    pub(super) fn outcome(&self) -> Option<Outcome> {
        let says = |list| bounce_phrases::any(&self.text, list);
        let is_titled = |list| bounce_phrases::any(&self.subject, list);
        let is_final = says(bounce_phrases::FINAL) || self.has_failed_recipients;
        let may_arrive =
            says(bounce_phrases::RETRYING) || says(bounce_phrases::PENDING) || self.has_transient_code;
        let is_hopeless = is_final || self.has_permanent_code || says(cause::UNKNOWN_USER);
        // Some servers call a failure a warning.
        if is_titled(&["warning", "warnung", "avertissement"]) && is_hopeless && !may_arrive {
            return Some(Outcome::Failed);
        }
        if says(bounce_phrases::RETRYING) || is_titled(bounce_phrases::DELAY_SUBJECTS) {
            return (!is_final).then_some(Outcome::Delayed);
        }
        if is_final || is_titled(bounce_phrases::RETURNED_SUBJECTS) {
            return Some(Outcome::Failed);
        }
        if self.has_transient_code && !self.has_permanent_code {
            return None;
        }
        let signs = [
            is_titled(bounce_phrases::FAILURE_SUBJECTS),
            says(bounce_phrases::FAILURE),
            self.has_permanent_code,
        ];
        // Delay warnings and quarantine notices say "not delivered" too, so one sign is not enough beside such hints.
        let required = if says(bounce_phrases::PENDING) || says(bounce_phrases::SUCCESS) { 2 } else { 1 };
        match signs.into_iter().filter(|sign| *sign).count() {
            0 => says(bounce_phrases::SUCCESS).then_some(Outcome::Delivered),
            count => (count >= required).then_some(Outcome::Failed),
        }
    }

    /// Whether it reads like the reply of a filter that has the mail.
    pub(super) fn suggests_arrival(&self) -> bool {
        bounce_phrases::any(&self.text, bounce_phrases::HELD)
            || bounce_phrases::REPLY_PREFIXES.contains(&self.subject.as_str())
    }

    pub(super) fn is_sieve_rejection(&self) -> bool {
        bounce_phrases::any(&self.text, bounce_phrases::SIEVE_REJECTION)
    }
}

/// The pieces of a line outside quotation marks, where reports repeat the original's subject.
fn unquoted(line: &str) -> impl Iterator<Item = &str> {
    line.split(['"', '“', '”', '„', '«', '»']).step_by(2)
}
