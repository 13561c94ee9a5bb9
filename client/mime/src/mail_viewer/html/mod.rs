//! Sanitizes a mail's HTML. What is left is the text, the mail's own pictures, and links that show where they lead.
//! `unstyled` writes the text for the page, and `writer` the sender's design for a frame.
//!
//! The output is written from the parsed tree and has only allowed elements and attributes, with all text escaped.
//! Apart from `<style>`, none of these elements changes how a browser tokenizes its content, so the output can't be
//! parsed into anything active. The frame's sandbox and content security policy are a second line of defense.

mod allowlist;
mod css;
mod dark_background;
mod dom;
#[cfg(test)]
mod tests;
mod unstyled;
mod writer;

use html5ever::interface::QuirksMode;
use mail_parser::decoders::html::html_to_text;
use maud::{Markup, PreEscaped, html};

use super::OmittedContent;
use super::images_and_links::ImageAndLinkResolver;
use super::render::Document;
use super::wording::Wording;
use crate::mime::find;
pub(super) use dom::ParseBudget;
use dom::{Dom, NodeData};
use unstyled::LineWriter;

/// Sanitizes HTML that is the whole text of the mail.
pub(super) fn sanitize_document(
    source: &str,
    resources: &mut ImageAndLinkResolver<'_>,
    budget: &mut ParseBudget,
) -> Document {
    let Some(dom) = Dom::parse(source, budget) else {
        return Document::with_body(&html! { div data-part { (plain_text_fallback(source, resources)) } });
    };
    let doctype = match dom.quirks_mode {
        QuirksMode::NoQuirks => Document::STANDARDS_MODE,
        QuirksMode::LimitedQuirks => "<!DOCTYPE html PUBLIC \"-//W3C//DTD XHTML 1.0 Transitional//EN\">",
        QuirksMode::Quirks => "",
    };
    let [root, styles, body] = writer::write(&dom, None, resources).map(PreEscaped);
    Document { doctype, root, styles, body }
}

/// Sanitizes HTML that is one of several parts. Its style sheets apply only within the element with this `data-part`.
pub(super) fn sanitize_fragment(
    source: &str,
    part_index: usize,
    resources: &mut ImageAndLinkResolver<'_>,
    budget: &mut ParseBudget,
) -> Markup {
    let Some(dom) = Dom::parse(source, budget) else { return plain_text_fallback(source, resources) };
    PreEscaped(writer::write(&dom, Some(part_index), resources).concat() + "</mail-html>")
}

/// The text without the sender's styles; `None` if it has none. Appends its words to `wording`.
pub(super) fn unstyled_text(
    source: &str,
    resources: &mut ImageAndLinkResolver<'_>,
    budget: &mut ParseBudget,
    wording: &mut Wording,
) -> Option<Markup> {
    let mut lines = LineWriter::new(wording);
    match Dom::parse(source, budget) {
        Some(dom) => unstyled::write(&dom, &mut lines, resources, budget),
        None => lines.text(&text_without_tags(source, resources), true),
    }
    lines.finish().map(|text| html! { div.plain { (PreEscaped(text)) } })
}

/// Whether HTML certainly shows nothing, as the HTML part of many calendar invitations does.
pub(super) fn is_blank(source: &str) -> bool {
    let mut budget = ParseBudget::BLANK_DOCUMENT;
    let Some(dom) = Dom::parse(source, &mut budget) else { return false };
    let Some((body, _)) = dom.find_elements(0, "body").next() else { return false };
    // Styles can draw pictures and text in empty elements.
    let may_draw = ["background", "::", ":before", ":after"]
        .iter()
        .any(|sign| find(source.as_bytes(), sign.as_bytes()).is_some());
    !may_draw
        && dom.descendants(body).all(|(_, node)| match &node.data {
            NodeData::Element(element) => {
                matches!(element.tag(), "body" | "br" | "div" | "font" | "o:p" | "p" | "span")
            }
            _ => node.text().is_none_or(|text| text.trim().is_empty()),
        })
        && {
            let (resources, budget) =
                (&mut ImageAndLinkResolver::new(&[], false), &mut ParseBudget::default());
            unstyled_text(source, resources, budget, &mut Wording::default()).is_none()
        }
}

fn plain_text_fallback(source: &str, resources: &mut ImageAndLinkResolver<'_>) -> Markup {
    html! { div.plain dir="auto" { (text_without_tags(source, resources)) } }
}

/// The fallback for HTML that exceeds a limit.
fn text_without_tags(source: &str, resources: &mut ImageAndLinkResolver<'_>) -> String {
    resources.record_omission(OmittedContent::Styles);
    // Without a space before each end tag, the text of adjacent cells and blocks would run together.
    html_to_text(&source.replace("</", " </"))
}
