//! The servers of old epochs retire, and nothing is lost.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use fairpost::client::{Client, Error, Reason, Rejection};
use fairpost_node::config::Config;
use fairpost_node::keys::{CopyKey, Passphrase};
use fairpost_ops::backup::parts;
use fairpost_ops::lineage;
use fairpost_ops::share::read_copy;
use fairpost_proto::ids::Protocol;
use fairpost_tests::stage::patient;
use fairpost_tests::{Cluster, People, Settings, begun, eventually, mail, open, prove};

use super::{HOUR, fine};
use crate::loss::ctl;

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// A copy that the owner makes by the configuration of the first day is one of the newest share.
async fn copies_the_newest_share(cluster: &Cluster) {
    let (passphrase, copy) = (cluster.path().join("passphrase"), cluster.path().join("n1.copy"));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let config = text(&cluster.nodes[0].config);
    let made = ctl(0, &["share", "copy", "--config", &config, "--passphrase-file", &text(&passphrase)]).await;
    fs::write(&copy, made).unwrap();
    read_copy(&copy, cluster.trust.view(), CopyKey::Passphrase(&Passphrase::new(b"twelve words").unwrap()))
        .unwrap();
}

/// n1 stays as long as anything speaks against its end. One backup lacks a verdict, and the other is whole.
async fn retires_not_yet(cluster: &mut Cluster, stale: &Path, _: &Path) {
    let path = cluster.nodes[0].config.clone();
    let (config, stale) = (text(&path), text(stale));
    let refused = async |code, more: &[&str], says: &str| {
        let said = ctl(code, &[&["node", "retire", "--config", &config], more].concat()).await;
        assert!(said.contains(says), "{said}");
    };
    refused(1, &["--even-so", "--epoch", "0", &stale], "has to be stopped first").await;
    cluster.stop(0).await.unwrap();
    // As if too few had settled.
    let (settled, aside) = (path.with_file_name("data/epoch-settled"), path.with_file_name("aside"));
    fs::rename(&settled, &aside).unwrap();
    refused(75, &["--epoch", "0", &stale], "may be accepted until").await;
    refused(1, &["--even-so", "--epoch", "1", &stale], "epoch 0 has not retired yet").await;
    refused(1, &["--even-so", "--epoch", "0"], "name a folder").await;
    refused(1, &["--even-so", "--epoch", "0", &stale], "of the verdicts of n1").await;
    assert!(path.with_file_name("share.toml").exists());
    fs::rename(&aside, &settled).unwrap();
    cluster.launch(0).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_epoch_retires_and_takes_nothing_along() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (people, first) = (People::new(&cluster).unwrap(), cluster.trust.clone());
    let (dir, first_file) = (text(&cluster.path()), cluster.path().join("first.trust"));
    fs::copy(cluster.path().join("cluster.trust"), &first_file).unwrap();
    let (key, first_file) = (format!("{dir}/operator/operator.key"), text(&first_file));
    let first_day = ["--cluster", &first_file, "--operator", &key, "--timeout", "20"];
    // Each time one that has not heard of any change.
    let client = || Client::new(first.clone(), patient(0)).unwrap();
    let seal = || people.seal_for(&first, Protocol::Cmp2, HOUR).unwrap();
    let (mut early, mut late, mut last, mut never) = (seal(), seal(), seal(), seal());
    open(&client(), &people, &mut early).await.unwrap();
    let [stale, whole, newer] = ["stale", "whole", "newer"].map(|name| cluster.path().join(name));
    let save = async |folder: &Path| {
        ctl(0, &[&["backup", "save", "--node", "n1", &text(folder)], &first_day[..]].concat()).await
    };
    save(&stale).await;
    open(&client(), &people, &mut late).await.unwrap();
    begun(&cluster.change(&["key", "refresh"]).await.unwrap()).await;
    cluster.handed_over(&[]).await.unwrap();
    fine(&dir).await;
    copies_the_newest_share(&cluster).await;

    // The nightly backup goes on with both epochs, by the trust file that it has always had.
    let saved = save(&whole).await;
    assert!(saved.contains("of epoch 0") && saved.contains("of epoch 1"), "{saved}");
    let leaves =
        |folder| parts(folder).unwrap().into_iter().rfind(|part| part.header.epoch == 0).unwrap().header.size;
    let longer = async || {
        save(&whole).await;
        (leaves(&whole) > leaves(&stale)).then_some(())
    };
    eventually("a backup with the late mail", longer).await.unwrap();
    Box::pin(retires_not_yet(&mut cluster, &stale, &whole)).await;

    for server in 0..4 {
        cluster.retire(server, 0, &whole).await.unwrap();
        assert!(!cluster.nodes[server].config.with_file_name("share.toml").exists());
    }
    fine(&dir).await;
    let config = text(&cluster.nodes[0].config);
    assert!(ctl(0, &["config", "validate", "--config", &config]).await.contains("epochs/1"));
    ctl(0, &["cert", "renew", "--config", &config]).await;
    // Whoever means the old servers does not get the new ones.
    let status = ctl(75, &[&["status"], &first_day[..]].concat()).await;
    assert!(status.contains("has retired: `fairpostctl change fetch`"), "{status}");

    // The next epoch goes the same way, by a backup that has nothing of the first.
    let mut second = seal();
    open(&client(), &people, &mut second).await.unwrap();
    begun(&cluster.change(&["key", "refresh"]).await.unwrap()).await;
    cluster.handed_over(&[]).await.unwrap();
    assert!(!save(&newer).await.contains("of epoch 0"));
    for server in 0..4 {
        cluster.retire(server, 1, &newer).await.unwrap();
    }
    fine(&dir).await;
    for (sealed, epoch) in
        [(&mut early, 0), (&mut late, 0), (&mut second, 1), (&mut last, 2), (&mut seal(), 2)]
    {
        assert_eq!(open(&client(), &people, sealed).await.unwrap(), mail());
        assert_eq!(prove(&client(), &people, sealed).await.unwrap().epoch, epoch);
    }

    // Where an epoch has retired and no quorum's claims are to be had, what it has left open is given up.
    for server in 0..4 {
        cluster.stop(server).await.unwrap();
        let data = Config::load(&lineage::newest(&cluster.nodes[server].config).unwrap()).unwrap().data;
        (1..4).for_each(|member| drop(fs::remove_file(data.join(format!("claims-before-{member}")))));
    }
    (0..4).for_each(|server| cluster.launch(server).unwrap());
    let refused = open(&client(), &people, &mut never).await.unwrap_err();
    let is_over = |why: &Rejection| why.reason == Reason::Other("EPOCH_OVER".into());
    assert!(matches!(refused.downcast_ref(), Some(Error::Rejected(why)) if is_over(why)), "{refused}");
}
