//! Denies requests for reasons that no route has: a block, records that may lack one, or clocks
//! that disagree.

use tollgate_auth::{AuthRequest, AuthVerdict, Denial, reasons};
use tollgate_core::limit::OnUnavailable;
use tollgate_core::time_range::TimeRange;

use super::applied::LimitReport;
use super::cached_records::is_open;
use crate::snapshot::ActiveConfig;

/// Denies a verdict whose user or client is blocked, whatever its policies say, or may have been
/// since the last contact with the cluster, or whose limits depend on which clock is right.
#[inline]
pub(super) fn overrule(
    active: &ActiveConfig,
    request: &AuthRequest<'_>,
    verdict: &mut AuthVerdict<'_>,
    TimeRange { earliest, latest }: TimeRange,
) {
    let authorization = &*active.authorization;
    let limits_at = |now| LimitReport::summary(authorization, request, verdict, now);
    let block = authorization.blocks.for_identity(verdict.identity.as_deref(), earliest);
    let reason = if block.is_some() {
        reasons::BLOCKED
    } else if authorization.is_stale() && needs_current_records(active, verdict) {
        reasons::STALE_REVOCATIONS
    } else if earliest != latest
        && verdict.outcome.is_ok()
        && limits_at(earliest) != limits_at(latest)
    {
        reasons::CLOCKS_DISAGREE
    } else {
        return;
    };
    verdict.deny(Denial::new(reason));
}

/// Whether the request is allowed, and the file does not say that it passes in an outage.
#[cold]
fn needs_current_records(active: &ActiveConfig, verdict: &AuthVerdict<'_>) -> bool {
    let Ok(allowed) = &verdict.outcome else { return false };
    if !allowed.identity().is_anonymous {
        return !active.authorization.authorizer.accepts_stale_revocations(allowed.identity());
    }
    if is_open(allowed) {
        return false;
    }
    verdict.limits.is_empty() || !verdict.limits.iter().all(|it| passes_in_outage(active, &it.name))
}

/// Whether the named limit has `on_unavailable: allow` or `local`.
fn passes_in_outage(active: &ActiveConfig, name: &str) -> bool {
    let Some(node) = active.named_rules().and_then(|rules| rules.named(name)) else { return false };
    let Some(limit) = node.limits.first() else { return false };
    matches!(limit.on_unavailable, OnUnavailable::Allow | OnUnavailable::Local)
}
