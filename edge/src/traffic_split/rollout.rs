//! The edge's side of a rollout: the cluster's directive and the local stats of both versions.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::{Response, StatusCode};
use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{EmergencyBrake, IntervalStats, Outcome, Weight};

use crate::upstream::{UpstreamError, outcome};

/// The low bits of a packed directive: the weight and the early access flag.
const EPOCH_SHIFT: u32 = 16;
const FIRST: u64 = 1 << 15;

/// A client that disconnects after waiting this long counts toward latency; earlier, it may have
/// had other reasons.
const ABANDONED_MIN: Duration = Duration::from_secs(1);

/// The traffic split that the cluster's record prescribes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Directive {
    /// Only a higher epoch replaces a directive.
    pub epoch: u64,
    /// The canary's weight.
    pub weight: Weight,
    /// Whether early access requests go to the canary regardless of weight.
    pub admits_first: bool,
}

impl Directive {
    /// One word, which requests read without a lock.
    fn pack(self) -> u64 {
        let first = if self.admits_first { FIRST } else { 0 };
        self.epoch << EPOCH_SHIFT | first | u64::from(self.weight.basis_points())
    }

    fn unpack(word: u64) -> Self {
        let weight = word & (FIRST - 1);
        Self {
            epoch: word >> EPOCH_SHIFT,
            weight: Weight::from_basis_points(weight).unwrap_or_default(),
            admits_first: word & FIRST > 0,
        }
    }
}

/// A rollout. Clones share state, as does the next configuration's after [`Self::inherit`].
#[derive(Clone, Debug)]
pub struct EdgeRollout {
    /// Its name.
    pub name: Arc<str>,
    /// The stable service.
    pub from: Arc<str>,
    /// The canary service.
    pub to: Arc<str>,
    live: Arc<OnceLock<Arc<RolloutState>>>,
}

#[derive(Default)]
struct RolloutState {
    directive: AtomicU64,
    /// The epoch in which this edge applied the emergency brake.
    braked: AtomicU64,
    /// Of this epoch.
    stats: Mutex<IntervalStats>,
    brake: Mutex<EmergencyBrake>,
}

impl fmt::Debug for RolloutState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Directive::unpack(self.directive.load(Relaxed)).fmt(f)
    }
}

impl EdgeRollout {
    /// Creates a rollout without a directive: all requests go to the stable version.
    pub fn new(name: &str, from: &str, to: &str) -> Self {
        Self { name: name.into(), from: from.into(), to: to.into(), live: Arc::default() }
    }

    /// Takes over the previous configuration's state, if the services are the same.
    pub fn inherit(&self, previous: &Self) {
        if self.from == previous.from && self.to == previous.to {
            self.live.get_or_init(|| Arc::clone(previous.live()));
        }
    }

    fn live(&self) -> &Arc<RolloutState> {
        self.live.get_or_init(Arc::default)
    }

    /// The effective directive.
    pub fn directive(&self) -> Directive {
        let live = self.live();
        let directive = Directive::unpack(live.directive.load(Relaxed));
        match live.braked.load(Relaxed) == directive.epoch {
            true if directive.epoch > 0 => {
                Directive { weight: Weight::NONE, admits_first: false, ..directive }
            }
            _ => directive,
        }
    }

    /// Applies the cluster's directive, if newer.
    pub fn apply(&self, directive: Directive) {
        let live = self.live();
        let mut stats = live.stats.lock();
        if directive.epoch > Directive::unpack(live.directive.load(Relaxed)).epoch {
            live.directive.store(directive.pack(), Relaxed);
            *stats = IntervalStats::default();
        }
    }

    /// Sends all requests to the stable version: the cluster knows nothing of this rollout. If that
    /// was a mistake, the same directive can be reapplied.
    pub fn reset(&self) {
        let live = self.live();
        let _stats = live.stats.lock();
        let Directive { epoch, weight, admits_first } =
            Directive::unpack(live.directive.load(Relaxed));
        if weight > Weight::NONE || admits_first {
            let directive = Directive { epoch: epoch.saturating_sub(1), ..Directive::default() };
            live.directive.store(directive.pack(), Relaxed);
        }
    }

