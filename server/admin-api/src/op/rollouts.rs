//! The operations on rollouts.

use serde::{Deserialize, Serialize};

use crate::endpoint::{DRY_RUN, ErrorDoc, operations};
use crate::view;

const NO_ROLLOUT: ErrorDoc = (404, "`no_rollout`: no rollout with this name is configured.");

operations! { RolloutOperations:
    /// Lists rollouts and their progress.
    [GET "/v1/rollouts", Viewer, Fails(NO_ROLLOUT)]
    ListRollouts {
        /// Filters by name.
        name: Option<String>,
    } -> view::Rollouts;

    /// Starts, changes or aborts a rollout.
    [POST "/v1/rollouts/NAME", Operator, Records, Fails(NO_ROLLOUT)]
    ChangeRollout(RolloutRequest) {
        /// The rollout's name.
        name: String,
        dry_run: bool = DRY_RUN,
    } -> view::RolloutChanged;
}

/// The body of `POST /v1/rollouts/NAME`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RolloutRequest {
    /// The change to make.
    pub change: RolloutChange,
    /// The new version's share of requests: 0 to 100, with at most two decimals. Required with
    /// `set_weight`, and rejected with other changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight_percent: Option<f64>,
    /// A reason for the audit event, at most 256 bytes. Default: empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// An operator's change to a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum RolloutChange {
    /// Starts the rollout.
    Start,
    /// Keeps the current weight, regardless of the statistics.
    Pause,
    /// Resumes a paused rollout.
    Resume,
    /// Advances one step, regardless of the statistics.
    Promote,
    /// Sends all requests to the new version.
    PromoteFully,
    /// Rolls back: sends no requests to the new version.
    Abort,
    /// Sets the new version's share to `weight_percent`, and pauses.
    SetWeight,
}
