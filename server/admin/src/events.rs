//! The log events of this crate.

pub(crate) use tollgate_runtime::events::{
    ACCEPT_FAILED, CONNECTION_REFUSED, CORE_PANICKED, DRAIN_CUT_OFF,
};
pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Administration {
        /// A backup ended early, and its caller got no usable file. Action: Fix the `error`, and
        /// repeat the backup.
        pub(crate) BACKUP_FAILED = WARN "backup_failed" [error],
        /// The node sent a complete backup.
        pub(crate) BACKUP_SENT = INFO "backup_sent" [bytes],
        /// The admin socket stopped accepting connections. Action: Restart the node. Until then,
        /// use `--endpoint`.
        pub(crate) ADMIN_SOCKET_FAILED = ERROR "admin_socket_failed" [error],
        /// The admin listener closed a connection whose certificate expired, is no longer trusted
        /// or lost its role.
        pub(crate) OPERATOR_DISCONNECTED = INFO "operator_disconnected" [peer, reason],
        /// An admin token was not created or revoked, because of a file error or missing
        /// randomness. Action: Make `listeners.admin.tokens_file` writable, then repeat the
        /// command.
        pub(crate) TOKEN_NOT_CHANGED = ERROR "token_not_changed" [error],
    }
}
