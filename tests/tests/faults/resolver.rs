//! Tests servers and commands whose name lookups are slow or fail.

use anyhow::ensure;
use fairpost_tests::fault_injection::FaultCluster;
use fairpost_tests::{Settings, ctl, eventually, run, with_timeout};

use crate::scenario;
use crate::traffic::exchange;

scenario!(running_servers_fail_over_without_dns, async {
    let mut testbed = FaultCluster::start_with_names("no-dns", Settings::default(), 1).await?;
    testbed.restart_followers().await?;
    // Each member connects to the others to send its vote.
    exchange(&testbed, &testbed.cluster.client(0)?).await?;
    testbed.wait_for_equal_logs().await?;
    (0..4).for_each(|node| testbed.resolvers.silence(node, 2));
    let leader = testbed.wait_for_leader().await?;
    testbed.kill(leader)?;
    let wait = exchange(&testbed, &testbed.cluster.client(leader)?).await?;
    println!("leader killed without DNS: opened after {wait:.1?}");

    // A restarted server knows no address, and has to wait for its slow lookups.
    testbed.resolvers.silence(leader, 1);
    testbed.start_node(leader).await?;
    testbed.kill((leader + 1) % 4)?;
    exchange(&testbed, &testbed.cluster.client(leader)?).await?;
    let is_logged = async || testbed.cluster.log(leader).contains("a name lookup was slow").then_some(());
    eventually("the warning about a slow lookup", is_logged).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(commands_outlast_a_slow_lookup, async {
    let settings = Settings { slow_elections: true, ..Settings::default() };
    let mut testbed = FaultCluster::start_with_names("slow-dns", settings, 2).await?;
    testbed.cluster.wait_healthy().await?;
    let directory = testbed.cluster.path().display().to_string();
    let expect_output = async |command: &str, expected: &[&str]| {
        // The timeout is shorter than a lookup.
        let output = ctl([command, "--timeout", "4", "--dir", &directory]).output().await?;
        let text = String::from_utf8_lossy(&output.out);
        ensure!(expected.iter().all(|part| text.contains(part)), "{expected:?}: {text}{}", output.err);
        Ok(())
    };
    testbed.resolvers.silence(testbed.network.client_host(), 1);
    expect_output("health", &["4 of 4 ready"]).await?;
    // The revocation check has two seconds, so it succeeds only if the membership refresh has awaited the lookups.
    let identity = format!("{directory}/checked.id");
    let trust = format!("{directory}/cluster.trust");
    testbed.people.sender.save(std::path::Path::new(&identity))?;
    let output =
        run("fairpost", ["identity", "check", "-o", "json", "--cluster", &trust, &identity], b"").await?;
    let report: serde_json::Value = serde_json::from_slice(&output.out)?;
    ensure!(report["revoked"] == false, "{output:?}");

    // `doctor` checks a server's own address only on that server's machine.
    testbed.resolvers.silence(0, 1);
    let config = testbed.cluster.nodes[0].config.display().to_string();
    let doctor =
        ctl(["doctor", "--config", &config]).wrapped_command("nsenter", &["--net=/run/netns/n1", "--"]);
    let output = with_timeout(
        "the report of `doctor`",
        tokio::process::Command::from(doctor).kill_on_drop(true).output(),
    )
    .await??;
    ensure!(String::from_utf8_lossy(&output.stdout).contains("the name lookup of n1.test"), "{output:?}");

    testbed.resolvers.silence(testbed.network.client_host(), 2);
    expect_output("health", &["nobody answered", "name lookup: "]).await?;
    testbed.resolvers.heal();
    testbed.network.isolate(0);
    testbed.cluster.signal(1, "STOP")?;
    expect_output("status", &["the TCP connect timed out", "the TLS handshake timed out"]).await?;
    testbed.mark_passed();
    Ok(())
});
