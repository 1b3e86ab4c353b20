//! Logging: one event a line on standard error.
//!
//! Every line has a field `event` with a fixed name; programs match on that, people read the rest.
//! `RUST_LOG` overrides the configured level, for one module too.

use std::io::IsTerminal as _;

use tollgate_config::{LogFormat, LogLevel, Telemetry};
use tollgate_listen::exposed;
use tollgate_registry::audit;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use crate::log_targets;

/// What is left of the engine's own lines: why a group ended that was not told to. The others call it an error
/// that a message comes while a group ends, as in each restart of a node.
const ENGINE: [&str; 2] = ["openraft=off", "openraft::core::raft_core=error"];

/// Starts logging. A second call in one process changes nothing.
pub(crate) fn start(telemetry: &Telemetry) {
    let level = match telemetry.log_level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).ok();
    let filter = filter(level, directives.and_then(|text| log_targets::parse(&text)));
    let builder = tracing_subscriber::fmt().with_writer(std::io::stderr).with_env_filter(filter);
    // A log that nobody reads any more must not end the node.
    let builder = builder.log_internal_errors(false);
    let started = match telemetry.log_format {
        LogFormat::Json => builder.json().flatten_event(true).with_current_span(false).try_init(),
        LogFormat::Text => {
            let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            builder.with_ansi(colour).with_target(false).try_init()
        }
    };
    // Only a test process starts twice; its first subscriber goes on.
    drop(started);
    exposed::log_has_started();
}

/// What is logged: as the environment says, else from `level` on; and every audit event, because
/// whatever else is left out, who changed what is not.
fn filter(level: LevelFilter, environment: Option<EnvFilter>) -> EnvFilter {
    let filter = environment.unwrap_or_else(|| configured(level));
    match audit::DIRECTIVE.parse() {
        Ok(directive) => filter.add_directive(directive),
        Err(_) => filter,
    }
}

/// What passes a configured level. The consensus engine tells its own story in lines without events:
/// below `debug` only its errors are anybody's news.
fn configured(level: LevelFilter) -> EnvFilter {
    let filter = EnvFilter::default().add_directive(level.into());
    let engine = ENGINE.iter().filter(|_| level < LevelFilter::DEBUG);
    engine.filter_map(|directive| directive.parse().ok()).fold(filter, EnvFilter::add_directive)
}

#[cfg(test)]
mod tests {
    use tollgate_registry::access::Who;
    use tollgate_registry::audit::{Action, Audit, NOTHING};
    use tollgate_testing::logs::logged_through;

    use super::*;

    #[test]
    fn of_the_engine_only_a_groups_failure_is_told() {
        let ((), lines) = logged_through(configured(LevelFilter::INFO), || {
            tracing::error!(target: "openraft::raft::raft_inner", "raft stopped");
            tracing::error!(target: "openraft::core::heartbeat::worker", "failed to send");
            tracing::warn!(target: "openraft::core::raft_core", "a vote");
            tracing::error!(target: "openraft::core::raft_core", "storage");
            tracing::info!(event = "own");
        });
        let said = |line: &serde_json::Value| line.to_string().contains("storage");
        assert!(lines.len() == 2 && said(&lines[0]), "{lines:?}");
    }

    #[test]
    fn audit_events_pass_every_level_and_nothing_else_does() {
        let refund = Audit {
            who: &Who::Anybody,
            action: Action::Refund,
            target: "t",
            label: "l",
            before: &NOTHING,
            after: &NOTHING,
        };
        for environment in [None, Some("off"), Some("tollgate_server=error")] {
            let environment = environment.map(EnvFilter::new);
            let ((), lines) = logged_through(filter(LevelFilter::ERROR, environment), || {
                tracing::warn!(event = "other");
                audit::write(&refund);
            });
            assert_eq!(lines.len(), 1, "{lines:?}");
            assert_eq!(lines[0]["action"], "refund");
        }
    }
}
