//! The service that the scenarios of `tests/clients` call. It prints its port.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use http::{StatusCode, Uri};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tollgate_client::auth::{Admission, Identity, Usage};
use tollgate_client::layer::AuthorizeLayer;
use tollgate_client::{Builder, Check, Client, Decide as _, Decision, Error, NamedLimit};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut builder = Builder::from_env().on_error(|error| eprintln!("error: {error}"));
    if let Ok(millis) = std::env::var("TIMEOUT_MS") {
        builder = builder.timeout(Duration::from_millis(millis.parse()?));
    }
    let client = builder.build()?;
    let mut app = Router::new().route("/check", post(check)).route("/reserve", post(reserve));
    for route in ["api", "admin", "slots", "budget", "billed", "queue"] {
        let actions = Router::new()
            .route("/ok", get(ok))
            .route("/fail", get(fail))
            .route("/stream", get(stream))
            .route_layer(AuthorizeLayer::new(client.clone(), route));
        app = app.nest(&format!("/{route}"), actions);
    }
    let app = app.with_state(client.clone()).into_make_service_with_connect_info::<SocketAddr>();

    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    writeln!(std::io::stdout(), "{}", listener.local_addr()?.port())?;
    tokio::select! {
        result = axum::serve(listener, app) => result?,
        _ = terminate.recv() => client.shutdown().await,
    }
    Ok(())
}

async fn ok(admission: Admission, uri: Uri) -> Result<Response, StatusCode> {
    let Identity { client, tier, key_id, .. } = admission.identity();
    let mut response = respond(&json!({"client": client, "tier": tier, "key_id": key_id}));
    for parameter in uri.query().unwrap_or_default().split('&') {
        match parameter.split_once('=') {
            Some(("usage", input)) => admission.report_usage(Usage::new(parse(input)?, 0)),
            Some(("status", status)) => *response.status_mut() = parse(status)?,
            Some(("cost", cost)) => drop(response.headers_mut().insert("x-cost", parse(cost)?)),
            _ => {}
        }
    }
    Ok(response)
}

#[expect(clippy::panic, reason = "the scenarios test what follows a panic")]
async fn fail() {
    panic!("the scenario requested a failure");
}

async fn stream() -> Body {
    let ticks = tokio::time::interval(Duration::from_millis(50));
    Body::from_stream(futures_util::stream::unfold(ticks, |mut ticks| async {
        ticks.tick().await;
        Some((Ok::<_, Infallible>("line\n"), ticks))
    }))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Call {
    limits: Vec<Limit>,
    hits: Option<u64>,
    fail_open: bool,
    cost: Option<u64>,
    fail: bool,
}

#[derive(Deserialize)]
struct Limit {
    name: String,
    values: BTreeMap<String, String>,
}

impl Call {
    fn hits(&self) -> u64 {
        self.hits.unwrap_or(1)
    }

    fn check(&self) -> Check {
        let limits = self.limits.iter().map(|Limit { name, values }| {
            values.iter().fold(NamedLimit::new(name), |limit, (key, value)| limit.value(key, value))
        });
        Check::limits(limits).hits(self.hits())
    }
}

async fn check(client: State<Client>, body: String) -> Result<Response, StatusCode> {
    let call: Call = serde_json::from_str(&body).or(Err(StatusCode::BAD_REQUEST))?;
    let result = client.check(&call.check()).await;
    let statuses = result.iter().flat_map(Decision::statuses);
    let remaining: Vec<_> = statuses.map(|status| status.remaining).collect();
    let result = result.map(|decision| decision.allowed());
    let proceed = result.clone().unwrap_or_else(|error| call.fail_open && error.is_outage());
    Ok(respond(&json!({"outcome": outcome(result), "proceed": proceed, "remaining": remaining})))
}

async fn reserve(client: State<Client>, body: String) -> Result<Response, StatusCode> {
    let call: Call = serde_json::from_str(&body).or(Err(StatusCode::BAD_REQUEST))?;
    let result = async {
        let reservation = client.reserve(&call.check()).await?;
        let is_allowed = reservation.allowed();
        match call.cost {
            None if call.fail => reservation.cancel().await?,
            cost => reservation.commit(cost.unwrap_or(call.hits())).await?,
        };
        Ok(is_allowed)
    };
    let outcome = outcome(result.await);
    Ok(respond(&json!({"outcome": outcome})))
}

fn outcome(is_allowed: Result<bool, Error>) -> &'static str {
    match is_allowed.inspect_err(|error| eprintln!("error: {error}")) {
        Ok(true) => "allowed",
        Ok(false) => "denied",
        Err(error) if error.is_unavailable() => "unavailable",
        Err(_) => "error",
    }
}

fn parse<T: std::str::FromStr>(text: &str) -> Result<T, StatusCode> {
    text.parse().or(Err(StatusCode::BAD_REQUEST))
}

fn respond(body: &Value) -> Response {
    ([("content-type", "application/json")], body.to_string()).into_response()
}
