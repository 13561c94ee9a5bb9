//! Passes or drops selectors, and estimates what a browser spends on them.

use super::outline::{Outline, Target};
use super::rules::RULES;

/// Far above any budget, and small enough that JavaScript's numbers stay exact.
const MAX_STEPS: u64 = 1 << 30;

/// The kept selectors of a rule.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) selectors: Vec<String>,
    pub(super) target: Target,
    /// How many other elements a browser may visit to match one, apart from one walk up the tree.
    pub(super) steps: u64,
}

/// `parent_steps` are those of the rule in which this one is nested.
pub(super) fn filter(prelude: &str, outline: &Outline, parent_steps: Option<u64>) -> Selection {
    let mut selection = Selection::default();
    if !RULES.patterns.selector_token.covers(prelude) {
        return selection;
    }
    let tokens: Vec<&str> = RULES.patterns.selector_token.matches(prelude).collect();
    let mut depth = 0_isize;
    let selectors = tokens.split(|token| {
        depth += nesting(token);
        depth == 0 && token.trim_ascii() == ","
    });
    for tokens in selectors {
        let Some((selector, target, steps)) = filter_selector(tokens, outline) else { continue };
        let nested_steps = parent_steps.map_or(1, |steps| steps * outline.depth).min(MAX_STEPS);
        selection.selectors.push(selector);
        selection.target.count += target.count;
        selection.target.may_be_column |= target.may_be_column;
        selection.steps = (selection.steps + steps * nested_steps).min(MAX_STEPS);
    }
    selection
}

fn nesting(token: &str) -> isize {
    isize::from(token.starts_with(':') && token.ends_with('(')) - isize::from(token == ")")
}

/// `None` if the selector has a state, such as `:hover`, or a name that no element has.
fn filter_selector(tokens: &[&str], outline: &Outline) -> Option<(String, Target, u64)> {
    let everything = *outline.targets.get("*")?;
    let is_too_complex = tokens.len() > RULES.limits.tokens_per_selector
        || tokens.iter().filter(|token| **token == "&").count() > 1;
    if tokens.is_empty() || is_too_complex {
        return None;
    }
    let (mut out, mut target, mut steps, mut depth) = (String::new(), everything, 1, 0);
    for token in tokens {
        depth += nesting(token);
        let (mut written, mut reach) = ((*token).to_owned(), 1);
        match token.trim_ascii() {
            _ if depth < 0 => return None,
            combinator @ ("" | ">" | "+" | "~") => {
                if depth == 0 {
                    target = everything;
                }
                if combinator == "~" {
                    reach = outline.breadth;
                } else if combinator.is_empty() && depth > 0 {
                    reach = outline.depth;
                }
            }
            "," | "*" | "&" | ")" => {}
            _ if token.starts_with('[') => {}
            _ if token.starts_with(':') => match token.to_ascii_lowercase().as_str() {
                _ if !RULES.patterns.selector_pseudo.is_match(token) => return None,
                ":root" => "[x-root]".clone_into(&mut written),
                ":has(" => reach = outline.depth + outline.breadth,
                _ => {}
            },
            _ => {
                let is_tag = !token.starts_with(['.', '#']);
                let name = if is_tag { token.to_ascii_lowercase() } else { written };
                // A name in brackets may be negated, and one with an escape is spelled otherwise in the document.
                if depth == 0 && !name.contains('\\') {
                    let named = outline.targets.get(&name)?;
                    target.count = target.count.min(named.count);
                    target.may_be_column &= named.may_be_column;
                }
                written = match name.as_str() {
                    "img" => ":is(img,m-img)".to_owned(),
                    _ if is_tag => written_tag(&name),
                    _ => name,
                };
            }
        }
        out.push_str(&written);
        steps = (steps * reach).min(MAX_STEPS);
    }
    (depth == 0).then_some((out, target, steps))
}

/// An element that is not kept gets a name that means nothing to a browser.
pub(super) fn written_tag(tag: &str) -> String {
    if RULES.elements.kept.has(tag) {
        return tag.to_owned();
    }
    format!("m-{}", tag.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-"))
}
