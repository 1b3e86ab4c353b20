//! Lets the offline evaluator make assumptions about a request, and see what its limits counted.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_auth::{
    Assumptions, AuthRequest, Cost, Estimate, HoldSettings, LimitInput, RouteLimit,
};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::{Overflow, Quota};
use tollgate_core::plan::Item;

use super::limit_result::LimitResult;
use super::limits::{LimitUse, RequestLimits};
use super::logged_limits;
use super::matched_limits::MatchedLimits;
use super::route_version::RouteVersion;
use super::step::{Asker, Step};
use super::{AuthzResult, AuthzService};
use crate::call_info::CallInfo;
use crate::decide::CheckResult;
use crate::snapshot::ActiveConfig;

/// Accompanies one decision.
#[derive(Default)]
pub struct Probe<'a> {
    assumed: Assumptions,
    /// The field `limits` of the request's line in Tollgate's own log.
    logged_limits: &'a str,
    /// Whether the request has waited for a slot, and so has passed the earlier limits.
    is_retry: bool,
    findings: Mutex<Findings>,
}

/// The results of a request's limits.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The counters that the request met, in order.
    pub counted: Vec<CountedLimit>,
    /// The limits that need something which the request's log lacks.
    pub unevaluated: Vec<UnevaluatedLimit>,
}

/// A counter that a request met.
#[derive(Clone, Debug)]
pub struct CountedLimit {
    /// The limit's name.
    pub name: Arc<str>,
    /// The counter's key.
    pub key: Key,
    /// The counter's values, such as `client=acme`.
    pub values: String,
    /// The quota that applied.
    pub quota: Quota,
    /// The hits that had to be left for the request to pass, under a quota that has them.
    pub needed: u64,
    /// The hits that it spends or holds, unless it is denied.
    pub cost: u64,
    /// The fixed cost that it did spend.
    pub spent: u64,
    /// The hits that are left.
    pub remaining: u64,
    /// Whether the limit was exceeded.
    pub is_over: bool,
    /// Whether it denies nothing.
    pub is_shadow: bool,
    /// The longest time for which it queues a request.
    pub wait: Duration,
    /// Present if the cost is known only from the response.
    pub price: Option<Box<(Arc<HoldSettings>, Estimate)>>,
}

/// A limit that a logged request cannot evaluate.
#[derive(Clone, Debug)]
pub struct UnevaluatedLimit {
    /// The limit's name.
    pub name: Arc<str>,
    /// The values that the log lacks, as a plural noun.
    pub missing: &'static str,
    /// Whether it has counted the values and the cost that were logged for it. Otherwise it was
    /// left out.
    pub uses_logged: bool,
}

impl AuthzService {
    /// Decides like [`Self::check_with`], but delays no denial.
    pub async fn check_probed<R>(
        &self,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
        probe: &Probe<'_>,
        respond: impl FnOnce(AuthzResult<'_>) -> R,
    ) -> R {
        let (call, asker) = (CallInfo::default(), Some(Asker::Offline(probe)));
        self.evaluate(active, &RouteVersion::Newest, request, call, asker, respond).await.0
    }
}

impl<'a> RequestLimits<'a> {
    /// Charges the limits of a set that can be evaluated.
    pub(super) async fn charge_probed(
        &self,
        probe: &Probe<'_>,
        all: LimitUse<'a, '_>,
        result: &mut LimitResult<'a>,
    ) {
        if probe.is_retry && all.step != Step::Route {
            return;
        }
        let limits = probe.adapt(all);
        self.charge(LimitUse { limits: &limits, ..all }, all.limits, result).await;
    }
}

impl<'a> Probe<'a> {
    /// A probe for a request's first try, or for one after a wait.
    pub fn new(assumed: Assumptions, logged_limits: &'a str, is_retry: bool) -> Self {
        Self { assumed, logged_limits, is_retry, findings: Mutex::default() }
    }

    /// The results of the decision's limits.
    pub fn into_findings(self) -> Findings {
        self.findings.into_inner()
    }

    pub(super) const fn assumed(&self) -> &Assumptions {
        &self.assumed
    }

    /// Replaces the limits that a logged request cannot evaluate, or leaves them out.
    fn adapt<'l>(&self, all: LimitUse<'l, '_>) -> Cow<'l, [RouteLimit]> {
        let Some(logged) = &self.assumed.logged else { return Cow::Borrowed(all.limits) };
        let missing = |limit| logged.missing_for_limit(limit, all.identity);
        if all.limits.iter().all(|limit| missing(limit).is_none()) {
            return Cow::Borrowed(all.limits);
        }
        let mut adapted = Vec::with_capacity(all.limits.len());
        // The second limit of a pair has the first one's values and cost.
        let mut first = "";
        for limit in all.limits {
            if limit.overflow != Overflow::Second {
                first = &limit.name;
            }
            let Some(missing) = missing(limit) else {
                adapted.push(limit.clone());
                continue;
            };
            let is_usable = logged.has_duration || limit.hold.is_none();
            let report = logged_limits::find(self.logged_limits, first).filter(|_| is_usable);
            let replaced = report.and_then(|report| report.apply_to(limit));
            let name = Arc::clone(&limit.name);
            let unevaluated = UnevaluatedLimit { name, missing, uses_logged: replaced.is_some() };
            self.findings.lock().unevaluated.push(unevaluated);
            adapted.extend(replaced);
        }
        Cow::Owned(adapted)
    }

    /// Records the counters of one set of limits.
    #[cold]
    pub(super) fn record(
        &self,
        step: Step,
        matched: &MatchedLimits<'_>,
        checked: &CheckResult<'_>,
        input: &LimitInput<'_>,
    ) {
        let CheckResult { plan, decision, outcomes, .. } = checked;
        let is_charged = decision.overall == Code::Ok;
        let all = matched.applied.iter().zip(&plan.items).zip(&decision.statuses);
        for ((applied, item), status) in all {
            let Item::Counted(range) = item else { continue };
            let found = plan.operations.get(range.start).zip(outcomes.get(range.start));
            let Some((operation, outcome)) = found else { continue };
            let limit = applied.limit;
            let hits = if let Charge::Hits(hits) = operation.charge { hits } else { 0 };
            let cost = if limit.overflow == Overflow::Second { hits } else { applied.cost };
            let (needed, cost) = match step {
                Step::FailedPeek => (1, 0),
                Step::FailedCharge => (0, cost),
                // An estimate is cut down to the quota, and grows again with a larger one.
                _ => match (&limit.cost, limit.response_cost()) {
                    (Cost::Fixed(reserve), Some(_)) => (cost.max(*reserve), cost),
                    _ => (cost, cost),
                },
            };
            let mut values = String::new();
            for entry in operation.label.entries.iter().skip(1) {
                values.extend([
                    if values.is_empty() { "" } else { " " },
                    entry.key,
                    "=",
                    entry.value,
                ]);
            }
            let is_spent = is_charged && !outcome.over && limit.hold.is_none();
            let is_shadow = limit.is_shadow || status.shadow || decision.shadowed;
            self.findings.lock().counted.push(CountedLimit {
                name: Arc::clone(&limit.name),
                key: operation.key,
                values,
                quota: operation.quota,
                needed,
                cost,
                spent: if is_spent { hits } else { 0 },
                remaining: status.available,
                is_over: step != Step::FailedCharge
                    && (status.code == Code::OverLimit || is_shadow && outcome.over),
                is_shadow,
                wait: limit.wait,
                price: limit.hold.clone().zip(limit.estimate(cost, input)).map(Box::new),
            });
        }
    }
}
