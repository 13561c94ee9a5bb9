//! Tests that a revoked certificate stays revoked, with its date, across reconfigurations and a disaster recovery.

use std::fs;

use fairpost::identity::Identity;
use fairpost_api::v1::GetRevokedRequest;
use fairpost_api::v1::revocations_client::RevocationsClient;
use fairpost_ops::operator::{OperatorCredentials, read_key};
use fairpost_ops::revocation;
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Digest, Protocol};
use fairpost_proto::request::Method;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_tests::{
    Cluster, Parties, Settings, call, ctl, eventually, open, request, sign_request, test_mail,
    wait_for_epoch_start,
};
use tonic::Code;

use super::HOUR;
use super::healing::passphrase_file;
use crate::helpers::path_string;

fn certificate(person: &Identity) -> Vec<u8> {
    person.chain().unwrap().certificates()[0].clone()
}

/// Revokes the sender's certificate in the first epoch.
pub(super) async fn revoke_sender(cluster: &Cluster, people: &Parties) {
    revoke_sender_in(cluster, 0, people).await;
}

pub(crate) async fn revoke_sender_in(cluster: &Cluster, epoch: u32, people: &Parties) {
    let key = cluster.path().join("operator/operator.key");
    let mut approved = ApprovedRevocation::new(cluster.trust.cluster(), certificate(&people.sender)).unwrap();
    approved.approve(&read_key(&key).unwrap());
    let operator = OperatorCredentials::open(&key).unwrap();
    revocation::revoke(cluster.trust.view_of(epoch).unwrap(), &operator, &approved).await.unwrap();
}

/// Returns when, according to this member, the sender's certificate was revoked.
async fn revocation_time(cluster: &Cluster, node: usize, people: &Parties) -> Option<u64> {
    let certificates = vec![Digest::of(&certificate(&people.sender)).as_bytes().to_vec()];
    let response = RevocationsClient::new(cluster.channel(node).ok()?)
        .get_revoked(GetRevokedRequest { certificates })
        .await;
    Some(response.ok()?.get_ref().revoked.first()?.recorded_millis)
}

/// Asserts that this member's first definite answer to a receipt for a new mail names the revocation.
pub(crate) async fn assert_rejected(cluster: &Cluster, node: usize, people: &Parties) {
    let sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let receipt = people.recipient.sign(Nrr(MailReference::to(sealed.nro()))).unwrap();
    let rejection = async || {
        let redeem_request =
            request(cluster.trust.cluster(), Method::Redeem, sealed.nro(), Some(receipt.bytes()));
        let message =
            sign_request(&people.recipient, redeem_request, sealed.nro().bytes(), Some(receipt.bytes()))
                .unwrap();
        let refused = call(&cluster.channel(node).unwrap(), Method::Redeem, message).await.unwrap_err();
        (refused.code() == Code::InvalidArgument).then_some(refused)
    };
    let refused = eventually("a rejection", rejection).await.unwrap();
    assert!(refused.message().contains("was revoked"), "{refused}");
}

