//! Tests `fairpostctl bench` against a local cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_ops::bench::{LongRunOptions, Options, Progress, StopCondition};
use fairpost_tests::{Cluster, CommandOutput, Settings, ctl};
use serde_json::Value;
use tokio::process::Command;

async fn bench(cluster: &Cluster, arguments: &str) -> CommandOutput {
    let dir = cluster.path();
    // Other tests share the machine, and delay elections.
    let args = ["bench", "--dir", dir.to_str().unwrap(), "--people", "5", "--timeout", "30"];
    // No timeout: a run takes as long as the machine needs for its exchanges, and gives up when none is answered.
    Command::from(ctl(args).args(arguments.split_whitespace()).command()).output().await.unwrap().into()
}

async fn report(cluster: &Cluster, arguments: &str) -> Value {
    parse_report(&bench(cluster, arguments).await)
}

/// Measures for two seconds, or longer if no answer falls into them. Also returns the log's size before that run.
async fn shortest_run(cluster: &Cluster) -> (Value, u64) {
    for seconds in [2, 4, 8] {
        let before = log_size(cluster).await;
        let output = bench(cluster, &format!("--clients 4 --seconds {seconds} --warm-up 1 -o json")).await;
        if !output.err.contains("run the benchmark for longer") {
            return (parse_report(&output), before);
        }
    }
    panic!("no exchange was answered in any run");
}

fn parse_report(output: &CommandOutput) -> Value {
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert_eq!(output.err, "", "no progress where there is no terminal");
    serde_json::from_slice(&output.out).unwrap()
}

/// Waits until all nodes' evidence logs have the same size, and returns it.
async fn log_size(cluster: &Cluster) -> u64 {
    let common_size = async || {
        let mut sizes = Vec::new();
        for node in 0..cluster.nodes.len() {
            sizes.push(cluster.status(node).await.ok()?.evidence_log_size);
        }
        sizes.iter().all(|size| *size == sizes[0]).then_some(sizes[0])
    };
    fairpost_tests::eventually("equal sizes of all evidence logs", common_size).await.unwrap()
}

/// Returns the number at `path` in the report, and asserts that it is positive.
fn positive_number(report: &Value, path: &str) -> f64 {
    let found = report.pointer(path).and_then(Value::as_f64);
    let found = found.unwrap_or_else(|| panic!("no number at {path} in {report:#}"));
    assert!(found > 0.0, "{path} is {found}");
    found
}

/// Returns how many exchanges the nodes ordered between the benchmark's scrapes before and after the measurement.
fn ordered_count(report: &Value) -> f64 {
    let order = "fairpost_release_seconds{stage=\"order\"}";
    let stages = report["stages"].as_array().unwrap();
    let order = stages.iter().find(|stage| stage["stage"] == order);
    order.map_or(0.0, |order| order["count"].as_f64().unwrap())
}

