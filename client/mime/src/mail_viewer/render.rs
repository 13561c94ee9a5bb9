//! The text of an opened mail as markup: without the sender's styles for the page, and with them for a frame.

use std::collections::BTreeSet;

use maud::{Markup, PreEscaped, Render as _, html};

use super::html::{self, ParseBudget};
use super::images_and_links::ImageAndLinkResolver;
use super::plain_text::{legible, linkify, with_direction_marks};
use super::wording::Wording;
use super::{Attachment, AttachmentRole, BodyBlock, DisplayedHeaders, MailStructure, OmittedContent};
use crate::mail_viewer::Texts;

/// Bounds the time of the comparisons. Further versions of a text are always shown.
const MAX_COMPARED_VERSIONS: usize = 3;

/// The rendered text of a mail, with its omissions and link targets.
pub struct RenderedMail {
    pub body: Body,
    pub omissions: BTreeSet<OmittedContent>,
    /// Where links lead. The frame labels each link, but the mail's styles can cover a label.
    pub links: Vec<String>,
    /// Whether the frame lacks styles that could change the meaning.
    pub is_design_incomplete: bool,
    drawn_file_keys: BTreeSet<usize>,
}

pub enum Body {
    Empty,
    /// The text has HTML, so the page also offers [`MailStructure::frame`].
    Framed(Markup),
    Inline(Markup),
}

/// Sanitized HTML, in the pieces that go around the frame's own head.
pub struct Document {
    /// As in the original, because it decides how browsers lay the text out.
    pub doctype: &'static str,
    /// The start tag of the root element.
    pub root: Markup,
    pub styles: Markup,
    pub body: Markup,
}

impl Document {
    pub(super) const STANDARDS_MODE: &str = "<!DOCTYPE html>";

    /// A document with this content in its body.
    pub(super) fn with_body(content: &Markup) -> Self {
        let (root, body) = (PreEscaped("<html>".to_owned()), html! { body { (content) } });
        Self { doctype: Self::STANDARDS_MODE, root, styles: Markup::default(), body }
    }
}

impl RenderedMail {
    /// Whether a file is a picture that belongs to the text and is drawn in it.
    pub fn is_in_text(&self, file: &Attachment) -> bool {
        file.role == AttachmentRole::Inline && self.drawn_file_keys.contains(&file.key)
    }
}

impl MailStructure {
    /// Renders the text for the mail's page. The frame is sanitized here only to learn which links it has, and what it
    /// omits.
    pub fn page(&self, texts: &dyn Texts) -> RenderedMail {
        let mut page = Renderer::new(self, true, texts);
        let text = page.unstyled(&self.body_blocks, &mut Wording::default());
        let (mut frame, blocks) = (Renderer::new(self, false, texts), preferred(&self.body_blocks));
        let body = if blocks.is_empty() {
            Body::Empty
        } else if blocks.iter().any(|block| matches!(block, BodyBlock::Html { .. })) {
            frame.styled(&blocks);
            Body::Framed(text)
        } else {
            Body::Inline(text)
        };
        let ImageAndLinkResolver { mut omissions, links, .. } = frame.resources;
        let is_design_incomplete = omissions.remove(&OmittedContent::Styles);
        omissions.extend(page.resources.omissions.iter().chain(&self.omissions));
        let drawn_file_keys = page.resources.drawn_file_keys;
        RenderedMail { body, omissions, links, is_design_incomplete, drawn_file_keys }
    }

    /// The text in the sender's design, for the sandboxed frame.
    pub fn frame(&self, texts: &dyn Texts) -> Document {
        Renderer::new(self, true, texts).styled(&preferred(&self.body_blocks))
    }
}

/// The blocks with only the preferred version of each text.
fn preferred(blocks: &[BodyBlock]) -> Vec<&BodyBlock> {
    let mut preferred_blocks = Vec::new();
    for block in blocks {
        match block {
            BodyBlock::Versions(versions) => {
                preferred_blocks.extend(versions.iter().take(1).flat_map(|version| preferred(version)));
            }
            _ => preferred_blocks.push(block),
        }
    }
    preferred_blocks
}

struct Renderer<'a> {
    files: &'a [Attachment],
    resources: ImageAndLinkResolver<'a>,
    budget: ParseBudget,
    texts: &'a dyn Texts,
}

impl<'a> Renderer<'a> {
    fn new(mail: &'a MailStructure, loads_pictures: bool, texts: &'a dyn Texts) -> Self {
        let resources = ImageAndLinkResolver::new(&mail.files, loads_pictures);
        Self { files: &mail.files, resources, budget: ParseBudget::default(), texts }
    }

