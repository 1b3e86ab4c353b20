//! Logs the warnings of a configuration that becomes active.

use tollgate_config::{Config, Issue};

use crate::events::{self, log};

/// Logs the `issues` of the files and the limits that clients can flood, and returns each as a
/// line.
pub(super) fn log(config: &Config, issues: &[Issue]) -> Vec<String> {
    let mut lines: Vec<_> = issues.iter().map(Issue::to_line).collect();
    for line in &lines {
        log!(events::CONFIG_WARNING, "{line}");
    }
    for chosen in config.unbounded_limits() {
        log!(events::LIMIT_KEY_CHOSEN_BY_CLIENTS, limit = %chosen.limit, "{chosen}");
        lines.push(chosen.to_string());
    }
    lines
}
