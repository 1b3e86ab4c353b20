//! The starter configurations, each with the commands that exceed its limit.

use std::path::Path;

use anyhow::ensure;
use clap::ValueEnum;
use tollgate_config::Config;

use crate::output::sanitize;

/// The endpoint in `edge.yaml`.
pub(super) const DEFAULT_UPSTREAM: &str = "http://127.0.0.1:3000";

/// The edge's port in `edge.yaml`.
const EDGE_PORT: &str = "8000";

const LOCAL_HOSTS: [&str; 4] = ["localhost", "127.0.0.1", "[::1]", "0.0.0.0"];

/// Room for a scheme, the longest DNS name and a port.
const URL_BYTES_MAX: usize = 300;

const CREATE_KEY: &str = "\
In another terminal, create an API key:
  KEY=$(tollgate keys create --client acme -o name)";

const CREATE_TOKEN: &str =
    "  TOKEN=$(tollgate admin token create --name my-service --role caller -o name)";

const SIX_REQUESTS: &str = r"  for i in 1 2 3 4 5 6; do
    curl -s -o /dev/null -w '%{http_code}\n'";

/// A way to use Tollgate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Template {
    /// Tollgate is the reverse proxy in front of your API
    Edge,
    /// Envoy, nginx, Traefik, Caddy or HAProxy calls Tollgate for each request
    Proxy,
    /// Your service calls Tollgate to verify keys and apply plans
    Service,
    /// Your own code calls the decision API
    Api,
}

impl Template {
    /// Whether the configuration needs a secret.
    pub(super) fn has_api_keys(self) -> bool {
        self != Self::Api
    }

    pub(super) fn render(self, upstream: &str) -> String {
        match self {
            Self::Edge => edge_file(upstream),
            Self::Proxy => include_str!("proxy.yaml").to_owned(),
            Self::Service => include_str!("service.yaml").to_owned(),
            Self::Api => include_str!("api.yaml").to_owned(),
        }
    }

    /// The first tests of the configuration.
    pub(super) fn tests(self) -> &'static str {
        match self {
            Self::Edge | Self::Proxy | Self::Service => include_str!("routes.test.yaml"),
            Self::Api => include_str!("api.test.yaml"),
        }
    }

    /// The commands up to the first 429. `file` is quoted for a shell.
    pub(super) fn next_steps(self, file: &str, upstream: &str) -> String {
        let port = edge_port(upstream);
        let steps = match self {
            Self::Edge => format!(
                r#"{CREATE_KEY}

Send six requests. Five go to {upstream}, and the sixth gets 429:
{SIX_REQUESTS} http://127.0.0.1:{port}/ \
      -H "x-api-key: $KEY"
  done

A 502 means that your API is unreachable. To add tiers and JWTs: docs/start/protect-an-api.md"#
            ),
            Self::Proxy => format!(
                r#"{CREATE_KEY}

Create a token for your proxy:
{CREATE_TOKEN}

Send six requests as your proxy would. Five get 200, and the sixth gets 429:
{SIX_REQUESTS} http://127.0.0.1:8080/auth/forward \
      -H "x-tollgate-token: $TOKEN" \
      -H "x-api-key: $KEY" -H 'x-forwarded-method: GET' \
      -H 'x-forwarded-host: localhost' -H 'x-forwarded-uri: /'
  done

To connect Envoy, nginx, Traefik, Caddy or HAProxy: docs/guides/other-proxies.md"#
            ),
            Self::Service => format!(
                r#"{CREATE_KEY}

Create a token for your service:
{CREATE_TOKEN}

Ask about six requests as your service would. Five get 200, and the sixth gets 429:
  for i in 1 2 3 4 5 6; do
    curl -s http://127.0.0.1:8080/v1/authorize -H "authorization: Bearer $TOKEN" \
      -d '{{"route":"api","headers":{{"x-api-key":"'"$KEY"'"}}}}' \
      | grep -o '"status":[0-9]*' | cut -d: -f2
  done

To call it from Python, TypeScript, Go or Rust: docs/start/from-code.md"#
            ),
            Self::Api => format!(
                r#"In another terminal, create a token for your code:
{CREATE_TOKEN}

Send six checks. Five get 200, and the sixth gets 429:
{SIX_REQUESTS} http://127.0.0.1:8080/v1/check \
      -H "authorization: Bearer $TOKEN" \
      -d '{{"subject":{{"limit":{{"name":"plan","values":{{"user":"ann"}}}}}}}}'
  done

For gRPC, batches and reservations: docs/guides/decision-api.md"#
            ),
        };
        format!("Start Tollgate:\n  tollgate serve --config {file}\n\n{steps}\n")
    }
}

fn edge_file(upstream: &str) -> String {
    let text = include_str!("edge.yaml").replace(EDGE_PORT, edge_port(upstream));
    let text = text.replace(DEFAULT_UPSTREAM, upstream);
    if local_port(upstream).is_some() {
        return text;
    }
    // A hosted API rejects the client's `Host`, which names the edge.
    let host = authority(upstream);
    let forward = format!("upstream: {{service: api, host: \"{host}\"}}   # sets the Host header");
    text.replace("upstream: api", &forward)
}

/// Many development servers use the edge's usual port.
fn edge_port(upstream: &str) -> &'static str {
    if local_port(upstream) == Some(EDGE_PORT) { "8080" } else { EDGE_PORT }
}

/// The port of an endpoint on this machine; empty if it is the scheme's default.
fn local_port(endpoint: &str) -> Option<&str> {
    let authority = authority(endpoint);
    let split = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let (host, port) = split.unwrap_or((authority, ""));
    LOCAL_HOSTS.iter().any(|local| local.eq_ignore_ascii_case(host)).then_some(port)
}

fn authority(endpoint: &str) -> &str {
    endpoint.split_once("://").map_or(endpoint, |(_, authority)| authority)
}

/// Checks that `url` is an endpoint, and needs no escaping in YAML.
pub(super) fn parse_upstream(url: &str) -> anyhow::Result<&str> {
    // These two do not print the URL, which may contain a secret.
    ensure!(!url.contains(['@', '?']), "`--upstream` must not contain credentials or a query");
    let length = url.len();
    ensure!(
        length <= URL_BYTES_MAX,
        "`--upstream` must be at most {URL_BYTES_MAX} bytes, found {length}"
    );
    let endpoint = url.strip_suffix('/').unwrap_or(url);
    let is_plain = endpoint.chars().all(|c| c.is_ascii_alphanumeric() || "-._:/[]".contains(c));
    let text = format!("upstreams: {{api: {{endpoints: [\"{endpoint}\"]}}}}");
    ensure!(
        is_plain
            && !endpoint.starts_with(':')
            && Config::parse("--upstream", &text, Path::new("")).is_ok(),
        "invalid URL `{}` for `--upstream`: expected `http://HOST[:PORT]` or \
         `https://HOST[:PORT]` without a path, such as `{DEFAULT_UPSTREAM}`",
        sanitize(url)
    );
    Ok(endpoint)
}
