//! Checks that the metrics that a node exports match the list in docs/reference/metrics.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::expression::family;
use crate::prometheus::{promtool, root};

/// The prefix of the mail gateway's metrics, which no server exports.
const GATEWAY_PREFIX: &str = "fairpost_gateway_";

/// A metric's row in docs/reference/metrics.md.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    kind: &'static str,
    labels: BTreeSet<String>,
    /// The backquoted words in its notes, which include its labels' values.
    words: BTreeSet<String>,
    pub(super) alert: String,
}

/// Derives a metric's type from its name's suffix and the first word of its notes.
fn kind(name: &str, notes: &str) -> &'static str {
    if notes.starts_with("Histogram") {
        "histogram"
    } else if name.ends_with("_total") {
        "counter"
    } else {
        "gauge"
    }
}

/// Returns the words between backquotes.
fn backquoted(cell: &str) -> BTreeSet<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

fn metrics_page() -> String {
    fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap()
}

/// Returns the cells of each table row that has `columns` cells.
fn rows(text: &str, columns: usize) -> impl Iterator<Item = Vec<&str>> {
    let rows = text.lines().filter_map(|line| line.strip_prefix('|')?.strip_suffix('|'));
    rows.map(|row| row.split('|').map(str::trim).collect::<Vec<_>>()).filter(move |row| row.len() == columns)
}

/// All metrics in docs/reference/metrics.md, by name.
pub(super) fn documented() -> BTreeMap<String, Row> {
    let text = metrics_page();
    let mut metrics = BTreeMap::new();
    for row in rows(&text, 4).filter(|row| row[0].starts_with("`fairpost_")) {
        for name in backquoted(row[0]) {
            let (labels, words) = (backquoted(row[1]), backquoted(row[2]));
            let row = Row { kind: kind(&name, row[2]), labels, words, alert: row[3].into() };
            assert_eq!(metrics.insert(name.clone(), row), None, "{name} is listed twice");
        }
    }
    metrics
}

/// Returns the documented values of the label `reason`.
fn documented_reasons() -> BTreeSet<String> {
    let text = metrics_page();
    let (_, listed) = text.split_once("\n### Values of the label `reason`\n").unwrap();
    backquoted(listed)
}

/// Collects the reasons for rejections from the Rust sources below `directory`.
fn collect_rejection_reasons(directory: &Path, reasons: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_rejection_reasons(&path, reasons);
            continue;
        }
        let text: String = fs::read_to_string(path).unwrap().split_whitespace().collect();
        for (call, argument_index) in [("bad_field(", 1), ("precondition(", 0), ("count_rejection(", 0)] {
            for rest in text.split(call).skip(1) {
                let reason = rest.split(',').nth(argument_index).and_then(|reason| reason.strip_prefix('"'));
                reasons.extend(reason.and_then(|reason| Some(reason.split_once('"')?.0.to_owned())));
            }
        }
    }
}

#[test]
#[ignore = "system, ci"]
fn every_reason_for_a_rejection_is_listed_and_counted_from_the_start() {
    let mut in_sources = BTreeSet::new();
    for sources in ["api", "coordinator", "reconfiguration", "members"] {
        collect_rejection_reasons(&root().join("node/src").join(sources), &mut in_sources);
    }
    assert!(in_sources.len() > 20, "{in_sources:?}");
    let listed = documented_reasons();
    let missing: Vec<_> = in_sources.difference(&listed).collect();
    assert!(missing.is_empty(), "not in docs/reference/metrics.md: {missing:?}");
    let registered = fs::read_to_string(root().join("node/src/api/metrics.rs")).unwrap();
    let (_, registered) = registered.split_once("const REJECTION_REASONS").unwrap();
    let (registered, _) = registered.split_once("];").unwrap();
    let registered: BTreeSet<String> = registered.split('"').skip(1).step_by(2).map(str::to_owned).collect();
    // No request is rejected for the level now, but a query may name this released series.
    in_sources.insert("not_raised".to_owned());
    assert_eq!(in_sources, registered, "in the sources, and in REJECTION_REASONS");
}

