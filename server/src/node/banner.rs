//! The banner printed when Tollgate starts without arguments.

use std::net::SocketAddr;

use super::sockets::Addresses;
use crate::demo::DemoKeys;

/// The listeners' addresses, example requests and next steps.
pub(super) fn text(addresses: &Addresses, keys: &DemoKeys, link: &str) -> String {
    let Addresses { decide, http, admin, edge, has_admin_socket } = addresses;
    let decide = decide.as_deref().unwrap_or("");
    let (http, http_host) =
        http.map_or_else(Default::default, |http| (http.to_string(), reachable(http)));
    let admin_host = reachable(*admin);
    let edge = edge.first().map(|edge| (edge, reachable(*edge)));
    let (edge_at, edge) = edge.map_or_else(Default::default, |(at, host)| (at.to_string(), host));
    let DemoKeys { free, pro, .. } = keys;
    let hint = if *has_admin_socket { CLI_HINT } else { NO_SOCKET_HINT };
    // Its commands would reach another node.
    let rollout = if *has_admin_socket { ROLLOUT.replace("$(EDGE)", &edge) } else { String::new() };
    format!(
        "\
tollgate {version} is ready

  edge    {edge_at:<15}  HTTP for clients: routes, identity, limits, proxy
  decide  {decide:<15}  gRPC: rate limits for Envoy, ext_authz, tollgate.v1
  http    {http:<15}  /v1/check, /json, /healthcheck, forward-auth
  admin   {admin:<15}  /dashboard/, /livez, /readyz, /metrics

See who is limited, and why. The link opens once, and some clients start then:

  {link}

Try the edge, with a small service behind it that says what it was asked.
Without a key, with one that has 5 requests in any minute (the 6th gets 429),
with one of tier `pro` that has 50, and with a signed token:

  curl -i http://{edge}/api/v2/users/7/orders
  curl -i http://{edge}/api/v2/users/7/orders -H \\
    x-api-key:{free}
  curl -i http://{edge}/api/v2/users/7/orders -H \\
    x-api-key:{pro}
  curl -i http://{edge}/api/v2/users/7/orders -H \\
    \"authorization: Bearer $(curl -s http://{edge}/token)\"
  curl -i http://{edge}/api/v1/users/7/orders

One answer from two services:

  curl -i http://{edge}/start/7

Or ask as a service does; the limit `demo` allows 5 hits in any minute:

  curl -i http://{http_host}/v1/check -d \\
    '{BODY}'
  curl -s http://{admin_host}/metrics

{rollout}{hint} Your own API: `tollgate serve --config FILE`; `tollgate check FILE` says
what is wrong with a file. Ctrl-C drains and ends.
",
        version = env!("CARGO_PKG_VERSION"),
    )
}

const BODY: &str = r#"{"subject":{"limit":{"name":"demo","values":{"client":"alice"}}}}"#;

/// A second version to roll out, and to break.
const ROLLOUT: &str = "\
Roll out the second version of a shop: 5%, 25%, 50% and 100% of its requests.

  tollgate canary start shop-2
  while sleep .05; do curl -s http://$(EDGE)/shop; done
  tollgate canary status --watch

Break that version: it gets no more requests within seconds, and whoever asks
for it all the same is answered at once (503), until it is well again. The
answer from two services goes on, and says which part is missing.

  curl http://$(EDGE)/next/break
  curl -i http://$(EDGE)/next
  curl -i http://$(EDGE)/start/7
  curl http://$(EDGE)/next/heal

";

/// The hint for a node that the command line can reach.
const CLI_HINT: &str = "\
`tollgate dashboard`, `top`, `tail`, `status` and `explain` look into this
node.";

/// The hint without an admin socket; usually another node of this user has it.
const NO_SOCKET_HINT: &str = "\
`tollgate status` and the like ask another node, or none: this one has no admin
socket.";

/// An address that a client on this machine can use: a wildcard is listened on, not called.
fn reachable(address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        format!("localhost:{}", address.port())
    } else {
        address.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: &str = "http://127.0.0.1:65535/dashboard/#link=0123456789abcdef0123456789abcdef";

    /// Keys as long as real ones.
    fn keys() -> DemoKeys {
        let key = format!("tg_{}_{}", "a".repeat(10), "b".repeat(49));
        DemoKeys { free: key.clone(), pro: key.clone(), partner: key }
    }

    #[test]
    fn what_is_printed_fits_a_terminal() {
        let address: SocketAddr = "127.0.0.1:65535".parse().unwrap();
        let addresses = Addresses {
            decide: Some(address.to_string()),
            http: Some(address),
            admin: address,
            edge: vec![address],
            has_admin_socket: true,
        };
        for has_admin_socket in [true, false] {
            let text = text(&Addresses { has_admin_socket, ..addresses.clone() }, &keys(), LINK);
            let wide: Vec<_> = text.lines().filter(|line| line.chars().count() > 80).collect();
            assert_eq!(wide, [""; 0]);
            assert_eq!(text.contains("look into this\nnode."), has_admin_socket, "{text}");
        }
    }

    #[test]
    fn examples_use_reachable_addresses() {
        let addresses = Addresses {
            decide: Some("[::]:8081".to_owned()),
            http: "[::]:8080".parse().ok(),
            admin: "127.0.0.1:6070".parse().unwrap(),
            edge: vec!["[::]:8000".parse().unwrap()],
            has_admin_socket: true,
        };
        let text = text(&addresses, &keys(), LINK);
        let curls: Vec<_> = text.lines().filter(|line| line.starts_with("  curl ")).collect();
        assert_eq!(curls.len(), 12);
        assert!(curls[0].ends_with("http://localhost:8000/api/v2/users/7/orders"));
        assert!(curls[6].ends_with("http://localhost:8080/v1/check -d \\"));
        assert!(curls[7].ends_with("http://127.0.0.1:6070/metrics"));
    }
}
