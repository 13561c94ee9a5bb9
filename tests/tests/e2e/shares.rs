//! Tests that a party can fetch each node's signature share and combine them itself, and how a node with a damaged key
//! share behaves.

mod rogue;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use fairpost_api::v1::ShareState;
use fairpost_node::config::Config;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::{self, SignatureShare};
use fairpost_proto::verify;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_tests::rogue::Rogue;
use fairpost_tests::{
    Cluster, Parties, Settings, binary, certified_identity, eventually, get_share, request, sign_request,
    wait_for_output,
};
use tonic::Code;
use tonic_types::StatusExt as _;

#[tokio::test(flavor = "multi_thread")]
async fn a_party_combines_token_and_proof_from_each_nodes_share() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let (trust, view) = (cluster.trust.clone(), cluster.trust.view().clone());
    let sealed = people.seal(&cluster, Protocol::Cmp1, Span::from_seconds(3600)).unwrap();
    let (nro, exchange) = (sealed.nro(), sealed.exchange());
    let channels: Vec<_> = (0..4).map(|node| cluster.channel(node).unwrap()).collect();
    let fetch_share = async |node: usize, signer, method| {
        let payload = request(trust.cluster(), method, nro, None);
        get_share(&channels[node], sign_request(signer, payload, nro.bytes(), None).unwrap()).await
    };

    let early = fetch_share(1, &people.sender, Method::Proof).await.unwrap_err();
    let reason = early.get_details_error_info().map(|info| info.reason);
    assert_eq!((early.code(), reason.as_deref()), (Code::FailedPrecondition, Some("UNDECIDED")));

    let client = cluster.client(0).unwrap();
    client.redeem(&people.recipient, &sealed).await.unwrap();
    let stranger =
        certified_identity(&cluster.ca_directory(), "eve@example.org", 30, fairpost::now()).unwrap();
    assert_eq!(fetch_share(1, &stranger, Method::Proof).await.unwrap_err().code(), Code::PermissionDenied);
    let other = fetch_share(1, &people.sender, Method::Status).await.unwrap_err();
    assert_eq!(other.code(), Code::InvalidArgument, "signed for another method: {other}");

    // One node may be down.
    cluster.kill(0).unwrap();
    let (mut shares, mut last_parts) = (Vec::new(), None);
    for node in 1..4 {
        // The node may not have the verdict yet.
        let share = eventually("the node's signature share", async || {
            fetch_share(node, &people.sender, Method::Proof).await.ok()
        });
        let parts = share.await.unwrap();
        let share = SignatureShare::parse(&parts.share).unwrap();
        let message = threshold_signing::Message::released(trust.cluster(), exchange);
        view.share_keys()[node].verify(&message, &share).unwrap();
        shares.push((node as u16, share));
        last_parts = Some(parts);
    }
    let token = threshold_signing::combine(view.quorum().q(), &shares).unwrap();
    verify::check_token(&trust.public_key(), trust.cluster(), Verdict::Released, exchange, &token).unwrap();
    let parts = last_parts.unwrap();
    let proof = Proof {
        claim: Claim::Verdict,
        trust: trust.clone(),
        nro: parts.nro,
        evidence: Some(parts.evidence),
        certificate: QuorumCertificate::parse(&parts.certificate).unwrap(),
        token,
        disclosure: None,
    };
    let report = verify::verify(&proof, &trust).unwrap();
    assert_eq!((report.exchange, report.verdict), (exchange, Verdict::Released));
    let recipient = fetch_share(2, &people.recipient, Method::Proof).await.unwrap();
    assert_eq!(recipient.share, shares[1].1.to_bytes(), "both parties get the same");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_share_is_damaged_serves_without_it_and_says_why() {
    const NODE: usize = 1;
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    cluster.stop(NODE).await.unwrap();
    let path = Config::load(&cluster.nodes[NODE].config).unwrap().share;
    let intact = fs::read_to_string(&path).unwrap();
    let key = "share = \"";
    let offset = intact.find(key).unwrap() + key.len() + 32;
    let digit = if intact[offset..].starts_with('0') { "1" } else { "0" };
    fs::write(&path, format!("{}{digit}{}", &intact[..offset], &intact[offset + 1..])).unwrap();
    cluster.launch(NODE).unwrap();
    let status =
        eventually("the node's answer to the status call", async || cluster.status(NODE).await.ok()).await;
    let status = status.unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(NODE)));
    assert_eq!((status.ready, status.share()), (false, ShareState::Closed));
    let reason = status.not_ready_because;
    assert!(reason.contains("damaged") && reason.contains(&path.display().to_string()), "{reason}");

    cluster.stop(NODE).await.unwrap();
    fs::write(&path, intact).unwrap();
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    the_runbook_clears_a_false_blame(&mut cluster, NODE).await;
}

/// Has a node blamed for invalid shares, and then runs the runbook's commands for clearing the blame.
async fn the_runbook_clears_a_false_blame(cluster: &mut Cluster, node: usize) {
    cluster.stop(node).await.unwrap();
    let rogue = Rogue::start(cluster, node).await.unwrap();
    let (people, client) = (Parties::new(cluster).unwrap(), cluster.client(0).unwrap());
    let running: &Cluster = cluster;
    let name = running.nodes[node].name.clone();
    let blamed = async || {
        let sealed = people.seal(running, Protocol::Cmp2, Span::from_seconds(3600)).ok()?;
        client.redeem(&people.recipient, &sealed).await.ok()?;
        running.status(0).await.ok()?.blamed.contains(&name).then_some(())
    };
    eventually("blame for a share", blamed).await.unwrap();
    drop(rogue);
    cluster.launch(node).unwrap();
    cluster.wait_ready(node).await.unwrap();

    let page = "../docs/operating/runbooks-security.md";
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap();
    let (_, section) = page.split_once("## Clear the blame after a false alarm\n").unwrap();
    let section = section.split("\n## ").next().unwrap();
    let commands = section.lines().filter_map(|line| line.strip_prefix("    "));
    // On a busy machine a member may need longer than the commands' default timeout.
    let options = format!("--timeout 20 --dir {}", cluster.path().display());
    let commands = commands
        .map(|command| format!("{command} {options}\n"))
        .collect::<String>()
        .replace(" n3 ", &format!(" {name} "))
        .replace("--cluster-name post", "--cluster-name test");
    assert!(commands.contains("blame clear") && commands.contains("fairpostctl health"), "{commands}");
    let programs = binary("fairpostctl").parent().unwrap().display().to_string();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap());
    let shell = Command::new("sh")
        .args(["-euc", &commands])
        .env("PATH", path)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let output = wait_for_output(shell.unwrap()).unwrap();
    assert!(output.status.success(), "{commands}: {output:?}");
}
