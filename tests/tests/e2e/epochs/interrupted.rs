//! Tests reconfigurations that another reconfiguration or a restart interrupts, after the new key shares exist and
//! before the new view is signed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use fairpost_proto::ids::Span;
use fairpost_tests::{Cluster, Settings, ctl, eventually, wait_for_epoch_start};

use super::{approved_change, approved_refresh, reshare, sign_epoch_end, wait_for_no_alarms};

const MINUTE: Span = Span::from_seconds(60);

async fn start_cluster() -> Cluster {
    Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap()
}

/// Waits until all servers sign in the next epoch, without an operator driving the change.
async fn wait_for_next_epoch(cluster: &Cluster) {
    let dir = cluster.path().display().to_string();
    let fetched = async || {
        ctl(["change", "fetch", "--dir", &dir]).expect(0).await.contains("to epoch 1, from").then_some(())
    };
    eventually("the next epoch", fetched).await.unwrap();
    wait_for_no_alarms(&dir).await;
}

/// Returns the files in which n1 stores its state of each resharing.
fn resharing_files(cluster: &Cluster) -> Vec<PathBuf> {
    let files = fs::read_dir(cluster.nodes[0].config.with_file_name("data/epochs/1/data")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    files.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("resharing")).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn only_one_of_two_concurrent_changes_takes_effect() {
    let folder = tempfile::tempdir().unwrap();
    fairpost::ca::Ca::new(folder.path()).init("Next CA", &[], fairpost::now()).unwrap();
    let authority = folder.path().join("ca.crt").display().to_string();
    // The second change leads either to the same view with other shares, or to another view. Without another lifetime,
    // two refreshes within one second would be the same change.
    for second in [&["key", "refresh", "--days", "3"][..], &["authority", "add", &authority]] {
        let cluster = start_cluster().await;
        let first = approved_refresh(&cluster).await;
        let shares = reshare(&cluster, &first).await;
        reshare(&cluster, &approved_change(&cluster, second).await).await;
        assert_eq!(resharing_files(&cluster).len(), 2);
        sign_epoch_end(&cluster, &first, &shares, fairpost::now().plus(MINUTE)).await;
        wait_for_next_epoch(&cluster).await;
        assert_eq!(resharing_files(&cluster), Vec::<PathBuf>::new(), "the other change's share is deleted");

        let (dir, change) = (cluster.path().display().to_string(), cluster.path().join("cluster.change"));
        ctl(["change", "apply", "--dir", &dir, &change.display().to_string()]).expect(1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_late_newcomer_joins_by_a_later_change() {
    let mut cluster = start_cluster().await;
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    let first = approved_change(&cluster, &["member", "add", &card]).await;
    // The new server is started only once the change is waiting for it.
    cluster.kill(4).unwrap();
    let log = cluster.path().join("cluster.resharing");
    let shares = reshare(&cluster, &first);
    let late = async {
        eventually("the resharing", async || log.exists().then_some(())).await.unwrap();
        cluster.launch(4).unwrap();
    };
    tokio::join!(shares, late);
    let (dir, change) = (cluster.path().display().to_string(), cluster.path().join("cluster.change"));
    ctl(["change", "cancel", "--dir", &dir, &change.display().to_string()]).expect(0).await;
    wait_for_epoch_start(&cluster.reconfigure(&["member", "replace", "n4", "--with", &card]).await.unwrap())
        .await;
    wait_for_no_alarms(&dir).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn no_new_share_is_stored_unencrypted() {
    let mut cluster = start_cluster().await;
    let (config, passphrase) = (cluster.nodes[0].config.clone(), cluster.path().join("passphrase"));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let (config_arg, passphrase) = (config.display().to_string(), passphrase.display().to_string());
    let owner_args = ["--config", &config_arg, "--timeout", "60", "--passphrase-file", &passphrase];
    ctl(["share", "close", "--keep-open"]).args(owner_args).expect(0).await;
    let open = [&["share", "open"], &owner_args[..]].concat();
    let opened = async || {
        let output = ctl(&open).output().await.ok()?;
        (output.code == Some(0) && String::from_utf8_lossy(&output.out).contains("can participate"))
            .then_some(())
    };

    let change = approved_refresh(&cluster).await;
    let (_, open) = tokio::join!(reshare(&cluster, &change), eventually("an open share", opened));
    open.unwrap();
    let [file] = &resharing_files(&cluster)[..] else { panic!("expected exactly one resharing file") };
    assert!(fs::read(file).unwrap().starts_with(b"age-encryption.org/"));

    // After a restart, n1 lacks the passphrase, and waits for it instead of storing its new share unencrypted.
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    let dir = cluster.path().display().to_string();
    let apply_args = ["change", "apply", "--dir", &dir, &format!("{dir}/cluster.change")];
    ctl(apply_args).expect(0).await;
    let share = config.with_file_name("data/epochs/1/share.toml");
    assert!(!share.exists());
    eventually("an open share", opened).await.unwrap();
    wait_for_no_alarms(&dir).await;
    assert!(fs::read_to_string(share).unwrap().contains("encrypted_share"));
}
