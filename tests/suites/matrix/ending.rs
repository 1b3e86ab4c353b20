//! Requests to a fake language model, which end in a chosen way.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Context as _;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_tests::envoy::{Envoy, binary_or_skip};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::wait::{self, Probe};

use super::deployment::{Deployment, Kind, TIMEOUT};
use super::request::PreparedRequest;
use super::service::ServiceCall;
use crate::holds::ext_proc::Recipe;
use crate::holds::model::Model;
use crate::holds::proxies::recipe;
use crate::holds::read_until;
use crate::yaml;

/// The client that pays for these requests.
pub(super) const CLIENT: &str = "billed";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Ending {
    #[serde(rename = "bill")]
    path: String,
    /// The model's behaviour.
    model: String,
    body: Option<Value>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// The text up to which the client reads. With an empty one, it waits for the model to be asked.
    until: Option<String>,
    #[serde(default)]
    pub(super) then: Then,
}

/// The event that follows the client's reading.
#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Then {
    #[default]
    Leave,
    Finish,
    LeaveAndFinish,
    Reload(Value),
    KillProxy,
}

/// The upstreams `model` and `gone`, and an Envoy that reports the ends of requests.
pub(super) struct ModelServers {
    pub(super) model: Model,
    pub(super) envoy: Option<Envoy>,
    gone: HeldPort,
}

impl ModelServers {
    pub(super) async fn start(config: &mut Value) -> anyhow::Result<Self> {
        let model = Model::start().await?;
        let gone = HeldPort::any()?;
        let breaker = json!({"consecutive_failures": 10_000, "error_percent": 0});
        config["upstreams"]["model"] =
            json!({"endpoints": [model.address], "circuit_breaker": breaker});
        config["upstreams"]["gone"] = json!({"endpoints": [gone.address()?]});
        Ok(Self { model, envoy: None, gone })
    }

    /// Starts the manual's recipe, with routes for the paths that begin with `/gone` and `/late`.
    async fn envoy_address(&mut self, kind: Kind, node: SocketAddr) -> anyhow::Result<SocketAddr> {
        if let Some(envoy) = &self.envoy {
            return Ok(envoy.address());
        }
        if kind == Kind::ExtProc {
            let recipe = Recipe::new(&[node], self.model.address)?;
            let envoy = recipe.with_failing_routes(self.gone.address()?)?.start().await?;
            return Ok(self.envoy.insert(envoy).address());
        }
        let resources = |upstream| {
            yaml::document(&recipe(node, upstream).replace("key: authorization", "key: unused"))
        };
        let mut config = resources(self.model.address)?;
        let mut gone = resources(self.gone.address()?)?["static_resources"]["clusters"][1].take();
        gone["name"] = "gone".into();
        config["static_resources"]["clusters"].as_array_mut().context("no clusters")?.push(gone);
        let filter =
            &mut config["static_resources"]["listeners"][0]["filter_chains"][0]["filters"][0];
        let routes = &mut filter["typed_config"]["route_config"]["virtual_hosts"][0]["routes"];
        let route = |prefix, cluster, timeout| {
            let mut route = routes[0].clone();
            route["match"] = json!({"prefix": prefix});
            route["route"] = json!({"cluster": cluster, "timeout": timeout});
            route
        };
        *routes = json!([route("/gone", "gone", "60s"), route("/late", "llm", "1s"), routes[0]]);
        let binary = binary_or_skip("matrix")?.context("no Envoy")?;
        Ok(self.envoy.insert(Envoy::start_text(&binary, &config.to_string(), &[]).await?).address())
    }
}

impl Ending {
    /// Calls `Authorize` for the request.
    pub(super) async fn authorize(
        &self,
        deployment: &Deployment,
        turn: usize,
    ) -> anyhow::Result<ServiceCall> {
        let claims = json!({"sub": CLIENT, "azp": CLIENT});
        let request = json!({"request": self.path, "jwt": claims, "headers": self.headers});
        let request = serde_json::from_value(request)?;
        PreparedRequest::new(&request, deployment, &Value::Null)?.authorize(deployment, turn).await
    }

