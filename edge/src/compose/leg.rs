//! One leg: from what it asks for to what its service answered.

use std::sync::Arc;
use std::time::Duration;

use http::header::{
    ACCEPT, ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderMap, IF_MATCH,
    IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
};
use http::{HeaderName, HeaderValue, Method, Response, StatusCode, Uri};
use tokio::time::timeout;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::State;
use tollgate_json::trimmed;

use super::Composing;
use super::target::NoTarget;
use crate::answer::Answer as Body;
use crate::bodies::{Encoding, Unread, Whole, decoded};
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::failure::Failure;
use crate::forward::{host, identify};
use crate::headers::hop;
use crate::on_route::OnRoute;
use crate::record::LegRecord;
use crate::table::Leg;
use crate::template::Facts;
use crate::transform::{Unchanged, ask_for_readable, has_body};
use crate::upstream::{Call, Failed, Head, Tried, Upload};
use crate::version::Served;
use crate::{Edits, Service};

/// What a client said of the one answer that it expects, and not of those that are made one.
const OF_ONE: [HeaderName; 5] =
    [CONTENT_LENGTH, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE];

const LATE: Failure =
    Failure::new(StatusCode::GATEWAY_TIMEOUT, "upstream_late", "a service did not answer in time");

const ELSEWHERE: Failure = Failure::new(
    StatusCode::BAD_GATEWAY,
    "answer_status",
    "a service answered with a status that is neither a success nor an error",
);

/// How much longer a leg may take than its time, so that the servers' own times end first.
const GRACE: Duration = Duration::from_millis(25);

/// What became of a leg.
pub(super) enum Answer {
    /// JSON as it stands in the page; and as its service has said it, if later legs ask for parts of that.
    Part(Whole, Option<Whole>),
    /// There was nothing to ask for: a list of what to ask for is empty.
    Skipped,
    /// An error of the service, and the word for it.
    Refused(Box<Response<Body>>, &'static str),
    Failed(Failure),
}

/// Notes what became of a leg, also if nobody waits for it any more.
struct Noting<'a, D> {
    edge: &'a Edge<D>,
    composing: &'a Composing<'a>,
    leg: &'a Leg,
    tried: Tried,
    status: Option<StatusCode>,
    reason: &'static str,
    breaker: Option<State>,
    service: &'a Arc<Service>,
    served: Option<Box<Served>>,
    began: Monotonic,
    /// From its beginning to that of its answer.
    answered_after: Option<Duration>,
}

impl<D> Drop for Noting<'_, D> {
    fn drop(&mut self) {
        let Tried { endpoint, count, cause, is_probe, .. } = std::mem::take(&mut self.tried);
        let took = self.edge.clock.monotonic().since(self.began);
        self.served.iter().for_each(|served| served.count(self.answered_after, took));
        let rollout = self.served.as_ref();
        let rollout = rollout.map(|served| (Arc::clone(&served.rollout.name), served.is_canary));
        self.composing.notes.borrow_mut().push(LegRecord {
            leg: Arc::clone(&self.leg.name),
            service: Arc::clone(&self.service.name),
            endpoint,
            tries: count,
            status: self.status,
            reason: self.reason,
            cause,
            breaker: self.breaker.or(is_probe.then_some(State::HalfOpen)),
            rollout,
            took,
        });
    }
}

impl Leg {
    /// Whether it sends what the client has sent.
    pub(super) fn sends_body(&self) -> bool {
        [Method::POST, Method::PUT, Method::PATCH].contains(&self.method)
    }
}

/// What all legs tell their services of a request, whose headers these are.
pub(super) fn for_legs(headers: &mut HeaderMap, has_body: bool) {
    OF_ONE.iter().for_each(|name| drop(headers.remove(name)));
    ask_for_readable(headers);
    if !has_body {
        headers.remove(CONTENT_TYPE);
    }
    headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
}

impl<D: Decide> Edge<D> {
    pub(super) async fn leg(&self, composing: &Composing<'_>, at: usize) -> (usize, Answer) {
        let (leg, began) = (&composing.compose.legs[at], self.clock.monotonic());
        let mut noting = Noting {
            edge: self,
            composing,
            leg,
            tried: Tried::default(),
            status: None,
            reason: "cancelled",
            breaker: None,
            service: &leg.forward.service,
            served: None,
            began,
            answered_after: None,
        };
        let left = composing.compose.timeout.saturating_sub(began.since(composing.began));
        let within = Within { own: leg.timeout, left };
        // The servers' own times end first: so a service that hangs is known to its breakers.
        let asking = self.ask_leg(at, &mut noting, within);
        let answer = timeout(within.least() + GRACE, asking).await;
        let answer = answer.unwrap_or(Answer::Failed(LATE));
        noting.reason = match &answer {
            Answer::Part(..) => "",
            Answer::Skipped => "empty_list",
            Answer::Refused(_, reason) => reason,
            Answer::Failed(failure) => failure.word,
        };
        (at, answer)
    }

