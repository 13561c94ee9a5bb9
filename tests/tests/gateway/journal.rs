//! Tests that each journaled command writes its entry before it acts, on the data that release 61fdaeb has stored.

use std::collections::BTreeSet;
use std::path::Path;

use fairpost_tests::fault_injection::command;
use fairpost_tests::{binary, eventually};
use serde_json::Value;
use tempfile::TempDir;

use crate::gateway::Gateway;
use crate::site::TestProvider;

const MAIL_ID: &str = "942463ec7e872e1d756915cfcf252878";

/// Each command with its arguments, and a `--target` that finds its entry. They must run in this order.
const RECORDED_COMMANDS: [(&str, &str, &str); 25] = [
    ("export", "law.example --with-content --out ROOT/export", "law.example"),
    ("customer export", "Clerk@law.example --out ROOT/clerk.id", "clerk@law.example"),
    ("customer replace", "clerk@law.example", "law.example"),
    ("customer replace", "--all", ""),
    ("customer sign-out", "--unlink law.example", "law.example"),
    ("customer sign-out", "--all", ""),
    ("api-key new", "--name Payroll law.example", "law.example"),
    ("api-key remove", "key_9c9d40819b38", "law.example"),
    ("webhook remove", "whk_b48f0e6f1ab7aa7e", "whk_b48f0e6f1ab7aa7e"),
    ("mail find", "uwe@example.net", "uwe@example.net"),
    ("mail show", MAIL_ID, "clerk@law.example"),
    (
        "export",
        "law.example 942463ec7e872e1d756915cfcf252878 --with-content --out ROOT/letter",
        "clerk@law.example",
    ),
    ("export", "--to uwe@example.net --with-content --out ROOT/letters", "uwe@example.net"),
    ("mail hold", MAIL_ID, "clerk@law.example"),
    ("mail hold", "--lift 942463ec7e872e1d756915cfcf252878", MAIL_ID),
    ("mail erase", "--yes 11f0e0b0d3ee07e2ea1455dc89f55968", "hugo@example.net"),
    ("mail resend", MAIL_ID, MAIL_ID),
    ("mail withdraw", MAIL_ID, MAIL_ID),
    ("mail withdraw", "--sender law.example --since 2026-01-01", "law.example"),
    ("outage add", "--from 2026-09-20 --until 2026-09-21 --reason Payroll", ""),
    ("outage correct", "c43742d34530 --reason Payroll", "c43742d34530"),
    ("customer remove", "--force --yes partner@law.example", "partner@law.example"),
    ("customer reopen", "shop.example", "shop.example"),
    ("customer close", "--at 2026-12-01 shop.example", "shop.example"),
    ("after-restore", "", ""),
];
/// These are recorded too, but proceed if the entry can't be written.
const RECORDED_IF_POSSIBLE: [&str; 2] = ["backup", "restore"];
/// These show no customer's mail or key, and change none of the customers' data.
const UNRECORDED_COMMANDS: &str = "api-key list, ca, check, completions, customer list, demo, domain, files, init, journal, \
                          key new, man, migrate, outage list, reload, run, status, texts, usage, webhook list";
const REFUSE_ENTRIES: &str =
    "CREATE TRIGGER full BEFORE INSERT ON journal BEGIN SELECT RAISE(FAIL, 'full'); END";

/// A gateway, not running, with a copy of the released data.
struct ReleasedData {
    gateway: Gateway,
    directory: TempDir,
}

impl ReleasedData {
    fn unpack() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/61fdaeb/data.tar.xz");
        let [archive, root] = [archive.as_path(), directory.path()].map(|path| path.display().to_string());
        command("tar", ["--no-same-owner", "-xf", &archive, "-C", &root, "gateway"]).unwrap();
        let config = directory.path().join("gateway/gateway.toml");
        let environment = vec![("SUDO_USER".into(), "ada\n{\"journal\":".into())];
        Self { gateway: Gateway::new(&config, ([127, 0, 0, 1], 0).into(), environment), directory }
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    async fn run(&self, line: &str) -> fairpost_tests::CommandOutput {
        let line = line.replace("ROOT/", &self.path(""));
        self.gateway.command(&line.split_whitespace().collect::<Vec<_>>()).await
    }

    /// Runs these statements, and returns a digest of all rows.
    fn sql(&self, statements: &str) -> String {
        let script = "import hashlib, sqlite3, sys; database = sqlite3.connect(sys.argv[1]); \
                      database.executescript(sys.argv[2]); \
                      print(hashlib.sha256(str([*database.iterdump()]).encode()).hexdigest())";
        command("python3", ["-c", script, &self.path("gateway/data/gateway.db"), statements]).unwrap()
    }
}

async fn journal_entries(gateway: &Gateway, filter: &str) -> Vec<Value> {
    let output = gateway.succeed(format!("journal -o json {filter}").trim_end()).await;
    serde_json::from_str::<Value>(&output).unwrap()["entries"].as_array().unwrap().clone()
}

