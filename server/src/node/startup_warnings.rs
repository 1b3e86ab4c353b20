//! Startup warnings about listeners that may be more exposed than intended.

use tollgate_config::{Config, Remedy};
use tollgate_reload::{Origin, Role};

use super::Greeting;

/// Logs what this process leaves open. The demo warns only about the admin listener.
pub(super) fn log(config: &Config, origin: &Origin, role: Role, greeting: &Greeting) {
    let at = &config.listeners;
    if let Some(warning) = at.warning() {
        // Event: The admin listener is reachable from other machines in plaintext, which exposes
        // admin tokens. Action: Set `listeners.admin.tls`, or bind it to `127.0.0.1`.
        tracing::warn!(event = "admin_without_tls", "{warning}");
    }
    if role == Role::Agent {
        if let Some(warning) = config.agent.warning() {
            // Event: An agent or a standalone edge sends credentials to its nodes in plaintext.
            // Action: Set `agent.tls`, or `tls` on the upstream that `decided_by` names.
            tracing::warn!(event = "nodes_without_tls", "{warning}");
        }
        return;
    }
    if role != Role::Node {
        let nodes = config.authorization.table.decided_by.as_deref();
        if let Some(warning) = nodes.and_then(tollgate_config::nodes_without_tls) {
            tracing::warn!(event = "nodes_without_tls", "{warning}");
        }
        return;
    }
    let is_by_file = origin.may_authorize();
    let remedy = if is_by_file { Remedy::File } else { Remedy::Environment };
    let open = match greeting {
        Greeting::Banner(_) => Vec::new(),
        Greeting::Quiet => at.open_to_all(remedy),
    };
    for (listener, warning) in open {
        // Event: The decide or HTTP listener accepts calls from any address without credentials.
        // Action: Set its `allow_from` or `tls.client_ca`. Behind a firewall,
        // `allow_from: ["0.0.0.0/0", "::/0"]` silences the warning.
        tracing::warn!(event = "listener_open_to_all", listener, "{warning}");
    }
    if at.serves_nobody() {
        // Event: The decide, HTTP and edge listeners are all off.
        // Action: Set the `address` of one of them in `listeners`.
        tracing::warn!(event = "serves_nobody", "{}", tollgate_config::SERVES_NOBODY);
    }
}
