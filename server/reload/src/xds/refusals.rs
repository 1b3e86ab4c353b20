//! What metrics, the log and the server are told about refused domains, within a bound.

use std::collections::BTreeSet;

use tollgate_config::{Issues, Report, shortened};
use tollgate_telemetry::metrics;

/// Domains that are shown by name; what a server sends must not make metrics without end.
const SHOWN_MAX: usize = 100;

/// Refused domains that are logged by name; all are in the status, within its bound.
const LOGGED_MAX: usize = 20;

/// The domains that were ever shown.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    shown: BTreeSet<String>,
}

impl Refusals {
    /// These are refused now, and no others.
    pub(super) fn set<'a>(&mut self, refused: impl Iterator<Item = &'a str>) {
        let refused: BTreeSet<_> = refused.collect();
        for domain in self.shown.iter().filter(|domain| !refused.contains(domain.as_str())) {
            metrics::set_xds_domain_refused(domain, 0);
        }
        let mut others = 0;
        for domain in refused {
            if !self.shown.contains(domain) && self.shown.len() >= SHOWN_MAX {
                others += 1;
                continue;
            }
            self.shown.insert(domain.to_owned());
            metrics::set_xds_domain_refused(domain, 1);
        }
        metrics::set_xds_domain_refused("_other", others);
    }
}

/// Everything that is wrong, in one report.
pub(super) fn all(refused: &[(String, Report)]) -> Option<Report> {
    let mut issues = Issues::default();
    for (_, report) in refused {
        issues.extend(report.clone());
    }
    issues.into_report()
}

/// Logs what is refused.
pub(super) fn tell(refused: &[(String, Report)], is_loaded: bool) {
    for (domain, report) in refused.iter().take(LOGGED_MAX) {
        let first = report.to_string();
        let first = shortened(first.lines().next().unwrap_or_default());
        let issues = report.issues().len() + report.omitted();
        tracing::error!(event = "xds_domain_rejected", domain, issues, first);
    }
    let then = if is_loaded {
        "what is refused changes nothing; the rest follows the server"
    } else {
        "calls in domains without a valid configuration are not answered"
    };
    tracing::error!(event = "config_rejected", domains = refused.len(), "{then}");
}
