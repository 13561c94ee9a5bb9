//! Decides for each part of a mail whether it is shown, listed for download or unwrapped.

mod alternatives;
mod nested_messages;

use std::io::{self, Read as _};

use super::spooled_content::TempFileRange;
use super::{
    Attachment, AttachmentRole, BodyBlock, DisplayedHeaders, MailStructure, OmittedContent, Origin,
    attachment_names, calendar, data_urls, plain_text, tnef,
};
use crate::mail_viewer::Texts;
use crate::mime::{Encoding, Entity, TransferDecoder, charset, flowed};

/// How many bytes are shown of a plain text, of an HTML text without its pictures, and of all texts of a [`Budget`].
const MAX_PLAIN_BYTES: usize = 256 << 10;
const MAX_HTML_BYTES: usize = 512 << 10;
const MAX_TEXT_BYTES: usize = 2 << 20;
const MAX_FILES: usize = 2000;
const MAX_URL_BYTES: usize = 1024;
const MAX_EVENTS: usize = 20;
/// The words of the usual notices before the first part, for programs without MIME. As on the verification page.
const MIME_NOTICE_WORDS: &str = "2440 3156 4880 a all an and be cryptographically does encapsulated encoded encrypted \
    format formatted in is legible mail may message mime multi multipart not of openpgp or part reader rfc s signed \
    since some this understand your dies eine im ist mehrteilige nachricht au ceci est un";
const MAX_MIME_NOTICE_BYTES: u64 = 256;

pub(super) fn build_structure(
    mail: &Entity,
    content: &TempFileRange,
    texts: &dyn Texts,
) -> io::Result<MailStructure> {
    let mut walk = MimeWalker {
        structure: MailStructure { heading: DisplayedHeaders::of(mail), ..MailStructure::default() },
        texts,
        charset: mail.charset(),
        own_budget: Budget::FULL,
        enclosed_budget: Budget::FULL,
        container_count: 0,
        unpacked_bytes: 0,
    };
    walk.visit_entity(mail, content, Context { mode: DisplayMode::Show, depth: 0, message_index: 0 })?;
    let mut structure = walk.structure;
    name_files(&mut structure.files, texts);
    // Download URLs number the files in this order: real attachments first, then other forms of what is shown
    // (`Source`).
    structure.files.sort_by_key(|file| file.role == AttachmentRole::Source);
    Ok(structure)
}

/// Names the files that have only an extension so far, with the numbers that the verification page gives them.
fn name_files(files: &mut [Attachment], texts: &dyn Texts) {
    let (mut attachment_count, mut picture_count) = (0, 0);
    let (mime_parts, others): (Vec<_>, Vec<_>) =
        files.iter_mut().partition(|file| file.origin == Origin::MimePart);
    for file in mime_parts.into_iter().chain(others) {
        let is_unnamed = file.name.starts_with('.');
        let stem = if is_unnamed && file.role == AttachmentRole::Source {
            texts.get("read-version-file")
        } else if file.origin == Origin::DataUrl {
            picture_count += 1;
            texts.format("read-picture-file", &[("number", &picture_count.to_string())])
        } else {
            attachment_count += 1;
            texts.format("read-file", &[("number", &attachment_count.to_string())])
        };
        if is_unnamed {
            file.name.insert_str(0, &stem);
        }
    }
}

struct MimeWalker<'a> {
    structure: MailStructure,
    texts: &'a dyn Texts,
    /// The likely charset of raw 8-bit file names.
    charset: Option<String>,
    /// For what the exhibit shows too. Content that a court does not see must not use it up.
    own_budget: Budget,
    /// For calendars, and the content of containers.
    enclosed_budget: Budget,
    container_count: usize,
    unpacked_bytes: u64,
}

/// How much more is shown and listed.
struct Budget {
    text_bytes: usize,
    files: usize,
}

impl Budget {
    const FULL: Self = Self { text_bytes: MAX_TEXT_BYTES, files: MAX_FILES };
}

