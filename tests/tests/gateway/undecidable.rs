//! Tests that both parties learn of mails that a real cluster can no longer decide.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use fairpost_tests::{Cluster, Settings, ctl, eventually, wait_for_epoch_start};

use super::browser::Browser;
use super::site::TestProvider;

const ANNA: &str = "anna@example.org";
const RECIPIENTS: [&str; 2] = ["ben@example.net", "carl@example.net"];

async fn start_with_open_mails() -> TestProvider {
    let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let provider = TestProvider::start_with(cluster, "", vec![]).await;
    provider
        .postfix
        .submit(ANNA, &RECIPIENTS, &format!("From: {ANNA}\r\nSubject: Lease\r\n\r\n"))
        .await
        .unwrap();
    provider.postfix.wait_for_mails(ANNA, 2).await.unwrap();
    provider
}

async fn assert_reported_as_undecidable(provider: &TestProvider) {
    provider.gateway.wait_for_metric("fairpost_gateway_mails_undecidable 2").await;
    let status = String::from_utf8(provider.command(&["status", "--mails", "0"]).await.out).unwrap();
    for address in RECIPIENTS {
        let is_notice = |mail: &String| mail.contains("Must be sent again") && mail.contains(address);
        eventually("the notification that the mail must be sent again", async || {
            provider.postfix.mailbox(ANNA).into_iter().find(is_notice)
        })
        .await
        .unwrap();
        assert!(Browser::visit(provider, address).await.read("").await.contains("not your doing"));
        assert!(status.contains(address), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_ca_is_reported() {
    let mut provider = start_with_open_mails().await;
    let new_ca = provider.cluster.path().join("next-ca");
    fairpost::ca::Ca::new(&new_ca).init("Next CA", &[], fairpost::now()).unwrap();
    let [old, new] =
        [provider.cluster.ca_directory(), new_ca].map(|ca| ca.join("ca.crt").display().to_string());
    wait_for_epoch_start(
        &provider.cluster.reconfigure(&["authority", "remove", &old, "--with", &new]).await.unwrap(),
    )
    .await;
    assert_reported_as_undecidable(&provider).await;

    let refusal = provider.command(&["customer", "remove", "--yes", ANNA]).await.err;
    assert!(refusal.contains("can no longer be decided") && !refusal.contains("withdraw"), "{refusal}");
    let directory = tempfile::tempdir().unwrap();
    provider
        .gateway
        .succeed(&format!("export {ANNA} --with-content --out {}", directory.path().display()))
        .await;
    let index = fs::read_to_string(directory.path().join("index.csv")).unwrap();
    assert_eq!(index.matches("message.fairpost").count(), 2, "{index}");
    provider.gateway.succeed(&format!("customer remove --yes --force {ANNA}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_with_an_acknowledged_gap_is_reported() {
    let mut provider = start_with_open_mails().await;
    let _recovered = Box::pin(provider.cluster.recover_with_acknowledged_gap()).await.unwrap();
    provider.gateway.kill();
    provider.gateway.launch();
    assert_reported_as_undecidable(&provider).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disaster_recovery_is_reported() {
    let mut provider = start_with_open_mails().await;
    let directory = tempfile::tempdir().unwrap();
    let [passphrase, backup, n1, n2, n3] =
        ["passphrase", "backup", "n1", "n2", "n3"].map(|name| directory.path().join(name));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let lost_cluster = &mut provider.cluster;
    for (node, copy) in lost_cluster.nodes.iter().zip([&n1, &n2, &n3]) {
        let share_copy = ctl(["share", "copy", "--config"]).args([&node.config]).args(["--passphrase-file"]);
        fs::write(copy, share_copy.args([&passphrase]).stdout().await.unwrap()).unwrap();
    }
    ctl(["backup", "save", "--dir"]).args([&lost_cluster.path(), &backup]).expect(0).await;
    (0..4).for_each(|server| lost_cluster.kill(server).unwrap());
    let names = [("n1", Some(&*n1)), ("n2", Some(&*n2)), ("n3", Some(&*n3)), ("n5", None)];
    let mut new_cluster = lost_cluster.prepare_recovery(&names, &passphrase).await.unwrap();
    for server in 0..4 {
        ctl(["backup", "restore", "--config"])
            .args([&new_cluster.nodes[server].config, &backup])
            .expect(0)
            .await;
        new_cluster.launch(server).unwrap();
    }
    wait_for_epoch_start(&lost_cluster.apply_change(&mut new_cluster).await.unwrap()).await;
    fs::write(
        lost_cluster.path().join("cluster.trust"),
        fs::read(new_cluster.path().join("cluster.trust")).unwrap(),
    )
    .unwrap();
    provider.gateway.kill();
    provider.gateway.launch();
    assert_reported_as_undecidable(&provider).await;
}
