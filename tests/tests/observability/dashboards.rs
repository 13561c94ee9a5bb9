//! Tests the dashboards against the rules of Grafana's dashboard linter, except that each dashboard shows a single job,
//! that is, one cluster.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use crate::expression;
use crate::metrics::documented;
use crate::prometheus::{promtool, root};

const DASHBOARDS: [&str; 6] = ["cluster", "releases", "consensus", "storage", "keys", GATEWAY];
/// The dashboard for mail gateways. The others show clusters.
const GATEWAY: &str = "gateway";
/// The label matchers with which every selector must begin.
const MATCHERS: &str = "{job=\"$job\", instance=~\"$instance\"";

pub(super) fn dashboard(name: &str) -> Value {
    let path = root().join(format!("ops/dashboards/{name}.json"));
    serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

/// Returns every PromQL expression in the cluster dashboards, each with its dashboard and panel.
pub(super) fn expressions() -> Vec<(String, String)> {
    expressions_of(DASHBOARDS.into_iter().filter(|name| *name != GATEWAY))
}

fn expressions_of(names: impl IntoIterator<Item = &'static str>) -> Vec<(String, String)> {
    let mut expressions = Vec::new();
    for name in names {
        for panel in dashboard(name)["panels"].as_array().unwrap() {
            for target in panel["targets"].as_array().unwrap() {
                let location = format!("{name}: {}", panel["title"].as_str().unwrap());
                expressions.push((location, target["expr"].as_str().unwrap().to_owned()));
            }
        }
    }
    expressions
}

/// Returns the series selector from which the dashboards' `job` variable gets its values.
pub(super) fn cluster_selector() -> String {
    let query = dashboard("cluster")["templating"]["list"][1]["definition"].as_str().unwrap().to_owned();
    query.strip_prefix("label_values(").unwrap().strip_suffix(", job)").unwrap().to_owned()
}

#[test]
#[ignore = "system, ci"]
fn the_dashboards_match_their_generator() {
    let mut script = Command::new("python3");
    let output = script.args(["ops/grafana/generate", "--check"]).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let files = fs::read_dir(root().join("ops/dashboards")).unwrap();
    let files = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let files: BTreeSet<String> = files.filter(|name| name.ends_with(".json")).collect();
    assert_eq!(files, DASHBOARDS.iter().map(|name| format!("{name}.json")).collect());
}

#[test]
#[ignore = "system, ci"]
fn each_dashboard_works_with_any_data_source_and_shows_one_cluster() {
    let mut uids = BTreeSet::new();
    for name in DASHBOARDS {
        let dashboard = dashboard(name);
        let uid = dashboard["uid"].as_str().unwrap();
        assert!(uids.insert(uid.to_owned()) && uid.len() <= 40, "{uid}");
        assert!(!dashboard["title"].as_str().unwrap().is_empty());
        assert!(!dashboard["description"].as_str().unwrap().is_empty());
        let variables = dashboard["templating"]["list"].as_array().unwrap();
        let names: Vec<_> = variables.iter().map(|variable| variable["name"].as_str().unwrap()).collect();
        assert_eq!(names, ["datasource", "job", "instance"], "{name}");
        assert_eq!(
            (&variables[0]["type"], &variables[0]["query"]),
            (&"datasource".into(), &"prometheus".into())
        );
        for variable in &variables[1..] {
            assert_eq!(variable["type"], "query");
            assert_eq!(variable["refresh"], 2, "{name}: a variable is refreshed when the time range changes");
            assert!(!variable["label"].as_str().unwrap().is_empty());
        }
        let (job, instance) = (&variables[1], &variables[2]);
        assert_eq!((&job["multi"], &job["includeAll"]), (&false.into(), &false.into()));
        assert_eq!(
            job["current"],
            json!({}),
            "{name}: no job is preselected, so that Grafana takes the first"
        );
        assert_eq!((&instance["multi"], &instance["includeAll"]), (&true.into(), &true.into()));
        assert_eq!(instance["allValue"], ".+", "{name}: the value for all instances matches each of them");
        let text = dashboard.to_string();
        let sources = text.matches("\"datasource\":{").count();
        assert_eq!(
            sources,
            text.matches("\"uid\":\"${datasource}\"").count(),
            "{name}: every data source is the variable"
        );
    }
}

#[test]
#[ignore = "system, ci"]
fn each_panel_has_a_description_and_a_unit() {
    for name in DASHBOARDS {
        let dashboard = dashboard(name);
        let (mut ids, mut titles) = (BTreeSet::new(), BTreeSet::new());
        let mut occupied_cells = BTreeSet::new();
        for panel in dashboard["panels"].as_array().unwrap() {
            let title = panel["title"].as_str().unwrap();
            assert!(
                ids.insert(panel["id"].as_u64().unwrap()) && titles.insert(title),
                "{name}: {title} twice"
            );
            let description = panel["description"].as_str().unwrap();
            assert!(description.ends_with('.') && description.len() > title.len(), "{name}: {title}");
            assert!(
                !panel["fieldConfig"]["defaults"]["unit"].as_str().unwrap().is_empty(),
                "{name}: {title}"
            );
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{name}: {title}");
            let grid = |key: &str| panel["gridPos"][key].as_u64().unwrap();
            assert!(grid("x") + grid("w") <= 24, "{name}: {title} exceeds the grid's width");
            for x in grid("x")..grid("x") + grid("w") {
                for y in grid("y")..grid("y") + grid("h") {
                    assert!(occupied_cells.insert((x, y)), "{name}: {title} covers another panel");
                }
            }
            let targets = panel["targets"].as_array().unwrap();
            assert!(!targets.is_empty());
            for target in targets {
                assert!(!target["legendFormat"].as_str().unwrap().is_empty(), "{name}: {title}");
                assert_eq!(target["datasource"]["uid"], "${datasource}", "{name}: {title}");
            }
        }
    }
}

#[test]
#[ignore = "system, ci"]
fn each_expression_selects_by_job_and_instance_and_leaves_the_interval_to_grafana() {
    let documented_metrics = documented();
    for (location, expression) in expressions_of(DASHBOARDS) {
        assert_eq!(
            expression.matches('{').count(),
            expression.matches(MATCHERS).count() + expression.matches("ALERTS{job=\"$job\"").count(),
            "{location}: a selector without the variables: {expression}"
        );
        for metric in expression::metrics(&expression) {
            assert!(
                documented_metrics.contains_key(&metric),
                "{location}: {metric} is not in docs/reference/metrics.md"
            );
        }
        // A series without braces has no matchers at all.
        for (index, _) in expression.match_indices("fairpost_") {
            let name_length =
                expression[index..].find(|char: char| !char.is_ascii_alphanumeric() && char != '_');
            assert!(
                expression[index..][name_length.unwrap()..].starts_with(MATCHERS),
                "{location}: {expression}"
            );
        }
        for function in ["rate(", "increase("] {
            for (index, _) in expression.match_indices(function) {
                let (_, range) = expression[index..].split_once('[').unwrap();
                assert!(range.starts_with("$__rate_interval]"), "{location}: {expression}");
            }
        }
        // A counter's absolute value is meaningless, so it must be inside `rate` or `increase`.
        for (index, _) in expression.match_indices("_total{") {
            let before = &expression[..index];
            let before = &before[..before.rfind("fairpost_").unwrap()];
            assert!(before.ends_with("rate(") || before.ends_with("increase("), "{location}: {expression}");
        }
    }
}

#[test]
#[ignore = "system, ci"]
fn only_panels_with_thresholds_have_colours() {
    for dashboard in DASHBOARDS.map(dashboard) {
        for panel in dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] == "stat") {
            let has_thresholds = panel["fieldConfig"]["defaults"]["thresholds"].is_object();
            assert_eq!(panel["options"]["colorMode"] != "none", has_thresholds, "{}", panel["title"]);
        }
    }
}

