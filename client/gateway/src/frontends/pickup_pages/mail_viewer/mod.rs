//! An opened mail as its pages show it: header, text, invitations and files.
//!
//! | module | job |
//! |---|---|
//! | [`mime_walk`] | decides for each part whether it is shown, listed or unwrapped |
//! | [`tnef`], [`rtf`], [`smime`], [`plain_text`], [`data_urls`], [`calendar`] | read one format each |
//! | [`render`], [`html`], [`images_and_links`] | turn the text into sanitized markup |
//! | [`spooled_content`], [`attachment_names`] | content on disk; file names and media types |
//!
//! # Guarantees
//!
//! - Every part is shown or listed for download, and whatever the text lacks is an [`OmittedContent`]
//!   (`tests::display`).
//! - Memory does not grow with the mail: content stays on disk, and text, pictures, parts and wrappers have limits
//!   (`tests::limits`).
//! - Nothing of a mail becomes markup unless [`html`] has sanitized it.
//! - HTML reads as it does in the original (`tests::chromium`).

pub(super) mod attachment_names;
pub(super) mod calendar;
mod data_urls;
#[cfg(test)]
mod fuzzing;
mod html;
mod images_and_links;
mod mime_walk;
mod plain_text;
pub(super) mod render;
mod rtf;
mod smime;
mod spooled_content;
mod tnef;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};

use fairpost::Timestamp;

use crate::common::i18n::LocalizedTexts;
use crate::mime::{DecodingIndex, Encoding, Entity};
use calendar::Event;
pub(super) use spooled_content::TempFileRange;

/// How many mailboxes of an address field are shown.
const MAX_MAILBOXES: usize = 50;

/// A mail's structure.
#[derive(Default)]
pub(super) struct MailStructure {
    pub(super) heading: DisplayedHeaders,
    blocks: Vec<Block>,
    pub(super) events: Vec<Event>,
    pub(super) files: Vec<Attachment>,
    omissions: BTreeSet<OmittedContent>,
}

/// The header fields that are shown of a message.
#[derive(Default)]
pub(super) struct DisplayedHeaders {
    pub(super) subject: String,
    from: Vec<String>,
    to: Vec<String>,
    copy: Vec<String>,
    sent: Option<Timestamp>,
}

/// A piece of the mail's text.
enum Block {
    Plain(String),
    /// Not yet sanitized. It can refer to the files of the same message.
    Html {
        source: String,
        message: usize,
    },
    /// A picture between two texts, by its [`Attachment::key`].
    Picture(usize),
    /// The start of a forwarded message.
    Forwarded(DisplayedHeaders),
}

/// Something that the page leaves out, and tells the reader about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OmittedContent {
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
pub(super) struct Attachment {
    /// Safe to use as a file name.
    pub(super) name: String,
    /// Safe to send to a browser.
    pub(super) media_type: String,
    pub(super) role: AttachmentRole,
    /// Identifies it while the files are still being reordered.
    key: usize,
    /// Counts the mail and the messages that are forwarded in it.
    message: usize,
    /// The URLs by which HTML can refer to it.
    urls: Vec<String>,
    /// Its media type, if its content is a picture that browsers show and that can hold no script.
    picture_type: Option<&'static str>,
    content: TempFileRange,
    encoding: Encoding,
    index: Arc<OnceLock<DecodingIndex>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttachmentRole {
    /// The sender attached it.
    Attached,
    /// It belongs to the text, which may or may not draw it.
    Inline,
    /// Another form of something that is shown: an alternative text, or a container that was opened.
    Source,
}

impl MailStructure {
    /// Reads a mail. None if it has too many parts to be shown.
    pub(super) fn read(mail: &TempFileRange, texts: &LocalizedTexts) -> io::Result<Option<Self>> {
        let Some(entity) = Entity::read(mail.reader())? else { return Ok(None) };
        mime_walk::outline(&entity, mail, texts).map(Some)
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
            subject: plain_text::directed(&header.text("subject", charset.as_deref())),
            from: mailboxes("from"),
            to: mailboxes("to"),
            copy: mailboxes("cc"),
            sent: header.date().and_then(Timestamp::from_seconds),
        }
    }
}

impl Attachment {
    /// Its approximate decoded size in bytes.
    pub(super) fn size(&self) -> u64 {
        match self.encoding {
            // A line of 78 bytes holds 57.
            Encoding::Base64 | Encoding::Uuencode => self.content.len() * 57 / 78,
            Encoding::Plain | Encoding::QuotedPrintable => self.content.len(),
        }
    }

    /// The first call decodes all of it.
    pub(super) fn index(&self) -> io::Result<&DecodingIndex> {
        if let Some(index) = self.index.get() {
            return Ok(index);
        }
        let index = DecodingIndex::read(self.content.clone(), self.encoding)?;
        Ok(self.index.get_or_init(|| index))
    }

    pub(super) fn read_from(&self, start: u64) -> io::Result<impl Read + Send + use<>> {
        self.index()?.resume(start, |offset| self.content.slice(offset..u64::MAX))
    }
}
