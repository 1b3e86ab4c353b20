//! Hot reload: watches the configuration and swaps the active one.
//!
//! File system events, SIGHUP and a poll every 30 seconds trigger a reload. It re-reads everything
//! off the decision threads and replaces the active configuration atomically, including the
//! operator roles of certificates. Counts are untouched: a bucket's identity is independent of the
//! configuration. Addresses, bounds, ledger and telemetry change only with a restart.

mod change_rules;
mod content_hash;
pub mod events;
mod fingerprint;
mod load;
mod reloader;
mod restart_required;
mod schedule;
mod status;
mod stranded;
mod tightened;
mod warnings;
mod watch;
pub mod xds;

use std::sync::Arc;

use futures_util::future::OptionFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tollgate_config::{Config, Domains, Listeners, ratelimit};
use tollgate_core::time::Clock;
use tollgate_registry::access::AccessControl;
use tollgate_runtime::systemd;
use tollgate_service::authorize::SharedAuthState;
use tollgate_service::decide::Decider;
use tollgate_service::route_sync::RouteGate;
use tollgate_service::snapshot::Publisher;
use tollgate_telemetry::metrics;

pub use self::change_rules::ChangeRules;
use self::fingerprint::FileFingerprints;
pub(crate) use self::load::Source;
pub use self::load::{AgentConfigError, EdgeConfigError, LoadedConfig, Origin, Role, load};
pub use self::reloader::Process;
use self::reloader::{ReloadContext, ReloadOutcome, Reloader};
use self::schedule::{Action, Schedule};
pub use self::status::{ConfigStatus, FailedLoad, ServerState, StatusSnapshot};
use self::watch::{ChangeSignal, ConfigWatcher};
use crate::events::log;

impl Origin {
    /// Creates the process's publisher, and publishes the files that were loaded at startup.
    pub fn start_publisher(
        &self,
        decider: &Decider,
        config: &Config,
        domains: Domains,
        sources: &SharedAuthState,
    ) -> Arc<Publisher> {
        let publisher = Publisher::new(Arc::clone(decider.config()), self.xds.is_some());
        if self.is_loaded() {
            publisher.publish(reloader::update(config, domains, sources));
        }
        Arc::new(publisher)
    }

    /// Logs the result of the first load and returns the initial status.
    fn report_load(&self, publisher: &Publisher, clock: &dyn Clock) -> ConfigStatus {
        let status = ConfigStatus::unloaded(self.to_string());
        if let Some(report) = &self.failure {
            let (issues, text) = (report.issues().len() + report.omitted(), report.to_string());
            reloader::log_rejected(issues, &text, false);
            status.reject(&text, clock.wall());
        } else if self.has_files() {
            status.report_published(publisher, self.content.hash(), clock.wall());
        }
        status
    }
}

/// Keeps the active configuration in step with its files and its xDS server.
pub struct Reload {
    status: ConfigStatus,
    monitor: stranded::Monitor,
    reload_loop: Option<ReloadLoop>,
    client: Option<(xds::Client, Signal)>,
}

struct ReloadLoop {
    worker: ReloadWorker,
    changes: Arc<ChangeSignal>,
    clock: Arc<dyn Clock>,
    hangup: Signal,
}

impl Reload {
    /// Prepares reloading for a node started with `config`. Must be called in a runtime.
    ///
    /// # Errors
    /// If the process cannot install a handler for SIGHUP.
    pub fn prepare(
        origin: Origin,
        config: &Config,
        process: Process,
        publisher: &Arc<Publisher>,
        access: &Arc<AccessControl>,
        sources: Arc<SharedAuthState>,
        decider: &Arc<Decider>,
    ) -> std::io::Result<Self> {
        let clock = Arc::clone(decider.clock());
        metrics::set_config_file_hash(config.file_hash);
        let status = origin.report_load(publisher, &*clock);
        let monitor = stranded::Monitor::new(Arc::clone(decider), status.clone());
        let warnings = process.log_warnings(config, &origin.warnings, &process.warnings);
        status.set_warnings(warnings);
        let mut client = None;
        if let Some(settings) = origin.xds.clone() {
            let options = ratelimit::Options { merge_domains: config.merge_domains };
            let xds = xds::Client::new(settings, options, publisher, &clock, status.add_xds());
            client = Some((xds, signal(SignalKind::hangup())?));
        }
        if origin.source == Source::Embedded || !origin.has_files() {
            return Ok(Self { status, monitor, reload_loop: None, client });
        }
        let hangup = signal(SignalKind::hangup())?;
        let changes = Arc::<ChangeSignal>::default();
        let watch = ConfigWatcher::new(Arc::clone(&changes), Arc::clone(&clock));
        let reloader = Reloader::new(ReloadContext {
            config: config.clone(),
            process,
            content: (origin.is_stable && origin.is_loaded()).then_some(origin.content),
            refused: origin.failure.map(|report| (origin.content, report.to_string())),
            source: origin.source,
            publisher: Arc::clone(publisher),
            access: Arc::clone(access),
            sources,
            decider: Arc::clone(decider),
            clock: Arc::clone(&clock),
            status: status.clone(),
        });
        let worker = ReloadWorker { reloader, watch, fingerprints: FileFingerprints::default() };
        let reload_loop = Some(ReloadLoop { worker, changes, clock, hangup });
        Ok(Self { status, monitor, reload_loop, client })
    }

