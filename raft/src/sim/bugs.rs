//! Bugs injected on purpose, to prove that the invariants catch them.
//!
//! The product checks for them only in test builds. A simulation runs on one thread, so the active
//! bug is thread-local.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, HashSlot, HoldAction};
use tollgate_core::descriptor::Charge;
use tollgate_core::replica::{
    Batch, IDEMPOTENCY_PARTS, RESERVATION_PARTS, Replica, ReplicaSnapshot,
};
use tollgate_core::reservation::HOLD_MAX;
use tollgate_core::store::{Part, Shard};
use tollgate_core::time::{LogTime, NANOS_PER_SECOND, Now, saturating_nanos};
use tollgate_proto::log::{decode_batch, encode_batch};

use crate::bootstrap::{LocalNode, PeerInfo};
use crate::machine::GroupState;
use crate::types::{Entry, LogId};

/// A defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InjectedBug {
    /// Batches are executed at the time of the node that executes them.
    LocalTime,
    /// Session responses are forgotten on a leader change.
    ForgottenSessions,
    /// A node that lost its log resumes under its old id.
    OldId,
    /// Calls of a batch are executed in the order of a map whose hashes differ between nodes.
    MapOrder,
    /// Cached denials outlive a refund.
    StaleDenials,
    /// A new leader takes its own wall clock for the ledger's time.
    LeadersWallClock,
    /// Votes are not persisted, so a node that comes back votes again in the same term.
    ForgottenVotes,
    /// A node keeps its id after a loss of power, although its log may lack what it acknowledged.
    IgnoredIdentity,
    /// A mere majority of empty nodes bootstraps a cluster.
    DoubleBootstrap,
    /// The ledger acknowledges a cancellation, and keeps the holds.
    LeakedHolds,
    /// The gateway sends an update only to the first of its groups.
    SkippedGroups,
    /// The ledger charges a settlement whose admission has already ended.
    DoubleSettlement,
    /// The gateway keeps the charges of a request that another group has denied.
    SkippedUndo,
    /// A member deletes its replica when a move begins, not when it has ended.
    EarlyDeletion,
    /// A member that gets a group back forgets how its deleted replica has voted.
    ForgottenTombstones,
}

thread_local! {
    static ACTIVE: Cell<Option<InjectedBug>> = const { Cell::new(None) };
}

/// Whether this defect is there.
pub(crate) fn is_active(bug: InjectedBug) -> bool {
    ACTIVE.get() == Some(bug)
}

/// Sets or clears this thread's active bug.
pub(super) fn inject(bug: Option<InjectedBug>) {
    ACTIVE.set(bug);
}

/// Returns an entry's original data, and the entry as the active bug alters it. `node` is the
/// node's number.
pub(crate) fn entry(
    mut entry: Entry,
    before: Option<LogId>,
    machine: &mut GroupState,
    node: u64,
) -> (Bytes, Entry) {
    let data = match &entry.payload {
        EntryPayload::Normal(data) => data.0.clone(),
        EntryPayload::Blank | EntryPayload::Membership(_) => Bytes::new(),
    };
    let GroupState::Counters(replica) = machine else { return (data, entry) };
    forget_sessions(replica, before, entry.log_id);
    let executed = match ACTIVE.get() {
        Some(InjectedBug::LocalTime) => {
            let elapsed = saturating_nanos(turmoil::sim_elapsed().unwrap_or_default());
            let log = LogTime::from_nanos(1_700_000_010 * NANOS_PER_SECOND + elapsed);
            rewrite_batch(&data, |batch| batch.at = Now { log, ..batch.at })
        }
        Some(InjectedBug::MapOrder) => rewrite_batch(&data, |batch| {
            let calls = std::mem::take(&mut batch.calls).into_iter().enumerate();
            let hash = |position: usize| {
                let mixed = position as u64 ^ node.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                mixed.wrapping_mul(0xff51_afd7_ed55_8ccd) >> 32
            };
            let map: BTreeMap<_, _> =
                calls.map(|(position, call)| ((hash(position), position), call)).collect();
            batch.calls = map.into_values().collect();
        }),
        Some(InjectedBug::LeakedHolds | InjectedBug::DoubleSettlement) => {
            rewrite_batch(&data, |batch| *batch = mishandle_updates(replica, batch.clone()))
        }
        _ => data.clone(),
    };
    if let EntryPayload::Normal(data) = &mut entry.payload {
        data.0 = executed;
    }
    (data, entry)
}

