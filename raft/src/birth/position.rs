//! How far an earlier cluster's group 0 is known to a node: what says who founds the next one.
//!
//! Every entry that was committed is on a majority's disks, and of two logs the later one by Raft's own
//! order has all that was committed in either. So if all nodes answer, the latest of them has everything.

use std::cmp::Reverse;

use tollgate_proto::peer as message;

use crate::codec;
use crate::meta::{ClusterId, LEVEL_MIN};
use crate::types::LogId;

/// Where the group 0 ended that a node has on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The first cluster of the line: those of two lines have nothing to do with each other.
    pub(crate) origin: ClusterId,
    /// The last entry.
    pub(crate) last: LogId,
    /// The feature level, which never goes down.
    pub(crate) level: u32,
}

impl Position {
    pub(crate) fn to_message(self) -> message::Legacy {
        let origin = self.origin.to_bytes().to_vec().into();
        message::Legacy { origin, last: Some(codec::log_id(&self.last)), level: self.level }
    }

    /// Nothing if it makes no sense.
    pub(crate) fn from_message(legacy: message::Legacy) -> Option<Self> {
        let message::Legacy { origin, last, level } = legacy;
        Some(Self {
            origin: ClusterId::from_bytes(&origin)?,
            last: codec::read_log_id(last?),
            level: level.max(LEVEL_MIN),
        })
    }
}

/// Of all nodes, the one of the greatest rank founds: the latest by its log, of equals the smallest name.
pub(crate) fn rank(name: &str, position: Option<Position>) -> (Option<LogId>, Reverse<&str>) {
    (position.map(|position| position.last), Reverse(name))
}
