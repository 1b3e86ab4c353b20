//! A caller's own quotas and usage, in the form of GitHub's `/rate_limit`.

use std::collections::BTreeMap;

use serde::Serialize;
use tollgate_auth::LimitInput;
use tollgate_core::bucket::{Outcome, WindowTotal};
use tollgate_core::decision::Status;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_core::plan::Operation;
use tollgate_core::time::{Monotonic, NANOS_PER_SECOND, Wall};
use tollgate_telemetry::time_format::rfc3339;

use crate::decide::{CallOptions, DecideError, Decider};
use crate::ledger::LedgerView;
use crate::snapshot::ActiveConfig;

/// Limits in one response, which travels in a gRPC message to standalone edges.
const LIMITS_MAX: usize = 32;

#[derive(Serialize)]
struct OwnQuotas<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<&'a str>,
    resources: BTreeMap<&'a str, Resource>,
    /// Whether the caller has further limits.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
}

/// One limit. An unlimited one has neither `limit` nor `remaining`, and credits have no `reset`.
#[derive(Serialize)]
struct Resource {
    limit: Option<u64>,
    used: u64,
    remaining: Option<u64>,
    reset: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    history: Vec<Total>,
}

#[derive(Serialize)]
struct Total {
    start: String,
    end: String,
    used: u64,
}

/// Reads the limits that count by the caller alone, and spends nothing.
pub(super) async fn read(
    decider: &Decider,
    active: &ActiveConfig,
    input: &LimitInput<'_>,
    deadline: Option<Monotonic>,
) -> Result<Box<str>, DecideError> {
    let shown = active.authorization.personal.iter().filter(|it| !it.is_shadow && !it.is_hidden);
    let mut own = shown.filter_map(|it| Some((it, it.caller_values(input)?)));
    let limits: Vec<_> = own.by_ref().take(LIMITS_MAX).collect();
    let truncated = own.next().is_some();
    drop(own);
    let entries: Vec<Vec<_>> =
        limits.iter().map(|(it, values)| it.entries(values).collect()).collect();
    let descriptors = limits.iter().zip(&entries).map(|((limit, _), entries)| Descriptor {
        entries,
        limit_override: limit.override_for(input.identity),
        charge: Some(Charge::Hits(0)),
    });
    let request =
        Request { domain: NAMED_DOMAIN, descriptors: &Vec::from_iter(descriptors), hits_addend: 1 };
    let options = CallOptions { deadline, is_route: true, ..CallOptions::default() };
    // An agent has no preview, and its nodes return no outcomes.
    let (plan, decision, outcomes) = if decider.nodes().is_some() {
        decider
            .check(active, &request, options)
            .await
            .map(|it| (it.plan, it.decision, it.outcomes))?
    } else {
        decider
            .preview(active, &request, options)
            .await
            .map(|it| (it.plan, it.decision, it.current))?
    };
    let metered: Vec<_> =
        plan.operations.iter().filter(|it| it.quota.is_metered).cloned().collect();
    let ledger = decider.ledger().read_operations(&metered).await?;
    let all = limits.iter().zip(&plan.operations).zip(&decision.statuses).enumerate();
    let resources = all.map(|(at, (((limit, _), operation), status))| {
        (&*limit.name, resource(&ledger, operation, status, outcomes.get(at), input.now))
    });
    let (client, tier) = (input.identity.client.as_deref(), input.identity.tier.as_deref());
    let json = serde_json::to_string(&OwnQuotas {
        client,
        tier,
        resources: resources.collect(),
        truncated,
    });
    json.map(Into::into).map_err(|_| DecideError::Internal)
}

fn resource(
    ledger: &LedgerView<'_>,
    operation: &Operation<'_>,
    status: &Status<'_>,
    outcome: Option<&Outcome>,
    now: Wall,
) -> Resource {
    let (quota, limit) = (&operation.quota, status.current.map(|current| current.quota.burst()));
    let reset_after = outcome.map(|it| it.reset_after).or(status.current.map(|it| it.reset_after));
    let ban = outcome.and_then(|it| it.retry_after).filter(|_| quota.bans());
    let reset =
        reset_after.max(ban).filter(|_| quota.length().is_some()).map(|after| now.plus(after));
    let bucket = quota.is_metered.then(|| ledger.bucket(operation.key)).flatten();
    let windows = bucket.and_then(|it| Some(it.account()?.corrected_windows())).unwrap_or_default();
    let total =
        |it: WindowTotal| Total { start: rfc3339(it.starts), end: rfc3339(it.ends), used: it.hits };
    // A window ends on a whole second, which the two clocks miss by a moment.
    let rounding = if quota.is_long_term() { NANOS_PER_SECOND / 2 } else { NANOS_PER_SECOND - 1 };
    let used = |it: &Outcome| if quota.rollover.is_some() { it.before } else { it.after };
    Resource {
        limit,
        used: outcome.map_or(limit.unwrap_or(0).saturating_sub(status.available), used),
        remaining: limit.map(|_| status.available),
        reset: reset.map(|at| at.as_nanos().saturating_add(rounding) / NANOS_PER_SECOND),
        history: windows.into_iter().rev().map(total).collect(),
    }
}
