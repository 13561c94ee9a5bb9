//! Tests what operators do by mistake: they cancel a change at some servers only, or recover beside a running cluster.

use std::fs;

use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{CancelChangeRequest, EndEpochRequest, ReinstateChangeRequest, ShareState};
use fairpost_ops::operator;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, Protocol};
use fairpost_proto::reinstatement::Reinstatement;
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, open, prove, test_mail};
use prost::Message as _;
use tonic::Code;

use super::{HOUR, approved_change, approved_refresh, reshare, sign_epoch_end, wait_for_no_alarms};
use crate::helpers::path_string;

async fn start_cluster() -> Cluster {
    Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap()
}

/// Runs `fairpostctl change` on the cluster's change file.
async fn run_change(cluster: &Cluster, code: i32, words: &[&str]) -> String {
    let (dir, file) = (path_string(&cluster.path()), path_string(&cluster.path().join("cluster.change")));
    ctl(["change"]).args(words).args(["--dir", &dir, &file]).expect(code).await
}

/// Cancels the change at one server. Returns whether that server has already signed it.
async fn cancel_at(cluster: &Cluster, node: usize, change: &ApprovedChange) -> bool {
    let request = CancelChangeRequest { change: change.change().digest().as_bytes().to_vec() };
    EpochsClient::new(cluster.operator_channel(node).unwrap())
        .cancel_change(request)
        .await
        .unwrap()
        .get_ref()
        .signed
}

