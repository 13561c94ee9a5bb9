//! Builds the certificate's content as a sequence of layout blocks.

use fairpost_mime::mime::Summary;
use fairpost_proto::ids::{Digest, Timestamp, Verdict};

use super::history::MAX_EVENTS;
use super::proved_content::{EmbeddedMailKind, VerifiedFacts};
use super::{Brand, Certificate, Logo, Statement, Texts, TimeZone};

/// How a certificate is checked. It is the same in every language.
const VERIFY_COMMAND: &str = "fairpost verify certificate.pdf --cluster cluster.trust";
/// The most attachments that page 1 names.
const MAX_FIRST_PAGE_ATTACHMENTS: usize = 4;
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
    VerdictSentence(String),
    /// Names and their values.
    Rows(Vec<Row>),
    /// Days, each named once, and what happened at what time.
    Timeline(Vec<Row>),
    /// A section heading.
    Heading(String),
    Text(String),
    /// A note on the rows above.
    Note(String),
    Command(String),
    BulletList(Vec<String>),
    /// Blocks on a tinted background, which marks the provider's unverified statements.
    Tinted(Vec<LayoutBlock>),
    /// Blocks that stay on one page, with the QR code of a URL beside them.
    KeepTogether(Option<String>, Vec<LayoutBlock>),
    /// The end of page 1.
    PageBreak,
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
    /// Page 1 lists at most `max_events` events.
    pub(super) fn blocks(&self, max_events: usize) -> Vec<LayoutBlock> {
        let mut blocks = self.first_page(max_events);
        blocks.push(LayoutBlock::PageBreak);
        blocks.extend(self.detail_pages(self.options.events.len() > max_events));
        blocks
    }

    fn first_page(&self, max_events: usize) -> Vec<LayoutBlock> {
        let (facts, texts) = (self.facts, self.texts);
        let mut blocks = self.letterhead();
        blocks.extend([
            LayoutBlock::Verdict(self.heading()),
            LayoutBlock::VerdictSentence(
                texts.format(self.outcome_text_id(), &[("from", &facts.from), ("to", &facts.to)]),
            ),
        ]);
        blocks.extend(self.obstacles());
        blocks.push(self.relied_on_ca_note());
        if facts.embedded_mail_kind == EmbeddedMailKind::Opening && self.outcome_text_id() != "released" {
            blocks.extend([
                LayoutBlock::Heading(texts.get("discloses-heading")),
                LayoutBlock::Text(texts.get("discloses")),
            ]);
        }
        blocks.extend([
            LayoutBlock::Heading(texts.get("proved")),
            LayoutBlock::Rows(self.proved_rows()),
            LayoutBlock::Note(match self.zone.name() {
                "UTC" => texts.get("times-utc"),
                zone => {
                    let zone = format!("{zone}, {}", self.default_utc_offset().unwrap_or_default());
                    texts.format("times-local", &[("zone", &zone)])
                }
            }),
        ]);
        if let Some(summary) = &facts.mail_summary {
            let mut rows: Vec<_> =
                summary.subject.iter().map(|subject| self.row("subject", subject.clone())).collect();
            rows.push(match &summary.attachments {
                Some(attachments) => {
                    let names: Vec<_> = attachments.iter().map(|file| file.name.as_deref()).collect();
                    self.attachment_names(&names, 0)
                }
                None => self.row("attachments", texts.get("unlisted-attachments")),
            });
            blocks.extend([LayoutBlock::Heading(texts.get("content")), LayoutBlock::Rows(rows)]);
        }
        blocks.extend(self.unproved_statements(max_events));
        blocks.extend([
            LayoutBlock::Heading(texts.get("not-proved")),
            LayoutBlock::BulletList(self.not_proved_points()),
        ]);
        blocks
    }

    /// How to check the proof, and all IDs and hashes.
    fn detail_pages(&self, needs_full_timeline: bool) -> Vec<LayoutBlock> {
        let texts = self.texts;
        let mut blocks = vec![
            LayoutBlock::Heading(texts.get("inside")),
            LayoutBlock::Text(self.describe_embedded_files()),
            self.verification_section(),
            LayoutBlock::Heading(texts.get("proof-details")),
            LayoutBlock::Rows(self.proof_details()),
        ];
        let content = self.facts.mail_summary.as_ref().map(|summary| self.content_rows(summary));
        if let Some(rows) = content.filter(|rows| !rows.is_empty()) {
            blocks.extend([LayoutBlock::Heading(texts.get("content")), LayoutBlock::Rows(rows)]);
        }
        blocks.push(self.relied_on_cas_section());
        let technical_statements =
            self.provider_statements().filter(|statement| !statement.is_on_first_page());
        let rows: Vec<_> = technical_statements.flat_map(|statement| statement.rows(texts)).collect();
        let mut statement_blocks = vec![LayoutBlock::Heading(texts.get("stated"))];
        statement_blocks.extend((!rows.is_empty()).then_some(LayoutBlock::Rows(rows)));
        statement_blocks.extend(needs_full_timeline.then(|| self.timeline(MAX_EVENTS)));
        blocks.extend((statement_blocks.len() > 1).then_some(LayoutBlock::Tinted(statement_blocks)));
        blocks.extend(
            [self.options.customer, self.options.provider]
                .into_iter()
                .flatten()
                .filter_map(|brand| self.contacts(brand)),
        );
        blocks
    }

    pub(super) fn heading(&self) -> String {
        self.texts.get(&format!("{}-heading", self.outcome_text_id()))
    }

    /// The id of the outcome's texts.
    pub(super) const fn outcome_text_id(&self) -> &'static str {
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
                Some(LayoutBlock::Issuer(self.texts.format("issued-for", &names)))
            }
            _ => provider.or(customer).map(|brand| LayoutBlock::Issuer(brand.name.clone())),
        });
        let copy_label = if is_for_recipient {
            format!(" · {}", self.texts.get("recipient-copy"))
        } else {
            String::new()
        };
        blocks.push(LayoutBlock::Title(self.texts.get("title") + &copy_label));
        blocks
    }

    pub(super) fn row(&self, text_id: &str, value: String) -> Row {
        Row { name: self.texts.get(text_id), value }
    }

    pub(super) fn format_date_time(&self, time: Timestamp) -> String {
        self.format_time("moment", time)
    }

    pub(super) fn format_time(&self, text_id: &str, time: Timestamp) -> String {
        self.texts.format_time(text_id, time, &self.zone, self.default_utc_offset().as_deref())
    }

    /// The UTC offset that page 1 states once. Only a time with another offset, as after a change to daylight saving
    /// time, is printed with its own.
    fn default_utc_offset(&self) -> Option<String> {
        self.zone.local_time(self.facts.created_at).map(|(_, offset)| offset)
    }

    fn proved_rows(&self) -> Vec<Row> {
        let (facts, texts) = (self.facts, self.texts);
        let mut rows = vec![
            self.row("number", format!("{:.16}", facts.exchange)),
            self.row("from", facts.from.clone()),
            self.row("to", facts.to.clone()),
        ];
        rows.extend(facts.posted_at.map(|time| self.row("posted-time", self.format_date_time(time))));
        rows.extend(facts.verdict.map(|(_, time)| {
            self.row(&format!("{}-time", self.outcome_text_id()), self.format_date_time(time))
        }));
        rows.push(self.row(
            "deadline",
            texts.format_deadline(facts.expires_at, &self.zone, self.default_utc_offset().as_deref()),
        ));
        rows
    }

    fn proof_details(&self) -> Vec<Row> {
        let (facts, texts) = (self.facts, self.texts);
        let servers = texts.format(
            "servers",
            &[
                ("names", &facts.signing_servers.join(", ")),
                ("count", &facts.signing_servers.len().to_string()),
                ("members", &facts.member_count.to_string()),
                ("cluster", &facts.cluster_name),
            ],
        );
        vec![
            self.row(
                "created",
                texts.format("created-value", &[("time", &self.format_date_time(facts.created_at))]),
            ),
            self.row(if facts.verdict.is_some() { "decided-by" } else { "confirmed-by" }, servers),
            self.row("exchange", facts.exchange.clone()),
            self.row("cluster", facts.cluster.clone()),
        ]
    }

    /// The row that names the first attachments. There are `unlisted_count` more than those in `names`.
    fn attachment_names(&self, names: &[Option<&str>], unlisted_count: usize) -> Row {
        let name =
            |name: &Option<&str>| name.map_or_else(|| self.texts.get("unnamed"), |name| elided(name, 24));
        let mut labels: Vec<_> = names.iter().take(MAX_FIRST_PAGE_ATTACHMENTS).map(name).collect();
        let omitted_count = unlisted_count.saturating_add(names.len() - labels.len());
        labels.extend(
            (omitted_count > 0)
                .then(|| self.texts.format("more-attachments", &[("count", &omitted_count.to_string())])),
        );
        self.row(
            "attachments",
            if labels.is_empty() { self.texts.get("no-attachments") } else { labels.join(", ") },
        )
    }

    fn content_rows(&self, summary: &Summary) -> Vec<Row> {
        let texts = self.texts;
        let mut rows = Vec::new();
        rows.extend(summary.message_id.clone().map(|id| self.row("message-id", id)));
        let attachments = summary.attachments.as_deref().unwrap_or_default();
        for attachment in attachments.iter().take(MAX_ATTACHMENTS) {
            rows.extend(attachment_rows(
                texts,
                attachment.name.as_deref(),
                attachment.bytes,
                &Digest::new(attachment.sha256),
            ));
        }
        let omitted = attachments.len().saturating_sub(MAX_ATTACHMENTS);
        if omitted > 0 {
            rows.push(
                self.row("attachments", texts.format("more-attachments", &[("count", &omitted.to_string())])),
            );
        }
        rows
    }

    fn provider_statements(&self) -> impl Iterator<Item = &Statement> {
        let (is_for_recipient, is_released) =
            (self.options.is_for_recipient, self.outcome_text_id() == "released");
        self.options
            .provider_statements
            .iter()
            .filter(move |statement| !(is_for_recipient && statement.is_sender_only(is_released)))
    }

    /// The tinted block with the unproved subject, the provider's statements and the timeline; `None` if it would be
    /// empty.
    fn unproved_statements(&self, max_events: usize) -> Option<LayoutBlock> {
        let (facts, texts) = (self.facts, self.texts);
        let mut rows = Vec::new();
        // The caveat precedes the subject in this text, because a long subject is truncated.
        let subject = facts
            .unproved_subject
            .as_ref()
            .map(|subject| texts.format("stated-subject", &[("subject", subject)]));
        rows.extend(subject.map(|subject| self.row("subject", subject)));
        let (mut names, mut unlisted_count) = (Vec::new(), 0);
        for statement in self.provider_statements() {
            match statement {
                _ if statement.is_on_first_page() => rows.extend(statement.rows(texts)),
                Statement::Attachment { name, .. } => names.push(name.as_deref()),
                Statement::MoreAttachments(count) => unlisted_count = *count,
                _ => {}
            }
        }
        rows.extend((!names.is_empty()).then(|| self.attachment_names(&names, unlisted_count)));
        if let Some(authentication) = &facts.authentication
            && self.options.authentication.is_some()
        {
            rows.push(
                self.row("authenticated", texts.get(&format!("method-{}", authentication.method.code()))),
            );
            rows.extend(authentication.name.clone().map(|name| self.row("verified-name", name)));
        }
        // A subject alone needs no heading: it is the sender's statement, and has its own caveat.
        let has_provider_statements =
            rows.len() > usize::from(facts.unproved_subject.is_some()) || !self.options.events.is_empty();
        let mut blocks: Vec<_> =
            has_provider_statements.then(|| LayoutBlock::Heading(texts.get("stated"))).into_iter().collect();
        if !rows.is_empty() {
            blocks.push(LayoutBlock::Rows(rows));
        }
        if !self.options.events.is_empty() {
            blocks.push(self.timeline(max_events));
        }
        (!blocks.is_empty()).then_some(LayoutBlock::Tinted(blocks))
    }

    /// The bullet points that say what the certificate does not prove.
    fn not_proved_points(&self) -> Vec<String> {
        let mut text_ids = match self.outcome_text_id() {
            "released" => vec!["not-read", "not-who"],
            "refused" => vec!["not-known", "not-who"],
            "undeliverable" => vec!["not-sent", "not-why"],
            "expired" => vec!["not-sent", "not-silence"],
            _ => vec!["not-sent"],
        };
        if self.facts.embedded_mail_kind == EmbeddedMailKind::Opening {
            text_ids.push("not-opened");
        }
        if self.facts.parties.confirmed().is_some() {
            text_ids.push("not-confirmer");
        }
        text_ids.push("not-owners");
        let last = text_ids.len() - 1;
        text_ids
            .iter()
            .enumerate()
            .map(|(index, id)| self.texts.get(id) + if index == last { "." } else { ";" })
            .collect()
    }

    fn describe_embedded_files(&self) -> String {
        let (facts, texts) = (self.facts, self.texts);
        let files: Vec<_> = facts
            .embedded_files
            .iter()
            .map(|file| format!("{} ({})", texts.get(file.text_id), file.name))
            .collect();
        let mut sentences = vec![texts.format("attached", &[("files", &files.join(", "))])];
        sentences.push(texts.get(match facts.embedded_mail_kind {
            EmbeddedMailKind::Absent => "mail-absent",
            EmbeddedMailKind::Locked => "mail-locked",
            EmbeddedMailKind::Decryptable | EmbeddedMailKind::Opening => "mail-readable",
        }));
        if matches!(facts.embedded_mail_kind, EmbeddedMailKind::Decryptable | EmbeddedMailKind::Opening) {
            sentences.push(texts.get("mail-shown"));
        }
        sentences.join(" ")
    }

    fn verification_section(&self) -> LayoutBlock {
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
            LayoutBlock::Command(VERIFY_COMMAND.to_owned()),
            LayoutBlock::Text(texts.get("check-trust")),
        ]);
        LayoutBlock::KeepTogether(url.map(str::to_owned), blocks)
    }

    fn contacts(&self, brand: &Brand) -> Option<LayoutBlock> {
        let help = brand.help_contact.iter().map(|contact| format!("{}: {contact}", self.texts.get("help")));
        let links = brand.links.iter().map(|(label, url)| format!("{label}: {url}"));
        let contacts: Vec<_> = help.chain(links).collect();
        (!contacts.is_empty())
            .then(|| LayoutBlock::Note(format!("{} · {}", brand.name, contacts.join(" · "))))
    }
}

pub(super) fn attachment_rows(texts: &Texts, name: Option<&str>, bytes: u64, sha256: &Digest) -> [Row; 2] {
    // A long name must not push the size off the row.
    let name = name.map_or_else(|| texts.get("unnamed"), shortened);
    let value = texts.format("attachment-value", &[("name", &name), ("bytes", &bytes.to_string())]);
    [
        Row { name: texts.get("attachment"), value },
        Row { name: "SHA-256".to_owned(), value: sha256.to_string() },
    ]
}

/// `text` with its middle left out if it is long: a file name's extension is at the end.
pub(super) fn shortened(text: &str) -> String {
    elided(text, 80)
}

fn elided(text: &str, chars_per_end: usize) -> String {
    let count = text.chars().count();
    if count <= 2 * chars_per_end {
        return text.to_owned();
    }
    text.chars().take(chars_per_end).chain(['…']).chain(text.chars().skip(count - chars_per_end)).collect()
}
