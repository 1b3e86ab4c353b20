//! Takes a request through its [queue](super::queue), between its charge and its verdict, and bounds
//! its wait for slots by its caller's patience.

use std::time::Duration;

use tollgate_auth::{Denial, EDGE_KEY, Identity, reasons};
use tollgate_core::descriptor::Request;
use tollgate_core::error_code::ErrorCode;
use tollgate_runtime::boxed::out_of_line;

use super::admitted::Admitted;
use super::context_keys::{SLOT_WAIT_KEY, TIMEOUT_KEY};
use super::limit_result::{LimitDenial, LimitResult};
use super::limits::RequestLimits;
use super::matched_limits::MatchedLimits;
use super::queue::{Place, time_to_wait};
use super::recheck::check_records;
use super::screening::caller_id;
use crate::backlog::BillGuard;
use crate::decide::{Admission, CallOptions, CheckResult, DecideError, HoldRequest, Patience};

impl<'a> RequestLimits<'a> {
    /// Admits a request that holds slots or estimates. Fails with the reason if its access is
    /// withdrawn while it waits for slots.
    pub(super) async fn admit<'r>(
        &self,
        identity: &Identity,
        request: &Request<'r>,
        matched: &MatchedLimits<'_>,
        options: CallOptions,
    ) -> Result<Admission<'r>, ErrorCode>
    where
        'a: 'r,
    {
        let hold = HoldRequest { id: self.asker.hold(self.request), descriptors: matched.held };
        if matched.applied.iter().any(|it| it.limit.waits_for_slots()) {
            return out_of_line(|| self.admit_in_turn(identity, request, hold, options)).await;
        }
        Ok(self.decider.admit(self.active, request, hold, options).await)
    }

    async fn admit_in_turn<'r>(
        &self,
        identity: &Identity,
        request: &Request<'r>,
        hold: HoldRequest,
        options: CallOptions,
    ) -> Result<Admission<'r>, ErrorCode>
    where
        'a: 'r,
    {
        let time = |key| {
            let millis = self.request.context_value(key)?;
            Some(Duration::from_millis(millis.parse().unwrap_or(0)))
        };
        let offered = match time(SLOT_WAIT_KEY) {
            Some(offered) => offered,
            // That edge would take a wait for this node's failure.
            None if self.request.context_value(EDGE_KEY).is_some() => Duration::ZERO,
            None => Duration::MAX,
        };
        let now = self.decider.clock().monotonic();
        let left = self.deadline.map(|deadline| deadline.since(now)).or_else(|| time(TIMEOUT_KEY));
        let wait_max = offered.min(time_to_wait(left.unwrap_or(Duration::MAX)).unwrap_or_default());
        let patience = Patience { caller: caller_id(Some(identity), self.request), wait_max };
        let address = self.request.source;
        let caller = [Admitted { identity: Some(identity), address, ..Admitted::default() }];
        let recheck = || async {
            let newest = self.decider.snapshot();
            let found = check_records(self.decider, &newest.authorization, &caller).await;
            found.into_iter().flatten().next()
        };
        self.decider.admit_in_turn(self.active, request, hold, options, patience, recheck).await
    }

    /// `None` for a standalone edge, which has a queue of its own. A request without a place is denied
    /// as if no limit queued.
    #[cold]
    pub(super) fn enter_queue(&self, identity: &Identity) -> Option<Box<Place>> {
        if self.queue.is_none() || self.request.context_value(EDGE_KEY).is_some() {
            return None;
        }
        let caller = caller_id(Some(identity), self.request);
        let permit = self.decider.slot_queue().places().take(caller, 1).ok()?;
        Place::new(permit, self.deadline, self.decider.clock().monotonic())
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
    /// Denies a request whose access was withdrawn while it waited, and so has spent nothing.
    #[cold]
    pub(super) fn withdraw(&mut self, reason: ErrorCode, bill: Option<BillGuard>) {
        if let Some(bill) = bill {
            bill.close();
        }
        self.denied = Some(LimitDenial::Refused(Denial::new(reason).into()));
    }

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
