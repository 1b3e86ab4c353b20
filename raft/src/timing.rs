//! A node's timeouts, derived from its settings and the measured round trip to its peers.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep_until};
use tollgate_core::time::saturating_nanos;

/// The election timeout without any distance. Followers wait three times as long or more, which
/// outlasts TCP's shortest retransmission timeout of 200 ms.
const ELECTION_MIN: Duration = Duration::from_millis(100);

/// Heartbeat intervals that an election timeout spans at least.
pub const HEARTBEATS_MIN: u32 = 3;

/// Round trips that a call may take: TCP, TLS, the call itself and one retransmission.
const CALL_ROUND_TRIPS: u32 = 4;

/// The operator's Raft timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timers {
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The election timeout; `None` derives it from the round trip.
    pub election: Option<Duration>,
}

impl Default for Timers {
    fn default() -> Self {
        Self { heartbeat: Duration::from_millis(30), election: None }
    }
}

/// The timers at the current distance, shared by a node's groups and connections.
#[derive(Debug, Default)]
pub struct Timing {
    timers: Timers,
    round_trip_nanos: AtomicU64,
    /// Whether nothing has happened in the node's groups for a while.
    is_idle: AtomicBool,
    /// The time of the first heartbeat.
    origin: OnceLock<Instant>,
    /// Ends the random wait of the groups that have lost their leader.
    pub(crate) election_due: Notify,
}

impl Timing {
    pub(crate) fn new(timers: Timers) -> Self {
        Self { timers, ..Self::default() }
    }

    /// The round trip to the farthest peer; zero until one has responded.
    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_nanos(self.round_trip_nanos.load(Ordering::Relaxed))
    }

    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        self.round_trip_nanos.store(saturating_nanos(round_trip), Ordering::Relaxed);
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        self.timers.heartbeat
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle.load(Ordering::Relaxed)
    }

    pub(crate) fn set_idle(&self, is_idle: bool) {
        self.is_idle.store(is_idle, Ordering::Relaxed);
    }

    /// The time between this node's heartbeats. No load delays those of an idle node, so one in
    /// each election timeout is enough.
    fn period(&self) -> Duration {
        self.heartbeat() * if self.is_idle() { HEARTBEATS_MIN } else { 1 }
    }

    /// Sleeps until the next heartbeat is due.
    pub(crate) fn next_heartbeat(&self) -> Sleep {
        sleep_until(self.heartbeat_before(now() + self.period()))
    }

    /// Sleeps for at most `length`, until a heartbeat is due if one is. Waking a thread costs more
    /// than most periodic work, so all of that work shares the heartbeats' wake-ups.
    pub(crate) fn sleep(&self, length: Duration) -> Sleep {
        let now = now();
        let aligned = self.heartbeat_before(now + length);
        sleep_until(if aligned > now + length / 2 { aligned } else { now + length })
    }

    fn heartbeat_before(&self, end: Instant) -> Instant {
        self.round_down(end, self.period())
    }

    /// The last multiple of `period` since the first heartbeat that is not after `end`.
    pub(crate) fn round_down(&self, end: Instant, period: Duration) -> Instant {
        let elapsed = end.saturating_duration_since(*self.origin.get_or_init(now));
        end - Duration::from_nanos(saturating_nanos(elapsed) % saturating_nanos(period))
    }

    /// The election timeout. A candidate waits once to twice this long between attempts.
    pub(crate) fn election(&self) -> Duration {
        let base = ELECTION_MIN.max(self.heartbeat() * HEARTBEATS_MIN);
        self.timers.election.unwrap_or(base + self.round_trip() * 2)
    }

    /// How long after a leader's message a follower supports no other candidate.
    pub(crate) fn lease(&self) -> Duration {
        self.election() * 2
    }

    /// How long a follower's acknowledgement counts, from the time that the leader sent the
    /// message. The next one arrives up to two round trips after that.
    pub(crate) fn ack_timeout(&self) -> Duration {
        self.lease() + self.round_trip() * 2
    }

    /// The timeout of a call that gets `base` on a fast network.
    pub(crate) fn timeout(&self, base: Duration) -> Duration {
        base + self.round_trip() * CALL_ROUND_TRIPS
    }

    /// How long a link must stay silent to count as cut: longer than two retransmissions.
    pub(crate) fn cut_timeout(&self) -> Duration {
        Duration::from_secs(1) + self.round_trip() * 10
    }
}

#[expect(clippy::disallowed_methods, reason = "it is the runtime's time, which timers use")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn explicit_election_wins_over_distance() {
        for (heartbeat, election, round_trip, expected) in [
            (30, None, 0, 100),
            (30, None, 150, 400),
            (200, None, 10, 620),
            (30, Some(90), 150, 90),
        ] {
            let election = election.map(|millis| MS * millis);
            let timing = Timing::new(Timers { heartbeat: MS * heartbeat, election });
            timing.set_round_trip(MS * round_trip);
            assert_eq!(timing.election(), MS * expected);
            assert!(timing.ack_timeout() > MS * (2 * round_trip + heartbeat));
        }
    }
}
