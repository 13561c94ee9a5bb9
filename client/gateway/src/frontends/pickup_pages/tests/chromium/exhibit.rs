//! Compares the recipient's page and its printout with the exhibit, on generated letters. The exhibit's text comes from
//! the code in the built `verify.html`. `FAIRPOST_TEST_SEED` chooses other letters.

use serde::Deserialize;
use tokio::process::Command;

use super::super::PickupGateway;
use super::super::opened_mail::{multipart, part};
use super::{Frames, LEGIBLE, NARROW, View, WIDE, mails, run_chromium};

const LETTERS: u64 = 24;
const MIN_FONT_SIZE: f64 = 9.0;

#[derive(Deserialize)]
struct Comparison {
    exhibit: Reading,
    recipient: Reading,
    view: View,
    clips_table: bool,
    min_font_size: f64,
}

#[derive(Deserialize)]
struct Reading {
    /// With list labels and quotation marks.
    words: Vec<String>,
    /// For each generated word, its level of quotation, its column, and whether it is struck out.
    places: Vec<String>,
}

/// The verification page's worker, with its function `letterOf` made global.
fn verifier_script() -> String {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../verify-page/verify.html")).unwrap();
    let (_, rest) = page.split_once("<script id=\"worker\" type=\"text/plain\">").unwrap();
    let (worker, _) = rest.split_once("</script>").unwrap();
    worker.replace(
        "addEventListener(\"message\"",
        "globalThis.letterOf = letterOf; addEventListener(\"message\"",
    )
}

/// The text of a page's printout, without white space.
async fn printed_text(page: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let [html, pdf] = ["page.html", "page.pdf"].map(|name| directory.path().join(name).display().to_string());
    std::fs::write(&html, page).unwrap();
    run_chromium(&["--no-pdf-header-footer", &format!("--print-to-pdf={pdf}"), &format!("file://{html}")])
        .await;
    let output = Command::new("pdftotext").args(["-raw", &pdf, "-"]).output().await;
    let output = output.expect("pdftotext is missing: run `tools/setup test` first");
    String::from_utf8(output.stdout).unwrap().split_whitespace().collect()
}

#[tokio::test]
#[ignore = "system, ci: needs Chromium"]
async fn recipient_and_court_read_the_same_letter() {
    let seed: u64 = std::env::var("FAIRPOST_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("FAIRPOST_TEST_SEED={seed}");
    let letter = |number| mails::generate_letter(seed.wrapping_mul(LETTERS).wrapping_add(number));
    let wide_table =
        |length: usize| format!("<table><tr><td>w0<td>w1<tr><td>{}<td>w2 w3", "W".repeat(length));
    let sources = (0..LETTERS).map(letter).chain([wide_table(55), wide_table(25)]);
    let letters: Vec<_> = sources.map(|source| part("text/html; charset=utf-8", &source)).collect();
    let (pickup, mut frames) = (PickupGateway::new().await, Frames::default());
    for (index, letter) in letters.iter().enumerate() {
        frames.add(&pickup.view(letter).await.page, [WIDE, NARROW][index % 2]);
    }
    let sources = serde_json::to_string(&letters).unwrap().replace('<', "\\u003c");
    let report = format!("report((frame, index) => compare(frame, {sources}[index]))");
    let script = [verifier_script().as_str(), include_str!("exhibit.js"), &report].join("\n");
    let comparisons: Vec<Comparison> = frames.measure(&script).await;

    assert_eq!(comparisons.len(), letters.len());
    for (Comparison { exhibit, recipient, view, min_font_size, .. }, letter) in
        comparisons.iter().zip(&letters)
    {
        assert!(exhibit.places.len() >= 4, "{letter}");
        assert_eq!(recipient.words, exhibit.words, "{letter}");
        for (found, expected) in recipient.places.iter().zip(&exhibit.places) {
            assert_eq!(found, expected, "{letter}");
        }
        let legible_words = view.words.iter().filter(|word| word.contrast >= LEGIBLE);
        let legible_text: String = legible_words.map(|word| word.text.replace(['[', ']'], "")).collect();
        assert_eq!(legible_text, exhibit.words.concat(), "{letter}");
        assert!(!view.scrolls && *min_font_size >= MIN_FONT_SIZE, "{min_font_size}px: {letter}");
    }
    for (index, (comparison, letter)) in comparisons.iter().zip(&letters).enumerate() {
        // On a phone, a generated table may have too many columns.
        let may_scroll = index % 2 == 1 && (index as u64) < LETTERS;
        assert!(may_scroll || !comparison.clips_table, "each column is on the screen: {letter}");
    }

    // One mail with all letters fills many sheets, and needs only one more run of Chromium.
    let printout = printed_text(&pickup.view(multipart("mixed", &letters)).await.page).await;
    let generated_words = comparisons.iter().flat_map(|comparison| &comparison.exhibit.places);
    let mut rest = printout.as_str();
    for (word, _) in generated_words.clone().filter_map(|place| place.split_once(':')) {
        rest =
            rest.split_once(word).unwrap_or_else(|| panic!("{word} is not printed in order: {printout}")).1;
    }
    let is_generated_word = |after: &&str| after.starts_with(|next: char| next.is_ascii_digit());
    assert_eq!(printout.split('w').skip(1).filter(is_generated_word).count(), generated_words.count());
}
