//! The process state that health checks report.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Shared by everything that answers a health check. By default, the process is alive and not ready.
#[derive(Clone, Debug, Default)]
pub struct HealthState {
    ready: Arc<AtomicBool>,
    forced_unhealthy: Arc<AtomicBool>,
    removed: Arc<AtomicBool>,
    out_of_sync: Arc<AtomicBool>,
    /// No `DrainSignal`, which takes a lock: every HTTP request reads this.
    draining: Arc<AtomicBool>,
}

impl HealthState {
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

    /// Notes that the shutdown has begun.
    pub fn set_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Whether the process takes no new work.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}
