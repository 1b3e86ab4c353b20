//! Codec for updates of admissions, and their results. Edges and agents send the same messages.

use std::time::Duration;

use tollgate_core::command::{FinalCost, HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::store::Part;
use tollgate_core::time::saturating_nanos;

use super::bounds::{CHARGES_MAX, COSTS_MAX, UPDATES_MAX};
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{read_all, required};
use wire::hold_update::Action;

/// Bytes of a named limit's name, which keeps a full call far below the size of a batch.
const NAME_BYTES_MAX: usize = 64;

impl From<&[HoldUpdate]> for wire::HoldUpdates {
    fn from(updates: &[HoldUpdate]) -> Self {
        let cost = |cost: &FinalCost| wire::Cost {
            limit: cost.limit.to_string(),
            hits: cost.hits,
            is_estimated: cost.is_estimated,
        };
        let update = |HoldUpdate { id, action }: &HoldUpdate| {
            let action = match action {
                HoldAction::Renew(hold_for) => Action::Renew(saturating_nanos(*hold_for)),
                HoldAction::Settle(all) => {
                    Action::Settle(wire::Costs { costs: all.iter().map(cost).collect() })
                }
                HoldAction::Cancel => Action::Cancel(wire::Done {}),
            };
            wire::HoldUpdate { id: Some((*id).into()), action: Some(action) }
        };
        Self { updates: updates.iter().map(update).collect() }
    }
}

impl TryFrom<wire::HoldUpdates> for Vec<HoldUpdate> {
    type Error = MalformedError;

    fn try_from(message: wire::HoldUpdates) -> Result<Self, MalformedError> {
        read_all(UPDATES_MAX, "updates", message.updates)
    }
}

impl TryFrom<wire::HoldUpdate> for HoldUpdate {
    type Error = MalformedError;

    fn try_from(message: wire::HoldUpdate) -> Result<Self, MalformedError> {
        let action = match required("update.action", message.action)? {
            Action::Renew(nanos) => HoldAction::Renew(Duration::from_nanos(nanos)),
            Action::Settle(all) => HoldAction::Settle(read_all(COSTS_MAX, "costs", all.costs)?),
            Action::Cancel(wire::Done {}) => HoldAction::Cancel,
        };
        Ok(Self { id: required("update.id", message.id)?.into(), action })
    }
}

impl TryFrom<wire::Cost> for FinalCost {
    type Error = MalformedError;

    fn try_from(cost: wire::Cost) -> Result<Self, MalformedError> {
        MalformedError::check_max(NAME_BYTES_MAX, "limit name bytes", cost.limit.len())?;
        let wire::Cost { limit, hits, is_estimated } = cost;
        Ok(Self { limit: limit.into(), hits: hits.min(HITS_MAX), is_estimated })
    }
}

impl From<&[UpdateResult]> for wire::UpdateResults {
    fn from(results: &[UpdateResult]) -> Self {
        let result = |result: &UpdateResult| match result {
            UpdateResult::Applied(budgets) => wire::UpdateResult {
                is_applied: true,
                is_unknown: false,
                parts: budgets.iter().map(|(part, _)| part.into()).collect(),
                outcomes: budgets.iter().map(|(_, outcome)| outcome.into()).collect(),
            },
            UpdateResult::Unknown => wire::UpdateResult { is_unknown: true, ..Default::default() },
            UpdateResult::Failed => wire::UpdateResult::default(),
        };
        Self { results: results.iter().map(result).collect() }
    }
}

impl TryFrom<wire::UpdateResults> for Vec<UpdateResult> {
    type Error = MalformedError;

    fn try_from(message: wire::UpdateResults) -> Result<Self, MalformedError> {
        read_all(UPDATES_MAX, "results", message.results)
    }
}

impl TryFrom<wire::UpdateResult> for UpdateResult {
    type Error = MalformedError;

    fn try_from(message: wire::UpdateResult) -> Result<Self, MalformedError> {
        if !message.is_applied {
            return Ok(if message.is_unknown { Self::Unknown } else { Self::Failed });
        }
        let parts: Vec<Part> = read_all(CHARGES_MAX, "parts", message.parts)?;
        Ok(Self::Applied(
            parts.into_iter().zip(message.outcomes.into_iter().map(Into::into)).collect(),
        ))
    }
}
