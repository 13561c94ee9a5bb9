//! Tests which files `fairpostctl init` creates, and which input it rejects.

#![allow(clippy::unwrap_used, reason = "a test's helpers fail by panicking, as the test does")]

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use fairpost_node::config::Config;
use fairpost_ops::init::{self, Error, Options};
use fairpost_ops::operator::{OperatorCredentials, read_key};
use fairpost_ops::{bootstrap_proposal, node, settings};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::ids::Span;

fn run_init(options: &Options) -> Result<init::CreatedCluster, Error> {
    init::run(options, fairpost::now())
}

/// Every file below `folder`, with its mode and content.
fn snapshot(folder: &Path) -> BTreeMap<PathBuf, (u32, Vec<u8>)> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(snapshot(&path));
        } else {
            let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
            let content = fs::read(&path).unwrap();
            files.insert(path, (mode, content));
        }
    }
    files
}

fn fairpostctl(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_fairpostctl")).args(arguments).output().unwrap()
}

/// Asserts the exit code of `fairpostctl`. Returns its standard output and its standard error.
#[track_caller]
fn expect_exit(arguments: &[&str], code: i32) -> (String, String) {
    let output = fairpostctl(arguments);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", stderr(&output));
    (String::from_utf8(output.stdout.clone()).unwrap(), stderr(&output))
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn init_creates_all_files_and_keeps_secrets_private() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = run_init(&Options::new(folder.path())).unwrap();
    assert_eq!((cluster.quorum.n(), cluster.quorum.f(), cluster.quorum.q()), (4, 1, 3));

    let files = snapshot(folder.path());
    let mode = |name: &str| files.get(&folder.path().join(name)).unwrap_or_else(|| panic!("no {name}")).0;
    for name in ["ca/ca.key", "operator/operator.key"] {
        assert_eq!(mode(name), 0o600, "{name}");
    }
    for node in ["n1", "n2", "n3", "n4"] {
        for secret in ["identity.key", "tls.pem"] {
            assert_eq!(mode(&format!("{node}/{secret}")), 0o600, "{node}/{secret}");
        }
        for public in ["fairpostd.toml", "node.card"] {
            assert!(files.contains_key(&folder.path().join(node).join(public)), "{node}/{public}");
        }
    }
    // There is no key share and no cluster key before the key ceremony.
    assert!(files.contains_key(&folder.path().join("cluster.proposal")));
    assert!(files.contains_key(&folder.path().join("ca/ca.crt")));
    assert_eq!(files.len(), 3 + 1 + 4 * 4, "{:?}", files.keys());
}

#[test]
fn names_keep_the_nodes_order_and_the_proposal_is_approved() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { nodes: 11, ..Options::new(folder.path()) };
    let cluster = run_init(&options).unwrap();
    let proposal = read_proposal(folder.path());
    assert_eq!((proposal.members().len(), proposal.quorum().f()), (11, 3));
    assert_eq!(proposal.digest(), cluster.proposal);
    for (member, node) in proposal.members().iter().zip(&cluster.nodes) {
        assert_eq!(member.name, node.name);
        let card = node::read_card(&folder.path().join(&node.name).join("node.card")).unwrap();
        assert_eq!((card.identity, card.address), (member.identity, member.address.clone()));
    }
}

#[test]
fn each_node_has_its_own_ports_and_the_operator_is_in_the_view() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { base_port: 9000, ..Options::new(folder.path()) };
    run_init(&options).unwrap();
    let proposal = read_proposal(folder.path());
    for (number, member) in (1..).zip(proposal.members()) {
        let config = Config::load(&folder.path().join(&member.name).join("fairpostd.toml")).unwrap();
        assert_eq!(config.listen.to_string(), member.address);
        assert_eq!(config.listen.port(), 9000 + number);
        assert_eq!(config.metrics_listen.unwrap().port(), 9100 + number);
        assert_eq!(
            settings::validate(&folder.path().join(&member.name).join("fairpostd.toml")).unwrap(),
            config
        );
    }
    let key = folder.path().join("operator/operator.key");
    assert_eq!(proposal.draft().operators, [read_key(&key).unwrap().verifying_key()]);
    assert!(OperatorCredentials::open(&key).is_ok());
}

