//! Tests that every command in the manual behaves as documented, and that every link between pages resolves.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::host;
use crate::page::{Page, Step, anchor, section};
use crate::root;

pub(crate) fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn parse(name: &str, text: &str) -> Page {
    Page::parse(text).unwrap_or_else(|problem| panic!("{name}: {problem}"))
}

fn with_page_name(name: &str, steps: Vec<Step>) -> impl Iterator<Item = (String, Step)> {
    steps.into_iter().map(move |step| (name.to_owned(), step))
}

/// The steps of these pages in order, after those of the sections that they begin after. No section runs twice.
/// `test: FUNCTION` in place of a page calls a hidden function.
fn steps(names: &[&str]) -> Vec<(String, Step)> {
    let mut all_steps = Vec::new();
    for name in names {
        if let Some(call) = name.strip_prefix("test: ") {
            all_steps.push(((*name).to_owned(), Step::hidden(0, call)));
            continue;
        }
        let first_index = all_steps.len();
        add_steps(name, None, &mut all_steps);
        assert!(all_steps[first_index..].iter().any(|(page, _)| page == name), "{name} has no commands");
    }
    all_steps
}

fn add_steps(name: &str, wanted: Option<&str>, all_steps: &mut Vec<(String, Step)>) {
    let text = read(name);
    if let Some(prerequisite) = parse(name, &text).prerequisite {
        let (earlier_page, section) =
            prerequisite.split_once('#').expect("a prerequisite has the form PAGE#SECTION");
        let earlier_page = format!("docs/{earlier_page}");
        if !all_steps.iter().any(|(page, _)| *page == earlier_page) {
            add_steps(&earlier_page, Some(section), all_steps);
        }
    }
    let part =
        wanted.map(|wanted| section(&text, wanted).unwrap_or_else(|| panic!("{name} has no {wanted}")));
    all_steps.extend(with_page_name(name, parse(name, part.as_ref().unwrap_or(&text)).steps));
}

