//! The variables for the storage, statistics and tracing backends of envoyproxy/ratelimit, and
//! those that replace its storage.

use super::variables::Effect::{self, Honoured, Ignored};
use super::variables::{Variable, variable};

const NO_REDIS: Effect = Ignored("Tollgate does not use Redis");
const NO_MEMCACHED: Effect = Ignored("Tollgate does not use Memcached");

/// Whether a deployment that sets this variable keeps its counters in Redis or Memcached.
pub(super) fn names_store(name: &str) -> bool {
    name == "BACKEND_TYPE" || name.starts_with("REDIS_") || name.starts_with("MEMCACHE_")
}

pub(super) const COUNTERS: &[Variable] = &[
    variable(
        "TOLLGATE_DATA_DIR",
        "",
        Honoured(
            "only in Tollgate: directory that keeps the counters, like `node.data_dir` or \
             `cluster.data_dir`; `off` keeps them in memory",
        ),
    ),
    variable(
        "TOLLGATE_SINGLE_REPLICA",
        "",
        Honoured("only in Tollgate: true confirms that no other replica enforces the same limits"),
    ),
    variable(
        "TOLLGATE_MEMBERS",
        "",
        Honoured(
            "only in Tollgate: the three or five replicas that share counters, as comma-separated \
             `NAME=HOST:PORT`, like `cluster.members`",
        ),
    ),
    variable(
        "TOLLGATE_NODE",
        "",
        Honoured("only in Tollgate: this replica's name in TOLLGATE_MEMBERS"),
    ),
    variable(
        "TOLLGATE_CLUSTER_SECRET",
        "",
        Honoured("only in Tollgate: secret that authenticates the members, like `cluster.secret`"),
    ),
    variable(
        "TOLLGATE_CLUSTER_SECRET_FILE",
        "",
        Honoured(
            "only in Tollgate: file with that secret, or two comma-separated files during a \
             rotation",
        ),
    ),
    variable(
        "TOLLGATE_DURABILITY",
        "",
        Honoured("only in Tollgate: `memory`, `os` or `disk`, like `cluster.durability`"),
    ),
];

pub(super) const WINDOWS: &[Variable] = &[
    variable(
        "WEEK_RATE_LIMIT_RESET_DAY",
        "Thursday",
        Honoured("day on which `unit: week` starts, at 00:00 UTC"),
    ),
    variable(
        "USE_CALENDAR_MONTH_RATE_LIMIT",
        "false",
        Honoured("`unit: month` follows the UTC calendar"),
    ),
    variable(
        "USE_CALENDAR_YEAR_RATE_LIMIT",
        "false",
        Honoured("`unit: year` follows the UTC calendar"),
    ),
    variable(
        "YEAR_RATE_LIMIT_START_MONTH",
        "January",
        Honoured("month in which such a year starts"),
    ),
    variable(
        "STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT",
        "false",
        Honoured(
            "true is an error; with `atomic: true` in a rate-limit file, denied requests spend \
             nothing",
        ),
    ),
];

