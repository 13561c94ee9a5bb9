use std::os::unix::fs::PermissionsExt as _;

use fairpost::ca;
use fairpost::ca::Ca;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::postfix::{Postfix, envelope, mynetworks};
use super::*;
use crate::testing::Provider;

const SUBMISSION: &str = "[submission]\nlisten = '127.0.0.1:10025'\n";
const INBOUND: &str = "inbound_listen = '127.0.0.1:10027'\n";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Without these settings, Postfix takes seconds to look them up.
const HOST_SETTINGS: &str = "compatibility_level = 3.6\nmyhostname = mail.example.org\n\
    inet_interfaces = loopback-only\ninet_protocols = ipv4\n";

/// Postfix's files as they ship, with each `(from, to)` of `changes` replaced.
async fn shipped_postfix(changes: &[(&str, &str)]) -> (Postfix, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops/postfix");
    let read = |name| std::fs::read_to_string(shipped.join(name)).unwrap();
    // The options for port 25 ship as a comment.
    let inbound =
        format!("smtp inet n - n - - smtpd\n{}", read("master-inbound.cf").replace("#   -o", "  -o"));
    let (mut main, mut master) = (read("main.cf"), read("master.cf") + &inbound);
    for (from, to) in changes {
        assert!(main.contains(from) || master.contains(from), "{from:?} does not ship");
        (main, master) = (main.replace(from, to), master.replace(from, to));
    }
    std::fs::write(directory.path().join("main.cf"), format!("{HOST_SETTINGS}{main}")).unwrap();
    std::fs::write(directory.path().join("master.cf"), master).unwrap();
    // Postfix's tools wait for a file that has just been modified.
    for name in ["main.cf", "master.cf"] {
        std::fs::File::open(directory.path().join(name))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
    }
    (Postfix::read(Some(directory.path())).await.unwrap(), directory)
}

