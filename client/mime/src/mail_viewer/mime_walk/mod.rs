//! Decides for each part of a mail whether it is shown, listed for download or unwrapped.

mod nested_messages;

use std::io::{self, Read as _};

use super::spooled_content::TempFileRange;
use super::{
    Attachment, AttachmentRole, Block, DisplayedHeaders, MailStructure, OmittedContent, attachment_names,
    calendar, data_urls, html, plain_text, tnef,
};
use crate::mail_viewer::Texts;
use crate::mime::{Encoding, Entity, TransferDecoder, charset, flowed};

/// How many bytes are shown of a plain text, of an HTML text without its pictures, and of all texts together.
const MAX_PLAIN: usize = 256 << 10;
const MAX_HTML: usize = 512 << 10;
const MAX_TEXT: usize = 2 << 20;
const MAX_FILES: usize = 2000;
const MAX_URL: usize = 1024;
const MAX_EVENTS: usize = 20;

pub(super) fn outline(
    mail: &Entity,
    content: &TempFileRange,
    texts: &dyn Texts,
) -> io::Result<MailStructure> {
    let mut walk = Walk {
        outline: MailStructure { heading: DisplayedHeaders::of(mail), ..MailStructure::default() },
        texts,
        charset: mail.charset(),
        text_room: MAX_TEXT,
        wrappers: 0,
        unwrapped: 0,
        keys: 0,
    };
    walk.entity(mail, content, Context { mode: Mode::Show, depth: 0, message: 0, is_digest: false })?;
    let mut outline = walk.outline;
    // The numbers in the URLs count the attachments first.
    outline.files.sort_by_key(|file| file.role == AttachmentRole::Source);
    for (index, file) in outline.files.iter_mut().enumerate() {
        // Only the extension is known of a file without a name.
        if file.name.starts_with('.') {
            let stem = if file.role == AttachmentRole::Source { "read-source" } else { "read-file" };
            file.name.insert_str(0, &texts.format(stem, &[("number", &(index + 1).to_string())]));
        }
    }
    Ok(outline)
}

struct Walk<'a> {
    outline: MailStructure,
    texts: &'a dyn Texts,
    /// The likely charset of raw 8-bit file names.
    charset: Option<String>,
    text_room: usize,
    wrappers: usize,
    unwrapped: u64,
    keys: usize,
}

/// What a part inherits from those around it.
#[derive(Clone, Copy)]
struct Context {
    mode: Mode,
    /// How many wrappers enclose it.
    depth: usize,
    message: usize,
    is_digest: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Show,
    /// It is in an alternative other than the one that is shown.
    Alternative,
    /// It is a resource of a multipart/related.
    Related,
}

/// A leaf of the MIME tree, or a file that was found in a wrapper.
#[derive(Clone)]
struct Part {
    name: Option<String>,
    media_type: String,
    role: AttachmentRole,
    urls: Vec<String>,
    content: TempFileRange,
    encoding: Encoding,
}

impl Part {
    fn attached(name: Option<String>, content: TempFileRange, encoding: Encoding) -> Self {
        let guess = name.as_ref().and_then(|name| mime_guess::from_path(name).first_raw());
        let media_type = guess.unwrap_or(attachment_names::UNKNOWN_TYPE).to_owned();
        Self { name, media_type, role: AttachmentRole::Attached, urls: Vec::new(), content, encoding }
    }

    fn decoded(&self) -> io::Result<TempFileRange> {
        match self.encoding {
            Encoding::Plain => Ok(self.content.clone()),
            encoding => self.content.store(self.content.decoded(encoding)),
        }
    }

    /// Enough of its content to recognize the format.
    fn head(&self) -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        TransferDecoder::new(self.content.slice(0..1024), self.encoding).take(16).read_to_end(&mut head)?;
        Ok(head)
    }

    fn has_extension(&self, extension: &str) -> bool {
        self.name.as_ref().is_some_and(|name| name.to_ascii_lowercase().ends_with(extension))
    }
}

