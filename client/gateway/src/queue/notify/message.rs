//! One short mail to a sender, in the thread of the sender's own.

use std::io;

use fairpost::Timestamp;
use mail_builder::MessageBuilder;
use mail_builder::headers::address::Address;
use mail_builder::headers::raw::Raw;
use mail_builder::mime::MimePart;
use maud::{DOCTYPE, html};
use sha2::{Digest as _, Sha256};

use super::texts;
use crate::i18n::Language;
use crate::model::Mail;

/// The most characters of a subject, and of a mail server's words.
const LONGEST: usize = 400;

/// The longest line that a mail may have (RFC 5322 §2.1.1).
const MAX_LINE: usize = 998;

/// What a notification is made of.
pub(super) struct Notification<'n> {
    pub(super) mail: &'n Mail,
    /// What tells it from the other notifications about this mail.
    pub(super) topic: &'n str,
    /// The gateway's own mail domain.
    pub(super) domain: &'n str,
    pub(super) language: Language,
    pub(super) paragraphs: Vec<String>,
    pub(super) attachment: Option<Attachment>,
    pub(super) now: Timestamp,
}

pub(super) enum Attachment {
    Certificate(Vec<u8>),
    /// What somebody sent to the mail's return path.
    Mail(Vec<u8>),
}

impl Attachment {
    fn into_part(self) -> MimePart<'static> {
        match self {
            Self::Certificate(pdf) => MimePart::new("application/pdf", pdf).attachment("certificate.pdf"),
            Self::Mail(mail) if is_7bit(&mail) => {
                MimePart::new("message/rfc822", mail).attachment("report.eml").transfer_encoding("7bit")
            }
            // message/rfc822 may not be in base64 (RFC 2046 §5.2.1). Mail programs know the file by its name.
            Self::Mail(mail) => MimePart::new("application/octet-stream", mail).attachment("report.eml"),
        }
    }
}

fn is_7bit(mail: &[u8]) -> bool {
    let is_plain = |line: &[u8]| {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        line.len() <= MAX_LINE && line.iter().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
    };
    mail.split(|byte| *byte == b'\n').all(is_plain)
}

impl Notification<'_> {
    /// The whole mail.
    pub(super) fn write(self) -> io::Result<Vec<u8>> {
        let Self { mail, topic, domain, language, mut paragraphs, attachment, now } = self;
        paragraphs.push(texts::footer(language).to_owned());
        let page = html! {
            (DOCTYPE)
            html lang=(language.code()) {
                head { meta charset="utf-8"; }
                body { @for text in &paragraphs { p { (text) } } }
            }
        };
        let seconds = i64::try_from(now.seconds()).unwrap_or_default();
        let own = Address::new_address(Some(texts::name(language)), format!("receipts@{domain}"));
        let mut message = MessageBuilder::new()
            .from(own)
            .to(mail.sender.as_str())
            .subject(reply_subject(&mail.subject))
            .date(seconds)
            .message_id(own_id(mail, topic, domain))
            .header("Auto-Submitted", Raw::new("auto-replied"))
            .text_body(paragraphs.join("\n\n") + "\n")
            .html_body(page.into_string());
        if let Some(id) = message_id(&mail.message_id) {
            message = message.in_reply_to(id).references(id);
        }
        message.attachments = attachment.map(|attachment| vec![attachment.into_part()]);
        message.write_to_vec()
    }
}

/// The Message-ID of the notification on this topic. It does not tell the mail's id, which is in the address for bounces: answers name it.
fn own_id(mail: &Mail, topic: &str, domain: &str) -> String {
    let digest = hex::encode(Sha256::digest(format!("Notice of {topic} for {}", mail.id)));
    format!("{}@{domain}", digest.get(..32).unwrap_or_default())
}

/// The subject of an answer to a mail with this one.
fn reply_subject(subject: &str) -> String {
    let subject = one_line(subject);
    let is_reply = subject.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("re:"));
    if is_reply { subject } else { format!("Re: {subject}").trim_end().to_owned() }
}

/// Text from elsewhere in one line, without what would steer a terminal, and cut if it is long.
pub(super) fn one_line(text: &str) -> String {
    let shown = |character: char| if character.is_control() { ' ' } else { character };
    let text: String = text.chars().map(shown).collect();
    let mut line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some((end, _)) = line.char_indices().nth(LONGEST) {
        line.truncate(end);
        line.push('…');
    }
    line
}

/// A Message-ID without its brackets, if it is one that a header can name (RFC 5322 §3.6.4).
fn message_id(text: &str) -> Option<&str> {
    let id = text.trim().strip_prefix('<')?.strip_suffix('>')?;
    let is_good = id.len() < 900 && id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte));
    (is_good && id.contains('@')).then_some(id)
}

#[cfg(test)]
mod tests {
    use fairpost::{Protocol, Span};
    use mail_parser::{Message, MessageParser, MimeHeaders as _};

    use super::texts::{Certificate, Facts};
    use super::*;
    use crate::model::Stage;

    fn mail() -> Mail {
        let created = Timestamp::from_seconds(1_800_000_000).unwrap();
        Mail {
            id: "00ff".repeat(8),
            fingerprint: "f".to_owned(),
            sender: fairpost::Address::parse("anna@example.org").unwrap(),
            recipient: fairpost::Address::parse("ben@example.net").unwrap(),
            subject: "Kündigung".to_owned(),
            message_id: "<one@example.org>".to_owned(),
            language: "de".to_owned(),
            cluster: "main".to_owned(),
            exchange: "ab".repeat(32),
            protocol: Protocol::Cmp1,
            created,
            expires: created.plus(Span::from_seconds(3 * 86_400)),
            stage: Stage::Sent,
            decided: Some(created.plus(Span::from_seconds(3600))),
            detail: String::new(),
        }
    }

