//! The styles that an unstyled text keeps, because its meaning depends on them. None of them can hide a word.
//!
//! This is not a browser's cascade. The verification page applies the same rules, so that the two agree on any input:
//! see `client/verify-page/src/files/styles.ts`.

use std::collections::HashMap;

use html5ever::ns;

use crate::mail_viewer::html::dom::{Dom, Element, NodeData};
use crate::mail_viewer::html::writer::is_in_word_list;

/// Each item of a list repeats a label, so it must be short.
const MAX_LABEL_CHARS: usize = 16;
/// No standard element has a longer name.
const MAX_TAG_BYTES: usize = 16;
/// How many `ol` a selector may have before its tag.
const MAX_LIST_LEVEL: usize = 3;
const BLOCK_DISPLAYS: &str = "block flex grid list-item table table-cell table-row";
const LATIN: &str = "abcdefghijklmnopqrstuvwxyz";
const LATIN_CAPITALS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
const GREEK: &str = "αβγδεζηθικλμνξοπρστυφχψω";
#[rustfmt::skip]
const ROMAN_DIGITS: [(&str, i64); 13] = [
    ("m", 1000), ("cm", 900), ("d", 500), ("cd", 400), ("c", 100), ("xc", 90), ("l", 50), ("xl", 40), ("x", 10),
    ("ix", 9), ("v", 5), ("iv", 4), ("i", 1),
];

#[derive(Clone, Default)]
pub(super) struct TextStyle {
    pub(super) is_struck: Option<bool>,
    pub(super) is_preformatted: Option<bool>,
    pub(super) is_block: Option<bool>,
    pub(super) list_style: Option<ListStyle>,
}

#[derive(Clone)]
pub(super) enum ListStyle {
    Bullet,
    Decimal,
    TwoDigits,
    Alphabetic(&'static str),
    LowerRoman,
    UpperRoman,
    Fixed(String),
}

pub(super) struct StyleRules {
    styles_by_selector: HashMap<String, TextStyle>,
}

impl StyleRules {
    pub(super) fn of(dom: &Dom) -> Self {
        let mut rules = Self { styles_by_selector: HashMap::new() };
        let mut pending_ids = vec![0];
        while let Some(node) = pending_ids.pop().and_then(|id| dom.node(id)) {
            if let NodeData::Element(element) = &node.data {
                if element.tag() == "style" {
                    let texts = node.children.iter().filter_map(|child| dom.node(*child)?.text());
                    rules.add_sheet(&texts.collect::<String>());
                } else if element.name.ns == ns!(html) && matches!(element.tag(), "select" | "template") {
                    continue;
                }
            }
            pending_ids.extend(node.children.iter().rev());
        }
        rules
    }

    fn add_sheet(&mut self, sheet: &str) {
        for rule in sheet.split('}') {
            let mut pieces = rule.rsplit('{');
            let style = TextStyle::parse(pieces.next().unwrap_or_default());
            let prelude = pieces.next().unwrap_or_default();
            let selectors = prelude.rsplit("*/").next().and_then(|rest| rest.rsplit("<!--").next());
            for selector in selectors.unwrap_or_default().split(',') {
                self.styles_by_selector.entry(single_spaced(selector)).or_default().apply(&style);
            }
        }
    }

    /// Only selectors of the forms `tag`, `ol ol tag`, `.class`, `tag.class` and `#id` apply.
    pub(super) fn style_of(&self, element: &Element, ordered_list_level: usize) -> TextStyle {
        let (tag, mut style) = (element.tag(), TextStyle::default());
        if matches!(tag, "ol" | "li") {
            style.list_style = element.attribute("type").and_then(ListStyle::from_type);
        }
        let classes = element.attribute("class").unwrap_or_default().split_ascii_whitespace();
        let selectors = (0..=ordered_list_level.min(MAX_LIST_LEVEL))
            .map(|level| "ol ".repeat(level) + tag)
            .chain(classes.clone().map(|class| format!(".{class}")))
            .chain(classes.filter(|_| tag.len() <= MAX_TAG_BYTES).map(|class| format!("{tag}.{class}")))
            .chain(element.attribute("id").filter(|id| !id.is_empty()).map(|id| format!("#{id}")));
        for rule in selectors.filter_map(|selector| self.styles_by_selector.get(&selector)) {
            style.apply(rule);
        }
        style.apply(&TextStyle::parse(element.attribute("style").unwrap_or_default()));
        style
    }
}

impl TextStyle {
    fn parse(declarations: &str) -> Self {
        let mut style = Self::default();
        for declaration in declarations.split(';') {
            let mut pieces = declaration.split([':', '!']).map(single_spaced);
            let (property, value) = (pieces.next().unwrap_or_default(), pieces.next().unwrap_or_default());
            let lowercase_value = value.to_ascii_lowercase();
            let mut keywords = lowercase_value.split(' ');
            match property.to_ascii_lowercase().as_str() {
                "text-decoration" | "text-decoration-line" => {
                    style.is_struck = Some(keywords.any(|keyword| keyword == "line-through"));
                }
                "white-space" => {
                    style.is_preformatted = Some(keywords.any(|keyword| keyword.starts_with("pre")))
                }
                "display" => {
                    style.is_block = Some(keywords.any(|keyword| is_in_word_list(BLOCK_DISPLAYS, keyword)))
                }
                "list-style" | "list-style-type" => {
                    let list_style =
                        ListStyle::from_string(&value).or(keywords.find_map(ListStyle::from_keyword));
                    style.list_style = list_style.or(style.list_style);
                }
                _ => {}
            }
        }
        style
    }

