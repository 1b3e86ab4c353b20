//! Configuration status: what is active, since when, and the last load error.
//!
//! Files and xDS report separately, so that a load from one does not clear the other's error.
//! A load is counted after its status is stored, so a reader that saw the count sees the status.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_config::distinct_limits;
use tollgate_core::time::Wall;
use tollgate_service::snapshot::Publisher;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::LoadCounts;

use crate::events::{self, log};

/// Bytes of a report that are kept: a person reads the first lines, the log of `tollgate check` has
/// the rest.
const REPORT_BYTES_MAX: usize = 16 * 1024;

/// The state of the configuration, shared; clones see the same.
#[derive(Clone, Debug)]
pub struct ConfigStatus {
    state: Arc<Mutex<State>>,
    /// The source whose loads this handle records.
    source: SourceKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SourceKind {
    Files,
    Xds,
}

#[derive(Debug, Default)]
struct State {
    name: String,
    sources: BTreeMap<SourceKind, SourceState>,
    warnings: Vec<String>,
    stranded: Vec<String>,
    /// The warning about domains that both sources define.
    overlap: Option<String>,
    server: Option<ServerState>,
}

#[derive(Debug, Default)]
struct SourceState {
    hash: u64,
    loaded_at: Option<Wall>,
    loads_ok: u64,
    loads_failed: u64,
    error: Option<FailedLoad>,
}

/// The state of the configuration at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusSnapshot {
    /// Where the configuration comes from: the path as it was given, `environment`,
    /// `xds HOST:PORT`, `PATH and xds HOST:PORT`, or `embedded defaults`.
    pub source: String,
    /// Hash of the active content: the same bytes in files of the same names have the same hash, on
    /// every node.
    pub hash: u64,
    /// When that content was applied; `None` until every source has loaded.
    pub loaded_at: Option<Wall>,
    /// Successful loads, including the first.
    pub loads_ok: u64,
    /// Failed loads.
    pub loads_failed: u64,
    /// Why the latest load failed, if it did.
    pub error: Option<FailedLoad>,
    /// Active settings that are unsafe or have no effect.
    pub warnings: Vec<String>,
    /// The xDS connection, if xDS is used.
    pub server: Option<ServerState>,
}

/// The connection to the server that sends the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerState {
    /// Whether the client is connected.
    pub is_connected: bool,
    /// When this state began; `None` until the first attempt ends.
    pub since: Option<Wall>,
    /// Why the latest attempt or connection failed; none while there is a connection.
    pub failure: Option<String>,
}

/// A refused load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedLoad {
    /// The time of the refusal.
    pub at: Wall,
    /// The errors, one a line; each source's are cut after 16 KiB.
    pub report: String,
}

impl StatusSnapshot {
    /// Counts of successful and failed loads.
    pub fn loads(&self) -> LoadCounts {
        LoadCounts { ok: self.loads_ok, failed: self.loads_failed }
    }
}

impl ConfigStatus {
    /// The state after the first load of files.
    pub fn new(source: impl Into<String>, hash: u64, loaded_at: Wall) -> Self {
        let status = Self::unloaded(source.into());
        status.accept(hash, loaded_at);
        status
    }

    /// The state before any load. This handle records the loads of files.
    pub(crate) fn unloaded(name: String) -> Self {
        let state = Arc::new(Mutex::new(State { name, ..State::default() }));
        Self { state, source: SourceKind::Files }
    }

    /// Adds an xDS server that has not responded yet, and returns the handle for its loads.
    pub(crate) fn add_xds(&self) -> Self {
        metrics::init_config();
        let mut state = self.state.lock();
        state.server = Some(ServerState::default());
        state.sources.insert(SourceKind::Xds, SourceState::default());
        Self { source: SourceKind::Xds, ..self.clone() }
    }

    /// The current state of all sources together.
    pub fn snapshot(&self) -> Arc<StatusSnapshot> {
        Arc::new(self.state.lock().snapshot())
    }