fn entries_in_log(log: &str) -> Vec<Value> {
    let lines = log.lines().filter(|line| line.starts_with("{\"journal\":"));
    lines.map(|line| serde_json::from_str::<Value>(line).unwrap()["journal"].take()).collect()
}

fn subcommands(path: &str) -> Vec<String> {
    let help =
        command(binary("fairpost-gateway").to_str().unwrap(), path.split_whitespace().chain(["-h"])).unwrap();
    let Some((_, list)) = help.split_once("\nCommands:\n") else { return vec![path.trim().to_owned()] };
    let lines = list.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let names = lines.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
    names.flat_map(|name| subcommands(&format!("{path} {name}"))).collect()
}

#[test]
#[ignore = "system, ci"]
fn every_subcommand_is_classified() {
    let recorded = RECORDED_COMMANDS.iter().map(|(name, ..)| *name).chain(RECORDED_IF_POSSIBLE);
    let classified: BTreeSet<_> =
        recorded.chain(UNRECORDED_COMMANDS.split(", ")).map(str::to_owned).collect();
    assert_eq!(BTreeSet::from_iter(subcommands("")), classified);
}

#[tokio::test]
#[ignore = "system, ci"]
async fn commands_act_only_after_their_journal_entry() {
    let data = ReleasedData::unpack();
    data.gateway.succeed("migrate").await;
    // The released mails' deadlines have passed.
    let extend_deadline = format!(
        "UPDATE mails SET expires = {} WHERE id = '{MAIL_ID}'",
        fairpost::now().millis() + 86_400_000
    );
    data.sql(&extend_deadline);
    // Only `shop.example` has been removed.
    data.sql(
        "INSERT INTO gateway_domains VALUES ('one', 'law.example', 1, 0), ('one', 'shop.example', 0, 0)",
    );
    for (index, (name, arguments, target)) in RECORDED_COMMANDS.into_iter().enumerate() {
        let (line, digest) = (format!("{name} {arguments}"), data.sql(REFUSE_ENTRIES));
        let refused = data.run(&line).await;
        assert!(refused.code == Some(1) && refused.err.contains("nothing was done"), "{line}: {refused:?}");
        assert!(refused.out.is_empty() && data.sql("") == digest, "{line}");
        let out = arguments.split_once("ROOT/").map(|(_, name)| data.path(name));
        assert!(out.is_none_or(|out| !Path::new(&out).exists()), "{line}");

        data.sql("DROP TRIGGER full");
        let output = data.run(&line).await;
        assert!(matches!(output.code, Some(0 | 2)), "{line}: {output:?}");
        let entries = journal_entries(&data.gateway, "").await;
        assert!(entries.len() == index + 1 && entries[index]["command"] == name, "{line}: {entries:?}");
        if !target.is_empty() {
            assert_eq!(
                journal_entries(&data.gateway, &format!("--target {target}")).await.last(),
                entries.last()
            );
        }
    }
    let (entries, text) = (journal_entries(&data.gateway, "").await, data.gateway.succeed("journal").await);
    assert!(
        text.lines().count() == entries.len() && !text.contains("Payroll") && !text.contains("fp_"),
        "{text}"
    );
    assert!(text.contains("customer remove --force --yes partner@law.example\n"), "{text}");
    let time = entries[5]["time"].as_str().unwrap();
    assert_eq!(journal_entries(&data.gateway, &format!("--before {time}")).await, entries[..5]);
    assert_eq!(journal_entries(&data.gateway, &format!("--from {time}")).await, entries[5..]);
    assert!(journal_entries(&data.gateway, "--target aw.example").await.is_empty());

    // A refused erasure and a dry run leave no entry, which would look like an erasure to repeat after a restore.
    assert_eq!(data.run("customer remove --yes clerk@law.example").await.code, Some(1));
    assert_eq!(data.run("customer remove --force clerk@law.example").await.code, Some(1));
    data.gateway.succeed("customer remove --dry-run clerk@law.example").await;
    assert_eq!(journal_entries(&data.gateway, "").await, entries);
}

