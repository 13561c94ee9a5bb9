//! Tests the `fairpostctl` commands with which operators and auditors inspect exchanges and the evidence log, on a
//! cluster of real processes.

mod endless;
mod forged;
mod rogue;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_node::config::Config;
use fairpost_proto::ids::{ExchangeId, Protocol, Span, Verdict};
use fairpost_proto::threshold_signing::Token;
use fairpost_tests::{
    Cluster, DEADLINE, Parties, Settings, eventually, get_proof, open_ledger, wait_for_output,
    wait_for_proofs, with_timeout,
};
use serde_json::Value;

use crate::helpers::{OperatorShell, wait_for_certified_logs};

const HOUR: Span = Span::from_seconds(3600);

pub(crate) fn client(cluster: &Cluster) -> Client {
    let options = Options { attempt: Duration::from_secs(10), deadline: DEADLINE, ..Options::default() };
    Client::new(cluster.trust.clone(), options).unwrap()
}

/// Decides one mail with each verdict, and waits until the first node has their tokens.
async fn decide_one_mail_per_verdict(cluster: &Cluster, people: &Parties) -> Vec<(SealedMail, &'static str)> {
    let client = client(cluster);
    let seal = |lifetime| people.seal(cluster, Protocol::Cmp2, lifetime).unwrap();
    let (released, refused, withdrawn) = (seal(HOUR), seal(HOUR), seal(HOUR));
    let expired = seal(Span::from_seconds(1));
    client.redeem(&people.recipient, &released).await.unwrap();
    client.refuse(&people.recipient, &refused).await.unwrap();
    client.withdraw(&people.sender, &withdrawn).await.unwrap();
    let outcome = eventually("an expiry", async || client.status(&people.sender, &expired).await.ok()?);
    assert_eq!(outcome.await.unwrap().verdict, Verdict::Expired);
    // If the nodes are slow, the client combines a token itself, and no node has it yet.
    let node = cluster.channel(0).unwrap();
    for sealed in [&released, &refused, &withdrawn, &expired] {
        let proof = eventually("a node's token", async || {
            get_proof(&node, cluster.trust.cluster(), &people.sender, sealed.nro()).await.ok()
        });
        proof.await.unwrap();
    }
    vec![(released, "released"), (refused, "refused"), (withdrawn, "withdrawn"), (expired, "expired")]
}

#[tokio::test(flavor = "multi_thread")]
async fn an_auditor_sees_decided_and_undecided_exchanges() {
    let steps = tokio::time::timeout(Duration::from_secs(900), Box::pin(run_audit_steps()));
    steps.await.expect("the audit's steps end within the timeout");
}

async fn run_audit_steps() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let shell = OperatorShell::new(&cluster);
    let mails = decide_one_mail_per_verdict(&cluster, &people).await;
    wait_for_certified_logs(&cluster, &[0, 1, 2, 3], 4).await;
    // An export contains only the tokens that the node already has.
    for node in 0..4 {
        wait_for_proofs(&cluster, node, 4).await.unwrap();
    }
    exchanges_are_shown(&shell, &mails).await;
    exchanges_are_listed(&shell).await;
    a_members_key_is_refused(&cluster, &shell).await;
    a_log_is_exported_and_verified(&shell).await;
    an_interrupted_export_resumes(&cluster, &shell).await;
    an_export_handles_closed_pipes_and_full_disks(&shell).await;
    exports_work_under_load(&cluster, &people, &shell).await;
    the_cluster_is_audited(&shell).await;
    an_interrupted_export_is_reported(&mut cluster, &shell).await;
    a_wrong_token_on_a_disk_is_found(&mut cluster, &shell).await;
    an_undecided_exchange_is_explained(&mut cluster, &people, &shell).await;
}

