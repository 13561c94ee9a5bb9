//! Tests what a revocation covers, and what parties and operators are told when a certificate loses its trust.

use std::fs;

use fairpost::client::{Error, Reason};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::rogue_cluster::wait_for_equal_raft_logs;
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, prove, run, wait_for_epoch_start};

use crate::helpers::{path_string, seal_and_open};

#[tokio::test(flavor = "multi_thread")]
async fn open_and_identity_check_name_the_revocation() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), cluster.client(0).unwrap());
    let mail = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
    let file = |name: &str| cluster.path().join(name).display().to_string();
    let (dir, trust, identity) = (file(""), file("cluster.trust"), file("recipient.id"));
    people.recipient.create(identity.as_ref()).unwrap();
    // The command waits only briefly for the cluster, which a busy machine may miss.
    let check = async || {
        let checked =
            run("fairpost", ["identity", "check", "-o", "json", "--cluster", &trust, &identity], b"");
        let checked = checked.await.unwrap();
        let report: serde_json::Value = serde_json::from_slice(&checked.out).unwrap();
        (!report["revoked"].is_null()).then_some((checked.code, report))
    };
    let (code, report) = eventually("`identity check` to reach the cluster", check).await.unwrap();
    assert_eq!((code, &report["revoked"]), (Some(0), &false.into()));

    for (person, whose) in
        [(&people.sender, "the sender, sender@example.org,"), (&people.recipient, "recipient@example.org")]
    {
        let (certificate, before) = (file("revoked.crt"), fairpost::now());
        fs::write(&certificate, &person.chain().unwrap().certificates()[0]).unwrap();
        ctl(["cert", "revoke", "--dir", &dir, &certificate]).expect(0).await;
        wait_for_equal_raft_logs(&cluster, &[0, 1, 2, 3]).await.unwrap();
        let since = client.revocation(person).await.unwrap().unwrap().recorded.unwrap();
        assert!((before..=fairpost::now()).contains(&since));
        let Err(Error::Rejected(rejection)) = client.redeem(&people.recipient, &mail).await else {
            panic!("expected the receipt to be rejected")
        };
        assert_eq!(rejection.reason, Reason::Certificate);
        let expected = format!("the certificate of {whose} was revoked (on record since {since})");
        assert!(rejection.message.starts_with(&expected), "{rejection}");
    }
    let (code, report) = eventually("`identity check` to reach the cluster", check).await.unwrap();
    assert_eq!((code, &report["believed"], &report["revoked"]), (Some(4), &false.into(), &true.into()));
    assert!(
        report["problem"].as_str().unwrap().contains(report["revoked_since"].as_str().unwrap()),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn only_operators_revoke_a_renewed_key() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let mut people = Parties::new(&cluster).unwrap();
    let dir = path_string(&cluster.path());
    let [trust, file, approval] =
        ["cluster.trust", "old.crt", "ca.revocation"].map(|it| format!("{dir}/{it}"));
    let mut old = people.sender.chain().unwrap().certificates()[0].clone();
    fs::write(&file, &old).unwrap();
    let request = people.sender.request_csr().unwrap();
    let renewed = fairpost::ca::Ca::new(&cluster.ca_directory()).issue_for_request(
        people.sender.address(),
        &request,
        99,
        fairpost::now(),
    );
    people.sender.install(&renewed.unwrap(), fairpost::now()).unwrap();

    let by_ca =
        ctl(["ca", "revoke", "--ca", &path_string(&cluster.ca_directory()), "--cluster", &trust, &file])
            .expect(0)
            .await;
    fs::write(&approval, by_ca).unwrap();
    ctl(["cert", "revoke", "--dir", &dir, &file, &approval]).expect(0).await;
    let mut delivered = seal_and_open(&cluster, &people, 0).await;

    let revoke = ["cert", "revoke", "--dir", &dir, &file];
    assert!(ctl(revoke).expect(1).await.contains("-badsig"));
    // Corrupt the signature, as OpenSSL's `-badsig` does.
    *old.last_mut().unwrap() ^= 1;
    fs::write(&file, old).unwrap();
    for _repeated in 0..2 {
        ctl(revoke).expect(0).await;
    }
    for is_inherited in [false, true] {
        if is_inherited {
            wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
            cluster.kill(0).unwrap();
            cluster.launch(0).unwrap();
            cluster.wait_healthy().await.unwrap();
        }
        let client = cluster.client(0).unwrap();
        let forged = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
        let result = client.redeem(&people.recipient, &forged).await;
        assert!(
            matches!(&result, Err(Error::Rejected(rejection)) if rejection.reason == Reason::Certificate),
            "{result:?}"
        );
        assert!(client.revocation(&people.sender).await.unwrap().is_some());
        assert_eq!(prove(&client, &people, &mut delivered).await.unwrap().verdict, Verdict::Released);
    }
    let listed = ctl(["cert", "revocations", "--dir", &dir]).expect(0).await;
    assert!(listed.contains(" certificate\n") && listed.contains(" key\n"), "{listed}");
    seal_and_open(&cluster, &Parties::new(&cluster).unwrap(), 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn removing_a_ca_warns_of_open_mails() {
    let cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    fairpost::ca::Ca::new(folder.path()).init("Next CA", &[], fairpost::now()).unwrap();
    let [dir, old, next] =
        [cluster.path(), cluster.ca_directory().join("ca.crt"), folder.path().join("ca.crt")]
            .map(|it| path_string(&it));
    let removed = ctl(["authority", "remove", "--dir", &dir, &old, "--with", &next]).expect(0).await;
    assert!(removed.contains("strands its users' open mails"), "{removed}");
    assert!(!ctl(["authority", "add", "--dir", &dir, &next]).expect(0).await.contains("open mails"));
}
