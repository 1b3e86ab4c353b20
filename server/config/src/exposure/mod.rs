//! Warnings about valid settings that expose more than the operator may intend.

use std::net::SocketAddr;

use ipnet::IpNet;
use tollgate_listen::tls::ClientAuth;

use super::Listeners;

/// The warning for a node that [serves nobody](Listeners::serves_nobody).
pub const SERVES_NOBODY: &str = "only the admin listener is enabled, so the node serves no \
                                 traffic; enable `listeners.grpc`, `listeners.http` or \
                                 `listeners.edge`";

/// The default ports of the gRPC and HTTP listeners, which are those of envoyproxy/ratelimit.
pub(crate) const GRPC_PORT: u16 = 8081;
pub(crate) const HTTP_PORT: u16 = 8080;

/// Where a warning's remedy is set. A file needs none, because it must say who may call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// In the environment of the process.
    Environment,
    /// The demo has no settings, and only sample clients.
    Demo,
}

impl Listeners {
    /// A warning if the admin listener is exposed without TLS.
    pub fn warning(&self) -> Option<String> {
        let is_open = !is_loopback(self.admin) && self.admin_tls.is_none();
        is_open.then(|| {
            format!(
                "the admin listener ({}) is reachable from other machines without TLS, so admin \
                 tokens are sent in plaintext; set `listeners.admin.tls`, or listen on `127.0.0.1`",
                self.admin
            )
        })
    }

    /// The listeners of a node without a file on which everybody can spend the quota of any client,
    /// each with its warning.
    pub fn open_to_all(&self, remedy: Remedy) -> Vec<(&'static str, String)> {
        let remedy = match remedy {
            Remedy::Environment => {
                "set `TOLLGATE_ALLOW_FROM` to your callers' networks, such as \
                 `10.0.0.0/8,127.0.0.1`"
            }
            Remedy::Demo => {
                "for real clients, replace the demo with the file that `tollgate init` writes"
            }
        };
        let decide = if self.decide_socket.is_some() { None } else { self.decide };
        let all = [
            ("grpc", decide, &self.decide_tls, &self.decide_allow_from),
            ("http", self.http, &self.http_tls, &self.http_allow_from),
        ];
        let mut open = Vec::new();
        for (name, address, tls, allow_from) in all {
            let Some(address) = address.filter(|address| !is_loopback(*address)) else { continue };
            let clients = tls.as_ref().and_then(|tls| tls.clients.as_ref());
            let is_closed = clients.is_some_and(|clients| clients.auth == ClientAuth::Require);
            if !is_closed && allow_from.is_empty() {
                let warning = format!(
                    "anyone who can reach the `{name}` listener ({address}) can use up any \
                     client's quota; {remedy}"
                );
                open.push((name, warning));
            }
        }
        open
    }

    /// Whether only the admin listener is left.
    pub fn serves_nobody(&self) -> bool {
        let decide = self.decide.is_some() || self.decide_socket.is_some();
        !decide && self.http.is_none() && self.edge.is_none()
    }
}

/// Whether `address`, a host and a port, is on this machine.
pub(super) fn is_local(address: &str) -> bool {
    let local = address.parse().ok().map(is_loopback);
    local.unwrap_or_else(|| address.starts_with("localhost:"))
}

/// Whether only this machine reaches it.
pub(super) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Whether it has only addresses of this machine.
pub(super) fn is_loopback_network(network: &IpNet) -> bool {
    [network.network(), network.broadcast()].iter().all(|end| end.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests;
