//! The layer stacked with others: every body type passes through, and denials are JSON.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::routing::get;
use axum::{BoxError, Router};
use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use tollgate_client::Check;
use tollgate_client::layer::RateLimitLayer;
use tollgate_client::testing::Fake;
use tower::{Layer as _, Service, ServiceExt as _};
use tower_http::compression::CompressionLayer;
use tower_http::decompression::DecompressionLayer;
use tower_http::trace::TraceLayer;

/// Long enough to be compressed.
const TEXT: &str = "a response of the service that is worth its compression";

fn key(_: &Parts) -> Option<Check> {
    Some(Check::limit("api"))
}

/// Allows one request.
fn limited() -> RateLimitLayer<Fake, fn(&Parts) -> Option<Check>> {
    RateLimitLayer::new(Fake::new().limit("api", 1, Duration::from_secs(60)), key)
}

fn router() -> Router {
    Router::new().route("/", get(|| async { TEXT }))
}

/// Sends two requests as a client that takes compressed responses; returns whether the first
/// response was one that is compressed on request.
async fn allows_one_and_denies_the_next<S, B>(service: S) -> bool
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible> + Clone,
    B: http_body::Body<Data = Bytes>,
    B::Error: Into<BoxError>,
{
    let client = DecompressionLayer::new().layer(service);
    let allowed = client.clone().oneshot(Request::new(Body::empty())).await.unwrap();
    assert_eq!(allowed.status(), StatusCode::OK);
    let is_compressible = allowed.headers().contains_key("vary");
    assert_eq!(allowed.into_body().collect().await.unwrap().to_bytes(), TEXT);

    let denied = client.oneshot(Request::new(Body::empty())).await.unwrap();
    assert_eq!(denied.status(), StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(denied.headers()["content-type"], "application/json");
    let json = denied.into_body().collect().await.unwrap().to_bytes();
    assert!(json.starts_with(b"{\"error\":\"over_limit\",\"message\":\""), "{json:?}");
    is_compressible
}

#[tokio::test]
async fn the_limit_works_outside_other_layers() {
    let others = (TraceLayer::new_for_http(), CompressionLayer::new());
    let app = router().layer((limited().any_body(), others));
    assert!(allows_one_and_denies_the_next(app).await);
    let traced = TraceLayer::new_for_http().layer(CompressionLayer::new().layer(router()));
    assert!(allows_one_and_denies_the_next(limited().any_body().layer(traced)).await);
}

#[tokio::test]
async fn the_limit_works_inside_other_layers() {
    let app = router().layer((TraceLayer::new_for_http(), CompressionLayer::new(), limited()));
    assert!(allows_one_and_denies_the_next(app).await);
    let compressed = CompressionLayer::new().layer(limited().any_body().layer(router()));
    let traced = TraceLayer::new_for_http().layer(compressed);
    assert!(allows_one_and_denies_the_next(traced).await);
}

#[tokio::test]
async fn the_limit_works_before_tonic() {
    let routes = tonic::service::Routes::from(router());
    assert!(!allows_one_and_denies_the_next(limited().any_body().layer(routes)).await);
}

#[tokio::test]
async fn the_limit_works_before_boxed_bodies() {
    let boxed = tower::service_fn(|_: Request<Body>| async {
        Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(TEXT.as_bytes())).boxed()))
    });
    assert!(!allows_one_and_denies_the_next(limited().any_body().layer(boxed)).await);
    let unsync = tower::service_fn(|_: Request<Body>| async {
        let body = Full::new(Bytes::from_static(TEXT.as_bytes()));
        Ok::<_, Infallible>(Response::new(body.boxed_unsync()))
    });
    assert!(!allows_one_and_denies_the_next(limited().any_body().layer(unsync)).await);
}

/// No `http_body::Body`, but made from `Bytes`: the layer's response has the same type.
#[tokio::test]
async fn plain_bytes_keep_their_type() {
    let inner = tower::service_fn(|_: Request<()>| async {
        Ok::<_, Infallible>(Response::new(TEXT.as_bytes().to_vec()))
    });
    let service = limited().layer(inner);
    let allowed: Response<Vec<u8>> = service.clone().oneshot(Request::new(())).await.unwrap();
    assert_eq!((allowed.status(), allowed.into_body()), (StatusCode::OK, TEXT.into()));
    let denied = service.oneshot(Request::new(())).await.unwrap();
    assert_eq!(denied.status(), StatusCode::TOO_MANY_REQUESTS);
    assert!(denied.body().starts_with(b"{\"error\":\"over_limit\""));
}
