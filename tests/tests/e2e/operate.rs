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
    Cluster, CommandOutput, Parties, Settings, call, eventually, mail, open, prove, request, run,
    sign_request,
};
use rustls_pki_types::ServerName;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

const HOUR: Span = Span::from_seconds(3600);

async fn ctl(words: &str, input: &[u8]) -> CommandOutput {
    run("fairpostctl", words.split(' '), input).await.unwrap()
}

/// Runs `fairpostctl` against this cluster.
async fn of(cluster: &Cluster, words: &str) -> CommandOutput {
    cluster.ctl(words).await.unwrap()
}

/// The command for shares, which waits longer for the node than by itself: to make a key of a passphrase takes a busy
/// machine its time.
async fn of_share(words: &str, input: &[u8]) -> CommandOutput {
    ctl(&format!("share {words} --timeout 60"), input).await
}

/// Tries to drain a member without which there is no quorum, and returns the refusal. The default timeout keeps
/// the wait for the other members short.
async fn needed(cluster: &Cluster, name: &str) -> CommandOutput {
    let ended = ctl(&format!("member drain {name} --dir {}", cluster.path().display()), b"").await;
    assert_eq!(ended.code, Some(2), "{ended:?}");
    ended
}

fn report(ended: &CommandOutput) -> Value {
    serde_json::from_slice(&ended.out).unwrap_or_else(|error| panic!("{error}: {ended:?}"))
}

async fn exchange(cluster: &Cluster, people: &Parties, node: usize) {
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap(), mail());
    prove(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap();
}

fn config(cluster: &Cluster, node: usize) -> Config {
    Config::load(&cluster.nodes[node].config).unwrap()
}

/// The secret of a share that is not encrypted.
fn secret(cluster: &Cluster, node: usize) -> String {
    let text = fs::read_to_string(config(cluster, node).share).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("share = \"")).expect("a share in clear");
    line.trim_end_matches('"').to_owned()
}

/// Every file below a folder.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { all.extend(files(&path)) } else { all.push(path) }
    }
    all
}

/// Which of these files hold one of these.
fn holding(files: &[PathBuf], needles: &[&[u8]]) -> Vec<PathBuf> {
    let holds = |path: &&PathBuf| {
        let bytes = fs::read(path).unwrap_or_default();
        needles.iter().any(|needle| memchr::memmem::find(&bytes, needle).is_some())
    };
    files.iter().filter(holds).cloned().collect()
}

async fn share_is(cluster: &Cluster, node: usize, expected: ShareState) {
    let probe = async || (cluster.status(node).await.ok()?.share() == expected).then_some(());
    let found = eventually(&format!("the share of {node} as {expected:?}"), probe).await;
    found.unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(node)));
}

