//! Tests of signing on real stores, with a single member and with four members in one process.

mod cluster;
mod convictions;
mod forks;
mod ledgers;
mod revocations;
mod rounds;
mod shares;
mod single_member;
mod stored;
mod token_replication;

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::voting_round::RoundChangeStatement;
use tokio::sync::watch;

use super::actor::{Options, SigningTask};
use super::safety_rules::RefusalToSign;
use super::store::{SigningState, Store};
use super::{Error, LocalRaftLog, LogDivergenceNotifier, SigningHandle, misbehavior};
use crate::keys::KeyShareFile;
use crate::members::PeerRpcClient;
use crate::store::{self, Database, Ledger, MemoryBudget, Writer};
use crate::testing::{WAIT, World, after, until};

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
pub(crate) async fn open(folder: &Path, world: &World, member: usize) -> Opened {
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

/// Does this with the store that member 0 has in this folder, while nobody else has it open.
async fn with_store<T>(folder: &Path, world: &World, act: impl AsyncFnOnce(&Store) -> T) -> T {
    let Opened { store, files, .. } = open(folder, world, 0).await;
    let done = act(&store).await;
    drop(store);
    files.close().await;
    done
}

/// A member's witness over its store and ledger, among these others, and what writes down who is blamed: neither runs
/// yet.
fn witness(
    world: &World,
    member: usize,
    (store, share, state): (Store, KeyShareFile, SigningState),
    ledger: &Ledger,
    (log, members): (Arc<dyn LocalRaftLog>, Arc<dyn PeerRpcClient>),
    change: impl FnOnce(&mut Options),
) -> (SigningTask, SigningHandle, misbehavior::MisbehaviorRecorder) {
    let options = misbehavior::Options { trust: Arc::new(world.trust()), clock: || after(20) };
    let (service, blame) = misbehavior::MisbehaviorRecorder::open(options, store.clone()).unwrap();
    let mut options = Options {
        view: Arc::new(world.view.clone()),
        index: member as u16,
        identity: Arc::new(world.identities[member].clone().into()),
        share: Box::new(share),
        ledger: ledger.clone(),
        log,
        members,
        blame,
        signs: LogDivergenceNotifier::none(),
        back: watch::channel(None).0,
        clock: || after(20),
        incomplete: 4096,
    };
    change(&mut options);
    let (actor, witness) = SigningTask::new(options, store, state);
    (actor, witness, service)
}

fn round(number: u32) -> VotingRound {
    VotingRound::new(number).unwrap()
}

/// What a member answers when it is asked to state for this round, once the one before has had its time.
async fn asked(
    witness: &SigningHandle,
    exchange: &ExchangeId,
    number: u32,
) -> Result<Signed<RoundChangeStatement>, Error> {
    let asking = async {
        loop {
            match witness.statement(exchange, round(number)).await {
                Err(Error::Refused(RefusalToSign::TooSoon { .. })) => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                answer => return answer,
            }
        }
    };
    tokio::time::timeout(WAIT, asking).await.expect("an answer in time")
}
