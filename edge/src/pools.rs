//! The resources that all callers of an edge share.

use tollgate_runtime::share::Pool;

/// Requests that limits hold back at once, for each core. Further ones are denied as if no limit
/// queued.
const WAITING_MAX: usize = 4_096;

/// Responses that are compressed at once, for each core. Further ones pass uncompressed.
const ENCODERS_MAX: usize = 256;

/// An encoder holds less than 1 MiB, for as long as its client takes to read. All of them may take
/// half as much as the buffers.
const BUFFER_BYTES_PER_ENCODER: usize = 2 << 20;

/// The numbers from which an edge's pools follow.
#[derive(Clone, Copy, Debug)]
pub struct EdgeCapacity {
    /// The edge's cores.
    pub cores: usize,
    /// The connections that a proxy in front of it gets.
    pub proxy_connections: usize,
    /// The descriptors for its connections to upstreams; more than `proxy_connections`.
    pub upstream_connections: usize,
}

/// The pools of one edge. A clone is another handle to the same.
#[derive(Clone, Debug)]
pub struct EdgePools {
    /// Bytes of HTTP/2 streams, and of bodies that are buffered or wait for their reader.
    pub(crate) buffers: Pool,
    /// Requests that occupy a connection, because their client or their upstream speaks HTTP/1.
    pub(crate) requests: Pool,
    /// Open connections to upstreams. Each counts for the caller whose request has opened it.
    pub(crate) upstream_connections: Pool,
    /// The most idle connections to upstreams that one core keeps.
    pub(crate) idle_max: usize,
    /// Requests that limits hold back.
    pub(crate) waiting: Pool,
    pub(crate) encoders: Pool,
}

impl EdgePools {
    /// Divides an edge's capacity. `buffers` counts bytes, and may have other users.
    pub fn new(buffers: Pool, capacity: EdgeCapacity) -> Self {
        let EdgeCapacity { cores, proxy_connections, upstream_connections } = capacity;
        let cores = cores.max(1);
        // One client of a proxy gets only a share of these, and so cannot keep all of the proxy's
        // connections busy.
        let requests = proxy_connections;
        // Idle connections have descriptors of their own, so that no core waits for another one to
        // close some. The rest is for HTTP/2.
        let idle = upstream_connections.saturating_sub(requests) / 4 * 3;
        let encoders = (ENCODERS_MAX * cores).min(buffers.capacity() / BUFFER_BYTES_PER_ENCODER);
        Self {
            buffers,
            requests: Pool::new(requests),
            upstream_connections: Pool::new(upstream_connections),
            idle_max: (idle / cores).max(1),
            waiting: Pool::new(WAITING_MAX * cores),
            encoders: Pool::new(encoders),
        }
    }
}

/// Ample pools for one core, for an edge that has no listener.
impl Default for EdgePools {
    fn default() -> Self {
        let capacity =
            EdgeCapacity { cores: 1, proxy_connections: 100_000, upstream_connections: 200_000 };
        Self::new(Pool::new(1 << 30), capacity)
    }
}
