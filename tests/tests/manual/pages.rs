//! Every command in the manual does what the page says, and every link leads somewhere.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::host;
use crate::page::{Page, Step, anchor, section};
use crate::root;

fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn parse(name: &str, text: &str) -> Page {
    Page::parse(text).unwrap_or_else(|problem| panic!("{name}: {problem}"))
}

fn named(name: &str, steps: Vec<Step>) -> impl Iterator<Item = (String, Step)> {
    steps.into_iter().map(move |step| (name.to_owned(), step))
}

/// All steps of a page or of one section, behind those of the sections that the page begins after.
fn steps(name: &str, wanted: Option<&str>) -> Vec<(String, Step)> {
    let text = read(name);
    let mut all = Vec::new();
    if let Some(after) = parse(name, &text).after {
        let (before, section) = after.split_once('#').expect("a page begins after a section");
        all = steps(&format!("docs/{before}"), Some(section));
    }
    let part =
        wanted.map(|wanted| section(&text, wanted).unwrap_or_else(|| panic!("{name} has no {wanted}")));
    all.extend(named(name, parse(name, part.as_ref().unwrap_or(&text)).steps));
    all
}

async fn holds(name: &str) {
    let steps = steps(name, None);
    assert!(steps.iter().any(|(page, _)| page == name), "{name} has no commands");
    if let Err(problem) = host::run(&steps).await {
        panic!("{problem}");
    }
}

/// A test for each page, and the list of them.
macro_rules! pages {
    ($($test:ident: $page:literal,)*) => {
        const TESTED: &[&str] = &[$($page),*];
        $(
            #[tokio::test]
            async fn $test() {
                holds($page).await;
            }
        )*
    };
}

pages! {
    operating: "docs/operating.md",
    incidents: "docs/incidents.md",
    guide: "docs/guide.md",
    evidence: "docs/evidence.md",
    auditing: "docs/auditing.md",
    gateway: "docs/gateway.md",
    gateway_operation: "docs/gateway-operation.md",
}

const AT_THE_ROOT: [&str; 5] =
    ["README.md", "CHANGELOG.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md"];

/// All pages in this folder and below it, by their paths in the project.
fn pages_in(folder: &str, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(root().join(folder)).unwrap() {
        let path = entry.unwrap().path();
        let name = path.strip_prefix(root()).unwrap().display().to_string();
        if path.is_dir() {
            pages_in(&name, found);
        } else if Path::new(&name).extension().is_some_and(|extension| extension == "md") {
            found.insert(name);
        }
    }
}

#[test]
fn every_page_with_commands_is_run() {
    let mut pages = BTreeSet::from(AT_THE_ROOT.map(str::to_owned));
    pages_in("docs", &mut pages);
    let mut left_out = 0;
    for name in &pages {
        let page = parse(name, &read(name));
        let tested = TESTED.contains(&name.as_str());
        assert!(tested || page.steps.is_empty(), "{name} has commands that nobody runs");
        left_out += page.left_out;
    }
    assert!(left_out <= 12, "{left_out} blocks of commands are not run here: too many");
}

#[test]
fn every_link_between_pages_leads_somewhere() {
    let mut pages = BTreeSet::from(AT_THE_ROOT.map(str::to_owned));
    for folder in ["docs", "ops/examples", "proto/vectors", "client/python"] {
        pages_in(folder, &mut pages);
    }
    let mut wrong = Vec::new();
    for name in &pages {
        let text = read(name);
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.starts_with("http") {
                continue;
            }
            let (file, wanted) = link.split_once('#').unwrap_or((link, ""));
            let here = root().join(name);
            let target = if file.is_empty() { here } else { here.parent().unwrap().join(file) };
            let Ok(found) = (if target.is_dir() { Ok(String::new()) } else { fs::read_to_string(&target) })
            else {
                wrong.push(format!("{name}: {link}: there is no such file"));
                continue;
            };
            let mut headings = found.lines().filter(|line| line.starts_with('#')).map(anchor);
            if !wanted.is_empty() && !headings.any(|heading| heading == wanted) {
                wrong.push(format!("{name}: {link}: there is no such heading"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
