//! Answers media queries for the one screen that every reader is taken to have.

use super::rules::RULES;

const PIXELS_PER_EM: f64 = 16.0;

pub(super) fn holds(queries: &str) -> bool {
    queries.to_ascii_lowercase().split(',').any(|query| {
        let terms: Vec<&str> = RULES.patterns.media_term.matches(query).collect();
        match terms.as_slice() {
            ["not", rest @ ..] => !all_hold(rest),
            _ => terms.split(|term| *term == "or").any(all_hold),
        }
    })
}

fn all_hold(terms: &[&str]) -> bool {
    terms.iter().all(|term| RULES.patterns.media_true.is_match(term) || size_holds(term))
}

/// For a term such as `(min-width: 40em)` or `(400px < width <= 700px)`.
fn size_holds(term: &str) -> bool {
    let Some([left, left_unit, left_sign, bound, side, sign, right, right_unit]) =
        RULES.patterns.media_size.groups(term)
    else {
        return false;
    };
    let size = if side == "width" { RULES.screen.width } else { RULES.screen.height };
    let pixels = |number: &str, unit: &str| {
        number.parse::<f64>().unwrap_or_default() * if unit.ends_with("em") { PIXELS_PER_EM } else { 1.0 }
    };
    let sign = match bound {
        "min-" => ">=",
        "max-" => "<=",
        _ => sign,
    };
    compare(pixels(left, left_unit), left_sign, size) && compare(size, sign, pixels(right, right_unit))
}

/// True without a sign.
fn compare(left: f64, sign: &str, right: f64) -> bool {
    match left.total_cmp(&right) {
        _ if sign.is_empty() => true,
        std::cmp::Ordering::Less => sign.starts_with('<'),
        std::cmp::Ordering::Equal => sign.ends_with([':', '=']),
        std::cmp::Ordering::Greater => sign.starts_with('>'),
    }
}
