//! A node's log position in an earlier cluster's group 0, which determines the next bootstrapper.
//!
//! Every committed entry is on a majority's disks, and the more up-to-date of two logs (by Raft's
//! order) has all committed entries of either. So if all nodes respond, the latest log is complete.

use std::cmp::Reverse;

use tollgate_proto::peer as message;

use crate::codec;
use crate::meta::{ClusterId, LEVEL_MIN};
use crate::types::LogId;

/// The end of the group 0 log on a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InheritedPosition {
    /// The first cluster of the lineage. Different lineages are unrelated.
    pub(crate) origin: ClusterId,
    /// The last entry.
    pub(crate) last: LogId,
    /// The feature level, which never goes down.
    pub(crate) level: u32,
}

impl InheritedPosition {
    pub(crate) fn to_message(self) -> message::InheritedPosition {
        let origin = self.origin.to_bytes().to_vec().into();
        message::InheritedPosition {
            origin,
            last: Some(codec::log_id(&self.last)),
            level: self.level,
        }
    }

    /// Returns `None` if malformed.
    pub(crate) fn from_message(inherited: message::InheritedPosition) -> Option<Self> {
        let message::InheritedPosition { origin, last, level } = inherited;
        Some(Self {
            origin: ClusterId::from_bytes(&origin)?,
            last: codec::read_log_id(last?),
            level: level.max(LEVEL_MIN),
        })
    }
}

/// The node with the highest rank bootstraps: latest log first, then smallest name.
pub(crate) fn rank(
    name: &str,
    position: Option<InheritedPosition>,
) -> (Option<LogId>, Reverse<&str>) {
    (position.map(|position| position.last), Reverse(name))
}
