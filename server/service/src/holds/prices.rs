//! Finds the prices at which Envoy's requests were admitted.
//!
//! A ticket has their text, because the process that settles it may never have had that file.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::Mutex;
use tollgate_auth::{Estimate, HoldSettings, Price, ResponseCost, RouteLimit};
use tollgate_core::reservation::HOLD_TERM;

use super::Ticket;

/// Compiled prices that are kept. Only those that a reload has changed need an entry.
const PRICES_MAX: usize = 64;

/// As many as one route can have.
const LIMITS_MAX: usize = 16;

/// The prices of other configurations. The lock admits one compilation at a time.
#[derive(Default)]
pub(super) struct PriceCache(Arc<Mutex<HashMap<Price, Option<ResponseCost>>>>);

impl PriceCache {
    /// The limits by which a ticket is settled: the route's `current` ones, if no price has changed.
    pub(super) async fn limits<'a>(
        &self,
        ticket: &Ticket,
        current: &'a [RouteLimit],
    ) -> Cow<'a, [RouteLimit]> {
        let is_current = |estimate: &Estimate| {
            let limit = current.iter().find(|limit| **limit.stored_name() == *estimate.limit);
            let cost = limit.and_then(RouteLimit::response_cost);
            estimate.price.is_none() || estimate.price == cost.map(ResponseCost::to_price)
        };
        if ticket.estimates.iter().all(is_current) {
            return current.into();
        }
        let mut limits = Vec::new();
        for estimate in ticket.estimates.iter().take(LIMITS_MAX) {
            let Some(price) = &estimate.price else { continue };
            let hold = HoldSettings { cost: self.compile(price).await, hold_for: HOLD_TERM };
            let name = estimate.limit.as_str().into();
            limits.push(RouteLimit { name, hold: Some(hold.into()), ..RouteLimit::default() });
        }
        limits.into()
    }

    async fn compile(&self, price: &Price) -> Option<ResponseCost> {
        let mut cache = Arc::clone(&self.0).lock_owned().await;
        if let Some(cost) = cache.get(price) {
            return cost.clone();
        }
        if cache.len() >= PRICES_MAX {
            cache.clear();
        }
        let price = price.clone();
        let compile =
            move || cache.entry(price).or_insert_with_key(ResponseCost::from_price).clone();
        tokio::task::spawn_blocking(compile).await.ok()?
    }
}
