//! Every variable of envoyproxy/ratelimit, its default there, and what it does here.
//!
//! `docs/reference/environment.md` shows the same to users; a test keeps the two in sync.

use self::Effect::{Honoured, Ignored};
use super::backends::{BACKENDS, COUNTERS, STATISTICS, TRACING, WINDOWS};

/// A variable that the reference service reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variable {
    /// The variable's name.
    pub name: &'static str,
    /// The reference's default, as one would write it; empty for none.
    pub(crate) default: &'static str,
    /// The variable's effect in Tollgate.
    pub effect: Effect,
}

/// A variable's effect in Tollgate, with its description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The same effect as in the reference.
    Honoured(&'static str),
    /// Nothing; a warning says so.
    Ignored(&'static str),
}

/// Parts of the names of variables whose values may hold a password or a token.
const SECRET_MARKERS: [&str; 6] =
    ["AUTH", "PASSWORD", "SECRET", "_URL", "ADDITIONAL_HEADERS", "OTLP"];

impl Variable {
    /// Whether its value must not be shown.
    pub fn is_secret(&self) -> bool {
        // An authentication mode, not a credential.
        let is_mode = self.name == "TOLLGATE_RLS_CLIENT_AUTH";
        !is_mode && SECRET_MARKERS.iter().any(|part| self.name.contains(part))
    }
}

/// The variables by topic.
pub(super) const TOPICS: [(&str, &[Variable]); 9] = [
    ("Counters and replicas", COUNTERS),
    ("Listeners", LISTENERS),
    ("Logs and configuration", CONFIGURATION),
    ("Responses", RESPONSES),
    ("Windows", WINDOWS),
    ("xDS", XDS),
    ("Statistics", STATISTICS),
    ("Tracing", TRACING),
    ("Backends", BACKENDS),
];

/// Every variable, in the order of the documentation.
pub fn variables() -> impl Iterator<Item = &'static Variable> {
    TOPICS.into_iter().flat_map(|(_, variables)| variables)
}

/// The one with this name, if there is one.
pub(crate) fn find(name: &str) -> Option<&'static Variable> {
    variables().find(|variable| variable.name == name)
}

pub(super) const fn variable(
    name: &'static str,
    default: &'static str,
    effect: Effect,
) -> Variable {
    Variable { name, default, effect }
}

const LISTENERS: &[Variable] = &[
    variable(
        "HOST",
        "0.0.0.0",
        Honoured("address of the HTTP listener; Tollgate's default: all IPv4 and IPv6 addresses"),
    ),
    variable("PORT", "8080", Honoured("port of the HTTP listener")),
    variable(
        "GRPC_HOST",
        "0.0.0.0",
        Honoured("address of the gRPC listener; Tollgate's default: all IPv4 and IPv6 addresses"),
    ),
    variable("GRPC_PORT", "8081", Honoured("port of the gRPC listener")),
    variable(
        "DEBUG_HOST",
        "0.0.0.0",
        Honoured(
            "address of the admin listener, whose metrics need no credentials; Tollgate's default: \
             127.0.0.1",
        ),
    ),
    variable("DEBUG_PORT", "6070", Honoured("port of the admin listener")),
    variable(
        "GRPC_UDS",
        "",
        Honoured("path of a Unix socket (mode 0660) that replaces the gRPC port"),
    ),
    variable(
        "TOLLGATE_ALLOW_FROM",
        "",
        Honoured(
            "only in Tollgate: networks that may connect to the gRPC and HTTP listeners; \
             Tollgate's default: all",
        ),
    ),
    variable(
        "GRPC_MAX_CONNECTION_AGE",
        "24h",
        Honoured(
            "age at which a gRPC connection is drained, with 10% jitter; 0 disables the limit",
        ),
    ),
    variable(
        "GRPC_MAX_CONNECTION_AGE_GRACE",
        "1h",
        Honoured(
            "time that calls in flight get before a draining connection is closed; 0 disables \
             the limit",
        ),
    ),
    variable(
        "GRPC_MAX_CONCURRENT_STREAMS",
        "0",
        Ignored("Tollgate has its own bound for the calls of a connection"),
    ),
    variable("GRPC_SERVER_USE_TLS", "false", Honoured("enables TLS on the gRPC listener")),
    variable(
        "GRPC_SERVER_TLS_CERT",
        "",
        Honoured(
            "certificate file of the gRPC listener, reloaded when it changes; needs \
             GRPC_SERVER_USE_TLS",
        ),
    ),
    variable("GRPC_SERVER_TLS_KEY", "", Honoured("private key file of the gRPC listener")),
    variable(
        "GRPC_CLIENT_TLS_CACERT",
        "",
        Honoured(
            "file with CAs that verify callers, who must present a certificate; reloaded when it \
             changes; an error without GRPC_SERVER_USE_TLS",
        ),
    ),
    variable(
        "GRPC_CLIENT_TLS_SAN",
        "",
        Honoured(
            "subject alternative name that client certificates must have: a DNS name or URI, \
             not an IP address",
        ),
    ),
    variable(
        "GRPC_SERVER_TLS_CA_CERT",
        "",
        Honoured(
            "only in Tollgate: file with CAs that verify client certificates; callers without \
             a certificate are accepted",
        ),
    ),
    variable(
        "TOLLGATE_RLS_CLIENT_AUTH",
        "",
        Honoured(
            "only in Tollgate: `require` rejects callers without a certificate, `request` \
             accepts them; applies to either CA variable",
        ),
    ),
    variable(
        "TOLLGATE_DRAIN_NOTICE",
        "",
        Honoured(
            "only in Tollgate: time for which health checks fail before shutdown; Tollgate's \
             default: 5s",
        ),
    ),
];

