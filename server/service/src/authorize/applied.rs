//! Says how a request's limits applied: their values, conditions and costs.
//!
//! The limits are evaluated again for this, which gives the same result. So a decision that nobody
//! looks at carries nothing.

use std::fmt;

use tollgate_auth::{AuthRequest, AuthVerdict, Identity, LimitInput, RouteLimit, Uncounted};
use tollgate_core::limit::Overflow;
use tollgate_core::time::Wall;

use crate::snapshot::Authorization;

/// How one limit applied to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitReport {
    /// The limit's name.
    pub limit: String,
    /// The keys and values of the request's counter.
    pub values: Vec<(String, String)>,
    /// The request's cost, or why it was not counted.
    pub cost: Result<u64, Uncounted>,
    /// Whether the request was counted because a `when` failed.
    pub has_failing_condition: bool,
    /// Whether the cost is only held until the request ends: slots, or an estimate.
    pub is_held: bool,
    /// Whether the limit pays only what the one before it has no room for.
    pub takes_excess: bool,
}

impl LimitReport {
    /// The reports for the limits before authentication, and for the route's if the request got as
    /// far as those.
    pub fn all(
        authorization: &Authorization,
        request: &AuthRequest<'_>,
        verdict: &AuthVerdict<'_>,
        now: Wall,
    ) -> Vec<Self> {
        if authorization.blocks.for_address(request.source, now).is_some() {
            return Vec::new();
        }
        let nobody = Identity::default();
        let early = LimitInput { request, identity: &nobody, route: "", now };
        let mut all: Vec<_> = authorization.before.iter().map(|it| Self::new(it, &early)).collect();
        if let (Some(route), Some(identity)) = (verdict.route, &verdict.identity) {
            let input = LimitInput { identity, route, ..early };
            all.extend(verdict.limits.iter().map(|limit| Self::new(limit, &input)));
        }
        all
    }

    /// All reports in one line; `None` if the request's caller and route say as much.
    pub(super) fn summary(
        authorization: &Authorization,
        request: &AuthRequest<'_>,
        verdict: &AuthVerdict<'_>,
        now: Wall,
    ) -> Option<String> {
        if authorization.before.iter().chain(&*verdict.limits).all(RouteLimit::is_plain) {
            return None;
        }
        let all = Self::all(authorization, request, verdict, now);
        Some(all.iter().map(Self::to_string).collect::<Vec<_>>().join("; "))
    }

    fn new(limit: &RouteLimit, input: &LimitInput<'_>) -> Self {
        let mut values = Vec::new();
        let cost = limit.evaluate(input, &mut values);
        let has_failing_condition = cost.is_ok() && limit.has_failing_condition(input);
        let values = limit.by.iter().zip(values).map(|((key, _), it)| (key.to_string(), it.into()));
        Self {
            limit: limit.name.to_string(),
            values: values.collect(),
            cost,
            has_failing_condition,
            is_held: limit.hold.is_some(),
            takes_excess: limit.overflow == Overflow::Second,
        }
    }
}

/// `export client=acme cost=10`, `per-ip skipped=exempt` or `tenant rejected=missing_value`.
impl fmt::Display for LimitReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.limit)?;
        for (key, value) in &self.values {
            // A client's value must not read as further keys.
            if value.is_empty() || value.contains([' ', ';', '=', '"']) {
                write!(f, " {key}={value:?}")?;
            } else {
                write!(f, " {key}={value}")?;
            }
        }
        if self.has_failing_condition {
            f.write_str(" when=failed")?;
        }
        match &self.cost {
            Ok(_) if self.takes_excess => f.write_str(" cost=excess"),
            Ok(hits) if self.is_held => write!(f, " held={hits}"),
            Ok(1) => Ok(()),
            Ok(cost) => write!(f, " cost={cost}"),
            Err(Uncounted::Skipped(setting)) => write!(f, " skipped={setting}"),
            Err(Uncounted::Refused(denial)) => write!(f, " rejected={}", denial.reason),
        }
    }
}