#[tokio::test]
#[ignore = "system, ci"]
async fn backup_and_restore_need_no_entry() {
    let data = ReleasedData::unpack();
    let succeed = async |line: &str, is_recorded: bool| {
        let output = data.run(line).await;
        let has_warned = output.err.contains("is not recorded") && !entries_in_log(&output.err).is_empty();
        assert!(output.code == Some(0) && has_warned != is_recorded, "{line}: {output:?}");
    };
    let reset_database = async || {
        std::fs::remove_dir_all(data.path("gateway/data")).unwrap();
        data.gateway.succeed("migrate").await;
    };
    let recorded_commands = async || -> Vec<Value> {
        journal_entries(&data.gateway, "").await.iter().map(|entry| entry["command"].clone()).collect()
    };
    succeed("backup --out ROOT/old", false).await;
    assert!(data.run("journal").await.err.contains("kept no journal"));
    reset_database().await;
    data.sql(REFUSE_ENTRIES);
    succeed("restore ROOT/old", false).await;
    succeed("backup --out ROOT/unrecorded", false).await;
    data.sql("DROP TRIGGER full");
    succeed("backup --out ROOT/new", true).await;

    // A database with only journal entries counts as empty for a restore, which keeps them.
    reset_database().await;
    data.gateway.succeed("mail find uwe@example.net").await;
    succeed("restore ROOT/new", true).await;
    assert_eq!(recorded_commands().await, ["backup", "mail find", "restore"]);
}

/// Runs in private namespaces. Starts the gateway as a container's first process, and then acts as syslog.
const LOGGING_SCRIPT: &str = r#"
import os, socket, subprocess, sys
program, config = sys.argv[1:]
command = [program, "mail", "find", "--config", config]
private = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
subprocess.run("mount -t tmpfs none /dev && mknod -m 666 /dev/null c 1 3", shell=True, check=True)
start = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh", program, "run", "--config", config]
gateway = subprocess.Popen(private + start, stderr=subprocess.PIPE, text=True)
try:
    next(line for line in gateway.stderr if "listens" in line)
    first = open(f"/proc/{gateway.pid}/task/{gateway.pid}/children").read().strip()
    # Stopped, it can't forward the entry itself. It might hold the database's lock, so the command gets a copy.
    os.kill(int(first), 19)
    command[-1] = config.replace("/gateway/", "/copy/")
    enter = ["nsenter", "-t", first, "-p", "-m"]
    subprocess.run(enter + command + ["container@example.net"], check=True, stdout=subprocess.DEVNULL)
finally:
    gateway.kill()
print(gateway.stderr.read())
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
log.bind("/dev/log")
subprocess.run(command + ["syslog@example.net"], check=True, stdout=subprocess.DEVNULL)
log.setblocking(False)
print(log.recv(9999).decode().split("]: ", 1)[1])
"#;

#[tokio::test]
#[ignore = "system, ci"]
async fn entries_reach_syslog_and_a_containers_log() {
    let data = ReleasedData::unpack();
    command("cp", ["-a", &data.path("gateway"), &data.path("copy")]).unwrap();
    let (program, config) = (binary("fairpost-gateway"), data.path("gateway/gateway.toml"));
    let log =
        command("unshare", ["--mount", "python3", "-c", LOGGING_SCRIPT, program.to_str().unwrap(), &config])
            .unwrap();
    let targets: Vec<_> = entries_in_log(&log).iter().map(|entry| entry["target"].clone()).collect();
    assert_eq!(targets, ["container@example.net", "syslog@example.net"], "{log}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn a_gateway_logs_the_support_desks_requests() {
    let (provider, token) = (TestProvider::start().await, tempfile::NamedTempFile::new().unwrap());
    let secret = "s".repeat(32);
    std::fs::write(&token, &secret).unwrap();
    provider.gateway.wait_ready().await;
    provider.gateway.kill();
    provider.edit("[api]", &format!("[api]\nsupport_token_file = '{}'", token.path().display()));
    // Without syslog, this entry waits for the next gateway.
    provider.gateway.succeed("mail find ben@example.net").await;
    provider.gateway.launch();
    provider.gateway.wait_ready().await;
    let request_status = |secret: &str, method, path: &str| {
        let url = format!("http://{}/v1/support/mails{path}", provider.postfix.ports.spare[3]);
        let header = format!("Authorization: Bearer {secret}");
        command("curl", ["-so", "/dev/null", "-w", "%{http_code}", "-X", method, "-H", &header, &url])
            .unwrap()
    };
    assert_eq!(request_status("wrong", "GET", "?to=eve@example.net"), "401");
    assert_eq!(request_status(&secret, "GET", "?to=carl@example.net"), "200");
    assert_eq!(request_status(&secret, "POST", "/x%0A%7B%22journal%22:/resend"), "404");

    let entries = journal_entries(&provider.gateway, "").await;
    let summaries: Vec<_> =
        entries.iter().map(|entry| format!("{} {}", entry["command"], entry["target"])).collect();
    assert_eq!(
        summaries,
        [r#""mail find" "ben@example.net""#, r#""mail find" "carl@example.net""#, r#""mail resend" """#]
    );
    assert!(entries[1..].iter().all(|entry| entry["user"] == "support token"));
    let expected = if Path::new("/dev/log").exists() { &entries[1..] } else { &entries[..] };
    let are_logged = async || {
        let log = entries_in_log(&provider.gateway.log());
        expected.iter().all(|entry| log.contains(entry)).then_some(())
    };
    eventually("the journal entries in the gateway's log", are_logged).await.unwrap();
}
