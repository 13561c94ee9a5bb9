//! Writes the allowed elements and attributes of a parsed document.

use std::borrow::Cow;

use html5ever::ns;
use maud::Render as _;
use url::Url;

use super::allowlist::sanitized_element_name;
use super::css::{CONTRAST_BACKDROP, CssSanitizer};
use super::dark_background::DarkBackgroundDetector;
use super::dom::{Dom, Element, NodeData};
use crate::mail_viewer::OmittedContent;
use crate::mail_viewer::images_and_links::ImageAndLinkResolver;

const VOID_ELEMENTS: [&str; 5] = ["br", "col", "hr", "img", "wbr"];
/// Elements that a mail client does not show either.
const INVISIBLE_ELEMENTS: &str =
    "area base datalist link meta noembed noframes param script source style template title track";
const EMBEDDING_ELEMENTS: &str = "applet audio embed frame frameset iframe video";
/// Attributes that are copied as they are, and `aria-*` and `data-*` for the sake of selectors.
const ALLOWED_ATTRIBUTES: &str = "class align alt bgcolor border bordercolor cellpadding cellspacing clear color \
    colspan dir face frame height hidden hspace id lang name noshade nowrap open reversed role rowspan rules scope \
    size span start type valign value vspace width";
/// Attributes that `text.css` relies on.
const RESERVED_ATTRIBUTES: [&str; 3] = ["data-number", "data-part", "data-to"];
const ALLOWED_LINK_SCHEMES: [&str; 4] = ["http", "https", "mailto", "tel"];
/// Cells with more nodes or characters are not taken for a number.
const MAX_NUMERIC_CELL_SIZE: usize = 32;

/// Returns the start tag of the root element, the style sheets and the body. If the mail's text has several parts,
/// `scoped_part_index` confines the selectors to this one.
pub(super) fn write(
    dom: &Dom,
    scoped_part_index: Option<usize>,
    resources: &mut ImageAndLinkResolver<'_>,
) -> [String; 3] {
    let mut writer = Writer {
        dom,
        css: CssSanitizer {
            resources,
            scoped_part_index,
            dark_background_detector: DarkBackgroundDetector::default(),
        },
        base_url: base_url(dom),
        out: String::new(),
    };
    let [root_tag, body_tag] =
        if scoped_part_index.is_some() { ["mail-html", "mail-body"] } else { ["html", "body"] };
    if let Some((id, root)) = dom.find_elements(0, "html").next() {
        writer.write_start_tag(root_tag, id, root);
    }
    let root = std::mem::take(&mut writer.out);
    let body = dom.find_elements(0, "body").next();
    writer.write_style_sheets(body_tag, body.map(|(_, body)| body));
    let mut styles = std::mem::take(&mut writer.out);
    match body {
        Some((id, body)) => {
            writer.write_start_tag(body_tag, id, body);
            writer.write_children(id);
            writer.out.extend(["</", body_tag, ">"]);
        }
        // A frameset.
        None => writer.record_omission(OmittedContent::Embedded),
    }
    if writer.css.dark_background_detector.are_all_dark() {
        let scope = writer.css.selector_prefix();
        let defaults = format!("{scope}{root_tag}{{color:#fff}}{scope}a[href]{{color:#8ab8ff}}");
        styles.insert_str(0, &format!("<style>@layer{{{defaults}}}</style>"));
    }
    [root, styles, writer.out]
}

pub(super) fn is_in_word_list(list: &str, name: &str) -> bool {
    list.split(' ').any(|entry| entry == name)
}

struct Writer<'a, 'b> {
    dom: &'a Dom,
    css: CssSanitizer<'a, 'b>,
    base_url: Option<Url>,
    out: String,
}

enum Step<'a> {
    Node(usize),
    EndTag(Cow<'a, str>),
}

