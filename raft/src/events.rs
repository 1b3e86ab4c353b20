//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Cluster {
        /// A Raft log entry cannot be decoded and has no effect. Action: Compare the members'
        /// versions in `tollgate cluster status`, and report a bug.
        pub(crate) BATCH_UNREADABLE = ERROR "batch_unreadable" [error],
        /// The node waits for the members in `missing` before it bootstraps or joins a cluster.
        pub(crate) CLUSTER_AWAITED = INFO "cluster_awaited" [missing],
        /// The members bootstrapped a new cluster.
        pub(crate) CLUSTER_BOOTSTRAPPED = INFO "cluster_bootstrapped" [cluster],
        /// The node joined a running cluster.
        pub(crate) CLUSTER_JOINED = INFO "cluster_joined" [cluster],
        /// The node found a running cluster and waits for a quorum to admit it.
        pub(crate) CLUSTER_JOINING = INFO "cluster_joining" [cluster, told_by],
        /// The restored data lacks something, or may be stale. Action: Compare the balances with your
        /// payments, and repeat recent revocations.
        pub(crate) RESTORED_WITH_LOSS = WARN "restored_with_loss" [loss],
        /// A restored cluster keeps the groups of its backup, because a counter's new group is
        /// unknown. Action: To get more groups, purge that counter, and restore a new backup.
        pub(crate) GROUPS_NOT_DIVIDED = WARN "groups_not_divided" [stored, wanted],
        /// An unlisted member has finished its requests, and exits once its replicas have moved.
        pub(crate) HANDING_OVER = INFO "handing_over" [],
        /// A member has no replica left, and was removed as requested. It can be stopped.
        pub(crate) MEMBER_LEFT = INFO "member_left" [name],
        /// The node deleted its replica of a group, which has moved to another member.
        pub(crate) REPLICA_DELETED = INFO "replica_deleted" [group],
        /// The node cannot start or delete a replica, so a move waits. Action: Fix the `error`,
        /// usually by freeing space in the data directory.
        pub(crate) REPLICA_NOT_CHANGED = WARN "replica_not_changed" [error],
        /// A move of a replica made no progress. The cluster tries other members, and this one
        /// later. Action: Check the log, disk and network of the member `to`.
        pub(crate) MOVE_STALLED = WARN "move_stalled" [group, to],
        /// A group's replicas are on the members in `to`.
        pub(crate) REPLICAS_MOVED = INFO "replicas_moved" [group, to],
        /// A group's replicas began to move.
        pub(crate) REPLICAS_MOVING = INFO "replicas_moving" [group, from, to],
        /// The cluster adopted the `counter_store` on which its members agree.
        pub(crate) STORE_RESIZED = INFO "store_resized" [counters],
        /// The cluster's tasks did not end in time at shutdown. Action: None.
        pub(crate) CLUSTER_NOT_STOPPED = WARN "cluster_not_stopped" [],
        /// The node restored the data in `--recover-from`. Action: Start the
        /// other members with empty data directories. Omit the flag at the next start.
        pub(crate) CLUSTER_RECOVERED = WARN "cluster_recovered" [cluster, from],
        /// The node cannot bootstrap or join its cluster, for example because another process has
        /// its name. Action: Fix the `reason`, usually in the section `cluster`, and start the node
        /// again.
        pub(crate) CLUSTER_REFUSED = ERROR "cluster_refused" [reason],
        /// A member stopped although the cluster needed fewer members first. Action: If the cluster
        /// has lost its quorum, start the stopped members again.
        pub(crate) CLUSTER_NOT_SHRUNK = WARN "cluster_not_shrunk" [],
        /// The node was removed or replaced. It counts nothing and accepts no API keys or admin
        /// tokens. Action: To restore it, run `tollgate cluster add NAME` on a member, then restart
        /// it.
        pub(crate) CLUSTER_REMOVED_THIS_NODE = ERROR "cluster_removed_this_node" [],
        /// The node resumed its membership from its data directory.
        pub(crate) CLUSTER_RESUMED = INFO "cluster_resumed" [cluster],
        /// The node has stored cluster data and waits for the members in `missing`.
        pub(crate) CLUSTER_RESUMING = INFO "cluster_resuming" [missing],
        /// The data directory was open to all users, so the node restricted it. `chmod 750` reopens
        /// it to its group.
        pub(crate) DATA_FOLDER_CLOSED = INFO "data_folder_closed" [folder],
        /// Other users can read or change the data directory. Action: Run `chmod 700` on the
        /// directory.
        pub(crate) DATA_FOLDER_OPEN = WARN "data_folder_open" [folder],
        /// The data directory lacks entries that this node had acknowledged. The node rejoins as a
        /// new member. Action: Never start a node from a copy of its directory. Restore backups
        /// with `--recover-from`.
        pub(crate) DATA_IS_AN_OLD_COPY = ERROR "data_is_an_old_copy"
            [group, last, had, term, had_term, told_by],
        /// The node did not record a clean shutdown. Action: Check the disk. The next start
        /// recovers as after a crash.
        pub(crate) DATA_NOT_CLOSED = WARN "data_not_closed" [error],
        /// The node cannot move the logs of its earlier runs from `previous` to `lost`. Action: Check
        /// the disk.
        pub(crate) DATA_NOT_MOVED = WARN "data_not_moved" [error],
        /// The node cannot resume from its data directory and starts as a new member. The level is
        /// `info` with `durability: memory`. Action: None at the first start. Otherwise check
        /// `why`.
        pub(crate) DATA_NOT_RESUMED = WARN | INFO "data_not_resumed" [why],
        /// Writes to a Raft log succeed again.
        pub(crate) DISK_RECOVERED = INFO "disk_recovered" [group],
        /// All members support a higher feature level, and the cluster now uses it. Older versions
        /// can no longer join.
        pub(crate) FEATURE_LEVEL_RAISED = INFO "feature_level_raised" [level],
        /// A task that submits decisions to the cluster ended unexpectedly. Action: Restart the
        /// node and report a bug.
        pub(crate) GATEWAY_ENDED = ERROR "gateway_ended" [error],
        /// A Raft group failed to initialize. Action: Check `error` and `tollgate cluster status`,
        /// then restart the node.
        pub(crate) GROUP_NOT_STARTED = ERROR "group_not_started" [group, error],
        /// The Raft groups did not stop in time. Action: None. If it recurs, check the disk's
        /// latency.
        pub(crate) GROUPS_NOT_STOPPED = WARN "groups_not_stopped" [],
        /// A Raft group does not serve, because most of its replicas are damaged or missing. Action:
        /// Restore a backup, or run `tollgate salvage` on the stopped members' directories.
        pub(crate) GROUP_LOST = ERROR "group_lost" [group],
        /// The node has a Raft group's best log, but cannot continue from it. It retries. Action:
        /// If this repeats, check `error`.
        pub(crate) GROUP_NOT_RECOVERED = WARN "group_not_recovered" [group, error],
        /// A Raft group had lost its majority, and continues from this node's log. Action: None if
        /// `is_complete`. Otherwise repeat the last second's top-ups with their IDs.
        pub(crate) GROUP_RECOVERED = WARN "group_recovered" [group, is_complete],
        /// The node found records of an earlier cluster, such as API keys, in its data directory.
        pub(crate) INHERITED_STATE_FOUND = INFO "inherited_state_found" [origin, last, records],
        /// The stored records are damaged. The node takes them from the other members. Action: Check
        /// the disk.
        pub(crate) INHERITED_STATE_UNREADABLE = ERROR "inherited_state_unreadable" [error],
        /// The node did not transfer all of its leaderships in time. Action: None. The other
        /// members hold a leader election.
        pub(crate) LEADERSHIP_NOT_TRANSFERRED = WARN "leadership_not_transferred" [],
        /// This node handed a group to a better leader. `reason` is `DiskFault`, `Unreachable`,
        /// `CutLink` or `Preference`.
        pub(crate) LEADERSHIP_TRANSFERRED = INFO "leadership_transferred" [group, to, reason],
        /// Another program deleted or overwrote a Raft log or snapshot. The node replaces it.
        /// Action: Exclude the data directory from log rotation and cleanup jobs. To restore a copy,
        /// stop the node first.
        pub(crate) DATA_FILE_LOST = WARN "data_file_lost" [file],
        /// Syncing a Raft log to disk failed. The node retries, and acknowledges no writes in this
        /// group meanwhile. Action: Repair the disk.
        pub(crate) LOG_NOT_SYNCED = ERROR "log_not_synced" [group, error],
        /// Writing a Raft log failed. The node retries, and acknowledges no writes in this group
        /// meanwhile. Action: Free or repair the disk.
        pub(crate) LOG_NOT_WRITTEN = ERROR "log_not_written" [group, error],
        /// The member passes its readiness checks again.
        pub(crate) MEMBER_READY = INFO "member_ready" [],
        /// The leader removed a member that had joined by `cluster.auto_join` and no longer responds,
        /// or cannot write.
        pub(crate) MEMBER_REMOVED = INFO "member_removed" [name, silent_seconds],
        /// The leader admitted a restarted node in place of its previous process, or an invited
        /// node.
        pub(crate) MEMBER_REPLACED = INFO "member_replaced" [name, id, instead_of],
        /// The member cannot keep up with a leader that other members have, or is fenced, and fails
        /// its readiness checks. Action: Follow the advice in `reason`.
        pub(crate) MEMBER_UNREADY = WARN "member_unready" [reason],
        /// The leader committed a change of the membership.
        pub(crate) MEMBERS_CHANGED = INFO "members_changed" [change],
        /// A step of a group's membership change failed. The leader retries.
        pub(crate) MEMBERS_NOT_CHANGED = DEBUG "members_not_changed" [group, error],
        /// The node's cluster no longer exists or has replaced it. The node joins or bootstraps
        /// again. Action: None if `tollgate cluster status` soon lists it as a member.
        pub(crate) MEMBERSHIP_GIVEN_UP = WARN "membership_given_up" [cluster],
        /// The node failed to discard its obsolete membership. Action: Check `error` and the data
        /// directory, then restart the node.
        pub(crate) MEMBERSHIP_NOT_GIVEN_UP = ERROR "membership_not_given_up" [error],
        /// A peer rejected this node's `cluster.secret`. Action: Set the same `cluster.secret` on
        /// all members.
        pub(crate) OWN_SECRET_REFUSED = WARN "own_secret_refused" [name],
        /// The node now reaches a peer at another address. `tollgate status` warns while that is
        /// not the address in `cluster.members`.
        pub(crate) PEER_ADDRESS_CHANGED = INFO "peer_address_changed" [name, from, to],
        /// A peer that was unreachable or rejected this node responds again.
        pub(crate) PEER_ANSWERS = INFO "peer_answers" [name],
        /// Another process uses this node's name, a peer expects another member at this address, or
        /// a node that wants to join has another cluster's data. Action: Follow the message.
        pub(crate) PEER_COMPLAINS = WARN "peer_complains" [],
        /// The listener for peers rejected a connection because it already has 128. Action:
        /// Restrict `cluster.listen` to members with a firewall.
        pub(crate) PEER_CONNECTION_REFUSED = WARN "peer_connection_refused" [number],
        /// The listener for peers failed. Action: Restart the node.
        pub(crate) PEER_LISTENER_ENDED = ERROR "peer_listener_ended" [error],
        /// A peer sent a malformed replication message. Action: Compare the members' versions in
        /// `tollgate cluster status`, and report a bug.
        pub(crate) PEER_MESSAGE_REFUSED = WARN "peer_message_refused" [malformed, group],
        /// This node rejected a call from a removed or replaced member. Action: Stop that process,
        /// or run `tollgate cluster add NAME` and restart it.
        pub(crate) PEER_NOT_A_MEMBER = WARN "peer_not_a_member" [id, number],
        /// Accepting a connection from a peer failed. Action: Check `error`. If file descriptors
        /// ran out, raise `ulimit -Hn`.
        pub(crate) PEER_NOT_ACCEPTED = WARN "peer_not_accepted" [error],
        /// A peer connected with a different `cluster.secret`, or with the handshake of 0.1.4 after
        /// the cluster's upgrade. Action: If it belongs to this cluster, give it the same secret and
        /// version as the other members.
        pub(crate) PEER_SECRET_REFUSED = WARN "peer_secret_refused" [source, number],
        /// A connection to `cluster.listen` did not prove `cluster.secret` in time and was
        /// closed.
        pub(crate) PEER_STRANGER_CLOSED = INFO "peer_stranger_closed" [number],
        /// A member runs a version below feature level 21, or its `cluster.max_feature_level` is that
        /// low. It gets no entries, and counts as down. Action: Upgrade it, and remove that setting.
        pub(crate) PEER_TOO_OLD = WARN "peer_too_old" [name],
        /// A peer did not respond to ten attempts in a row. If it has never responded, the level is
        /// `info`, and a warning follows after 300 attempts. Action: Check that it runs and is
        /// reachable at its address in `cluster.members`.
        pub(crate) PEER_UNANSWERED = WARN | INFO "peer_unanswered" [name],
        /// Writing a Raft snapshot failed. A running node retries. Action: Check the free space and
        /// permissions of the data directory.
        pub(crate) SNAPSHOT_NOT_WRITTEN = ERROR | WARN "snapshot_not_written" [error],
        /// A large snapshot is transferred at the priority of requests, and may delay them. Action:
        /// Allow the system call `setpriority`.
        pub(crate) SNAPSHOT_PRIORITY_UNCHANGED = WARN "snapshot_priority_unchanged" [error],
        /// All nodes were down, and the cluster's time advanced by `seconds` according to a
        /// quorum's wall clocks. Action: If `seconds` does not match the outage, correct the
        /// machines' clocks.
        pub(crate) TIME_JUMPED = WARN "time_jumped" [seconds],
    }
}
