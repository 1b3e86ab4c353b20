//! The raw `node` section.

use serde::Deserialize;

use super::bounded::{DAY, Integer, MINUTE, Millis, SECOND};

/// Process settings.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawNode {
    /// Number of threads that serve requests. 0 starts one per core. Default: 0.
    ///
    /// A cluster member with one or two runs its Raft groups on the first. With more, it starts as
    /// many again for its groups, at most one per group.
    pub(crate) workers: Integer<0, 1_024>,
    /// Time for which the node keeps serving after SIGTERM while its health checks fail, so that
    /// load balancers can remove it. Default: 5s.
    ///
    /// See `docs/operations/install.md#shutdown`.
    pub(crate) shutdown_delay: Millis<0, { 10 * MINUTE }, { 5 * SECOND }>,
    /// Time for which the requests, streams and WebSockets of the edge and of ext_proc may finish
    /// after `shutdown_delay` or a hot restart. Default: 10s.
    pub(crate) drain_timeout: Millis<0, DAY, { 10 * SECOND }>,
    /// Directory in which a single node stores API keys, clients and counters, relative to this
    /// file, or `off` to keep nothing. Default: a directory for this file in the platform's state
    /// directory.
    ///
    /// See `docs/operations/data.md`. Cluster members must use `cluster.data_dir` instead. A
    /// standalone edge has no default, and keeps its ACME certificate there if the directory exists.
    pub(crate) data_dir: String,
    /// Whether a single node or a cluster refuses to start empty even without the mark of an
    /// earlier start. Default: false.
    ///
    /// Set it after the first start where no mark can be kept. See
    /// `docs/operations/data.md#a-missing-directory`.
    pub(crate) require_data: bool,
}
