//! Reports stranded data in the status and the log. `change_rules` refuses to strand valuable data.

use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::view::{Dependency, DependencyKind as Kind, DependencyRow};
use tollgate_config::stranded::{Definitions, Finding};
use tollgate_core::time::Monotonic;
use tollgate_registry::Registry;
use tollgate_service::decide::{DecideError, Decider};
use tollgate_service::dependencies::Census;
use tollgate_service::ledger::Groups;

use crate::events::{self, log};
use crate::status::ConfigStatus;

/// The interval at which the monitor looks for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Changes of stored data cause scans for at most one part in this many of the time.
const PAUSE_FACTOR: u32 = 200;

/// The same while data is stranded, so that an operator soon sees the effect of a repair.
const REPAIR_PAUSE_FACTOR: u32 = 25;

/// The interval between scans for a result that can change unnoticed: windows end, keys expire, and
/// other members store counters.
const RESCAN_INTERVAL: Duration = Duration::from_secs(60);

/// A starting member reads only its own replicas for this long, because others may be starting too.
const STARTUP_PERIOD: Duration = Duration::from_secs(30);

/// Findings about records, or about counters, that the status and the log show.
const FINDINGS_MAX: usize = 10;

const LOST_SCOPE: &str = "a provider without `issuer` is gone, so its revocations or blocks for `none` \
    apply to all issuers; delete them, and create those that are still needed again";

/// Keeps the status's list of stranded data current.
pub(crate) struct Monitor {
    decider: Arc<Decider>,
    status: ConfigStatus,
    /// The configuration of the latest scans.
    scanned: Arc<Definitions>,
    /// Stays set, so that removing the last tier is reported.
    has_tiers: bool,
    has_lost_scope: bool,
    groups: Groups,
    records: Scan,
    counters: Scan,
}

/// The latest scan of the records, or of the counters.
#[derive(Default)]
struct Scan {
    /// The records' revision or the number of counters; `None` if the scan was incomplete.
    version: Option<u64>,
    paused_until: Monotonic,
    findings: Vec<Finding>,
}

impl Monitor {
    pub(crate) fn new(decider: Arc<Decider>, status: ConfigStatus) -> Self {
        Self {
            decider,
            status,
            scanned: Arc::default(),
            has_tiers: false,
            has_lost_scope: false,
            groups: Groups::NONE,
            records: Scan::default(),
            counters: Scan::default(),
        }
    }