/// What a part inherits from those around it.
#[derive(Clone, Copy)]
struct Context {
    mode: DisplayMode,
    /// How many containers (forwarded messages, S/MIME, TNEF) enclose the part.
    depth: usize,
    message_index: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DisplayMode {
    Show,
    /// It is in an alternative other than the preferred one. Its text is only listed for download.
    OtherAlternative,
    /// It is a resource of a multipart/related.
    RelatedResource,
}

/// A leaf of the MIME tree, or a file that was found in a container.
#[derive(Clone)]
struct Part {
    name: Option<String>,
    media_type: String,
    role: AttachmentRole,
    origin: Origin,
    urls: Vec<String>,
    content: TempFileRange,
    encoding: Encoding,
}

impl Part {
    fn new_attachment(name: Option<String>, content: TempFileRange, encoding: Encoding) -> Self {
        let guess = name.as_ref().and_then(|name| mime_guess::from_path(name).first_raw());
        let media_type = guess.unwrap_or(attachment_names::UNKNOWN_TYPE).to_owned();
        Self {
            name,
            media_type,
            role: AttachmentRole::Attached,
            origin: Origin::Container,
            urls: Vec::new(),
            content,
            encoding,
        }
    }

    fn decoded(&self) -> io::Result<TempFileRange> {
        match self.encoding {
            Encoding::Plain => Ok(self.content.clone()),
            encoding => self.content.append_to_file(self.content.decoded(encoding)),
        }
    }

    /// Enough of its content to recognize the format.
    fn magic_bytes(&self) -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        TransferDecoder::new(self.content.slice(0..1024), self.encoding).take(16).read_to_end(&mut head)?;
        Ok(head)
    }

    fn has_extension(&self, extension: &str) -> bool {
        self.name.as_ref().is_some_and(|name| name.to_ascii_lowercase().ends_with(extension))
    }
}

