//! Denies requests for reasons that no route has: a block, or clocks that disagree.

use tollgate_auth::{AuthRequest, AuthVerdict, Denial, reasons};
use tollgate_core::time_range::TimeRange;

use super::applied::LimitReport;
use crate::snapshot::Authorization;

/// Denies a verdict whose user or client is blocked, whatever its policies say, or whose limits
/// depend on which clock is right.
#[inline]
pub(super) fn overrule(
    authorization: &Authorization,
    request: &AuthRequest<'_>,
    verdict: &mut AuthVerdict<'_>,
    TimeRange { earliest, latest }: TimeRange,
) {
    let limits_at = |now| LimitReport::summary(authorization, request, verdict, now);
    let block = authorization.blocks.for_identity(verdict.identity.as_deref(), earliest);
    let reason = if block.is_some() {
        reasons::BLOCKED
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
