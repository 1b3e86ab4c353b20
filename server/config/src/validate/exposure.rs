//! Decides which machines reach the gRPC and HTTP listeners.
//!
//! Their callers can spend any client's quota. So other machines reach them only if the file says
//! who may call, and a file that seems to expect other machines without saying so is refused.

use std::net::SocketAddr;

use tollgate_auth::parse_network;
use tollgate_listen::tls::Tls;

use super::Field;
use crate::Listeners;
use crate::exposure::{GRPC_PORT, HTTP_PORT, is_local, is_loopback, is_loopback_network};
use crate::raw::{OFF, RawClientAuth, RawConfig, RawListeners, RawTls};
use crate::report::excerpt;

/// What the file says about the gRPC or the HTTP listener.
struct DecisionListener<'a> {
    name: &'static str,
    default_port: u16,
    address: &'a str,
    /// Each member's name and own address, which may be empty.
    members: Vec<(&'a str, &'a str)>,
    has_socket: bool,
    anonymous: Option<bool>,
    allow_from: &'a [String],
    tls: &'a RawTls,
    /// Why other machines seem to call it.
    remote_callers: Option<&'static str>,
}

/// Fills in the default addresses, and refuses a listener whose callers the file leaves open.
pub(super) fn validate(root: &Field<'_>, raw: &mut RawConfig) {
    raw.listeners.grpc.address = DecisionListener::grpc(raw).validate(root, raw);
    raw.listeners.http.address = DecisionListener::http(raw).validate(root, raw);
}

/// Refuses an empty `allow_from` on a listener that other machines reach. Removing the last entry
/// must not open what the list has guarded.
pub(super) fn refuse_empty_allow_lists(root: &Field<'_>, raw: &RawListeners) {
    let check = |listener: Field<'_>, address: &str, networks: &[String]| {
        let field = listener.key("allow_from");
        if networks.is_empty() && field.is_written() && is_beyond_loopback(address) {
            field.reject_if_decoded(
                "an empty `allow_from` would allow all addresses",
                "list the allowed networks; to allow all, write `[0.0.0.0/0, \"::/0\"]`",
            );
        }
    };
    let section = root.key("listeners");
    check(section.key("grpc"), &raw.grpc.address, &raw.grpc.allow_from);
    check(section.key("http"), &raw.http.address, &raw.http.allow_from);
    check(section.key("admin"), &raw.admin.address, &raw.admin.allow_from);
    check(section.key("edge"), &raw.edge.address, &raw.edge.allow_from);
    let edge = section.key("edge");
    for (field, other) in edge.key("additional_addresses").items(&raw.edge.additional_addresses) {
        if let Some(networks) = &other.allow_from {
            check(field, &other.address, networks);
        }
    }
}

/// Refuses a decision listener that accepts the certificates of the edge's customers.
pub(super) fn refuse_shared_ca(root: &Field<'_>, listeners: &Listeners) {
    let check = |name: &str, tls: Option<&Tls>, is_anonymous: bool| {
        let Some(callers) = tls.and_then(|tls| tls.clients.as_ref()) else { return };
        if is_anonymous || !callers.names.is_empty() {
            return;
        }
        let mut customers =
            listeners.edges().filter_map(|(_, it)| it.tls.as_ref()?.clients.as_ref());
        if customers.any(|customers| customers.ca == callers.ca) {
            root.key("listeners").key(name).key("tls").key("client_ca").reject(
                format!(
                    "the `{name}` listener has the edge's `client_ca`, so the edge's clients could \
                     spend any client's quota"
                ),
                "use another CA, or list your own services, as in `client_sans: [envoy.internal]`; \
                 to admit every certificate of this CA, write `client_auth: require` here and \
                 `anonymous: true` on the listener",
            );
        }
    };
    check("grpc", listeners.decide_tls.as_ref(), listeners.decide_anonymous);
    check("http", listeners.http_tls.as_ref(), listeners.http_anonymous);
}

impl<'a> DecisionListener<'a> {
    fn grpc(raw: &'a RawConfig) -> Self {
        let own = &raw.listeners.grpc;
        let members = &raw.cluster.members;
        let spans_machines = members.values().any(|member| !is_local(&member.address));
        let remote_callers = if has_remote_network(&own.lease_from) {
            Some("`lease_from` lists other machines")
        } else if spans_machines && !raw.agent.nodes.is_empty() {
            Some("agents call the cluster's members")
        } else if spans_machines && has_edge_address(raw) {
            Some("standalone edges with this file call the cluster's members")
        } else {
            None
        };
        Self {
            name: "grpc",
            default_port: GRPC_PORT,
            address: &own.address,
            members: members.iter().map(|(name, it)| (&**name, &*it.listeners.grpc)).collect(),
            has_socket: !own.socket.is_empty(),
            anonymous: own.anonymous,
            allow_from: &own.allow_from,
            tls: &own.tls,
            remote_callers,
        }
    }

