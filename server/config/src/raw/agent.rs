//! The raw `agent` section.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RawUpstreamTls;
use crate::quantity::HumanDuration;

/// Settings of `tollgate agent`, a sidecar. It ignores `listeners` and `cluster`, and nodes ignore
/// this section, so both can read one file.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawAgent {
    /// The nodes' decide listeners, as `HOST:PORT`. The agent uses one at a time. Default: none.
    pub(crate) nodes: Vec<String>,
    /// TLS towards the nodes. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawUpstreamTls"))]
    pub(crate) tls: Option<RawUpstreamTls>,
    /// A token with the permission `agent`, as `${file:PATH}` or `${env:NAME}`. Only an agent reads
    /// it. Default: empty, the nodes' `listeners.decide.permissions` must include `agent`.
    pub(crate) token: String,
    /// The loopback address on which it serves RLS, ext_authz and the native API, over gRPC.
    /// Default: `127.0.0.1:8081`.
    pub(crate) address: String,
    /// A Unix socket that is served instead of the address, as `listeners.decide.socket`. Default:
    /// empty.
    pub(crate) socket: String,
    /// Its admin listener, for probes and metrics.
    pub(crate) admin: RawAgentAdmin,
    /// Whether its callers may lease parts of its leases. Default: false.
    pub(crate) grant_leases: bool,
    /// How long it accepts cached API keys without contact to a node; it takes the place of
    /// `authorization.max_staleness`. 0s: for ever. Default: 2s. Range: 0s to 1d.
    pub(crate) max_staleness: HumanDuration,
}

/// An agent's admin listener.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawAgentAdmin {
    /// An IP address and a port. Default: `127.0.0.1:6070`.
    pub(crate) address: String,
}

impl Default for RawAgent {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            tls: None,
            token: String::new(),
            address: "127.0.0.1:8081".to_owned(),
            socket: String::new(),
            admin: RawAgentAdmin::default(),
            grant_leases: false,
            max_staleness: HumanDuration(Duration::from_secs(2)),
        }
    }
}

impl Default for RawAgentAdmin {
    fn default() -> Self {
        Self { address: "127.0.0.1:6070".to_owned() }
    }
}
