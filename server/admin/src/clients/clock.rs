//! Repairs the clock that calendar windows follow.

use tollgate_admin_api::op;
use tollgate_admin_api::view::ClockSet;
use tollgate_registry::audit::{self, Action, AuditEvent, UNKNOWN};
use tollgate_service::ledger::ClockError;
use tollgate_telemetry::time_format::rfc3339;

use super::ClientHandler;
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, Write};

impl Handle<op::SetClock> for ClientHandler<'_> {
    async fn handle(self, op: op::SetClock, call: &Call) -> ApiResult<ClockSet> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let log = |write: fn(&AuditEvent<'_>), before: &str, after: &str| {
            if !dry_run {
                write(&AuditEvent {
                    who: actor,
                    action: Action::ClockSet,
                    target: "clock",
                    label: "clock",
                    before: &before,
                    after: &after,
                });
            }
        };
        let is_in_doubt = |error: &ClockError| matches!(error, ClockError::Unfinished(_));
        let unknown = || log(audit::write_unknown, UNKNOWN, UNKNOWN);
        let repair = audit::track(self.decider.repair_clock(dry_run), is_in_doubt, unknown).await;
        let repair = repair.map_err(|error| match error {
            ClockError::Unfinished(cause) => ApiError::new(cause.error_code(), error.to_string()),
            ClockError::NoMajority => ApiError::conflict(error.to_string()),
        })?;
        let [from, to] = [repair.from, repair.to].map(rfc3339);
        log(audit::write, &from, &format!("{to} redated={}", repair.redated));
        Ok(ClockSet { from, to, redated: repair.redated, dry_run })
    }
}
