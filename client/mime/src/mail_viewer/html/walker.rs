//! Writes the elements and attributes that the table allows.

use std::collections::HashMap;

use html5ever::ns;
use url::Url;

use super::blocks::{Block, Placement};
use super::dom::{Dom, Element, NodeData};
use super::merged_cells::{Span, limit_spans};
use super::rules::{RULES, SymbolFont};
use super::styles::{Declaration, SelectorTargets, StyleFilter, parse_declarations, tag_class};
use super::text;
use crate::mail_viewer::OmittedContent;
use crate::mail_viewer::images_and_links::ImageAndLinkResolver;
use crate::mail_viewer::push_html;

/// A longer base would be repeated in every link, and is ignored.
const MAX_BASE_URL_BYTES: usize = 128;
/// A hidden or moved cell would shift the others under a merged one.
const PINNED_STYLE: &str = "display:revert!important;vertical-align:top!important";
const DIVIDER: &str = "<data class=\"divider\"></data>";

/// The letter of one HTML part. `None` if it has neither text nor a picture.
pub(super) fn write(
    dom: &Dom,
    part_number: usize,
    styles: &mut StyleFilter,
    resources: &mut ImageAndLinkResolver<'_>,
) -> Option<String> {
    let base = dom.find_elements(0, "base").find_map(|(_, base)| base.attribute("href"));
    let mut walker = Walker {
        dom,
        styles,
        resources,
        base_url: base.filter(|url| url.len() <= MAX_BASE_URL_BYTES).and_then(|url| Url::parse(url).ok()),
        spans: HashMap::new(),
        targets: SelectorTargets::default(),
        block: Block::default(),
        has_content: false,
        out: String::new(),
    };
    walker.write_document();
    let Walker { styles, targets, has_content, out, .. } = walker;
    let scope = format!(".letter .p{part_number}");
    let mut sheets = String::new();
    for (id, style) in dom.find_elements(0, "style") {
        let media = style.attribute("media").unwrap_or_default();
        if style.name.ns == ns!(html) && RULES.patterns.screen_media.is_match(media) {
            sheets.push_str(&styles.sheet(&dom.text(id), &scope, &targets));
        }
    }
    // No end tag of the sender's can close an article or a section, since neither is kept.
    has_content.then(|| {
        format!(
            "<article class=\"letter\"><style>{sheets}</style><section class=\"p{part_number}\">{out}</section></article>"
        )
    })
}

struct Walker<'a, 'b> {
    dom: &'a Dom,
    styles: &'a mut StyleFilter,
    resources: &'a mut ImageAndLinkResolver<'b>,
    base_url: Option<Url>,
    spans: HashMap<usize, Span>,
    targets: SelectorTargets,
    block: Block,
    has_content: bool,
    out: String,
}

