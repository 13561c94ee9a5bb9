//! Tests that an outdated trust file of a cluster gives the same results as the newest one, and that no client
//! moves to another branch of views.

use std::sync::Arc;
use std::time::Duration;

use fairpost::client::{Client, ContentDisclosure, Event, Options};
use fairpost::{Protocol, Trust, Verdict, trust, verify};
use fairpost_fixtures::mock_cluster::Behaviour::{self, Dead, Honest, Silent, Unavailable};
use fairpost_fixtures::mock_cluster::{MAIL, MockCluster};
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::workdir::fairpost_command;

/// Of an old epoch's members only one responds, and only with "unavailable".
const RETIRED_MEMBERS: [Behaviour; 4] = [Dead, Silent, Unavailable, Dead];

fn client(trust: &Trust) -> Client {
    Client::new(trust.clone(), Options { deadline: Duration::from_secs(120), ..Options::default() }).unwrap()
}

/// The genesis trust file, and the cluster after two reconfigurations that replaced all servers and the CA.
fn reconfigure_twice(first_members: [Behaviour; 4]) -> (Trust, Arc<MockCluster>, [JoinSet<()>; 3]) {
    let first = MockCluster::new();
    let second = first.successor();
    let third = second.successor();
    let nodes = [first.serve(first_members), second.serve(RETIRED_MEMBERS), third.serve([Honest; 4])];
    (first.trust.clone(), third, nodes)
}

#[tokio::test]
async fn every_call_works_with_the_first_trust() {
    // Old servers that keep running their own epoch report "undecided" and confirm postings.
    for first_members in [RETIRED_MEMBERS, [Honest; 4]] {
        let (first, world, _nodes) = reconfigure_twice(first_members);
        let (sender, recipient) = (&world.sender, &world.recipient);
        let seal = || world.sealed_mail(Protocol::Cmp2);
        let mail = seal();
        let posting = client(&first).post(sender, &mail).await.unwrap();
        assert_eq!(posting.verify(&first).unwrap().epoch, 2);
        assert!(client(&first).status(sender, &mail).await.unwrap().is_none());
        assert_eq!(client(&first).redeem(recipient, &mail).await.unwrap().verdict, Verdict::Released);
        assert_eq!(client(&first).status(sender, &mail).await.unwrap().unwrap().verdict, Verdict::Released);
        let (proof, _) = client(&first).proof(sender, &mail, ContentDisclosure::Content).await.unwrap();
        assert_eq!(verify::verify(&proof, &first).unwrap().epoch, 2);
        assert_eq!(client(&first).withdraw(sender, &seal()).await.unwrap().verdict, Verdict::Withdrawn);
        assert_eq!(client(&first).refuse(recipient, &seal()).await.unwrap().verdict, Verdict::Refused);
        let watcher = client(&first);
        let mut watch = watcher.watch(sender, &mail).unwrap();
        while !matches!(watch.next().await.unwrap().unwrap(), Event::Decided(_)) {}
    }
}

#[tokio::test]
async fn only_present_members_confirm_a_posting() {
    for omits_newest_view in [false, true] {
        let first = MockCluster::new();
        *first.omits_newest_view.lock().unwrap() = omits_newest_view;
        // One member fewer than a quorum will deny the next view.
        *first.stale_view_claims.lock().unwrap() = 2;
        let _old = first.serve([Honest, Honest, Honest, Dead]);
        let (client, mail) = (client(&first.trust), first.sealed_mail(Protocol::Cmp2));
        assert_eq!(client.post(&first.sender, &mail).await.unwrap().verify(&first.trust).unwrap().epoch, 0);
        let next = first.successor();
        let _new = next.serve([Honest; 4]);
        // The old members would still sign for this mail, but the current ones have removed its CA.
        let refused = client.post(&first.sender, &mail).await.unwrap_err();
        assert_eq!(client.known_trust().view().epoch(), 1, "{refused}");
    }
}

#[tokio::test]
async fn a_running_watch_moves_to_the_new_members() {
    let first = MockCluster::new();
    let _old = first.serve([Unavailable; 4]);
    let (client, mail) = (client(&first.trust), first.sealed_mail(Protocol::Cmp2));
    assert_eq!(client.latest_trust().await.view().epoch(), 0);
    let mut watch = client.watch(&first.sender, &mail).unwrap();
    let next = first.successor();
    let _new = next.serve([Honest; 4]);
    // The new members reject the watch, because they have removed the sender's CA.
    let refused = watch.next().await.unwrap_err();
    assert!(!refused.is_retryable() && !next.watched.lock().unwrap().is_empty(), "{refused}");
}

#[tokio::test]
async fn an_earlier_view_may_have_the_last_address() {
    let first = MockCluster::new();
    let second = first.successor();
    let third = second.successor();
    first.serve_trust(&third.trust);
    let _nodes = [first.serve([Dead, Dead, Honest, Dead]), second.serve([Dead; 4]), third.serve([Honest; 4])];
    assert_eq!(client(&second.trust).latest_trust().await.view().epoch(), 2);
}

