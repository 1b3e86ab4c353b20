//! All that is needed to settle an admitted request, in any process that has its route.

use std::fmt;
use std::sync::Arc;

use serde_json::{Value, json};
use tollgate_auth::{CostBasis, Estimate, RouteLimit};
use tollgate_core::command::{FinalCost, HoldAction};
use tollgate_core::key::ReservationId;
use tollgate_core::response::ResponseSummary;

use super::packed_prices;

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
    pub(super) stored_name: Arc<str>,
    pub(super) hits: u64,
    pub(super) basis: CostBasis,
}

impl Ticket {
    /// The text in the metadata of an ext_authz response.
    pub(crate) fn to_text(&self, route: &str) -> String {
        let text = json!([self.id.to_string(), route, self.estimates]).to_string();
        if text.len() <= TEXT_BYTES_MAX { text } else { self.to_short_text(route) }
    }

    /// The text with compressed prices, or else with their checksums. Nodes reject a longer text.
    #[cold]
    fn to_short_text(&self, route: &str) -> String {
        let write = |all: Value| json!([self.id.to_string(), route, all]).to_string();
        let fitting = |all| Some(write(all)).filter(|text| text.len() <= TEXT_BYTES_MAX);
        let mut estimates = self.estimates.clone();
        let prices: Vec<_> = estimates.iter_mut().map(|it| it.price.take()).collect();
        let bare = json!(estimates);
        let mut packed = bare.clone();
        if let Some(first) = packed.get_mut(0) {
            first["prices"] = packed_prices::pack(&prices).into();
        }
        if let Some(text) = fitting(packed) {
            return text;
        }
        for (estimate, price) in estimates.iter_mut().zip(&prices) {
            estimate.price_checksum = price.as_ref().map(packed_prices::checksum);
        }
        fitting(json!(estimates)).unwrap_or_else(|| write(bare))
    }

    /// Reads the text of a ticket: the ticket and its route.
    pub fn parse(text: &str) -> Option<(Self, String)> {
        let (id, route, mut estimates): (&str, _, Vec<Estimate>) =
            serde_json::from_str(text).ok()?;
        if estimates.first().is_some_and(|it| it.price.is_none())
            && text.contains(r#""prices":"#)
            && let Some(packed) = serde_json::from_str::<Value>(text).ok()?[2][0]["prices"].as_str()
        {
            for (estimate, price) in estimates.iter_mut().zip(packed_prices::unpack(packed)?) {
                estimate.price = price;
            }
        }
        Some((Self { id: id.parse().ok()?, estimates }, route))
    }

    /// Whether one of the route's `limits` outside shadow mode needs the response's usage.
    pub fn enforces_usage(&self, limits: &[RouteLimit]) -> bool {
        limits.iter().any(|limit| {
            !limit.is_shadow
                && limit.response_cost().is_some_and(|cost| cost.usage.is_some())
                && self.estimates.iter().any(|it| *it.limit == **limit.stored_name())
        })
    }

    /// The costs of the request by its route's `limits`. A limit that the route no longer has is
    /// left out, and so charged its estimate.
    pub fn costs(&self, limits: &[RouteLimit], response: &ResponseSummary) -> Vec<SettledCost> {
        let settle = |limit: &RouteLimit| {
            let estimate = self.estimates.iter().find(|it| *it.limit == **limit.stored_name())?;
            let cost = limit.response_cost()?;
            let (hits, mut basis) = cost.settle(estimate, response);
            if let Some(admitted) = estimate.price_checksum
                && basis == CostBasis::Response
                && admitted != packed_prices::checksum(&cost.to_price())
            {
                basis = CostBasis::Repriced;
            }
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
    /// These costs, for an access log.
    pub fn describe(all: &[Self]) -> String {
        all.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }

    pub(crate) const fn is_estimated(&self) -> bool {
        self.basis.is_estimated()
    }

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
