//! Finds the records that need a feature level.

use tollgate_auth::{KeyQuota, QuotaOverride};
use tollgate_raft::meta::RecordWrite;

use crate::codec;
use crate::record_key::RecordKind;

/// Whether an older member would store this record, but not enforce all of it.
pub(super) fn is_of_level_9(write: &RecordWrite) -> bool {
    let Some(value) = &write.value else { return false };
    let is_new = |own: &QuotaOverride| !matches!(own.quota, KeyQuota::Rate { burst: None, .. });
    match RecordKind::from_key(&write.key) {
        Some(RecordKind::Block) => true,
        Some(RecordKind::ApiKey) => {
            codec::decode_key("", value).is_some_and(|key| key.overrides.iter().any(is_new))
        }
        _ => false,
    }
}

pub(super) fn is_of_level_11(write: &RecordWrite) -> bool {
    RecordKind::from_key(&write.key) == Some(RecordKind::Client)
}
