//! Settles a request once its permit has ended, and no work keeps it running.

use std::collections::BTreeMap;
use std::mem::take;

use http::StatusCode;

use super::{Admission, End, Hold, Receipt, Settlement, Usage};

/// Postpones a request's settlement until it is dropped; made by [`Admission::keep`].
#[derive(Debug)]
#[must_use = "move the guard into the work that outlasts the response"]
pub struct KeepGuard(pub(super) Admission);

/// What a request's permit, its handler and inner layers have reported.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) usage: Option<Usage>,
    pub(super) values: BTreeMap<String, String>,
    pub(super) guards: usize,
    pub(super) ending: Option<Ending>,
    pub(super) is_settled: bool,
    /// Whether an inner layer has let the request run; `None` until one decides on it.
    pub(super) has_passed_inner: Option<bool>,
    /// The outer layer, whose holds count for this one too.
    pub(super) outer: Option<KeepGuard>,
}

/// The end of a permit.
pub(super) struct Ending {
    pub(super) holds: Vec<Box<dyn Hold>>,
    pub(super) end: End,
    pub(super) status: Option<StatusCode>,
    pub(super) is_success: bool,
}

impl Admission {
    /// Applies a change, and settles the request if that has ended it.
    pub(super) fn advance(&self, change: impl FnOnce(&mut Progress)) -> Option<Receipt> {
        let mut progress = self.progress();
        change(&mut progress);
        if progress.guards > 0 {
            return None;
        }
        let Ending { holds, end, status, is_success } = progress.ending.take()?;
        progress.is_settled = true;
        let (usage, values) = (progress.usage.take(), take(&mut progress.values));
        // An application can also do the work in spite of an inner denial.
        let is_stopped = progress.has_passed_inner == Some(false) && !is_success && usage.is_none();
        let end = if is_stopped { End::NotStarted } else { end };
        let outer = progress.outer.take();
        // The user's callback can run from here on.
        drop(progress);
        if let Some(KeepGuard(outer)) = &outer {
            outer.progress().has_passed_inner = Some(end != End::NotStarted);
        }
        let settlement = Settlement { end, status, usage, values };
        let receipts = Vec::from_iter(holds.into_iter().filter_map(|it| it.settle(&settlement)));
        if receipts.is_empty() {
            return None;
        }
        Some(Box::pin(async {
            for receipt in receipts {
                receipt.await;
            }
        }))
    }
}

impl Drop for KeepGuard {
    fn drop(&mut self) {
        drop(self.0.advance(|progress| progress.guards -= 1));
    }
}
