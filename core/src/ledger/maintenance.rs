//! Executes the commands that change a counter without charging it.

use super::LedgerState;
use crate::bucket::Bucket;
use crate::command::AccountUpdate;
use crate::key::Key;
use crate::store::Shards as _;

pub(super) fn update_account(state: &mut impl LedgerState, update: &AccountUpdate) {
    let key = update.key;
    let now = state.now();
    // As for a reset, a miss must only read.
    if state.read(key, |shard| shard.accounts().get(key).is_some()) == Some(true)
        && let Some(shard) = state.lock([key]).shard(key)
    {
        shard.update_account(update, now);
    }
}

/// Removes a bucket, and returns it with its text.
pub(super) fn reset(
    state: &mut impl LedgerState,
    key: Key,
    keeps_refunds: bool,
) -> Option<(Bucket, Box<str>)> {
    // A replica's shard takes new bounds when it is locked, so a miss must only read.
    state.read(key, |shard| shard.slot(key).map(drop))??;
    let mut shards = state.lock([key]);
    let shard = shards.shard(key)?;
    let mut previous = shard.slot(key).map(|slot| (slot.bucket.clone(), slot.text.into()));
    if keeps_refunds {
        shard.keep_refundable(key);
    }
    shard.reset(key);
    // The reply must stay small, and nobody reads these from it.
    if let Some((Bucket::Account(account), _)) = &mut previous
        && account.itemizes_totals
    {
        account.grants = None;
        account.past_lines = None;
        account.archive = None;
        account.refundable.clear();
    }
    previous
}
