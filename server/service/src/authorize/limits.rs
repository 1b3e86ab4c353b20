//! Charges a request's rate limits as part of its authorization, or previews them for `explain`.
//!
//! There are three sets: the limits before authentication, those on failed authentications, and
//! those of the route. A set is charged whole or not at all, and all three deny by the same code.

use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::reasons;
use tollgate_auth::{
    AuthRequest, AuthVerdict, Denial, DenialKind, Identity, LimitInput, ROUTE_KEY, RouteLimit,
    SCREENED_KEY,
};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::Request;
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_core::time::{Monotonic, Wall};
use tollgate_nodes::tag_codec;
use tollgate_runtime::boxed::out_of_line;

use super::context_keys::{BILL_KEY, MAY_WAIT_KEY, REFUNDS_KEY};
use super::counted::{self, Marks};
use super::limit_result::{LimitDenial, LimitResult};
use super::matched_limits::{AppliedLimit, MatchedLimits};
use super::own_quotas;
use super::preview::PreviewLog;
use super::queue::{Place, Queue};
use super::step::{Asker, Step};
use crate::backlog::BillGuard;
use crate::decide::{CallOptions, CheckResult, DecideError, Decider, Receipt, Tightest};
use crate::snapshot::{ActiveConfig, Authorization};

/// The limits that apply to one request.
#[derive(Clone, Copy)]
pub(super) struct RequestLimits<'a> {
    pub(super) decider: &'a Decider,
    pub(super) active: &'a ActiveConfig,
    /// The previous configuration whose route evaluates the request, if any.
    pub(super) previous: Option<&'a Authorization>,
    pub(super) request: &'a AuthRequest<'a>,
    pub(super) deadline: Option<Monotonic>,
    /// When the request arrived.
    pub(super) now: Wall,
    /// If present, nothing is spent and the counters are recorded here.
    pub(super) preview: Option<&'a PreviewLog>,
    pub(super) asker: Asker<'a>,
    pub(super) queue: Option<&'a Queue>,
}

/// One set of limits, and what a request does to it.
#[derive(Clone, Copy)]
pub(super) struct LimitUse<'l, 'r> {
    pub(super) limits: &'l [RouteLimit],
    pub(super) identity: &'r Identity,
    pub(super) route: &'r str,
    pub(super) step: Step,
}

impl<'a> RequestLimits<'a> {
    /// The limits of a proxy's request under the newest configuration.
    #[inline]
    pub(super) fn new(
        decider: &'a Decider,
        active: &'a ActiveConfig,
        request: &'a AuthRequest<'a>,
        now: Wall,
    ) -> Self {
        let (previous, deadline, preview, queue) = Default::default();
        let asker = Asker::Proxy(None);
        Self { decider, active, previous, request, deadline, now, preview, asker, queue }
    }

    /// Applies the blocks and limits that come before authentication.
    pub(super) async fn before_auth(&self, result: &mut LimitResult<'a>) {
        let authorization = &self.active.authorization;
        if authorization.clients.as_ref().is_some_and(|records| records.is_fenced()) {
            return result.denied = Some(LimitDenial::Unavailable(DecideError::Removed));
        }
        if authorization.blocks.for_address(self.request.source, self.now).is_some() {
            return result.denied =
                Some(LimitDenial::Refused(Denial::new(reasons::BLOCKED).into()));
        }
        if !authorization.before.is_empty() {
            self.charge_anonymous(&authorization.before, Step::BeforeAuth, result).await;
        }
        if !authorization.failed.is_empty() && result.denied.is_none() {
            // After too many failures, even a correct credential is refused.
            let mut failed = LimitResult { wait: result.wait, ..LimitResult::default() };
            self.charge_anonymous(&authorization.failed, Step::FailedPeek, &mut failed).await;
            // These limits do not pace a client that authenticates, so only a denial shows them.
            if failed.denied.is_some() {
                if self.bans_failures() {
                    out_of_line(|| self.ban_failures(&mut failed)).await;
                }
                *result = failed;
            } else if failed.tightest.is_some_and(|it| it.outcome.retry_after.is_some()) {
                result.add_tightest(failed.tightest);
            }
        }
    }

