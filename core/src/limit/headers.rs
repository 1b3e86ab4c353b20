//! Names of the rate-limit response headers, shared by the code that adds them and by CORS.

/// The limit, as in early IETF drafts.
pub const LIMIT: &str = "RateLimit-Limit";
/// The remaining hits.
pub const REMAINING: &str = "RateLimit-Remaining";
/// When the limit resets.
pub const RESET: &str = "RateLimit-Reset";
/// The limit, as most client libraries read it.
pub const X_LIMIT: &str = "X-RateLimit-Limit";
/// The remaining hits.
pub const X_REMAINING: &str = "X-RateLimit-Remaining";
/// When the limit resets.
pub const X_RESET: &str = "X-RateLimit-Reset";
/// All limits (draft-ietf-httpapi-ratelimit-headers-11).
pub const POLICY: &str = "RateLimit-Policy";
/// The remaining quota of each policy.
pub const RATE_LIMIT: &str = "RateLimit";
/// Marks a request that passed uncounted.
pub const DEGRADED: &str = "X-RateLimit-Degraded";
/// When to retry.
pub const RETRY_AFTER: &str = "Retry-After";
/// `false` stops the automatic retries of common SDKs, which ignore a long `Retry-After`.
pub const SHOULD_RETRY: &str = "x-should-retry";

/// Every rate-limit header.
pub const ALL: [&str; 11] = [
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
    SHOULD_RETRY,
];

/// Whether the header is a list, to which each hop adds its own limits.
pub fn is_list(name: &str) -> bool {
    name.eq_ignore_ascii_case(RATE_LIMIT) || name.eq_ignore_ascii_case(POLICY)
}
