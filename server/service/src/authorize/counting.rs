//! Has the client any quota left? Asked of a request that may go on, in the same call.
//!
//! All limits of its route are charged, or none: a request that is denied has spent nothing.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{Asked, Charged, Denied, Identity, Kind, NOTHING_SHOWN, Verdict};
use tollgate_core::decision::{Code, Decision};
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::limit::{HeaderStyle, NAMED_DOMAIN, headers as names};
use tollgate_core::time::{Monotonic, Now};
use tollgate_proto::ratelimit::each_header;

use crate::decide::{Active, Decider, Terms};

/// Headers of an answer: what is left, and when to come back.
pub(crate) type Headers = Vec<(&'static str, String)>;

/// How clients are told of their limits: the field's old way, and the one that is to be the standard.
const STYLES: [HeaderStyle; 2] = [HeaderStyle::XRateLimitEpoch, HeaderStyle::Draft11];

/// Headers that both styles have at most.
const HEADERS_MAX: usize = 6;

/// What limits say of a request.
pub(super) struct Counted {
    pub(super) headers: Headers,
    pub(super) denied: Option<Denied>,
    /// How long until one that has nothing left is as new.
    spent_for: Option<Duration>,
}

/// Limits with the values that one request has for what they count by.
pub struct Met<'a> {
    limits: &'a [Charged],
    /// Those of each limit, one after the other.
    values: Vec<Cow<'a, str>>,
}

impl<'a> Met<'a> {
    /// What `asked`, of this identity on this route, has for `limits`.
    pub fn new(
        limits: &'a [Charged],
        asked: &Asked<'a>,
        identity: &'a Identity,
        route: &'a str,
    ) -> Self {
        let mut values = Vec::with_capacity(limits.iter().map(|limit| limit.by.len()).sum());
        limits.iter().for_each(|limit| values.extend(limit.values(asked, identity, route)));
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

    /// A descriptor for each limit, with the numbers that `identity` has; `entries` are [`Met::entries`].
    pub fn descriptors<'e>(
        &self,
        entries: &'e [Entry<'e>],
        identity: &Identity,
        charge: Option<Charge>,
    ) -> Vec<Descriptor<'e>> {
        let mut rest = entries;
        let descriptor = |limit: &Charged| {
            // Its name stands before its values.
            let (entries, others) = rest.split_at((1 + limit.by.len()).min(rest.len()));
            rest = others;
            Descriptor { entries, limit_override: limit.numbers(identity), charge }
        };
        self.limits.iter().map(descriptor).collect()
    }
}

/// The limits that one request meets on its way.
pub(super) struct Limits<'a> {
    pub(super) decider: &'a Decider,
    pub(super) active: &'a Active,
    /// Whose route judges the request, if that is an earlier configuration's.
    pub(super) earlier: Option<&'a Active>,
    pub(super) asked: &'a Asked<'a>,
    pub(super) deadline: Option<Monotonic>,
}