    /// Applies the limits that follow from the verdict.
    pub(super) async fn after_auth(
        &self,
        verdict: &'a AuthVerdict<'_>,
        result: &mut LimitResult<'a>,
    ) {
        let allowed = match &verdict.outcome {
            Ok(allowed) if verdict.limits.is_empty() && !allowed.shows_quotas() => return,
            Ok(allowed) => allowed,
            Err(denied) => {
                *result = LimitResult::default();
                let failed = &self.active.authorization.failed;
                let is_failed = denied.kind == DenialKind::Unauthenticated
                    && denied.reason != reasons::NO_CREDENTIALS.name();
                if is_failed && !failed.is_empty() {
                    self.charge_anonymous(failed, Step::FailedCharge, &mut LimitResult::default())
                        .await;
                }
                return;
            }
        };
        let route = verdict.route.map_or("", |route| &**route);
        let (limits, identity) = (&*verdict.limits, &**allowed.identity());
        let limits = LimitUse { limits, identity, route, step: Step::Route };
        match (self.previous, self.asker) {
            (_, Asker::Offline(it)) => out_of_line(|| self.charge_probed(it, limits, result)).await,
            (None, _) => self.charge(limits, limits.limits, result).await,
            (Some(it), _) => out_of_line(|| self.charge_previous(it, limits, result)).await,
        }
        if let Some(LimitDenial::Unavailable(error)) = result.denied
            && error != DecideError::AgentRefused
            && allowed.fails_open()
        {
            *result = LimitResult { is_degraded: true, ..LimitResult::default() };
        }
        if let Some(place) = result.place.take() {
            out_of_line(|| self.wait(place, result)).await;
        }
        if allowed.shows_quotas() && result.denied.is_none() && self.preview.is_none() {
            let identity = &self.with_stored_tier(identity);
            let input = LimitInput { request: self.request, identity, route, now: self.now };
            let newest = self.previous.map(|_| self.decider.snapshot());
            let active = newest.as_deref().unwrap_or(self.active);
            match out_of_line(|| own_quotas::read(self.decider, active, &input, self.deadline))
                .await
            {
                Ok(json) => result.quotas = Some(json),
                Err(error) => result.denied = Some(LimitDenial::Unavailable(error)),
            }
        }
    }

    /// After a rollback, the newest file knows a renamed tier only by its stored name.
    fn with_stored_tier(&self, identity: &Identity) -> Box<Identity> {
        let mut identity = Box::new(identity.clone());
        if let (Some(previous), Some(tier)) = (self.previous, &mut identity.tier) {
            *tier = previous.renames.tiers.stored(tier).into();
        }
        identity
    }

    /// Charges a previous route's limits, with the current numbers of those that remain.
    async fn charge_previous(
        &self,
        previous: &Authorization,
        all: LimitUse<'a, '_>,
        result: &mut LimitResult<'a>,
    ) {
        let newest = &self.active.authorization;
        let limits: Vec<_> =
            all.limits.iter().map(|it| newest.updated_limit(previous, all.route, it)).collect();
        self.charge(LimitUse { limits: &limits, ..all }, all.limits, result).await;
    }

    pub(super) async fn charge_anonymous(
        &self,
        limits: &'a [RouteLimit],
        step: Step,
        result: &mut LimitResult<'a>,
    ) {
        let identity = &Identity::default();
        let all = LimitUse { limits, identity, route: "", step };
        match self.asker {
            Asker::Offline(probe) => out_of_line(|| self.charge_probed(probe, all, result)).await,
            _ => self.charge(all, limits, result).await,
        }
    }

