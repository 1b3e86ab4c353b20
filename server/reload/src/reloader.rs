//! Re-reads the files and publishes their content, or changes nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_config::{
    Component, Config, Domains, InspectHost, Issue, Listeners, Report, included_paths,
};
use tollgate_core::time::Clock;
use tollgate_registry::access::AccessControl;
use tollgate_service::authorize::{SharedAuthState, authorization};
use tollgate_service::decide::Decider;
use tollgate_service::route_sync::RouteGate;
use tollgate_service::snapshot::{FileConfig, Publisher, Update};
use tollgate_telemetry::metrics;

use super::change_rules::{ChangeRules, Occasion};
use super::content_hash::ContentHash;
use super::load::{self, EdgeConfigError, LoadError, LoadedConfig, Origin, Role, Source};
use super::status::ConfigStatus;
use super::{restart_required, tightened};
use crate::events::{self, log};

/// Consecutive re-reads of invalid content that changes while being read, before it is refused: it
/// is still being written.
const UNSTABLE_READS_MAX: u32 = 5;

/// The result of a reload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReloadOutcome {
    /// The files were applied or refused.
    Stable,
    /// The files changed while they were read: read them again.
    Unstable,
}

/// The properties of a process that no reload changes.
#[derive(Clone, Debug)]
pub struct Process {
    /// The process's components, which determine the settings that it needs.
    pub components: &'static [Component],
    /// The process's role.
    pub role: Role,
    /// The process's member name in the cluster, if given.
    pub member: Option<String>,
    /// The warnings about its listeners and environment.
    pub warnings: Vec<String>,
    /// Finds what would keep it from starting again.
    pub inspect_host: InspectHost,
}

impl Process {
    /// A process that starts with `config`.
    pub fn new(
        config: &Config,
        role: Role,
        member: Option<&str>,
        warnings: Vec<String>,
        inspect_host: InspectHost,
    ) -> Self {
        let components = role.components(config, member);
        Self { components, role, member: member.map(str::to_owned), warnings, inspect_host }
    }

    /// The listeners that this process would open with `config`.
    fn listeners(&self, config: &Config) -> Listeners {
        let shared = config.listeners.clone();
        match self.role {
            Role::Agent => config.for_agent().listeners,
            Role::Edge { .. } => {
                Listeners { decide: None, decide_socket: None, http: None, ..shared }
            }
            Role::Node => {
                let cluster = config.cluster.as_ref();
                match cluster.and_then(|it| it.local_member(self.member.as_deref()).ok()) {
                    Some((_, member)) => member.listeners(&shared),
                    None => shared,
                }
            }
        }
    }

    /// Refuses a configuration with which this process would not have started.
    fn admit(&self, config: &Config, source: &Source) -> Result<(), Report> {
        let calls_nodes = !self.components.contains(&Component::Authorizer);
        if calls_nodes && config.authorization.table.decided_by.is_none() {
            let message = EdgeConfigError::NoDecider.to_string();
            return Err(Issue::with_file(&source.to_string(), message).into());
        }
        config.require(self.components)
    }
}

/// Replaces the active configuration from the files.
pub(super) struct Reloader {
    node: ReloadContext,
    /// The paths that the last valid configuration lists.
    listed: Vec<PathBuf>,
    /// The files that its `${file:…}` name.
    referenced: Vec<PathBuf>,
    /// The referenced files of a newer configuration that lacks a value.
    awaited: Vec<PathBuf>,
    /// Judges each change.
    pub(super) rules: ChangeRules,
    /// Hash of the active configuration, if certain.
    active: Option<ContentHash>,
    /// The hash and errors of the content last refused.
    refused: Option<(ContentHash, String)>,
    /// The keys last logged as needing a restart.
    warned: Vec<&'static str>,
    unstable_reads: u32,
    /// Present in a standalone edge.
    pub(super) gate: Option<Arc<RouteGate>>,
    /// The content that waits at the gate.
    waiting: Option<ContentHash>,
    /// Gets each configuration that a reload has applied.
    pub(super) on_applied: Box<dyn Fn(&Config) + Send>,
    /// Gets this process's listeners in each such configuration.
    pub(super) on_listeners: Box<dyn Fn(&Listeners) + Send>,
}

