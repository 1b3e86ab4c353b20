//! Configures an Envoy route's rate-limit actions. Field names and meanings are Envoy's.

use serde_json::{Map, Value, json};

use crate::envoy_authz::EXT_AUTHZ_FILTER;

pub(crate) const RATELIMIT_FILTER: &str = "envoy.filters.http.ratelimit";

/// A path prefix and the descriptors sent for its requests.
#[derive(Debug, Clone)]
pub struct Route {
    pub(crate) prefix: String,
    pub(crate) rate_limits: Vec<Value>,
    pub(crate) response_headers: Vec<Value>,
    pub(crate) per_filter: Map<String, Value>,
}

impl Route {
    /// A route without descriptors, which makes no calls.
    #[must_use]
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            rate_limits: Vec::new(),
            response_headers: Vec::new(),
            per_filter: Map::new(),
        }
    }

    /// Adds a descriptor: one entry an action, in order. If an action has nothing to say about a
    /// request, Envoy leaves its descriptor out.
    #[must_use]
    pub fn descriptor(mut self, actions: &[Value]) -> Self {
        self.rate_limits.push(json!({"actions": actions}));
        self
    }

    /// Adds a whole `RateLimit` of Envoy's, as the filter's own configuration for this route: only
    /// there Envoy heeds `hits_addend` and `apply_on_stream_done`.
    #[must_use]
    pub fn rate_limit(self, entry: Value) -> Self {
        self.filter_rate_limit(RATELIMIT_FILTER.to_owned(), entry)
    }

    /// Adds a `RateLimit` in a shared domain.
    #[must_use]
    pub fn shared_rate_limit(self, domain: &str, entry: Value) -> Self {
        self.filter_rate_limit(shared_filter(domain), entry)
    }

    fn filter_rate_limit(mut self, filter: String, entry: Value) -> Self {
        let new = || {
            json!({
                "@type": "type.googleapis.com/\
                    envoy.extensions.filters.http.ratelimit.v3.RateLimitPerRoute",
                "rate_limits": [],
            })
        };
        let config = self.per_filter.entry(filter).or_insert_with(new);
        if let Some(entries) = config["rate_limits"].as_array_mut() {
            entries.push(entry);
        }
        self
    }

    /// Sets the route's `context_extensions` for ext_authz.
    #[must_use]
    pub fn context(mut self, key: &str, value: &str) -> Self {
        let config = json!({
            "@type": "type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute",
            "check_settings": {"context_extensions": {key: value}},
        });
        self.per_filter.insert(EXT_AUTHZ_FILTER.to_owned(), config);
        self
    }

    /// Adds a response header: `format` is one of Envoy's format strings, such as
    /// `%DYNAMIC_METADATA(namespace:key)%`.
    #[must_use]
    pub fn response_header(mut self, name: &str, format: &str) -> Self {
        self.response_headers.push(json!({"header": {"key": name, "value": format}}));
        self
    }
}

/// The entry `generic_key = value`.
#[must_use]
pub fn generic_key(value: &str) -> Value {
    json!({"generic_key": {"descriptor_value": value}})
}

/// The entry `key =` the header's value.
#[must_use]
pub fn request_header(header: &str, key: &str) -> Value {
    json!({"request_headers": {"header_name": header, "descriptor_key": key}})
}

/// The entry `header_match = value`, if the header has exactly the text.
#[must_use]
pub fn header_value_match(value: &str, header: &str, exact: &str) -> Value {
    json!({"header_value_match": {
        "descriptor_value": value,
        "headers": [{"name": header, "string_match": {"exact": exact}}],
    }})
}

/// The entry `remote_address =` the client's address.
#[must_use]
pub fn remote_address() -> Value {
    json!({"remote_address": {}})
}

/// The filter for a shared domain, as Envoy Gateway names it.
pub(crate) fn shared_filter(domain: &str) -> String {
    format!("{RATELIMIT_FILTER}/{domain}")
}
