//! Codec for bucket state.

use std::time::Duration;

use tollgate_core::bucket::{
    BucketSnapshot, InvalidBucketError, PenaltySnapshot, PlainSnapshot, RUNS_MAX,
};
use tollgate_core::time::{LogTime, Wall, saturating_nanos};

use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{read_window, required};
use crate::large;
use wire::bucket::Plain;

impl From<BucketSnapshot> for wire::Bucket {
    fn from(snapshot: BucketSnapshot) -> Self {
        let plain = match snapshot.plain {
            PlainSnapshot::FixedWindow { ends, hits } => {
                let (hits, hits_64) = large::split(hits);
                Plain::FixedWindow(wire::FixedWindow { ends: ends.as_nanos(), hits, hits_64 })
            }
            PlainSnapshot::TokenBucket { full_at, limit, full_after } => {
                let (full_at, full_after) = (full_at.as_nanos(), saturating_nanos(full_after));
                let (limit, limit_64) = large::split(limit);
                Plain::TokenBucket(wire::TokenBucket { full_at, limit, full_after, limit_64 })
            }
            PlainSnapshot::SlidingWindow { length_nanos: length, runs } => {
                let run_at = runs.iter().map(|(at, _)| at.as_nanos()).collect();
                let (run_hits, mut run_hits_64): (_, Vec<_>) =
                    runs.iter().map(|(_, hits)| large::split(*hits)).unzip();
                if run_hits_64.iter().all(|hits| *hits == 0) {
                    run_hits_64.clear();
                }
                Plain::SlidingWindow(wire::SlidingWindow { length, run_at, run_hits, run_hits_64 })
            }
            PlainSnapshot::Account(account) => Plain::Account(Box::new((&*account).into())),
        };
        Self { plain: Some(plain), penalty: snapshot.penalty.map(wire::Penalty::from) }
    }
}

impl TryFrom<wire::Bucket> for BucketSnapshot {
    type Error = MalformedError;

    fn try_from(bucket: wire::Bucket) -> Result<Self, MalformedError> {
        let plain = match required("bucket.plain", bucket.plain)? {
            Plain::FixedWindow(wire::FixedWindow { ends, hits, hits_64 }) => {
                let hits = large::join(hits, hits_64);
                PlainSnapshot::FixedWindow { ends: Wall::from_nanos(ends), hits }
            }
            Plain::TokenBucket(wire::TokenBucket { full_at, limit, full_after, limit_64 }) => {
                let limit = large::join(limit, limit_64);
                let full_at = LogTime::from_nanos(full_at);
                let full_after = Duration::from_nanos(full_after);
                PlainSnapshot::TokenBucket { full_at, limit, full_after }
            }
            Plain::SlidingWindow(message) => read_sliding_window(message)?,
            Plain::Account(message) => PlainSnapshot::Account(Box::new((*message).try_into()?)),
        };
        Ok(Self { plain, penalty: bucket.penalty.map(PenaltySnapshot::try_from).transpose()? })
    }
}

fn read_sliding_window(message: wire::SlidingWindow) -> Result<PlainSnapshot, MalformedError> {
    let wire::SlidingWindow { length, run_at, run_hits, run_hits_64 } = message;
    if run_at.len() > RUNS_MAX || run_at.len() != run_hits.len() {
        return Err(InvalidBucketError::Runs(run_at.len().max(run_hits.len())).into());
    }
    // The length must be valid for a limit.
    let length_nanos = read_window(length)?.nanos();
    let mut large = run_hits_64.into_iter();
    let run_hits = run_hits.into_iter().map(|hits| large::join(hits, large.next().unwrap_or(0)));
    let runs = run_at.into_iter().map(LogTime::from_nanos).zip(run_hits).collect();
    Ok(PlainSnapshot::SlidingWindow { length_nanos, runs })
}

impl From<PenaltySnapshot> for wire::Penalty {
    fn from(snapshot: PenaltySnapshot) -> Self {
        let (last_limit, last_limit_64) = snapshot.last_limit.map(large::split).unzip();
        Self {
            base: saturating_nanos(snapshot.base),
            steps: snapshot.steps,
            not_before: snapshot.not_before.as_nanos(),
            last_hit: snapshot.last_hit.as_nanos(),
            window: snapshot.window.nanos(),
            last_limit,
            last_limit_64: last_limit_64.unwrap_or(0),
        }
    }
}

impl TryFrom<wire::Penalty> for PenaltySnapshot {
    type Error = MalformedError;

    fn try_from(message: wire::Penalty) -> Result<Self, MalformedError> {
        Ok(Self {
            base: Duration::from_nanos(message.base),
            steps: message.steps,
            not_before: LogTime::from_nanos(message.not_before),
            last_hit: LogTime::from_nanos(message.last_hit),
            window: read_window(message.window)?,
            last_limit: message.last_limit.map(|small| large::join(small, message.last_limit_64)),
        })
    }
}
