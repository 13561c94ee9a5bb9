//! Opens the parts that enclose other content: forwarded messages, opaque-signed S/MIME and TNEF.

use std::io;

use mail_parser::decoders::html::html_to_text;

use super::{Context, MAX_HTML, Part, Walk};
use crate::mail_viewer::spooled_content::is_malformed;
use crate::mail_viewer::{
    AttachmentRole, Block, DisplayedHeaders, OmittedContent, attachment_names, rtf, smime, tnef,
};
use crate::mime::{Encoding, Entity};

/// Limits on wrappers: how deep they nest, how many there are, and their total size.
const MAX_WRAPPER_DEPTH: usize = 5;
const MAX_WRAPPERS: usize = 50;
const MAX_UNWRAPPED: u64 = 96 << 20;
/// How much RTF is decompressed; it is several times as long as its text.
const MAX_RTF: usize = 4 << 20;
/// How much is read of a forwarded message that is not shown, to name it after its subject.
const MAX_HEADER: u64 = 64 << 10;

impl Walk<'_> {
    /// Lists a forwarded message, and also shows it if the sender forwarded it inline.
    pub(super) fn forwarded(&mut self, mut part: Part, is_shown: bool, context: Context) -> io::Result<()> {
        let inner = if is_shown { self.enter(&part, context) } else { None };
        let content = if inner.is_some() {
            part.decoded()?
        } else {
            Part { content: part.content.slice(0..MAX_HEADER), ..part.clone() }.decoded()?
        };
        let message = Entity::read(content.reader())?;
        let heading = message.as_ref().map(DisplayedHeaders::of).unwrap_or_default();
        let name = part
            .name
            .take()
            .filter(|name| !name.is_empty())
            .or_else(|| attachment_names::safe(&heading.subject));
        let name = name.unwrap_or_else(|| self.texts.get("read-forwarded"));
        part.name = Some(if name.to_ascii_lowercase().ends_with(".eml") { name } else { name + ".eml" });
        self.list(part, context)?;
        match (inner, message) {
            (Some(inner), Some(message)) => {
                self.outline.blocks.push(Block::Forwarded(heading));
                self.entity(&message, &content, Context { message: self.wrappers, ..inner })?;
            }
            (Some(_), None) => self.omit(OmittedContent::Wrapper),
            (None, _) => {}
        }
        Ok(())
    }

    pub(super) fn smime(&mut self, part: Part, context: Context) -> io::Result<()> {
        let Some(inner) = self.enter(&part, context) else { return self.list(part, context) };
        let content = match smime::open(&part.decoded()?) {
            Ok(smime::SignedContent::Signed(content)) => content,
            Ok(smime::SignedContent::Encrypted) => {
                return self.list_unopened(part, OmittedContent::Encrypted, context);
            }
            Err(error) if is_malformed(&error) => {
                return self.list_unopened(part, OmittedContent::Wrapper, context);
            }
            Err(error) => return Err(error),
        };
        // `contract.pdf.p7m` is a signed file, and `smime.p7m` a signed MIME entity.
        let stem =
            part.name.as_ref().filter(|_| part.has_extension(".p7m")).and_then(|name| name.rsplit_once('.'));
        let name = stem.map(|(stem, _)| stem.to_owned()).filter(|stem| !stem.eq_ignore_ascii_case("smime"));
        let entity = Entity::read(content.reader())?.filter(|entity| {
            !entity.header.content_type().value.is_empty()
                || name.is_none()
                    && content.head(16).is_ok_and(|head| attachment_names::sniff(&head).is_none())
        });
        let role = if entity.is_some() { AttachmentRole::Source } else { AttachmentRole::Attached };
        self.list(Part { role, ..part }, context)?;
        match entity {
            Some(entity) => self.entity(&entity, &content, inner),
            None => self.file(Part::attached(name, content, Encoding::Plain), None, inner),
        }
    }

    pub(super) fn tnef(&mut self, part: Part, context: Context) -> io::Result<()> {
        let Some(inner) = self.enter(&part, context) else { return self.list(part, context) };
        let message = tnef::read(&part.decoded()?)?;
        if context.depth > 0 && !part.has_extension(".dat") && part.name.is_some() {
            // An attached Outlook message, whose text must not read as part of the text around it.
            let subject = part.name.clone().unwrap_or_default();
            self.outline
                .blocks
                .push(Block::Forwarded(DisplayedHeaders { subject, ..DisplayedHeaders::default() }));
        }
        let before = self.outline.blocks.len();
        self.tnef_body(&message, inner)?;
        self.drop_repeated_text(before);
        let is_empty = message.files.is_empty()
            && message.plain.is_none()
            && message.html.is_none()
            && message.rtf.is_none();
        for tnef::File { name, media_type, id, content } in message.files {
            let Some(content) = content else {
                self.omit(OmittedContent::Wrapper);
                continue;
            };
            let mut file = Part::attached(name, content, Encoding::Plain);
            file.media_type = media_type.map_or(file.media_type, |declared| declared.to_ascii_lowercase());
            if let Some(id) = id {
                (file.role, file.urls) =
                    (AttachmentRole::Inline, vec![format!("cid:{}", id.trim_matches(['<', '>']))]);
            }
            self.file(file, None, inner)?;
        }
        if !message.is_complete || message.is_item {
            return self.list_unopened(part, OmittedContent::Wrapper, context);
        }
        self.list(
            Part { role: if is_empty { AttachmentRole::Attached } else { AttachmentRole::Source }, ..part },
            context,
        )
    }

    /// Shows the richest form of a TNEF message's body that can be read.
    fn tnef_body(&mut self, message: &tnef::Message, context: Context) -> io::Result<()> {
        let before = self.outline.blocks.len();
        if let Some(html) = &message.html {
            self.html(&html.content, html.charset.as_deref(), context)?;
        }
        if let Some(compressed) = message.rtf.as_ref().filter(|_| self.outline.blocks.len() == before) {
            match rtf::decompress(&compressed.head(MAX_RTF as u64)?, MAX_RTF) {
                Some((rtf, is_complete)) => {
                    let converted = rtf::to_html(&rtf, MAX_HTML);
                    self.unwrapped += rtf.len() as u64;
                    self.spend(0, converted.is_truncated || !is_complete);
                    self.html(&compressed.store(converted.html.as_bytes())?, Some("utf-8"), context)?;
                    if !converted.is_exact && self.outline.blocks.len() > before {
                        self.omit(OmittedContent::Styles);
                        let file = Part::attached(None, compressed.store(rtf.as_slice())?, Encoding::Plain);
                        self.list(
                            Part { media_type: "text/rtf".to_owned(), role: AttachmentRole::Source, ..file },
                            context,
                        )?;
                    }
                }
                None => self.omit(OmittedContent::Wrapper),
            }
        }
        match message.plain.as_ref().filter(|_| self.outline.blocks.len() == before) {
            Some(plain) => self.plain(&plain.content, plain.charset.as_deref(), None, context),
            None => Ok(()),
        }
    }

    /// Outlook sends the body of a TNEF message as plain text too. Drops that copy if it says the same as the block at
    /// `index`.
    fn drop_repeated_text(&mut self, index: usize) {
        let Some(previous) = index.checked_sub(1) else { return };
        let letters = |text: &str| text.replace(char::is_whitespace, "");
        let is_repeated = match self.outline.blocks.get(previous..) {
            Some([Block::Plain(copy), Block::Plain(text), ..]) => letters(copy) == letters(text),
            Some([Block::Plain(copy), Block::Html { source, .. }, ..]) => {
                letters(copy) == letters(&html_to_text(source))
            }
            _ => false,
        };
        if is_repeated {
            self.outline.blocks.remove(previous);
        }
    }

    /// The context within a wrapper. None if opening it would exceed a limit.
    fn enter(&mut self, wrapper: &Part, context: Context) -> Option<Context> {
        self.wrappers += 1;
        self.unwrapped += wrapper.content.len();
        if context.depth >= MAX_WRAPPER_DEPTH
            || self.wrappers > MAX_WRAPPERS
            || self.unwrapped > MAX_UNWRAPPED
        {
            self.omit(OmittedContent::Wrapper);
            return None;
        }
        Some(Context { depth: context.depth + 1, is_digest: false, ..context })
    }

    fn list_unopened(&mut self, part: Part, omission: OmittedContent, context: Context) -> io::Result<()> {
        self.omit(omission);
        self.list(part, context)
    }
}
