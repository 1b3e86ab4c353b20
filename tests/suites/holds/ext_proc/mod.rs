//! Real Envoy with ext_proc: the manual's recipe, and each other mode of the filter.

mod costs;
mod faults;
mod memory;
mod refusals;

use std::net::SocketAddr;

use anyhow::Context as _;
use serde_json::{Value, json};
use tollgate_tests::envoy::{Envoy, binary_or_skip};

use crate::yaml;

const RECIPE: &str = include_str!("../../../../deploy/examples/envoy-ext-proc/envoy.yaml");

const DUPLEX: &str = "FULL_DUPLEX_STREAMED";

/// Envoy's configuration.
#[derive(Clone)]
pub(crate) struct Recipe(pub(crate) Value);

impl Recipe {
    /// The manual's file, for listeners that need no token.
    pub(crate) fn new(nodes: &[SocketAddr], upstream: SocketAddr) -> anyhow::Result<Self> {
        Self::with_token(nodes, upstream, None)
    }

    fn with_token(
        nodes: &[SocketAddr],
        upstream: SocketAddr,
        token: Option<&str>,
    ) -> anyhow::Result<Self> {
        let text = match token {
            Some(token) => RECIPE.replace("PROXY_TOKEN", token),
            None => RECIPE.replace("key: authorization", "key: unused"),
        };
        let mut config = yaml::document(&text.replace("port_value: 10000", "port_value: 0"))?;
        config["admin"] = json!({"address": socket(([127, 0, 0, 1], 0).into())});
        for cluster in
            config["static_resources"]["clusters"].as_array_mut().context("no cluster")?
        {
            let all = if cluster["name"] == "api" { &[upstream] } else { nodes };
            let all: Value =
                all.iter().map(|it| json!({"endpoint": {"address": socket(*it)}})).collect();
            cluster["load_assignment"]["endpoints"][0]["lb_endpoints"] = all;
        }
        Ok(Self(config))
    }

    /// Sends the paths that begin with `/gone` to this address, and gives `/late` one second.
    pub(crate) fn with_failing_routes(mut self, gone: SocketAddr) -> anyhow::Result<Self> {
        let clusters =
            self.0["static_resources"]["clusters"].as_array_mut().context("no cluster")?;
        let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": socket(gone)}}]}]);
        let assignment = json!({"cluster_name": "gone", "endpoints": endpoints});
        clusters.push(json!({"name": "gone", "load_assignment": assignment}));
        let routes = &mut self.manager()["route_config"]["virtual_hosts"][0]["routes"];
        *routes = json!([
            {"match": {"prefix": "/gone"}, "route": {"cluster": "gone"}},
            {"match": {"prefix": "/late"}, "route": {"cluster": "api", "timeout": "1s"}},
            {"match": {"prefix": "/own"}, "direct_response": {"status": 202}},
            routes[0],
        ]);
        Ok(self)
    }

    /// A filter with these body modes, which Tollgate cannot change.
    fn with_modes(mut self, request: &str, response: &str) -> Self {
        let trailers = |mode| if mode == DUPLEX { "SEND" } else { "SKIP" };
        let filter = self.filter();
        filter["processing_mode"] = json!({
            "request_body_mode": request, "request_trailer_mode": trailers(request),
            "response_body_mode": response, "response_trailer_mode": trailers(response),
        });
        filter["allow_mode_override"] = false.into();
        filter["allow_content_length_header"] = false.into();
        if let Some(metadata) = filter["grpc_service"]["initial_metadata"].as_array_mut() {
            metadata.retain(|it| it["key"] != "tollgate-request-body");
        }
        self.0["static_resources"]["listeners"][0]["per_connection_buffer_limit_bytes"] =
            (8 << 20).into();
        self
    }

    fn manager(&mut self) -> &mut Value {
        let listener = &mut self.0["static_resources"]["listeners"][0];
        &mut listener["filter_chains"][0]["filters"][0]["typed_config"]
    }

    fn filter(&mut self) -> &mut Value {
        &mut self.manager()["http_filters"][2]["typed_config"]
    }

    pub(crate) async fn start(&self) -> anyhow::Result<Envoy> {
        let binary = binary_or_skip("holds::ext_proc")?.context("no Envoy")?;
        Envoy::start_text(&binary, &self.0.to_string(), &[]).await
    }
}

fn socket(address: SocketAddr) -> Value {
    json!({"socket_address": {"address": address.ip(), "port_value": address.port()}})
}

fn lacks_envoy(test: &str) -> anyhow::Result<bool> {
    Ok(binary_or_skip(&format!("holds::ext_proc::{test}"))?.is_none())
}
