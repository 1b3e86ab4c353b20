//! Combines the latest update of each source of configuration into the active snapshot.
//!
//! Sources validate their own content and know nothing of each other. Neither can make the other's
//! update fail, so the result does not depend on the order in which updates arrive.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_config::{Domains, ResponseOptions};

use super::{ActiveConfig, Authorization, ConfigStore, UnavailableDomains};

/// Builds and activates every snapshot of a process.
pub struct Publisher {
    store: Arc<ConfigStore>,
    expects_xds: bool,
    /// Held until the swap, so that concurrent updates cannot undo each other.
    latest: Mutex<Latest>,
}

/// The complete new content of one source.
#[derive(Debug)]
pub enum Update {
    /// From startup or a reload.
    Files(FileConfig),
    /// From the xDS client.
    Xds(Arc<XdsLimits>),
}

/// The content of the configuration file and of the rate-limit files. Routes refer to named limits,
/// so both change in one update.
#[derive(Debug, Default)]
pub struct FileConfig {
    /// The named limits and the domains of rate-limit files.
    pub domains: Domains,
    /// The response options of all domains, including those from xDS.
    pub responses: ResponseOptions,
    /// The routes, with their providers and upstreams.
    pub authorization: Arc<Authorization>,
}

/// The limits of an xDS server.
#[derive(Debug, Default)]
pub struct XdsLimits {
    /// The last valid rules of each domain.
    pub domains: Domains,
    /// Domains whose rules could not be loaded.
    pub unavailable: UnavailableDomains,
}

struct Latest {
    files: FileConfig,
    xds: Option<Arc<XdsLimits>>,
}

impl Publisher {
    /// Publishes to `store`, whose response options apply until the files send theirs. With
    /// `expects_xds`, no snapshot counts as loaded before the first [`Update::Xds`].
    pub fn new(store: Arc<ConfigStore>, expects_xds: bool) -> Self {
        let responses = store.snapshot().responses.clone();
        let files = FileConfig { responses, ..FileConfig::default() };
        Self { store, expects_xds, latest: Mutex::new(Latest { files, xds: None }) }
    }

    /// The snapshot that requests use now.
    pub fn active(&self) -> Arc<ActiveConfig> {
        self.store.snapshot()
    }

    /// Replaces one source's content. This compiles all limits: call it on a thread that may block.
    pub fn publish(&self, update: Update) {
        let mut latest = self.latest.lock();
        let Latest { files, xds } = &mut *latest;
        match update {
            Update::Files(config) => *files = config,
            Update::Xds(limits) => *xds = Some(limits),
        }
        // Rules can be large, and only an update from another source needs them again.
        let mut domains =
            if self.expects_xds { files.domains.clone() } else { mem::take(&mut files.domains) };
        let (overridden, unavailable) =
            xds.as_ref().map(|xds| xds.add_to(&mut domains)).unwrap_or_default();
        let mut next = ActiveConfig::new(domains, files.responses.clone(), &self.store.secret)
            .with_authorization(Arc::clone(&files.authorization))
            .with_unavailable(unavailable);
        next.is_loaded = !self.expects_xds || xds.is_some();
        next.overridden_domains = overridden;
        self.store.replace(next);
    }
}

impl XdsLimits {
    /// Adds the domains that the files lack: a server can neither replace nor disable a domain of
    /// the files. Returns the domains left out, and those that remain unavailable.
    fn add_to(&self, domains: &mut Domains) -> (BTreeSet<Arc<str>>, UnavailableDomains) {
        let in_files: BTreeSet<_> = domains.iter().map(|(name, ..)| Arc::clone(name)).collect();
        let (overridden, added): (Vec<_>, Vec<_>) =
            self.domains.iter().partition(|(name, ..)| in_files.contains(name));
        domains.extend(added.into_iter().cloned());
        let unavailable = UnavailableDomains {
            domains: &self.unavailable.domains - &in_files,
            others: self.unavailable.others,
        };
        (overridden.into_iter().map(|(name, ..)| Arc::clone(name)).collect(), unavailable)
    }
}

#[cfg(test)]
#[path = "publisher_tests.rs"]
mod tests;
