//! Writes the elements and attributes that the table allows. `sheetStyle` in the table explains the `x-` marks.

use html5ever::ns;
use url::Url;

use super::blocks::BlockCounter;
use super::dom::{Dom, Element, NodeData};
use super::outline::Outline;
use super::rules::{RULES, SHEET_STYLE, SymbolFont};
use super::selectors::written_tag;
use super::styles::{self, Statement, StyleFilter};
use super::{declarations, frame, media, text};
use crate::mail_viewer::OmittedContent;
use crate::mail_viewer::images_and_links::ImageAndLinkResolver;
use crate::mail_viewer::push_html;

/// A longer base would be repeated in every link, and is ignored.
const MAX_BASE_URL_BYTES: usize = 128;
const DIVIDER: &str = "<x-br></x-br>";
/// How each letter's markup starts. The root's marks follow, once they are known.
const ROOT_START: &str = "<m-html";

/// The letter of one HTML part. `None` if it has neither text nor a picture.
pub(super) fn write(
    dom: &Dom,
    styles: &mut StyleFilter,
    blocks: &mut BlockCounter,
    resources: &mut ImageAndLinkResolver<'_>,
) -> Option<String> {
    let outline = Outline::of(dom);
    styles.start_part(&outline);
    let base = dom.find_elements(0, "base").find_map(|(_, base)| base.attribute("href"));
    let mut walker = Walker {
        dom,
        outline: &outline,
        styles,
        blocks,
        resources,
        base_url: base.filter(|url| url.len() <= MAX_BASE_URL_BYTES).and_then(|url| Url::parse(url).ok()),
        has_content: false,
        is_line_empty: true,
        sheet: String::new(),
        ruler: String::new(),
        fallback: String::new(),
    };
    walker.write_document();
    let Walker { styles, has_content, sheet, ruler, fallback, .. } = walker;
    let mut css = String::new();
    for (id, style) in dom.find_elements(0, "style") {
        if style.name.ns == ns!(html) && media::holds(style.attribute("media").unwrap_or_default()) {
            css.push_str(&styles.sheet(&dom.text(id), &outline));
        }
    }
    let flowing = if styles.needs_sheet { "" } else { " x-flowing" };
    let positioned = if styles.is_positioned { " x-positioned" } else { "" };
    // No end tag of the sender's can close the template, or an element around it.
    let host = |markup: &str, fallback: &str| {
        format!(
            "<div><template shadowrootmode=\"open\"><style>{}</style><style>{css}</style>\
             {ROOT_START} x-root{flowing}{positioned}{}</template>{fallback}</div>",
            *SHEET_STYLE,
            markup.strip_prefix(ROOT_START).unwrap_or_default(),
        )
    };
    has_content
        .then(|| frame(!styles.needs_sheet, &host(&ruler, ""), &host(&sheet, &format!("<p>{fallback}</p>"))))
}

struct Walker<'a, 'b> {
    dom: &'a Dom,
    outline: &'a Outline,
    styles: &'a mut StyleFilter,
    blocks: &'a mut BlockCounter,
    resources: &'a mut ImageAndLinkResolver<'b>,
    base_url: Option<Url>,
    has_content: bool,
    /// Whether no word has followed the last block or `<br>`.
    is_line_empty: bool,
    sheet: String,
    /// The same markup without the pictures' data.
    ruler: String,
    /// The text without tags, for a browser that lacks declarative shadow roots.
    fallback: String,
}

