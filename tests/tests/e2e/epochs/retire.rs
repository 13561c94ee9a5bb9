//! Tests that one process serves all epochs, and that past epochs retire automatically.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use fairpost::client::Client;
use fairpost_node::config::Config;
use fairpost_node::keys::{BackupKey, Passphrase};
use fairpost_ops::key_share::read_copy;
use fairpost_ops::local_servers;
use fairpost_proto::ids::Protocol;
use fairpost_tests::rogue_cluster::client_options;
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, open, prove, test_mail, wait_for_epoch_start,
};

use super::HOUR;
use crate::helpers::path_string;

/// Checks that `share copy` with the original configuration file backs up the newest key share.
async fn copies_the_newest_share(cluster: &Cluster) {
    let (passphrase, copy) = (cluster.path().join("passphrase"), cluster.path().join("n1.copy"));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let config = path_string(&cluster.nodes[0].config);
    let backup = ctl(["share", "copy", "--config", &config, "--passphrase-file", &path_string(&passphrase)])
        .expect(0)
        .await;
    fs::write(&copy, backup).unwrap();
    read_copy(&copy, cluster.trust.view(), BackupKey::Passphrase(&Passphrase::new(b"twelve words").unwrap()))
        .unwrap();
}

/// Returns the databases that this node's process has open, by their sorted paths in its data directory, and the IDs of
/// its child processes.
fn resources(cluster: &Cluster, node: usize) -> (Vec<String>, String) {
    let process = format!("/proc/{}", cluster.process_id(node).unwrap());
    let files = fs::read_dir(format!("{process}/fd")).unwrap().flatten();
    let files = files.filter_map(|file| fs::read_link(file.path()).ok());
    let threads = fs::read_dir(format!("{process}/task")).unwrap().flatten();
    let children = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    // Table files come and go with compactions; a database has one lock. A deleted lock keeps a suffix that says so.
    let locks = files.map(|file| path_string(&file)).filter(|file| file.contains("/LOCK"));
    let data = format!("{}/", path_string(&cluster.data_directory(node).canonicalize().unwrap()));
    let mut databases: Vec<String> = locks.map(|lock| lock.replace(&data, "").replace("/LOCK", "")).collect();
    databases.sort();
    (databases, children.collect())
}

/// Waits until the first node has only the databases of `epoch`, the history, and the previous epoch's linked ledger
/// open, and no child process. A retired Raft log can stay open for seconds after its deletion.
async fn wait_for_databases_of(cluster: &Cluster, epoch: u32) {
    let mut expected =
        ["ledger", "log", "witness"].map(|name| format!("epochs/{epoch}/data/{name}")).to_vec();
    expected.extend(["history".into(), format!("history/epoch-{}/ledger", epoch - 1)]);
    let expected = (expected, String::new());
    let is_as_expected = async || (resources(cluster, 0) == expected).then_some(());
    if let Err(error) = eventually("earlier databases to close", is_as_expected).await {
        panic!("{error}: expected {expected:?}, found {:?}", resources(cluster, 0));
    }
}

