//! Checks the status page's layout, contrast and accessibility in the browser.

use fairpost_tests::browser::Browser;
use serde_json::Value;

/// A script that returns the texts whose contrast ratio is below 4.5 to 1, each with its ratio.
const FIND_LOW_CONTRAST: &str = r#"
const channels = (text) => { const [r, g, b, a = 1] = text.match(/[\d.]+/g).map(Number); return { r, g, b, a }; };
const luminance = ({ r, g, b }) => {
  const linear = (value) => (value /= 255) <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4;
  return 0.2126 * linear(r) + 0.7152 * linear(g) + 0.0722 * linear(b);
};
const ground = (element) => {
  for (let at = element; at; at = at.parentElement) {
    const colour = channels(getComputedStyle(at).backgroundColor);
    if (colour.a === 1) return colour;
    if (colour.a !== 0) throw new Error("half transparent");
  }
  throw new Error("no background");
};
const faint = [], seen = [];
const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
while (walker.nextNode()) {
  const element = walker.currentNode.parentElement, text = walker.currentNode.data.trim();
  if (!text || ["SCRIPT", "STYLE"].includes(element.tagName) || !element.checkVisibility()) continue;
  const [one, other] = [luminance(channels(getComputedStyle(element).color)), luminance(ground(element))];
  const ratio = (Math.max(one, other) + 0.05) / (Math.min(one, other) + 0.05);
  seen.push(text);
  if (ratio < 4.5) faint.push(`${text}: ${ratio.toFixed(2)}`);
}
if (seen.length < 40) throw new Error(`only ${seen.length} texts were looked at`);
return faint;
"#;

/// A script that returns the words in headings that are broken across lines.
const FIND_BROKEN_WORDS: &str = r#"
const broken = [], seen = [];
for (const heading of document.querySelectorAll("h1, h2, dt, th[scope=col]")) {
  if (!heading.checkVisibility() || heading.closest("thead")?.offsetHeight === 1) continue;
  const walker = document.createTreeWalker(heading, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    for (const word of walker.currentNode.data.matchAll(/\S+/g)) {
      const range = document.createRange();
      range.setStart(walker.currentNode, word.index);
      range.setEnd(walker.currentNode, word.index + word[0].length);
      const lines = new Set([...range.getClientRects()].map(line => Math.round(line.top)));
      seen.push(word[0]);
      if (lines.size > 1) broken.push(word[0]);
    }
  }
}
if (seen.length < 8) throw new Error(`only ${seen} were looked at`);
return broken;
"#;

/// Asserts that the page has no horizontal overflow, low-contrast text or broken words in headings, at each viewport
/// size and in both colour schemes. Saves screenshots if they are enabled.
pub(super) async fn assert_layout_and_contrast(browser: &Browser, name: &str) {
    for (width, height) in [(1280, 900), (1000, 800), (768, 1024), (360, 780)] {
        for scheme in ["light", "dark"] {
            browser.set_screen(width, height, scheme).await;
            let widths =
                browser.run_script("return [document.documentElement.scrollWidth, innerWidth]").await;
            assert!(widths[0].as_u64().unwrap() <= u64::from(width), "{name} at {width}: {widths}");
            assert_eq!(widths[1], width, "{name}");
            for (what, script) in [("low contrast", FIND_LOW_CONTRAST), ("broken words", FIND_BROKEN_WORDS)] {
                let defects = browser.run_script(script).await;
                assert_eq!(defects, Value::Array(vec![]), "{what}: {name}, {width} wide, {scheme}");
            }
            browser.save_screenshot(&format!("{name}-{width}-{scheme}")).await;
        }
    }
    browser.set_screen(1280, 900, "light").await;
}

/// Asserts that the contrast and overflow measurements of [`assert_layout_and_contrast`] detect deliberate defects.
pub(super) async fn assert_defects_are_detected(browser: &Browser) {
    browser.set_screen(360, 780, "light").await;
    // Each script causes and measures its defect at once, because the page's next refresh undoes it.
    let low_contrast = browser
        .run_script(&format!("document.querySelector('h1').style.color = '#888';{FIND_LOW_CONTRAST}"))
        .await;
    assert_eq!(low_contrast.as_array().map(Vec::len), Some(1), "{low_contrast}");
    let widen_script =
        "document.querySelector('main').style.width = '400px'; return document.documentElement.scrollWidth";
    let scroll_width = browser.run_script(widen_script).await;
    assert!(scroll_width.as_u64() > Some(360), "{scroll_width}");
    browser
        .run_script(
            "for (const name of ['h1', 'main']) document.querySelector(name).removeAttribute('style')",
        )
        .await;
    browser.set_screen(1280, 900, "light").await;
}

/// Asserts that the page has the markup that assistive technology needs.
pub(super) async fn assert_accessible(browser: &Browser) {
    let markup = browser
        .run_script(
            "return {
               language: document.documentElement.lang, titles: document.querySelectorAll('h1').length,
               landmarks: ['header', 'main', 'footer', 'nav'].map(name => document.querySelectorAll(name).length),
               captions: [...document.querySelectorAll('table')].every(table => table.caption?.textContent.trim()),
               heads: [...document.querySelectorAll('th')].every(head => head.scope),
               labels: [...document.querySelectorAll('section')].every(section =>
                 document.getElementById(section.getAttribute('aria-labelledby'))?.textContent.trim()),
               ids: [...document.querySelectorAll('[id]')].map(element => element.id),
               live: document.querySelectorAll('[role=status], [role=alert], [aria-live]').length,
             }",
        )
        .await;
    assert_eq!(markup["language"], "en");
    assert_eq!((&markup["titles"], &markup["landmarks"]), (&1.into(), &serde_json::json!([1, 1, 1, 1])));
    for name in ["captions", "heads", "labels"] {
        assert_eq!(markup[name], true, "{name}");
    }
    assert_eq!(
        markup["live"], 2,
        "the live regions are the state and the notice that the node does not answer"
    );
    let ids = markup["ids"].as_array().unwrap();
    assert!(ids.iter().all(|id| ids.iter().filter(|other| *other == id).count() == 1), "{ids:?}");
}
