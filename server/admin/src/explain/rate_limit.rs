//! Explains a rate limit request: the rules it passes, the limits it matches, and their counters.
//!
//! It goes through the same plan and the same charges as a decision, on copies: nothing is spent.

use tollgate_admin_api::view::{EntryView, Explained, ExplainedCounter, ExplainedDescriptor, Step};
use tollgate_core::bucket::Outcome;
use tollgate_core::decision::{Code, Status};
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::limit::{Domain, Node};
use tollgate_core::plan::{Item, Operation};
use tollgate_proto::json;
use tollgate_proto::ratelimit::{self, RequestBounds};
use tollgate_service::decide::{CallOptions, DecideError, Decider};
use tollgate_service::ledger::LedgerView;
use tollgate_service::long_values::shorten_values;
use tollgate_telemetry::time_format;

use crate::counters::format_key;
use crate::error::{ApiError, ApiResult};
use crate::limits::{self, Reading};

/// Explains the request in `body`, a `RateLimitRequest` in JSON.
pub(crate) async fn explain(
    decider: &Decider,
    bounds: &RequestBounds,
    body: &[u8],
) -> ApiResult<Explained> {
    let refuse = |refusal: ratelimit::RequestError| ApiError::bad_request(refusal.to_string());
    let message = json::parse_request(body).map_err(ApiError::bad_request)?;
    let active = decider.active();
    let message = shorten_values(&message, bounds, &active.limits);
    let entries = ratelimit::entries(&message, bounds).map_err(refuse)?;
    let descriptors = ratelimit::descriptors(&message, &entries).map_err(refuse)?;
    let mode = ratelimit::call_mode(message.quota_mode, &descriptors).map_err(refuse)?;
    let request = Request {
        domain: &message.domain,
        descriptors: &descriptors,
        hits_addend: message.hits_addend.into(),
    };
    if !active.can_decide(request.domain) {
        return Err(DecideError::NotLoaded.into());
    }
    let options = CallOptions { may_overdraw: true, mode, ..CallOptions::default() };
    let previewed = decider.preview(&active, &request, options).await?;
    let plan = &previewed.plan;
    let ledger =
        decider.ledger().read_operations(&plan.operations).await.map_err(DecideError::from)?;
    let items = plan.items.iter().zip(&previewed.decision.statuses);
    let explained = descriptors.iter().zip(items).map(|(descriptor, (item, status))| {
        let range = match item {
            Item::Counted(range) => range.clone(),
            Item::Unmatched | Item::Unlimited(_) | Item::Replaced => 0..0,
        };
        let operations = plan.operations.get(range.clone()).unwrap_or_default();
        let found = previewed.current.get(range).unwrap_or_default();
        let trace = RuleTrace::new(plan.domain, &request, descriptor);
        ExplainedDescriptor {
            hits: signed(request.charge_of(descriptor)),
            counters: operations
                .iter()
                .zip(found)
                .map(|(o, f)| counter(decider, &ledger, plan.domain, o, f))
                .collect(),
            ..explain_descriptor(descriptor, item, status, trace)
        }
    });
    Ok(Explained {
        domain: message.domain.clone(),
        domain_known: plan.domain.is_some(),
        atomic: plan.domain.is_some_and(|domain| domain.options.atomic),
        overall: code(previewed.decision.overall).to_owned(),
        shadowed: previewed.decision.shadowed,
        descriptors: explained.collect(),
    })
}

