//! Tests of signing on real stores, with a single member and with four members in one process.

mod cluster;
mod convictions;
mod direct_rounds;
mod forks;
mod ledgers;
mod outside_ledger;
mod revocations;
mod rounds;
mod shares;
mod single_member;
mod stored;
mod token_replication;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::voting_round::RoundChangeStatement;
use fairpost_witness::signing::persistent_state::SigningState;
use fairpost_witness::signing::safety_rules::RefusalToSign;
use tokio::sync::watch;

use super::actor::{Options, SigningTask};
use super::store::Store;
use super::{Error, LocalRaftLog, LogDivergenceNotifier, SigningHandle, misbehavior};
use crate::keys::KeyShareFile;
use crate::members::PeerRpcClient;
use crate::store::{self, Database, Ledger, MemoryBudget};
use crate::testing::{
    EVENT_TIMEOUT, Files, LedgerMessages, OpenLedger, Opened, TestSigners, after, open, until,
};

/// Opens member 0's store in `folder`, runs `action` on it, and closes it again.
async fn with_store<T>(folder: &Path, world: &TestSigners, action: impl AsyncFnOnce(&Store) -> T) -> T {
    let Opened { store, files, .. } = open(folder, world, 0).await;
    let result = action(&store).await;
    drop(store);
    files.close().await;
    result
}

/// Builds a member's signing task, its handle and its misbehaviour recorder, without running the tasks.
fn build_witness(
    world: &TestSigners,
    member: usize,
    (store, share, state): (Store, KeyShareFile, SigningState),
    ledger: &Ledger,
    (log, members): (Arc<dyn LocalRaftLog>, Arc<dyn PeerRpcClient>),
    configure: impl FnOnce(&mut Options),
) -> (SigningTask, SigningHandle, misbehavior::MisbehaviorRecorder) {
    let options = misbehavior::Options { trust: Arc::new(world.trust()), clock: || after(20) };
    let (recorder, blame) = misbehavior::MisbehaviorRecorder::open(options, store.clone()).unwrap();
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
    configure(&mut options);
    let (actor, witness) = SigningTask::new(options, store, state);
    (actor, witness, recorder)
}

fn round(number: u32) -> VotingRound {
    VotingRound::new(number).unwrap()
}

/// Asks a member for its statement for round `number`, and retries until the previous round has timed out.
async fn request_statement(
    witness: &SigningHandle,
    exchange: &ExchangeId,
    number: u32,
) -> Result<Signed<RoundChangeStatement>, Error> {
    let retries = async {
        loop {
            match witness.statement(exchange, round(number)).await {
                Err(Error::Refused(RefusalToSign::TooSoon { .. })) => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                response => return response,
            }
        }
    };
    tokio::time::timeout(EVENT_TIMEOUT, retries).await.expect("the member gives or refuses its statement")
}
