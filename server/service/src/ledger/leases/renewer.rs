//! Renews this process's leases in the background, in batches.
//!
//! Rounds overlap, so that a new slice does not wait for the renewals in flight.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{sleep, timeout};
use tollgate_core::command::LeaseOp;
use tollgate_core::lease::{Grant, RETURN_TIMEOUT, Renewal};
use tollgate_core::limit::Quota;
use tollgate_proto::agent::DescriptorRenewal;
use tollgate_proto::v1::RENEWALS_MAX;
use tollgate_telemetry::metrics;

use super::LeaseBroker;
use super::holder::{LeaseHolder, LeaseTarget};

/// How long the renewer sleeps without slices; a new one wakes it.
const IDLE: Duration = Duration::from_secs(60);

/// A renewal on its way.
struct Pending {
    shard: usize,
    hash: u64,
    target: Arc<LeaseTarget>,
    renewal: Renewal,
}

impl LeaseBroker {
    /// Keeps this process's leases renewed. Never ends.
    pub async fn keep_renewed(&self) {
        let Some(holder) = &self.holder else { return std::future::pending().await };
        // Bounded by the timeout and the gap between rounds.
        let mut rounds = FuturesUnordered::new();
        loop {
            rounds.push(self.renew_due(holder));
            let mut due = pin!(self.wait_until_due(holder));
            loop {
                tokio::select! {
                    biased;
                    Some(()) = rounds.next() => {}
                    () = &mut due => break,
                }
            }
        }
    }

    /// Returns all leases, for a process that has answered its last call.
    pub async fn return_all(&self) {
        let Some(holder) = &self.holder else { return };
        let rounds = async {
            // The second round returns what a renewal in flight was granted.
            for _ in 0..2 {
                holder.release_all(&*self.ledger.clock);
                self.renew_due(holder).await;
            }
        };
        let _ = timeout(RETURN_TIMEOUT, rounds).await;
    }

    async fn wait_until_due(&self, holder: &LeaseHolder) {
        let tables = || holder.shards.iter().map(|shard| shard.lock());
        let round_trip = holder.round_trips.lock().estimate();
        sleep(round_trip.round_gap(tables().map(|shard| shard.table.len()).sum())).await;
        loop {
            let next = tables().filter_map(|shard| shard.table.next_renewal()).min();
            let wait = next.map_or(IDLE, |next| next.since(holder.now(&*self.ledger.clock)));
            if wait.is_zero() {
                return;
            }
            let _ = timeout(wait, holder.wake.notified()).await;
        }
    }

    async fn renew_due(&self, holder: &LeaseHolder) {
        let (mut due, round_trip) = (Vec::new(), holder.round_trips.lock().estimate());
        for (at, shard) in holder.shards.iter().enumerate() {
            let table = &mut shard.lock().table;
            table.expire_subleases(self.ledger.local_now().log);
            table.renew_due(
                round_trip,
                holder.now(&*self.ledger.clock),
                |hash, leased, renewal| {
                    due.push(Pending {
                        shard: at,
                        hash,
                        target: Arc::clone(&leased.target),
                        renewal,
                    });
                },
            );
        }
        if due.is_empty() {
            return;
        }
        let sent_at = self.ledger.clock.monotonic();
        let batches = due.chunks(RENEWALS_MAX).map(|batch| self.renew_batch(holder, batch));
        let is_answered = !join_all(batches).await.contains(&false);
        holder.round_trips.lock().record(self.ledger.clock.monotonic().since(sent_at), is_answered);
        // The grants have rescheduled their slices.
        holder.wake.notify_one();
    }

    /// Renews a batch, and returns whether each renewal got its grant.
    async fn renew_batch(&self, holder: &LeaseHolder, batch: &[Pending]) -> bool {
        let results = self.send_renewals(holder, batch).await;
        let answered = results.iter().flatten().count().min(batch.len());
        metrics::count_renewals(answered, batch.len() - answered);
        let (now, mut results) = (holder.now(&*self.ledger.clock), results.into_iter());
        for Pending { shard, hash, renewal, .. } in batch {
            let (result, mut shard) = (results.next().flatten(), holder.shards[*shard].lock());
            let Some(entry) = shard.table.find_lease(*hash, renewal.id) else { continue };
            entry.slice.finish(renewal.seq, result.as_ref().map(|(grant, _)| grant), now);
            entry.subject.quota =
                result.and_then(|(_, quota)| quota).unwrap_or(entry.subject.quota);
        }
        answered == batch.len()
    }

    /// The grant of each renewal, with the quota if a node has named it.
    async fn send_renewals(
        &self,
        holder: &LeaseHolder,
        batch: &[Pending],
    ) -> Vec<Option<(Grant, Option<Quota>)>> {
        if let Some(nodes) = self.ledger.nodes() {
            let lease = |Pending { target, renewal, .. }: &Pending| DescriptorRenewal {
                renewal: Some((*renewal).into()),
                ..target.descriptor.clone()
            };
            let round_trip = batch.first().and_then(|first| first.renewal.round_trip);
            let timeout = round_trip.unwrap_or_default().timeout();
            return nodes.renew(&holder.name, batch.iter().map(lease).collect(), timeout).await;
        }
        let lease = |Pending { target, renewal, .. }: &Pending| LeaseOp {
            op: target.op.clone(),
            mode: target.mode,
            holder: holder.name.clone(),
            renewal: *renewal,
        };
        let grants = self.renew_at_ledger(batch.iter().map(lease).collect()).await;
        grants.into_iter().map(|grant| Some((grant?, None))).collect()
    }
}
