//! The configuration that the suites give to Envoy, as plain JSON.
//!
//! One HTTP listener with the ratelimit filter in front of one upstream. What a test varies is a
//! field; what it does not vary is what a careful operator would write. Names and meaning of the
//! fields are Envoy's own.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::envoy_authz::{ExtAuthz, HTTP_CLUSTER};
use crate::envoy_route::{RATELIMIT_FILTER, Route, shared_filter};

/// The listener's name in Envoy's admin answers.
pub(crate) const LISTENER: &str = "edge";

pub(crate) const TOLLGATE_CLUSTER: &str = "tollgate";
const UPSTREAM_CLUSTER: &str = "upstream";

/// The cluster of the OTLP receiver.
const COLLECTOR_CLUSTER: &str = "collector";

/// Everything a test may vary.
#[derive(Debug, Clone)]
pub struct Bootstrap {
    /// The rate-limit service.
    pub decide: SocketAddr,
    /// The protected service.
    pub upstream: SocketAddr,
    /// The rate-limit domain.
    pub domain: String,
    /// Whether requests are refused while the rate-limit service does not answer.
    pub failure_mode_deny: bool,
    /// How long Envoy waits for a decision. Long beside a decision and beside Envoy's own 20 ms: a
    /// slow test machine must not look like a failed service.
    pub timeout: Duration,
    /// A Unix socket of the rate-limit service, instead of its address.
    pub decide_pipe: Option<PathBuf>,
    /// More nodes of the rate-limit service; they enable frequent health checks.
    pub extra_endpoints: Vec<SocketAddr>,
    /// TLS to the rate-limit service.
    pub tls: Option<ClientTls>,
    /// The lines of Envoy's access log on its standard output, as one of its format strings; none
    /// is written unless a test asks for it.
    pub access_log: Option<String>,
    /// The ext_authz filter, if any.
    pub ext_authz: Option<ExtAuthz>,
    /// Filters before all others, as Envoy has them.
    pub first_filters: Vec<Value>,
    /// Further domains, each with its own filter.
    pub shared_domains: Vec<String>,
    /// The limited routes, first match first; anything else goes to the upstream unlimited.
    pub routes: Vec<Route>,
    /// An OTLP receiver; with one, Envoy traces every request.
    pub collector: Option<SocketAddr>,
}

/// How Envoy speaks TLS to the rate-limit service; it never names the server (SNI).
#[derive(Debug, Clone, Default)]
pub struct ClientTls {
    /// The CA file.
    pub ca: PathBuf,
    /// The files of Envoy's own certificate and key, if it shows one.
    pub pair: Option<[PathBuf; 2]>,
    /// Whether Envoy offers HTTP/2 in the handshake (ALPN).
    pub alpn: bool,
}

impl Bootstrap {
    /// Envoy's defaults, with a generous wait for the decision, and no limited route.
    #[must_use]
    pub fn new(decide: SocketAddr, upstream: SocketAddr, domain: &str) -> Self {
        Self {
            decide,
            upstream,
            domain: domain.to_owned(),
            failure_mode_deny: false,
            timeout: Duration::from_millis(250),
            decide_pipe: None,
            extra_endpoints: Vec::new(),
            tls: None,
            access_log: None,
            ext_authz: None,
            first_filters: Vec::new(),
            shared_domains: Vec::new(),
            routes: Vec::new(),
            collector: None,
        }
    }

    /// Adds a filter for this domain, used by routes that opt in.
    #[must_use]
    pub fn shared_domain(mut self, domain: &str) -> Self {
        self.shared_domains.push(domain.to_owned());
        self
    }

    /// Enables ext_authz.
    #[must_use]
    pub fn ext_authz(mut self, ext_authz: ExtAuthz) -> Self {
        self.ext_authz = Some(ext_authz);
        self
    }

    /// Puts a filter before all others.
    #[must_use]
    pub fn first_filter(mut self, filter: Value) -> Self {
        self.first_filters.push(filter);
        self
    }

    /// Adds a route.
    #[must_use]
    pub fn route(mut self, route: Route) -> Self {
        self.routes.push(route);
        self
    }

