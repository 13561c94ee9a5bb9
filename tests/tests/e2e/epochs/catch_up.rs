//! Tests that a new member catches up without a quorum of the old ones.

use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, open, prove, test_mail};

use super::hand_over::client;
use super::revocations::{assert_rejected, revoke_sender};
use super::{HOUR, approved_change, reshare};
use crate::helpers::path_string;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_late_member_needs_no_old_quorum() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let [people, revoked] = [(); 2].map(|()| Parties::new(&cluster).unwrap());
    let [mut first, mut second, withdrawn] =
        [(); 3].map(|()| people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap());
    client(&cluster, 0).withdraw(&people.sender, &withdrawn).await.unwrap();
    revoke_sender(&cluster, &revoked).await;

    // n5 replaces the dead n4, and is away from the resharing until the others have taken over.
    cluster.kill(3).unwrap();
    let card = path_string(&cluster.start_new_server("n5").await.unwrap());
    reshare(&cluster, &approved_change(&cluster, &["member", "replace", "n4", "--with", &card]).await).await;
    cluster.kill(4).unwrap();
    ctl([
        "change",
        "apply",
        "--dir",
        &path_string(&cluster.path()),
        &path_string(&cluster.path().join("cluster.change")),
    ])
    .expect(0)
    .await;
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    for member in 0..3 {
        wait_for_take_over(&cluster, member).await;
    }

    // n3 first accepts connections without answering, and then refuses them.
    cluster.signal(2, "STOP").unwrap();
    cluster.launch(4).unwrap();
    assert_rejected(&cluster, 3, &revoked).await;
    let newcomer = client(&cluster, 3);
    assert_eq!(open(&newcomer, &people, &mut first).await.unwrap(), test_mail());
    cluster.kill(2).unwrap();
    wait_for_take_over(&cluster, 3).await;
    assert_eq!(open(&newcomer, &people, &mut second).await.unwrap(), test_mail());
    assert_eq!(prove(&newcomer, &people, &mut first).await.unwrap().epoch, 1);
    assert_eq!(newcomer.redeem(&people.recipient, &withdrawn).await.unwrap().verdict, Verdict::Withdrawn);
}

async fn wait_for_take_over(cluster: &Cluster, member: usize) {
    let probe = async || cluster.status(member).await.ok().filter(|it| it.epoch == 1 && it.has_taken_over);
    eventually("the member to take over from epoch 0", probe).await.unwrap();
}
