//! Builds the certificate's content as a sequence of layout blocks.

use std::collections::HashSet;

use fairpost_proto::ids::{Digest, Timestamp, Verdict};

use super::proved_content::{EmbeddedMailKind, VerifiedFacts};
use super::summary::Summary;
use super::{Brand, Certificate, EventKind, Logo, Texts, TimeZone};

/// How a certificate is checked. It is the same in every language.
const COMMAND: &str = "fairpost verify certificate.pdf --cluster cluster.trust";
/// The most events of a time line that are listed.
const MAX_EVENTS: usize = 60;
/// The most attachments that are listed.
const MAX_ATTACHMENTS: usize = 100;

/// A block of content on the page.
pub(super) enum LayoutBlock {
    /// A logo at the top right, with its owner's name.
    Logo(Logo, String),
    /// Who issued the document.
    Issuer(String),
    /// What the document is.
    Title(String),
    /// What was proved, in a word or two.
    Verdict(String),
    /// The same in a sentence.
    Lead(String),
    /// Names and their values.
    Rows(Vec<Row>),
    /// Times and what happened.
    TimeLine(Vec<Row>),
    /// A section heading.
    Heading(String),
    Text(String),
    /// A note on the rows above.
    Note(String),
    Command(String),
    Points(Vec<String>),
    /// Blocks on a tinted background, which marks the provider's unverified statements.
    Tinted(Vec<LayoutBlock>),
    /// Blocks that stay on one page, with the QR code of a URL beside them.
    Together(Option<String>, Vec<LayoutBlock>),
}

/// A name and its value.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) value: String,
}

/// Turns the verified facts into localized text blocks.
pub(super) struct PageContentBuilder<'p> {
    pub(super) facts: &'p VerifiedFacts,
    pub(super) options: &'p Certificate<'p>,
    pub(super) texts: &'p Texts,
    pub(super) zone: TimeZone,
}

