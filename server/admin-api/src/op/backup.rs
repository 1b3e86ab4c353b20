//! The backup, whose response is a stream of bytes.

use crate::endpoint::{ErrorDoc, operations};

const BUSY: ErrorDoc = (409, "`conflict`: the node is already sending a backup.");
const NO_QUORUM: ErrorDoc = (503, "`no_leader`: a Raft group has no quorum.");

operations! { BackupOperations:
    /// Streams a backup of all counters and records.
    [POST "/v1/backup", Admin, Fails(BUSY), Fails(NO_QUORUM)]
    Backup {} -> ();
}
