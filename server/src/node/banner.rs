//! What the demo tells its user: a banner that fits one screen, and a longer tour at `/tour`.

use std::net::SocketAddr;

use super::sockets::Addresses;
use crate::demo::DemoKeys;

/// The dashboard link, three requests and where to read on.
pub(super) fn text(addresses: &Addresses, keys: &DemoKeys, link: &str) -> String {
    let edge = addresses.edge.first().copied().map(reachable).unwrap_or_default();
    let DemoKeys { free, pro, .. } = keys;
    let version = env!("CARGO_PKG_VERSION");
    format!(
        r"The Tollgate {version} demo is running. Press Ctrl-C to stop.

Dashboard (one-time link; opening it starts sample traffic):
  {link}

Try these requests in another terminal:
  # Without an API key: 401
  curl -i http://{edge}/api/v2/users/7/orders

  # With a key that allows 5 requests per minute: 200, and 429 for the sixth
  curl -i http://{edge}/api/v2/users/7/orders -H \
    x-api-key:{free}

  # With a key of the pro tier, which allows 50 per minute: 200
  curl -i http://{edge}/api/v2/users/7/orders -H \
    x-api-key:{pro}

More to try (JWTs, aggregation, the decision API, a canary rollout):
  curl http://{edge}/tour

To protect your own API, run `tollgate init` and read
docs/start/protect-an-api.md.
"
    )
}

/// The tour. Any client of the edge can read it, so it has no key and no dashboard link.
pub(super) fn tour(addresses: &Addresses) -> String {
    let Addresses { decide, http, admin, edge, has_admin_socket } = addresses;
    let edge = edge.first().copied().map(reachable).unwrap_or_default();
    // Without the socket, these commands would reach another node.
    let commands = match has_admin_socket {
        true => format!(include_str!("../demo/tour_commands.txt"), edge = edge),
        false => NO_SOCKET_HINT.to_owned(),
    };
    format!(
        include_str!("../demo/tour.txt"),
        edge = edge,
        grpc = decide.as_deref().unwrap_or_default(),
        http = http.map(reachable).unwrap_or_default(),
        admin = reachable(*admin),
        commands = commands,
    )
}

const NO_SOCKET_HINT: &str = "\
This demo has no admin socket, so `tollgate` commands cannot reach it. To try a
canary rollout, set TOLLGATE_ADMIN_SOCKET to an unused path in both terminals
and restart the demo.
";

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

    /// The banner and the tour, with keys as long as real ones.
    fn texts(address: &str, has_admin_socket: bool) -> String {
        let key = format!("tg_{}_{}", "a".repeat(10), "b".repeat(49));
        let keys = DemoKeys { free: key.clone(), pro: key.clone(), partner: key };
        let (decide, admin) = (Some(address.to_owned()), address.parse().unwrap());
        let addresses =
            Addresses { decide, http: Some(admin), admin, edge: vec![admin], has_admin_socket };
        [text(&addresses, &keys, LINK), tour(&addresses)].concat()
    }

    #[test]
    fn what_is_printed_fits_a_terminal() {
        for has_admin_socket in [true, false] {
            let text = texts("127.0.0.1:65535", has_admin_socket);
            let wide: Vec<_> = text.lines().filter(|line| line.chars().count() > 80).collect();
            assert_eq!(wide, [""; 0]);
            assert_eq!(text.contains("\n  tollgate "), has_admin_socket, "{text}");
        }
    }

    #[test]
    fn examples_use_reachable_addresses() {
        let text = texts("[::]:8000", true);
        assert_eq!(text.matches("curl ").count(), text.matches("http://localhost:8000/").count());
    }
}