    /// Records and logs a load that `publisher` has activated.
    pub(crate) fn report_published(&self, publisher: &Publisher, hash: u64, at: Wall) {
        self.warn_of_overlap(publisher);
        self.accept(hash, at);
        let (active, hash) = (publisher.active(), format!("{:016x}", self.snapshot().hash));
        let (domains, limits) =
            (active.limits.domains().len(), distinct_limits(&active.limits).len());
        log!(events::CONFIG_LOADED, hash, domains, limits, "configuration loaded");
    }

    fn accept(&self, hash: u64, at: Wall) {
        self.update(|source| {
            (source.hash, source.loaded_at, source.error) = (hash, Some(at), None);
            source.loads_ok += 1;
        });
        metrics::config_accepted(at);
    }

    /// Records a change that `publisher` has activated, without counting a load.
    pub(crate) fn amend(&self, publisher: &Publisher, hash: u64) {
        self.warn_of_overlap(publisher);
        self.update(|source| source.hash = hash);
    }

    /// Records a failed load.
    pub(crate) fn reject(&self, report: &str, at: Wall) {
        self.update(|source| {
            source.error = Some(FailedLoad { at, report: truncate(report) });
            source.loads_failed += 1;
        });
        metrics::config_rejected();
    }

    /// Clears this source's error, and returns whether it had one.
    pub(crate) fn recover(&self) -> bool {
        self.update(|source| source.error.take().is_some())
    }

    /// The warnings about stored data that the configuration strands.
    pub fn stranded(&self) -> Vec<String> {
        self.state.lock().stranded.clone()
    }

    pub(crate) fn set_stranded(&self, warnings: Vec<String>) {
        self.state.lock().stranded = warnings;
    }

    /// Replaces the warnings of the files and of the process.
    pub(crate) fn set_warnings(&self, warnings: Vec<String>) {
        self.state.lock().warnings = warnings;
    }

    /// Records a connection to the xDS server.
    pub(crate) fn connected(&self, at: Wall) {
        metrics::set_xds_connected(true);
        self.state.lock().server =
            Some(ServerState { is_connected: true, since: Some(at), failure: None });
    }

    /// Records a failed or lost connection. Consecutive failures keep the time of the first.
    pub(crate) fn disconnected(&self, failure: &str, at: Wall) {
        metrics::set_xds_connected(false);
        let mut state = self.state.lock();
        let earlier = state.server.take().filter(|server| !server.is_connected);
        let since = earlier.and_then(|server| server.since).or(Some(at));
        let failure = Some(truncate(failure));
        state.server = Some(ServerState { is_connected: false, since, failure });
    }

