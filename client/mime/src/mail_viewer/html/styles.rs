//! Splits style sheets and `style` attributes, and writes what the table passes, within the budgets of a mail.

use std::collections::HashMap;

use super::declarations::{self, Declaration, Flow};
use super::generated::GeneratedText;
use super::outline::{Outline, Target};
use super::rules::RULES;
use super::{media, selectors};

/// How many steps through the tree cost as much as one match of a selector, and how many matches one variable does.
const STEPS_PER_MATCH: u64 = 16;
const MATCHES_PER_REFERENCE: u64 = 16;

/// The text before a `;`, `{` or `}`, without comments and with single spaces.
pub(super) struct Statement {
    pub(super) text: String,
    end: char,
}

pub(super) fn split(css: &str) -> Vec<Statement> {
    let (mut statements, mut text) = (Vec::new(), String::new());
    for piece in RULES.patterns.css_piece.matches(css).chain([";"]) {
        if let Ok(end @ (';' | '{' | '}')) = piece.parse() {
            statements.push(Statement { text: text.trim_ascii().to_owned(), end });
            text.clear();
        } else if !RULES.patterns.css_blank.is_match(piece) {
            text.push_str(piece);
        } else if !text.ends_with(' ') {
            text.push(' ');
        }
    }
    statements
}

/// Filters the styles of one mail, within the limits that its parts share.
#[derive(Default)]
pub(crate) struct StyleFilter {
    /// Mails repeat their declarations many times.
    cache: HashMap<String, Declaration>,
    written_bytes: u64,
    /// A browser may try each selector on each element.
    selector_matches: u64,
    generated: GeneratedText,
    /// By how much variables that refer to others can lengthen a value.
    variable_bytes: usize,
    has_dropped_variable: bool,
    /// Whether the current part has a declaration that needs the sheet's fixed width.
    pub(super) needs_sheet: bool,
    /// Whether the current part takes a box out of the flow.
    pub(super) is_positioned: bool,
}

/// The rule around a statement.
#[derive(Clone, Copy)]
struct Scope {
    target: Target,
    steps: u64,
}

impl StyleFilter {
    pub(super) fn start_part(&mut self, outline: &Outline) {
        (self.needs_sheet, self.is_positioned) = (outline.has_split_table, false);
        self.generated.start_part(outline);
    }

    pub(super) fn has_exceeded_limit(&self) -> bool {
        self.is_exhausted() || self.has_dropped_variable
    }

    fn is_exhausted(&self) -> bool {
        let repeats = 1 + self.variable_bytes.checked_div(RULES.limits.value_bytes).unwrap_or_default();
        self.written_bytes >= RULES.limits.style_bytes
            || self.selector_matches >= RULES.limits.selector_matches
            || self.generated.bytes(repeats as u64) >= RULES.limits.generated_bytes
    }

    pub(super) fn attribute(&mut self, statements: &[Statement], may_be_column: bool) -> String {
        let statements = statements.iter().take(RULES.limits.declarations_per_block);
        let declarations = statements.take_while(|statement| statement.end != '{');
        declarations.map(|one| self.declaration(&one.text, Target { count: 1, may_be_column })).collect()
    }

    pub(super) fn sheet(&mut self, css: &str, outline: &Outline) -> String {
        // No `<` can end the style element.
        self.block(&mut split(css).into_iter(), outline, None, 0).replace('<', "\\3c ")
    }

    /// Writes the statements up to the end of the current block.
    fn block(
        &mut self,
        statements: &mut impl Iterator<Item = Statement>,
        outline: &Outline,
        scope: Option<Scope>,
        depth: usize,
    ) -> String {
        let (mut out, mut declaration_count) = (String::new(), 0);
        while let Some(Statement { text, end }) = statements.next() {
            if end == '{' {
                match self.rule(&text, statements, outline, scope, depth + 1) {
                    Some(rule) => out.push_str(&rule),
                    None => skip_block(statements),
                }
            } else if RULES.patterns.layer.is_match(&text) {
                out.extend([&text, ";"]);
            } else if let Some(scope) =
                scope.filter(|_| declaration_count < RULES.limits.declarations_per_block)
            {
                declaration_count += 1;
                let css = self.declaration(&text, scope.target);
                self.generated.show(&css, scope.target.count, outline);
                out.push_str(&css);
            }
            if end == '}' && depth > 0 {
                break;
            }
        }
        out
    }

    /// `None` if the rule is dropped, and its block is still to be read.
    fn rule(
        &mut self,
        prelude: &str,
        statements: &mut impl Iterator<Item = Statement>,
        outline: &Outline,
        scope: Option<Scope>,
        depth: usize,
    ) -> Option<String> {
        if depth > RULES.limits.nested_rules || self.is_exhausted() {
            return None;
        }
        let lowercase = prelude.to_ascii_lowercase();
        if let Some(queries) = lowercase.strip_prefix("@media") {
            return media::holds(queries).then(|| self.block(statements, outline, scope, depth));
        }
        if let Some(condition) = lowercase.strip_prefix("@supports") {
            let holds = !condition.trim_ascii().starts_with("not");
            return holds.then(|| self.block(statements, outline, scope, depth));
        }
        if RULES.patterns.layer.is_match(prelude) {
            return Some(format!("{prelude}{{{}}}", self.block(statements, outline, scope, depth)));
        }
        let selection = selectors::filter(prelude, outline, scope.map(|scope| scope.steps));
        if selection.selectors.is_empty() {
            return None;
        }
        let (target, steps) = (selection.target, selection.steps);
        let block = self.block(statements, outline, Some(Scope { target, steps }), depth);
        if block.is_empty() {
            return Some(block);
        }
        let elements = outline.targets.get("*").map_or(0, |everything| everything.count);
        self.selector_matches = self.selector_matches.saturating_add(
            selection.selectors.len() as u64 * elements
                + target.count.min(elements) * (steps / STEPS_PER_MATCH),
        );
        Some(if self.is_exhausted() {
            String::new()
        } else {
            format!("{}{{{block}}}", selection.selectors.join(","))
        })
    }

    fn declaration(&mut self, source: &str, target: Target) -> String {
        if source.is_empty() || self.is_exhausted() {
            return String::new();
        }
        let declaration = self.cache.get(source).cloned().unwrap_or_else(|| self.filter_new(source));
        self.needs_sheet |=
            declaration.flow == Flow::Never || declaration.flow == Flow::Alone && target.may_be_column;
        self.is_positioned |= declaration.css.starts_with("position:var(");
        self.written_bytes += declaration.css.len() as u64;
        self.selector_matches += declaration.references as u64 * MATCHES_PER_REFERENCE * target.count;
        if self.is_exhausted() { String::new() } else { declaration.css }
    }

    fn filter_new(&mut self, source: &str) -> Declaration {
        let mut declaration = declarations::filter(source);
        if source.starts_with("--") && declaration.references > 0 {
            let longest_value = self.variable_bytes + RULES.limits.value_bytes;
            let expanded = longest_value * declaration.references + source.len();
            if expanded <= RULES.limits.variable_bytes {
                self.variable_bytes = expanded - RULES.limits.value_bytes;
            } else {
                (declaration, self.has_dropped_variable) = (Declaration::default(), true);
            }
        }
        self.generated.define(&declaration.css);
        self.cache.insert(source.to_owned(), declaration.clone());
        declaration
    }
}

fn skip_block(statements: &mut impl Iterator<Item = Statement>) {
    let mut depth = 1_usize;
    while depth > 0
        && let Some(Statement { end, .. }) = statements.next()
    {
        depth = depth + usize::from(end == '{') - usize::from(end == '}');
    }
}