impl MimeWalker<'_> {
    /// `source` is what the entity's positions refer to.
    fn visit_entity(&mut self, entity: &Entity, source: &TempFileRange, context: Context) -> io::Result<()> {
        // No download of an alternative has its header, so the stray text is shown for each of them.
        let mode = if context.depth == 0 { DisplayMode::Show } else { context.mode };
        self.add_plain_text(
            &source.slice(entity.stray_text.clone()),
            None,
            None,
            Context { mode, ..context },
        )?;
        if entity.parts.is_empty() {
            return self.visit_leaf(entity, source, context);
        }
        // Mail programs skip the text around the parts, but a court is shown it.
        let (preamble, epilogue) =
            (source.slice(entity.preamble.clone()), source.slice(entity.epilogue.clone()));
        if !is_mime_notice(&preamble)? {
            self.add_plain_text(&preamble, None, None, context)?;
        }
        self.visit_parts(entity, source, context)?;
        self.add_plain_text(&epilogue, None, None, context)
    }

    fn visit_parts(&mut self, entity: &Entity, source: &TempFileRange, context: Context) -> io::Result<()> {
        let content_type = entity.header.content_type();
        let root_part_index = match content_type.value.as_str() {
            "multipart/alternative" => return self.visit_alternatives(&entity.parts, source, context),
            "multipart/related" => {
                let start = content_type.text("start", None);
                let start = start.as_deref().map(|start| start.trim_matches(['<', '>']));
                let is_start =
                    |part: &Entity| start.is_some() && part.header.content_id().as_deref() == start;
                let start_index = entity.parts.iter().position(is_start);
                start_index.or_else(|| entity.parts.iter().position(|part| has_type(part, "text/html")))
            }
            "multipart/encrypted" => {
                self.record_omission(OmittedContent::Encrypted);
                None
            }
            _ => None,
        };
        for (index, part) in entity.parts.iter().enumerate() {
            let is_resource =
                context.mode == DisplayMode::Show && root_part_index.is_some_and(|root| root != index);
            let mode = if is_resource { DisplayMode::RelatedResource } else { context.mode };
            self.visit_entity(part, source, Context { mode, ..context })?;
        }
        Ok(())
    }

    fn visit_alternatives(
        &mut self,
        parts: &[Entity],
        source: &TempFileRange,
        context: Context,
    ) -> io::Result<()> {
        let preferred_index = alternatives::preferred_index(parts, source)?;
        for (index, part) in parts.iter().enumerate() {
            let mode = if index == preferred_index { context.mode } else { DisplayMode::OtherAlternative };
            self.visit_entity(part, source, Context { mode, ..context })?;
        }
        Ok(())
    }

    /// Shows a leaf part, lists it for download, or both. `Wrapper` reports a container or encoding that can't be
    /// opened, and `Source` marks an alternative form of the text.
    fn visit_leaf(&mut self, entity: &Entity, source: &TempFileRange, context: Context) -> io::Result<()> {
        let (header, content_type) = (&entity.header, entity.header.content_type());
        let disposition = header.disposition().value;
        let urls =
            [header.content_id().map(|id| format!("cid:{id}")), Some(header.text("content-location", None))];
        let mut part = Part {
            name: header.file_name(self.charset.as_deref()),
            media_type: entity.media_type.clone(),
            role: if disposition == "attachment" { AttachmentRole::Attached } else { AttachmentRole::Inline },
            origin: if context.depth == 0 { Origin::MimePart } else { Origin::Container },
            urls: urls.into_iter().flatten().filter(|url| (1..=MAX_URL_BYTES).contains(&url.len())).collect(),
            content: source.slice(entity.body.clone()),
            encoding: header.encoding().unwrap_or(Encoding::Plain),
        };
        let is_shown = context.mode == DisplayMode::Show && part.role == AttachmentRole::Inline;
        // A part with a Content-ID or location, unless declared inline, appears only where the HTML refers to it.
        let is_shown_in_place = is_shown && (disposition == "inline" || part.urls.is_empty());
        let is_multipart = part.media_type.starts_with("multipart/");
        let is_fragment = matches!(part.media_type.as_str(), "message/partial" | "message/external-body");
        if is_multipart || is_fragment || header.encoding().is_none() {
            self.record_omission(OmittedContent::Wrapper);
        }
        if is_multipart {
            // Show a multipart without parts as plain text, so that its content is not lost.
            "text/plain".clone_into(&mut part.media_type);
        }
        let charset = content_type.charset();
        match part.media_type.as_str() {
            "text/plain" | "text/html" => {
                part.urls.clear();
                // A court is shown every text that is not declared an attachment.
                let is_body = part.role == AttachmentRole::Inline;
                if is_body && part.media_type == "text/html" {
                    self.add_html(&part.decoded()?, charset.as_deref(), context)?;
                } else if is_body {
                    let has_parameter = |name, value| content_type.token(name).as_deref() == Some(value);
                    let flowed_delsp =
                        has_parameter("format", "flowed").then(|| has_parameter("delsp", "yes"));
                    self.add_plain_text(&part.decoded()?, charset.as_deref(), flowed_delsp, context)?;
                }
                if !entity.is_attachment() {
                    if is_shown || part.content.len() < 16 && part.magic_bytes()?.trim_ascii().is_empty() {
                        return Ok(());
                    }
                    part.role = AttachmentRole::Source;
                }
                self.add_download(part, context)
            }
            "message/rfc822" | "message/global" => self.visit_forwarded(part, is_shown, context),
            _ if is_shown_in_place && self.can_list(&part, context) && is_picture(&part.magic_bytes()?) => {
                self.structure.body_blocks.push(BodyBlock::Picture(self.structure.files.len()));
                self.add_download(Part { role: AttachmentRole::Attached, ..part }, context)
            }
            _ => self.visit_file(part, charset.as_deref(), context),
        }
    }

    /// Lists a file for download, and also opens it if it is a calendar, TNEF or S/MIME.
    fn visit_file(&mut self, part: Part, charset: Option<&str>, context: Context) -> io::Result<()> {
        let media_type = part.media_type.as_str();
        if media_type.ends_with("ms-tnef") || part.magic_bytes()?.starts_with(tnef::SIGNATURE) {
            return self.visit_tnef(part, context);
        } else if media_type.ends_with("pkcs7-mime") || part.has_extension(".p7m") {
            return self.visit_smime(part, context);
        } else if matches!(media_type, "text/calendar" | "application/ics") || part.has_extension(".ics") {
            self.add_calendar_events(&part, charset)?;
        } else if media_type == "application/pgp-encrypted"
            || part.has_extension(".pgp")
            || part.has_extension(".gpg")
            || media_type.contains("rpmsg")
            || part.has_extension(".rpmsg")
        {
            self.record_omission(OmittedContent::Encrypted);
        }
        self.add_download(part, context)
    }

    fn add_download(&mut self, part: Part, context: Context) -> io::Result<()> {
        if !self.can_list(&part, context) {
            self.record_omission(OmittedContent::Truncated);
            return Ok(());
        }
        if let Some(budget) = self.file_budget(&part, context) {
            budget.files -= 1;
        }
        let head = part.magic_bytes()?;
        let name = part.name.as_deref().and_then(attachment_names::safe);
        self.structure.files.push(Attachment {
            name: name
                .unwrap_or_else(|| format!(".{}", attachment_names::extension(&part.media_type, &head))),
            media_type: attachment_names::media_type(&part.media_type).to_owned(),
            role: part.role,
            origin: part.origin,
            key: self.structure.files.len(),
            message_index: context.message_index,
            urls: part.urls,
            picture_type: attachment_names::sniff_media_type(&head).filter(|_| is_picture(&head)),
            content: part.content,
            encoding: part.encoding,
            decoding_index: Default::default(),
        });
        Ok(())
    }

    /// `flowed_delsp` is set for `format=flowed`, to whether `delsp=yes`.
    fn add_plain_text(
        &mut self,
        content: &TempFileRange,
        charset: Option<&str>,
        flowed_delsp: Option<bool>,
        context: Context,
    ) -> io::Result<()> {
        if context.mode == DisplayMode::OtherAlternative {
            return Ok(());
        }
        let limit = MAX_PLAIN_BYTES.min(self.budget(context).text_bytes);
        let extracted = plain_text::extract_uuencoded(content, limit)?;
        self.spend_text_budget(extracted.text.len(), extracted.is_truncated, context);
        let mut text = charset::decode(&extracted.text, charset).replace('\0', "");
        if let Some(delete_space) = flowed_delsp {
            text = flowed::unflow(&text, delete_space);
        }
        if text.lines().any(|line| line.trim_end() == "-----BEGIN PGP MESSAGE-----") {
            self.record_omission(OmittedContent::Encrypted);
        }
        if !text.trim().is_empty() {
            self.structure.body_blocks.push(BodyBlock::Plain(text));
        }
        for (name, content) in extracted.files {
            let name = charset::decode_undeclared(&name, charset);
            self.visit_file(Part::new_attachment(Some(name), content, Encoding::Uuencode), None, context)?;
        }
        Ok(())
    }

    fn add_html(
        &mut self,
        content: &TempFileRange,
        charset: Option<&str>,
        context: Context,
    ) -> io::Result<()> {
        if context.mode == DisplayMode::OtherAlternative {
            return Ok(());
        }
        let message_index = context.message_index;
        let files = self.structure.files.iter();
        let picture_count = files
            .filter(|file| file.origin == Origin::DataUrl && file.message_index == message_index)
            .count();
        let limit = MAX_HTML_BYTES.min(self.budget(context).text_bytes);
        let extracted = data_urls::extract_pictures(content, limit, picture_count)?;
        self.spend_text_budget(extracted.html.len(), extracted.is_truncated, context);
        let source = charset::decode_html(&extracted.html, charset).replace('\0', "");
        self.structure.body_blocks.push(BodyBlock::Html { source, message_index });
        for data_urls::Picture { url, media_type, base64 } in extracted.pictures {
            let part = Part::new_attachment(None, base64, Encoding::Base64);
            self.add_download(
                Part {
                    media_type,
                    role: AttachmentRole::Inline,
                    origin: Origin::DataUrl,
                    urls: vec![url],
                    ..part
                },
                context,
            )?;
        }
        Ok(())
    }

    fn add_calendar_events(&mut self, part: &Part, charset: Option<&str>) -> io::Result<()> {
        let mut bytes = Vec::new();
        let limit = MAX_PLAIN_BYTES.min(self.enclosed_budget.text_bytes);
        TransferDecoder::new(part.content.clone(), part.encoding)
            .take(limit as u64)
            .read_to_end(&mut bytes)?;
        self.enclosed_budget.text_bytes -= bytes.len();
        if bytes.len() == limit {
            self.record_omission(OmittedContent::Truncated);
        }
        for event in calendar::events(&bytes, charset, MAX_EVENTS + 1) {
            // Many clients send an invitation both as an alternative and as an attachment.
            if self.structure.events.contains(&event) {
                continue;
            } else if self.structure.events.len() == MAX_EVENTS {
                self.record_omission(OmittedContent::Truncated);
                break;
            }
            self.structure.events.push(event);
        }
        Ok(())
    }

    fn budget(&mut self, context: Context) -> &mut Budget {
        if context.depth == 0 { &mut self.own_budget } else { &mut self.enclosed_budget }
    }

    /// `None` for the mail's own parts, whose number the MIME parser limits.
    fn file_budget(&mut self, part: &Part, context: Context) -> Option<&mut Budget> {
        match part.origin {
            Origin::MimePart => None,
            Origin::DataUrl => Some(self.budget(context)),
            Origin::Container => Some(&mut self.enclosed_budget),
        }
    }

    fn can_list(&mut self, part: &Part, context: Context) -> bool {
        self.file_budget(part, context).is_none_or(|budget| budget.files > 0)
    }

    fn spend_text_budget(&mut self, bytes: usize, is_truncated: bool, context: Context) {
        let budget = self.budget(context);
        budget.text_bytes = budget.text_bytes.saturating_sub(bytes);
        if is_truncated {
            self.record_omission(OmittedContent::Truncated);
        }
    }

    fn record_omission(&mut self, omission: OmittedContent) {
        self.structure.omissions.insert(omission);
    }
}

