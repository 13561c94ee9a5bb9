//! Helpers that run exchanges while a fault is active.

use std::time::{Duration, Instant};

use anyhow::ensure;
use fairpost::SealedMail;
use fairpost::client::Client;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::fault_injection::FaultCluster;
use fairpost_tests::{eventually, open, prove, test_mail};

pub(crate) const HOUR: Span = Span::from_seconds(3600);

pub(crate) fn seal(testbed: &FaultCluster) -> anyhow::Result<SealedMail> {
    testbed.people.seal(&testbed.cluster, Protocol::Cmp2, HOUR)
}

pub(crate) async fn open_and_check(
    testbed: &FaultCluster,
    client: &Client,
    sealed: &mut SealedMail,
) -> anyhow::Result<()> {
    ensure!(
        open(client, &testbed.people, sealed).await? == test_mail(),
        "the opened mail is not the original"
    );
    Ok(())
}

/// Releases a new mail, and verifies its proof. Returns how long the recipient took to open it.
pub(crate) async fn exchange(testbed: &FaultCluster, client: &Client) -> anyhow::Result<Duration> {
    let mut sealed = seal(testbed)?;
    let started = Instant::now();
    open_and_check(testbed, client, &mut sealed).await?;
    let latency = started.elapsed();
    let report = prove(client, &testbed.people, &mut sealed).await?;
    ensure!(report.verdict == Verdict::Released, "{}", report.verdict);
    Ok(latency)
}

/// Runs `count` exchanges, and returns the longest time that opening a mail took.
pub(crate) async fn exchanges(
    testbed: &FaultCluster,
    client: &Client,
    count: usize,
) -> anyhow::Result<Duration> {
    let mut longest = Duration::ZERO;
    for _ in 0..count {
        longest = longest.max(exchange(testbed, client).await?);
    }
    Ok(longest)
}

/// Waits until all nodes have the same evidence log and a quorum certificate for every leaf, since votes for the last
/// leaves may still be in flight.
pub(crate) async fn wait_until_all_certified(testbed: &FaultCluster) -> anyhow::Result<()> {
    testbed.wait_for_equal_logs().await?;
    for node in 0..testbed.cluster.nodes.len() {
        let is_certified =
            async || testbed.status(node).await.filter(|status| status.uncertified == 0).map(drop);
        eventually(&format!("certificates for all leaves on node {node}"), is_certified).await?;
    }
    Ok(())
}
