//! Connects the ends of the edge's requests to their holds, and sends the holder's updates.

use std::sync::Arc;
use std::thread::JoinHandle;

use anyhow::Context as _;
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_core::key::KeySecret;
use tollgate_core::response::ResponseSummary;
use tollgate_edge::{Completion, DecisionRequest};
use tollgate_nodes::CallRules;
use tollgate_service::decide::Decider;
use tollgate_service::holds::{Hold, Holder, Ticket};
use tollgate_service::snapshot::ActiveConfig;

use super::DecidedBy;

/// Runs the holder on a thread of its own, which outlives the cores and their last requests.
pub(super) struct HolderThread {
    pub(super) holder: Arc<Holder>,
    thread: JoinHandle<()>,
}

/// The holds of one running request.
struct RequestHold {
    hold: Hold,
    /// With estimates: their ticket, the request's configuration and its route.
    budgets: Option<(Box<Ticket>, Arc<ActiveConfig>, Arc<str>)>,
}

impl HolderThread {
    pub(super) fn start(decider: &Arc<Decider>, decided_by: DecidedBy) -> anyhow::Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret)
            .context("cannot generate random bytes for the IDs of holds")?;
        let is_local = matches!(decided_by, DecidedBy::Local) && !decider.may_wait();
        let holder = Arc::new(Holder::new(decider, is_local, KeySecret::new(secret)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (own, decider) = (Arc::clone(&holder), Arc::clone(decider));
        let run =
            async move || own.run(async |it| decided_by.update_holds(&decider, it).await).await;
        let thread = std::thread::Builder::new().name("holds".to_owned());
        let thread = thread.spawn(move || runtime.block_on(run()))?;
        Ok(Self { holder, thread })
    }

    /// Sends the last updates.
    pub(super) fn shutdown(self) {
        self.holder.stop();
        let _ = self.thread.join();
    }
}

impl DecidedBy {
    /// Sends updates to the ledger that has admitted their requests.
    pub async fn update_holds(
        &self,
        decider: &Decider,
        updates: Vec<HoldUpdate>,
    ) -> Vec<UpdateResult> {
        let Self::Nodes(credentials) = self else {
            return decider.update_holds(updates, None).await;
        };
        let nodes = decider.called_nodes();
        nodes.update_holds(CallRules::default(), credentials, &updates).await.unwrap_or_default()
    }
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

impl Completion for RequestHold {
    fn has_estimates(&self) -> bool {
        self.budgets.is_some()
    }

    fn enforces_usage(&self) -> bool {
        let Some((ticket, active, route)) = &self.budgets else { return false };
        active.authorization.authorizer.limits(route).iter().any(|limit| {
            !limit.is_shadow
                && limit.response_cost().is_some_and(|cost| cost.usage.is_some())
                && ticket.estimates.iter().any(|it| *it.limit == **limit.stored_name())
        })
    }

    fn settle(&mut self, response: &ResponseSummary) -> Option<Box<str>> {
        let Some((ticket, active, route)) = self.budgets.take() else {
            self.hold.set_costs(&[]);
            return None;
        };
        let costs = ticket.costs(active.authorization.authorizer.limits(&route), response);
        self.hold.set_costs(&costs);
        Some(costs.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ").into())
    }
}
