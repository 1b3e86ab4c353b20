//! The tasks that serve a gateway.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::JoinSet;
use tollgate_core::time::Clock;

use super::batcher::{BatchContext, Batcher};
use super::capacity::Capacity;
use super::denial_cache::DenialCache;
use super::leaderless::LeaderlessTimer;
use super::proposer::{ProposalSender, Proposer};
use super::queue::CallQueue;
use super::stats::GatewayStats;
use super::traits::GroupHandle;
use super::{GatewayParts, proposer};
use crate::events::{self, log};

/// Interval for sweeping expired denials.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The tasks of a gateway: three for each group.
pub struct GatewayTasks {
    tasks: Vec<(Batcher, Proposer)>,
    denials: Arc<DenialCache>,
    clock: Arc<dyn Clock>,
}

impl GatewayTasks {
    pub(super) fn new(denials: Arc<DenialCache>, clock: Arc<dyn Clock>) -> Self {
        Self { tasks: Vec::new(), denials, clock }
    }

    pub(super) fn add(
        &mut self,
        parts: &GatewayParts,
        group: &Arc<dyn GroupHandle>,
        queue: &Arc<CallQueue>,
        stats: &Arc<GatewayStats>,
    ) -> ProposalSender {
        let (proposals, receiver) = proposer::ProposalSender::channel();
        let context = BatchContext {
            me: parts.me,
            session: parts.session,
            group: Arc::clone(group),
            proposals: proposals.clone(),
            forward: Arc::clone(&parts.forward),
            clock: Arc::clone(&parts.clock),
            stats: Arc::clone(stats),
            leaderless: LeaderlessTimer::new(Arc::clone(&parts.timing)),
            leader_changed: tokio::sync::Notify::new(),
            timing: Arc::clone(&parts.timing),
        };
        let proposer = Proposer {
            group: Arc::clone(group),
            clock: Arc::clone(&parts.clock),
            clocks: Arc::clone(&parts.clocks),
            capacity: Capacity::new(parts),
            stats: Arc::clone(stats),
            queue: receiver,
        };
        self.tasks.push((Batcher::new(context, Arc::clone(queue)), proposer));
        proposals
    }

    /// Runs the tasks on the current runtime; dropping the future aborts them. It returns only if a
    /// task fails, which is a bug.
    // Boxed and never inlined, so that this crate compiles it and not a caller built for size.
    #[inline(never)]
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(self.supervise())
    }

    async fn supervise(self) {
        let mut tasks = JoinSet::new();
        for (batcher, proposer) in self.tasks {
            tasks.spawn(batcher.watch_leader());
            tasks.spawn(batcher.run());
            tasks.spawn(proposer.run());
        }
        let mut ticker = tokio::time::interval(SWEEP_INTERVAL);
        loop {
            tokio::select! {
                Some(ended) = tasks.join_next() => {
                    let error = ended.err().map(|error| error.to_string());
                    log!(
                        events::GATEWAY_ENDED,
                        error,
                        "a task that submits decisions to the cluster stopped unexpectedly; \
                         restart this node"
                    );
                    return;
                }
                _ = ticker.tick() => self.denials.sweep(self.clock.monotonic()),
            }
        }
    }
}

impl std::fmt::Debug for GatewayTasks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GatewayTasks").field("groups", &self.tasks.len()).finish_non_exhaustive()
    }
}
