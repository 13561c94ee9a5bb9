//! Tests that `key refresh` gives a member a new key share, whatever became of the old one, as `--dry-run` predicts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use fairpost::SealedMail;
use fairpost_api::v1::ForgoOldShareRequest;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, is_undecided, open, prove, test_mail, wait_for_epoch_start,
};

use super::hand_over::{client, share_file};
use super::{HOUR, approved_refresh, wait_for_blocked_change, wait_for_no_alarms};
use crate::helpers::{copy, path_string};

pub(super) fn passphrase_file(cluster: &Cluster) -> PathBuf {
    let path = cluster.path().join("passphrase");
    fs::write(&path, "twelve words").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path
}

/// Kills a member, applies `damage` to its directory, and restarts it.
async fn restart(cluster: &mut Cluster, node: usize, damage: impl FnOnce(&Path)) {
    cluster.kill(node).unwrap();
    damage(cluster.nodes[node].config.parent().unwrap());
    cluster.launch(node).unwrap();
    eventually("the restarted member's answer to the status call", async || cluster.status(node).await.ok())
        .await
        .unwrap();
}

async fn dry_run(cluster: &Cluster, code: i32, expected: &str) {
    let (dir, change) = (path_string(&cluster.path()), path_string(&cluster.path().join("cluster.change")));
    let output = ctl(["change", "apply", "--dry-run", "--dir", &dir, &change]).expect(code).await;
    assert!(output.contains(expected), "{output}");
}

/// Refreshes the shares, and waits until nothing is left of earlier epochs. Returns the progress messages.
async fn heal(cluster: &mut Cluster, predicted: &str) -> String {
    approved_refresh(cluster).await;
    dry_run(cluster, 0, predicted).await;
    let applied = cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    wait_for_epoch_start(&applied).await;
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    wait_for_no_alarms(&path_string(&cluster.path())).await;
    applied.err
}