fn is_close(a: f64, b: f64) -> bool {
    (a - b).abs() <= 1e-6 * a.abs().max(b.abs())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn the_bench_counts_what_the_cluster_has_decided_and_refuses_half_a_cluster() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let started_at = Instant::now();
    let (report, before) = shortest_run(&cluster).await;
    let total_seconds = started_at.elapsed().as_secs_f64();
    assert_eq!((report["version"].as_u64(), report["clients"].as_u64()), (Some(1), Some(4)));
    let answered = report["answered"].as_u64().unwrap();
    let (leaves, statements) = (log_size(&cluster).await - before, cluster.statement_count().await.unwrap());
    assert!(
        (answered..=answered + statements).contains(&leaves),
        "{leaves} leaves, {answered} answers, {statements} statements for later rounds: nothing else is a leaf"
    );
    let checked = report["checked"]["tokens"].as_u64().unwrap();
    assert_eq!(checked, answered, "every token was verified");
    positive_number(&report, "/checked/proofs");

    // The report's figures are consistent with each other.
    let (exchanges, seconds) = (positive_number(&report, "/exchanges"), positive_number(&report, "/seconds"));
    assert!(exchanges < answered as f64, "exchanges of the warm-up are not counted");
    assert!(
        (2.0..total_seconds).contains(&seconds),
        "measured {seconds} s, expected at least 2 s and less than the total of {total_seconds} s"
    );
    let rate = positive_number(&report, "/exchanges_per_second");
    assert!(is_close(rate, exchanges / seconds), "{rate}");
    let operations = report["bound"]["operations"].as_array().unwrap();
    let cpu_seconds: f64 = operations.iter().map(|cost| cost["seconds_per_exchange"].as_f64().unwrap()).sum();
    let bound = positive_number(&report, "/bound_per_second");
    assert!(is_close(bound, positive_number(&report, "/bound/cores") / cpu_seconds), "{bound}");
    println!("{rate} a second, and the cryptography alone allows {bound}");
    assert!(
        positive_number(&report, "/latency_seconds/p50") <= positive_number(&report, "/latency_seconds/p99")
    );
    positive_number(&report, "/proof_latency_seconds/p50");
    // Little's law: at most the four clients are busy, and fewer if the machine stalls. An exchange that spans the
    // start or the end of the measurement counts either fully or not at all.
    let latency = |statistic: &str| {
        let both = ["latency_seconds", "proof_latency_seconds"];
        both.map(|latency| positive_number(&report, &format!("/{latency}/{statistic}"))).iter().sum::<f64>()
    };
    let (busy, tolerance) = (rate * latency("mean"), 4.0 * latency("max") / seconds);
    assert!(busy <= 4.5 + tolerance, "{busy} of 4 clients were busy, give or take {tolerance}");

    let shares = operations.iter().find(|cost| cost["operation"] == "make a share").unwrap();
    assert_eq!(shares["per_exchange"], 3.0, "three of four make a token");
    let checks = operations.iter().filter(|cost| {
        ["check a token", "check a copy"]
            .iter()
            .any(|name| cost["operation"].as_str().unwrap().starts_with(name))
    });
    assert_eq!(
        checks.map(|cost| positive_number(cost, "/per_exchange")).sum::<f64>(),
        4.0,
        "every member verifies it"
    );
    assert!(report["sustained"].is_null() || seconds >= 4.0, "two seconds show no trend");
    // Leave out the sync time, since the disk may have been slow only while it was measured.
    assert_eq!(report["unavoidable"]["parts"][0]["part"], "sync");
    let computing = positive_number(&report, "/unavoidable/seconds")
        - positive_number(&report, "/unavoidable/parts/0/seconds_together");
    assert!(computing > 0.0, "{report:#}");
    let others = report["others_cpu"].as_f64().expect("the report has the CPU usage of other processes");
    assert!((0.0..=positive_number(&report, "/bound/cores")).contains(&others), "{others} processors");
    let nodes = report["nodes"].as_array().unwrap();
    assert_eq!(
        nodes.iter().map(|node| node["name"].as_str().unwrap()).collect::<Vec<_>>(),
        ["n1", "n2", "n3", "n4"]
    );
    for node in 0..nodes.len() {
        positive_number(&report, &format!("/nodes/{node}/cpu_seconds_per_exchange"));
        let resident = positive_number(&report, &format!("/nodes/{node}/resident_bytes"));
        assert!((1e6..1e9).contains(&resident), "{resident} bytes");
    }
    // Allow for the exchange that each client had in flight at the first scrape, and for retries.
    let (ordered, retries) = (ordered_count(&report), report["calls_again"].as_f64().unwrap());
    assert!(ordered >= exchanges - 4.0 - retries, "{ordered} ordered, {exchanges} answered");

    a_run_stops_at_the_exchange_count(&cluster).await;
    bad_runs_are_refused(&mut cluster).await;
}

async fn a_run_stops_at_the_exchange_count(cluster: &Cluster) {
    let before = log_size(cluster).await;
    let report = report(cluster, "--clients 4 --exchanges 60 --no-proof -o json").await;
    assert_eq!(report["exchanges"].as_u64(), Some(60));
    let (ordered, retries) = (ordered_count(&report), report["calls_again"].as_f64().unwrap());
    assert!(ordered <= 60.0 + retries, "{ordered} ordered, and there were 60");
    let (answered, leaves) = (report["answered"].as_u64().unwrap(), log_size(cluster).await - before);
    let statements = cluster.statement_count().await.unwrap();
    assert!(
        (answered..=answered + statements).contains(&leaves),
        "{leaves} leaves, {answered}, {statements}"
    );
    assert_eq!(report["proof_latency_seconds"], Value::Null);
    let requests = report["bound"]["operations"].as_array().unwrap();
    let requests = requests.iter().find(|cost| cost["operation"] == "check a request").unwrap();
    assert_eq!(requests["per_exchange"], 1.0, "without proofs there is one request");

    let table = bench(cluster, "--clients 10 --exchanges 10").await;
    let text = String::from_utf8(table.out).unwrap();
    for expected in ["exchanges/s", "by cryptography alone", "redeem: receipt to token", "n4"] {
        assert!(text.contains(expected), "no {expected:?} in:\n{text}");
    }
}