enum Step<'a> {
    Node(usize, Option<&'static SymbolFont>),
    /// With the block around the element.
    EndTag(&'a str, Block),
}

impl<'a> Walker<'a, '_> {
    fn write_document(&mut self) {
        let dom = self.dom;
        let mut steps = vec![Step::Node(0, None)];
        while let Some(step) = steps.pop() {
            let (id, mut font) = match step {
                Step::Node(id, font) => (id, font),
                Step::EndTag(tag, outer_block) => {
                    self.write_end_tag(tag, outer_block);
                    continue;
                }
            };
            let Some(node) = dom.node(id) else { continue };
            match &node.data {
                NodeData::Document => {}
                NodeData::Text(text) => self.write_text(text, font),
                NodeData::Element(element) => {
                    self.record_omission(element);
                    if RULES.elements.dropped_with_content.has(element.tag()) {
                        continue;
                    }
                    let declarations = own_declarations(element);
                    font = symbol_font(&declarations, font);
                    let (tag, placement) = self.write_start_tag(id, element, &declarations);
                    steps.push(Step::EndTag(tag, self.block));
                    self.block =
                        if is_never_inline(tag) { Block::default() } else { self.block.enter(placement) };
                    if let Some(text) = replacement_text(dom, id, element).filter(|_| tag != "img") {
                        self.write_text(&text, None);
                        continue;
                    }
                }
            }
            steps.extend(node.children.iter().rev().map(|child| Step::Node(*child, font)));
        }
    }

    fn write_text(&mut self, text: &str, font: Option<&SymbolFont>) {
        self.has_content |= text.chars().any(|letter| !letter.is_ascii_whitespace() && letter != '\u{a0}');
        if !text.trim_ascii().is_empty() && self.block.add_node(Placement::Inline) {
            self.out.push_str(DIVIDER);
        }
        for (index, piece) in self.block.split(text, RULES.limits.block_at_newline).iter().enumerate() {
            if index > 0 {
                self.out.push_str(DIVIDER);
            }
            text::write(piece, font, &mut self.out);
        }
    }

    fn write_end_tag(&mut self, tag: &str, outer_block: Block) {
        let content = std::mem::replace(&mut self.block, outer_block);
        let inline_content = if is_never_inline(tag) { Block::default() } else { content };
        self.block.add_content(inline_content, tag == "br" || RULES.elements.blocks.has(tag));
        if !RULES.elements.without_end_tag.has(tag) {
            self.out.extend(["</", tag, ">"]);
        }
    }

    fn record_omission(&mut self, element: &Element) {
        self.resources.record_omission(match element.tag() {
            "svg" => OmittedContent::Pictures,
            "math" => OmittedContent::Styles,
            "applet" | "audio" | "canvas" | "embed" | "form" | "frameset" | "iframe" | "object" | "video" => {
                OmittedContent::Embedded
            }
            _ => return,
        });
    }

    /// Returns the tag that the element has become.
    fn write_start_tag(
        &mut self,
        id: usize,
        element: &'a Element,
        declarations: &[Declaration],
    ) -> (&'a str, Placement) {
        let picture_url = element.picture_url().filter(|_| element.tag() == "img");
        let picture = picture_url.and_then(|url| self.resources.resolve_picture(url));
        let tag = match element.tag() {
            _ if element.name.ns != ns!(html) => "span",
            "img" if picture.is_none() => "span",
            tag if RULES.elements.kept.has(tag) => tag,
            tag if RULES.elements.written_as_div.has(tag) => "div",
            _ => "span",
        };
        if matches!(tag, "thead" | "tbody" | "tfoot") {
            self.spans.extend(limit_spans(self.dom, id));
        }
        let span = self.spans.remove(&id);
        let mut style = self.styles.declarations(declarations, !RULES.elements.table_parts.has(tag));
        if span.is_some() {
            style.extend([if style.is_empty() { "" } else { ";" }, PINNED_STYLE]);
        }
        let placement = placement(element, tag, &style);
        if !RULES.elements.table_parts.has(tag) && self.block.add_node(placement) {
            self.out.push_str(DIVIDER);
        }
        // A float within a word would be laid over it.
        if style.contains("float:") || matches!(tag, "table" | "img") && element.attribute("align").is_some()
        {
            self.out.push_str("<wbr>");
        }
        self.out.extend(["<", tag]);
        if let Some(url) = picture {
            self.has_content = true;
            self.write_attribute("src", &url);
            // A browser would draw `alt` in place of a damaged picture, and clip it.
            self.write_attribute("aria-label", element.attribute("alt").unwrap_or_default());
        }
        if let Some(href) = element.attribute("href").filter(|_| tag == "a") {
            self.write_link(href.trim_ascii());
        }
        self.write_allowed_attributes(element, span);
        self.write_names(element, tag);
        if !style.is_empty() {
            self.write_attribute("style", &style);
        }
        // Parsers drop the first line break of a `<pre>`.
        self.out.push_str(if tag == "pre" { ">\n" } else { ">" });
        self.targets.element_count += 1;
        (tag, placement)
    }

    fn write_link(&mut self, href: &str) {
        let Ok(url) = Url::options().base_url(self.base_url.as_ref()).parse(href) else { return };
        // URL parsers differ in what they escape, so an absolute URL stays as it is.
        let Some(href) = [href, url.as_str()].into_iter().find(|url| RULES.patterns.link.is_match(url))
        else {
            return;
        };
        self.write_attribute("href", href);
        self.out.push_str(" target=\"_blank\" rel=\"noopener noreferrer\"");
        self.resources.record_link(&url);
    }

    fn write_allowed_attributes(&mut self, element: &Element, span: Option<Span>) {
        for attribute in &element.attributes {
            let (name, value) = (&*attribute.name.local, &*attribute.value);
            match (name, span) {
                _ if !RULES.allows_attribute(name, value) => {}
                ("colspan", Some(span)) => self.write_attribute(name, &span.columns.to_string()),
                ("rowspan", Some(span)) => self.write_attribute(name, &span.rows.to_string()),
                _ => self.write_attribute(name, value),
            }
        }
        if element.tag() == "dialog" && element.attribute("open").is_none() {
            self.out.push_str(" hidden");
        }
    }

    /// Writes classes and ID with a prefix, so that they match nothing of the page.
    fn write_names(&mut self, element: &Element, tag: &str) {
        let is_name = |name: &&str| RULES.patterns.name.is_match(name);
        let mut classes = Vec::from_iter((tag != element.tag()).then(|| tag_class(element.tag())));
        for class in element.attribute("class").unwrap_or_default().split_ascii_whitespace().filter(is_name) {
            classes.push(format!("m-{class}"));
            self.targets.names.insert(format!(".{class}"));
        }
        if !classes.is_empty() {
            self.write_attribute("class", &classes.join(" "));
        }
        if let Some(id) = element.attribute("id").filter(is_name) {
            self.write_attribute("id", &format!("m-{id}"));
            self.targets.names.insert(format!("#{id}"));
        }
    }

    fn write_attribute(&mut self, name: &str, value: &str) {
        self.out.extend([" ", name, "=\""]);
        push_html(&mut self.out, value);
        self.out.push('"');
    }
}