async fn refresh(cluster: &mut Cluster) {
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn one_process_and_port_serve_every_epoch() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (people, first_trust) = (Parties::new(&cluster).unwrap(), cluster.trust.clone());
    let (dir, first_file) = (path_string(&cluster.path()), cluster.path().join("first.trust"));
    fs::copy(cluster.path().join("cluster.trust"), &first_file).unwrap();
    let (key, first_file) = (format!("{dir}/operator/operator.key"), path_string(&first_file));
    let first_trust_args = ["--cluster", &first_file, "--operator", &key, "--timeout", "20"];
    // Each client is new, so it knows of no change.
    let client = || Client::new(first_trust.clone(), client_options(0)).unwrap();
    let seal = || people.seal_for(&first_trust, Protocol::Cmp2, HOUR).unwrap();
    let (mut early, mut late) = (seal(), seal());
    open(&client(), &people, &mut early).await.unwrap();
    let config = path_string(&cluster.nodes[0].config);
    let retire = ["node", "retire", "--config", &config, "--epoch", "0", "--dry-run"];
    assert!(ctl(retire).expect(1).await.contains("that a reconfiguration has replaced"));

    refresh(&mut cluster).await;
    wait_for_databases_of(&cluster, 1).await;
    let mut second = seal();
    open(&client(), &people, &mut second).await.unwrap();
    refresh(&mut cluster).await;
    wait_for_databases_of(&cluster, 2).await;
    assert_eq!(cluster.trust.view().members(), first_trust.view().members());
    // The gauge is sampled periodically.
    let is_complete =
        async || cluster.metrics(0).await.ok()?.contains("\nfairpost_history_epochs_missing 0").then_some(());
    eventually("the metric to show no missing epoch", is_complete).await.unwrap();
    assert_eq!(cluster.status(0).await.unwrap().epoch, 2);
    assert!(!cluster.log(0).contains("still in use"), "{}", cluster.log(0));
    assert!(
        !fs::read_to_string(cluster.nodes[0].config.with_file_name("share.toml"))
            .unwrap()
            .contains("share = ")
    );

    // Commands with the original configuration and trust file keep working.
    assert!(ctl(retire).expect(0).await.contains("can be retired"));
    copies_the_newest_share(&cluster).await;
    assert!(ctl(["config", "validate", "--config", &config]).expect(0).await.starts_with(&config));
    let stored_copy = Config::load(&local_servers::newest(Path::new(&config)).unwrap()).unwrap();
    let derived = local_servers::load_newest(Path::new(&config)).unwrap();
    // The previous epoch's share is gone, and the harness sets `disk` in the server's environment.
    let derived = Config { joins: None, disk: stored_copy.disk, ..derived };
    assert_eq!(derived, Config { joins: None, ..stored_copy });
    ctl(["cert", "renew", "--config", &config]).expect(0).await;
    cluster.wait_healthy().await.unwrap();
    let status = ctl(["status", "-o", "json"]).args(first_trust_args).output().await.unwrap();
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&status.out).unwrap()["epoch"], 2);
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    for (sealed, epoch) in [(&mut early, 0), (&mut second, 1), (&mut late, 2), (&mut seal(), 2)] {
        assert_eq!(open(&client(), &people, sealed).await.unwrap(), test_mail());
        assert_eq!(prove(&client(), &people, sealed).await.unwrap().epoch, epoch);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_removed_operator_loses_access_to_every_epoch() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let path = |name: &str| path_string(&cluster.path().join(name));
    let (own_key, cleo, public) = (path("operator/operator.key"), path("cleo.key"), path("cleo.pub"));
    let (trust, first_trust, out) = (path("cluster.trust"), path("first.trust"), path("export"));
    fs::write(&public, ctl(["operator", "new", "--out", &cleo]).output().await.unwrap().out).unwrap();
    wait_for_epoch_start(&cluster.reconfigure(&["operator", "add", &public]).await.unwrap()).await;
    fs::copy(&trust, &first_trust).unwrap();
    let removed = fairpost_ops::operator::read_key(Path::new(&cleo)).unwrap().verifying_key();
    let removed = fairpost_proto::cert_chain::key_id(&removed).to_string();
    cluster.wait_healthy().await.unwrap();
    cluster.reconfigure(&["operator", "remove", &removed]).await.unwrap();
    // With a member down, epoch 1, which still has this operator, keeps running.
    cluster.kill(3).unwrap();

    let operator = fairpost_ops::operator::OperatorCredentials::open(Path::new(&cleo)).unwrap();
    let member = &cluster.trust.view().members()[0];
    let channel = operator.channel(member, Default::default()).unwrap();
    let channel = fairpost_node::members::MemberChannel::new(channel, member.key_id());
    for epoch in [1, 2] {
        let channel = fairpost_node::members::for_epoch(channel.clone(), epoch);
        let mut admin = fairpost_api::v1::admin_client::AdminClient::new(channel);
        let denied = async || {
            let refused = admin.get_node_status(fairpost_api::v1::GetNodeStatusRequest {}).await.err()?;
            (refused.code() == tonic::Code::PermissionDenied).then_some(())
        };
        eventually("the removed operator to be denied", denied).await.unwrap();
    }
    for (key, is_allowed) in [(&cleo, false), (&own_key, true)] {
        let save = ["backup", "save", "--cluster", &first_trust, "--operator", key, "--timeout", "20", &out];
        let saved = ctl(save).output().await.unwrap();
        assert_eq!(matches!(saved.code, Some(0 | 2)), is_allowed, "{saved:?}");
    }
    let drain = ["member", "drain", "n1", "--cluster", &first_trust, "--operator", &cleo];
    assert_ne!(ctl(drain).output().await.unwrap().code, Some(0));
}
