//! An axum service that requires an API key, and applies the plan of the key's client.
//!
//! ```console
//! $ export TOLLGATE_URL=http://127.0.0.1:8081 TOLLGATE_TOKEN=…
//! $ cargo run -p tollgate-client --features axum --example axum
//! listening on 127.0.0.1:3000
//! $ curl -i -H "x-api-key: $KEY" http://127.0.0.1:3000/hello
//! ```
//!
//! The token needs the permission `authorize`, and the node's `tollgate.yaml` has the route:
//!
//! ```yaml
//! providers:
//!   keys: {api_key: {}}
//! limits:
//!   plan: {by: [client], limit: 3, window: 60s}
//! routes:
//!   - {id: api, match: {path: /*}, auth: keys, limits: [plan]}
//! ```

use std::error::Error;
use std::io::Write as _;
use std::net::SocketAddr;

use axum::Router;
use axum::response::IntoResponse;
use axum::routing::get;
use serde_json::json;
use tokio::net::TcpListener;
use tollgate_client::{Client, auth::Identity, layer::AuthorizeLayer};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let protect = AuthorizeLayer::new(Client::from_env()?, "api");
    let app = Router::new().route("/hello", get(hello)).route_layer(protect);

    let port = std::env::var("PORT").map_or(Ok(3000), |port| port.parse())?;
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    writeln!(std::io::stdout(), "listening on {}", listener.local_addr()?)?;
    axum::serve(listener, app.into_make_service_with_connect_info::<SocketAddr>()).await?;
    Ok(())
}

async fn hello(identity: Identity) -> impl IntoResponse {
    let body = json!({"client": identity.client, "tier": identity.tier});
    ([("content-type", "application/json")], body.to_string())
}