    fn apply(&mut self, later: &Self) {
        self.is_struck = later.is_struck.or(self.is_struck);
        self.is_preformatted = later.is_preformatted.or(self.is_preformatted);
        self.is_block = later.is_block.or(self.is_block);
        self.list_style = later.list_style.clone().or(self.list_style.take());
    }
}

impl ListStyle {
    fn from_type(attribute: &str) -> Option<Self> {
        Self::from_keyword(match attribute {
            "1" => "decimal",
            "a" => "lower-alpha",
            "A" => "upper-alpha",
            "i" => "lower-roman",
            "I" => "upper-roman",
            _ => return None,
        })
    }

    fn from_keyword(keyword: &str) -> Option<Self> {
        Some(match keyword {
            "none" => Self::Fixed(String::new()),
            "disc" | "circle" | "square" => Self::Bullet,
            "decimal" => Self::Decimal,
            "decimal-leading-zero" => Self::TwoDigits,
            "lower-alpha" | "lower-latin" => Self::Alphabetic(LATIN),
            "upper-alpha" | "upper-latin" => Self::Alphabetic(LATIN_CAPITALS),
            "lower-greek" => Self::Alphabetic(GREEK),
            "lower-roman" => Self::LowerRoman,
            "upper-roman" => Self::UpperRoman,
            _ => return None,
        })
    }

    /// Outlook on the web writes a label such as "a) " as a string.
    fn from_string(value: &str) -> Option<Self> {
        let label =
            ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote))?;
        (label.chars().count() <= MAX_LABEL_CHARS).then(|| Self::Fixed(label.trim().to_owned()))
    }

    /// A letter refers to its clauses by their labels, so these are the ones that a browser shows.
    pub(super) fn label(&self, number: i64) -> String {
        let counter = match self {
            Self::Fixed(label) => return label.clone(),
            Self::Bullet => return "•".to_owned(),
            _ if !(1..4000).contains(&number) => number.to_string(),
            Self::Decimal => number.to_string(),
            Self::TwoDigits => format!("{number:02}"),
            Self::Alphabetic(alphabet) => alphabetic(number as usize, alphabet),
            Self::LowerRoman => roman(number),
            Self::UpperRoman => roman(number).to_uppercase(),
        };
        counter + "."
    }
}

fn alphabetic(number: usize, alphabet: &str) -> String {
    let (Some(index), base) = (number.checked_sub(1), alphabet.chars().count()) else { return String::new() };
    let mut label = alphabetic(index / base, alphabet);
    label.extend(alphabet.chars().nth(index % base));
    label
}

fn roman(number: i64) -> String {
    let digit = ROMAN_DIGITS.iter().find(|(_, value)| *value <= number);
    digit.map(|(letters, value)| format!("{letters}{}", roman(number - value))).unwrap_or_default()
}

fn single_spaced(text: &str) -> String {
    text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
}

/// The number at the start of an attribute's value.
pub(super) fn integer(element: &Element, name: &str) -> Option<i64> {
    let value = element.attribute(name)?.trim_ascii_start();
    let digits = value.strip_prefix(['+', '-']).unwrap_or(value);
    let rest = digits.trim_start_matches(|letter: char| letter.is_ascii_digit());
    value.strip_suffix(rest)?.parse().ok().filter(|number: &i64| number.unsigned_abs() < 1 << 31)
}
