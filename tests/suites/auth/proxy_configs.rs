//! The proxy configurations from docs/guides/envoy.md and docs/guides/other-proxies.md, adapted to
//! local addresses and to a provider that reads `X-Auth-Token`.

use std::env;
use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tollgate_tests::proxy::{NGINX_IN_FOREGROUND, file};

const DOCUMENT: &str = concat!(
    include_str!("../../../docs/guides/envoy.md"),
    include_str!("../../../docs/guides/other-proxies.md"),
);

/// The addresses of proxy, node and upstream.
#[derive(Clone, Copy)]
pub(crate) struct ProxyAddresses {
    pub(crate) proxy: SocketAddr,
    pub(crate) tollgate: SocketAddr,
    pub(crate) upstream: SocketAddr,
}

/// Writes the configuration of a proxy, and gives its arguments.
pub(crate) type ConfigureFn = fn(&TempDir, ProxyAddresses) -> anyhow::Result<Vec<String>>;

/// The example in the document that has this text, with each `from` in it replaced by its `to`.
pub(super) fn doc_example(part: &str, changes: &[(&str, &str)]) -> anyhow::Result<String> {
    let blocks = DOCUMENT.split("```").skip(1).step_by(2);
    let block = blocks.filter(|block| block.contains(part)).collect::<Vec<_>>();
    let [block] = &*block else { anyhow::bail!("{} examples have `{part}`", block.len()) };
    let (_, text) = block.split_once('\n').context("an empty example")?;
    let mut text = text.to_owned();
    for (from, to) in changes {
        ensure!(text.contains(from), "no `{from}` in {text}");
        text = text.replace(from, to);
    }
    Ok(text)
}

fn indented(text: &str, spaces: usize) -> String {
    text.lines().map(|line| format!("{:spaces$}{line}\n", "")).collect()
}

pub(crate) fn nginx(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let ProxyAddresses { proxy, tollgate, upstream } = at;
    let (auth_url, upstream_url) = (format!("http://{tollgate}"), format!("http://{upstream}"));
    let changes = [
        ("/api/", "/"),
        ("http://tollgate:8080", &*auth_url),
        ("http://api", &*upstream_url),
        ("X-Api-Key \"\";", "X-Api-Key \"\"; proxy_set_header X-Auth-Token \"\";"),
    ];
    let (locations, cookies) =
        (doc_example("auth_request /_tollgate", &changes)?, doc_example("map $http_cookie", &[])?);
    let text = format!(
        "{NGINX_IN_FOREGROUND} pid nginx.pid; error_log stderr;
events {{}}
http {{
access_log off;
client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5;
{cookies}
server {{
listen {proxy};
server_name front.test;
{locations}
}}
}}"
    );
    let config = file(dir, "nginx.conf", &text)?;
    Ok(vec!["-p".into(), dir.path().display().to_string(), "-c".into(), config])
}

pub(crate) fn traefik(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let ProxyAddresses { proxy, tollgate, upstream } = at;
    let address = tollgate.to_string();
    let changes =
        [("tollgate:8080", &*address), ("- X-Api-Key", "- X-Api-Key\n        - X-Auth-Token")];
    let middlewares = doc_example("forwardAuth:", &changes)?;
    let middlewares = indented(&middlewares, 2);
    let dynamic = format!(
        "http:
  routers: {{all: {{rule: 'PathPrefix(`/`)', entryPoints: [web], service: api, middlewares: [tollgate]}}}}
  services: {{api: {{loadBalancer: {{servers: [{{url: 'http://{upstream}'}}]}}}}}}
{middlewares}"
    );
    let dynamic = file(dir, "dynamic.yaml", &dynamic)?;
    let fixed = format!(
        "global: {{checkNewVersion: false, sendAnonymousUsage: false}}
log: {{level: WARN}}
entryPoints: {{web: {{address: '{proxy}'}}}}
providers: {{file: {{filename: {dynamic}, watch: false}}}}
"
    );
    Ok(vec![format!("--configFile={}", file(dir, "traefik.yaml", &fixed)?)])
}

