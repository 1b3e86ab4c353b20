//! The store against openraft's own suite.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tollgate_core::time::{ManualClock, Wall};

use super::*;
use crate::machine::NoopWatcher;
use crate::meta::MetaState;

struct MemoryStoreBuilder;

impl StoreBuilder<TypeConfig, MemoryLog, StateMachine> for MemoryStoreBuilder {
    async fn build(&self) -> Result<((), MemoryLog, StateMachine), StorageError<TypeConfig>> {
        let log = MemoryLog::new(Arc::new(ManualClock::starting_at(Wall::default())), |_| None);
        let shared = SharedState::new(GroupState::Meta(MetaState::new()));
        let machine = StateMachine::new(
            shared,
            log.clone(),
            Arc::new(NoopWatcher),
            BlockingExecutor::ThreadPool,
        );
        Ok(((), log, machine))
    }
}

#[tokio::test(start_paused = true)]
async fn memory_store_passes_openraft_suite() {
    Suite::test_all(MemoryStoreBuilder).await.expect("openraft's suite");
}
