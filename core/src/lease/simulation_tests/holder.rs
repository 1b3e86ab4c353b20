//! A simulated process that holds a slice, with clocks that drift, step and are suspended.

use super::rng::{Rng, SECOND};
use crate::lease::{HolderClock, LeaseId, RoundTripEstimator, Slice};
use crate::time::{LogTime, Monotonic, Wall};

pub(super) struct Holder {
    pub(super) slice: Slice,
    /// The holder whose lease this one splits; the ledger if absent.
    pub(super) grantor: Option<usize>,
    /// The mean time between its requests.
    pub(super) gap: u64,
    /// How long a message to or from its grantor takes, at least.
    pub(super) delay: u64,
    pub(super) round_trips: RoundTripEstimator,
    /// The number of the renewal in flight, and the true time at which it was sent.
    pub(super) in_flight: Option<(u64, u64)>,
    /// Until when the holder neither runs nor receives.
    pub(super) stopped_until: u64,
    /// Until when it runs, but is cut off.
    pub(super) partitioned_until: u64,
    /// The true time of its next look at the slice.
    pub(super) wake_at: u64,
    /// How long the monotonic clock has stood still.
    pub(super) suspended: u64,
    /// The wall clock at the start of the run.
    pub(super) wall_origin: u64,
    /// The clocks' speed, in parts per million of the true one.
    speed_ppm: u64,
    clock: HolderClock,
}

impl Holder {
    /// A new process.
    pub(super) fn start(grantor: Option<usize>, rng: &mut Rng, now: u64) -> Self {
        let id = LeaseId { holder: rng.between(0, u64::MAX - 1), number: 1 };
        let wall_origin = rng.between(1_000 * SECOND, 2_000 * SECOND);
        let mut holder = Self {
            slice: Slice::new(id, Monotonic::default()),
            grantor,
            gap: SECOND,
            delay: 0,
            round_trips: RoundTripEstimator::default(),
            in_flight: None,
            stopped_until: 0,
            partitioned_until: 0,
            wake_at: u64::MAX,
            suspended: 0,
            wall_origin,
            speed_ppm: rng.between(995_000, 1_005_000),
            clock: HolderClock::new(Monotonic::default(), Wall::from_nanos(wall_origin)),
        };
        holder.slice = Slice::new(id, holder.now(now));
        holder
    }

    /// The holder's time at the true time `now`.
    pub(super) fn now(&self, now: u64) -> Monotonic {
        let wall = Wall::from_nanos(self.wall_origin + self.with_drift(now));
        self.clock.now(Monotonic::from_nanos(self.log_time(now).as_nanos()), wall)
    }

    /// The holder's time as a grantor.
    pub(super) fn log_time(&self, now: u64) -> LogTime {
        LogTime::from_nanos(self.with_drift(now - self.suspended))
    }

    fn with_drift(&self, nanos: u64) -> u64 {
        nanos / 1_000 * self.speed_ppm / 1_000
    }

    pub(super) fn is_reachable(&self, now: u64) -> bool {
        now >= self.stopped_until.max(self.partitioned_until)
    }
}
