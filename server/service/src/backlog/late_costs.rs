//! Keeps the cost that Envoy has sent after a response, until a ledger has taken it.
//!
//! Envoy sends such a cost once, and ignores the answer. So the process that receives it gives it a
//! [bill](tollgate_core::bill), under which it can be repeated.

use tollgate_core::bill::BillTag;
use tollgate_core::descriptor::{CallMode, Request};
use tollgate_proto::agent::DecideRequest;

use super::Backlog;
use super::report::{LateCost, Report};

/// The cost of a call that waits for the ledger. Dropping it adds the cost to the backlog.
pub(crate) struct CostGuard<'a> {
    backlog: &'a Backlog,
    request: Option<&'a Request<'a>>,
    mode: CallMode,
    tag: BillTag,
}

impl Backlog {
    /// Opens a bill for the costs of a rate-limit call.
    pub(crate) fn open_cost<'a>(
        &'a self,
        request: &'a Request<'a>,
        mode: CallMode,
    ) -> CostGuard<'a> {
        CostGuard { backlog: self, request: Some(request), mode, tag: self.bills.open() }
    }
}

impl CostGuard<'_> {
    /// The tag for the call.
    pub(crate) const fn tag(&self) -> BillTag {
        self.tag
    }

    /// Forgets the cost, because the ledger has answered.
    pub(crate) fn close(mut self) {
        self.request = None;
        self.backlog.bills.close(self.tag.id);
    }
}

impl Drop for CostGuard<'_> {
    fn drop(&mut self) {
        let Some(request) = self.request else { return };
        let call = DecideRequest {
            late_descriptors: request.descriptors.iter().map(Into::into).collect(),
            hits_addend: tollgate_proto::large::saturate(request.hits_addend),
            bill: Some(self.tag.into()),
            ..DecideRequest::in_mode(request.domain, self.mode)
        };
        self.backlog.add(Report::Cost(LateCost::new(self.tag.id, &call)));
    }
}
