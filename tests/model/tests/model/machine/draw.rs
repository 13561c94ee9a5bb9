//! Draws a counterexample as a sequence diagram, with one lane per member and time running downwards.

use std::fmt::Write as _;

use super::state::{EXPIRED, HONEST, RELEASED, Verdict};
use super::trace::{Told, Trace, member};

const LANES: usize = 40;
const APART: usize = 62;
const TEXT: usize = 300;
const WIDTH: usize = 860;
const ROW: usize = 40;
const TOP: usize = 84;
const PER_LINE: usize = 104;

/// The liar's lane comes first.
const fn lane(who: usize) -> usize {
    LANES + APART * ((who + 1) % (HONEST + 1))
}

const fn colour(verdict: Verdict) -> &'static str {
    match verdict {
        0 => "#5b6470",
        RELEASED => "#1f7a4d",
        EXPIRED => "#7a5c1f",
        _ => "#5a3fa0",
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Breaks a text into lines at spaces.
fn lines(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        if lines.last().is_some_and(|line| !line.is_empty() && line.len() + word.len() > PER_LINE) {
            lines.push(String::new());
        }
        if let Some(line) = lines.last_mut() {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}

/// Returns the diagram as SVG.
pub(crate) fn draw(title: &str, trace: &Trace) -> String {
    let Trace { steps, end } = trace;
    let end = lines(end);
    let bottom = TOP + ROW * steps.len();
    let height = bottom + 30 + 20 * end.len() + 34;
    let mut svg = String::new();
    let mut put = |line: String| {
        svg.push_str(&line);
        svg.push('\n');
    };
    put(format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" role="img" aria-labelledby="title desc" font-family="sans-serif" font-size="13">"#
    ));
    put(format!(r#"<title id="title">{}</title>"#, escape(title)));
    let mut told = String::new();
    for (number, step) in (1..).zip(steps) {
        let _ = write!(told, "{number}. {} ", step.long);
    }
    put(format!(r#"<desc id="desc">{}{}</desc>"#, escape(&told), escape(&trace.end)));
    put(format!(r##"<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>"##));
    put(format!(
        r##"<text x="20" y="28" font-size="16" font-weight="bold" fill="#1a1f26">{}</text>"##,
        escape(title)
    ));
    for who in [HONEST, 0, 1, 2] {
        let (x, fill) = (lane(who), if who == HONEST { "#b3261e" } else { "#1a1f26" });
        put(format!(
            r##"<text x="{x}" y="58" text-anchor="middle" font-weight="bold" fill="{fill}">{}</text>"##,
            member(who).trim_start_matches("the ")
        ));
        put(format!(
            r##"<line x1="{x}" y1="66" x2="{x}" y2="{bottom}" stroke="#c9ced6" stroke-width="2"/>"##
        ));
    }
    for (row, step) in steps.iter().enumerate() {
        mark(&mut put, TOP + ROW * row + 10, row + 1, step);
    }
    for (number, line) in end.iter().enumerate() {
        let y = bottom + 24 + 20 * number;
        put(format!(r##"<text x="20" y="{y}" font-weight="bold" fill="#b3261e">{}</text>"##, escape(line)));
    }
    put(format!(
        r##"<text x="20" y="{}" font-size="11" fill="#5b6470">V vote · C certificate stored · P promise and statement · A acknowledgement · S share · T token · × loss; what the liar does for it is red</text>"##,
        height - 14
    ));
    put("</svg>".into());
    svg
}

fn mark(put: &mut impl FnMut(String), y: usize, number: usize, step: &Told) {
    let (x, fill) = (lane(step.who), colour(step.verdict));
    let text = |y: usize, fill: &str, text: &str| {
        format!(r##"<text x="{TEXT}" y="{y}" fill="{fill}">{}</text>"##, escape(text))
    };
    put(format!(
        r##"<text x="{}" y="{}" text-anchor="end" fill="#5b6470">{number}</text>"##,
        TEXT - 14,
        y + 5
    ));
    if let Some(lie) = &step.lie {
        let from = lane(HONEST);
        put(format!(
            r##"<line x1="{from}" y1="{y}" x2="{}" y2="{y}" stroke="#b3261e" stroke-width="2" stroke-dasharray="4 3"/>"##,
            x - 11
        ));
        put(format!(r##"<circle cx="{from}" cy="{y}" r="5" fill="#b3261e"/>"##));
        put(text(y - 3, "#b3261e", &format!("the liar {lie}")));
    }
    put(format!(r##"<circle cx="{x}" cy="{y}" r="11" fill="{fill}"/>"##));
    put(format!(
        r##"<text x="{x}" y="{}" text-anchor="middle" font-size="12" font-weight="bold" fill="#ffffff">{}</text>"##,
        y + 4,
        step.mark
    ));
    let below = if step.lie.is_some() { y + 13 } else { y + 5 };
    put(text(below, "#1a1f26", &format!("{} {}", member(step.who), step.short)));
}