#[tokio::test]
async fn shares_of_the_epoch_before_make_a_token() {
    let first = MockCluster::new();
    let _old = first.serve([Honest; 4]);
    let mail = first.sealed_mail(Protocol::Cmp2);
    client(&first.trust).redeem(&first.recipient, &mail).await.unwrap();
    let next = first.successor();
    let _new = next.serve([Unavailable; 4]);
    let (_, report) =
        client(&next.trust).proof(&first.sender, &mail, ContentDisclosure::Content).await.unwrap();
    assert_eq!((report.verdict, report.epoch), (Verdict::Released, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_works_with_the_first_trust() {
    let (first, world, _nodes) = reconfigure_twice(RETIRED_MEMBERS);
    let folder = world.write_files();
    trust::save(&folder.join("cluster.trust"), &first).unwrap();
    std::fs::write(folder.join("mail.eml"), MAIL).unwrap();
    let run = async |line: &str, state: &str| {
        let mut command = Command::from(fairpost_command(&folder, line));
        command.env("FAIRPOST_CLUSTER", "cluster.trust");
        command.env("XDG_STATE_HOME", folder.join(state)).output().await.unwrap()
    };
    let lines = [
        "identity check sender.id",
        "seal --identity sender.id --to recipient.card --post first.posting --output sealed.eml mail.eml",
        "show sealed.eml",
        "post --identity sender.id --output posting sealed.eml",
        "open --identity recipient.id sealed.eml",
        "status --identity sender.id sealed.eml",
        "watch --identity sender.id sealed.eml",
        "proof --identity sender.id --output proof sealed.eml",
    ];
    for (number, line) in lines.into_iter().enumerate() {
        // Each command starts without a cached trust file.
        let state = format!("state-{number}");
        let output = run(line, &state).await;
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        let cached = trust::newest(&folder.join(state).join("fairpost"), first.clone());
        assert_eq!(cached.view().epoch(), 2, "{line}");
    }
    for line in ["verify --mail sealed.eml proof", "verify --mail sealed.eml posting"] {
        assert!(run(line, "none").await.status.success(), "{line}");
    }
}

const ADVICE: &str = "ask the cluster's operators for the current trust file";

#[tokio::test]
async fn no_client_adopts_an_abandoned_view() {
    // The abandoned branch is shorter than the recovered one, as long, or longer.
    for length in 1..=3 {
        let first = MockCluster::new();
        let second = first.successor();
        let recovered = second.successor();
        let abandoned = (0..length).fold(Arc::clone(&first), |world, _| world.successor());
        first.serve_trust(&abandoned.trust);
        let _nodes =
            [first.serve([Honest, Dead, Dead, Dead]), second.serve([Dead; 4]), recovered.serve([Dead; 4])];
        let options = Options { deadline: Duration::from_millis(200), ..Options::default() };
        let client = Client::new(recovered.trust.clone(), options).unwrap();
        assert_eq!(client.latest_trust().await.to_bytes(), recovered.trust.to_bytes());
        let (sender, mail) = (&recovered.sender, recovered.sealed_mail(Protocol::Cmp2));
        for error in [
            client.redeem(&recovered.recipient, &mail).await.unwrap_err(),
            client.post(sender, &mail).await.unwrap_err(),
            client.revocation(sender).await.unwrap_err(),
            client.watch(sender, &mail).unwrap().next().await.unwrap_err(),
        ] {
            assert!(error.is_retryable() && error.to_string().ends_with(ADVICE), "{error}");
        }
    }
}

#[tokio::test]
async fn a_lagging_server_is_no_conflict() {
    let first = MockCluster::new();
    let next = first.successor();
    first.serve_trust(&first.trust);
    let _nodes = [first.serve([Honest; 4]), next.serve([Dead; 4])];
    let client = client(&next.trust);
    client.latest_trust().await;
    assert_eq!(client.view_conflict(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_installed_trust_file_replaces_the_abandoned() {
    let first = MockCluster::new();
    let (abandoned, recovered) = (first.successor(), first.successor());
    let _nodes = [first.serve([Honest; 4]), abandoned.serve([Dead; 4]), recovered.serve([Honest; 4])];
    let folder = recovered.write_files();
    std::fs::write(folder.join("sealed"), recovered.seal(Protocol::Cmp2).1).unwrap();
    let open_with = async |trust: &Trust| {
        trust::save(&folder.join("cluster.trust"), trust).unwrap();
        let line = "open --cluster cluster.trust --identity recipient.id sealed";
        let mut command = Command::from(fairpost_command(&folder, line));
        let output = command.env("XDG_STATE_HOME", &folder).output().await.unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stderr).contains(ADVICE))
    };
    assert_eq!(open_with(&abandoned.trust).await, (false, true));
    std::fs::create_dir_all(folder.join("fairpost")).unwrap();
    trust::keep(&folder.join("fairpost"), &abandoned.successor().trust).unwrap();
    assert_eq!(open_with(&recovered.trust).await, (true, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_check_advises_only_if_it_fails_after_a_conflict() {
    let first = MockCluster::new();
    let (world, other_branch) = (first.successor(), first.successor());
    let _nodes = [first.serve([Dead; 4]), world.serve([Honest; 4])];
    let (folder, other_folder) = (world.write_files(), other_branch.write_files());
    for (served, identity_folder, code, has_advice) in [
        (&world, &other_folder, 4, false),
        (&other_branch, &other_folder, 4, true),
        (&other_branch, &folder, 0, false),
    ] {
        world.serve_trust(&served.trust);
        let mut command = Command::from(fairpost_command(&folder, "identity check --cluster cluster.trust"));
        let output = command.arg(identity_folder.join("recipient.id")).output().await.unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains(ADVICE), has_advice, "{output:?}");
    }
}
