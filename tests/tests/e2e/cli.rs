//! Tests the command-line tools as users run them against a live cluster: files, pipes and exit codes.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::ids::Protocol;
use fairpost_tests::{Cluster, CommandOutput, Parties, Settings, ctl, eventually, run, test_mail};
use serde_json::Value;

use crate::helpers::split_arguments;

/// A temporary directory for the users' files, and the cluster's directory.
struct UserFiles {
    folder: tempfile::TempDir,
    cluster: PathBuf,
}

impl UserFiles {
    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        fs::write(self.path(name), bytes).unwrap();
    }

    fn arguments(&self, line: &str) -> Vec<OsString> {
        split_arguments(self.folder.path(), &self.cluster, line)
    }

    /// Runs `fairpost`.
    async fn run(&self, line: &str, input: &[u8]) -> CommandOutput {
        run("fairpost", self.arguments(line), input).await.unwrap()
    }

    /// Runs `fairpost`, asserts its exit code, and returns its standard output.
    async fn expect(&self, code: i32, line: &str, input: &[u8]) -> Vec<u8> {
        let output = self.run(line, input).await;
        assert_eq!(output.code, Some(code), "fairpost {line}: {}", output.err);
        // Fraud is a result for `verify`, but an error for `open`.
        let is_error = !matches!(code, 0 | 5 | 6) || code == 6 && line.starts_with("open");
        assert_eq!(output.err.contains("fairpost: "), is_error, "fairpost {line}: {}", output.err);
        output.out
    }

    async fn ok(&self, line: &str) -> Vec<u8> {
        self.expect(0, line, b"").await
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&self.ok(&format!("{line} -o json")).await).unwrap()
    }

    /// Seals the mail into a file.
    async fn seal(&self, name: &str, options: &str) {
        let line = format!("seal {SENDER} --to @recipient.card {options} @mail.eml");
        self.write(name, &self.ok(&line).await);
    }

    async fn verdict(&self, party: &str, name: &str) -> String {
        self.json(&format!("status {party} @{name}")).await["verdict"].as_str().unwrap().to_owned()
    }
}

const SENDER: &str = "--identity @sender.id --cluster %cluster.trust";
const RECIPIENT: &str = "--identity @recipient.id --cluster %cluster.trust";

#[test]
fn reports_and_trust_files_overwrite_no_key() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| ctl(line.split(' ')).command().current_dir(folder.path()).output().unwrap();
    assert!(run("operator new --out ada.key").status.success());
    for line in ["audit --report ada.key", "change apply --out ada.key cluster.change"] {
        let output = run(line);
        assert!(String::from_utf8_lossy(&output.stderr).contains("overwrite a private key"), "{output:?}");
    }
}

