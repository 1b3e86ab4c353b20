//! Sends copies of requests to a second service, and discards its responses.
//!
//! A copy leaves once the client's own response has begun, in a task of its own. It reads nothing
//! from the client, and is dropped rather than queued, so the client never waits for it.

use std::rc::Rc;
use std::sync::Arc;

use http::StatusCode;
use http_body_util::{BodyExt as _, Limited};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tollgate_runtime::share::{CallerId, Permit};

use crate::access_record::MirrorResult;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::route_table::Mirror;
use crate::routing::RoutedRequest;
use crate::upstream::{AttemptLog, Call, Caller, RequestHead, Upload, Upstreams};

/// Reading a short response keeps its connection usable; a longer one is cut off.
const DISCARDED_BYTES_MAX: usize = 1 << 20;

/// A request that will be copied.
pub(crate) struct PendingCopy<'a> {
    pub(crate) mirror: &'a Mirror,
    route: &'a Arc<str>,
    /// Taken before the body is kept, so that it bounds that memory too.
    slot: Permit,
}

impl<D: Decide> Edge<D> {
    /// Decides whether a request is copied, and if so keeps its body as it passes.
    #[inline(never)]
    pub(crate) fn select_copy<'a>(
        &self,
        mirror: &'a Mirror,
        ctx: &RoutedRequest<'a>,
        caller: CallerId,
        upload: &Upload,
    ) -> Option<Box<PendingCopy<'a>>> {
        let route = ctx.route_id;
        if self.upstreams.stand_in.is_some()
            || self.upstreams.next_random() as f64 >= mirror.share * u64::MAX as f64
        {
            return None;
        }
        let slot = match mirror.service.has_healthy(self.clock.monotonic()) {
            true => mirror
                .service
                .mirror_slot(caller, mirror.requests_max)
                .ok_or(MirrorResult::Overflow),
            false => Err(MirrorResult::Unhealthy),
        };
        let slot = slot.inspect_err(|dropped| self.observer.on_mirror(route, *dropped)).ok()?;
        upload.keep(mirror.body_bytes_max);
        Some(Box::new(PendingCopy { mirror, route, slot }))
    }

    /// Sends the copy of a request that its own upstream is done with.
    #[inline(never)]
    pub(crate) fn send_copy(
        &self,
        copy: PendingCopy<'_>,
        head: RequestHead,
        upload: &Upload,
        trailers: bool,
    ) {
        let PendingCopy { mirror, route, slot } = copy;
        let Some(upload) = upload.copy(mirror.body_bytes_max) else {
            return self.observer.on_mirror(route, MirrorResult::Body);
        };
        let (service, route) = (Arc::clone(&mirror.service), Arc::clone(route));
        let (upstreams, observer) = (self.upstreams.fork(), Rc::clone(&self.observer));
        // The task ends with its core, or by the service's timeouts.
        TaskTracker::new().spawn_local(async move {
            let caller = Caller { id: slot.caller(), ..Caller::default() };
            let call = Call { caller, trailers, ..Call::new(&service) };
            let status = send_and_discard(&upstreams, &call, &head, &upload).await;
            observer.on_mirror(&route, status.map_or(MirrorResult::Failed, MirrorResult::Status));
            drop(slot);
        });
    }
}

async fn send_and_discard(
    upstreams: &Upstreams,
    call: &Call<'_>,
    head: &RequestHead,
    upload: &Upload,
) -> Option<StatusCode> {
    let response = upstreams.send(call, head, upload, &mut AttemptLog::default()).await.ok()?;
    let status = response.status();
    let mut body = Limited::new(response.into_body(), DISCARDED_BYTES_MAX);
    let discard = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = timeout(call.service.response_timeout, discard).await;
    Some(status)
}
