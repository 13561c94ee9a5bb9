//! Checks each letter's timeline, certificate and notifications against the [`Record`].
//!
//! - Each statement is true.
//! - Each obstacle that the provider caused is stated, unless the evidence says that those records are lost.
//! - No mail is withdrawn or sent unless someone asked for it, and no stopped letter is sent.
//! - Each delivered mail that is still kept opens, unless its link was disabled.
//! - Among the events that the gateway has dated, no effect precedes its cause.
//! - Each of the administrator's commands has its entry in the journal, unless a restore has undone it.

use std::fs;

use fairpost::{Span, Timestamp};
use serde_json::Value;

use super::bad_days::{LEAVING_SENDER, LOWER_KEEP_DAYS};
use super::record::{Letter, Party, Period, Record, midnight, parse_time};
use super::text;
use crate::killed::faults::FaultyProvider;
use crate::killed::faults::relay::QueuedMail;
use crate::letters::pdf_text;

/// How much later an operation that is in flight may end.
const IN_FLIGHT_MARGIN: Span = Span::from_seconds(15);
/// How long a probe may take to notice a change.
const PROBE_DELAY: Span = Span::from_seconds(90);

/// Kinds of timeline entries, each with its wording on a certificate and in a notification.
const STATEMENTS: [(&str, &str, &str); 9] = [
    ("invitation_late", "Invitation sent late", "late, which shortened the time"),
    ("delayed", "Invitation delayed", "is delayed. Delivery attempts"),
    ("bounced", "Invitation bounced", "could not be delivered, and was withdrawn"),
    ("invitation_unsent", "Invitation not sent before", "The invitation did not arrive"),
    ("outage", "Service outage", "Our service had an outage"),
    ("records_lost", "records lost", "Our records of this period are lost"),
    ("link_disabled", "link disabled by the provider", "We have disabled the link"),
    ("provider_withdrew", "Withdrawal requested by the provider", "We, as your provider, requested"),
    ("answer_failed", "answer could not be recorded", "prevented us from confirming the answer"),
];
/// Causes, each with its effects.
const EFFECTS: [(&str, &[&str]); 3] = [
    ("invited", &["server_accepted", "relayed", "reminded", "code_sent"]),
    ("code_sent", &["authenticated"]),
    ("authenticated", &["chose_to_accept", "answer_failed"]),
];
const MONTHS: &str = "January February March April May June July August September October November December";

/// Returns a finding for each command that the journal lacks.
async fn missing_journal_entries(provider: &FaultyProvider, record: &Record) -> Vec<String> {
    let gateway = &provider.inner.gateway;
    // Releases before 0.6.0 have no journal.
    if gateway.release != fairpost_tests::release::Release::current_build() {
        return Vec::new();
    }
    let journal: Value = serde_json::from_str(&gateway.succeed("journal -o json").await).unwrap();
    let mut entries = journal["entries"].as_array().unwrap().iter();
    let survives_restores =
        |(at, _): &&(Timestamp, String)| !record.lost_periods.iter().any(|lost| lost.contains(at));
    let mut findings = Vec::new();
    for (at, line) in record.commands.iter().filter(survives_restores) {
        let is_its_entry = |entry: &Value| {
            let words = ["command", "options", "target"].map(|key| text(&entry[key])).join(" ");
            let words = words.split_whitespace().collect::<Vec<_>>().join(" ");
            words.starts_with(line.as_str()) && parse_time(text(&entry["time"])).distance(*at) < PROBE_DELAY
        };
        if !entries.any(is_its_entry) {
            findings.push(format!("the journal lacks `{line}` of {at}: {journal}"));
        }
    }
    findings
}

