//! Which domains keep their limits for a while although the server does not name them.
//!
//! A server that was just started may answer before it knows everything: Envoy Gateway sends what
//! it has translated of one gateway, then the next. So what is missing from the first answer of a
//! stream is not gone yet; what is missing later, and was there, is. Time runs only while there is a
//! stream on which something was answered: an outage takes no limits away.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tollgate_config::shortened;
use tollgate_core::time::Monotonic;
use tollgate_service::decide::Active;
use tollgate_telemetry::metrics;

/// How long after a stream's first answer: more than a server needs to look at all its objects.
pub(super) const GRACE: Duration = Duration::from_secs(30);

/// Names of domains.
pub(super) type Names = BTreeSet<Arc<str>>;

/// The domains that decide although the newest answer lacks them.
#[derive(Debug, Default)]
pub(super) struct Grace {
    missing: Names,
    /// None until something was answered on this stream.
    until: Option<Monotonic>,
}

impl Grace {
    /// There is a new stream.
    pub(super) fn opened(&mut self) {
        self.until = None;
    }

    /// The domains that the next answer may lack and that decide on all the same.
    pub(super) fn spared(&self, active: &Active) -> Names {
        match self.until {
            None => active.limits.domains().map(|domain| Arc::clone(domain.name())).collect(),
            Some(_) => self.missing.clone(),
        }
    }

    /// These domains were spared because the newest answer lacks them.
    pub(super) fn missed(&mut self, missing: Names) {
        self.missing = missing;
    }

    /// Something was answered. Of the first answer of a stream it is told what is missing.
    pub(super) fn answered(&mut self, now: Monotonic) {
        if self.until.is_some() {
            return;
        }
        self.until = Some(now.plus(GRACE));
        if let Some(first) = self.missing.first() {
            let (domains, first, for_s) = (self.missing.len(), shortened(first), GRACE.as_secs());
            metrics::count_xds_missing(domains);
            let then = "not in the first answer of the server; they keep their limits for a while";
            tracing::warn!(event = "xds_domains_missing", domains, first, for_s, "{then}");
        }
    }

    /// How long until something is over; `None` while nothing is.
    pub(super) fn wait(&self, now: Monotonic) -> Option<Duration> {
        self.until.filter(|_| !self.missing.is_empty()).map(|until| until.since(now))
    }

    /// The domains whose grace is over, once.
    pub(super) fn over(&mut self, now: Monotonic) -> Names {
        let is_over = self.wait(now).is_some_and(|wait| wait.is_zero());
        if is_over { std::mem::take(&mut self.missing) } else { Names::new() }
    }
}