impl<'a> Writer<'a, '_> {
    fn write_style_sheets(&mut self, body_tag: &str, body: Option<&Element>) {
        // The body's colors become rules, since the element is not always a real `<body>`.
        let colors = [
            ("bgcolor", body_tag, "background-color"),
            ("text", body_tag, "color"),
            ("link", "a[href]", "color"),
        ];
        for (attribute, selector, property) in colors {
            let Some(color) = body.and_then(|body| body.attribute(attribute)).map(str::trim) else {
                continue;
            };
            let is_hex = color.bytes().all(|byte| byte.is_ascii_hexdigit());
            let declaration = self
                .css
                .sanitize_inline(&format!("{property}:{}{color}", if is_hex { "#" } else { "" }), false);
            let scope = self.css.selector_prefix();
            self.write_style(&format!(":where({scope}{selector}){{{}}}", declaration.replace('<', "")));
        }
        let dom = self.dom;
        for (id, style) in dom.find_elements(0, "style") {
            // Only direct text: in SVG, `<style>` elements can nest.
            let children = dom.node(id).into_iter().flat_map(|node| &node.children);
            let sheet: String = children.filter_map(|child| dom.node(*child)?.text()).collect();
            let sheet = self.css.sanitize_sheet(&sheet, style.attribute("media"));
            self.write_style(&sheet);
        }
        let is_sheet = |rel: &str| rel.to_ascii_lowercase().contains("stylesheet");
        if dom.find_elements(0, "link").any(|(_, link)| link.attribute("rel").is_some_and(is_sheet)) {
            self.record_omission(OmittedContent::Styles);
        }
    }

    fn write_style(&mut self, sheet: &str) {
        if !sheet.is_empty() {
            self.out.extend(["<style>", sheet, "</style>"]);
        }
    }

    /// Writes all that is below a node.
    fn write_children(&mut self, id: usize) {
        let dom = self.dom;
        let children = |id| {
            dom.node(id).into_iter().flat_map(|node| node.children.iter().rev().copied().map(Step::Node))
        };
        let mut steps: Vec<Step<'a>> = children(id).collect();
        while let Some(step) = steps.pop() {
            match step {
                Step::EndTag(tag) => self.out.extend(["</", &tag, ">"]),
                Step::Node(id) => match dom.node(id).map(|node| &node.data) {
                    Some(NodeData::Text(text)) => (**text).render_to(&mut self.out),
                    Some(NodeData::Element(element)) => {
                        if let Some(tag) = self.write_element(id, element) {
                            steps.push(Step::EndTag(tag));
                            steps.extend(children(id));
                        }
                    }
                    _ => {}
                },
            }
        }
    }

    /// Writes an element or its replacement. Returns the tag that is left open, if its content is to follow.
    fn write_element(&mut self, id: usize, element: &'a Element) -> Option<Cow<'a, str>> {
        let tag = match element.tag() {
            tag if element.name.ns == ns!(svg) => {
                self.record_omission(if tag == "svg" {
                    OmittedContent::Pictures
                } else {
                    OmittedContent::Embedded
                });
                return None;
            }
            tag if element.name.ns != ns!(html) => {
                // MathML: the symbols are kept, their layout is not.
                self.record_omission(OmittedContent::Styles);
                tag
            }
            tag if is_in_word_list(INVISIBLE_ELEMENTS, tag) => return None,
            tag if is_in_word_list(EMBEDDING_ELEMENTS, tag) => {
                self.record_omission(OmittedContent::Embedded);
                return None;
            }
            "input" | "select" => {
                self.write_form_control(id, element);
                return None;
            }
            tag @ ("form" | "object" | "canvas" | "meter" | "progress") => {
                self.record_omission(OmittedContent::Embedded);
                tag
            }
            "listing" | "plaintext" | "textarea" | "xmp" => "pre",
            tag => tag,
        };
        let tag = sanitized_element_name(tag);
        self.write_start_tag(&tag, id, element);
        if tag == "pre" {
            // Parsers drop the first line break.
            self.out.push('\n');
        }
        Some(tag).filter(|tag| !VOID_ELEMENTS.contains(&&**tag))
    }

    /// Writes the state of a form control as text.
    fn write_form_control(&mut self, id: usize, element: &Element) {
        let kind = element.attribute("type").unwrap_or_default().to_ascii_lowercase();
        let text = match (element.tag(), kind.as_str(), element.attribute("checked").is_some()) {
            ("select", ..) => {
                let options = || self.dom.find_elements(id, "option");
                let selected = options().find(|(_, option)| option.attribute("selected").is_some());
                selected.or_else(|| options().next()).map(|(id, _)| self.dom.text(id)).unwrap_or_default()
            }
            (_, "hidden" | "password", _) => return,
            (_, "checkbox" | "radio", true) => "☑".to_owned(),
            (_, "checkbox" | "radio", false) => "☐".to_owned(),
            _ => element.attribute("value").unwrap_or_default().to_owned(),
        };
        let tag = sanitized_element_name(element.tag());
        self.write_start_tag(&tag, id, element);
        text.render_to(&mut self.out);
        self.out.extend(["</", &tag, ">"]);
    }

    fn write_start_tag(&mut self, tag: &str, id: usize, element: &Element) {
        self.out.extend(["<", tag]);
        let href = element.attribute("href").filter(|_| tag == "a");
        if let Some(url) = href.and_then(|href| parse_link(href, self.base_url.as_ref())) {
            // The label and the title show where the link leads, whatever its text claims.
            let target = link_target(&url);
            self.write_attribute("href", url.as_str());
            self.write_attribute("data-to", &target);
            self.write_attribute("title", &target);
            self.css.resources.record_link(target);
            self.out.push_str(" target=\"_blank\" rel=\"noopener noreferrer\"");
        } else if let Some(href) = href {
            // A link without an allowed target stays a link within the page, since its color may come from `:link`.
            self.write_attribute("href", if href.starts_with('#') { href } else { "#unavailable" });
        }
        for attribute in &element.attributes {
            let name = &*attribute.name.local;
            let is_custom = (name.starts_with("data-") || name.starts_with("aria-"))
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && !RESERVED_ATTRIBUTES.contains(&name);
            if is_custom || is_in_word_list(ALLOWED_ATTRIBUTES, name) {
                self.write_attribute(name, &attribute.value);
            }
        }
        let mut style = if tag == "img" { self.write_image_source(element) } else { String::new() };
        let is_body = element.tag() == "body";
        for value in ["bgcolor", "background"].into_iter().filter_map(|name| element.attribute(name)) {
            self.css.dark_background_detector.add(value, is_body);
        }
        let has_background = matches!(element.tag(), "body" | "table" | "tbody" | "tr" | "td" | "th");
        let background =
            element.attribute("background").filter(|url| has_background && !url.trim().is_empty());
        let background = background.map(|url| self.css.resources.resolve_picture(url));
        if let Some(Some(url)) = &background {
            style.extend(["background-image:url(", url, ");"]);
        }
        style.push_str(&self.css.sanitize_inline(element.attribute("style").unwrap_or_default(), is_body));
        if background == Some(None) {
            style.push_str(CONTRAST_BACKDROP);
        }
        if !style.is_empty() {
            self.write_attribute("style", &style);
        }
        if matches!(tag, "td" | "th") && is_numeric_cell(self.dom, id) {
            self.out.push_str(" data-number");
        }
        self.out.push('>');
    }

    /// Writes the source of an `<img>`, and returns the declarations that scale it on a narrow screen.
    fn write_image_source(&mut self, element: &Element) -> String {
        let Some(url) = element.picture_url().and_then(|url| self.css.resources.resolve_picture(url)) else {
            return String::new();
        };
        self.write_attribute("src", &url);
        let length = |name| element.attribute(name)?.trim_end_matches("px").parse::<u32>().ok();
        match (length("width"), length("height")) {
            (Some(width @ 1..), Some(height @ 1..)) => format!("aspect-ratio:{width}/{height};height:auto;"),
            _ => String::new(),
        }
    }

    fn write_attribute(&mut self, name: &str, value: &str) {
        self.out.extend([" ", name, "=\""]);
        value.render_to(&mut self.out);
        self.out.push('"');
    }

    fn record_omission(&mut self, omission: OmittedContent) {
        self.css.resources.record_omission(omission);
    }
}