/// Whether the entity or one of its parts has this media type.
fn has_type(entity: &Entity, media_type: &str) -> bool {
    entity.header.content_type().value == media_type
        || entity.parts.iter().any(|part| has_type(part, media_type))
}

fn is_mime_notice(preamble: &TempFileRange) -> io::Result<bool> {
    let text = preamble.head(MAX_MIME_NOTICE_BYTES)?.to_ascii_lowercase();
    let mut words = text.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    Ok(preamble.len() <= MAX_MIME_NOTICE_BYTES
        && text.is_ascii()
        && words.clone().any(|word| word == b"mime")
        && words.all(|word| MIME_NOTICE_WORDS.split(' ').any(|usual| usual.as_bytes() == word)))
}

fn is_picture(head: &[u8]) -> bool {
    attachment_names::sniff_media_type(head).is_some_and(|media_type| media_type.starts_with("image/"))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Cursor;

    use serde_json::{Value, json};
    use sha2::{Digest as _, Sha256};

    use super::*;
    use crate::mail_viewer::fuzzing::Untranslated;
    use crate::mime::Summary;

    /// The verification page's tests check the same vectors. One without a `mail` names a sample.
    #[test]
    fn certificate_and_page_list_the_attachments_of_the_shared_vectors() {
        let read = |path: &str| fs::read(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let vectors: Vec<Value> = serde_json::from_slice(&read("vectors/attachments.json")).unwrap();
        assert!(!vectors.is_empty());
        for vector in vectors {
            let name = vector["name"].as_str().unwrap();
            let mail = vector["mail"].as_str().map_or_else(|| read(&format!("samples/{name}")), Vec::from);
            let listed_files = Summary::read(&mut Cursor::new(&mail)).unwrap().unwrap().attachments.unwrap();
            let found: Value = listed_files
                .iter()
                .map(|file| json!({"name": file.name, "bytes": file.bytes, "sha256": hex::encode(file.sha256)}))
                .collect();
            assert_eq!(found, vector["attachments"], "{name}");

            let mail = TempFileRange::new(Cursor::new(mail)).unwrap();
            let mut downloads = MailStructure::read(&mail, &Untranslated).unwrap().unwrap().files;
            downloads.retain(|file| {
                file.origin == Origin::MimePart && !file.name.starts_with("read-version-file")
            });
            downloads.sort_by_key(|file| file.key);
            assert_eq!(downloads.len(), listed_files.len(), "{name}");
            for (download, listed_file) in downloads.iter().zip(&listed_files) {
                let mut hash = digest_io::IoWrapper(Sha256::new());
                io::copy(&mut download.read_from(0).unwrap(), &mut hash).unwrap();
                assert_eq!(<[u8; 32]>::from(hash.0.finalize()), listed_file.sha256, "{name}");
            }
        }
    }
}
