//! Builds the certificate's content as a sequence of layout blocks.

use fairpost_proto::ids::{Digest, Timestamp, Verdict};

use super::history::MAX_EVENTS;
use super::proved_content::{EmbeddedMailKind, VerifiedFacts};
use super::summary::Summary;
use super::{Brand, Certificate, Logo, Statement, Texts, TimeZone};

/// How a certificate is checked. It is the same in every language.
const COMMAND: &str = "fairpost verify certificate.pdf --cluster cluster.trust";
/// The most attachments that page 1 names.
const FIRST_PAGE_ATTACHMENTS: usize = 4;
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
    /// Days, each named once, and what happened at what time.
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
    /// Page 1 lists at most `events` events.
    pub(super) fn blocks(&self, events: usize) -> Vec<LayoutBlock> {
        let mut blocks = self.story(events);
        blocks.push(LayoutBlock::PageBreak);
        blocks.extend(self.details(self.options.events.len() > events));
        blocks
    }

    fn story(&self, events: usize) -> Vec<LayoutBlock> {
        let (facts, texts) = (self.facts, self.texts);
        let mut blocks = self.letterhead();
        blocks.extend([
            LayoutBlock::Verdict(self.heading()),
            LayoutBlock::Lead(texts.with(self.outcome(), &[("from", &facts.from), ("to", &facts.to)])),
        ]);
        blocks.extend(self.obstacles());
        blocks.push(self.reliance_note());
        blocks.extend([
            LayoutBlock::Heading(texts.get("proved")),
            LayoutBlock::Rows(self.proved()),
            LayoutBlock::Note(match self.zone.name() {
                "UTC" => texts.get("times-utc"),
                zone => {
                    let zone = format!("{zone}, {}", self.usual_offset().unwrap_or_default());
                    texts.with("times-local", &[("zone", &zone)])
                }
            }),
        ]);
        if let Some(summary) = &facts.summary {
            let mut rows: Vec<_> =
                summary.subject.iter().map(|subject| self.row("subject", subject.clone())).collect();
            let names: Vec<_> = summary.attachments.iter().map(|file| file.name.as_deref()).collect();
            rows.push(self.attachment_names(&names, 0));
            blocks.extend([LayoutBlock::Heading(texts.get("content")), LayoutBlock::Rows(rows)]);
        }
        blocks.extend(self.stated(events));
        blocks
            .extend([LayoutBlock::Heading(texts.get("not-proved")), LayoutBlock::Points(self.not_proved())]);
        blocks
    }

    /// How to check the proof, and all IDs and hashes.
    fn details(&self, has_timeline: bool) -> Vec<LayoutBlock> {
        let texts = self.texts;
        let mut blocks = vec![
            LayoutBlock::Heading(texts.get("inside")),
            LayoutBlock::Text(self.inside()),
            self.verification(),
            LayoutBlock::Heading(texts.get("proof-details")),
            LayoutBlock::Rows(self.proof_details()),
        ];
        let content = self.facts.summary.as_ref().map(|summary| self.content(summary));
        if let Some(rows) = content.filter(|rows| !rows.is_empty()) {
            blocks.extend([LayoutBlock::Heading(texts.get("content")), LayoutBlock::Rows(rows)]);
        }
        blocks.push(self.reliance());
        let technical = self.statements().filter(|statement| !matches!(statement, Statement::Reference(_)));
        let rows: Vec<_> = technical.flat_map(|statement| statement.rows(texts)).collect();
        let mut stated = vec![LayoutBlock::Heading(texts.get("stated"))];
        stated.extend((!rows.is_empty()).then_some(LayoutBlock::Rows(rows)));
        stated.extend(has_timeline.then(|| self.time_line(MAX_EVENTS)));
        blocks.extend((stated.len() > 1).then_some(LayoutBlock::Tinted(stated)));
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
    pub(super) const fn outcome(&self) -> &'static str {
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
        self.time("moment", time)
    }

    pub(super) fn time(&self, id: &str, time: Timestamp) -> String {
        self.texts.time(id, time, &self.zone, self.usual_offset().as_deref())
    }

    /// The offset that page 1 states. Only a time beyond a change of the clocks names its own.
    fn usual_offset(&self) -> Option<String> {
        self.zone.local(self.facts.created).map(|(_, offset)| offset)
    }

    fn proved(&self) -> Vec<Row> {
        let (facts, texts) = (self.facts, self.texts);
        let mut rows = vec![
            self.row("number", format!("{:.16}", facts.exchange)),
            self.row("from", facts.from.clone()),
            self.row("to", facts.to.clone()),
        ];
        rows.extend(facts.posted.map(|time| self.row("posted-time", self.moment(time))));
        rows.extend(
            facts.verdict.map(|(_, time)| self.row(&format!("{}-time", self.outcome()), self.moment(time))),
        );
        rows.push(
            self.row("deadline", texts.deadline(facts.expires, &self.zone, self.usual_offset().as_deref())),
        );
        rows
    }

    fn proof_details(&self) -> Vec<Row> {
        let (facts, texts) = (self.facts, self.texts);
        let servers = texts.with(
            "servers",
            &[
                ("names", &facts.servers.join(", ")),
                ("count", &facts.servers.len().to_string()),
                ("members", &facts.members.to_string()),
                ("cluster", &facts.cluster_name),
            ],
        );
        vec![
            self.row("created", texts.with("created-value", &[("time", &self.moment(facts.created))])),
            self.row(if facts.verdict.is_some() { "decided-by" } else { "confirmed-by" }, servers),
            self.row("exchange", facts.exchange.clone()),
            self.row("cluster", facts.cluster.clone()),
        ]
    }

    /// `unlisted` attachments exist besides those in `names`.
    fn attachment_names(&self, names: &[Option<&str>], unlisted: usize) -> Row {
        let name =
            |name: &Option<&str>| name.map_or_else(|| self.texts.get("unnamed"), |name| elided(name, 24));
        let mut listed: Vec<_> = names.iter().take(FIRST_PAGE_ATTACHMENTS).map(name).collect();
        let more = unlisted.saturating_add(names.len() - listed.len());
        listed
            .extend((more > 0).then(|| self.texts.with("more-attachments", &[("count", &more.to_string())])));
        self.row(
            "attachments",
            if listed.is_empty() { self.texts.get("no-attachments") } else { listed.join(", ") },
        )
    }

    fn content(&self, summary: &Summary) -> Vec<Row> {
        let texts = self.texts;
        let mut rows = Vec::new();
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
        if omitted > 0 {
            rows.push(
                self.row("attachments", texts.with("more-attachments", &[("count", &omitted.to_string())])),
            );
        }
        rows
    }

    fn statements(&self) -> impl Iterator<Item = &Statement> {
        let (is_for_recipient, is_released) = (self.options.is_for_recipient, self.outcome() == "released");
        self.options
            .statements
            .iter()
            .filter(move |one| !(is_for_recipient && one.is_for_sender(is_released)))
    }

    /// What only the provider says of the letter and its way; none if it says nothing.
    fn stated(&self, events: usize) -> Option<LayoutBlock> {
        let (facts, texts) = (self.facts, self.texts);
        let mut rows = Vec::new();
        // The note comes first: a subject may be longer than its room.
        let subject =
            facts.subject.as_ref().map(|subject| texts.with("stated-subject", &[("subject", subject)]));
        rows.extend(subject.map(|subject| self.row("subject", subject)));
        let (mut names, mut unlisted) = (Vec::new(), 0);
        for statement in self.statements() {
            match statement {
                Statement::Reference(_) => rows.extend(statement.rows(texts)),
                Statement::Attachment { name, .. } => names.push(name.as_deref()),
                Statement::MoreAttachments(count) => unlisted = *count,
                _ => {}
            }
        }
        rows.extend((!names.is_empty()).then(|| self.attachment_names(&names, unlisted)));
        if let Some(authentication) = &facts.authentication
            && self.options.authentication.is_some()
        {
            rows.push(
                self.row("authenticated", texts.get(&format!("method-{}", authentication.method.code()))),
            );
            rows.extend(authentication.name.clone().map(|name| self.row("verified-name", name)));
        }
        // A subject alone is the sender's statement, and says so itself.
        let has_provider =
            rows.len() > usize::from(facts.subject.is_some()) || !self.options.events.is_empty();
        let mut blocks: Vec<_> =
            has_provider.then(|| LayoutBlock::Heading(texts.get("stated"))).into_iter().collect();
        if !rows.is_empty() {
            blocks.push(LayoutBlock::Rows(rows));
        }
        if !self.options.events.is_empty() {
            blocks.push(self.time_line(events));
        }
        (!blocks.is_empty()).then_some(LayoutBlock::Tinted(blocks))
    }

    fn not_proved(&self) -> Vec<String> {
        let mut ids = match self.outcome() {
            "released" => vec!["not-read", "not-who"],
            "refused" => vec!["not-known", "not-who"],
            "undeliverable" => vec!["not-sent", "not-why"],
            "expired" => vec!["not-sent", "not-silence"],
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
        if matches!(facts.mail, EmbeddedMailKind::Opened | EmbeddedMailKind::Committed) {
            sentences.push(texts.get("mail-shown"));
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
pub(super) fn shortened(text: &str) -> String {
    elided(text, 80)
}

fn elided(text: &str, kept: usize) -> String {
    let count = text.chars().count();
    if count <= 2 * kept {
        return text.to_owned();
    }
    text.chars().take(kept).chain(['…']).chain(text.chars().skip(count - kept)).collect()
}
