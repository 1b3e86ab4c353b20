//! HOT PATH: reports each decision to the node's recent activity, and to its trace if it is
//! sampled. Its details are built only if one of them takes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::bucket::Outcome;
use tollgate_core::decision::{Code, Decision};
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::{DomainTag, HoldKey};
use tollgate_core::limit::{Bound, LimitSet, NAMED_DOMAIN};
use tollgate_core::plan::{Label, Operation, Plan};
use tollgate_core::time::{Now, Wall};
use tollgate_telemetry::activity::{
    Activity, Api, DecisionDetails, DecisionSample, LimitOutcome, SampleVerdict, Subject,
};
use tollgate_telemetry::metrics::{self, HeldLimit, HoldGauges, PrometheusHandle};
use tollgate_telemetry::statistics::{LimitStats, Statistics};
use tollgate_telemetry::trace::{OpenSpan, ParentSpan, Tracer, decision_span};

use super::ChargeResult;
use crate::ledger::Ledger;
use crate::snapshot::ActiveConfig;

/// Holds that the gauges read per tick, on average. More holds are measured less often.
const HOLDS_PER_TICK: usize = 10_000;

/// Reports decisions to the statistics, the recent activity and traces.
pub(crate) struct Reporter {
    pub(super) ledger: Arc<Ledger>,
    pub(super) statistics: Arc<Statistics>,
    pub(super) activity: Activity,
    pub(super) tracer: Arc<Tracer>,
    /// The stats of each part of a single node's open reservations. A part's label does not lead
    /// back to them if it is truncated or its rule is gone.
    pub(super) held: Mutex<BTreeMap<HoldKey, Vec<Arc<LimitStats>>>>,
    /// The gauges of holds, and the ticks to skip before they are set again.
    gauges: Mutex<(HoldGauges, usize)>,
}

/// The API and the span that requested a decision.
#[derive(Clone, Debug)]
pub struct CallSource {
    /// The API that the call came over.
    pub api: Api,
    /// The caller's span.
    pub parent: Option<ParentSpan>,
}

/// A decision that has begun.
#[derive(Debug)]
pub(crate) struct Observation {
    api: Api,
    /// The decision's span. Boxed, so that a call without one stays small.
    span: Option<Box<DecisionSpan>>,
}

#[derive(Debug)]
struct DecisionSpan {
    ids: OpenSpan,
    start: Wall,
    /// The status of the call, if that came over gRPC.
    code: tonic::Code,
}

/// The counter that mattered most to a decision.
#[derive(Clone, Copy, Debug)]
pub struct Tightest {
    /// The configured limit's [`id`](tollgate_core::limit::Limit::id), unless the caller supplied
    /// the limit.
    pub(crate) limit_id: Option<u32>,
    pub(crate) outcome: LimitOutcome,
    /// The operation's index in the plan.
    index: usize,
}

impl Reporter {
    pub(super) fn new(ledger: Arc<Ledger>) -> Self {
        let (statistics, activity, tracer, held, gauges) = Default::default();
        Self { ledger, statistics, activity, tracer, held, gauges }
    }

    /// Collects the recent activity, and drops the stats of expired reservations.
    pub(super) fn tick(&self, now: Now) {
        self.activity.tick(&self.statistics, self.ledger.clock.monotonic());
        // One entry per lock acquisition, so that a mass expiry blocks no reservation.
        while let Some(first) = self.held.lock().first_entry()
            && first.key().end <= now.log
        {
            first.remove();
        }
    }

    /// Sets the gauges of each configured limit's slots in flight or held hits.
    pub(super) fn measure_holds(&self, limits: &LimitSet) {
        let (gauges, pause) = &mut *self.gauges.lock();
        if *pause > 0 {
            return *pause -= 1;
        }
        let (mut by_tag, mut count) = (BTreeMap::<(DomainTag, bool), f64>::new(), 0);
        self.ledger.own().visit_reservations(|one| {
            for (part, hits) in one.holds() {
                *by_tag.entry((part.domain, part.quota.is_concurrent())).or_default() +=
                    hits as f64;
                count += 1;
            }
        });
        *pause = count / HOLDS_PER_TICK;
        let mut by_limit = BTreeMap::new();
        let configured = (count > 0).then(|| limits.limits()).into_iter().flatten();
        // A rule that counts in a named limit has its tag.
        for (domain, limit) in configured
            .filter(|(domain, limit)| limit.named.is_none() || **domain.name() == *NAMED_DOMAIN)
        {
            let is_concurrent = matches!(limit.bound, Bound::Limited(it) if it.is_concurrent());
            if let Some(hits) = by_tag.remove(&(limits.tag(limit), is_concurrent)) {
                let (domain, path) = (Arc::clone(domain.name()), Arc::clone(&limit.path));
                *by_limit.entry(HeldLimit { domain, path, is_concurrent }).or_default() += hits;
            }
        }
        gauges.set(by_limit);
    }

    pub(super) fn render_metrics(&self, recorder: &PrometheusHandle) -> String {
        let dropped = self.activity.dropped();
        metrics::set_dropped("decisions", dropped.decisions);
        metrics::set_dropped("keys", dropped.keys);
        metrics::set_dropped("events", dropped.events);
        metrics::set_dropped("spans", self.tracer.dropped());
        metrics::set_time(self.ledger.clock.wall());
        self.statistics.render(recorder, &self.ledger.totals())
    }

