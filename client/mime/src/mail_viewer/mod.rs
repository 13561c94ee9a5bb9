//! An opened mail as its pages show it: header, text, invitations and files.
//!
//! | module | job |
//! |---|---|
//! | `mime_walk` | decides for each part whether it is shown, listed or unwrapped |
//! | `tnef`, `rtf`, `plain_text`, `data_urls`, `calendar` | read one format each |
//! | [`render`], `html`, `images_and_links` | turn the text into filtered markup |
//! | `spooled_content`, [`attachment_names`] | content on disk; file names and media types |
//!
//! # Guarantees
//!
//! - Every part is shown or listed for download, and whatever the text lacks is an [`OmittedContent`]
//!   (the pickup pages' `tests::display`).
//! - Memory does not grow with the mail: content stays on disk, and text, pictures, parts and containers have limits
//!   (the pickup pages' `tests::limits`).
//! - Nothing of a mail becomes markup unless `html` has filtered it.
//! - The page has the same letter as the exhibit, byte for byte, from the same alternative (`html::tests`).
//! - An honest letter has the words of its original, each in its row and column, on any screen and on paper
//!   (`client/verify-page/test/letters`).

pub mod attachment_names;
mod calendar;
mod data_urls;
#[cfg(test)]
mod fuzzing;
mod html;
mod images_and_links;
mod mime_walk;
mod plain_text;
pub mod render;
mod rtf;
mod spooled_content;
mod tnef;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};

use fairpost_proto::ids::Timestamp;

use crate::mime::{DecodingIndex, Encoding, Entity};
use calendar::Event;
pub use spooled_content::TempFileRange;

/// How many mailboxes of an address field are shown.
const MAX_MAILBOXES: usize = 50;

/// The viewer's own words, in the reader's language. All results are plain text.
pub trait Texts {
    /// The text with this id and these variables.
    fn format(&self, id: &str, variables: &[(&str, &str)]) -> String;

    /// A date and time.
    fn date(&self, at: Timestamp) -> String;

    /// A calendar day.
    fn day(&self, date: time::Date) -> String;

    /// A text without variables.
    fn get(&self, id: &str) -> String {
        self.format(id, &[])
    }
}

/// A mail's structure.
#[derive(Default)]
pub struct MailStructure {
    /// The subject, addresses and date.
    pub heading: DisplayedHeaders,
    body_blocks: Vec<BodyBlock>,
    pub events: Vec<Event>,
    pub files: Vec<Attachment>,
    omissions: BTreeSet<OmittedContent>,
}

/// The header fields that are shown of a message.
#[derive(Default)]
pub struct DisplayedHeaders {
    pub subject: String,
    from: Vec<String>,
    to: Vec<String>,
    cc: Vec<String>,
    sent_at: Option<Timestamp>,
}

/// A piece of the mail's text.
enum BodyBlock {
    Plain(String),
    /// Not yet filtered. It can refer to the files of the same message.
    Html {
        source: String,
        message_index: usize,
    },
    /// A picture between two texts, by its [`Attachment::key`].
    Picture(usize),
    /// The start of a forwarded message.
    Forwarded(DisplayedHeaders),
}

/// Something that the page leaves out, and tells the reader about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OmittedContent {
    Encrypted,
    /// A container or an encoding that could not be opened.
    Wrapper,
    /// Text or files beyond a limit.
    Truncated,
    /// Formatting that could change the meaning.
    Styles,
    RemotePictures,
    /// Pictures that are missing, too large or in an unsupported format.
    Pictures,
    /// Forms, frames, video and the like.
    Embedded,
}

/// A part of the mail that can be downloaded.
#[derive(Clone)]
pub struct Attachment {
    /// Safe to use as a file name.
    pub name: String,
    /// Safe to send to a browser.
    pub media_type: String,
    pub role: AttachmentRole,
    origin: Origin,
    /// Identifies it while the files are still being reordered.
    key: usize,
    /// The message that the file belongs to: 0 for the mail itself, and a higher number for each container.
    message_index: usize,
    /// The URLs by which HTML can refer to it.
    urls: Vec<String>,
    /// Its media type, if its content is a picture that browsers show and that can hold no script.
    picture_type: Option<&'static str>,
    content: TempFileRange,
    encoding: Encoding,
    decoding_index: Arc<OnceLock<DecodingIndex>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttachmentRole {
    /// The sender attached it.
    Attached,
    /// It belongs to the text, which may or may not draw it.
    Inline,
    /// Another form of something that is shown: an alternative or related text, or a container that was opened.
    Source,
}

/// Where a file was found, which decides its number if it has no name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A part of the mail itself. Only these are attachments in a certificate.
    MimePart,
    DataUrl,
    /// A forwarded message, S/MIME, TNEF or uuencode.
    Container,
}

impl MailStructure {
    /// Reads a mail. None if it has too many parts to be shown.
    pub fn read(mail: &TempFileRange, texts: &dyn Texts) -> io::Result<Option<Self>> {
        let Some(entity) = Entity::read(mail.reader())? else { return Ok(None) };
        mime_walk::build_structure(&entity, mail, texts).map(Some)
    }
}

impl DisplayedHeaders {
    fn of(message: &Entity) -> Self {
        let (header, charset) = (&message.header, message.charset());
        let mailboxes = |name| {
            let mut mailboxes = header.mailboxes(name, charset.as_deref());
            if mailboxes.len() > MAX_MAILBOXES {
                mailboxes.truncate(MAX_MAILBOXES);
                mailboxes.push("…".to_owned());
            }
            mailboxes
        };
        Self {
            subject: plain_text::with_direction_marks(&header.text("subject", charset.as_deref())),
            from: mailboxes("from"),
            to: mailboxes("to"),
            cc: mailboxes("cc"),
            sent_at: header.date().and_then(Timestamp::from_seconds),
        }
    }
}

impl Attachment {
    /// Its approximate decoded size in bytes.
    pub fn size(&self) -> u64 {
        match self.encoding {
            // A line of 78 bytes holds 57.
            Encoding::Base64 | Encoding::Uuencode => self.content.len() * 57 / 78,
            Encoding::Plain | Encoding::QuotedPrintable => self.content.len(),
        }
    }

    /// The index for seeking in the decoded content. The first call decodes the whole file.
    pub fn index(&self) -> io::Result<&DecodingIndex> {
        if let Some(index) = self.decoding_index.get() {
            return Ok(index);
        }
        let index = DecodingIndex::read(self.content.clone(), self.encoding)?;
        Ok(self.decoding_index.get_or_init(|| index))
    }

    pub fn read_from(&self, start: u64) -> io::Result<impl Read + Send + use<>> {
        self.index()?.resume(start, |offset| self.content.slice(offset..u64::MAX))
    }
}

/// Appends markup as it is, and text escaped.
fn push_html(out: &mut String, content: impl maud::ToHtml) {
    out.push_str(&content.to_html().into_string());
}
