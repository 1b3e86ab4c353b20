//! All that is needed to settle an admitted request, in any process that has its route.

use std::fmt;
use std::sync::Arc;

use tollgate_auth::{CostBasis, Estimate, RouteLimit};
use tollgate_core::command::{FinalCost, HoldAction};
use tollgate_core::key::ReservationId;
use tollgate_core::response::ResponseSummary;

/// Envoy sends a ticket as a descriptor's value, which has 8 KiB by default.
const TEXT_BYTES_MAX: usize = 8 << 10;

/// Names a request's holds. Only its proxy learns the id, so the id is the permission to end them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The admission's id.
    pub id: ReservationId,
    /// The budgets, whose costs are still unknown.
    pub estimates: Vec<Estimate>,
}

/// The final cost of a request in one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettledCost {
    pub(super) limit: Arc<str>,
    /// The name of the hold.
    stored_name: Arc<str>,
    pub(super) hits: u64,
    pub(super) basis: CostBasis,
}

impl Ticket {
    /// The text in the metadata of an ext_authz response.
    pub(crate) fn to_text(&self, route: &str) -> String {
        let write =
            |all: &[Estimate]| serde_json::json!([self.id.to_string(), route, all]).to_string();
        let text = write(&self.estimates);
        if text.len() <= TEXT_BYTES_MAX {
            return text;
        }
        let mut short = self.estimates.clone();
        for estimate in &mut short {
            estimate.price = None;
        }
        write(&short)
    }

    /// Reads that text: the ticket and its route.
    pub fn parse(text: &str) -> Option<(Self, String)> {
        let (id, route, estimates): (&str, _, _) = serde_json::from_str(text).ok()?;
        Some((Self { id: id.parse().ok()?, estimates }, route))
    }

    /// The costs of the request by its route's `limits`. A limit that the route no longer has is
    /// left out, and so charged its estimate.
    pub fn costs(&self, limits: &[RouteLimit], response: &ResponseSummary) -> Vec<SettledCost> {
        let settle = |limit: &RouteLimit| {
            let estimate = self.estimates.iter().find(|it| *it.limit == **limit.stored_name())?;
            let (hits, basis) = limit.response_cost()?.settle(estimate, response);
            Some(SettledCost {
                limit: Arc::clone(&limit.name),
                stored_name: Arc::clone(limit.stored_name()),
                hits,
                basis,
            })
        };
        limits.iter().filter_map(settle).collect()
    }
}

impl SettledCost {
    /// The update that charges these costs.
    pub fn action(all: &[Self]) -> HoldAction {
        let cost = |it: &Self| FinalCost {
            limit: Arc::clone(&it.stored_name),
            hits: it.hits,
            is_estimated: it.basis.is_estimated(),
        };
        HoldAction::Settle(all.iter().map(cost).collect())
    }
}

/// `tokens cost=42 basis=response`, and `estimated=true` if it was not measured.
impl fmt::Display for SettledCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} cost={} basis={}", self.limit, self.hits, self.basis.name())?;
        if self.basis.is_estimated() {
            f.write_str(" estimated=true")?;
        }
        Ok(())
    }
}
