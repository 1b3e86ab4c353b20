//! Asks the decider again about the requests that last, and ends those whose access was withdrawn.

use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio_util::task::TaskTracker;

use crate::cut_off;
use crate::decide::{Decide, EdgeVerdict};
use crate::exchange::{Edge, Exchange};
use crate::routing::RoutedRequest;
use crate::watch::{OpenRequest, Watch};

/// The pause between rechecks, and the least age of a request that is checked. Several fit into
/// 30 s, because one may go to a failing node.
pub const RECHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Requests in one call of [`Decide::recheck`].
pub const RECHECKS_MAX: usize = 256;

/// Calls of one core at once, so that distant nodes answer for all its streams in time.
const CALLS_MAX: usize = 8;

impl<D: Decide> Edge<D> {
    /// Starts the core's rechecks, unless they run already. They end with the edge.
    pub fn start_rechecks(self: &Rc<Self>) {
        if self.is_rechecking.replace(true) {
            return;
        }
        let edge = Rc::downgrade(self);
        TaskTracker::new().spawn_local(async move {
            loop {
                tokio::time::sleep(RECHECK_INTERVAL).await;
                let Some(edge) = edge.upgrade() else { return };
                cut_off::forget_aborted();
                let (requests, watches) = edge.watches.lasting();
                let batches = requests.chunks(RECHECKS_MAX).zip(watches.chunks(RECHECKS_MAX));
                let recheck = |(requests, watches)| edge.recheck(requests, watches);
                stream::iter(batches).for_each_concurrent(CALLS_MAX, recheck).await;
            }
        });
    }

    async fn recheck(&self, requests: &[OpenRequest], watches: &[Rc<Watch>]) {
        for (watch, reason) in watches.iter().zip(self.decide.recheck(requests).await) {
            if let Some(reason) = reason
                && let Some(mut record) = watch.cut_off(reason)
            {
                record.reason = reason.name();
                record.is_complete = false;
                record.duration = self.clock.monotonic().since(record.started);
                self.observer.on_tunnel_cut_off(&record);
            }
        }
        // A local decider never waits, and would keep the core from its requests.
        tokio::task::yield_now().await;
    }
}

impl<S> Exchange<'_, S> {
    /// Shows the request to the rechecks and records its caller, if it is allowed.
    #[inline]
    pub(crate) fn start_watch(&mut self, verdict: &mut EdgeVerdict, ctx: &RoutedRequest<'_>) {
        let EdgeVerdict::Allowed(allowed) = verdict else { return };
        if allowed.logged.is_some() {
            self.record.caller = allowed.logged.take();
        }
        self.watch.start(OpenRequest {
            proof: allowed.proof.take(),
            address: ctx.client,
            closes_on_expiry: ctx.route.closes_on_expiry,
        });
    }
}
