//! The slots, estimates and billed hits of one request behind Envoy. Dropping them settles them.
//!
//! A stream closes alike if its client leaves and if its upstream breaks off, but these cost
//! differently until there is output. So Envoy keeps both costs in its metadata for that long, and
//! reports the request's end to any node: see [`PendingCosts`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::StatusCode;
use tollgate_auth::{ResponseCost, RouteLimit};
use tollgate_core::bill::BillId;
use tollgate_core::response::{Output, ResponseSummary};
use tollgate_core::time::Monotonic;
use tollgate_edge::Meter;

use super::ExtProc;
use crate::decide::{Decider, Receipt};
use crate::holds::{Hold, ONLY_BILL, PENDING_KEY, PendingCosts, SettledCost, Ticket};
use crate::snapshot::ActiveConfig;

/// The time for Envoy's report, after which the request is settled without it.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The holds, receipt and meter of an admitted request.
pub(super) struct Charges {
    decider: Arc<Decider>,
    /// The configuration with the prices of the admission.
    active: Arc<ActiveConfig>,
    route: Arc<str>,
    pub(super) meter: Meter,
    holds: Option<(Hold, Box<Ticket>)>,
    receipt: Option<Receipt>,
    /// Present if Envoy reports the request's end.
    bill: Option<BillId>,
    /// The metadata that Envoy has for that report.
    pending: Option<String>,
    /// Whether the costs read the response's body or trailers.
    reads_rest: bool,
    /// Whether Envoy was told to forward the request.
    pub(super) is_forwarded: bool,
    is_waived: bool,
    admitted_at: Monotonic,
    has_deadline: bool,
    has_head: bool,
}

/// The parts of a decision that its request must end.
pub(super) struct Owed {
    pub(super) route: Arc<str>,
    pub(super) ticket: Option<Box<Ticket>>,
    pub(super) receipt: Option<Receipt>,
    pub(super) client: Option<std::net::IpAddr>,
    pub(super) bill: Option<BillId>,
}

impl Charges {
    /// Takes over what a request owes. It must await the future before it leaves.
    pub(super) fn new(
        service: &ExtProc,
        active: &Arc<ActiveConfig>,
        Owed { route, ticket, receipt, client, bill }: Owed,
    ) -> (Self, Option<BoxFuture<'static, ()>>) {
        let limits = active.authorization.authorizer.limits(&route);
        let selection = ticket.as_ref().filter(|it| !it.estimates.is_empty()).map(|_| {
            Arc::new(ResponseCost::selection(limits.iter().filter_map(RouteLimit::response_cost)))
        });
        let reads_rest =
            selection.as_ref().is_some_and(|it| it.reads_body() || !it.trailers.is_empty());
        let (hold, confirmed) = ticket.as_ref().map(|it| service.holder.keep(it, client)).unzip();
        let charges = Self {
            decider: Arc::clone(&service.decider),
            active: Arc::clone(active),
            route,
            meter: Meter::detached(selection),
            holds: hold.zip(ticket),
            receipt,
            bill,
            pending: None,
            reads_rest,
            is_forwarded: false,
            is_waived: false,
            admitted_at: service.decider.clock().monotonic(),
            has_deadline: false,
            has_head: false,
        };
        (charges, confirmed.flatten())
    }

    /// Whether the request holds slots or estimates.
    pub(super) fn holds(&self) -> bool {
        self.holds.is_some()
    }

    pub(super) fn has_estimates(&self) -> bool {
        self.ticket().is_some()
    }

    /// Whether a charge depends on a report that Envoy is not set to make.
    pub(super) fn lacks_report(&self) -> bool {
        let is_priced = |limit: &RouteLimit| !limit.is_shadow && limit.response_cost().is_some();
        self.bill.is_none()
            && (self.receipt.is_some()
                || self.has_estimates() && self.limits().iter().any(is_priced))
    }

    /// Whether a limit outside shadow mode needs the response's usage.
    pub(super) fn enforces_usage(&self) -> bool {
        self.ticket().is_some_and(|ticket| ticket.enforces_usage(self.limits()))
    }

    /// Edits the request's headers, so that its response can be read.
    pub(super) fn start(&mut self, headers: &mut http::HeaderMap, deadline: Option<Duration>) {
        self.has_deadline = deadline.is_some();
        self.meter.start(headers, true, deadline);
    }

    /// Charges nothing for a request that the upstream has answered. It keeps its slots.
    pub(super) fn waive(&mut self) {
        self.is_waived = true;
        // The other decision may share the bill, which a void would refund too.
        self.receipt.take().into_iter().for_each(|receipt| self.decider.queue_refund(receipt));
    }

