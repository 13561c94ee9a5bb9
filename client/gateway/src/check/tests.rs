use std::os::unix::fs::PermissionsExt as _;

use fairpost::ca;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;

use super::postfix::Postfix;
use super::*;
use crate::testing::Provider;

const SUBMISSION: &str = "[submission]\nlisten = '127.0.0.1:10025'\n";

/// What Postfix would else find out about this machine, which takes seconds.
const MACHINE: &str = "compatibility_level = 3.6\nmyhostname = mail.example.org\ninet_interfaces = loopback-only\ninet_protocols = ipv4\n";

/// Postfix's files as they ship, with these instead of those.
async fn shipped_postfix(changes: &[(&str, &str)]) -> Postfix {
    let folder = tempfile::tempdir().unwrap();
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops/postfix");
    let read = |name| std::fs::read_to_string(shipped.join(name)).unwrap();
    let (mut main, mut master) = (read("main.cf"), read("master.cf") + &read("master-inbound.cf"));
    for (from, to) in changes {
        assert!(main.contains(from) || master.contains(from), "{from:?} does not ship");
        (main, master) = (main.replace(from, to), master.replace(from, to));
    }
    std::fs::write(folder.path().join("main.cf"), format!("{MACHINE}{main}")).unwrap();
    std::fs::write(folder.path().join("master.cf"), master).unwrap();
    Postfix::read(Some(folder.path())).await.unwrap()
}

/// What is found in them.
async fn found_in_postfix(config: &Config, changes: &[(&str, &str)]) -> Vec<Finding> {
    let mut found = shipped_postfix(changes).await.look(config, "127.0.0.1:10025".parse().unwrap());
    found.retain(|finding| finding.level > Level::Ok);
    found
}

#[tokio::test]
async fn nothing_is_wrong_with_postfix_as_shipped() {
    assert_eq!(found_in_postfix(&Provider::new().config(SUBMISSION), &[]).await, []);
}

#[tokio::test]
async fn each_fault_of_postfix_is_found() {
    let filter = "content_filter=fairpost:[127.0.0.1]:10025";
    let faults = [
        (filter, "syslog_name=x", Level::Failure, "content_filter"),
        ("fairpost unix - - n - 10 lmtp", "fairpost unix - - n - 10 smtp", Level::Failure, "10587/inet"),
        ("=dsn,silent-discard", "=", Level::Warning, "10587/inet"),
        (
            "smtpd_sender_restrictions=reject_sender_login_mismatch",
            "syslog_name=x",
            Level::Warning,
            "10587/inet",
        ),
        ("message_size_limit=18000000", "message_size_limit=24000000", Level::Failure, "message_size_limit"),
        (
            "-o content_filter=\n",
            "-o content_filter=fairpost:[127.0.0.1]:10025\n",
            Level::Failure,
            "relay.address",
        ),
        ("127.0.0.1:10026 inet", "127.0.0.1:10027 inet", Level::Failure, "relay.address"),
        ("relay_domains = certified.example.org", "", Level::Failure, "relay_domains"),
        ("transport_maps = ", "transport_maps = hash:/old\ntransport_maps = ", Level::Warning, "main.cf"),
    ];
    let config = Provider::new().config(SUBMISSION);
    for (from, to, level, subject) in faults {
        let found = found_in_postfix(&config, &[(from, to)]).await;
        let is_it = |finding: &Finding| {
            finding.level == level && finding.subject == subject && !finding.advice.is_empty()
        };
        assert!(found.iter().any(is_it), "{from:?} -> {to:?}: {found:#?}");
    }
}

#[tokio::test]
async fn silent_and_misplaced_milters_are_found() {
    let signer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("inet:{}", signer.local_addr().unwrap());
    let config = Provider::new().config(&format!("{SUBMISSION}inbound_listen = '127.0.0.1:10027'\n"));
    let look = async |from: &str, to: &str| {
        let postfix = shipped_postfix(&[("inet:127.0.0.1:8891", &address), (from, to)]).await;
        let found = milters::look(&postfix, &config, Duration::from_secs(60)).await;
        found.into_iter().map(|finding| finding.level).collect::<Vec<_>>()
    };
    assert_eq!(look("", "").await, [Level::Ok, Level::Ok]);
    assert_eq!(look(&address, "").await, [Level::Note, Level::Ok]);
    let signed = format!("\n  -o smtpd_milters={address}\n");
    assert_eq!(look(",no_milters\n", &signed).await, [Level::Ok, Level::Failure]);
    assert_eq!(look("127.0.0.1:10028 inet", "127.0.0.1:10029 inet").await, [Level::Ok, Level::Failure]);
    drop(signer);
    assert_eq!(look("", "").await, [Level::Failure, Level::Ok]);
}

/// The worst that is found of each thing with this name.
fn level(checks: &[Finding], check: &str) -> Level {
    checks.iter().filter(|finding| finding.check == check).map(|finding| finding.level).max().unwrap()
}

