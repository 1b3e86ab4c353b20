//! The keys of `context_extensions` with which an edge describes a request and itself.
//!
//! Only the ext_authz peer can set them, never the request. Edges and nodes of different versions
//! meet, so a node treats a missing key as an ability that the edge lacks.

pub use tollgate_auth::EDGE_KEY;

/// The context key for [`tollgate_edge::Route::hash`].
pub const ROUTE_HASH_KEY: &str = "tollgate.route_hash";

/// The context key for the edge's [`tollgate_config::RoutesVersion::id`], in decimal.
pub const ROUTES_VERSION_KEY: &str = "tollgate.routes_version";

/// The context key for the route's [`basic`](tollgate_config::RouteDigests::basic) digest.
pub const ROUTE_DIGEST_KEY: &str = "tollgate.route_digest";

/// The context key for the comma-separated identity fields that a proxy needs; each is returned in
/// `dynamic_metadata`. A field whose name has a comma gets a key of its own, `tollgate.identity:NAME`.
pub const IDENTITY_KEY: &str = "tollgate.identity";

/// The context key for the decision's ID, in the form of [`tollgate_nodes::tag_codec`].
pub const DECISION_KEY: &str = "tollgate.decision";

/// The context key for the bill that the edge voids unless it gets a decision, in that form too.
pub const BILL_KEY: &str = "tollgate.bill";

/// Present if the edge can queue the request. The delay is returned as [`DELAY_METADATA`].
pub const MAY_WAIT_KEY: &str = "tollgate.may_wait";

/// The milliseconds for which a standalone edge lets the request wait for slots.
pub const SLOT_WAIT_KEY: &str = "tollgate.slot_wait_ms";

/// The timeout of a call that has no deadline, in milliseconds. It bounds only the wait for slots.
pub const TIMEOUT_KEY: &str = "tollgate.timeout_ms";

/// Present if the proxy redeems [`RECEIPT_METADATA`] for a request that reaches no upstream.
pub const REFUNDS_KEY: &str = "tollgate.refunds";

/// Present if the edge logs how the limits applied, which is returned as [`LIMITS_METADATA`].
pub const LOGS_LIMITS_KEY: &str = "tollgate.logs_limits";

/// The key in `dynamic_metadata` for the delay of a queued request, in microseconds.
pub const DELAY_METADATA: &str = "delay_us";

/// The key in `dynamic_metadata` for the values, conditions and costs of a request's limits.
pub const LIMITS_METADATA: &str = "limits";

/// The key in `dynamic_metadata` for the [`Ticket`](crate::holds::Ticket) of a request's holds.
pub const HOLD_METADATA: &str = "hold";

/// The key in `dynamic_metadata` for the response of a route with `show_quotas`.
pub const QUOTAS_METADATA: &str = "quotas";

/// The key in `dynamic_metadata` for the text with which an edge has a request checked again. It
/// can contain the request's opaque token.
pub const PROOF_METADATA: &str = "proof";

/// The key in `dynamic_metadata` for the receipt of a request's billed hits.
pub const RECEIPT_METADATA: &str = "receipt";

/// The context key in which a standalone edge names the trusted proxy that sent it a request.
pub const TRUSTED_PEER_KEY: &str = "tollgate.trusted_peer";
