//! Retries a failed ACME order. Any node changes the stored time, and the leader acts on it.

use tollgate_admin_api::view::AcmeRetried;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_raft::node::WriteError;
use tollgate_registry::Registry;
use tollgate_registry::audit::{self, Action, AuditEvent};
use tollgate_service::decide::Decider;
use tollgate_telemetry::time_format::rfc3339;

use crate::error::{ApiError, ApiResult};
use crate::request::Write;

/// Makes the next attempt due. The failures stay counted, so the delays do not start over.
pub(crate) async fn retry(
    decider: &Decider,
    registry: &Registry,
    write: Write<'_>,
) -> ApiResult<AcmeRetried> {
    let (mut state, revision) = registry.acme_state();
    let Some(failure) = &mut state.failure else {
        return Err(ApiError::conflict(match revision {
            0 => "this process has no ACME order; call a node that has `listeners.edge.tls.acme`",
            _ => "no ACME order has failed, so there is nothing to retry",
        }));
    };
    let hosts = decider.active().authorization.acme.as_ref().map(|it| it.hosts.clone());
    let retried = AcmeRetried {
        hosts: hosts.unwrap_or_default(),
        last_error: failure.error.clone(),
        dry_run: write.dry_run,
    };
    if write.dry_run {
        return Ok(retried);
    }
    let before = Wall::from_nanos(failure.retry_at.saturating_mul(NANOS_PER_SECOND));
    let now = decider.clock().wall();
    failure.retry_at = now.as_nanos() / NANOS_PER_SECOND;
    failure.valid_hosts.clear();
    failure.untried.clear();
    let log = |emit: fn(&AuditEvent<'_>)| {
        emit(&AuditEvent {
            who: write.actor,
            action: Action::AcmeRetried,
            target: "acme",
            label: "next attempt",
            before: &rfc3339(before),
            after: &rfc3339(now),
        });
    };
    let written = registry.write_acme(&state, revision);
    if !audit::track(written, WriteError::is_in_doubt, || log(audit::write_unknown)).await? {
        return Err(ApiError::conflict("the ACME order has just changed; check it and try again"));
    }
    log(audit::write);
    Ok(retried)
}
