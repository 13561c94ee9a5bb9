//! Estimates how much text a mail's styles generate. No divider can end a block of it, so a browser is slow with much.

use super::outline::Outline;
use super::rules::RULES;

const BYTES_PER_COUNTER: u64 = 3;
/// What a text costs apart from its bytes. A sign or a currency changes neither script nor direction and costs 1 in
/// all, so that each row of a long statement keeps it.
const BYTES_PER_TEXT: u64 = 8;

/// Texts that are declared in one place and shown in another. Each use may show them all.
#[derive(Default)]
struct SharedText {
    bytes: u64,
    uses: u64,
}

#[derive(Default)]
pub(super) struct GeneratedText {
    own_bytes: u64,
    variables: SharedText,
    quotes: SharedText,
}

impl GeneratedText {
    /// `repeats` is how often one variable can contain another.
    pub(super) fn bytes(&self, repeats: u64) -> u64 {
        let in_variables = self.variables.uses.saturating_mul(repeats * self.variables.bytes);
        in_variables.saturating_add(self.own_bytes + self.quotes.uses * self.quotes.bytes)
    }

    pub(super) fn start_part(&mut self, outline: &Outline) {
        self.quotes.uses += outline.targets.get("q").map_or(0, |target| target.count);
    }

    /// For each distinct declaration that is written.
    pub(super) fn define(&mut self, css: &str) {
        if css.starts_with("quotes:") {
            self.quotes.bytes = self.quotes.bytes.max(sum_over(css, text_bytes));
        } else if css.starts_with("--m--") {
            self.variables.bytes += sum_over(css, text_bytes);
        }
    }

    /// For a declaration that is written for `count` elements.
    pub(super) fn show(&mut self, css: &str, count: u64, outline: &Outline) {
        if !css.starts_with("content:") {
            return;
        }
        let levels =
            if sum_over(css, |token| u64::from(token == "counters(")) > 0 { outline.depth } else { 1 };
        let measure =
            |token: &str| outline.data_bytes.get(token).copied().unwrap_or_else(|| text_bytes(token));
        let bytes = levels * sum_over(css, measure);
        self.own_bytes += count * if RULES.patterns.sign.is_match(css) { 1 } else { BYTES_PER_TEXT + bytes };
        self.variables.uses += count * levels * sum_over(css, |token| u64::from(token == "var("));
        self.quotes.uses += count * sum_over(css, |token| u64::from(token.ends_with("-quote")));
    }
}

fn sum_over(css: &str, measure: impl Fn(&str) -> u64) -> u64 {
    RULES.patterns.value_token.matches(&css.to_ascii_lowercase()).map(measure).sum()
}

fn text_bytes(token: &str) -> u64 {
    match token {
        "counter(" | "counters(" => BYTES_PER_COUNTER,
        _ if token.starts_with(['"', '\'']) => (token.len() as u64).saturating_sub(2),
        _ => 0,
    }
}