async fn exchanges_are_shown(shell: &OperatorShell, mails: &[(SealedMail, &'static str)]) {
    for (index, (mail, verdict)) in mails.iter().enumerate() {
        let report = shell.json(0, &format!("exchange show --dir % {}", mail.exchange())).await;
        assert_eq!(
            (&report["verdict"], &report["decided"]),
            (&(*verdict).into(), &true.into()),
            "{report:#}"
        );
        assert_eq!(report["nodes"].as_array().unwrap().len(), 4);
        for node in report["nodes"].as_array().unwrap() {
            let round = &node["rounds"][0];
            assert_eq!((&round["index"], &round["certified"]), (&index.into(), &true.into()), "{report:#}");
            assert!(round["voters"].as_array().unwrap().len() >= 3, "{report:#}");
            assert_eq!(node["protocol"], "CMP2");
            assert!(node["kept_bytes"].as_u64().unwrap() > 500 && node["expires"].is_string());
        }
        let text = shell.expect(0, &format!("exchange show --dir % {}", mail.exchange())).await;
        assert!(text.contains(verdict) && !text.contains('@'), "{text}");
        let text = shell.expect(0, &format!("exchange show --dir % --addresses {}", mail.exchange())).await;
        assert!(text.contains("sender@example.org") && text.contains("recipient@example.org"), "{text}");
    }
    let unknown = ExchangeId::new([7; 32]);
    let text = shell.expect(1, &format!("exchange show --dir % {unknown}")).await;
    assert!(text.contains("4 of 4 servers answered, and none has this exchange"), "{text}");
    assert!(shell.expect_failure(64, "exchange show --dir % 1234").await.contains("64 hexadecimal digits"));
}

async fn exchanges_are_listed(shell: &OperatorShell) {
    let all = shell.json(0, "exchange list --dir %").await;
    let verdicts: Vec<&str> =
        all["exchanges"].as_array().unwrap().iter().map(|it| it["verdict"].as_str().unwrap()).collect();
    assert_eq!(verdicts, ["released", "refused", "withdrawn", "expired"]);
    assert!(all["cursor"].is_null());
    let refused = shell.json(0, "exchange list --dir % --node n3 --verdict refused").await;
    assert_eq!(refused["node"], "n3");
    assert_eq!(refused["exchanges"].as_array().unwrap().len(), 1);
    for (line, count) in [("--since 1h", 4), ("--since 0s", 0), ("--until 1h", 0), ("--until 2100-01-01", 4)]
    {
        let listed = shell.json(0, &format!("exchange list --dir % {line}")).await;
        assert_eq!(listed["exchanges"].as_array().unwrap().len(), count, "{line}");
    }
    let undecided = shell.json(0, "exchange list --dir % --undecided").await;
    assert_eq!(undecided["exchanges"].as_array().unwrap().len(), 0);
    let (mut paged, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = shell.json(0, &format!("exchange list --dir % --limit 1 {cursor}")).await;
        paged.extend(page["exchanges"].as_array().unwrap().clone());
        let Some(next) = page["cursor"].as_str() else { break };
        cursor = format!("--cursor {next}");
    }
    assert_eq!(Value::from(paged), all["exchanges"]);
    let text = shell.expect(0, "exchange list --dir % --limit 2").await;
    assert!(text.lines().count() == 3 && text.contains("RECORDED"), "{text}");
    for bad_option in ["--node n9", "--verdict lost", "--since yesterday", "--limit 0", "--cursor xyz"] {
        shell.expect_failure(64, &format!("exchange list --dir % {bad_option}")).await;
    }
}

async fn a_members_key_is_refused(cluster: &Cluster, shell: &OperatorShell) {
    let identity = Config::load(&cluster.nodes[1].config).unwrap().identity;
    fs::copy(&identity, shell.path("member.key")).unwrap();
    fs::set_permissions(shell.path("member.key"), fs::Permissions::from_mode(0o600)).unwrap();
    for line in [
        "exchange list --cluster %cluster.trust --operator @member.key --node n1",
        "evidence export --cluster %cluster.trust --operator @member.key --node n1 --out @stolen",
    ] {
        let stderr = shell.expect_failure(1, line).await;
        assert!(stderr.contains("only operators may call this"), "{stderr}");
    }
    assert!(!shell.path("stolen").exists() && !shell.path("stolen.part").exists());
}

async fn a_log_is_exported_and_verified(shell: &OperatorShell) {
    let exported = shell.run("evidence export --dir % --node n2 --out @n2.evidence").await;
    assert_eq!((exported.code, exported.out.len()), (Some(0), 0), "{}", exported.err);
    assert!(exported.err.contains("n2: 4 log records, up to entry"), "{}", exported.err);
    let mode = fs::metadata(shell.path("n2.evidence")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(!shell.path("n2.evidence.part").exists());
    let report = shell.json(0, "evidence verify @n2.evidence --cluster %cluster.trust").await;
    assert_eq!((&report["valid"], &report["findings_count"]), (&true.into(), &0.into()), "{report:#}");
    let log = &report["log"];
    for verdict in ["released", "refused", "withdrawn", "expired"] {
        assert_eq!(log[verdict], 1, "{report:#}");
    }
    assert_eq!((&log["node"], &log["size"], &log["open"]), (&"n2".into(), &4.into(), &0.into()));
    assert!(log["vouched"]["members"].as_u64().unwrap() >= 3, "{report:#}");
    let text = shell.expect(0, "evidence verify @n2.evidence --cluster %cluster.trust").await;
    assert!(text.contains("the log is valid") && text.contains("signed statements were valid"), "{text}");

    // An export may start at a later log size.
    shell.expect(0, "evidence export --dir % --node n2 --from 2 --out @later.evidence").await;
    let later = shell.json(0, "evidence verify @later.evidence --cluster %cluster.trust").await;
    assert_eq!((&later["log"]["from_size"], &later["log"]["exchanges"]), (&2.into(), &2.into()));
    assert_eq!(later["log"]["root"], log["root"]);
    shell.expect(0, "evidence export --dir % --node n2 --from 4 --out @end.evidence").await;
    shell.expect(0, "audit --cluster %cluster.trust --evidence @end.evidence @n2.evidence").await;
    shell.expect_failure(1, "audit --cluster %cluster.trust --evidence @n2.evidence @nothing").await;

    // An existing file is not overwritten, damage is reported with its position, and another cluster's log is rejected.
    let stderr = shell.expect_failure(1, "evidence export --dir % --node n2 --out @n2.evidence").await;
    assert!(stderr.contains("already exists, and was not changed"), "{stderr}");
    assert!(
        shell
            .expect_failure(64, "evidence export --dir % --node n7 --out @n7")
            .await
            .contains("n1, n2, n3, n4")
    );
    assert!(
        shell
            .expect_failure(1, "evidence export --dir % --node n2 --from 99 --out @far")
            .await
            .contains("leaf 99")
    );
    let intact = fs::read(shell.path("n2.evidence")).unwrap();
    let mut corrupted = intact.clone();
    corrupted[intact.len() / 2] ^= 1;
    fs::write(shell.path("spoiled"), corrupted).unwrap();
    let text = shell.expect(4, "evidence verify @spoiled --cluster %cluster.trust").await;
    assert!(text.contains("is NOT valid") && text.contains("record"), "{text}");
    fs::write(shell.path("cut"), &intact[..intact.len() - 1]).unwrap();
    let text = shell.expect(4, "evidence verify @cut --cluster %cluster.trust").await;
    assert!(text.contains("1 bytes are missing"), "{text}");
    shell.expect_failure(1, "evidence verify @nothing --cluster %cluster.trust").await;
    let other = Cluster::create(Settings::default()).unwrap();
    fs::copy(other.path().join("cluster.trust"), shell.path("other.trust")).unwrap();
    let text = shell.expect(4, "evidence verify @n2.evidence --cluster @other.trust").await;
    assert!(text.contains("but the trust file is for"), "{text}");
}

async fn an_interrupted_export_resumes(cluster: &Cluster, shell: &OperatorShell) {
    let complete = fs::read(shell.path("n2.evidence")).unwrap();
    // An export resumes from any length: empty, within the header, and between or within records.
    for length in [0, 10, complete.len() / 3, complete.len() / 2, complete.len() - 1, complete.len()] {
        fs::write(shell.path("again.part"), &complete[..length]).unwrap();
        let resumed = shell.run("evidence export --dir % --out @again --node n2").await;
        assert_eq!(resumed.code, Some(0), "{}", resumed.err);
        assert_eq!(
            resumed.err.contains("were already downloaded"),
            length > 1000,
            "{length}: {}",
            resumed.err
        );
        assert_eq!(fs::read(shell.path("again")).unwrap(), complete, "cut at {length}");
        fs::remove_file(shell.path("again")).unwrap();
    }
    fs::write(shell.path("again.part"), &complete[..complete.len() / 2]).unwrap();
    let stderr = shell.expect_failure(1, "evidence export --dir % --out @again --node n3").await;
    assert!(
        stderr.contains("a partial export of the log of n2, but the log of n3 was requested"),
        "{stderr}"
    );
    let stderr = shell.expect_failure(1, "evidence export --dir % --out @again --from 1").await;
    assert!(stderr.contains("a log starting at size 0"), "{stderr}");
    assert_eq!(
        fs::metadata(shell.path("again.part")).unwrap().len(),
        complete.len() as u64 / 2,
        "the partial file is unchanged"
    );
    fs::remove_file(shell.path("again.part")).unwrap();
    assert_eq!(cluster.nodes.len(), 4);
}

async fn an_export_handles_closed_pipes_and_full_disks(shell: &OperatorShell) {
    let command = |line: &str| {
        let mut command = shell.ctl(line).command();
        command.stderr(Stdio::piped());
        command
    };
    let line = "evidence export --dir % --node n1 --out -";
    let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let export = command(line).stdout(full).spawn().unwrap();
    let output = wait_for_output(export).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(1) && stderr.contains("No space left on device"), "{stderr}");
    assert!(stderr.contains("free up space"), "{stderr}");

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = wait_for_output(command(line).stdout(writer).spawn().unwrap()).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!((output.status.code(), stderr.as_str()), (Some(0), ""), "a closed pipe is not an error");

    // The export is piped into the verification.
    let mut export = command(line).stdout(Stdio::piped()).spawn().unwrap();
    let verify = command("evidence verify - --cluster %cluster.trust")
        .stdin(export.stdout.take().unwrap())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let verified = wait_for_output(verify).unwrap();
    assert_eq!(verified.status.code(), Some(0), "{}", String::from_utf8_lossy(&verified.stdout));
    assert_eq!(wait_for_output(export).unwrap().status.code(), Some(0));

    // A file size limit simulates a full disk.
    let script = "ulimit -f 1; trap '' XFSZ; exec \"$@\"";

    let export = "evidence export --dir % --node n1 --out @small";
    let mut limited = shell.ctl(export).wrapped_command("sh", &["-c", script, "sh"]);
    let output = wait_for_output(limited.stderr(Stdio::piped()).spawn().unwrap()).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(1) && stderr.contains("resumes where it stopped"), "{stderr}");
    assert!(!shell.path("small").exists() && shell.path("small.part").exists());
    shell.expect(0, export).await;
    shell.expect(0, "evidence verify @small --cluster %cluster.trust").await;
}

async fn exports_work_under_load(cluster: &Cluster, people: &Parties, shell: &OperatorShell) {
    let client = client(cluster);
    let exchanging = async {
        for _ in 0..12 {
            let sealed = people.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
            client.redeem(&people.recipient, &sealed).await.unwrap();
        }
    };
    let exporting = async {
        for round in 0..6 {
            shell.expect(0, &format!("evidence export --dir % --node n1 --out @busy-{round}")).await;
            shell.expect(0, &format!("evidence verify @busy-{round} --cluster %cluster.trust")).await;
        }
    };
    tokio::join!(exchanging, exporting);
    wait_for_certified_logs(cluster, &[0, 1, 2, 3], 16).await;
    // Exports of one node from different times agree too.
    let earlier = "audit --cluster %cluster.trust --evidence @busy-0 @busy-3 @busy-5";
    assert_eq!(shell.json(0, earlier).await["state"], "clean");
}

async fn the_cluster_is_audited(shell: &OperatorShell) {
    let line = "audit --dir % --keep @kept --proofs @proofs --report @audit.json";
    let text = shell.expect(0, line).await;
    assert!(text.contains("clean: all logs are valid and agree") && text.contains("4 read"), "{text}");
    let report: Value = serde_json::from_slice(&fs::read(shell.path("audit.json")).unwrap()).unwrap();
    // On a busy machine, a later round can add a leaf for one of the 16 mails.
    assert!(report["state"] == "clean" && report["compared_size"].as_u64() >= Some(16), "{report:#}");
    assert_eq!((&report["blames"], &report["missing"]), (&Value::Array(vec![]), &Value::Array(vec![])));
    let mode = fs::metadata(shell.path("kept")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    let files = (1..=4).map(|node| format!("@kept/n{node}.evidence")).collect::<Vec<_>>().join(" ");
    let offline = shell.json(0, &format!("audit --cluster %cluster.trust --evidence {files}")).await;
    assert_eq!((&offline["state"], &offline["blames"]), (&"clean".into(), &Value::Null));
    // An audit that was interrupted during verification resumes with the logs that it has fetched.
    fs::create_dir(shell.path("stopped")).unwrap();
    fs::write(shell.path("stopped/.unfinished"), "").unwrap();
    for node in 1..=4 {
        let log = format!("n{node}.evidence");
        fs::copy(shell.path("kept").join(&log), shell.path("stopped").join(&log)).unwrap();
    }
    for (code, state) in [(0, "clean"), (2, "incomplete")] {
        assert_eq!(shell.json(code, "audit --dir % --keep @stopped").await["state"], state);
    }
    assert!(fs::read_dir(shell.path("proofs")).unwrap().next().is_none());
    assert!(shell.expect_failure(64, "audit --cluster %cluster.trust").await.contains("--operator"));
    forged::an_audit_reports_and_proves_conflicting_logs(shell).await;
}

async fn an_interrupted_export_is_reported(cluster: &mut Cluster, shell: &OperatorShell) {
    cluster.signal(2, "STOP").unwrap();
    let line = "evidence export --dir % --node n3 --timeout 60 --out @late";
    let export = shell.ctl(line).command().stderr(Stdio::piped()).spawn().unwrap();
    let id = export.id().to_string();
    let started = eventually("the export's start", async || {
        // The export installs its SIGINT handler before it waits for the node.
        let text = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
        let caught = text.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
        let caught = u64::from_str_radix(caught.trim(), 16).ok()?;
        (caught & 0b10 != 0 && shell.path("late.part").exists()).then_some(())
    });
    started.await.unwrap();
    // Only one export at a time may write to a file.
    let busy = shell.expect_failure(75, "evidence export --dir % --node n3 --out @late").await;
    assert!(busy.contains("another export is writing"), "{busy}");
    assert!(fairpost_tests::kill_command().args(["-INT", &id]).status().unwrap().success());
    let output = wait_for_output(export).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(75) && stderr.contains("interrupted"), "{stderr}");
    assert!(stderr.contains("nothing was received yet") && !shell.path("late.part").exists(), "{stderr}");
    let unanswered =
        shell.expect_failure(75, "evidence export --dir % --node n3 --timeout 1 --out @late").await;
    assert!(unanswered.contains("n3 does not answer"), "{unanswered}");
    for signal in ["-TERM", "-HUP"] {
        a_terminated_audit_leaves_no_log(shell, signal).await;
    }
    cluster.signal(2, "CONT").unwrap();
    shell.expect(0, line).await;
    shell.expect(0, "evidence verify @late --cluster %cluster.trust").await;
}

/// Sends `signal` to an audit that has fetched the logs of the responsive nodes, and waits for the stopped one.
async fn a_terminated_audit_leaves_no_log(shell: &OperatorShell, signal: &str) {
    let temporary = shell.path("temporary");
    fs::create_dir_all(&temporary).unwrap();
    // The tests may run under nohup, which ignores SIGHUP.
    let mut audit = shell.ctl("audit --dir % --timeout 60").wrapped_command("env", &["--default-signal=HUP"]);
    let audit = audit.env("TMPDIR", &temporary).stderr(Stdio::piped()).spawn().unwrap();
    let fetched = eventually("the audit's download of n1's log", async || {
        let folder = fs::read_dir(&temporary).ok()?.next()?.ok()?.path();
        folder.join("n1.evidence").exists().then_some(())
    });
    fetched.await.unwrap();
    assert!(
        fairpost_tests::kill_command().args([signal, &audit.id().to_string()]).status().unwrap().success()
    );
    let output = wait_for_output(audit).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(75) && stderr.contains("interrupted"), "{signal}: {output:?}");
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0, "{signal}");
}