    /// Waits for a decision as long as this: for tests in which a call that fails is a defect, and
    /// one that is late on a busy machine is not.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Connects over a Unix socket.
    #[must_use]
    pub fn pipe(mut self, path: &Path) -> Self {
        self.decide_pipe = Some(path.to_owned());
        self
    }

    /// Adds a node of the rate-limit service.
    #[must_use]
    pub fn add_endpoint(mut self, decide: SocketAddr) -> Self {
        self.extra_endpoints.push(decide);
        self
    }

    /// Connects over TLS.
    #[must_use]
    pub fn tls(mut self, tls: ClientTls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Refuses requests while the rate-limit service does not answer.
    #[must_use]
    pub fn failure_mode_deny(mut self) -> Self {
        self.failure_mode_deny = true;
        self
    }

    /// The whole bootstrap; Envoy takes JSON where it takes YAML.
    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "node": {"id": "tollgate-tests", "cluster": "tollgate-tests"},
            "admin": {"address": socket(SocketAddr::from(([127, 0, 0, 1], 0)))},
            "layered_runtime": {"layers": [
                {"name": "flush", "static_layer": {"tracing.opentelemetry.min_flush_spans": 1}},
            ]},
            "static_resources": {
                "listeners": [self.listener()],
                "clusters": [
                    self.tollgate_cluster(),
                    self.http_cluster(),
                    self.collector_cluster(),
                    cluster(
                        UPSTREAM_CLUSTER,
                        &[socket(self.upstream)],
                        &json!({"http_protocol_options": {}}),
                    ),
                ],
            },
        })
    }

    fn tollgate_cluster(&self) -> Value {
        let first = match &self.decide_pipe {
            Some(path) => json!({"pipe": {"path": path}}),
            None => socket(self.decide),
        };
        let extra_endpoints = self.extra_endpoints.iter().map(|address| socket(*address));
        let addresses: Vec<_> = [first].into_iter().chain(extra_endpoints).collect();
        let protocol = json!({"http2_protocol_options": {}});
        let mut cluster = cluster(TOLLGATE_CLUSTER, &addresses, &protocol);
        cluster["connect_timeout"] = json!(format!("{}s", self.timeout.as_secs_f64()));
        if !self.extra_endpoints.is_empty() {
            cluster["health_checks"] = json!([{
                "timeout": "1s",
                "interval": "0.1s",
                "no_traffic_interval": "0.1s",
                "unhealthy_threshold": 1,
                "healthy_threshold": 1,
                "grpc_health_check": {"service_name": "ratelimit"},
            }]);
        }
        if let Some(tls) = &self.tls {
            cluster["transport_socket"] = tls.json();
        }
        cluster
    }

    /// Tollgate's http listener; unused unless a test selects it.
    fn http_cluster(&self) -> Value {
        let address = self.ext_authz.as_ref().and_then(|own| own.http).unwrap_or(self.decide);
        let protocol = json!({"http_protocol_options": {}});
        cluster(HTTP_CLUSTER, &[socket(address)], &protocol)
    }

    /// Unused unless there is a collector.
    fn collector_cluster(&self) -> Value {
        let address = socket(self.collector.unwrap_or(self.decide));
        cluster(COLLECTOR_CLUSTER, &[address], &json!({"http2_protocol_options": {}}))
    }

    fn tracing(&self) -> Option<Value> {
        let config = json!({
            "@type": "type.googleapis.com/envoy.config.trace.v3.OpenTelemetryConfig",
            "service_name": "envoy",
            "grpc_service": {"envoy_grpc": {"cluster_name": COLLECTOR_CLUSTER}},
        });
        let provider = json!({"name": "envoy.tracers.opentelemetry", "typed_config": config});
        self.collector.map(|_| json!({"provider": provider}))
    }

    fn listener(&self) -> Value {
        json!({
            "name": LISTENER,
            "address": socket(SocketAddr::from(([127, 0, 0, 1], 0))),
            "filter_chains": [{"filters": [{
                "name": "envoy.filters.network.http_connection_manager",
                "typed_config": {
                    "@type": "type.googleapis.com/envoy.extensions.filters.network.\
                        http_connection_manager.v3.HttpConnectionManager",
                    "stat_prefix": LISTENER,
                    "access_log": self.access_logs(),
                    "tracing": self.tracing(),
                    // The client's address, which `remote_address` sends, is the connection's.
                    "use_remote_address": true,
                    "route_config": {"virtual_hosts": [{
                        "name": "all", "domains": ["*"], "routes": self.routes(),
                        "typed_per_filter_config": self.ext_authz.as_ref().and_then(ExtAuthz::per_host),
                    }]},
                    "http_filters": self.http_filters(),
                },
            }]}],
        })
    }

    fn access_logs(&self) -> Vec<Value> {
        let log = |format: &String| {
            json!({
                "name": "envoy.access_loggers.stdout",
                "typed_config": {
                    "@type": "type.googleapis.com/\
                        envoy.extensions.access_loggers.stream.v3.StdoutAccessLog",
                    "log_format": {"text_format_source": {"inline_string": format!("{format}\n")}},
                },
            })
        };
        self.access_log.iter().map(log).collect()
    }

    fn http_filters(&self) -> Vec<Value> {
        let own = self.ratelimit_filter(RATELIMIT_FILTER, &self.domain);
        let shared = self.shared_domains.iter();
        let shared = shared.map(|domain| self.ratelimit_filter(&shared_filter(domain), domain));
        let router = json!({
            "name": "envoy.filters.http.router",
            "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router",
            },
        });
        let authorized = self.ext_authz.iter().map(|own| own.filter(self.timeout));
        self.first_filters
            .iter()
            .cloned()
            .chain(authorized)
            .chain([own])
            .chain(shared)
            .chain([router])
            .collect()
    }

    fn ratelimit_filter(&self, name: &str, domain: &str) -> Value {
        json!({
            "name": name,
            "typed_config": {
                "@type":
                    "type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit",
                "domain": domain,
                "failure_mode_deny": self.failure_mode_deny,
                "timeout": format!("{}s", self.timeout.as_secs_f64()),
                "enable_x_ratelimit_headers": "DRAFT_VERSION_03",
                "rate_limit_service": {
                    "transport_api_version": "V3",
                    "grpc_service": {"envoy_grpc": {"cluster_name": TOLLGATE_CLUSTER}},
                },
            },
        })
    }

    fn routes(&self) -> Vec<Value> {
        let limited = self.routes.iter().map(|route| {
            json!({
                "match": {"prefix": route.prefix},
                "route": {"cluster": UPSTREAM_CLUSTER, "rate_limits": route.rate_limits},
                "response_headers_to_add": route.response_headers,
                "typed_per_filter_config": route.per_filter,
            })
        });
        let rest = json!({"match": {"prefix": "/"}, "route": {"cluster": UPSTREAM_CLUSTER}});
        limited.chain([rest]).collect()
    }
}