/// Has promtool check what a panel shows after five minutes of these series, given as (selector, values).
fn assert_panel_shows(location: &str, input: &[(&str, &str)], expected: &[(&str, u32)]) {
    let (_, query) = expressions().into_iter().find(|(found, _)| found == location).unwrap();
    let query = query.replace("$job", "f").replace("$instance", ".+").replace("$__rate_interval", "2m");
    let input = input.iter().map(|(series, values)| json!({"series": series, "values": values}));
    let expected = expected.iter().map(|(labels, value)| json!({"labels": labels, "value": value}));
    let test = json!({"tests": [{
        "interval": "1m",
        "input_series": input.collect::<Vec<_>>(),
        "promql_expr_test": [{"expr": query, "eval_time": "5m", "exp_samples": expected.collect::<Vec<_>>()}],
    }]});
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, test.to_string()).unwrap();
    let output = promtool(&["test", "rules", file.path().to_str().unwrap()], "");
    assert!(output.status.success(), "{location}: {output:?}");
}

#[test]
#[ignore = "system, ci"]
fn a_dead_member_shows_as_off() {
    for (location, metric) in [
        ("cluster: Ready, by member", "fairpost_ready"),
        ("consensus: Leader", "fairpost_leading"),
        ("consensus: Has a leader", "fairpost_has_leader"),
        ("keys: Key share usable", "fairpost_share_usable"),
    ] {
        let [alive, dead] = ["n1", "n2"].map(|name| format!("{metric}{{job='f',instance='{name}'}}"));
        let input = [
            ("up{job='f',instance='n1'}", "1x5"),
            ("up{job='f',instance='n2'}", "1 1 0x3"),
            (alive.as_str(), "1x5"),
            (dead.as_str(), "1 1 stale"),
        ];
        assert_panel_shows(location, &input, &[("{instance='n1'}", 1), ("{instance='n2'}", 0)]);
    }
}

