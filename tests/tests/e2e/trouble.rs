//! Tests the messages and exit codes of `fairpostctl` in error situations: a missing or wrong cluster, a lost quorum, a
//! full disk, a closed pipe.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use fairpost_tests::{Cluster, Settings, binary, eventually, wait_for_output};

/// Runs `fairpostctl` with this standard output.
fn run_fairpostctl(args: &str, out: Stdio) -> Output {
    let mut command = Command::new(binary("fairpostctl"));
    command.args(args.split(' ')).stdin(Stdio::null()).stdout(out).stderr(Stdio::piped());
    wait_for_output(command.spawn().unwrap()).unwrap()
}

/// Runs `fairpostctl`, and asserts its exit code and that its output contains `message`.
fn assert_exit(args: &str, expected: i32, message: &str) {
    let output = run_fairpostctl(args, Stdio::piped());
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(expected), "{args}: {text}");
    assert!(text.contains(message), "{args}: expected {message:?}, found: {text}");
    assert!(!text.contains("panicked"), "{args}: {text}");
}

/// A longer timeout than the default, because on a busy machine a member that is silent for a few seconds is not down.
/// The directory follows.
const LONG_TIMEOUT_AND_DIR: &str = "--timeout 20 --dir";

const READ_ONLY_COMMANDS: [&str; 7] =
    ["status", "health", "member list", "cert expiry", "blame list", "refusals", "exchange list"];

#[tokio::test(flavor = "multi_thread")]
async fn trouble_is_reported_with_a_clear_message_and_exit_code() {
    tokio::time::timeout(Duration::from_secs(900), provoke_errors())
        .await
        .expect("the error cases end within the timeout");
}

async fn provoke_errors() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let other = Cluster::start(Settings::default()).await.unwrap();
    let (dir, other_dir) = (cluster.path().display().to_string(), other.path().display().to_string());
    for verb in READ_ONLY_COMMANDS {
        assert_exit(
            &format!("{verb} --dir /nowhere/at/all"),
            1,
            "/nowhere/at/all/cluster.trust: No such file",
        );
        assert_exit(&format!("{verb} --timeout 0 --dir {dir}"), 64, "expected 0.05 to 300");
        assert_exit(verb, 64, "--dir");
    }
    assert_exit(&format!("upgrade finish --dir {dir} --approval /nowhere"), 1, "/nowhere: No such file");
    assert_exit("doctor", 64, "--config");
    assert_exit("share open --member n1", 64, "specify --dir, or --cluster and --operator");
    assert_exit(&format!("member drain n9 --dir {dir}"), 64, "the members are n1, n2, n3, n4");

    // Another cluster's operator is refused, which is not reported as an outage.
    let foreign_operator =
        format!("--timeout 20 --cluster {dir}/cluster.trust --operator {other_dir}/operator/operator.key");
    let refused = "this key is not an operator key of this cluster: only operators and members may call this";
    let others = READ_ONLY_COMMANDS.into_iter().filter(|verb| *verb != "exchange list");
    for verb in others.chain(["member step-down", "audit"]) {
        assert_exit(&format!("{verb} {foreign_operator}"), 1, refused);
    }
    assert_exit(&format!("doctor {foreign_operator}"), 2, refused);
    assert_exit(&format!("exchange list {foreign_operator}"), 1, "refuses: only operators");
    // Another cluster's server answers at n1's address, and is refused.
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
    let mut other = other;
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

    // Standard output is a full disk, or a closed pipe.
    for verb in READ_ONLY_COMMANDS {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let output = run_fairpostctl(&format!("{verb} {LONG_TIMEOUT_AND_DIR} {dir}"), full.into());
        let err = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{verb}: {err}");
        assert!(err.contains("No space left on device"), "{verb}: {err}");
        let mut child = Command::new(binary("fairpostctl"))
            .args(verb.split(' ').chain(LONG_TIMEOUT_AND_DIR.split(' ')))
            .arg(&dir)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        drop(child.stdout.take());
        let output = wait_for_output(child).unwrap();
        let err = String::from_utf8_lossy(&output.stderr).into_owned();
        // This cluster has too few backups of its key shares, which `health` says.
        let is_quiet = err.lines().all(|line| verb == "health" && line.contains("backup on record"));
        assert!(matches!(output.status.code(), Some(0 | 2)) && is_quiet, "{verb}: {output:?}");
    }

    // First half the cluster is down, but not its leader, and then all of it.
    let leader = cluster.leader().await.unwrap();
    let second = (1..4).find(|node| *node != leader).unwrap();
    cluster.stop(second).await.unwrap();
    assert_exit(&format!("status {LONG_TIMEOUT_AND_DIR} {dir}"), 3, "no quorum");
    assert_exit(&format!("health {LONG_TIMEOUT_AND_DIR} {dir}"), 3, "no quorum");
    assert_exit(&format!("member list {LONG_TIMEOUT_AND_DIR} {dir}"), 3, "no answer");
    // The other running node may have called an election meanwhile, and then there is no leader.
    let step_down =
        run_fairpostctl(&format!("member step-down {LONG_TIMEOUT_AND_DIR} {dir}"), Stdio::piped());
    let (found, err) = (step_down.status.code(), String::from_utf8_lossy(&step_down.stderr));
    let expected_errors = [(Some(3), "an election requires 3"), (Some(1), "no known leader")];
    assert!(
        expected_errors.iter().any(|(code, reason)| found == *code && err.contains(reason)),
        "{step_down:?}"
    );
    assert_exit(&format!("cert expiry {LONG_TIMEOUT_AND_DIR} {dir}"), 2, "does not answer");
    assert_exit(&format!("doctor {LONG_TIMEOUT_AND_DIR} {dir}"), 2, "bring the members listed above back up");
    for node in (1..4).filter(|node| *node != second) {
        cluster.stop(node).await.unwrap();
    }
    for (verb, expected) in
        [("status", 75), ("health", 75), ("member list", 75), ("blame list", 75), ("refusals", 75)]
    {
        assert_exit(&format!("{verb} --dir {dir}"), expected, "n1");
    }
    an_interrupted_bundle_leaves_no_file(&cluster, Path::new(&dir)).await;
}

async fn an_interrupted_bundle_leaves_no_file(cluster: &Cluster, dir: &Path) {
    // This listener accepts connections and never answers.
    let address = cluster.trust.view().members()[3].address.clone();
    let silent = tokio::net::TcpListener::bind(&address).await.unwrap();
    let out = dir.join("bundle.tar");
    let mut child = Command::new(binary("fairpostctl"))
        .args(["debug", "bundle", "--timeout", "20", "--dir"])
        .arg(dir)
        .arg("--out")
        .arg(&out)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The first connection, from the bundle's `doctor` step, shows that the command is running.
    let (_connection, _) = silent.accept().await.unwrap();
    let signal = fairpost_tests::kill_command().args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(signal.success());
    let status = child.wait().unwrap();
    assert_eq!(status.code(), Some(130), "{status:?}");
    let remaining_files: Vec<_> =
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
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
    let mut child = Command::new(binary("fairpostctl"))
        .args(["init", "--nodes", "40", "--dir"])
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
