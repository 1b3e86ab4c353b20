//! Finds the prices at which Envoy's requests were admitted.
//!
//! A ticket has their text, because the process that settles it may never have had that file. If
//! it has room only for their checksums, the process remembers them from the starts of requests.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use tokio::sync::Mutex;
use tollgate_auth::{Estimate, HoldSettings, Price, ResponseCost, RouteLimit};
use tollgate_core::reservation::HOLD_TERM;

use super::Ticket;
use super::packed_prices::checksum;

/// Compiled prices that are kept. Only those that a reload has changed need an entry.
const PRICES_MAX: usize = 64;

/// Long prices that are kept: 16 versions of the largest route.
const LONG_PRICES_MAX: usize = 256;

/// As many as one route can have.
const LIMITS_MAX: usize = 16;

/// The prices of other configurations.
#[derive(Default)]
pub(crate) struct PriceCache {
    /// The lock admits one compilation at a time.
    compiled: Arc<Mutex<HashMap<Price, Option<ResponseCost>>>>,
    /// The prices that no ticket has room for, with their checksums, newest first.
    long: parking_lot::Mutex<VecDeque<(u32, ResponseCost)>>,
}

impl PriceCache {
    /// The limits by which a ticket is settled: the route's `current` ones, if no price has changed.
    pub(crate) async fn limits<'a>(
        &self,
        ticket: &Ticket,
        current: &'a [RouteLimit],
    ) -> Cow<'a, [RouteLimit]> {
        let current_cost = |estimate: &Estimate| {
            let limit = current.iter().find(|limit| **limit.stored_name() == *estimate.limit);
            limit.and_then(RouteLimit::response_cost)
        };
        let is_current = |estimate: &Estimate| match &estimate.price {
            Some(price) => current_cost(estimate).is_some_and(|cost| cost.to_price() == *price),
            None => estimate.price_checksum.is_none(),
        };
        if ticket.estimates.iter().all(is_current) {
            return current.into();
        }
        let mut limits = Vec::new();
        for estimate in ticket.estimates.iter().take(LIMITS_MAX) {
            let cost = match &estimate.price {
                Some(price) => self.compile(price).await,
                None => self.recall(estimate).or_else(|| current_cost(estimate).cloned()),
            };
            let hold = HoldSettings { cost, hold_for: HOLD_TERM };
            let name = estimate.limit.as_str().into();
            limits.push(RouteLimit { name, hold: Some(hold.into()), ..RouteLimit::default() });
        }
        limits.into()
    }

    /// Keeps the route's `current` prices if a ticket has only their checksums.
    pub(crate) fn remember(&self, ticket: &Ticket, current: &[RouteLimit]) {
        if ticket
            .estimates
            .iter()
            .all(|it| it.price_checksum.is_none() || self.recall(it).is_some())
        {
            return;
        }
        let mut long = self.long.lock();
        for cost in current.iter().filter_map(RouteLimit::response_cost) {
            let sum = checksum(&cost.to_price());
            long.retain(|(other, _)| *other != sum);
            long.push_front((sum, cost.clone()));
        }
        long.truncate(LONG_PRICES_MAX);
    }

    fn recall(&self, estimate: &Estimate) -> Option<ResponseCost> {
        let long = self.long.lock();
        let found = long.iter().find(|(sum, _)| estimate.price_checksum == Some(*sum));
        found.map(|(_, cost)| cost.clone())
    }

    async fn compile(&self, price: &Price) -> Option<ResponseCost> {
        let mut cache = Arc::clone(&self.compiled).lock_owned().await;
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
