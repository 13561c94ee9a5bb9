//! Tests operator tasks on running nodes: changing the leader, draining a node, locking and unlocking a key share,
//! renewing a TLS certificate, running `doctor`, and collecting a debug bundle.

mod alarms;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost_api::tls::{ChannelOptions, ExpectedPeer, client_config};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::{
    ClearBlameRequest, CloseShareRequest, OpenShareRequest, ReloadTlsRequest, SetDrainedRequest, ShareState,
    StepDownRequest,
};
use fairpost_node::config::Config;
use fairpost_ops::member;
use fairpost_ops::operator::OperatorCredentials;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, CommandOutput, Parties, Settings, call, ctl, eventually, open, prove, request, sign_request,
    test_mail,
};
use rustls_pki_types::ServerName;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

const HOUR: Span = Span::from_seconds(3600);

/// Runs `fairpostctl share` with a long timeout, because deriving a key from a passphrase is slow on a busy machine.
async fn run_share_command(words: &str, input: &[u8]) -> CommandOutput {
    ctl(format!("share {words} --timeout 60").split(' ')).stdin(input).output().await.unwrap()
}

/// Tries to drain a member without which there is no quorum, and returns the refusal. The default timeout keeps
/// the wait for the other members short.
async fn refused_drain(cluster: &Cluster, name: &str) -> CommandOutput {
    let output = ctl(["member", "drain", name, "--dir"]).args([cluster.path()]).output().await.unwrap();
    assert_eq!(output.code, Some(2), "{output:?}");
    output
}

fn parse_report(output: &CommandOutput) -> Value {
    serde_json::from_slice(&output.out).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

async fn deliver_and_prove(cluster: &Cluster, people: &Parties, node: usize) {
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap(), test_mail());
    prove(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap();
}

fn config(cluster: &Cluster, node: usize) -> Config {
    Config::load(&cluster.nodes[node].config).unwrap()
}

/// Returns the node's key share in hexadecimal, from its unencrypted file.
fn share_secret(cluster: &Cluster, node: usize) -> String {
    let text = fs::read_to_string(config(cluster, node).share).unwrap();
    let line =
        text.lines().find_map(|line| line.strip_prefix("share = \"")).expect("the share file is unencrypted");
    line.trim_end_matches('"').to_owned()
}

/// Returns every file below a directory.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { all.extend(files_below(&path)) } else { all.push(path) }
    }
    all
}

/// Returns the files that contain any of the `needles`.
fn files_containing(files: &[PathBuf], needles: &[&[u8]]) -> Vec<PathBuf> {
    let holds = |path: &&PathBuf| {
        let bytes = fs::read(path).unwrap_or_default();
        needles.iter().any(|needle| memchr::memmem::find(&bytes, needle).is_some())
    };
    files.iter().filter(holds).cloned().collect()
}

async fn wait_for_share_state(cluster: &Cluster, node: usize, expected: ShareState) {
    let probe = async || (cluster.status(node).await.ok()?.share() == expected).then_some(());
    let result = eventually(&format!("the share of {node} as {expected:?}"), probe).await;
    result.unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(node)));
}

