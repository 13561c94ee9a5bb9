//! A custom text for the cover mail around a sealed part, in any language.
//!
//! ```
//! use fairpost::seal::cover_text::CoverText;
//! use fairpost::seal::email;
//!
//! let mut options = email::Options::default();
//! options.cover = Some(CoverText::new(
//!     "Einschreiben von {from}",
//!     "Sie haben ein Einschreiben. Es öffnet sich, wenn Sie den Empfang bestätigen,\n\
//!      spätestens am {expires}.\n\nVorgang: {exchange}",
//! ));
//! ```
//!
//! # Guarantees
//!
//! - The deadline and the exchange ID are in every text: they are appended to a text that has no placeholder for them
//!   (test `every_cover_text_has_deadline_and_exchange_id`).
//! - Neither a custom text nor an address can inject a header field or an HTML element (test
//!   `a_cover_text_cannot_inject_a_header`).

use std::io::{Read, Write};

use mail_builder::headers::Header as _;
use mail_builder::headers::text::Text;

use crate::messages::mail::{self, CoverMail};

/// A custom text for the cover mail, which replaces the English default.
///
/// The placeholders `{from}`, `{to}`, `{expires}` and `{exchange}` are replaced everywhere with the values in the
/// mail's terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoverText {
    subject: String,
    text: String,
    html: Option<String>,
}

impl CoverText {
    /// Creates it from a subject and a plain text. The HTML part has the same text, unless [`CoverText::html`] sets
    /// another.
    pub fn new(subject: impl Into<String>, text: impl Into<String>) -> Self {
        Self { subject: subject.into(), text: text.into(), html: None }
    }

    /// Sets a separate HTML document, which is used as it is.
    #[must_use]
    pub fn html(self, html: impl Into<String>) -> Self {
        Self { html: Some(html.into()), ..self }
    }

    /// Writes a mail to `out` that carries all of `sealed`, as [`mail::pack()`] does, with this text.
    ///
    /// # Errors
    ///
    /// Those of [`mail::pack()`].
    #[doc(hidden)]
    pub fn pack(&self, cover: &CoverMail<'_>, sealed: impl Read, out: impl Write) -> Result<(), mail::Error> {
        let placeholders = placeholder_values(cover);
        let text =
            fill(&with_required_placeholders(&self.text, "\n", str::to_owned), &placeholders, str::to_owned);
        let html = match &self.html {
            Some(html) => with_required_placeholders(html, "<br>\n", |lines| format!("<p>{lines}</p>\n")),
            None => html_document(&with_required_placeholders(&self.text, "\n", str::to_owned)),
        };
        let html = fill(&html, &placeholders, CoverMail::escape);
        let mut subject = Vec::new();
        Text::new(fill(&self.subject, &placeholders, str::to_owned))
            .write_header(&mut subject, "Subject: ".len());
        cover.write(&subject, &cover.alternatives(text, html), sealed, out)
    }
}

