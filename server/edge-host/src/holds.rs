//! Connects the ends of the edge's requests to their holds, and sends the holder's updates.

use std::sync::Arc;
use std::thread::JoinHandle;

use anyhow::Context as _;
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_core::key::KeySecret;
use tollgate_core::response::ResponseSummary;
use tollgate_edge::{AdmissionState, Completion, DecisionRequest};
use tollgate_nodes::CallRules;
use tollgate_proto::agent::DecideRequest;
use tollgate_proto::edge::{RedeemRequest, RedeemResponse};
use tollgate_service::backlog::Sender;
use tollgate_service::decide::{DecideError, Decider, Receipt};
use tollgate_service::holds::{Hold, Holder, SettledCost, Ticket};
use tollgate_service::snapshot::ActiveConfig;

use super::DecidedBy;

/// Runs the holder on a thread of its own, which outlives the cores and their last requests.
pub struct HolderThread {
    /// Keeps the holds of the edge and of ext_proc.
    pub holder: Arc<Holder>,
    thread: JoinHandle<()>,
}

/// The holds of one running request.
struct RequestHold {
    hold: Hold,
    /// With estimates: their ticket, the request's configuration and its route.
    budgets: Option<(Box<Ticket>, Arc<ActiveConfig>, Arc<str>)>,
}

/// The fixed costs that a running request has paid to billed limits, and its holds.
struct BilledRequest {
    decider: Arc<Decider>,
    receipt: Option<Receipt>,
    holds: Option<Box<dyn Completion>>,
}

impl HolderThread {
    /// Starts the thread.
    pub fn start(decider: &Arc<Decider>, decided_by: DecidedBy) -> anyhow::Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret)
            .context("cannot generate random bytes for the IDs of holds")?;
        let is_local = matches!(decided_by, DecidedBy::Local) && !decider.may_wait();
        let holder = Arc::new(Holder::new(decider, is_local, KeySecret::new(secret)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (own, decider) = (Arc::clone(&holder), Arc::clone(decider));
        let thread = std::thread::Builder::new().name("holds".to_owned()).spawn(move || {
            let sender = LedgerSender { decider: &decider, decided_by };
            runtime.block_on(own.run(async |updates| sender.update_holds(updates).await));
        })?;
        Ok(Self { holder, thread })
    }

    /// Sends the last updates.
    pub fn shutdown(self) {
        self.holder.stop();
        let _ = self.thread.join();
    }
}

/// The way to the ledger that has admitted this process's requests.
pub struct LedgerSender<'a> {
    /// The process's decider.
    pub decider: &'a Decider,
    /// Whether that decider or the nodes admit them.
    pub decided_by: DecidedBy,
}

impl Sender for LedgerSender<'_> {
    async fn update_holds(&self, ends: Vec<HoldUpdate>) -> Vec<UpdateResult> {
        let DecidedBy::Nodes(credentials) = &self.decided_by else {
            return self.decider.update_holds(ends, None).await;
        };
        let nodes = self.decider.called_nodes();
        nodes.update_holds(CallRules::default(), credentials, &ends).await.unwrap_or_default()
    }

    async fn redeem(&self, request: &RedeemRequest) -> RedeemResponse {
        let DecidedBy::Nodes(credentials) = &self.decided_by else {
            return self.decider.redeem(request).await;
        };
        self.decider.called_nodes().redeem(CallRules::default(), credentials, request).await
    }

    async fn charge(&self, cost: &DecideRequest) -> Result<(), DecideError> {
        self.decider.repeat_cost(cost).await
    }
}

/// Has the billed hits of an admitted request refunded if it reaches no upstream.
pub(super) fn attach_receipt(decider: &Arc<Decider>, receipt: Receipt, state: &AdmissionState) {
    let holds = state.completion.take();
    let billed = BilledRequest { decider: Arc::clone(decider), receipt: Some(receipt), holds };
    state.completion.set(Some(Box::new(billed)));
}

/// Gives an admitted request the holds of its ticket.
#[inline]
pub(super) fn attach(
    holder: &Arc<Holder>,
    ticket: Box<Ticket>,
    active: &Arc<ActiveConfig>,
    request: &DecisionRequest<'_>,
) {
    let (hold, confirmed) = holder.keep(&ticket, request.client);
    let has_budgets = !ticket.estimates.is_empty();
    let budgets = has_budgets.then(|| (ticket, Arc::clone(active), Arc::clone(&request.route.id)));
    if let Some(admission) = request.admission {
        admission.confirmed.set(confirmed);
        admission.completion.set(Some(Box::new(RequestHold { hold, budgets })));
    }
}

impl Completion for BilledRequest {
    fn has_estimates(&self) -> bool {
        self.holds.as_ref().is_some_and(|holds| holds.has_estimates())
    }

    fn enforces_usage(&self) -> bool {
        self.holds.as_ref().is_some_and(|holds| holds.enforces_usage())
    }

    fn settle(&mut self, response: &ResponseSummary) -> Option<Box<str>> {
        let settled = self.holds.as_mut().and_then(|holds| holds.settle(response));
        let Some(receipt) = self.receipt.take_if(|_| !response.reached_upstream) else {
            return settled;
        };
        self.decider.queue_refund(receipt);
        settled.or_else(|| Some("cost=0 basis=not_sent".into()))
    }
}

impl Completion for RequestHold {
    fn has_estimates(&self) -> bool {
        self.budgets.is_some()
    }

    fn enforces_usage(&self) -> bool {
        let Some((ticket, active, route)) = &self.budgets else { return false };
        ticket.enforces_usage(active.authorization.authorizer.limits(route))
    }

    fn settle(&mut self, response: &ResponseSummary) -> Option<Box<str>> {
        let Some((ticket, active, route)) = self.budgets.take() else {
            self.hold.set_costs(&[]);
            return None;
        };
        let costs = ticket.costs(active.authorization.authorizer.limits(&route), response);
        self.hold.set_costs(&costs);
        Some(SettledCost::describe(&costs).into())
    }
}