impl PageContentBuilder<'_> {
    pub(super) fn blocks(&self) -> Vec<LayoutBlock> {
        let (facts, texts) = (self.facts, self.texts);
        let mut blocks = self.letterhead();
        blocks.extend([
            LayoutBlock::Verdict(self.heading()),
            LayoutBlock::Lead(texts.with(self.outcome(), &[("from", &facts.from), ("to", &facts.to)])),
        ]);
        let is_unanswered = matches!(facts.verdict, Some((Verdict::Expired | Verdict::Withdrawn, _)));
        if is_unanswered && self.options.events.iter().any(|event| event.kind.is_obstacle()) {
            blocks.push(LayoutBlock::Tinted(vec![LayoutBlock::Text(texts.get("obstacle"))]));
        }
        blocks.extend(self.reliance_note());
        blocks.extend([
            LayoutBlock::Heading(texts.get("proved")),
            LayoutBlock::Rows(self.proved()),
            LayoutBlock::Note(match self.zone.name() {
                "UTC" => texts.get("times-utc"),
                zone => texts.with("times-local", &[("zone", zone)]),
            }),
        ]);
        if let Some(summary) = &facts.summary {
            blocks.extend([
                LayoutBlock::Heading(texts.get("content")),
                LayoutBlock::Rows(self.content(summary)),
            ]);
        }
        blocks.push(self.reliance());
        blocks.extend(self.stated());
        blocks.extend([
            LayoutBlock::Together(
                None,
                vec![LayoutBlock::Heading(texts.get("not-proved")), LayoutBlock::Points(self.not_proved())],
            ),
            LayoutBlock::Heading(texts.get("inside")),
            LayoutBlock::Text(self.inside()),
            self.verification(),
        ]);
        blocks.extend(
            [self.options.customer, self.options.provider]
                .into_iter()
                .flatten()
                .filter_map(|brand| self.contacts(brand)),
        );
        blocks
    }

    pub(super) fn heading(&self) -> String {
        self.texts.get(&format!("{}-heading", self.outcome()))
    }

    /// The id of the outcome's texts.
    const fn outcome(&self) -> &'static str {
        match self.facts.verdict {
            None => "posted",
            Some((Verdict::Released, _)) => "released",
            Some((Verdict::Refused, _)) => "refused",
            Some((Verdict::Expired, _)) => "expired",
            Some((Verdict::Withdrawn, _)) if self.options.is_undeliverable => "undeliverable",
            Some((Verdict::Withdrawn, _)) => "withdrawn",
        }
    }

    fn letterhead(&self) -> Vec<LayoutBlock> {
        let Certificate { provider, customer, is_for_recipient, .. } = *self.options;
        let logo = |brand: &Brand| Some(LayoutBlock::Logo(brand.logo.clone()?, brand.name.clone()));
        let mut blocks: Vec<_> = [provider, customer].into_iter().flatten().filter_map(logo).collect();
        blocks.extend(match (provider, customer) {
            (Some(provider), Some(customer)) if provider.name != customer.name => {
                let names = [("provider", provider.name.as_str()), ("customer", &customer.name)];
                Some(LayoutBlock::Issuer(self.texts.with("issued-for", &names)))
            }
            _ => provider.or(customer).map(|brand| LayoutBlock::Issuer(brand.name.clone())),
        });
        let copy = if is_for_recipient {
            format!(" · {}", self.texts.get("recipient-copy"))
        } else {
            String::new()
        };
        blocks.push(LayoutBlock::Title(self.texts.get("title") + &copy));
        blocks
    }

    pub(super) fn row(&self, id: &str, value: String) -> Row {
        Row { name: self.texts.get(id), value }
    }

    pub(super) fn moment(&self, time: Timestamp) -> String {
        self.texts.moment(time, &self.zone)
    }

    fn proved(&self) -> Vec<Row> {
        let (facts, texts) = (self.facts, self.texts);
        let mut rows = vec![self.row("from", facts.from.clone()), self.row("to", facts.to.clone())];
        rows.extend(facts.posted.map(|time| self.row("posted-time", self.moment(time))));
        rows.extend(
            facts.verdict.map(|(_, time)| self.row(&format!("{}-time", self.outcome()), self.moment(time))),
        );
        rows.push(self.row("deadline", self.moment(facts.expires)));
        rows.push(self.row("created", texts.with("created-value", &[("time", &self.moment(facts.created))])));
        let servers = texts.with(
            "servers",
            &[
                ("names", &facts.servers.join(", ")),
                ("count", &facts.servers.len().to_string()),
                ("members", &facts.members.to_string()),
                ("cluster", &facts.cluster_name),
            ],
        );
        rows.extend([
            self.row(if facts.verdict.is_some() { "decided-by" } else { "confirmed-by" }, servers),
            self.row("exchange", facts.exchange.clone()),
            self.row("cluster", facts.cluster.clone()),
        ]);
        rows
    }

    fn content(&self, summary: &Summary) -> Vec<Row> {
        let texts = self.texts;
        let mut rows = Vec::new();
        rows.extend(summary.subject.clone().map(|subject| self.row("subject", subject)));
        rows.extend(summary.message_id.clone().map(|id| self.row("message-id", id)));
        for attachment in summary.attachments.iter().take(MAX_ATTACHMENTS) {
            rows.extend(attachment_rows(
                texts,
                attachment.name.as_deref(),
                attachment.bytes as u64,
                &attachment.sha256,
            ));
        }
        let omitted = summary.attachments.len().saturating_sub(MAX_ATTACHMENTS);
        if summary.attachments.is_empty() {
            rows.push(self.row("attachments", texts.get("no-attachments")));
        } else if omitted > 0 {
            rows.push(
                self.row("attachments", texts.with("more-attachments", &[("count", &omitted.to_string())])),
            );
        }
        rows
    }

    /// What only the provider says; none if it says nothing.
    fn stated(&self) -> Option<LayoutBlock> {
        let (facts, texts) = (self.facts, self.texts);
        let mut rows = Vec::new();
        // The note comes first: a subject may be longer than its room.
        let subject =
            facts.subject.as_ref().map(|subject| texts.with("stated-subject", &[("subject", subject)]));
        rows.extend(subject.map(|subject| self.row("subject", subject)));
        let statements = self.options.statements.iter();
        let statements = statements.filter(|one| {
            !(self.options.is_for_recipient && one.is_for_sender(self.outcome() == "released"))
        });
        rows.extend(statements.flat_map(|statement| statement.rows(texts)));
        if let Some(authentication) = &facts.authentication {
            rows.push(
                self.row("authenticated", texts.get(&format!("method-{}", authentication.method.code()))),
            );
            rows.extend(authentication.name.clone().map(|name| self.row("verified-name", name)));
        }
        // A subject alone is the sender's statement, and says so itself.
        let has_provider = facts.authentication.is_some()
            || !self.options.events.is_empty()
            || !self.options.statements.is_empty();
        let mut blocks: Vec<_> =
            has_provider.then(|| LayoutBlock::Heading(texts.get("stated"))).into_iter().collect();
        if !rows.is_empty() {
            blocks.push(LayoutBlock::Rows(rows));
        }
        if !self.options.events.is_empty() {
            blocks.push(LayoutBlock::TimeLine(self.time_line()));
        }
        (!blocks.is_empty()).then_some(LayoutBlock::Tinted(blocks))
    }

    fn time_line(&self) -> Vec<Row> {
        let (facts, texts) = (self.facts, self.texts);
        let mut events: Vec<_> = self.options.events.iter().collect();
        events.sort_by_key(|event| event.time);
        // The first and the last events matter most, but no flood of others may hide a kind of event.
        let (middle, mut seen) =
            (MAX_EVENTS / 2..events.len().saturating_sub(MAX_EVENTS / 2), HashSet::new());
        let (events, omitted): (Vec<_>, Vec<_>) = events
            .into_iter()
            .enumerate()
            .partition(|(place, event)| seen.insert(event.kind) || !middle.contains(place));
        let (gap, omitted) = (omitted.first().map(|(_, event)| event), omitted.len());
        let mut lines: Vec<_> = events
            .iter()
            .map(|(_, event)| {
                // The reply of a server that has accepted the invitation has its ID for the mail somewhere.
                let is_whole = matches!(event.kind, EventKind::ServerAccepted | EventKind::InvitationRelayed);
                let detail = event
                    .detail
                    .as_ref()
                    .map(|detail| format!(": {}", if is_whole { detail.clone() } else { shortened(detail) }));
                (event.time, texts.get(event.kind.text_id()) + &detail.unwrap_or_default())
            })
            .collect();
        lines.extend(
            gap.map(|event| (event.time, texts.with("more-events", &[("count", &omitted.to_string())]))),
        );
        let proved = |id: &str| texts.with("event-proved", &[("event", &texts.get(id))]);
        // A proof of posting can be taken after a quick verdict, which then is the earlier evidence of the mail.
        let posted = facts.posted.map(|time| facts.verdict.map_or(time, |(_, recorded)| time.min(recorded)));
        lines.extend(posted.map(|time| (time, proved("posted-heading"))));
        lines.extend(facts.verdict.map(|(_, time)| (time, proved(&format!("{}-time", self.outcome())))));
        lines.sort_by_key(|(time, _)| *time);
        lines.into_iter().map(|(time, value)| Row { name: self.moment(time), value }).collect()
    }

    fn not_proved(&self) -> Vec<String> {
        let mut ids = match self.outcome() {
            "released" => vec!["not-read", "not-who"],
            "refused" => vec!["not-known", "not-who"],
            "undeliverable" => vec!["not-sent", "not-why"],
            _ => vec!["not-sent"],
        };
        if self.facts.mail == EmbeddedMailKind::Committed {
            ids.push("not-opened");
        }
        if self.facts.parties.confirmed().is_some() {
            ids.push("not-confirmer");
        }
        ids.push("not-owners");
        let last = ids.len() - 1;
        ids.iter()
            .enumerate()
            .map(|(place, id)| self.texts.get(id) + if place == last { "." } else { ";" })
            .collect()
    }

    fn inside(&self) -> String {
        let (facts, texts) = (self.facts, self.texts);
        let files: Vec<_> =
            facts.files.iter().map(|file| format!("{} ({})", texts.get(file.text_id), file.name)).collect();
        let mut sentences = vec![texts.with("attached", &[("files", &files.join(", "))])];
        sentences.push(texts.get(match facts.mail {
            EmbeddedMailKind::Absent => "mail-absent",
            EmbeddedMailKind::Locked => "mail-locked",
            EmbeddedMailKind::Opened | EmbeddedMailKind::Committed => "mail-readable",
        }));
        if facts.mail == EmbeddedMailKind::Committed && facts.verdict.is_none() {
            sentences.push(texts.get("mail-pending"));
        }
        sentences.join(" ")
    }

    fn verification(&self) -> LayoutBlock {
        let (texts, url) = (self.texts, self.options.verification_page);
        let mut blocks = vec![
            LayoutBlock::Heading(texts.get("check")),
            LayoutBlock::Text(texts.get(if self.options.is_to_be_sealed { "sealed" } else { "unsealed" })),
        ];
        if let Some(url) = url {
            blocks.extend([LayoutBlock::Text(texts.get("check-page")), LayoutBlock::Command(url.to_owned())]);
        }
        blocks.extend([
            LayoutBlock::Text(texts.get("check-command")),
            LayoutBlock::Command(COMMAND.to_owned()),
            LayoutBlock::Text(texts.get("check-trust")),
        ]);
        LayoutBlock::Together(url.map(str::to_owned), blocks)
    }

    fn contacts(&self, brand: &Brand) -> Option<LayoutBlock> {
        let help = brand.help.iter().map(|contact| format!("{}: {contact}", self.texts.get("help")));
        let links = brand.links.iter().map(|(label, url)| format!("{label}: {url}"));
        let contacts: Vec<_> = help.chain(links).collect();
        (!contacts.is_empty())
            .then(|| LayoutBlock::Note(format!("{} · {}", brand.name, contacts.join(" · "))))
    }
}

pub(super) fn attachment_rows(texts: &Texts, name: Option<&str>, bytes: u64, sha256: &Digest) -> [Row; 2] {
    // A long name must not push the size off the row.
    let name = name.map_or_else(|| texts.get("unnamed"), shortened);
    let value = texts.with("attachment-value", &[("name", &name), ("bytes", &bytes.to_string())]);
    [
        Row { name: texts.get("attachment"), value },
        Row { name: "SHA-256".to_owned(), value: sha256.to_string() },
    ]
}

/// `text` with its middle left out if it is long: a file name's extension is at the end.
fn shortened(text: &str) -> String {
    const KEPT: usize = 80;
    let count = text.chars().count();
    if count <= 2 * KEPT {
        return text.to_owned();
    }
    text.chars().take(KEPT).chain(['…']).chain(text.chars().skip(count - KEPT)).collect()
}
