//! Holds the active configuration, and the recently replaced ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;

use super::ActiveConfig;
use super::config_history::{ConfigHistory, Replaced};
use super::lag::LagReports;

/// The active configuration and its history.
pub struct ConfigStore {
    active: ArcSwap<ActiveConfig>,
    pub(crate) history: ConfigHistory,
    pub(crate) lag: LagReports,
    /// Whether an edge or an agent has relied on this node's routes.
    is_followed: AtomicBool,
    pub(super) secret: KeySecret,
    clock: Arc<dyn Clock>,
    listeners: Mutex<Vec<Box<dyn Fn() + Send>>>,
}

impl ConfigStore {
    pub(crate) fn new(active: ActiveConfig, secret: KeySecret, clock: Arc<dyn Clock>) -> Self {
        let (active, history) = (ArcSwap::from_pointee(active), ConfigHistory::default());
        Self {
            active,
            history,
            lag: LagReports::default(),
            is_followed: AtomicBool::new(false),
            secret,
            clock,
            listeners: Mutex::default(),
        }
    }

    /// Borrows the active configuration. A thread has few borrow slots: do not await meanwhile.
    #[inline]
    pub(crate) fn load(&self) -> Guard<Arc<ActiveConfig>> {
        self.active.load()
    }

    /// The active configuration, to hold for any time.
    #[inline]
    pub fn snapshot(&self) -> Arc<ActiveConfig> {
        self.active.load_full()
    }

    /// Activates a configuration that was compiled with this store's secret.
    pub fn replace(&self, active: ActiveConfig) {
        // Before the swap, so that every route can be found at all times.
        let last = self.snapshot();
        if !Arc::ptr_eq(&last.authorization, &active.authorization) {
            self.history.rebase(&active, &self.secret);
            let replaced = Replaced {
                routes: Arc::clone(&last.authorization),
                rules: last.named_rules().cloned().unwrap_or_default(),
                at: self.clock.wall(),
            };
            self.history.push(replaced, &active, &self.secret, &*self.clock);
        }
        self.active.store(Arc::new(active));
        self.listeners.lock().iter().for_each(|listener| listener());
    }

    /// Calls `listener` after each replacement.
    pub(crate) fn on_replace(&self, listener: impl Fn() + Send + 'static) {
        self.listeners.lock().push(Box::new(listener));
    }

    /// Retains a configuration from before a restart.
    pub(crate) fn restore(&self, replaced: Replaced) {
        self.history.push(replaced, &self.snapshot(), &self.secret, &*self.clock);
    }

    /// Notes that an edge or an agent relies on this node's routes.
    pub(crate) fn set_followed(&self) {
        // A store would move the cache line between cores.
        if !self.is_followed() {
            self.is_followed.store(true, Relaxed);
        }
    }

    pub(crate) fn is_followed(&self) -> bool {
        self.is_followed.load(Relaxed)
    }

    /// A message for each process whose routes are behind or ahead of this one's.
    pub fn lag_messages(&self) -> Vec<String> {
        self.lag.messages(self.clock.monotonic())
    }

    /// Drops replaced configurations past their retention.
    pub(crate) fn sweep(&self) {
        self.history.sweep(self.clock.monotonic());
    }
}
