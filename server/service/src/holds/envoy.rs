//! Envoy's rate-limit calls about a request that ext_authz has admitted.
//!
//! The first confirms that the request runs. A client may leave while the admission is on its way
//! to Envoy, and such holds must expire soon and unspent. The second, at the stream's end, settles.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tollgate_auth::{ResponseCost, RouteLimit};
use tollgate_core::command::{HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::descriptor::{Entry, Request};
use tollgate_core::reservation::HOLD_TERM;
use tollgate_usage::UnknownKeyError;

use super::prices::PriceCache;
use super::reporter::HoldReporter;
use super::{Refunds, SettledCost, Ticket};
use crate::decide::{DecideError, Decider, Receipt};
use crate::error::CallError;

/// The domain of these calls.
pub(crate) const DOMAIN: &str = "tollgate.settle";
/// The key of the ticket in the first call.
const START_KEY: &str = "start";
/// The key of the ticket in the second.
const HOLD_KEY: &str = "hold";
/// The key of the receipt for fixed costs.
const RECEIPT_KEY: &str = "receipt";

/// Settlements that may outlive their calls, during an election.
const RETRYING_MAX: usize = 16_384;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Confirms and settles Envoy's requests.
pub(crate) struct EnvoyHolds {
    decider: Arc<Decider>,
    retrying: Arc<Semaphore>,
    reporter: HoldReporter,
    prices: PriceCache,
    /// Started by the first refund.
    refunds: OnceLock<(Arc<Refunds>, AbortOnDropHandle<()>)>,
}

impl EnvoyHolds {
    pub(crate) fn new(decider: Arc<Decider>) -> Self {
        Self {
            decider,
            retrying: Arc::new(Semaphore::new(RETRYING_MAX)),
            reporter: HoldReporter::default(),
            prices: PriceCache::default(),
            refunds: OnceLock::new(),
        }
    }

    /// Applies one call. Envoy also calls for requests that hold nothing, without a ticket.
    pub(crate) async fn apply(self: &Arc<Self>, request: &Request<'_>) -> Result<(), CallError> {
        let entries = || request.descriptors.iter().flat_map(|it| it.entries).copied();
        if let Some(receipt) = entries().find(|it| it.key == RECEIPT_KEY)
            && entries().any(|it| it.key == "sent" && it.value == "-")
        {
            self.refund(receipt.value);
        }
        let Some(entry) = entries().find(|it| [START_KEY, HOLD_KEY].contains(&it.key)) else {
            return Ok(());
        };
        let (ticket, route) = Ticket::parse(entry.value).ok_or_else(|| {
            CallError::Malformed(format!(
                "`{}` must be the metadata `hold` of ext_authz",
                entry.key
            ))
        })?;
        let active = self.decider.snapshot();
        let limits = active.authorization.authorizer.limits(&route);
        if entry.key == START_KEY {
            return self.confirm(&ticket, limits).await;
        }
        let response = self.costs(&ticket, limits, &Vec::from_iter(entries())).await;
        // A mistake in Envoy's configuration charges the estimates, and frees the slots.
        let costs = response.clone().unwrap_or_default();
        let permit = Arc::clone(&self.retrying).try_acquire_owned();
        let (this, permit) = (Arc::clone(self), permit.map_err(|_| DecideError::Overloaded)?);
        // Envoy waits only briefly and never repeats the call, so a task does.
        let settled = TaskTracker::new().spawn(async move {
            this.settle(&ticket, &costs).await;
            drop(permit);
        });
        settled.await.map_err(|_| DecideError::Internal)?;
        response.map(drop).map_err(|error| CallError::Malformed(error.to_string()))
    }

    async fn costs(
        &self,
        ticket: &Ticket,
        current: &[RouteLimit],
        report: &[Entry<'_>],
    ) -> Result<Vec<SettledCost>, UnknownKeyError> {
        let limits = self.prices.limits(ticket, current).await;
        let selection =
            ResponseCost::selection(limits.iter().filter_map(RouteLimit::response_cost));
        let mut response = tollgate_usage::summary_from_envoy(&selection, report.iter().copied())
            .inspect_err(|error| self.reporter.invalid(error))?;
        // A deadline counts as leaving, and Envoy does not say whose timeout has passed.
        let is_timeout = response.has_failed && response.status == Some(504)
            || report.iter().any(|it| it.key == "flags" && it.value.contains("UT"));
        if is_timeout && ticket.estimates.iter().any(|it| it.has_deadline) {
            response.has_failed = false;
            response.status.take_if(|status| *status >= 500);
        }
        Ok(ticket.costs(&limits, &response))
    }

    fn refund(&self, receipt: &str) {
        let (refunds, _) = self.refunds.get_or_init(|| {
            let decider = Arc::clone(&self.decider);
            let refunds = Arc::new(Refunds::new(Arc::clone(&decider)));
            let own = Arc::clone(&refunds);
            let task = TaskTracker::new().spawn(async move {
                let decider = &decider;
                own.run(|text| async move { decider.redeem(&text).await }).await;
            });
            (refunds, AbortOnDropHandle::new(task))
        });
        refunds.add(Receipt::Sealed(receipt.into()));
    }

    async fn confirm(&self, ticket: &Ticket, limits: &[RouteLimit]) -> Result<(), CallError> {
        let hold_for =
            limits.iter().find_map(|it| it.hold.as_ref()).map_or(HOLD_TERM, |it| it.hold_for);
        match self.send(ticket, HoldAction::Renew(hold_for)).await {
            UpdateResult::Applied(_) => Ok(()),
            UpdateResult::Unknown => {
                Err(CallError::Malformed("the request's holds have ended".to_owned()))
            }
            UpdateResult::Failed => Err(DecideError::TimedOut.into()),
        }
    }

    async fn settle(&self, ticket: &Ticket, costs: &[SettledCost]) {
        let clock = self.decider.clock();
        let (until, mut is_repeated) = (clock.monotonic().plus(HOLD_TERM), false);
        while clock.monotonic() < until {
            match self.send(ticket, SettledCost::action(costs)).await {
                UpdateResult::Unknown if !is_repeated => break,
                UpdateResult::Applied(_) | UpdateResult::Unknown => {
                    return self.reporter.settled(costs);
                }
                UpdateResult::Failed => is_repeated = true,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.reporter.lost();
    }

    async fn send(&self, ticket: &Ticket, action: HoldAction) -> UpdateResult {
        let updates = vec![HoldUpdate { id: ticket.id, action }];
        self.decider.update_holds(updates, None).await.pop().unwrap_or(UpdateResult::Failed)
    }
}