fn passphrase(cluster: &Cluster, name: &str, text: &str) -> String {
    let path = cluster.path().join(name);
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_steps_down_and_a_node_is_drained_without_a_client_noticing() {
    tokio::time::timeout(Duration::from_secs(900), Box::pin(leaving())).await.expect("told in time");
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

async fn leaving() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    exchange(&cluster, &people, 0).await;
    // Here and below: on a busy machine another may lead by the time that it is asked.
    let wrong = async || {
        let leader = cluster.leader().await.ok()?;
        let (name, other) = (&cluster.nodes[leader].name, &cluster.nodes[(leader + 1) % 4].name);
        let wrong = of(&cluster, &format!("member step-down {other}")).await;
        (wrong.code == Some(1) && wrong.err.contains(&format!("is not the leader; {name} is"))).then_some(())
    };
    eventually("the word that another leads", wrong).await.unwrap();
    let nobody = of(&cluster, "member step-down n9").await;
    assert_eq!(nobody.code, Some(64), "{nobody:?}");
    assert!(nobody.err.contains("n1, n2, n3, n4"), "{}", nobody.err);

    let stepped = async || {
        let leader = cluster.leader().await.ok()?;
        let name = cluster.nodes[leader].name.clone();
        let changed = of(&cluster, &format!("member step-down {name} -o json")).await;
        // Or the others need longer for an election than the command waits.
        let whys = ["is not the leader", "no known leader", "no other member became leader within"];
        let is_other = whys.iter().any(|why| changed.err.contains(why));
        assert!(changed.code == Some(0) || is_other, "{changed:?}\n{}", cluster.log(leader));
        (changed.code == Some(0)).then_some((leader, name, changed))
    };
    let (leader, name, changed) = eventually("another leader", stepped).await.unwrap();
    let changed = report(&changed);
    assert_eq!(changed["before"], name.as_str());
    assert_ne!(changed["leader"], name.as_str());
    exchange(&cluster, &people, leader).await;

    // The one that leads now is taken out, while clients that know it first go on.
    let leader = cluster.leader().await.unwrap();
    let name = cluster.nodes[leader].name.clone();
    let drained = of(&cluster, &format!("member drain {name}")).await;
    assert_eq!(drained.code, Some(0), "{drained:?}");
    let status = cluster.status(leader).await.unwrap();
    assert!(status.drained && !status.ready && status.role != "leader", "{status:?}");
    assert!(status.not_ready_because.contains("drained"), "{}", status.not_ready_because);
    let sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let asked = request(cluster.trust.cluster(), Method::Status, sealed.nro(), None);
    let asked = sign_request(&people.sender, asked, sealed.nro().bytes(), None).unwrap();
    let refused = call(&cluster.channel(leader).unwrap(), Method::Status, asked).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused:?}");
    exchange(&cluster, &people, leader).await;
    assert_ne!(cluster.leader().await.unwrap(), leader);
    // Both could be stopped then, and two are no quorum.
    needed(&cluster, &cluster.nodes[(leader + 1) % 4].name).await;
    assert!(!cluster.status((leader + 1) % 4).await.unwrap().drained);
    // It votes and signs still: with another down, its part is needed.
    let gone = (0..4).find(|node| *node != leader).unwrap();
    cluster.stop(gone).await.unwrap();
    exchange(&cluster, &people, leader).await;

    let third = (0..4).find(|node| *node != leader && *node != gone).unwrap();
    let refused = needed(&cluster, &cluster.nodes[third].name).await;
    assert!(
        refused
            .err
            .contains("only 1 members that are ready to sign and reach each other, but the quorum is 3"),
        "{}",
        refused.err
    );
    cluster.launch(gone).unwrap();
    cluster.wait_ready(gone).await.unwrap();

    let back = of(&cluster, &format!("member drain {name} --undo")).await;
    assert_eq!(back.code, Some(0), "{back:?}");
    cluster.wait_ready(leader).await.unwrap();
    let list = eventually("all members' being well", async || {
        let list = of(&cluster, "member list -o json").await;
        (list.code == Some(0)).then_some(list)
    });
    let list = list.await.unwrap();
    let members = report(&list)["members"].as_array().unwrap().clone();
    assert!(members.len() == 4 && members.iter().all(|member| member["ready"] == true), "{members:?}");

    // It may lead again: here nobody else may.
    for other in (0..4).filter(|other| *other != leader) {
        let words = format!("member drain {} --force", cluster.nodes[other].name);
        let drained = of(&cluster, &words).await;
        assert_eq!(drained.code, Some(0), "{drained:?}");
    }
    assert_eq!(cluster.leader().await.unwrap(), leader);
}

/// What a node lets another member's key do: nothing but ask.
#[tokio::test(flavor = "multi_thread")]
async fn a_members_key_cannot_administer_other_members() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let member = &cluster.trust.view().members()[1];
    let told_by = |node: usize| {
        let key = OperatorCredentials::open(&config(&cluster, node).identity).unwrap();
        AdminClient::new(key.channel(member, ChannelOptions::default()).unwrap())
    };
    let refused =
        |told: Result<(), Status>| told.is_err_and(|status| status.code() == Code::PermissionDenied);
    for by in [0, 1] {
        let mut admin = told_by(by);
        assert!(refused(admin.set_drained(SetDrainedRequest { drained: true }).await.map(drop)));
        assert!(refused(admin.step_down(StepDownRequest { rest_millis: 1 }).await.map(drop)));
        assert!(refused(admin.clear_blame(ClearBlameRequest { member: "n2".into() }).await.map(drop)));
    }
    let mut admin = told_by(0);
    assert!(refused(admin.open_share(OpenShareRequest::default()).await.map(drop)));
    assert!(refused(admin.close_share(CloseShareRequest {}).await.map(drop)));
    assert!(refused(admin.reload_tls(ReloadTlsRequest {}).await.map(drop)));
    // Its own key may: the command on its machine uses that.
    told_by(1).reload_tls(ReloadTlsRequest {}).await.unwrap();
    one_operators_key_takes_all_servers_out_of_service(&cluster).await;
}

