//! Tests that the manual's prose is wrapped, and that its table of contents is complete.

use crate::page::section;
use crate::pages::{manual, read};

const MAX_COLUMNS: usize = 120;

/// Returns the numbers of the overlong lines that could be wrapped, unlike tables, code and single links.
fn overlong_lines(text: &str) -> Vec<usize> {
    let mut is_fenced = false;
    let mut line_numbers = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let trimmed = line.trim_start();
        is_fenced ^= trimmed.starts_with("```");
        let is_link = trimmed.trim_start_matches(['!', '-', ' ']).starts_with('[')
            && trimmed.split_once("](").is_some_and(|(_, rest)| !rest.contains(' '));
        let is_exempt = is_fenced || is_link || line.starts_with("    ") || trimmed.starts_with('|');
        if !is_exempt && line.chars().count() > MAX_COLUMNS {
            line_numbers.push(index + 1);
        }
    }
    line_numbers
}

#[test]
#[ignore = "system, ci"]
fn only_prose_needs_wrapping() {
    let long = "word ".repeat(25);
    let text =
        format!("{long}\n| {long} |\n    {long}\n```\n{long}\n```\n[{long}](a.md).\n[a](a.md) {long}\n");
    assert_eq!(overlong_lines(&text), [1, 8]);
}

#[test]
#[ignore = "system, ci"]
fn prose_is_wrapped_at_120_columns() {
    let lines =
        |page: String| overlong_lines(&read(&page)).into_iter().map(move |line| format!("{page}:{line}"));
    let too_long: Vec<String> = manual().into_iter().flat_map(lines).collect();
    assert!(too_long.is_empty(), "wrap these lines: {too_long:?}");
}

#[test]
#[ignore = "system, ci"]
fn developers_pages_begin_with_a_quick_start() {
    for page in manual().iter().filter(|page| page.starts_with("docs/developing/")) {
        let text = read(page);
        let first = text.split("\n## ").nth(1).unwrap();
        let code = first.split("```").skip(1).step_by(2).flat_map(|block| block.lines().skip(1));
        assert!(first.starts_with("Quick start\n") && (1..=30).contains(&code.count()), "{page}");
        assert!(text.contains("\n## Test your application\n"), "{page}");
    }
}

#[test]
#[ignore = "system, ci"]
fn the_contents_list_every_page() {
    let contents = read("docs/README.md");
    for page in manual() {
        let Some(name) = page.strip_prefix("docs/").filter(|name| *name != "README.md") else { continue };
        assert!(contents.contains(&format!("]({name})")), "{page}");
    }
}

#[test]
#[ignore = "system, ci"]
fn each_page_of_the_guide_leads_to_the_next() {
    let guide = section(&read("docs/README.md"), "the-guide").unwrap();
    let pages: Vec<&str> = guide.split("](").skip(1).filter_map(|rest| rest.split(')').next()).collect();
    assert!(pages.len() > 1);
    for (page, next) in pages.iter().zip(&pages[1..]) {
        let text = read(&format!("docs/{page}"));
        let (_, file) = next.split_once('/').unwrap();
        assert!(text.ends_with(&format!("{file}).\n")), "{page} does not end with a link to {next}");
    }
}