/// The running node's state that a reload needs.
pub(super) struct ReloadContext {
    pub(super) source: Source,
    /// The configuration that it was started with.
    pub(super) config: Config,
    /// The process's requirements and its own warnings.
    pub(super) process: Process,
    /// Hash of its files at startup, if stable and applied.
    pub(super) content: Option<ContentHash>,
    /// Hash and errors of its files at startup, if they were refused.
    pub(super) refused: Option<(ContentHash, String)>,
    pub(super) publisher: Arc<Publisher>,
    /// Maps operators to roles.
    pub(super) access: Arc<AccessControl>,
    /// Keys that are fetched.
    pub(super) sources: Arc<SharedAuthState>,
    /// Has the counters that a change may strand.
    pub(super) decider: Arc<Decider>,
    /// For status timestamps.
    pub(super) clock: Arc<dyn Clock>,
    /// The reported status.
    pub(super) status: ConfigStatus,
}

impl Reloader {
    /// Reloads for `node`.
    pub(super) fn new(mut node: ReloadContext) -> Self {
        Self {
            listed: node.config.watched_paths(),
            referenced: node.config.referenced_files.clone(),
            awaited: Vec::new(),
            rules: ChangeRules::default(),
            active: node.content,
            refused: node.refused.take(),
            node,
            warned: Vec::new(),
            unstable_reads: 0,
            gate: None,
            waiting: None,
            on_applied: Box::new(|_| {}),
            on_listeners: Box::new(|_| {}),
        }
    }

    /// The configuration's file, if it is in one.
    pub(super) fn file(&self) -> Option<&Path> {
        self.node.source.file()
    }

    /// The files and folders that the last good configuration lists or refers to, and those that
    /// the file includes now, valid or not.
    pub(super) fn listed(&self) -> Vec<PathBuf> {
        let included = self.file().map(included_paths).unwrap_or_default();
        [&*self.listed, &*self.referenced, &*self.awaited, &*included].concat()
    }

    /// Whether the newest content was refused, or waits for the nodes.
    pub(super) fn is_behind(&self) -> bool {
        self.refused.is_some() || self.waiting.is_some()
    }

    /// Re-reads everything and applies all of it or nothing.
    pub(super) fn reload(&mut self) -> ReloadOutcome {
        let now =
            ContentHash::from_files(self.file(), &self.listed).with_referenced(&self.referenced);
        if self.active == Some(now) {
            self.recover();
            return ReloadOutcome::Stable;
        }
        match load::read(&self.node.source, &self.node.config) {
            Ok(loaded) if loaded.may_be_mixed() => ReloadOutcome::Unstable,
            Ok(loaded) => match self.admit(&loaded.config) {
                Ok(()) => match &self.gate {
                    Some(gate) if !gate.admits(&loaded.config.authorization) => {
                        self.wait(&loaded.origin)
                    }
                    _ => self.accept(loaded),
                },
                Err(report) => {
                    // Watch a missing file, so that its arrival is noticed.
                    self.awaited = loaded.config.referenced_files;
                    let Origin { content, is_stable, .. } = loaded.origin;
                    self.reject(LoadError { report, content, is_stable })
                }
            },
            Err(refused) => self.reject(refused),
        }
    }

    fn admit(&self, config: &Config) -> Result<(), Report> {
        let ReloadContext { process, source, decider, .. } = &self.node;
        process.admit(config, source)?;
        self.refuse_tightened(config)?;
        self.rules.judge(config, &source.to_string(), decider, Occasion::Reload)
    }

    /// Refuses a file that takes access away in a way that only a restart applies.
    fn refuse_tightened(&self, config: &Config) -> Result<(), Report> {
        let ReloadContext { process, source, config: started, .. } = &self.node;
        let mut keys = tightened::keys(&process.listeners(started), &process.listeners(config));
        if process.role == Role::Agent {
            keys = keys.iter().map(|key| tightened::agent_key(key)).collect();
        }
        if tightened::closes_metrics(&started.telemetry, &config.telemetry) {
            keys.push("telemetry.ratelimit_prometheus.address".to_owned());
        }
        if keys.is_empty() {
            return Ok(());
        }
        let message = format!(
            "a reload cannot apply the change to `{}`, so callers would keep access that this \
             file takes away",
            keys.join("`, `")
        );
        let help = "restart this process; or undo that change, and close the listener with \
                    `anonymous` or `allow_from`, which a reload applies";
        Err(Issue::with_file(&source.to_string(), message).with_help(help).into())
    }