#[test]
fn a_generated_configuration_has_only_non_default_values() {
    let folder = tempfile::tempdir().unwrap();
    run_init(&Options::new(folder.path())).unwrap();
    let text = fs::read_to_string(folder.path().join("n2/fairpostd.toml")).unwrap();
    let keys: Vec<&str> =
        text.lines().filter_map(|line| line.split_once(" = ").map(|(key, _)| key)).collect();
    assert_eq!(keys, ["name", "listen", "metrics_listen"], "{text}");
}

#[test]
fn the_rules_are_in_the_view() {
    let folder = tempfile::tempdir().unwrap();
    let mut options = Options::new(folder.path());
    options.parameters.skew = Span::from_millis(2_000);
    options.parameters.shortest_lifetime = Span::from_seconds(5);
    run_init(&options).unwrap();
    assert_eq!(read_proposal(folder.path()).draft().parameters, options.parameters);
}

#[test]
fn a_second_init_is_refused_and_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    run_init(&Options::new(folder.path())).unwrap();
    let before = snapshot(folder.path());
    let error = run_init(&Options::new(folder.path())).unwrap_err();
    assert!(matches!(error, Error::NotEmpty { .. }), "{error}");
    assert_eq!(snapshot(folder.path()), before);

    let arguments = ["init", "--dir", &folder.path().display().to_string()];
    let output = fairpostctl(&arguments);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("is not empty"), "{}", stderr(&output));
    assert_eq!(snapshot(folder.path()), before);
}

#[test]
fn a_failed_init_leaves_nothing_behind() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("deep/cluster");
    // The long name is rejected only when the proposal is built, after the CA has been written.
    let options = Options { name: "x".repeat(64), ..Options::new(&folder) };
    assert!(matches!(run_init(&options).unwrap_err(), Error::Proposal(_)));
    assert!(!folder.exists());
    fs::create_dir_all(&folder).unwrap();
    assert!(run_init(&options).is_err());
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
}

#[test]
fn too_few_nodes_for_the_faults_says_how_many_it_takes() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { nodes: 6, faults: Some(2), ..Options::new(folder.path()) };
    let error = run_init(&options).unwrap_err().to_string();
    assert_eq!(error, "6 servers can't tolerate 2 compromised ones: that requires at least 7");
    for nodes in [0, 65] {
        assert!(matches!(run_init(&Options { nodes, ..options.clone() }), Err(Error::Quorum(_))), "{nodes}");
    }
}

#[test]
fn ports_beyond_the_last_one_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let options = |base_port| Options { base_port, ..Options::new(folder.path()) };
    let error = run_init(&options(65_432)).unwrap_err().to_string();
    assert_eq!(error, "4 servers from base port 65432 need ports up to 65536, but the highest port is 65535");
    assert!(run_init(&options(65_431)).is_ok());
}

#[test]
fn an_address_nobody_can_connect_to_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { host: "0.0.0.0".parse().unwrap(), ..Options::new(folder.path()) };
    assert!(matches!(run_init(&options), Err(Error::Host { .. })));
}

#[test]
fn each_node_may_have_an_address_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("spread").display().to_string();
    let hosts = "10.0.0.1,10.0.0.2,10.0.0.3,10.0.0.4";
    expect_exit(&["init", "--dir", &dir, "--hosts", hosts, "--base-port", "7000"], 0);
    let proposal = read_proposal(&folder.path().join("spread"));
    let addresses: Vec<&str> = proposal.members().iter().map(|member| &*member.address).collect();
    assert_eq!(addresses, ["10.0.0.1:7001", "10.0.0.2:7002", "10.0.0.3:7003", "10.0.0.4:7004"]);

    let options = Options { hosts: vec!["10.0.0.1".parse().unwrap()], ..Options::new(folder.path()) };
    assert!(matches!(run_init(&options), Err(Error::Hosts { expected: 4, found: 1 })));
    let nowhere = ["10.0.0.1", "10.0.0.2", "0.0.0.0", "10.0.0.4"].map(|host| host.parse().unwrap());
    let options = Options { hosts: nowhere.to_vec(), ..Options::new(folder.path()) };
    assert!(matches!(run_init(&options), Err(Error::Host { .. })));
}

