//! Tests that the manual is easy to search and to read: its headings contain common search terms, its lines are
//! wrapped, and its pages are short.

use crate::pages::{manual, read};

const MAX_COLUMNS: usize = 120;
const MAX_BYTES: usize = 13_000;
const MAX_TOTAL_BYTES: usize = 265_000;
/// Nobody reads the specification from start to end.
const LONG_PAGE: &str = "docs/protocol.md";

#[test]
fn common_searches_find_a_heading() {
    let searches = [
        ("replace a node", "docs/reconfiguration.md"),
        ("rotate keys", "docs/reconfiguration.md"),
        ("disaster recovery", "docs/backup.md"),
        ("gdpr", "docs/operations.md"),
        ("hsm", "docs/security.md"),
        ("kubernetes", "docs/kubernetes.md"),
        ("retry", "docs/overload.md"),
        ("bounce", "docs/gateway-operation.md"),
    ];
    let pages = manual();
    let finds = |words: &str, page: &str| {
        pages.contains(page)
            && read(page).lines().any(|line| line.starts_with('#') && line.to_lowercase().contains(words))
    };
    let failed: Vec<_> = searches.iter().filter(|(words, page)| !finds(words, page)).collect();
    assert!(failed.is_empty(), "no heading has these words: {failed:?}");
}

/// The numbers of the lines that are too long although they could be wrapped, unlike tables, code and single links.
fn unwrapped(text: &str) -> Vec<usize> {
    let mut fenced = false;
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let trimmed = line.trim_start();
        fenced ^= trimmed.starts_with("```");
        let is_link = trimmed.trim_start_matches(['!', '-', ' ']).starts_with('[')
            && trimmed.split_once("](").is_some_and(|(_, rest)| !rest.contains(' '));
        let exempt = fenced || is_link || line.starts_with("    ") || trimmed.starts_with('|');
        if !exempt && line.chars().count() > MAX_COLUMNS {
            found.push(index + 1);
        }
    }
    found
}

#[test]
fn only_prose_needs_wrapping() {
    let long = "word ".repeat(25);
    let text =
        format!("{long}\n| {long} |\n    {long}\n```\n{long}\n```\n[{long}](a.md).\n[a](a.md) {long}\n");
    assert_eq!(unwrapped(&text), [1, 8]);
}

#[test]
fn prose_is_wrapped_at_120_columns() {
    let lines = |page: String| unwrapped(&read(&page)).into_iter().map(move |line| format!("{page}:{line}"));
    let too_long: Vec<String> = manual().into_iter().flat_map(lines).collect();
    assert!(too_long.is_empty(), "wrap these lines: {too_long:?}");
}

#[test]
fn pages_are_short() {
    let pages = manual().into_iter().filter(|page| page != LONG_PAGE);
    let too_long: Vec<_> =
        pages.map(|page| (read(&page).len(), page)).filter(|(bytes, _)| *bytes > MAX_BYTES).collect();
    assert!(
        too_long.is_empty(),
        "split these pages by task, and don't compress their sentences: {too_long:?}"
    );
}

#[test]
fn the_whole_manual_is_short() {
    let bytes: usize = manual().iter().map(|page| read(page).len()).sum();
    assert!(
        bytes <= MAX_TOTAL_BYTES,
        "the manual has {bytes} bytes: move options into --help and mechanisms into the modules' headers"
    );
}
