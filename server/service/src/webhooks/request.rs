//! One attempt to deliver an event, signed as the Standard Webhooks specification says.

use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{Request, StatusCode};
use tollgate_auth::jwks::HttpFetcher;
use tollgate_config::Webhook;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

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
        .header("webhook-id", id)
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
    let asked = head.headers.get(RETRY_AFTER).and_then(|it| pause(it.to_str().ok()?, timestamp));
    // The specification disables an endpoint that is gone, but only the file can do that here.
    let retry_after = asked.or((head.status == StatusCode::GONE).then_some(Duration::MAX));
    let error = format!("the response has status {}", head.status.as_u16());
    Err(Failure { error, retry_after })
}

/// The length of a `Retry-After` that is sent at `now`, in seconds since 1970.
fn pause(value: &str, now: u64) -> Option<Duration> {
    let until = || httpdate::parse_http_date(value).ok()?.duration_since(UNIX_EPOCH).ok();
    let left = || Some(until()?.as_secs().saturating_sub(now));
    value.parse().ok().or_else(left).map(Duration::from_secs)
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
    fn retry_after_is_seconds_or_a_date() {
        let values = ["7", "Thu, 01 Jan 1970 00:01:10 GMT", "Thu, 01 Jan 1970 00:00:01 GMT", "x"];
        let seconds = values.map(|value| pause(value, 10).map(|it| it.as_secs()));
        assert_eq!(seconds, [Some(7), Some(60), Some(0), None]);
    }

    #[test]
    fn signature_matches_the_reference_libraries() {
        let secret = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap().into();
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", r#"{"test": 2432232314}"#);
        let signature = signatures(&[secret], id, 1_614_265_330, body);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }
}
