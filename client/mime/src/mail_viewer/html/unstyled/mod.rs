//! Writes a mail's HTML without the sender's styles, for the recipient's page and its printout.
//!
//! The result has every word that the verification page shows to a court, in the same order and with the same list
//! labels, quotations and columns. `client/verify-page/src/files/html.ts` is its counterpart, and the pickup pages'
//! `chromium::exhibit` compares the two. No attribute of the mail is copied, so none can hide a word or address the
//! page's own styles. The output never has `article` or `section`, so it cannot close those around it.

mod lines;
mod styles;
mod table;

use html5ever::ns;
use maud::{Markup, html};
use url::Url;

use super::dom::{Dom, Element, NodeData, ParseBudget};
use super::writer::{base_url, is_in_word_list, link_target, parse_link};
use crate::mail_viewer::images_and_links::ImageAndLinkResolver;
use crate::mail_viewer::{OmittedContent, data_urls};
pub(super) use lines::LineWriter;
use styles::{ListStyle, StyleRules, TextStyle, integer};

/// Bounds the recursion. The verification page shows no HTML with more than 256 levels.
const MAX_DEPTH: usize = 300;
/// Deeper quotations would leave no room for their text.
const MAX_QUOTATION_LEVEL: usize = 20;
const INVISIBLE: &str = "script style template title";
const EMBEDDED: &str = "applet audio canvas embed frameset iframe math meter object progress svg video";
const PREFORMATTED: &str = "listing plaintext pre textarea xmp";
const LISTS: &str = "dir menu ol ul";
const BLOCKS: &str = "address article aside caption center dd details dialog div dl dt fieldset figcaption figure \
    footer form header hgroup legend main nav option section summary tr";

pub(super) fn write(
    dom: &Dom,
    lines: &mut LineWriter<'_>,
    resources: &mut ImageAndLinkResolver<'_>,
    budget: &mut ParseBudget,
) {
    let mut writer = Writer { lines, resources, budget, rules: StyleRules::of(dom), base_url: base_url(dom) };
    writer.write_children(dom, 0, Scope::default(), &mut None);
}

struct Writer<'a, 'b, 'c> {
    lines: &'a mut LineWriter<'b>,
    resources: &'a mut ImageAndLinkResolver<'c>,
    budget: &'a mut ParseBudget,
    rules: StyleRules,
    base_url: Option<Url>,
}

/// What a node inherits from its ancestors.
#[derive(Clone, Copy, Default)]
struct Scope {
    depth: usize,
    quotation_level: usize,
    ordered_list_level: usize,
    is_struck: bool,
    is_preformatted: bool,
    is_in_comment: bool,
    is_in_quotation_marks: bool,
    is_in_select: bool,
    /// In `sup` or `sub`, which would shrink text to nothing if they were nested.
    is_in_script: bool,
}

impl Scope {
    fn inner(self, tag: &str, style: &TextStyle) -> Self {
        Self {
            depth: self.depth + 1,
            quotation_level: self.quotation_level + usize::from(tag == "blockquote"),
            ordered_list_level: self.ordered_list_level + usize::from(tag == "ol"),
            is_struck: self.is_struck || style.is_struck.unwrap_or(matches!(tag, "del" | "s" | "strike")),
            is_preformatted: self.is_preformatted
                || style.is_preformatted.unwrap_or_default()
                || is_in_word_list(PREFORMATTED, tag),
            is_in_comment: self.is_in_comment,
            is_in_quotation_marks: self.is_in_quotation_marks || tag == "q",
            is_in_select: self.is_in_select || tag == "select",
            is_in_script: self.is_in_script || matches!(tag, "sub" | "sup"),
        }
    }
}

struct List {
    style: ListStyle,
    next: i64,
    step: i64,
}

impl List {
    fn new(dom: &Dom, id: usize, element: &Element, style: Option<ListStyle>) -> Self {
        let is_reversed = element.attribute("reversed").is_some();
        let first = if is_reversed { dom.child_elements(id, &["li"]).count() as i64 } else { 1 };
        Self {
            style: style.unwrap_or(if element.tag() == "ol" {
                ListStyle::Decimal
            } else {
                ListStyle::Bullet
            }),
            next: integer(element, "start").unwrap_or(first),
            step: if is_reversed { -1 } else { 1 },
        }
    }

    fn next_label(&mut self, item: &Element, style: Option<&ListStyle>) -> String {
        let number = integer(item, "value").unwrap_or(self.next);
        self.next = number + self.step;
        style.unwrap_or(&self.style).label(number)
    }
}

