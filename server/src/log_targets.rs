//! Keeps `RUST_LOG` directives working that name a module by its path in an earlier version.
//!
//! `tollgate_server` was one crate. A directive for it, or for one of its top-level modules, also
//! applies to the crate that has that code now.

use tracing_subscriber::EnvFilter;

/// The earlier path below `tollgate_server`, and today's path.
const MOVED: &[(&str, &str)] = &[
    ("access", "tollgate_registry::access"),
    ("admin", "tollgate_admin"),
    ("admin::socket", "tollgate_admin_api::socket"),
    ("allow_from", "tollgate_listen::allow_from"),
    ("authorize", "tollgate_service::authorize"),
    ("budget", "tollgate_listen::budget"),
    ("cli", "tollgate_server::serve"),
    ("cluster", "tollgate_cluster"),
    ("config", "tollgate_config"),
    ("decide", "tollgate_service::decide"),
    ("drained", "tollgate_listen::drain"),
    ("edge", "tollgate_edge_host"),
    ("edges", "tollgate_service::edge_control"),
    ("exposed", "tollgate_listen::secret_permissions"),
    ("grpc", "tollgate_service::grpc"),
    ("guard", "tollgate_telemetry::catch_panic"),
    ("http", "tollgate_service::http"),
    ("http::admin", "tollgate_admin::listener"),
    ("native", "tollgate_service::decision_api"),
    ("registry", "tollgate_registry"),
    ("reload", "tollgate_reload"),
    ("rollouts", "tollgate_service::edge_control::rollouts"),
    ("statistics", "tollgate_telemetry::statistics"),
    ("tls", "tollgate_listen::tls"),
    ("xds", "tollgate_reload::xds"),
];

/// The filter of a `RUST_LOG` value; `None` if it is invalid.
pub(crate) fn parse(directives: &str) -> Option<EnvFilter> {
    let mut entry: Vec<_> = directives.split(',').map(split_target).collect();
    // Of two directives for one target the later wins, and that has to be the more specific one.
    entry.sort_by_key(|(target, _)| target.len());
    let mut all = Vec::new();
    for &(target, rest) in entry.iter().filter(|(target, _)| target.starts_with("tollgate_server"))
    {
        for (module, today) in MOVED {
            let earlier = format!("tollgate_server::{module}");
            let below = target.strip_prefix(&earlier).filter(|below| below.starts_with("::"));
            if below.is_some() || earlier.starts_with(target) {
                all.push(format!("{today}{}{rest}", below.unwrap_or_default()));
            }
        }
    }
    all.push(directives.to_owned());
    EnvFilter::try_new(all.join(",")).ok()
}

fn split_target(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()))
}

#[cfg(test)]
mod tests {
    use tollgate_testing::logs::capture_filtered;

    #[test]
    fn earlier_targets_select_todays_crates() {
        for (directives, expected) in [
            ("tollgate_server=debug", &["reload", "tls"][..]),
            ("tollgate_server::reload=debug", &["reload"]),
            ("tollgate_server::tls::cert_reload", &["tls"]),
            ("tollgate_server::reload=off,tollgate_server=debug", &["tls"]),
            ("tollgate_reload=debug,tollgate_server=off", &["reload"]),
            ("debug,tollgate_server=warn", &["raft"]),
        ] {
            let ((), lines) = capture_filtered(super::parse(directives).unwrap(), || {
                tracing::event!(target: "tollgate_reload::watch", tracing::Level::DEBUG, event = "reload");
                tracing::event!(target: "tollgate_listen::tls::cert_reload", tracing::Level::DEBUG, event = "tls");
                tracing::event!(target: "tollgate_raft", tracing::Level::DEBUG, event = "raft");
            });
            let events: Vec<_> = lines.iter().filter_map(|line| line["event"].as_str()).collect();
            assert_eq!(events, expected, "{directives}");
        }
    }
}
