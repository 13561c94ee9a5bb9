//! Tests that mails keep their verdicts when an epoch is asked to start too early, or has done so.

use std::fs;
use std::path::Path;

use fairpost::SealedMail;
use fairpost::client::{Error, Reason};
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::EndEpochRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_node::config::Config;
use fairpost_node::reconfiguration::epoch_files::EpochFilePaths;
use fairpost_ops::operator::OperatorCredentials;
use fairpost_ops::{operator, reconfiguration};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::{EpochStart, write_starts};
use fairpost_proto::ids::{Protocol, Timestamp, Verdict};
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, open, parse_epoch_start, prove, test_mail,
};
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use tonic::Code;

use super::{HOUR, approved_refresh, end_request, reshare_with_log};
use crate::helpers::path_string;

/// Asks for the opposite verdicts, and then has a new mail decided. Returns whether `doctor` objects to the starts.
async fn check_verdicts_unchanged(
    cluster: &Cluster,
    people: &Parties,
    [read, withdrawn]: &mut [SealedMail; 2],
) -> bool {
    let client = cluster.client(0).unwrap();
    assert_eq!(client.refuse(&people.recipient, read).await.unwrap().verdict, Verdict::Released);
    assert_eq!(client.redeem(&people.recipient, withdrawn).await.unwrap().verdict, Verdict::Withdrawn);
    assert_eq!(prove(&client, people, read).await.unwrap().epoch, 0);
    let mut new = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, people, &mut new).await.unwrap(), test_mail());
    String::from_utf8_lossy(&cluster.ctl("doctor").await.unwrap().out).contains("starts out of order")
}

/// Refreshes the shares as an operator with a slow clock would. Returns the start that the first server has signed.
async fn refresh_from(cluster: &mut Cluster, past: Timestamp) -> u64 {
    let change = approved_refresh(cluster).await;
    let shares = reshare_with_log(cluster, &change, cluster.path().join("second.resharing")).await;
    let request = end_request(cluster, &change, &shares, past);
    let adopted = |candidate| {
        Some(reconfiguration::adopt_signed_request(&cluster.trust, &change, candidate, 7)?.from_millis)
    };
    assert_eq!(adopted(request.clone()), Some(7), "no server chooses the start for `change apply`");
    assert_eq!(
        adopted(EndEpochRequest { log_size: 9, ..request.clone() }),
        None,
        "no server chooses the view either"
    );

    let signed = EpochsClient::new(cluster.operator_channel(0).unwrap()).end_epoch(request).await.unwrap();
    cluster.wait_for_epoch(2).await.unwrap();
    ctl(["change", "fetch", "--dir", &path_string(&cluster.path())]).expect(0).await;
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    signed.into_inner().asked.unwrap().from_millis
}

/// Once the earlier epochs have retired, restarts all servers with a backdated start, as versions before 0.4.0 would
/// have signed it.
async fn backdate(cluster: &mut Cluster, past: Timestamp) {
    let mut starts = Vec::new();
    for (index, node) in cluster.nodes.iter().enumerate() {
        cluster.wait_for_retirement(index).await.unwrap();
        let key = operator::read_key(&node.config.with_file_name("identity.key")).unwrap();
        starts.push(Signed::sign(
            EpochStart::new(cluster.trust.view(), past),
            key_id(&key.verifying_key()),
            &key,
        ));
    }
    let signed_config = ClusterSignedConfig::new(cluster.trust.clone(), write_starts(&starts)).unwrap();
    for node in 0..4 {
        cluster.kill(node).unwrap();
        EpochFilePaths::new(&cluster.data_directory(node).join("epochs/2/data"))
            .put_own(&signed_config)
            .unwrap();
        cluster.launch(node).unwrap();
    }
    cluster.wait_each_ready(0..4).await.unwrap();
}

