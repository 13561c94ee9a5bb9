//! Tests acknowledging the alarm for a permanently lost server, and raising a server's log level until its next
//! restart.

use super::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_loss_that_operators_acknowledge_raises_no_alarm() {
    tokio::time::timeout(Duration::from_secs(900), acknowledge_lost_server())
        .await
        .expect("the acknowledgement's steps end within the timeout");
}

async fn acknowledge_lost_server() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let expect_code = async |args: &str, code: i32| {
        let output = cluster.ctl(args).await.unwrap();
        assert_eq!(output.code, Some(code), "{args}: {output:?}");
        String::from_utf8(output.out).unwrap() + &output.err
    };
    expect_code("health --wait 60", 0).await;
    let no_alarm = expect_code("alarm acknowledge n4", 1).await;
    assert!(no_alarm.contains("n4 has no active alarm"), "{no_alarm}");
    expect_code("alarm acknowledge n9", 64).await;

    cluster.kill(3).unwrap();
    // If it was the leader, the others look ready until they notice, and have no quorum during the election.
    cluster.leader().await.unwrap();
    for node in 0..3 {
        let knows_leader = async || (cluster.status(node).await.ok()?.leader != "n4").then_some(());
        eventually("another leader than n4", knows_leader).await.unwrap();
        cluster.wait_ready(node).await.unwrap();
    }
    let expect_code = async |cluster: &Cluster, args: &str, code: i32| {
        let output = cluster.ctl(args).await.unwrap();
        assert_eq!(output.code, Some(code), "{args}: {output:?}");
        String::from_utf8(output.out).unwrap()
    };
    expect_code(&cluster, "health --acknowledged", 2).await;
    let list = expect_code(&cluster, "alarm list", 2).await;
    assert!(list.contains("no-answer") && list.contains("n4"), "{list}");
    expect_code(&cluster, "alarm acknowledge n4 --days 2 --comment gone", 0).await;

    // With `--acknowledged` the cluster counts as healthy. Without it, the alarm is still reported.
    expect_code(&cluster, "health --acknowledged --wait 120", 0).await;
    let line = expect_code(&cluster, "health", 2).await;
    assert!(line.contains("all alarms are acknowledged"), "{line}");
    let status: Value = serde_json::from_str(&expect_code(&cluster, "status -o json", 2).await).unwrap();
    assert_eq!(status["alarm_details"][0]["alarm"], "no-answer", "{status:#}");
    assert_eq!(status["acknowledged"][0]["comment"], "gone", "{status:#}");
    assert!(expect_code(&cluster, "status", 2).await.contains("(acknowledged until 20"));
    let metrics = cluster.metrics(0).await.unwrap();
    let acknowledged = metrics.lines().filter(|line| line.starts_with("fairpost_alarm_acknowledged_until_"));
    let acknowledged: Vec<&str> = acknowledged.filter(|line| !line.ends_with(" 0")).collect();
    assert!(
        matches!(acknowledged.as_slice(), [one] if one.contains("n4") && one.contains("no-answer")),
        "{acknowledged:?}"
    );

    // The acknowledgement survives restarts.
    for node in [0, 1] {
        cluster.stop(node).await.unwrap();
        cluster.launch(node).unwrap();
        cluster.wait_ready(node).await.unwrap();
    }
    expect_code(&cluster, "health --acknowledged --wait 120", 0).await;
    // A new alarm is not covered by the acknowledgement.
    expect_code(&cluster, "member drain n2 --force", 0).await;
    let line = expect_code(&cluster, "health --acknowledged", 2).await;
    assert!(line.contains("; n2 is not ready"), "{line}");
    expect_code(&cluster, "member drain n2 --undo", 0).await;
    expect_code(&cluster, "health --acknowledged --wait 120", 0).await;
    expect_code(&cluster, "alarm acknowledge n4 --undo", 0).await;
    expect_code(&cluster, "health --acknowledged", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_log_level_lasts_until_the_restart() {
    let mut cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    let debug_log = async |cluster: &Cluster, filter: &str| {
        let output = cluster.ctl(&format!("debug log --member n1{filter}")).await.unwrap();
        assert_eq!(output.code, Some(0), "{output:?}");
        String::from_utf8(output.out).unwrap()
    };
    let configured = debug_log(&cluster, "").await;
    assert!(configured.starts_with("info,") && configured.lines().count() == 1, "{configured}");
    assert!(!cluster.log(0).contains("DEBUG"));
    assert_eq!(debug_log(&cluster, " debug").await, format!("debug\nafter a restart: {configured}"));
    eventually("a DEBUG line in the log", async || cluster.log(0).contains("DEBUG").then_some(()))
        .await
        .unwrap();
    let invalid = cluster.ctl("debug log --member n1 a=b=c").await.unwrap();
    assert_eq!(invalid.code, Some(1), "{invalid:?}");
    assert!(invalid.err.contains("not a valid log filter"), "{}", invalid.err);

    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let local = ctl(["debug", "log", "--config"]).args([&cluster.nodes[0].config]).output().await.unwrap();
    assert_eq!(String::from_utf8(local.out).unwrap(), configured);
}
