//! Draws a counterexample as a sequence diagram, with one lane per member and time running downwards.

use std::fmt::Write as _;

use super::state::{EXPIRED, HONEST, RELEASED, Verdict};
use super::trace::{StepDescription, Trace, member};

const FIRST_LANE_X: usize = 40;
const LANE_SPACING: usize = 62;
const TEXT_X: usize = 300;
const WIDTH: usize = 860;
const ROW_HEIGHT: usize = 40;
const FIRST_ROW_Y: usize = 84;
const MAX_LINE_LENGTH: usize = 104;

/// The x coordinate of a member's lane. The Byzantine member's comes first.
const fn lane(actor: usize) -> usize {
    FIRST_LANE_X + LANE_SPACING * ((actor + 1) % (HONEST + 1))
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
fn wrap_lines(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        if lines.last().is_some_and(|line| !line.is_empty() && line.len() + word.len() > MAX_LINE_LENGTH) {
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
    let end = wrap_lines(end);
    let bottom = FIRST_ROW_Y + ROW_HEIGHT * steps.len();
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
    let mut description = String::new();
    for (number, step) in (1..).zip(steps) {
        let _ = write!(description, "{number}. {} ", step.sentence);
    }
    put(format!(r#"<desc id="desc">{}{}</desc>"#, escape(&description), escape(&trace.end)));
    put(format!(r##"<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>"##));
    put(format!(
        r##"<text x="20" y="28" font-size="16" font-weight="bold" fill="#1a1f26">{}</text>"##,
        escape(title)
    ));
    for actor in [HONEST, 0, 1, 2] {
        let (x, fill) = (lane(actor), if actor == HONEST { "#b3261e" } else { "#1a1f26" });
        put(format!(
            r##"<text x="{x}" y="58" text-anchor="middle" font-weight="bold" fill="{fill}">{}</text>"##,
            member(actor).trim_start_matches("the ")
        ));
        put(format!(
            r##"<line x1="{x}" y1="66" x2="{x}" y2="{bottom}" stroke="#c9ced6" stroke-width="2"/>"##
        ));
    }
    for (row, step) in steps.iter().enumerate() {
        draw_step(&mut put, FIRST_ROW_Y + ROW_HEIGHT * row + 10, row + 1, step);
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

fn draw_step(put: &mut impl FnMut(String), y: usize, number: usize, step: &StepDescription) {
    let (x, fill) = (lane(step.actor), colour(step.verdict));
    let text = |y: usize, fill: &str, text: &str| {
        format!(r##"<text x="{TEXT_X}" y="{y}" fill="{fill}">{}</text>"##, escape(text))
    };
    put(format!(
        r##"<text x="{}" y="{}" text-anchor="end" fill="#5b6470">{number}</text>"##,
        TEXT_X - 14,
        y + 5
    ));
    if let Some(byzantine_action) = &step.byzantine_action {
        let from = lane(HONEST);
        put(format!(
            r##"<line x1="{from}" y1="{y}" x2="{}" y2="{y}" stroke="#b3261e" stroke-width="2" stroke-dasharray="4 3"/>"##,
            x - 11
        ));
        put(format!(r##"<circle cx="{from}" cy="{y}" r="5" fill="#b3261e"/>"##));
        put(text(y - 3, "#b3261e", &format!("the liar {byzantine_action}")));
    }
    put(format!(r##"<circle cx="{x}" cy="{y}" r="11" fill="{fill}"/>"##));
    put(format!(
        r##"<text x="{x}" y="{}" text-anchor="middle" font-size="12" font-weight="bold" fill="#ffffff">{}</text>"##,
        y + 4,
        step.mark
    ));
    let below = if step.byzantine_action.is_some() { y + 13 } else { y + 5 };
    put(text(below, "#1a1f26", &format!("{} {}", member(step.actor), step.action)));
}
