//! Separates a report's own text and status fields from the original that it returns.
//!
//! Bounces often have wrong boundaries or part headers, so this scans lines instead of building a MIME tree.
//! `mail-parser` decodes the headers and the single parts.

use std::collections::HashSet;

use mail_parser::{Message, MessageParser};

use super::{address, bounce_phrases};

pub(super) const DELIVERY_STATUS: &str = "delivery-status";
pub(super) const DISPOSITION_NOTIFICATION: &str = "disposition-notification";
pub(super) const FEEDBACK_REPORT: &str = "feedback-report";

/// Header fields that no report uses to describe the original: where one starts a line, the original itself begins.
const ORIGINAL_FIELDS: &[&str] = &[
    "received:",
    "return-path:",
    "dkim-signature:",
    "x-received:",
    "delivered-to:",
    "arc-seal:",
    "authentication-results:",
];

/// What the author of a mail wrote, without the returned original.
#[derive(Debug, Default)]
pub(super) struct ReportParts {
    /// The address in `From`, normalised. It is empty for `<>`, and `None` without that field.
    pub(super) from: Option<String>,
    /// The display name in `From`, in lower case.
    pub(super) from_name: String,
    /// The address in `To`, normalised: the original's return path.
    pub(super) to: String,
    pub(super) subject: String,
    /// The addresses in `X-Failed-Recipients`, normalised.
    pub(super) failed_recipients: Vec<String>,
    /// Whether a header field that only autoresponders use is present. Bounces have `Auto-Submitted` too.
    pub(super) has_autoreply_field: bool,
    /// Whether the mail as a whole is a `multipart/report`.
    pub(super) is_report: bool,
    /// The type of the machine-readable part, or else the declared `report-type`.
    pub(super) report_type: Option<String>,
    /// The human-readable text.
    pub(super) text: String,
    /// The machine-readable part.
    pub(super) status_fields: String,
}

impl ReportParts {
    pub(super) fn split(mail: &[u8]) -> Self {
        let mut parts = Self::default();
        let mut scanner = PartScanner { rest: mail, boundaries: HashSet::new() };
        let Some(root_part) = scanner.next_part(false) else { return parts };
        if let Some(header) = MessageParser::new().parse_headers(root_part.header) {
            parts.read_header(&header);
        }
        let (mut html, mut preamble) = (String::new(), String::new());
        let mut in_original = false;
        let mut next = Some(root_part);
        while let Some(part) = next {
            let (kind, subtype) = part.media_type.split_once('/').unwrap_or_default();
            match (kind, subtype.trim_start_matches("global-")) {
                (
                    "message" | "text",
                    report_type @ (DELIVERY_STATUS | DISPOSITION_NOTIFICATION | FEEDBACK_REPORT),
                ) if parts.status_fields.is_empty() => {
                    parts.report_type = Some(report_type.to_owned());
                    parts.status_fields = text_before_original(&part.decode("plain")).0;
                }
                _ if in_original => {}
                ("message", _) | ("text", "rfc822-headers") => in_original = true,
                ("text" | "multipart", _) => {
                    let is_html = subtype == "html";
                    let (text, has_original) =
                        text_before_original(&part.decode(if is_html { "html" } else { "plain" }));
                    in_original = has_original;
                    let target_text = match kind {
                        "multipart" => &mut preamble,
                        _ if is_html => &mut html,
                        _ => &mut parts.text,
                    };
                    if target_text.trim().is_empty() {
                        *target_text = text;
                    } else if parts.status_fields.is_empty()
                        && text.to_ascii_lowercase().contains("final-recipient:")
                    {
                        parts.status_fields = text;
                    }
                }
                _ => {}
            }
            next = scanner.next_part(in_original);
        }
        if parts.text.trim().is_empty() {
            parts.text = if html.trim().is_empty() { preamble } else { html };
        }
        parts
    }

    fn read_header(&mut self, header: &Message<'_>) {
        let raw = |name: &'static str| str::from_utf8(header.headers().get(name)?.raw_value()).ok();
        let from = header.from().and_then(|from| from.first());
        self.from = raw("From").map(|raw| match from.and_then(|from| from.address()) {
            Some(address) => address::normalize(address),
            None => address::normalize(raw),
        });
        self.from_name = from.and_then(|from| from.name()).unwrap_or_default().to_lowercase();
        self.to = address::normalize(raw("To").unwrap_or_default());
        self.subject = header.subject().unwrap_or_default().to_owned();
        let failed_addresses =
            raw("X-Failed-Recipients").unwrap_or_default().split(',').map(address::normalize);
        self.failed_recipients = failed_addresses.filter(|address| !address.is_empty()).collect();
        self.has_autoreply_field =
            ["X-Autoreply", "X-Autorespond", "X-Vacation"].into_iter().any(|name| raw(name).is_some());
        if let Some(media) = header.content_type().filter(|_| header.is_content_type("multipart", "report")) {
            self.is_report = true;
            let declared_type = media.attribute("report-type").map(str::to_ascii_lowercase);
            self.report_type =
                declared_type.map(|declared_type| declared_type.trim_start_matches("global-").to_owned());
        }
    }
}

