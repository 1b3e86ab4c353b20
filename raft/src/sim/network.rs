//! A run's network: the distances between its hosts, and its DNS.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::clock::advance;
use super::faults::pairs;
use super::history::host_name;
use super::rng::SimRng;
use super::sockets::Register;
use crate::network::{BoxIo, Dial, Target};
use crate::node::fixture::SimDial;

/// The longest round trip that is drawn.
const ROUND_TRIP_MILLIS_MAX: u64 = 200;

/// The time that a message takes at least.
const LATENCY_MIN: Duration = Duration::from_micros(200);

/// The longest time that a slow name server takes.
const LOOKUP_MILLIS_MAX: u64 = 2_000;

/// The parts of the network that faults do not change.
#[derive(Debug)]
pub(super) struct Network {
    /// By the two hosts, the lower one first.
    round_trips: BTreeMap<(usize, usize), Duration>,
    /// The time that a DNS lookup takes.
    lookup: Duration,
    /// A host whose name does not resolve.
    unresolvable: Option<usize>,
}

impl Network {
    pub(super) fn draw(hosts: usize, rng: &mut SimRng) -> Self {
        let farthest = if rng.percent(50) { 0 } else { rng.between(5, ROUND_TRIP_MILLIS_MAX) };
        let nearest = if rng.percent(50) { farthest } else { 0 };
        let round_trips = pairs(hosts)
            .map(|pair| (pair, Duration::from_millis(rng.between(nearest, farthest))))
            .collect();
        let lookup = if rng.percent(20) { rng.between(100, LOOKUP_MILLIS_MAX) } else { 0 };
        let unresolvable = rng.percent(15).then(|| rng.index(hosts));
        Self { round_trips, lookup: Duration::from_millis(lookup), unresolvable }
    }

    /// The time that a message between two hosts takes at least.
    pub(super) fn latency(&self, a: usize, b: usize) -> Duration {
        LATENCY_MIN.max(self.round_trips[&(a.min(b), a.max(b))] / 2)
    }

    /// The longest round trip.
    pub(super) fn round_trip(&self) -> Duration {
        self.round_trips.values().max().copied().unwrap()
    }

    /// The dialer of a new process.
    pub(super) fn dialer(&self, register: Register) -> Arc<dyn Dial> {
        let resolved_at = turmoil::sim_elapsed().unwrap() + self.lookup;
        Arc::new(DnsDial { resolved_at, unresolvable: self.unresolvable, register })
    }
}

/// Dials like a process that looks all names up when it starts, and keeps the answers.
struct DnsDial {
    resolved_at: Duration,
    unresolvable: Option<usize>,
    register: Register,
}

impl Dial for DnsDial {
    fn dial(&self, target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
        let Self { resolved_at, unresolvable, .. } = *self;
        let register = Arc::clone(&self.register);
        Box::pin(async move {
            if target.ip.is_none() {
                advance(resolved_at.saturating_sub(turmoil::sim_elapsed().unwrap())).await;
                if unresolvable.map(host_name) == target.address.split(':').next() {
                    return Err(io::ErrorKind::NotFound.into());
                }
            }
            SimDial.dial(target).await.map(&*register)
        })
    }
}