    fn wait(&mut self, origin: &Origin) -> ReloadOutcome {
        if self.refused.take().is_some() {
            self.node.status.recover();
        }
        if self.waiting.replace(origin.content) != Some(origin.content) {
            log!(
                events::CONFIG_WAITING,
                "the previous configuration stays active until the nodes have the new routes"
            );
        }
        if origin.is_stable { ReloadOutcome::Stable } else { ReloadOutcome::Unstable }
    }

    fn stop_waiting(&mut self) {
        self.waiting = None;
        if let Some(gate) = &self.gate {
            gate.withdraw();
        }
    }

    fn accept(&mut self, loaded: LoadedConfig) -> ReloadOutcome {
        let LoadedConfig { config, domains, origin, .. } = loaded;
        let Origin { content, is_stable, warnings, .. } = origin;
        let is_new = self.active != Some(content);
        self.listed = config.watched_paths();
        self.referenced.clone_from(&config.referenced_files);
        self.awaited.clear();
        self.rules.accept(&config);
        self.active = is_stable.then_some(content);
        self.unstable_reads = 0;
        self.stop_waiting();
        if is_new {
            let update = update(&config, domains, &self.node.sources);
            // Wait for keys, so valid tokens are not briefly refused.
            self.node.sources.wait_blocking();
            self.node.publisher.publish(update);
            metrics::set_config_file_hash(config.file_hash);
            self.node.access.replace_roles(&config.listeners.admin_roles);
            (self.on_listeners)(&self.node.process.listeners(&config));
            (self.on_applied)(&config);
            self.refused = None;
            let mut warnings = self.node.process.log_warnings(&config, &warnings, &[]);
            warnings.extend(self.warn_of_restart(&config));
            self.node.status.set_warnings(warnings);
            let now = self.node.clock.wall();
            self.node.status.report_published(&self.node.publisher, content.hash(), now);
        } else {
            self.recover();
        }
        if is_stable { ReloadOutcome::Stable } else { ReloadOutcome::Unstable }
    }

    fn reject(&mut self, refused: LoadError) -> ReloadOutcome {
        let LoadError { report, content, is_stable } = refused;
        self.stop_waiting();
        if !is_stable && self.unstable_reads < UNSTABLE_READS_MAX {
            self.unstable_reads += 1;
            return ReloadOutcome::Unstable;
        }
        self.unstable_reads = 0;
        let issues = report.issues().len() + report.omitted();
        let refused = (content, report.to_string());
        if self.refused.as_ref() != Some(&refused) {
            self.node.status.reject(&refused.1, self.node.clock.wall());
            // A process does not start with an invalid configuration file.
            let has_previous = self.file().is_some() || self.node.publisher.active().is_loaded();
            log_rejected(issues, &refused.1, has_previous);
            self.refused = Some(refused);
        }
        ReloadOutcome::Stable
    }

    /// Clears an earlier refusal once the files match the active configuration.
    fn recover(&mut self) {
        self.stop_waiting();
        self.unstable_reads = 0;
        if self.refused.take().is_some() {
            self.node.status.recover();
            log!(
                events::CONFIG_RECOVERED,
                "the configuration files are valid again and match the active configuration"
            );
        }
    }

    /// Logs the changed settings that need a restart, and returns a warning for the status.
    fn warn_of_restart(&mut self, new: &Config) -> Option<String> {
        let keys = restart_required::keys(&self.node.config, new);
        if !keys.is_empty() && keys != self.warned {
            let keys = keys.join(", ");
            log!(
                events::RELOAD_NEEDS_RESTART,
                keys,
                "some changed settings require a restart; all other changes were applied"
            );
        }
        self.warned = keys;
        (!self.warned.is_empty()).then(|| {
            format!(
                "changes to `{}` are not active; restart this process to apply them",
                self.warned.join("`, `")
            )
        })
    }
}

/// Builds the publisher's update from loaded files, and starts fetching their providers' keys.
pub(super) fn update(config: &Config, domains: Domains, sources: &SharedAuthState) -> Update {
    let authorization = Arc::new(authorization(&config.authorization, sources));
    Update::Files(FileConfig { domains, responses: config.responses.clone(), authorization })
}

/// Logs a refused load.
pub(super) fn log_rejected(issues: usize, report: &str, is_loaded: bool) {
    let first = report.lines().next().unwrap_or_default();
    let then = if is_loaded {
        "configuration rejected; the previous configuration stays active"
    } else {
        "configuration rejected; rate-limit requests fail until a valid configuration is loaded"
    };
    log!(events::CONFIG_REJECTED, issues, first, "{then}");
}

#[cfg(test)]
#[path = "reloader_tests.rs"]
mod tests;
