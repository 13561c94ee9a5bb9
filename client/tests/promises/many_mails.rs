//! Tests that waiting for many mails does not require a file descriptor for each.

use fairpost::SealedMail;
use fairpost::client::{Client, Error, Options};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::MockCluster;
use fairpost_proto::ids::Protocol;
use fairpost_proto::request::Method;
use futures::future::join_all;
use tokio::runtime::Builder;

use crate::own_process::in_own_process;

const MAILS: usize = 40;

fn open_files() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

#[test]
fn many_mails_are_followed_with_few_open_files() {
    in_own_process(|| {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(query_all_mails());
    });
}

async fn query_all_mails() {
    let world = MockCluster::new();
    let before = open_files();
    let mut mails: Vec<SealedMail> =
        (0..MAILS).map(|_| world.sealed_mail(Protocol::Cmp2).without_part()).collect();
    let growth = open_files().saturating_sub(before);
    assert!(growth < MAILS / 2, "{growth} more open files for {MAILS} mails");

    let _nodes = world.serve([Honest; 4]);
    let client = Client::new(world.trust.clone(), Options::default()).unwrap();
    for status in join_all(mails.iter().map(|mail| client.status(&world.sender, mail))).await {
        assert!(status.unwrap().is_none());
    }

    // No receipt is signed for a mail whose content is missing.
    let mail = &mut mails[0];
    assert!(mail.part().is_err());
    let opened = client.open(&world.recipient, mail).await;
    assert!(matches!(opened, Err(Error::Io(_))), "{opened:?}");
    assert!(world.requests_for(mail).iter().all(|(_, method)| *method == Method::Status));
}
