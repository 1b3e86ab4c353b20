//! The newest rollout records that a standalone edge has seen.
//!
//! A node that is behind its cluster sends older records, or lacks some. So does a cluster that
//! has lost its state. Only the latter keeps the stream open.

use std::time::Duration;

use tollgate_core::time::Monotonic;
use tollgate_registry::RolloutRecord;

use super::server::{CHECK_INTERVAL, STALENESS_MAX};

/// A node that is cut off from its cluster ends its streams within this time.
const CONFIRMATION: Duration = STALENESS_MAX.saturating_add(CHECK_INTERVAL.saturating_mul(3));

/// The records that an edge follows.
#[derive(Debug, Default)]
pub(super) struct KnownRecords {
    /// `None` until a node has sent any.
    newest: Option<Vec<RolloutRecord>>,
    /// The current node's records if they are behind, and since when they have been.
    behind: Option<(Monotonic, Vec<RolloutRecord>)>,
}

impl KnownRecords {
    /// Takes the records that a node has sent, unless they are older.
    pub(super) fn receive(&mut self, received: Vec<RolloutRecord>, now: Monotonic) {
        let is_newer = |known: &RolloutRecord| {
            !received
                .iter()
                .any(|one| one.name == known.name && one.state.epoch >= known.state.epoch)
        };
        let mut newest: Vec<_> =
            self.newest.take().into_iter().flatten().filter(is_newer).collect();
        let is_behind = !newest.is_empty();
        for record in &received {
            if !newest.iter().any(|known| known.name == record.name) {
                newest.push(record.clone());
            }
        }
        let since = self.behind.take().map_or(now, |(since, _)| since);
        (self.newest, self.behind) = (Some(newest), is_behind.then_some((since, received)));
    }

    /// Notes that the stream has ended, so its node has confirmed nothing.
    pub(super) fn detach(&mut self) {
        self.behind = None;
    }

    /// The records to follow.
    pub(super) fn current(&mut self, now: Monotonic) -> Option<&[RolloutRecord]> {
        let confirmed = self.behind.take_if(|(since, _)| now.since(*since) >= CONFIRMATION);
        if let Some((_, records)) = confirmed {
            self.newest = Some(records);
        }
        self.newest.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::Wall;
    use tollgate_core::traffic::{Plan, Rollout};

    use super::*;

    fn record(name: &str, epoch: u64) -> RolloutRecord {
        let state = Rollout::start(&Plan::default(), epoch);
        RolloutRecord::new(
            name.into(),
            state,
            Plan::default(),
            "a".into(),
            "b".into(),
            Wall::default(),
        )
    }

    #[test]
    fn only_lasting_streams_take_records_back() {
        let at = |seconds| Monotonic::from_nanos(0).plus(Duration::from_secs(seconds));
        let mut known = KnownRecords::default();
        let newest = [record("x", 5), record("y", 5)];
        known.receive(newest.to_vec(), at(0));
        known.receive(vec![record("x", 4)], at(1));
        assert_eq!(known.current(at(7)).unwrap(), newest);
        known.detach();
        assert_eq!(known.current(at(60)).unwrap(), newest, "that node was cut off");
        known.receive(Vec::new(), at(60));
        assert_eq!(known.current(at(70)).unwrap(), [], "the cluster has lost its records");
    }
}
