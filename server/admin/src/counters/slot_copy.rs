//! Copies of slots, from which rows are built once the shard's lock is released.

use tollgate_core::bucket::Bucket;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::AppliedQuota;
use tollgate_core::store::Slot;
use tollgate_core::time::Now;
use tollgate_service::snapshot::ActiveConfig;

use super::scan::Holders;

/// A slot outside its shard's lock.
pub(super) struct SlotCopy {
    pub(super) key: Key,
    bucket: Bucket,
    pub(super) text: Box<str>,
    domain: DomainTag,
    fill: u8,
    quota: AppliedQuota,
    pub(super) holders: Option<Holders>,
    /// When the slot was copied.
    pub(super) now: Now,
}

impl SlotCopy {
    pub(super) fn new(slot: &Slot<'_>, holders: Option<Holders>, now: Now) -> Self {
        let Slot { key, bucket, text, domain, fill, quota } = *slot;
        // Running requests were admitted after the latest settlement.
        let quota = holders.map_or(quota, |holders| holders.quota.applied());
        Self { key, bucket: bucket.clone(), text: text.into(), domain, fill, quota, holders, now }
    }

    /// The slot that a configured limit would create for this label.
    pub(super) fn fresh(active: &ActiveConfig, key: Key, label: &str, now: Now) -> Option<Self> {
        active.with_operation(key, label, |operation| {
            let (bucket, domain) = (Bucket::new(&operation.quota, now), operation.domain);
            Self {
                key,
                bucket,
                text: label.into(),
                domain,
                fill: 0,
                quota: AppliedQuota::LIMIT,
                holders: None,
                now,
            }
        })
    }

    pub(super) fn slot(&self) -> Slot<'_> {
        let Self { key, bucket, text, domain, fill, quota, .. } = self;
        Slot { key: *key, bucket, text, domain: *domain, fill: *fill, quota: *quota }
    }
}
