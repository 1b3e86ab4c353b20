//! Third-party proxies: their binaries and equivalent configurations.
//!
//! Each adds the same headers as Tollgate, and listens in cleartext and with TLS.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tollgate_tests::proxy::{NGINX_IN_FOREGROUND, file};

use super::case::HOST;
use super::envoy;
use super::headers::{DENIAL, REQUEST_ID};
use crate::load::program::Program;

pub(crate) const NGINX: &str = "nginx";
pub(crate) const HAPROXY: &str = "haproxy";

/// A proxy's upstream, certificate and capacity.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProxySetup<'a> {
    pub(crate) upstream: SocketAddr,
    /// The address for TLS.
    pub(crate) secure: SocketAddr,
    /// Has `tls.crt`, `tls.key`, and both in `tls.pem`.
    pub(crate) certificates: &'a Path,
    /// Connections that it may have at once. Some keep memory for all of them from the start.
    pub(crate) connections_max: usize,
}

/// Writes a proxy's files into a directory and returns its arguments, given the listen address.
type Prepare = fn(&TempDir, SocketAddr, ProxySetup<'_>) -> anyhow::Result<Vec<String>>;

/// A third-party proxy.
pub(crate) struct OtherProxy {
    pub(crate) name: &'static str,
    /// The binary's path, or the reason to skip this proxy.
    pub(crate) program: Result<PathBuf, String>,
    /// The argument that prints the version.
    pub(crate) version: &'static str,
    pub(crate) prepare: Prepare,
}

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
        peer(NGINX, "TOLLGATE_NGINX", system("nginx"), "-v", nginx),
        peer(HAPROXY, "TOLLGATE_HAPROXY", system("haproxy"), "-v", haproxy),
        peer(envoy::PROGRAM.name, envoy::PROGRAM.variable, None, "--version", envoy::plain),
        peer("traefik", "TOLLGATE_TRAEFIK", None, "version", traefik),
        peer("caddy", "TOLLGATE_CADDY", None, "version", caddy),
    ]
}

