//! How long the legs of composed routes took.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{CallStats, CallTotals, LatencyRecorder};

/// Distinct legs tracked; later ones share the name `_other`. Reloads can keep adding legs.
const LEGS_MAX: usize = 10_000;

/// A leg, by its route and its name.
pub type LegName = (Arc<str>, Arc<str>);

/// Stats of all legs called since startup.
#[derive(Debug, Default)]
pub struct LegStats(Mutex<BTreeMap<LegName, CallStats>>);

impl LegStats {
    /// Registers a core's recorder for a leg.
    pub fn recorder(&self, name: &LegName) -> LatencyRecorder {
        let mut legs = self.0.lock();
        let is_full = legs.len() >= LEGS_MAX && !legs.contains_key(name);
        let name = if is_full { ("_other".into(), "_other".into()) } else { name.clone() };
        legs.entry(name).or_default().recorder()
    }

    pub(super) fn totals(&self) -> Vec<(LegName, CallTotals)> {
        self.0.lock().iter().map(|(name, calls)| (name.clone(), calls.totals())).collect()
    }
}
