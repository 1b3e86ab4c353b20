//! The log and the state machine against openraft's own suite.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::fixture::options;
use super::{Durability, DurableLog, StorageOptions, open};
use crate::machine::StateMachine;
use crate::snapshot::BlockingExecutor;
use crate::types::TypeConfig;

struct Builder(Durability);

impl StoreBuilder<TypeConfig, DurableLog, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, DurableLog, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("a folder");
        let options = StorageOptions { executor: BlockingExecutor::ThreadPool, ..options(self.0) };
        let opened = open(dir.path(), options).await.expect("an empty group");
        Ok((dir, opened.log, opened.store))
    }
}

#[tokio::test]
async fn disk_durability_passes_openraft_suite() {
    Suite::test_all(Builder(Durability::Disk)).await.expect("openraft's suite");
}

#[tokio::test]
async fn os_durability_passes_openraft_suite() {
    Suite::test_all(Builder(Durability::Os)).await.expect("openraft's suite");
}

#[tokio::test(start_paused = true)]
async fn memory_durability_passes_openraft_suite() {
    Suite::test_all(Builder(Durability::Memory)).await.expect("openraft's suite");
}
