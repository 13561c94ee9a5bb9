//! Tests how a sender obtains a proof of posting, and how it is verified.

use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use fairpost::client::{self, Client, Options};
use fairpost::{PostingProof, Protocol};
use fairpost_fixtures::mock_cluster::Behaviour::{Dead, Far, Honest, WrongToken};
use fairpost_fixtures::mock_cluster::MockCluster;

use crate::NEVER;

#[tokio::test]
async fn a_quorum_proves_when_a_mail_was_posted() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest, WrongToken, Honest, Honest]);
    let (client, mail) =
        (Client::new(world.trust.clone(), Options::default()).unwrap(), world.sealed_mail(Protocol::Cmp2));
    let before = fairpost::now();
    let proof = client.post(&world.sender, &mail).await.unwrap();
    let proof = PostingProof::parse_for(&proof.to_bytes(), world.trust.cluster()).unwrap();
    let posted = proof.verify(&world.trust).unwrap();
    assert_eq!((posted.exchange, posted.witnesses.len()), (mail.exchange(), 3), "{:?}", posted.witnesses);
    assert!((before..=fairpost::now()).contains(&posted.time));
    // A posting gives the mail no verdict.
    assert!(client.status(&world.sender, &mail).await.unwrap().is_none());

    let error = client.post(&world.recipient, &mail).await.unwrap_err();
    assert!(matches!(error, client::Error::Stranger { .. }), "{error}");
}

fn client_without_timeouts(world: &MockCluster) -> Client {
    let options = Options { deadline: NEVER, attempt: NEVER, ..Options::default() };
    Client::new(world.trust.clone(), options).unwrap()
}

#[tokio::test]
async fn a_posting_in_the_newest_view_waits_for_no_trust_file() {
    let world = MockCluster::new();
    *world.withholds_trust.lock().unwrap() = true;
    let _nodes = world.serve([Honest, Honest, Honest, Dead]);
    let (client, mail) = (client_without_timeouts(&world), world.sealed_mail(Protocol::Cmp2));
    let result = tokio::time::timeout(Duration::from_secs(60), client.post(&world.sender, &mail)).await;
    result.expect("the posting ends without a trust file").unwrap().verify(&world.trust).unwrap();
    // A second round would end at the servers' own timeout. Only the background poll may ask each of the three.
    assert!(*world.withheld_trust_requests.borrow() <= 3);
}

#[tokio::test]
async fn occasional_postings_request_no_trust_file() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let (client, mail) = (client_without_timeouts(&world), world.sealed_mail(Protocol::Cmp2));
    client.post(&world.sender, &mail).await.unwrap();
    // Otherwise a request of the first poll could still be on its way.
    client.latest_trust().await;
    let poll_interval = Duration::from_secs(1);
    tokio::time::sleep(poll_interval).await;
    *world.withholds_trust.lock().unwrap() = true;
    let started_at = Instant::now();
    client.post(&world.sender, &mail).await.unwrap();
    // Any call that lasts longer polls for a newer view.
    assert!(*world.withheld_trust_requests.borrow() == 0 || started_at.elapsed() >= poll_interval);
}

#[tokio::test]
async fn repeated_responses_of_one_member_confirm_no_view() {
    let world = MockCluster::new();
    let _successor = world.successor();
    *world.stale_view_claims.lock().unwrap() = 2;
    *world.withholds_trust.lock().unwrap() = true;
    // The first node's confirmations are invalid, so the client retries it until the last node has responded.
    let _nodes = world.serve([WrongToken, Honest, Honest, Far]);
    let (client, mail) = (client_without_timeouts(&world), world.sealed_mail(Protocol::Cmp2));
    let mut trust_requests = world.withheld_trust_requests.subscribe();
    tokio::select! {
        result = client.post(&world.sender, &mail) => panic!("no second round: {:?}", result.map(drop)),
        // The background poll accounts for four.
        _ = trust_requests.wait_for(|count| *count > 4) => {}
    }
}

#[tokio::test]
async fn too_few_servers_prove_no_posting() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest, Dead, Honest, WrongToken]);
    let mail = world.sealed_mail(Protocol::Cmp2);
    // The call lasts until its timeout, which must leave a busy machine time to get the nodes' responses.
    let options = Options { deadline: Duration::from_secs(10), ..Options::default() };
    let client = Client::new(world.trust.clone(), options).unwrap();
    let error = client.post(&world.sender, &mail).await.unwrap_err().to_string();
    assert!(error.contains("the server's confirmation does not verify"), "{error}");
}

fn fairpost(folder: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fairpost"));
    command
        .args(arguments)
        .current_dir(folder)
        .env("FAIRPOST_OFFLINE", "1")
        .env("RUST_BACKTRACE", "0")
        .output()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_proves_and_judges_a_posting() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let folder = world.write_files();
    std::fs::write(folder.join("mail.eml"), "Subject: Notice\r\n\r\nYour lease ends.\r\n").unwrap();
    let run = move || {
        let sender = ["--identity", "sender.id", "--cluster", "cluster.trust"];
        let run_command = |arguments: &[&str]| {
            let output = fairpost(&folder, arguments);
            (
                output.status.code().unwrap(),
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            )
        };
        let seal = |output: &str, flags: &[&str]| {
            let to = ["--to", "recipient.card", "--output", output, "mail.eml"];
            run_command(&[&["seal"][..], &sender, flags, &to].concat())
        };
        let (code, text) = seal("sealed.eml", &["--post", "posting"]);
        assert!(code == 0 && text.contains("existed no later than 2"), "{text}");
        assert_eq!(seal("other.eml", &[]).0, 0);
        let (code, text) =
            run_command(&[&["post"][..], &sender, &["--output", "later", "sealed.eml"]].concat());
        assert_eq!(code, 0, "{text}");

        let verify =
            |flags: &[&str]| run_command(&[&["verify", "--cluster", "cluster.trust"][..], flags].concat());
        for proof in ["posting", "later"] {
            let (code, text) = verify(&["--mail", "sealed.eml", proof]);
            assert!(
                code == 0
                    && text.contains("recipient@example.org")
                    && text.contains("that the mail was sent"),
                "{text}"
            );
        }
        let (code, text) = verify(&["-o", "json", "posting"]);
        let found: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!((code, &found["valid"], &found["claim"]), (0, &true.into(), &"posting".into()));
        let (code, text) = verify(&["--mail", "other.eml", "posting"]);
        assert!(code == 4 && text.contains("other.eml"), "{text}");
        let mut corrupted = std::fs::read(folder.join("posting")).unwrap();
        *corrupted.last_mut().unwrap() ^= 1;
        std::fs::write(folder.join("spoiled"), corrupted).unwrap();
        assert_eq!(verify(&["spoiled"]).0, 4);
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}
