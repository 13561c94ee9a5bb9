//! Tests that no file on any server contains the parties' addresses after the retention period.

use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{
    Cluster, Parties, Settings, certified_identity, eventually, open, prove, wait_for_epoch_start,
};

use crate::helpers::SHORT_RETENTION;

/// These repeat no substring, so LZ4 leaves their first occurrence in a block as it is.
pub(crate) const PARTY_NAMES: [&str; 2] = ["q7zk2vxw9jh4", "m3yfb8tgu5rd"];

/// Returns the files below `path` that contain one of the names. `None` if a server deleted a file during the search.
pub(crate) fn files_with_names(path: &Path) -> Option<Vec<PathBuf>> {
    if path.is_dir() {
        let below = fs::read_dir(path).ok()?.map(|entry| files_with_names(&entry.ok()?.path()));
        return Some(below.collect::<Option<Vec<_>>>()?.concat());
    }
    if path.ends_with("reserve") {
        return Some(Vec::new());
    }
    let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
    Some(PARTY_NAMES.iter().any(|name| text.contains(name)).then(|| path.to_owned()).into_iter().collect())
}

/// Opens and proves a mail through this node, unless the machine is too busy for its short lifetime.
async fn try_deliver(cluster: &Cluster, people: &Parties, node: usize) -> Option<()> {
    let client = cluster.client(node).unwrap();
    let mut sealed = people.seal(cluster, Protocol::Cmp2, Span::from_seconds(15)).unwrap();
    let opened = open(&client, people, &mut sealed).await;
    let proved = prove(&client, people, &mut sealed).await;
    (fairpost::now() < sealed.terms().expires).then(|| _ = (opened.unwrap(), proved.unwrap()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn no_file_has_an_address_after_the_retention() {
    let mut cluster = Cluster::start(SHORT_RETENTION).await.unwrap();
    let person = |name| {
        certified_identity(&cluster.ca_directory(), &format!("{name}@example.org"), 365, fairpost::now())
            .unwrap()
    };
    let [sender, recipient] = PARTY_NAMES.map(person);
    let (people, others) = (Parties { sender, recipient }, Parties::new(&cluster).unwrap());
    let data: Vec<_> = cluster.nodes.iter().map(|node| node.config.with_file_name("data")).collect();
    for node in 0..2 {
        Box::pin(eventually("a mail to be proved before its deadline", async || {
            try_deliver(&cluster, &people, node).await
        }))
        .await
        .unwrap();
    }
    // A restart moves the write-ahead logs into compressed files, in which the search must find the names too.
    cluster.stop(1).await.unwrap();
    cluster.launch(1).unwrap();
    cluster.wait_ready(1).await.unwrap();
    let matching_files = eventually("a search that no deletion interrupts", async || {
        files_with_names(&data[1].join("ledger"))
    })
    .await
    .unwrap();
    assert!(!matching_files.is_empty(), "the search finds the names before they are erased");

    // Other parties' mails advance the ledger's time, and keep their proofs.
    let mut remaining_files = Vec::new();
    let erased = async || {
        try_deliver(&cluster, &others, 0).await?;
        remaining_files =
            data.iter().map(|data| files_with_names(data)).collect::<Option<Vec<_>>>()?.concat();
        remaining_files.is_empty().then_some(())
    };
    let erased = Box::pin(eventually("the erasure of the addresses", erased)).await;
    assert!(erased.is_ok(), "{remaining_files:#?}");
    // The parties' certificates are stored again with their next mail.
    Box::pin(eventually("a mail to be proved before its deadline", async || {
        try_deliver(&cluster, &people, 2).await
    }))
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn ended_epochs_drop_addresses_as_well() {
    // The retention is long enough for the epoch to end first.
    let mut cluster =
        Cluster::start(Settings { skew_millis: 2000, retention_seconds: 50, ..SHORT_RETENTION })
            .await
            .unwrap();
    let person = |name| {
        certified_identity(&cluster.ca_directory(), &format!("{name}@example.org"), 365, fairpost::now())
            .unwrap()
    };
    let [sender, recipient] = PARTY_NAMES.map(person);
    let (people, others) = (Parties { sender, recipient }, Parties::new(&cluster).unwrap());
    Box::pin(eventually("a mail to be proved before its deadline", async || {
        try_deliver(&cluster, &people, 0).await
    }))
    .await
    .unwrap();
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    wait_for_epoch_start(&cluster.reconfigure(&["member", "replace", "n4", "--with", &card]).await.unwrap())
        .await;
    cluster.wait_for_history().await.unwrap();

    let mut remaining_files = Vec::new();
    let erased = async || {
        try_deliver(&cluster, &others, 0).await?;
        let matching_files = [0, 1, 2, 4].map(|node| files_with_names(&cluster.data_directory(node)));
        remaining_files = matching_files.into_iter().collect::<Option<Vec<_>>>()?.concat();
        remaining_files.is_empty().then_some(())
    };
    let erased = Box::pin(eventually("the erasure of the addresses", erased)).await;
    assert!(erased.is_ok(), "{remaining_files:#?}");
}
