//! Copies a plain fixed window or token bucket to bytes as it is.
//!
//! A single node saves a counter for every caller of the last second. Most are this simple, and the
//! codec of snapshots, which the others take, would add a fifteenth to the cost of their checks.

use bytes::Buf as _;

use super::cold_start::SlotOrigin;
use super::provisional::Rank;
use super::shard::Shard;
use super::shares::Shares;
use super::snapshot::SlotSnapshot;
use crate::bucket::{Bucket, Compact, PlainBucket};
use crate::key::{DomainTag, Key};
use crate::limit::{AppliedQuota, QuotaSource};

/// The bytes of a counter before its label.
const HEAD_BYTES: usize = 44;

impl Shard {
    /// Appends the counter at `at` to `packed`, and returns whether it is simple enough for that.
    #[inline]
    pub(super) fn pack(&self, at: u16, packed: &mut Vec<u8>) -> bool {
        let Some(slot) = self.slots.at(at) else { return false };
        let Bucket::Plain(PlainBucket::Compact(compact)) = slot.bucket else { return false };
        let quota = self.quotas.at(at);
        if quota.numbers.is_some() || slot.origin != SlotOrigin::Charged {
            return false;
        }
        let text = self.texts.bytes_at(slot.text);
        let mut head = [0; HEAD_BYTES];
        head[..8].copy_from_slice(&slot.key.high().to_le_bytes());
        head[8..16].copy_from_slice(&slot.key.low().to_le_bytes());
        head[16..32].copy_from_slice(&compact.to_bits().to_le_bytes());
        head[32..36].copy_from_slice(&self.domains.tag(slot.domain).0.to_le_bytes());
        head[36..40].copy_from_slice(&quota.source.0.to_le_bytes());
        head[40] = slot.fill;
        head[41] = self.provisional.rank(at).0;
        head[42..].copy_from_slice(&(text.len() as u16).to_le_bytes());
        packed.extend_from_slice(&head);
        packed.extend_from_slice(text);
        true
    }
}

/// Takes the first counter from `packed`, and numbers its limit in `domains`; `None` if it is damaged.
pub(super) fn unpack(packed: &mut &[u8], domains: &mut Shares) -> Option<SlotSnapshot> {
    let mut head = packed.split_off(..HEAD_BYTES)?;
    let key = Key::from_halves(head.get_u64_le(), head.get_u64_le());
    let compact = Compact::from_bits(head.get_u128_le())?;
    let domain = domains.add(DomainTag(head.get_u32_le())).number();
    let source = QuotaSource(head.get_u32_le());
    let fill = head.get_u8();
    let rank = Rank(head.get_u8());
    let text = packed.split_off(..usize::from(head.get_u16_le()))?;
    Some(SlotSnapshot {
        key,
        bucket: Bucket::Plain(PlainBucket::Compact(compact)).snapshot(),
        text: str::from_utf8(text).ok()?.into(),
        domain,
        fill,
        origin: SlotOrigin::Charged,
        quota: AppliedQuota { source, numbers: None },
        rank,
    })
}
