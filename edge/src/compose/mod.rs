//! One answer from several services: each leg asks one of them, and what they say becomes one page.
//!
//! ```text
//! one decision ─▶ legs, each when those are answered that it needs ─▶ page, in the order of the configuration
//! ```
//!
//! The client's request is decided and charged once, whatever its legs do. All of them belong to the task of the
//! request: when that ends, because the client has left or a leg that is required has failed, they end with it.

mod caching;
mod leg;
mod page;
mod preview;
mod target;
#[cfg(test)]
mod tests;

use std::cell::{OnceCell, RefCell};
use std::future::Future;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use tollgate_core::path::Tolerated;
use tollgate_core::time::Monotonic;

use self::caching::Caching;
use self::leg::{Answer as OfLeg, for_legs};
use self::page::{Missing, Part, page};
pub use self::preview::Preview;
use crate::answer::Answer;
use crate::asked::{Asked, not_allowed};
use crate::bodies::{Buffers, Whole, gzipped};
use crate::decide::{Decide, Leave};
use crate::exchange::{Edge, Message, Serving, told};
use crate::failure::Failure;
use crate::header_value::value;
use crate::on_route::OnRoute;
use crate::record::{LegRecord, Record};
use crate::routing::RoutedRequest;
use crate::table::{Composition, Leg, Table};
use crate::transform::Unchanged;

const PARTIAL: HeaderName = HeaderName::from_static("x-partial");

/// Legs of a route, at most.
pub const LEGS_MAX: usize = 16;

/// A request whose legs are under way.
struct Composing<'a> {
    asked: &'a Asked<'a>,
    compose: &'a Composition,
    leave: &'a Leave,
    /// What every leg tells its service.
    headers: HeaderMap,
    /// What those legs send that may.
    body: Option<Bytes>,
    on_route: OnRoute<'a>,
    tolerated: Tolerated,
    began: Monotonic,
    parts: Box<[OnceCell<Ended>]>,
    /// What caches have to know of the page.
    caching: RefCell<Caching>,
    notes: &'a RefCell<Vec<LegRecord>>,
}

/// A leg that is over.
enum Ended {
    /// As it stands in the page; and as its service has said it, if later legs ask for parts of that.
    Answered(Whole, Option<Whole>),
    Skipped,
    Missing(Missing),
}

/// Notes what became of the legs, also if the client leaves before there is an answer.
struct Notes<'a> {
    record: &'a mut Record,
    legs: RefCell<Vec<LegRecord>>,
}

impl Drop for Notes<'_> {
    fn drop(&mut self) {
        self.record.legs = self.legs.take();
    }
}

impl Composition {
    /// Legs whose answers stand in the targets of others: a bit for each.
    fn referenced(&self) -> u32 {
        self.legs.iter().fold(0, |all, leg| all | leg.target.waits_for)
    }
}

