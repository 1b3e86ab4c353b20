//! The reasons of denials, except those of `JwtError`, `PathError` and the ledger.

use tollgate_core::declare_errors;

declare_errors! {
    /// All of these reasons.
    pub list ALL {
        /// A value that a rule reads is repeated, or spelled so that upstreams read it differently.
        AMBIGUOUS_VALUE = 400 "ambiguous_value",
        /// The body exceeds the route's `max_body_size`, rules read a body that exceeds Envoy's
        /// `max_request_bytes`, or a proxy's call exceeds `bounds.max_message_size`.
        BODY_TOO_LARGE = 413 "body_too_large",
        /// Rules read a body that is compressed, or has another media type or charset.
        UNSUPPORTED_BODY = 415 "unsupported_body",
        /// The client certificate's name has a control character.
        CERTIFICATE_NAME_CONTROL = 400 "certificate_name_control",
        /// The client certificate's name is too long.
        CERTIFICATE_NAME_TOO_LONG = 400 "certificate_name_too_long",
        /// `Client-Cert` is neither base64 (RFC 9440) nor percent-encoded PEM.
        CERTIFICATE_NOT_BASE64 = 400 "certificate_not_base64",
        /// The header with the client certificate is not UTF-8.
        CERTIFICATE_NOT_UTF8 = 400 "certificate_not_utf8",
        /// `Client-Cert` is not a valid X.509 certificate.
        CERTIFICATE_NOT_X509 = 400 "certificate_not_x509",
        /// The request has `Client-Cert` headers that differ.
        CERTIFICATE_REPEATED = 400 "certificate_repeated",
        /// The header with the client certificate is too long.
        CERTIFICATE_TOO_LONG = 400 "certificate_too_long",
        /// `X-Forwarded-Client-Cert` is malformed.
        CERTIFICATE_XFCC = 400 "certificate_xfcc",
        /// The credential is in the query, which this proxy cannot strip. Send it in a header.
        CREDENTIAL_IN_QUERY = 400 "credential_in_query",
        /// Envoy's check request has a header name with upper-case letters.
        HEADER_NAME = 400 "header_name",
        /// A header in which the proxy describes the request appears twice. Make the proxy
        /// overwrite the client's value.
        HEADER_TWICE = 400 "header_twice",
        /// The request's host is missing or invalid.
        HOST = 400 "host",
        /// A limit's `cost` or `reserve` failed, is not a whole number from 0 to 2^53, or must
        /// keep more than 384 bytes of the request until the response.
        INVALID_COST = 400 "invalid_cost",
        /// A limit counts by an expression that failed, or a rule cannot read the body or one of
        /// its members. See `docs/reference/keys.md#unreadable-bodies`.
        INVALID_VALUE = 400 "invalid_value",
        /// The request lacks a value that a limit with `on_missing: deny` counts by.
        MISSING_VALUE = 400 "missing_value",
        /// `Connection` names an identity header or `X-Forwarded-For`, so the proxy would remove it.
        NAMED_IN_CONNECTION = 400 "named_in_connection",
        /// The proxy sent no `X-Forwarded-Host`, or no `Host` to `/auth/envoy`.
        NO_HOST = 400 "no_host",
        /// The proxy sent no `X-Forwarded-Method`.
        NO_METHOD = 400 "no_method",
        /// The proxy sent no `X-Forwarded-Uri`.
        NO_URI = 400 "no_uri",
        /// The path has segments such as `..` or `//` that the proxy would forward. In Envoy, set
        /// `normalize_path` and `merge_slashes`.
        NOT_CANONICAL = 400 "not_canonical",
        /// An upstream may take the request for another route, whose limits or edits cannot be
        /// added, or for one that does not exist. See `docs/concepts/routes.md#other-spellings`,
        /// and `docs/reference/clients.md#mounts-and-rewrites`.
        AMBIGUOUS_ROUTE = 400 "ambiguous_route",
        /// With `authorization.form_methods`, a form was not read, and its path does not allow the
        /// caller every method.
        UNREAD_FORM = 400 "unread_form",
        /// The client sent an identity header or another reserved header that this proxy cannot
        /// strip. See `listeners.http.forward_auth.reserved_headers`.
        RESERVED_HEADER = 400 "reserved_header",
        /// The request has different credentials where only one is allowed.
        SEVERAL_CREDENTIALS = 400 "several_credentials",
        /// The credential and the parts in an `http` provider's `send` exceed 16 KiB.
        TOO_LONG_FOR_SERVICE = 400 "too_long_for_service",
        /// Envoy's check request is undecodable. With `with_request_body`, set `pack_as_bytes`.
        UNREADABLE_REQUEST = 400 "unreadable",
        /// The credential has a space, a control character or a non-ASCII character. For `Bearer
        /// TOKEN`, the provider's `from` needs `scheme: Bearer`.
        UNREADABLE_CREDENTIAL = 400 "unreadable_credential",
        /// A header in which the proxy describes the request is not UTF-8.
        UNREADABLE_HEADER = 400 "unreadable_header",
        /// The client certificate of an open stream has expired. Connect with a renewed one.
        CERTIFICATE_EXPIRED = 401 "certificate_expired",
        /// The provider that accepted the credential was removed, or no longer trusts its key,
        /// audience, tenant or name. This ends open requests, and denies those that an older file
        /// of a standalone edge or an agent allows.
        REMOVED_PROVIDER = 401 "removed_provider",
        /// The client certificate has no name that matches the provider's `trust`.
        CERTIFICATE_NOT_TRUSTED = 401 "certificate_not_trusted",
        /// The client certificate has no URI, DNS name or subject.
        CERTIFICATE_WITHOUT_NAME = 401 "certificate_without_name",
        /// The API key has expired. `tollgate keys update` changes its expiry.
        EXPIRED_KEY = 401 "expired_key",
        /// The token is an API key, another issuer's JWT, too long, or lacks the provider's
        /// `prefixes`. It was not sent to the issuer or service.
        FOREIGN_TOKEN = 401 "foreign_token",
        /// The issuer says that the token is not active: unknown, expired or revoked. Keycloak also
        /// says so if the token's audience lacks the provider's `client.id`. An open request also
        /// ends with this reason if the service of an `http` provider no longer allows it.
        INACTIVE_TOKEN = 401 "inactive_token",
        /// The issuer says that the token is an ID token, a refresh token or of another type. Send
        /// an access token.
        NOT_ACCESS_TOKEN = 401 "not_access_token",
        /// The introspection response has another `iss` than the provider's `issuer`.
        OTHER_ISSUER = 401 "other_issuer",
        /// The introspection response has no `token_type`, as for a refresh token. If the issuer
        /// never sends it, set `require_type: false`.
        UNTYPED_TOKEN = 401 "untyped_token",
        /// The service of an `http` provider has answered 2xx, but names no user or client, or says
        /// `active: false`. If the session is valid, check the provider's `claims`.
        NO_SESSION = 401 "no_session",
        /// The service of an `http` provider has answered 401 or with a redirect, which the client
        /// gets.
        SERVICE_UNAUTHENTICATED = 401 "service_unauthenticated",
        /// The API key is too long.
        KEY_TOO_LONG = 401 "long",
        /// The request has no credential that the route accepts. Check the route's `auth` and
        /// the provider's `from`. With `allow_missing`, `scopes` or `allow` denied anonymous access.
        NO_CREDENTIALS = 401 "nothing_shown",
        /// The API key is revoked, and `authorization.api_keys.revoked` is `unauthenticated`.
        REVOKED_KEY_UNAUTHENTICATED = 401 "revoked_key",
        /// No API key matches, or its secret was rotated out. Check `tollgate keys list`.
        UNKNOWN_KEY = 401 "unknown_key",
        /// The client's address, user or client ID is blocked. `tollgate explain` names the block,
        /// and `tollgate blocks delete` ends it.
        BLOCKED = 403 "blocked",
        /// The client's record does not list the provider of this credential. Add it with
        /// `tollgate clients set NAME --provider`.
        CLIENT_PROVIDER = 403 "client_provider",
        /// The client is suspended. `tollgate clients resume` ends that.
        CLIENT_SUSPENDED = 403 "client_suspended",
        /// The client's address is unknown, or not in the route's `allow_from`.
        CLIENT_IP = 403 "client_ip",
        /// The client's address is unknown, or not in the API key's `allow_from`. Change that with
        /// `tollgate keys update ID --allow-from`.
        KEY_NETWORK = 403 "key_network",
        /// The `allow` policy failed with an evaluation error, such as a division by zero.
        POLICY_FAILED = 403 "failed",
        /// The `allow` policy read a claim, header or element that the request lacks. Test for it
        /// first, for example with `has()`.
        POLICY_MISSING = 403 "missing",
        /// The `allow` policy returned a value that is not a boolean.
        POLICY_NOT_BOOL = 403 "not_bool",
        /// The route's `allow` policy evaluated to false.
        POLICY = 403 "policy",
        /// The API key is revoked. Issue another with `tollgate keys create`.
        REVOKED_KEY = 403 "revoked_key",
        /// The route has a protective edit that this proxy or `Authorize` cannot make. The message
        /// names it. See `docs/concepts/routes.md#behind-another-proxy`.
        EDGE_EDIT = 403 "edge_edit",
        /// Another proxy or `Authorize` asked about a route that answers instead of forwarding. A
        /// proxy's client gets the route's redirect or error response, if it has one.
        EDGE_ROUTE = 403 "edge_route",
        /// The route has `auth: deny`.
        ROUTE = 403 "route",
        /// A credential lacks one of the `scopes` of a requirement in the route's `auth`.
        REQUIREMENT_SCOPE = 403 "requirement_scope",
        /// The credential lacks one of the route's `scopes`.
        SCOPE = 403 "scope",
        /// The service of an `http` provider has answered 403, or OPA's rule is false or undefined.
        SERVICE_FORBIDDEN = 403 "service_forbidden",
        /// The API key is suspended. `tollgate keys resume` reactivates it.
        SUSPENDED_KEY = 403 "suspended_key",
        /// The `allow` policy exceeded its evaluation budget, for example on a long list.
        POLICY_TOO_COSTLY = 403 "too_costly",
        /// The `allow` policy applied an operation to values of the wrong type.
        POLICY_TYPE = 403 "type",
        /// The request has passed the checks that come before its body is read. An edge then asks
        /// again, so no client gets this reason.
        SCREENED = 403 "screened",
        /// No route matches the request. Test it with `tollgate explain --url`.
        NO_ROUTE = 404 "no_route",
        /// The proxy named a route ID that is not in `routes`.
        UNKNOWN_ROUTE = 404 "unknown_route",
        /// Failed authentications have exhausted a limit in `authorization.failed_limits`. Valid
        /// credentials are rejected too.
        FAILED_BEFORE = 429 "failed_before",
        /// A limit of the route or of `authorization.limits` is exhausted. `tollgate explain` names
        /// it, and `tollgate counters reset` clears its counter. The limit's `status` may be 503 instead.
        LIMIT = 429 "limit",
        /// The route refers to a provider that does not exist. Report a bug.
        NO_PROVIDER = 500 "no_provider",
        /// The evaluation ended without a result. Report a bug.
        NOT_JUDGED = 500 "not_judged",
        /// The evaluation panicked. Report a bug.
        PANIC = 500 "panic",
        /// The verdict depends on the time, and no majority of the clocks agrees on it. Check
        /// `tollgate status`.
        CLOCKS_DISAGREE = 503 "clocks_disagree",
        /// The issuer, or the service of an `http` provider, gave no usable answer; a node's event
        /// `introspection_failed` has the cause. A standalone edge calls neither.
        INTROSPECTION_FAILED = 503 "introspection_failed",
        /// Invalid tokens have exceeded the provider's `invalid_token_rate`, or too many tokens
        /// wait for the issuer or service.
        INTROSPECTION_THROTTLED = 503 "introspection_throttled",
        /// No JWKS fetch has succeeded yet. Check the issuer and `keys.url`.
        KEYS_NOT_FETCHED = 503 "keys_not_fetched",
        /// The JWT's `kid` is unknown, and refetching the JWKS failed. See the event
        /// `auth_keys_not_fetched`.
        KEYS_NOT_REFRESHED = 503 "keys_not_refreshed",
        /// JWKS fetches have failed for longer than `keys.max_staleness`. See the event
        /// `auth_keys_not_fetched`.
        KEYS_TOO_OLD = 503 "keys_too_old",
        /// The agent could not fetch an API key, a revocation or the blocks from its nodes. Check
        /// `tollgate status`.
        NO_NODE = 503 "no_node",
        /// Calls in flight have exhausted `bounds.max_in_flight_size`.
        NO_ROOM = 503 "no_room",
        /// The node does not accept the credential of the proxy, standalone edge or agent.
        /// `tollgate status` on the node has the cause.
        PROXY_REFUSED = 503 "proxy_refused",
        /// The standalone edge runs a version before 0.1.4. `tollgate status` on the node names it.
        /// Upgrade the edge.
        EDGE_TOO_OLD = 503 "edge_too_old",
        /// The standalone edge has no `listeners.edge.decision_service`.
        NOT_CONFIGURED = 503 "not_configured",
        /// The node lacks the edge's version of the route, or a limit of the agent's route.
        /// Deploy the same routes everywhere.
        ROUTE_MISMATCH = 503 "route_mismatch",
        /// The node's API keys are not loaded, or older than `authorization.max_staleness`. Check
        /// `tollgate cluster status`.
        STALE_KEYS = 503 "stale_keys",
        /// The node may have missed revocations and blocks: it was removed, or has had no contact
        /// with its cluster for `authorization.max_staleness`. Check `tollgate cluster status`.
        STALE_REVOCATIONS = 503 "stale_revocations",
        /// Envoy's ext_proc filter is misconfigured. The message says what to change.
        EXT_PROC_SETTINGS = 503 "ext_proc_settings",
        /// No node accepted the standalone edge's call. Check `decision_service`.
        UNDECIDED = 503 "undecided",
        /// The standalone edge cannot interpret the node's response. Check that `decision_service`
        /// names Tollgate nodes.
        UNREADABLE_RESPONSE = 503 "unreadable",
        /// The route has a concurrency limit or a cost from the response, but the proxy does not
        /// report when a request ends. Use Tollgate's edge, Envoy as in
        /// `docs/guides/envoy.md#ext_proc`, or `Authorize` with `can_hold`.
        END_NOT_REPORTED = 503 "end_not_reported",
        /// The process will exit before a queued request of Envoy is due. Retry the request.
        SHUTTING_DOWN = 503 "shutting_down",
        /// The node's buffers are short, and the caller has its share of them.
        OVERFLOW = 503 "overflow",
        /// A rule reads the request body, which the proxy did not supply. Envoy needs
        /// `with_request_body`, a standalone edge a version and configuration that know the rule,
        /// and a caller of `Authorize` sends it in `values`. Forward auth never has it.
        VALUE_UNAVAILABLE = 503 "value_unavailable",
    }
}
