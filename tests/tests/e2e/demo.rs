//! Tests `fairpost dev`, and the main story, thief and signals of `fairpost demo`. `tests/package.sh` runs the rest.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use fairpost::Identity;
use fairpost::ca::{Ca, Role};
use fairpost_tests::{binary, wait_for_output};

/// Starts a demo and returns its output lines. `hangup` sets the disposition of SIGHUP, since the tests themselves may
/// run under nohup.
fn start_demo(folder: &Path, hangup: &str, options: &[&str]) -> (Child, impl Iterator<Item = String>) {
    let mut demo = Command::new("env")
        .arg(hangup)
        .arg(binary("fairpost"))
        .args(["demo", "--dir"])
        .arg(folder)
        .args(options)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(demo.stdout.take().unwrap()).lines().map(Result::unwrap);
    (demo, lines)
}

fn signal(demo: &Child, name: &str) {
    assert!(fairpost_tests::kill_command().args([name, &demo.id().to_string()]).status().unwrap().success());
}

fn server_pid(line: &str) -> Option<u32> {
    line.split_once("# pid ")?.1.parse().ok()
}

#[test]
fn the_main_story_fits_on_two_screens() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, lines) = start_demo(folder.path(), "--default-signal=HUP", &[]);
    let lines: Vec<String> = lines.collect();
    let (output, transcript) = (wait_for_output(demo).unwrap(), lines.join("\n"));
    assert!(output.status.success() && output.stderr.is_empty(), "{transcript}\n{output:?}");
    assert!(lines.len() <= 90, "{} lines:\n{transcript}", lines.len());
    assert_eq!(lines.iter().find(|line| line.chars().count() > 120 || line.contains('…')), None);

    let mut rest = lines.iter();
    for step in [
        "$ fairpostctl key ceremony",
        "CMP1",
        "$ fairpost seal",
        "a copy of the sealed mail",
        "$ fairpost show",
        "anna@example.org",
        "once you have signed the receipt",
        "$ fairpost open",
        "under the flowerpot",
        "(NRO",
        "(token)",
        "$ fairpost verify notice.proof",
        "$ fairpost withdraw",
        "offer.sealed stays locked",
        "$ fairpost verify forged.proof",
        "there is only 1 vote,",
        "(exit code 4)",
        "$ kill -9",
        "$ fairpost verify reminder.proof",
        "passed: voted for by",
        "`tools/test leader::`",
    ] {
        assert!(rest.any(|line| line.contains(step)), "{step} is missing or out of order:\n{transcript}");
    }
}

#[test]
fn a_thief_needs_three_servers_keys() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, mut lines) = start_demo(folder.path(), "--default-signal=HUP", &["--all"]);
    let transcript: Vec<String> =
        lines.by_ref().take_while(|line| !line.contains("One server crashes")).collect();
    signal(&demo, "-TERM");
    let (output, transcript) = (wait_for_output(demo).unwrap(), transcript.join("\n"));
    for result in [
        "With 1 of the 3 required shares, offer.sealed stays locked",
        "With 3 of the 3 required shares, offer.sealed is unlocked",
    ] {
        assert!(transcript.contains(result), "{transcript}\n{output:?}");
    }
    let read = |name: &str| fs::read(folder.path().join(name)).unwrap();
    assert_eq!(read("offer.stolen"), read("offer.eml"));

    for (proof, code, verdict) in [
        ("notice.proof", 0, Some("released")),
        ("forged.proof", 4, None),
        ("forged-by-three.proof", 0, Some("expired")),
    ] {
        let output = Command::new(binary("fairpost"))
            .args([
                "verify",
                "--cluster",
                "cluster/cluster.trust",
                "--mail",
                "notice.sealed",
                "-o",
                "json",
                proof,
            ])
            .current_dir(&folder)
            .output()
            .unwrap();
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(
            (output.status.code(), report["finding"]["verdict"].as_str()),
            (Some(code), verdict),
            "{proof}"
        );
    }
}

#[test]
fn closing_the_terminal_stops_the_servers() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, lines) = start_demo(folder.path(), "--default-signal=HUP", &[]);
    let servers: Vec<u32> = lines.filter_map(|line| server_pid(&line)).take(4).collect();
    signal(&demo, "-HUP");
    let output = wait_for_output(demo).unwrap();

    let name = folder.path().file_name().unwrap().to_str().unwrap();
    let command = |id: &u32| fs::read_to_string(format!("/proc/{id}/cmdline")).unwrap_or_default();
    let survivors: Vec<&u32> = servers.iter().filter(|id| command(id).contains(name)).collect();
    for id in &survivors {
        let _ = fairpost_tests::kill_command().args(["-KILL", &id.to_string()]).status();
    }
    assert!(servers.len() == 4 && survivors.is_empty(), "{survivors:?} of {servers:?} still run: {output:?}");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("interrupted"), "{output:?}");
}

