//! How often a request is tried, and where.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{Response, StatusCode};
use http_body::Body;
use tokio::time::sleep;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Outcome, Pass};

use super::endpoint::{Endpoint, Turn};
use super::judged::{is_unavailable, outcome};
use super::service::{Balance, Nobody, Wish};
use super::times::Times;
use super::unanswered::{Reach, Unanswered};
use super::{Failed, Head, Relayed, Reuse, Service, Try, Upload, Upstreams, maglev};

/// The longest wait before the first request that is sent again; then twice as long, and so on.
const BACKOFF: Duration = Duration::from_millis(25);

/// How often a request is sent again that servers have not looked at. A server that closes its connections may meet
/// one several times, where many come at once.
const UNPROCESSED_MAX: u32 = 10;

/// A client that has sent nothing for so long when its upstream gives up was too slow for it: packets of one that
/// sends as fast as it can come closer together.
const SLOW: Duration = Duration::from_millis(100);

/// A request for a service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) service: &'a Service,
    /// Whom it comes from.
    pub(crate) client: Option<IpAddr>,
    /// How long the answer may take to begin once the request has been sent; nothing: as long as it takes.
    pub(crate) answer_max: Option<Duration>,
    /// How long the client waits for it, if it says so.
    pub(crate) deadline: Option<Duration>,
    /// Whether the client takes trailers.
    pub(crate) trailers: bool,
}

/// Who answered, and after how many tries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tried {
    pub(crate) endpoint: Option<Arc<str>>,
    pub(crate) count: u32,
    /// Why the last server that failed did.
    pub(crate) cause: Option<Box<str>>,
    /// Whether one was to show that it is well again.
    pub(crate) is_probe: bool,
    /// Whether a server may have done something for it.
    pub(crate) has_reached: bool,
}

/// A request on its way through the servers of a service.
struct Course {
    times: Times,
    is_idempotent: bool,
    reuse: Reuse,
    /// How often a server has not looked at it.
    unprocessed: u32,
    failures: Failures,
}

/// Tries that have failed.
pub(super) struct Failures {
    /// Servers that do not get the request again.
    pub(super) endpoints: Vec<Arc<Endpoint>>,
    /// Why the last one failed.
    pub(super) last: Failed,
}

impl Default for Failures {
    fn default() -> Self {
        Self { endpoints: Vec::new(), last: Failed::Unreachable }
    }
}

impl Course {
    fn new(call: &Call<'_>, head: &Head, began: Monotonic) -> Self {
        Self {
            times: Times::new(call, began),
            is_idempotent: head.is_idempotent(),
            reuse: Reuse::Any,
            unprocessed: 0,
            failures: Failures::default(),
        }
    }
}

/// A finished attempt at one endpoint.
struct Attempt<'a> {
    service: &'a Service,
    endpoint: Arc<Endpoint>,
    turn: &'a mut Turn,
    upload: &'a Upload,
    /// When it finished.
    now: Monotonic,
}

/// What follows a try without an answer.
enum Next {
    End,
    Again,
    /// Later, so that those who failed together do not come back together.
    Later,
}

impl Upstreams {
    /// Asks a service, and gives the beginning of its answer.
    pub(crate) async fn ask(
        &self,
        call: Call<'_>,
        head: &Head,
        upload: &Upload,
        tried: &mut Tried,
    ) -> Result<Response<Relayed>, Failed> {
        let service = call.service;
        let mut began = self.clock.monotonic();
        service.live().budget.earn();
        let mut room = service.room().map_err(|_| Failed::Busy)?;
        let mut course = Course::new(&call, head, began);
        loop {
            let (endpoint, pass) = self.choose(&call, head, &course.failures, tried, began)?;
            let clock = self.pools.clock().clone();
            let mut turn = Turn::new(&endpoint, pass, room.take(), clock);
            let request = head.request(upload.send(), &call);
            let (answered, was_kept) = {
                let is_endless = course.times.is_endless();
                // A connection from before it failed says nothing of the server.
                let is_any = course.reuse == Reuse::Any && pass.is_probe;
                let reuse =
                    if is_any { Reuse::NewerThan(self.pools.opened()) } else { course.reuse };
                let one = Try { service, endpoint: &endpoint, reuse, is_endless, began };
                let sent = pin!(self.send(one, request));
                let clock = &*self.clock;
                let waited = if pass.is_probe {
                    let waited = course.times.wait(sent, upload, clock, began);
                    Box::pin(turn.passage.answered(waited, upload)).await
                } else {
                    course.times.wait(sent, upload, clock, began).await
                };
                waited.unwrap_or_else(|failed| (Err(Unanswered::late(failed)), false))
            };
            let now = self.clock.monotonic();
            let attempt = Attempt { service, endpoint, turn: &mut turn, upload, now };
            let next = match answered {
                Ok(response) => {
                    tried.has_reached = true;
                    if self.is_final(&mut course, attempt, &response, tried.count) {
                        return Ok(response.map(|body| body.of(turn)));
                    }
                    Next::Later
                }
                Err(unanswered) => self.after(&mut course, attempt, unanswered, tried, was_kept),
            };
            room = turn.leave_room();
            drop(turn);
            match next {
                Next::End => return Err(course.failures.last),
                Next::Again => {}
                Next::Later => self.pause(tried.count).await,
            }
            began = self.clock.monotonic();
        }
    }

