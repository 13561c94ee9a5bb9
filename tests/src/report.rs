//! What the benchmarks in `examples/` share to write their sections of `docs/performance.md`.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

/// The middle value; 0 if there is none.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// The profile that this program was built with.
pub fn profile() -> anyhow::Result<&'static str> {
    Ok(if std::env::current_exe()?.iter().any(|part| part == "release") { "release" } else { "dev" })
}

/// Replaces the section that has the same heading, or inserts it before the page's last one.
pub fn put_section(page: &Path, section: &str) -> anyhow::Result<()> {
    let old = fs::read_to_string(page)?;
    let heading = format!("\n{}\n", section.lines().next().unwrap_or_default());
    let (before, after) = match old.split_once(&heading) {
        Some((before, rest)) => (before, rest.split_once("\n## ").map(|(_, after)| after)),
        None => old
            .rsplit_once("\n## ")
            .map(|(before, last)| (before, Some(last)))
            .context("the page has no section")?,
    };
    let after = after.map(|after| format!("\n## {after}")).unwrap_or_default();
    Ok(fs::write(page, format!("{}\n\n{section}{after}", before.trim_end()))?)
}
