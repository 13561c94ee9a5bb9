//! Runs Prometheus and promtool for the tests.

use std::fs::File;
use std::io::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

pub(super) use fairpost_fixtures::files::root;
use fairpost_tests::{eventually, http, with_timeout};
use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

/// Returns the path of a program that `tools/setup test` has unpacked, or else of an installed one.
fn program(name: &str) -> PathBuf {
    let unpacked = fairpost_fixtures::files::in_target("prometheus/usr/bin").join(name);
    if unpacked.is_file() {
        return unpacked;
    }
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let installed =
        std::env::split_paths(&installed).map(|directory| directory.join(name)).find(|file| file.is_file());
    installed.unwrap_or_else(|| panic!("{} is missing: run `tools/setup test`", unpacked.display()))
}

/// Runs promtool, and returns its output.
pub(super) fn promtool(arguments: &[&str], input: &str) -> Output {
    let mut process = Command::new(program("promtool"))
        .args(arguments)
        .current_dir(root())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // promtool reads all input before it writes, so this cannot deadlock.
    process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    process.wait_with_output().unwrap()
}

/// A Prometheus process that scrapes the given named targets, and itself, every second.
pub(super) struct Prometheus {
    address: SocketAddr,
    process: Child,
    directory: TempDir,
}

impl Prometheus {
    pub(super) async fn start(targets: &[(String, SocketAddr)]) -> Self {
        Self::start_with("fairpost", &root().join("ops/alerts/fairpost.rules.yml"), targets).await
    }

    pub(super) async fn start_with(job: &str, rules: &Path, targets: &[(String, SocketAddr)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        // Assumes that no other process takes the port before Prometheus binds it.
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: [\"{}\"]\n\
             scrape_configs:\n\
             - job_name: another\n  static_configs: [{{targets: [\"{address}\"]}}]\n\
             - job_name: {job}\n  static_configs:\n",
            rules.display()
        );
        for (name, address) in targets {
            config += &format!("      - {{targets: [\"{address}\"], labels: {{instance: {name}}}}}\n");
        }
        let file = directory.path().join("prometheus.yml");
        std::fs::write(&file, config).unwrap();
        let log = File::create(directory.path().join("log")).unwrap();
        let process = Command::new(program("prometheus"))
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", directory.path().join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut prometheus = Self { address, process, directory };
        let ready = eventually("Prometheus's readiness", async || {
            if let Some(status) = prometheus.process.try_wait().unwrap() {
                let log = std::fs::read_to_string(prometheus.directory.path().join("log"));
                panic!("Prometheus ended with {status}: {}", log.unwrap_or_default());
            }
            http::get(address, "/-/ready").await.ok().map(drop)
        });
        ready.await.unwrap();
        prometheus
    }

    async fn api(&self, path: &str, query: &[(&str, &str)]) -> Result<Value, String> {
        let request =
            async { http::request(Method::GET, self.address, path)?.query(query).send().await?.text().await };
        let text = with_timeout("Prometheus's response", request).await.unwrap();
        let text = text.map_err(|error| error.to_string())?;
        let response: Value = serde_json::from_str(&text).map_err(|error| format!("{error}: {text}"))?;
        if response["status"] == "success" {
            Ok(response["data"].clone())
        } else {
            Err(response["error"].to_string())
        }
    }

    /// Runs an instant query, and returns one value per series.
    pub(super) async fn values(&self, expression: &str) -> Result<Vec<f64>, String> {
        let data = self.api("/api/v1/query", &[("query", expression)]).await?;
        let value = |sample: &Value| sample[1].as_str().unwrap().parse().unwrap();
        let result = &data["result"];
        // A scalar counts as one series.
        Ok(match data["resultType"].as_str().unwrap() {
            "scalar" => vec![value(result)],
            _ => result.as_array().unwrap().iter().map(|series| value(&series["value"])).collect(),
        })
    }

    /// Runs an instant query, and returns the number of series.
    pub(super) async fn series(&self, expression: &str) -> Result<usize, String> {
        Ok(self.values(expression).await?.len())
    }

    /// Returns the values of the `job` label among the series that match this selector.
    pub(super) async fn jobs(&self, series: &str) -> Value {
        self.api("/api/v1/label/job/values", &[("match[]", series)]).await.unwrap()
    }

    /// Returns all alerting rules that Prometheus has loaded.
    pub(super) async fn alerts(&self) -> Vec<Value> {
        let data = self.api("/api/v1/rules", &[]).await.unwrap();
        let groups = data["groups"].as_array().unwrap().clone();
        let rules = groups.iter().flat_map(|group| group["rules"].as_array().unwrap().clone());
        rules.filter(|rule| rule["type"] == "alerting").collect()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
