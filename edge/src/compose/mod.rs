//! Response composition: each leg calls one service, and the responses are merged into one JSON
//! page.
//!
//! ```text
//! one decision ─▶ legs, each after its dependencies ─▶ page, in configuration order
//! ```
//!
//! The request is authorized and charged once, regardless of its legs. They all run in the
//! request's task and are cancelled with it, when the client disconnects or a required leg fails.

mod cache_headers;
mod leg;
mod leg_headers;
mod leg_request;
mod merge;
mod preview;
mod target;
#[cfg(test)]
mod tests;

use std::cell::{OnceCell, RefCell};
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response};
use tollgate_core::path::PathOptions;
use tollgate_core::route::Match;
use tollgate_core::time::Monotonic;
use tollgate_runtime::long_work;

use self::cache_headers::CacheHeaders;
use self::leg::LegOutcome;
use self::leg_headers::prepare_headers;
use self::merge::{LegFailure, Part, merge_page, total_failure};
pub use self::preview::Preview;
use crate::access_record::{AccessRecord, LegRecord};
use crate::buffer::{BufferBudget, BufferedBody, Encoding, gzip};
use crate::caching::{make_private, remove_cdn_directives};
use crate::decide::{Allowed, Decide};
use crate::dispatch::Dispatch;
use crate::exchange::{Edge, Exchange, RequestParts};
use crate::failure::EdgeError;
use crate::finalize::{finalize_error, finalize_response};
use crate::header_value::value;
use crate::headers::cdn_loop;
use crate::request_context::{RequestContext, method_not_allowed};
use crate::request_trace::RequestTrace;
use crate::response::ResponseBody;
use crate::route_table::{Composition, Leg, RouteTable};
use crate::routing::RoutedRequest;
use crate::transform::TransformError;
use crate::upstream::Upload;

const PARTIAL: HeaderName = HeaderName::from_static("x-partial");

/// Legs of a route, at most.
pub const LEGS_MAX: usize = 16;

/// A request whose legs are in flight.
struct ComposeState<'a> {
    ctx: &'a RequestContext<'a>,
    compose: &'a Composition,
    allowed: &'a Allowed,
    /// Headers common to all legs.
    headers: HeaderMap,
    /// The request body, for legs that send one.
    body: Option<Bytes>,
    buffers: BufferBudget,
    dispatch: Dispatch<'a>,
    tolerated: PathOptions,
    started: Monotonic,
    parts: Box<[OnceCell<FinishedLeg>]>,
    /// The merged cache headers.
    caching: RefCell<CacheHeaders>,
    /// The response headers that the client gets, each with its leg.
    copied: RefCell<Vec<(usize, HeaderName, HeaderValue)>>,
    log: &'a RefCell<Vec<LegRecord>>,
    trace: Option<Arc<RequestTrace>>,
}

/// A finished leg.
enum FinishedLeg {
    /// The edited body, and the original if later legs reference it.
    Success(BufferedBody, Option<BufferedBody>),
    Skipped,
    Missing(LegFailure),
}

/// Records the legs on drop, even if the client disconnects first.
struct LegLog<'a> {
    record: &'a mut AccessRecord,
    legs: RefCell<Vec<LegRecord>>,
}

impl Drop for LegLog<'_> {
    fn drop(&mut self) {
        self.record.legs = self.legs.take();
    }
}

impl Composition {
    /// Bitmask of the legs that other legs reference.
    fn referenced(&self) -> u32 {
        self.legs.iter().fold(0, |all, leg| all | leg.depends_on)
    }
}

