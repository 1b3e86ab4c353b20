//! Plans requests with the terms of their clients, and changes durable counters for operators.

use tollgate_core::bucket::{Bucket, Grant};
use tollgate_core::command::{AccountUpdate, Command, Reply};
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::limit::Quota;
use tollgate_core::plan::{Operation, Plan};
use tollgate_core::store::{Balance, DurableCounter};
use tollgate_core::time::{LogTime, Now, Wall};

use super::{CallOptions, DecideError, Decider};
use crate::snapshot::{ActiveConfig, RecordUse};

impl Decider {
    /// HOT PATH: plans a request as it must be charged now.
    #[inline]
    pub fn plan<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        record_use: RecordUse,
    ) -> Plan<'a> {
        let mut plan = Plan::new(&active.limits, request);
        if active.has_terms() {
            self.apply_terms(active, &mut plan, record_use);
        }
        plan
    }

    #[inline(never)]
    fn apply_terms(&self, active: &ActiveConfig, plan: &mut Plan<'_>, record_use: RecordUse) {
        active.apply_records(plan, record_use);
        if record_use == RecordUse::All
            && !active.authorization.blocks.is_empty()
            && plan.operations.iter().any(Operation::is_named)
        {
            active.apply_blocks(plan, self.ledger.time_range().earliest);
        }
        if active.has_long_term {
            active.apply_calendars(plan, self.ledger.now().epoch, self.room.has_spare());
            let precedes_level_24 = self.ledger.precedes_level_24();
            for operation in &mut plan.operations {
                self.room.admit(operation, &self.ledger);
                // A cluster's ledger does the same for every command.
                if precedes_level_24 && operation.quota.is_durable() {
                    operation.quota.legacy.precedes_level_24 = true;
                }
            }
        }
    }

    /// Whether the durable counters were at their bound a second ago.
    pub fn is_durable_full(&self) -> bool {
        self.room.is_full()
    }

    /// A top-up with the caller's ID.
    pub fn grant(&self, id: &str, hits: i64, expires: Option<Wall>) -> Grant {
        let hash = self.secret().fingerprint(id.as_bytes()).low();
        Grant { id: hash, name: id.into(), hits, expires, at: Wall::default() }
    }

    /// Adds credits to the counter of `operation`, once for each ID.
    ///
    /// # Errors
    /// [`DecideError`]; `Conflict` if the ID was used for another amount.
    pub async fn top_up(
        &self,
        operation: &Operation<'_>,
        grant: Grant,
    ) -> Result<Balance, DecideError> {
        let op = Box::new(operation.to_charge_op(self.secret()));
        match self.execute(Command::TopUp { op, grant }, CallOptions::default()).await?.reply {
            Reply::ToppedUp(balance) => {
                // Also for a repeated ID, whose first call may have ended before its sync.
                self.ledger.sync_journal().await?;
                Ok(balance)
            }
            _ => Err(DecideError::Internal),
        }
    }

    /// Gives a single node's durable counters a past, for the demo and for benchmarks. `hits` are in
    /// order of time, and replace all that the counters of `request` have.
    pub fn backfill(&self, request: &Request<'_>, hits: &[(Wall, u64)]) {
        let active = self.snapshot();
        let mut plan = self.plan(&active, request, RecordUse::Quotas);
        let mut buckets = vec![Bucket::Account(Box::default()); plan.operations.len()];
        for &(epoch, hits) in hits {
            active.apply_calendars(&mut plan, epoch, false);
            let now = Now { log: LogTime::from_nanos(epoch.as_nanos()), epoch };
            for (bucket, operation) in buckets.iter_mut().zip(&plan.operations) {
                let quota = Quota { notifies: false, ..operation.quota.with_overdraft() };
                bucket.charge(&quota, Charge::Hits(hits), now);
            }
        }
        for (bucket, Operation { key, domain, label, .. }) in
            buckets.into_iter().zip(plan.operations)
        {
            let counter = DurableCounter { bucket, text: label.to_text().into(), domain };
            self.ledger
                .local()
                .into_iter()
                .for_each(|local| local.put_account(key, counter.clone()));
        }
    }

    /// Acknowledges notices, or redates or deletes durable counters.
    ///
    /// # Errors
    /// [`DecideError`]. Repeating the call is safe.
    pub async fn update_accounts(&self, updates: Vec<AccountUpdate>) -> Result<(), DecideError> {
        self.execute(Command::UpdateAccounts { updates }, CallOptions::default()).await?;
        Ok(())
    }
}