    async fn ask_leg(&self, at: usize, noting: &mut Noting<'_, D>, within: Within) -> Answer {
        let (leg, composing) = (noting.leg, noting.composing);
        let head = match composing.head(leg) {
            Ok(head) => head,
            Err(no) => {
                let Some((failure, cause)) = no.failure() else { return Answer::Skipped };
                noting.tried.cause = Some(cause.into());
                return Answer::Failed(failure);
            }
        };
        let body = composing.body.clone().filter(|_| leg.sends_body());
        let upload = body.map_or_else(Upload::nothing, Upload::of);
        let service = self.version(
            &leg.forward,
            composing.asked,
            composing.leave,
            &composing.headers,
            &mut noting.served,
        );
        noting.service = service;
        let on_route = OnRoute { forward: &leg.forward, ..composing.on_route };
        let call = within.of(on_route.call(service));
        let ask = async {
            let response = self.upstreams.ask(call, &head, &upload, &mut noting.tried).await?;
            Ok(Body::relayed(response))
        };
        let answered = self.guarded(&on_route, service, &upload, ask).await;
        let after = self.clock.monotonic().since(noting.began);
        noting.answered_after = Some(after);
        noting.served.iter_mut().for_each(|served| served.judge(&answered, None));
        let mut response = match answered {
            Ok(response) => response,
            Err(failed) => {
                noting.breaker = matches!(failed, Failed::Open(_)).then_some(State::Open);
                let is_late = failed == Failed::Deadline;
                return Answer::Failed(if is_late { LATE } else { failed.into() });
            }
        };
        hop::leave_response(response.headers_mut());
        noting.status = Some(response.status());
        let status = leg.statuses.of(response.status());
        if status.is_client_error() || status.is_server_error() {
            *response.status_mut() = status;
            return Answer::Refused(Box::new(response), "answer_error");
        }
        if !status.is_success() {
            return Answer::Failed(ELSEWHERE);
        }
        composing.note_caching(response.headers());
        let is_referenced = composing.compose.referenced() & 1 << at != 0;
        match self.part(noting, status, response, is_referenced, within, after).await {
            Ok((part, original)) => Answer::Part(part, original),
            Err(unchanged) => {
                // Nobody could use what this version has said.
                let served = noting.served.iter_mut().filter(|_| unchanged.is_of_answer());
                served.for_each(|served| served.is_error = Some(true));
                Answer::Failed(unchanged.of_answer())
            }
        }
    }

    /// What a service answered, as it stands in the page; and as it came, if others ask for parts of that.
    async fn part(
        &self,
        noting: &Noting<'_, D>,
        status: StatusCode,
        response: Response<Body>,
        is_referenced: bool,
        within: Within,
        after: Duration,
    ) -> Result<(Whole, Option<Whole>), Unchanged> {
        let (head, mut body) = response.into_parts();
        let null = || Ok((self.buffers.hold(b"null".to_vec())?, None));
        if !has_body(status) {
            return null();
        }
        let edits = &noting.leg.response;
        let encoding = Encoding::of(&head.headers)?;
        let left = within.least().saturating_sub(after);
        let read = self.buffers.read(&mut body, edits.bytes_max, left).await;
        if read.as_ref().is_err_and(|unread| *unread == Unread::Late) && !within.is_cut() {
            body.give_up();
        }
        let whole = decoded(read?, encoding, edits.bytes_max)?;
        if whole.bytes.is_empty() {
            return null();
        }
        let keeps = is_referenced && !edits.edits.is_empty();
        let original =
            keeps.then(|| self.buffers.hold(trimmed(&whole.bytes).to_vec())).transpose()?;
        Ok((edits.change(whole, &noting.composing.facts(&[]))?, original))
    }
}

/// How long a leg may take.
#[derive(Clone, Copy)]
struct Within {
    /// By its own setting.
    own: Duration,
    /// Until all have to be there.
    left: Duration,
}

impl Within {
    fn least(self) -> Duration {
        self.own.min(self.left)
    }

    /// Whether others have left it less than its own time.
    fn is_cut(self) -> bool {
        self.left < self.own
    }

    /// A call that ends in time. That others have left too little is no fault of the service.
    fn of(self, call: Call<'_>) -> Call<'_> {
        let answer_max = Some(call.answer_max.map_or(self.own, |most| most.min(self.own)));
        let deadline = self.is_cut().then_some(self.left);
        Call { answer_max, deadline, ..call }
    }
}

impl Composing<'_> {
    fn note_caching(&self, headers: &HeaderMap) {
        let mut caching = self.caching.borrow_mut();
        caching.note(headers);
        // Some servers pack whatever is asked of them.
        caching.is_packed &= self.headers.contains_key(ACCEPT_ENCODING);
    }

    fn facts<'a>(&'a self, legs: &'a [Option<&'a str>]) -> Facts<'a> {
        let (identity, hidden) = (&*self.leave.identity, &*self.leave.hidden_parameters);
        Facts { identity, hidden, legs, ..Facts::of(self.asked) }
    }

    /// What a leg asks its service.
    fn head(&self, leg: &Leg) -> Result<Head, NoTarget> {
        let legs: Vec<_> = (0..self.parts.len()).map(|at| self.original(at)).collect();
        let target = leg.target.of(&self.facts(&legs), self.tolerated)?;
        let uri = Uri::try_from(target).map_err(|_| NoTarget::Unclear { is_of_client: false })?;
        let mut headers = self.headers.clone();
        headers.insert(HOST, host(self.asked, &leg.forward));
        if leg.request_headers != Edits::default() {
            leg.request_headers.apply(&mut headers, self.asked);
            identify(&mut headers, self.leave);
        }
        Ok(Head { method: leg.method.clone(), uri, headers })
    }
}