impl Writer<'_, '_, '_> {
    fn write_children(&mut self, dom: &Dom, id: usize, scope: Scope, list: &mut Option<List>) {
        for child in dom.node(id).into_iter().flat_map(|node| &node.children) {
            self.write_node(dom, *child, scope, list);
        }
    }

    fn write_node(&mut self, dom: &Dom, id: usize, scope: Scope, list: &mut Option<List>) {
        match dom.node(id).map(|node| &node.data) {
            Some(NodeData::Text(text)) => self.write_text(text, scope),
            Some(NodeData::Element(_)) if scope.depth >= MAX_DEPTH => {
                self.resources.record_omission(OmittedContent::Styles);
                for text in dom.descendants(id).filter_map(|(_, node)| node.text()) {
                    self.write_text(&format!(" {text} "), scope);
                }
            }
            Some(NodeData::Element(element)) if is_shown(element, scope) => {
                self.write_element(dom, id, element, scope, list);
            }
            Some(NodeData::ConditionalComment(source)) if !scope.is_in_comment => {
                self.write_comment(source, scope, list);
            }
            _ => {}
        }
    }

    fn write_comment(&mut self, source: &str, scope: Scope, list: &mut Option<List>) {
        match Dom::parse(source, self.budget) {
            Some(dom) => self.write_children(&dom, 0, Scope { is_in_comment: true, ..scope }, list),
            None => self.resources.record_omission(OmittedContent::Embedded),
        }
    }

    fn write_element(
        &mut self,
        dom: &Dom,
        id: usize,
        element: &Element,
        outer: Scope,
        list: &mut Option<List>,
    ) {
        let (tag, style) = (element.tag(), self.rules.style_of(element, outer.ordered_list_level));
        let scope = outer.inner(tag, &style);
        if is_in_word_list(LISTS, tag) {
            self.lines.block_tag("<div role=\"list\" dir=\"auto\">");
            self.write_children(dom, id, scope, &mut Some(List::new(dom, id, element, style.list_style)));
            self.lines.block_tag("</div>");
        } else if tag == "li" {
            let label = list.as_mut().map(|list| list.next_label(element, style.list_style.as_ref()));
            let item = self.lines.start_item();
            self.write_children(dom, id, scope, list);
            self.lines.end_item(item, label.as_deref().unwrap_or("•"));
        } else if tag == "table" {
            self.write_table(dom, id, scope, list);
        } else if let Some([start_tag, end_tag]) = block_tags(element, scope) {
            self.lines.block_tag(start_tag);
            self.write_own_content(element, outer, scope);
            self.write_children(dom, id, scope, list);
            self.lines.block_tag(end_tag);
        } else {
            let is_block = style.is_block.unwrap_or_default();
            if is_block {
                self.lines.block_tag("<div>");
            }
            let end_tag = self.start_inline(dom, id, element, outer);
            self.write_own_content(element, outer, scope);
            self.write_children(dom, id, scope, list);
            if tag == "q" {
                self.write_text(if outer.is_in_quotation_marks { "’" } else { "”" }, scope);
            }
            self.lines.inline_tag(end_tag);
            if let Some(href) = element.attribute("href").filter(|_| tag == "a") {
                let label = parse_link(href, self.base_url.as_ref()).map(|url| link_target(&url));
                self.lines.end_link(href, label.as_deref().unwrap_or_default());
            }
            if is_block {
                self.lines.block_tag("</div>");
            }
        }
    }

    /// Returns the end tag.
    fn start_inline(&mut self, dom: &Dom, id: usize, element: &Element, outer: Scope) -> &'static str {
        let [start_tag, end_tag] = match element.tag() {
            "a" => return self.start_link(dom, id, element),
            "b" | "strong" | "th" => ["<b>", "</b>"],
            "cite" | "em" | "i" => ["<i>", "</i>"],
            "ins" | "u" => ["<u>", "</u>"],
            "sub" if !outer.is_in_script => ["<sub>", "</sub>"],
            "sup" if !outer.is_in_script => ["<sup>", "</sup>"],
            _ => return "",
        };
        self.lines.inline_tag(start_tag);
        end_tag
    }

    /// The page labels a link with its target, unless its text begins with that.
    fn start_link(&mut self, dom: &Dom, id: usize, element: &Element) -> &'static str {
        let Some(url) = element.attribute("href").and_then(|href| parse_link(href, self.base_url.as_ref()))
        else {
            return "";
        };
        let (target, text) = (link_target(&url), dom.text(id));
        let address = text.trim().trim_start_matches("https://").trim_start_matches("http://");
        let label = (address.split('/').next() != Some(target.as_str())).then_some(&target);
        let link =
            html! { a href=(url.as_str()) data-to=[label] target="_blank" rel="noopener noreferrer" {} };
        self.lines.inline_tag(link.0.trim_end_matches("</a>"));
        "</a>"
    }

    /// Writes what an element shows before its children.
    fn write_own_content(&mut self, element: &Element, outer: Scope, scope: Scope) {
        match element.tag() {
            "br" => self.lines.break_line(),
            "hr" => self.lines.rule(),
            "img" => self.write_picture(element),
            "input" => self.write_text(input_text(element), scope),
            "option" => {
                self.write_text(if element.attribute("selected").is_some() { "☑ " } else { "☐ " }, scope)
            }
            "q" => self.write_text(if outer.is_in_quotation_marks { "‘" } else { "“" }, scope),
            "blockquote" if scope.quotation_level > MAX_QUOTATION_LEVEL => self.write_text("> ", scope),
            tag if is_in_word_list(EMBEDDED, tag) => self.lines.placeholder(&Markup::default(), tag),
            _ => {}
        }
    }

    /// A court is shown the description instead of the picture, so the recipient gets both.
    fn write_picture(&mut self, element: &Element) {
        let url = element.picture_url().and_then(|url| self.resources.resolve_picture(url));
        let (width, description) = (integer(element, "width"), element.attribute("alt").unwrap_or_default());
        self.check_for_extracted_text(description);
        let picture = html! { @if let Some(url) = url { img src=(url) width=[width] alt=""; } };
        self.lines.placeholder(&picture, description);
    }

    fn write_text(&mut self, text: &str, scope: Scope) {
        self.check_for_extracted_text(text);
        let is_struck = scope.is_struck && !text.trim().is_empty();
        self.lines.inline_tag(if is_struck { "<s>" } else { "" });
        self.lines.text(text, scope.is_preformatted);
        self.lines.inline_tag(if is_struck { "</s>" } else { "" });
    }

    /// Text that imitates a `data:` URL in CSS has become a download.
    fn check_for_extracted_text(&mut self, text: &str) {
        if text.contains(data_urls::URL_SUFFIX) {
            self.resources.record_omission(OmittedContent::Wrapper);
        }
    }
}