    /// Passes each configuration that a reload applies to `callback`, which must not block.
    pub fn on_applied(&mut self, callback: impl Fn(&Config) + Send + 'static) {
        if let Some(reload_loop) = &mut self.reload_loop {
            reload_loop.worker.reloader.on_applied = Box::new(callback);
        }
    }

    /// Passes this process's listeners of each applied configuration to `callback`.
    pub fn on_listeners(&mut self, callback: impl Fn(&Listeners) + Send + 'static) {
        if let Some(reload_loop) = &mut self.reload_loop {
            reload_loop.worker.reloader.on_listeners = Box::new(callback);
        }
    }

    /// Makes each file pass the rules that have judged the start.
    #[must_use]
    pub fn judged_by(mut self, rules: ChangeRules) -> Self {
        if let Some(reload_loop) = &mut self.reload_loop {
            reload_loop.worker.reloader.rules = rules;
        }
        self
    }

    /// Makes each file wait until `gate` admits it.
    pub fn wait_at(&mut self, gate: Arc<RouteGate>) {
        if let Some(reload_loop) = &mut self.reload_loop {
            reload_loop.worker.reloader.gate = Some(gate);
        }
    }

    /// The shared configuration status.
    pub fn status(&self) -> ConfigStatus {
        self.status.clone()
    }

    /// Reloads for as long as it is polled; never ends.
    pub async fn run(self) {
        let xds = async {
            if let Some((client, hangup)) = self.client {
                client.run(hangup).await;
            }
        };
        let files = async {
            if let Some(reload_loop) = self.reload_loop
                && let Err(error) = reload_loop.run().await
            {
                log!(events::RELOAD_ENDED, %error, "configuration reloading has stopped; restart \
                                        the process to apply changes");
            }
        };
        tokio::join!(xds, files, self.monitor.run());
        std::future::pending::<()>().await;
    }
}

impl ReloadLoop {
    async fn run(self) -> Result<(), tokio::task::JoinError> {
        let Self { mut worker, changes, clock, mut hangup } = self;
        let mut schedule = Schedule::new(clock.monotonic());
        // Nothing was watched since the files were read.
        schedule.request_reload();
        let gate = worker.reloader.gate.clone();
        loop {
            let mut is_requested = false;
            let opened = OptionFuture::from(gate.as_deref().map(RouteGate::opened));
            tokio::select! {
                // During a burst, check for the newest change only when the timer fires: events
                // from a busy directory must not occupy the accept thread.
                () = changes.notified(), if !schedule.is_debouncing() => {}
                Some(()) = hangup.recv() => {
                    systemd::reloading();
                    is_requested = true;
                    schedule.request_reload();
                }
                Some(()) = opened => schedule.request_reload(),
                () = tokio::time::sleep(schedule.wait(clock.monotonic())) => {}
            }
            schedule.record_change(changes.newest());
            let Some(due) = schedule.take(clock.monotonic()) else { continue };
            if !is_requested && changes.is_unfinished(clock.monotonic()) {
                schedule.record_change(clock.monotonic());
                continue;
            }
            let reloaded = tokio::task::spawn_blocking(move || {
                let reloaded = worker.handle(due);
                (worker, reloaded)
            });
            let (returned, reloaded) = reloaded.await?;
            worker = returned;
            if reloaded == ReloadOutcome::Unstable {
                schedule.record_change(clock.monotonic());
            } else if worker.reloader.is_behind() {
                systemd::ready("serving requests with the previous configuration; see the log");
            } else {
                systemd::ready(systemd::SERVING);
            }
        }
    }
}

/// Reload state, moved to the blocking thread for each reload.
struct ReloadWorker {
    reloader: Reloader,
    watch: ConfigWatcher,
    fingerprints: FileFingerprints,
}

impl ReloadWorker {
    fn handle(&mut self, due: Action) -> ReloadOutcome {
        // Watch before reading, so no change in between is missed.
        let is_new = self.update_watch();
        let fingerprints = FileFingerprints::capture(self.reloader.file(), &self.reloader.listed());
        let is_unchanged =
            fingerprints == self.fingerprints && !is_new && !self.reloader.is_behind();
        self.fingerprints = fingerprints;
        if due == Action::Poll && is_unchanged {
            return ReloadOutcome::Stable;
        }
        let reloaded = self.reloader.reload();
        // The new configuration may list other files, which nobody has watched yet.
        if self.update_watch() { ReloadOutcome::Unstable } else { reloaded }
    }

    fn update_watch(&mut self) -> bool {
        self.watch.update(self.reloader.file(), &self.reloader.listed())
    }
}
