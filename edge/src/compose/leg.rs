//! Runs one leg of a composed route.

use std::sync::Arc;
use std::time::Duration;

use http::header::{ACCEPT_ENCODING, HeaderMap};
use http::{Response, StatusCode};
use tokio::time::timeout;
use tollgate_core::time::{Monotonic, Wall};
use tollgate_core::traffic::State;
use tollgate_json::{Json, trim};

use super::ComposeState;
use crate::Service;
use crate::access_record::LegRecord;
use crate::buffer::{BufferError, BufferedBody, Encoding, decompress};
use crate::codes;
use crate::decide::Decide;
use crate::dispatch::Dispatch;
use crate::exchange::Edge;
use crate::failure::EdgeError;
use crate::headers::hop_by_hop;
use crate::response::ResponseBody as Body;
use crate::route_table::{Leg, Placement};
use crate::traffic_split::{Ending, VersionSample};
use crate::transform::{BodyEdits, TransformError, has_body};
use crate::upstream::{
    AttemptLog, Call, RequestHead, TimeoutSource, Upload, UpstreamError, is_much_shorter,
};

const TIMEOUT: EdgeError = EdgeError::new(codes::UPSTREAM_LATE, "an upstream request timed out");

const NOT_LIST: EdgeError =
    EdgeError::new(codes::ANSWER_NOT_LIST, "an upstream response is not a list");

const UNEXPECTED_STATUS: EdgeError = EdgeError::new(
    codes::ANSWER_STATUS,
    "an upstream responded with an unexpected status, such as a redirect",
);

/// Slack added to a leg's timeout, so that the upstream timeouts fire first.
const GRACE: Duration = Duration::from_millis(25);

/// The outcome of a leg.
pub(super) enum LegOutcome {
    /// The edited JSON, and the original if later legs reference it.
    Part(BufferedBody, Option<BufferedBody>),
    /// Skipped because a list in its target is empty.
    Skipped,
    /// The service's error response, and a reason code.
    Refused(Box<Response<Body>>, &'static str),
    Failed(EdgeError),
}

/// Records a leg on drop, even if it is cancelled.
struct LegGuard<'a, D> {
    edge: &'a Edge<D>,
    state: &'a ComposeState<'a>,
    leg: &'a Leg,
    attempts: AttemptLog,
    status: Option<StatusCode>,
    reason: &'static str,
    breaker: Option<State>,
    service: &'a Arc<Service>,
    sample: Option<Box<VersionSample>>,
    started: Monotonic,
    /// From the leg's start to its response head.
    time_to_headers: Option<Duration>,
}

impl<D> Drop for LegGuard<'_, D> {
    fn drop(&mut self) {
        let AttemptLog { endpoint, count, cause, is_probe, .. } =
            std::mem::take(&mut self.attempts);
        let duration = self.edge.clock.monotonic().since(self.started);
        if let Some(sample) = &self.sample {
            sample.count(&Ending {
                time_to_headers: self.time_to_headers,
                duration,
                is_complete: self.reason != codes::CANCELLED.name(),
                is_broken: [UNEXPECTED_STATUS.reason, TIMEOUT.reason].contains(&self.reason),
                grpc_status: None,
                attempts: count,
            });
        }
        let rollout = self.sample.as_ref();
        let rollout = rollout.map(|sample| (Arc::clone(&sample.rollout.name), sample.is_canary));
        self.state.log.borrow_mut().push(LegRecord {
            leg: Arc::clone(&self.leg.name),
            service: Arc::clone(&self.service.name),
            endpoint,
            attempts: count,
            status: self.status,
            reason: self.reason,
            cause,
            breaker: self.breaker.or(is_probe.then_some(State::HalfOpen)),
            rollout,
            duration,
        });
    }
}

