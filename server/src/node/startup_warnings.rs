//! Warnings that hold for a process's whole life: exposed listeners, and ignored variables.

use tollgate_cli::environment::value;
use tollgate_config::{Config, Remedy, environment};
use tollgate_listen::tls::DefaultCas;
use tollgate_reload::{Origin, Role};

use super::Greeting;
use crate::events::{self, log};

/// Logs the warnings of this process and returns them. The demo warns only about the admin
/// listener.
pub(super) fn log(
    config: &Config,
    origin: &Origin,
    role: Role,
    greeting: &Greeting,
) -> Vec<String> {
    // The exporter logs these when it starts.
    let mut warnings = tollgate_otlp::Settings::from_env().warnings;
    for warning in DefaultCas::from_variables(std::env::var_os).warnings {
        log!(events::CAS_IGNORED, "{warning}");
        warnings.push(warning);
    }
    if let Some(warning) = config.listeners.warning() {
        log!(events::ADMIN_WITHOUT_TLS, "{warning}");
        warnings.push(warning);
    }
    if role == Role::Node && matches!(greeting, Greeting::Quiet) {
        let is_by_file = origin.may_authorize();
        warnings.extend(if is_by_file { log_overridden(config) } else { log_ignored() });
        if !is_by_file {
            warnings.extend(log_open_listeners(config, Remedy::Environment));
        }
        warnings.extend(log_node_listeners(config));
    } else if matches!(greeting, Greeting::Banner(_)) {
        warnings.extend(log_open_listeners(config, Remedy::Demo));
    }
    warnings
}

fn log_open_listeners(config: &Config, remedy: Remedy) -> Vec<String> {
    let mut warnings = Vec::new();
    for (listener, warning) in config.listeners.open_to_all(remedy) {
        // The field keeps the listener's released name.
        let listener = if listener == "grpc" { "decide" } else { listener };
        log!(events::LISTENER_OPEN_TO_ALL, listener, "{warning}");
        warnings.push(warning);
    }
    warnings
}

fn log_node_listeners(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    if config.listeners.serves_nobody() {
        log!(events::SERVES_NOBODY, "{}", tollgate_config::SERVES_NOBODY);
        warnings.push(tollgate_config::SERVES_NOBODY.to_owned());
    }
    warnings
}

/// Warns of variables that do nothing here.
fn log_ignored() -> Option<String> {
    let ignored = environment::ignored(&value);
    let mut unused = environment::unused(value);
    unused.retain(|name| !ignored.contains(name));
    let names = Some([ignored, unused].concat().join(", ")).filter(|names| !names.is_empty())?;
    log!(
        events::ENVIRONMENT_IGNORED,
        names,
        "ignoring environment variables that have no effect in Tollgate; see `tollgate check --env`"
    );
    Some(format!("these environment variables have no effect in Tollgate: {names}"))
}

/// Warns of variables that the configuration file overrides.
fn log_overridden(config: &Config) -> Option<String> {
    let names = environment::overridden(&value, config.uses_xds).join(", ");
    let names = Some(names).filter(|names| !names.is_empty())?;
    log!(
        events::ENVIRONMENT_OVERRIDDEN,
        names,
        "ignoring environment variables that the configuration file overrides"
    );
    Some(format!("the configuration file overrides these environment variables: {names}"))
}
