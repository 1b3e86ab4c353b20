//! Leases in a node or an agent: it holds slices for its own decisions, and grants them to others.
//!
//! `holder.rs` decides from the slices, `renewer.rs` keeps them filled, `grant.rs`
//! serves other holders, and `report.rs` updates the metrics. The protocol is
//! [`tollgate_core::lease`].

mod grant;
mod holder;
mod remaining;
mod renewer;
mod report;

use std::sync::Arc;

use tollgate_core::bucket::Outcome;
use tollgate_core::descriptor::Request;
use tollgate_core::plan::{Item, Plan};
use tollgate_core::time::Now;

pub(crate) use self::grant::LeaseRequest;
use self::holder::LeaseHolder;
pub(crate) use self::remaining::add_slices_to_remaining;
pub use self::report::is_silent;
use super::Ledger;
use crate::snapshot::ConfigStore;

/// Obtains leases from the ledger, for this process and for its callers.
pub struct LeaseBroker {
    ledger: Arc<Ledger>,
    /// This process's slices, if its counters are elsewhere.
    holder: Option<Arc<LeaseHolder>>,
}

impl LeaseBroker {
    pub(crate) const fn new(ledger: Arc<Ledger>) -> Self {
        Self { ledger, holder: None }
    }

    /// Lets this process hold slices under `name`. `id` must be random.
    pub(crate) fn hold_as(&mut self, id: u64, name: &str, config: &ConfigStore) {
        let clock = Arc::clone(&self.ledger.clock);
        let holder = Arc::new(LeaseHolder::new(id, name, self.ledger.secret, &*clock));
        self.holder = Some(Arc::clone(&holder));
        // Slices of changed limits would strand until they are idle.
        config.on_replace(move || holder.release_all(&*clock));
    }

    /// HOT PATH: charges this process's slices; `None` if the request needs an exact decision.
    #[inline]
    pub(crate) fn spend(
        &self,
        request: &Request<'_>,
        plan: &mut Plan<'_>,
    ) -> Option<(Vec<Outcome>, Now)> {
        if !LeaseHolder::may_decide(plan) {
            return None;
        }
        // For a descriptor without limits, the nodes may have a rule that an agent's file lacks.
        let is_counted = |item: &_| matches!(item, &Item::Counted(_));
        if self.ledger.nodes().is_some() && !plan.items.iter().all(is_counted) {
            return None;
        }
        let Ledger { clock, time, .. } = &*self.ledger;
        let (holder, monotonic) = (self.holder.as_ref()?, clock.monotonic());
        let outcomes = holder.spend(request, plan, holder.time(monotonic, clock.wall()))?;
        Some((outcomes, time.now(monotonic)))
    }
}
