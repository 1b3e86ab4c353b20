//! The edge's part in limits that need more than a decision: it reads the body for their values,
//! holds back the requests that they queue, and starts to meter those that hold something.
//!
//! A request is screened before the edge spends anything on it that a stranger could abuse. That
//! refuses it if its address or its credential condemns it, and otherwise names its caller.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http_body::Body as _;
use tollgate_core::request_body::UPGRADE_KEY;
use tollgate_runtime::boxed::out_of_line;

use crate::body_reader::{BodyReader, BodyReading, RequestBody};
use crate::client_body::ClientBody;
use crate::decide::{AdmissionState, Decide, EdgeVerdict, Stage};
use crate::exchange::{Edge, Exchange, RequestParts};
use crate::failure::EdgeError;
use crate::framing::ActiveRequest;
use crate::grpc::is_grpc;
use crate::headers::HeaderLines;
use crate::meter::Meter;
use crate::recheck::RECHECK_INTERVAL;
use crate::request_shares::RequestShares;
use crate::route_table::{Action, Admission};
use crate::routing::RoutedRequest;
use crate::upstream::Upload;

/// How much of a body is read ahead.
const BODY_BYTES_MAX: u64 = 1 << 20;

/// A decision that takes longer is probably waiting for a slot. Most denials come sooner, so their
/// bodies stay unread.
const READ_AHEAD_DELAY: Duration = Duration::from_millis(20);

/// The places of a waiting request's body.
struct WaitingBody<'a> {
    shares: &'a RequestShares,
    unread: &'a mut Option<ClientBody>,
    upload: &'a mut Option<Upload>,
    edited: &'a mut Option<Upload>,
    /// Absent over HTTP/2.
    active: Option<&'a ActiveRequest>,
    is_grpc: bool,
}

