//! HOT PATH: who answers a request that is forwarded: a version of its service, behind the route's breaker, or the
//! fallback.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Response, StatusCode};
use http_body::Body as _;
use tollgate_core::traffic::Outcome;

use crate::Service;
use crate::answer::Answer;
use crate::asked::Asked;
use crate::decide::{Decide, Leave};
use crate::exchange::Edge;
use crate::failure::{Failure, TOO_LONG};
use crate::framing::Refused;
use crate::headers::{Lines, hop};
use crate::record::Record;
use crate::table::{AnswerTimeout, Fallback, Forward};
use crate::upstream::{Call, Failed, Head, Tried, Upload, outcome};
use crate::version::{Sender, Served};

/// What holds for a request, whichever service answers it.
#[derive(Clone, Copy)]
pub(crate) struct OnRoute<'a> {
    pub(crate) forward: &'a Forward,
    pub(crate) client: Option<IpAddr>,
    /// How long the client waits for it, if it says so.
    pub(crate) deadline: Option<Duration>,
    /// Whether the client takes trailers.
    pub(crate) trailers: bool,
}

impl<'a> OnRoute<'a> {
    pub(crate) fn call(&self, service: &'a Service) -> Call<'a> {
        let answer_max = match self.forward.answer_timeout {
            AnswerTimeout::OfService => Some(service.answer_max),
            AnswerTimeout::Within(most) => Some(most),
            AnswerTimeout::Off => None,
        };
        let Self { client, deadline, trailers, .. } = *self;
        Call { service, client, answer_max, deadline, trailers }
    }
}

impl<D: Decide> Edge<D> {
    /// The service that a request gets: drawn once, so that its retries stay with one version.
    pub(crate) fn version<'f>(
        &self,
        forward: &'f Forward,
        asked: &Asked<'_>,
        leave: &Leave,
        headers: &HeaderMap,
        served: &mut Option<Box<Served>>,
    ) -> &'f Arc<Service> {
        let Some(versions) = &forward.versions else { return &forward.service };
        let sender = Sender {
            user: leave.user.as_deref(),
            client: leave.client.as_deref(),
            address: asked.client,
            headers: &Lines(headers),
            first: leave.first.as_deref(),
        };
        let Some(chosen) = versions.choose(&sender, self.upstreams.draw()) else {
            return &forward.service;
        };
        *served = chosen.served().map(Box::new);
        chosen.service
    }

    /// What a service answers, if the route's breaker lets the request through to it. Meant for a box: few routes have
    /// one.
    pub(crate) async fn guarded(
        &self,
        on_route: &OnRoute<'_>,
        service: &Service,
        upload: &Upload,
        answer: impl Future<Output = Result<Response<Answer>, Failed>>,
    ) -> Result<Response<Answer>, Failed> {
        let Some(breaker) = on_route.forward.breaker_of(service) else { return answer.await };
        let passage = self.upstreams.pass(breaker);
        let mut passage = passage.map_err(|open| Failed::Open(open.retry_after))?;
        let answered = passage.answered(answer, upload).await;
        let outcome = of_route(&answered, on_route.deadline.is_some());
        let has_more = answered.as_ref().is_ok_and(|response| !response.body().is_end_stream());
        passage.end(outcome, has_more, self.clock.monotonic());
        answered.map(|response| response.map(|answer| answer.behind(passage)))
    }

    pub(crate) async fn ask(
        &self,
        call: Call<'_>,
        head: &Head,
        upload: &Upload,
        record: &mut Record,
    ) -> Result<Response<Answer>, Failed> {
        let mut trying = Trying { record, tried: Tried::default() };
        let mut response = self.upstreams.ask(call, head, upload, &mut trying.tried).await?;
        hop::leave_response(response.headers_mut());
        Ok(Answer::relayed(response))
    }

    /// Answers in the place of a service that gets no request.
    pub(crate) async fn fall_back(
        &self,
        on_route: &OnRoute<'_>,
        fallback: &Fallback,
        failed: Failed,
        head: &Head,
        upload: &Upload,
        record: &mut Record,
    ) -> Result<Response<Answer>, Failed> {
        if let Some(served) = &mut record.served {
            served.status = Some(Failure::from(failed).status);
        }
        match fallback {
            Fallback::Reply(reply) => Ok(Answer::here(reply.answer())),
            Fallback::Service(service) => {
                record.service = Some(Arc::clone(&service.name));
                self.ask(on_route.call(service), head, upload, record).await
            }
        }
    }
}

/// Notes who was asked, also if the client leaves before there is an answer.
pub(crate) struct Trying<'a> {
    pub(crate) record: &'a mut Record,
    pub(crate) tried: Tried,
}

impl Drop for Trying<'_> {
    fn drop(&mut self) {
        self.record.tried(std::mem::take(&mut self.tried));
    }
}

/// What an answer says to the breaker of its route.
fn of_route(answered: &Result<Response<Answer>, Failed>, has_deadline: bool) -> Outcome {
    match answered {
        // That may be what the client wanted.
        Ok(response) if has_deadline && response.status() == StatusCode::GATEWAY_TIMEOUT => {
            Outcome::Unknown
        }
        Ok(response) => outcome(response.status(), response.headers()),
        Err(Failed::Unreachable | Failed::Broken | Failed::Late) => {
            Outcome::Failure { retry_after: None }
        }
        Err(_) => Outcome::Unknown,
    }
}

impl From<Failed> for Failure {
    fn from(failed: Failed) -> Self {
        let (status, word, message) = match failed {
            Failed::Open(retry_after) => {
                let seconds = retry_after.as_nanos().div_ceil(1_000_000_000).max(1);
                let message = "the circuit breaker is open: the service failed too often";
                return Self {
                    retry_after: Some(u64::try_from(seconds).unwrap_or(u64::MAX)),
                    ..Self::new(StatusCode::SERVICE_UNAVAILABLE, "breaker_open", message)
                };
            }
            Failed::Busy => {
                let message = "too many requests to the service are in flight";
                return Self {
                    retry_after: Some(1),
                    ..Self::new(StatusCode::SERVICE_UNAVAILABLE, "overflow", message)
                };
            }
            Failed::Unreachable => (
                StatusCode::BAD_GATEWAY,
                "upstream_unreachable",
                "the service takes no connections",
            ),
            Failed::Broken => {
                (StatusCode::BAD_GATEWAY, "upstream_broken", "the service gave no answer")
            }
            Failed::Late => {
                (StatusCode::GATEWAY_TIMEOUT, "upstream_late", "the service did not answer in time")
            }
            Failed::Deadline => (
                StatusCode::GATEWAY_TIMEOUT,
                "client_deadline",
                "the service did not answer in the time that the client allows",
            ),
            Failed::Slow => return Refused::SLOW.into(),
            Failed::TooLong => return TOO_LONG,
            Failed::Unread => {
                (StatusCode::BAD_REQUEST, "body", "the request body is not valid HTTP")
            }
        };
        Self::new(status, word, message)
    }
}