    /// Notes the upstream's head, and returns whether the costs depend on what follows it.
    pub(super) fn needs_rest(&mut self) -> bool {
        self.has_head = true;
        let is_estimated =
            || self.costs(&self.summary(false)).iter().any(SettledCost::is_estimated);
        self.reads_rest = self.reads_rest || self.has_estimates() && is_estimated();
        self.reads_rest
    }

    /// The entry for Envoy's report, if it has changed.
    pub(super) fn pending_entry(&mut self) -> Option<(String, String)> {
        if self.bill.is_none() || self.pending.as_deref() == Some("") {
            return None;
        }
        let text = match self.pending_costs() {
            Some(costs) => costs.to_text(),
            None if self.receipt.is_some() && !self.has_head => ONLY_BILL.to_owned(),
            None => String::new(),
        };
        let is_new = self.pending.as_ref() != Some(&text);
        is_new.then(|| (PENDING_KEY.to_owned(), self.pending.insert(text).clone()))
    }

    /// `None` once the cause of an early end no longer matters.
    fn pending_costs(&self) -> Option<PendingCosts> {
        let ticket = self.ticket().filter(|_| self.reads_rest || !self.has_head)?;
        let left = self.response(false);
        let is_open = match left.output {
            Output::None => true,
            Output::Opaque => self.meter.usage_format().is_some(),
            Output::Text => false,
        };
        is_open.then(|| {
            let mut failed = self.response(true);
            // If a break follows the head at once, neither this node's reply nor the head gets out.
            failed.status.get_or_insert(StatusCode::BAD_GATEWAY.as_u16());
            let (left, failed) = (self.costs(&left), self.costs(&failed));
            PendingCosts { id: ticket.id, left, failed, has_deadline: self.has_deadline }
        })
    }

    /// Settles the request, and returns the entries for Envoy's log and report.
    pub(super) fn settle(&mut self) -> Vec<(String, String)> {
        let response = self.summary(false);
        let costs = self.costs(&response);
        if let Some((mut hold, _)) = self.holds.take() {
            hold.set_costs(&costs);
            // Envoy reports its last metadata if the stream ends before a later reply arrives.
            hold.is_shared = self.bill.is_some();
        }
        match (self.receipt.take().filter(|_| !response.reached_upstream), self.bill) {
            (None, _) => {}
            // Envoy may void the bill too, which then refunds nothing more.
            (Some(_), Some(bill)) => self.decider.backlog().push_void(bill),
            (Some(receipt), None) => self.decider.queue_refund(receipt),
        }
        let settled = (!costs.is_empty()).then(|| SettledCost::describe(&costs));
        let settled = settled.map(|text| ("settled".to_owned(), text));
        settled.into_iter().chain(self.pending_entry()).collect()
    }

    /// A client that gets this node's 503 pays as for an upstream that has failed.
    pub(super) fn cut_by_node(&self) {
        if !self.has_head {
            self.meter.fail(true, Some(StatusCode::SERVICE_UNAVAILABLE));
        }
    }

    /// Ends a request whose stream Envoy has closed.
    pub(super) fn settle_unless_reported(&mut self) {
        let is_pending = self.pending.as_deref().is_some_and(|it| !it.is_empty());
        if !(self.is_forwarded && is_pending && self.has_estimates()) {
            return;
        }
        let costs = self.costs(&self.summary(false));
        if let Some((hold, _)) = self.holds.take() {
            hold.settle_unless_ended(costs, REPORT_TIMEOUT);
        }
    }

    /// The ticket, if it has estimates.
    fn ticket(&self) -> Option<&Ticket> {
        self.holds.as_ref().map(|(_, ticket)| &**ticket).filter(|it| !it.estimates.is_empty())
    }

    fn limits(&self) -> &[RouteLimit] {
        self.active.authorization.authorizer.limits(&self.route)
    }

    fn costs(&self, response: &ResponseSummary) -> Vec<SettledCost> {
        self.ticket().map(|ticket| ticket.costs(self.limits(), response)).unwrap_or_default()
    }

    fn summary(&self, is_broken: bool) -> ResponseSummary {
        let mut response = self.response(is_broken);
        response.reached_upstream &= self.is_forwarded;
        response
    }

    /// The response so far, of a request that is taken to be forwarded.
    fn response(&self, is_broken: bool) -> ResponseSummary {
        let age = self.decider.clock().monotonic().since(self.admitted_at);
        let mut response = self.meter.summary(age, is_broken);
        response.reached_upstream &= !self.is_waived;
        response
    }
}

impl Drop for Charges {
    fn drop(&mut self) {
        if self.holds.is_some() || self.receipt.is_some() {
            self.settle();
        }
    }
}
