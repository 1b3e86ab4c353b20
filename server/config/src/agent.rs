//! The settings of a sidecar, and the configuration that its process runs by.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tollgate_admin_api::role::Permission;
use tollgate_edge::Service;

use crate::{BearerToken, Config, Listeners, Node};

/// The settings of `tollgate agent`.
#[derive(Clone, Debug)]
pub struct Agent {
    /// The nodes' decide listeners; without endpoints if the file is not for an agent.
    pub nodes: Arc<Service>,
    /// The token for the nodes, or why it could not be read, which matters only to an agent.
    pub token: Result<Option<BearerToken>, String>,
    /// The decide listener's address.
    pub address: SocketAddr,
    /// A Unix socket that is served instead.
    pub socket: Option<PathBuf>,
    /// The listener for the JSON API and forward auth.
    pub(crate) http: AgentHttp,
    /// The address for probes and metrics.
    pub admin: SocketAddr,
    /// Whether its callers may lease.
    pub grants_leases: bool,
    /// How long cached API keys count without contact to a node; `None` for ever.
    pub staleness_max: Option<Duration>,
    /// The same for revocations, blocks and clients, which every other request depends on.
    pub outage_max: Option<Duration>,
}

/// An agent's HTTP listener. The fields are those of [`Listeners`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AgentHttp {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) authorizing_proxies: Vec<IpNet>,
    pub(crate) passes_reserved_headers: bool,
    pub(crate) certificate_header: Option<Box<str>>,
}

impl PartialEq for Agent {
    fn eq(&self, other: &Self) -> bool {
        self.nodes.endpoints == other.nodes.endpoints
            && self.nodes.tls.is_some() == other.nodes.tls.is_some()
            && self.token == other.token
            && self.http == other.http
            && (self.address, &self.socket, self.admin)
                == (other.address, &other.socket, other.admin)
            && (self.grants_leases, self.staleness_max, self.outage_max)
                == (other.grants_leases, other.staleness_max, other.outage_max)
    }
}

impl Config {
    /// The configuration of an agent's process: this one's rules, with the agent's listeners, one
    /// worker unless more are set, and neither a cluster nor stored state.
    pub fn for_agent(&self) -> Self {
        let agent = &self.agent;
        let listeners = Listeners {
            decide: Some(agent.address),
            decide_socket: agent.socket.clone(),
            decide_permissions: agent
                .grants_leases
                .then_some(Permission::Lease)
                .into_iter()
                .collect(),
            http: agent.http.address,
            authorizing_proxies: agent.http.authorizing_proxies.clone(),
            passes_reserved_headers: agent.http.passes_reserved_headers,
            certificate_header: agent.http.certificate_header.clone(),
            admin: agent.admin,
            ..Self::empty().listeners
        };
        let workers = self.node.workers.or(Some(NonZeroUsize::MIN));
        let node = Node { workers, data: None, ..self.node.clone() };
        Self { node, listeners, cluster: None, ..self.clone() }
    }
}
