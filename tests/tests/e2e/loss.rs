//! Tests disaster recovery: after the loss of all servers, the cluster is restored with the same key.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use fairpost::client::{Error, Reason};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, open, prove, test_mail, wait_for_epoch_start,
};

use crate::helpers::path_string;

const HOUR: Span = Span::from_seconds(3600);

/// Backs up n3's key share for the operators, in the directory of `other`, a backup that has this passphrase. Writes
/// the operator's key part beside it, quoted as in a mail.
async fn copy_for_operators(cluster: &Cluster, other: &Path, passphrase: &Path) -> PathBuf {
    let (copy, part, dir) =
        (other.with_file_name("n3"), other.with_file_name("n3.part"), path_string(&cluster.path()));
    fs::write(
        &copy,
        ctl(["share", "copy", "--for-operators", "--config", &path_string(&cluster.nodes[2].config)])
            .expect(0)
            .await,
    )
    .unwrap();
    let out = path_string(&part);
    let key_part = ["share", "key-part", "--dir", &dir, "--out", &out];
    assert!(ctl(key_part).args([other]).expect(1).await.contains("is encrypted with a passphrase"));
    let member = path_string(&cluster.nodes[0].config.with_file_name("identity.key"));
    let refused = ctl(key_part).args(["--operator", &member, &path_string(&copy)]).expect(1).await;
    assert!(refused.contains("does not belong to an operator"), "{refused}");
    assert!(ctl(key_part).args([&copy]).expect(0).await.contains("the share backup of n3"));
    assert_eq!(fs::metadata(&part).unwrap().permissions().mode() & 0o777, 0o600);
    let quoted: String =
        fs::read_to_string(&part).unwrap().lines().flat_map(|line| ["> ", line, "\r\n"]).collect();
    fs::write(&part, format!("Subject: your part\r\n\r\n{quoted}")).unwrap();

    let (new, trust) = (path_string(&copy.with_file_name("new")), format!("{dir}/cluster.trust"));
    let init = ["node", "init", "--dir", &new, "--name", "n3", "--address", "127.0.0.1:1", "--joins", &trust];
    let refused = ctl(init)
        .args(["--copy", &path_string(&copy), "--passphrase-file", &path_string(passphrase)])
        .expect(1)
        .await;
    assert!(refused.contains("is encrypted with the operators' keys"), "{refused}");
    copy
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_outlives_all_its_disks() {
    let mut old_cluster =
        Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&old_cluster).unwrap();
    let seal = |cluster: &Cluster| people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let old_client = old_cluster.client(0).unwrap();
    let (mut opened, mut pending) = (seal(&old_cluster), seal(&old_cluster));
    assert_eq!(open(&old_client, &people, &mut opened).await.unwrap(), test_mail());
    assert_eq!(prove(&old_client, &people, &mut opened).await.unwrap().verdict, Verdict::Released);

    // The owners and operators keep backups off site.
    let off_site = tempfile::tempdir().unwrap();
    let (dir, passphrase) = (path_string(&old_cluster.path()), off_site.path().join("passphrase"));
    fs::write(&passphrase, "twelve words").unwrap();
    fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    let mut copies = Vec::new();
    for node in &old_cluster.nodes[..2] {
        let copy = off_site.path().join(&node.name);
        let copy_args = [
            "share",
            "copy",
            "--config",
            &path_string(&node.config),
            "--passphrase-file",
            &path_string(&passphrase),
        ];
        fs::write(&copy, ctl(copy_args).expect(0).await).unwrap();
        copies.push(copy);
    }
    copies.push(Box::pin(copy_for_operators(&old_cluster, &copies[0], &passphrase)).await);
    let backup = path_string(&off_site.path().join("backup"));
    ctl(["backup", "save", "--dir", &dir, &backup]).expect(0).await;
    // These verdicts come after the last backup. A slow machine may miss a deadline, so the step is retried.
    let seal_short_lived = || people.seal(&old_cluster, Protocol::Cmp1, Span::from_seconds(10)).unwrap();
    let decided = eventually("two verdicts before their deadline", async || {
        let (mut released, withdrawn) = (seal_short_lived(), seal_short_lived());
        let opened = open(&old_client, &people, &mut released).await;
        let outcome = old_client.withdraw(&people.sender, &withdrawn).await;
        (fairpost::now() < released.terms().expires).then(|| {
            opened.unwrap();
            assert_eq!(outcome.unwrap().verdict, Verdict::Withdrawn);
            (released, withdrawn)
        })
    });
    let ((released, withdrawn), unseen) = (decided.await.unwrap(), seal_short_lived());

    for server in 0..4 {
        old_cluster.kill(server).unwrap();
        fs::remove_dir_all(old_cluster.nodes[server].config.parent().unwrap()).unwrap();
    }
    let names = [
        ("n1", Some(copies[0].as_path())),
        ("n2", Some(copies[1].as_path())),
        ("n3", Some(copies[2].as_path())),
        ("n5", None),
    ];
    let mut next = old_cluster.prepare_recovery(&names, &passphrase).await.unwrap();
    for server in 0..4 {
        ctl(["backup", "restore", "--config", &path_string(&next.nodes[server].config), &backup])
            .expect(0)
            .await;
        next.launch(server).unwrap();
    }
    let applied = old_cluster.apply_change(&mut next).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}\n{}", next.log(0));
    for server in 0..4 {
        next.wait_ready(server).await.unwrap();
        assert!(!next.nodes[server].config.with_file_name("before.share.toml").exists());
    }
    assert_eq!(
        (next.trust.cluster(), next.trust.public_key()),
        (old_cluster.trust.cluster(), old_cluster.trust.public_key())
    );

    // A mail that was decided before the backup still opens, and its proof is of epoch 0.
    let new_client = next.client(3).unwrap();
    assert_eq!(open(&new_client, &people, &mut opened).await.unwrap(), test_mail());
    let proof = prove(&new_client, &people, &mut opened).await.unwrap();
    assert_eq!((proof.verdict, proof.epoch), (Verdict::Released, 0));
    // A mail that was pending is never decided, because the lost servers may have decided it.
    let epoch_over = Reason::Other("EPOCH_OVER".into());
    let is_over =
        |refused: &Error| matches!(refused, Error::Rejected(rejection) if rejection.reason == epoch_over);
    let refused = open(&new_client, &people, &mut pending).await.unwrap_err();
    assert!(is_over(refused.downcast_ref().unwrap()), "{refused}");
    // Mails that the backup does not know do not expire either.
    for sealed in [&released, &withdrawn, &unseen] {
        let grace = next.trust.view().parameters().grace;
        let expired = sealed.terms().expires.plus(grace).plus(grace);
        eventually("the mail's grace period to end", async || (fairpost::now() > expired).then_some(()))
            .await
            .unwrap();
        let refused = new_client.status(&people.sender, sealed).await.unwrap_err();
        assert!(is_over(&refused), "{refused}");
    }
    // New mails are decided as usual, even with one server down.
    next.kill(0).unwrap();
    wait_for_epoch_start(&applied).await;
    let mut fresh = seal(&old_cluster);
    assert_eq!(open(&new_client, &people, &mut fresh).await.unwrap(), test_mail());
    assert_eq!(prove(&new_client, &people, &mut fresh).await.unwrap().epoch, 1);
}
