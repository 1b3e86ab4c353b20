//! Takes a request through its [queue](super::queue), between its charge and its verdict.

use tollgate_auth::{Denial, EDGE_KEY, reasons};

use super::limit_result::{LimitDenial, LimitResult};
use super::limits::RequestLimits;
use super::queue::Place;
use crate::backlog::BillGuard;
use crate::decide::{CheckResult, DecideError};

impl RequestLimits<'_> {
    /// `None` for a standalone edge, which has a queue of its own.
    #[cold]
    pub(super) fn enter_queue(&self) -> Option<Box<Place>> {
        let queue = self.queue.filter(|_| self.request.context_value(EDGE_KEY).is_none())?;
        queue.enter(self.deadline, self.decider.clock().monotonic())
    }

    /// Waits until the request is due, or denies it.
    pub(super) async fn wait(&self, place: Box<Place>, result: &mut LimitResult<'_>) {
        let Some(queue) = self.queue else { return };
        let hold = result.ticket.as_ref().map(|ticket| ticket.id);
        if !queue.wait(place, result.delay, self.decider, hold).await {
            let message = "the gateway is shutting down; retry later";
            let denial = Denial::with_message(reasons::SHUTTING_DOWN, message);
            let denied = Some(LimitDenial::Refused(denial.into()));
            *result = LimitResult { denied, ..LimitResult::default() };
        }
    }
}

impl LimitResult<'_> {
    /// Closes the bill of a request whose outcome is known. That of a queued one stays open.
    #[inline]
    pub(super) fn take_bill(
        &mut self,
        bill: Option<BillGuard>,
        place: Option<Box<Place>>,
        checked: &Result<CheckResult<'_>, DecideError>,
    ) {
        if let (Some(mut place), Ok(checked)) = (place, checked)
            && !checked.decision.delay().is_zero()
        {
            place.bill = bill;
            self.delay = checked.decision.delay();
            self.place = Some(place);
        } else if let Some(bill) = bill
            && !checked.as_ref().is_err_and(|error| error.may_be_executed())
        {
            bill.close();
        }
    }
}
