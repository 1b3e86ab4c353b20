//! The ends of rollouts that wait for their webhooks.
//!
//! Each is written together with the rollout's last state, so that no change of leader loses it.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use tollgate_raft::meta::RecordWrite;
use tollgate_raft::node::WriteError;

use crate::table::deletion;
use crate::tables::ENDED_ROLLOUTS;
use crate::{Registry, RolloutRecord};

/// Ends that wait at once. Further ones are not recorded.
const ENDED_MAX: usize = 1_000;

/// A rollout as it was when it ended.
#[derive(Clone, Debug)]
pub struct EndedRollout {
    /// Names this end in [`Registry::acknowledge_rollout`].
    pub key: Bytes,
    /// The last state.
    pub rollout: RolloutRecord,
}

impl Registry {
    /// Sets whether the end of a rollout is recorded for webhooks.
    pub fn report_ended_rollouts(&self, is_wanted: bool) {
        self.reports_ended_rollouts.store(is_wanted, Ordering::Relaxed);
    }

    /// The ends that are not acknowledged.
    pub fn ended_rollouts(&self) -> Vec<EndedRollout> {
        if ENDED_ROLLOUTS.count(self) == 0 {
            return Vec::new();
        }
        let records = self.records();
        let ended = ENDED_ROLLOUTS.rows(&records, None).filter_map(|row| {
            let rollout = RolloutRecord::from_row(&row)?;
            Some(EndedRollout { key: Bytes::copy_from_slice(row.record.key()), rollout })
        });
        ended.collect()
    }

    /// Forgets an end whose delivery is over.
    ///
    /// # Errors
    /// [`WriteError`].
    pub async fn acknowledge_rollout(&self, key: &[u8]) -> Result<(), WriteError> {
        self.write(vec![deletion(key)]).await.map(drop)
    }

    /// The record of an end, if `next` is one that a webhook wants.
    pub(super) fn record_end(&self, next: &RolloutRecord) -> Option<RecordWrite> {
        let was_in = self.rollout(&next.name).map(|stored| stored.state.phase);
        let is_wanted = self.reports_ended_rollouts.load(Ordering::Relaxed)
            && next.is_finished()
            && !next.owners.is_reset
            && was_in != Some(next.state.phase)
            && ENDED_ROLLOUTS.count(self) < ENDED_MAX;
        let id = [next.name.as_bytes(), &next.state.epoch.to_be_bytes()].join(&0);
        is_wanted.then(|| ENDED_ROLLOUTS.put(&id, &next.to_message()))
    }
}
