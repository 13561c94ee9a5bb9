//! Tests that an audit convicts a Byzantine member that sends conflicting votes to different nodes.

use std::time::Duration;

use fairpost_proto::ids::{Digest, Protocol, Span};
use fairpost_proto::vote::Vote;
use fairpost_tests::{Parties, eventually, run};
use serde_json::Value;

use super::{OperatorShell, client};
use crate::helpers::start_with_rogue;

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_convicts_an_equivocating_member() {
    let scenario = tokio::time::timeout(Duration::from_secs(600), audit_with_equivocating_member());
    scenario.await.expect("the audit convicts the member within the timeout");
}

async fn audit_with_equivocating_member() {
    let (cluster, rogue) = Box::pin(start_with_rogue()).await;
    let (people, shell) = (Parties::new(&cluster).unwrap(), OperatorShell::new(&cluster));
    let sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
    client(&cluster).redeem(&people.recipient, &sealed).await.unwrap();
    let first_report = shell.json(2, "audit --dir %").await;
    assert_eq!(
        (&first_report["state"], &first_report["missing"][0]["node"]),
        (&"incomplete".into(), &"n4".into())
    );

    // The first node gets a vote for the true log, the second one for another. Neither can see the conflict alone.
    let (vote, leaves) = rogue.fetch_vote(&cluster, 0, 1).await.unwrap();
    let honest = Vote { number: 1, ..*vote.payload() };
    let other = Vote { log_root: Digest::of(b"another log"), ..honest };
    rogue.cast_votes(&cluster, 0, &[(rogue.sign_vote(honest), leaves.clone())]).await.unwrap();
    rogue.cast_votes(&cluster, 1, &[(rogue.sign_vote(other), leaves)]).await.unwrap();
    let conviction = eventually("a conviction", async || {
        let output = shell.run("audit --dir % -o json --proofs @proofs").await;
        let report: Value = serde_json::from_slice(&output.out).ok()?;
        (output.code == Some(4)).then_some(report)
    });
    let report = conviction.await.unwrap();
    let convicted = &report["convicted"][0];
    assert_eq!(
        (&convicted["kind"], &convicted["found_in"]),
        (&"roots".into(), &"the logs".into()),
        "{report:#}"
    );
    assert!(convicted["culprit"].as_str().unwrap().starts_with("n4 "), "{report:#}");
    assert!(report["logs"].as_array().unwrap().iter().all(|log| log["verification"]["valid"] == true));
    let file = convicted["file"].as_str().unwrap();
    let trust = cluster.path().join("cluster.trust").display().to_string();
    let verified = run("fairpost", ["verify", "--cluster", &trust, file], b"").await.unwrap();
    assert_eq!(verified.code, Some(0), "{}", verified.err);
}
