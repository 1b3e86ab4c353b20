//! The headers that Tollgate adds, which every other proxy must add too.

use std::net::SocketAddr;

use anyhow::ensure;
use tollgate_tests::http;

use super::case::HOST;
use super::origin::ECHO_PATH;

/// For proxies that generate none.
pub(crate) const REQUEST_ID: &str = "019b72c1-5a40-7000-8000-000000000001";

/// Of a forwarded request, with typical values.
pub(crate) const ADDED: [(&str, &str); 8] = [
    ("x-request-id", REQUEST_ID),
    ("x-trace-id", "019b72c15a4070008000000000000001"),
    ("x-real-ip", "127.0.0.1"),
    ("x-forwarded-for", "127.0.0.1"),
    ("x-forwarded-proto", "http"),
    ("x-forwarded-host", HOST),
    ("x-forwarded-port", "8000"),
    ("cdn-loop", "tollgate"),
];

/// Of a 429, besides the request ID.
pub(crate) const DENIAL: [(&str, &str); 6] = [
    ("retry-after", "60"),
    ("x-ratelimit-limit", "1"),
    ("x-ratelimit-remaining", "0"),
    ("x-ratelimit-reset", "1800000000"),
    ("ratelimit-policy", "\"rare\";q=1;w=60"),
    ("ratelimit", "\"rare\";r=0;t=60"),
];

/// Fails unless a proxy adds them to a forwarded request, and the request ID to its response.
pub(crate) async fn check(proxy: SocketAddr) -> anyhow::Result<()> {
    let response = http::get(proxy, ECHO_PATH, &[]).await?;
    let forwarded = response.text().to_ascii_lowercase();
    for (name, _) in ADDED {
        ensure!(forwarded.contains(&format!("\n{name}: ")), "no {name} is added: {forwarded}");
    }
    ensure!(response.header("x-request-id").is_some(), "the response has no x-request-id");
    Ok(())
}
