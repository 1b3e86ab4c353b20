//! The tower layer's responses and headers.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use tollgate_client::layer::{HeaderStyle, RateLimitLayer};
use tollgate_client::testing::{Fake, RecordedCall};
use tollgate_client::{Check, Error, Reason};
use tower::{Layer as _, Service, ServiceExt as _};

/// Counts its calls; ready once, and again only for a clone.
#[derive(Default)]
struct Inner {
    calls: Arc<AtomicUsize>,
    is_ready: bool,
}

impl Clone for Inner {
    fn clone(&self) -> Self {
        Self { calls: Arc::clone(&self.calls), is_ready: false }
    }
}

impl Service<Request<Body>> for Inner {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.is_ready = true;
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<Body>) -> Self::Future {
        assert!(self.is_ready, "called without having been found ready");
        self.calls.fetch_add(1, Ordering::Relaxed);
        ready(Ok(Response::new(Body::from("inner"))))
    }
}

fn by_client(parts: &http::request::Parts) -> Option<Check> {
    let client = parts.headers.get("x-client")?.to_str().ok()?;
    Some(Check::limit("api").value("client", client))
}

fn request(client: Option<&str>) -> Request<Body> {
    let builder = Request::builder().uri("/");
    let builder = client.into_iter().fold(builder, |b, client| b.header("x-client", client));
    builder.body(Body::empty()).unwrap()
}

fn fake() -> Fake {
    let fake = Fake::new().limit("api", 2, Duration::from_secs(60));
    fake.advance(Duration::from_millis(19_500));
    fake
}

async fn send(
    layer: &RateLimitLayer<Fake, fn(&http::request::Parts) -> Option<Check>>,
    client: Option<&str>,
) -> (StatusCode, HeaderMap, String) {
    let response = layer.layer(Inner::default()).oneshot(request(client)).await.unwrap();
    let (parts, body) = response.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    (parts.status, parts.headers, String::from_utf8(body.to_vec()).unwrap())
}

fn layer(fake: &Fake) -> RateLimitLayer<Fake, fn(&http::request::Parts) -> Option<Check>> {
    RateLimitLayer::new(fake.clone(), by_client)
}

#[tokio::test]
async fn responses_report_remaining_and_retry_after() {
    let layer = layer(&fake());
    let (status, headers, body) = send(&layer, Some("alice")).await;
    assert_eq!((status, body.as_str()), (StatusCode::OK, "inner"));
    assert_eq!(headers["ratelimit-policy"], "\"api\";q=2;w=60");
    assert_eq!(headers["ratelimit"], "\"api\";r=1;t=41;a=1;w=41");
    assert!(!headers.contains_key("retry-after"));

    assert_eq!(send(&layer, Some("alice")).await.0, StatusCode::OK);
    let (status, headers, body) = send(&layer, Some("alice")).await;
    assert_eq!(status, StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(headers["retry-after"], "41");
    assert_eq!(headers["ratelimit"], "\"api\";r=0;t=41;a=0;w=41");
    assert_eq!(headers["content-type"], "application/json");
    assert!(body.starts_with(r#"{"error":"over_limit","message":""#), "{body}");
    assert!(body.contains("41s") && body.ends_with("\"}"), "{body}");
    assert_eq!(send(&layer, Some("bob")).await.0, StatusCode::OK);
}

#[tokio::test]
async fn header_style_is_configurable() {
    let (status, headers, _) =
        send(&layer(&fake()).headers(HeaderStyle::XRateLimit), Some("alice")).await;
    assert_eq!(status, StatusCode::OK);
    assert_eq!(headers["x-ratelimit-limit"], "2");
    assert_eq!(headers["x-ratelimit-remaining"], "1");
    assert_eq!(headers["x-ratelimit-reset"], "41");
    assert!(!headers.contains_key("ratelimit"));
    let (_, headers, _) = send(&layer(&fake()).headers(HeaderStyle::Off), Some("alice")).await;
    assert!(headers.is_empty());
}

#[tokio::test]
async fn oversized_request_omits_retry_after() {
    let key = |_: &http::request::Parts| Some(Check::limit("api").hits(3));
    let service = RateLimitLayer::new(fake(), key).layer(Inner::default());
    let response = service.oneshot(request(None)).await.unwrap();
    assert_eq!(response.status(), StatusCode::TOO_MANY_REQUESTS);
    assert!(!response.headers().contains_key("retry-after"));
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert!(body.starts_with(br#"{"error":"over_limit","message":""#), "{body:?}");
    assert!(!body.iter().any(u8::is_ascii_digit), "no wait is promised: {body:?}");
}

#[tokio::test]
async fn error_message_is_not_leaked() {
    let fake = fake();
    let reason = Reason::Other("\"}, {".into());
    let message = "secret \"quoted\"".to_owned();
    let executed = tollgate_client::Executed::Maybe;
    let retry_after = Some(Duration::from_millis(1200));
    fake.fail_next(Error::Refused { reason, message, executed, retry_after });
    let (_, headers, body) = send(&layer(&fake), Some("alice")).await;
    assert_eq!(headers["retry-after"], "2");
    assert!(
        body.starts_with("{\"error\":\"\",\"message\":\"") && !body.contains("secret"),
        "{body}"
    );
}

#[tokio::test]
async fn missing_key_skips_the_check() {
    let fake = fake();
    let (status, headers, _) = send(&layer(&fake), None).await;
    assert_eq!((status, headers.is_empty()), (StatusCode::OK, true));
    assert!(fake.calls().is_empty());
    let _ = send(&layer(&fake), Some("alice")).await;
    assert_eq!(fake.calls(), [RecordedCall::Check(Check::limit("api").value("client", "alice"))]);
}

/// [`Inner`] panics if an instance that was not polled ready is called.
#[tokio::test]
async fn ready_service_instance_is_called() {
    let inner = Inner::default();
    let calls = Arc::clone(&inner.calls);
    let mut service = layer(&fake()).layer(inner);
    for client in [Some("alice"), None, Some("alice")] {
        let response = service.ready().await.unwrap().call(request(client));
        assert_eq!(response.await.unwrap().status(), StatusCode::OK);
    }
    let denied = service.ready().await.unwrap().call(request(Some("alice"))).await.unwrap();
    assert_eq!(denied.status(), StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(calls.load(Ordering::Relaxed), 3, "a denied request does not reach the service");
}
