//! A handler's view of an allowed request, and its reports of the request's cost.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use super::ending::Progress;
use super::{Identity, KeepGuard};
use crate::error_hook::ErrorHook;
use crate::{Error, Status};

/// An allowed request. Clones share their reports, so a clone can move into a response's stream.
/// With the feature `axum`, it is an extractor.
#[derive(Clone)]
pub struct Admission(Arc<Shared>);

struct Shared {
    details: Details,
    progress: Mutex<Progress>,
    /// Set if the request has holds, so that a late report is a loss.
    on_error: OnceLock<ErrorHook>,
    /// The same request on the route of an outer layer, which gets the reports too.
    outer: OnceLock<Admission>,
}

#[derive(Debug, Default)]
pub(crate) struct Details {
    pub(crate) identity: Identity,
    pub(crate) route: String,
    pub(crate) decision_id: String,
    pub(crate) statuses: Vec<Status>,
    pub(crate) quotas_json: String,
}

impl Admission {
    pub(super) fn new(details: Details) -> Self {
        let (progress, on_error, outer) = Default::default();
        Self(Arc::new(Shared { details, progress, on_error, outer }))
    }

    /// The verified sender.
    pub fn identity(&self) -> &Identity {
        &self.0.details.identity
    }

    /// The route's ID.
    pub fn route(&self) -> &str {
        &self.0.details.route
    }

    /// The decision's ID in Tollgate's log; empty if it has none.
    pub fn decision_id(&self) -> &str {
        &self.0.details.decision_id
    }

    /// The limits that counted the request.
    pub fn statuses(&self) -> &[Status] {
        &self.0.details.statuses
    }

    /// The sender's quotas, on a route with `show_quotas`.
    pub fn quotas_json(&self) -> Option<&str> {
        Some(self.0.details.quotas_json.as_str()).filter(|json| !json.is_empty())
    }

    /// Sets the request's whole usage so far. The last report before the request ends is charged.
    pub fn report_usage(&self, usage: Usage) {
        self.0.outer.get().inspect(|outer| outer.report_usage(usage.clone()));
        self.report(|progress| progress.usage = Some(usage));
    }

    /// Sets a part of the response that a cost reads: `header:NAME`, `trailer:NAME` or
    /// `body:/POINTER`. The layer reports headers and trailers by itself.
    pub fn report_value(&self, name: impl Into<String>, value: impl Into<String>) {
        let (name, value) = (name.into(), value.into());
        for admission in self.with_outer() {
            admission.report(|progress| drop(progress.values.insert(name.clone(), value.clone())));
        }
    }

    /// Keeps the request's slots, and accepts its usage, until the guard is dropped. Call it before
    /// the response ends, for a WebSocket or a spawned task.
    pub fn keep(&self) -> KeepGuard {
        self.report(|progress| progress.guards += 1);
        KeepGuard(self.clone())
    }

    /// Like [`Self::keep`], unless the request is settled.
    pub(crate) fn keep_running(&self) -> Option<KeepGuard> {
        let mut progress = self.progress();
        (!progress.is_settled).then(|| {
            progress.guards += 1;
            KeepGuard(self.clone())
        })
    }

    /// Notes an inner layer's decision, and returns whether it is the first. Any other is on a
    /// subrequest.
    pub(crate) fn enter_inner(&self) -> bool {
        let mut progress = self.progress();
        let is_first = progress.has_passed_inner.is_none();
        progress.has_passed_inner.get_or_insert(false);
        is_first
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.progress().guards > 0
    }

    pub(crate) fn set_error_hook(&self, hook: &ErrorHook) {
        self.0.on_error.get_or_init(|| hook.clone());
    }

    pub(super) fn error_hook(&self) -> Option<&ErrorHook> {
        self.0.on_error.get()
    }

    pub(crate) fn set_outer(&self, outer: Self) {
        self.0.outer.get_or_init(|| outer);
    }

    /// This admission, and those of the layers around it.
    fn with_outer(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |admission| admission.0.outer.get())
    }

    fn report(&self, change: impl FnOnce(&mut Progress)) {
        let mut progress = self.progress();
        change(&mut progress);
        if let Some(hook) = self.error_hook().filter(|_| progress.is_settled) {
            drop(progress);
            hook.report(&Error::LateReport { route: self.route().to_owned() });
        }
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Admission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Admission").field(&self.0.details).finish()
    }
}

/// The tokens, or other units, that a request used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// Units of input.
    pub input: u64,
    /// Units of output.
    pub output: u64,
    /// The part of `input` that was read from a cache.
    pub cache_read: u64,
    /// The part of `input` that was written to a cache.
    pub cache_write: u64,
    /// The part of `output` that was reasoning.
    pub reasoning: u64,
    /// The model's name, or empty.
    pub model: String,
}

impl Usage {
    /// Creates a usage whose `usage.total` is the sum of both numbers.
    pub fn new(input: u64, output: u64) -> Self {
        Self { input, output, ..Self::default() }
    }
}