#[test]
fn a_full_disk_leaves_no_partial_ca() {
    let folder = tempfile::tempdir().unwrap();
    let ca = folder.path().join("ca");
    // The limits leave room for nothing, for the key alone, and for key and certificate.
    for (bytes, code) in [("0", 1), ("300", 1), ("10000", 0)] {
        let limited = format!("trap '' XFSZ; exec prlimit --fsize={bytes} \"$@\"");
        let init = ctl(["ca", "init", "--dir"]).args([&ca]);
        let output = init.wrapped_command("/bin/sh", &["-c", &limited, "sh"]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{bytes}: {output:?}");
        assert_eq!(fs::read_dir(&ca).unwrap().count(), if code == 0 { 2 } else { 0 }, "{bytes}");
    }
}

#[tokio::test]
async fn operator_new_prints_the_key_id_that_proposals_show() {
    let files = UserFiles { folder: tempfile::tempdir().unwrap(), cluster: PathBuf::new() };
    let succeed = async |line: &str| {
        let output = ctl(files.arguments(line)).output().await.unwrap();
        assert_eq!(output.code, Some(0), "{line}: {}", output.err);
        output
    };
    succeed("ca init --dir @ca").await;
    succeed("node init --dir @n1 --name n1 --address 127.0.0.1:7401").await;
    let new_operator = succeed("operator new --out @ada.key").await;
    files.write("ada.pub", &new_operator.out);
    let new = "proposal new --name post --card @n1/node.card --operator @ada.pub --anchor @ca/ca.crt";
    files.write("proposal", &succeed(new).await.out);
    let proposal = String::from_utf8(succeed("proposal show @proposal").await.out).unwrap();
    let id = new_operator.err.split_whitespace().last().expect("an id on standard error");
    let operator = proposal.lines().find(|line| line.contains("operator") && line.contains(id));
    assert!(operator.is_some(), "{id} is not in {proposal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn exit_codes_match_the_commands_results() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let files = UserFiles { folder: tempfile::tempdir().unwrap(), cluster: cluster.path() };
    files.write("mail.eml", &test_mail());
    let healthy = async || (cluster.ctl("status").await.unwrap().code == Some(0)).then_some(());
    eventually("a status without alarms", healthy).await.unwrap();

    for party in ["sender", "recipient"] {
        files.ok(&format!("identity new {party}@example.org --out @{party}.id --ca %ca")).await;
        let card = files.ok(&format!("identity card @{party}.id")).await;
        files.write(&format!("{party}.card"), &card);
    }
    check_release(&files).await;
    check_pipes(&files).await;
    check_refusal_and_withdrawal(&files).await;
    check_fraud_proofs(&files, &cluster).await;
    check_usage_errors(&files).await;
    check_outages(&files, &mut cluster).await;
}

async fn check_release(files: &UserFiles) {
    for protocol in ["cmp1", "cmp2"] {
        files.seal("sealed.eml", &format!("--protocol {protocol}")).await;
        let report = files.json(&format!("show {RECIPIENT} @sealed.eml")).await;
        assert_eq!(report["from"], "sender@example.org");
        assert_eq!(report["to"], "recipient@example.org");
        assert_eq!(report["protocol"].as_str().unwrap().to_lowercase(), protocol);
        assert_eq!(files.verdict(SENDER, "sealed.eml").await, "undecided", "showing signs nothing");
        files.expect(1, &format!("proof {SENDER} @sealed.eml"), b"").await;

        assert_eq!(files.ok(&format!("open {RECIPIENT} @sealed.eml")).await, test_mail(), "byte for byte");
        assert_eq!(files.verdict(SENDER, "sealed.eml").await, "released");
        files.write("proof", &files.ok(&format!("proof {SENDER} @sealed.eml")).await);
        let verify = "verify --cluster %cluster.trust @proof";
        let report = files.json(&format!("{verify} --mail @sealed.eml")).await;
        assert_eq!(
            (&report["finding"]["verdict"], &report["finding"]["content"]),
            (&"released".into(), &"shown".into())
        );
        files.expect(5, verify, b"").await;
        check_damaged_proofs(files).await;
    }
}

/// Checks that `verify` rejects a proof with a flipped bit, and a proof for another mail.
async fn check_damaged_proofs(files: &UserFiles) {
    let proof = files.read("proof");
    for index in (0..proof.len()).step_by(proof.len() / 16).chain([proof.len() - 1]) {
        let mut changed = proof.clone();
        changed[index] ^= 1;
        files.write("changed", &changed);
        files.expect(4, "verify --cluster %cluster.trust --mail @sealed.eml @changed", b"").await;
    }
    files.seal("another.eml", "").await;
    files.expect(4, "verify --cluster %cluster.trust --mail @another.eml @proof", b"").await;
}

async fn check_pipes(files: &UserFiles) {
    let sealed = files.expect(0, &format!("seal {SENDER} --to @recipient.card"), &test_mail()).await;
    let bare = files.expect(0, &format!("seal {SENDER} --to @recipient.card --bare -"), &test_mail()).await;
    for sealed in [sealed, bare] {
        assert_eq!(
            files.expect(0, &format!("open {RECIPIENT}"), &sealed).await,
            test_mail(),
            "byte for byte"
        );
        let proof = files.expect(0, &format!("proof {SENDER} -"), &sealed).await;
        files.write("piped.eml", &sealed);
        files.expect(0, "verify --cluster %cluster.trust --mail @piped.eml -", &proof).await;
    }
}

async fn check_refusal_and_withdrawal(files: &UserFiles) {
    for (verb, party, verdict) in [("refuse", RECIPIENT, "refused"), ("withdraw", SENDER, "withdrawn")] {
        files.seal("sealed.eml", "--expires 1h").await;
        files.ok(&format!("{verb} {party} @sealed.eml")).await;
        files.ok(&format!("{verb} {party} @sealed.eml")).await;
        let output = files.run(&format!("open {RECIPIENT} @sealed.eml"), b"").await;
        assert_eq!((output.code, output.out.len()), (Some(1), 0));
        assert!(output.err.to_lowercase().contains(verdict), "{}", output.err);
        assert_eq!(files.verdict(SENDER, "sealed.eml").await, verdict);
        files.write("proof", &files.ok(&format!("proof {SENDER} @sealed.eml")).await);
        let report = files.json("verify --cluster %cluster.trust @proof").await;
        assert_eq!(report["finding"]["verdict"], verdict);
    }
    // Neither party may act for the other, and an opened mail can no longer be refused or withdrawn.
    files.seal("sealed.eml", "").await;
    files.expect(1, &format!("withdraw {RECIPIENT} @sealed.eml"), b"").await;
    files.expect(1, &format!("open {SENDER} @sealed.eml"), b"").await;
    files.ok(&format!("open {RECIPIENT} @sealed.eml")).await;
    for line in [format!("refuse {RECIPIENT} @sealed.eml"), format!("withdraw {SENDER} @sealed.eml")] {
        let late = files.run(&line, b"").await;
        assert_eq!(late.code, Some(1), "{}", late.err);
        assert!(late.err.contains("Released"), "{}", late.err);
    }
}

async fn check_fraud_proofs(files: &UserFiles, cluster: &Cluster) {
    let people = Parties::new(cluster).unwrap();
    people.recipient.create(&files.path("victim.id")).unwrap();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        let garbage = people.seal_fraudulent(cluster, protocol, b"not what was promised").unwrap();
        files.write("garbage", &garbage.part);
        let open =
            "open --identity @victim.id --cluster %cluster.trust --fraud-proof @garbage.fraud @garbage";
        let out = files.expect(6, open, b"").await;
        assert_eq!(out, b"", "content that the sender did not sign is not written");
        let verify = "verify --cluster %cluster.trust @garbage.fraud";
        let report = files.expect(6, &format!("{verify} --mail @garbage -o json"), b"").await;
        let report: Value = serde_json::from_slice(&report).unwrap();
        assert_eq!((&report["claim"], &report["finding"]["content"]), (&"fraud".into(), &"fraud".into()));
        assert_eq!(report["finding"]["from"], "sender@example.org");
        files.expect(4, verify, b"").await;
    }
}

async fn check_usage_errors(files: &UserFiles) {
    for line in
        ["", "seel", "open", "verify @proof", "seal --expires soon", "identity new nobody --out @x.id"]
    {
        let output = files.run(line, b"").await;
        assert_eq!(output.code, Some(64), "{line}: {}", output.err);
    }
    for line in ["", "statu", "status", "init --dir @x --nodes 4 --faults 2"] {
        ctl(files.arguments(line)).expect(64).await;
    }
    let missing = files.run(&format!("open {RECIPIENT} @nowhere.eml"), b"").await;
    assert_eq!(missing.code, Some(1), "{}", missing.err);
    assert!(missing.err.contains("nowhere.eml"), "{}", missing.err);
    assert!(!Path::new(&files.path("x")).exists() && !files.path("x.id").exists());
}

/// Kills the nodes one by one, and then restarts all.
async fn check_outages(files: &UserFiles, cluster: &mut Cluster) {
    // After the leader is killed, there is no quorum until the next election.
    let wait_for_exit_code = async |cluster: &Cluster, code: i32| {
        for line in ["status", "health"] {
            let has_code = async || (cluster.ctl(line).await.unwrap().code == Some(code)).then_some(());
            eventually(&format!("`{line}` to exit with code {code}"), has_code).await.unwrap();
        }
    };
    files.seal("sealed.eml", "").await;
    cluster.kill(0).unwrap();
    wait_for_exit_code(cluster, 2).await;
    files.seal("other.eml", "").await;
    assert_eq!(
        files.ok(&format!("open {RECIPIENT} @other.eml")).await,
        test_mail(),
        "three of four are enough"
    );
    cluster.kill(1).unwrap();
    wait_for_exit_code(cluster, 3).await;
    let without_quorum = async || {
        let output = files.run(&format!("open {RECIPIENT} --timeout 3s @sealed.eml"), b"").await;
        // A node that is silent for a second counts as down, so the code may be 75.
        assert!(matches!(output.code, Some(3 | 75)) && output.out.is_empty(), "{output:?}");
        assert!(output.err.contains("fairpost: "), "{output:?}");
        (output.code == Some(3)).then_some(())
    };
    eventually("the exit code for a missing quorum", without_quorum).await.unwrap();
    for node in [2, 3] {
        cluster.kill(node).unwrap();
    }
    wait_for_exit_code(cluster, 75).await;
    files.expect(75, &format!("open {RECIPIENT} --timeout 2s @sealed.eml"), b"").await;
    // Verification needs no server.
    files.expect(0, "verify --cluster %cluster.trust @proof", b"").await;

    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    assert_eq!(
        files.ok(&format!("open {RECIPIENT} @sealed.eml")).await,
        test_mail(),
        "a retry opens the mail"
    );
}