#[tokio::test]
async fn lost_and_open_files_are_found() {
    let provider = Provider::new();
    let look = async || files::look(&provider.config("")).await;
    let (key, authority) = (provider.folder.path().join("gateway.key"), provider.folder.path().join("ca"));
    let checks = look().await;
    assert_eq!([level(&checks, "keys"), level(&checks, "authority")], [Level::Ok; 2], "{checks:#?}");
    assert_eq!(
        [level(&checks, "recovery"), level(&checks, "data")],
        [Level::Warning, Level::Note],
        "{checks:#?}"
    );

    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    std::fs::remove_file(authority.join(ca::KEY)).unwrap();
    let checks = look().await;
    assert_eq!([level(&checks, "keys"), level(&checks, "authority")], [Level::Failure; 2], "{checks:#?}");
}

#[tokio::test]
async fn an_authority_that_no_cluster_knows_is_found() {
    let provider = Provider::new();
    // Nobody runs this cluster.
    let look = async || clusters::look(&provider.config(""), Duration::from_millis(100)).await;
    let name = "authority in the cluster's view";
    let checks = look().await;
    assert_eq!(
        [level(&checks, "cluster"), level(&checks, name)],
        [Level::Failure, Level::Note],
        "{checks:#?}"
    );
    let authority = provider.folder.path().join("ca");
    std::fs::remove_dir_all(&authority).unwrap();
    ca::init(&authority, "Another CA", fairpost::now()).unwrap();
    let checks = look().await;
    assert_eq!(level(&checks, name), Level::Failure, "{checks:#?}");
}

#[tokio::test]
async fn an_authority_must_be_bound_just_so() {
    let levels = async |domains: &[&str]| {
        let provider = Provider::bound_to(domains);
        let config = provider
            .config("[pickup]\nlisten = '127.0.0.1:1'\nurl = 'https://p.example.org'\nauthority = 'ca'\n");
        let checks = clusters::look(&config, Duration::from_millis(100)).await;
        checks.iter().skip(1).map(|finding| finding.level).collect::<Vec<_>>()
    };
    // For customers, and for recipients.
    assert_eq!(levels(&[]).await, [Level::Note, Level::Ok]);
    assert_eq!(levels(&["example.org", "example.com"]).await, [Level::Ok, Level::Warning]);
    assert_eq!(levels(&["example.org"]).await, [Level::Failure; 2]);
}

#[tokio::test]
async fn ports_and_the_way_to_postfix_are_tried() {
    let (own, relay) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let [metrics, address] = [&own, &relay].map(|listener| listener.local_addr().unwrap());
    let config =
        Provider::new().config(&format!("metrics_listen = '{metrics}'\n[relay]\naddress = '{address}'\n"));
    let greeting = tokio::spawn(async move {
        for greeting in ["220 mail.example.org ESMTP\r\n", "HTTP/1.1 400 Bad Request\r\n"] {
            relay.accept().await.unwrap().0.write_all(greeting.as_bytes()).await.unwrap();
        }
    });
    let patience = Duration::from_secs(60);
    let checks = ports::look(&config, patience).await;
    assert_eq!([level(&checks, "port"), level(&checks, "Postfix")], [Level::Ok; 2], "{checks:#?}");
    drop(own);
    let checks = ports::look(&config, patience).await;
    assert_eq!(
        [level(&checks, "port"), level(&checks, "Postfix")],
        [Level::Note, Level::Failure],
        "{checks:#?}"
    );
    greeting.await.unwrap();
}

#[test]
fn a_report_says_what_to_do() {
    let check = Check { name: "keys", subject: "gateway.key" };
    let report = Report::new(vec![check.ok("fine"), check.fails("it is gone", "make another one")]);
    let text = report.text(false);
    assert!(
        text.starts_with("FAILURE  keys gateway.key: it is gone\n         -> make another one\n"),
        "{text}"
    );
    assert!(text.ends_with("1 of 2 checks are ok; --all shows them\n"), "{text}");
    assert_eq!(Report::new(vec![check.ok("fine")]).text(false), "all 1 checks are ok\n");
}

/// The keys of a table and of those in it, each with the names of its tables.
fn keys(value: &serde_json::Value, above: &str, found: &mut Vec<String>) {
    for (key, value) in value.as_object().into_iter().flatten() {
        let key = if above.is_empty() { key.clone() } else { format!("{above}.{key}") };
        match value {
            serde_json::Value::Object(table) if !table.is_empty() => keys(value, &key, found),
            _ => found.push(key),
        }
    }
}

#[test]
fn the_manual_names_every_key() {
    let port = "listen = '127.0.0.1:1'\n";
    let tables = format!(
        "[submission]\n{port}[directory]\n{port}[api]\n{port}[pickup]\n{port}url = 'https://p.example.org'\nauthority = 'ca'\n"
    );
    let mut all = Vec::new();
    keys(&serde_json::to_value(Provider::new().config(&tables)).unwrap(), "", &mut all);
    let manual =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference.md"))
            .unwrap();
    let (_, manual) = manual.split_once("### The mail gateway\n").unwrap();
    let missing: Vec<_> = all.iter().filter(|key| !manual.contains(&format!("`{key}`"))).collect();
    assert!(all.len() > 25 && missing.is_empty(), "{missing:?} of {all:?}");
}
