//! The layer's error handling: which errors fail open, and the responses to the others.

use std::convert::Infallible;
use std::time::Duration;

use http::request::Parts;
use http::{Request, Response, StatusCode};
use tollgate_client::layer::{OnError, RateLimitLayer};
use tollgate_client::testing::Fake;
use tollgate_client::{Check, Error, Executed, Reason};
use tower::{Layer as _, ServiceExt as _};

const BOTH: [OnError; 2] = [OnError::Refuse, OnError::Pass];

/// The response where the check fails with this error.
async fn response(error: &Error, on_error: OnError) -> Response<Vec<u8>> {
    let fake = Fake::new().limit("api", 2, Duration::from_secs(60));
    fake.fail_next(error.clone());
    let key = |_: &Parts| Some(Check::limit("api"));
    let inner = tower::service_fn(|_: Request<()>| async {
        Ok::<_, Infallible>(Response::new(b"inner".to_vec()))
    });
    let service = RateLimitLayer::new(fake, key).on_error(on_error).layer(inner);
    service.oneshot(Request::new(())).await.unwrap()
}

fn refused(reason: Reason) -> Error {
    let (message, executed) = (String::new(), Executed::No);
    Error::Refused { reason, message, executed, retry_after: None }
}

fn assert_refused(response: &Response<Vec<u8>>, status: StatusCode, error: &Error) {
    assert_eq!(response.status(), status, "{error}");
    assert_eq!(response.headers()["content-type"], "application/json");
    let body = String::from_utf8_lossy(response.body());
    let start = format!("{{\"error\":\"{}\",\"message\":\"", error.word());
    assert!(body.starts_with(&start) && body.ends_with("\"}"), "{body}");
}

#[tokio::test]
async fn an_outage_passes_only_where_configured() {
    let (endpoint, message, executed) = (String::new(), String::new(), Executed::No);
    let mut outages = vec![
        Error::Unavailable { endpoint, message, executed },
        Error::DeadlineExceeded { timeout: Duration::from_secs(1), executed },
    ];
    let reasons = [
        Reason::NoLeader,
        Reason::NotLoaded,
        Reason::Removed,
        Reason::TimedOut,
        Reason::DeadlineExceeded,
        Reason::Internal,
        Reason::LedgerFull,
        Reason::IdempotencyFull,
        Reason::ReservationsFull,
        Reason::NoRoom,
        Reason::Overloaded,
        Reason::StreamEnded,
    ];
    outages.extend(reasons.map(refused));
    for error in outages {
        let passed = response(&error, OnError::Pass).await;
        assert_eq!((passed.status(), passed.body().as_slice()), (StatusCode::OK, &b"inner"[..]));
        let refused = response(&error, OnError::Refuse).await;
        assert_refused(&refused, StatusCode::SERVICE_UNAVAILABLE, &error);
        assert_eq!(refused.headers()["retry-after"], "1");
    }
}

#[tokio::test]
async fn a_request_at_fault_never_passes() {
    let faults = [
        (Reason::BadRequest, StatusCode::BAD_REQUEST, false),
        (Reason::IdempotencyConflict, StatusCode::CONFLICT, false),
        (Reason::AddressFull, StatusCode::TOO_MANY_REQUESTS, true),
    ];
    for (reason, status, is_retryable) in faults {
        let error = refused(reason);
        for on_error in BOTH {
            let response = response(&error, on_error).await;
            assert_refused(&response, status, &error);
            assert_eq!(response.headers().contains_key("retry-after"), is_retryable, "{error}");
        }
    }
}

#[tokio::test]
async fn overload_and_misconfiguration_never_pass() {
    let errors = [
        Error::Overloaded { in_flight_max: 1 },
        Error::BadAnswer { what: "no verdict" },
        Error::Misconfigured { what: "endpoint".into(), why: "no address".into() },
        refused(Reason::UnknownLimit),
        refused(Reason::Unauthenticated),
        refused(Reason::PermissionDenied),
        refused(Reason::Other("from_the_future".into())),
    ];
    for error in errors {
        for on_error in BOTH {
            let response = response(&error, on_error).await;
            assert_refused(&response, StatusCode::SERVICE_UNAVAILABLE, &error);
            assert_eq!(response.headers()["retry-after"], "1");
        }
    }
}
