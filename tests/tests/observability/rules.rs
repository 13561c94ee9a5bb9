//! Tests the alerting rules, and that the manual's runbooks, commands and list of metrics are consistent with the
//! product.

use std::collections::BTreeSet;
use std::fs;

use fairpost_tests::ctl;

use crate::expression;
use crate::metrics::documented;
use crate::prometheus::{promtool, root};

/// Alerts for clusters, mail gateways and the nightly backup.
const RULES: [&str; 3] =
    ["ops/alerts/fairpost.rules.yml", "ops/alerts/gateway.rules.yml", "ops/alerts/backup.rules.yml"];

fn rules_text() -> String {
    RULES.map(|file| fs::read_to_string(root().join(file)).unwrap()).concat()
}

/// Returns the values of `key` in all rule files.
fn values_of(key: &str) -> Vec<String> {
    let text = rules_text();
    let found = text.lines().filter_map(|line| line.trim().trim_start_matches("- ").strip_prefix(key));
    found.map(|value| value.trim().to_owned()).collect()
}

#[test]
#[ignore = "system, ci"]
fn promtool_accepts_rules_and_configuration() {
    let output = promtool(&["check", "rules", RULES[0], RULES[1], RULES[2]], "");
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let rule_count =
        text.lines().filter_map(|line| line.trim().strip_prefix("SUCCESS: ")?.split_once(" rules"));
    let rule_count: usize = rule_count.map(|(rules, _)| rules.parse::<usize>().unwrap()).sum();
    assert_eq!(rule_count, values_of("alert:").len() + values_of("record:").len(), "{text}");
    let config = promtool(&["check", "config", "--syntax-only", "ops/prometheus/prometheus.yml"], "");
    assert!(config.status.success(), "{config:?}");
}

#[test]
#[ignore = "system, ci"]
fn each_alert_fires_when_it_should_and_is_silent_when_it_should() {
    let directory = root().join("ops/alerts/tests");
    let (mut firing, mut silent) = (BTreeSet::new(), BTreeSet::new());
    for file in fs::read_dir(directory).unwrap() {
        let path = file.unwrap().path();
        let output = promtool(&["test", "rules", path.to_str().unwrap()], "");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        let text = fs::read_to_string(path).unwrap();
        let mut alert = "";
        for line in text.lines().map(str::trim) {
            alert = line.strip_prefix("alertname: ").unwrap_or(alert);
            match line {
                "exp_alerts: []" => drop(silent.insert(alert.to_owned())),
                "exp_alerts:" => drop(firing.insert(alert.to_owned())),
                _ => {}
            }
        }
    }
    let alerts: BTreeSet<String> = values_of("alert:").into_iter().collect();
    assert_eq!(firing, alerts, "each alert has a test in which it fires");
    assert_eq!(silent, alerts, "each alert has a test in which it is silent");
}

/// The runbook to which the first link in this text leads. The link's text is the section's heading.
fn linked_section(entry: &str) -> String {
    let (_, link) = entry.split_once('[').unwrap();
    let (heading, target) = link.split_once("](").unwrap();
    let (page, _) = target.split_once('#').unwrap();
    let page = fs::read_to_string(root().join("docs").join(page)).unwrap();
    let section = page.split("\n## ").find(|section| section.lines().next() == Some(heading));
    section.unwrap_or_else(|| panic!("no runbook is titled {heading:?}")).to_owned()
}

#[test]
#[ignore = "system, ci"]
fn each_alert_leads_to_its_section() {
    let alerts = values_of("alert:");
    let severities = values_of("severity:");
    assert_eq!(severities.len(), alerts.len());
    assert!(severities.iter().all(|severity| ["critical", "warning"].contains(&severity.as_str())));
    assert_eq!((values_of("summary:").len(), values_of("description:").len()), (alerts.len(), alerts.len()));
    assert_eq!(values_of("runbook_url:").len(), alerts.len());

    let page = fs::read_to_string(root().join("docs/incidents.md")).unwrap();
    for ((alert, severity), url) in alerts.iter().zip(&severities).zip(values_of("runbook_url:")) {
        let section = format!("/usr/share/doc/fairpost/incidents.md{{{{ end }}}}#{}\"", alert.to_lowercase());
        assert!(url.ends_with(&section), "{alert} leads to {url}");
        let (_, text) = page.split_once(&format!("\n### {alert}\n")).unwrap_or_else(|| panic!("no {alert}"));
        let runbook = linked_section(text);
        assert!(
            runbook.contains(&format!("`{alert}`")),
            "{alert} leads to another alert's runbook: {runbook}"
        );
        assert_eq!(text.starts_with("\n**Critical.**"), severity == "critical", "{alert}");
    }
    let sections = page.lines().filter_map(|line| line.strip_prefix("### Fairpost"));
    assert_eq!(sections.count(), alerts.len(), "each alert's section belongs to an existing alert");
}

#[test]
#[ignore = "system, ci"]
fn each_command_on_a_page_exists() {
    let mut commands = BTreeSet::new();
    let docs = fs::read_dir(root().join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let docs = docs.filter(|path| path.is_dir()).flat_map(|directory| fs::read_dir(directory).unwrap());
    let docs = docs
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    for page in docs.chain([root().join("README.md")]) {
        let text = fs::read_to_string(page).unwrap().replace("\\\n", "");
        for rest in text.split("fairpostctl ").skip(1) {
            let line = rest.split(['\n', '`', ';', '&', '|']).next().unwrap();
            let is_subcommand_word =
                |word: &&str| word.chars().all(|char| char.is_ascii_lowercase() || char == '-');
            let subcommand =
                line.split(' ').take_while(|word| !word.starts_with("--") && is_subcommand_word(word));
            let subcommand = subcommand.collect::<Vec<_>>().join(" ");
            let options = line.split(' ').filter(|word| word.starts_with("--"));
            if !subcommand.is_empty() {
                commands.insert((subcommand, options.map(str::to_owned).collect::<Vec<_>>()));
            }
        }
    }
    assert!(commands.len() > 20, "{commands:?}");
    for (subcommand, options) in commands {
        let output = ctl(subcommand.split(' ')).command().arg("--help").output().unwrap();
        assert!(
            output.status.success(),
            "fairpostctl {subcommand}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let help = String::from_utf8_lossy(&output.stdout);
        let unknown: Vec<_> = options.iter().filter(|option| !help.contains(option.as_str())).collect();
        assert!(unknown.is_empty(), "fairpostctl {subcommand} has no {unknown:?}");
    }
}

#[test]
#[ignore = "system, ci"]
fn the_list_of_metrics_names_the_alert_that_uses_each() {
    for rule in rules_text().split("- alert: Fairpost").skip(1) {
        let (alert, rest) = rule.split_once('\n').unwrap();
        let (expression, _) = rest.split_once("labels:").unwrap();
        for metric in expression::metrics(expression) {
            let row = &documented()[&metric];
            assert!(row.alert.contains(alert), "{metric} is in {alert}, and listed with {:?}", row.alert);
        }
    }
    let alerts = values_of("alert: Fairpost");
    for (metric, row) in documented() {
        let mut listed = row.alert.trim_matches(['(', ')']).split_terminator(", ");
        let unknown = listed.find(|alert| !alerts.iter().any(|known| known == alert));
        assert_eq!(unknown, None, "{metric} is listed with an alert that does not exist");
    }
}