fn placement(element: &Element, tag: &str, style: &str) -> Placement {
    let side = element.attribute("align").unwrap_or_default().to_ascii_lowercase();
    if style.contains("float:") || tag == "img" && matches!(side.as_str(), "left" | "right") {
        Placement::Float
    } else if RULES.elements.blocks.has(tag) {
        Placement::OwnLine
    } else {
        Placement::Inline
    }
}

fn is_never_inline(tag: &str) -> bool {
    tag == "table" || RULES.elements.table_parts.has(tag)
}

/// The attributes that stand for styles, and then the `style` attribute.
fn own_declarations(element: &Element) -> Vec<Declaration> {
    let mut css = String::new();
    for attribute in &element.attributes {
        if let Some(property) = RULES.attributes_as_styles.get(&*attribute.name.local) {
            css.extend([property.as_str(), ":", &*attribute.value, ";"]);
        }
    }
    parse_declarations(&(css + element.attribute("style").unwrap_or_default()))
}

fn symbol_font(
    declarations: &[Declaration],
    inherited: Option<&'static SymbolFont>,
) -> Option<&'static SymbolFont> {
    let Some(font) = declarations.iter().rfind(|one| matches!(one.property.as_str(), "font" | "font-family"))
    else {
        return inherited;
    };
    RULES.symbol_fonts.get(font.value.split(',').next()?.replace(['"', '\''], "").trim_ascii())
}

/// The text that stands for a form control, or for a picture that is not drawn.
fn replacement_text(dom: &Dom, id: usize, element: &Element) -> Option<String> {
    let attribute = |name| element.attribute(name).unwrap_or_default();
    Some(match element.tag() {
        "img" if attribute("alt").trim_ascii().is_empty() => String::new(),
        "img" => format!("[{}]", attribute("alt").trim_ascii()),
        "input" => match attribute("type").to_ascii_lowercase().as_str() {
            "checkbox" | "radio" => if element.attribute("checked").is_some() { "☑" } else { "☐" }.to_owned(),
            "hidden" | "password" => String::new(),
            _ => attribute("value").to_owned(),
        },
        "x-select" => {
            let options = || dom.find_elements(id, "option");
            let selected = options().find(|(_, option)| option.attribute("selected").is_some());
            selected.or_else(|| options().next()).map(|(id, _)| dom.text(id)).unwrap_or_default()
        }
        _ => return None,
    })
}
