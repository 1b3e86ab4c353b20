//! Keeps `RUST_LOG` directives working that name a module by its path in an earlier version.
//!
//! A directive for a module, or for one of its parents, also applies to the module that has that
//! code now.

use tracing_subscriber::EnvFilter;

/// A path from when `tollgate_server` was one crate, and its path after the split.
const SPLIT: &[(&str, &str)] = &[
    ("tollgate_server::access", "tollgate_registry::access"),
    ("tollgate_server::admin", "tollgate_admin"),
    ("tollgate_server::admin::socket", "tollgate_admin_api::socket"),
    ("tollgate_server::allow_from", "tollgate_listen::allow_from"),
    ("tollgate_server::authorize", "tollgate_service::authorize"),
    ("tollgate_server::budget", "tollgate_listen::budget"),
    ("tollgate_server::cli", "tollgate_server::serve"),
    ("tollgate_server::cluster", "tollgate_cluster"),
    ("tollgate_server::config", "tollgate_config"),
    ("tollgate_server::decide", "tollgate_service::decide"),
    ("tollgate_server::drained", "tollgate_listen::drain"),
    ("tollgate_server::edge", "tollgate_edge_host"),
    ("tollgate_server::edges", "tollgate_service::edge_control"),
    ("tollgate_server::exposed", "tollgate_listen::secret_permissions"),
    ("tollgate_server::grpc", "tollgate_service::grpc"),
    ("tollgate_server::guard", "tollgate_telemetry::catch_panic"),
    ("tollgate_server::http", "tollgate_service::http"),
    ("tollgate_server::http::admin", "tollgate_admin::listener"),
    ("tollgate_server::native", "tollgate_service::decision_api"),
    ("tollgate_server::registry", "tollgate_registry"),
    ("tollgate_server::reload", "tollgate_reload"),
    ("tollgate_server::rollouts", "tollgate_service::edge_control::rollouts"),
    ("tollgate_server::statistics", "tollgate_telemetry::statistics"),
    ("tollgate_server::tls", "tollgate_listen::tls"),
    ("tollgate_server::xds", "tollgate_reload::xds"),
];

/// A later path of a module that logs, and today's path.
const MOVED: &[(&str, &str)] = &[
    ("tollgate_admin::socket_server", "tollgate_admin::listener::socket"),
    ("tollgate_edge::upstream::node_check", "tollgate_nodes::health"),
    ("tollgate_proxy", "tollgate_edge_host"),
    ("tollgate_reload::reloader", "tollgate_reload::status"),
    ("tollgate_reload::xds::client", "tollgate_reload::status"),
    ("tollgate_service::decide::fallback", "tollgate_service::ledger::fallback"),
    ("tollgate_service::rollouts", "tollgate_service::edge_control::rollouts"),
];

/// The filter of a `RUST_LOG` value; `None` if it is invalid.
pub(crate) fn parse(directives: &str) -> Option<EnvFilter> {
    EnvFilter::try_new(follow_moves(&follow_moves(directives, SPLIT), MOVED)).ok()
}

/// Puts directives for the new paths before the given ones.
fn follow_moves(directives: &str, moves: &[(&str, &str)]) -> String {
    let mut given: Vec<_> = directives.split(',').map(split_target).collect();
    // Of two directives for one target the later wins, and that has to be the more specific one.
    given.sort_by_key(|(target, _)| target.len());
    let mut all = Vec::new();
    for (target, rest) in given {
        for (old, new) in moves.iter().filter(|(_, new)| !new.starts_with(target)) {
            let below = target.strip_prefix(old).filter(|below| below.starts_with("::"));
            if below.is_some() || old.starts_with(target) {
                all.push(format!("{new}{}{rest}", below.unwrap_or_default()));
            }
        }
    }
    all.push(directives.to_owned());
    all.join(",")
}

fn split_target(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()))
}

#[cfg(test)]
mod tests {
    use tollgate_testing::logs::capture_filtered;
    use tracing::{Level, event};

    #[test]
    fn earlier_targets_select_todays_crates() {
        for (directives, expected) in [
            ("tollgate_server=debug", &["reload", "tls", "edge", "ledger"][..]),
            ("tollgate_proxy::access_log=debug", &["edge"]),
            ("tollgate_server::decide=debug", &["ledger"]),
            ("tollgate_service=off,tollgate_service::ledger=debug", &["ledger"]),
            ("tollgate_server::reload=debug", &["reload"]),
            ("tollgate_server::tls::cert_reload", &["tls"]),
            ("tollgate_server::reload=off,tollgate_server=debug", &["tls", "edge", "ledger"]),
            ("tollgate_reload=debug,tollgate_server=off", &["reload"]),
            ("debug,tollgate_server=warn", &["raft"]),
        ] {
            let ((), lines) = capture_filtered(super::parse(directives).unwrap(), || {
                event!(target: "tollgate_reload::watch", Level::DEBUG, event = "reload");
                event!(target: "tollgate_listen::tls::cert_reload", Level::DEBUG, event = "tls");
                event!(target: "tollgate_raft", Level::DEBUG, event = "raft");
                event!(target: "tollgate_edge_host::access_log", Level::DEBUG, event = "edge");
                event!(target: "tollgate_service::ledger::fallback", Level::DEBUG, event = "ledger");
            });
            let events: Vec<_> = lines.iter().filter_map(|line| line["event"].as_str()).collect();
            assert_eq!(events, expected, "{directives}");
        }
    }
}
