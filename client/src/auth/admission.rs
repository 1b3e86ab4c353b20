//! A handler's view of an allowed request, and its reports of the request's cost.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use super::Identity;
use crate::Status;

/// An allowed request. Clones share their reports, so a clone can move into a response's stream.
/// With the feature `axum`, it is an extractor.
#[derive(Clone, Debug)]
pub struct Admission(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    details: Details,
    report: Mutex<Report>,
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

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) usage: Option<Usage>,
    pub(super) values: BTreeMap<String, String>,
}

impl Admission {
    pub(super) fn new(details: Details) -> Self {
        Self(Arc::new(Shared { details, report: Mutex::default(), outer: OnceLock::new() }))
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
        self.report().usage = Some(usage);
    }

    /// Sets a part of the response that a cost reads: `header:NAME`, `trailer:NAME` or
    /// `body:/POINTER`. The layer reports headers and trailers by itself.
    pub fn report_value(&self, name: impl Into<String>, value: impl Into<String>) {
        let (name, value) = (name.into(), value.into());
        for admission in self.with_outer() {
            admission.report().values.insert(name.clone(), value.clone());
        }
    }

    pub(crate) fn set_outer(&self, outer: Self) {
        self.0.outer.get_or_init(|| outer);
    }

    /// This admission, and those of the layers around it.
    fn with_outer(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |admission| admission.0.outer.get())
    }

    pub(super) fn report(&self) -> MutexGuard<'_, Report> {
        self.0.report.lock().unwrap_or_else(PoisonError::into_inner)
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
