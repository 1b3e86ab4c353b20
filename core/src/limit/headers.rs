//! Names of the rate-limit response headers, shared by the code that adds them and by CORS.

/// The limit, as in early IETF drafts.
pub const LIMIT: &str = "RateLimit-Limit";
/// What remains of it.
pub const REMAINING: &str = "RateLimit-Remaining";
/// When it resets.
pub const RESET: &str = "RateLimit-Reset";
/// The limit, as most client libraries read it.
pub const X_LIMIT: &str = "X-RateLimit-Limit";
/// What remains of it.
pub const X_REMAINING: &str = "X-RateLimit-Remaining";
/// When it resets.
pub const X_RESET: &str = "X-RateLimit-Reset";
/// All limits (draft-ietf-httpapi-ratelimit-headers-11).
pub const POLICY: &str = "RateLimit-Policy";
/// What is left of them.
pub const RATE_LIMIT: &str = "RateLimit";
/// Marks a request that passed uncounted.
pub const DEGRADED: &str = "X-RateLimit-Degraded";
/// When to retry.
pub const RETRY_AFTER: &str = "Retry-After";

/// All of them.
pub const ALL: [&str; 10] = [
    LIMIT,
    REMAINING,
    RESET,
    X_LIMIT,
    X_REMAINING,
    X_RESET,
    POLICY,
    RATE_LIMIT,
    DEGRADED,
    RETRY_AFTER,
];