/// Applies [`InjectedBug::ForgottenSessions`] to every replica, including the reference one, as a
/// real bug would.
pub(super) fn forget_sessions(replica: &mut Replica, before: Option<LogId>, id: LogId) {
    let is_other_term = before.is_some_and(|before| before.leader_id != id.leader_id);
    if is_other_term && is_active(InjectedBug::ForgottenSessions) {
        *replica = without_sessions(replica);
    }
}

/// Likewise for the ledger's bugs with holds. Returns the batch to execute.
pub(super) fn mishandle_updates(replica: &mut Replica, mut batch: Batch) -> Batch {
    for call in &mut batch.calls {
        let Command::UpdateHolds { updates } = &mut call.command else { continue };
        for update in updates {
            match (ACTIVE.get(), &update.action) {
                (Some(InjectedBug::LeakedHolds), HoldAction::Cancel) => {
                    update.action = HoldAction::Renew(HOLD_MAX);
                }
                (Some(InjectedBug::DoubleSettlement), HoldAction::Settle(costs))
                    if replica.reservations().all(|open| open.id != update.id.in_groups(0)) =>
                {
                    costs.iter().for_each(|it| charge_budget(replica, &it.limit, it.hits));
                }
                _ => {}
            }
        }
    }
    batch
}

/// Charges the budget of this name, if another admission tells its key and quota.
fn charge_budget(replica: &mut Replica, name: &str, hits: u64) {
    let is_named = |part: &&Part| part.name.as_deref() == Some(name) && !part.quota.is_concurrent();
    let found = replica.reservations().flat_map(|open| &open.parts).find(is_named).cloned();
    let Some(Part { key, quota, domain, text, shadow, quota_mode, .. }) = found else { return };
    let (slot, charge) = (HashSlot(0), Charge::Hits(hits));
    let charges = vec![ChargeOp {
        key,
        slot,
        quota,
        charge,
        domain,
        text,
        shadow,
        quota_mode,
        tier: None,
        thresholds: None,
    }];
    let command = Command::Charge { charges, atomicity: Atomicity::Independent };
    replica.apply_call(&Call::new(command), replica.latest());
}

/// With [`InjectedBug::DoubleBootstrap`], pretends that a responding majority is the whole node
/// list.
pub(crate) fn restrict_to_responders(
    mut local: LocalNode,
    mut responses: BTreeMap<String, PeerInfo>,
) -> (LocalNode, BTreeMap<String, PeerInfo>) {
    if is_active(InjectedBug::DoubleBootstrap) && responses.len() > local.peers.len() / 2 {
        local.peers.retain(|name, _| responses.contains_key(name));
        let names: BTreeSet<_> = local.peers.keys().cloned().collect();
        responses.values_mut().for_each(|peer| peer.names.clone_from(&names));
    }
    (local, responses)
}

fn rewrite_batch(data: &Bytes, change: impl FnOnce(&mut Batch)) -> Bytes {
    let Ok(mut batch) = decode_batch(data) else { return data.clone() };
    change(&mut batch);
    encode_batch(&batch)
}

fn without_sessions(replica: &Replica) -> Replica {
    let view = replica.view();
    let head = view.head();
    let once = |part| {
        let (latest, entries) = view.idempotency_part(part).unwrap();
        (latest, entries.collect())
    };
    let shard = |at| Arc::new(Shard::from_snapshot(view.shard_snapshot(at).unwrap()).unwrap());
    Replica::from_snapshot(ReplicaSnapshot {
        shards: (0..head.shards).map(shard).collect(),
        head,
        reservations: (0..RESERVATION_PARTS)
            .flat_map(|part| view.reservation_part(part).cloned().collect::<Vec<_>>())
            .collect(),
        idempotency: (0..IDEMPOTENCY_PARTS).map(once).collect(),
        sessions: Vec::new(),
        bills: view.bills().clone(),
        decisions: view.decisions().iter().map(|(id, session)| (id, session.clone())).collect(),
    })
    .unwrap()
}
