//! Logging: one event a line on standard error.
//!
//! Every line has a field `event` with a fixed name; programs match on that, people read the rest.
//! `RUST_LOG` overrides the configured level, for one module too.

use std::sync::Arc;

use tollgate_config::{LogFormat, LogLevel, Telemetry};
use tollgate_listen::secret_permissions;
use tollgate_registry::audit;
use tollgate_runtime::clock::SystemClock;
use tollgate_telemetry::activity::EventQueue;
use tollgate_telemetry::subscriber;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Keeps only openraft's reports of a group that stopped unexpectedly. Its other targets log an
/// error for messages that arrive during shutdown, as in every restart.
const OPENRAFT_DIRECTIVES: [&str; 2] = ["openraft=off", "openraft::core::raft_core=error"];

/// No log level hides that the configuration file is ignored or missing.
const FILE_DIRECTIVE: &str = "tollgate_server::serve=warn";

/// Hides the routine lines of startup and shutdown, which would push the banner off the screen.
const DEMO_DIRECTIVES: [&str; 2] = ["tollgate_server=warn", "tollgate_reload=warn"];

/// Starts logging, and returns the copy of the log that operators can read. A second call in one
/// process changes nothing.
pub(crate) fn init(telemetry: &Telemetry) -> EventQueue {
    install(telemetry, &[])
}

/// Like [`init`], but a healthy start logs nothing unless `RUST_LOG` is set.
pub(crate) fn init_for_demo(telemetry: &Telemetry) -> EventQueue {
    install(telemetry, &DEMO_DIRECTIVES)
}

fn install(telemetry: &Telemetry, defaults: &[&str]) -> EventQueue {
    let level = match telemetry.log_level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let filter = filter(level, defaults, EnvFilter::try_from_default_env().ok());
    let events = EventQueue::new(Arc::new(SystemClock::start()));
    match telemetry.log_format {
        LogFormat::Json => subscriber::install_json(filter, events.clone()),
        LogFormat::Text => subscriber::install_text(filter, events.clone()),
    }
    secret_permissions::flush_pending();
    events
}

/// The log filter: from the environment, else from `level` and `defaults`. Audit events always pass.
fn filter(level: LevelFilter, defaults: &[&str], environment: Option<EnvFilter>) -> EnvFilter {
    let filter = environment.unwrap_or_else(|| with_directives(level_filter(level), defaults));
    with_directives(filter, &[audit::DIRECTIVE, FILE_DIRECTIVE])
}

fn with_directives(filter: EnvFilter, directives: &[&str]) -> EnvFilter {
    directives.iter().filter_map(|text| text.parse().ok()).fold(filter, EnvFilter::add_directive)
}

/// The filter for a configured level. openraft's lines have no event names, so below `debug` only
/// its errors pass.
fn level_filter(level: LevelFilter) -> EnvFilter {
    let filter = EnvFilter::default().add_directive(level.into());
    if level < LevelFilter::DEBUG { with_directives(filter, &OPENRAFT_DIRECTIVES) } else { filter }
}

#[cfg(test)]
mod tests {
    use tollgate_registry::access::Actor;
    use tollgate_registry::audit::{Action, AuditEvent, NOTHING};
    use tollgate_testing::logs::capture_filtered;

    use super::*;

    #[test]
    fn openraft_logs_only_group_failures() {
        let ((), lines) = capture_filtered(level_filter(LevelFilter::INFO), || {
            tracing::event!(target: "openraft::raft::raft_inner", tracing::Level::ERROR, "raft stopped");
            tracing::event!(target: "openraft::core::heartbeat::worker", tracing::Level::ERROR, "failed to send");
            tracing::event!(target: "openraft::core::raft_core", tracing::Level::WARN, "a vote");
            tracing::event!(target: "openraft::core::raft_core", tracing::Level::ERROR, "storage");
            tracing::event!(tracing::Level::INFO, event = "own");
        });
        let mentions_storage = |line: &serde_json::Value| line.to_string().contains("storage");
        assert!(lines.len() == 2 && mentions_storage(&lines[0]), "{lines:?}");
    }

    #[test]
    fn audit_events_bypass_level_filter() {
        let refund = AuditEvent {
            who: &Actor::Anonymous,
            action: Action::Refund,
            target: "t",
            label: "l",
            before: &NOTHING,
            after: &NOTHING,
        };
        for environment in [None, Some("off"), Some("tollgate_server=error")] {
            let environment = environment.map(EnvFilter::new);
            let ((), lines) =
                capture_filtered(filter(LevelFilter::ERROR, &[], environment), || {
                    tracing::event!(tracing::Level::WARN, event = "other");
                    audit::write(&refund);
                });
            assert_eq!(lines.len(), 1, "{lines:?}");
            assert_eq!(lines[0]["action"], "refund");
        }
    }
}