fn write_passphrase_file(cluster: &Cluster, name: &str, text: &str) -> String {
    let path = cluster.path().join(name);
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_steps_down_and_a_node_is_drained_without_a_client_noticing() {
    tokio::time::timeout(Duration::from_secs(900), Box::pin(step_down_and_drain()))
        .await
        .expect("the step-down and the drains end within the timeout");
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_drains_leave_a_quorum() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    cluster.wait_healthy().await.unwrap();
    let (trust, key) = (cluster.path().join("cluster.trust"), cluster.path().join("operator/operator.key"));
    let access = fairpost_ops::cluster::Cluster::open(&trust, &key, Duration::from_secs(3)).unwrap();
    let drain = |name| Box::pin(member::drain(&access, name, false, Duration::from_secs(60)));
    let results = <[_; 2]>::from(tokio::join!(drain("n1"), drain("n2")));
    assert!(results.iter().any(|result| matches!(result, Err(member::Error::Needed { .. }))), "{results:?}");
    for (node, result) in results.iter().enumerate() {
        assert_eq!(cluster.status(node).await.unwrap().drained, result.is_ok(), "{result:?}");
    }
}

async fn step_down_and_drain() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    deliver_and_prove(&cluster, &people, 0).await;
    // These steps are retried, because on a busy machine the leader may change before the command arrives.
    let follower_refuses = async || {
        let leader = cluster.leader().await.ok()?;
        let (name, other) = (&cluster.nodes[leader].name, &cluster.nodes[(leader + 1) % 4].name);
        let output = cluster.ctl(&format!("member step-down {other}")).await.unwrap();
        (output.code == Some(1) && output.err.contains(&format!("is not the leader; {name} is")))
            .then_some(())
    };
    eventually("a follower to refuse the step-down and name the leader", follower_refuses).await.unwrap();
    let unknown_member = cluster.ctl("member step-down n9").await.unwrap();
    assert_eq!(unknown_member.code, Some(64), "{unknown_member:?}");
    assert!(unknown_member.err.contains("n1, n2, n3, n4"), "{}", unknown_member.err);

    let step_down = async || {
        let leader = cluster.leader().await.ok()?;
        let name = cluster.nodes[leader].name.clone();
        let changed = cluster.ctl(&format!("member step-down {name} -o json")).await.unwrap();
        // The election may also take longer than the command waits.
        let reasons = ["is not the leader", "no known leader", "no other member became leader within"];
        let is_transient = reasons.iter().any(|reason| changed.err.contains(reason));
        assert!(changed.code == Some(0) || is_transient, "{changed:?}\n{}", cluster.log(leader));
        (changed.code == Some(0)).then_some((leader, name, changed))
    };
    let (leader, name, changed) = eventually("another leader", step_down).await.unwrap();
    let changed = parse_report(&changed);
    assert_eq!(changed["before"], name.as_str());
    assert_ne!(changed["leader"], name.as_str());
    deliver_and_prove(&cluster, &people, leader).await;

    // The current leader is drained, and clients that try it first are still served.
    let leader = cluster.leader().await.unwrap();
    let name = cluster.nodes[leader].name.clone();
    let drained = cluster.ctl(&format!("member drain {name}")).await.unwrap();
    assert_eq!(drained.code, Some(0), "{drained:?}");
    let status = cluster.status(leader).await.unwrap();
    assert!(status.drained && !status.ready && status.role != "leader", "{status:?}");
    assert!(status.not_ready_because.contains("drained"), "{}", status.not_ready_because);
    let sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let status_request = request(cluster.trust.cluster(), Method::Status, sealed.nro(), None);
    let status_request = sign_request(&people.sender, status_request, sealed.nro().bytes(), None).unwrap();
    let refused = call(&cluster.channel(leader).unwrap(), Method::Status, status_request).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused:?}");
    deliver_and_prove(&cluster, &people, leader).await;
    assert_ne!(cluster.leader().await.unwrap(), leader);
    // A second drain is refused: both nodes could then be stopped, and two are no quorum.
    refused_drain(&cluster, &cluster.nodes[(leader + 1) % 4].name).await;
    assert!(!cluster.status((leader + 1) % 4).await.unwrap().drained);
    // The drained node still votes and signs: with another node down, the quorum needs it.
    let stopped = (0..4).find(|node| *node != leader).unwrap();
    cluster.stop(stopped).await.unwrap();
    deliver_and_prove(&cluster, &people, leader).await;

    let third = (0..4).find(|node| *node != leader && *node != stopped).unwrap();
    let refused = refused_drain(&cluster, &cluster.nodes[third].name).await;
    assert!(
        refused
            .err
            .contains("only 1 members that are ready to sign and reach each other, but the quorum is 3"),
        "{}",
        refused.err
    );
    cluster.launch(stopped).unwrap();
    cluster.wait_ready(stopped).await.unwrap();

    let undone = cluster.ctl(&format!("member drain {name} --undo")).await.unwrap();
    assert_eq!(undone.code, Some(0), "{undone:?}");
    cluster.wait_ready(leader).await.unwrap();
    let list = eventually("`member list` to succeed", async || {
        let list = cluster.ctl("member list -o json").await.unwrap();
        (list.code == Some(0)).then_some(list)
    });
    let list = list.await.unwrap();
    let members = parse_report(&list)["members"].as_array().unwrap().clone();
    assert!(members.len() == 4 && members.iter().all(|member| member["ready"] == true), "{members:?}");

    // The node may lead again after the undo. Draining all others forces it to.
    for other in (0..4).filter(|other| *other != leader) {
        let args = format!("member drain {} --force", cluster.nodes[other].name);
        let drained = cluster.ctl(&args).await.unwrap();
        assert_eq!(drained.code, Some(0), "{drained:?}");
    }
    assert_eq!(cluster.leader().await.unwrap(), leader);
}