impl<D: Decide> Edge<D> {
    /// Gets the decision, and waits until an allowed request is due. If the client leaves, this
    /// future is dropped with all that it holds; only billed hits are refunded.
    pub(crate) async fn admit(
        &self,
        admission: &Admission,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<EdgeVerdict, EdgeError> {
        let reads_body =
            admission.body.as_ref().is_some_and(|it| needs_body(it, ctx, parts, exchange));
        let waits_for_slots = !admission.slot_wait.is_zero();
        // A place is taken before the decision. While few are taken, it does not matter for whom.
        let needs_caller = admission.queues && self.pools.waiting.is_short()
            || waits_for_slots && self.pools.requests.is_short();
        let mut stage = Stage::Whole;
        let mut cookies = Vec::new();
        let mut caller = exchange.shares.caller();
        // An offline edge has one request at a time, whose limits it reports from one decision.
        if (reads_body || needs_caller) && self.upstreams.stand_in.is_none() {
            let state = AdmissionState { stage: Stage::Screening, ..AdmissionState::default() };
            let trace = exchange.record.trace.as_deref();
            let screen =
                || self.decide(ctx, &parts.headers, exchange.snapshot, trace, Some(&state));
            let mut verdict = out_of_line(screen).await;
            let Some(screened) = state.screened.get() else {
                // A route with `on_unavailable: allow` has passed the request without a node.
                exchange.start_watch(&mut verdict, ctx, &parts.headers, None);
                exchange.enter(&verdict, ctx)?;
                return Ok(verdict);
            };
            stage = Stage::Screened;
            caller = screened;
            cookies = verdict.screening_cookies();
        }
        if reads_body || waits_for_slots {
            exchange.enter_as(caller, ctx)?;
        }
        let mut body = match &admission.body {
            Some(reader) if reads_body => {
                out_of_line(|| self.read_body(reader, ctx, parts, exchange)).await?
            }
            Some(reader) => read_head(reader, ctx, parts, exchange),
            None => BodyReading::default(),
        };
        if admission.holds && parts.upgrade.is_some() {
            body.context.push((UPGRADE_KEY.into(), "[]".to_owned()));
        }
        // Taken first, because a booked hit cannot be turned into a denial.
        let mut place =
            if admission.queues { self.pools.waiting.take(caller, 1).ok() } else { None };
        let state = AdmissionState {
            stage,
            body,
            may_wait: place.is_some(),
            slot_wait: admission.slot_wait,
            is_logged: admission.is_logged,
            holds: admission.holds,
            refunds: admission.refunds,
            ..AdmissionState::default()
        };
        let mut verdict = if admission.slot_wait.is_zero() {
            let trace = exchange.record.trace.as_deref();
            self.decide(ctx, &parts.headers, exchange.snapshot, trace, Some(&state)).await
        } else {
            out_of_line(|| self.decide_in_turn(&state, ctx, parts, exchange)).await?
        };
        verdict.add_cookies(cookies);
        // Before the wait, so that a queued request can be ended too.
        exchange.start_watch(&mut verdict, ctx, &parts.headers, Some(&state.body));
        exchange.record.limits = state.applied.take();
        let meter = state.completion.take().map(|it| Meter::new(it, admission.response.as_ref()));
        *exchange.meter = meter.map(Rc::new);
        exchange.enter(&verdict, ctx)?;
        if let Some(place) = &mut place {
            // The hit is booked, so a place that is beyond the client's share stays with its address.
            let _ = place.transfer(exchange.shares.caller());
        }
        if reads_body && self.clock.monotonic().since(exchange.record.started) >= RECHECK_INTERVAL {
            out_of_line(|| self.recheck_upload(exchange.watch)).await?;
        }
        self.depart(&state, ctx, parts, exchange).await?;
        Ok(verdict)
    }

    /// Waits until a decided request may leave, and starts its meter.
    async fn depart(
        &self,
        state: &AdmissionState,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<(), EdgeError> {
        if let Some(confirmed) = state.confirmed.take() {
            confirmed.await;
        }
        let delay = state.delay.get();
        if delay > Duration::ZERO {
            exchange.record.queued = Some(delay);
            out_of_line(|| self.wait(delay, ctx, parts, exchange)).await?;
        }
        match (&*exchange.meter, &ctx.route.action) {
            (Some(meter), Action::Forward(forward))
                if meter.usage_format().is_some() && forward.transform.is_none() =>
            {
                out_of_line(|| self.read_prompt(forward, parts, exchange)).await?;
            }
            (None, _) | (_, Action::Forward(_)) => {}
            (Some(meter), _) => meter.start_local(),
        }
        Ok(())
    }

    /// Gets a decision that may wait for slots, and notices meanwhile if the client leaves.
    async fn decide_in_turn(
        &self,
        state: &AdmissionState,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<EdgeVerdict, EdgeError> {
        let Exchange { conn, snapshot, record, shares, upload, unread, active, .. } = exchange;
        let is_grpc = is_grpc(&parts.headers);
        let body = WaitingBody {
            shares,
            unread,
            upload,
            edited: &mut parts.edited,
            active: *active,
            is_grpc,
        };
        let failure = async {
            tokio::time::sleep(READ_AHEAD_DELAY).await;
            self.read_ahead(ctx, body, conn.body_timeout).await
        };
        let (trace, start) = (record.trace.as_deref(), self.clock.monotonic());
        let result = tokio::select! {
            biased;
            verdict = self.decide(ctx, &parts.headers, snapshot, trace, Some(state)) => Ok(verdict),
            error = failure => Err(error),
        };
        record.slot_wait = Some(self.clock.monotonic().since(start));
        result
    }

    async fn wait(
        &self,
        delay: Duration,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<(), EdgeError> {
        let Exchange { conn, shares, upload, unread, active, .. } = exchange;
        let is_grpc = is_grpc(&parts.headers);
        let body = WaitingBody {
            shares,
            unread,
            upload,
            edited: &mut parts.edited,
            active: *active,
            is_grpc,
        };
        tokio::select! {
            biased;
            is_due = conn.draining.delay(delay, conn.drain_timeout) => {
                is_due.then_some(()).ok_or_else(EdgeError::shutting_down)
            }
            error = self.read_ahead(ctx, body, conn.body_timeout) => Err(error),
        }
    }

    /// Reads the body of a waiting request, because a client's departure shows only after the data
    /// that it has sent. Returns only if the body fails.
    async fn read_ahead(
        &self,
        ctx: &RoutedRequest<'_>,
        body: WaitingBody<'_>,
        body_timeout: Option<Duration>,
    ) -> EdgeError {
        let length = body.unread.as_ref().and_then(|body| body.size_hint().exact());
        // HTTP/2 shows a departure at once, and gRPC has a bound for each message instead.
        let hides_departure = body.active.is_some() && !body.is_grpc;
        let max = ctx.route.action.body_bytes_max().and_then(|of_route| match length {
            Some(0) => None,
            Some(..=BODY_BYTES_MAX) => Some(BODY_BYTES_MAX),
            _ => hides_departure.then_some(of_route),
        });
        if let Some(max) = max
            && let Some(unread) = body.unread.take()
        {
            let upload = Upload::new(unread, max, &self.clock, body_timeout, body.shares);
            *body.upload = Some(upload.clone());
            let buffers = body.shares.buffers();
            let has_room =
                |held| held <= BODY_BYTES_MAX && buffers.has_room(BODY_BYTES_MAX as usize);
            if let Err(failed) = body.edited.insert(upload).read_ahead(has_room).await {
                return failed.into();
            }
        }
        let _queued = body.active.map(ActiveRequest::queue);
        pending().await
    }

    /// Reads what rules need of the body. The upstream gets the body as it was sent.
    async fn read_body(
        &self,
        reader: &Arc<BodyReader>,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<BodyReading, EdgeError> {
        let buffered = self.read_request(None, exchange, reader.bytes_max()).await?;
        let headers = &HeaderLines(&parts.headers);
        let (mut reading, buffered) =
            reader.read_buffered(ctx.method.as_str(), headers, buffered).await;
        if let Some(content_type) = reading.content_type.take() {
            parts.headers.insert(CONTENT_TYPE, content_type);
        }
        parts.edited = Some(Upload::from_bytes(buffered.into()));
        Ok(reading)
    }
}

/// Whether the request has a body that its upstream or its rules may see.
fn has_body<S>(reader: &BodyReader, ctx: &RoutedRequest<'_>, exchange: &Exchange<'_, S>) -> bool {
    // No upstream gets the form of a route without a bound.
    let is_dropped = !reader.has_rules() && ctx.route.action.body_bytes_max().is_none();
    !is_dropped && exchange.unread.as_ref().is_some_and(|body| !body.is_end_stream())
}

fn needs_body<S>(
    reader: &BodyReader,
    ctx: &RoutedRequest<'_>,
    parts: &RequestParts,
    exchange: &Exchange<'_, S>,
) -> bool {
    has_body(reader, ctx, exchange)
        && reader.needs_body(ctx.method.as_str(), &HeaderLines(&parts.headers))
}

/// The reading of a request whose body, if it has one, cannot change the result.
fn read_head<S>(
    reader: &BodyReader,
    ctx: &RoutedRequest<'_>,
    parts: &RequestParts,
    exchange: &Exchange<'_, S>,
) -> BodyReading {
    let has_body = has_body(reader, ctx, exchange);
    let body = if has_body { RequestBody::Unread } else { RequestBody::Whole(b"") };
    reader.read(ctx.method.as_str(), &HeaderLines(&parts.headers), body)
}
