//! Validates `agent`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tollgate_edge::{Protocol, Service};

use super::endpoints::Endpoints;
use super::listeners::{
    certificate_header, listener_address, networks, refuse_overlap, socket_path,
};
use super::node_links::{self, Credentials};
use super::secret::{check_reference, resolve_token};
use super::upstreams::upstream_tls;
use super::{Field, Inputs};
use crate::agent::AgentHttp;
use crate::raw::{self, RawAgent};
use crate::{Agent, Component};

/// Long enough for an election or a node's restart, which must not fail all requests.
const OUTAGE_DEFAULT: Duration = Duration::from_secs(10);

/// How long a call waits on a fast network: longer than a node waits for its cluster. An attempt
/// gets half of its upstream's timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_250);

pub(super) fn validate(root: &Field<'_>, raw: &RawAgent, inputs: &mut Inputs) -> Agent {
    let section = root.key("agent");
    let nodes = nodes(&section, raw, inputs);
    let address =
        loopback_address(&section, &raw.address, "use `127.0.0.1:8081`, or `agent.socket`");
    let admin = listener_address(&section.key("admin"), &raw.admin.address);
    let http = agent_http(&section.key("http"), raw);
    for (name, taken) in [("grpc", address.filter(|_| raw.socket.is_empty())), ("admin", admin)] {
        if let Some((http, taken)) = http.address.zip(taken) {
            refuse_overlap(&section.key("http"), http, name, taken);
        }
    }
    let token = Some(&*raw.token).filter(|token| !token.is_empty());
    if let Some(Err(message)) = token.map(check_reference) {
        section.key("token").error(message);
    }
    let field = section.key("max_staleness");
    let staleness_max = field.duration(raw.max_staleness);
    let outage_max = if field.is_written() { staleness_max } else { OUTAGE_DEFAULT };
    // The stand-in for an invalid address is never used: the issue is recorded.
    let unused = SocketAddr::from(([127, 0, 0, 1], 0));
    Agent {
        nodes: Arc::new(nodes),
        token: token.map(|token| resolve_token(&section, token, &inputs.base_dir)).transpose(),
        address: address.unwrap_or(unused),
        socket: socket_path(&section, &raw.socket, &inputs.base_dir),
        http,
        admin: admin.unwrap_or(unused),
        grants_leases: raw.grant_leases,
        staleness_max: (!staleness_max.is_zero()).then_some(staleness_max),
        outage_max: (!outage_max.is_zero()).then_some(outage_max),
    }
}

fn nodes(section: &Field<'_>, raw: &RawAgent, inputs: &mut Inputs) -> Service {
    let list = section.key("nodes");
    let endpoints = if raw.nodes.is_empty() {
        Endpoints { addresses: Vec::new(), tls: raw.tls.clone(), asks_for_plaintext: false }
    } else {
        Endpoints::new(&list, &raw.nodes, raw.tls.as_ref(), Component::Agent, inputs)
    };
    let mut nodes = Service::new("nodes", endpoints.addresses.clone());
    nodes.protocol = Protocol::Http2;
    nodes.response_timeout = 2 * ATTEMPT_TIMEOUT;
    if let Some(tls) = &endpoints.tls {
        nodes.tls = upstream_tls(&section.key("tls"), tls, Protocol::Http2, inputs);
    } else {
        let secret_tls = inputs.secret_tls.as_ref();
        let credentials = Credentials { secret_tls, has_token: !raw.token.is_empty() };
        nodes.tls = node_links::default_tls(&list, &endpoints, &credentials, "agent.tls");
    }
    nodes
}

fn agent_http(section: &Field<'_>, raw: &RawAgent) -> AgentHttp {
    let address = Some(&*raw.http.address).filter(|text| *text != raw::OFF);
    let forward_auth = &raw.http.forward_auth;
    AgentHttp {
        address: address.and_then(|text| loopback_address(section, text, "use `127.0.0.1:8080`")),
        authorizing_proxies: networks(
            &section.key("forward_auth").key("proxies"),
            &forward_auth.proxies,
        ),
        passes_reserved_headers: forward_auth.reserved_headers == raw::RawReservedHeaders::Allow,
        certificate_header: certificate_header(section, forward_auth),
    }
}

fn loopback_address(listener: &Field<'_>, text: &str, help: &str) -> Option<SocketAddr> {
    let address = listener_address(listener, text);
    if address.is_some_and(|address| !address.ip().to_canonical().is_loopback()) {
        let message = format!(
            "an agent does not authenticate callers, so its address must be a loopback address, \
             found `{text}`"
        );
        listener.key("address").error_with_help(message, Some(help));
    }
    address
}