async fn bad_runs_are_refused(cluster: &mut Cluster) {
    let size = log_size(cluster).await;
    let assert_refused = async |cluster: &Cluster, code: i32, arguments: &str, expected: &str| {
        let output = bench(cluster, arguments).await;
        assert_eq!(output.code, Some(code), "{arguments}: {}", output.err);
        assert!(output.err.contains(expected) && output.out.is_empty(), "{arguments}: {}", output.err);
    };
    assert_refused(cluster, 1, "--exchanges 1 --ca /nowhere", "specify its directory with --ca").await;
    assert_refused(cluster, 1, "--exchanges 1 --disk /nowhere", "can't measure the disk in /nowhere").await;
    assert_refused(cluster, 64, "--exchanges 1 --seconds 1", "cannot be used with").await;
    cluster.kill(2).unwrap();
    assert_refused(cluster, 75, "--exchanges 1", "n3 is unreachable").await;
    assert_eq!(
        cluster.status(0).await.unwrap().evidence_log_size,
        size,
        "a bench that is refused decides nothing"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn an_open_loop_offers_the_given_rate() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let started_at = Instant::now();
    let report = report(&cluster, "--rate 10 --seconds 5 --warm-up 0 -o json").await;
    assert_eq!((report["open_loop"]["rate"].as_u64(), report["clients"].as_u64()), (Some(10), Some(0)));
    assert!(positive_number(&report, "/answered") <= 10.0 * started_at.elapsed().as_secs_f64(), "{report:#}");
    assert_eq!(report["checked"]["tokens"], report["answered"]);
    assert_eq!(bench(&cluster, "--rate 10 --clients 4").await.code, Some(64));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn copies_of_tokens_are_verified_during_the_load() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let report = report(&cluster, "--clients 16 --seconds 20 --until-flat --no-proof -o json").await;
    assert_eq!(report["sustained"], true, "{:#}", report["backlogs"]);
    assert_eq!(report["backlogs"][0]["name"], "token_copies_waiting");
    positive_number(&report, "/rates/0");
    let metrics = cluster.metrics(0).await.unwrap();
    let stages = metrics.lines().filter(|line| line.starts_with("fairpost_stage_cpu_seconds_total"));
    assert_eq!(
        stages.filter(|line| !line.ends_with(" 0")).count(),
        9,
        "six stages, of which three are spread"
    );
}

/// Verification blocks the benchmark's runtime. If it takes long, the connections miss their keepalive pings.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn connections_lost_during_verification_spoil_no_run() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let (trust, key) = (cluster.path().join("cluster.trust"), cluster.path().join("operator/operator.key"));
    let operator = fairpost_ops::cluster::Cluster::open(&trust, &key, Duration::from_secs(30)).unwrap();
    let options = Options {
        clients: 4,
        rate: None,
        until: StopCondition::Answered(20),
        warm_up: Duration::ZERO,
        people: 5,
        connections: 1,
        proof: false,
        ca: cluster.ca_directory(),
        disk: None,
    };
    let (pause, mut paused) = tokio::sync::mpsc::unbounded_channel();
    let progress: Progress = Arc::new(move |step, _, _| {
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        if step == "verifying tokens" && pause.send(resume).is_ok() {
            let _ = resumed.recv();
        }
    });
    let mut long_run = LongRunOptions::default();
    long_run.prepare = 150;
    let running = tokio::task::spawn_blocking(move || {
        fairpost_ops::bench::run(&options, long_run, &operator, progress)
    });

    let resume = paused.recv().await;
    for node in 0..4 {
        cluster.stop(node).await.unwrap();
        cluster.launch(node).unwrap();
        cluster.wait_ready(node).await.unwrap();
    }
    drop((paused, resume));
    let report = running.await.unwrap().unwrap();
    assert_eq!((report.answered, report.checked.proofs), (150 + 20, 1));
}
