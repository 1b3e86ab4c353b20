//! Executes and previews the charges of one request.

use super::indirect::Resolved;
use super::{LedgerState, overflow};
use crate::bucket::{Bucket, Outcome};
use crate::command::{Atomicity, ChargeOp, CommandError, Reply};
use crate::key::Key;
use crate::limit::Quota;
use crate::store::{self, HeldHits, Preview, Shard, Shards, StoreFullError};

pub(super) fn charge(
    state: &mut impl LedgerState,
    charges: &[ChargeOp],
    atomicity: &Atomicity,
) -> Result<Reply, CommandError> {
    overflow::make_way(state, charges);
    let now = state.now();
    let mut shards = state.lock(charges.iter().map(|op| op.key));
    let mut resolved = Resolved::new(charges, now, &mut read_locked(&mut shards));
    let charges = &*resolved.ops;
    let mut outcomes = if matches!(atomicity, Atomicity::Independent) {
        let mut outcomes = Vec::with_capacity(charges.len());
        for op in charges {
            let shard = shards.shard(op.key).ok_or(StoreFullError)?;
            outcomes.push(shard.charge(op, &[op.key], now)?);
        }
        outcomes
    } else {
        let passes = |outcomes: &[Outcome]| atomicity.keeps(charges, outcomes);
        store::charge_all_or_none(&mut shards, charges, now, passes)?
    };
    resolved.report(&mut outcomes);
    Ok(Reply::Outcomes(outcomes))
}

/// A dry run of [`charge`].
pub(crate) fn preview(
    state: &impl LedgerState,
    charges: &[ChargeOp],
    atomicity: &Atomicity,
) -> Preview {
    let now = state.now();
    let mut resolved = Resolved::new(charges, now, &mut |key, read| {
        state.read(key, read);
    });
    let inspect = |key, quota: &Quota| inspect(state, key, quota);
    let passes = |outcomes: &[Outcome]| atomicity.keeps(&resolved.ops, outcomes);
    let mut preview = store::preview(&resolved.ops, now, inspect, passes);
    resolved.report(&mut preview.outcomes);
    preview
}

/// A copy of the bucket that a charge of `key` would use, and its held hits.
pub(crate) fn inspect(state: &impl LedgerState, key: Key, quota: &Quota) -> (Bucket, HeldHits) {
    let now = state.now();
    let found = state.read(key, |shard| shard.inspect(key, quota, now));
    found.unwrap_or_else(|| (Bucket::new(quota, now), HeldHits::NOTHING))
}

/// Reads the shards that a command has locked.
#[inline]
pub(super) fn read_locked(shards: &mut impl Shards) -> impl FnMut(Key, &mut dyn FnMut(&Shard)) {
    |key, read| shards.shard(key).into_iter().for_each(|shard| read(shard))
}
