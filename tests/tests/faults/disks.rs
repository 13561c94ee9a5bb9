//! Tests the cluster with full, read-only, slow and hung disks.

use std::time::{Duration, Instant};

use anyhow::ensure;
use fairpost::SealedMail;
use fairpost::client::{Client, ContentDisclosure, Options};
use fairpost_api::v1::State;
use fairpost_proto::ids::Verdict;
use fairpost_tests::fault_injection::{Disk, FaultCluster};
use fairpost_tests::{Settings, ctl, eventually, get_proof, open, wait_for_proofs};
use futures::future::join_all;
use tokio::time::timeout;

use crate::scenario;
use crate::traffic::{exchange, exchanges, seal};

/// How long a node under load may take to notice a read-only disk. It may have preallocated space.
const EXIT_TIMEOUT: Duration = Duration::from_secs(200);
const LOAD_DURATION: Duration = Duration::from_secs(8);
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(3);
const HANG_DURATION: Duration = Duration::from_secs(12);
const NOT_READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the node's disk read-only. The node must exit with an error that says so, and rejoin after the repair.
async fn fail_and_repair_disk(testbed: &mut FaultCluster, node: usize) -> anyhow::Result<()> {
    exchange(testbed, &testbed.cluster.client(node)?).await?;
    let failed_at = Instant::now();
    testbed.disks[node].fail()?;
    let client = testbed.cluster.client((node + 1) % 4)?;
    let mut longest = Duration::ZERO;
    // The node notices the fault only when it writes.
    let status = loop {
        let batch = (0..8).map(|_| exchange(testbed, &client));
        for latency in futures::future::try_join_all(batch).await? {
            longest = longest.max(latency);
        }
        if let Some(status) = testbed.cluster.poll_exit(node)? {
            break status;
        }
        let log = testbed.cluster.log(node);
        let tail: Vec<&str> = log.lines().rev().take(5).collect();
        ensure!(failed_at.elapsed() < EXIT_TIMEOUT, "the node has not exited; its log ends with {tail:#?}");
    };
    let log = testbed.cluster.log(node);
    let last_line = log.lines().last().unwrap_or_default().to_owned();
    println!("exited {:?} after its disk failed ({status}): {last_line}", failed_at.elapsed());
    ensure!(status.code() == Some(1), "expected exit code 1, found {status}");
    let (expected, lowercase_line) = (["is read-only", "make it writable"], last_line.to_lowercase());
    ensure!(
        expected.iter().all(|word| lowercase_line.contains(word)),
        "expected {expected:?} in its last line: {last_line}"
    );

    longest = longest.max(exchanges(testbed, &client, 5).await?);
    println!("slowest open meanwhile {longest:?}");
    testbed.disks[node].repair()?;
    testbed.start_node(node).await?;
    testbed.wait_for_equal_logs().await?;
    exchange(testbed, &testbed.cluster.client(node)?).await?;
    Ok(())
}

scenario!(a_node_exits_on_a_read_only_disk_and_rejoins_after_repair, async {
    let mut testbed = FaultCluster::start("disk-read-only", Settings::default(), 1).await?;
    let leader = testbed.wait_for_leader().await?;
    fail_and_repair_disk(&mut testbed, (leader + 1) % 4).await?;
    let leader = testbed.wait_for_leader().await?;
    fail_and_repair_disk(&mut testbed, leader).await?;
    testbed.mark_passed();
    Ok(())
});

async fn wait_for_disk_state(testbed: &FaultCluster, node: usize, is_full: bool) -> anyhow::Result<()> {
    let has_state = async || {
        let status = testbed.status(node).await?;
        ((status.disk_full_in_seconds == Some(0)) == is_full).then_some(())
    };
    eventually(&format!("node {node}'s status with disk full = {is_full}"), has_state).await
}

/// Fetches the proof of each mail from this one node.
async fn expect_proofs(testbed: &FaultCluster, node: usize, mails: &[SealedMail]) -> anyhow::Result<()> {
    let (channel, cluster) = (testbed.cluster.channel(node)?, testbed.cluster.trust.cluster());
    for sealed in mails {
        let proof = async || get_proof(&channel, cluster, &testbed.people.sender, sealed.nro()).await.ok();
        let proof = eventually(&format!("a proof from node {node}"), proof).await?;
        ensure!(proof.state() == State::Released, "{proof:?}");
    }
    Ok(())
}