/// An audit finds a node that stores an invalid token.
async fn a_wrong_token_on_a_disk_is_found(cluster: &mut Cluster, shell: &OperatorShell) {
    let listed = shell.json(0, "exchange list --dir % --node n4 --limit 2").await;
    let id = |index: usize| {
        let text = listed["exchanges"][index]["exchange"].as_str().unwrap();
        ExchangeId::from_slice(&hex::decode(text).unwrap()).unwrap()
    };
    cluster.stop(3).await.unwrap();
    let config = Config::load(&cluster.nodes[3].config).unwrap();
    let released = id(0);
    // The cluster's signature on any other message will do.
    let wrong_token = genesis_token(cluster);
    let (ledger, folder) = open_ledger(&config, &cluster.trust).unwrap();
    ledger.put_token(&released, Verdict::Released, &wrong_token).await.unwrap();
    ledger.close().await.unwrap();
    drop((ledger, folder));
    cluster.launch(3).unwrap();
    cluster.wait_ready(3).await.unwrap();
    let report = shell.json(4, "audit --dir %").await;
    assert_eq!(report["state"], "invalid", "{report:#}");
    for log in report["logs"].as_array().unwrap() {
        let verification = &log["verification"];
        assert_eq!(verification["valid"] == false, log["name"] == "n4", "{report:#}");
        if log["name"] == "n4" {
            let finding = &verification["findings"][0];
            assert_eq!((&finding["check"], &finding["index"]), (&"token".into(), &0.into()), "{report:#}");
            assert_eq!(finding["exchange"], released.to_string());
        }
    }
    let text = shell.expect(4, "audit --dir %").await;
    assert!(text.contains("threshold signature on the verdict Released does not verify"), "{text}");
}

