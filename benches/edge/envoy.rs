//! Envoy's configurations: as a plain proxy, and as a caller of Tollgate.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, request_header};
use tollgate_tests::proxy::file;

use super::other_proxies::ProxySetup;
use crate::load::program::Program;

pub(crate) const PROGRAM: Program = Program { name: "envoy", variable: "TOLLGATE_ENVOY" };

/// How long Envoy waits for a decision. A request that passes without one would cost less than it
/// should.
const DECISION_TIMEOUT: Duration = Duration::from_secs(10);

const TYPES: &str = "type.googleapis.com/envoy.extensions";

/// An Envoy that only forwards.
pub(crate) fn plain(
    dir: &TempDir,
    at: SocketAddr,
    setup: ProxySetup<'_>,
) -> anyhow::Result<Vec<String>> {
    let added = [
        ("cdn-loop", "tollgate"),
        ("x-trace-id", "%REQ(x-request-id)%"),
        ("x-real-ip", "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"),
        ("x-forwarded-host", "%REQ(:authority)%"),
    ];
    let added = added.map(|(key, value)| json!({"header": {"key": key, "value": value}}));
    let routes = json!({"request_headers_to_add": added, "virtual_hosts": [
        {"name": "all", "domains": ["*"], "routes": [
            {"match": {"prefix": "/"}, "route": {"cluster": "origin"}}]}]});
    let filters = json!([{"name": "envoy.filters.network.http_connection_manager", "typed_config": {
        "@type": format!("{TYPES}.filters.network.http_connection_manager.v3.HttpConnectionManager"),
        "stat_prefix": "edge", "use_remote_address": true, "route_config": routes,
        "append_x_forwarded_port": true, "always_set_request_id_in_response": true,
        "http_filters": [{"name": "envoy.filters.http.router", "typed_config":
            {"@type": format!("{TYPES}.filters.http.router.v3.Router")}}],
    }}]);
    let pem = |name| json!({"filename": setup.certificates.join(name)});
    let tls = json!({"name": "envoy.transport_sockets.tls", "typed_config": {
        "@type": format!("{TYPES}.transport_sockets.tls.v3.DownstreamTlsContext"),
        "common_tls_context": {"alpn_protocols": ["h2", "http/1.1"], "tls_certificates": [
            {"certificate_chain": pem("tls.crt"), "private_key": pem("tls.key")}]},
    }});
    let endpoint = json!({"endpoint": {"address": socket(setup.upstream)}});
    let bootstrap = json!({"static_resources": {
        "listeners": [
            {"address": socket(at), "filter_chains": [{"filters": filters}]},
            {"address": socket(setup.secure), "filter_chains": [
                {"filters": filters, "transport_socket": tls}]}],
        "clusters": [{"name": "origin", "connect_timeout": "1s", "load_assignment":
            {"cluster_name": "origin", "endpoints": [{"lb_endpoints": [endpoint]}]}}],
    }});
    arguments(dir, &bootstrap)
}

/// An Envoy whose two filters call Tollgate per request: for authorization, and for the limits that
/// the edge would charge.
pub(crate) fn with_tollgate(
    dir: &TempDir,
    at: SocketAddr,
    upstream: SocketAddr,
    decide: SocketAddr,
) -> anyhow::Result<Vec<String>> {
    let limit =
        |name: &str| json!({"generic_key": {"descriptor_key": "limit", "descriptor_value": name}});
    // The rate-limit call uses the identity from the authorization response.
    let orders = Route::new("/orders/")
        .descriptor(&[limit("plan"), request_header("x-user-id", "client")])
        .descriptor(&[limit("per-ip"), request_header("x-forwarded-for", "ip")])
        .descriptor(&[limit("all")]);
    let bootstrap = Bootstrap::new(decide, upstream, "tollgate")
        .with_timeout(DECISION_TIMEOUT)
        .failure_mode_deny()
        .ext_authz(ExtAuthz::default())
        .route(orders);
    let mut bootstrap = bootstrap.json();
    bootstrap["static_resources"]["listeners"][0]["address"] = socket(at);
    arguments(dir, &bootstrap)
}

fn arguments(dir: &TempDir, bootstrap: &Value) -> anyhow::Result<Vec<String>> {
    Ok(arguments_for(&file(dir, "envoy.json", &bootstrap.to_string())?))
}

pub(super) fn arguments_for(file: &str) -> Vec<String> {
    let more = ["--concurrency", "1", "--use-dynamic-base-id", "--log-level", "error"];
    ["-c", file].into_iter().chain(more).map(str::to_owned).collect()
}

fn socket(at: SocketAddr) -> Value {
    json!({"socket_address": {"address": at.ip().to_string(), "port_value": at.port()}})
}
