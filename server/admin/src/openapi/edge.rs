//! The operations on the edge's rollouts and certificate.

use tollgate_admin_api::view;

use super::admin::{OperationBuilder, text, with_write_errors};
use super::operation::Operation;
use crate::endpoints::AdminOp;
use crate::rollouts::RolloutRequest;

/// A 404 of operations on rollouts.
const NO_ROLLOUT: &str = "`no_rollout`: no rollout with this name is configured.";

pub(super) fn rollouts(builder: OperationBuilder<'_>) -> Operation {
    if builder.verb.op == AdminOp::ListRollouts {
        return builder
            .returning::<view::Rollouts>("listRollouts", "Lists rollouts and their progress.")
            .query("name", "Filters by name.", &text())
            .error(404, NO_ROLLOUT);
    }
    let about = "Starts, changes or aborts a rollout.";
    let operation =
        builder.with_body::<RolloutRequest, view::RolloutChanged>("changeRollout", about);
    let operation = operation.path_param("The rollout's name.", &text());
    with_write_errors(operation.error(404, NO_ROLLOUT).dry_run())
}

pub(super) fn retry_acme(builder: OperationBuilder<'_>) -> Operation {
    let about = "Retries a failed ACME order now.";
    with_write_errors(builder.returning::<view::AcmeRetried>("retryAcme", about).dry_run())
}
