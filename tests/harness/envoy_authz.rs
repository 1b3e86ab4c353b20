//! Configures Envoy's ext_authz filter. Field names and meanings are Envoy's.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::envoy_bootstrap::TOLLGATE_CLUSTER;

pub(crate) const EXT_AUTHZ_FILTER: &str = "envoy.filters.http.ext_authz";

pub(crate) const HTTP_CLUSTER: &str = "tollgate-http";

/// Settings of Envoy's ext_authz filter.
#[derive(Debug, Clone, Default)]
pub struct ExtAuthz {
    /// Whether requests pass while the service is unavailable.
    pub failure_mode_allow: bool,
    /// Sends each header line by itself, as bytes.
    pub encode_raw_headers: bool,
    /// Uses the HTTP service at this address.
    pub http: Option<SocketAddr>,
    /// The token for a gRPC listener that is closed to anonymous callers.
    pub token: Option<String>,
    /// The settings for sending bodies.
    pub with_request_body: Option<Value>,
}

impl ExtAuthz {
    /// The virtual host's settings, if it needs any.
    pub(crate) fn per_host(&self) -> Option<Value> {
        let kind =
            "type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute";
        let settings = json!({"context_extensions": {"tollgate.sends_body": "true"}});
        let config = json!({EXT_AUTHZ_FILTER: {"@type": kind, "check_settings": settings}});
        self.with_request_body.is_some().then_some(config)
    }

    /// The filter.
    pub(crate) fn filter(&self, timeout: Duration) -> Value {
        let timeout = format!("{}s", timeout.as_secs_f64());
        let mut config = json!({
            "@type": "type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz",
            "transport_api_version": "V3",
            "failure_mode_allow": self.failure_mode_allow,
            "encode_raw_headers": self.encode_raw_headers,
        });
        if let Some(settings) = &self.with_request_body {
            config["with_request_body"] = settings.clone();
        }
        if self.http.is_some() {
            let names = json!({"patterns": [{"prefix": "x-"}]});
            config["http_service"] = json!({
                "server_uri": {"uri": "http://tollgate", "cluster": HTTP_CLUSTER, "timeout": timeout},
                "path_prefix": "/auth/envoy",
                "authorization_response": {"allowed_upstream_headers": names},
            });
        } else {
            let service = json!({"cluster_name": TOLLGATE_CLUSTER});
            config["grpc_service"] = json!({"envoy_grpc": service, "timeout": timeout});
            if let Some(token) = &self.token {
                let header = json!({"key": "authorization", "value": format!("Bearer {token}")});
                config["grpc_service"]["initial_metadata"] = json!([header]);
            }
        }
        json!({"name": EXT_AUTHZ_FILTER, "typed_config": config})
    }
}