impl Walk<'_> {
    /// `source` is what the entity's positions refer to.
    fn entity(&mut self, entity: &Entity, source: &TempFileRange, context: Context) -> io::Result<()> {
        if entity.parts.is_empty() {
            return self.leaf(entity, source, context);
        }
        let content_type = entity.header.content_type();
        let context = Context { is_digest: content_type.value == "multipart/digest", ..context };
        let root = match content_type.value.as_str() {
            "multipart/alternative" => return self.alternatives(&entity.parts, source, context),
            "multipart/related" => {
                let start = content_type.text("start", None);
                let start = start.as_deref().map(|start| start.trim_matches(['<', '>']));
                let is_start =
                    |part: &Entity| start.is_some() && part.header.content_id().as_deref() == start;
                let named = entity.parts.iter().position(is_start);
                named.or_else(|| entity.parts.iter().position(|part| has_type(part, "text/html")))
            }
            "multipart/encrypted" => {
                self.omit(OmittedContent::Encrypted);
                None
            }
            _ => None,
        };
        for (index, part) in entity.parts.iter().enumerate() {
            let is_resource = context.mode == Mode::Show && root.is_some_and(|root| root != index);
            let mode = if is_resource { Mode::Related } else { context.mode };
            self.entity(part, source, Context { mode, ..context })?;
        }
        Ok(())
    }

    /// Shows the best alternative that has any text: HTML before plain text, and a later one before an earlier one.
    fn alternatives(
        &mut self,
        parts: &[Entity],
        source: &TempFileRange,
        mut context: Context,
    ) -> io::Result<()> {
        let mut ranked: Vec<_> = parts.iter().enumerate().collect();
        ranked.sort_by_cached_key(|(_, part)| has_type(part, "text/html"));
        let mut files = Vec::new();
        for (index, part) in ranked.into_iter().rev() {
            let (blocks_before, files_before) = (self.outline.blocks.len(), self.outline.files.len());
            self.entity(part, source, context)?;
            files.push((index, self.outline.files.split_off(files_before)));
            if self.outline.blocks.len() > blocks_before {
                context.mode = Mode::Alternative;
            }
        }
        files.sort_by_key(|(index, _)| *index);
        self.outline.files.extend(files.into_iter().flat_map(|(_, files)| files));
        Ok(())
    }

    fn leaf(&mut self, entity: &Entity, source: &TempFileRange, context: Context) -> io::Result<()> {
        let (header, content_type) = (&entity.header, entity.header.content_type());
        let disposition = header.disposition().value;
        let default_type = if context.is_digest { "message/rfc822" } else { "text/plain" };
        let urls =
            [header.content_id().map(|id| format!("cid:{id}")), Some(header.text("content-location", None))];
        let mut part = Part {
            name: header.file_name(self.charset.as_deref()),
            media_type: if content_type.value.contains('/') { &content_type.value } else { default_type }
                .to_owned(),
            role: if disposition == "attachment" { AttachmentRole::Attached } else { AttachmentRole::Inline },
            urls: urls.into_iter().flatten().filter(|url| (1..=MAX_URL).contains(&url.len())).collect(),
            content: source.slice(entity.body.clone()),
            encoding: header.encoding().unwrap_or(Encoding::Plain),
        };
        let is_shown = context.mode == Mode::Show && part.role == AttachmentRole::Inline;
        // A part that has only an id is meant to be referred to.
        let is_placed = is_shown && (disposition == "inline" || part.urls.is_empty());
        let is_multipart = part.media_type.starts_with("multipart/");
        let is_fragment = matches!(part.media_type.as_str(), "message/partial" | "message/external-body");
        if is_multipart || is_fragment || header.encoding().is_none() {
            self.omit(OmittedContent::Wrapper);
        }
        if is_multipart {
            // It has no parts, so its content is more likely to be readable than lost.
            "text/plain".clone_into(&mut part.media_type);
        }
        let charset = content_type.charset();
        match part.media_type.as_str() {
            "text/plain" | "text/html" => {
                let is_body =
                    part.name.is_none() || disposition == "inline" || self.outline.blocks.is_empty();
                if is_shown && is_body && part.media_type == "text/html" {
                    self.html(&part.decoded()?, charset.as_deref(), context)?;
                } else if is_shown && is_body {
                    let is = |name, value| content_type.token(name).as_deref() == Some(value);
                    let flow = is("format", "flowed").then(|| is("delsp", "yes"));
                    self.plain(&part.decoded()?, charset.as_deref(), flow, context)?;
                }
                if part.name.is_none() && part.role == AttachmentRole::Inline {
                    if is_shown || part.content.len() < 16 && part.head()?.trim_ascii().is_empty() {
                        return Ok(());
                    } else if context.mode == Mode::Alternative {
                        part.role = AttachmentRole::Source;
                    }
                }
                self.list(part, context)
            }
            "message/rfc822" | "message/global" => self.forwarded(part, is_shown, context),
            _ if is_placed && self.keys < MAX_FILES && is_picture(&part.head()?) => {
                self.outline.blocks.push(Block::Picture(self.keys));
                self.list(Part { role: AttachmentRole::Attached, ..part }, context)
            }
            _ => self.file(part, charset.as_deref(), context),
        }
    }

    /// Lists a file, and opens it if it is an invitation or a wrapper.
    fn file(&mut self, part: Part, charset: Option<&str>, context: Context) -> io::Result<()> {
        let media_type = part.media_type.as_str();
        if media_type.ends_with("ms-tnef") || part.head()?.starts_with(tnef::SIGNATURE) {
            return self.tnef(part, context);
        } else if media_type.ends_with("pkcs7-mime") || part.has_extension(".p7m") {
            return self.smime(part, context);
        } else if matches!(media_type, "text/calendar" | "application/ics") || part.has_extension(".ics") {
            self.calendar(&part, charset)?;
        } else if media_type == "application/pgp-encrypted"
            || part.has_extension(".pgp")
            || part.has_extension(".gpg")
            || media_type.contains("rpmsg")
            || part.has_extension(".rpmsg")
        {
            self.omit(OmittedContent::Encrypted);
        }
        self.list(part, context)
    }

    fn list(&mut self, part: Part, context: Context) -> io::Result<()> {
        self.keys += 1;
        if self.keys > MAX_FILES {
            self.omit(OmittedContent::Truncated);
            return Ok(());
        }
        let head = part.head()?;
        let name = part.name.as_deref().and_then(attachment_names::safe);
        self.outline.files.push(Attachment {
            name: name
                .unwrap_or_else(|| format!(".{}", attachment_names::extension(&part.media_type, &head))),
            media_type: attachment_names::media_type(&part.media_type).to_owned(),
            role: part.role,
            key: self.keys - 1,
            message: context.message,
            urls: part.urls,
            picture_type: attachment_names::sniff(&head).filter(|_| is_picture(&head)),
            content: part.content,
            encoding: part.encoding,
            index: Default::default(),
        });
        Ok(())
    }

    /// `flow` is set for `format=flowed`, to whether `delsp=yes`.
    fn plain(
        &mut self,
        content: &TempFileRange,
        charset: Option<&str>,
        flow: Option<bool>,
        context: Context,
    ) -> io::Result<()> {
        let split = plain_text::split(content, MAX_PLAIN.min(self.text_room))?;
        self.spend(split.text.len(), split.is_truncated);
        let mut text = charset::decode(&split.text, charset).replace('\0', "");
        if let Some(delete_space) = flow {
            text = flowed::unflow(&text, delete_space);
        }
        if text.lines().any(|line| line.trim_end() == "-----BEGIN PGP MESSAGE-----") {
            self.omit(OmittedContent::Encrypted);
        }
        if !text.trim().is_empty() {
            self.outline.blocks.push(Block::Plain(text));
        }
        for (name, content) in split.files {
            let name = charset::decode_undeclared(&name, charset);
            self.file(Part::attached(Some(name), content, Encoding::Uuencode), None, context)?;
        }
        Ok(())
    }

    fn html(&mut self, content: &TempFileRange, charset: Option<&str>, context: Context) -> io::Result<()> {
        let split = data_urls::split(content, MAX_HTML.min(self.text_room), self.keys)?;
        self.spend(split.html.len(), split.is_truncated);
        let source = charset::decode_html(&split.html, charset).replace('\0', "");
        if !html::is_blank(&source) {
            self.outline.blocks.push(Block::Html { source, message: context.message });
        }
        for data_urls::Picture { url, media_type, base64 } in split.pictures {
            let part = Part::attached(None, base64, Encoding::Base64);
            self.list(Part { media_type, role: AttachmentRole::Inline, urls: vec![url], ..part }, context)?;
        }
        Ok(())
    }

    fn calendar(&mut self, part: &Part, charset: Option<&str>) -> io::Result<()> {
        let (mut bytes, limit) = (Vec::new(), MAX_PLAIN.min(self.text_room));
        TransferDecoder::new(part.content.clone(), part.encoding)
            .take(limit as u64)
            .read_to_end(&mut bytes)?;
        self.spend(bytes.len(), bytes.len() == limit);
        for event in calendar::events(&bytes, charset, MAX_EVENTS + 1) {
            // Many clients send an invitation both as an alternative and as an attachment.
            if self.outline.events.contains(&event) {
                continue;
            } else if self.outline.events.len() == MAX_EVENTS {
                self.omit(OmittedContent::Truncated);
                break;
            }
            self.outline.events.push(event);
        }
        Ok(())
    }

    fn spend(&mut self, text: usize, is_truncated: bool) {
        self.text_room = self.text_room.saturating_sub(text);
        if is_truncated {
            self.omit(OmittedContent::Truncated);
        }
    }

    fn omit(&mut self, omission: OmittedContent) {
        self.outline.omissions.insert(omission);
    }
}

/// Whether the entity or one of its parts has this media type.
fn has_type(entity: &Entity, media_type: &str) -> bool {
    entity.header.content_type().value == media_type
        || entity.parts.iter().any(|part| has_type(part, media_type))
}

fn is_picture(head: &[u8]) -> bool {
    attachment_names::sniff(head).is_some_and(|media_type| media_type.starts_with("image/"))
}