/// Another member's key gives only read access to a node's admin service.
#[tokio::test(flavor = "multi_thread")]
async fn a_members_key_cannot_administer_other_members() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let member = &cluster.trust.view().members()[1];
    let admin_client_as = |node: usize| {
        let key = OperatorCredentials::open(&config(&cluster, node).identity).unwrap();
        AdminClient::new(key.channel(member, ChannelOptions::default()).unwrap())
    };
    let is_denied =
        |result: Result<(), Status>| result.is_err_and(|status| status.code() == Code::PermissionDenied);
    for caller in [0, 1] {
        let mut admin = admin_client_as(caller);
        assert!(is_denied(admin.set_drained(SetDrainedRequest { drained: true }).await.map(drop)));
        assert!(is_denied(admin.step_down(StepDownRequest { rest_millis: 1 }).await.map(drop)));
        assert!(is_denied(admin.clear_blame(ClearBlameRequest { member: "n2".into() }).await.map(drop)));
    }
    let mut admin = admin_client_as(0);
    assert!(is_denied(admin.open_share(OpenShareRequest::default()).await.map(drop)));
    assert!(is_denied(admin.close_share(CloseShareRequest {}).await.map(drop)));
    assert!(is_denied(admin.reload_tls(ReloadTlsRequest {}).await.map(drop)));
    // The node's own key is allowed, because local commands use it.
    admin_client_as(1).reload_tls(ReloadTlsRequest {}).await.unwrap();
    one_operators_key_takes_all_servers_out_of_service(&cluster).await;
}