/// Returns every discrepancy between the gateway's evidence and the record.
pub(super) async fn findings(provider: &FaultyProvider, record: &Record) -> Vec<String> {
    let (gateway, queued) = (&provider.inner.gateway, provider.relay.state().queued.clone());
    let mut findings = missing_journal_entries(provider, record).await;
    let (directory, mut certificates) = (tempfile::tempdir().unwrap(), Vec::new());
    for domain in ["example.org", "example.com"] {
        let out = directory.path().join(domain);
        gateway.succeed(&format!("export {domain} --with-content --out {}", out.display())).await;
        let files = fs::read_dir(out).unwrap().map(|entry| entry.unwrap().path().join("certificate.pdf"));
        certificates.extend(files.filter(|file| file.exists()).map(|file| pdf_text(&file)));
    }
    for letter in record.letters.iter().filter(|letter| !letter.is_lost) {
        let report: Value =
            serde_json::from_str(&gateway.succeed(&format!("mail show -o json {}", letter.id)).await)
                .unwrap();
        let certificate = certificates.iter().find(|certificate_text| certificate_text.contains(&letter.to));
        assert!(certificate.is_some() || letter.is_undecidable, "{} has no certificate", letter.to);
        let certificate = certificate.map_or("", String::as_str);
        let mail = &report["mails"][0];
        let evidence = LetterEvidence { record, letter, queued: &queued, mail, certificate };
        let problems = [
            evidence.false_statements(),
            evidence.omissions(),
            evidence.late_invitations(),
            evidence.ordering_errors(),
        ]
        .concat();
        if !problems.is_empty() {
            findings.push(format!(
                "{}: {}\n    {letter:?}\n    {}",
                letter.to,
                problems.join("; "),
                mail["history"]
            ));
        }
    }
    let sent_despite_stop = queued.iter().filter(|mail| record.stopped_recipients.contains(&mail.to));
    findings.extend(
        sent_despite_stop.map(|mail| format!("a stopped letter was sent to {} at {}", mail.to, mail.at)),
    );
    findings
        .extend(record.locked_out.iter().map(|(to, status)| format!("{to} can't read his mail: {status}")));
    let is_after_closing =
        |mail: &&QueuedMail| record.closed_at.is_some_and(|closed| closed.plus(IN_FLIGHT_MARGIN) < mail.at);
    let mail_to_leaver = queued.iter().filter(is_after_closing).find(|mail| mail.to == LEAVING_SENDER);
    findings.extend(mail_to_leaver.map(|mail| format!("a closed account got mail at {}", mail.at)));
    findings
}

/// One letter's evidence, and the record that it must agree with.
struct LetterEvidence<'c> {
    record: &'c Record,
    letter: &'c Letter,
    queued: &'c [QueuedMail],
    /// As `mail show` prints it.
    mail: &'c Value,
    certificate: &'c str,
}

