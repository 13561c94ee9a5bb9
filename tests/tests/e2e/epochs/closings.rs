//! Tests the transfer of pending mails to the next epoch under a Byzantine leader, crashes and unresponsive servers.
//! The new members fetch each mail's last state (its closing) from the old members.

use std::collections::BTreeSet;
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost::{SealedMail, seal};
use fairpost_api::v1::audit_client::AuditClient;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{EndEpochRequest, ExchangeStage, GetClosingResponse, GetExchangeRequest, State};
use fairpost_node::config::Config;
use fairpost_ops::operator::read_key;
use fairpost_ops::reconfiguration;
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Protocol, Span, Timestamp, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::rogue::restart_scenario;
use fairpost_tests::rogue_cluster::{RogueCluster, RogueRole};
use fairpost_tests::{
    Cluster, Parties, Settings, call, ctl, eventually, member_channel, open, parse_epoch_start, prove,
    request, sign_request, test_mail, wait_for_epoch_start,
};
use futures::future::join_all;

use super::hand_over::{assert_no_second_verdict, client, share_file};
use super::{
    HOUR, approved_refresh, end_request, reshare, reshare_with_log, sign_epoch_end, start_next_epoch,
    wait_for_no_alarms,
};
use crate::helpers::run_scenario;

const NAMES: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// With [`SHORT_LIFETIME`], every receipt is so close to its deadline that a server records when it saw it.
const SKEW_MILLIS: u64 = 8000;
const SHORT_LIFETIME: Span = Span::from_seconds(16);

async fn sleep_until(time: Timestamp) {
    tokio::time::sleep(Duration::from_millis(time.millis().saturating_sub(fairpost::now().millis()))).await;
}

/// Sends this server the recipient's receipt, and returns once it has recorded it. No leader orders it.
async fn show_receipt(cluster: &Cluster, people: &Parties, sealed: &SealedMail, node: usize) {
    let receipt = people.recipient.sign(Nrr(MailReference::to(sealed.nro()))).unwrap();
    let redeem = async || {
        let redeem_request =
            request(cluster.trust.cluster(), Method::Redeem, sealed.nro(), Some(receipt.bytes()));
        let message =
            sign_request(&people.recipient, redeem_request, sealed.nro().bytes(), Some(receipt.bytes()))
                .ok()?;
        call(&cluster.channel(node).ok()?, Method::Redeem, message).await.ok()
    };
    let is_noted = async || {
        let details_request =
            GetExchangeRequest { exchange: sealed.exchange().as_bytes().to_vec(), addresses: false };
        let details = AuditClient::new(cluster.operator_channel(node).ok()?)
            .get_exchange(details_request)
            .await
            .ok()?;
        (details.get_ref().stage() == ExchangeStage::Seen).then_some(())
    };
    tokio::select! {
        noted = eventually("the server to record the receipt", is_noted) => noted.unwrap(),
        answer = eventually("the receipt's request", redeem) => panic!("the receipt was not noted: {answer:?}"),
    }
}

/// Asks this server for the mail's status until it has imported the mail from the old members.
async fn assert_never_undecided(cluster: &Cluster, people: &Parties, sealed: &SealedMail, node: usize) {
    let is_imported = async || {
        let status_request = request(cluster.trust.cluster(), Method::Status, sealed.nro(), None);
        let message = sign_request(&people.sender, status_request, sealed.nro().bytes(), None).unwrap();
        match ExchangeClient::new(cluster.channel(node).ok()?).get_status(message).await {
            Ok(outcome) => {
                assert_eq!(outcome.get_ref().state(), State::Released);
                Some(())
            }
            Err(status) => status.message().contains("still confirming").then_some(()),
        }
    };
    eventually("the server to import the mail", is_imported).await.unwrap();
}

