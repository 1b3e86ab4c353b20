//! Delays the verdict of a queued request, for proxies that cannot hold a request back themselves.
//!
//! The request's bill stays open while it waits. If its call ends first, the bill is voided and its
//! holds are cancelled.

use std::time::Duration;

use tollgate_core::command::{HoldAction, HoldUpdate};
use tollgate_core::key::ReservationId;
use tollgate_core::time::Monotonic;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::share::Permit;

use crate::backlog::BillGuard;
use crate::decide::Decider;

/// The least time before a call's deadline that is left for the ledger and for the response.
const MARGIN_MIN: Duration = Duration::from_millis(50);

/// The requests that wait in one process.
#[derive(Clone, Debug)]
pub struct Queue {
    draining: DrainSignal,
    drain_timeout: Duration,
}

/// One request's right to wait.
pub(super) struct Place {
    _permit: Permit,
    /// The longest wait that the call's deadline allows.
    pub(super) wait_max: Duration,
    pub(super) bill: Option<BillGuard>,
}

/// Cancels a request's holds unless they are taken.
struct HoldGuard<'a> {
    decider: &'a Decider,
    id: Option<ReservationId>,
}

impl Place {
    /// Taken before the decision, because a booked hit cannot be turned into a denial.
    pub(super) fn new(
        permit: Permit,
        deadline: Option<Monotonic>,
        now: Monotonic,
    ) -> Option<Box<Self>> {
        let wait_max = time_to_wait(deadline.map_or(Duration::MAX, |it| it.since(now)))?;
        Some(Box::new(Self { _permit: permit, wait_max, bill: None }))
    }
}

impl Queue {
    /// An empty queue, in a process that exits `drain_timeout` after `draining` has fired.
    pub const fn new(draining: DrainSignal, drain_timeout: Duration) -> Self {
        Self { draining, drain_timeout }
    }

    /// Waits until the request is due; `false` if the process exits first.
    pub(super) async fn wait(
        &self,
        mut place: Box<Place>,
        delay: Duration,
        decider: &Decider,
        hold: Option<ReservationId>,
    ) -> bool {
        let mut hold = HoldGuard { decider, id: hold };
        if !self.draining.delay(delay, self.drain_timeout).await {
            return false;
        }
        hold.id = None;
        if let Some(bill) = place.bill.take() {
            bill.close();
        }
        true
    }
}

/// The part of a call's remaining time that its request may wait; `None` if the call is too short.
pub(super) fn time_to_wait(left: Duration) -> Option<Duration> {
    left.checked_sub(MARGIN_MIN.max(left / 10))
}

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.decider.backlog().push(HoldUpdate { id, action: HoldAction::Cancel });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_leaves_time_for_the_response() {
        let wait = |millis| Some(time_to_wait(Duration::from_millis(millis))?.as_millis());
        assert_eq!([20, 200, 10_000].map(wait), [None, Some(150), Some(9_000)]);
    }
}