/// Recovers from backups, with a time of loss that is before all mails. One more mail is read after the backup.
async fn recover_too_early(old: &mut Cluster, people: &Parties) -> Cluster {
    let (dir, backup) = (path_string(&old.path()), path_string(&old.path().join("backup")));
    ctl(["backup", "save", "--dir", &dir, &backup]).expect(0).await;
    // A mail's creation time is rounded down to whole seconds.
    let saved = fairpost::now().seconds();
    eventually("the next second", async || (fairpost::now().seconds() > saved).then_some(())).await.unwrap();
    let mut unsaved = people.seal(old, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&old.client(0).unwrap(), people, &mut unsaved).await.unwrap(), test_mail());
    let copies = ["n1", "n2", "n3", "n4"].map(|name| (name, old.path().join(name).with_extension("copy")));
    for (node, (_, copy)) in copies.iter().enumerate() {
        let (config, part) =
            (path_string(&old.nodes[node].config), path_string(&copy.with_extension("part")));
        fs::write(copy, ctl(["share", "copy", "--for-operators", "--config", &config]).expect(0).await)
            .unwrap();
        ctl(["share", "key-part", "--dir", &dir, "--out", &part, &path_string(copy)]).expect(0).await;
        old.kill(node).unwrap();
    }
    let names = copies.each_ref().map(|(name, copy)| (*name, Some(copy.as_path())));
    let mut next = old.prepare_recovery(&names, Path::new("no passphrase")).await.unwrap();
    let cards: Vec<_> =
        next.nodes.iter().map(|node| path_string(&node.config.with_file_name("node.card"))).collect();
    let mut args = vec!["change", "new", "--loss", "900s"];
    args.extend(cards.iter().flat_map(|card| ["--card", card]));
    let approved = super::approved_change(old, &args).await;
    let change = reconfiguration::text(&approved);
    fs::write(next.path().join("cluster.change"), &change).unwrap();
    for node in 0..4 {
        fs::write(next.nodes[node].config.with_file_name("cluster.change"), &change).unwrap();
        // The others have no history when they start.
        if node == 0 {
            ctl(["backup", "restore", "--config", &path_string(&next.nodes[node].config), &backup])
                .expect(0)
                .await;
        }
        next.launch(node).unwrap();
    }
    let member = OperatorCredentials::open(&Config::load(&next.nodes[1].config).unwrap().identity).unwrap();
    let channel = member.channel(&approved.change().next().members()[0], ChannelOptions::default()).unwrap();
    let refusal_code = async || {
        let code =
            EpochsClient::new(channel.clone()).end_epoch(EndEpochRequest::default()).await.err()?.code();
        matches!(code, Code::PermissionDenied | Code::InvalidArgument).then_some(code)
    };
    let code = Box::pin(eventually("the response to a member's request to end the epoch", refusal_code))
        .await
        .unwrap();
    assert_eq!(code, Code::PermissionDenied, "a member could begin the epoch before the starts are aligned");
    let applied = old.apply_change(&mut next).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");
    for node in 0..4 {
        next.wait_ready(node).await.unwrap();
        assert_eq!(
            next.status(node).await.unwrap().epoch_from_millis,
            Some(parse_epoch_start(&applied).millis())
        );
    }
    let second = next.client(1).unwrap().withdraw(&people.sender, &unsaved).await;
    let over = Reason::Other("EPOCH_OVER".into());
    assert!(matches!(&second, Err(Error::Rejected(rejection)) if rejection.reason == over), "{second:?}");
    next
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_early_epoch_start_causes_no_second_verdict() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), cluster.client(0).unwrap());
    let past = Timestamp::from_seconds(fairpost::now().seconds() - 900).unwrap();
    let mut mails = [(); 2].map(|()| people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap());
    assert_eq!(open(&client, &people, &mut mails[0]).await.unwrap(), test_mail());
    client.withdraw(&people.sender, &mails[1]).await.unwrap();

    let first = parse_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap());
    for node in 0..4 {
        let is_ready =
            async || cluster.status(node).await.ok().filter(|status| status.epoch == 1 && status.ready);
        eventually("epoch 1", is_ready).await.unwrap();
    }
    let second = Box::pin(refresh_from(&mut cluster, past)).await;
    assert!(
        !Box::pin(check_verdicts_unchanged(&cluster, &people, &mut mails)).await && second > first.millis()
    );

    Box::pin(backdate(&mut cluster, past)).await;
    assert!(Box::pin(check_verdicts_unchanged(&cluster, &people, &mut mails)).await);
    let alerts = async || {
        cluster.metrics(0).await.ok()?.contains("fairpost_conditions{kind=\"epoch\"} 1").then_some(())
    };
    eventually("the metric for the epoch condition", alerts).await.unwrap();

    let mut recovered = Box::pin(recover_too_early(&mut cluster, &people)).await;
    assert!(!Box::pin(check_verdicts_unchanged(&recovered, &people, &mut mails)).await);

    recovered.kill(3).unwrap();
    let files = EpochFilePaths::new(&recovered.data_directory(3));
    let start = files.start_after_loss().unwrap().unwrap();
    fs::remove_file(recovered.data_directory(3).join("epoch-recovered")).unwrap();
    assert_eq!(files.signed_config(&recovered.trust).unwrap().unwrap().starts_at, start);
    files.put_start_after_loss(fairpost::now().plus(HOUR)).unwrap();
    recovered.launch(3).unwrap();
    let waits_for_start =
        async || recovered.status(3).await.ok()?.not_ready_because.contains("sealed after").then_some(());
    Box::pin(eventually("a server that is not ready before its start", waits_for_start)).await.unwrap();
}
