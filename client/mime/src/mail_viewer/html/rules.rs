//! The table `letter/rules.json`, with its patterns compiled.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::LazyLock;

use regex_lite::{Match, Regex};
use serde::{Deserialize, Deserializer, de};

pub(super) const SIDES: [&str; 4] = ["top", "right", "bottom", "left"];

/// The table is part of the program, and the shared vectors fail if it is not valid.
pub(crate) static RULES: LazyLock<Rules> =
    LazyLock::new(|| Rules::parse(include_str!("../../../letter/rules.json")).unwrap_or_default());

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rules {
    pub(super) elements: Elements,
    pub(super) attributes_as_styles: HashMap<String, String>,
    pub(super) shorthands: HashMap<String, String>,
    pub(crate) limits: Limits,
    pub(crate) patterns: Patterns,
    pub(super) symbol_fonts: HashMap<String, SymbolFont>,
    attributes: HashMap<String, String>,
    values: HashMap<String, String>,
    styles: Vec<StyleRule>,
    #[serde(skip)]
    attribute_patterns: HashMap<String, Regex>,
    #[serde(skip)]
    styles_by_property: HashMap<String, Vec<(Regex, StyleRule)>>,
}

/// The Unicode character for each character of a font that draws symbols.
pub(super) type SymbolFont = HashMap<char, char>;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Elements {
    pub(super) kept: TagList,
    pub(super) dropped_with_content: TagList,
    pub(super) written_as_div: TagList,
    pub(super) blocks: TagList,
    pub(super) without_end_tag: TagList,
    pub(super) table_parts: TagList,
}

#[derive(Default, Deserialize)]
pub(super) struct TagList(String);

impl TagList {
    pub(super) fn has(&self, tag: &str) -> bool {
        self.0.as_bytes().split(|byte| *byte == b' ').any(|entry| entry == tag.as_bytes())
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Limits {
    pub(crate) blank_part_bytes: u64,
    pub(super) block: usize,
    pub(super) block_at_line_end: usize,
    pub(super) block_at_newline: usize,
    pub(super) block_at_space: usize,
    pub(super) columns_with_rowspan: usize,
    pub(super) declarations_per_block: usize,
    pub(super) fixed_spaces_per_line: usize,
    pub(crate) links: usize,
    pub(crate) picture_bytes: u64,
    pub(super) selector_matches: usize,
    pub(super) style_bytes: usize,
    pub(super) tokens_per_selector: usize,
    pub(super) tokens_per_value: usize,
    pub(super) unbroken_characters: usize,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Patterns {
    pub(super) ambiguous_tag: Pattern,
    pub(crate) blank_html: Pattern,
    pub(super) css_comment: Pattern,
    pub(super) figure: Pattern,
    pub(super) link: Pattern,
    pub(super) name: Pattern,
    pub(super) screen_media: Pattern,
    pub(super) selector_token: Pattern,
    pub(super) value_token: Pattern,
}

/// Ignores the case of ASCII letters.
#[derive(Default)]
pub(crate) struct Pattern(Option<Regex>);

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Regex::new(&format!("(?i){}", String::deserialize(deserializer)?))
            .map(Some)
            .map(Self)
            .map_err(de::Error::custom)
    }
}

impl Pattern {
    pub(super) fn is_match(&self, text: &str) -> bool {
        self.0.as_ref().is_some_and(|regex| regex.is_match(text))
    }

    pub(super) fn find_iter<'a>(&self, text: &'a str) -> impl Iterator<Item = Match<'a>> {
        self.0.iter().flat_map(move |regex| regex.find_iter(text))
    }

    pub(super) fn replace_all<'a>(&self, text: &'a str, replacement: &str) -> Cow<'a, str> {
        self.0.as_ref().map_or(Cow::Borrowed(text), |regex| regex.replace_all(text, replacement))
    }

    /// Whether the text consists of matches only.
    pub(crate) fn covers(&self, text: &str) -> bool {
        let end = self.find_iter(text).try_fold(0, |end, found| (found.start() == end).then(|| found.end()));
        end == Some(text.len())
    }
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StyleRule {
    properties: String,
    value: String,
    pub(super) write: String,
    pub(super) write_in_flow: Option<String>,
}

impl Rules {
    fn parse(json: &str) -> Option<Self> {
        let mut rules: Self = serde_json::from_str(json).ok()?;
        let compile = |pattern: &String| {
            let expanded =
                rules.values.iter().fold(pattern.clone(), |text, (name, by)| text.replace(name, by));
            Regex::new(&format!("(?i)^(?:{expanded})$")).ok()
        };
        for (name, pattern) in &rules.attributes {
            rules.attribute_patterns.insert(name.clone(), compile(pattern)?);
        }
        for rule in &rules.styles {
            let value = compile(&rule.value)?;
            for property in rule.properties.split(' ') {
                for side in SIDES.iter().take(if property.contains('*') { SIDES.len() } else { 1 }) {
                    let candidates = rules.styles_by_property.entry(property.replace('*', side)).or_default();
                    candidates.push((value.clone(), rule.clone()));
                }
            }
        }
        Some(rules)
    }

    pub(super) fn allows_attribute(&self, name: &str, value: &str) -> bool {
        self.attribute_patterns.get(name).is_some_and(|pattern| pattern.is_match(value))
    }

    pub(super) fn knows_property(&self, property: &str) -> bool {
        self.styles_by_property.contains_key(property) || self.shorthands.contains_key(property)
    }

    pub(super) fn style_rule(&self, property: &str, token: &str) -> Option<&StyleRule> {
        let candidates = self.styles_by_property.get(property)?;
        candidates.iter().find(|(value, _)| value.is_match(token)).map(|(_, rule)| rule)
    }
}
