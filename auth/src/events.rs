//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Authorization {
        /// A key of a JWKS is unusable and ignored. The other keys stay in use.
        pub(crate) AUTH_KEY_LEFT_OUT = INFO "auth_key_left_out" [provider, kid, reason],
        /// A provider's JWKS was loaded or has changed.
        pub(crate) AUTH_KEYS_CHANGED = INFO "auth_keys_changed" [provider, usable, left_out],
        /// A JWKS fetch succeeded after failures.
        pub(crate) AUTH_KEYS_FETCHED_AGAIN = INFO "auth_keys_fetched_again" [provider, failures],
        /// A JWKS fetch failed. The last valid keys stay in use for `keys.max_staleness`. Action:
        /// Check the issuer and the provider's `keys.url`, `keys.ca` and `keys.private_networks`.
        pub(crate) AUTH_KEYS_NOT_FETCHED = WARN "auth_keys_not_fetched"
            [provider, error, failures, retry_in_ms],
        /// A fetched JWKS has no usable key, so all JWTs of the provider are rejected. Action:
        /// Check the issuer's keys, `keys.url` and the event `auth_key_left_out`.
        pub(crate) AUTH_KEYS_WITHDRAWN = WARN "auth_keys_withdrawn" [provider, left_out],
        /// No key of a fetched JWKS fits the provider's `algorithms`, so all its JWTs are rejected.
        /// Action: List the issuer's algorithm in `algorithms`, or check `keys.url`.
        pub(crate) AUTH_KEYS_MISMATCHED = WARN "auth_keys_mismatched" [provider, reason],
        /// A call of an `introspection` or `http` provider failed. Repeats are logged ever more
        /// rarely. Action: Check the issuer or service, and the provider's `url`, `client` and `ca`.
        pub(crate) INTROSPECTION_FAILED = WARN "introspection_failed" [provider, error, failures],
        /// The calls for the opaque tokens of open requests wait too long for their turn. Action:
        /// Check the issuer's response time, and raise the provider's `max_requests`.
        pub(crate) INTROSPECTION_BEHIND = WARN "introspection_behind" [provider, calls],
        /// A 2xx answer of an `http` provider's service set more than 16 cookies or 16 KiB, or a
        /// cookie that is not UTF-8, so the client got none. Logged once per provider. Action: Keep
        /// sessions in the service's store, so that the cookie only names one.
        pub(crate) SERVICE_COOKIE_DROPPED = WARN "service_cookie_dropped" [provider],
        /// An identity header was omitted because its value exceeds 4096 bytes. Logged once per
        /// route, header and configuration. Action: Shorten the claim, or set `forward: true` and
        /// read the JWT in the upstream.
        pub(crate) IDENTITY_HEADER_TOO_LONG = WARN "identity_header_too_long"
            [header, bytes, bytes_max],
    }
}