    /// What both versions did here, and since which epoch.
    pub fn stats(&self) -> (u64, IntervalStats) {
        let live = self.live();
        let stats = live.stats.lock();
        (Directive::unpack(live.directive.load(Relaxed)).epoch, stats.clone())
    }

    /// Applies the local emergency brake if the canary is failing; true until a newer directive.
    /// Call once a second.
    pub fn is_braked(&self, now: Monotonic) -> bool {
        let (live, (epoch, stats)) = (self.live(), self.stats());
        let is_served = self.directive().weight > Weight::NONE || self.directive().admits_first;
        if is_served && live.brake.lock().observe(now, &stats) {
            live.braked.store(epoch, Relaxed);
            // Event: Half of the new version's latest responses were errors, so this edge stopped
            // sending it requests. Action: Check `tollgate canary status`, then fix the version or
            // run `tollgate canary abort`.
            tracing::warn!(
                event = "rollout_brake",
                rollout = &*self.name,
                requests_of_step = stats.canary.requests,
                errors_of_step = stats.canary.errors,
                "half of the new version's latest responses are errors: this edge sends it nothing more"
            );
        }
        epoch > 0 && live.braked.load(Relaxed) == epoch
    }

    /// Counts a request that was served, and whether it failed.
    fn count(&self, sample: &VersionSample, is_error: bool, elapsed: Duration) {
        let mut stats = self.live().stats.lock();
        let version = if sample.is_canary { &mut stats.canary } else { &mut stats.stable };
        version.requests = version.requests.saturating_add(1);
        version.errors = version.errors.saturating_add(u64::from(is_error));
        version.refusals = version.refusals.saturating_add(u64::from(sample.is_refused));
        version.latency.record(elapsed);
    }
}

/// Missing a shorter client deadline does not count against a version.
const DEADLINE_MIN: Duration = Duration::from_millis(100);

/// One request served by a version of a rollout.
#[derive(Clone, Debug)]
pub(crate) struct VersionSample {
    pub(crate) rollout: EdgeRollout,
    pub(crate) is_canary: bool,
    /// Nothing until that is known, and if the client or this edge was at fault.
    pub(crate) is_error: Option<bool>,
    /// Whether the version answered with a 4xx.
    pub(crate) is_refused: bool,
    /// What its client would have got if no fallback had answered.
    pub(crate) status: Option<StatusCode>,
}

impl VersionSample {
    pub(super) fn new(rollout: &EdgeRollout, is_canary: bool) -> Self {
        let rollout = rollout.clone();
        Self { rollout, is_canary, is_error: None, is_refused: false, status: None }
    }

    /// Records the outcome attributable to the version.
    pub(crate) fn classify<T>(
        &mut self,
        result: &Result<Response<T>, UpstreamError>,
        deadline: Option<Duration>,
    ) {
        self.is_refused = result.as_ref().is_ok_and(|response| response.status().is_client_error());
        self.is_error = match result {
            Ok(response) => {
                Some(outcome(response.status(), response.headers()) != Outcome::Success)
            }
            // Both versions see the same client deadlines, but one client with a tiny deadline must
            // not end a rollout.
            Err(UpstreamError::Deadline) => {
                deadline.is_some_and(|max| max >= DEADLINE_MIN).then_some(true)
            }
            Err(failed) => failed.is_upstream_fault().then_some(true),
        };
    }

    /// Counts the finished request, given the times to its response head and to its end.
    pub(crate) fn count(&self, latency: Option<Duration>, elapsed: Duration) {
        match (self.is_error, latency) {
            (Some(is_error), Some(latency)) => self.rollout.count(self, is_error, latency),
            (None, None) if elapsed >= ABANDONED_MIN => self.rollout.count(self, false, elapsed),
            _ => {}
        }
    }
}