/// A long base would be repeated in every link, and is ignored.
pub(super) fn base_url(dom: &Dom) -> Option<Url> {
    let base = dom.find_elements(0, "base").find_map(|(_, base)| Url::parse(base.attribute("href")?).ok());
    base.filter(|base| base.as_str().len() <= 128)
}

/// Parses a URL as a browser does, so that the link leads where its label says.
pub(super) fn parse_link(href: &str, base: Option<&Url>) -> Option<Url> {
    Url::options().base_url(base).parse(href).ok().filter(|url| ALLOWED_LINK_SCHEMES.contains(&url.scheme()))
}

/// The host or address that a link leads to.
pub(super) fn link_target(url: &Url) -> String {
    url.host_str().map_or_else(|| url.path().chars().take(100).collect(), str::to_owned)
}

/// Whether a cell holds an amount, a date or the like, which must not be wrapped at its spaces and hyphens.
pub(super) fn is_numeric_cell(dom: &Dom, cell: usize) -> bool {
    let mut nodes = dom.descendants(cell);
    let texts = nodes.by_ref().take(MAX_NUMERIC_CELL_SIZE).filter_map(|(_, node)| node.text());
    let characters: Vec<char> =
        texts.flat_map(str::split_whitespace).flat_map(str::chars).take(MAX_NUMERIC_CELL_SIZE + 1).collect();
    let digits = characters.iter().filter(|letter| letter.is_numeric()).count();
    nodes.next().is_none()
        && characters.len() <= MAX_NUMERIC_CELL_SIZE
        && digits > 0
        && digits * 3 >= characters.len()
}