#[test]
fn init_warns_if_the_cluster_is_only_crash_tolerant() {
    let folder = tempfile::tempdir().unwrap();
    let target = folder.path().join("three");
    let (stdout, _) = expect_exit(&["init", "--nodes", "3", "--dir", &target.display().to_string()], 0);
    assert!(stdout.contains("crash-tolerant only") && stdout.contains("at least 4 servers"), "{stdout}");
    for next in ["fairpostd run --config", "fairpostctl key ceremony --dir", "fairpostctl status --dir"] {
        assert!(stdout.contains(next), "{next}: {stdout}");
    }
}

#[test]
fn wrong_usage_ends_with_64_and_help_with_0() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display().to_string();
    for arguments in [
        &["init"][..],
        &["no-such-verb"],
        &["init", "--dir", &dir, "--faults", "2"],
        &["init", "--dir", &dir, "--base-port", "70000"],
        &["init", "--dir", &dir, "--base-port", "65500"],
        &["init", "--dir", &dir, "--skew-ms", "0"],
        &["init", "--dir", &dir, "--shortest-lifetime-s", "10", "--longest-lifetime-s", "9"],
        &["status"],
    ] {
        expect_exit(arguments, 64);
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    assert_eq!(fairpostctl(&["status", "--help"]).status.code(), Some(0));
    assert_eq!(fairpostctl(&["--version"]).status.code(), Some(0));
}

#[test]
fn an_unreachable_cluster_exits_with_75() {
    let folder = tempfile::tempdir().unwrap();
    // No server is started, so nothing on this port answers as a member.
    let dir = folder.path().join("cluster");
    let options = Options { nodes: 1, base_port: 39_000, ..Options::new(&dir) };
    run_init(&options).unwrap();
    let (_, message) =
        expect_exit(&["key", "ceremony", "--timeout", "1", "--dir", &dir.display().to_string()], 75);
    assert!(message.contains("n1 does not answer"), "{message}");
    assert!(!dir.join("cluster.trust").exists());
    let (_, message) = expect_exit(&["status", "-o", "json", "--dir", &dir.display().to_string()], 1);
    assert!(message.contains("cluster.trust"), "{message}");
}

#[test]
fn before_the_key_ceremony_every_command_says_that_it_is_next() {
    let folder = tempfile::tempdir().unwrap();
    run_init(&Options::new(folder.path())).unwrap();
    let dir = folder.path().display().to_string();
    let next = format!("run `fairpostctl key ceremony --dir {dir}`");
    let verbs = [
        "status",
        "health",
        "member list",
        "audit",
        "blame list",
        "refusals",
        "storage scrub",
        "exchange list",
        "cert expiry",
        "bench",
    ];
    for verb in verbs {
        let arguments: Vec<&str> = verb.split(' ').chain(["--dir", &dir]).collect();
        let (_, message) = expect_exit(&arguments, 1);
        assert!(message.contains(&next), "{verb}: {message}");
    }
    // A misspelt file name does not get this advice.
    let output = fairpostctl(&["health", "--dir", &dir, "--cluster", &format!("{dir}/cluster.turst")]);
    assert!(!stderr(&output).contains("key ceremony"), "{}", stderr(&output));
}

#[test]
#[ignore = "system, ci: needs user namespaces"]
fn a_command_ends_while_a_name_is_still_looked_up() {
    // A name lookup reads /etc/hosts first, and blocks here because that is a FIFO without a writer.
    const SCRIPT: &str = r#"
        "$0" node init --dir n1 --name n1 --address n1.example.org:7400 > n1.card
        "$0" operator new --out ada.key > ada.pub
        "$0" ca init --dir ca
        "$0" proposal new --name post --card n1.card --operator ada.pub --anchor ca/ca.crt > cluster.proposal
        "$0" proposal approve --operator ada.key cluster.proposal
        mkfifo hosts
        mount --bind hosts /etc/hosts
        exec "$0" key ceremony --proposal cluster.proposal --operator ada.key --out cluster.trust --timeout 1
    "#;
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new("timeout")
        .args(["300", "unshare", "--map-root-user", "--mount", "/bin/sh", "-ec", SCRIPT])
        .arg(env!("CARGO_BIN_EXE_fairpostctl"))
        .current_dir(folder.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(75), "{}", stderr(&output));
}

