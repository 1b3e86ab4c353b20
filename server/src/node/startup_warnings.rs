//! Warnings that hold for a process's whole life: exposed listeners, and ignored variables.

use tollgate_cli::environment::value;
use tollgate_config::{Cluster, Config, Remedy, environment};
use tollgate_reload::{Origin, Role};

use super::Greeting;

/// Logs the warnings of this process and returns them. The demo warns only about the admin
/// listener.
pub(super) fn log(
    config: &Config,
    origin: &Origin,
    role: Role,
    greeting: &Greeting,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(warning) = config.listeners.warning() {
        // Event: The admin listener is reachable from other machines in plaintext, which exposes
        // admin tokens. Action: Set `listeners.admin.tls`, or bind it to `127.0.0.1`.
        tracing::warn!(event = "admin_without_tls", "{warning}");
        warnings.push(warning);
    }
    let nodes = config.authorization.table.decided_by.as_deref();
    let without_tls = match role {
        Role::Agent => config.agent.warning(),
        Role::Edge { .. } => nodes.and_then(tollgate_config::nodes_without_tls),
        Role::Node => None,
    };
    if let Some(warning) = without_tls {
        // Event: An agent or a standalone edge sends credentials to its nodes in plaintext.
        // Action: Set `agent.tls`, or `tls` on the upstream that `decided_by` names.
        tracing::warn!(event = "nodes_without_tls", "{warning}");
        warnings.push(warning);
    }
    if role == Role::Node && matches!(greeting, Greeting::Quiet) {
        let is_by_file = origin.may_authorize();
        warnings.extend(if is_by_file { log_overridden() } else { log_ignored() });
        let remedy = if is_by_file { Remedy::File } else { Remedy::Environment };
        warnings.extend(log_node_listeners(config, remedy));
    }
    warnings
}

fn log_node_listeners(config: &Config, remedy: Remedy) -> Vec<String> {
    // The cluster logs this one when it binds its listener.
    let mut warnings = Vec::from_iter(config.cluster.as_ref().and_then(Cluster::warning));
    for (listener, warning) in config.listeners.open_to_all(remedy) {
        // Event: The decide or HTTP listener accepts calls from any address without credentials.
        // Action: Set its `allow_from` or `tls.client_ca`. Behind a firewall,
        // `allow_from: ["0.0.0.0/0", "::/0"]` silences the warning.
        tracing::warn!(event = "listener_open_to_all", listener, "{warning}");
        warnings.push(warning);
    }
    if config.listeners.serves_nobody() {
        // Event: The decide, HTTP and edge listeners are all off.
        // Action: Set the `address` of one of them in `listeners`.
        tracing::warn!(event = "serves_nobody", "{}", tollgate_config::SERVES_NOBODY);
        warnings.push(tollgate_config::SERVES_NOBODY.to_owned());
    }
    warnings
}

/// Warns of variables that do nothing here.
fn log_ignored() -> Option<String> {
    let names = Some(environment::ignored(&value).join(", ")).filter(|names| !names.is_empty())?;
    // Event: Some variables of envoyproxy/ratelimit are set but have no effect in Tollgate.
    // Action: Unset them. `tollgate check --env` explains each.
    tracing::warn!(event = "environment_ignored", names, "they do nothing here");
    Some(format!("these variables have no effect: {names}"))
}

/// Warns of variables that the configuration file overrides.
fn log_overridden() -> Option<String> {
    let names =
        Some(environment::overridden(&value).join(", ")).filter(|names| !names.is_empty())?;
    // Event: The configuration file overrides some environment variables.
    // Action: Unset them, or move their values into the file.
    tracing::warn!(event = "environment_overridden", names, "the file wins");
    Some(format!("the configuration file overrides these variables: {names}"))
}