async fn list_revocations(cluster: &Cluster) -> Vec<[serde_json::Value; 3]> {
    let output = cluster.ctl("cert revocations -o json").await.unwrap();
    assert_eq!(output.code, Some(0), "{output:?}");
    let report: serde_json::Value = serde_json::from_slice(&output.out).unwrap();
    let revocations = report["revocations"].as_array().unwrap().iter();
    revocations.map(|it| ["addresses", "certificate", "revoked_since"].map(|key| it[key].clone())).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn revocations_outlive_their_epoch_and_their_signers() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let [early, late, honest] = [(); 3].map(|()| Parties::new(&cluster).unwrap());
    revoke_sender(&cluster, &early).await;
    let revoked_at =
        eventually("n1 to record the revocation", async || revocation_time(&cluster, 0, &early).await)
            .await
            .unwrap();

    // In the next epoch one operator's approval is too few, so its log takes neither revocation.
    let (key, public) = (cluster.path().join("cleo.key"), cluster.path().join("cleo.pub"));
    fs::write(&public, ctl(["operator", "new", "--out", &path_string(&key)]).output().await.unwrap().out)
        .unwrap();
    let applied =
        cluster.reconfigure(&["operator", "add", &path_string(&public), "--agreeing", "2"]).await.unwrap();
    revoke_sender(&cluster, &late).await;
    let mut informed_count = 0;
    for node in 0..4 {
        informed_count += usize::from(revocation_time(&cluster, node, &late).await.is_some());
    }
    assert!(
        informed_count >= 3,
        "the old epoch has acknowledged what only {informed_count} new members know"
    );
    wait_for_epoch_start(&applied).await;
    for node in 0..4 {
        assert_rejected(&cluster, node, &early).await;
        assert_rejected(&cluster, node, &late).await;
        assert_eq!(revocation_time(&cluster, node, &early).await, Some(revoked_at));
    }

    // A restart needs no other member, and a damaged list is never taken for an empty one.
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    (0..4).for_each(|node| cluster.kill(node).unwrap());
    fs::write(cluster.data_directory(1).join("epochs/1/data/revocations"), "damaged").unwrap();
    cluster.launch_each(0..2).unwrap();
    assert_rejected(&cluster, 0, &early).await;
    let has_alarm = async || {
        cluster.status_report().await?.to_string().contains("n2: it does not vote until").then_some(())
    };
    eventually("the alarm that n2 does not vote", has_alarm).await.unwrap();
    cluster.launch(2).unwrap();
    assert_rejected(&cluster, 1, &early).await;
    assert_eq!(revocation_time(&cluster, 1, &early).await, Some(revoked_at));
    let mut sealed = honest.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(1).unwrap(), &honest, &mut sealed).await.unwrap(), test_mail());
    assert_eq!(list_revocations(&cluster).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_recovery_keeps_the_revocations() {
    let mut old = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&old).unwrap();
    revoke_sender(&old, &people).await;
    let (before, passphrase) = (list_revocations(&old).await, passphrase_file(&old));
    assert_eq!(before[0][0][0], "sender@example.org");
    let copies = ["n1", "n2", "n3"].map(|name| (name, old.path().join(name).with_extension("copy")));
    for (node, (_, copy)) in old.nodes.iter().zip(&copies) {
        let args = [
            "share",
            "copy",
            "--config",
            &path_string(&node.config),
            "--passphrase-file",
            &path_string(&passphrase),
        ];
        fs::write(copy, ctl(args).output().await.unwrap().out).unwrap();
    }

    // One survivor is enough for a backup, although it cannot show that the others have no more.
    (1..4).for_each(|node| old.kill(node).unwrap());
    let (dir, backup) = (path_string(&old.path()), path_string(&old.path().join("backup")));
    let save = ["backup", "save", "--timeout", "20", "--dir", &dir, &backup];
    assert!(ctl(save).expect(2).await.contains("1 certificate revocations"));
    fs::write(old.path().join("backup/revocations"), "damaged").unwrap();
    let verified =
        ctl(["backup", "verify", "--cluster", &format!("{dir}/cluster.trust"), &backup]).output().await;
    assert!(String::from_utf8_lossy(&verified.unwrap().out).contains("NOT valid"));
    ctl(save).expect(2).await;
    old.kill(0).unwrap();

    let names = copies.iter().map(|(name, copy)| (*name, Some(copy.as_path()))).chain([("n5", None)]);
    let mut next = old.prepare_recovery(&names.collect::<Vec<_>>(), &passphrase).await.unwrap();
    ctl(["backup", "restore", "--config", &path_string(&next.nodes[3].config), &backup]).expect(0).await;
    fs::remove_file(next.path().join("n1/cluster.change")).unwrap();
    next.launch_each(0..4).unwrap();
    let dry_run =
        ["change", "apply", "--dry-run", "--dir", &dir, &path_string(&next.path().join("cluster.change"))];
    let is_ready = async || (ctl(dry_run).output().await.ok()?.code == Some(0)).then_some(());
    eventually("servers that are ready for the change", is_ready).await.unwrap();
    wait_for_epoch_start(&old.apply_change(&mut next).await.unwrap()).await;
    for node in 0..4 {
        assert_rejected(&next, node, &people).await;
    }
    assert_eq!(list_revocations(&next).await, before);
}
