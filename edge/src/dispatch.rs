//! HOT PATH: dispatches a forwarded request to a service version, through the route's circuit
//! breaker, or to the fallback.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Response};
use http_body::Body as _;
use tollgate_core::traffic::Outcome;
use tollgate_runtime::share::ShortageError;

use crate::Service;
use crate::access_record::AccessRecord;
use crate::codes;
use crate::decide::{Allowed, Decide};
use crate::exchange::Edge;
use crate::failure::{BODY_TOO_LONG, EdgeError};
use crate::framing::InterimSender;
use crate::headers::{HeaderLines, hop_by_hop};
use crate::meter::Meter;
use crate::request_context::RequestContext;
use crate::response::ResponseBody;
use crate::route_table::{Fallback, Forward, ResponseTimeout};
use crate::traffic_split::{Sender, VersionSample};
use crate::upstream::{
    AttemptLog, BreakerPermit, Call, Caller, CircuitBreaker, HasBreaker as _, Logins, NotCounted,
    RequestHead, RouteCircuit, TimeoutSource, Upload, UpstreamError,
};

/// Request options that apply to whichever service is chosen.
#[derive(Clone, Copy)]
pub(crate) struct Dispatch<'a> {
    pub(crate) forward: &'a Forward,
    pub(crate) caller: Caller<'a>,
    /// The client's deadline, if it sent one.
    pub(crate) deadline: Option<Duration>,
    /// Whether the client takes trailers.
    pub(crate) trailers: bool,
    /// Where interim responses go, if the client gets them.
    pub(crate) interim: Option<&'a InterimSender<'a>>,
    pub(crate) logins: &'a Logins,
    pub(crate) meter: &'a Option<Rc<Meter>>,
}

impl<'a> Dispatch<'a> {
    pub(crate) fn call(&self, service: &'a Service) -> Call<'a> {
        let (response_timeout, timeout_source) = match self.forward.response_timeout {
            ResponseTimeout::Inherit => (Some(service.response_timeout), TimeoutSource::Service),
            ResponseTimeout::After(max) => (Some(max), TimeoutSource::Route),
            ResponseTimeout::Short(max) => (Some(max), TimeoutSource::ShortRoute),
            ResponseTimeout::Off => (None, TimeoutSource::Route),
        };
        let Self { caller, deadline, trailers, .. } = *self;
        let (interim, has_fallback) = (self.interim.filter(|_| service.forwards_interim), false);
        Call {
            service,
            caller,
            response_timeout,
            timeout_source,
            deadline,
            trailers,
            interim,
            has_fallback,
            sticky_endpoint: None,
            logins: Some(self.logins),
            was_connected: self.meter.as_ref().map(|meter| &meter.was_connected),
        }
    }
}

/// A request that a route's breaker admitted. Dropping it reports that the client gave up.
struct Admitted<'a> {
    permit: Option<BreakerPermit<RouteCircuit>>,
    call: &'a Call<'a>,
    upload: &'a Upload,
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.permit.iter_mut().for_each(|permit| permit.give_up(self.call.witness(), self.upload));
    }
}

