//! The ends of rollouts that wait for their webhooks.
//!
//! Each is written together with the rollout's last state, so that no change of leader loses it.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use tollgate_raft::meta::{Precondition, RecordWrite};
use tollgate_raft::node::WriteError;

use crate::record_key::{self, RecordKind};
use crate::store::deletion;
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
        if self.index.count(RecordKind::EndedRollout) == 0 {
            return Vec::new();
        }
        let records = self.records();
        let ended = records.with_prefix(RecordKind::EndedRollout.prefix()).filter_map(|record| {
            let name = record.key().get(1..)?.split(|byte| *byte == 0).next()?;
            let own_key = record_key::rollout(std::str::from_utf8(name).ok()?);
            let rollout = RolloutRecord::read(&own_key, record.value(), record.revision())?;
            Some(EndedRollout { key: Bytes::copy_from_slice(record.key()), rollout })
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

    /// The record of an end, if `write` stores one that a webhook wants.
    pub(super) fn record_end(
        &self,
        next: &RolloutRecord,
        write: &RecordWrite,
    ) -> Option<RecordWrite> {
        let was_in = self.rollout(&next.name).map(|stored| stored.state.phase);
        let is_wanted = self.reports_ended_rollouts.load(Ordering::Relaxed)
            && next.is_finished()
            && !next.owners.is_reset
            && was_in != Some(next.state.phase)
            && self.has_level_11()
            && self.index.count(RecordKind::EndedRollout) < ENDED_MAX;
        let key = record_key::ended_rollout(&next.name, next.state.epoch);
        is_wanted.then(|| RecordWrite {
            key,
            value: write.value.clone(),
            precondition: Precondition::Any,
        })
    }
}