/// The placeholders and their values.
type Placeholders = [(&'static str, String); 4];

fn placeholder_values(cover: &CoverMail<'_>) -> Placeholders {
    // A numeric date, since the text may be in any language.
    let expires = cover.expires.to_string().replace('T', " ").replace('Z', " UTC");
    [
        ("{from}", cover.from.to_string()),
        ("{to}", cover.to.to_string()),
        (EXPIRES_PLACEHOLDER, expires),
        (EXCHANGE_PLACEHOLDER, cover.exchange.to_string()),
    ]
}

const EXPIRES_PLACEHOLDER: &str = "{expires}";
const EXCHANGE_PLACEHOLDER: &str = "{exchange}";

/// Appends the required placeholders that `text` lacks, at the end of its visible content.
fn with_required_placeholders(text: &str, line_end: &str, paragraph: impl Fn(&str) -> String) -> String {
    let missing = [("Expires", EXPIRES_PLACEHOLDER), ("Exchange", EXCHANGE_PLACEHOLDER)]
        .into_iter()
        .filter(|(_, placeholder)| !text.contains(placeholder));
    let missing: Vec<String> = missing.map(|(name, placeholder)| format!("{name}: {placeholder}")).collect();
    if missing.is_empty() {
        return text.to_owned();
    }
    let missing = paragraph(&missing.join(line_end));
    let end = text.to_ascii_lowercase().rfind("</body>").unwrap_or(text.len());
    let (visible, rest) = text.split_at(end);
    format!("{}\n\n{missing}\n{rest}", visible.trim_end())
}

/// Replaces the placeholders with their values.
fn fill(text: &str, placeholders: &Placeholders, escape: impl Fn(&str) -> String) -> String {
    let (mut rest, mut filled) = (text, String::with_capacity(text.len()));
    while let Some(start) = rest.find('{') {
        let (before, from_brace) = rest.split_at(start);
        filled.push_str(before);
        let found = placeholders
            .iter()
            .find_map(|(placeholder, value)| Some((value, from_brace.strip_prefix(placeholder)?)));
        rest = match found {
            Some((value, after)) => {
                filled.push_str(&escape(value));
                after
            }
            None => {
                filled.push('{');
                from_brace.strip_prefix('{').unwrap_or_default()
            }
        };
    }
    filled + rest
}

/// A text as an HTML document.
fn html_document(text: &str) -> String {
    let text = CoverMail::escape(text).replace("\r\n", "\n").replace('\n', "<br>\n");
    format!(
        "<!DOCTYPE html>\n<html>\n<head><meta charset=\"utf-8\"></head>\n<body>\n<p>{text}</p>\n</body>\n</html>\n"
    )
}

#[cfg(test)]
mod tests {
    use fairpost_proto::delivery_terms::Address;
    use fairpost_proto::ids::{ExchangeId, Protocol, Timestamp};
    use mail_parser::MessageParser;

    use super::*;

    const SEALED: &[u8] = b"FPSEAL1\nsealed bytes";

    fn cover_mail(cover_text: &CoverText) -> Vec<u8> {
        let cover = CoverMail {
            from: &Address::parse("o'neil&co@example.org").unwrap(),
            to: &Address::parse("ben@example.net").unwrap(),
            expires: Timestamp::from_seconds(1_795_478_399).unwrap(),
            exchange: ExchangeId::new([7; 32]),
            protocol: Protocol::Cmp2,
            message_id: "one@example.org",
            date: Timestamp::from_seconds(1_795_391_999).unwrap(),
        };
        let mut mail = Vec::new();
        cover_text.pack(&cover, SEALED, &mut mail).unwrap();
        mail
    }

    fn subject_text_and_html(mail: &[u8]) -> [String; 3] {
        let parsed = MessageParser::new().parse(mail).unwrap();
        assert_eq!(parsed.attachments().next().unwrap().decoded(), SEALED);
        let subject = parsed.subject().unwrap().to_owned();
        [subject, parsed.body_text(0).unwrap().into_owned(), parsed.body_html(0).unwrap().into_owned()]
    }

    #[test]
    fn every_cover_text_has_deadline_and_exchange_id() {
        let exchange = ExchangeId::new([7; 32]).to_string();
        let without_placeholders = CoverText::new("簡易書留", "開封するには受領書に署名してください。");
        let with_placeholders =
            CoverText::new("Von {from}", "Grüße! Bis {expires}, Vorgang {exchange}. {anderes} bleibt.");
        let with_html = without_placeholders.clone().html("<html><body><h1>書留</h1></BODY></html>");
        for cover_text in [without_placeholders, with_placeholders, with_html] {
            let [subject, text, html] = subject_text_and_html(&cover_mail(&cover_text));
            assert!(!subject.contains('{'), "{subject}");
            for body in [&text, &html] {
                assert!(body.contains("2026-11-23 23:59:59 UTC") && body.contains(&exchange), "{body}");
            }
            assert!(html.find(&exchange) < html.to_lowercase().find("</body>"), "{html}");
        }
        let [_, text, _] =
            subject_text_and_html(&cover_mail(&CoverText::new("x", "{anderes} {expires} {exchange}")));
        assert!(text.starts_with("{anderes} 2026"), "{text}");
    }

    #[test]
    fn a_cover_text_cannot_inject_a_header() {
        let cover_text = CoverText::new("Post\r\nBcc: all@example.org\r\n\r\nbody", "<script> & {from}");
        let mail = cover_mail(&cover_text);
        let parsed = MessageParser::new().parse(&mail).unwrap();
        assert!(parsed.bcc().is_none());
        let [_, text, html] = subject_text_and_html(&mail);
        assert!(text.contains("<script> & o'neil&co@example.org"), "{text}");
        assert!(html.contains("&lt;script&gt; &amp; o&#39;neil&amp;co@example.org"), "{html}");
    }

    #[test]
    fn the_sealed_part_is_found_again() {
        let mail = cover_mail(&CoverText::new("Einschreiben", "Öffnen Sie es."));
        let mut found = Vec::new();
        mail::find(mail.as_slice(), &mut found).unwrap();
        assert_eq!(found, SEALED);
    }
}
