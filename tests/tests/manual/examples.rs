//! Tests that the example configurations are valid and consistent with each other.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use fairpost_node::config::Config;
use fairpost_ops::settings::{Settings, ValueSource};

use crate::root;

const SITES: [&str; 4] = ["athens", "bergen", "cork", "dresden"];

fn examples() -> PathBuf {
    root().join("ops/examples/four-sites")
}

#[test]
fn the_four_sites_set_every_key_and_agree_on_timeouts_and_limits() {
    let mut shared_settings = Vec::new();
    for site in SITES {
        let path = examples().join(site).join("fairpostd.toml");
        let config = Config::load(&path).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(config.name, site);
        assert_eq!(config.data, PathBuf::from(format!("/var/lib/fairpost/{site}/data")));
        assert!(config.share_escrow.is_some(), "{site} keeps the escrow file of the bootstrap");
        assert!(!config.evidence_readers.is_empty(), "{site} keeps the backup's key");
        let settings = Settings::read(&path, &[]).unwrap();
        let omitted: BTreeSet<_> = settings
            .values
            .iter()
            .filter(|value| value.source == ValueSource::Default && value.value != "none")
            .map(|value| &value.key)
            .collect();
        assert!(omitted.is_empty(), "{site} leaves out {omitted:?}");
        shared_settings.push((config.raft, config.log, config.limits));
    }
    assert!(shared_settings.iter().all(|site| *site == shared_settings[0]), "{shared_settings:#?}");
}

#[test]
fn nftables_accepts_the_example_firewall() {
    let output =
        Command::new("nft").arg("--check").arg("--file").arg(examples().join("nftables.conf")).output();
    let output = output.expect("nft is missing: `tools/setup test` installs it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn prometheus_and_the_proxy_name_the_ports_and_hosts_of_the_servers() {
    let read = |name: &str| std::fs::read_to_string(examples().join(name)).unwrap();
    let (prometheus, proxy, firewall) =
        (read("prometheus.yml"), read("nginx-metrics.conf"), read("nftables.conf"));
    for site in SITES {
        assert!(prometheus.contains(&format!("- {site}.post.example.org:9443\n")), "{site}");
        let config = Config::load(&examples().join(site).join("fairpostd.toml")).unwrap();
        let metrics = config.metrics_listen.unwrap();
        assert!(proxy.contains(&format!("proxy_pass http://{metrics};")), "{metrics}");
        assert!(
            firewall.contains(&format!("tcp dport {} accept", config.listen.port())),
            "{}",
            config.listen
        );
    }
    assert!(proxy.contains("listen 9443 ssl;") && firewall.contains("tcp dport 9443 "));
}

#[test]
fn the_examples_and_their_pages_refer_to_each_other() {
    let text = std::fs::read_to_string(examples().join("README.md")).unwrap();
    let pages: Vec<&str> = text.split('`').filter(|word| word.starts_with("docs/")).collect();
    assert!(!pages.is_empty());
    for page in pages {
        let text =
            std::fs::read_to_string(root().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"));
        assert!(text.contains("examples/four-sites"), "{page} does not mention the examples");
    }
}
