//! The error codes of the admin API.

use tollgate_core::declare_errors;
pub(crate) use tollgate_service::codes::{NOT_FOUND, REMOVED};

declare_errors! {
    /// The admin API's own errors.
    pub list ALL {
        /// A parameter or the body is invalid.
        BAD_REQUEST = 400 "bad_request",
        /// The credential is missing, invalid or expired.
        UNAUTHENTICATED = 401 "unauthenticated",
        /// The caller lacks the required role or permission, or the listener rejects the request's
        /// host or origin.
        PERMISSION_DENIED = 403 "permission_denied",
        /// The process is an agent, which has no counters, API keys or cluster. Call a node.
        AGENT = 404 "agent",
        /// No client of this name has a record. See `tollgate clients list`.
        NO_CLIENT = 404 "no_client",
        /// The node is a single node, not a cluster member.
        NO_CLUSTER = 404 "no_cluster",
        /// The counter does not exist. It may have expired or been reset.
        NO_COUNTER = 404 "no_counter",
        /// No API key has this ID.
        NO_KEY = 404 "no_key",
        /// No block has this ID, target or reason. See `tollgate blocks list`.
        NO_BLOCK = 404 "no_block",
        /// No revocation has this ID. See `tollgate revocations list`.
        NO_REVOCATION = 404 "no_revocation",
        /// The configuration has no rollout with this name.
        NO_ROLLOUT = 404 "no_rollout",
        /// No admin token has this ID.
        NO_TOKEN = 404 "no_token",
        /// No open reservation has this ID.
        UNKNOWN_RESERVATION = 404 "unknown_reservation",
        /// The idempotency key was used to create or rotate an API key with other parameters.
        IDEMPOTENCY_CONFLICT = 409 "idempotency_conflict",
        /// An earlier call with this idempotency key succeeded, but its secret is no longer valid, or
        /// went to another admin credential. The message names the API key.
        ALREADY_ISSUED = 409 "already_issued",
        /// The current state does not allow the change, as when resuming a revoked API key. The
        /// message has the cause.
        CONFLICT = 409 "conflict",
        /// Some totals of the period are no longer kept, so the export would be too low. The message
        /// says what you can export instead.
        INCOMPLETE_EXPORT = 409 "incomplete_export",
        /// The request has too many headers.
        TOO_MANY_HEADERS = 431 "bad_request",
        /// The node failed, for example to write a file. The message has the cause.
        INTERNAL = 500 "internal",
        /// The node cannot write to its data directory. Free or repair the disk.
        DISK_FAULT = 503 "disk_fault",
        /// The cluster did not confirm a change of records or members in time. The change may still
        /// apply.
        NOT_CONFIRMED = 503 "no_leader",
        /// Calls in flight have exhausted their memory budget.
        NO_ROOM = 503 "no_room",
        /// The node stores the maximum number of admin tokens or of revoked admin tokens.
        TOKENS_FULL = 503 "no_room",
        /// The store of API keys, revocations and other records is full. Delete unused ones, for
        /// example with `tollgate keys delete`.
        RECORDS_FULL = 503 "no_room",
        /// The node is still starting. The message has the cause.
        NOT_READY = 503 "not_ready",
        /// The admin token is revoked on this node, but other members may accept it until they
        /// receive the revocation. A single node has not stored the revocation yet.
        NOT_SHARED = 503 "not_shared",
        /// The node cannot check whether the admin token was revoked. Call another member, or use
        /// the admin socket.
        STALE_TOKENS = 503 "stale_tokens",
        /// The node already serves 32 activity streams, its maximum.
        TOO_MANY_STREAMS = 503 "too_many_streams",
    }
}