/// A test for each list of pages, and the list of all pages. The pages of one test share a host and its cluster.
macro_rules! pages {
    ($($(#[$tier:meta])? $test:ident: [$($page:literal),+ $(,)?],)*) => {
        const TESTED_PAGES: &[&str] = &[$($($page),+),*];
        $(
            #[tokio::test]
            $(#[$tier])?
            async fn $test() {
                if let Err(problem) = host::run(&steps(&[$($page),+])).await {
                    panic!("{problem}");
                }
            }
        )*
    };
}

pages! {
    operating: [
        "docs/operating/install.md",
        "docs/operating/bootstrap.md",
        "test: operators_are_warned",
        "test: server_knows_its_memory",
        // No production cluster stays in its first epoch.
        "test: end_first_epoch",
        "test: await_retirement",
        "test: commands_judge_the_edited_file",
        "test: misspelt_level_is_reported",
        "docs/operating/operations.md",
        "docs/operating/monitoring.md",
        "docs/operating/upgrade.md",
        "docs/operating/backup.md",
        "docs/operating/runbooks-backup.md",
        "docs/operating/security.md",
        "test: save_server_certificate",
        "docs/operating/proxies.md",
        "docs/operating/reconfiguration.md",
    ],
    runbooks: [
        "docs/operating/bootstrap.md",
        "test: deliver_mail",
        "docs/evidence/auditing.md",
        "docs/operating/runbooks-availability.md",
        "docs/operating/runbooks-security.md",
        "docs/operating/runbooks-storage.md",
        "docs/operating/runbooks-lost-records.md",
        "test: await_retirement",
        "docs/operating/runbooks-keys.md",
    ],
    runbooks_after_a_reconfiguration: [
        "docs/operating/bootstrap.md",
        "test: deliver_mail",
        "test: rebuild_log_and_rotate_shares",
        "test: deliver_mail",
        "test: rebuild_history",
        "test: await_retirement",
        "docs/operating/runbooks-availability.md",
        "docs/operating/runbooks-storage.md",
        "docs/operating/runbooks-lost-records.md",
        "docs/operating/runbooks-security.md",
        "docs/operating/backup.md",
        "docs/operating/runbooks-backup.md",
        "test: auditors_run_their_commands",
        "docs/operating/recovery.md",
    ],
    // A developer runs an example again in the same directory.
    guide: ["docs/developing/rust.md", "test: stop_development_servers", "docs/developing/rust.md"],
    grpc_guide: ["docs/developing/grpc.md", "test: stop_development_servers", "docs/developing/grpc.md"],
    #[ignore = "system, ci"]
    http_guide: ["docs/developing/http-api.md", "test: stop_development_servers", "docs/developing/http-api.md"],
    evidence: ["docs/evidence/certificates.md"],
    #[ignore = "system, ci"]
    archive: ["docs/evidence/archive.md"],
    gateway: [
        "docs/gateway/setup.md",
        "docs/gateway/postfix.md",
        "test: only_the_gateway_gets_dkim_signatures",
        "docs/gateway/authorities.md",
        "docs/gateway/encryption.md",
        "docs/gateway/customers.md",
    ],
    gateway_theft: ["docs/gateway/runbooks.md"],
    gateway_operation: [
        "docs/gateway/operation.md",
        "docs/gateway/restore.md",
        "docs/gateway/support.md",
        "docs/gateway/outages.md",
    ],
}

const ROOT_PAGES: [&str; 6] =
    ["README.md", "CHANGELOG.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md", "tests/README.md"];

/// Adds all pages in and below `directory`, by their paths in the repository.
fn collect_pages(directory: &str, pages: &mut BTreeSet<String>) {
    for entry in fs::read_dir(root().join(directory)).unwrap() {
        let path = entry.unwrap().path();
        let name = path.strip_prefix(root()).unwrap_or(&path).display().to_string();
        if path.is_dir() {
            collect_pages(&name, pages);
        } else if Path::new(&name).extension().is_some_and(|extension| extension == "md") {
            pages.insert(name);
        }
    }
}

/// The pages in `docs` and at the project's root, and the one on testing.
pub(crate) fn manual() -> BTreeSet<String> {
    let mut pages = BTreeSet::from(ROOT_PAGES.map(str::to_owned));
    collect_pages("docs", &mut pages);
    pages
}

#[test]
#[ignore = "system, ci"]
fn every_page_with_commands_is_run() {
    let mut skipped_blocks = 0;
    for name in &manual() {
        let page = parse(name, &read(name));
        let tested = TESTED_PAGES.contains(&name.as_str());
        assert!(tested || page.steps.is_empty(), "{name} has commands, but no test runs it");
        skipped_blocks += page.skipped_blocks;
    }
    assert!(skipped_blocks <= 16, "too many blocks of commands are skipped: {skipped_blocks}");
}

#[test]
#[ignore = "system, ci"]
fn every_link_between_pages_leads_somewhere() {
    let mut pages = manual();
    for directory in ["ops/examples", "proto/vectors", "client/python"] {
        collect_pages(directory, &mut pages);
    }
    check_links(&pages);
}

/// The manual as the packages ship it.
fn packaged_manual() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let copied =
        std::process::Command::new(root().join("ops/packaging/package-docs")).arg(directory.path()).status();
    assert!(copied.unwrap().success());
    directory
}

#[test]
fn the_packaged_manual_has_no_dead_link() {
    let directory = packaged_manual();
    let mut pages = BTreeSet::new();
    collect_pages(directory.path().to_str().unwrap(), &mut pages);
    assert!(pages.len() >= manual().len() - ROOT_PAGES.len());
    check_links(&pages);
}

fn check_links(pages: &BTreeSet<String>) {
    let mut dead_links = Vec::new();
    for name in pages {
        let text = read(name);
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.starts_with("http") {
                continue;
            }
            let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
            let page_path = root().join(name);
            let target = if file.is_empty() { page_path } else { page_path.parent().unwrap().join(file) };
            let Ok(content) = (if target.is_dir() { Ok(Vec::new()) } else { fs::read(&target) }) else {
                dead_links.push(format!("{name}: {link}: there is no such file"));
                continue;
            };
            let content = String::from_utf8_lossy(&content);
            let mut headings = content.lines().filter(|line| line.starts_with('#')).map(anchor);
            if !fragment.is_empty() && !headings.any(|heading| heading == fragment) {
                dead_links.push(format!("{name}: {link}: there is no such heading"));
            }
        }
    }
    assert!(dead_links.is_empty(), "{dead_links:#?}");
}