#[test]
fn a_configuration_with_another_nodes_keys_does_not_pass() {
    let folder = tempfile::tempdir().unwrap();
    run_init(&Options::new(folder.path())).unwrap();
    let config = folder.path().join("n1/fairpostd.toml");
    expect_exit(&["config", "validate", "--config", &config.display().to_string()], 0);

    fs::copy(folder.path().join("n2/tls.pem"), folder.path().join("n1/tls.pem")).unwrap();
    assert!(matches!(settings::validate(&config), Err(settings::Error::Binding { .. })));
    fs::copy(folder.path().join("n2/identity.key"), folder.path().join("n1/identity.key")).unwrap();
    assert!(matches!(settings::validate(&config), Err(settings::Error::Identity { .. })));
}

#[test]
fn a_flag_overrides_its_environment_variable() {
    const EXPORTED: [(&str, &str); 2] =
        [("FAIRPOSTCTL_CLUSTER", "/exported/trust"), ("FAIRPOSTCTL_OPERATOR", "/exported/key")];
    let folder = tempfile::tempdir().unwrap();
    run_init(&Options::new(folder.path())).unwrap();
    let (own_dir, config) = (folder.path().display().to_string(), folder.path().join("n1/fairpostd.toml"));
    let config = config.display().to_string();
    // Each command fails, and names the first file that it looks for.
    let cases: [(&[&str], &str); 6] = [
        (&["health"], "/exported/trust"),
        (&["health", "--operator", "/given/key"], "/exported/trust"),
        (&["health", "--cluster", "/given/trust"], "/given/trust"),
        (&["audit", "--dir", "/given"], "/given/cluster.trust"),
        (&["share", "close", "--dir", "/given", "--member", "n2"], "/given/cluster.trust"),
        (&["share", "close", "--config", &config], &own_dir),
    ];
    for (arguments, expected) in cases {
        let mut process = Command::new(env!("CARGO_BIN_EXE_fairpostctl"));
        let output = process.args(arguments).env_remove("FAIRPOSTCTL_DIR").envs(EXPORTED).output().unwrap();
        let message = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {message}");
        assert!(message.contains(expected), "{arguments:?}: {message}");
    }
    let help = String::from_utf8(fairpostctl(&["health", "--help"]).stdout).unwrap();
    for variable in ["FAIRPOSTCTL_DIR", "FAIRPOSTCTL_CLUSTER", "FAIRPOSTCTL_OPERATOR"] {
        assert!(help.contains(variable), "{help}");
    }
}

#[test]
fn an_invisible_systemd_credential_blocks_no_command() {
    let folder = tempfile::tempdir().unwrap();
    run_init(&Options::new(folder.path())).unwrap();
    let config = folder.path().join("n1/fairpostd.toml");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text + "passphrase = \"credential:passphrase\"\n").unwrap();
    let config = config.display().to_string();
    for verb in ["show", "validate"] {
        expect_exit(&["config", verb, "--config", &config], 0);
    }
}