impl<D: Decide> Edge<D> {
    pub(super) async fn run_leg(&self, state: &ComposeState<'_>, at: usize) -> (usize, LegOutcome) {
        let (leg, started) = (&state.compose.legs[at], self.clock.monotonic());
        let mut guard = LegGuard {
            edge: self,
            state,
            leg,
            attempts: AttemptLog::new(state.trace.clone()),
            status: None,
            reason: codes::CANCELLED.name(),
            breaker: None,
            service: &leg.forward.service,
            sample: None,
            started,
            time_to_headers: None,
        };
        let left = state.compose.timeout.saturating_sub(started.since(state.started));
        let budget = LegTimeout { own: leg.timeout, left };
        // Upstream timeouts fire first, so that circuit breakers see a hanging service.
        let send = self.send_leg(at, &mut guard, budget);
        let outcome = timeout(budget.effective() + GRACE, send).await;
        let outcome = outcome.unwrap_or(LegOutcome::Failed(TIMEOUT));
        guard.reason = match &outcome {
            LegOutcome::Part(..) => "",
            LegOutcome::Skipped => "empty_list",
            LegOutcome::Refused(_, reason) => reason,
            LegOutcome::Failed(failure) => failure.reason,
        };
        (at, outcome)
    }

    async fn send_leg(
        &self,
        at: usize,
        guard: &mut LegGuard<'_, D>,
        budget: LegTimeout,
    ) -> LegOutcome {
        let (leg, state) = (guard.leg, guard.state);
        let (mut head, upload) = match self.leg_request(guard).await {
            Ok(request) => request,
            Err(failure) => return failure.map_or(LegOutcome::Skipped, LegOutcome::Failed),
        };
        let service = self.pick_version(
            &leg.forward,
            state.ctx,
            state.allowed,
            &state.headers,
            &mut guard.sample,
        );
        guard.service = service;
        let dispatch = Dispatch { forward: &leg.forward, ..state.dispatch };
        state.set_host(leg, service, &mut head.headers);
        let sticky_endpoint = service.sticky_endpoint(&state.headers);
        let call = Call { sticky_endpoint, ..budget.apply(dispatch.call(service)) };
        let send = async {
            let response = self.upstreams.send(&call, &head, &upload, &mut guard.attempts).await?;
            Ok(Body::relayed(response))
        };
        let result = self.with_breaker(&leg.forward, &call, &upload, send).await;
        let elapsed = self.clock.monotonic().since(guard.started);
        guard.time_to_headers = Some(elapsed);
        guard.sample.iter_mut().for_each(|sample| sample.classify(&result, None));
        let mut response = match result {
            Ok(response) => response,
            Err(failed) => {
                guard.breaker =
                    matches!(failed, UpstreamError::BreakerOpen(_)).then_some(State::Open);
                let is_timeout = failed == UpstreamError::Deadline;
                return LegOutcome::Failed(if is_timeout { TIMEOUT } else { failed.into() });
            }
        };
        hop_by_hop::strip_response(response.headers_mut());
        guard.status = Some(response.status());
        let status = leg.statuses.map(response.status());
        if status.is_client_error() || status.is_server_error() {
            *response.status_mut() = status;
            return LegOutcome::Refused(Box::new(response), "answer_error");
        }
        if !status.is_success() {
            return LegOutcome::Failed(UNEXPECTED_STATUS);
        }
        state.merge_cache_headers(response.headers(), self.clock.wall());
        let is_referenced = state.compose.referenced() & 1 << at != 0;
        let copied = response.headers().iter().filter(|(it, _)| leg.copied_headers.contains(it));
        let copied: Vec<_> = copied.map(|(name, it)| (at, name.clone(), it.clone())).collect();
        let is_joined = matches!(leg.placement, Placement::Join(_));
        match self.read_part(guard, status, response, is_referenced, budget, elapsed).await {
            Ok((part, _)) if is_joined && !matches!(trim(&part.bytes), [b'[', ..] | b"null") => {
                LegOutcome::Failed(NOT_LIST)
            }
            Ok((part, original)) => {
                state.copied.borrow_mut().extend(copied);
                LegOutcome::Part(part, original)
            }
            Err(error) => {
                // An unusable response counts as an error of this version.
                let sample = guard.sample.iter_mut().filter(|_| error.is_upstream_fault());
                sample.for_each(|sample| sample.fail());
                LegOutcome::Failed(error.to_response_error())
            }
        }
    }