pub(crate) fn caddy(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let ProxyAddresses { proxy, tollgate, upstream } = at;
    let address = tollgate.to_string();
    let changes = [("tollgate:8080", &*address), ("X-Api-Key", "X-Api-Key X-Auth-Token")];
    let directive = doc_example("forward_auth tollgate", &changes)?;
    let (ip, port) = (proxy.ip(), proxy.port());
    let text = format!(
        "{{
  admin off
  auto_https off
  servers {{
    trusted_proxies static 127.0.0.0/8
  }}
}}
http://:{port} {{
  bind {ip}
{directive}
  reverse_proxy {upstream}
}}
"
    );
    let config = file(dir, "Caddyfile", &text)?;
    Ok(["run", "--adapter", "caddyfile", "--config", &config].map(Into::into).into())
}

pub(crate) fn haproxy(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let [proxy, tollgate, upstream] = [at.proxy, at.tollgate, at.upstream].map(|it| it.to_string());
    // Tests share the abstract namespace.
    let socket = ("abns@tollgate", &*format!("abns@tollgate-{}", at.proxy.port()));
    let changes = [socket, ("\"x-api-key\"", "\"x-api-key\", \"x-auth-token\"")];
    let script = file(dir, "tollgate.lua", &doc_example("core.register_action", &changes)?)?;
    let changes = [
        socket,
        ("/etc/haproxy/tollgate.lua", &script),
        ("bind :80", &format!("bind {proxy}")),
        ("tollgate:8080", &tollgate),
        ("api:3000", &upstream),
    ];
    let config = file(dir, "haproxy.cfg", &doc_example("lua-load", &changes)?)?;
    Ok(vec!["-db".into(), "-f".into(), config])
}

/// Envoy's bootstrap with the gRPC ext_authz filter, or those for HTTP.
pub(crate) fn envoy(
    decide: SocketAddr,
    http: SocketAddr,
    upstream: SocketAddr,
    is_http: bool,
) -> anyhow::Result<String> {
    // On a busy machine an answer may take longer.
    let timeout = ("timeout: 1s", "timeout: 10s");
    let filters = if is_http {
        let mut changes = vec![
            timeout,
            ("use_remote_address: true\nhttp_filters:\n", ""),
            ("auth[^a-z0-9].*", "auth[^a-z0-9]anything"),
        ];
        if env::var_os("TOLLGATE_ENVOY") == env::var_os("TOLLGATE_OLDER_ENVOY") {
            changes.push(("path_override", "path_prefix"));
        }
        doc_example("http_service:", &changes)?
    } else {
        doc_example("grpc_service:", &[timeout])?
    };
    let replies = if is_http { doc_example("local_reply_config:", &[])? } else { String::new() };
    let (filters, replies) = (indented(&filters, 10), indented(&replies, 10));
    let cluster = |name: &str, address: SocketAddr, protocol: &str| {
        let (ip, port) = (address.ip(), address.port());
        format!(
            "  - name: {name}
    load_assignment:
      cluster_name: {name}
      endpoints: [{{lb_endpoints: [{{endpoint: {{address: {{socket_address: {{address: {ip}, port_value: {port}}}}}}}}}]}}]
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        \"@type\": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {{{protocol}: {{}}}}
"
        )
    };
    let clusters = [
        cluster("tollgate", decide, "http2_protocol_options"),
        cluster("tollgate_http", http, "http_protocol_options"),
        cluster("api", upstream, "http_protocol_options"),
    ]
    .concat();
    Ok(format!(
        "admin: {{address: {{socket_address: {{address: 127.0.0.1, port_value: 0}}}}}}
static_resources:
  listeners:
  - name: edge
    address: {{socket_address: {{address: 127.0.0.1, port_value: 0}}}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          \"@type\": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: edge
          use_remote_address: true
          route_config: {{virtual_hosts: [{{name: all, domains: ['*'], routes: [{{match: {{prefix: /}}, route: {{cluster: api}}}}]}}]}}
{replies}
          http_filters:
{filters}
          - name: envoy.filters.http.router
            typed_config: {{\"@type\": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}}
  clusters:
{clusters}"
    ))
}