fn is_shown(element: &Element, scope: Scope) -> bool {
    let tag = element.tag();
    // Older parsers, such as the verification page's, ignore these tags in a `select`, and keep their text.
    let is_text = element.name.ns == ns!(mathml) || scope.is_in_select && matches!(tag, "style" | "title");
    let is_office_settings = scope.is_in_comment && tag == "xml";
    !is_office_settings && (is_text || !is_in_word_list(INVISIBLE, tag))
}

fn block_tags(element: &Element, scope: Scope) -> Option<[&'static str; 2]> {
    let start_tag = match element.tag() {
        "blockquote" if scope.quotation_level <= MAX_QUOTATION_LEVEL => {
            return Some(["<blockquote dir=\"auto\">", "</blockquote>"]);
        }
        "h1" | "h2" | "h3" | "h4" | "h5" | "h6" => "<div class=\"paragraph headline\">",
        tag if is_in_word_list(PREFORMATTED, tag) => "<div class=\"paragraph monospace\">",
        "p" if !lacks_margins(element) => "<div class=\"paragraph\">",
        "blockquote" | "hr" | "p" => "<div>",
        tag if is_in_word_list(BLOCKS, tag) => "<div>",
        _ => return None,
    };
    Some([start_tag, "</div>"])
}

/// Outlook writes each line as a paragraph without margins, and empty paragraphs between them.
fn lacks_margins(paragraph: &Element) -> bool {
    paragraph.attribute("class").is_some_and(|class| class.contains("Mso"))
}

fn input_text(input: &Element) -> &str {
    let kind = input.attribute("type").unwrap_or_default().to_ascii_lowercase();
    match (kind.as_str(), input.attribute("checked").is_some()) {
        ("checkbox" | "radio", true) => "☑",
        ("checkbox" | "radio", false) => "☐",
        ("hidden" | "password", _) => "",
        _ => input.attribute("value").unwrap_or_default(),
    }
}
