//! Judges from a member's load whether it has room to lead all groups, and to take all calls.
//!
//! Giving either up lowers the load, so the member takes it back only at a far lower one.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeMetrics};
use tollgate_core::time::Monotonic;
use tollgate_telemetry::metrics::process_cpu_seconds;

/// Measures this member's load.
pub(super) struct LoadMeter {
    workers: usize,
    raft: RuntimeMetrics,
    room: Mutex<Room>,
}

impl LoadMeter {
    /// Call it on the runtime of the Raft groups.
    pub(super) fn new(workers: usize) -> Self {
        Self { workers, raft: Handle::current().metrics(), room: Mutex::new(Room::new()) }
    }

    /// Takes a reading, and returns whether there is room to lead all groups.
    pub(super) fn read(&self, at: Monotonic) -> bool {
        let cpu = process_cpu_seconds().unwrap_or_default() / self.workers as f64;
        let threads = self.raft.num_workers();
        let awake: Duration = (0..threads).map(|it| self.raft.worker_total_busy_duration(it)).sum();
        let mut room = self.room.lock();
        room.update(Used { at, cpu: Duration::from_secs_f64(cpu), raft: awake / threads as u32 });
        room.for_groups.has_room
    }

    pub(super) fn has_room_for_calls(&self) -> bool {
        self.room.lock().for_calls.has_room
    }
}

/// The time that a member has used since its start.
#[derive(Clone, Copy, Debug)]
struct Used {
    at: Monotonic,
    /// The process's CPU time for each worker.
    cpu: Duration,
    /// The time that each Raft thread was awake, which includes a container's throttling.
    raft: Duration,
}

/// A member's room, from one reading a second.
#[derive(Debug)]
struct Room {
    last: Option<Used>,
    /// Callers spread first, because that moves no leader.
    for_calls: Threshold,
    for_groups: Threshold,
}

/// Readings in a row below a third of the limit that restore the room.
const RECOVERY_READINGS: u32 = 30;

#[derive(Debug)]
struct Threshold {
    has_room: bool,
    limit: f64,
    /// Readings in a row above the limit that end the room.
    readings: u32,
    streak: u32,
}

impl Room {
    fn new() -> Self {
        let threshold = |limit, readings| Threshold { has_room: true, limit, readings, streak: 0 };
        Self { last: None, for_calls: threshold(0.6, 2), for_groups: threshold(0.9, 5) }
    }

    fn update(&mut self, now: Used) {
        let Some(last) = self.last.replace(now) else { return };
        let used = now.cpu.saturating_sub(last.cpu).max(now.raft.saturating_sub(last.raft));
        let load = used.div_duration_f64(now.at.since(last.at));
        self.for_calls.update(load);
        self.for_groups.update(load);
    }
}

impl Threshold {
    fn update(&mut self, load: f64) {
        let (is_beyond, readings) = match self.has_room {
            true => (load > self.limit, self.readings),
            false => (load < self.limit / 3.0, RECOVERY_READINGS),
        };
        self.streak = if is_beyond { self.streak + 1 } else { 0 };
        if self.streak >= readings {
            (self.has_room, self.streak) = (!self.has_room, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_load_changes_the_room() {
        let (mut room, ms) = (Room::new(), Duration::from_millis);
        let mut used = Used { at: Monotonic::default(), cpu: ms(0), raft: ms(0) };
        room.update(used);
        for (seconds, cpu, raft, expected) in [
            (1, 1_000, 1_000, (true, true)),
            (60, 500, 500, (true, true)),
            (60, 700, 100, (false, true)),
            (4, 500, 1_000, (false, true)),
            (1, 500, 1_000, (false, false)),
            (60, 400, 400, (false, false)),
            (30, 250, 250, (false, true)),
            (29, 100, 100, (false, true)),
            (1, 100, 100, (true, true)),
        ] {
            for _ in 0..seconds {
                let at = used.at.plus(ms(1_000));
                used = Used { at, cpu: used.cpu + ms(cpu), raft: used.raft + ms(raft) };
                room.update(used);
            }
            let found = (room.for_calls.has_room, room.for_groups.has_room);
            assert_eq!(found, expected, "{seconds} s at {cpu} and {raft} ms");
        }
    }
}
