//! The members' wall clocks, as their pings and hellos show them.
//!
//! A group's time starts at their median and follows it slowly, so no single clock decides it.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::time::{MajorityTime, Now, Wall};
use tollgate_core::time_range::TimeRange;
use tollgate_proto::peer::PingResponse;

use super::Cluster;
use super::data_dir::write_error;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::bootstrap::ObservedTime;
use crate::durable::write_atomic;
use crate::meta::Incarnation;

/// The file of a [`TimeGuess`]: its time in nanoseconds, and a CRC-32; both little-endian.
const FILE: &str = "time-guess";

/// Set if this node started with only its own clock, or with clocks that disagree. It has the
/// latest stored time, before which no correction may go.
#[derive(Debug, Default)]
pub(super) struct TimeGuess(Mutex<Option<Wall>>);

impl TimeGuess {
    pub(super) fn is_set(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Notes the arguments of a call to [`recover_time`](crate::bootstrap::recover_time).
    pub(super) fn note(&self, last: Now, reports: &[(Wall, Option<ObservedTime>)], members: usize) {
        let clocks = MajorityTime::new(reports.iter().map(|(wall, _)| *wall).collect(), members);
        let is_agreed = members > 1 && clocks.and_then(MajorityTime::agreed).is_some();
        // A time that another member has observed may be that member's guess.
        if !is_agreed {
            let mut stored = self.0.lock();
            *stored = (*stored).max(Some(last.epoch));
        }
    }
}

impl Cluster {
    /// The time by the members' wall clocks; `None` until a majority of them is known.
    pub fn majority_time(&self) -> Option<MajorityTime> {
        self.inner.majority_time()
    }

    /// This machine's time, unless other members contradict it. Takes no lock once it is known.
    pub fn time_range(&self) -> TimeRange {
        if self.inner.time.is_unknown() {
            self.refresh_time();
        }
        self.inner.time.now(&*self.inner.clock)
    }

    /// Updates [`Self::time_range`] from the members' clocks. Call it once a second.
    pub fn refresh_time(&self) {
        let Some(members) = self.spec().map(|spec| spec.members().len()) else { return };
        // The clocks of silent members are only estimates, so a member that is cut off lets them age.
        let is_current = self.inner.time.is_unknown() || self.peer_reports().count() >= members / 2;
        if members == 1 {
            self.inner.time.use_own_clock();
        } else if is_current
            && let Some(MajorityTime { earliest, latest, .. }) = self.majority_time()
        {
            self.inner.time.update(TimeRange { earliest, latest }, self.inner.clock.monotonic());
        }
    }

    /// Reads [`Self::majority_time`] without keeping the node alive.
    pub(crate) fn clocks(&self) -> Arc<dyn Fn() -> Option<MajorityTime> + Send + Sync> {
        let node = Arc::downgrade(&self.inner);
        Arc::new(move || node.upgrade()?.majority_time())
    }

    /// Whether the groups' time is a guess; `None` while no ready peer rules that out.
    pub fn is_time_guessed(&self) -> Option<bool> {
        let is_guessed = self.inner.running().is_some_and(|running| running.time_guess.is_set())
            || self.peer_reports().any(|report| report.is_time_guessed);
        (is_guessed || self.peer_reports().any(|report| report.is_ready)).then_some(is_guessed)
    }

    fn peer_reports(&self) -> impl Iterator<Item = Arc<PingResponse>> {
        let reports = self.inner.known_peers().into_values().filter_map(|peer| peer.report());
        reports.filter(|report| report.name != self.inner.options.name)
    }

    /// Whether this node had to guess the time at its start, and a majority can tell it now.
    pub fn can_confirm_time(&self) -> bool {
        let Some(running) = self.inner.running() else { return false };
        let Some(stored) = *running.time_guess.0.lock() else { return false };
        let agreed = self.majority_time().and_then(MajorityTime::agreed);
        running.membership.spec().members().len() > 1 && agreed.is_some_and(|now| now >= stored)
    }

    /// Notes that the time is no guess any more.
    pub fn confirm_time(&self) {
        if let Some(running) = self.inner.running() {
            *running.time_guess.0.lock() = None;
        }
        if let Some(data) = &self.inner.options.data {
            // If the file stays, the next start only confirms the time again.
            drop(fs::remove_file(data.dir.join(FILE)));
        }
    }
}

impl NodeInner {
    /// Takes over an earlier run's guess, or else stores this run's. Once a guessed time is in the
    /// log, a later start cannot tell it from a true one.
    pub(super) async fn keep_time_guess(&self, running: &RunningGroups) -> Result<(), String> {
        let data = self.options.data.as_ref().filter(|_| self.is_durable() && !self.is_single());
        let Some(dir) = data.map(|data| data.dir.clone()) else { return Ok(()) };
        let own = *running.time_guess.0.lock();
        let keep = move || {
            let stored = read_guess(&dir);
            let first = stored.into_iter().chain(own).min();
            match first {
                Some(time) if first != stored => {
                    write_atomic(&dir, FILE, &encode(time)).map(|()| first)
                }
                _ => Ok(first),
            }
        };
        if let Some(first) = self.executor.run(keep).await.map_err(write_error)? {
            *running.time_guess.0.lock() = Some(first);
        }
        Ok(())
    }

    pub(super) fn majority_time(&self) -> Option<MajorityTime> {
        let spec = self.running()?.membership.spec();
        let own = self.clock.wall();
        let read = |one: &Incarnation| {
            if one.member.name == self.options.name {
                return Some(own);
            }
            self.peers.member(&one.member).wall()
        };
        MajorityTime::new(spec.members().iter().filter_map(read).collect(), spec.members().len())
    }
}

/// `None` if the file is missing or damaged. The status still warns of a wrong time then.
fn read_guess(dir: &Path) -> Option<Wall> {
    let mut content = [0; 12];
    File::open(dir.join(FILE)).ok()?.read_exact(&mut content).ok()?;
    let time = Wall::from_nanos(u64::from_le_bytes(*content.first_chunk()?));
    (encode(time) == content).then_some(time)
}

fn encode(time: Wall) -> Vec<u8> {
    let nanos = time.as_nanos().to_le_bytes();
    [&nanos[..], &crc32fast::hash(&nanos).to_le_bytes()].concat()
}
