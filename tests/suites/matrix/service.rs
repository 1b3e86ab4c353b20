//! Plays a service that calls `Authorize` from its own code, and reports how its handlers end.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::http::HttpResponse;

use super::request::call;
use super::scenario::merge;

/// A decision, and the session that asked for it.
pub(super) struct ServiceCall {
    session: String,
    decision: Value,
}

impl ServiceCall {
    /// Calls one member, and repeats the call at another as if the response had been lost.
    pub(super) async fn authorize(
        members: [SocketAddr; 2],
        mut request: Value,
        turn: usize,
    ) -> anyhow::Result<Self> {
        let (session, mut decision) = (format!("{turn:016}"), Value::Null);
        for (member, is_retry) in members.into_iter().zip([false, true]) {
            let attempt =
                json!({"session": session, "sequence": 1, "oldest": 1, "is_retry": is_retry});
            merge(&mut request, &json!({"can_hold": true, "can_wait": true, "attempt": attempt}));
            decision = post(member, "authorize", &request).await?;
        }
        let is_allowed = decision["verdict"] == "allowed";
        ensure!(is_allowed == (decision["response"]["status"] == 200), "{decision}");
        Ok(Self { session, decision })
    }

    /// The response that the service sends.
    pub(super) fn response(&self) -> anyhow::Result<HttpResponse> {
        let (response, mut headers) = (&self.decision["response"], http::HeaderMap::new());
        for (name, value) in response["headers"].as_object().context("no headers")? {
            let value = value.as_str().context("no text")?.as_bytes().try_into()?;
            headers.insert(http::HeaderName::from_lowercase(name.as_bytes())?, value);
        }
        Ok(HttpResponse {
            status: response["status"].to_string().parse()?,
            headers,
            body: response["body"].as_str().context("no body")?.to_owned().into(),
        })
    }

    /// Settles the request's hold, if it has one.
    pub(super) async fn end(&self, member: SocketAddr, mut report: Value) -> anyhow::Result<()> {
        if let Some(hold) = self.decision.get("hold") {
            report["ticket"] = hold["ticket"].clone();
            post(member, "authorize/settle", &report).await?;
        } else if report["end"] == "not_started" {
            let calls = json!({"session": self.session, "sequences": [1]});
            post(member, "authorize/abandon", &calls).await?;
        }
        Ok(())
    }
}

async fn post(member: SocketAddr, verb: &str, body: &Value) -> anyhow::Result<Value> {
    let mut seen = call(member, verb, body.to_string()).await?;
    ensure!(seen["status"] == 200, "{verb}: {seen}");
    Ok(seen["body"].take())
}