    /// Scans now, after each reload, and after changes of the stored data.
    pub(crate) async fn run(mut self) {
        let registry = self.decider.active().authorization.clients.clone();
        let Some(registry) = registry.filter(|it| it.record_cache().is_none()) else { return };
        let started = self.decider.clock().monotonic();
        loop {
            let active = Arc::clone(&self.decider.active().authorization.definitions);
            if !Arc::ptr_eq(&active, &self.scanned) {
                self.has_tiers |= active.has_tiers;
                self.scanned = active;
                self.records = Scan::default();
                self.counters = Scan::default();
            }
            let now = self.decider.clock().monotonic();
            let is_starting = now.since(started) < STARTUP_PERIOD;
            let groups = if is_starting { self.decider.ledger().own_groups() } else { Groups::ALL };
            if std::mem::replace(&mut self.groups, groups) != groups {
                self.counters.version = None;
                self.counters.paused_until = now;
            }
            let records = self.records.is_due(registry.revision(), now);
            let counters = self.counters.is_due(self.decider.totals().durable as u64, now);
            if registry.has_store() && (records || counters) {
                let registry = Arc::clone(&registry);
                let scan = tokio::task::spawn_blocking(move || {
                    self.scan(records.then_some(&*registry), counters);
                    self
                });
                let Ok(monitor) = scan.await else { return };
                self = monitor;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn scan(&mut self, records: Option<&Registry>, has_counters: bool) {
        let decider = &*self.decider;
        let mut config = Definitions::clone(&self.scanned);
        config.has_tiers = self.has_tiers;
        if let Some(registry) = records {
            self.records.repeat(decider, &config, |census| {
                let revision = registry.revision();
                census.read_records();
                let has_lost_scope = registry.lacks_scoped_provider(&registry.token_providers());
                if has_lost_scope && !self.has_lost_scope {
                    log!(events::COUNTERS_ORPHANED, "{LOST_SCOPE}");
                }
                self.has_lost_scope = has_lost_scope;
                Some(revision)
            });
        }
        if has_counters {
            self.counters.repeat(decider, &config, |census| {
                let count = decider.totals().durable as u64;
                read_counters(census, self.groups).ok().map(|()| count)
            });
        }
        let mut warnings = Vec::from_iter(self.has_lost_scope.then(|| LOST_SCOPE.to_owned()));
        for Scan { findings, .. } in [&self.counters, &self.records] {
            warnings.extend(findings.iter().take(FINDINGS_MAX).map(Finding::to_string));
        }
        if self.counters.findings.len().max(self.records.findings.len()) > FINDINGS_MAX {
            warnings.push("more data is stranded; `tollgate check --live` lists it".to_owned());
        }
        self.status.set_stranded(warnings);
    }
}

impl Scan {
    fn is_due(&self, version: u64, now: Monotonic) -> bool {
        now >= self.paused_until && self.version != Some(version)
            || now >= self.paused_until.plus(RESCAN_INTERVAL) && !self.findings.is_empty()
    }

    /// Replaces the findings, and logs the new ones. `read` returns the version that it has read.
    fn repeat(
        &mut self,
        decider: &Decider,
        config: &Definitions,
        read: impl FnOnce(&mut Census<'_>) -> Option<u64>,
    ) {
        let started = decider.clock().monotonic();
        let is_stranded = |on: &Dependency| config.unconfirmed_lack(on).is_some();
        let mut census = Census::new(decider, &is_stranded);
        self.version = read(&mut census);
        let now = decider.clock().monotonic();
        let rows = census.finish().dependencies;
        let factor = if rows.is_empty() { PAUSE_FACTOR } else { REPAIR_PAUSE_FACTOR };
        let pause = now.since(started).saturating_mul(factor);
        self.paused_until = now.plus(if self.version.is_some() { pause } else { RESCAN_INTERVAL });
        let mut findings = Finding::collect(&rows, |on| config.unconfirmed_lack(on));
        findings.truncate(FINDINGS_MAX + 1);
        for new in findings.iter().take(FINDINGS_MAX) {
            if !self.findings.iter().any(|old| old.row.on == new.row.on) {
                log_finding(new);
            }
        }
        if self.version.is_some() || self.findings.is_empty() {
            self.findings = findings;
        }
    }
}

/// The read waits only for the cluster's runtime.
pub(crate) fn read_counters(census: &mut Census<'_>, groups: Groups) -> Result<(), DecideError> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.map_err(|_| DecideError::Internal)?.block_on(census.read_counters(groups))
}

/// Waits until a member has all acknowledged records; false if it cannot know that.
pub(crate) fn catch_up(registry: &Registry) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.is_ok_and(|runtime| runtime.block_on(registry.catch_up()))
}

fn log_finding(finding: &Finding) {
    let DependencyRow { on, client, key, .. } = &finding.row;
    match on.kind {
        Kind::Credits | Kind::History | Kind::Hits => log!(events::COUNTERS_ORPHANED, "{finding}"),
        Kind::KeyTier => log!(events::TIER_REMOVED, tier = %on.name, %key, %client, "{finding}"),
        Kind::ClientProvider
        | Kind::ClientTier
        | Kind::ClientQuota
        | Kind::KeyQuota
        | Kind::Pepper
        | Kind::UserNames
        | Kind::ClientNames => {
            log!(events::CLIENTS_STRANDED, %client, "{finding}");
        }
    }
}
