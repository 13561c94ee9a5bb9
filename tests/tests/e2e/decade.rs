//! What ten years bring, one after the other: other sizes, other members, other operators and authorities, new shares, and the loss of all disks.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, People, Settings, begun, eventually, mail, open, prove};

use crate::loss::ctl;

const HOUR: Span = Span::from_seconds(3600);

/// Opens one mail after the other with the first day's trust, until told to stop; gives how many, and how many did not open.
async fn load(
    cluster: &Cluster,
    people: &Arc<People>,
    stop: &Arc<AtomicBool>,
) -> tokio::task::JoinHandle<(usize, usize)> {
    let (people, stop, trust) = (Arc::clone(people), Arc::clone(stop), cluster.trust.clone());
    let client = Client::new(trust.clone(), Options::default()).unwrap();
    let opened = AtomicUsize::default();
    tokio::spawn(async move {
        let mut failed = 0;
        while !stop.load(Ordering::Relaxed) {
            let mut sealed = people.seal_for(&trust, Protocol::Cmp1, HOUR).unwrap();
            match open(&client, &people, &mut sealed).await {
                Ok(content) if content == mail() => drop(opened.fetch_add(1, Ordering::Relaxed)),
                other => {
                    eprintln!("a mail did not open: {other:?}");
                    failed += 1;
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        (opened.load(Ordering::Relaxed), failed)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_outlives_ten_years() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Arc::new(People::new(&cluster).unwrap());
    let first = cluster.trust.clone();
    let client = cluster.client(0).unwrap();
    let seal = |cluster: &Cluster| people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let (mut opened, mut waiting) = (seal(&cluster), seal(&cluster));
    assert_eq!(open(&client, &people, &mut opened).await.unwrap(), mail());
    let stop = Arc::new(AtomicBool::default());
    let loaded = load(&cluster, &people, &stop).await;

    // Four servers, seven, five, four: none of the first is left in the end.
    let mut cards = Vec::new();
    for name in ["n5", "n6", "n7"] {
        cards.push(cluster.recruit(name).await.unwrap().display().to_string());
    }
    let cards: Vec<&str> = cards.iter().map(String::as_str).collect();
    begun(&cluster.change(&[&["member", "add"], &cards[..]].concat()).await.unwrap()).await;
    assert_eq!(cluster.trust.view().quorum().f(), 2);
    begun(&cluster.change(&["member", "remove", "n1", "n2"]).await.unwrap()).await;
    begun(&cluster.change(&["member", "remove", "n3"]).await.unwrap()).await;
    let card = cluster.recruit("n8").await.unwrap().display().to_string();
    begun(&cluster.change(&["member", "replace", "n4", "--with", &card]).await.unwrap()).await;
    // Whoever was asked on the first day answers still.
    assert_eq!(open(&client, &people, &mut waiting).await.unwrap(), mail());

    // Another operator, another authority, new shares.
    let path = |name: &str| cluster.path().join(name).display().to_string();
    let (key, public, ca) = (path("cleo.key"), path("cleo.pub"), path("next-ca"));
    let made = fairpost_tests::run("fairpostctl", ["operator", "new", "--out", &key], b"").await.unwrap();
    fs::write(&public, made.out).unwrap();
    ctl(0, &["ca", "init", "--dir", &ca, "--name", "Next CA"]).await;
    let authority = format!("{ca}/ca.crt");
    begun(&cluster.change(&["operator", "add", &public]).await.unwrap()).await;
    begun(&cluster.change(&["authority", "add", &authority]).await.unwrap()).await;
    begun(&cluster.change(&["key", "refresh"]).await.unwrap()).await;
    assert_eq!(cluster.trust.view().anchors().len(), 2);
    stop.store(true, Ordering::Relaxed);
    let (count, failed) = loaded.await.unwrap();
    eprintln!("{count} mails opened meanwhile, {failed} did not");
    assert!(count > 100 && failed == 0, "{count} opened, {failed} failed");

    // All disks are lost at once. What is elsewhere: copies of three shares, and a backup of each epoch.
    let elsewhere = tempfile::tempdir().unwrap();
    let text = |name: &str| elsewhere.path().join(name).display().to_string();
    let (dir, backup, passphrase) =
        (cluster.path().display().to_string(), text("backup"), text("passphrase"));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let newest = cluster.trust.view().epoch();
    ctl(0, &["backup", "save", "--dir", &dir, "--timeout", "20", &backup]).await;
    let mut copies = Vec::new();
    for name in ["n5", "n6", "n7"] {
        let config =
            cluster.nodes.iter().find(|node| node.name == name).unwrap().config.display().to_string();
        let copy = elsewhere.path().join(name);
        let made = ["share", "copy", "--config", &config, "--passphrase-file", &passphrase];
        fs::write(&copy, fairpost_tests::run("fairpostctl", made, b"").await.unwrap().out).unwrap();
        copies.push(copy);
    }
    for server in 0..cluster.nodes.len() {
        cluster.kill(server).unwrap();
        // Its later servers end after it, and write until then.
        let folder = cluster.nodes[server].config.parent().unwrap();
        eventually("the loss of a disk", async || fs::remove_dir_all(folder).ok()).await.unwrap();
    }
    let names = [
        ("n5", Some(copies[0].as_path())),
        ("n6", Some(copies[1].as_path())),
        ("n7", Some(copies[2].as_path())),
        ("n9", None),
    ];
    let mut last = cluster.after_loss(&names, passphrase.as_ref()).await.unwrap();
    for server in 0..4 {
        let config = last.nodes[server].config.display().to_string();
        ctl(0, &["backup", "restore", "--config", &config, &backup]).await;
        last.launch(server).unwrap();
    }
    let applied = cluster.apply(&mut last).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}\n{}", last.log(0));
    for server in 0..4 {
        last.ready(server).await.unwrap();
    }

    // The first day's mails open, and are proven, by the first trust file and the last.
    let client = last.client(1).unwrap();
    for (sealed, is_handed_over) in [(&mut opened, false), (&mut waiting, true)] {
        assert_eq!(open(&client, &people, sealed).await.unwrap(), mail());
        let report = prove(&client, &people, sealed).await.unwrap();
        assert_eq!((report.verdict, report.epoch > 0), (Verdict::Released, is_handed_over));
        let (proof, _) = client.proof(&people.sender, sealed, Default::default()).await.unwrap();
        for trust in [&first, &last.trust] {
            assert_eq!(fairpost::verify::verify(&proof, trust).unwrap().verdict, Verdict::Released);
        }
    }
    begun(&applied).await;
    let mut new = seal(&last);
    assert_eq!(open(&client, &people, &mut new).await.unwrap(), mail());
    assert_eq!(prove(&client, &people, &mut new).await.unwrap().epoch, newest + 1);
}
