//! Combines the decisions on a request's sets of limits into its denial and its headers.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use smallvec::SmallVec;
use tollgate_auth::{CustomResponse, Denial, DenialKind, RouteLimit, reasons};
use tollgate_core::decision::{Code, Decision, Status};
use tollgate_core::limit::{HeaderStyle, Overflow, headers as names};
use tollgate_core::time::Wall;
use tollgate_proto::limit_headers::{self, DEFAULT_NAMES, LimitState, Retry};
use tollgate_proto::v1;

use super::queue::Place;
use crate::decide::{DecideError, Receipt, Tightest};
use crate::holds::Ticket;

/// Rate limit response headers.
pub(crate) type Headers = Vec<(&'static str, String)>;

/// The value of `Retry-After`.
pub(super) fn retry_after(headers: &Headers) -> Option<&str> {
    headers.iter().find(|(name, _)| *name == names::RETRY_AFTER).map(|(_, value)| &**value)
}

/// The header styles sent to clients: the conventional one and the IETF draft.
const STYLES: [HeaderStyle; 2] = [HeaderStyle::XRateLimitEpoch, HeaderStyle::Draft11];

/// Headers of both styles and of a denial.
const HEADERS_MAX: usize = 7;

/// The combined result of the limits that a request has met so far.
#[derive(Default)]
pub(super) struct LimitResult<'a> {
    pub(super) denied: Option<LimitDenial>,
    /// How long an allowed request must wait.
    pub(super) delay: Duration,
    /// Present if it waits in this process.
    pub(super) place: Option<Box<Place>>,
    /// Refunds the billed hits of an allowed request.
    pub(super) receipt: Option<Receipt>,
    /// The holds of an allowed request.
    pub(super) ticket: Option<Box<Ticket>>,
    /// The response of a route that shows the caller's quotas.
    pub(super) quotas: Option<Box<str>>,
    /// The counter that mattered most.
    pub(super) tightest: Option<Tightest>,
    /// The limits that the client must obey.
    pub(super) states: SmallVec<LimitState<'a>, 3>,
    /// All limits that counted, if the caller gets them.
    pub(super) statuses: Vec<v1::LimitStatus>,
    /// The [marks](super::counted) of the limits that counted the request.
    pub(super) counted: String,
    /// Time until each of them has a hit left.
    pub(super) wait: Duration,
    /// The time of the latest charge.
    pub(super) now: Wall,
    /// The route's limits could not be charged, and it allows such requests.
    pub(super) is_degraded: bool,
}

/// Why limits deny a request.
pub(super) enum LimitDenial {
    /// A limit is exhausted; it may have a response of its own.
    Over(Retry, Option<Arc<CustomResponse>>),
    /// One of the limits on failed authentications is exhausted.
    FailedBefore(Retry, Option<Arc<CustomResponse>>),
    /// The address is blocked, or a limit cannot count the request.
    Refused(Box<Denial>),
    /// The limits could not be charged.
    Unavailable(DecideError),
}

impl LimitDenial {
    /// The denial that is sent with these headers, whose wait its message can name.
    pub(super) fn into_response(mut self, headers: &Headers) -> Denial {
        if let Self::Over(_, Some(response)) | Self::FailedBefore(_, Some(response)) = &mut self
            && response.names_retry_after
        {
            *response = Arc::new(response.with_retry_after(retry_after(headers)));
        }
        self.to_denial()
    }

    pub(super) fn to_denial(&self) -> Denial {
        let with = |reason, response: &Option<_>| Denial {
            response: response.clone(),
            ..Denial::new(reason)
        };
        match self {
            Self::Over(_, response) => with(reasons::LIMIT, response),
            Self::FailedBefore(_, response) => with(reasons::FAILED_BEFORE, response),
            Self::Refused(denial) => (**denial).clone(),
            Self::Unavailable(error) => {
                Denial::with_kind(DenialKind::Unavailable, error.error_code())
            }
        }
    }
}

