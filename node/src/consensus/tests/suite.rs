//! Runs openraft's storage test suite against the RocksDB stores.

use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::mocks::{Book, book, fixed_clock, log};
use crate::consensus::log_store::LogStore;
use crate::consensus::state_machine::StateMachine;
use crate::consensus::types::{StorageError, TypeConfig};

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, StateMachine<Book>, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine<Book>), StorageError> {
        let folder = tempfile::tempdir().unwrap();
        let (log, book) = (log(folder.path(), fixed_clock(1)).await, book(folder.path()).await);
        Ok((folder, log, StateMachine::new(book)))
    }
}

#[test]
fn the_stores_pass_openrafts_suite() {
    Suite::test_all(OnDisk).unwrap();
}