/// The findings other than `Ok` for the shipped files with these changes.
async fn postfix_findings(config: &Config, changes: &[(&str, &str)]) -> Vec<Finding> {
    let (postfix, _directory) = shipped_postfix(changes).await;
    let mut found = postfix.check_configuration(config, "127.0.0.1:10025".parse().unwrap(), TIMEOUT).await;
    found.retain(|finding| finding.level > Severity::Ok);
    found
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn nothing_is_wrong_with_postfix_as_shipped() {
    let config = Provider::new().config(&format!("{SUBMISSION}{INBOUND}"));
    assert_eq!(postfix_findings(&config, &[]).await, []);
}

/// Asserts that each change to the shipped files causes exactly one finding, with this subject, level and text.
async fn assert_found(subject: &str, faults: &[(&str, &str, Severity, &str)]) {
    let config = Provider::new().config(&format!("{SUBMISSION}{INBOUND}"));
    for (from, to, level, words) in faults {
        let found = postfix_findings(&config, &[(from, to)]).await;
        let is_expected =
            |one: &Finding| one.subject == subject && one.level == *level && one.found.contains(words);
        assert!(matches!(found.as_slice(), [one] if is_expected(one)), "{from:?} -> {to:?}: {found:#?}");
    }
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn aliases_expanded_twice_or_never_are_found() {
    let option = "\n  -o receive_override_options=no_address_mappings";
    let faults = [
        (&*format!(":10027{option}"), ":10027", Severity::Warning, "both smtp/inet"),
        (&*format!(":10025{option}"), ":10025", Severity::Warning, "both 10587/inet"),
        (",no_milters", ",no_milters,no_address_mappings", Severity::Warning, "neither smtp/inet"),
    ];
    assert_found("receive_override_options", &faults).await;
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn incoming_mail_that_would_look_local_is_found() {
    let faults = [
        "  -o local_header_rewrite_clients=\n",
        "  -o smtpd_authorized_xforward_hosts=$mynetworks\n",
        "  -o lmtp_send_xforward_command=yes\n",
    ];
    assert_found("XFORWARD", &faults.map(|option| (option, "", Severity::Failure, "take it for local")))
        .await;
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn backscatter_and_refused_return_paths_are_found() {
    let (maps, domains) = ("\nrelay_recipient_maps = ", "\nrelay_domains = ");
    let faults = [
        (maps, "\n#", Severity::Warning, "backscatter"),
        (maps, &*format!("{maps}inline:{{ @certified.example.org=OK }}, "), Severity::Warning, "backscatter"),
        ("(bounce|code)", "bounce", Severity::Failure, "code+"),
        ("^(bounce|", "^(", Severity::Failure, "bounce@"),
        (domains, &*format!("{domains}example.com, "), Severity::Warning, "relay domain example.com"),
        (maps, &*format!("{maps}texthash:/nonexistent, "), Severity::Note, "not checked"),
    ];
    assert_found("relay_recipient_maps", &faults).await;
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn role_addresses_without_a_reader_are_found() {
    let faults = [
        ("\nvirtual_alias_maps = ", "\n#", Severity::Warning, "postmaster@"),
        ("=postmaster,", "=bounce@certified.example.org,", Severity::Warning, "postmaster@"),
        ("abuse@certified", "abuse@other", Severity::Warning, "abuse@"),
    ];
    assert_found("virtual_alias_maps", &faults).await;
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn rules_that_miss_certified_mail_are_found() {
    for (parameter, table, words) in [
        ("sender_bcc_maps", "inline:{ @example.org=archive@example.com }", "copies no"),
        ("sender_dependent_relayhost_maps", "inline:{ @example.com=[smtp.example.com] }", "example.com"),
        ("sender_canonical_maps", "static:all@example.org", "return paths"),
    ] {
        let line = format!("\n{parameter} = {table}\nrelay_domains =");
        assert_found(parameter, &[("\nrelay_domains =", &line, Severity::Warning, words)]).await;
    }
    let fault = ("=fairpost-out", "=smtp", Severity::Warning, "accepted the invitation");
    assert_found("sender_dependent_default_transport_maps", &[fault]).await;
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn short_queue_ids_are_found() {
    let fault = ("\nenable_long_queue_ids = yes", "", Severity::Warning, "loses the delivery reports");
    assert_found("enable_long_queue_ids", &[fault]).await;
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn a_missing_or_late_delay_warning_is_found() {
    let shipped = "  -o delay_warning_time=1h\n";
    let faults = [
        (shipped, "", Severity::Warning, "0h for fairpost-cleanup/unix"),
        ("delay_warning_time=1h", "delay_warning_time=1d", Severity::Warning, "it is 1d"),
        ("delay_warning_time=1h", "delay_warning_time=24", Severity::Warning, "it is 24"),
    ];
    assert_found("delay_warning_time", &faults).await;
    let config = Provider::new().config(SUBMISSION);
    for time in ["4h", "4", "90m"] {
        let in_main_cf = format!("\ndelay_warning_time = {time}\nrelay_domains =");
        assert_eq!(postfix_findings(&config, &[(shipped, ""), ("\nrelay_domains =", &in_main_cf)]).await, []);
    }
    let advice = postfix_findings(&config, &[(shipped, "")]).await.remove(0).advice;
    assert!(advice.contains("`postconf -P fairpost-cleanup/unix/delay_warning_time=1h &&"), "{advice}");
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn unsigned_mail_fails_unless_signed_later() {
    let (postfix, _directory) = shipped_postfix(&[("inet:127.0.0.1:8891", "")]).await;
    for (setting, expected) in [("", Severity::Failure), ("relay.signs_later = true", Severity::Note)] {
        assert_eq!(
            level(&dkim::check_dkim(&postfix, &Provider::new().config(setting), TIMEOUT).await, "DKIM"),
            expected
        );
    }
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn a_low_limit_for_incoming_mail_is_found() {
    let config = Provider::new().config(&format!("{SUBMISSION}{INBOUND}"));
    assert!(shipped_postfix(&[]).await.0.check_inbound_size_limit(&config).is_some());
    let raised = ("\nrelay_domains =", "\nmessage_size_limit = 25000000\nrelay_domains =");
    assert!(shipped_postfix(&[raised]).await.0.check_inbound_size_limit(&config).is_none());
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn tables_are_searched_for_the_domain() {
    let literal = "relay_domains = certified.example.org";
    let faults = [
        (literal, "relay_domains = inline:{ example.com=OK }", Severity::Failure, "do not reach"),
        ("org = fairpost:[127.0.0.1]:10025", "org = smtp:", Severity::Failure, "do not reach"),
    ];
    assert_found("relay_domains", &faults).await;
    let table = [(literal, "relay_domains = inline:{ certified.example.org=OK }")];
    assert_eq!(postfix_findings(&Provider::new().config(SUBMISSION), &table).await, []);
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn milter_that_fails_open_is_found() {
    let config = Provider::new().config(SUBMISSION);
    let action = async |changes: &[(&str, &str)]| {
        let changes = [&[("inet:127.0.0.1:8891", "unix:signer")], changes].concat();
        let found = milters::check_milters(&shipped_postfix(&changes).await.0, &config, TIMEOUT).await;
        found.into_iter().find(|finding| finding.subject == "milter_default_action").unwrap().level
    };
    let global = ("\nrelay_domains =", "\nmilter_default_action = accept\nrelay_domains =");
    let unpinned = ("  -o milter_default_action=tempfail\n", "");
    let own = ("smtpd_milters=unix:signer", "{ smtpd_milters = { unix:signer, default_action=accept } }");
    assert_eq!(action(&[global]).await, Severity::Ok);
    assert_eq!(action(&[unpinned]).await, Severity::Ok);
    assert_eq!(action(&[global, unpinned]).await, Severity::Warning);
    assert_eq!(action(&[own]).await, Severity::Warning);
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn second_gateway_needs_mynetworks_and_internal_hosts() {
    let config = Provider::new().config(SUBMISSION);
    let directory = tempfile::tempdir().unwrap();
    let [opendkim, hosts] = ["opendkim.conf", "hosts"].map(|name| directory.path().join(name));
    let levels = async |changes: &[(&str, &str)]| {
        let found = mynetworks::check_remote_gateways(&shipped_postfix(changes).await.0, &config, &opendkim);
        found.into_iter().map(|finding| finding.level).collect::<Vec<_>>()
    };
    let second = ("[127.0.0.1]:10025", "[127.0.0.1]:10025,[203.0.113.2]:10025");
    let reachable = ("127.0.0.1:10026 inet", "10026 inet");
    let trusted = ("mynetworks=127.0.0.0/8", "mynetworks=127.0.0.0/8,203.0.113.0/30");
    assert_eq!(levels(&[]).await, []);
    let login = ("  -o syslog_name=postfix/sealed\n", "  -o smtpd_sasl_path=fairpost\n");
    assert_eq!(levels(&[second, reachable, login]).await, [Severity::Ok, Severity::Note]);
    assert_eq!(levels(&[second, trusted]).await, [Severity::Warning, Severity::Note]);

    let shipped = include_str!("../../../../../ops/postfix/opendkim.conf");
    std::fs::write(&opendkim, shipped).unwrap();
    assert_eq!(levels(&[second, reachable]).await, [Severity::Warning; 2]);
    std::fs::write(&hosts, "# gateways\n203.0.113.2\n").unwrap();
    let in_file = format!("InternalHosts refile:{}", hosts.display());
    for line in ["InternalHosts 127.0.0.1, 203.0.113.2 # second", &in_file, "MTA mail.example.org"] {
        std::fs::write(&opendkim, format!("{shipped}{line}\n")).unwrap();
        assert_eq!(levels(&[second, reachable, trusted]).await, [Severity::Ok; 2], "{line}");
    }
}

#[tokio::test]
async fn relay_that_refuses_this_machine_is_found() {
    for (reply, level) in [
        ("250 Ok", Severity::Ok),
        ("451 4.7.1 Later", Severity::Warning),
        ("554 5.7.1 Denied", Severity::Failure),
    ] {
        let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config =
            Provider::new().config(&format!("[relay]\naddress = '{}'\n", relay.local_addr().unwrap()));
        let server = async {
            let (reader, mut writer) = relay.accept().await.unwrap().0.into_split();
            let (mut lines, mut verbs) = (BufReader::new(reader).lines(), Vec::new());
            for reply in ["220 mail", "250-mail\r\n250 DSN", "250 Ok", reply] {
                writer.write_all(format!("{reply}\r\n").as_bytes()).await.unwrap();
                verbs.push(lines.next_line().await.unwrap().unwrap()[..4].to_owned());
            }
            verbs
        };
        let (found, verbs) = tokio::join!(envelope::check_envelope(&config, TIMEOUT), server);
        assert_eq!(verbs, ["EHLO", "MAIL", "RCPT", "QUIT"]);
        assert!(matches!(found.as_slice(), [one] if one.level == level), "{found:#?}");
    }
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn each_fault_of_postfix_is_found() {
    let filter = "content_filter=fairpost:[127.0.0.1]:10025";
    let faults = [
        (filter, "syslog_name=x", Severity::Failure, "content_filter"),
        ("fairpost unix - - n - 10 lmtp", "fairpost unix - - n - 10 smtp", Severity::Failure, "10587/inet"),
        ("=dsn,silent-discard", "=", Severity::Warning, "10587/inet"),
        (
            "smtpd_sender_restrictions=reject_sender_login_mismatch",
            "syslog_name=x",
            Severity::Warning,
            "10587/inet",
        ),
        (
            "message_size_limit=18000000",
            "message_size_limit=24000000",
            Severity::Failure,
            "message_size_limit",
        ),
        (
            "-o content_filter=\n",
            "-o content_filter=fairpost:[127.0.0.1]:10025\n",
            Severity::Failure,
            "relay.address",
        ),
        ("127.0.0.1:10026 inet", "127.0.0.1:10027 inet", Severity::Failure, "relay.address"),
        ("relay_domains = certified.example.org", "", Severity::Failure, "relay_domains"),
        (
            "\ntransport_maps = ",
            "\ntransport_maps = hash:/old\ntransport_maps = ",
            Severity::Warning,
            "main.cf",
        ),
    ];
    let config = Provider::new().config(SUBMISSION);
    for (from, to, level, subject) in faults {
        let found = postfix_findings(&config, &[(from, to)]).await;
        let is_expected = |finding: &Finding| {
            finding.level == level && finding.subject == subject && !finding.advice.is_empty()
        };
        assert!(found.iter().any(is_expected), "{from:?} -> {to:?}: {found:#?}");
    }
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn silent_and_misplaced_milters_are_found() {
    let signer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("inet:{}", signer.local_addr().unwrap());
    let config = Provider::new().config(&format!("{SUBMISSION}{INBOUND}"));
    let run_check = async |from: &str, to: &str| {
        let (postfix, _) = shipped_postfix(&[("inet:127.0.0.1:8891", &address), (from, to)]).await;
        let mut found = milters::check_milters(&postfix, &config, TIMEOUT).await;
        found.retain(|finding| finding.subject != "milter_default_action");
        found.into_iter().map(|finding| finding.level).collect::<Vec<_>>()
    };
    assert_eq!(run_check("", "").await, [Severity::Ok, Severity::Ok]);
    assert_eq!(run_check(&address, "").await, [Severity::Ok]);
    let signed = format!("\n  -o smtpd_milters={address}\n");
    assert_eq!(run_check(",no_milters\n", &signed).await, [Severity::Ok, Severity::Failure]);
    assert_eq!(
        run_check("127.0.0.1:10028 inet", "127.0.0.1:10029 inet").await,
        [Severity::Ok, Severity::Failure]
    );
    drop(signer);
    assert_eq!(run_check("", "").await, [Severity::Failure, Severity::Ok]);
}

/// The highest severity among the findings of this check.
fn level(checks: &[Finding], check: &str) -> Severity {
    checks.iter().filter(|finding| finding.check == check).map(|finding| finding.level).max().unwrap()
}

#[tokio::test]
async fn missing_and_exposed_files_are_found() {
    let provider = Provider::new();
    let run_check = async || files::check_files(&provider.config("")).await;
    let (key, authority) = (provider.folder.path().join("gateway.key"), provider.folder.path().join("ca"));
    let checks = run_check().await;
    assert_eq!([level(&checks, "keys"), level(&checks, "authority")], [Severity::Ok; 2], "{checks:#?}");
    assert_eq!(
        [level(&checks, "recovery"), level(&checks, "data")],
        [Severity::Warning, Severity::Note],
        "{checks:#?}"
    );

    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    std::fs::remove_file(authority.join(ca::KEY)).unwrap();
    let checks = run_check().await;
    assert_eq!([level(&checks, "keys"), level(&checks, "authority")], [Severity::Failure; 2], "{checks:#?}");
}

#[tokio::test]
async fn an_authority_that_no_cluster_knows_is_found() {
    let provider = Provider::new();
    // No server of this cluster runs.
    let run_check =
        async || cluster_connectivity::check_clusters(&provider.config(""), Duration::from_millis(100)).await;
    let name = "authority in the cluster's view";
    let checks = run_check().await;
    assert_eq!(
        [level(&checks, "cluster"), level(&checks, name)],
        [Severity::Failure, Severity::Note],
        "{checks:#?}"
    );
    let authority = provider.folder.path().join("ca");
    std::fs::remove_dir_all(&authority).unwrap();
    Ca::new(&authority).init("Another CA", &[], fairpost::now()).unwrap();
    let checks = run_check().await;
    assert_eq!(level(&checks, name), Severity::Failure, "{checks:#?}");
}

#[tokio::test]
async fn too_wide_or_narrow_name_constraints_are_found() {
    let levels = async |domains: &[&str]| {
        let provider = Provider::constrained_to(domains);
        let config = provider
            .config("[pickup]\nlisten = '127.0.0.1:1'\nurl = 'https://p.example.org'\nauthority = 'ca'\n");
        let checks = cluster_connectivity::check_clusters(&config, Duration::from_millis(100)).await;
        checks.iter().skip(1).map(|finding| finding.level).collect::<Vec<_>>()
    };
    // For customers, and for recipients.
    assert_eq!(levels(&[]).await, [Severity::Note, Severity::Ok]);
    assert_eq!(levels(&["example.org", "example.com"]).await, [Severity::Ok, Severity::Warning]);
    assert_eq!(levels(&["example.org"]).await, [Severity::Failure; 2]);
}

#[tokio::test]
async fn listening_ports_and_the_relay_are_checked() {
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
    let timeout = Duration::from_secs(60);
    let checks = ports::check_ports(&config, timeout).await;
    assert_eq!([level(&checks, "port"), level(&checks, "Postfix")], [Severity::Ok; 2], "{checks:#?}");
    drop(own);
    let checks = ports::check_ports(&config, timeout).await;
    assert_eq!(
        [level(&checks, "port"), level(&checks, "Postfix")],
        [Severity::Note, Severity::Failure],
        "{checks:#?}"
    );
    greeting.await.unwrap();
}

#[test]
fn a_report_says_what_to_do() {
    let check = Check { name: "keys", subject: "gateway.key" };
    let report = Report::new(vec![check.ok("fine"), check.failure("it is gone", "make another one")]);
    let text = render(&report, false);
    assert!(
        text.starts_with("FAILURE  keys gateway.key: it is gone\n         -> make another one\n"),
        "{text}"
    );
    assert!(text.ends_with("1 of 2 checks are ok; --all shows them\n"), "{text}");
    assert_eq!(render(&Report::new(vec![check.ok("fine")]), false), "all 1 checks are ok\n");
}

/// Collects the dotted keys of a table and of its nested tables.
fn collect_keys(value: &serde_json::Value, prefix: &str, found: &mut Vec<String>) {
    for (key, value) in value.as_object().into_iter().flatten() {
        let key = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        match value {
            serde_json::Value::Object(table) if !table.is_empty() => collect_keys(value, &key, found),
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
    collect_keys(&serde_json::to_value(Provider::new().config(&tables)).unwrap(), "", &mut all);
    let manual = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/gateway-configuration.md"),
    )
    .unwrap();
    let missing: Vec<_> = all.iter().filter(|key| !manual.contains(&format!("`{key}`"))).collect();
    assert!(all.len() > 25 && missing.is_empty(), "{missing:?} of {all:?}");
}

#[tokio::test]
async fn an_unusable_support_token_is_found() {
    let (provider, file) = (Provider::new(), tempfile::NamedTempFile::new().unwrap());
    let api = "[api]\nlisten = '127.0.0.1:10082'";
    let with_token = provider.config(&format!("{api}\nsupport_token_file = {:?}", file.path()));
    let level = async |config: &Config| {
        let found = files::check_files(config).await;
        found.iter().find(|finding| finding.check == "support_token").map(|finding| finding.level)
    };
    assert_eq!(level(&provider.config(api)).await, None);
    for (token, mode, expected) in [
        ("x".repeat(32), 0o600, Severity::Ok),
        ("x".repeat(31), 0o600, Severity::Failure),
        ("x".repeat(32), 0o644, Severity::Failure),
    ] {
        std::fs::write(&file, token).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        assert_eq!(level(&with_token).await, Some(expected));
    }
    file.close().unwrap();
    assert_eq!(level(&with_token).await, Some(Severity::Failure));
}