impl<'a> LimitResult<'a> {
    /// The response headers.
    pub(super) fn headers(&self) -> Headers {
        if self.is_degraded {
            return vec![(names::DEGRADED, "1".to_owned())];
        }
        if self.states.is_empty() && self.denied.is_none() {
            return Headers::new();
        }
        let mut headers = Headers::with_capacity(HEADERS_MAX);
        let mut add = |name, value| headers.push((name, value));
        for style in STYLES {
            limit_headers::write(&self.states, style, DEFAULT_NAMES, self.now, &mut add);
        }
        if let Some(LimitDenial::Over(retry, _) | LimitDenial::FailedBefore(retry, _)) = self.denied
        {
            retry.max(Retry::After(self.wait)).write(add);
        }
        headers
    }

    /// Adds the decision on one set of limits, each with its name.
    pub(super) fn add<'l>(
        &mut self,
        limits: impl Iterator<Item = (&'a str, &'l RouteLimit)>,
        decision: &Decision<'_>,
        denial: fn(Retry, Option<Arc<CustomResponse>>) -> LimitDenial,
    ) {
        let (is_first, mut first_over) = (self.states.is_empty(), None);
        let mut first_held = None;
        for (at, ((name, limit), status)) in limits.zip(&decision.statuses).enumerate() {
            let is_spare = limit.overflow.is_paired() && is_spare(limit.overflow, at, decision);
            if status.code == Code::OverLimit && status.is_held {
                // Clients must retry such a denial, so it cannot have another status.
                let is_usual =
                    |it: &&Arc<CustomResponse>| it.status == StatusCode::TOO_MANY_REQUESTS;
                first_held = first_held.or(limit.response.as_ref().filter(is_usual));
            } else if status.code == Code::OverLimit {
                // The second limit of a pair has the last word, if it has a response.
                let is_last = limit.overflow == Overflow::Second && limit.response.is_some();
                first_over.take_if(|(first, _)| is_last && *first + 1 == at);
                first_over = first_over.or(Some((at, &limit.response)));
            } else if let Some(current) =
                status.current.filter(|_| status.is_exhausted() && !is_spare)
            {
                self.wait = self.wait.max(current.quota.wait_for(1, current.reset_after));
            }
            let Some(state) = LimitState::new(0, status).filter(|_| !limit.is_shadow) else {
                continue;
            };
            if !is_first {
                // A limit that is in two sets shows its later state.
                self.states.retain(|earlier| earlier.name != name);
            }
            self.states.push(LimitState { name, is_spare, ..state });
        }
        let response = || first_over.map_or(first_held, |(_, it)| it.as_ref()).cloned();
        self.denied = Retry::for_decision(decision).map(|retry| denial(retry, response()));
    }

    /// Adds the statuses of one set of limits. A limit that is in two sets shows its later state.
    #[inline(never)]
    pub(super) fn add_statuses<'l>(
        &mut self,
        limits: impl Iterator<Item = &'l RouteLimit>,
        decision: &Decision<'_>,
    ) {
        for (limit, status) in limits.zip(&decision.statuses).filter(|it| it.1.current.is_some()) {
            self.statuses.retain(|it| it.limit.as_ref().is_some_and(|it| it.name != *limit.name));
            self.statuses.push(v1::status(status, &limit.name));
        }
    }

    /// Keeps an earlier shadow limit that is over, unless this one is over too.
    pub(super) fn add_tightest(&mut self, tightest: Option<Tightest>) {
        let is_over =
            |one: Option<Tightest>| one.is_some_and(|it| it.outcome.retry_after.is_some());
        if self.denied.is_some() || is_over(tightest) || !is_over(self.tightest) {
            self.tightest = tightest;
        }
    }
}

/// Whether the other limit of its pair describes the next request: the first one while it has hits,
/// else the second. If both are empty, it is the one that resets first.
#[cold]
fn is_spare(role: Overflow, at: usize, decision: &Decision<'_>) -> bool {
    let start = if role == Overflow::First { at } else { at.wrapping_sub(1) };
    let Some([first, second, ..]) = decision.statuses.get(start..) else { return false };
    let reset = |status: &Status<'_>| {
        let refills = status.current.filter(|it| it.quota.length().is_some() && it.quota.limit > 0);
        refills.map_or(Duration::MAX, |current| current.reset_after)
    };
    let shows_first = first.available > 0 || second.available == 0 && reset(first) <= reset(second);
    shows_first != (role == Overflow::First)
}
