//! Tests raising the feature level of a running cluster.

use std::fs;

use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{Cluster, Parties, Settings, eventually, open, prove, test_mail};

const HOUR: Span = Span::from_seconds(3600);

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_goes_to_the_next_level() {
    let mut cluster = Cluster::start(Settings { level: Some(1), ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let mut early = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut early).await.unwrap(), test_mail());

    // The level is not raised while a member is down, since it may not support the new one.
    cluster.stop(3).await.unwrap();
    let refused = cluster.ctl("upgrade finish").await.unwrap();
    assert!(refused.code == Some(2) && refused.err.contains("n4 did not answer"), "{}", refused.err);
    cluster.launch(3).unwrap();
    cluster.wait_ready(3).await.unwrap();
    let status = cluster.ctl("upgrade status").await.unwrap();
    assert!(
        String::from_utf8_lossy(&status.out).contains("All servers support feature level 5"),
        "{status:?}"
    );

    let finished = cluster.ctl("upgrade finish").await.unwrap();
    assert!(
        finished.code == Some(0) && finished.out == b"the cluster is at feature level 5\n",
        "{finished:?}"
    );
    for node in 0..4 {
        let raised = async || (cluster.status(node).await.ok()?.level == 5).then_some(());
        eventually("the level on each server", raised).await.unwrap();
        let identity = cluster.nodes[node].config.with_file_name("data").join("node.json");
        assert!(fs::read_to_string(identity).unwrap().contains("\"format\": 7"));
    }
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    assert_eq!(cluster.status(0).await.unwrap().level, 5, "the level survives a restart");
    assert!(prove(&client, &people, &mut early).await.is_ok(), "an earlier mail is still provable");
    let mut late = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut late).await.unwrap(), test_mail());
    assert_eq!(cluster.ctl("upgrade finish").await.unwrap().code, Some(2), "there is nothing to finish");
}