    fn http(raw: &'a RawConfig) -> Self {
        let own = &raw.listeners.http;
        let members = &raw.cluster.members;
        Self {
            name: "http",
            default_port: HTTP_PORT,
            address: &own.address,
            members: members.iter().map(|(name, it)| (&**name, &*it.listeners.http)).collect(),
            has_socket: false,
            anonymous: own.anonymous,
            allow_from: &own.allow_from,
            tls: &own.tls,
            remote_callers: has_remote_network(&own.forward_auth.proxies)
                .then_some("`forward_auth.proxies` lists other machines"),
        }
    }

    /// Returns the listener's address, as written or by default.
    fn validate(&self, root: &Field<'_>, raw: &RawConfig) -> String {
        let section = root.key("listeners");
        let listener = section.key(self.name);
        let is_decoded = !["address", "anonymous", "allow_from", "tls"]
            .iter()
            .any(|key| listener.key(key).is_reported());
        if is_decoded && !self.has_socket && !self.restricts_callers() {
            if self.anonymous.is_none() {
                self.refuse_open_address(&listener);
            }
            if self.uses_default_address(raw) {
                self.refuse_missing_address(&listener);
            }
        }
        let members = &raw.cluster.members;
        let has_edge =
            has_edge_address(raw) || members.values().any(|it| !it.listeners.edge.is_empty());
        if !self.address.is_empty() {
            self.address.to_owned()
        } else if self.restricts_callers() {
            format!("[::]:{}", self.default_port)
        } else if has_edge && !listener.is_written() {
            OFF.to_owned()
        } else {
            format!("127.0.0.1:{}", self.default_port)
        }
    }

    fn restricts_callers(&self) -> bool {
        !self.allow_from.is_empty()
            || !self.tls.serves_anonymous(self.anonymous)
            || self.tls.client_auth == RawClientAuth::Require
    }

    /// Whether some node has no address for this listener in the file.
    fn uses_default_address(&self, raw: &RawConfig) -> bool {
        let has_unlisted = self.members.is_empty() || !raw.cluster.auto_join.address.is_empty();
        let has_member_without = self.members.iter().any(|(_, address)| address.is_empty());
        self.address.is_empty() && (has_unlisted || has_member_without)
    }

    /// Refuses the first address beyond loopback. One line settles all of them.
    fn refuse_open_address(&self, listener: &Field<'_>) {
        let name = self.name;
        let refuse = |field: Field<'_>, address: &str| {
            field.reject(
                format!(
                    "anyone who reaches the `{name}` listener at `{}` could spend any client's \
                     quota, and the file does not say who may call",
                    excerpt(address)
                ),
                format!(
                    "under `listeners.{name}`, add `allow_from: [10.0.0.0/8]` to serve your \
                     callers' networks, `anonymous: false` once your callers have tokens, or \
                     `anonymous: true` to serve everybody"
                ),
            );
        };
        if is_beyond_loopback(self.address) {
            refuse(listener.key("address"), self.address);
        } else if let Some((member, address)) =
            self.members.iter().find(|(_, address)| is_beyond_loopback(address))
        {
            let cluster = listener.section("cluster");
            refuse(cluster.key("members").key(member).key("listeners").key(name), address);
        }
    }

    /// The default address would shut those callers out, and Envoy then forwards without limits.
    fn refuse_missing_address(&self, listener: &Field<'_>) {
        let name = self.name;
        let port = self.default_port;
        let (reason, for_others) = match (self.anonymous, self.remote_callers) {
            (Some(true), _) => (
                "`anonymous: true` does not say which machines may call",
                format!("`address: \":{port}\"` to serve everybody"),
            ),
            (_, Some(reason)) => (
                reason,
                "`allow_from: [10.0.0.0/8]` to serve your callers' networks, `anonymous: false` \
                 once your callers have tokens"
                    .to_owned(),
            ),
            (_, None) => return,
        };
        listener.key("address").reject(
            format!("the `{name}` listener has no address, but {reason}"),
            format!(
                "under `listeners.{name}`, add {for_others}, `address: \"127.0.0.1:{port}\"` to \
                 serve only this machine, or `address: \"off\"`"
            ),
        );
    }
}

pub(super) fn has_edge_address(raw: &RawConfig) -> bool {
    let address = &raw.listeners.edge.address;
    !address.is_empty() && address != OFF
}

/// An invalid address is reported where it is parsed.
fn is_beyond_loopback(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| !is_loopback(address))
}

fn has_remote_network(networks: &[String]) -> bool {
    networks.iter().filter_map(|text| parse_network(text)).any(|it| !is_loopback_network(&it))
}

#[cfg(test)]
#[path = "exposure_tests.rs"]
mod tests;
