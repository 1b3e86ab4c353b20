//! Sends a scenario's request in the form that its deployment takes, and reads the response.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::Context as _;
use serde_json::{Map, Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_tests::http::{self, HttpResponse};

use super::deployment::{Deployment, Kind};
use super::scenario::{Request, merge};
use super::service::ServiceCall;

const DEFAULT_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// A request with its defaults and credentials.
pub(super) struct PreparedRequest<'a> {
    target: &'a str,
    method: &'a str,
    host: &'a str,
    from: IpAddr,
    headers: Vec<(&'a str, String)>,
    body: String,
    /// What a service would know of the request, by the keys of `by`.
    values: Value,
}

impl<'a> PreparedRequest<'a> {
    /// `keys` has the output of each `keys create` by its saved name.
    pub(super) fn new(
        request: &'a Request,
        deployment: &Deployment,
        keys: &Value,
    ) -> anyhow::Result<Self> {
        let host = request.host.as_deref().unwrap_or("shop.test");
        let from = request.from.unwrap_or(DEFAULT_CLIENT);
        let mut values = json!({"ip": from, "host": host, "path": request.target});
        let mut headers = Vec::new();
        for (name, value) in &request.headers {
            values[format!("header:{name}")] = json!(value);
            headers.push((name.as_str(), value.clone()));
        }
        if let Some(name) = &request.key {
            headers.push(("x-api-key", keys[name]["key"].as_str().context("no such key")?.into()));
            merge(&mut values, &keys[name]["issued"]);
            values["key"] = keys[name]["issued"]["id"].clone();
        }
        if let Some(claims) = &request.jwt {
            let token = deployment.issuer.token("", claims)?;
            headers.push(("authorization", format!("Bearer {token}")));
            let identity =
                json!({"user": claims["sub"], "client": claims["azp"], "tier": claims["tier"]});
            merge(&mut values, &identity);
            for (name, value) in claims.as_object().into_iter().flatten() {
                values[format!("claim:{name}")] = value.clone();
            }
        }
        merge(&mut values, &json!(request.values));
        let method = request.method.as_deref().unwrap_or("GET");
        let text = |body: &Value| body.as_str().map_or_else(|| body.to_string(), str::to_owned);
        let body = request.body.as_ref().map(text).unwrap_or_default();
        Ok(Self { target: &request.target, method, host, from, headers, body, values })
    }

    /// A node's explanation, with `left` and `quota` as a response has them.
    pub(super) async fn explain(
        &self,
        deployment: &Deployment,
        turn: usize,
    ) -> anyhow::Result<Value> {
        let headers = self.headers.iter().map(|(name, it)| json!({"name": name, "value": it}));
        let input = json!({
            "url": format!("http://{}{}", self.host, self.target),
            "method": self.method,
            "headers": headers.collect::<Value>(),
            "body": self.body,
            "client_ip": self.from,
        });
        let mut explained = deployment.admin(turn, "/v1/explain/request", Some(input)).await?;
        for counter in explained["counters"].as_array().cloned().unwrap_or_default() {
            let name = counter["limit"].as_str().context("no limit")?;
            explained["left"][name] = counter["remaining"].clone();
            explained["quota"][name] = counter["number"].clone();
        }
        Ok(explained)
    }

    /// Calls `Authorize`, with the body among its values.
    pub(super) async fn authorize(
        &self,
        deployment: &Deployment,
        turn: usize,
    ) -> anyhow::Result<ServiceCall> {
        let Self { target, method, host, from, .. } = self;
        let request = json!({
            "method": method, "scheme": "http", "host": host, "path": target, "ip": from,
            "headers": Value::from_iter(self.headers.clone()), "values": {"body": self.body},
        });
        let members = [turn, turn + 1].map(|turn| deployment.api_addresses(turn).http);
        ServiceCall::authorize(members, request, turn).await
    }

    pub(super) async fn send(&self, deployment: &Deployment, turn: usize) -> anyhow::Result<Value> {
        if deployment.kind == Kind::Authorize {
            let call = self.authorize(deployment, turn).await?;
            call.end(deployment.api_addresses(turn + 2).http, json!({})).await?;
            return Ok(observe(&call.response()?));
        }
        if deployment.kind == Kind::Api {
            let check = self.to_check(&deployment.config)?;
            return call(deployment.api_addresses(turn).http, "check", check.to_string()).await;
        }
        let address = deployment.route_address(turn);
        let from = self.from.to_string();
        let mut headers: Vec<_> =
            self.headers.iter().map(|(name, it)| (*name, it.as_str())).collect();
        headers.push(("x-forwarded-for", &from));
        if deployment.kind == Kind::Agent {
            headers.push(("x-forwarded-method", self.method));
            headers.push(("x-forwarded-host", self.host));
            headers.push(("x-forwarded-uri", self.target));
            return Ok(observe(&http::get(address, "/auth/forward", &headers).await?));
        }
        headers.push(("host", self.host));
        let mut stream = TcpStream::connect(address).await?;
        if matches!(deployment.kind, Kind::Envoy | Kind::ExtProc) {
            let line = match self.from {
                IpAddr::V4(_) => format!("PROXY TCP4 {from} 127.0.0.1 1 1\r\n"),
                IpAddr::V6(_) => format!("PROXY TCP6 {from} ::1 1 1\r\n"),
            };
            stream.write_all(line.as_bytes()).await?;
        }
        let method = self.method.parse()?;
        let body = self.body.clone().into();
        Ok(observe(&http::send_over(stream, address, method, self.target, &headers, body).await?))
    }

    /// The check of the limits of the route whose ID is the path's first segment.
    fn to_check(&self, config: &Value) -> anyhow::Result<Value> {
        let id = self.target.split(['/', '?']).nth(1).unwrap_or_default();
        let uses = config["routes"][id]["limits"].as_array().context("the route has no limits")?;
        let mut limits = Vec::new();
        for entry in uses {
            let name = entry.get("name").unwrap_or(entry).as_str().context("no name")?;
            let hits = entry["cost"].as_u64().unwrap_or(1);
            let by = config["limits"][name]["by"].as_array().into_iter().flatten();
            let by = by.filter_map(Value::as_str);
            let values: Map<_, _> = by.map(|key| (key.into(), self.values[key].clone())).collect();
            let tier = self.values["tier"].as_str().unwrap_or_default();
            let mut limit = json!({"name": name, "values": values, "tier": tier});
            if uses.len() == 1 {
                return Ok(json!({"subject": {"limit": limit}, "hits": hits}));
            }
            limit["hits"] = hits.into();
            limits.push(limit);
        }
        Ok(json!({"subject": {"limits": limits}}))
    }
}

/// Calls the decision API.
pub(super) async fn call(address: SocketAddr, verb: &str, body: String) -> anyhow::Result<Value> {
    let headers = [("content-type", "application/json"), ("tollgate-timeout-ms", "10000")];
    Ok(observe(&http::post(address, &format!("/v1/{verb}"), &headers, body).await?))
}

/// A response's status, body and headers, in the terms of a step's `expect`.
fn observe(response: &HttpResponse) -> Value {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let mut seen = json!({
        "status": response.status.as_u16(),
        "error": body["error"],
        "body": body,
        "left": parameters(response.header("ratelimit"), "r="),
        "quota": parameters(response.header("ratelimit-policy"), "q="),
    });
    for name in response.headers.keys() {
        let text = response.header(name.as_str()).unwrap_or_default();
        seen[name.as_str()] = serde_json::from_str(text).unwrap_or_else(|_| text.into());
    }
    seen
}

/// One parameter of each item in a list such as `"plan";r=4;t=60`, by the item's name.
fn parameters(list: Option<&str>, prefix: &str) -> Value {
    let parameter = |item: &str| {
        let mut parts = item.split(';');
        let name = parts.next()?.trim_matches([' ', '"']).to_owned();
        Some((name, parts.find_map(|part| part.strip_prefix(prefix))?.parse::<u64>().ok()?))
    };
    list.unwrap_or_default().split(',').filter_map(parameter).collect()
}
