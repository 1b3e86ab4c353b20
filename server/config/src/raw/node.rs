//! The raw `node` section.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::quantity::HumanDuration;

/// Process settings.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawNode {
    /// Number of threads that serve requests. 0 starts one per core. Default: 0. Range: 0 to 1024.
    ///
    /// A cluster member starts as many again for its Raft groups, at most one per group.
    #[cfg_attr(test, schemars(range(min = super::WORKERS.min, max = super::WORKERS.max)))]
    pub(crate) workers: u64,
    /// Time for which the node keeps serving after SIGTERM while its health checks fail, so that
    /// load balancers can remove it. Default: 5s. Range: 0s to 10m.
    ///
    /// See `docs/operations.md#shutdown`.
    pub(crate) shutdown_delay: HumanDuration,
    /// Time for which the edge's requests, streams and WebSockets may finish after `shutdown_delay`
    /// or a hot restart. Default: 10s. Range: 0s to 1d.
    pub(crate) drain_timeout: HumanDuration,
    /// Directory in which a single node stores API keys, clients and counters, relative to this
    /// file. Default: none.
    ///
    /// Without it, they are lost when the node stops. Cluster members must use `cluster.data_dir`
    /// instead. A standalone edge keeps its ACME certificate there, if the directory exists.
    pub(crate) data_dir: String,
    /// Whether a single node or a cluster refuses to start empty. Default: false.
    ///
    /// Set it after the first start, so that lost or unmounted volumes do not pass for a new
    /// installation. A restore still works, and an empty member still joins its cluster.
    pub(crate) require_data: bool,
}

impl Default for RawNode {
    fn default() -> Self {
        Self {
            workers: 0,
            shutdown_delay: HumanDuration(Duration::from_secs(5)),
            drain_timeout: HumanDuration(Duration::from_secs(10)),
            data_dir: String::new(),
            require_data: false,
        }
    }
}
