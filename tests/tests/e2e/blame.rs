//! Tests that a Byzantine member with valid keys is detected and reported to the operators, and that only operators can
//! clear the blame.

use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{ClearBlameRequest, ForwardRequest, GetBlamesRequest};
use fairpost_proto::ids::{Digest, Protocol, Span};
use fairpost_proto::log_entry::{Command, NewRoundJustification};
use fairpost_proto::vote::Vote;
use fairpost_tests::rogue::Rogue;
use fairpost_tests::{Cluster, DEADLINE, Parties, ctl, eventually, open, run, test_mail, with_timeout};
use serde_json::Value;
use tonic::Code;

use crate::helpers::{ROGUE, start_with_rogue};

/// Returns every recorded blame as [blaming node, blamed member, kind].
async fn blames(cluster: &Cluster) -> Vec<[String; 3]> {
    let listed = cluster.ctl("blame list -o json").await.unwrap();
    // The rogue does not answer operators.
    assert_eq!(listed.code, Some(2), "{}", listed.err);
    let report: Value = serde_json::from_slice(&listed.out).unwrap();
    assert_eq!((&report["version"], &report["unreached"][0]["node"]), (&Value::from(1), &Value::from("n4")));
    let text = |blame: &Value, field: &str| blame[field].as_str().unwrap().to_owned();
    let blames = report["blames"].as_array().unwrap().iter();
    blames.map(|blame| ["node", "member", "kind"].map(|field| text(blame, field))).collect()
}

