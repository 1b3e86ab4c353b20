//! One attempt to deliver an event, signed as the Standard Webhooks specification says.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use tollgate_auth::jwks::HttpFetcher;
use tollgate_config::Webhook;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_runtime::backoff;

/// First attempts that one webhook gets at once, and as many retries.
pub(super) const LANES: usize = 8;

/// A failed attempt.
pub(super) struct Failure {
    pub(super) error: String,
    /// The pause that the receiver asks for.
    pub(super) retry_after: Option<Duration>,
}

/// Posts an event. Only a 2xx status is a success, and redirects are not followed.
pub(super) async fn post(
    webhook: &Webhook,
    fetcher: &HttpFetcher,
    id: &str,
    body: String,
    now: Wall,
) -> Result<(), Failure> {
    let failure =
        |error: &dyn std::fmt::Display| Failure { error: error.to_string(), retry_after: None };
    let timestamp = now.as_nanos() / NANOS_PER_SECOND;
    let request = Request::post(&webhook.url)
        .header(CONTENT_TYPE, "application/json")
        .header("webhook-id", id.as_bytes())
        .header("webhook-timestamp", timestamp)
        .header("webhook-signature", signatures(&webhook.secrets, id, timestamp, &body))
        .body(body.into())
        .map_err(|error| failure(&error))?;
    let response =
        tokio::time::timeout(webhook.timeout, fetcher.deliver(&request, 2 * LANES)).await;
    let head =
        response.map_err(|_| failure(&"the request timed out"))?.map_err(|it| failure(&it))?;
    if head.status.is_success() {
        return Ok(());
    }
    let asked = backoff::retry_after(&head.headers, Some(now));
    // The specification disables an endpoint that is gone, but only the file can do that here.
    let retry_after = asked.or((head.status == StatusCode::GONE).then_some(Duration::MAX));
    let error = format!("the response has status {}", head.status.as_u16());
    Err(Failure { error, retry_after })
}

/// A signature by each secret, so that a receiver can change its own at any time.
fn signatures(secrets: &[Box<[u8]>], id: &str, timestamp: u64, body: &str) -> String {
    let signed = format!("{id}.{timestamp}.{body}");
    let sign =
        |secret: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), signed.as_bytes());
    Vec::from_iter(secrets.iter().map(|it| format!("v1,{}", STANDARD.encode(sign(it))))).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_the_reference_libraries() {
        let secret = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap().into();
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", r#"{"test": 2432232314}"#);
        let signature = signatures(&[secret], id, 1_614_265_330, body);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }
}