impl<D: Decide> Edge<D> {
    /// The service that a request gets: drawn once, so that its retries stay with one version.
    pub(crate) fn pick_version<'f>(
        &self,
        forward: &'f Forward,
        ctx: &RequestContext<'_>,
        allowed: &Allowed,
        headers: &HeaderMap,
        sample: &mut Option<Box<VersionSample>>,
    ) -> &'f Arc<Service> {
        let Some(versions) = &forward.versions else { return &forward.service };
        let sender = Sender {
            user: allowed.user.as_deref(),
            client: allowed.client.as_deref(),
            address: ctx.client,
            headers: &HeaderLines(headers),
            preferred_version: allowed.preferred_version.as_deref(),
        };
        let random = self.upstreams.next_random();
        let Some(chosen) = forward.choose_version(&sender, random, || self.clock.monotonic())
        else {
            return &forward.service;
        };
        *sample = versions.sample(&chosen, &sender, &*self.clock).map(Box::new);
        chosen.service
    }

    /// Runs an upstream call if the route's breaker admits it. Callers box this, since few routes
    /// have a breaker.
    pub(crate) async fn with_breaker(
        &self,
        forward: &Forward,
        call: &Call<'_>,
        upload: &Upload,
        future: impl Future<Output = Result<Response<ResponseBody>, UpstreamError>>,
    ) -> Result<Response<ResponseBody>, UpstreamError> {
        let breaker =
            forward.breaker_for(call.service).filter(|_| self.upstreams.stand_in.is_none());
        let Some(breaker) = breaker else { return future.await };
        let permit = self.upstreams.admit(breaker);
        let permit = permit.map_err(|open| UpstreamError::BreakerOpen(open.retry_after))?;
        let mut admitted = Admitted { permit: None, call, upload };
        let result = admitted.permit.insert(permit).wait(future, upload, call.may_last()).await;
        let has_waited_out = matches!(result, Err(UpstreamError::Deadline));
        let Some(mut permit) = admitted.permit.take_if(|_| !has_waited_out) else { return result };
        let has_more = result.as_ref().is_ok_and(|response| !response.body().is_end_stream());
        permit.report(
            route_outcome(&result, permit.target.breaker()),
            has_more,
            self.clock.monotonic(),
        );
        result.map(|response| response.map(|body| body.with_permit(permit)))
    }

    pub(crate) async fn send(
        &self,
        call: &Call<'_>,
        head: &RequestHead,
        upload: &Upload,
        record: &mut AccessRecord,
    ) -> Result<Response<ResponseBody>, UpstreamError> {
        let mut guard = AttemptGuard::new(record);
        let mut response = self.upstreams.send(call, head, upload, &mut guard.attempts).await?;
        hop_by_hop::strip_response(response.headers_mut());
        Ok(ResponseBody::relayed(response))
    }

    /// Serves the fallback when the service could not be sent the request.
    pub(crate) async fn fall_back(
        &self,
        dispatch: &Dispatch<'_>,
        fallback: &Fallback,
        error: UpstreamError,
        head: &RequestHead,
        upload: &Upload,
        record: &mut AccessRecord,
    ) -> Result<Response<ResponseBody>, UpstreamError> {
        if let Some(sample) = &mut record.sample {
            sample.status = Some(EdgeError::from(error).status);
        }
        match fallback {
            Fallback::Reply(reply) => Ok(ResponseBody::local(reply.to_response())),
            Fallback::Service(service) => {
                record.service = Some(Arc::clone(&service.name));
                self.send(&dispatch.call(service), head, upload, record).await
            }
        }
    }
}

/// Records the attempts on drop, even if the client disconnects first.
pub(crate) struct AttemptGuard<'a> {
    record: &'a mut AccessRecord,
    pub(crate) attempts: AttemptLog,
}

impl<'a> AttemptGuard<'a> {
    pub(crate) fn new(record: &'a mut AccessRecord) -> Self {
        Self { attempts: AttemptLog::new(record.trace.clone()), record }
    }
}

impl Drop for AttemptGuard<'_> {
    fn drop(&mut self) {
        self.record.log_attempts(std::mem::take(&mut self.attempts));
    }
}

/// Classifies a result for the route's breaker.
fn route_outcome(
    result: &Result<Response<ResponseBody>, UpstreamError>,
    breaker: &CircuitBreaker,
) -> Outcome {
    match result {
        Ok(response) if response.extensions().get::<NotCounted>().is_some() => Outcome::Unknown,
        Ok(response) => breaker.classify(response.status(), response.headers()),
        Err(UpstreamError::Unreachable | UpstreamError::Broken | UpstreamError::Timeout) => {
            Outcome::Failure { retry_after: None }
        }
        Err(_) => Outcome::Unknown,
    }
}

impl From<UpstreamError> for EdgeError {
    fn from(error: UpstreamError) -> Self {
        let (code, message) = match error {
            UpstreamError::BreakerOpen(retry_after) => {
                let seconds = retry_after.as_nanos().div_ceil(1_000_000_000).max(1);
                let message = "the circuit breaker is open after repeated upstream failures";
                return Self {
                    retry_after: Some(u64::try_from(seconds).unwrap_or(u64::MAX)),
                    ..Self::new(codes::BREAKER_OPEN, message)
                };
            }
            UpstreamError::Overflow => {
                let message = "too many concurrent requests to the upstream";
                return Self { retry_after: Some(1), ..Self::new(codes::OVERFLOW, message) };
            }
            UpstreamError::Shortage => return ShortageError.into(),
            UpstreamError::NoAddress => {
                let message = "cannot resolve the upstream's host name";
                (codes::UPSTREAM_UNKNOWN, message)
            }
            UpstreamError::Unreachable => {
                (codes::UPSTREAM_UNREACHABLE, "cannot connect to the upstream")
            }
            UpstreamError::Broken | UpstreamError::Rejected => (
                codes::UPSTREAM_BROKEN,
                "the upstream closed the connection or sent an invalid response",
            ),
            UpstreamError::Timeout => (codes::UPSTREAM_LATE, "the upstream request timed out"),
            UpstreamError::Deadline => (
                codes::CLIENT_DEADLINE,
                "the upstream did not respond before the client's deadline",
            ),
            UpstreamError::BodyTimeout => return EdgeError::framing(codes::REQUEST_TIMEOUT),
            UpstreamError::BodyTooLong => return BODY_TOO_LONG,
            UpstreamError::BodyAborted => {
                (codes::BODY, "the request body is incomplete or malformed")
            }
        };
        Self::new(code, message)
    }
}
