//! Simulates ten years under an operator whose only action after `change apply` is to switch off removed machines once
//! `health` succeeds. At the end, all disks are lost and the cluster is restored from backups.
//!
//! The test takes about ten minutes. It runs 15 reconfigurations under load with random kills, wipes every machine that
//! has left, and then has each member prove a mail from every epoch.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{
    Cluster, DEADLINE, Parties, Settings, ctl, open, prove, test_mail, wait_for_epoch_start,
};
use rand::seq::IndexedRandom as _;

use crate::helpers::approved_change;

const HOUR: Span = Span::from_seconds(3600);

/// Opens mails with the first epoch's trust file until `stop` is set. The task returns how many mails opened, and how
/// many did not.
async fn start_load(
    cluster: &Cluster,
    people: &Arc<Parties>,
    stop: &Arc<AtomicBool>,
) -> tokio::task::JoinHandle<(usize, usize)> {
    let (people, stop, trust) = (Arc::clone(people), Arc::clone(stop), cluster.trust.clone());
    let client = Client::new(trust.clone(), Options { deadline: DEADLINE, ..Options::default() }).unwrap();
    let opened = AtomicUsize::default();
    tokio::spawn(async move {
        let mut failed = 0;
        while !stop.load(Ordering::Relaxed) {
            let mut sealed = people.seal_for(&trust, Protocol::Cmp1, HOUR).unwrap();
            match open(&client, &people, &mut sealed).await {
                Ok(content) if content == test_mail() => drop(opened.fetch_add(1, Ordering::Relaxed)),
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

/// The nodes that are members now, by index.
fn members(cluster: &Cluster) -> Vec<usize> {
    let is_member = |node: &usize| cluster.trust.view().member_by_name(&cluster.nodes[*node].name).is_some();
    (0..cluster.nodes.len()).filter(is_member).collect()
}

/// Kills a random member at a random moment within `within_millis`, and restarts it.
async fn crash(cluster: &mut Cluster, within_millis: u64) {
    let node = *members(cluster).choose(&mut rand::rng()).unwrap();
    let pause = rand::random_range(0..within_millis);
    tokio::time::sleep(Duration::from_millis(pause)).await;
    eprintln!("killing {} after {pause} ms", cluster.nodes[node].name);
    cluster.kill(node).unwrap();
    cluster.launch(node).unwrap();
}

/// Applies a change, with a crash during it and one after it. Wipes the machines that have left as soon as `health`
/// succeeds.
async fn apply_change_with_crashes(cluster: &mut Cluster, words: &[&str]) {
    eprintln!("epoch {}: {words:?}", cluster.trust.view().epoch() + 1);
    approved_change(cluster, words).await;
    let dir = cluster.path().display().to_string();
    let file = format!("{dir}/cluster.change");
    let apply = async {
        loop {
            let applied = ctl(["change", "apply", "--dir", &dir, &file]).output().await.unwrap();
            if applied.code != Some(75) {
                return applied;
            }
            eprintln!("{applied:?}");
        }
    };
    let (applied, ()) = tokio::join!(fairpost_tests::with_timeout("the change", apply), crash(cluster, 3000));
    let applied = applied.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    wait_for_epoch_start(&applied).await;
    crash(cluster, 3000).await;
    cluster.wait_healthy().await.unwrap();
    let members = members(cluster);
    for node in (0..cluster.nodes.len()).filter(|node| !members.contains(node)) {
        if cluster.process_id(node).is_some() {
            cluster.kill(node).unwrap();
            fs::remove_dir_all(cluster.data_directory(node)).unwrap();
        }
    }
}

/// Checks that each member proves every mail while all others are down.
async fn each_member_proves(cluster: &mut Cluster, people: &Parties, mails: &mut [SealedMail]) {
    let members = members(cluster);
    members.iter().for_each(|node| cluster.kill(*node).unwrap());
    for (index, node) in members.iter().enumerate() {
        cluster.launch(*node).unwrap();
        let client = cluster.client(index).unwrap();
        for sealed in &mut *mails {
            assert_eq!(prove(&client, people, sealed).await.unwrap().verdict, Verdict::Released);
        }
        cluster.kill(*node).unwrap();
    }
    members.iter().for_each(|node| cluster.launch(*node).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: slow"]
async fn a_lazy_operator_loses_no_mail() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Arc::new(Parties::new(&cluster).unwrap());
    let first_trust = cluster.trust.clone();
    let seal = |cluster: &Cluster| people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let (mut opened, mut pending) = (seal(&cluster), seal(&cluster));
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut opened).await.unwrap(), test_mail());
    let stop = Arc::new(AtomicBool::default());
    let load_task = start_load(&cluster, &people, &stop).await;

    let path = |name: &str| cluster.path().join(name).display().to_string();
    let (key, public, ca) = (path("cleo.key"), path("cleo.pub"), path("next-ca"));
    fs::write(&public, ctl(["operator", "new", "--out", &key]).output().await.unwrap().out).unwrap();
    ctl(["ca", "init", "--dir", &ca, "--name", "Next CA"]).expect(0).await;
    // `+name` stands for the card of a new server with that name.
    let changes = [
        "member replace n1 --with +n5",
        "member replace n2 --with +n6",
        "member replace n3 --with +n7",
        "member replace n4 --with +n8",
        "key refresh",
        "member add +n9 +n10 +n11",
        "member remove n5 n6",
        "member remove n7",
        &format!("operator add {public}"),
        &format!("authority add {ca}/ca.crt"),
        "member replace n8 --with +n12",
        "key refresh",
        "member replace n9 --with +n13",
        "key refresh",
        "key refresh",
    ];
    let (mut mails, mut addresses) = (Vec::new(), Vec::new());
    for line in changes {
        let mut sealed = seal(&cluster);
        assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut sealed).await.unwrap(), test_mail());
        mails.push(sealed);
        let mut words = Vec::new();
        for word in line.split(' ') {
            words.push(match word.strip_prefix('+') {
                Some(name) => cluster.start_new_server(name).await.unwrap().display().to_string(),
                None => word.to_owned(),
            });
        }
        Box::pin(apply_change_with_crashes(
            &mut cluster,
            &words.iter().map(String::as_str).collect::<Vec<_>>(),
        ))
        .await;
        addresses
            .extend(cluster.trust.view().members().iter().map(|it| (it.name.clone(), it.address.clone())));
    }
    assert_eq!((cluster.trust.view().epoch(), cluster.trust.view().anchors().len()), (15, 2));
    for member in cluster.trust.view().members() {
        assert!(addresses.iter().all(|(name, address)| *name != member.name || *address == member.address));
    }
    stop.store(true, Ordering::Relaxed);
    let (count, failed) = load_task.await.unwrap();
    eprintln!("{count} mails opened meanwhile, {failed} did not");
    assert!(count > 100 && failed == 0, "{count} opened, {failed} failed");

    cluster.wait_for_history().await.unwrap();
    for node in members(&cluster) {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    Box::pin(each_member_proves(&mut cluster, &people, &mut mails)).await;
    for sealed in [&mut opened, &mut pending] {
        assert_eq!(open(&cluster.client(0).unwrap(), &people, sealed).await.unwrap(), test_mail());
        prove(&cluster.client(0).unwrap(), &people, sealed).await.unwrap();
    }
    cluster.wait_healthy().await.unwrap();

    // All disks are lost at once. Only copies of three key shares and one backup survive off site.
    let off_site = tempfile::tempdir().unwrap();
    let off_site_path = |name: &str| off_site.path().join(name).display().to_string();
    let (dir, backup, passphrase) =
        (cluster.path().display().to_string(), off_site_path("backup"), off_site_path("passphrase"));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let newest = cluster.trust.view().epoch();
    ctl(["backup", "save", "--dir", &dir, "--timeout", "20", &backup]).expect(0).await;
    let mut copies = Vec::new();
    for name in ["n10", "n11", "n12"] {
        let config =
            cluster.nodes.iter().find(|node| node.name == name).unwrap().config.display().to_string();
        let copy = off_site.path().join(name);
        let copy_args = ["share", "copy", "--config", &config, "--passphrase-file", &passphrase];
        fs::write(&copy, ctl(copy_args).output().await.unwrap().out).unwrap();
        copies.push(copy);
    }
    for server in members(&cluster) {
        cluster.kill(server).unwrap();
        fs::remove_dir_all(cluster.nodes[server].config.parent().unwrap()).unwrap();
    }
    let names = [
        ("n10", Some(copies[0].as_path())),
        ("n11", Some(copies[1].as_path())),
        ("n12", Some(copies[2].as_path())),
        ("n14", None),
    ];
    let mut recovered = cluster.prepare_recovery(&names, passphrase.as_ref()).await.unwrap();
    ctl(["backup", "restore", "--config", &recovered.nodes[0].config.display().to_string(), &backup])
        .expect(0)
        .await;
    recovered.launch_each(0..4).unwrap();
    let applied = cluster.apply_change(&mut recovered).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}\n{}", recovered.log(0));
    recovered.wait_each_ready(0..4).await.unwrap();

    recovered.wait_for_history().await.unwrap();

    // The mails of epoch 0 open, and their proofs verify with both the first trust file and the last.
    let client = recovered.client(1).unwrap();
    for (sealed, is_handed_over) in [(&mut opened, false), (&mut pending, true)] {
        assert_eq!(open(&client, &people, sealed).await.unwrap(), test_mail());
        let report = prove(&client, &people, sealed).await.unwrap();
        assert_eq!((report.verdict, report.epoch > 0), (Verdict::Released, is_handed_over));
        let (proof, _) = client.proof(&people.sender, sealed, Default::default()).await.unwrap();
        for trust in [&first_trust, &recovered.trust] {
            assert_eq!(fairpost::verify::verify(&proof, trust).unwrap().verdict, Verdict::Released);
        }
    }
    wait_for_epoch_start(&applied).await;
    let mut new = seal(&recovered);
    assert_eq!(open(&client, &people, &mut new).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut new).await.unwrap().epoch, newest + 1);
}