    /// Notes what an answer says of its server; true, if its client gets it, and no other server the request.
    fn is_final<T: Body>(
        &self,
        course: &mut Course,
        attempt: Attempt<'_>,
        response: &Response<T>,
        count: u32,
    ) -> bool {
        let Attempt { service, endpoint, turn, upload, now } = attempt;
        let status = response.status();
        // With a deadline, that may be what the client wanted.
        let is_own = status != StatusCode::GATEWAY_TIMEOUT || !course.times.has_deadline();
        let outcome = if is_own { outcome(status, response.headers()) } else { Outcome::Unknown };
        let took = course.times.sent.map(|sent| now.since(sent));
        turn.end(outcome, took, !response.body().is_end_stream(), now);
        let may = is_unavailable(status)
            && !response.headers().contains_key(RETRY_AFTER)
            && course.is_idempotent
            && upload.is_kept()
            && count <= service.retries_max
            && course.times.has_more(now);
        if !may {
            return true;
        }
        course.failures.endpoints.push(endpoint);
        course.failures.last = Failed::Broken;
        !service.has_others(&course.failures.endpoints, now) || !service.live().budget.spend(now)
    }

    /// Whose fault it was that nothing came back, and who is asked next.
    fn after(
        &self,
        course: &mut Course,
        attempt: Attempt<'_>,
        unanswered: Unanswered,
        tried: &mut Tried,
        was_kept: bool,
    ) -> Next {
        let Attempt { service, endpoint, turn, upload, now } = attempt;
        let Unanswered { failed, reach, .. } = unanswered;
        if let Some(failed) = upload.failed().or((failed == Failed::Deadline).then_some(failed)) {
            course.failures.last = failed;
            return Next::End;
        }
        service.complain(&endpoint, &unanswered, now);
        tried.cause = Some(unanswered.cause);
        tried.has_reached |= reach == Reach::Unknown;
        // That another one takes no connections says less than what this one did.
        if failed != Failed::Unreachable {
            course.failures.last = failed;
        }
        // A server may close what was kept at the moment at which it is used, and one that waits for a client may
        // have waited for too long: neither is its own failure.
        let is_broken = reach == Reach::Unknown && failed == Failed::Broken;
        let is_first = course.reuse == Reuse::Any;
        let is_stale = was_kept && (reach == Reach::Unwritten || is_broken && is_first);
        let silence = upload.silence(now).filter(|_| reach == Reach::Unknown);
        // A server may refuse some, but not one again and again.
        let is_refused = reach == Reach::Refused && course.unprocessed < UNPROCESSED_MAX;
        if !is_stale && silence.is_none() && !is_refused {
            turn.end(Outcome::Failure { retry_after: None }, None, false, now);
        }
        let may_again = reach != Reach::Unknown || course.is_idempotent;
        if !may_again || !upload.is_kept() || !course.times.has_more(now) {
            if silence.is_some_and(|silence| silence >= SLOW) {
                course.failures.last = Failed::Slow;
            }
            return Next::End;
        }
        if is_stale {
            // It may as well be the request that has the server close, which is not to end all that are kept.
            course.reuse = Reuse::NewerThan(self.pools.opened());
        }
        if is_stale || reach == Reach::Refused {
            course.unprocessed += 1;
            return match course.unprocessed {
                1 if is_stale => Next::Again,
                ..=UNPROCESSED_MAX => Next::Later,
                _ => Next::End,
            };
        }
        course.failures.endpoints.push(endpoint);
        match reach {
            Reach::Unknown => {
                let may = tried.count <= service.retries_max && service.live().budget.spend(now);
                if may { Next::Later } else { Next::End }
            }
            _ => Next::Again,
        }
    }

    /// The server that gets the request next, and its leave.
    ///
    /// # Errors
    /// All that may get it have had it: why the last one failed. Or none of them may.
    pub(super) fn choose(
        &self,
        call: &Call<'_>,
        head: &Head,
        failures: &Failures,
        tried: &mut Tried,
        now: Monotonic,
    ) -> Result<(Arc<Endpoint>, Pass), Failed> {
        let turn = self.turn.get();
        self.turn.set(turn.wrapping_add(1));
        let key = match &call.service.balance {
            Balance::Hash(Some(name)) => {
                maglev::hash(head.headers.get(name).map_or(b"", |value| value.as_bytes()))
            }
            Balance::Hash(None) => {
                maglev::hash(call.client.map(|ip| ip.to_string()).unwrap_or_default().as_bytes())
            }
            _ => turn,
        };
        let wish = Wish { now, random: self.random(), key, tried: &failures.endpoints };
        let (endpoint, pass) = call.service.choose(&wish).map_err(|nobody| match nobody {
            Nobody::Open(open) if tried.count == 0 => Failed::Open(open.retry_after),
            _ => failures.last,
        })?;
        tried.count += 1;
        tried.endpoint = Some(Arc::clone(&endpoint.place.address));
        tried.is_probe |= pass.is_probe;
        Ok((endpoint, pass))
    }

    /// Another number each time, as [`Self::random`].
    pub(crate) fn draw(&self) -> u64 {
        self.turn.set(self.turn.get().wrapping_add(1));
        self.random()
    }

    /// A number that is spread well, and no secret.
    fn random(&self) -> u64 {
        maglev::hash(&self.turn.get().to_ne_bytes())
    }

    /// So that those who failed together do not come back together.
    async fn pause(&self, count: u32) {
        let most = BACKOFF.saturating_mul(1 << count.min(4)) / 2;
        sleep(most.mul_f64(self.random() as f64 / u64::MAX as f64)).await;
    }
}