    fn write(mail: &Mail, stage: Stage, language: Language, certificate: Certificate) -> Vec<u8> {
        let now = Timestamp::from_seconds(1_800_010_000).unwrap();
        let domain = "certified.example.org";
        let paragraphs = texts::paragraphs(&Facts::new(mail, stage, language, domain, certificate, now));
        let attachment =
            (certificate != Certificate::None).then(|| Attachment::Certificate(b"%PDF-".to_vec()));
        Notification { mail, topic: stage.name(), domain, language, paragraphs, attachment, now }
            .write()
            .unwrap()
    }

    fn parse(mail: &[u8]) -> Message<'_> {
        MessageParser::new().parse(mail).unwrap()
    }

    /// Both of its texts.
    fn texts(mail: &Message<'_>) -> [String; 2] {
        [mail.body_text(0).unwrap().into_owned(), mail.body_html(0).unwrap().into_owned()]
    }

    #[test]
    fn each_stage_is_told_in_each_language() {
        let said = [
            (Stage::Sent, ["is sealed and on its way", "versiegelt und unterwegs", "sigillata e in viaggio"]),
            (Stage::Accepted, ["accepted your certified mail", "angenommen", "ha accettato"]),
            (Stage::Refused, ["declined your certified mail", "abgelehnt", "ha rifiutato"]),
            (Stage::Expired, ["did not accept", "nicht rechtzeitig angenommen", "non ha accettato"]),
            (Stage::Withdrawn, ["was withdrawn", "zurückgezogen", "è stata ritirata"]),
            (
                Stage::Undeliverable,
                ["could not be delivered", "nicht zugestellt", "stato possibile consegnare"],
            ),
        ];
        let mail = Mail { detail: "550 5.1.1 no such user".to_owned(), ..mail() };
        for (stage, expected) in said {
            for (language, expected) in Language::ALL.into_iter().zip(expected) {
                let certificate = if stage.is_end() { Certificate::Whole } else { Certificate::None };
                let notice = write(&mail, stage, language, certificate);
                let notice = parse(&notice);
                assert_eq!(notice.subject(), Some("Re: Kündigung"));
                assert_eq!(notice.in_reply_to().as_text(), Some("one@example.org"));
                assert_eq!(notice.references().as_text(), Some("one@example.org"));
                assert_eq!(notice.header_raw("Auto-Submitted").map(str::trim), Some("auto-replied"));
                for text in texts(&notice) {
                    assert!(text.contains(expected) && text.contains("ben@example.net"), "{text}");
                    let has_words = text.contains("550 5.1.1 no such user");
                    assert_eq!(has_words, stage == Stage::Undeliverable, "{text}");
                    assert_eq!(text.contains("certificate.pdf"), stage.is_end(), "{text}");
                }
                assert_eq!(notice.attachment_count(), usize::from(stage.is_end()));
                if let Some(attached) = notice.attachment(0) {
                    assert_eq!(attached.attachment_name(), Some("certificate.pdf"));
                    assert_eq!(attached.contents(), b"%PDF-");
                }
            }
        }
    }

    #[test]
    fn a_smaller_receipt_says_where_the_mail_is() {
        let notice = write(&mail(), Stage::Accepted, Language::English, Certificate::WithoutMail);
        let [text, _] = texts(&parse(&notice));
        assert!(text.contains("too large") && text.contains(&mail().exchange), "{text}");
    }

    #[test]
    fn a_repeated_notice_is_recognised() {
        let id = |stage| {
            let notice = write(&mail(), stage, Language::English, Certificate::None);
            parse(&notice).message_id().unwrap().to_owned()
        };
        assert_eq!(id(Stage::Sent), id(Stage::Sent));
        assert_ne!(id(Stage::Sent), id(Stage::Accepted));
        // Whoever knows it could say that the mail did not arrive.
        assert!(!id(Stage::Sent).contains(&mail().id));
    }

    #[test]
    fn hostile_words_stay_text() {
        let hostile = "x\r\nBcc: all@example.org\r\n\r\n<script>alert(1)</script> \u{1b}[2J\u{0}=?utf-8?q?=0D=0ABcc:_a?=";
        let mail = Mail {
            subject: hostile.to_owned(),
            detail: hostile.to_owned(),
            message_id: "<a@b>\r\nBcc: <all@example.org>".to_owned(),
            ..mail()
        };
        let notice = write(&mail, Stage::Undeliverable, Language::Italian, Certificate::None);
        let notice = parse(&notice);
        assert!(notice.bcc().is_none() && notice.in_reply_to().as_text().is_none());
        assert_eq!(
            notice.headers().iter().filter(|header| header.name().eq_ignore_ascii_case("bcc")).count(),
            0
        );
        let subject = notice.subject().unwrap();
        assert!(
            subject.starts_with("Re: x Bcc: all@example.org <script>") && !subject.contains('\u{1b}'),
            "{subject}"
        );
        let [text, html] = texts(&notice);
        assert!(text.contains("<script>alert(1)</script>") && !text.contains('\u{1b}'), "{text}");
        assert!(html.contains("&lt;script&gt;") && !html.contains("<script>"), "{html}");
    }

    #[test]
    fn subjects_are_answered_once() {
        assert_eq!(reply_subject("RE: Rent"), "RE: Rent");
        assert_eq!(reply_subject("Rent"), "Re: Rent");
        assert_eq!(reply_subject(""), "Re:");
        assert!(reply_subject(&"x".repeat(100_000)).len() < 500);
    }
}