enum Step<'a> {
    Node(usize, Option<&'static SymbolFont>),
    End { element: &'a Element, tag: String, outer_length: usize, is_own_block: bool },
}

impl Walker<'_, '_> {
    fn write_document(&mut self) {
        let dom = self.dom;
        let mut steps = vec![Step::Node(0, None)];
        while let Some(step) = steps.pop() {
            let (id, mut font) = match step {
                Step::Node(id, font) => (id, font),
                Step::End { element, tag, outer_length, is_own_block } => {
                    self.write_end_tag(element, &tag);
                    // A divider within the element does not end the block around it.
                    self.blocks.resume(outer_length.max(if is_own_block { 0 } else { self.blocks.length() }));
                    continue;
                }
            };
            let Some(node) = dom.node(id) else { continue };
            match &node.data {
                NodeData::Document => {}
                NodeData::Text(text) => match font {
                    Some(font) => self.write_text(&text::to_unicode(text, font)),
                    None => self.write_text(text),
                },
                NodeData::Element(element) => {
                    self.record_omission(element);
                    if RULES.elements.dropped_with_content.has(element.tag()) {
                        continue;
                    }
                    if element.tag() == "br" && !self.is_line_empty && self.blocks.divides_at_break() {
                        self.write(DIVIDER);
                        self.end_line();
                        continue;
                    }
                    let statements = own_styles(element);
                    font = symbol_font(&statements, font);
                    let outer_length = self.blocks.length();
                    let is_own_block = self.blocks.enter(element.tag());
                    let tag = self.write_start_tag(id, element, &statements, is_own_block);
                    let text = replacement_text(dom, id, element).filter(|_| tag != "img");
                    steps.push(Step::End { element, tag, outer_length, is_own_block });
                    if let Some(text) = text {
                        self.write_text(&text);
                        continue;
                    }
                }
            }
            steps.extend(node.children.iter().rev().map(|child| Step::Node(*child, font)));
        }
    }

    fn write(&mut self, markup: &str) {
        self.sheet.push_str(markup);
        self.ruler.push_str(markup);
    }

    fn write_text(&mut self, text: &str) {
        self.has_content |= text.chars().any(|letter| !letter.is_ascii_whitespace() && letter != '\u{a0}');
        // The white space between elements must not get a divider.
        if text.trim_ascii().is_empty() {
            self.write(text);
            return;
        }
        for (index, piece) in self.blocks.split(text, RULES.limits.block_at_newline).iter().enumerate() {
            if index > 0 {
                self.write(DIVIDER);
                self.end_line();
            }
            self.write(&text::markup(piece));
            push_html(&mut self.fallback, *piece);
            self.fallback.push(' ');
            self.is_line_empty = false;
        }
    }

    fn end_line(&mut self) {
        if !std::mem::replace(&mut self.is_line_empty, true) {
            self.fallback.push_str("</p><p>");
        }
    }

    fn write_end_tag(&mut self, element: &Element, tag: &str) {
        if tag == "br" || RULES.elements.blocks.has(element.tag()) && !matches!(tag, "td" | "th") {
            self.end_line();
        }
        if !RULES.elements.without_end_tag.has(tag) {
            self.write(&format!("</{tag}>"));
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
        element: &Element,
        statements: &[Statement],
        is_own_block: bool,
    ) -> String {
        let attribute = |name| element.attribute(name).unwrap_or_default().trim_ascii();
        let picture_url = element.picture_url().filter(|_| element.tag() == "img");
        let picture = picture_url.and_then(|url| self.resources.resolve_picture(url));
        let tag = match element.tag() {
            _ if element.name.ns != ns!(html) => "span".to_owned(),
            "img" if picture.is_none() && !attribute("alt").is_empty() => "m-img".to_owned(),
            tag => written_tag(tag),
        };
        self.write(&format!("<{tag}"));
        if tag == "img" {
            self.write_picture(element, picture.as_deref());
        }
        if let Some(href) = element.attribute("href").filter(|_| tag == "a") {
            self.write_link(href.trim_ascii());
        }
        for attribute in &element.attributes {
            let (name, value) = (&*attribute.name.local, &*attribute.value);
            if value.len() <= RULES.limits.attribute_bytes && RULES.patterns.attribute.is_match(name) {
                self.write_attribute(name, value);
            }
        }
        let shape = self.outline.shape(id);
        let is_aligned = matches!(attribute("align").to_ascii_lowercase().as_str(), "left" | "right");
        self.styles.needs_sheet |= tag == "table" && is_aligned && shape.may_be_column;
        let mut style = self.styles.attribute(statements, shape.may_be_column);
        let is_wide = matches!(tag.as_str(), "table" | "td" | "th" | "img" | "hr")
            && RULES.patterns.wide_attribute.is_match(attribute("width"));
        if is_wide {
            style.extend(["--fp-width:", attribute("width").get(..3).unwrap_or_default(), "px"]);
        }
        if !style.is_empty() {
            self.write_attribute("style", &style);
        }
        for (mark, applies) in [
            (" hidden", element.tag() == "dialog" && element.attribute("open").is_none()),
            (" x-block", is_own_block),
            (" x-columns", tag == "table" && shape.has_columns),
            (" x-deep", shape.levels >= RULES.limits.levels_in_grid),
            (" x-wide", is_wide),
        ] {
            if applies {
                self.write(mark);
            }
        }
        // Parsers drop the first line break of a `<pre>`.
        self.write(if tag == "pre" { ">\n" } else { ">" });
        tag
    }

    /// A missing picture keeps its room, which may be all that parts two figures.
    fn write_picture(&mut self, element: &Element, url: Option<&str>) {
        let blanks = &RULES.blank_pictures;
        let Some(url) = url else {
            self.write(&format!(" src=\"{}\" x-missing", blanks.small));
            return;
        };
        self.has_content = true;
        let blank = if element.attribute("width").is_some() { &blanks.small } else { &blanks.large };
        self.sheet.extend([" src=\"", url, "\""]);
        self.ruler.extend([" src=\"", blank, "\""]);
        // A browser would draw `alt` in place of a damaged picture, and clip it.
        self.write_attribute("aria-label", element.attribute("alt").unwrap_or_default());
    }

    fn write_link(&mut self, href: &str) {
        let Ok(url) = Url::options().base_url(self.base_url.as_ref()).parse(href) else { return };
        // URL parsers differ in what they escape, so an absolute URL stays as it is.
        let Some(href) = [href, url.as_str()].into_iter().find(|url| RULES.patterns.link.is_match(url))
        else {
            return;
        };
        self.write_attribute("href", href);
        self.write(" target=\"_blank\" rel=\"noopener noreferrer\"");
        self.resources.record_link(&url);
    }

    fn write_attribute(&mut self, name: &str, value: &str) {
        let mut markup = format!(" {name}=\"");
        push_html(&mut markup, value);
        markup.push('"');
        self.write(&markup);
    }
}

/// The attributes that stand for a background or a font, and then the `style` attribute.
fn own_styles(element: &Element) -> Vec<Statement> {
    let sources = [("bgcolor", "background:"), ("face", "font-family:"), ("style", "")];
    let css = sources.iter().filter_map(|(name, start)| Some(format!("{start}{}", element.attribute(name)?)));
    css.flat_map(|css| styles::split(&css)).collect()
}

fn symbol_font(
    statements: &[Statement],
    inherited: Option<&'static SymbolFont>,
) -> Option<&'static SymbolFont> {
    let fonts = statements.iter().rev().filter(|statement| statement.text.starts_with(['f', 'F']));
    let mut fonts = fonts.filter_map(|statement| declarations::split(&statement.text));
    let Some((_, value, _)) =
        fonts.find(|(property, ..)| matches!(property.as_str(), "font" | "font-family"))
    else {
        return inherited;
    };
    RULES
        .symbol_fonts
        .get(value.to_ascii_lowercase().split(',').next()?.replace(['"', '\''], "").trim_ascii())
}

/// The text that stands for a form control, or for a picture that is not drawn.
fn replacement_text(dom: &Dom, id: usize, element: &Element) -> Option<String> {
    let attribute = |name| element.attribute(name).unwrap_or_default();
    Some(match element.tag() {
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