    /// Decides on one set of limits. `originals` include the same limits, and lend `result` their
    /// names.
    pub(super) async fn charge(
        &self,
        LimitUse { limits, identity, route, step }: LimitUse<'_, '_>,
        originals: &'a [RouteLimit],
        result: &mut LimitResult<'a>,
    ) {
        let input = LimitInput { request: self.request, identity, route, now: self.now };
        let matched = match self.matched(step, limits, &input, &mut result.counted) {
            Ok(matched) if matched.applied.is_empty() => return,
            Ok(matched) => matched,
            Err(denial) => return result.denied = Some(LimitDenial::Refused(denial)),
        };
        let is_peek = step == Step::FailedPeek;
        let entries = matched.entries();
        // A screened request has paid these limits, and still shows them in its headers.
        let has_paid =
            step == Step::BeforeAuth && self.request.context_value(SCREENED_KEY).is_some();
        let descriptors = matched.descriptors(&entries, identity, is_peek || has_paid);
        let applied = || matched.applied.iter().map(|applied| applied.limit);
        let queues = step == Step::Route && applied().any(RouteLimit::books_hits);
        let may_wait = queues && self.request.context_value(MAY_WAIT_KEY).is_some();
        let place = if queues && !may_wait { self.enter_queue(identity) } else { None };
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let mut options = self.options(step, identity, &matched, may_wait, place.as_deref());
        let bill = self.open_bill(step, &matched, &mut options);
        let wants_receipt = options.wants_receipt;
        let Self { decider, active, .. } = *self;
        let mut previewed;
        let checked = match self.preview {
            None if matched.held == 0 => decider.check(active, &request, options).await,
            None => match out_of_line(|| self.admit(identity, &request, &matched, options)).await {
                Ok(admitted) => admitted.map(|(checked, id)| {
                    result.ticket = id.map(|id| matched.ticket(id, &input));
                    checked
                }),
                Err(reason) => return result.withdraw(reason, bill),
            },
            Some(log) => {
                previewed = descriptors.clone();
                out_of_line(|| log.preview(decider, active, &mut previewed, options)).await
            }
        };
        result.take_bill(bill, place, &checked);
        let mut checked = match checked {
            Ok(checked) => checked,
            Err(error) => return result.denied = Some(LimitDenial::Unavailable(error)),
        };
        if is_peek {
            self.judge_peek(&mut checked);
        }
        let denial = if is_peek { LimitDenial::FailedBefore } else { LimitDenial::Over };
        self.preview.inspect(|log| log.record(applied(), &checked, is_peek));
        result.now = checked.now.epoch;
        if may_wait {
            result.delay = result.delay.max(checked.decision.delay());
        }
        // A caller that waits can give up meanwhile, even if it reports no other end.
        if wants_receipt || may_wait && !result.delay.is_zero() {
            result.receipt = self.receipt(&mut checked, matched.held);
        }
        let name = |&AppliedLimit { limit, index, .. }| {
            let same = originals.get(index).filter(|it| std::ptr::eq(*it, limit));
            let original = same.or_else(|| originals.iter().find(|it| it.name == limit.name));
            (original.map_or("", |it| &*it.name), limit)
        };
        result.add(matched.applied.iter().map(name), &checked.decision, denial);
        match self.asker {
            Asker::Code(_) => result.add_statuses(applied(), &checked.decision),
            Asker::Offline(probe) => probe.record(step, &matched, &checked, &input),
            Asker::Proxy(_) => {}
        }
        result.add_tightest(Tightest::find(&checked.plan, &checked.outcomes));
    }

