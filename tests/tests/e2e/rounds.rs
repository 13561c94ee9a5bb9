//! Tests that an exchange is decided in a later round if too few nodes saw its entry in time to vote.

use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, DEADLINE, Parties, Settings, eventually, open, prove, test_mail};

/// The maximum age of an entry that a member votes for.
const SKEW: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_two_nodes_saw_too_late_is_decided_in_a_later_round() {
    let scenario = tokio::time::timeout(Duration::from_secs(600), async {
        let settings = Settings { skew_millis: SKEW.as_millis() as u64, ..Settings::default() };
        let mut cluster = Cluster::start(settings).await.unwrap();
        let people = Parties::new(&cluster).unwrap();
        let leader = cluster.leader().await.unwrap();
        let before = cluster.status(leader).await.unwrap().last_log_index;
        let stopped: Vec<usize> = (0..4).filter(|node| *node != leader).take(2).collect();
        for node in &stopped {
            cluster.signal(*node, "STOP").unwrap();
        }
        let options = Options {
            first: Some(leader),
            attempt: Duration::from_secs(20),
            deadline: DEADLINE,
            ..Options::default()
        };
        let client = Client::new(cluster.trust.clone(), options).unwrap();
        let mut sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
        let opening = async {
            let opened = open(&client, &people, &mut sealed).await;
            (opened, sealed)
        };
        let resume_nodes = async {
            // The entry must also reach the other running node, or the resumed nodes could elect a leader that lacks
            // it.
            let ordered = async || {
                for node in (0..4).filter(|node| !stopped.contains(node)) {
                    if cluster.status(node).await.ok()?.last_log_index <= before {
                        return None;
                    }
                }
                Some(())
            };
            eventually("the receipt in both logs", ordered).await.unwrap();
            // Let the entry become older than the skew.
            tokio::time::sleep(SKEW * 2).await;
            for node in &stopped {
                cluster.signal(*node, "CONT").unwrap();
            }
        };
        let ((opened, mut sealed), ()) = tokio::join!(opening, resume_nodes);
        assert_eq!(opened.unwrap(), test_mail());
        let logs: Vec<String> = (0..4).map(|node| cluster.log(node)).collect();
        let count_logs_with = |message: &str| logs.iter().filter(|log| log.contains(message)).count();
        assert!(count_logs_with("refusing to vote") >= 2, "two nodes saw the entry too late");
        assert!(count_logs_with("opened a new voting round") >= 1, "a later round decided");
        for node in 0..4 {
            let client =
                Client::new(cluster.trust.clone(), Options { first: Some(node), ..options }).unwrap();
            // A node that was away may have to catch up first.
            let proved = eventually("a proof from each node", async || {
                let report = prove(&client, &people, &mut sealed).await;
                report.ok().map(|report| report.verdict)
            });
            assert_eq!(proved.await.unwrap(), Verdict::Released);
        }
    });
    scenario.await.expect("the later round decides within the timeout");
}
