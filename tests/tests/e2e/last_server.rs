//! Tests that any one surviving server still serves every proof, without a quorum or a leader.

use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, ContentDisclosure, Options};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, DEADLINE, Parties, Settings, open, test_mail, wait_for_proofs};

const MAIL_COUNT: usize = 40;

/// The sender proves each delivery, and the recipient opens a mail again.
async fn assert_all_proved(cluster: &Cluster, people: &Parties, mails: &mut [SealedMail]) {
    let options = Options { deadline: DEADLINE, attempt: Duration::from_secs(20), ..Options::default() };
    let client = Client::new(cluster.trust.clone(), options).unwrap();
    for sealed in &*mails {
        let (_, report) = client.proof(&people.sender, sealed, ContentDisclosure::Content).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released);
    }
    assert_eq!(open(&client, people, &mut mails[0]).await.unwrap(), test_mail());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn any_single_surviving_server_serves_every_proof() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mut mails = Vec::new();
    for number in 0..MAIL_COUNT {
        let mut sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
        open(&cluster.client(number % 4).unwrap(), &people, &mut sealed).await.unwrap();
        mails.push(sealed);
    }
    for node in 0..4 {
        wait_for_proofs(&cluster, node, MAIL_COUNT).await.unwrap();
    }
    for survivor in 0..4 {
        let lost: Vec<usize> = (0..4).filter(|node| *node != survivor).collect();
        for (count, node) in (1..).zip(&lost) {
            cluster.kill(*node).unwrap();
            if count == 2 {
                assert_all_proved(&cluster, &people, &mut mails).await;
            }
        }
        assert_all_proved(&cluster, &people, &mut mails).await;
        // The survivor also serves them after a restart without any peer.
        cluster.kill(survivor).unwrap();
        cluster.launch(survivor).unwrap();
        assert_all_proved(&cluster, &people, &mut mails).await;
        for node in lost {
            cluster.launch(node).unwrap();
        }
    }
}