    /// The report of a service whose handler behaves as the model does.
    pub(super) fn report(&self) -> Value {
        let cost = json!({"header:x-cost": "7"});
        let has_deadline = self.headers.contains_key("grpc-timeout");
        match (self.model.trim_end_matches(" later"), &self.then) {
            _ if self.path.starts_with("/gone") => json!({"end": "not_started"}),
            ("json", _) | (_, Then::Reload(_)) => {
                let values = json!({"header:x-cost": "7", "body:/usage/completion_tokens": "20"});
                json!({"usage": {"input": 10, "output": 20}, "values": values})
            }
            ("hang", _) if self.until.is_some() || has_deadline => json!({"end": "cancelled"}),
            ("hang", _) => json!({"end": "failed", "status": 504}),
            ("reset", _) => json!({"end": "failed"}),
            ("error" | "headers", _) => json!({"end": "failed", "values": cost}),
            ("cut", _) => json!({"end": "failed", "status": 200, "values": cost}),
            ("wait" | "finish", _) => json!({"end": "cancelled", "status": 200, "values": cost}),
            (status, _) => json!({"status": status.parse().unwrap_or(200), "values": cost}),
        }
    }

    /// Sends the request and reads its response. Returns the connection, if a proxy forwards it.
    pub(super) async fn send(
        &self,
        deployment: &mut Deployment,
        turn: usize,
        id: &str,
    ) -> anyhow::Result<Option<TcpStream>> {
        let claims = json!({"sub": CLIENT, "azp": CLIENT});
        let address = match deployment.kind {
            Kind::Agent | Kind::Api => {
                let request = serde_json::from_value(json!({"request": self.path, "jwt": claims}))?;
                PreparedRequest::new(&request, deployment, &Value::Null)?
                    .send(deployment, turn)
                    .await?;
                return Ok(None);
            }
            Kind::Envoy | Kind::ExtProc => {
                let node = deployment.api_addresses(turn).decide;
                deployment.models.envoy_address(deployment.kind, node).await?
            }
            _ => deployment.route_address(turn),
        };
        // Ten tokens.
        let prompt = json!({"stream": true, "prompt": "word".repeat(10)});
        let body = self.body.as_ref().unwrap_or(&prompt).to_string();
        let mut lines = vec![
            format!("POST {} HTTP/1.1\r\nhost: a\r\nconnection: close", self.path),
            format!("authorization: Bearer {}", deployment.issuer.token("", &claims)?),
            format!("x-request-id: {id}\r\nx-do: {}\r\ncontent-length: {}", self.model, body.len()),
        ];
        lines.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}")));
        let requests = || deployment.models.model.seen.lock().requests;
        let before = requests();
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(format!("{}\r\n\r\n{body}", lines.join("\r\n")).as_bytes()).await?;
        if self.until.is_some() {
            let is_asked = async || match requests() > before {
                true => Probe::Ready(()),
                false => Probe::NotYet("no request".to_owned()),
            };
            wait::until("a request at the model", TIMEOUT, is_asked).await?;
        }
        read_until(&mut stream, self.until.as_deref()).await?;
        Ok(Some(stream))
    }
}

/// Each limit's hits beyond those `before`, and the sum of the `held` ones.
pub(super) fn charges(usage: &Value, before: &Value) -> Value {
    let number = |value: &Value| value.as_i64().unwrap_or(0);
    let mut charges = json!({});
    for row in usage["limits"].as_array().into_iter().flatten() {
        let name = row["limit"].as_str().unwrap_or_default();
        charges[name] = (number(&row["hits"]) - number(&before[name])).into();
        charges["held"] = (number(&charges["held"]) + number(&row["held"])).into();
    }
    charges
}
