//! Answers other members' queries about this node's activity, away from the thread that runs Raft.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tollgate_admin::InspectFn;
use tollgate_raft::node::InspectHandler;

/// Queries that are answered at once. Others wait, within the timeout of their call.
const THREADS_MAX: usize = 2;

/// Runs the admin API's answer on the blocking pool.
pub(super) struct Inspector {
    answer: InspectFn,
    threads: Arc<Semaphore>,
}

impl Inspector {
    pub(super) fn new(answer: InspectFn) -> Self {
        Self { answer, threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }
}

impl InspectHandler for Inspector {
    fn inspect(&self, query: String) -> BoxFuture<'static, Result<Bytes, String>> {
        let (answer, threads) = (Arc::clone(&self.answer), Arc::clone(&self.threads));
        Box::pin(async move {
            let permit = threads.acquire_owned().await.map_err(|error| error.to_string())?;
            let answered = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                answer(&query)
            });
            answered.await.map_err(|error| error.to_string())?
        })
    }
}