impl<D: Decide> Edge<D> {
    /// Calls all services of a route and merges their responses.
    pub(crate) async fn compose(
        &self,
        ctx: &RoutedRequest<'_>,
        compose: &Composition,
        mut request: RequestParts,
        allowed: Allowed,
        mut exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let Some(first) = compose.legs.first() else {
            return Err(crate::request_context::NO_ROUTE);
        };
        let body = self.read_leg_body(request.edited.take(), ctx, compose, &mut exchange).await;
        let body = body.map_err(|error| finalize_error(error, ctx, &allowed.limit_headers))?;
        let RequestParts { mut headers, hop_options, .. } = request;
        let trailers = hop_options.trailers;
        let is_authenticated = allowed.is_private || headers.contains_key(AUTHORIZATION);
        let caller = allowed.caller(ctx.client, exchange.shares.caller());
        let forward = &first.forward;
        self.set_upstream_headers(&mut headers, ctx, &exchange.conn.forwarded, forward, &allowed);
        cdn_loop::add_fan_out(&mut headers, compose.legs.len());
        prepare_headers(&mut headers);
        let table: &RouteTable = exchange.snapshot;
        let trace = exchange.record.trace.clone();
        let log = LegLog { record: exchange.record, legs: RefCell::default() };
        let state = ComposeState {
            ctx,
            compose,
            allowed: &allowed,
            headers,
            body,
            buffers: exchange.shares.buffers(),
            dispatch: Dispatch {
                forward,
                caller,
                deadline: None,
                trailers,
                interim: None,
                logins: &exchange.conn.logins,
                meter: exchange.meter,
            },
            tolerated: table.tolerated.union(ctx.matches.path_forms),
            // The client's upload time does not count against the legs.
            started: self.clock.monotonic(),
            parts: compose.legs.iter().map(|_| OnceCell::new()).collect(),
            caching: RefCell::new(CacheHeaders::new(is_authenticated)),
            copied: RefCell::default(),
            log: &log.legs,
            trace,
        };
        let send = |at| self.run_leg(&state, at);
        let refusal = run_legs(&compose.legs, &state.parts, send).await;
        let composed = match refusal {
            Some((_, LegOutcome::Refused(response, _))) => Ok((*response, false)),
            Some((at, LegOutcome::Failed(failure))) => Err((Some(at), failure)),
            _ => state.response().await.map_err(|failure| (None, failure)),
        };
        drop(state);
        let (response, is_partial) = composed.unwrap_or_else(|(at, failure)| {
            (log.record.reason, log.record.status) = (failure.reason, failure.status);
            let leg = at.and_then(|at| compose.legs.get(at));
            (ResponseBody::local(failure.to_leg_response(leg.map(|leg| &*leg.name))), false)
        });
        drop(log);
        let mut response = finalize_response(response, ctx, allowed);
        if is_partial {
            // A partial response must not be cached, whatever the route sets.
            remove_cdn_directives(response.headers_mut());
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        Ok(response)
    }

    /// Checks the request's method, and reads its body if a leg sends it.
    async fn read_leg_body(
        &self,
        read: Option<Upload>,
        ctx: &RoutedRequest<'_>,
        compose: &Composition,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<Option<Bytes>, EdgeError> {
        check_composed_method(compose, ctx.matches, ctx.method)?;
        if !compose.legs.iter().any(|leg| leg.sends_body(ctx.method)) {
            return Ok(None);
        }
        let buffered = self.read_request(read, exchange, compose.body_bytes_max).await?;
        Ok(Some(Bytes::from(buffered)).filter(|body| !body.is_empty()))
    }
}

/// Starts each leg once its dependencies have finished. Returns the first required leg to fail, if
/// any, cancelling those in flight.
async fn run_legs<F: Future<Output = (usize, LegOutcome)>>(
    legs: &[Leg],
    parts: &[OnceCell<FinishedLeg>],
    send: impl Fn(usize) -> F,
) -> Option<(usize, LegOutcome)> {
    let (mut started, mut finished, mut in_flight) = (0_u32, 0_u32, FuturesUnordered::new());
    loop {
        for (at, leg) in legs.iter().enumerate() {
            if started & 1 << at == 0 && leg.depends_on & !finished == 0 {
                started |= 1 << at;
                in_flight.push(send(at));
            }
        }
        let (at, outcome) = in_flight.next().await?;
        finished |= 1 << at;
        let part = match outcome {
            LegOutcome::Part(buffered, original) => FinishedLeg::Success(buffered, original),
            LegOutcome::Skipped => FinishedLeg::Skipped,
            refusal if legs[at].is_required => return Some((at, refusal)),
            LegOutcome::Refused(response, reason) => {
                FinishedLeg::Missing(LegFailure { status: response.status(), reason })
            }
            LegOutcome::Failed(failure) => {
                FinishedLeg::Missing(LegFailure { status: failure.status, reason: failure.reason })
            }
        };
        // Each leg ends once.
        let _ = parts[at].set(part);
    }
}

/// A leg as it counts for the page.
fn to_part(part: &OnceCell<FinishedLeg>) -> Part<'_> {
    match part.get() {
        Some(FinishedLeg::Success(buffered, _)) => {
            Part::Success(str::from_utf8(&buffered.bytes).unwrap_or("null"))
        }
        Some(FinishedLeg::Missing(missing)) => Part::Missing(*missing),
        Some(FinishedLeg::Skipped) | None => Part::Skipped,
    }
}

impl ComposeState<'_> {
    /// A leg's original response or its default, for later legs.
    fn original(&self, at: usize) -> Option<&str> {
        match self.parts.get(at)?.get()? {
            FinishedLeg::Success(part, original) => {
                str::from_utf8(&original.as_ref().unwrap_or(part).bytes).ok()
            }
            FinishedLeg::Skipped | FinishedLeg::Missing(_) => {
                self.compose.legs.get(at).map(|leg| &*leg.default)
            }
        }
    }