/// Whose server is whose stands nowhere.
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
async fn a_share_can_be_locked_and_unlocked_and_stays_encrypted() {
    tokio::time::timeout(Duration::from_secs(900), locking()).await.expect("told in time");
}

async fn locking() {
    const NODE: usize = 1;
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    exchange(&cluster, &people, NODE).await;
    let secret = secret(&cluster, NODE);
    let raw = hex(&secret);
    let path = cluster.nodes[NODE].config.display().to_string();
    let right = passphrase(&cluster, "right", "correct horse\n");
    let wrong = passphrase(&cluster, "wrong", "battery staple\n");

    let nothing = of_share(&format!("close --config {path}"), b"").await;
    assert_eq!(nothing.code, Some(64), "{nothing:?}");
    assert!(nothing.err.contains("--passphrase-file"), "{}", nothing.err);
    assert_eq!(cluster.status(NODE).await.unwrap().share(), ShareState::Working);

    // What is done to the file is for the node's own machine.
    for words in ["close --keep-open", "open --decrypt-file", &format!("close --passphrase-file {right}")] {
        let refused = of(&cluster, &format!("share {words} --member n2")).await;
        assert_eq!(refused.code, Some(64), "{words}: {refused:?}");
        assert_eq!(cluster.status(NODE).await.unwrap().share(), ShareState::Working, "{words}");
    }

    let closed = of_share(&format!("close --config {path} --passphrase-file {right}"), b"").await;
    assert_eq!(closed.code, Some(0), "{closed:?}");
    share_is(&cluster, NODE, ShareState::Closed).await;
    // Whoever believed that the passphrase was another from now on would lose the share with the old one.
    let other = of_share(&format!("close --config {path} --passphrase-file {wrong}"), b"").await;
    assert_eq!(other.code, Some(1), "{other:?}");
    assert!(other.err.contains("already encrypted") && other.err.contains("--decrypt-file"), "{}", other.err);
    // What a command that was killed has left beside the file goes, too.
    let share = config(&cluster, NODE).share;
    let name = share.file_name().unwrap().to_str().unwrap();
    fs::write(share.with_file_name(format!(".{name}.new-0123456789abcdef")), &secret).unwrap();
    let same = of_share(&format!("close --config {path} --passphrase-file {right}"), b"").await;
    assert_eq!(same.code, Some(0), "{same:?}");
    // No verdict counts on it: it can be taken out although the others are just enough.
    for words in ["member drain n2", "member drain n2 --undo"] {
        let drained = of(&cluster, words).await;
        assert_eq!(drained.code, Some(0), "{drained:?}");
    }
    // It lies nowhere in clear any more, and everything else goes on: the others are a quorum.
    let all = files(cluster.nodes[NODE].config.parent().unwrap());
    assert!(all.len() > 10, "{all:?}");
    assert_eq!(holding(&all, &[secret.as_bytes(), &raw]), Vec::<PathBuf>::new());
    exchange(&cluster, &people, NODE).await;
    let metrics = cluster.metrics(NODE).await.unwrap();
    assert!(metrics.lines().any(|line| line == "fairpost_share_usable 0"), "{metrics}");
    let status = of(&cluster, "status").await;
    assert_eq!(status.code, Some(2), "{status:?}");
    let said = String::from_utf8(status.out).unwrap();
    assert!(
        said.contains(
            "its key share is unavailable, so it does not sign: its key share is locked; unlock it with"
        ),
        "{said}"
    );

    // Also after a restart, and a wrong passphrase opens nothing.
    cluster.stop(NODE).await.unwrap();
    cluster.launch(NODE).unwrap();
    share_is(&cluster, NODE, ShareState::Closed).await;
    let refused = of_share(&format!("open --config {path} --passphrase-file {wrong}"), b"").await;
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.err.contains("wrong passphrase"), "{}", refused.err);
    assert_eq!(cluster.status(NODE).await.unwrap().share(), ShareState::Closed);

    // From elsewhere with an operator's key, the passphrase on standard input; another member may not.
    let dir = cluster.path().display().to_string();
    let far = format!("open --member n2 --passphrase-file - --cluster {dir}/cluster.trust --operator");
    let other =
        of_share(&format!("{far} {}", config(&cluster, 0).identity.display()), b"correct horse\n").await;
    assert_eq!(other.code, Some(1), "{other:?}");
    assert!(other.err.contains("only operators may call this"), "{}", other.err);
    let opened = of_share(&format!("{far} {dir}/operator/operator.key"), b"correct horse\n").await;
    assert_eq!(opened.code, Some(0), "{opened:?}");
    share_is(&cluster, NODE, ShareState::Working).await;
    cluster.wait_ready(NODE).await.unwrap();
    // With another gone, its votes and shares are needed.
    cluster.stop(3).await.unwrap();
    exchange(&cluster, &people, 0).await;

    // With the passphrase in a file it opens by itself; a wrong one leaves it closed, and it serves.
    cluster.append_config(NODE, &format!("passphrase = {right:?}")).unwrap();
    cluster.stop(NODE).await.unwrap();
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    exchange(&cluster, &people, 2).await;
    fs::copy(&wrong, &right).unwrap();
    cluster.stop(NODE).await.unwrap();
    cluster.launch(NODE).unwrap();
    share_is(&cluster, NODE, ShareState::Closed).await;
    assert!(cluster.log(NODE).contains("the key share remains locked"), "{}", cluster.log(NODE));

    // And it can have its old file back.
    let cleared =
        of_share(&format!("open --config {path} --decrypt-file --passphrase-file -"), b"correct horse").await;
    assert_eq!(cleared.code, Some(0), "{cleared:?}");
    share_is(&cluster, NODE, ShareState::Working).await;
    assert!(fs::read_to_string(config(&cluster, NODE).share).unwrap().contains(&secret));
    exchange(&cluster, &people, NODE).await;
    // A node that does not run is told apart from one that refuses.
    cluster.stop(NODE).await.unwrap();
    let silent = of_share(&format!("open --config {path}"), b"").await;
    assert_eq!(silent.code, Some(75), "{silent:?}");
}