const CONFIGURATION: &[Variable] = &[
    variable(
        "LOG_LEVEL",
        "WARN",
        Honoured(
            "log level: panic, fatal, error, warn, info, debug or trace; Tollgate's default: info",
        ),
    ),
    variable("LOG_FORMAT", "text", Honoured("log format: text or json")),
    variable(
        "CONFIG_TYPE",
        "FILE",
        Honoured("source of limits: FILE for rate-limit files, or GRPC_XDS_SOTW for an xDS server"),
    ),
    variable(
        "FORCE_START_WITHOUT_INITIAL_CONFIG",
        "false",
        Honoured(
            "with xDS, true lets health checks pass before the first configuration arrives; no \
             effect with files",
        ),
    ),
    variable(
        "HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED",
        "false",
        Honoured("health checks fail until a valid configuration has been loaded"),
    ),
    variable(
        "RUNTIME_ROOT",
        "/srv/runtime_data/current",
        Honoured("base directory of the rate-limit files; may be a symlink that is swapped"),
    ),
    variable("RUNTIME_SUBDIRECTORY", "", Honoured("directory below RUNTIME_ROOT")),
    variable(
        "RUNTIME_APPDIRECTORY",
        "config",
        Honoured(
            "directory below RUNTIME_SUBDIRECTORY, read recursively; siblings that start with \
             its name, such as config.yaml, are read too",
        ),
    ),
    variable(
        "RUNTIME_IGNOREDOTFILES",
        "false",
        Honoured(
            "files whose names start with a dot are skipped; without `true`, such a YAML file \
             stops the start",
        ),
    ),
    variable(
        "RUNTIME_WATCH_ROOT",
        "true",
        Honoured(
            "false skips the siblings of RUNTIME_APPDIRECTORY; changes are detected with \
             either value",
        ),
    ),
    variable(
        "MERGE_DOMAIN_CONFIG",
        "false",
        Honoured("merges rate-limit files of the same domain"),
    ),
];