    /// Changes this source's state and the gauges that mirror it.
    fn update<T>(&self, change: impl FnOnce(&mut SourceState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(state.sources.entry(self.source).or_default());
        let StatusSnapshot { hash, loaded_at, error, .. } = state.snapshot();
        if loaded_at.is_some() {
            metrics::set_config_hash(hash);
        }
        metrics::set_config_success(loaded_at.is_some() && error.is_none());
        result
    }

    fn warn_of_overlap(&self, publisher: &Publisher) {
        // Lock first, so that the slower of two sources cannot record an older snapshot.
        let mut state = self.state.lock();
        let names = Vec::from_iter(publisher.active().overridden_domains.iter().cloned());
        let warning = (!names.is_empty()).then(|| {
            let names = tollgate_config::truncate(&names.join(", "));
            format!("rate-limit files override these domains of the xDS server: {names}")
        });
        if warning != state.overlap {
            state.overlap = warning.inspect(|line| log!(events::CONFIG_WARNING, "{line}"));
        }
    }
}

impl State {
    fn snapshot(&self) -> StatusSnapshot {
        let sources = || self.sources.values();
        let is_loaded = sources().all(|source| source.loaded_at.is_some());
        let errors = sources().filter_map(|source| source.error.clone());
        StatusSnapshot {
            source: self.name.clone(),
            hash: sources().fold(0, |hash, source| hash ^ source.hash),
            loaded_at: sources().filter_map(|source| source.loaded_at).max().filter(|_| is_loaded),
            loads_ok: sources().map(|source| source.loads_ok).sum(),
            loads_failed: sources().map(|source| source.loads_failed).sum(),
            error: errors.reduce(|first, second| FailedLoad {
                at: first.at.max(second.at),
                report: format!("{}\n{}", first.report, second.report),
            }),
            warnings: self
                .warnings
                .iter()
                .chain(&self.overlap)
                .chain(&self.stranded)
                .cloned()
                .collect(),
            server: self.server.clone(),
        }
    }
}

fn truncate(report: &str) -> String {
    let end = report.floor_char_boundary(REPORT_BYTES_MAX);
    report[..end].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Wall {
        Wall::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn successful_load_clears_previous_error() {
        let status = ConfigStatus::new("a.yaml", 1, at(1));
        let reader = status.clone();
        status.reject("a.yaml:1:1: wrong", at(2));
        let snapshot = reader.snapshot();
        assert_eq!(
            (snapshot.hash, snapshot.loaded_at, snapshot.loads_ok, snapshot.loads_failed),
            (1, Some(at(1)), 1, 1)
        );
        let error = FailedLoad { at: at(2), report: "a.yaml:1:1: wrong".into() };
        assert_eq!(snapshot.error, Some(error));

        status.accept(7, at(3));
        let snapshot = reader.snapshot();
        assert_eq!(
            (snapshot.hash, snapshot.loaded_at, snapshot.loads_ok, snapshot.loads_failed),
            (7, Some(at(3)), 2, 1)
        );
        assert_eq!((&*snapshot.source, &snapshot.error), ("a.yaml", &None));
    }

    #[test]
    fn recovery_clears_error_without_counting() {
        let status = ConfigStatus::new("a.yaml", 1, at(1));
        status.reject("wrong", at(2));
        status.recover();
        let snapshot = status.snapshot();
        assert_eq!((snapshot.loads_ok, snapshot.loads_failed, &snapshot.error), (1, 1, &None));
    }

    #[test]
    fn each_source_clears_only_its_error() {
        let files = ConfigStatus::new("a.yaml and xds a:1", 1, at(1));
        let xds = files.add_xds();
        assert_eq!(files.snapshot().loaded_at, None);
        files.reject("file", at(2));
        xds.reject("resource", at(3));
        let error = |seconds, text: &str| Some(FailedLoad { at: at(seconds), report: text.into() });
        assert_eq!(files.snapshot().error, error(3, "file\nresource"));
        xds.accept(2, at(4));
        assert!(!xds.recover());
        let both = files.snapshot();
        assert_eq!((both.hash, both.loaded_at, both.loads_ok), (3, Some(at(4)), 2));
        assert_eq!(both.error, error(2, "file"));
    }

    #[test]
    fn repeated_disconnects_keep_first_timestamp() {
        let status = ConfigStatus::unloaded("xds a:1".into()).add_xds();
        assert_eq!(status.snapshot().server, Some(ServerState::default()));
        status.disconnected("refused", at(1));
        status.disconnected("no route", at(2));
        let server = status.snapshot().server.clone().unwrap();
        assert_eq!((server.is_connected, server.since), (false, Some(at(1))));
        assert_eq!(server.failure.as_deref(), Some("no route"));
        status.connected(at(3));
        status.accept(7, at(4));
        let server = status.snapshot().server.clone().unwrap();
        assert_eq!((server.is_connected, server.since, server.failure), (true, Some(at(3)), None));
        status.disconnected("gone", at(5));
        assert_eq!(status.snapshot().server.clone().unwrap().since, Some(at(5)));
    }

    #[test]
    fn report_truncates_at_char_boundary() {
        let status = ConfigStatus::new("a.yaml", 1, at(1));
        status.reject(&"ä".repeat(REPORT_BYTES_MAX), at(2));
        status.reject(&format!("x{}", "ä".repeat(REPORT_BYTES_MAX)), at(2));
        let report = status.snapshot().error.clone().unwrap().report;
        assert_eq!(report.len(), REPORT_BYTES_MAX - 1);
    }
}
