//! The text of an opened mail as markup.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::html::HtmlFilter;
use super::images_and_links::ImageAndLinkResolver;
use super::plain_text::{self, legible, with_direction_marks};
use super::{Attachment, AttachmentRole, BodyBlock, DisplayedHeaders, MailStructure, OmittedContent};
use crate::mail_viewer::Texts;

/// The style sheet that a page with a [`RenderedMail`] needs after its own.
pub const LETTER_STYLE: &str = include_str!("../../letter/letter.css");

/// The rendered text of a mail, with its omissions and link targets.
pub struct RenderedMail {
    /// An `article.letter` for each text, and an `article.text` for each other block. `None` without any text.
    pub body: Option<Html>,
    pub omissions: BTreeSet<OmittedContent>,
    /// Where the links in HTML lead, whatever their text claims.
    pub links: Vec<String>,
    drawn_file_keys: BTreeSet<usize>,
}

impl RenderedMail {
    /// Whether a file is a picture that belongs to the text and is drawn in it.
    pub fn is_in_text(&self, file: &Attachment) -> bool {
        file.role == AttachmentRole::Inline && self.drawn_file_keys.contains(&file.key)
    }
}

impl MailStructure {
    /// Renders the text for the mail's page.
    pub fn page(&self, texts: &dyn Texts) -> RenderedMail {
        let (mut resources, mut filter) = (ImageAndLinkResolver::new(&self.files), HtmlFilter::default());
        // The exhibit opens no container. The HTML that it shows comes first, so that it meets the same limits here.
        let mut blocks: Vec<_> = self.body_blocks.iter().enumerate().collect();
        blocks.sort_by_key(|(_, block)| !matches!(block, BodyBlock::Html { message_index: 0, .. }));
        let mut articles = Vec::new();
        for (index, block) in blocks {
            let article = self.render_block(block, &mut filter, &mut resources, texts);
            articles.extend(article.map(|article| (index, article)));
        }
        articles.sort_by_key(|(index, _)| *index);
        let body = (!articles.is_empty()).then(|| html! { @for (_, article) in &articles { (article) } });
        let ImageAndLinkResolver { mut omissions, links, drawn_file_keys, .. } = resources;
        omissions.extend(&self.omissions);
        RenderedMail { body, omissions, links, drawn_file_keys }
    }

    fn render_block(
        &self,
        block: &BodyBlock,
        filter: &mut HtmlFilter,
        resources: &mut ImageAndLinkResolver<'_>,
        texts: &dyn Texts,
    ) -> Option<Html> {
        let content = match block {
            BodyBlock::Html { source, message_index } => {
                resources.message_index = *message_index;
                return filter.letter(source, resources);
            }
            BodyBlock::Plain(text) => return Some(plain_text::letter(&with_direction_marks(&legible(text)))),
            BodyBlock::Picture(key) => {
                let file = self
                    .files
                    .iter()
                    .find(|file| file.key == *key && !resources.drawn_file_keys.contains(key))?;
                match resources.embed_picture(file) {
                    Some(url) => html! { img src=(url) alt=(file.name); },
                    None => html! { p { "[" bdi { (file.name) } "]" } },
                }
            }
            BodyBlock::Forwarded(heading) => html! {
                h2 { (texts.get("read-forwarded")) @if !heading.subject.is_empty() { ": " bdi { (heading.subject) } } }
                (heading.render(texts))
            },
        };
        Some(html! { article.text { (content) } })
    }
}

impl DisplayedHeaders {
    /// Sender, recipients and date.
    pub fn render(&self, texts: &dyn Texts) -> Html {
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