#[test]
fn servers_that_never_met_become_a_proposal_that_two_operators_approve() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let mut proposal_arguments: Vec<String> =
        ["proposal", "new", "--name", "post", "--agreeing", "2"].map(Into::into).to_vec();
    for number in 1..=4 {
        let (name, address) = (format!("n{number}"), format!("n{number}.example.org:7400"));
        let arguments = ["node", "init", "--dir", &path(&name), "--name", &name, "--address", &address];
        let (card, _) = expect_exit(&arguments, 0);
        fs::write(path(&format!("{name}.card")), card).unwrap();
        proposal_arguments.extend(["--card".into(), path(&format!("{name}.card"))]);
        let before = snapshot(&folder.path().join(&name));
        expect_exit(&arguments, 1);
        assert_eq!(snapshot(&folder.path().join(&name)), before);
    }
    for name in ["ada", "ben", "eve"] {
        let (key, _) = expect_exit(&["operator", "new", "--out", &path(&format!("{name}.key"))], 0);
        fs::write(path(&format!("{name}.pub")), key).unwrap();
        expect_exit(&["operator", "new", "--out", &path(&format!("{name}.key"))], 1);
    }
    expect_exit(&["ca", "init", "--dir", &path("ca")], 0);
    proposal_arguments
        .extend(["--operator", &path("ada.pub"), "--operator", &path("ben.pub")].map(Into::into));
    proposal_arguments.extend(["--anchor", &path("ca/ca.crt")].map(Into::into));
    let arguments: Vec<&str> = proposal_arguments.iter().map(String::as_str).collect();
    let (proposal, _) = expect_exit(&arguments, 0);
    for copy in ["ada.proposal", "ben.proposal"] {
        fs::write(path(copy), &proposal).unwrap();
    }
    expect_exit(&["proposal", "approve", "--operator", &path("ada.key"), &path("ada.proposal")], 0);
    let (_, problem) =
        expect_exit(&["proposal", "approve", "--operator", &path("eve.key"), &path("ada.proposal")], 1);
    assert!(problem.contains("none of the 2 operators listed in the cluster proposal"), "{problem}");
    // One of the two required approvals does not start the ceremony.
    let ceremony = |proposal: &str, code| {
        let (proposal, key, out) = (path(proposal), path("ada.key"), path("cluster.trust"));
        let arguments =
            ["key", "ceremony", "--proposal", &proposal, "--operator", &key, "--out", &out, "--timeout", "1"];
        expect_exit(&arguments, code)
    };
    let (_, problem) = ceremony("ada.proposal", 1);
    assert!(problem.contains("1 of the proposal's operators approved it, but 2"), "{problem}");
    expect_exit(&["proposal", "approve", "--operator", &path("ben.key"), &path("ben.proposal")], 0);
    let (merged, _) = expect_exit(&["proposal", "merge", &path("ada.proposal"), &path("ben.proposal")], 0);
    fs::write(path("cluster.proposal"), merged).unwrap();
    let (summary, _) = expect_exit(&["proposal", "show", &path("cluster.proposal")], 0);
    assert!(summary.contains("2 of 2 required: a key ceremony can begin"), "{summary}");
    assert!(summary.contains("n3.example.org:7400"), "{summary}");
    // Now the approvals suffice, but no server is running.
    ceremony("cluster.proposal", 75);
    // A card with one changed character is rejected.
    let mut card = fs::read_to_string(path("n1.card")).unwrap();
    let middle = card.len() / 2;
    card.replace_range(middle..=middle, if card[middle..].starts_with('A') { "B" } else { "A" });
    fs::write(path("n1.card"), card).unwrap();
    expect_exit(&arguments, 1);
}

fn read_proposal(folder: &Path) -> Proposal {
    bootstrap_proposal::read(&folder.join("cluster.proposal")).unwrap().agreed().unwrap().clone()
}

#[test]
#[ignore = "system, ci: needs the openssl command"]
fn an_authority_is_bound_to_named_domains() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display().to_string();
    let (_, message) = expect_exit(&["ca", "init", "--dir", &dir, "--domain", "anna@example.org"], 64);
    assert!(message.contains("a mail domain"), "{message}");
    expect_exit(&["ca", "init", "--dir", &dir, "--domain", "Example.ORG", "--domain", ".example.net"], 0);
    let arguments = ["x509", "-noout", "-ext", "nameConstraints", "-in", &format!("{dir}/ca.crt")];
    let extension =
        String::from_utf8(Command::new("openssl").args(arguments).output().unwrap().stdout).unwrap();
    let words: Vec<_> = extension.split_whitespace().skip(3).collect();
    assert_eq!(words, ["critical", "Permitted:", "email:example.org", "email:.example.net"]);
}