    /// Begins a decision, and its span if it is sampled. A node's own edge has made that choice
    /// for its request already.
    #[inline]
    pub(crate) fn begin(&self, source: &CallSource) -> Observation {
        let (api, parent) = (source.api, source.parent.as_ref());
        let span =
            if api == Api::Edge && parent.is_none() { None } else { self.tracer.start(parent) };
        let open = |ids| {
            Box::new(DecisionSpan { ids, start: self.ledger.clock.wall(), code: tonic::Code::Ok })
        };
        Observation { api, span: span.map(open) }
    }

    /// Counts a decision, and records it if it is sampled.
    #[inline]
    pub(crate) fn observe(
        &self,
        observation: Observation,
        verdict: SampleVerdict,
        now: Wall,
        details: &dyn Fn() -> DecisionDetails,
    ) {
        let weight = self.activity.count_decision(observation.api, verdict, now);
        if weight.is_some() || observation.span.is_some() {
            self.record(observation, verdict, weight, details());
        }
    }

    #[cold]
    fn record(
        &self,
        observation: Observation,
        verdict: SampleVerdict,
        weight: Option<u32>,
        details: DecisionDetails,
    ) {
        let Observation { api, span } = observation;
        let trace_id = span.as_ref().map(|span| span.ids.context.trace_id);
        let (at, is_picked, weight) =
            (self.ledger.clock.wall(), weight.is_some(), weight.unwrap_or(0));
        let sample = DecisionSample { at, api, verdict, weight, trace_id, details };
        if let Some(span) = span {
            let DecisionSpan { ids, start, code } = *span;
            self.tracer.finish(decision_span(ids, start, code as u16, &sample));
        }
        if is_picked {
            self.activity.record_decision(sample);
        }
    }

    /// Reports a decision about descriptors.
    #[inline]
    pub(super) fn observe_charged(
        &self,
        observation: Option<Observation>,
        request: &Request<'_>,
        plan: &Plan<'_>,
        charged: &ChargeResult<'_>,
    ) {
        let Some(observation) = observation else { return };
        let ChargeResult { outcomes, decision, now, .. } = charged;
        let verdict = verdict(plan, outcomes, decision);
        self.observe(observation, verdict, now.epoch, &|| {
            let tightest = Tightest::find(plan, outcomes);
            let operation = tightest.and_then(|tightest| plan.operations.get(tightest.index));
            let reason = match (verdict, plan.domain, operation) {
                (SampleVerdict::Deny | SampleVerdict::Shadow, ..) => "limit",
                (_, None, None) => "unknown_domain",
                (_, _, None) => "no_limit",
                _ => "",
            };
            DecisionDetails {
                reason,
                limit: tightest.map(|tightest| tightest.outcome),
                limit_name: operation.and_then(|one| Some(Arc::clone(&one.limit?.path))),
                subject: subject(request, plan, operation),
            }
        });
    }

    /// Reports a request about descriptors that got no decision.
    #[cold]
    pub(super) fn observe_error(
        &self,
        observation: Option<Observation>,
        request: &Request<'_>,
        plan: &Plan<'_>,
        reason: &'static str,
        code: tonic::Code,
    ) {
        let Some(mut observation) = observation else { return };
        observation.span.iter_mut().for_each(|span| span.code = code);
        self.observe(observation, SampleVerdict::Error, self.ledger.now().epoch, &|| {
            let subject = subject(request, plan, None);
            DecisionDetails { reason, limit: None, limit_name: None, subject }
        });
    }
}

impl Tightest {
    /// An enforced limit that is over, else a shadow that is, else the one with the least left.
    pub(crate) fn find(plan: &Plan<'_>, outcomes: &[Outcome]) -> Option<Self> {
        let all = plan.operations.iter().zip(outcomes).enumerate();
        let (index, (operation, outcome)) = all.min_by_key(|(_, (operation, outcome))| {
            // The limit that has paid nothing of a pair's cost says least.
            let is_idle =
                operation.quota.overflow.is_paired() && operation.charge == Charge::Hits(0);
            (!outcome.over, is_shadow(operation) || is_idle, outcome.remaining)
        })?;
        let Outcome { remaining, retry_after, .. } = *outcome;
        let (key, number) = (operation.key, operation.quota.burst());
        let outcome = LimitOutcome { key, number, remaining, retry_after };
        Some(Self { limit_id: operation.limit.map(|limit| limit.id), outcome, index })
    }

    /// The limit's name in statistics; `active` is the configuration that decided.
    pub fn limit_name<'a>(&self, active: &'a ActiveConfig) -> Option<&'a Arc<str>> {
        Some(&active.stats.get(self.limit_id? as usize)?.get()?.name)
    }
}

#[inline]
fn verdict(plan: &Plan<'_>, outcomes: &[Outcome], decision: &Decision<'_>) -> SampleVerdict {
    let mut charges = outcomes.iter().zip(&plan.operations);
    if decision.overall == Code::OverLimit {
        SampleVerdict::Deny
    } else if decision.shadowed || charges.any(|(outcome, one)| outcome.over && is_shadow(one)) {
        SampleVerdict::Shadow
    } else {
        SampleVerdict::Allow
    }
}

fn is_shadow(operation: &Operation<'_>) -> bool {
    operation.limit.is_some_and(|limit| limit.shadow)
}

/// The operation's descriptor as the caller sent it; without one, the request's first.
fn subject(request: &Request<'_>, plan: &Plan<'_>, operation: Option<&Operation<'_>>) -> Subject {
    let first = request.descriptors.first().map_or(&[][..], |descriptor| descriptor.entries);
    let (domain, entries) =
        operation.map_or((request.domain, first), |one| (one.label.domain, one.label.entries));
    Subject::Descriptor {
        domain: plan.domain.map(|domain| Arc::clone(domain.name())),
        label: Label { domain, entries, named: None }.to_inline(),
    }
}