async fn wait_for_abstention(cluster: &Cluster, node: usize, people: &Parties, sealed: &SealedMail) {
    let abstains = async || {
        let result = is_undecided(
            &cluster.channel(node).unwrap(),
            cluster.trust.cluster(),
            &people.sender,
            sealed.nro(),
        )
        .await;
        format!("{:#}", result.unwrap_err()).contains("cannot tell whether").then_some(())
    };
    eventually("the member to answer that it cannot tell the verdict", abstains).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_refresh_heals_lost_and_locked_shares() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mut pending = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let config = path_string(&cluster.nodes[0].config);
    let passphrase = path_string(&passphrase_file(&cluster));
    ctl(["share", "close", "--config", &config, "--timeout", "60", "--passphrase-file", &passphrase])
        .expect(0)
        .await;
    restart(&mut cluster, 0, |_| ()).await;

    // A locked key share is not abandoned without its owner's consent.
    let change = approved_refresh(&cluster).await.change().digest().as_bytes().to_vec();
    dry_run(&cluster, 75, "will wait for `fairpostctl share open`").await;
    let (dir, file) = (path_string(&cluster.path()), path_string(&cluster.path().join("cluster.change")));
    wait_for_blocked_change("n1: this server's previous key share is encrypted", &dir, &file).await;
    let mut handover = HandoverClient::new(cluster.operator_channel(0).unwrap());
    let refused = handover.forgo_old_share(ForgoOldShareRequest { change }).await.unwrap_err();
    assert!(refused.message().contains("a new passphrase"), "{refused}");

    // Even with consent, it is not abandoned while the resharing cannot complete.
    fs::write(&passphrase, "twelve new words").unwrap();
    fs::write(&config, format!("passphrase = {passphrase:?}\n{}", fs::read_to_string(&config).unwrap()))
        .unwrap();
    restart(&mut cluster, 0, |_| ()).await;
    cluster.kill(3).unwrap();
    dry_run(&cluster, 75, "only 3 servers of the new configuration can take part").await;
    wait_for_blocked_change("has configured a new passphrase", &dir, &file).await;
    assert!(!cluster.data_directory(0).join("epochs/1/data/old-share-forgone").exists());
    cluster.launch(3).unwrap();
    cluster.wait_ready(3).await.unwrap();

    let progress = heal(&mut cluster, "n1, stays: its key share is locked").await;
    assert!(
        progress.contains("n1 goes on without its locked key share; the new one is encrypted"),
        "{progress}"
    );
    assert!(
        !fs::read_to_string(cluster.data_directory(0).join("epochs/1/share.toml"))
            .unwrap()
            .contains("\nshare = ")
    );
    assert!(!share_file(&cluster, 0).contains("share = "));

    restart(&mut cluster, 1, |directory| {
        fs::remove_file(directory.join("data/epochs/1/share.toml")).unwrap()
    })
    .await;
    heal(&mut cluster, "n2, stays: it has no key share").await;
    cluster.kill(3).unwrap();
    assert_eq!(open(&client(&cluster, 1), &people, &mut pending).await.unwrap(), test_mail());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_refresh_heals_an_old_disk_image() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let (people, image) = (Parties::new(&cluster).unwrap(), tempfile::tempdir().unwrap());
    let seal = |cluster: &Cluster| people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let (mut pending, mut withdrawn) = (seal(&cluster), seal(&cluster));
    restart(&mut cluster, 0, |directory| copy(directory, image.path())).await;
    cluster.wait_ready(0).await.unwrap();
    client(&cluster, 0).withdraw(&people.sender, &withdrawn).await.unwrap();

    // The two changes that the image misses heal a lost witness database and a damaged share.
    restart(&mut cluster, 1, |directory| fs::remove_dir_all(directory.join("data/witness")).unwrap()).await;
    wait_for_abstention(&cluster, 1, &people, &pending).await;
    heal(&mut cluster, "the change can be applied").await;
    restart(&mut cluster, 2, |directory| {
        fs::write(directory.join("data/epochs/1/share.toml"), "damaged").unwrap()
    })
    .await;
    heal(&mut cluster, "n3, stays: it has no key share").await;

    let restore = |directory: &Path| {
        fs::remove_dir_all(directory).unwrap();
        copy(image.path(), directory);
    };
    restart(&mut cluster, 0, restore).await;
    let has_alarm = async || {
        cluster.status_report().await?.to_string().contains("n1: its data was from before").then_some(())
    };
    eventually("the alarm about n1's old data", has_alarm).await.unwrap();
    wait_for_abstention(&cluster, 0, &people, &seal(&cluster)).await;
    eventually("n1 to erase its old key share", async || {
        (!share_file(&cluster, 0).contains("share = ")).then_some(())
    })
    .await
    .unwrap();
    heal(&mut cluster, "n1, stays: it has no key share").await;

    cluster.kill(3).unwrap();
    let healed = client(&cluster, 0);
    assert_eq!(open(&healed, &people, &mut pending).await.unwrap(), test_mail());
    let proved = prove(&healed, &people, &mut withdrawn).await.unwrap();
    assert_eq!((proved.verdict, proved.epoch), (Verdict::Withdrawn, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_locked_member_can_be_replaced() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let (config, passphrase) =
        (path_string(&cluster.nodes[3].config), path_string(&passphrase_file(&cluster)));
    ctl(["share", "close", "--config", &config, "--timeout", "60", "--passphrase-file", &passphrase])
        .expect(0)
        .await;
    let card = path_string(&cluster.start_new_server("n5").await.unwrap());
    cluster.reconfigure(&["member", "replace", "n4", "--with", &card]).await.unwrap();
    wait_for_no_alarms(&path_string(&cluster.path())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_replaced_member_reports_its_replacement() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    cluster.kill(3).unwrap();
    let card = path_string(&cluster.start_new_server("n5").await.unwrap());
    cluster.reconfigure(&["member", "replace", "n4", "--with", &card]).await.unwrap();
    for node in 0..3 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    cluster.launch(3).unwrap();
    let has_logged_removal =
        async || cluster.log(3).contains("this server was removed from the cluster").then_some(());
    eventually("n4 to log its removal", has_logged_removal).await.unwrap();
}
