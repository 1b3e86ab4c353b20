//! Raises the file descriptor limit and divides it among all that spends descriptors.
//!
//! If callers took them all, file reads, Raft and probes would fail, and the node would be restarted
//! for being busy. So what the node needs itself is set aside first. Each listener and the edge's
//! upstream connections get a part of the rest, and never open more.

use tollgate_runtime::files;

use crate::events::{self, log};

/// The most connections of the decide listener: proxies open a handful each.
const DECIDE_MAX: usize = 10_000;

/// The most connections of the edge.
const EDGE_MAX: usize = 100_000;

/// The most connections of each of the others.
const HTTP_MAX: usize = 1_000;

/// Descriptors of a runtime: its poll, its wake-up and what signals need.
const FDS_PER_RUNTIME: usize = 8;

/// The process's memory for each connection of the edge. A client can make one take about 48 KiB that
/// no pool counts, and the connections together get less than half.
const EDGE_CONNECTION_BYTES: usize = 128 << 10;

/// Descriptors of everything else: standard streams, listeners, the admin socket's own bound of
/// connections, watches, the data directory, and files that are being read.
const FDS_RESERVED: usize = 112;

/// Descriptors of the calls to issuers, session services, webhooks and nodes, and of health checks.
const FDS_OF_CALLS: usize = 64;

/// Descriptors of a member: the bound of its peer port, and its own connections to its peers.
const FDS_OF_PEERS: usize = 128 + 32;

/// An extra 1/N of a listener's connections may be closing for newcomers.
const CLOSING_DIVISOR: usize = 16;

/// The least that a listener is given, however few there are.
const SHARE_MIN: usize = 4;

/// Fewer connections than this deserve a warning. The common limit of 1,024 files gives more.
const USABLE_MIN: usize = 100;

/// What spends a process's descriptors, besides the admin listener.
#[derive(Clone, Copy, Debug)]
pub(super) struct FdUsers {
    pub(super) runtimes: usize,
    pub(super) has_decide: bool,
    pub(super) has_http: bool,
    pub(super) has_edge: bool,
    pub(super) has_peers: bool,
    /// The memory that the process may use.
    pub(super) memory_bytes: usize,
}

/// Connections that each listener may have open; none where there is no such listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FdShares {
    pub(super) decide: usize,
    pub(super) http: usize,
    pub(super) admin: usize,
    pub(super) edge: usize,
    /// The edge's connections to its upstreams.
    pub(super) upstream: usize,
}

impl FdShares {
    /// Raises the soft limit to the hard one, and shares it.
    pub(super) fn allocate(users: FdUsers) -> Self {
        let files = files::raise();
        let shares = Self::divide(files, users);
        let Self { decide, http, admin, edge, upstream } = shares;
        let ample = Self::divide(usize::MAX, users);
        if shares == (Self { upstream, ..ample }) {
            log!(
                events::FILES_SHARED,
                files,
                decide,
                http,
                admin,
                edge,
                upstream,
                "set the listeners' connection limits"
            );
        } else if shares.is_too_small() {
            log!(
                events::FILES_SCARCE,
                files,
                decide,
                http,
                admin,
                edge,
                upstream,
                "the open file limit is too low: the listeners accept very few connections; raise \
                 `ulimit -Hn`, or `LimitNOFILE` under systemd"
            );
        } else {
            log!(
                events::FILES_SCARCE.minor(),
                files,
                decide,
                http,
                admin,
                edge,
                upstream,
                "the open file limit caps the number of connections; raise `ulimit -Hn` to allow \
                 more"
            );
        }
        shares
    }

    /// Whether the main listener would turn away ordinary traffic.
    fn is_too_small(self) -> bool {
        self.decide.max(self.edge) < USABLE_MIN
    }

    /// Of the descriptors that the node does not need itself, admin and http get a tenth each, and
    /// decide eight, or two beside an edge. The edge gets all that is left: four ninths for its
    /// clients, and the rest for its upstreams, of whose connections some are idle.
    fn divide(files: usize, users: FdUsers) -> Self {
        let spare = files.saturating_sub(users.reserved());
        let usable = spare - spare / (CLOSING_DIVISOR + 1);
        let share = |tenths: usize, max: usize| (usable / 10 * tenths).clamp(SHARE_MIN, max);
        let decide_tenths = if users.has_edge { 2 } else { 8 };
        let decide = if users.has_decide { share(decide_tenths, DECIDE_MAX) } else { 0 };
        let http = if users.has_http { share(1, HTTP_MAX) } else { 0 };
        let admin = share(1, HTTP_MAX);
        if !users.has_edge {
            return Self { decide, http, admin, edge: 0, upstream: 0 };
        }
        let left = usable.saturating_sub(decide + http + admin);
        let edge_max = EDGE_MAX.min(users.memory_bytes / EDGE_CONNECTION_BYTES);
        let edge = (left / 9 * 4).min(edge_max).max(SHARE_MIN);
        let upstream = left.saturating_sub(edge).clamp(2 * SHARE_MIN, 4 * EDGE_MAX);
        Self { decide, http, admin, edge, upstream }
    }
}

impl FdUsers {
    /// The descriptors that no caller can take.
    const fn reserved(self) -> usize {
        let peers = if self.has_peers { FDS_OF_PEERS } else { 0 };
        FDS_RESERVED + FDS_OF_CALLS + peers + self.runtimes * FDS_PER_RUNTIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: FdUsers = FdUsers {
        runtimes: 9,
        has_decide: true,
        has_http: true,
        has_edge: true,
        has_peers: true,
        memory_bytes: 16 << 30,
    };
    const CALLERS: FdUsers = FdUsers { has_edge: false, ..ALL };
    const EDGE: FdUsers = FdUsers { has_decide: false, has_http: false, has_peers: false, ..ALL };

    #[test]
    fn ample_descriptors_give_maximum_shares() {
        let plenty = FdShares { decide: 10_000, http: 1_000, admin: 1_000, edge: 0, upstream: 0 };
        assert_eq!(FdShares::divide(usize::MAX, CALLERS), plenty);
        let with_edge = FdShares { edge: 100_000, upstream: 400_000, ..plenty };
        assert_eq!(FdShares::divide(1 << 20, ALL), with_edge);
        assert_eq!(FdShares::divide(1 << 20, EDGE), FdShares { decide: 0, http: 0, ..with_edge });
    }

    #[test]
    fn little_memory_bounds_the_edges_connections() {
        assert_eq!(
            FdShares::divide(1 << 20, FdUsers { memory_bytes: 512 << 20, ..EDGE }).edge,
            4_096
        );
    }

    #[test]
    fn only_unusable_limits_are_too_small() {
        for users in [CALLERS, ALL, EDGE] {
            assert!(FdShares::divide(200, users).is_too_small());
            assert!(!FdShares::divide(1_024, users).is_too_small());
        }
    }

    #[test]
    fn shares_leave_the_node_its_own() {
        for (files, runtimes) in [(512, 4), (1_024, 5), (1_024, 36), (4_096, 8), (65_536, 68)] {
            for users in [CALLERS, ALL, EDGE].map(|users| FdUsers { runtimes, ..users }) {
                let shares = FdShares::divide(files, users);
                let FdShares { decide, http, admin, edge, upstream } = shares;
                let accepted = decide + http + admin + edge;
                let spent = accepted + accepted / CLOSING_DIVISOR + upstream;
                assert!(spent + users.reserved() <= files, "{files}: {shares:?}");
                assert!(admin >= SHARE_MIN && upstream >= edge);
            }
        }
    }
}
