//! Holds the active configuration, and the recently replaced ones.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;

use super::ActiveConfig;
use super::config_history::ConfigHistory;

/// The active configuration and its history.
pub struct ConfigStore {
    active: ArcSwap<ActiveConfig>,
    history: ConfigHistory,
    pub(super) secret: KeySecret,
    clock: Arc<dyn Clock>,
    listeners: Mutex<Vec<Box<dyn Fn() + Send>>>,
}

impl ConfigStore {
    pub(crate) fn new(active: ActiveConfig, secret: KeySecret, clock: Arc<dyn Clock>) -> Self {
        let (active, history) = (ArcSwap::from_pointee(active), ConfigHistory::default());
        Self { active, history, secret, clock, listeners: Mutex::default() }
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
        self.history.push(&self.snapshot(), &active, &self.secret, self.clock.monotonic());
        self.active.store(Arc::new(active));
        self.listeners.lock().iter().for_each(|listener| listener());
    }

    /// Calls `listener` after each replacement.
    pub(crate) fn on_replace(&self, listener: impl Fn() + Send + 'static) {
        self.listeners.lock().push(Box::new(listener));
    }

    /// The last configuration of the past minute whose route of this name has this hash.
    pub(crate) fn previous(&self, route: &str, hash: &str) -> Option<Arc<ActiveConfig>> {
        self.history.find(route, hash, self.clock.monotonic())
    }

    /// Drops replaced configurations past their retention.
    pub(crate) fn sweep(&self) {
        self.history.sweep(self.clock.monotonic());
    }
}