/// The rogue leads the old epoch to its end, and is silent in the new one. One honest old server is down at the
/// boundary.
async fn byzantine_leader_hands_over(false_closing: Option<GetClosingResponse>) {
    let cluster = Cluster::create(Settings { skew_millis: SKEW_MILLIS, ..Settings::default() }).unwrap();
    let resharing = async |cluster: &mut Cluster| {
        let mut next = cluster.prepare_successor(&NAMES).await.unwrap();
        next.launch_each(0..4).unwrap();
        let change = reconfiguration::read(&next.path().join("cluster.change")).unwrap();
        reshare_with_log(cluster, &change, next.path().join("cluster.resharing")).await;
        next
    };
    let (mut setup, mut new) =
        Box::pin(RogueCluster::start_with_prelude(cluster, RogueRole::Leader, resharing)).await.unwrap();
    let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
    let ([one, other, down_node], rogue) = (setup.honest[..].try_into().unwrap(), setup.rogue.id() as usize);
    new.kill(rogue).unwrap();
    let applied = setup.cluster.apply_change(&mut new).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");

    // All honest servers see one receipt in time, which the rogue never orders.
    let mut censored = setup.people.seal(&setup.cluster, Protocol::Cmp2, SHORT_LIFETIME).unwrap();
    show_receipt(&setup.cluster, &setup.people, &censored, down_node).await;
    setup.cluster.kill(down_node).unwrap();
    // The rogue sends a second receipt to two of them, and keeps its token secret. It sends a third receipt to only
    // one.
    let (mut secret, mut uncertified, mut branch) =
        (setup.seal().unwrap(), setup.seal().unwrap(), setup.branch.clone());
    let mut append_receipt = |sealed: &SealedMail| {
        let receipt = setup.receipt(sealed).unwrap();
        branch.append(&setup.rogue.identity, leadership.leader(), fairpost::now(), &[receipt]).unwrap()
    };
    let entries = [append_receipt(&secret), append_receipt(&uncertified)];
    for (node, entry) in [(one, &entries[0]), (other, &entries[0]), (one, &entries[1])] {
        leadership.send_committed(node, entry).await.unwrap();
        setup.wait_applied(&[node], entry.block.sequence).await.unwrap();
    }
    setup.send_rogue_vote(&entries[0], &[one, other]).await.unwrap();
    let token = async || {
        let tokens =
            setup.rogue.obtainable_tokens(&setup.cluster, &[one, other], secret.exchange()).await.ok()?;
        (!tokens.is_empty()).then_some(tokens)
    };
    assert_eq!(eventually("the rogue's token", token).await.unwrap(), BTreeSet::from([Verdict::Released]));
    for node in [one, other] {
        show_receipt(&setup.cluster, &setup.people, &censored, node).await;
    }

    // Without this member the new epoch can't repeat the verdict whose token the rogue has.
    new.signal(one, "STOP").unwrap();
    sleep_until(parse_epoch_start(&applied)).await;
    let (people, sender) = (&setup.people, &setup.people.sender);
    match false_closing.clone() {
        Some(closing) => setup.rogue.set_closing_handler(move |_| closing.clone()),
        None => setup.cluster.launch(down_node).unwrap(),
    }
    assert_never_undecided(&new, people, &secret, other).await;
    new.signal(one, "CONT").unwrap();
    let client = client(&new, other);
    assert_eq!(client.withdraw(sender, &secret).await.unwrap().verdict, Verdict::Released);
    assert_eq!(client.status(sender, &censored).await.unwrap().unwrap().verdict, Verdict::Released);
    let verdict = client.withdraw(sender, &uncertified).await.unwrap().verdict;
    assert_eq!(client.redeem(&people.recipient, &uncertified).await.unwrap().verdict, verdict);
    // This mail has a quorum certificate of the old epoch, so its proof may be of either epoch.
    assert_eq!(prove(&client, people, &mut secret).await.unwrap().verdict, Verdict::Released);
    for sealed in [&mut censored, &mut uncertified] {
        assert_eq!(prove(&client, people, sealed).await.unwrap().epoch, 1);
    }
    assert_eq!(prove(&client, people, &mut setup.earlier_mail).await.unwrap().epoch, 0);

    // A member that voted in round 1 of both epochs would be convicted, so the members refuse that vote.
    let refusals = new.ctl("refusals -o json").await.unwrap();
    let refusals = String::from_utf8_lossy(&refusals.out);
    assert!(
        refusals.contains(&uncertified.exchange().to_string()) && refusals.contains("inherited"),
        "{refusals}"
    );

    if false_closing.is_some() {
        setup.cluster.launch(down_node).unwrap();
    }
    new.wait_for_hand_over(&[&setup.rogue_name()]).await.unwrap();
    for node in [one, other, down_node] {
        assert!(!share_file(&setup.cluster, node).contains("share = "), "{}", NAMES[node]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_withheld_closing_loses_no_verdict() {
    run_scenario(async || Box::pin(byzantine_leader_hands_over(None)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_false_closing_changes_no_verdict() {
    let closing = GetClosingResponse {
        record: b"no record".to_vec(),
        certificate: b"no certificate".to_vec(),
        evidence: vec![b"no command".to_vec()],
        receipt_millis: Some(1),
        voted_round: u32::MAX,
        is_blocked: true,
        since_millis: u64::MAX,
    };
    run_scenario(async || Box::pin(byzantine_leader_hands_over(Some(closing.clone()))).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_deadline_during_a_partition_is_kept() {
    run_scenario(async || Box::pin(partition_outlasts_a_deadline()).await).await;
}

async fn partition_outlasts_a_deadline() {
    let mut old = Cluster::start(Settings { skew_millis: SKEW_MILLIS, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&old).unwrap();
    let mut decided = people.seal(&old, Protocol::Cmp2, HOUR).unwrap();
    client(&old, 0).withdraw(&people.sender, &decided).await.unwrap();
    let (new, from) = start_next_epoch(&old, &NAMES).await;
    sleep_until(Timestamp::from_millis(from.millis() - 5000).unwrap()).await;
    (0..4).for_each(|server| old.signal(server, "STOP").unwrap());
    if fairpost::now() >= from {
        restart_scenario("the hand-over may have begun before the partition").await;
    }
    // The mail belongs to the old epoch, however late it is sealed.
    let created = Timestamp::from_millis(from.millis() - 1000).unwrap();
    let options = seal::Options { protocol: Protocol::Cmp2, lifetime: SHORT_LIFETIME, now: Some(created) };
    let mut urgent = people.seal_with(&old.trust, options).unwrap();
    sleep_until(from.plus(Span::from_seconds(1))).await;

    // The new members reach no old one. They decide new mails, and note receipts of old ones.
    tokio::select! {
        biased;
        () = sleep_until(created.plus(SHORT_LIFETIME)) => {
            restart_scenario("the receipt did not arrive before the deadline").await
        }
        _ = join_all((0..4).map(|node| show_receipt(&new, &people, &urgent, node))) => {}
    }
    let (client, mut fresh) = (client(&new, 0), people.seal(&new, Protocol::Cmp2, HOUR).unwrap());
    assert_eq!(open(&client, &people, &mut fresh).await.unwrap(), test_mail());
    sleep_until(urgent.nro().payload().terms.expires.plus(Span::from_seconds(1))).await;
    let heal = async { (0..4).for_each(|server| old.signal(server, "CONT").unwrap()) };
    let (redeemed, ()) = tokio::join!(client.redeem(&people.recipient, &decided), heal);
    assert_eq!(redeemed.unwrap().verdict, Verdict::Withdrawn);
    assert_eq!(prove(&client, &people, &mut decided).await.unwrap().epoch, 0);
    assert_eq!(prove(&client, &people, &mut urgent).await.unwrap().verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn an_abandoned_epoch_is_never_decided_again() {
    let mut old = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&old).unwrap();
    let sealed = people.seal(&old, Protocol::Cmp2, HOUR).unwrap();
    client(&old, 0).withdraw(&people.sender, &sealed).await.unwrap();
    let (mut new, from) = start_next_epoch(&old, &NAMES).await;
    (0..4).for_each(|server| old.kill(server).unwrap());
    for server in 0..4 {
        new.stop(server).await.unwrap();
        let config = new.nodes[server].config.display().to_string();
        ctl(["node", "retire", "--config", &config, "--epoch", "0", "--force"]).expect(0).await;
        new.launch(server).unwrap();
    }
    sleep_until(from.plus(Span::from_seconds(1))).await;
    let mut later = people.seal(&new, Protocol::Cmp2, HOUR).unwrap();

    // The next epoch inherits the mails of this one, and none of the abandoned one.
    let (last, _) = start_next_epoch(&new, &NAMES).await;
    last.wait_for_hand_over(&[]).await.unwrap();
    assert_eq!(open(&client(&last, 0), &people, &mut later).await.unwrap(), test_mail());
    assert_eq!(prove(&client(&last, 0), &people, &mut later).await.unwrap().epoch, 2);
    let short_deadline = Options { deadline: Duration::from_secs(3), ..Options::default() };
    let redeemed =
        Client::new(last.trust.clone(), short_deadline).unwrap().redeem(&people.recipient, &sealed).await;
    assert!(redeemed.is_err(), "{redeemed:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_hand_over_survives_kills_at_each_step() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), client(&cluster, 0));
    let mut mails: Vec<_> = (0..6).map(|_| people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap()).collect();
    let mut decided = mails.pop().unwrap();
    client.withdraw(&people.sender, &decided).await.unwrap();
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    let steps = ["epoch-next", "epoch-frozen", "epoch-settled", "epoch-copied", "epoch-archived"];
    for (step, sealed) in steps.into_iter().zip(&mut mails) {
        // Kill all servers when the first has reached this step, with a mail in flight.
        let is_reached =
            async || (0..4).any(|node| cluster.data_directory(node).join(step).exists()).then_some(());
        eventually(&format!("a server to create {step}"), is_reached).await.unwrap();
        let crash = async {
            tokio::task::yield_now().await;
            (0..4).for_each(|node| cluster.kill(node).unwrap());
            cluster.launch_each(0..4).unwrap();
        };
        assert_eq!(tokio::join!(open(&client, &people, sealed), crash).0.unwrap(), test_mail(), "{step}");
    }
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    for sealed in &mut mails {
        assert_eq!(prove(&client, &people, sealed).await.unwrap().verdict, Verdict::Released);
    }
    assert_eq!(open(&client, &people, &mut decided).await.ok(), None);
    wait_for_no_alarms(&cluster.path().display().to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_lone_signature_hangs_no_change() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), client(&cluster, 1));
    let approved = approved_refresh(&cluster).await;
    let shares = reshare(&cluster, &approved).await;

    // n1 signs alone. The others decide a mail that was sealed after its start, and then n4 is lost.
    (1..4).for_each(|node| cluster.kill(node).unwrap());
    let from =
        sign_epoch_end(&cluster, &approved, &shares, fairpost::now().plus(Span::from_seconds(9))).await;
    cluster.kill(0).unwrap();
    cluster.launch_each(1..4).unwrap();
    sleep_until(from.plus(Span::from_seconds(1))).await;
    let seal = |cluster: &Cluster| people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let (mut decided, mut pending) = (seal(&cluster), seal(&cluster));
    assert_eq!(open(&client, &people, &mut decided).await.unwrap(), test_mail());
    cluster.kill(3).unwrap();
    cluster.launch(0).unwrap();

    let has_begun = async || (client.latest_trust().await.view().epoch() == 1).then_some(());
    eventually("the next epoch", has_begun).await.unwrap();
    assert_eq!(open(&client, &people, &mut pending).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut pending).await.unwrap().epoch, 1);
    assert_eq!(prove(&client, &people, &mut decided).await.unwrap().epoch, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn members_alone_choose_no_next_view() {
    let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let approved = approved_refresh(&cluster).await;
    let shares = reshare(&cluster, &approved).await;
    let genuine = end_request(&cluster, &approved, &shares, fairpost::now().plus(Span::from_seconds(600)));
    let byzantine = read_key(&Config::load(&cluster.nodes[3].config).unwrap().identity).unwrap();
    let mut server = EpochsClient::new(member_channel(&cluster, &byzantine, 0).unwrap());
    let other_view = EndEpochRequest { log_size: 1, ..genuine.clone() };
    for request in [other_view, EndEpochRequest { operator_start: Vec::new(), ..genuine.clone() }] {
        let refused = server.end_epoch(request).await.unwrap_err();
        assert_eq!(refused.message(), "no operator has requested this new cluster configuration");
    }
    server.end_epoch(genuine).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn verdicts_outlast_changes_in_quick_succession() {
    let settings = Settings { skew_millis: 1000, ..Settings::default() };
    let mut cluster = Cluster::start(settings).await.unwrap();
    let (people, first) = (Parties::new(&cluster).unwrap(), client(&cluster, 0));
    let dir = cluster.path().display().to_string();
    let released = eventually("a mail to be accepted before its deadline", async || {
        let sealed = people.seal(&cluster, Protocol::Cmp1, Span::from_seconds(15)).ok()?;
        let outcome = first.redeem(&people.recipient, &sealed).await.ok()?;
        (outcome.verdict == Verdict::Released).then_some(sealed)
    });
    let (mut released, mut waiting) =
        (released.await.unwrap(), people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap());
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    cluster.wait_for_hand_over(&[]).await.unwrap();

    // The last change is applied before the previous epoch has begun, and it adds a new member.
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    wait_for_epoch_start(&cluster.reconfigure(&["member", "add", &card]).await.unwrap()).await;
    let newcomer = client(&cluster, 4);
    assert_eq!(open(&newcomer, &people, &mut waiting).await.unwrap(), test_mail());
    for node in 0..5 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    assert_eq!(prove(&newcomer, &people, &mut waiting).await.unwrap().epoch, 3);
    assert_no_second_verdict(&cluster, &released).await;
    let proved = prove(&newcomer, &people, &mut released).await.unwrap();
    assert_eq!((proved.epoch, proved.verdict), (0, Verdict::Released));
    // The leaf that nobody votes for raises no alarm.
    wait_for_no_alarms(&dir).await;
}