    /// A leg's request, or else its error; none if the leg is skipped.
    async fn leg_request(
        &self,
        guard: &mut LegGuard<'_, D>,
    ) -> Result<(RequestHead, Upload), Option<EdgeError>> {
        let (leg, state) = (guard.leg, guard.state);
        let legs: Vec<_> = (0..state.parts.len()).map(|at| state.original(at)).collect();
        let vars = state.vars(&legs);
        let mut head = state.head(leg, &vars).map_err(|error| {
            let (failure, cause) = error.failure()?;
            guard.attempts.cause = Some(cause.into());
            Some(failure)
        })?;
        let upload = state.upload(leg, &mut head.headers, &vars).await?;
        Ok((head, upload))
    }

    /// Reads and edits a leg's body; also returns the original if other legs reference it.
    async fn read_part(
        &self,
        guard: &LegGuard<'_, D>,
        status: StatusCode,
        response: Response<Body>,
        is_referenced: bool,
        budget: LegTimeout,
        elapsed: Duration,
    ) -> Result<(BufferedBody, Option<BufferedBody>), TransformError> {
        let (head, mut body) = response.into_parts();
        let buffers = &guard.state.buffers;
        if !has_body(status) {
            return Ok((buffers.hold(b"null".to_vec())?, None));
        }
        let edits = &guard.leg.response;
        let encoding = Encoding::from_headers(&head.headers)?;
        let left = budget.effective().saturating_sub(elapsed);
        let read = buffers.read(&mut body, edits.bytes_max, left).await;
        if read.as_ref().is_err_and(|error| *error == BufferError::Timeout)
            && !budget.is_shortened()
        {
            body.time_out();
        }
        let BodyEdits { bytes_max, passes_non_json, .. } = *edits;
        let keeps = is_referenced && !edits.edits.is_empty();
        let rendered = edits.render(&guard.state.vars(&[]));
        let buffers = buffers.clone();
        let edit = move |sent| {
            let plain = decompress(sent, encoding, bytes_max)?;
            let text = trim(&plain.bytes);
            if text.is_empty() {
                return Ok((buffers.hold(b"null".to_vec())?, None));
            }
            // With `on_non_json: pass`, the body may not be JSON.
            let is_json = || str::from_utf8(text).is_ok_and(|it| Json::parse(it).is_ok());
            let mut original = None;
            if keeps && (!passes_non_json || is_json()) {
                original = Some(buffers.hold(text.to_vec())?);
            }
            Ok((rendered.apply_as_json(plain)?, original))
        };
        read?.process(encoding, edit).await
    }
}

/// How long a leg may take.
#[derive(Clone, Copy)]
struct LegTimeout {
    /// By its own setting.
    own: Duration,
    /// The rest of the composition's timeout.
    left: Duration,
}

impl LegTimeout {
    fn effective(self) -> Duration {
        self.own.min(self.left)
    }

    /// Whether others have left it less than its own time.
    fn is_shortened(self) -> bool {
        self.left < self.own
    }

    /// Applies the timeout to a call. Time used up by other legs is not the service's fault.
    fn apply(self, call: Call<'_>) -> Call<'_> {
        let response_timeout =
            Some(call.response_timeout.map_or(self.own, |max| max.min(self.own)));
        let deadline = self.is_shortened().then_some(self.left);
        let is_short = is_much_shorter(self.effective(), call.service.response_timeout);
        let timeout_source =
            if is_short { TimeoutSource::ShortLeg } else { TimeoutSource::Service };
        Call { response_timeout, timeout_source, deadline, ..call }
    }
}

impl ComposeState<'_> {
    fn merge_cache_headers(&self, headers: &HeaderMap, now: Wall) {
        let mut caching = self.caching.borrow_mut();
        caching.merge(headers, now);
        // Some servers compress even when not requested to.
        caching.is_gzip &= self.headers.contains_key(ACCEPT_ENCODING);
    }
}