pub(super) const BACKENDS: &[Variable] = &[
    variable("BACKEND_TYPE", "redis", Ignored("Tollgate keeps the counters itself")),
    variable("EXPIRATION_JITTER_MAX_SECONDS", "300", Ignored("counters expire with their window")),
    variable("LOCAL_CACHE_SIZE_IN_BYTES", "0", Ignored("counters in memory need no local cache")),
    variable(
        "CACHE_KEY_PREFIX",
        "",
        Ignored("the counter store is not shared with other services"),
    ),
    variable("REDIS_SOCKET_TYPE", "unix", NO_REDIS),
    variable("REDIS_TYPE", "SINGLE", NO_REDIS),
    variable("REDIS_URL", "/var/run/nutcracker/ratelimit.sock", NO_REDIS),
    variable("REDIS_POOL_SIZE", "10", NO_REDIS),
    variable("REDIS_AUTH", "", NO_REDIS),
    variable("REDIS_AUTH_FILE", "", NO_REDIS),
    variable("REDIS_AWS_IAM_AUTH", "false", NO_REDIS),
    variable("REDIS_AWS_IAM_CACHE_NAME", "", NO_REDIS),
    variable("REDIS_AWS_IAM_USER_ID", "", NO_REDIS),
    variable("REDIS_AWS_IAM_SERVERLESS", "false", NO_REDIS),
    variable("REDIS_AWS_IAM_REGION", "", NO_REDIS),
    variable("REDIS_TLS", "false", NO_REDIS),
    variable("REDIS_SENTINEL_AUTH", "", NO_REDIS),
    variable("REDIS_PIPELINE_WINDOW", "0", NO_REDIS),
    variable("REDIS_PIPELINE_LIMIT", "0", NO_REDIS),
    variable("REDIS_CLUSTER_PIPELINE_PARALLELISM", "1", NO_REDIS),
    variable("REDIS_USE_EXPLICIT_PIPELINE", "false", NO_REDIS),
    variable("REDIS_TIMEOUT", "10s", NO_REDIS),
    variable("REDIS_POOL_ON_EMPTY_BEHAVIOR", "WAIT", NO_REDIS),
    variable("REDIS_GCP_IAM_AUTH", "false", NO_REDIS),
    variable("REDIS_IO_TIMEOUT", "", NO_REDIS),
    variable("REDIS_MAX_INFLIGHT", "0", NO_REDIS),
    variable("REDIS_TCP_KEEPALIVE", "10s", NO_REDIS),
    variable("REDIS_TCP_USER_TIMEOUT", "0", NO_REDIS),
    variable("REDIS_TLS_CLIENT_CERT", "", NO_REDIS),
    variable("REDIS_TLS_CLIENT_KEY", "", NO_REDIS),
    variable("REDIS_TLS_CACERT", "", NO_REDIS),
    variable("REDIS_TLS_SKIP_HOSTNAME_VERIFICATION", "false", NO_REDIS),
    variable("REDIS_HEALTH_CHECK_ACTIVE_CONNECTION", "false", NO_REDIS),
    variable("REDIS_HEALTH_CHECK_PING_INTERVAL", "0", NO_REDIS),
    variable("REDIS_HEALTH_CHECK_FAILURE_THRESHOLD", "3", NO_REDIS),
    variable("REDIS_CLOSE_CONNECTION_ON_READONLY_ERROR", "false", NO_REDIS),
    variable("REDIS_STARTUP_INITIAL_INTERVAL", "1s", NO_REDIS),
    variable("REDIS_STARTUP_MAX_INTERVAL", "30s", NO_REDIS),
    variable("REDIS_STARTUP_MAX_ELAPSED_TIME", "0", NO_REDIS),
    variable("REDIS_PERSECOND", "false", NO_REDIS),
    variable("REDIS_PERSECOND_SOCKET_TYPE", "unix", NO_REDIS),
    variable("REDIS_PERSECOND_TYPE", "SINGLE", NO_REDIS),
    variable("REDIS_PERSECOND_URL", "/var/run/nutcracker/ratelimitpersecond.sock", NO_REDIS),
    variable("REDIS_PERSECOND_POOL_SIZE", "10", NO_REDIS),
    variable("REDIS_PERSECOND_AUTH", "", NO_REDIS),
    variable("REDIS_PERSECOND_AUTH_FILE", "", NO_REDIS),
    variable("REDIS_PERSECOND_AWS_IAM_AUTH", "false", NO_REDIS),
    variable("REDIS_PERSECOND_AWS_IAM_CACHE_NAME", "", NO_REDIS),
    variable("REDIS_PERSECOND_AWS_IAM_USER_ID", "", NO_REDIS),
    variable("REDIS_PERSECOND_AWS_IAM_SERVERLESS", "false", NO_REDIS),
    variable("REDIS_PERSECOND_AWS_IAM_REGION", "", NO_REDIS),
    variable("REDIS_PERSECOND_TLS", "false", NO_REDIS),
    variable("REDIS_PERSECOND_SENTINEL_AUTH", "", NO_REDIS),
    variable("REDIS_PERSECOND_PIPELINE_WINDOW", "0", NO_REDIS),
    variable("REDIS_PERSECOND_PIPELINE_LIMIT", "0", NO_REDIS),
    variable("REDIS_PERSECOND_CLUSTER_PIPELINE_PARALLELISM", "1", NO_REDIS),
    variable("REDIS_PERSECOND_USE_EXPLICIT_PIPELINE", "false", NO_REDIS),
    variable("REDIS_PERSECOND_TIMEOUT", "10s", NO_REDIS),
    variable("REDIS_PERSECOND_POOL_ON_EMPTY_BEHAVIOR", "WAIT", NO_REDIS),
    variable("REDIS_PERSECOND_GCP_IAM_AUTH", "false", NO_REDIS),
    variable("REDIS_PERSECOND_IO_TIMEOUT", "", NO_REDIS),
    variable("REDIS_PERSECOND_MAX_INFLIGHT", "0", NO_REDIS),
    variable("REDIS_PERSECOND_TCP_KEEPALIVE", "10s", NO_REDIS),
    variable("REDIS_PERSECOND_TCP_USER_TIMEOUT", "0", NO_REDIS),
    variable("MEMCACHE_HOST_PORT", "", NO_MEMCACHED),
    variable("MEMCACHE_MAX_IDLE_CONNS", "2", NO_MEMCACHED),
    variable("MEMCACHE_SRV", "", NO_MEMCACHED),
    variable("MEMCACHE_SRV_REFRESH", "0", NO_MEMCACHED),
    variable("MEMCACHE_TLS", "false", NO_MEMCACHED),
    variable("MEMCACHE_TLS_CLIENT_CERT", "", NO_MEMCACHED),
    variable("MEMCACHE_TLS_CLIENT_KEY", "", NO_MEMCACHED),
    variable("MEMCACHE_TLS_CACERT", "", NO_MEMCACHED),
    variable("MEMCACHE_TLS_SKIP_HOSTNAME_VERIFICATION", "false", NO_MEMCACHED),
];

