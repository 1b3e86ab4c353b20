//! Ends and refunds the requests of a holder that only reports to this process: Envoy, or a caller
//! of `Authorize`.
//!
//! A report that the ledger has not taken goes to the backlog, and its call fails so that the holder
//! repeats it. So it outlasts the death of either process.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::bill::BillId;
use tollgate_core::command::{HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::key::ReservationId;
use tollgate_proto::edge::RedeemRequest;

use super::SettledCost;
use super::prices::PriceCache;
use super::reporter::HoldReporter;
use crate::backlog::Backlog;
use crate::decide::{DecideError, Decider, Receipt};

/// Reports that holders may still repeat. Beyond this, the backlog can get one twice.
const WAITING_MAX: usize = 1 << 17;

/// Takes remote holders' reports to the ledger.
pub(crate) struct RemoteHolds {
    pub(super) decider: Arc<Decider>,
    pub(super) reporter: HoldReporter,
    pub(crate) prices: PriceCache,
    /// Hashes of the reports whose calls have not succeeded yet.
    waiting: Mutex<BTreeSet<u64>>,
}

/// Names the fixed costs of a request that reached no upstream.
#[derive(Clone, Copy)]
pub(crate) enum Refund<'a> {
    Receipt(&'a str),
    Bill(BillId),
}

impl RemoteHolds {
    pub(crate) fn new(decider: Arc<Decider>) -> Self {
        let (reporter, prices, waiting) = Default::default();
        Self { decider, reporter, prices, waiting }
    }

    pub(crate) async fn refund(&self, refund: Refund<'_>) -> Result<(), DecideError> {
        let mut request = RedeemRequest::default();
        let hash = match refund {
            Refund::Bill(id) => {
                request.bills.push(id.into());
                id.sender ^ id.sequence
            }
            Refund::Receipt(text) => {
                request.receipt.push_str(text);
                self.decider.secret().fingerprint(text.as_bytes()).low()
            }
        };
        if self.begin(hash) {
            match refund {
                Refund::Bill(id) => self.decider.backlog().push_void(id),
                Refund::Receipt(text) => self.decider.queue_refund(Receipt::Sealed(text.into())),
            }
        }
        if self.decider.redeem(&request).await.is_pending {
            return Err(DecideError::TimedOut);
        }
        self.waiting.lock().remove(&hash);
        Ok(())
    }

    /// Ends a request's holds with an action that charges `costs`.
    pub(crate) async fn end(
        &self,
        id: ReservationId,
        action: HoldAction,
        costs: &[SettledCost],
    ) -> Result<(), DecideError> {
        let hash = id.high() ^ id.low();
        let is_first = self.begin(hash);
        let end = is_first.then(|| HoldUpdate { id, action: action.clone() });
        let mut guard = EndGuard { backlog: self.decider.backlog(), end };
        match self.send(id, action).await {
            UpdateResult::Failed => return Err(DecideError::TimedOut),
            UpdateResult::Unknown if is_first => self.reporter.lost(),
            UpdateResult::Applied(_) | UpdateResult::Unknown => self.reporter.settled(costs),
        }
        guard.end = None;
        self.waiting.lock().remove(&hash);
        Ok(())
    }

    pub(super) async fn send(&self, id: ReservationId, action: HoldAction) -> UpdateResult {
        let updates = vec![HoldUpdate { id, action }];
        self.decider.update_holds(updates, None).await.pop().unwrap_or(UpdateResult::Failed)
    }

    /// Notes a report, and returns whether this is its first call.
    fn begin(&self, hash: u64) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            waiting.clear();
        }
        waiting.insert(hash)
    }
}

/// Moves an end to the backlog if its attempt fails, or if a shutdown drops it.
struct EndGuard<'a> {
    backlog: &'a Backlog,
    end: Option<HoldUpdate>,
}

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.end.take().into_iter().for_each(|end| self.backlog.push(end));
    }
}
