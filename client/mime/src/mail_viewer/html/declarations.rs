//! Passes or drops one declaration, by the table.

use super::rules::RULES;

/// What is written for a declaration, and what it means for the letter.
#[derive(Clone, Default)]
pub(super) struct Declaration {
    /// Each written declaration ends with a semicolon.
    pub(super) css: String,
    pub(super) flow: Flow,
    /// How many of the sender's variables it refers to.
    pub(super) references: usize,
}

/// Where a declaration lets its letter take the screen's width.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Flow {
    #[default]
    Anywhere,
    /// On an element that has no words beside it.
    Alone,
    Never,
}

/// The property in lower case, the value, and whether it is important.
pub(super) fn split(source: &str) -> Option<(String, &str, bool)> {
    let [name, value, priority] = RULES.patterns.declaration.groups(source)?;
    let property = if name.starts_with("--") { prefixed(name) } else { name.to_ascii_lowercase() };
    Some((property, value.trim_ascii(), !priority.is_empty()))
}

/// The page's own variables would tell the two readers apart.
fn prefixed(variable: &str) -> String {
    format!("--m{variable}")
}

pub(super) fn filter(source: &str) -> Declaration {
    let Some((property, value, is_important)) = split(source) else { return Declaration::default() };
    let (mut declaration, mut written) = (Declaration::default(), Vec::new());
    if matches!(property.as_str(), "background" | "background-color") {
        // The browser drops each token that is no colour.
        let tokens = RULES.patterns.background_token.matches(value).take(RULES.limits.tokens_per_background);
        let colors =
            tokens.map(|token| if token == "none" { "transparent" } else { token }).filter_map(settle);
        written.extend(colors.map(|color| RULES.background.replace('$', &color)));
    } else if let Some(css) = apply_rule(&property, value) {
        let text = format!("{property}:{value}");
        if !RULES.patterns.flowing.is_match(&text) {
            declaration.flow =
                if RULES.patterns.flowing_alone.is_match(&text) { Flow::Alone } else { Flow::Never };
        }
        written.push(css);
    }
    if matches!(property.as_str(), "font" | "font-family") {
        let family = match value {
            "inherit" => value,
            _ if RULES.patterns.monospace.is_match(value) => "var(--fp-mono)",
            _ => "var(--fp-sans)",
        };
        written.push(format!("--fp-family:{family}"));
    }
    let end = if is_important { "!important;" } else { ";" };
    declaration.css = written.iter().flat_map(|one| [one.as_str(), end]).collect();
    declaration.references = written.iter().map(|one| one.matches("--m--").count()).sum::<usize>()
        - usize::from(property.starts_with("--") && !written.is_empty());
    declaration
}

/// What the first matching rule writes.
fn apply_rule(property: &str, value: &str) -> Option<String> {
    let settled = settle(value)?;
    let text = format!("{property}:{settled}");
    let (rule, [group]) = RULES.styles.iter().find_map(|rule| Some((rule, rule.pattern.groups(&text)?)))?;
    let css = rule.write.replace('#', group).replace('@', property).replace('$', &settled);
    (!css.is_empty()).then_some(css)
}

/// The value with fixed units. `None` if it has a function, unit or prefix that browsers may not share, or if a
/// browser would not end it where the filter does.
fn settle(value: &str) -> Option<String> {
    if value.len() > RULES.limits.value_bytes {
        return None;
    }
    let (mut out, mut closers) = (String::new(), Vec::new());
    for token in RULES.patterns.value_token.matches(value) {
        if token.starts_with("--") && !token.ends_with('(') {
            out.push_str(&prefixed(token));
        } else if RULES.patterns.known_token.is_match(token) {
            match token {
                "[" => closers.push("]"),
                ")" | "]" if closers.pop() != Some(token) => return None,
                _ if token.ends_with('(') => closers.push(")"),
                _ => {}
            }
            out.push_str(token);
        } else {
            let [number, viewport_unit] = RULES.patterns.relative_length.groups(token)?;
            let unit = match viewport_unit.to_ascii_lowercase().as_str() {
                "" => "var(--fp-rem)".to_owned(),
                "vw" | "vmin" => format!("{}px", RULES.screen.width / 100.0),
                _ => format!("{}px", RULES.screen.height / 100.0),
            };
            out.extend(["calc(", number, "*", &unit, ")"]);
        }
    }
    closers.is_empty().then_some(out)
}
