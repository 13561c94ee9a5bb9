//! Filters a mail's HTML into a letter: the sender's layout on one sheet, with words in the page's ink.
//!
//! The filter passes or drops layout, and computes neither cascade nor layout. The browser does that in a shadow root,
//! which `letter/letter.css` fits into the page. `client/verify-page/src/files/html` writes the same bytes for the
//! exhibit, from the same table (`tests`).
//!
//! The output has only allowed elements and attributes, with all text escaped. Apart from its own `<template>` and
//! `<style>`, none of them changes how a browser parses its content, so it can't be parsed into anything active. The
//! page's content security policy is a second line of defense.

mod blocks;
mod declarations;
mod dom;
mod generated;
mod media;
mod outline;
mod rules;
mod selectors;
mod styles;
#[cfg(test)]
mod tests;
mod text;
mod walker;

use mail_parser::decoders::html::html_to_text;
use maud::Html;

use super::images_and_links::ImageAndLinkResolver;
use super::{OmittedContent, plain_text};
use blocks::BlockCounter;
pub(super) use blocks::plain_blocks;
use dom::{Dom, ParseBudget};
pub(super) use rules::RULES;
use styles::StyleFilter;

/// Filters the HTML parts of one mail, which share its limits.
pub(super) struct HtmlFilter {
    budget: ParseBudget,
    styles: StyleFilter,
    blocks: BlockCounter,
}

impl Default for HtmlFilter {
    fn default() -> Self {
        Self {
            budget: ParseBudget::default(),
            styles: StyleFilter::default(),
            blocks: BlockCounter::for_html(),
        }
    }
}

impl HtmlFilter {
    /// `None` if the part has neither text nor a picture.
    pub(super) fn letter(&mut self, source: &str, resources: &mut ImageAndLinkResolver<'_>) -> Option<Html> {
        // Parsers differ within these elements, and would disagree on what is text. Unknown elements they parse alike.
        let renamed = RULES.patterns.ambiguous_tag.replace_all(source, "${1}x-${2}");
        let Some(dom) = Dom::parse(&renamed, &mut self.budget) else {
            resources.record_omission(OmittedContent::Styles);
            return Some(plain_text::letter(&text_without_tags(source)));
        };
        self.blocks.resume(0);
        let letter = walker::write(&dom, &mut self.styles, &mut self.blocks, resources);
        if self.styles.has_exceeded_limit() {
            resources.record_omission(OmittedContent::Styles);
        }
        letter.map(Html::from_already_escaped)
    }
}

/// The markup of a letter, from that of its sheet and of the unseen copy that measures it.
pub(super) fn frame(is_flowing: bool, ruler: &str, sheet: &str) -> String {
    let [start, before_ruler, before_sheet, end] = RULES.frame.each_ref().map(String::as_str);
    [start, if is_flowing { " flowing" } else { "" }, before_ruler, ruler, before_sheet, sheet, end].concat()
}

/// The lines of a plain text that have columns, each up to where it may wrap.
pub(super) fn column_lines(text: &str) -> String {
    let lines = text.split('\n').filter(|line| line.contains('\t') || line.contains("  "));
    let columns = lines.filter_map(|line| RULES.patterns.columns.matches(line.trim_ascii_end()).next());
    columns.collect::<Vec<_>>().join("\n")
}

pub(super) fn text_without_tags(source: &str) -> String {
    // Without a space before each tag, the text of adjacent cells and blocks would run together.
    html_to_text(&source.replace('<', " <"))
}
