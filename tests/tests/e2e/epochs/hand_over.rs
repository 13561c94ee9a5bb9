//! Tests that an ending epoch transfers its pending mails to the next one and erases its key shares.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, Event, Options};
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{ForwardRequest, ListExchangeIdsRequest};
use fairpost_node::config::Config;
use fairpost_ops::operator::read_key;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::rogue_cluster::{client_options, party_command};
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, member_channel, open, prove, test_mail, with_timeout,
};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tonic::Code;

use super::{HOUR, start_next_epoch};

fn settings() -> Settings {
    Settings { skew_millis: 2000, ..Settings::default() }
}

/// Returns a client that contacts server `first` first, and retries until the tests' deadline.
pub(super) fn client(cluster: &Cluster, first: usize) -> Client {
    Client::new(cluster.trust.clone(), client_options(first)).unwrap()
}

pub(super) fn share_file(cluster: &Cluster, server: usize) -> String {
    fs::read_to_string(cluster.nodes[server].config.with_file_name("share.toml")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn open_mails_outlive_the_old_servers() {
    let mut old = Cluster::start(settings()).await.unwrap();
    let people = Parties::new(&old).unwrap();
    let seal = || people.seal(&old, Protocol::Cmp2, HOUR).unwrap();
    let (mut decided, mut watched, mut pending, withdrawn) = (seal(), seal(), seal(), seal());
    let short_lived = people.seal(&old, Protocol::Cmp1, Span::from_seconds(10)).unwrap();
    let old_client = client(&old, 0);
    open(&old_client, &people, &mut decided).await.unwrap();
    assert!(share_file(&old, 0).contains("share = "));

    // A dead server is replaced, so the old epoch has no margin left.
    old.kill(3).unwrap();
    let (mut new, _) = start_next_epoch(&old, &["n1", "n2", "n3", "n5"]).await;
    let new_client = client(&new, 3);
    let watching = async {
        let mut watch = old_client.watch(&people.sender, &watched).unwrap();
        loop {
            if let Event::Decided(outcome) = watch.next().await.unwrap().unwrap() {
                return outcome.verdict;
            }
        }
    };
    let accepting = async {
        new.wait_for_hand_over(&["n4"]).await.unwrap();
        new_client.redeem(&people.recipient, &watched).await.unwrap();
    };
    assert_eq!(tokio::join!(Box::pin(watching), Box::pin(accepting)).0, Verdict::Released);
    assert_eq!(prove(&old_client, &people, &mut watched).await.unwrap().epoch, 1);
    for server in 0..3 {
        assert!(!share_file(&old, server).contains("share = "), "n{}", server + 1);
    }

    // One old server, even restarted and without its key share, can prove what the old epoch decided.
    (0..3).for_each(|server| old.kill(server).unwrap());
    old.launch(1).unwrap();
    assert_eq!(prove(&new_client, &people, &mut decided).await.unwrap().epoch, 0);
    old.kill(1).unwrap();

    // The pending mails need no old server, and the new servers tolerate a restart and the loss of one.
    (0..4).for_each(|server| new.kill(server).unwrap());
    (1..4).for_each(|server| new.launch(server).unwrap());
    assert_eq!(open(&new_client, &people, &mut pending).await.unwrap(), test_mail());
    assert_eq!(prove(&new_client, &people, &mut pending).await.unwrap().epoch, 1);
    assert_eq!(new_client.withdraw(&people.sender, &withdrawn).await.unwrap().verdict, Verdict::Withdrawn);
    assert_eq!(
        new_client.status(&people.sender, &short_lived).await.unwrap().unwrap().verdict,
        Verdict::Expired
    );
}

/// The recipient accepts at the old servers while the sender withdraws at the new ones. Both must get the same verdict.
async fn race(people: &Parties, [old, new]: &[Client; 2], sealed: &SealedMail) -> Verdict {
    let (accepted, withdrawn) =
        tokio::join!(old.redeem(&people.recipient, sealed), new.withdraw(&people.sender, sealed));
    let verdict = accepted.unwrap().verdict;
    assert_eq!(withdrawn.unwrap().verdict, verdict);
    verdict
}

/// Asserts that the new epoch cannot expire a mail that the old epoch has released. A Byzantine member requests the
/// expiry and the leader orders it, but the members refuse to vote for it.
pub(super) async fn assert_no_second_verdict(new: &Cluster, released: &SealedMail) {
    let byzantine_key = read_key(&Config::load(&new.nodes[0].config).unwrap().identity).unwrap();
    let commands = vec![party_command(Verdict::Expired, released, None).to_bytes()];
    let (dir, exchange) = (new.path().display().to_string(), released.exchange().to_string());
    let key = format!("{dir}/operator/operator.key");
    let have_refused = async || {
        let mut leader = PeerClient::new(member_channel(new, &byzantine_key, new.leader().await.ok()?).ok()?);
        leader.forward(ForwardRequest { commands: commands.clone() }).await.ok()?;
        let args = ["refusals", "-o", "json", "--dir", &dir, "--operator", &key];
        let stdout = String::from_utf8(ctl(args).output().await.ok()?.out).ok()?;
        (stdout.matches(&exchange).count() >= 3 && stdout.contains("other_epoch")).then_some(())
    };
    eventually("three members to refuse their vote for the expiry", have_refused).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn no_mail_is_decided_on_both_sides() {
    let mut old = Cluster::start(settings()).await.unwrap();
    let (people, first_trust) = (Parties::new(&old).unwrap(), old.trust.clone());
    let released = eventually("a mail to be accepted before its deadline", async || {
        let sealed = people.seal(&old, Protocol::Cmp1, Span::from_seconds(15)).ok()?;
        let outcome = client(&old, 0).redeem(&people.recipient, &sealed).await.ok()?;
        (outcome.verdict == Verdict::Released).then_some(sealed)
    });
    let released = released.await.unwrap();
    let seal = || people.seal_for(&first_trust, Protocol::Cmp1, HOUR).unwrap();
    let mut open: Vec<SealedMail> = (0..120).map(|_| seal()).collect();
    let (mut early, mut late) = (seal(), seal());
    client(&old, 0).withdraw(&people.sender, &early).await.unwrap();
    let (new, from) = start_next_epoch(&old, &["n1", "n2", "n3", "n4"]).await;
    let clients = [client(&old, 0), client(&new, 1)];
    // The races overload a busy host, whose servers then serve them in turn. A deadline for each call would limit the
    // time for the hand-over and all races together, so the test awaits one verdict after the other instead.
    let racing_clients = [(&old, 0), (&new, 1)].map(|(cluster, first)| {
        Client::new(cluster.trust.clone(), Options { deadline: Duration::MAX, ..client_options(first) })
            .unwrap()
    });

    // The parties race throughout the hand-over, and an old server crashes in the middle of it.
    let sleep_until_offset = |millis: u64| {
        tokio::time::sleep(Duration::from_millis(
            (from.millis() + millis).saturating_sub(fairpost::now().millis() + 1500),
        ))
    };
    let races = open.iter().zip(0..).map(|(sealed, index)| {
        let (people, clients) = (&people, &racing_clients);
        Box::pin(async move {
            sleep_until_offset(25 * index).await;
            (index, race(people, clients, sealed).await)
        })
    });
    let verdicts = async {
        let (mut races, mut verdicts) = (races.collect::<FuturesUnordered<_>>(), BTreeMap::new());
        while let Some((index, verdict)) =
            with_timeout("the next race's verdict", races.next()).await.unwrap()
        {
            verdicts.insert(index, verdict);
        }
        verdicts.into_values()
    };
    let crash = async {
        sleep_until_offset(1530).await;
        old.kill(2).unwrap();
        old.launch(2).unwrap();
    };
    let (verdicts, ()) = tokio::join!(verdicts, crash);
    new.wait_for_hand_over(&[]).await.unwrap();
    let last = race(&people, &clients, &late).await;
    let mut epochs = BTreeSet::new();
    for (sealed, verdict) in
        open.iter_mut().zip(verdicts).chain([(&mut early, Verdict::Withdrawn), (&mut late, last)])
    {
        assert_eq!(race(&people, &clients, sealed).await, verdict);
        epochs.insert(prove(&clients[1], &people, sealed).await.unwrap().epoch);
    }
    assert_eq!(epochs, [0, 1].into());

    assert_no_second_verdict(&new, &released).await;
    assert_eq!(
        clients[1].status(&people.sender, &released).await.unwrap().unwrap().verdict,
        Verdict::Released
    );
    // Only the next epoch's members may list the mails; an operator may not.
    let mut operator = EpochsClient::new(old.operator_channel(0).unwrap());
    let listed = operator.list_exchange_ids(ListExchangeIdsRequest::default()).await;
    assert_eq!(listed.unwrap_err().code(), Code::PermissionDenied);
}
