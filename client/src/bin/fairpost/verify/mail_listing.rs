//! The subject and the attachments of a verified mail, which a reader compares with a certificate's pages.

use std::io;

use fairpost::Spool;
use fairpost_mime::mime::{ListedFile, Summary};
use serde::Serialize;

/// The JSON key `mail`.
#[derive(Debug, Default, Serialize)]
pub(super) struct MailListing {
    subject: Option<String>,
    message_id: Option<String>,
    /// Null if the mail can't be listed.
    attachments: Option<Vec<Attachment>>,
}

#[derive(Debug, Serialize)]
struct Attachment {
    name: Option<String>,
    bytes: u64,
    sha256: String,
}

impl MailListing {
    pub(super) fn of(mail: &mut Spool) -> io::Result<Self> {
        let Some(summary) = Summary::read(mail)? else { return Ok(Self::default()) };
        let attachment = |file: ListedFile| Attachment {
            name: file.name,
            bytes: file.bytes,
            sha256: hex::encode(file.sha256),
        };
        Ok(Self {
            subject: summary.subject,
            message_id: summary.message_id,
            attachments: summary.attachments.map(|files| files.into_iter().map(attachment).collect()),
        })
    }

    pub(super) fn rows(&self) -> Vec<(&'static str, String)> {
        if matches!(self, Self { subject: None, message_id: None, attachments: None }) {
            let reason = "NOT LISTED: not a mail, or too many parts. Save it with --output";
            return vec![("Mail", reason.to_owned())];
        }
        let quoted =
            |text: &Option<String>, placeholder: &str| text.as_deref().map_or(placeholder.to_owned(), quote);
        let mut rows = vec![
            ("Subject", quoted(&self.subject, "none, or more than one")),
            ("Message-ID", quoted(&self.message_id, "none")),
        ];
        let Some(attachments) = &self.attachments else {
            let reason = "NOT LISTED: too many parts, or nested too deeply. Save the mail with --output";
            rows.push(("Attachments", reason.to_owned()));
            return rows;
        };
        for Attachment { name, bytes, sha256 } in attachments {
            rows.push(("Attachment", format!("{}, {bytes} bytes", quoted(name, "without a name"))));
            rows.push(("", format!("SHA-256 {sha256}")));
        }
        if attachments.is_empty() {
            rows.push(("Attachments", "none".to_owned()));
        }
        rows
    }
}

/// Quoted and escaped, so that the sender's text can't imitate this output. Unlike `{:?}`, it leaves an accent that
/// follows its letter, as in the file names of macOS.
pub(super) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for (index, char) in text.char_indices() {
        if char == '\'' || index > 0 && unicode_normalization::char::is_combining_mark(char) {
            quoted.push(char);
        } else {
            quoted.extend(char.escape_debug());
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    #[test]
    fn accents_stay_and_controls_are_escaped() {
        assert_eq!(super::quote("O'Ka\u{308}lin"), "\"O'Ka\u{308}lin\"");
        assert_eq!(super::quote("\u{308}\"\n\u{1b}\u{202e}"), r#""\u{308}\"\n\u{1b}\u{202e}""#);
    }
}