    /// The limits that count the request in this step. A caller of `Authorize` gets their marks.
    #[inline]
    fn matched<'l>(
        &self,
        step: Step,
        limits: &'l [RouteLimit],
        input: &LimitInput<'l>,
        text: &mut String,
    ) -> Result<MatchedLimits<'l>, Box<Denial>> {
        if !matches!((self.asker, step), (Asker::Code(_), Step::BeforeAuth | Step::Route)) {
            return MatchedLimits::new(limits, input);
        }
        let earlier = self.request.context_value(counted::KEY).and_then(counted::decode);
        match MatchedLimits::new(limits, input) {
            Ok(all) => all.deduct(Marks { earlier: earlier.unwrap_or_default(), text }, input),
            // Middleware asks again with a rewritten path, which a named route need not match.
            Err(_)
                if earlier.is_some()
                    && self.request.context_value(ROUTE_KEY).is_some()
                    && limits.iter().any(|it| it.is_for_other_paths(input)) =>
            {
                Err(Box::new(Denial::new(reasons::NO_ROUTE)))
            }
            denied => denied,
        }
    }

    /// Denies the request if a limit on failed authentications is exhausted.
    fn judge_peek(&self, checked: &mut CheckResult<'_>) {
        checked.decision.deny_if_exhausted(self.active.responses.modes);
        if checked.decision.overall == Code::OverLimit
            && self.preview.is_none()
            && !self.bans_failures()
        {
            self.decider.reporter.count_denied_peek(checked, self.active);
        }
    }

    /// Names the bill of the request's fixed costs, and returns it if this process must end it.
    #[inline]
    fn open_bill(
        &self,
        step: Step,
        matched: &MatchedLimits<'_>,
        options: &mut CallOptions,
    ) -> Option<BillGuard> {
        let is_billed = |it: &AppliedLimit<'_>| it.limit.is_billed() && it.limit.hold.is_none();
        if let (Asker::Code(ids), 1..) = (self.asker, matched.held) {
            // Voiding the bill refuses an admission that arrives after its call was abandoned.
            options.bill = ids.map(|ids| ids.bill);
        }
        if step != Step::Route
            || !self.active.has_long_term
            || self.preview.is_some()
            || !matched.applied.iter().any(is_billed)
        {
            return None;
        }
        let envoys_id;
        (options.bill, envoys_id) = match self.asker {
            Asker::Code(ids) => (ids.map(|ids| ids.bill), None),
            Asker::Offline(_) => (None, None),
            Asker::Proxy(id) => {
                (self.request.context_value(BILL_KEY).and_then(tag_codec::parse_bill), id)
            }
        };
        // Only the sender of a tag knows whether another of its attempts has succeeded.
        if options.bill.is_some() || options.decision.is_some() {
            return None;
        }
        let guard = self.decider.backlog().open_bill(envoys_id.copied());
        options.bill = Some(guard.tag());
        Some(guard)
    }

    #[inline]
    fn options(
        &self,
        step: Step,
        identity: &Identity,
        matched: &MatchedLimits<'_>,
        may_wait: bool,
        place: Option<&Place>,
    ) -> CallOptions {
        let wants_receipt =
            step == Step::Route && self.request.context_value(REFUNDS_KEY).is_some();
        CallOptions {
            deadline: self.deadline,
            is_route: true,
            wait_max: if may_wait {
                Duration::MAX
            } else {
                place.map_or(Duration::ZERO, |it| it.wait_max)
            },
            wants_receipt,
            overflowing: matched.overflowing,
            decision: self.asker.tag(step, self.request),
            tier: identity.tier.as_deref().filter(|_| self.active.has_long_term).map(Arc::from),
            ..CallOptions::default()
        }
    }

    /// Only the edge of this process, which normalizes its targets, takes an open receipt.
    fn receipt(&self, checked: &mut CheckResult<'_>, held: u32) -> Option<Receipt> {
        let bill = if let Asker::Code(Some(ids)) = self.asker { Some(ids.bill) } else { None };
        let receipt = self.decider.issue_receipt(checked, held, bill)?;
        match self.request.normalized {
            Some(_) => Some(receipt),
            None => self.decider.seal(receipt).map(Receipt::Sealed),
        }
    }
}

#[cfg(test)]
#[path = "limits_tests.rs"]
mod tests;
