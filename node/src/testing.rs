//! Fixtures for this crate's tests, in addition to the shared ones.

mod ledger {
    fairpost_fixtures::ledger_fixtures!(fairpost_witness);
}

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
pub(crate) use fairpost_fixtures::members::{CREATED, LIFETIME, TestSigners, after, anchor};
pub(crate) use fairpost_fixtures::people::Person;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::log_entry::Entry;
use fairpost_witness::ledger::apply;
use fairpost_witness::signing::persistent_state::SigningState;

pub(crate) use self::ledger::{LedgerMessages, MemoryLedger};
use crate::keys::KeyShareFile;
use crate::signing::store::Store;
use crate::store::{
    self, DataDir, Database, Ledger, LedgerOpenOptions, MemberAndClusterId, MemoryBudget, Writer,
};

/// The timeout for events that a test expects.
pub(crate) const EVENT_TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `condition` returns `true`, for conditions that have no event to wait for.
pub(crate) async fn until(description: &str, mut condition: impl FnMut() -> bool) {
    let poll = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(tokio::time::timeout(EVENT_TIMEOUT, poll).await.is_ok(), "timed out waiting for {description}");
}

pub(crate) trait OpenLedger {
    /// Opens the first member's ledger in `folder`.
    fn ledger(&self, folder: &Path) -> Ledger;
}

impl OpenLedger for TestSigners {
    fn ledger(&self, folder: &Path) -> Ledger {
        let owner = MemberAndClusterId { node: "n1".into(), cluster: self.view.cluster() };
        let folder = Arc::new(DataDir::open(folder, &owner).unwrap());
        Ledger::open(LedgerOpenOptions::new(folder, MemoryBudget::new(8 << 20), |error| panic!("{error}")))
            .unwrap()
    }
}

/// Commits an entry that decides exchange `number` at `time`.
pub(crate) async fn decide(
    ledger: &Ledger,
    world: &TestSigners,
    number: u8,
    verdict: Verdict,
    time: Timestamp,
) {
    let state = ledger.state();
    let entry = Entry::parse(&world.entry(0, &state, time, &[world.command(number, verdict)])).unwrap();
    let applied = apply(&world.view, &state, &entry, state.sequence + 1, ledger).unwrap().unwrap();
    ledger.commit(Bytes::from_static(b"position"), None, Some(&applied)).await.unwrap();
}

/// A member's witness store, and the key share that it is bound to.
pub(crate) struct Opened {
    pub(crate) store: Store,
    pub(crate) share: KeyShareFile,
    pub(crate) state: SigningState,
    pub(crate) files: Files,
}

/// The writer and writer thread of an open store.
pub(crate) struct Files {
    writer: store::WriterHandle,
    thread: JoinHandle<Result<(), store::Error>>,
}

impl Files {
    /// Flushes and closes the store, so that it can be reopened. All other handles must have been dropped.
    pub(crate) async fn close(self) {
        let Self { writer, thread } = self;
        drop(writer);
        tokio::task::spawn_blocking(|| thread.join()).await.unwrap().unwrap().unwrap();
    }
}

/// Opens `member`'s store in `folder`.
pub(crate) async fn open(folder: &Path, world: &TestSigners, member: usize) -> Opened {
    let database =
        Database::open(&folder.join("witness"), Store::COLUMNS, &MemoryBudget::new(8 << 20)).unwrap();
    let (writer, thread) =
        Writer::start(database.clone(), store::DatabaseKind::Witness, |error| panic!("{error}")).unwrap();
    let (path, name) = (folder.join("share.toml"), format!("n{}", member + 1));
    if !path.exists() {
        KeyShareFile::create(&path, &world.view, &name, &world.shares[member]).unwrap();
    }
    let mut share = KeyShareFile::open(&path, &world.view, &name).unwrap();
    let (store, state) = Store::open(database, writer.clone(), &mut share).await.unwrap();
    Opened { store, share, state, files: Files { writer, thread } }
}

/// A message body that never ends.
pub(crate) struct Endless;

impl http_body::Body for Endless {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, tonic::Status>>> {
        Poll::Pending
    }
}