/// Extracts the cluster's signature on the genesis from the trust file.
fn genesis_token(cluster: &Cluster) -> Token {
    let bytes = cluster.trust.to_bytes();
    let mut reader = fairpost_proto::cbor::Reader::new(&bytes);
    let mut map = reader.map().unwrap();
    map.key(&mut reader, 0).unwrap();
    reader.text("the tag", 64).unwrap();
    map.key(&mut reader, 1).unwrap();
    reader.bytes().unwrap();
    map.key(&mut reader, 2).unwrap();
    Token::parse(reader.bytes().unwrap()).unwrap()
}

async fn an_undecided_exchange_is_explained(cluster: &mut Cluster, people: &Parties, shell: &OperatorShell) {
    wait_for_certified_logs(cluster, &[0, 1, 2, 3], 16).await;
    // With one node down and one not signing, a new entry gets only two of the three required votes.
    shell.expect(0, "share close --dir % --member n3").await;
    cluster.kill(3).unwrap();
    let sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let options =
        Options { attempt: Duration::from_secs(2), deadline: Duration::from_secs(6), ..Options::default() };
    let client = Client::new(cluster.trust.clone(), options).unwrap();
    let line = format!("exchange show --dir % {}", sealed.exchange());
    let exchange_report = eventually("an entry without a quorum", async || {
        let _ = client.redeem(&people.recipient, &sealed).await;
        let output = shell.run(&format!("{line} -o json")).await;
        let exchange_report: Value = serde_json::from_slice(&output.out).ok()?;
        let recorded =
            exchange_report["nodes"].as_array()?.iter().filter(|node| node["stage"] == "recorded").count();
        (recorded == 3).then_some((output.code, exchange_report))
    });
    let (code, exchange_report) =
        with_timeout("three nodes to record the undecided exchange", exchange_report).await.unwrap().unwrap();
    assert_eq!(code, Some(2), "a node is silent: {exchange_report:#}");
    assert_eq!(
        (&exchange_report["decided"], &exchange_report["verdict"]),
        (&false.into(), &"released".into()),
        "{exchange_report:#}"
    );
    let reason = exchange_report["why_undecided"].as_str().unwrap();
    assert!(reason.contains("of 3 votes") && reason.contains("n4"), "{reason}");
    assert_eq!(exchange_report["unreached"][0]["node"], "n4");
    let text = shell.expect(2, &line).await;
    assert!(text.contains("provisional") && text.contains("n4 does not answer"), "{text}");

    let undecided = shell.json(0, "exchange list --dir % --undecided").await;
    assert_eq!(undecided["exchanges"][0]["exchange"], sealed.exchange().to_string(), "{undecided:#}");
    assert_eq!(undecided["exchanges"][0]["stage"], "recorded");
    let report = shell.json(2, "audit --dir %").await;
    assert_eq!((&report["state"], &report["missing"][0]["node"]), (&"incomplete".into(), &"n4".into()));
    let logs = report["logs"].as_array().unwrap();
    let open = |index: usize| &logs[index]["verification"]["log"]["open"];
    assert_eq!((logs.len(), open(0), open(1)), (3, &1.into(), &1.into()), "{report:#}");
    endless::an_audit_terminates_despite_an_endless_log(cluster, shell).await;

    for node in [0, 1, 2] {
        cluster.kill(node).unwrap();
    }
    for (line, code) in [
        (line.as_str(), 75),
        ("exchange list --dir %", 75),
        ("audit --dir %", 75),
        ("evidence export --dir % --out @nobody", 75),
    ] {
        assert_eq!(shell.run(line).await.code, Some(code), "{line}");
    }
    // Logs kept from an earlier audit don't show the current state.
    let text = shell.expect(2, "audit --dir % --keep @kept").await;
    assert!(
        text.contains("the log of n1 was not fetched again: it has been in the directory since 20"),
        "{text}"
    );
}
