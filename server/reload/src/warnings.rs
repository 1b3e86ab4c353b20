//! Logs the warnings of a configuration that becomes active.

use tollgate_config::{Component, Config, HostProblem, Issue};

use crate::events::{self, log};
use crate::reloader::Process;

impl Process {
    /// Logs the warnings of a configuration and the `issues` of its files, except for the messages
    /// that are `logged` already. Returns them with those of the process, each once.
    pub(super) fn log_warnings(
        &self,
        config: &Config,
        issues: &[Issue],
        logged: &[String],
    ) -> Vec<String> {
        // Processes share a file, but not their secrets or machines.
        let deployment = config.deployment_warnings.iter();
        let deployment = deployment.filter(|it| it.path != "agent.token" || self.uses(&it.path));
        // Members whose ports collide in this file may each run with a file of their own.
        let deployment = deployment.filter(|it| !it.path.starts_with("cluster.members."));
        let mut host = Vec::new();
        for HostProblem { key, message } in (self.inspect_host)(config) {
            host.extend(key.filter(|key| self.uses(key)).map(|key| Issue::with_file(key, message)));
        }
        let mut lines = self.warnings.clone();
        for issue in issues.iter().chain(deployment).chain(&host) {
            let line = issue.to_line();
            if !logged.contains(&issue.message) {
                log!(events::CONFIG_WARNING, "{line}");
            }
            if !self.warnings.contains(&issue.message) {
                lines.push(line);
            }
        }
        for chosen in config.unbounded_limits() {
            log!(events::LIMIT_KEY_CHOSEN_BY_CLIENTS, limit = %chosen.limit, "{chosen}");
            lines.push(chosen.to_string());
        }
        lines
    }

    /// Whether this process opens the file or address of a setting.
    fn uses(&self, key: &str) -> bool {
        let has = |component| self.components.contains(&component);
        if key.starts_with("agent.") {
            has(Component::Agent)
        } else if key.starts_with("listeners.edge.") || key.starts_with("listeners.admin.") {
            !has(Component::Agent)
        } else {
            has(Component::Node)
        }
    }
}
