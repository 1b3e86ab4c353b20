//! Warnings about valid settings that expose more than the operator may intend.

use std::net::SocketAddr;

use ipnet::IpNet;
use tollgate_listen::tls::ClientAuth;

use super::Listeners;

/// The warning for a node that [serves nobody](Listeners::serves_nobody).
pub const SERVES_NOBODY: &str = "only the admin listener is enabled, so the node serves no \
                                 traffic; enable `listeners.grpc`, `listeners.http` or \
                                 `listeners.edge`";

/// Where a warning's remedy is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// In the configuration's file.
    File,
    /// In the environment of the process.
    Environment,
    /// The demo has no settings, and only sample clients.
    Demo,
}

/// A decision listener that other machines can call without credentials.
pub(crate) struct OpenListener<'a> {
    pub(crate) name: &'static str,
    pub(crate) address: SocketAddr,
    allow_from: &'a [IpNet],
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

    /// The listeners on which everybody of a network can spend and block the quota of any client,
    /// each with its warning.
    pub fn open_to_all(&self, remedy: Remedy) -> Vec<(&'static str, String)> {
        let mut open = Vec::new();
        for OpenListener { name, address, allow_from } in self.open_beyond_loopback() {
            if !allow_from.is_empty() {
                continue;
            }
            let remedy = match remedy {
                Remedy::File => format!(
                    "list your callers' networks in `listeners.{name}.allow_from`, such as \
                     `[10.0.0.0/8]`, require tokens with `anonymous: false`, or disable the \
                     listener with `address: off`"
                ),
                Remedy::Environment => "set `TOLLGATE_ALLOW_FROM` to your callers' networks, such \
                                        as `10.0.0.0/8,127.0.0.1`"
                    .to_owned(),
                Remedy::Demo => {
                    "for real clients, replace the demo with the file that `tollgate init` writes"
                        .to_owned()
                }
            };
            open.push((
                name,
                format!(
                    "anyone who can reach the `{name}` listener ({address}) can use up any \
                     client's quota; {remedy}"
                ),
            ));
        }
        open
    }

    pub(crate) fn open_beyond_loopback(&self) -> Vec<OpenListener<'_>> {
        let decide = self.decide.filter(|_| self.decide_anonymous && self.decide_socket.is_none());
        let http = self.http.filter(|_| self.http_anonymous);
        let all = [
            ("grpc", decide, &self.decide_tls, &self.decide_allow_from),
            ("http", http, &self.http_tls, &self.http_allow_from),
        ];
        let mut open = Vec::new();
        for (name, address, tls, allow_from) in all {
            let Some(address) = address.filter(|address| !is_loopback(*address)) else { continue };
            let clients = tls.as_ref().and_then(|tls| tls.clients.as_ref());
            let is_closed = clients.is_some_and(|clients| clients.auth == ClientAuth::Require);
            let is_local = !allow_from.is_empty() && allow_from.iter().all(is_loopback_network);
            if !is_closed && !is_local {
                open.push(OpenListener { name, address, allow_from });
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

fn is_loopback_network(network: &IpNet) -> bool {
    [network.network(), network.broadcast()].iter().all(|end| end.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests;
