//! Charges a request's rate limits as part of its authorization.
//!
//! All limits of its route are charged, or none: a request that is denied has spent nothing.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{
    AuthRequest, Denial, DenialKind, Identity, NO_CREDENTIALS, RouteLimit, Verdict,
};
use tollgate_core::decision::{Code, Decision};
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::limit::{HeaderStyle, NAMED_DOMAIN, headers as names};
use tollgate_core::time::{Monotonic, Now};
use tollgate_proto::ratelimit::for_each_header;

use crate::decide::{ActiveConfig, CallOptions, Decider, Tightest};

/// Rate limit response headers.
pub(crate) type Headers = Vec<(&'static str, String)>;

/// The header styles sent to clients: the conventional one and the IETF draft.
const STYLES: [HeaderStyle; 2] = [HeaderStyle::XRateLimitEpoch, HeaderStyle::Draft11];

/// Headers that both styles have at most.
const HEADERS_MAX: usize = 6;

/// The result of charging a request's limits.
pub(super) struct LimitResult {
    pub(super) headers: Headers,
    pub(super) denied: Option<Denial>,
    /// How long until the exhausted limits reset.
    exhausted_for: Option<Duration>,
    /// The counter that mattered most.
    pub(super) tightest: Option<Tightest>,
}

/// A verdict, and what its limits add to it.
pub(super) struct LimitedVerdict<'v> {
    pub(super) verdict: Verdict<'v>,
    pub(super) headers: Headers,
    pub(super) tightest: Option<Tightest>,
}

impl<'v> LimitedVerdict<'v> {
    /// A verdict that no limit has a part in.
    pub(super) const fn unlimited(verdict: Verdict<'v>, headers: Headers) -> Self {
        Self { verdict, headers, tightest: None }
    }
}

/// Limits paired with one request's values for their keys.
pub struct MatchedLimits<'a> {
    limits: &'a [RouteLimit],
    /// Those of each limit, one after the other.
    values: Vec<Cow<'a, str>>,
}

impl<'a> MatchedLimits<'a> {
    /// Collects the values for `limits` from the request, identity and route.
    pub fn new(
        limits: &'a [RouteLimit],
        request: &AuthRequest<'a>,
        identity: &'a Identity,
        route: &'a str,
    ) -> Self {
        let mut values = Vec::with_capacity(limits.iter().map(|limit| limit.by.len()).sum());
        limits.iter().for_each(|limit| values.extend(limit.values(request, identity, route)));
        Self { limits, values }
    }

    /// The entries of the limits' descriptors, one after the other.
    pub fn entries(&self) -> Vec<Entry<'_>> {
        let mut entries = Vec::with_capacity(self.limits.len() + self.values.len());
        let mut rest = &*self.values;
        for limit in self.limits {
            let (values, others) = rest.split_at(limit.by.len().min(rest.len()));
            entries.extend(limit.entries(values));
            rest = others;
        }
        entries
    }

    /// A descriptor for each limit, with the quota that `identity` has; `entries` are
    /// [`MatchedLimits::entries`].
    pub fn descriptors<'e>(
        &self,
        entries: &'e [Entry<'e>],
        identity: &Identity,
        charge: Option<Charge>,
    ) -> Vec<Descriptor<'e>> {
        let mut rest = entries;
        let descriptor = |limit: &RouteLimit| {
            // Its name stands before its values.
            let (entries, others) = rest.split_at((1 + limit.by.len()).min(rest.len()));
            rest = others;
            Descriptor { entries, limit_override: limit.override_for(identity), charge }
        };
        self.limits.iter().map(descriptor).collect()
    }
}

/// The limits that apply to one request.
pub(super) struct RequestLimits<'a> {
    pub(super) decider: &'a Decider,
    pub(super) active: &'a ActiveConfig,
    /// The previous configuration whose route evaluates the request, if any.
    pub(super) previous: Option<&'a ActiveConfig>,
    pub(super) request: &'a AuthRequest<'a>,
    pub(super) deadline: Option<Monotonic>,
}