impl LetterEvidence<'_> {
    fn entries(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.mail["history"].as_array().unwrap().iter().map(|entry| (text(&entry["event"]), entry))
    }

    fn has_entry(&self, kind: &str) -> bool {
        self.entries().any(|(found, _)| found == kind)
    }

    fn periods(&self, kind: &str) -> Vec<Period> {
        let period = |entry: &Value| {
            let (from, until) = text(&entry["detail"]).split_once('/').unwrap();
            parse_time(from)..parse_time(until).plus(Span::from_seconds(1))
        };
        self.entries().filter(|(found, _)| *found == kind).map(|(_, entry)| period(entry)).collect()
    }

    fn is_stated_as_lost(&self, at: Timestamp) -> bool {
        self.periods("records_lost")
            .iter()
            .any(|period| (period.start..period.end.plus(IN_FLIGHT_MARGIN)).contains(&at))
    }

    /// The mails to the letter's sender about it. For a mailing's row, these are summaries.
    fn notifications(&self) -> impl Iterator<Item = &str> {
        let is_about =
            |mail: &&QueuedMail| mail.to == self.letter.from && mail.text.contains(&self.letter.to);
        self.queued.iter().filter(is_about).map(|mail| mail.text.as_str())
    }

    /// Whether no invitation had been sent `span` after the submission.
    fn was_unsent_after(&self, span: Span) -> bool {
        self.letter.invitations(self.queued).iter().all(|at| self.letter.lifetime.start.plus(span) <= *at)
    }

    fn tenth_of_lifetime(&self) -> Span {
        Span::from_millis(self.letter.lifetime.end.distance(self.letter.lifetime.start).millis() / 10)
    }

    fn is_true(&self, kind: &str) -> bool {
        let Self { record, letter, queued, .. } = *self;
        let is_invited = !letter.invitations(queued).is_empty();
        match kind {
            "invited" | "link_sent" | "server_accepted" | "relayed" => is_invited,
            "reminded" => !letter.times_of_mails_with(queued, "Subject: Reminder").is_empty(),
            "code_sent" => !letter.times_of_mails_with(queued, "Your code").is_empty(),
            "authenticated" | "chose_to_accept" => letter.accept_attempt.is_some(),
            "answer_failed" | "page_failed" => letter.accept_attempt.is_some_and(|(_, has_read)| !has_read),
            "accepted" => letter.accepted_at().is_some(),
            "expired" => {
                letter.accepted_at().is_none() && letter.withdrawn.is_none() && !letter.is_undecidable
            }
            "undecidable" => letter.is_undecidable,
            // A restore can lose why an unsent mail was withdrawn.
            "withdrawn" => {
                letter.withdrawn.is_some() || !is_invited && self.is_stated_as_lost(letter.lifetime.end)
            }
            "undeliverable" | "bounced" | "invitation_unsent" => !is_invited && letter.withdrawn.is_none(),
            "delayed" => self.was_unsent_after(Span::from_seconds(3600)),
            "invitation_late" => is_invited && self.was_unsent_after(self.tenth_of_lifetime()),
            "link_disabled" => letter.erased_at.is_some(),
            "provider_withdrew" => letter.withdrawn.is_some_and(|(_, party)| party == Party::Provider),
            "outage" => {
                let is_real = |stated: &Period| {
                    let accepted = record.letters.iter().filter_map(Letter::accepted_at);
                    record.downtimes.iter().any(|downtime| overlap(downtime, stated).is_some())
                        && accepted.filter(|at| !record.was_up_briefly(*at, PROBE_DELAY)).all(|at| {
                            at < stated.start.plus(PROBE_DELAY) || stated.end < at.plus(PROBE_DELAY)
                        })
                };
                self.periods(kind).iter().all(is_real) && !record.downtimes.is_empty()
            }
            "records_lost" => {
                let is_real = |stated: &Period| {
                    let stated = stated.start..stated.end.plus(IN_FLIGHT_MARGIN);
                    record.kills.iter().any(|kill| stated.contains(kill))
                };
                self.periods(kind).iter().all(is_real) && !record.kills.is_empty()
            }
            // No action causes any other kind of entry.
            _ => false,
        }
    }

    fn false_statements(&self) -> Vec<String> {
        let mut claims: Vec<_> = self.entries().map(|(kind, _)| ("timeline", kind)).collect();
        for (kind, on_certificate, in_notification) in STATEMENTS {
            claims.extend(self.certificate.contains(on_certificate).then_some(("certificate", kind)));
            let is_notified =
                !self.letter.is_row && self.notifications().any(|mail| mail.contains(in_notification));
            claims.extend(is_notified.then_some(("notification", kind)));
        }
        claims.retain(|(_, kind)| !self.is_true(kind));
        let mut findings: Vec<_> =
            claims.iter().map(|(source, kind)| format!("the {source} falsely says {kind}")).collect();
        let mut texts = self.notifications().chain([self.certificate]);
        findings
            .extend(texts.any(|text| text.contains(" eras")).then(|| "an erasure is disclosed".to_owned()));
        findings.extend(self.overstated_retention());
        let has_login = self.has_entry("authenticated");
        for (wording, is_true) in [
            ("Recipient authenticated", has_login),
            ("no record of this answer", self.has_entry("accepted") && !has_login),
        ] {
            let is_wrong = self.certificate.contains(wording) != is_true;
            findings.extend(is_wrong.then(|| format!("the certificate is wrong about {wording:?}")));
        }
        findings
    }

    /// A notice of acceptance must not promise access beyond the day on which the lower retention may erase the mail.
    fn overstated_retention(&self) -> Option<String> {
        let lowered = self.record.lowered_at?;
        let notices = self.queued.iter().filter(|mail| mail.to == self.letter.to && lowered < mail.at);
        notices.into_iter().find_map(|mail| {
            let (_, rest) = mail.text.split_once("Can be read until")?;
            let words: Vec<_> = rest.split([' ', ',', ':']).filter(|word| !word.is_empty()).take(3).collect();
            let month = MONTHS.split(' ').position(|month| month == words[1]).unwrap() as u64 + 1;
            let promised = midnight(words[2].parse().unwrap(), month, words[0].parse().unwrap());
            let days = |days: u64| Span::from_seconds(days * 86_400);
            let erased_at = mail.at.plus(days(7)).max(self.letter.lifetime.end.plus(days(LOWER_KEEP_DAYS)));
            (erased_at < promised)
                .then(|| format!("it is promised until {promised}, and may be erased at {erased_at}"))
        })
    }

    fn omissions(&self) -> Vec<String> {
        let Self { record, letter, queued, .. } = *self;
        let (open, mut findings) = (letter.open_period(), Vec::new());
        let is_unanswered = letter.accepted_at().is_none();
        let is_closed = letter.from == LEAVING_SENDER && record.closed_at.is_some();
        if letter.is_undecidable {
            // An undecidable mail has no outcome, so no other statement is required.
            let is_notified = self.notifications().any(|mail| mail.contains("Must be sent again"));
            findings.extend(
                (!self.has_entry("undecidable")).then(|| "the timeline lacks undecidable".to_owned()),
            );
            findings.extend(
                (!is_notified && !is_closed).then(|| "the sender was not notified to send again".to_owned()),
            );
            return findings;
        }
        // The required statements, each with the time of its event.
        let mut required = Vec::new();
        required.extend(letter.erased_at.map(|at| ("link_disabled", at)));
        required.extend(
            letter
                .withdrawn
                .filter(|(_, party)| *party == Party::Provider)
                .map(|(at, _)| ("provider_withdrew", at)),
        );
        required.extend(letter.accept_attempt.filter(|_| is_unanswered).map(|(at, _)| ("answer_failed", at)));
        required.retain(|(kind, at)| self.has_entry(kind) || !self.is_stated_as_lost(*at));
        let mut required: Vec<_> = required.into_iter().map(|(kind, _)| kind).collect();
        if !self.has_entry("records_lost") {
            match letter.invitations(queued).first() {
                Some(_) if self.was_unsent_after(self.tenth_of_lifetime()) => {
                    required.push("invitation_late")
                }
                None if letter.withdrawn.is_none() && letter.erased_at.is_none() => required.push("bounced"),
                _ => {}
            }
        }
        for downtime in record.downtimes.iter().filter_map(|downtime| overlap(downtime, &open)) {
            let length = downtime.end.distance(downtime.start).millis();
            let middle = downtime.start.plus(Span::from_millis(length / 2));
            if length > 2 * PROBE_DELAY.millis() && !self.is_stated_as_lost(middle) {
                required.push("outage");
                let is_covered = self.periods("outage").iter().any(|stated| stated.contains(&middle));
                findings.extend((!is_covered).then(|| format!("no outage covers {middle}")));
            }
        }
        let is_long = |period: &Period| period.start.plus(IN_FLIGHT_MARGIN) < period.end;
        if record.lost_periods.iter().filter_map(|lost| overlap(lost, &open)).any(|period| is_long(&period)) {
            required.push("records_lost");
        }
        required.dedup();
        for (kind, on_certificate, in_notification) in
            STATEMENTS.into_iter().filter(|(kind, ..)| required.contains(kind))
        {
            findings.extend((!self.has_entry(kind)).then(|| format!("the timeline lacks {kind}")));
            findings.extend(
                (!self.certificate.contains(on_certificate)).then(|| format!("the certificate lacks {kind}")),
            );
            // A summary names only one obstacle of each row, and a bounce's notification needs no other obstacle.
            let is_providers_action = matches!(kind, "link_disabled" | "provider_withdrew");
            let needs_notification = is_providers_action
                || is_unanswered && !letter.is_row && (kind == "bounced" || !self.has_entry("bounced"));
            let wording = if letter.is_row { on_certificate } else { in_notification };
            if needs_notification && !is_closed && !self.notifications().any(|mail| mail.contains(wording)) {
                findings.push(format!("the sender was not notified of {kind}"));
            }
        }
        if !is_unanswered && self.certificate.matches("held by the provider").count() < 2 {
            findings.push("the certificate does not say who held both keys".to_owned());
        }
        findings
    }

    fn ordering_errors(&self) -> Vec<String> {
        let first_time = |kind: &str| {
            let entries = self.entries().filter(|(found, _)| *found == kind);
            entries.map(|(_, entry)| text(&entry["time"]).trim_end_matches('Z')).min()
        };
        let mut findings = Vec::new();
        for (cause, effects) in EFFECTS {
            // The entry may be a repetition of one that the timeline states as lost.
            let earliest =
                first_time(cause).map(|at| first_time("records_lost").map_or(at, |lost| lost.min(at)));
            let premature =
                effects.iter().filter(|effect| first_time(effect).is_some_and(|at| Some(at) < earliest));
            findings.extend(premature.map(|effect| format!("{effect} precedes {cause}")));
        }
        findings
    }

    fn late_invitations(&self) -> Vec<String> {
        let Self { letter, queued, .. } = *self;
        let announcements =
            [letter.invitations(queued), letter.times_of_mails_with(queued, "Subject: Reminder")].concat();
        let ends = [
            ("withdrawal", letter.withdrawn.map(|(at, _)| at)),
            ("erasure", letter.erased_at),
            ("acceptance", letter.accepted_at()),
        ];
        let has_later_announcement =
            |end: Timestamp| announcements.iter().any(|at| end.plus(IN_FLIGHT_MARGIN) < *at);
        let violated_ends = ends.into_iter().filter(|(_, end)| end.is_some_and(has_later_announcement));
        violated_ends.map(|(end, _)| format!("the recipient was invited after the {end}")).collect()
    }
}

fn overlap(one: &Period, other: &Period) -> Option<Period> {
    Some(one.start.max(other.start)..one.end.min(other.end)).filter(|both| !both.is_empty())
}
