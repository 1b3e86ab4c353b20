//! Numbers above 32 bits in the fake and the tower layers. `tests/suites/client/` has the same for
//! real nodes.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::{Extension, Router};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tollgate_client::auth::{Admission, Identity, Usage};
use tollgate_client::layer::{AuthorizeLayer, HeaderStyle, RateLimitLayer};
use tollgate_client::testing::{Fake, Route};
use tollgate_client::{Algorithm, Check, Decide as _, Descriptor, NamedLimit, Slots};
use tower::{Layer as _, ServiceExt as _, service_fn};

const BILLION: u64 = 1_000_000_000;
const LIMIT: u64 = 50 * BILLION;
const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test]
async fn every_algorithm_counts_large_limits() {
    for algorithm in [
        Algorithm::FixedWindow,
        Algorithm::SlidingWindow,
        Algorithm::TokenBucket,
        Algorithm::Concurrent,
    ] {
        let fake = Fake::new().limit_by("large", LIMIT, MINUTE, algorithm);
        let reservation = fake.reserve(&Check::limit("large").hits(5 * BILLION)).await.unwrap();
        let status = &reservation.decision().statuses()[0];
        let limit = status.limit.as_ref().unwrap();
        assert_eq!(limit.algorithm, Some(algorithm));
        assert_eq!([limit.limit, limit.burst, status.remaining], [LIMIT, LIMIT, 45 * BILLION]);
    }
}

#[tokio::test]
async fn least_remaining_is_found_above_32_bits() {
    let fake = Fake::new().limit("a", LIMIT, MINUTE).limit("b", LIMIT, MINUTE);
    let limits = [NamedLimit::new("a"), NamedLimit::new("b").hits(7 * BILLION)];
    let decision = fake.check(&Check::limits(limits).hits(5 * BILLION)).await.unwrap();
    assert_eq!(decision.statuses()[0].remaining, 45 * BILLION);
    assert_eq!(decision.remaining(), Some(43 * BILLION));
}

#[tokio::test]
async fn rules_and_slots_take_large_numbers() {
    let fake = Fake::new().rule("api", &["user"], LIMIT, MINUTE).concurrent("jobs", LIMIT);
    let check = Check::descriptors("api", [Descriptor::new([("user", "ida")]).hits(5 * BILLION)]);
    assert_eq!(fake.check(&check).await.unwrap().remaining(), Some(45 * BILLION));
    let slots = Slots::new(fake);
    let slot = slots.acquire(&Check::limit("jobs").hits(6 * BILLION)).await.unwrap();
    assert_eq!(slot.decision().remaining(), Some(44 * BILLION));
}

#[tokio::test]
async fn commit_charges_a_large_excess() {
    let fake = Fake::new().limit("large", LIMIT, MINUTE);
    let reservation = fake.reserve(&Check::limit("large")).await.unwrap();
    let settled = reservation.commit(LIMIT + 5 * BILLION).await.unwrap();
    assert_eq!([settled.charged, settled.uncharged], [LIMIT + 5 * BILLION, 0]);
}

#[tokio::test]
async fn fake_refuses_limits_beyond_a_nodes() {
    let check = Check::limit("large");
    let largest = Fake::new().limit("large", 1 << 53, MINUTE);
    assert_eq!(largest.check(&check).await.unwrap().remaining(), Some((1 << 53) - 1));
    for limit in [(1 << 53) + 1, u64::MAX] {
        let error = Fake::new().limit("large", limit, MINUTE).check(&check).await.unwrap_err();
        assert_eq!(error.word(), "misconfigured");
    }
}

#[tokio::test]
async fn rate_limit_layer_writes_large_numbers() {
    for (style, name, expected) in [
        (HeaderStyle::RateLimit, "ratelimit-policy", "\"large\";q=50000000000;w=60"),
        (HeaderStyle::RateLimit, "ratelimit", "\"large\";r=45000000000;t=60;a=45000000000;w=60"),
        (HeaderStyle::XRateLimit, "x-ratelimit-limit", "50000000000"),
        (HeaderStyle::XRateLimit, "x-ratelimit-remaining", "45000000000"),
    ] {
        let fake = Fake::new().limit("large", LIMIT, MINUTE);
        let check = |_: &http::request::Parts| Some(Check::limit("large").hits(5 * BILLION));
        let inner =
            service_fn(async |_: Request<Body>| Ok::<_, Infallible>(Response::new(Body::empty())));
        let service = RateLimitLayer::new(fake, check).headers(style).layer(inner);
        let response = service.oneshot(Request::new(Body::empty())).await.unwrap();
        assert_eq!(response.headers()[name], expected);
    }
}

#[tokio::test]
async fn authorize_layer_charges_large_usage() {
    let fake = Fake::new()
        .key("good", Identity::of_client("acme"))
        .limit("tokens", LIMIT, MINUTE)
        .route("chat", Route::new().usage_limit("tokens", 5 * BILLION));
    let handler = async |admission: Extension<Admission>| {
        admission.report_usage(Usage::new(6 * BILLION, 7 * BILLION));
        admission.statuses()[0].remaining.to_string()
    };
    let app = Router::new().fallback(handler).layer(AuthorizeLayer::new(fake.clone(), "chat"));
    let request = Request::get("/").header("x-api-key", "good").body(Body::empty()).unwrap();
    let response = app.oneshot(request).await.unwrap();
    assert_eq!(response.headers()["ratelimit"], "\"tokens\";r=45000000000;t=60;a=45000000000;w=60");
    assert_eq!(response.collect().await.unwrap().to_bytes(), "45000000000");
    let peek = Check::limit("tokens").value("client", "acme").hits(0);
    assert_eq!(fake.peek(&peek).await.unwrap().remaining(), Some(37 * BILLION));
}
