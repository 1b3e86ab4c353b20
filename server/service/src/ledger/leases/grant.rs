//! Grants leases to other processes: a node from its ledger, an agent from its own slices.
//!
//! A node does not split its slices, so that a holder can renew at any node, and every node can
//! name it.

use tollgate_core::command::{Call, Command, LeaseOp, Reply};
use tollgate_core::descriptor::Request;
use tollgate_core::lease::{Grant, NAME_BYTES_MAX, Renewal};
use tollgate_core::limit::Mode;
use tollgate_core::plan::{Operation, Plan, is_unprintable};

use super::LeaseBroker;
use super::holder::{LeaseHolder, PlannedOp, find, mode_of, shard_of};
use crate::ledger::LedgerReply;

/// A holder's renewal, with the request that leads to its bucket.
pub(crate) struct LeaseRequest<'a> {
    pub(crate) request: Request<'a>,
    pub(crate) plan: Plan<'a>,
    /// The leased operation's index in the plan; `None` if the holder cannot lease any.
    pub(crate) index: Option<usize>,
    pub(crate) renewal: Renewal,
}

impl<'a> LeaseRequest<'a> {
    /// The operation that it leases.
    pub(crate) fn operation(&self) -> Option<&Operation<'a>> {
        self.plan.operations.get(self.index?)
    }
}

impl LeaseBroker {
    /// The grant of each request, `None` where the ledger did not answer. The operations get the
    /// quotas that the ledger enforces.
    pub(crate) async fn grant(
        &self,
        holder: &str,
        requests: &mut [LeaseRequest<'_>],
    ) -> Vec<Option<Grant>> {
        let holder = &holder[..holder.floor_char_boundary(NAME_BYTES_MAX)];
        let name = holder.replace(is_unprintable, "?");
        if let (Some(own), Some(_)) = (&self.holder, self.ledger.nodes()) {
            return requests.iter_mut().map(|request| self.split(own, &name, request)).collect();
        }
        let lease = |request: &LeaseRequest<'_>| {
            let (operation, holder) = (request.operation()?, name.as_str().into());
            let (op, mode) = (operation.to_charge_op(&self.ledger.secret), mode_of(operation));
            Some(LeaseOp { op, mode, holder, renewal: request.renewal })
        };
        let leases = requests.iter().filter_map(lease).collect();
        let mut grants = self.renew_at_ledger(leases).await.into_iter();
        let grant = |request: &LeaseRequest<'_>| match request.operation() {
            Some(_) => grants.next().flatten(),
            None => Some(Grant::NONE),
        };
        requests.iter().map(grant).collect()
    }

    fn split(&self, own: &LeaseHolder, name: &str, lease: &mut LeaseRequest<'_>) -> Option<Grant> {
        let leased = lease.operation().filter(|operation| mode_of(operation) != Mode::Exact);
        let Some((operation, index)) = leased.zip(lease.index) else { return Some(Grant::NONE) };
        let (now, mut shard) =
            (own.now(&*self.ledger.clock), own.shards[shard_of(operation)].lock());
        let planned = PlannedOp { request: &lease.request, plan: &lease.plan, index };
        let is_wanted = |_: &mut _| lease.renewal.want > 0;
        let entry = match find(&mut shard.table, operation) {
            None => own.open(&mut shard.table, planned, is_wanted, now),
            found => found,
        };
        let Some(entry) = entry else { return Some(Grant::NONE) };
        let grant = entry.slice.split(&lease.renewal, name, now, self.ledger.local_now().log);
        lease.plan.operations.get_mut(index)?.quota = entry.subject.quota;
        if entry.slice.expedite_if_low(now) {
            own.wake.notify_one();
        }
        grant
    }

    /// Executes renewals; empty if the ledger did not answer within their holder's timeout.
    pub(super) async fn renew_at_ledger(&self, leases: Vec<LeaseOp>) -> Vec<Option<Grant>> {
        let round_trip = leases.iter().filter_map(|lease| lease.renewal.round_trip).max();
        let deadline = self.ledger.clock.monotonic().plus(round_trip.unwrap_or_default().timeout());
        let call = Call::new(Command::Renew { leases });
        match self.ledger.execute(call, Some(deadline)).await {
            Ok(LedgerReply { reply: Reply::Granted(grants), .. }) => grants,
            _ => Vec::new(),
        }
    }
}
