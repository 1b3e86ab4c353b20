//! Tests of an idle log's time.

use bytes::Bytes;
use tollgate_core::time::ManualClock;

use super::*;
use crate::types::{Data, log_id};

#[test]
fn idle_log_keeps_time_and_asks_for_stamps() {
    let clock = Arc::new(ManualClock::default());
    let log =
        MemoryLog::new(Arc::clone(&clock) as _, |_| Some(Now::default().plus(STAMP_INTERVAL)));
    let push = |index, payload| log.push([Entry { log_id: log_id(1, index), payload }]).unwrap();
    push(1, EntryPayload::Blank);
    assert_eq!((log.now(), log.needs_stamp()), (None, true));
    push(2, EntryPayload::Normal(Data(Bytes::new())));
    assert!(!log.needs_stamp());
    clock.advance(STAMP_INTERVAL);
    assert_eq!(log.now(), Some(Now::default().plus(STAMP_INTERVAL * 2)));
    assert!(log.needs_stamp());
}
