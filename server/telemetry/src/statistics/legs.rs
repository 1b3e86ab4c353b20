//! How long the legs of composed routes took.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{CallTotals, Calls, Timed};

/// Legs that are told apart; later ones share the name `_other`. Reloads can bring ever new ones.
const LEGS_MAX: usize = 10_000;

/// A leg, by its route and its name.
pub type LegName = (Arc<str>, Arc<str>);

/// All legs that were asked since the process began.
#[derive(Debug, Default)]
pub struct Legs(Mutex<BTreeMap<LegName, Calls>>);

impl Legs {
    /// What counts times of a leg on one more core.
    pub fn timed(&self, name: &LegName) -> Timed {
        let mut legs = self.0.lock();
        let is_full = legs.len() >= LEGS_MAX && !legs.contains_key(name);
        let name = if is_full { ("_other".into(), "_other".into()) } else { name.clone() };
        legs.entry(name).or_default().timed()
    }

    /// What was counted so far.
    pub(super) fn totals(&self) -> Vec<(LegName, CallTotals)> {
        self.0.lock().iter().map(|(name, calls)| (name.clone(), calls.totals())).collect()
    }
}