fn hex(text: &str) -> Vec<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16).unwrap() as u8;
    text.as_bytes().chunks(2).map(|pair| digit(pair[0]) << 4 | digit(pair[1])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_renewed_while_the_node_runs() {
    tokio::time::timeout(Duration::from_secs(900), renewing()).await.expect("told in time");
}

/// Whether a node shows those who connect now the certificate that is in its file.
async fn shows_its_file(cluster: &Cluster, node: usize) -> bool {
    let member = &cluster.trust.view().members()[node];
    let connector = TlsConnector::from(client_config(ExpectedPeer::Identity(member.identity), None).unwrap());
    let stream = TcpStream::connect(&member.address).await.unwrap();
    let stream = connector.connect(ServerName::try_from("node.example").unwrap(), stream).await.unwrap();
    let shown = STANDARD.encode(&stream.get_ref().1.peer_certificates().unwrap()[0]);
    let file = fs::read_to_string(config(cluster, node).tls).unwrap();
    file.split_whitespace().collect::<String>().contains(&shown)
}

async fn renewing() {
    const NODE: usize = 2;
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    exchange(&cluster, &people, NODE).await;
    let end = async |cluster: &Cluster| {
        let expiry = of(cluster, "cert expiry -o json").await;
        assert_eq!(expiry.code, Some(0), "{expiry:?}");
        let report = report(&expiry);
        let all = report["certificates"].as_array().unwrap().clone();
        assert_eq!(all.iter().filter(|one| one["kind"] == "anchor").count(), 1, "{all:?}");
        let own = all.iter().find(|one| one["kind"] == "tls" && one["of"] == "n3").unwrap();
        own["not_after"].as_str().unwrap().to_owned()
    };
    let first = end(&cluster).await;
    let path = cluster.nodes[NODE].config.display().to_string();
    let renew = async || {
        let shown = async || {
            let renewed = ctl(&format!("cert renew --config {path}"), b"").await;
            // A busy node may take too long to say that it shows it.
            assert!(matches!(renewed.code, Some(0 | 75)), "{renewed:?}");
            (renewed.code == Some(0)).then_some(())
        };
        eventually("a new certificate that the node shows", shown).await.unwrap();
    };
    let old = fs::read(config(&cluster, NODE).tls).unwrap();
    // Ends are told in whole seconds.
    let second = loop {
        renew().await;
        let now = end(&cluster).await;
        if now != first {
            break now;
        }
    };
    assert_ne!(fs::read(config(&cluster, NODE).tls).unwrap(), old);
    assert!(shows_its_file(&cluster, NODE).await);
    exchange(&cluster, &people, NODE).await;
    // Those who connect anew meet the new one; so does the node that it connects to.
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    cluster.stop(1).await.unwrap();
    exchange(&cluster, &people, NODE).await;
    cluster.launch(1).unwrap();
    cluster.wait_ready(1).await.unwrap();

    // A file that speaks for somebody else changes nothing; the old file and a signal do.
    fs::copy(config(&cluster, 1).tls, config(&cluster, NODE).tls).unwrap();
    cluster.signal(NODE, "HUP").unwrap();
    let said = async || cluster.log(NODE).contains("failed to reload the TLS certificate").then_some(());
    eventually("the node's word that it keeps its certificate", said).await.unwrap();
    assert_eq!(end(&cluster).await, second);
    fs::write(config(&cluster, NODE).tls, &old).unwrap();
    cluster.signal(NODE, "HUP").unwrap();
    let back = async || (end(&cluster).await == first).then_some(());
    eventually("the old certificate", back).await.unwrap();
    assert!(shows_its_file(&cluster, NODE).await);
    // There is a new one also where the old one is damaged or lost.
    let tls = config(&cluster, NODE).tls;
    for lost in [false, true] {
        if lost {
            fs::remove_file(&tls).unwrap()
        } else {
            fs::write(&tls, "damaged").unwrap()
        }
        renew().await;
        assert!(shows_its_file(&cluster, NODE).await);
    }

    let soon = of(&cluster, "cert expiry --within 36500").await;
    assert_eq!(soon.code, Some(2), "{soon:?}");
    cluster.stop(NODE).await.unwrap();
    let later = ctl(&format!("cert renew --config {path}"), b"").await;
    assert_eq!(later.code, Some(75), "{later:?}");
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    exchange(&cluster, &people, NODE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_reports_faults_and_a_debug_bundle_has_no_secret_or_address() {
    tokio::time::timeout(Duration::from_secs(900), looking()).await.expect("told in time");
}

async fn looking() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    exchange(&cluster, &people, 0).await;
    let levels = |ended: &CommandOutput, check: &str| {
        let report = report(ended);
        let all = report["checks"].as_array().unwrap().clone();
        let found = all.into_iter().filter(|one| one["check"] == check);
        found
            .map(|one| (one["subject"].as_str().unwrap().to_owned(), one["level"].clone()))
            .collect::<Vec<_>>()
    };
    let well = of(&cluster, "doctor -o json").await;
    assert!(levels(&well, "member").iter().all(|(_, level)| level == "ok"), "{well:?}");
    assert!(levels(&well, "configuration").iter().all(|(_, level)| level == "ok"), "{well:?}");
    assert_eq!((levels(&well, "configuration").len(), levels(&well, "quorum").len()), (4, 1));
    assert!(levels(&well, "port").iter().all(|(_, level)| level == "ok"), "{well:?}");

    // A node that is down, and a key that others may read.
    cluster.stop(3).await.unwrap();
    let identity = config(&cluster, 0).identity;
    fs::set_permissions(&identity, fs::Permissions::from_mode(0o644)).unwrap();
    let ill = of(&cluster, "doctor -o json").await;
    assert_eq!(ill.code, Some(2), "{ill:?}");
    assert!(levels(&ill, "member").contains(&("n4".into(), "warning".into())), "{ill:?}");
    assert!(levels(&ill, "configuration").contains(&("n1".into(), "failure".into())), "{ill:?}");
    assert!(levels(&ill, "port").contains(&("n4".into(), "note".into())), "{ill:?}");
    assert!(levels(&ill, "quorum").contains(&(String::new(), "warning".into())), "{ill:?}");
    let text = of(&cluster, "doctor").await;
    let text = String::from_utf8(text.out).unwrap();
    assert!(
        text.contains("run `chmod 0600` on it") && text.contains("-> check that the server is running"),
        "{text}"
    );
    fs::set_permissions(&identity, fs::Permissions::from_mode(0o600)).unwrap();
    // A second one down, and the first one's witness store gone.
    cluster.stop(2).await.unwrap();
    let (store, away) = (config(&cluster, 3).data.join("witness"), cluster.path().join("away"));
    fs::rename(&store, &away).unwrap();
    let worse = of(&cluster, "doctor -o json").await;
    assert!(levels(&worse, "quorum").contains(&(String::new(), "failure".into())), "{worse:?}");
    assert!(levels(&worse, "share").contains(&("n4".into(), "failure".into())), "{worse:?}");
    let alone = of(&cluster, "member step-down").await;
    // One of the two may still think that it leads.
    let said = [(Some(1), "no known leader"), (Some(3), "an election requires 3")];
    assert!(said.iter().any(|(code, why)| alone.code == *code && alone.err.contains(why)), "{alone:?}");
    fs::rename(&away, &store).unwrap();
    let log = store.with_file_name("log");
    fs::rename(&log, &away).unwrap();
    let forgetful = String::from_utf8(of(&cluster, "doctor").await.out).unwrap();
    assert!(forgetful.contains("-> do not start the server"), "{forgetful}");
    fs::rename(&away, &log).unwrap();
    cluster.launch(2).unwrap();
    cluster.wait_ready(2).await.unwrap();
    // A member alone may ask, too.
    let alone = ctl(&format!("doctor -o json --config {}", cluster.nodes[0].config.display()), b"").await;
    assert!(levels(&alone, "member").contains(&("n4".into(), "warning".into())), "{alone:?}");
    assert!(levels(&alone, "configuration").contains(&("n1".into(), "ok".into())), "{alone:?}");
    let nowhere = ctl("doctor --config /nowhere/fairpostd.toml", b"").await;
    assert_eq!(nowhere.code, Some(2), "{nowhere:?}");

    // What a person has written into a log by hand is private as well.
    let log = cluster.path().join("n1.log");
    let mut said = fs::read_to_string(&log).unwrap();
    said.push_str(&format!("from anna@example.org with share {}\n", secret(&cluster, 0)));
    fs::write(&log, said).unwrap();
    let out = cluster.path().join("bundle.tar");
    let words = format!("debug bundle --out {} --log {}", out.display(), log.display());
    let made = of(&cluster, &words).await;
    assert_eq!(made.code, Some(0), "{made:?}");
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
        let (secret, config) = (secret(&cluster, node), config(&cluster, node));
        needles.push(hex(&secret));
        needles.push(secret.into_bytes());
        for path in [config.identity, config.tls] {
            let pem = fs::read_to_string(path).unwrap();
            let lines = pem.lines().filter(|line| line.len() > 24 && !line.starts_with('-'));
            needles.extend(lines.map(|line| line.as_bytes().to_vec()));
        }
    }
    let needles: Vec<&[u8]> = needles.iter().map(Vec::as_slice).collect();
    assert_eq!(holding(std::slice::from_ref(&out), &needles), Vec::<PathBuf>::new());
    // No address is in any log, and no share in any file but its own.
    let logs: Vec<PathBuf> = (2..=4).map(|node| cluster.path().join(format!("n{node}.log"))).collect();
    assert_eq!(holding(&logs, &[b"anna@example.org", b"ben@example.org", b"@"]), Vec::<PathBuf>::new());
    for node in 0..4 {
        let (text, own) = (secret(&cluster, node), config(&cluster, node).share);
        let all: Vec<PathBuf> =
            files(&cluster.path()).into_iter().filter(|path| *path != own && *path != log).collect();
        assert_eq!(holding(&all, &[text.as_bytes(), &hex(&text)]), Vec::<PathBuf>::new(), "node {node}");
    }
    let again = of(&cluster, &words).await;
    assert_eq!(again.code, Some(1), "{again:?}");
    assert!(again.err.contains("already exists") && fs::read(&out).unwrap() == bytes, "{}", again.err);
}