impl ClientTls {
    fn json(&self) -> Value {
        let mut context = json!({
            "validation_context": {"trusted_ca": {"filename": self.ca}},
        });
        if let Some([cert, key]) = &self.pair {
            context["tls_certificates"] = json!([{
                "certificate_chain": {"filename": cert},
                "private_key": {"filename": key},
            }]);
        }
        if self.alpn {
            context["alpn_protocols"] = json!(["h2"]);
        }
        json!({
            "name": "envoy.transport_sockets.tls",
            "typed_config": {
                "@type": "type.googleapis.com/\
                    envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
                "common_tls_context": context,
            },
        })
    }
}

fn socket(address: SocketAddr) -> Value {
    json!({"socket_address": {"address": address.ip().to_string(), "port_value": address.port()}})
}

fn cluster(name: &str, addresses: &[Value], protocol: &Value) -> Value {
    let endpoints: Vec<_> =
        addresses.iter().map(|address| json!({"endpoint": {"address": address}})).collect();
    json!({
        "name": name,
        "type": "STATIC",
        "connect_timeout": "0.25s",
        "load_assignment": {"cluster_name": name, "endpoints": [{"lb_endpoints": endpoints}]},
        "typed_extension_protocol_options": {
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                "@type": "type.googleapis.com/\
                    envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
                "explicit_http_config": protocol,
            },
        },
    })
}
