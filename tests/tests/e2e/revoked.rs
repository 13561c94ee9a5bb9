//! Tests that a party that is rejected because of a revoked certificate is told the reason.

use std::fs;

use fairpost::client::{Error, Reason};
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::rogue_cluster::level;
use fairpost_tests::{Cluster, Parties, Settings, eventually, run};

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
    let (code, report) = eventually("an answer", check).await.unwrap();
    assert_eq!((code, &report["revoked"]), (Some(0), &false.into()));

    for (person, whose) in
        [(&people.sender, "the sender, sender@example.org,"), (&people.recipient, "recipient@example.org")]
    {
        let (certificate, before) = (file("revoked.crt"), fairpost::now());
        fs::write(&certificate, &person.chain().unwrap().certificates()[0]).unwrap();
        let revoked = run("fairpostctl", ["cert", "revoke", "--dir", &dir, &certificate], b"").await.unwrap();
        assert_eq!(revoked.code, Some(0), "{revoked:?}");
        level(&cluster, &[0, 1, 2, 3]).await.unwrap();
        let since = client.revocation(person).await.unwrap().unwrap().recorded.unwrap();
        assert!((before..=fairpost::now()).contains(&since));
        let Err(Error::Rejected(rejection)) = client.redeem(&people.recipient, &mail).await else {
            panic!("accepted")
        };
        assert_eq!(rejection.reason, Reason::Certificate);
        let expected = format!("the certificate of {whose} was revoked (on record since {since})");
        assert!(rejection.message.starts_with(&expected), "{rejection}");
    }
    let (code, report) = eventually("an answer", check).await.unwrap();
    assert_eq!((code, &report["believed"], &report["revoked"]), (Some(4), &false.into(), &true.into()));
    assert!(
        report["problem"].as_str().unwrap().contains(report["revoked_since"].as_str().unwrap()),
        "{report}"
    );
}