    /// Appends the words that it shows to `wording`.
    fn unstyled(&mut self, blocks: &[BodyBlock], wording: &mut Wording) -> Markup {
        let mut out = String::new();
        for block in blocks {
            let markup = match block {
                BodyBlock::Html { source, message_index } => {
                    self.resources.message_index = *message_index;
                    wording.push('\n');
                    html::unstyled_text(source, &mut self.resources, &mut self.budget, wording)
                        .unwrap_or_default()
                }
                BodyBlock::Versions(versions) => self.versions(versions, wording),
                BodyBlock::Plain(text) => {
                    wording.push_paragraph(text);
                    self.other_block(block)
                }
                BodyBlock::Picture(_) => {
                    wording.push_picture("");
                    self.other_block(block)
                }
                BodyBlock::Forwarded(_) => self.other_block(block),
            };
            out.extend(["<section>", &markup.0, "</section>"]);
        }
        PreEscaped(out)
    }

    /// The preferred version, and each other one whose words differ from it.
    fn versions(&mut self, versions: &[Vec<BodyBlock>], wording: &mut Wording) -> Markup {
        let Some((preferred_version, other_versions)) = versions.split_first() else {
            return Markup::default();
        };
        let (mut preferred_wording, mut further_wording) = (Wording::default(), Wording::default());
        let mut out = self.unstyled(preferred_version, &mut preferred_wording);
        let preferred_words = preferred_wording.words();
        for (index, version) in other_versions.iter().enumerate() {
            let mut other_wording = Wording::default();
            let text = self.unstyled(version, &mut other_wording);
            if index >= MAX_COMPARED_VERSIONS || !preferred_words.cover(&other_wording) {
                let heading = self.texts.get("read-other-version");
                html! { section.version { h2 { (heading) } (text) } }.render_to(&mut out.0);
                further_wording.append(other_wording);
            }
        }
        wording.append(preferred_wording);
        wording.append(further_wording);
        out
    }

    fn styled(&mut self, blocks: &[&BodyBlock]) -> Document {
        if let [BodyBlock::Html { source, message_index }] = blocks {
            self.resources.message_index = *message_index;
            return html::sanitize_document(source, &mut self.resources, &mut self.budget);
        }
        Document::with_body(&html! {
            @for (part_index, block) in blocks.iter().enumerate() {
                // Without siblings, a part is out of reach of the selectors of other parts.
                section { div data-part=(part_index) { (self.styled_block(block, part_index)) } }
            }
        })
    }

    fn styled_block(&mut self, block: &BodyBlock, part_index: usize) -> Markup {
        let BodyBlock::Html { source, message_index } = block else { return self.other_block(block) };
        self.resources.message_index = *message_index;
        html::sanitize_fragment(source, part_index, &mut self.resources, &mut self.budget)
    }

    /// A block that looks the same on the page and in the frame.
    fn other_block(&mut self, block: &BodyBlock) -> Markup {
        let (files, resources, texts) = (self.files, &mut self.resources, self.texts);
        match block {
            BodyBlock::Plain(text) => {
                html! { div.plain dir="auto" { (linkify(&with_direction_marks(&legible(text)))) } }
            }
            BodyBlock::Picture(key) => html! {
                @if let Some(file) = files.iter()
                    .find(|file| file.key == *key && !resources.drawn_file_keys.contains(key)) {
                    @if let Some(url) = resources.embed_picture(file) {
                        img src=(url) alt=(file.name);
                    } @else {
                        p { "[" bdi { (file.name) } "]" }
                    }
                }
            },
            BodyBlock::Forwarded(heading) => html! {
                header {
                    h2 { (texts.get("read-forwarded")) @if !heading.subject.is_empty() { ": " bdi { (heading.subject) } } }
                    (heading.render(texts))
                }
            },
            BodyBlock::Html { .. } | BodyBlock::Versions(_) => Markup::default(),
        }
    }
}

impl DisplayedHeaders {
    /// Sender, recipients and date.
    pub fn render(&self, texts: &dyn Texts) -> Markup {
        html! {
            dl {
                @for (name, mailboxes) in [(texts.get("label-from"), &self.from), (texts.get("label-to"), &self.to), (texts.get("label-copy"), &self.cc)] {
                    @if !mailboxes.is_empty() {
                        dt { (name) }
                        dd {
                            @for (index, mailbox) in mailboxes.iter().enumerate() {
                                @if index > 0 { ", " }
                                bdi { (mailbox) }
                            }
                        }
                    }
                }
                @if let Some(sent) = self.sent_at { dt { (texts.get("label-sent")) } dd { (texts.date(sent)) } }
            }
        }
    }
}
