//! Tests which panels of a dashboard's first row are red, while a real Prometheus scrapes services that work or fail.

use std::fs;
use std::net::SocketAddr;

use fairpost_tests::{Cluster, Settings, eventually};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::dashboards::dashboard;
use crate::live::addresses;
use crate::prometheus::{Prometheus, root};
use crate::site::TestProvider;

/// Evaluates a dashboard's panels for one job, against a real Prometheus.
struct DashboardView {
    job: &'static str,
    prometheus: Prometheus,
    _rules: NamedTempFile,
}

impl DashboardView {
    /// Loads the shipped rules, of which `alert` fires without its delay.
    async fn new(job: &'static str, rules: &str, alert: &str, targets: &[(String, SocketAddr)]) -> Self {
        let text = fs::read_to_string(root().join("ops/alerts").join(rules)).unwrap();
        let (before, rest) = text.split_at(text.find(&format!("alert: {alert}")).unwrap());
        let rules = NamedTempFile::new().unwrap();
        fs::write(&rules, [before, &rest.replacen(" for: ", " # for: ", 1)].concat()).unwrap();
        Self { job, prometheus: Prometheus::start_with(job, rules.path(), targets).await, _rules: rules }
    }

    /// Applies the panel's thresholds as Grafana does. `None` if it has no data.
    async fn is_red(&self, panel: &Value) -> Option<bool> {
        let query = panel["targets"][0]["expr"].as_str().unwrap().replace("$job", self.job);
        let query = query.replace("$instance", ".+").replace("$__rate_interval", "20s");
        let steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"].as_array();
        let is_red = |value: f64| {
            let applies = |step: &&Value| step["value"].as_f64().is_none_or(|from| value >= from);
            steps.into_iter().flatten().rfind(applies).is_some_and(|step| step["color"] == "red")
        };
        self.prometheus.values(&query).await.unwrap().into_iter().map(is_red).max()
    }

    /// Waits until exactly these panels are red. If none is, all must have data.
    async fn wait_for_red_panels(&self, name: &str, expected: &[&str]) {
        let (dashboard, mut row) = (dashboard(name), Vec::new());
        let panels = dashboard["panels"].as_array().unwrap();
        let is_as_expected = eventually("the expected colours in the first row", async || {
            row.clear();
            for panel in panels.iter().filter(|panel| panel["gridPos"]["y"] == 0) {
                row.push((panel["title"].as_str().unwrap(), self.is_red(panel).await));
            }
            let red = row.iter().filter(|(_, is_red)| *is_red == Some(true)).map(|(title, _)| title);
            let has_data = row.iter().all(|(_, is_red)| is_red.is_some());
            (red.eq(expected) && (has_data || !expected.is_empty())).then_some(())
        });
        assert!(Box::pin(is_as_expected).await.is_ok(), "{name}: {row:?}, but {expected:?} should be red");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn each_outage_turns_the_first_row_red() {
    const ALERTS: &str = "Firing alerts";
    const SERVICES: &str = "Relay and clusters up";
    let single_node = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    let mut provider = Box::pin(TestProvider::start_with(single_node, "", vec![])).await;
    let servers = addresses(&provider.cluster);
    let mut cluster =
        DashboardView::new("fairpost", "fairpost.rules.yml", "FairpostMemberDown", &servers).await;
    let gateways = [("g1".to_owned(), provider.postfix.ports.spare[0])];
    let gateway =
        DashboardView::new("mail-gateway", "gateway.rules.yml", "FairpostGatewayServiceDown", &gateways)
            .await;
    cluster.wait_for_red_panels("cluster", &[]).await;
    cluster.wait_for_red_panels("keys", &[]).await;
    gateway.wait_for_red_panels("gateway", &[]).await;

    provider.cluster.kill(0).unwrap();
    cluster.wait_for_red_panels("cluster", &[ALERTS, "Members scraped", "Ready", "Quorum margin"]).await;
    cluster.wait_for_red_panels("keys", &["Usable key shares"]).await;
    gateway.wait_for_red_panels("gateway", &[ALERTS, SERVICES]).await;
    provider.cluster.launch(0).unwrap();
    gateway.wait_for_red_panels("gateway", &[]).await;

    drop(provider.postfix);
    gateway.wait_for_red_panels("gateway", &[ALERTS, SERVICES]).await;
    provider.gateway.kill();
    gateway.wait_for_red_panels("gateway", &["Healthy", SERVICES]).await;

    cluster.job = "without-a-target";
    cluster.wait_for_red_panels("cluster", &["Members scraped", "Ready"]).await;
}