const RESPONSES: &[Variable] = &[
    variable(
        "NEAR_LIMIT_RATIO",
        "0.8",
        Honoured(
            "fraction of a limit above which hits count as near the limit; above 0, at most 1",
        ),
    ),
    variable(
        "SHADOW_MODE",
        "false",
        Honoured("allows every request; limits are still counted and reported"),
    ),
    variable(
        "QUOTA_MODE",
        "false",
        Honoured("denies a request only if all of its quota groups are exhausted"),
    ),
    variable("RESPONSE_DYNAMIC_METADATA", "false", Honoured("adds dynamic metadata to responses")),
    variable(
        "LIMIT_RESPONSE_HEADERS_ENABLED",
        "false",
        Honoured("adds RateLimit-Limit, RateLimit-Remaining and RateLimit-Reset to responses"),
    ),
    variable(
        "LIMIT_LIMIT_HEADER",
        "RateLimit-Limit",
        Honoured("name of the header that carries the limit"),
    ),
    variable(
        "LIMIT_REMAINING_HEADER",
        "RateLimit-Remaining",
        Honoured("name of the header that carries the remaining hits"),
    ),
    variable(
        "LIMIT_RESET_HEADER",
        "RateLimit-Reset",
        Honoured("name of the header that carries the seconds until the reset"),
    ),
    variable(
        "LIMIT_PER_UNIT_HEADERS_ENABLED",
        "false",
        Honoured(
            "adds a pair such as RateLimit-Limit-Minutes and RateLimit-Remaining-Minutes to responses, for each unit",
        ),
    ),
    variable(
        "LIMIT_REQUEST_HEADERS_ENABLED",
        "false",
        Honoured(
            "adds RateLimit-Limit, RateLimit-Remaining and RateLimit-Reset to forwarded requests",
        ),
    ),
    variable(
        "LIMIT_REQUEST_LIMIT_HEADER",
        "RateLimit-Limit",
        Honoured("name of the request header for the limit"),
    ),
    variable(
        "LIMIT_REQUEST_REMAINING_HEADER",
        "RateLimit-Remaining",
        Honoured("name of the request header for the remaining hits"),
    ),
    variable(
        "LIMIT_REQUEST_RESET_HEADER",
        "RateLimit-Reset",
        Honoured("name of the request header for the seconds until the reset"),
    ),
];

pub(super) const XDS: &[Variable] = &[
    variable(
        "CONFIG_GRPC_XDS_NODE_ID",
        "default",
        Honoured("node ID by which the xDS server selects this node's limits"),
    ),
    variable(
        "CONFIG_GRPC_XDS_NODE_METADATA",
        "",
        Honoured("node metadata sent to the xDS server, as comma-separated `name=value` pairs"),
    ),
    variable(
        "CONFIG_GRPC_XDS_SERVER_URL",
        "localhost:18000",
        Honoured("address of the xDS server, as `host:port` or `dns:///host:port`"),
    ),
    variable(
        "CONFIG_GRPC_XDS_SERVER_CONNECT_RETRY_INTERVAL",
        "3s",
        Ignored("XDS_CLIENT_BACKOFF_INITIAL_INTERVAL sets the reconnect delay"),
    ),
    variable(
        "CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS",
        "",
        Honoured(
            "headers sent to the xDS server, as comma-separated `name:value` pairs; never printed",
        ),
    ),
    variable("CONFIG_GRPC_XDS_SERVER_USE_TLS", "false", Honoured("enables TLS to the xDS server")),
    variable(
        "CONFIG_GRPC_XDS_CLIENT_TLS_CERT",
        "",
        Honoured("client certificate file for the xDS server, reread for each connection"),
    ),
    variable(
        "CONFIG_GRPC_XDS_CLIENT_TLS_KEY",
        "",
        Honoured("private key file of the xDS client certificate"),
    ),
    variable(
        "CONFIG_GRPC_XDS_SERVER_TLS_CACERT",
        "",
        Honoured("file with CAs that verify the xDS server; the system's CAs if unset"),
    ),
    variable(
        "CONFIG_GRPC_XDS_SERVER_TLS_SAN",
        "",
        Honoured("name that the xDS server's certificate must have; the host of its URL if unset"),
    ),
    variable(
        "XDS_CLIENT_BACKOFF_INITIAL_INTERVAL",
        "10s",
        Honoured(
            "first delay before reconnecting, doubled after each failure; Tollgate's default: \
             100ms",
        ),
    ),
    variable(
        "XDS_CLIENT_BACKOFF_MAX_INTERVAL",
        "60s",
        Honoured("longest delay before reconnecting; Tollgate's default: 10s"),
    ),
    variable(
        "XDS_CLIENT_BACKOFF_RANDOM_FACTOR",
        "0.5",
        Ignored("the reconnect delay always doubles"),
    ),
    variable(
        "XDS_CLIENT_BACKOFF_JITTER",
        "true",
        Honoured("randomizes each delay between zero and its full length"),
    ),
    variable(
        "XDS_CLIENT_MAX_MSG_SIZE_IN_BYTES",
        "",
        Honoured("maximum size of an xDS response; Tollgate's default: 64 MiB instead of 4 MiB"),
    ),
];
