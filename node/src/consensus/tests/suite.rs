//! Runs openraft's storage test suite against the RocksDB stores.

use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::mocks::{RecordingStateMachine, fixed_clock, log, open_machine};
use crate::consensus::log_store::LogStore;
use crate::consensus::state_machine::StateMachine;
use crate::consensus::types::{StorageError, TypeConfig};

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, StateMachine<RecordingStateMachine>, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine<RecordingStateMachine>), StorageError> {
        let folder = tempfile::tempdir().unwrap();
        let (log, machine) = (log(folder.path(), fixed_clock(1)).await, open_machine(folder.path()).await);
        Ok((folder, log, StateMachine::new(machine)))
    }
}

#[test]
fn the_stores_pass_openrafts_suite() {
    Suite::test_all(OnDisk).unwrap();
}
