//! The process state that health checks report.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tollgate_runtime::drain::DrainSignal;

/// Shared by everything that answers a health check.
#[derive(Clone, Debug)]
pub struct HealthState {
    ready: Arc<AtomicBool>,
    forced_unhealthy: Arc<AtomicBool>,
    removed: Arc<AtomicBool>,
    out_of_sync: Arc<AtomicBool>,
    draining: DrainSignal,
}

impl HealthState {
    /// Starting: alive, not ready.
    pub fn starting(draining: DrainSignal) -> Self {
        Self {
            ready: Arc::default(),
            forced_unhealthy: Arc::default(),
            removed: Arc::default(),
            out_of_sync: Arc::default(),
            draining,
        }
    }

    /// Latches readiness; a drain, removal or being out of sync overrides it.
    pub fn set_ready(&self) {
        self.ready.store(true, Ordering::Release);
    }

    /// Whether the process is ready.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Sets whether `/healthcheck` fails to keep traffic away.
    pub fn force_unhealthy(&self, forced_unhealthy: bool) {
        self.forced_unhealthy.store(forced_unhealthy, Ordering::Release);
    }

    /// Whether traffic is kept away.
    pub fn is_forced_unhealthy(&self) -> bool {
        self.forced_unhealthy.load(Ordering::Acquire)
    }

    /// Notes that the node's cluster has removed it: it never answers again.
    pub fn set_removed(&self) {
        self.removed.store(true, Ordering::Release);
    }

    /// Whether its cluster has removed it.
    pub fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Acquire)
    }

    /// Sets whether the network or the disk keeps this member from following its cluster's leaders.
    pub fn set_out_of_sync(&self, is_out_of_sync: bool) {
        self.out_of_sync.store(is_out_of_sync, Ordering::Release);
    }

    /// Whether this member cannot follow leaders that other members have.
    pub fn is_out_of_sync(&self) -> bool {
        self.out_of_sync.load(Ordering::Acquire)
    }

    /// Whether the process takes no new work.
    pub fn is_draining(&self) -> bool {
        self.draining.has_started()
    }
}
