//! Compares the CPU time of `authorize` and the layer with that of the same request by the generated client.
//!
//! It needs Linux, `TOLLGATE_URL`, `TOLLGATE_TOKEN`, and an `API_KEY` for the route `api`. Only a
//! release build gives useful numbers.

use std::convert::Infallible;
use std::env;
use std::io::Write as _;
use std::time::Duration;

use tollgate_client::auth::{Request, Verdict};
use tollgate_client::layer::AuthorizeLayer;
use tollgate_client::{Authorize as _, Client};
use tollgate_proto::v1;
use tollgate_proto::v1::authorization_client::AuthorizationClient;
use tonic::metadata::AsciiMetadataValue;
use tower::{Layer as _, Service as _, ServiceExt as _, service_fn};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const DURATION: Duration = Duration::from_secs(10);
const CALLS_PER_ROUND: u32 = 200;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let urls = env::var("TOLLGATE_URL")?;
    let url = urls.split(',').next().unwrap_or_default().to_owned();
    let token = env::var("TOLLGATE_TOKEN")?;
    let key = env::var("API_KEY")?;

    let client = Client::builder().endpoint(&url).token(&token).build()?;
    let mut by_client = async || {
        let verdict = client.authorize(Request::route("api").header("x-api-key", &key)).await?;
        Ok(matches!(verdict, Verdict::Allowed(_)))
    };

    let channel = tonic::transport::Endpoint::from_shared(url)?.connect().await?;
    let mut bare = AuthorizationClient::new(channel);
    let bearer: AsciiMetadataValue = format!("Bearer {token}").parse()?;
    let session = format!("{:032}", std::process::id());
    let mut sequence = 0;
    let mut call = async |mut message: v1::AuthorizeRequest| {
        sequence += 1;
        let session = session.clone();
        message.route = "api".to_owned();
        message.headers = vec![v1::Header { name: "x-api-key".into(), value: key.clone().into() }];
        (message.can_hold, message.can_wait) = (true, true);
        message.attempt =
            Some(v1::Attempt { session, sequence, oldest: sequence, is_retry: false });
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("authorization", bearer.clone());
        request.set_timeout(Duration::from_secs(2));
        bare.authorize(request).await.map(tonic::Response::into_inner)
    };
    let mut by_tonic = async || {
        let response = call(v1::AuthorizeRequest::default()).await?;
        Ok(response.verdict() == v1::AuthorizeVerdict::Allowed)
    };
    compare("rust", &mut by_client, &mut by_tonic).await?;

    let incoming = || http::Request::get("/hello").header("x-api-key", &key).body(());
    let handler = service_fn(async |_| Ok::<_, Infallible>(http::Response::new(String::new())));
    let mut service = AuthorizeLayer::new(client, "api").layer(handler);
    let mut by_layer =
        async || Ok(service.ready().await?.call(incoming()?).await?.status().is_success());
    let mut by_hand = async || {
        let request = incoming()?;
        let (method, path) = (request.method().to_string(), request.uri().to_string());
        let decision = call(v1::AuthorizeRequest { method, path, ..Default::default() }).await?;
        let v1::HttpResponse { status, headers, .. } = decision.response.unwrap_or_default();
        let mut response = http::Response::builder().status(u16::try_from(status)?);
        for v1::Header { name, value } in headers {
            response = response.header(name, value);
        }
        Ok(response.body(())?.status().is_success())
    };
    compare("rust middleware", &mut by_layer, &mut by_hand).await
}

async fn compare(
    name: &str,
    client: &mut impl AsyncFnMut() -> Result<bool>,
    bare: &mut impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    let mut client_us = Vec::new();
    let mut bare_us = Vec::new();
    let timer = tokio::spawn(tokio::time::sleep(DURATION));
    while !timer.is_finished() {
        client_us.push(round(client).await?);
        bare_us.push(round(bare).await?);
    }
    let line = serde_json::json!({
        "name": name, "client_us": median(client_us), "bare_us": median(bare_us),
    });
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

/// The CPU time of one call, in microseconds.
async fn round(is_allowed: &mut impl AsyncFnMut() -> Result<bool>) -> Result<f64> {
    let before = cpu_nanos()?;
    for _ in 0..CALLS_PER_ROUND {
        if !is_allowed().await? {
            return Err("a request was not allowed; check API_KEY and its plan".into());
        }
    }
    Ok((cpu_nanos()? - before) / 1000.0 / f64::from(CALLS_PER_ROUND))
}

/// The CPU time of the main thread, which does all the work.
fn cpu_nanos() -> Result<f64> {
    let times = std::fs::read_to_string("/proc/self/schedstat")?;
    Ok(times.split(' ').next().unwrap_or_default().parse()?)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
