//! Configuration status: what is active, since when, and the last load error.
//!
//! One writer, many readers; mirrored in the metrics. It does not hold the configuration itself.
//! A load is counted after its status is stored, so a reader that saw the count sees the status.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tollgate_core::time::Wall;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::LoadCounts;

/// Bytes of a report that are kept: a person reads the first lines, the log of `tollgate check` has
/// the rest.
const REPORT_BYTES_MAX: usize = 16 * 1024;

/// The state of the configuration, shared; clones see the same.
#[derive(Clone, Debug)]
pub struct ConfigStatus {
    shared: Arc<ArcSwap<StatusSnapshot>>,
}

/// The state of the configuration at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusSnapshot {
    /// Where the configuration comes from: the path as it was given, `environment`,
    /// `xds HOST:PORT`, or `embedded defaults`.
    pub source: String,
    /// Hash of the active content: the same bytes in files of the same names have the same hash, on
    /// every node.
    pub hash: u64,
    /// When that content was applied; `None` before the first successful load.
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
    /// Whether there is one.
    pub is_connected: bool,
    /// When this state began; `None` until the first attempt ends.
    pub since: Option<Wall>,
    /// Why the latest attempt or connection failed; none while there is a connection.
    pub failure: Option<String>,
}

/// A refused load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedLoad {
    /// When.
    pub at: Wall,
    /// What is wrong with it, an issue a line; cut after 16 KiB.
    pub report: String,
}

impl StatusSnapshot {
    /// Counts of successful and failed loads.
    pub fn loads(&self) -> LoadCounts {
        LoadCounts { ok: self.loads_ok, failed: self.loads_failed }
    }
}

impl ConfigStatus {
    /// The state after the first load.
    pub fn new(source: impl Into<String>, hash: u64, loaded_at: Wall) -> Self {
        metrics::set_config_hash(hash);
        let first = StatusSnapshot {
            source: source.into(),
            hash,
            loaded_at: Some(loaded_at),
            loads_ok: 1,
            loads_failed: 0,
            error: None,
            warnings: Vec::new(),
            server: None,
        };
        Self { shared: Arc::new(ArcSwap::from_pointee(first)) }
    }

    /// The state after a first load that failed.
    pub(super) fn unloaded(source: String, report: &str, at: Wall) -> Self {
        let first = StatusSnapshot {
            source,
            hash: 0,
            loaded_at: None,
            loads_ok: 0,
            loads_failed: 1,
            error: Some(FailedLoad { at, report: truncate(report) }),
            warnings: Vec::new(),
            server: None,
        };
        Self { shared: Arc::new(ArcSwap::from_pointee(first)) }
    }

    /// The state before the first xDS response.
    pub(super) fn waiting(source: String) -> Self {
        metrics::init_config();
        let first = StatusSnapshot {
            source,
            hash: 0,
            loaded_at: None,
            loads_ok: 0,
            loads_failed: 0,
            error: None,
            warnings: Vec::new(),
            server: Some(ServerState::default()),
        };
        Self { shared: Arc::new(ArcSwap::from_pointee(first)) }
    }

    /// The state now; costs no lock and no copy.
    pub fn snapshot(&self) -> Arc<StatusSnapshot> {
        self.shared.load_full()
    }

    /// Records a successful load.
    pub(crate) fn accept(&self, hash: u64, at: Wall) {
        let before = self.snapshot();
        self.shared.store(Arc::new(StatusSnapshot {
            hash,
            loaded_at: Some(at),
            loads_ok: before.loads_ok + 1,
            error: None,
            ..StatusSnapshot::clone(&before)
        }));
        metrics::set_config_hash(hash);
        metrics::config_accepted(at);
    }

    /// Replaces the warnings.
    pub(crate) fn set_warnings(&self, warnings: Vec<String>) {
        let before = self.snapshot();
        self.shared.store(Arc::new(StatusSnapshot { warnings, ..StatusSnapshot::clone(&before) }));
    }

    /// Updates the active hash without counting a load.
    pub(crate) fn set_hash(&self, hash: u64) {
        metrics::set_config_hash(hash);
        let before = self.snapshot();
        self.shared.store(Arc::new(StatusSnapshot { hash, ..StatusSnapshot::clone(&before) }));
    }

    /// Records a failed load.
    pub(crate) fn reject(&self, report: &str, at: Wall) {
        let before = self.snapshot();
        self.shared.store(Arc::new(StatusSnapshot {
            loads_failed: before.loads_failed + 1,
            error: Some(FailedLoad { at, report: truncate(report) }),
            ..StatusSnapshot::clone(&before)
        }));
        metrics::config_rejected();
    }

    /// Clears the error: the files match the active configuration again.
    pub(crate) fn recover(&self) {
        metrics::config_recovered();
        let before = self.snapshot();
        let after = StatusSnapshot { error: None, ..StatusSnapshot::clone(&before) };
        self.shared.store(Arc::new(after));
    }

    /// There is a connection to the server.
    pub(crate) fn connected(&self, at: Wall) {
        metrics::set_xds_connected(true);
        self.set_server(ServerState { is_connected: true, since: Some(at), failure: None });
    }

    /// There is no connection to the server, or none any more. The time of the first of several
    /// failures in a row stays.
    pub(crate) fn disconnected(&self, failure: &str, at: Wall) {
        metrics::set_xds_connected(false);
        let before = self.snapshot();
        let since = match &before.server {
            Some(ServerState { is_connected: false, since: Some(since), .. }) => *since,
            _ => at,
        };
        let failure = Some(truncate(failure));
        self.set_server(ServerState { is_connected: false, since: Some(since), failure });
    }

    fn set_server(&self, server: ServerState) {
        let before = self.snapshot();
        let after = StatusSnapshot { server: Some(server), ..StatusSnapshot::clone(&before) };
        self.shared.store(Arc::new(after));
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
    fn repeated_disconnects_keep_first_timestamp() {
        let status = ConfigStatus::waiting("xds a:1".into());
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
