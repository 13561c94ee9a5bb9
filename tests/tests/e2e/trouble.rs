//! Tests the messages and exit codes of `fairpostctl` in error situations: a missing or wrong cluster, a lost quorum, a
//! full disk, a closed pipe.

use std::fs::{self, File};
use std::process::{Child, Stdio};
use std::time::Duration;

use fairpost_tests::{Cluster, Ctl, Settings, ctl, eventually, wait_for_output};

use crate::helpers::path_string;

/// Asserts the command's exit code, and that its output contains `message`.
async fn assert_exit(command: Ctl, code: i32, message: &str) {
    let text = command.expect(code).await;
    assert!(text.contains(message), "{command:?}: expected {message:?}, found: {text}");
    assert!(!text.contains("panicked"), "{command:?}: {text}");
}

fn spawn(command: Ctl, stdout: Stdio) -> Child {
    command.command().stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()).spawn().unwrap()
}

const READ_ONLY_COMMANDS: [&str; 7] =
    ["status", "health", "member list", "cert expiry", "blame list", "refusals", "exchange list"];

#[tokio::test]
async fn bad_arguments_are_reported_without_a_running_cluster() {
    let cluster = Cluster::create(Settings::default()).unwrap();
    for verb in READ_ONLY_COMMANDS {
        let command = || ctl(verb.split(' '));
        let missing_file = "/nowhere/at/all/cluster.trust: No such file";
        assert_exit(command().args(["--dir", "/nowhere/at/all"]), 1, missing_file).await;
        let zero_timeout = command().args(["--timeout", "0", "--dir"]).args([cluster.path()]);
        assert_exit(zero_timeout, 64, "expected 0.05 to 300").await;
        assert_exit(command(), 64, "--dir").await;
    }
    assert_exit(ctl(["doctor"]), 64, "--config").await;
    assert_exit(ctl(["share", "open", "--member", "n1"]), 64, "specify --dir, or --cluster and --operator")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn trouble_is_reported_with_a_clear_message_and_exit_code() {
    let steps = Box::pin(async {
        let mut cluster = Cluster::start(Settings::default()).await.unwrap();
        let mut other = Cluster::start(Settings::default()).await.unwrap();
        a_missing_approval_and_an_unknown_member_are_named(&cluster).await;
        a_foreign_operator_is_refused_without_an_outage_report(&cluster, &other).await;
        a_foreign_server_at_n1s_address_is_refused(&mut cluster, &mut other).await;
        a_full_disk_is_an_error_but_a_closed_pipe_is_not(&cluster);
        a_lost_quorum_is_reported(&mut cluster).await;
        a_stopped_cluster_is_reported(&mut cluster).await;
        an_interrupted_bundle_leaves_no_file(&cluster).await;
    });
    tokio::time::timeout(Duration::from_secs(900), steps)
        .await
        .expect("the error cases end within the timeout");
}

async fn a_missing_approval_and_an_unknown_member_are_named(cluster: &Cluster) {
    let dir = cluster.path().display().to_string();
    let finish = ctl(["upgrade", "finish", "--dir", &dir, "--approval", "/nowhere"]);
    assert_exit(finish, 1, "/nowhere: No such file").await;
    assert_exit(ctl(["member", "drain", "n9", "--dir", &dir]), 64, "the members are n1, n2, n3, n4").await;
}

async fn a_foreign_operator_is_refused_without_an_outage_report(cluster: &Cluster, other: &Cluster) {
    let trust = path_string(&cluster.path().join("cluster.trust"));
    let key = path_string(&other.path().join("operator/operator.key"));
    let command =
        |verb: &str| ctl(verb.split(' ')).args(["--timeout", "20", "--cluster", &trust, "--operator", &key]);
    let refusal = "this key is not an operator key of this cluster: only operators and members may call this";
    let others = READ_ONLY_COMMANDS.into_iter().filter(|verb| *verb != "exchange list");
    for verb in others.chain(["member step-down", "audit"]) {
        assert_exit(command(verb), 1, refusal).await;
    }
    assert_exit(command("doctor"), 2, refusal).await;
    assert_exit(command("exchange list"), 1, "refuses: only operators").await;
}

async fn a_foreign_server_at_n1s_address_is_refused(cluster: &mut Cluster, other: &mut Cluster) {
    let own_config = fs::read_to_string(cluster.nodes[0].config.as_path()).unwrap();
    let foreign_config = fs::read_to_string(other.nodes[0].config.as_path()).unwrap();
    let listen = |text: &str| text.lines().find(|line| line.starts_with("listen")).unwrap().to_owned();
    cluster.stop(0).await.unwrap();
    let impostor = foreign_config.replace(&listen(&foreign_config), &listen(&own_config));
    let impostor: String = impostor
        .lines()
        .filter(|line| !line.starts_with("metrics_listen"))
        .map(|line| format!("{line}\n"))
        .collect();
    other.stop(0).await.unwrap();
    fs::write(&other.nodes[0].config, impostor).unwrap();
    other.launch(0).unwrap();
    let impostor_status = async || {
        let status = cluster.ctl("status").await.unwrap();
        let text = String::from_utf8(status.out).unwrap();
        // If the stopped node was the leader, the others first have to elect another.
        (status.code == Some(2) && text.contains("refused the connection to")).then_some(text)
    };
    let text = eventually("`status` to report the impostor", impostor_status).await.unwrap();
    assert!(text.contains("TLS certificate belongs to identity key"), "{text}");
    other.stop(0).await.unwrap();
}

fn a_full_disk_is_an_error_but_a_closed_pipe_is_not(cluster: &Cluster) {
    for verb in READ_ONLY_COMMANDS {
        let command = || ctl(verb.split(' ')).cluster(cluster);
        let full = File::options().write(true).open("/dev/full").unwrap();
        let output = wait_for_output(spawn(command(), full.into())).unwrap();
        let err = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{verb}: {err}");
        assert!(err.contains("No space left on device"), "{verb}: {err}");
        let mut child = spawn(command(), Stdio::piped());
        drop(child.stdout.take());
        let output = wait_for_output(child).unwrap();
        let err = String::from_utf8_lossy(&output.stderr).into_owned();
        // This cluster has too few backups of its key shares, which `health` says.
        let is_quiet = err.lines().all(|line| verb == "health" && line.contains("backup on record"));
        assert!(matches!(output.status.code(), Some(0 | 2)) && is_quiet, "{verb}: {output:?}");
    }
}

/// Stops a follower. With n1, half the cluster is then down.
async fn a_lost_quorum_is_reported(cluster: &mut Cluster) {
    let leader = cluster.leader().await.unwrap();
    cluster.stop((1..4).find(|node| *node != leader).unwrap()).await.unwrap();
    assert_exit(ctl(["status"]).cluster(cluster), 3, "no quorum").await;
    assert_exit(ctl(["health"]).cluster(cluster), 3, "no quorum").await;
    assert_exit(ctl(["member", "list"]).cluster(cluster), 3, "no answer").await;
    // The other running node may have called an election meanwhile, and then there is no leader.
    let step_down = cluster.ctl("member step-down").await.unwrap();
    let expected_errors = [(Some(3), "an election requires 3"), (Some(1), "no known leader")];
    assert!(
        expected_errors
            .iter()
            .any(|(code, reason)| step_down.code == *code && step_down.err.contains(reason)),
        "{step_down:?}"
    );
    assert_exit(ctl(["cert", "expiry"]).cluster(cluster), 2, "does not answer").await;
    assert_exit(ctl(["doctor"]).cluster(cluster), 2, "bring the members listed above back up").await;
}

async fn a_stopped_cluster_is_reported(cluster: &mut Cluster) {
    for node in 0..4 {
        if cluster.process_id(node).is_some() {
            cluster.stop(node).await.unwrap();
        }
    }
    for verb in ["status", "health", "member list", "blame list", "refusals"] {
        assert_exit(ctl(verb.split(' ')).args(["--dir"]).args([cluster.path()]), 75, "n1").await;
    }
}

async fn an_interrupted_bundle_leaves_no_file(cluster: &Cluster) {
    // This listener accepts connections and never answers.
    let address = cluster.trust.view().members()[3].address.clone();
    let silent = tokio::net::TcpListener::bind(&address).await.unwrap();
    let out = path_string(&cluster.path().join("bundle.tar"));
    let mut child = spawn(ctl(["debug", "bundle", "--out", &out]).cluster(cluster), Stdio::piped());
    // The first connection, from the bundle's `doctor` step, shows that the command is running.
    let (_connection, _) = silent.accept().await.unwrap();
    let signal = fairpost_tests::kill_command().args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(signal.success());
    let status = child.wait().unwrap();
    assert_eq!(status.code(), Some(130), "{status:?}");
    let remaining_files: Vec<_> =
        fs::read_dir(cluster.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(
        !remaining_files.iter().any(|name| name.to_string_lossy().starts_with("bundle")),
        "{remaining_files:?}"
    );
}

/// After Ctrl-C during `init`, the cluster's directory is either complete or absent.
#[test]
fn an_interrupted_init_leaves_no_partial_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = folder.path().join("cluster");
    let mut child = ctl(["init", "--nodes", "40", "--dir"])
        .command()
        .arg(&cluster)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    while !cluster.exists() {
        assert!(child.try_wait().unwrap().is_none(), "`init` exited without creating its directory");
        std::thread::yield_now();
    }
    assert!(
        fairpost_tests::kill_command().args(["-INT", &child.id().to_string()]).status().unwrap().success()
    );
    let status = child.wait().unwrap();
    let has_proposal = cluster.join("cluster.proposal").exists();
    assert!(has_proposal && status.success(), "{status:?}, and the proposal is there: {has_proposal}");
}
