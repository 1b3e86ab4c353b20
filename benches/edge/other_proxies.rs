//! Third-party proxies: their binaries and equivalent configurations.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, request_header};
use tollgate_tests::proxy::{NGINX_IN_FOREGROUND, file};

use crate::load::program::Program;

/// How long Envoy waits for a decision. A request that passes without one would cost less than it
/// should.
const DECISION_TIMEOUT: Duration = Duration::from_secs(10);

/// A proxy's upstream and capacity.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProxySetup {
    pub(crate) upstream: SocketAddr,
    /// Connections that it may have at once. Some keep memory for all of them from the start.
    pub(crate) connections_max: usize,
}

/// Writes a proxy's files into a directory and returns its arguments, given the listen address.
type Prepare = fn(&TempDir, SocketAddr, ProxySetup) -> anyhow::Result<Vec<String>>;

/// A third-party proxy.
pub(crate) struct OtherProxy {
    pub(crate) name: &'static str,
    /// The binary's path, or the reason to skip this proxy.
    pub(crate) program: Result<PathBuf, String>,
    /// The argument that prints the version.
    pub(crate) version: &'static str,
    pub(crate) prepare: Prepare,
}

const ENVOY: Program = Program { name: "envoy", variable: "TOLLGATE_ENVOY" };

/// nginx and HAProxy come from the distribution: the nginx from PyPI is
/// built for size, and needs nearly twice the CPU time.
pub(crate) fn all() -> [OtherProxy; 5] {
    let system = |name| Some(Path::new("/usr/sbin").join(name));
    let peer = |name, variable, fallback, version, prepare: Prepare| OtherProxy {
        name,
        program: Program { name, variable }.find(fallback),
        version,
        prepare,
    };
    [
        peer("nginx", "TOLLGATE_NGINX", system("nginx"), "-v", nginx),
        peer("haproxy", "TOLLGATE_HAPROXY", system("haproxy"), "-v", haproxy),
        peer(ENVOY.name, ENVOY.variable, None, "--version", envoy),
        peer("traefik", "TOLLGATE_TRAEFIK", None, "version", traefik),
        peer("caddy", "TOLLGATE_CADDY", None, "version", caddy),
    ]
}

pub(crate) fn envoy_program() -> Result<PathBuf, String> {
    ENVOY.find(None)
}

fn nginx(dir: &TempDir, at: SocketAddr, setup: ProxySetup) -> anyhow::Result<Vec<String>> {
    let (own, ProxySetup { upstream, connections_max }) = (dir.path().display(), setup);
    // It ends idle connections as soon as no more than a sixteenth of them all is free.
    let most = connections_max + connections_max / 8;
    let config = format!(
        "{NGINX_IN_FOREGROUND} worker_processes 1; pid {own}/pid; error_log stderr error;
events {{ worker_connections {most}; }}
http {{
  access_log off; client_body_temp_path {own}; proxy_temp_path {own};
  fastcgi_temp_path {own}; uwsgi_temp_path {own}; scgi_temp_path {own};
  upstream origin {{ server {upstream}; keepalive 64; keepalive_requests 1000000000; }}
  server {{
    listen {at}; keepalive_requests 1000000000; keepalive_timeout 10m;
    location / {{
      proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection \"\";
      proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Request-Id $request_id;
    }}
  }}
}}
"
    );
    let file = file(dir, "nginx.conf", &config)?;
    Ok(["-p", &own.to_string(), "-c", &file].map(str::to_owned).into())
}

fn haproxy(dir: &TempDir, at: SocketAddr, setup: ProxySetup) -> anyhow::Result<Vec<String>> {
    let ProxySetup { upstream, connections_max } = setup;
    let config = format!(
        "global
  nbthread 1
  maxconn {connections_max}
defaults
  mode http
  timeout connect 1s
  timeout client 10m
  timeout server 10m
  http-reuse always
  option forwardfor
  unique-id-format %[uuid()]
  unique-id-header X-Request-Id
frontend edge
  bind {at}
  default_backend origin
backend origin
  server origin {upstream}
"
    );
    // One process, which stays in the foreground.
    Ok(["-db", "-f", &file(dir, "haproxy.cfg", &config)?].map(str::to_owned).into())
}

fn envoy(dir: &TempDir, at: SocketAddr, setup: ProxySetup) -> anyhow::Result<Vec<String>> {
    let routes = json!({"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": [
        {"match": {"prefix": "/"}, "route": {"cluster": "origin"}}]}]});
    let manager = json!({
        "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": "edge", "use_remote_address": true, "route_config": routes,
        "http_filters": [{"name": "envoy.filters.http.router", "typed_config":
            {"@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router"}}],
    });
    let endpoint = json!({"endpoint": {"address": socket(setup.upstream)}});
    let bootstrap = json!({"static_resources": {
        "listeners": [{"address": socket(at), "filter_chains": [{"filters": [
            {"name": "envoy.filters.network.http_connection_manager", "typed_config": manager}]}]}],
        "clusters": [{"name": "origin", "connect_timeout": "1s", "load_assignment":
            {"cluster_name": "origin", "endpoints": [{"lb_endpoints": [endpoint]}]}}],
    }});
    envoy_arguments(dir, &bootstrap)
}

/// An Envoy whose two filters call Tollgate per request: for authorization, and for the limits that
/// the edge would charge.
pub(crate) fn envoy_with_tollgate(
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
    envoy_arguments(dir, &bootstrap)
}

fn envoy_arguments(dir: &TempDir, bootstrap: &Value) -> anyhow::Result<Vec<String>> {
    let file = file(dir, "envoy.json", &bootstrap.to_string())?;
    let more = ["--concurrency", "1", "--use-dynamic-base-id", "--log-level", "error"];
    Ok(["-c", &file].into_iter().chain(more).map(str::to_owned).collect())
}

fn socket(at: SocketAddr) -> Value {
    json!({"socket_address": {"address": at.ip().to_string(), "port_value": at.port()}})
}

fn traefik(dir: &TempDir, at: SocketAddr, setup: ProxySetup) -> anyhow::Result<Vec<String>> {
    let upstream = setup.upstream;
    let routes = format!(
        "http:
  routers: {{all: {{rule: \"PathPrefix(`/`)\", service: origin}}}}
  services: {{origin: {{loadBalancer: {{servers: [{{url: \"http://{upstream}\"}}]}}}}}}
"
    );
    let routes = file(dir, "routes.yaml", &routes)?;
    Ok(vec![
        format!("--entryPoints.web.address={at}"),
        format!("--providers.file.filename={routes}"),
        "--log.level=ERROR".to_owned(),
        "--global.checkNewVersion=false".to_owned(),
    ])
}

fn caddy(dir: &TempDir, at: SocketAddr, setup: ProxySetup) -> anyhow::Result<Vec<String>> {
    let (upstream, ip, port) = (setup.upstream, at.ip(), at.port());
    // An address before the port would be the only host that it forwards for; others get an empty
    // 200.
    let config = format!(
        "{{\n admin off\n auto_https off\n}}
http://:{port} {{\n bind {ip}\n reverse_proxy {upstream}\n}}\n"
    );
    let file = file(dir, "Caddyfile", &config)?;
    Ok(["run", "--config", &file].map(str::to_owned).into())
}
