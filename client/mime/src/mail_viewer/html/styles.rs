//! Filters declarations and style sheets by the table.

use std::collections::HashSet;

use super::rules::{RULES, SIDES};

/// Filters the styles of one mail, within the limits that its parts share.
pub(crate) struct StyleFilter {
    remaining_bytes: usize,
    /// A browser may try each selector on each element.
    remaining_selector_matches: usize,
    pub(super) has_exceeded_limit: bool,
}

/// What a style sheet of one part can select.
#[derive(Default)]
pub(super) struct SelectorTargets {
    pub(super) element_count: usize,
    /// Each `.class` and `#id`.
    pub(super) names: HashSet<String>,
}

pub(super) struct Declaration {
    pub(super) property: String,
    pub(super) value: String,
    is_important: bool,
}

pub(super) fn parse_declarations(css: &str) -> Vec<Declaration> {
    let css = RULES.patterns.css_comment.replace_all(css, " ").to_ascii_lowercase();
    let declarations = css.split(';').filter_map(|declaration| {
        let (property, rest) = declaration.split_once(':')?;
        let property = Some(property.trim_ascii()).filter(|property| RULES.knows_property(property))?;
        let value = rest.split('!').next()?.to_owned();
        Some(Declaration { property: property.to_owned(), value, is_important: rest.contains('!') })
    });
    let mut declarations: Vec<_> = declarations.take(RULES.limits.declarations_per_block).collect();
    // What a float is written as must overrule every `display` but `none`, as the float would.
    let display = declarations.iter().rfind(|one| one.property == "display");
    let is_hidden = display.is_some_and(|display| display.value.trim_ascii() == "none");
    declarations.sort_by_key(|one| matches!(one.property.as_str(), "float" | "position") != is_hidden);
    declarations
}

impl Default for StyleFilter {
    fn default() -> Self {
        Self {
            remaining_bytes: RULES.limits.style_bytes,
            remaining_selector_matches: RULES.limits.selector_matches,
            has_exceeded_limit: false,
        }
    }
}

impl StyleFilter {
    pub(super) fn declarations(&mut self, declarations: &[Declaration], may_float: bool) -> String {
        if self.has_exceeded_limit {
            return String::new();
        }
        let mut written = Vec::new();
        for declaration in declarations {
            let priority = if declaration.is_important { "!important" } else { "" };
            for (property, token) in longhand_tokens(declaration) {
                let Some(filtered) = filter_token(&property, token, may_float) else { continue };
                written.extend(filtered.split(';').map(|one| format!("{one}{priority}")));
            }
        }
        let block = written.join(";");
        self.remaining_bytes = self.remaining_bytes.saturating_sub(block.len());
        self.has_exceeded_limit = self.remaining_bytes == 0;
        block
    }

    /// Keeps the rules at the top level, and confines them to `scope`. That drops every at-rule with its content.
    pub(super) fn sheet(&mut self, css: &str, scope: &str, targets: &SelectorTargets) -> String {
        let css = RULES.patterns.css_comment.replace_all(css, " ");
        let (mut out, mut depth, mut prelude) = (String::new(), 0_usize, "");
        for chunk in css.split_inclusive(['{', '}']) {
            if let Some(before) = chunk.strip_suffix('{') {
                if depth == 0 {
                    prelude = before.rsplit(';').next().unwrap_or_default();
                }
                depth += 1;
            } else {
                if depth == 1 && !prelude.contains('@') {
                    out.push_str(&self.rule(prelude, chunk.trim_end_matches('}'), scope, targets));
                }
                depth = depth.saturating_sub(1);
            }
        }
        out
    }

    fn rule(&mut self, prelude: &str, block: &str, scope: &str, targets: &SelectorTargets) -> String {
        let selectors =
            prelude.split(',').filter_map(|selector| filter_selector(selector.trim_ascii(), targets));
        let selectors: Vec<String> = selectors.map(|selector| format!("{scope} {selector}")).collect();
        if selectors.is_empty() {
            return String::new();
        }
        let block = self.declarations(&parse_declarations(block), false);
        if block.is_empty() {
            return block;
        }
        let matches = selectors.len().saturating_mul(targets.element_count);
        self.remaining_selector_matches = self.remaining_selector_matches.saturating_sub(matches);
        if self.remaining_selector_matches == 0 {
            self.has_exceeded_limit = true;
            return String::new();
        }
        format!("{}{{{block}}}", selectors.join(","))
    }
}

/// Each token of the value with its property. A shorthand for four sides gives one token to each.
fn longhand_tokens(Declaration { property, value, .. }: &Declaration) -> Vec<(String, &str)> {
    let tokens = RULES.patterns.value_token.find_iter(value).take(RULES.limits.tokens_per_value);
    let tokens: Vec<&str> = tokens.map(|token| token.as_str()).collect();
    let Some(longhand) = RULES.shorthands.get(property) else {
        return tokens.into_iter().map(|token| (property.clone(), token)).collect();
    };
    let by_side = match *tokens.as_slice() {
        [] => return Vec::new(),
        [all] => [all; 4],
        [vertical, sideways] => [vertical, sideways, vertical, sideways],
        [top, sideways, bottom] => [top, sideways, bottom, sideways],
        [top, right, bottom, left, ..] => [top, right, bottom, left],
    };
    SIDES.iter().map(|side| longhand.replace('*', side)).zip(by_side).collect()
}

fn filter_token(property: &str, token: &str, may_float: bool) -> Option<String> {
    let write = |token: &str| {
        let rule = RULES.style_rule(property, token)?;
        let template = rule.write_in_flow.as_ref().filter(|_| !may_float).unwrap_or(&rule.write);
        Some(template.replace('@', property).replace('$', token))
    };
    // Attributes and old mails give lengths without a unit.
    let is_number = token.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    write(token).or_else(|| is_number.then(|| write(&format!("{token}px")))?)
}

/// `None` if the selector is not allowed, or names a class or ID that no element has.
fn filter_selector(selector: &str, targets: &SelectorTargets) -> Option<String> {
    if selector.is_empty() || selector.starts_with('>') || selector.ends_with('>') {
        return None;
    }
    let (mut out, mut length) = (String::new(), 0);
    for token in RULES.patterns.selector_token.find_iter(selector).take(RULES.limits.tokens_per_selector) {
        let token = token.as_str();
        length += token.len();
        match token.split_at_checked(1) {
            Some(("." | "#", _)) if !targets.names.contains(token) => return None,
            Some((sign @ ("." | "#"), name)) => out.extend([sign, "m-", name]),
            Some((":" | "*" | ">", _)) => out.push_str(token),
            _ if token.trim_ascii().is_empty() => out.push(' '),
            _ => out.push_str(&type_selector(&token.to_ascii_lowercase())),
        }
    }
    (length == selector.len()).then_some(out)
}

/// Selects what the sender wrote with this tag, whatever it has become.
fn type_selector(tag: &str) -> String {
    match tag {
        "div" | "span" => format!("{tag}:where(:not([class^=t-]))"),
        "img" => ":where(img,.t-img)".to_owned(),
        _ if RULES.elements.kept.has(tag) => tag.to_owned(),
        _ => format!(":where(.{})", tag_class(tag)),
    }
}

/// The class of an element that is not kept.
pub(super) fn tag_class(tag: &str) -> String {
    format!("t-{}", tag.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-"))
}
