//! The table `letter/rules.json`, with its patterns compiled.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use regex_lite::{Match, Regex};
use serde::{Deserialize, Deserializer, de};

const TABLE: &str = include_str!("../../../letter/rules.json");

/// The table is part of the program, and the shared vectors fail if it is not valid.
pub(crate) static RULES: LazyLock<Rules> = LazyLock::new(|| serde_json::from_str(TABLE).unwrap_or_default());

/// The style sheet that precedes the sender's in each shadow root.
pub(super) static SHEET_STYLE: LazyLock<String> = LazyLock::new(|| {
    format!("@layer{{{}}}", RULES.sheet_style.iter().map(|rule| rule.css.as_str()).collect::<String>())
});

/// The pieces that patterns share. They are read first, since the patterns are compiled while [`RULES`] is read.
static FRAGMENTS: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
    #[derive(Deserialize)]
    struct Table {
        fragments: HashMap<String, String>,
    }
    serde_json::from_str::<Table>(TABLE).map(|table| table.fragments).unwrap_or_default()
});

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rules {
    pub(super) screen: Screen,
    pub(super) elements: Elements,
    pub(crate) limits: Limits,
    pub(crate) patterns: Patterns,
    pub(super) styles: Vec<StyleRule>,
    pub(super) background: String,
    sheet_style: Vec<SheetRule>,
    pub(super) frame: [String; 4],
    pub(super) blank_pictures: BlankPictures,
    pub(super) symbol_fonts: HashMap<String, SymbolFont>,
}

/// The size in pixels of the one screen that every reader is taken to have.
#[derive(Default, Deserialize)]
pub(super) struct Screen {
    pub(super) width: f64,
    pub(super) height: f64,
}

#[derive(Deserialize)]
pub(super) struct StyleRule {
    #[serde(rename = "match", deserialize_with = "Pattern::deserialize_anchored")]
    pub(super) pattern: Pattern,
    pub(super) write: String,
}

#[derive(Deserialize)]
struct SheetRule {
    css: String,
}

#[derive(Default, Deserialize)]
pub(super) struct BlankPictures {
    pub(super) small: String,
    pub(super) large: String,
}

/// The Unicode character for each character of a font that draws symbols.
pub(super) type SymbolFont = HashMap<char, char>;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Elements {
    pub(super) kept: TagList,
    pub(super) dropped_with_content: TagList,
    pub(super) blocks: TagList,
    pub(super) without_end_tag: TagList,
}

#[derive(Default, Deserialize)]
#[serde(from = "String")]
pub(super) struct TagList(HashSet<String>);

impl From<String> for TagList {
    fn from(tags: String) -> Self {
        Self(tags.split(' ').map(str::to_owned).collect())
    }
}

impl TagList {
    pub(super) fn has(&self, tag: &str) -> bool {
        self.0.contains(tag)
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Limits {
    pub(super) attribute_bytes: usize,
    pub(crate) blank_part_bytes: u64,
    pub(super) block: usize,
    pub(super) block_at_break: usize,
    pub(super) block_at_element: usize,
    pub(super) block_at_inline_element: usize,
    pub(super) block_at_line_end: usize,
    pub(super) block_at_newline: usize,
    pub(super) block_at_space: usize,
    pub(super) declarations_per_block: usize,
    pub(super) generated_bytes: u64,
    pub(super) levels_in_grid: usize,
    pub(crate) links: usize,
    pub(super) nested_rules: usize,
    pub(crate) picture_bytes: u64,
    pub(super) selector_matches: u64,
    pub(super) style_bytes: u64,
    pub(super) tokens_per_background: usize,
    pub(super) tokens_per_selector: usize,
    pub(super) unbroken_characters: usize,
    pub(super) undivided_characters: usize,
    pub(super) value_bytes: usize,
    pub(super) variable_bytes: usize,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Patterns {
    pub(super) ambiguous_tag: Pattern,
    pub(super) attribute: Pattern,
    pub(super) background_token: Pattern,
    pub(crate) blank_html: Pattern,
    pub(super) columns: Pattern,
    pub(super) css_blank: Pattern,
    pub(super) css_piece: Pattern,
    pub(super) declaration: Pattern,
    pub(super) figure: Pattern,
    pub(super) flowing: Pattern,
    pub(super) flowing_alone: Pattern,
    pub(super) known_token: Pattern,
    pub(super) layer: Pattern,
    pub(super) link: Pattern,
    pub(super) media_size: Pattern,
    pub(super) media_term: Pattern,
    pub(super) media_true: Pattern,
    pub(super) monospace: Pattern,
    pub(super) relative_length: Pattern,
    pub(super) selector_pseudo: Pattern,
    pub(super) selector_token: Pattern,
    pub(super) sign: Pattern,
    pub(super) value_token: Pattern,
    pub(super) wide_attribute: Pattern,
    pub(super) word: Pattern,
}

/// Ignores the case of ASCII letters.
#[derive(Default)]
pub(crate) struct Pattern(Option<Regex>);

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::compile(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

impl Pattern {
    fn deserialize_anchored<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::compile(&format!("^(?:{})$", String::deserialize(deserializer)?)).map_err(de::Error::custom)
    }

    fn compile(source: &str) -> Result<Self, regex_lite::Error> {
        let expanded = FRAGMENTS
            .iter()
            .fold(format!("(?is){source}"), |text, (name, by)| text.replace(&format!("{{{name}}}"), by));
        Regex::new(&expanded).map(Some).map(Self)
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.0.as_ref().is_some_and(|regex| regex.is_match(text))
    }

    fn find_iter<'a>(&self, text: &'a str) -> impl Iterator<Item = Match<'a>> {
        self.0.iter().flat_map(move |regex| regex.find_iter(text))
    }

    pub(super) fn matches<'a>(&self, text: &'a str) -> impl Iterator<Item = &'a str> {
        self.find_iter(text).map(|found| found.as_str())
    }

    /// The groups of the first match. One that took no part in it is empty.
    pub(super) fn groups<'a, const N: usize>(&self, text: &'a str) -> Option<[&'a str; N]> {
        let captures = self.0.as_ref()?.captures(text)?;
        Some(std::array::from_fn(|index| captures.get(index + 1).map_or("", |group| group.as_str())))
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