async fn signer_count(cluster: &Cluster) -> usize {
    let mut count = 0;
    for node in 0..4 {
        count += usize::from(cluster.status(node).await.unwrap().next_epoch.is_some());
    }
    count
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_reinstatement_completes_a_half_cancelled_change() {
    let mut cluster = start_cluster().await;
    let dir = path_string(&cluster.path());
    let refresh = approved_refresh(&cluster).await;
    let shares = reshare(&cluster, &refresh).await;
    assert!(!cancel_at(&cluster, 2, &refresh).await && !cancel_at(&cluster, 3, &refresh).await);
    assert!(run_change(&cluster, 75, &["apply"]).await.contains("propose a new change"));
    assert_eq!(signer_count(&cluster).await, 0);

    // Simulate a cancellation that arrives after `change apply` has checked for one.
    sign_epoch_end(&cluster, &refresh, &shares, fairpost::now()).await;
    eventually("two signers", async || (signer_count(&cluster).await == 2).then_some(())).await.unwrap();
    assert!(run_change(&cluster, 1, &["cancel"]).await.contains("Nothing was cancelled"));
    approved_change(&cluster, &["key", "refresh", "--days", "3"]).await;
    let other = run_change(&cluster, 1, &["apply"]).await;
    let saved = other.split_once("saved as ").unwrap().1.trim();
    ctl(["change", "approve", "--dir", &dir, saved]).expect(0).await;
    assert!(ctl(["change", "apply", "--dir", &dir, saved]).expect(75).await.contains("change reinstate"));

    let by_members = cluster.nodes.iter().map(|node| {
        let key = operator::read_key(&node.config.with_file_name("identity.key")).unwrap();
        let statement = Reinstatement { change: refresh.change().digest() };
        Signed::sign(statement, key_id(&key.verifying_key()), &key).bytes().to_vec()
    });
    for statements in [Vec::new(), by_members.collect()] {
        let request = ReinstateChangeRequest { change: refresh.to_bytes(), statements };
        let refused =
            HandoverClient::new(cluster.operator_channel(2).unwrap()).reinstate_change(request).await;
        assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(signer_count(&cluster).await, 2);

    // The last server misses the reinstatement, and must get its new share all the same.
    cluster.kill(3).unwrap();
    ctl(["change", "reinstate", "--dir", &dir, saved]).expect(0).await;
    ctl(["change", "apply", "--dir", &dir, saved]).expect(0).await;
    cluster.launch(3).unwrap();
    cluster.wait_for_epoch(1).await.unwrap();
    wait_for_no_alarms(&dir).await;
    assert_eq!(cluster.status(3).await.unwrap().share(), ShareState::Working);
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().epoch, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_rerun_asks_for_the_stored_view() {
    let mut cluster = start_cluster().await;
    let refresh = approved_refresh(&cluster).await;
    let shares = reshare(&cluster, &refresh).await;
    run_change(&cluster, 0, &["reinstate"]).await;
    assert!(run_change(&cluster, 1, &["cancel"]).await.contains("reinstated"));

    // Simulate a first run that stored its request when the log was different.
    let key = operator::read_key(&cluster.path().join("operator/operator.key")).unwrap();
    let log = (7, Digest::of(b"earlier"));
    let first = fairpost_ops::reconfiguration::end_request(
        (&cluster.trust, &refresh),
        &shares,
        log,
        fairpost::now(),
        &key,
    );
    let first = first.unwrap().encode_to_vec();
    let file = cluster.path().join("cluster.request");
    fs::write(&file, &first[..first.len() - 1]).unwrap();
    assert!(run_change(&cluster, 1, &["apply"]).await.contains("is damaged"));
    fs::write(&file, &first).unwrap();
    cluster.kill(3).unwrap();
    assert!(run_change(&cluster, 0, &["apply"]).await.contains("cannot tell whether n4 signed"));
    let trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    assert_eq!(trust.view().previous().unwrap().log_root, log.1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn one_cancellation_blocks_no_change() {
    let cluster = start_cluster().await;
    let refresh = approved_refresh(&cluster).await;
    assert!(!cancel_at(&cluster, 0, &refresh).await);
    run_change(&cluster, 0, &["apply", "--dry-run"]).await;
    let output = run_change(&cluster, 0, &["apply"]).await;
    // This cluster has no backups of its key shares.
    assert!(output.lines().all(|line| !line.contains("warning") || line.contains("backup")), "{output}");
    let stored =
        EndEpochRequest::decode(&fs::read(cluster.path().join("cluster.request")).unwrap()[..]).unwrap();
    assert_eq!(stored.change, refresh.to_bytes());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_recovery_refuses_beside_a_running_quorum() {
    let mut old = start_cluster().await;
    let mut new = old.prepare_recovery_from_disks(&["n1", "n2", "n3", "n4"]).await.unwrap();
    fs::copy(new.path().join("cluster.change"), old.path().join("cluster.change")).unwrap();
    for node in 0..4 {
        new.launch(node).unwrap();
        let serves = async || new.log(node).contains("serving").then_some(());
        eventually("the new server to start", serves).await.unwrap();
    }
    old.kill(3).unwrap();
    for words in [&["apply"][..], &["apply", "--dry-run"], &["apply", "--force"]] {
        assert!(
            run_change(&old, 75, words).await.contains("still run epoch 0: n1, n2, n3. They are a quorum")
        );
    }
    assert!(!old.path().join("cluster.resharing").exists(), "no share is made");
    assert!(
        run_change(&old, 0, &["apply", "--dry-run", "--ignore-old-servers"])
            .await
            .contains("warning: old servers")
    );
    old.kill(2).unwrap();
    let trust = old.path().join("cluster.trust");
    let before = fs::read(&trust).unwrap();
    let applied = run_change(&old, 0, &["apply"]).await;
    assert!(
        applied.contains("warning: old servers still run epoch 0: n1, n2.") && !applied.contains("clock"),
        "{applied}"
    );

    // Simulate an interruption of the command before a quorum was ready.
    fs::write(&trust, before).unwrap();
    (0..2).for_each(|node| new.kill(node).unwrap());
    assert!(
        run_change(&old, 75, &["apply", "--timeout", "1"]).await.contains("are ready, but 3 are required")
    );
    new.launch_each(0..2).unwrap();
    run_change(&old, 0, &["apply"]).await;
}