pub(super) const STATISTICS: &[Variable] = &[
    variable(
        "USE_STATSD",
        "true",
        Honoured(
            "sends statistics to a statsd server; Tollgate's default: true unless USE_DOG_STATSD \
             or \
             USE_PROMETHEUS is true",
        ),
    ),
    variable(
        "STATSD_HOST",
        "localhost",
        Honoured(
            "host name or address of the statsd or dogstatsd server; for dogstatsd also a socket, \
             as `unix://PATH`, `unixgram://PATH` or `unixstream://PATH`",
        ),
    ),
    variable("STATSD_PORT", "8125", Honoured("port of the statsd or dogstatsd server")),
    variable("STATSD_PROTOCOL", "tcp", Honoured("tcp or udp; dogstatsd always uses udp")),
    variable(
        "STATS_FLUSH_INTERVAL",
        "10s",
        Honoured("time between statsd flushes, from 100ms to 1h"),
    ),
    variable(
        "EXTRA_TAGS",
        "",
        Honoured("tags added to every statsd metric, as comma-separated `key:value` pairs"),
    ),
    variable(
        "USE_DOG_STATSD",
        "false",
        Honoured("sends statistics to a dogstatsd server; an error if USE_STATSD is set to true"),
    ),
    variable(
        "USE_DOG_STATSD_MOGRIFIERS",
        "",
        Honoured(
            "names of rewrite rules, each defined by `DOG_STATSD_MOGRIFIER_<name>_PATTERN`, \
             `_NAME` and `_TAGS`",
        ),
    ),
    variable(
        "DISABLE_STATS",
        "false",
        Honoured(
            "disables statsd and the Prometheus listener; /metrics on the admin listener stays \
             available",
        ),
    ),
    variable(
        "SANITIZE_DESCRIPTOR_METRIC_DOTS",
        "false",
        Honoured(
            "replaces the dots of keys and values with `_` in metric names that come from a request",
        ),
    ),
    variable(
        "USE_PROMETHEUS",
        "false",
        Honoured(
            "enables a Prometheus listener with the metrics of envoyproxy/ratelimit and \
             Tollgate; can be combined with statsd",
        ),
    ),
    variable(
        "PROMETHEUS_ADDR",
        ":9090",
        Honoured("address of the Prometheus listener, as HOST:PORT or :PORT"),
    ),
    variable(
        "PROMETHEUS_PATH",
        "/metrics",
        Honoured("path of the metrics on the Prometheus listener"),
    ),
    variable(
        "PROMETHEUS_MAPPER_YAML",
        "",
        Honoured(
            "mapper file; only its response-time `scale` is read: 0.001 for seconds, none for \
             milliseconds",
        ),
    ),
    variable(
        "PROMETHEUS_RESPONSE_TIME_AS_MILLISECONDS",
        "false",
        Honoured(
            "reports ratelimit_service_response_time_seconds in milliseconds; \
             PROMETHEUS_MAPPER_YAML takes precedence",
        ),
    ),
];

/// The tracing variables, which also apply with a configuration file.
pub(super) const TRACING: &[Variable] = &[
    variable("TRACING_ENABLED", "false", Honoured("true enables span export; false disables it")),
    variable(
        "TRACING_SERVICE_NAME",
        "RateLimit",
        Honoured("resource attribute `service.name`; Tollgate's default: tollgate"),
    ),
    variable("TRACING_SERVICE_NAMESPACE", "", Honoured("resource attribute `service.namespace`")),
    variable(
        "TRACING_SERVICE_INSTANCE_ID",
        "",
        Honoured("resource attribute `service.instance.id`"),
    ),
    variable(
        "TRACING_EXPORTER_PROTOCOL",
        "http",
        Honoured("protocol for exporting spans: http or grpc"),
    ),
    variable(
        "TRACING_SAMPLING_RATE",
        "1",
        Honoured("fraction of calls without a parent span that are traced"),
    ),
    variable(
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "",
        Honoured("collector URL; setting it enables the export"),
    ),
    variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "", Honoured("collector URL for spans only")),
    variable(
        "OTEL_EXPORTER_OTLP_CERTIFICATE",
        "",
        Honoured("file with CAs that verify the collector"),
    ),
    variable("OTEL_EXPORTER_OTLP_HEADERS", "", Honoured("headers sent with each export")),
    variable("OTEL_EXPORTER_OTLP_TIMEOUT", "", Honoured("timeout for one export, in milliseconds")),
];
