//! The raw `agent` section.

use super::bounded::{DAY, Millis, SECOND};
use super::{OFF, RawForwardAuth, RawUpstreamTls};
use crate::macros::section;

section! {
    /// Settings of the sidecar, `tollgate agent`.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawAgent {
        /// gRPC listeners of the nodes, as `HOST:PORT`. An agent needs at least one. Default: none.
        /// Range: at most {ENDPOINTS_MAX} entries.
        ///
        /// An entry can contain `${env:NAME}` and `${file:PATH}`.
        ///
        /// The agent uses one of the nearest nodes at a time. It switches if that node drains, does
        /// not respond or has lost its cluster.
        pub(crate) nodes: Vec<String>,
        /// TLS to the nodes. `{}` verifies them with the system's CAs. Default: none.
        ///
        /// Without this section, `cluster.secret` encrypts the calls. A file with neither must write a
        /// node on another machine as `http://HOST:PORT`, which asks for plaintext.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "RawUpstreamTls"))]
        pub(crate) tls: Option<RawUpstreamTls>,
        /// Admin token with the permission `agent`, as `${file:PATH}` or `${env:NAME}`. Default:
        /// none.
        ///
        /// Without it, `listeners.grpc.permissions` on the nodes must include `agent`.
        pub(crate) token: String,
        /// Loopback address and port on which the agent serves the rate-limit service, `ext_authz`,
        /// `ext_proc` and the decision API over gRPC. Default: `127.0.0.1:8081`.
        pub(crate) address: String = "127.0.0.1:8081".to_owned(),
        /// Path of a Unix socket (mode 0660) that replaces `address`, relative to this file.
        /// Default: none. Range: at most {SOCKET_PATH_BYTES_MAX} bytes.
        pub(crate) socket: String,
        /// The agent's HTTP listener, for the JSON API and forward auth.
        pub(crate) http: RawAgentHttp,
        /// The agent's admin listener, for probes, metrics and status.
        ///
        /// It rejects commands about counters, API keys and the cluster. Run those against a node.
        pub(crate) admin: RawAgentAdmin,
        /// Lets the agent's callers lease parts of its leases. Default: false.
        pub(crate) grant_leases: bool,
        /// Time for which the agent accepts cached API keys without contact to a node. 0s disables
        /// the limit. Default: 2s.
        ///
        /// After that time, requests with API keys get 503. So do all other requests that
        /// `authorization.max_staleness` describes, but only after 10s unless you set this key. On an
        /// agent, this key replaces that one.
        pub(crate) max_staleness: Millis<0, DAY, { 2 * SECOND }>,
    }
}

section! {
    /// The agent's HTTP listener.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawAgentHttp {
        /// Loopback address and port. `off` disables the listener. Default: `off`.
        // A sidecar shares its ports with a service, which may use any default.
        pub(crate) address: String = OFF.to_owned(),
        /// Authorization over HTTP for nginx, Traefik, Caddy, HAProxy and Envoy.
        pub(crate) forward_auth: RawForwardAuth,
    }
}

section! {
    /// The agent's admin listener.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawAgentAdmin {
        /// IP address and port. Default: `127.0.0.1:6070`.
        pub(crate) address: String = "127.0.0.1:6070".to_owned(),
    }
}