/// Its denial has the same headers as Tollgate's, but with fixed values.
fn nginx(dir: &TempDir, at: SocketAddr, setup: ProxySetup<'_>) -> anyhow::Result<Vec<String>> {
    let ProxySetup { upstream, secure, certificates, connections_max } = setup;
    let (own, certificates) = (dir.path().display(), certificates.display());
    // It ends idle connections as soon as no more than a sixteenth of them all is free.
    let most = connections_max + connections_max / 8;
    let denial =
        DENIAL.map(|(name, value)| format!("add_header {name} '{value}' always;")).concat();
    let config = format!(
        r#"{NGINX_IN_FOREGROUND} worker_processes 1; pid {own}/pid; error_log stderr error;
events {{ worker_connections {most}; }}
http {{
  access_log off; client_body_temp_path {own}; proxy_temp_path {own};
  fastcgi_temp_path {own}; uwsgi_temp_path {own}; scgi_temp_path {own};
  upstream origin {{ server {upstream}; keepalive 64; keepalive_requests 1000000000; }}
  limit_req_zone $binary_remote_addr zone=rare:1m rate=1r/m;
  server {{
    listen {at}; listen {secure} ssl http2; keepalive_requests 1000000000; keepalive_timeout 10m;
    ssl_certificate {certificates}/tls.crt; ssl_certificate_key {certificates}/tls.key;
    ssl_protocols TLSv1.3;
    proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
    # By default, a part of a 64 KiB response could go through a file.
    proxy_buffer_size 16k; proxy_buffers 8 16k;
    proxy_set_header X-Request-Id $request_id; proxy_set_header X-Trace-Id $request_id;
    proxy_set_header CDN-Loop tollgate;
    proxy_set_header X-Real-Ip $remote_addr; proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Host $host;
    proxy_set_header X-Forwarded-Port $server_port;
    location / {{ proxy_pass http://origin; add_header X-Request-Id $request_id; }}
    location /spent/ {{
      proxy_pass http://origin; limit_req zone=rare; limit_req_status 429; limit_req_log_level info;
      add_header X-Request-Id $request_id always; {denial}
    }}
  }}
}}
"#
    );
    let file = file(dir, "nginx.conf", &config)?;
    Ok(["-p", &own.to_string(), "-c", &file].map(str::to_owned).into())
}

fn haproxy(dir: &TempDir, at: SocketAddr, setup: ProxySetup<'_>) -> anyhow::Result<Vec<String>> {
    let ProxySetup { upstream, secure, certificates, connections_max } = setup;
    let certificates = certificates.display();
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
  bind {secure} ssl crt {certificates}/tls.pem alpn h2,http/1.1
  http-request set-header X-Trace-Id %[unique-id]
  http-request add-header CDN-Loop tollgate
  http-request set-header X-Real-Ip %[src]
  http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
  http-request set-header X-Forwarded-Host %[req.hdr(host)]
  http-request set-header X-Forwarded-Port %[dst_port]
  http-response set-header X-Request-Id %[unique-id]
  default_backend origin
backend origin
  server origin {upstream}
"
    );
    // One process, which stays in the foreground.
    Ok(["-db", "-f", &file(dir, "haproxy.cfg", &config)?].map(str::to_owned).into())
}

/// It cannot generate IDs without a plugin, so it sends a fixed one.
fn traefik(dir: &TempDir, at: SocketAddr, setup: ProxySetup<'_>) -> anyhow::Result<Vec<String>> {
    let ProxySetup { upstream, secure, .. } = setup;
    let (certificates, id) = (setup.certificates.display(), REQUEST_ID);
    let routes = format!(
        "http:
  routers:
    plain: {{rule: \"PathPrefix(`/`)\", service: origin, middlewares: [ids], entryPoints: [web]}}
    secure: {{rule: \"PathPrefix(`/`)\", service: origin, middlewares: [ids], entryPoints: [secure], tls: {{}}}}
  middlewares:
    ids:
      headers:
        customRequestHeaders: {{X-Request-Id: {id}, X-Trace-Id: {id}, CDN-Loop: tollgate}}
        customResponseHeaders: {{X-Request-Id: {id}}}
  services: {{origin: {{loadBalancer: {{servers: [{{url: \"http://{upstream}\"}}]}}}}}}
tls:
  stores:
    default: {{defaultCertificate: {{certFile: {certificates}/tls.crt, keyFile: {certificates}/tls.key}}}}
"
    );
    let routes = file(dir, "routes.yaml", &routes)?;
    Ok(vec![
        format!("--entryPoints.web.address={at}"),
        format!("--entryPoints.secure.address={secure}"),
        format!("--providers.file.filename={routes}"),
        "--log.level=ERROR".to_owned(),
        "--global.checkNewVersion=false".to_owned(),
    ])
}

fn caddy(dir: &TempDir, at: SocketAddr, setup: ProxySetup<'_>) -> anyhow::Result<Vec<String>> {
    let (upstream, certificates) = (setup.upstream, setup.certificates.display());
    let (ip, port, secure) = (at.ip(), at.port(), setup.secure.port());
    // An address before the port would be the only host that it forwards for; others get an empty
    // 200.
    let config = format!(
        "{{
  admin off
  auto_https off
  default_sni {HOST}
  servers {{
    protocols h1 h2
  }}
}}
(forward) {{
  bind {ip}
  header X-Request-Id {{http.request.uuid}}
  reverse_proxy {upstream} {{
    header_up X-Request-Id {{http.request.uuid}}
    header_up X-Trace-Id {{http.request.uuid}}
    header_up CDN-Loop tollgate
    header_up X-Real-Ip {{http.request.remote.host}}
    header_up X-Forwarded-Port {{http.request.local.port}}
  }}
}}
http://:{port} {{
  import forward
}}
https://:{secure} {{
  tls {certificates}/tls.crt {certificates}/tls.key
  import forward
}}
"
    );
    let file = file(dir, "Caddyfile", &config)?;
    Ok(["run", "--config", &file].map(str::to_owned).into())
}