fn blame_of_rogue(node: &str, kind: &str) -> [String; 3] {
    [node, "n4", kind].map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_lying_member_is_blamed_and_asked_last_until_operators_clear_it() {
    let steps = Box::pin(async {
        let (mut cluster, rogue) = Box::pin(start_with_rogue()).await;
        let people = Parties::new(&cluster).unwrap();
        invalid_shares_are_blamed(&cluster, &rogue, &people).await;
        forged_and_conflicting_votes_are_blamed(&cluster, &rogue).await;
        status_and_doctor_report_the_blame(&cluster).await;
        blames_survive_a_restart(&mut cluster).await;
        no_honest_node_orders_an_invalid_opening(&cluster, &rogue, &people).await;
        only_operators_clear_blames(&cluster, &rogue).await;
    });
    let steps = tokio::time::timeout(Duration::from_secs(600), steps);
    steps.await.expect("the member is blamed and cleared within the timeout");
}

async fn invalid_shares_are_blamed(cluster: &Cluster, rogue: &Rogue, people: &Parties) {
    let options = Options { first: Some(0), deadline: DEADLINE, ..Options::default() };
    let client = Client::new(cluster.trust.clone(), options).unwrap();
    let exchange = async || {
        let mut sealed = people.seal(cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
        assert_eq!(open(&client, people, &mut sealed).await.unwrap(), test_mail());
    };

    // The rogue sends only invalid shares. Every mail still opens, and the contact soon blames the rogue.
    exchange().await;
    let share_blame = eventually("blame for a share", async || {
        exchange().await;
        blames(cluster).await.contains(&blame_of_rogue("n1", "share")).then_some(())
    });
    share_blame.await.unwrap();
    let metrics = cluster.metrics(0).await.unwrap();
    assert!(metrics.contains("fairpost_blamed{member=\"n4\"} 1"), "{metrics}");
    assert!(metrics.contains("fairpost_invalid_shares_total{member=\"n4\"}"), "{metrics}");
    let requests_before = rogue.share_request_count();
    for _ in 0..10 {
        exchange().await;
    }
    println!(
        "asked for {} shares while blamed, of 10 exchanges",
        rogue.share_request_count() - requests_before
    );
    let exported = cluster.ctl("blame export n4").await.unwrap();
    assert_eq!((exported.code, exported.out.len()), (Some(1), 0), "a share proves nothing to others");
}

async fn forged_and_conflicting_votes_are_blamed(cluster: &Cluster, rogue: &Rogue) {
    // A vote under another member's name is blamed on its sender.
    let (vote, leaves) = rogue.fetch_vote(cluster, 0, 1).await.unwrap();
    let honest = Vote { number: 1, ..*vote.payload() };
    let (signed, other_member) = (rogue.sign_vote(honest), cluster.trust.view().members()[1].key_id());
    let forged = rogue.forge_vote(honest, other_member);
    rogue.cast_votes(cluster, 0, &[(forged, leaves.clone())]).await.unwrap();
    // The rogue votes for two different logs.
    let other = Vote { log_root: Digest::of(b"another log"), ..honest };
    let both = [(signed, leaves.clone()), (rogue.sign_vote(other), leaves)];
    rogue.cast_votes(cluster, 0, &both).await.unwrap();
    let vote_blames = eventually("blame for votes", async || {
        let blames = blames(cluster).await;
        ["vote", "roots"].iter().all(|kind| blames.contains(&blame_of_rogue("n1", kind))).then_some(blames)
    });
    let vote_blames = vote_blames.await.unwrap();
    assert!(vote_blames.iter().all(|[_, member, _]| member == "n4"), "{vote_blames:?}");
    let exported = cluster.ctl("blame export n4").await.unwrap();
    assert_eq!(exported.code, Some(0), "{}", exported.err);
    let trust = cluster.path().join("cluster.trust").display().to_string();
    let verified = run("fairpost", ["verify", "--cluster", &trust, "-"], &exported.out).await.unwrap();
    let stdout = String::from_utf8_lossy(&verified.out).into_owned();
    assert!(
        verified.code == Some(0) && stdout.contains("n4") && stdout.contains("evidence log of size"),
        "{stdout}"
    );
}

async fn status_and_doctor_report_the_blame(cluster: &Cluster) {
    let status: Value = serde_json::from_slice(&cluster.ctl("status -o json").await.unwrap().out).unwrap();
    let alarms = status["alarms"].to_string();
    assert!(alarms.contains("n4 for Byzantine behaviour"), "{alarms}");
    let doctor: Value = serde_json::from_slice(&cluster.ctl("doctor -o json").await.unwrap().out).unwrap();
    let names_rogue = |check: &Value| check["found"].as_str().unwrap().contains("n4 for Byzantine behaviour");
    assert!(doctor["checks"].as_array().unwrap().iter().any(names_rogue), "{doctor}");
    let refusals = cluster.ctl("refusals -o json").await.unwrap();
    let report: Value = serde_json::from_slice(&refusals.out).unwrap();
    assert_eq!((refusals.code, &report["version"]), (Some(2), &Value::from(1)));
}

async fn blames_survive_a_restart(cluster: &mut Cluster) {
    cluster.kill(0).unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let after_restart = blames(cluster).await;
    for kind in ["share", "vote", "roots"] {
        assert!(after_restart.contains(&blame_of_rogue("n1", kind)), "{after_restart:?}");
    }
}

/// The node would be blamed itself for ordering it.
async fn no_honest_node_orders_an_invalid_opening(cluster: &Cluster, rogue: &Rogue, people: &Parties) {
    let sealed = people.seal(cluster, Protocol::Cmp1, Span::from_seconds(3600)).unwrap();
    let (nro, statements) = (sealed.nro().bytes().to_vec(), vec![b"no statement".to_vec(); 3]);
    let opening = NewRoundJustification { nro, statements, receipt: None, withdrawal: None, refusal: None };
    for node in 0..ROGUE {
        let mut peer = PeerClient::new(rogue.channel(cluster, node).unwrap());
        let request = ForwardRequest { commands: vec![Command::Round(opening.clone()).to_bytes()] };
        let refused =
            with_timeout("the opening's refusal", peer.forward(request)).await.unwrap().unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
}

async fn only_operators_clear_blames(cluster: &Cluster, rogue: &Rogue) {
    // A member may read the blames. Only operators may clear them, and they must confirm the cluster's name.
    let mut admin = AdminClient::new(rogue.channel(cluster, 0).unwrap());
    with_timeout("the list of blames", admin.get_blames(GetBlamesRequest::default())).await.unwrap().unwrap();
    let request = ClearBlameRequest { member: "n4".into() };
    let refused =
        with_timeout("the refusal to clear", admin.clear_blame(request)).await.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    for bad_arguments in
        ["n4 --cluster-name test", "n4 --yes --cluster-name demo", "n5 --yes --cluster-name test"]
    {
        ctl(["blame", "clear"]).args(bad_arguments.split(' ')).cluster(cluster).expect(64).await;
    }
    assert!(blames(cluster).await.contains(&blame_of_rogue("n1", "roots")));
    let cleared = cluster.ctl("blame clear n4 --yes --cluster-name test").await.unwrap();
    let stdout = String::from_utf8_lossy(&cleared.out).into_owned();
    assert!(
        cleared.code == Some(2)
            && stdout.contains("n1: cleared 3 kinds of recorded misbehaviour (blame) against n4"),
        "{stdout}"
    );
    assert!(stdout.contains("n4: failed to clear"), "{stdout}");
    assert!(blames(cluster).await.iter().all(|[node, ..]| node != "n1"));
    assert!(cluster.log(0).contains("an operator cleared a member's record of misbehaviour"));
}