impl Limits<'_> {
    /// What those say that hold before anybody is known. Nothing, if there are none.
    pub(super) async fn before(&self) -> Option<Counted> {
        let authorization = &self.active.authorization;
        let (before, failed) = (&authorization.before, &authorization.failed);
        if !before.is_empty() {
            let counted = self.charge(before, &Identity::default(), "", None).await;
            if counted.denied.is_some() {
                return Some(counted);
            }
        }
        if failed.is_empty() {
            return None;
        }
        // Whoever has guessed too often is not listened to, also if it guesses right now.
        let look = Some(Charge::Hits(0));
        let counted = self.charge(failed, &Identity::default(), "", look).await;
        let Some(wait) = counted.spent_for else { return Some(counted) };
        let mut headers = counted.headers;
        headers.push((names::RETRY_AFTER, wait.as_secs().saturating_add(1).to_string()));
        let denied = Some(Denied::new(Kind::Limited, "failed_before"));
        Some(Counted { headers, denied, ..counted })
    }

    /// The verdict after all limits of its route were charged, or none.
    pub(super) async fn after<'v>(&self, verdict: Verdict<'v>) -> (Verdict<'v>, Headers) {
        let allowed = match &verdict.outcome {
            Ok(allowed) if !allowed.limits().is_empty() => allowed,
            Ok(_) => return (verdict, Headers::new()),
            Err(denied) => {
                let failed = &self.active.authorization.failed;
                let is_failed =
                    denied.kind == Kind::Unauthenticated && denied.reason != NOTHING_SHOWN;
                if is_failed && !failed.is_empty() {
                    self.charge(failed, &Identity::default(), "", None).await;
                }
                return (verdict, Headers::new());
            }
        };
        let route = verdict.route.map_or("", |route| &**route);
        let identity = Arc::clone(allowed.identity());
        let counted = match self.earlier {
            None => self.charge(allowed.limits(), &identity, route, None).await,
            Some(earlier) => {
                // In a place of its own: hardly any request has one.
                Box::pin(self.charge_earlier(earlier, allowed.limits(), &identity, route)).await
            }
        };
        match counted.denied {
            Some(denied) if denied.kind == Kind::Unavailable && allowed.passes_uncounted() => {
                (verdict, vec![(names::DEGRADED, "1".to_owned())])
            }
            Some(denied) => (Verdict { outcome: Err(denied), ..verdict }, counted.headers),
            None => (verdict, counted.headers),
        }
    }

    /// Charges limits of an earlier configuration's route as they are now, so that there is one count whoever
    /// judges. Those that are gone are charged as they were, and first: what a denial by the others leaves spent
    /// of them, nobody misses.
    async fn charge_earlier(
        &self,
        earlier: &Active,
        limits: &[Charged],
        identity: &Identity,
        route: &str,
    ) -> Counted {
        let (mut now, mut gone) = (Vec::new(), Vec::new());
        for limit in limits {
            match self.active.authorization.limit(&limit.name, route) {
                Some(newest) => now.push(newest.clone()),
                None => gone.push(limit.clone()),
            }
        }
        if !gone.is_empty() {
            let Self { decider, asked, deadline, .. } = *self;
            let limits = Limits { decider, active: earlier, earlier: None, asked, deadline };
            let counted = limits.charge(&gone, identity, route, None).await;
            if now.is_empty() || counted.denied.is_some() {
                return counted;
            }
        }
        self.charge(&now, identity, route, None).await
    }

    /// Charges limits, or only looks at them if `charge` says zero hits.
    async fn charge(
        &self,
        limits: &[Charged],
        identity: &Identity,
        route: &str,
        charge: Option<Charge>,
    ) -> Counted {
        let met = Met::new(limits, self.asked, identity, route);
        let entries = met.entries();
        let descriptors = met.descriptors(&entries, identity, charge);
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let terms = Terms { deadline: self.deadline, once: None };
        match self.decider.check(self.active, &request, terms).await {
            Ok(checked) => {
                let is_over = checked.decision.overall == Code::OverLimit;
                let denied = is_over.then(|| Denied::new(Kind::Limited, "limit"));
                let spent = checked.decision.statuses.iter().filter(|one| one.remaining == 0);
                let spent_for = spent.filter_map(|one| Some(one.current?.reset_after)).max();
                Counted { headers: headers(&checked.decision, checked.now), denied, spent_for }
            }
            Err(error) => {
                let denied = Some(Denied::new(Kind::Unavailable, error.word()));
                Counted { headers: Headers::new(), denied, spent_for: None }
            }
        }
    }
}

fn headers(decision: &Decision<'_>, now: Now) -> Headers {
    let mut headers = Headers::with_capacity(HEADERS_MAX);
    for style in STYLES {
        // Both have names of their own.
        each_header(decision, style, [""; 3], now, |name, value| {
            // Each style says when to come back.
            if !headers.iter().any(|(known, _)| *known == name) {
                headers.push((name, value));
            }
        });
    }
    headers
}
