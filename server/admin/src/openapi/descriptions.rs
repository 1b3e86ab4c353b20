//! The longer texts of the document, in Markdown.

/// Rules for all operations of the decision API.
pub(super) const DECISIONS: &str = "The decision API, on the `http` listener. Unknown fields, \
    duplicate fields and bodies larger than `bounds.max_message_size` return `bad_request`. \
    Without an `idempotency_key`, retry only errors that executed nothing. The errors that may \
    have changed counters are `internal`, `timed_out`, and `ledger_full` in a domain without \
    `atomic`.";

/// Rules for all operations of the admin API.
pub(super) const ADMIN: &str = "The admin API, on the `admin` listener and the admin socket. \
    Every path under `/v1/` requires a role: without credentials it returns 401, even if the path \
    does not exist. Each completed write is logged as an audit event. A dry run requires the same \
    role as the write. Response fields may be added, but are never renamed.";

/// Details that do not fit an operation's summary, by operation ID.
pub(super) const OPERATIONS: &[(&str, &str)] = &[
    (
        "authorize",
        "Requires the permission `authorize`. Every verdict is a 200, so a 401 is about the \
         caller's own token, and never about the request's credential.",
    ),
    (
        "check",
        "A denial returns 429, with the decision in the body. While the cluster is \
         unavailable, the `on_unavailable` setting of the limits determines the response. \
         Limits that the request defines (`inline`) and all operations other than checks return an error in that case.",
    ),
    (
        "checkBatch",
        "Returns 200 regardless of the verdicts. Each result is either a decision or an error.",
    ),
    ("peek", "Returns 200 whether the request would be allowed or denied."),
    (
        "reserve",
        "Held hits are not used, but other requests cannot use them. They do not refill or \
         reset with a window, and used plus held hits never exceed the limit. A reservation \
         holds hits on all of its limits or on none, in every domain. An exceeded limit that \
         does not deny (shadow or quota mode) holds nothing and does not bound the commit.\n\n\
         A request that is denied only because of held hits is not counted and starts no \
         penalty. Its retry time is when the limit has room or enough reservations expire, and \
         a commit may free hits sooner. With more than eight reservations on a counter, it may \
         be the last expiry.\n\n\
         Callers without a valid token, client certificate or Unix socket connection are \
         bounded per IP address (for IPv6, per /64). On each node, one address may use \
         `counter_store.anonymous_reservations_percent` of `counter_store.max_reservations`. \
         A reservation counts as `ceil(descriptors / 4) * ceil(hold_for_seconds / 600)` \
         reservations.\n\n\
         A single node loses its reservations on restart. In a cluster, a reservation without \
         an `idempotency_key` is released immediately if its call times out or is cancelled.",
    ),
    (
        "extend",
        "The call never shortens a reservation, and is safe to retry. The reservation's ID is the \
         only credential needed. In a cluster, any node accepts the extension.\n\n\
         The bounds on anonymous callers apply as they do to a new reservation. A reservation \
         that was made at another node, or with credentials, counts as if it had the most \
         descriptors that a request may have.",
    ),
    (
        "commit",
        "The hits count in the window of the commit, against the limits as they are configured \
         then. A limit that was removed applies as it did at the reservation. Hits that do not fit \
         are recorded as debt. With `overdraft: false`, they are returned as `uncharged` instead, \
         and during a penalty a commit uses at most the held hits. A concurrency limit frees its \
         slots and is not charged.\n\n\
         A commit counts once, also after the reservation has expired. On a metered or credit \
         limit, a repeat within a day returns `repeated: true`.\n\n\
         The reservation's ID is the only credential needed. In a cluster, any node accepts the \
         commit.",
    ),
    (
        "cancel",
        "The reservation's ID is the only credential needed. In a cluster, any node accepts the \
         cancellation.",
    ),
    ("refund", "Each refund is logged as an audit event."),
    ("reset", "Reserved hits stay reserved. Each reset is logged as an audit event."),
    (
        "healthcheck",
        "Compatible with envoyproxy/ratelimit. Returns 500 while the node is draining or after \
         it was removed from its cluster. It also returns 500 without a configuration, if the \
         node's health settings require one.",
    ),
    ("livez", "The result does not depend on the configuration or the cluster."),
    (
        "readyz",
        "Returns 503 while the node is starting, is draining, has no valid configuration, or \
         was removed from its cluster.",
    ),
    (
        "stats",
        "Returns `name: value` lines about the process, the counter store, the configuration and \
         connections, followed by the counters that are sent to statsd.",
    ),
    (
        "rlconfig",
        "Returns one line per limit, in the format of envoyproxy/ratelimit. Leading lines that \
         start with `#` report the errors of a rejected configuration or a disconnected xDS \
         server.",
    ),
];

/// The details of an operation, or nothing.
pub(super) fn of(id: &str) -> String {
    OPERATIONS.iter().find(|(other, _)| *other == id).map_or("", |(_, text)| text).to_owned()
}