    /// Adds the chosen headers of the legs. A later leg's replace an earlier leg's, except cookies.
    fn copy_headers(&self, headers: &mut HeaderMap) {
        let mut copied = self.copied.take();
        copied.sort_by_key(|(at, ..)| *at);
        for (at, name, value) in &copied {
            let is_replaced = copied.iter().any(|(later, other, _)| later > at && other == name);
            if !is_replaced || name == SET_COOKIE {
                headers.append(name, value.clone());
            }
        }
        if headers.contains_key(SET_COOKIE) {
            make_private(headers);
        }
    }

    /// The merged response, and whether it is partial.
    async fn response(&self) -> Result<(Response<ResponseBody>, bool), EdgeError> {
        let parts: Vec<_> = self.parts.iter().map(to_part).collect();
        if let Some(LegFailure { status, reason }) = total_failure(&parts) {
            let message = "all upstream requests failed";
            return Err(EdgeError {
                status,
                reason,
                message,
                headers: None,
                retry_after: None,
                form: None,
            });
        }
        let to_error = |to_error: TransformError| to_error.to_response_error();
        let length = |part: &Part<'_>| if let Part::Success(text) = part { text.len() } else { 0 };
        long_work::wait_for_slice(self.buffers.caller(), parts.iter().map(length).sum()).await;
        let merged =
            merge_page(self.compose, &parts).map_err(|_| to_error(TransformError::Json))?;
        let is_gzip = self.caching.borrow().is_gzip;
        let buffered = match self.buffers.hold(merged.text.into_bytes()) {
            Ok(plain) if is_gzip => plain.process(Encoding::Identity, gzip).await,
            other => other,
        };
        let buffered = buffered.map_err(|error| to_error(TransformError::Buffer(error)))?;
        let mut response = Response::new(Bytes::from(buffered));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        self.caching.borrow().write(headers);
        self.copy_headers(headers);
        let is_partial = !merged.missing.is_empty();
        if is_partial {
            headers.insert(PARTIAL, value(merged.missing.join(", ")));
        }
        Ok((ResponseBody::local(response), is_partial))
    }
}

/// Refuses a write to a route that only reads, unless the route lists the method.
pub(crate) fn check_composed_method(
    compose: &Composition,
    matches: &Match,
    method: &Method,
) -> Result<(), EdgeError> {
    let is_read = [Method::GET, Method::HEAD].contains(method);
    if !is_read && matches.methods.is_empty() && !compose.legs.iter().any(Leg::expects_body) {
        return Err(method_not_allowed("GET, HEAD"));
    }
    Ok(())
}