/// Explains one descriptor; the caller fills in hits and counters.
fn explain_descriptor(
    descriptor: &Descriptor<'_>,
    item: &Item<'_>,
    status: &Status<'_>,
    trace: RuleTrace,
) -> ExplainedDescriptor {
    let counted = matches!(item, Item::Counted(_));
    let outcome = match item {
        Item::Unmatched => "unmatched",
        Item::Unlimited(_) => "unlimited",
        Item::Replaced => "replaced",
        Item::Counted(_) => "counted",
    };
    let reset_after = status.current.map(|current| time_format::seconds(current.reset_after));
    ExplainedDescriptor {
        entries: descriptor.entries.iter().copied().map(EntryView::from).collect(),
        hits: 0,
        way: trace.steps,
        unmatched: trace.failure.filter(|_| matches!(item, Item::Unmatched)),
        outcome: outcome.to_owned(),
        code: code(status.code).to_owned(),
        remaining: counted.then_some(status.remaining),
        reset_after_seconds: reset_after,
        quota_mode: status.quota_mode,
        counters: Vec::new(),
    }
}

/// The rules that a descriptor passes, and why it ends before a limit, if it does.
struct RuleTrace {
    steps: Vec<Step>,
    failure: Option<String>,
}

impl RuleTrace {
    fn new(domain: Option<&Domain>, request: &Request<'_>, descriptor: &Descriptor<'_>) -> Self {
        let Some(domain) = domain else {
            let failure = format!("unknown domain `{}`", request.domain);
            return Self { steps: Vec::new(), failure: Some(failure) };
        };
        // An inline limit bypasses the rules.
        if descriptor.limit_override.is_some() {
            return Self { steps: Vec::new(), failure: None };
        }
        let mut nodes = Vec::new();
        let found = domain.rules.find(descriptor.entries, |node| nodes.push(node));
        let steps: Vec<_> =
            nodes.iter().zip(descriptor.entries).map(|(n, e)| step(n, *e)).collect();
        let below = |steps: &[Step]| match steps.last() {
            Some(last) => format!("under rule `{}`", last.rule),
            None => format!("in domain `{}`", domain.name()),
        };
        let failure = match (found, descriptor.entries.get(steps.len())) {
            (Some(found), _) if !found.node.limits.is_empty() => None,
            (Some(_), _) => {
                let rule = steps.last().map_or("", |step| &step.rule);
                Some(format!(
                    "rule `{rule}` has no limit; the descriptor needs more entries to match a \
                     nested rule"
                ))
            }
            (None, Some(Entry { key, value })) => {
                Some(format!("no rule matches `{key}={value}` {}", below(&steps)))
            }
            (None, None) => Some("the descriptor has no entries".to_owned()),
        };
        Self { steps, failure }
    }
}

fn step(node: &Node, entry: Entry<'_>) -> Step {
    let rule = node.text();
    let by = if rule == format!("{}_{}", entry.key, entry.value) {
        "value"
    } else if rule == entry.key {
        "key"
    } else {
        "pattern"
    };
    Step { entry: entry.into(), rule, by: by.to_owned(), shared: node.share_threshold }
}

fn counter(
    decider: &Decider,
    ledger: &LedgerView<'_>,
    domain: Option<&Domain>,
    operation: &Operation<'_>,
    found: &Outcome,
) -> ExplainedCounter {
    let domain = domain.map_or("", |domain| domain.name());
    let held = ledger.held(operation.key, decider.now());
    let quota =
        limits::with_credits(operation.quota, decider.now(), || ledger.bucket(operation.key));
    let Reading { hits, reset_after_seconds, mut state } =
        Reading::new(&decider.active(), operation.limit, &quota, found, held);
    state.ban_ends_after_seconds =
        limits::ban_seconds(&quota, decider.now(), || ledger.bucket(operation.key));
    ExplainedCounter {
        key: format_key(operation.key),
        limit: operation.limit.map(|limit| limits::row_with_quota(domain, limit, &quota)),
        number: quota.limit,
        hits,
        remaining: found.remaining,
        reset_after_seconds,
        state,
    }
}

const fn code(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::OverLimit => "OVER_LIMIT",
    }
}

fn signed(charge: Charge) -> i64 {
    let number = |hits: u64| i64::try_from(hits).unwrap_or(i64::MAX);
    match charge {
        Charge::Hits(hits) => number(hits),
        Charge::Refund(hits) => -number(hits),
    }
}