/// The text before an inline copy of the original, without quoted lines, and whether there is such a copy.
fn text_before_original(text: &str) -> (String, bool) {
    let mut report_text = String::new();
    for line in text.lines() {
        let lower = line.trim().to_lowercase();
        if ORIGINAL_FIELDS.iter().any(|field| lower.starts_with(field))
            || bounce_phrases::introduces_original(&lower)
        {
            return (report_text, true);
        }
        // Sendmail's transcripts use `>>>` for commands.
        if !lower.starts_with('>') || lower.starts_with(">>>") {
            report_text.push_str(line);
            report_text.push('\n');
        }
    }
    (report_text, false)
}

/// A MIME part. Of a multipart, the body is only its preamble.
struct Part<'m> {
    header: &'m [u8],
    body: &'m [u8],
    media_type: String,
    charset: String,
    transfer_encoding: String,
}

impl Part<'_> {
    /// The body as plain text, whatever type it declares: `mail-parser` must not descend into it.
    fn decode(&self, subtype: &str) -> String {
        // The escape sequence identifies this charset, which Japanese servers often leave undeclared.
        let is_jis = self.body.windows(3).any(|bytes| bytes == b"\x1b$B");
        let charset = match self.charset.as_str() {
            _ if is_jis => "iso-2022-jp",
            "" | "us-ascii" if str::from_utf8(self.body).is_ok() => "utf-8",
            "" | "us-ascii" => "windows-1252",
            declared => declared,
        };
        let encoding = &self.transfer_encoding;
        let header = format!(
            "Content-Type: text/{subtype}; charset={charset}\nContent-Transfer-Encoding: {encoding}\n\n"
        );
        let part = [header.as_bytes(), self.body].concat();
        let text = MessageParser::new().parse(&part).and_then(|part| Some(part.body_text(0)?.into_owned()));
        text.unwrap_or_else(|| String::from_utf8_lossy(self.body).into_owned())
    }
}

/// Yields the parts of a mail in their order, whatever their nesting.
struct PartScanner<'m> {
    rest: &'m [u8],
    /// The boundaries that the report has declared.
    boundaries: HashSet<Vec<u8>>,
}

impl<'m> PartScanner<'m> {
    fn next_part(&mut self, in_original: bool) -> Option<Part<'m>> {
        if self.rest.is_empty() {
            return None;
        }
        let header = self.take_header();
        let parsed = MessageParser::new().parse_headers(header);
        let media = parsed.as_ref().and_then(|parsed| parsed.content_type());
        if let Some(boundary) = media.and_then(|media| media.attribute("boundary")).filter(|_| !in_original) {
            self.boundaries.insert(boundary.trim().as_bytes().to_vec());
        }
        let token = |value: Option<&str>| {
            let is_token = |c: &char| c.is_ascii_alphanumeric() || "-_".contains(*c);
            value.unwrap_or_default().chars().take_while(is_token).collect::<String>().to_ascii_lowercase()
        };
        let media_type = media.map_or("text/plain".to_owned(), |media| {
            format!("{}/{}", token(Some(media.ctype())), token(media.subtype()))
        });
        let is_original = media_type.starts_with("message/") && !media_type.ends_with(DELIVERY_STATUS)
            || media_type.ends_with("rfc822-headers");
        Some(Part {
            header,
            body: self.take_body(in_original || is_original),
            media_type,
            charset: token(media.and_then(|media| media.attribute("charset"))),
            transfer_encoding: token(
                parsed.as_ref().and_then(|parsed| parsed.root_part().content_transfer_encoding()),
            ),
        })
    }

    /// Takes lines up to an empty one. A part whose first line is no field has no header.
    fn take_header(&mut self) -> &'m [u8] {
        let first = lines(self.rest).next().unwrap_or_default();
        let name = first.split(|byte| *byte == b':').next().unwrap_or_default();
        let is_field = name.len() < first.len() && name.iter().all(u8::is_ascii_graphic);
        if !is_field && !first.starts_with(b"From ") {
            return &[];
        }
        let mut length = 0;
        for line in lines(self.rest) {
            length += line.len();
            if line.trim_ascii().is_empty() {
                break;
            }
        }
        self.take(length)
    }

    /// Takes lines up to the next MIME delimiter, and skips that. With `declared_only`, as within the returned
    /// original, only the report's declared boundaries count. Otherwise so does any `--` line before a part header.
    fn take_body(&mut self, declared_only: bool) -> &'m [u8] {
        let mut lines = lines(self.rest).peekable();
        let mut length = 0;
        while let Some(line) = lines.next() {
            if let Some(boundary) = line.trim_ascii().strip_prefix(b"--") {
                let is_declared = self.boundaries.contains(boundary)
                    || boundary.strip_suffix(b"--").is_some_and(|last| self.boundaries.contains(last));
                let start = lines.peek().and_then(|next| next.get(..8));
                if is_declared
                    || !declared_only && start.is_some_and(|start| start.eq_ignore_ascii_case(b"content-"))
                {
                    let body = self.take(length);
                    self.take(line.len());
                    return body;
                }
            }
            length += line.len();
        }
        self.take(length)
    }

    fn take(&mut self, length: usize) -> &'m [u8] {
        let (head, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, &[]));
        self.rest = rest;
        head
    }
}

fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}