/// Returns the names that follow `keyword` in the .proto files, and those of gRPC's health service.
fn proto_names(keyword: &str) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = ["Health", "Check", "List", "Watch", "other"].map(str::to_owned).into();
    for file in fs::read_dir(root().join("proto/api/fairpost/v1")).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        let found = text.lines().filter_map(|line| line.strip_prefix(keyword)?.split([' ', '(']).next());
        names.extend(found.map(str::to_owned));
    }
    names
}

/// Splits a sample into its series name and labels.
fn parse_sample(line: &str) -> (&str, Vec<(&str, &str)>) {
    let Some((series, rest)) = line.split_once('{') else {
        return (line.split(' ').next().unwrap(), vec![]);
    };
    let (labels, _) = rest.rsplit_once('}').unwrap();
    let labels = labels.split("\",").map(|label| label.split_once("=\"").unwrap());
    (series, labels.map(|(name, value)| (name.trim(), value.trim_end_matches('"'))).collect())
}

/// Asserts that `scraped` has exactly the documented metrics and labels. `members` are the member names that may appear
/// as label values.
pub(super) fn check(scraped: &str, members: &[&str]) {
    let output = promtool(&["check", "metrics"], scraped);
    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.is_empty() && output.stderr.is_empty(), "promtool has complaints: {output:?}");

    let (mut documented_metrics, reasons) = (documented(), documented_reasons());
    documented_metrics.retain(|name, _| !name.starts_with(GATEWAY_PREFIX));
    let (services, methods) = (proto_names("service "), proto_names("  rpc "));
    let kinds = scraped.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let kinds: BTreeMap<&str, &str> = kinds.collect();
    let described = scraped.lines().filter_map(|line| Some(line.strip_prefix("# HELP ")?.split_once(' ')?.0));
    assert_eq!(described.collect::<BTreeSet<_>>(), kinds.keys().copied().collect(), "each has a description");
    for (name, kind) in &kinds {
        let row = documented_metrics
            .get(*name)
            .unwrap_or_else(|| panic!("{name} is not in docs/reference/metrics.md"));
        assert_eq!(row.kind, *kind, "{name}");
    }
    // This metric appears only with the first suspicion.
    let missing: Vec<_> = documented_metrics
        .keys()
        .filter(|name| !kinds.contains_key(name.as_str()) && *name != "fairpost_suspicions_total")
        .collect();
    assert!(missing.is_empty(), "in docs/reference/metrics.md, and not served: {missing:?}");

    let mut labels_by_metric: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for line in scraped.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let (series, labels) = parse_sample(line);
        let name = if kinds.contains_key(series) { series } else { family(series) };
        for (label, value) in labels {
            if label != "le" {
                labels_by_metric.entry(name).or_default().insert(label);
            }
            let is_allowed = match label {
                "member" | "by" | "suspect" => members.contains(&value),
                "le" => value == "+Inf" || value.parse::<f64>().is_ok(),
                "version" => value == env!("CARGO_PKG_VERSION"),
                "service" => services.contains(value),
                "method" => methods.contains(value),
                "code" => value.chars().all(|char| char.is_ascii_lowercase() || char == '_'),
                "reason" => reasons.contains(value),
                _ => documented_metrics.get(name).is_some_and(|row| row.words.contains(value)),
            };
            assert!(is_allowed, "{label} = {value:?} is not a documented value: {line}");
        }
    }
    for (name, row) in documented_metrics {
        let found: BTreeSet<String> =
            labels_by_metric.get(name.as_str()).into_iter().flatten().map(ToString::to_string).collect();
        assert!(
            found == row.labels || !kinds.contains_key(name.as_str()),
            "{name}: {found:?}, listed {row:?}"
        );
    }
}