/// The cluster does not record which operator owns which server, so any operator may administer all.
async fn one_operators_key_takes_all_servers_out_of_service(cluster: &Cluster) {
    for node in 0..4 {
        let mut admin = AdminClient::new(cluster.operator_channel(node).unwrap());
        admin.set_drained(SetDrainedRequest { drained: true }).await.unwrap();
        admin.close_share(CloseShareRequest {}).await.unwrap();
        let status = cluster.status(node).await.unwrap();
        assert_eq!((status.drained, status.share()), (true, ShareState::Closed), "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_share_can_be_locked_and_unlocked_and_stays_encrypted() {
    tokio::time::timeout(Duration::from_secs(900), lock_and_unlock_share())
        .await
        .expect("locking and unlocking end within the timeout");
}

async fn lock_and_unlock_share() {
    const NODE: usize = 1;
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    deliver_and_prove(&cluster, &people, NODE).await;
    let secret = share_secret(&cluster, NODE);
    let secret_bytes = decode_hex(&secret);
    let path = cluster.nodes[NODE].config.display().to_string();
    let right = write_passphrase_file(&cluster, "right", "correct horse\n");
    let wrong = write_passphrase_file(&cluster, "wrong", "battery staple\n");

    let without_passphrase = run_share_command(&format!("close --config {path}"), b"").await;
    assert_eq!(without_passphrase.code, Some(64), "{without_passphrase:?}");
    assert!(without_passphrase.err.contains("--passphrase-file"), "{}", without_passphrase.err);
    assert_eq!(cluster.status(NODE).await.unwrap().share(), ShareState::Working);

    // Options that change the share file work only on the node's own machine.
    for words in ["close --keep-open", "open --decrypt-file", &format!("close --passphrase-file {right}")] {
        let refused = cluster.ctl(&format!("share {words} --member n2")).await.unwrap();
        assert_eq!(refused.code, Some(64), "{words}: {refused:?}");
        assert_eq!(cluster.status(NODE).await.unwrap().share(), ShareState::Working, "{words}");
    }

    let closed = run_share_command(&format!("close --config {path} --passphrase-file {right}"), b"").await;
    assert_eq!(closed.code, Some(0), "{closed:?}");
    wait_for_share_state(&cluster, NODE, ShareState::Closed).await;
    // A different passphrase is refused: an owner who believed it had replaced the old one would lose the share.
    let other = run_share_command(&format!("close --config {path} --passphrase-file {wrong}"), b"").await;
    assert_eq!(other.code, Some(1), "{other:?}");
    assert!(other.err.contains("already encrypted") && other.err.contains("--decrypt-file"), "{}", other.err);
    // Closing also deletes a temporary file that a killed command has left beside the share.
    let share = config(&cluster, NODE).share;
    let name = share.file_name().unwrap().to_str().unwrap();
    fs::write(share.with_file_name(format!(".{name}.new-0123456789abcdef")), &secret).unwrap();
    let closed_again =
        run_share_command(&format!("close --config {path} --passphrase-file {right}"), b"").await;
    assert_eq!(closed_again.code, Some(0), "{closed_again:?}");
    // The quorum does not count on a node with a closed share, so it can be drained although there is no margin.
    for words in ["member drain n2", "member drain n2 --undo"] {
        let drained = cluster.ctl(words).await.unwrap();
        assert_eq!(drained.code, Some(0), "{drained:?}");
    }
    // No file has the share unencrypted any more, and the other three nodes are a quorum.
    let node_files = files_below(cluster.nodes[NODE].config.parent().unwrap());
    assert!(node_files.len() > 10, "{node_files:?}");
    assert_eq!(files_containing(&node_files, &[secret.as_bytes(), &secret_bytes]), Vec::<PathBuf>::new());
    deliver_and_prove(&cluster, &people, NODE).await;
    let metrics = cluster.metrics(NODE).await.unwrap();
    assert!(metrics.lines().any(|line| line == "fairpost_share_usable 0"), "{metrics}");
    let status = cluster.ctl("status").await.unwrap();
    assert_eq!(status.code, Some(2), "{status:?}");
    let stdout = String::from_utf8(status.out).unwrap();
    assert!(
        stdout.contains(
            "its key share is unavailable, so it does not sign: its key share is locked; unlock it with"
        ),
        "{stdout}"
    );

    // The share stays closed after a restart, and a wrong passphrase does not open it.
    cluster.stop(NODE).await.unwrap();
    cluster.launch(NODE).unwrap();
    wait_for_share_state(&cluster, NODE, ShareState::Closed).await;
    let refused = run_share_command(&format!("open --config {path} --passphrase-file {wrong}"), b"").await;
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.err.contains("wrong passphrase"), "{}", refused.err);
    assert_eq!(cluster.status(NODE).await.unwrap().share(), ShareState::Closed);

    // An operator opens it remotely, with the passphrase on standard input. Another member may not.
    let dir = cluster.path().display().to_string();
    let remote_open =
        format!("open --member n2 --passphrase-file - --cluster {dir}/cluster.trust --operator");
    let other = run_share_command(
        &format!("{remote_open} {}", config(&cluster, 0).identity.display()),
        b"correct horse\n",
    )
    .await;
    assert_eq!(other.code, Some(1), "{other:?}");
    assert!(other.err.contains("only operators may call this"), "{}", other.err);
    let opened =
        run_share_command(&format!("{remote_open} {dir}/operator/operator.key"), b"correct horse\n").await;
    assert_eq!(opened.code, Some(0), "{opened:?}");
    wait_for_share_state(&cluster, NODE, ShareState::Working).await;
    cluster.wait_ready(NODE).await.unwrap();
    // With another node down, this one's votes and shares are needed.
    cluster.stop(3).await.unwrap();
    deliver_and_prove(&cluster, &people, 0).await;

    // With a passphrase file, the node opens its share at the start. With a wrong one, it starts with the share closed.
    cluster.append_config(NODE, &format!("passphrase = {right:?}")).unwrap();
    cluster.stop(NODE).await.unwrap();
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    deliver_and_prove(&cluster, &people, 2).await;
    fs::copy(&wrong, &right).unwrap();
    cluster.stop(NODE).await.unwrap();
    cluster.launch(NODE).unwrap();
    wait_for_share_state(&cluster, NODE, ShareState::Closed).await;
    assert!(cluster.log(NODE).contains("the key share remains locked"), "{}", cluster.log(NODE));

    // `--decrypt-file` restores the unencrypted file.
    let decrypted = run_share_command(
        &format!("open --config {path} --decrypt-file --passphrase-file -"),
        b"correct horse",
    )
    .await;
    assert_eq!(decrypted.code, Some(0), "{decrypted:?}");
    wait_for_share_state(&cluster, NODE, ShareState::Working).await;
    assert!(fs::read_to_string(config(&cluster, NODE).share).unwrap().contains(&secret));
    deliver_and_prove(&cluster, &people, NODE).await;
    // A stopped node gives another exit code than one that refuses.
    cluster.stop(NODE).await.unwrap();
    let unanswered = run_share_command(&format!("open --config {path}"), b"").await;
    assert_eq!(unanswered.code, Some(75), "{unanswered:?}");
}

fn decode_hex(text: &str) -> Vec<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16).unwrap() as u8;
    text.as_bytes().chunks(2).map(|pair| digit(pair[0]) << 4 | digit(pair[1])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_renewed_while_the_node_runs() {
    tokio::time::timeout(Duration::from_secs(900), renew_certificate())
        .await
        .expect("the renewals end within the timeout");
}

/// Whether a node presents the certificate from its file to new connections.
async fn serves_certificate_from_file(cluster: &Cluster, node: usize) -> bool {
    let member = &cluster.trust.view().members()[node];
    let connector = TlsConnector::from(client_config(ExpectedPeer::Identity(member.identity), None).unwrap());
    let stream = TcpStream::connect(&member.address).await.unwrap();
    let stream = connector.connect(ServerName::try_from("node.example").unwrap(), stream).await.unwrap();
    let presented = STANDARD.encode(&stream.get_ref().1.peer_certificates().unwrap()[0]);
    let file = fs::read_to_string(config(cluster, node).tls).unwrap();
    file.split_whitespace().collect::<String>().contains(&presented)
}

async fn renew_certificate() {
    const NODE: usize = 2;
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    deliver_and_prove(&cluster, &people, NODE).await;
    let tls_expiry = async |cluster: &Cluster| {
        let expiry = cluster.ctl("cert expiry -o json").await.unwrap();
        assert_eq!(expiry.code, Some(0), "{expiry:?}");
        let parse_report = parse_report(&expiry);
        let certificates = parse_report["certificates"].as_array().unwrap().clone();
        assert_eq!(
            certificates.iter().filter(|entry| entry["kind"] == "anchor").count(),
            1,
            "{certificates:?}"
        );
        let own = certificates.iter().find(|entry| entry["kind"] == "tls" && entry["of"] == "n3").unwrap();
        own["not_after"].as_str().unwrap().to_owned()
    };
    let first_expiry = tls_expiry(&cluster).await;
    let path = cluster.nodes[NODE].config.display().to_string();
    let renew = async || {
        let try_renew = async || {
            let renewed = ctl(format!("cert renew --config {path}").split(' ')).output().await.unwrap();
            // A busy node may not confirm the reload in time.
            assert!(matches!(renewed.code, Some(0 | 75)), "{renewed:?}");
            (renewed.code == Some(0)).then_some(())
        };
        eventually("the node to confirm its new certificate", try_renew).await.unwrap();
    };
    let old = fs::read(config(&cluster, NODE).tls).unwrap();
    // Expiry times have whole seconds, so renew until the time changes.
    let second_expiry = loop {
        renew().await;
        let current_expiry = tls_expiry(&cluster).await;
        if current_expiry != first_expiry {
            break current_expiry;
        }
    };
    assert_ne!(fs::read(config(&cluster, NODE).tls).unwrap(), old);
    assert!(serves_certificate_from_file(&cluster, NODE).await);
    deliver_and_prove(&cluster, &people, NODE).await;
    // A restarted peer sees the new certificate, on connections in both directions.
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    cluster.stop(1).await.unwrap();
    deliver_and_prove(&cluster, &people, NODE).await;
    cluster.launch(1).unwrap();
    cluster.wait_ready(1).await.unwrap();

    // SIGHUP ignores another member's certificate, but reloads the node's old one.
    fs::copy(config(&cluster, 1).tls, config(&cluster, NODE).tls).unwrap();
    cluster.signal(NODE, "HUP").unwrap();
    let has_logged_failure =
        async || cluster.log(NODE).contains("failed to reload the TLS certificate").then_some(());
    eventually("the node to log the failed reload", has_logged_failure).await.unwrap();
    assert_eq!(tls_expiry(&cluster).await, second_expiry);
    fs::write(config(&cluster, NODE).tls, &old).unwrap();
    cluster.signal(NODE, "HUP").unwrap();
    let is_restored = async || (tls_expiry(&cluster).await == first_expiry).then_some(());
    eventually("the old certificate", is_restored).await.unwrap();
    assert!(serves_certificate_from_file(&cluster, NODE).await);
    // Renewal also works if the old certificate is damaged or lost.
    let tls = config(&cluster, NODE).tls;
    for lost in [false, true] {
        if lost {
            fs::remove_file(&tls).unwrap()
        } else {
            fs::write(&tls, "damaged").unwrap()
        }
        renew().await;
        assert!(serves_certificate_from_file(&cluster, NODE).await);
    }

    let expiring = cluster.ctl("cert expiry --within 36500").await.unwrap();
    assert_eq!(expiring.code, Some(2), "{expiring:?}");
    cluster.stop(NODE).await.unwrap();
    ctl(format!("cert renew --config {path}").split(' ')).expect(75).await;
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    deliver_and_prove(&cluster, &people, NODE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_reports_faults_and_a_debug_bundle_has_no_secret_or_address() {
    tokio::time::timeout(Duration::from_secs(900), run_doctor_and_debug_bundle())
        .await
        .expect("`doctor` and the debug bundle end within the timeout");
}

async fn run_doctor_and_debug_bundle() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    deliver_and_prove(&cluster, &people, 0).await;
    let levels = |output: &CommandOutput, check: &str| {
        let parse_report = parse_report(output);
        let all = parse_report["checks"].as_array().unwrap().clone();
        let found = all.into_iter().filter(|entry| entry["check"] == check);
        found
            .map(|entry| (entry["subject"].as_str().unwrap().to_owned(), entry["level"].clone()))
            .collect::<Vec<_>>()
    };
    let healthy = cluster.ctl("doctor -o json").await.unwrap();
    assert!(levels(&healthy, "member").iter().all(|(_, level)| level == "ok"), "{healthy:?}");
    assert!(levels(&healthy, "configuration").iter().all(|(_, level)| level == "ok"), "{healthy:?}");
    assert_eq!((levels(&healthy, "configuration").len(), levels(&healthy, "quorum").len()), (4, 1));
    assert!(levels(&healthy, "port").iter().all(|(_, level)| level == "ok"), "{healthy:?}");

    // One node is down, and another's key is readable by other users.
    cluster.stop(3).await.unwrap();
    let identity = config(&cluster, 0).identity;
    fs::set_permissions(&identity, fs::Permissions::from_mode(0o644)).unwrap();
    let degraded = cluster.ctl("doctor -o json").await.unwrap();
    assert_eq!(degraded.code, Some(2), "{degraded:?}");
    assert!(levels(&degraded, "member").contains(&("n4".into(), "warning".into())), "{degraded:?}");
    assert!(levels(&degraded, "configuration").contains(&("n1".into(), "failure".into())), "{degraded:?}");
    assert!(levels(&degraded, "port").contains(&("n4".into(), "note".into())), "{degraded:?}");
    assert!(levels(&degraded, "quorum").contains(&(String::new(), "warning".into())), "{degraded:?}");
    let text = cluster.ctl("doctor").await.unwrap();
    let text = String::from_utf8(text.out).unwrap();
    assert!(
        text.contains("run `chmod 0600` on it") && text.contains("-> check that the server is running"),
        "{text}"
    );
    fs::set_permissions(&identity, fs::Permissions::from_mode(0o600)).unwrap();
    // A second node is down, and the first one's witness database is missing.
    cluster.stop(2).await.unwrap();
    let (store, moved) = (config(&cluster, 3).data.join("witness"), cluster.path().join("away"));
    fs::rename(&store, &moved).unwrap();
    let without_quorum = cluster.ctl("doctor -o json").await.unwrap();
    assert!(
        levels(&without_quorum, "quorum").contains(&(String::new(), "failure".into())),
        "{without_quorum:?}"
    );
    assert!(
        levels(&without_quorum, "share").contains(&("n4".into(), "failure".into())),
        "{without_quorum:?}"
    );
    let step_down = cluster.ctl("member step-down").await.unwrap();
    // One of the two may still think that it leads.
    let expected = [(Some(1), "no known leader"), (Some(3), "an election requires 3")];
    assert!(
        expected.iter().any(|(code, reason)| step_down.code == *code && step_down.err.contains(reason)),
        "{step_down:?}"
    );
    fs::rename(&moved, &store).unwrap();
    let log = store.with_file_name("log");
    fs::rename(&log, &moved).unwrap();
    let without_log = String::from_utf8(cluster.ctl("doctor").await.unwrap().out).unwrap();
    assert!(without_log.contains("-> do not start the server"), "{without_log}");
    fs::rename(&moved, &log).unwrap();
    cluster.launch(2).unwrap();
    cluster.wait_ready(2).await.unwrap();
    // `doctor` also works with only one member's configuration.
    let local =
        ctl(["doctor", "-o", "json", "--config"]).args([&cluster.nodes[0].config]).output().await.unwrap();
    assert!(levels(&local, "member").contains(&("n4".into(), "warning".into())), "{local:?}");
    assert!(levels(&local, "configuration").contains(&("n1".into(), "ok".into())), "{local:?}");
    ctl(["doctor", "--config", "/nowhere/fairpostd.toml"]).expect(2).await;

    // Secrets that somebody has written into a log by hand are redacted too.
    let log = cluster.path().join("n1.log");
    let mut log_text = fs::read_to_string(&log).unwrap();
    log_text.push_str(&format!("from anna@example.org with share {}\n", share_secret(&cluster, 0)));
    fs::write(&log, log_text).unwrap();
    let out = cluster.path().join("bundle.tar");
    let bundle_args = format!("debug bundle --out {} --log {}", out.display(), log.display());
    let bundled = cluster.ctl(&bundle_args).await.unwrap();
    assert_eq!(bundled.code, Some(0), "{bundled:?}");
    let bytes = fs::read(&out).unwrap();
    for name in [
        "about.json",
        "status.json",
        "blames.json",
        "doctor.json",
        "metrics/n1.prom",
        "config/n2.json",
        "logs/n1.log",
    ] {
        assert!(bytes.windows(name.len()).any(|window| window == name.as_bytes()), "{name}");
    }
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains("from [address] with share [secret]") && text.contains("fairpost_verdicts_total"));
    let mut needles = vec![b"@example".to_vec()];
    for node in 0..4 {
        let (secret, config) = (share_secret(&cluster, node), config(&cluster, node));
        needles.push(decode_hex(&secret));
        needles.push(secret.into_bytes());
        for path in [config.identity, config.tls] {
            let pem = fs::read_to_string(path).unwrap();
            let lines = pem.lines().filter(|line| line.len() > 24 && !line.starts_with('-'));
            needles.extend(lines.map(|line| line.as_bytes().to_vec()));
        }
    }
    let needles: Vec<&[u8]> = needles.iter().map(Vec::as_slice).collect();
    assert_eq!(files_containing(std::slice::from_ref(&out), &needles), Vec::<PathBuf>::new());
    // No address is in any log, and no share in any file but its own.
    let logs: Vec<PathBuf> = (2..=4).map(|node| cluster.path().join(format!("n{node}.log"))).collect();
    assert_eq!(
        files_containing(&logs, &[b"anna@example.org", b"ben@example.org", b"@"]),
        Vec::<PathBuf>::new()
    );
    for node in 0..4 {
        let (text, own) = (share_secret(&cluster, node), config(&cluster, node).share);
        let all: Vec<PathBuf> =
            files_below(&cluster.path()).into_iter().filter(|path| *path != own && *path != log).collect();
        assert_eq!(
            files_containing(&all, &[text.as_bytes(), &decode_hex(&text)]),
            Vec::<PathBuf>::new(),
            "node {node}"
        );
    }
    let second_bundle = cluster.ctl(&bundle_args).await.unwrap();
    assert_eq!(second_bundle.code, Some(1), "{second_bundle:?}");
    assert!(
        second_bundle.err.contains("already exists") && fs::read(&out).unwrap() == bytes,
        "{}",
        second_bundle.err
    );
}
