//! The log events of this crate.

pub(crate) use tollgate_runtime::events::LISTENING;
pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Cluster {
        /// No member with a replica of a group sent the counters that a query needs. Action: Check
        /// the members in `tollgate cluster status`.
        pub(crate) GROUP_NOT_READ = WARN "group_not_read" [error],
        /// The kernel's boot ID is unreadable, so with `durability: os` the node discards its
        /// counters after a crash. Action: Make `/proc/sys/kernel/random/boot_id` readable; under
        /// systemd, remove `ProcSubset=pid`.
        pub(crate) BOOT_ID_UNKNOWN = WARN "boot_id_unknown" [],
        /// The node reaches a quorum of its cluster again.
        pub(crate) CLUSTER_MAJORITY_BACK = INFO "cluster_majority_back" [],
        /// The node has reached no quorum for 2 s. Limits follow their `on_unavailable`. Action:
        /// Start or reconnect the missing members. If they are lost permanently, use
        /// `--recover-from`.
        pub(crate) CLUSTER_MAJORITY_LOST = WARN "cluster_majority_lost" [],
        /// The cluster's thread had panicked; logged at shutdown. Action: Report a bug with the
        /// panic message.
        pub(crate) CLUSTER_PANICKED = ERROR "cluster_panicked" [],
        /// The starting node is not a cluster member yet. The message has the cause.
        pub(crate) CLUSTER_WAITING = INFO "cluster_waiting" [],
        /// This node became the leader of a Raft group.
        pub(crate) LEADER_ELECTED = INFO "leader_elected" [group, term],
        /// The TLS handshake with a peer failed. Action: Set `cluster.tls` on all members or none.
        /// Each certificate needs the same CA and the host of the member's address.
        pub(crate) PEER_HANDSHAKE_FAILED = WARN "peer_handshake_failed" [address, number, error],
        /// Certificate reloading for peers has stopped. The current certificate stays in use.
        /// Action: Restart the node before the certificate expires.
        pub(crate) TLS_NOT_RENEWED = ERROR "tls_not_renewed" [listener, error],
    }
}