#[test]
#[ignore = "system, ci: slow"]
fn under_nohup_the_demo_survives_a_closed_terminal() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, mut lines) = start_demo(folder.path(), "--ignore-signal=HUP", &[]);
    assert!(lines.any(|line| server_pid(&line).is_some()));
    signal(&demo, "-HUP");
    let continues = lines.any(|line| line.contains("$ fairpost seal"));
    signal(&demo, "-TERM");
    let output = wait_for_output(demo).unwrap();
    assert!(continues, "{output:?}");
}

fn spawn_dev(folder: &Path, arguments: &[&str]) -> Child {
    let mut command = Command::new(binary("fairpost"));
    command.args(["dev", "--dir"]).arg(folder).args(arguments).env("XDG_STATE_HOME", folder.join("state"));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Counts the processes that have this directory in their command line.
fn processes_in(folder: &Path) -> usize {
    let lines = fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .flat_map(|entry| fs::read_to_string(entry.path().join("cmdline")));
    lines.filter(|line| line.contains(folder.to_str().unwrap())).count()
}

#[test]
#[ignore = "system, ci: slow"]
fn a_dev_cluster_resumes_and_leaves_nothing() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("Anna's cluster");
    let mut first = spawn_dev(&folder, &["-o", "json"]);
    let line = BufReader::new(first.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let ready: serde_json::Value = serde_json::from_str(&line).unwrap();
    let files = || ["cluster", "sender"].map(|key| fs::read(ready[key].as_str().unwrap()).unwrap());
    let initial_files = files();
    let running = processes_in(&folder);
    let refused = [&folder, parent.path()]
        .map(|directory| wait_for_output(spawn_dev(directory, &["--", "true"])).unwrap());
    let is_published = folder.join("env").exists();
    first.kill().unwrap();
    first.wait().unwrap();
    assert!(running == 5 && is_published && ready["server"].as_str().unwrap().starts_with("127.0.0.1:"));
    for (output, cause) in refused.iter().zip(["another process", "not empty"]) {
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause),
            "{output:?}"
        );
    }
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(120);
    while processes_in(&folder) > 0 {
        assert!(std::time::Instant::now() < deadline, "servers have outlived SIGKILL");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }

    // Simulate a directory from version 0.5.0, shortly before its certificates expire.
    let (ben, authority) = (folder.join("ben.id"), folder.join("cluster/ca"));
    let (mut identity, now) = (Identity::load(&ben).unwrap(), fairpost::now());
    let short_lived =
        Ca::new(&authority).issue(identity.address(), &identity.verifying_key(), Role::User, 1, now).unwrap();
    identity.install(&short_lived, now).unwrap();
    identity.save(&ben).unwrap();
    fs::write(folder.join("cluster/n1/data/reserve"), vec![0; 64 << 20]).unwrap();

    let script = r#"cd "$FAIRPOST_CA/../.." && . ./env && export FAIRPOST_IDENTITY="$FAIRPOST_SENDER" &&
        echo 'Subject: a' | "$0" seal --to "$FAIRPOST_RECIPIENT_CARD" --expires 1s | "$0" watch; exit 7"#;
    let output = wait_for_output(spawn_dev(
        &folder,
        &["--", "sh", "-c", script, binary("fairpost").to_str().unwrap()],
    ))
    .unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).to_lowercase().contains("expired"), "{output:?}");
    assert_eq!((output.status.code(), processes_in(&folder), files()), (Some(7), 0, initial_files));
    assert!(!folder.join("env").exists());

    let ca_expiry = Ca::new(&authority).anchor().unwrap().not_after();
    let [anna, ben] = [folder.join("anna.id"), ben].map(|path| Identity::load(&path).unwrap());
    assert_eq!(ben.key_id(), identity.key_id());
    for identity in [anna, ben] {
        assert!(ca_expiry.seconds() - identity.chain().unwrap().not_after().seconds() <= 86_400);
    }
    let disk_usage =
        String::from_utf8(Command::new("du").arg("-sm").arg(&folder).output().unwrap().stdout).unwrap();
    assert!(disk_usage.split('\t').next().unwrap().parse::<u32>().unwrap() < 60, "MiB: {disk_usage}");
    assert_eq!(fs::read_to_string(folder.join(".gitignore")).unwrap(), "*\n");
}
