//! Asks the decider again about the requests that last, and ends those whose access was withdrawn.

use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use http::HeaderMap;
use tokio_util::task::TaskTracker;

use crate::body_reader::BodyReading;
use crate::cut_off;
use crate::decide::{Decide, EdgeVerdict};
use crate::exchange::{Edge, Exchange};
use crate::failure::EdgeError;
use crate::open_request::{KeptHeaders, OpenRequest};
use crate::route_table::RouteTable;
use crate::routing::RoutedRequest;
use crate::watch::{RequestDetails, RequestLine, Watch, WatchedRequest};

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
                let (requests, watches) = edge.watches.lasting(edge.clock.monotonic());
                let batches = requests.chunks(RECHECKS_MAX).zip(watches.chunks(RECHECKS_MAX));
                let recheck = |(requests, watches)| edge.recheck(requests, watches);
                stream::iter(batches).for_each_concurrent(CALLS_MAX, recheck).await;
            }
        });
    }

    /// Checks a request that took long to upload its body. No recheck saw it meanwhile, and it was
    /// decided by the routes of its arrival.
    pub(crate) async fn recheck_upload(&self, watch: &Watch) -> Result<(), EdgeError> {
        let Some(request) = watch.open_request(self.clock.monotonic()) else { return Ok(()) };
        let reasons = self.decide.recheck(&[request]).await;
        match reasons.first() {
            Some(Some(reason)) => {
                Err(EdgeError::new(*reason, "access was withdrawn during the request's upload"))
            }
            _ => Ok(()),
        }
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

impl<S: Deref<Target = RouteTable>> Exchange<'_, S> {
    /// Shows the request to the rechecks and records its caller, if it is allowed.
    #[inline]
    pub(crate) fn start_watch(
        &mut self,
        verdict: &mut EdgeVerdict,
        ctx: &RoutedRequest<'_>,
        headers: &HeaderMap,
        body: Option<&BodyReading>,
    ) {
        let EdgeVerdict::Allowed(allowed) = verdict else { return };
        if allowed.logged.is_some() {
            self.record.caller = allowed.logged.take();
        }
        let kept = &self.snapshot.kept_headers;
        let has_details = !kept.is_empty()
            || ctx.downstream.whole_certificate.is_some()
            || body.is_some_and(|body| body.entries().next().is_some());
        let request = WatchedRequest {
            proof: allowed.proof.take(),
            address: ctx.client,
            started: self.record.started,
            closes_on_expiry: ctx.route.closes_on_expiry,
            fails_open: ctx.route.fails_open,
            details: has_details.then(|| copy_details(kept, ctx, headers, body)),
        };
        let line = RequestLine {
            method: ctx.method.as_str(),
            host: ctx.host,
            path: &ctx.path.path,
            query: ctx.path.query,
            route: &ctx.route.id,
        };
        self.watch.start(request, &line);
    }
}

#[inline(never)]
fn copy_details(
    kept: &KeptHeaders,
    ctx: &RoutedRequest<'_>,
    headers: &HeaderMap,
    body: Option<&BodyReading>,
) -> Box<RequestDetails> {
    let entries = body.into_iter().flat_map(BodyReading::entries);
    Box::new(RequestDetails {
        certificate: ctx.downstream.whole_certificate.clone(),
        headers: kept.copy(headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()))),
        header_names: kept.list.clone(),
        body: entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
    })
}