scenario!(nodes_with_full_disks_still_serve_proofs, async {
    let mut testbed = FaultCluster::start("disks-full", Settings::default(), 1).await?;
    let mut decided_mails = Vec::new();
    for number in 0..12 {
        let mut sealed = seal(&testbed)?;
        open(&testbed.cluster.client(number % 4)?, &testbed.people, &mut sealed).await?;
        decided_mails.push(sealed);
    }
    for node in 0..4 {
        wait_for_proofs(&testbed.cluster, node, decided_mails.len()).await?;
    }

    // Fill all disks at once under load, while a sender keeps fetching proofs.
    let (client, mut disks) = (testbed.cluster.client(0)?, std::mem::take(&mut testbed.disks));
    let load = async {
        // Once the disks are full, exchanges fail or time out.
        let batch = (0..16)
            .map(|_| timeout(LOAD_DURATION, async { while exchange(&testbed, &client).await.is_ok() {} }));
        join_all(batch).await;
    };
    let fetch_proofs = async {
        let (started_at, mut longest) = (Instant::now(), Duration::ZERO);
        while started_at.elapsed() < 2 * LOAD_DURATION {
            for sealed in &decided_mails {
                let requested_at = Instant::now();
                let (_, report) =
                    client.proof(&testbed.people.sender, sealed, ContentDisclosure::Acceptance).await?;
                ensure!(report.verdict == Verdict::Released, "{}", report.verdict);
                longest = longest.max(requested_at.elapsed());
            }
        }
        println!("the longest that a proof took while the disks were filled: {longest:?}");
        Ok(())
    };
    let fill_disks = async {
        tokio::time::sleep(LOAD_DURATION / 4).await;
        disks.iter_mut().try_for_each(Disk::fill)
    };
    let ((), fetch_result, fill_result) = tokio::join!(load, fetch_proofs, fill_disks);
    fetch_result?;
    fill_result?;
    testbed.disks = disks;

    for node in 0..4 {
        wait_for_disk_state(&testbed, node, true).await?;
        expect_proofs(&testbed, node, &decided_mails).await?;
    }
    let status = testbed.cluster.ctl("status").await?;
    ensure!(
        String::from_utf8_lossy(&status.out).contains("is full: it accepts no new exchanges"),
        "{status:?}"
    );
    let options = Options { deadline: REFUSAL_TIMEOUT, ..Options::default() };
    let impatient_client = Client::new(testbed.cluster.trust.clone(), options)?;
    let error = impatient_client.redeem(&testbed.people.recipient, &seal(&testbed)?).await.unwrap_err();
    ensure!(error.is_retryable(), "{error}");

    // The nodes serve proofs after a restart on a full disk too.
    for node in 0..4 {
        testbed.cluster.stop(node).await?;
        testbed.cluster.launch(node)?;
        expect_proofs(&testbed, node, &decided_mails).await?;
    }
    for disk in &mut testbed.disks {
        disk.remove_ballast()?;
    }
    for node in 0..4 {
        wait_for_disk_state(&testbed, node, false).await?;
        testbed.cluster.wait_ready(node).await?;
    }
    exchange(&testbed, &testbed.cluster.client(2)?).await?;
    testbed.wait_for_equal_logs().await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(one_full_disk_holds_up_nobody, async {
    let mut testbed = FaultCluster::start("disk-full", Settings::default(), 1).await?;
    let mut sealed = seal(&testbed)?;
    open(&testbed.cluster.client(0)?, &testbed.people, &mut sealed).await?;
    let leader = testbed.wait_for_leader().await?;
    testbed.disks[leader].fill()?;
    wait_for_disk_state(&testbed, leader, true).await?;
    testbed.wait_for_other_leader(leader).await?;
    exchanges(&testbed, &testbed.cluster.client(leader)?, 5).await?;
    expect_proofs(&testbed, leader, &[sealed]).await?;
    testbed.disks[leader].remove_ballast()?;
    wait_for_disk_state(&testbed, leader, false).await?;
    testbed.wait_for_equal_logs().await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_full_disk_is_named_in_a_change, async {
    let mut testbed = FaultCluster::start("disk-full-in-change", Settings::default(), 1).await?;
    let (dir, file) = (testbed.cluster.path().to_owned(), testbed.cluster.path().join("cluster.change"));
    let (dir, file) = (dir.display().to_string(), file.display().to_string());
    let proposal = ctl(["key", "refresh", "--dir", &dir]).output().await?;
    std::fs::write(&file, proposal.out)?;
    ctl(["change", "approve", "--dir", &dir, &file]).output().await?;
    let apply = ["change", "apply", "--dir", &dir, "--timeout", "5", &file];
    testbed.disks[1].fill()?;
    wait_for_disk_state(&testbed, 1, true).await?;
    let output = ctl(apply).output().await?;
    println!("with a full disk: {}", output.err);
    ensure!(output.code == Some(75) && output.err.contains("n2"), "{output:?}");
    exchange(&testbed, &testbed.cluster.client(0)?).await?;

    // The change resumes. Another disk fills up before the next epoch starts.
    testbed.disks[1].remove_ballast()?;
    let applied = eventually("a successful `change apply`", async || {
        ctl(apply).output().await.ok().filter(|applied| applied.code == Some(0))
    });
    applied.await?;
    testbed.disks[2].fill()?;
    testbed.cluster.trust = fairpost::trust::load(&testbed.cluster.path().join("cluster.trust"))?;
    let client = testbed.cluster.client(0)?;
    exchanges(&testbed, &client, 5).await?;
    testbed.disks[2].remove_ballast()?;
    let are_all_ready = async || {
        let health = ctl(["health", "--dir", &dir]).output().await.ok()?;
        String::from_utf8_lossy(&health.out).contains("4 of 4 ready").then_some(())
    };
    eventually("4 of 4 ready in the next epoch", are_all_ready).await?;
    exchanges(&testbed, &client, 5).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_node_deletes_a_partial_snapshot_that_fills_its_disk, async {
    let mut testbed = FaultCluster::start("disk-half-snapshot", Settings::default(), 1).await?;
    let client = testbed.cluster.client(1)?;
    exchange(&testbed, &client).await?;
    testbed.cluster.stop(0).await?;
    testbed.disks[0].fill_with("ledger-2", "000009.sst")?;
    exchange(&testbed, &client).await?;
    testbed.start_node(0).await?;
    testbed.wait_for_equal_logs().await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_hung_disk_is_reported_and_blocks_no_other_node, async {
    let mut testbed = FaultCluster::start("disk-hung", Settings::default(), 1).await?;
    for role in ["follower", "leader"] {
        let leader = testbed.wait_for_leader().await?;
        let node = if role == "leader" { leader } else { (leader + 1) % 4 };
        testbed.disks[node].freeze()?;
        let (frozen_at, client) = (Instant::now(), testbed.cluster.client((node + 1) % 4)?);
        let mut longest = Duration::ZERO;
        let mut not_ready_reason = None;
        while frozen_at.elapsed() < HANG_DURATION || not_ready_reason.is_none() {
            ensure!(frozen_at.elapsed() < NOT_READY_TIMEOUT, "a node whose disk hangs counts as ready");
            longest = longest.max(exchange(&testbed, &client).await?);
            not_ready_reason = not_ready_reason.or(testbed
                .status(node)
                .await
                .map(|status| status.not_ready_because)
                .filter(|reason| !reason.is_empty()));
        }
        println!("{role}: slowest open {longest:?}; not ready because {not_ready_reason:?}");
        testbed.disks[node].thaw()?;
        testbed.wait_for_equal_logs().await?;
        exchange(&testbed, &testbed.cluster.client(node)?).await?;
    }
    testbed.mark_passed();
    Ok(())
});

scenario!(a_node_that_is_killed_while_its_disk_hangs_comes_back, async {
    let mut testbed = FaultCluster::start("disk-hung-killed", Settings::default(), 1).await?;
    let node = testbed.wait_for_leader().await?;
    testbed.disks[node].freeze()?;
    // After these the node is blocked on its disk, and cannot die until the thaw.
    exchanges(&testbed, &testbed.cluster.client((node + 1) % 4)?, 3).await?;
    let killed_at = Instant::now();
    testbed.kill(node)?;
    println!("killed with its disk hung: gone after {:?}", killed_at.elapsed());
    testbed.start_node(node).await?;
    testbed.wait_for_equal_logs().await?;
    exchange(&testbed, &testbed.cluster.client(node)?).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_slow_disk_slows_only_its_node, async {
    let mut testbed = FaultCluster::start("disk-slow", Settings::default(), 1).await?;
    let node = testbed.wait_for_leader().await?;
    let client = testbed.cluster.client((node + 1) % 4)?;
    let mut longest = Duration::ZERO;
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(10) {
        testbed.disks[node].freeze()?;
        tokio::time::sleep(Duration::from_millis(250)).await;
        testbed.disks[node].thaw()?;
        longest = longest.max(exchange(&testbed, &client).await?);
    }
    println!("the leader's disk stalls for 250 ms at a time: slowest open {longest:?}");
    testbed.wait_for_equal_logs().await?;
    testbed.mark_passed();
    Ok(())
});