impl RequestLimits<'_> {
    /// Charges the limits that apply before authentication; `None` if there are none.
    pub(super) async fn before_auth(&self) -> Option<LimitResult> {
        let authorization = &self.active.authorization;
        let (before, failed) = (&authorization.before, &authorization.failed);
        if !before.is_empty() {
            let result = self.charge(before, &Identity::default(), "", None).await;
            if result.denied.is_some() {
                return Some(result);
            }
        }
        if failed.is_empty() {
            return None;
        }
        // After too many failures, even a correct credential is refused.
        let peek = Some(Charge::Hits(0));
        let result = self.charge(failed, &Identity::default(), "", peek).await;
        let Some(wait) = result.exhausted_for else { return Some(result) };
        let mut headers = result.headers;
        headers.push((names::RETRY_AFTER, wait.as_secs().saturating_add(1).to_string()));
        // Error: Failed authentications have exhausted a limit in `authorization.failed_limits`.
        // Valid credentials are rejected too.
        let denied = Some(Denial::new(DenialKind::Limited, "failed_before"));
        Some(LimitResult { headers, denied, ..result })
    }

    /// The verdict after all limits of its route were charged, or none.
    pub(super) async fn after_auth<'v>(&self, verdict: Verdict<'v>) -> LimitedVerdict<'v> {
        let allowed = match &verdict.outcome {
            Ok(allowed) if !allowed.limits().is_empty() => allowed,
            Ok(_) => return LimitedVerdict::unlimited(verdict, Headers::new()),
            Err(denied) => {
                let failed = &self.active.authorization.failed;
                let is_failed =
                    denied.kind == DenialKind::Unauthenticated && denied.reason != NO_CREDENTIALS;
                if is_failed && !failed.is_empty() {
                    self.charge(failed, &Identity::default(), "", None).await;
                }
                return LimitedVerdict::unlimited(verdict, Headers::new());
            }
        };
        let route = verdict.route.map_or("", |route| &**route);
        let identity = Arc::clone(allowed.identity());
        let result = match self.previous {
            None => self.charge(allowed.limits(), &identity, route, None).await,
            Some(previous) => {
                // Boxed, because few requests take this path.
                Box::pin(self.charge_previous(previous, allowed.limits(), &identity, route)).await
            }
        };
        let LimitResult { headers, denied, tightest, .. } = result;
        match denied {
            Some(denied) if denied.kind == DenialKind::Unavailable && allowed.fails_open() => {
                LimitedVerdict::unlimited(verdict, vec![(names::DEGRADED, "1".to_owned())])
            }
            Some(denied) => {
                let verdict = Verdict { outcome: Err(denied), ..verdict };
                LimitedVerdict { verdict, headers, tightest }
            }
            None => LimitedVerdict { verdict, headers, tightest },
        }
    }

    /// Charges a previous route's limits by their current definitions, so all versions share one
    /// counter. Removed limits are charged first, as they were: hits spent there before a later
    /// denial do not matter.
    async fn charge_previous(
        &self,
        previous: &ActiveConfig,
        limits: &[RouteLimit],
        identity: &Identity,
        route: &str,
    ) -> LimitResult {
        let (mut current, mut removed) = (Vec::new(), Vec::new());
        for limit in limits {
            match self.active.authorization.limit(&limit.name, route) {
                Some(newest) => current.push(newest.clone()),
                None => removed.push(limit.clone()),
            }
        }
        if !removed.is_empty() {
            let Self { decider, request, deadline, .. } = *self;
            let limits =
                RequestLimits { decider, active: previous, previous: None, request, deadline };
            let result = limits.charge(&removed, identity, route, None).await;
            if current.is_empty() || result.denied.is_some() {
                // Its limit's id means another limit in the active configuration.
                return LimitResult { tightest: None, ..result };
            }
        }
        self.charge(&current, identity, route, None).await
    }

    /// Charges limits, or only looks at them if `charge` says zero hits.
    async fn charge(
        &self,
        limits: &[RouteLimit],
        identity: &Identity,
        route: &str,
        charge: Option<Charge>,
    ) -> LimitResult {
        let matched = MatchedLimits::new(limits, self.request, identity, route);
        let entries = matched.entries();
        let descriptors = matched.descriptors(&entries, identity, charge);
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let options = CallOptions { deadline: self.deadline, ..CallOptions::default() };
        match self.decider.check(self.active, &request, options).await {
            Ok(checked) => {
                let is_over = checked.decision.overall == Code::OverLimit;
                // Error: A limit of the route or of `authorization.limits` is exhausted.
                // `tollgate explain` names it, and `tollgate counters reset` clears its counter.
                let denied = is_over.then(|| Denial::new(DenialKind::Limited, "limit"));
                let spent = checked.decision.statuses.iter().filter(|one| one.remaining == 0);
                let exhausted_for = spent.filter_map(|one| Some(one.current?.reset_after)).max();
                LimitResult {
                    headers: headers(&checked.decision, checked.now),
                    denied,
                    exhausted_for,
                    tightest: Tightest::find(&checked.plan, &checked.outcomes),
                }
            }
            Err(error) => {
                let denied = Some(Denial::new(DenialKind::Unavailable, error.reason()));
                LimitResult { headers: Headers::new(), denied, exhausted_for: None, tightest: None }
            }
        }
    }
}

fn headers(decision: &Decision<'_>, now: Now) -> Headers {
    let mut headers = Headers::with_capacity(HEADERS_MAX);
    for style in STYLES {
        // Both have names of their own.
        for_each_header(decision, style, [""; 3], now, |name, value| {
            // Both styles emit `Retry-After`.
            if !headers.iter().any(|(existing, _)| *existing == name) {
                headers.push((name, value));
            }
        });
    }
    headers
}
