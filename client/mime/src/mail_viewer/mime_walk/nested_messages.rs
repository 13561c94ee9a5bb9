//! Opens the parts that enclose other content: forwarded messages, opaque-signed S/MIME and TNEF.

use std::io;

use super::alternatives::is_blank;
use super::{Context, DisplayMode, MAX_HTML_BYTES, MimeWalker, Part};
use crate::mail_viewer::html::text_without_tags;
use crate::mail_viewer::{
    AttachmentRole, BodyBlock, DisplayedHeaders, OmittedContent, attachment_names, rtf, tnef,
};
use crate::mime::{CmsType, Encoding, Entity, SignedContentReader};

/// Limits on containers: how deep they nest, how many there are, and their total size.
const MAX_CONTAINER_DEPTH: usize = 5;
const MAX_CONTAINERS: usize = 50;
const MAX_UNPACKED_BYTES: u64 = 96 << 20;
/// How much RTF is decompressed; it is several times as long as its text.
const MAX_RTF_BYTES: usize = 4 << 20;
/// How much is read of a forwarded message that is not shown, to name it after its subject.
const MAX_HEADER_BYTES: u64 = 64 << 10;

impl MimeWalker<'_> {
    /// Lists a forwarded message for download, and also shows it if the sender forwarded it inline. `Wrapper` reports
    /// one that can't be opened.
    pub(super) fn visit_forwarded(
        &mut self,
        mut part: Part,
        is_shown: bool,
        context: Context,
    ) -> io::Result<()> {
        // In an alternative that is not displayed, its files are still listed, and so scanned for malware.
        let is_opened =
            is_shown || context.mode == DisplayMode::OtherAlternative && part.role == AttachmentRole::Inline;
        let inner_context = if is_opened { self.enter_container(&part, context) } else { None };
        let content = if inner_context.is_some() {
            part.decoded()?
        } else {
            Part { content: part.content.slice(0..MAX_HEADER_BYTES), ..part.clone() }.decoded()?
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
        self.add_download(part, context)?;
        match (inner_context, message) {
            (Some(inner_context), Some(message)) => {
                self.structure.body_blocks.extend(is_shown.then_some(BodyBlock::Forwarded(heading)));
                self.visit_entity(&message, &content, inner_context)?;
            }
            (Some(_), None) => self.record_omission(OmittedContent::Wrapper),
            (None, _) => {}
        }
        Ok(())
    }

    /// Unwraps opaque-signed S/MIME. The container stays a download, as the `Source` of what is shown or as a `Wrapper`
    /// that can't be opened.
    pub(super) fn visit_smime(&mut self, part: Part, context: Context) -> io::Result<()> {
        let Some(inner_context) = self.enter_container(&part, context) else {
            return self.add_download(part, context);
        };
        let cms = part.decoded()?;
        match CmsType::of(&cms.head(32)?) {
            Some(CmsType::Signed) => {}
            Some(CmsType::Encrypted) => {
                return self.add_unopened_download(part, OmittedContent::Encrypted, context);
            }
            None => return self.add_unopened_download(part, OmittedContent::Wrapper, context),
        }
        let mut reader = SignedContentReader::new(cms.reader());
        let content = cms.append_to_file(&mut reader)?;
        if reader.is_malformed {
            return self.add_unopened_download(part, OmittedContent::Wrapper, context);
        }
        // `contract.pdf.p7m` is a signed file, and `smime.p7m` a signed MIME entity.
        let stem =
            part.name.as_ref().filter(|_| part.has_extension(".p7m")).and_then(|name| name.rsplit_once('.'));
        let name = stem.map(|(stem, _)| stem.to_owned()).filter(|stem| !stem.eq_ignore_ascii_case("smime"));
        let entity = Entity::read(content.reader())?.filter(|entity| {
            !entity.header.content_type().value.is_empty()
                || name.is_none()
                    && content.head(16).is_ok_and(|head| attachment_names::sniff_media_type(&head).is_none())
        });
        let role = if entity.is_some() { AttachmentRole::Source } else { AttachmentRole::Attached };
        self.add_download(Part { role, ..part }, context)?;
        match entity {
            Some(entity) => self.visit_entity(&entity, &content, inner_context),
            None => {
                self.visit_file(Part::new_attachment(name, content, Encoding::Plain), None, inner_context)
            }
        }
    }

    /// Unwraps a TNEF part. The container stays a download, as the `Source` of what is shown or as a `Wrapper` that
    /// can't be fully read.
    pub(super) fn visit_tnef(&mut self, part: Part, context: Context) -> io::Result<()> {
        let Some(inner_context) = self.enter_container(&part, context) else {
            return self.add_download(part, context);
        };
        let message = tnef::read(&part.decoded()?)?;
        let is_displayed = context.mode != DisplayMode::OtherAlternative;
        if is_displayed && context.depth > 0 && !part.has_extension(".dat") && part.name.is_some() {
            // An attached Outlook message, whose text must not read as part of the text around it.
            let subject = part.name.clone().unwrap_or_default();
            self.structure
                .body_blocks
                .push(BodyBlock::Forwarded(DisplayedHeaders { subject, ..DisplayedHeaders::default() }));
        }
        let blocks_before = self.structure.body_blocks.len();
        self.add_tnef_body(&message, inner_context)?;
        self.drop_repeated_body(blocks_before);
        let is_empty = message.files.is_empty()
            && message.plain.is_none()
            && message.html.is_none()
            && message.rtf.is_none();
        for tnef::File { name, media_type, content_id: id, content } in message.files {
            let Some(content) = content else {
                self.record_omission(OmittedContent::Wrapper);
                continue;
            };
            let mut file = Part::new_attachment(name, content, Encoding::Plain);
            file.media_type = media_type.map_or(file.media_type, |declared| declared.to_ascii_lowercase());
            if let Some(id) = id {
                (file.role, file.urls) =
                    (AttachmentRole::Inline, vec![format!("cid:{}", id.trim_matches(['<', '>']))]);
            }
            self.visit_file(file, None, inner_context)?;
        }
        if !message.is_complete || message.is_non_mail_item {
            return self.add_unopened_download(part, OmittedContent::Wrapper, context);
        }
        self.add_download(
            Part { role: if is_empty { AttachmentRole::Attached } else { AttachmentRole::Source }, ..part },
            context,
        )
    }

    /// Shows the richest form of a TNEF message's body that can be read.
    fn add_tnef_body(&mut self, message: &tnef::Message, context: Context) -> io::Result<()> {
        let blocks_before = self.structure.body_blocks.len();
        if let Some(html) = &message.html
            && !is_blank(&html.content, Encoding::Plain, true)?
        {
            self.add_html(&html.content, html.charset.as_deref(), context)?;
        }
        if let Some(compressed) =
            message.rtf.as_ref().filter(|_| self.structure.body_blocks.len() == blocks_before)
        {
            match rtf::decompress(&compressed.head(MAX_RTF_BYTES as u64)?, MAX_RTF_BYTES) {
                Some((rtf, is_complete)) => {
                    let converted = rtf::to_html(&rtf, MAX_HTML_BYTES);
                    self.unpacked_bytes += rtf.len() as u64;
                    self.spend_text_budget(0, converted.is_truncated || !is_complete, context);
                    self.add_html(
                        &compressed.append_to_file(converted.html.as_bytes())?,
                        Some("utf-8"),
                        context,
                    )?;
                    if !converted.is_lossless && self.structure.body_blocks.len() > blocks_before {
                        self.record_omission(OmittedContent::Styles);
                        let file = Part::new_attachment(
                            None,
                            compressed.append_to_file(rtf.as_slice())?,
                            Encoding::Plain,
                        );
                        self.add_download(
                            Part { media_type: "text/rtf".to_owned(), role: AttachmentRole::Source, ..file },
                            context,
                        )?;
                    }
                }
                None => self.record_omission(OmittedContent::Wrapper),
            }
        }
        match message.plain.as_ref().filter(|_| self.structure.body_blocks.len() == blocks_before) {
            Some(plain) => self.add_plain_text(&plain.content, plain.charset.as_deref(), None, context),
            None => Ok(()),
        }
    }

    /// Outlook sends the body of a TNEF message as plain text too, which is what the exhibit shows. Drops the block at
    /// `index` if it says no more than that copy.
    fn drop_repeated_body(&mut self, index: usize) {
        let blocks = &mut self.structure.body_blocks;
        let Some([BodyBlock::Plain(copy), body]) = index.checked_sub(1).and_then(|copy| blocks.get(copy..))
        else {
            return;
        };
        let text = match body {
            BodyBlock::Plain(text) => text.clone(),
            BodyBlock::Html { source, .. } if !has_meaningful_markup(source) => text_without_tags(source),
            _ => return,
        };
        if text.split_whitespace().collect::<String>() == copy.split_whitespace().collect::<String>() {
            blocks.truncate(index);
        }
    }

    /// The context within a forwarded message, S/MIME or TNEF part. `None` if opening it would exceed a limit.
    fn enter_container(&mut self, container: &Part, context: Context) -> Option<Context> {
        self.container_count += 1;
        self.unpacked_bytes += container.content.len();
        if context.depth >= MAX_CONTAINER_DEPTH
            || self.container_count > MAX_CONTAINERS
            || self.unpacked_bytes > MAX_UNPACKED_BYTES
        {
            self.record_omission(OmittedContent::Wrapper);
            return None;
        }
        let (depth, message_index) = (context.depth + 1, self.container_count);
        Some(Context { depth, message_index, ..context })
    }

    fn add_unopened_download(
        &mut self,
        part: Part,
        omission: OmittedContent,
        context: Context,
    ) -> io::Result<()> {
        self.record_omission(omission);
        self.add_download(part, context)
    }
}

/// Whether HTML may have struck-out text, a picture or a link, which a plain copy lacks.
fn has_meaningful_markup(source: &str) -> bool {
    let source = source.to_ascii_lowercase();
    ["<s>", "<s ", "<strike", "<del", "line-through", "<img", "href"].iter().any(|sign| source.contains(sign))
}
