//! Filters a mail's HTML into a letter that hides no word, for a browser to lay out with `letter/letter.css`.
//!
//! `client/verify-page/src/files/html` writes the same bytes for the exhibit, from the same table (`tests`). Neither
//! computes layout, cascade, lengths or colours: each limit is a CSS function around the sender's value.
//!
//! The output has only allowed elements and attributes, with all text escaped. Apart from its own `<style>`, none of
//! them changes how a browser tokenizes its content, so it can't be parsed into anything active. The page's content
//! security policy is a second line of defense.

mod blocks;
mod dom;
mod merged_cells;
mod rules;
mod styles;
#[cfg(test)]
mod tests;
mod text;
mod walker;

use mail_parser::decoders::html::html_to_text;
use maud::{Html, html};

use super::OmittedContent;
use super::images_and_links::ImageAndLinkResolver;
pub(super) use blocks::plain_blocks;
use dom::{Dom, ParseBudget};
pub(super) use rules::RULES;
use styles::StyleFilter;

/// Filters the HTML parts of one mail, which share its limits.
#[derive(Default)]
pub(super) struct HtmlFilter {
    budget: ParseBudget,
    styles: StyleFilter,
    part_count: usize,
}

impl HtmlFilter {
    /// `None` if the part has neither text nor a picture.
    pub(super) fn letter(&mut self, source: &str, resources: &mut ImageAndLinkResolver<'_>) -> Option<Html> {
        // Parsers differ within these elements, and would disagree on what is text. Unknown elements they parse alike.
        let renamed = RULES.patterns.ambiguous_tag.replace_all(source, "${1}x-${2}");
        let Some(dom) = Dom::parse(&renamed, &mut self.budget) else {
            resources.record_omission(OmittedContent::Styles);
            let text = text_without_tags(source);
            return Some(html! {
                article.text { @for block in plain_blocks(&text) { div.plain dir="auto" { (block) } } }
            });
        };
        self.part_count += 1;
        let letter = walker::write(&dom, self.part_count, &mut self.styles, resources);
        if self.styles.has_exceeded_limit {
            resources.record_omission(OmittedContent::Styles);
        }
        letter.map(Html::from_already_escaped)
    }
}

pub(super) fn text_without_tags(source: &str) -> String {
    // Without a space before each tag, the text of adjacent cells and blocks would run together.
    html_to_text(&source.replace('<', " <"))
}