impl<D: Decide> Edge<D> {
    /// Asks all services of a route, and puts their answers together.
    pub(crate) async fn compose(
        &self,
        asked: &RoutedRequest<'_>,
        compose: &Composition,
        message: Message,
        leave: Leave,
        mut serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        let Some(first) = compose.legs.first() else { return Err(crate::asked::NO_ROUTE) };
        let sends_body = compose.legs.iter().any(Leg::sends_body);
        let is_read = [Method::GET, Method::HEAD].contains(asked.method);
        if !sends_body && !is_read && asked.matches.methods.is_empty() {
            return Err(not_allowed(Some("GET, HEAD".to_owned())));
        }
        let body = if sends_body {
            let whole = self.read_request(&mut serving, compose.body_bytes_max).await?;
            Some(Bytes::from(whole)).filter(|body| !body.is_empty())
        } else {
            None
        };
        let Message { mut headers, wanted, .. } = message;
        let trailers = wanted.trailers;
        self.tell_upstream(&mut headers, asked, &serving.line.came, &first.forward, &leave);
        for_legs(&mut headers, body.is_some());
        let table: &Table = serving.snapshot;
        let notes = Notes { record: serving.record, legs: RefCell::default() };
        let (client, forward) = (asked.client, &first.forward);
        let composing = Composing {
            asked,
            compose,
            leave: &leave,
            headers,
            body,
            on_route: OnRoute { forward, client, deadline: None, trailers },
            tolerated: table.tolerated,
            // What its client needed to send the request is nobody else's fault.
            began: self.clock.monotonic(),
            parts: compose.legs.iter().map(|_| OnceCell::new()).collect(),
            caching: RefCell::default(),
            notes: &notes.legs,
        };
        let ask = |at| self.leg(&composing, at);
        let refused = run(&compose.legs, &composing.parts, ask).await;
        let composed = match refused {
            Some((_, OfLeg::Refused(response, _))) => Ok((*response, false)),
            Some((at, OfLeg::Failed(failure))) => Err((Some(at), failure)),
            _ => composing.page(&self.buffers).map_err(|failure| (None, failure)),
        };
        drop(composing);
        let (response, is_partial) = composed.unwrap_or_else(|(at, failure)| {
            (notes.record.reason, notes.record.status) = (failure.word, failure.status);
            let leg = at.and_then(|at| compose.legs.get(at));
            (Answer::here(failure.answer_of(leg.map(|leg| &*leg.name))), false)
        });
        drop(notes);
        let mut response = told(response, asked, leave);
        if is_partial {
            // Soon, it may be whole: whatever the route says of others.
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        Ok(response)
    }
}

/// Asks each leg when those are answered that it needs. Gives the one that decides alone about the client's answer, if
/// one does that is required: those that are under way end with this.
async fn run<F: Future<Output = (usize, OfLeg)>>(
    legs: &[Leg],
    parts: &[OnceCell<Ended>],
    ask: impl Fn(usize) -> F,
) -> Option<(usize, OfLeg)> {
    let (mut begun, mut ended, mut under_way) = (0_u32, 0_u32, FuturesUnordered::new());
    loop {
        for (at, leg) in legs.iter().enumerate() {
            if begun & 1 << at == 0 && leg.target.waits_for & !ended == 0 {
                begun |= 1 << at;
                under_way.push(ask(at));
            }
        }
        let (at, answer) = under_way.next().await?;
        ended |= 1 << at;
        let part = match answer {
            OfLeg::Part(whole, original) => Ended::Answered(whole, original),
            OfLeg::Skipped => Ended::Skipped,
            refused if legs[at].is_required => return Some((at, refused)),
            OfLeg::Refused(response, reason) => {
                Ended::Missing(Missing { status: response.status(), reason })
            }
            OfLeg::Failed(failure) => {
                Ended::Missing(Missing { status: failure.status, reason: failure.word })
            }
        };
        // Each leg ends once.
        let _ = parts[at].set(part);
    }
}

/// A leg as it counts for the page.
fn part_of(part: &OnceCell<Ended>) -> Part<'_> {
    match part.get() {
        Some(Ended::Answered(whole, _)) => {
            Part::Answered(str::from_utf8(&whole.bytes).unwrap_or("null"))
        }
        Some(Ended::Missing(missing)) => Part::Missing(*missing),
        Some(Ended::Skipped) | None => Part::Skipped,
    }
}

impl Composing<'_> {
    /// What the service of a leg has said, or what stands for that, for those behind it.
    fn original(&self, at: usize) -> Option<&str> {
        match self.parts.get(at)?.get()? {
            Ended::Answered(part, original) => {
                str::from_utf8(&original.as_ref().unwrap_or(part).bytes).ok()
            }
            Ended::Skipped | Ended::Missing(_) => {
                self.compose.legs.get(at).map(|leg| &*leg.default)
            }
        }
    }

    /// The whole answer, and whether something is missing in it.
    fn page(&self, buffers: &Buffers) -> Result<(Response<Answer>, bool), Failure> {
        let parts: Vec<_> = self.parts.iter().map(part_of).collect();
        if let Some(Part::Missing(Missing { status, reason })) = parts.first()
            && parts.iter().all(|part| matches!(part, Part::Missing(_)))
        {
            let status = if status.is_server_error() { *status } else { StatusCode::BAD_GATEWAY };
            return Err(Failure::new(status, reason, "no service has answered"));
        }
        let unchanged = |unchanged: Unchanged| unchanged.of_answer();
        let page = page(self.compose, &parts).map_err(|_| unchanged(Unchanged::Json))?;
        let caching = self.caching.take();
        let whole = buffers.hold(page.text.into_bytes());
        let whole =
            whole.and_then(|whole| if caching.is_packed { gzipped(whole) } else { Ok(whole) });
        let whole = whole.map_err(|unread| unchanged(Unchanged::Unread(unread)))?;
        let mut response = Response::new(Bytes::from(whole));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        caching.write(headers);
        let is_partial = !page.missing.is_empty();
        if is_partial {
            headers.insert(PARTIAL, value(page.missing.join(", ")));
        }
        Ok((Answer::here(response), is_partial))
    }
}