#[test]
#[ignore = "system, ci"]
fn legends_have_no_idle_or_nameless_series() {
    let input = [
        ("fairpost_grpc_requests_total{job='f',instance='n1',service='S',method='Busy',code='ok'}", "0+60x5"),
        (
            "fairpost_grpc_requests_total{job='f',instance='n1',service='S',method='Idle',code='internal'}",
            "7x5",
        ),
        ("fairpost_rejections_total{job='f',instance='n1',reason='clock'}", "0+60x5"),
        ("fairpost_rejections_total{job='f',instance='n1',reason='invalid'}", "0x5"),
        ("fairpost_refusals_total{job='f',instance='n1',reason='clock'}", "0x5"),
    ];
    assert_panel_shows("releases: gRPC calls", &input, &[("{service='S',method='Busy'}", 1)]);
    assert_panel_shows("releases: Failed gRPC calls", &input, &[("{code='none'}", 0)]);
    assert_panel_shows("releases: Rejections", &input, &[("{reason='clock'}", 1)]);
    assert_panel_shows("keys: Refusals to sign", &input, &[("{reason='none'}", 0)]);
}

#[test]
#[ignore = "system, ci"]
fn percentiles_are_called_p50_p90_and_p99() {
    for dashboard in DASHBOARDS.map(dashboard) {
        for panel in dashboard["panels"].as_array().unwrap() {
            for target in panel["targets"].as_array().unwrap() {
                let query = target["expr"].as_str().unwrap();
                let Some(arguments) = query.strip_prefix("histogram_quantile(") else { continue };
                let quantile: f64 = arguments.split(',').next().unwrap().parse().unwrap();
                let texts = format!("{} {}", target["legendFormat"], panel["description"]);
                assert!(texts.contains(&format!("p{:.0}", quantile * 100.0)), "{}: {texts}", panel["title"]);
            }
        }
    }
}

#[test]
#[ignore = "system, ci"]
fn links_pass_variables_only_among_like_dashboards() {
    for (from, to) in DASHBOARDS.into_iter().flat_map(|from| DASHBOARDS.map(|to| (from, to))) {
        let (links, tags) = (dashboard(from)["links"].take(), dashboard(to)["tags"].take());
        let links_to_target = |link: &&Value| tags.as_array().unwrap().contains(&link["tags"][0]);
        let link = links.as_array().unwrap().iter().find(links_to_target).unwrap();
        assert_eq!(link["includeVars"], (from == GATEWAY) == (to == GATEWAY), "{from} to {to}");
    }
}
