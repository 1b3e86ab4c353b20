//! Delays the verdict of a queued request, for proxies that cannot hold a request back themselves.
//!
//! The request's bill stays open while it waits. If its call ends first, the bill is voided and its
//! holds are cancelled.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tollgate_core::command::{HoldAction, HoldUpdate};
use tollgate_core::key::ReservationId;
use tollgate_core::time::Monotonic;
use tollgate_runtime::drain::DrainSignal;

use crate::backlog::BillGuard;
use crate::decide::Decider;

/// Requests that one process holds back at once. Further ones are denied as if no limit queued.
const WAITING_MAX: usize = 4_096;

/// The least time before a call's deadline that is left for the ledger and for the response.
const MARGIN_MIN: Duration = Duration::from_millis(50);

/// The requests that wait in one process.
#[derive(Clone, Debug)]
pub struct Queue {
    places: Arc<Semaphore>,
    draining: DrainSignal,
    drain_timeout: Duration,
}

/// One request's right to wait.
pub(super) struct Place {
    _permit: OwnedSemaphorePermit,
    /// The longest wait that the call's deadline allows.
    pub(super) wait_max: Duration,
    pub(super) bill: Option<BillGuard>,
}

/// Cancels a request's holds unless they are taken.
struct HoldGuard<'a> {
    decider: &'a Decider,
    id: Option<ReservationId>,
}

impl Queue {
    /// An empty queue, in a process that exits `drain_timeout` after `draining` has fired.
    pub fn new(draining: DrainSignal, drain_timeout: Duration) -> Self {
        Self { places: Arc::new(Semaphore::new(WAITING_MAX)), draining, drain_timeout }
    }

    /// Taken before the decision, because a booked hit cannot be turned into a denial.
    pub(super) fn enter(&self, deadline: Option<Monotonic>, now: Monotonic) -> Option<Box<Place>> {
        let wait_max = time_to_wait(deadline.map_or(Duration::MAX, |it| it.since(now)))?;
        let permit = Arc::clone(&self.places).try_acquire_owned().ok()?;
        Some(Box::new(Place { _permit: permit, wait_max, bill: None }))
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
    use tollgate_runtime::drain::Drain;

    use super::*;

    #[test]
    fn waits_and_places_are_bounded() {
        let (queue, now) = (Queue::new(Drain::new().watch(), Duration::ZERO), Monotonic::default());
        let enter = |millis| queue.enter(Some(now.plus(Duration::from_millis(millis))), now);
        let waits = [20, 200, 10_000].map(|millis| Some(enter(millis)?.wait_max.as_millis()));
        assert_eq!(waits, [None, Some(150), Some(9_000)]);
        let all: Vec<_> = std::iter::from_fn(|| enter(200)).collect();
        assert_eq!(all.len(), WAITING_MAX);
    }
}
