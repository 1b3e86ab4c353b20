//! Logs the warnings of a configuration that becomes active.

use tollgate_config::{Config, Issue};

/// Logs the `issues` of the files and the limits that clients can flood, and returns each as a
/// line.
pub(super) fn log(config: &Config, issues: &[Issue]) -> Vec<String> {
    let mut lines: Vec<_> = issues.iter().map(Issue::to_line).collect();
    for line in &lines {
        // Event: A setting is valid, but is unsafe or has no effect. Logged at startup and at each
        // reload. Action: Follow the message. `tollgate status` lists the current warnings.
        tracing::warn!(event = "config_warning", "{line}");
    }
    for chosen in config.unbounded_limits() {
        // Event: A limit counts by a value that clients choose, so one client can fill the counter
        // store. Action: Add a limit that counts by address, client or user to the same requests.
        tracing::warn!(event = "limit_key_chosen_by_clients", limit = %chosen.limit, "{chosen}");
        lines.push(chosen.to_string());
    }
    lines
}
