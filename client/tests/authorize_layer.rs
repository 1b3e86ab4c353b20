//! `AuthorizeLayer` in axum and tonic, and around each way in which a response can end.

use std::convert::Infallible;
use std::future::ready;
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use axum::routing::get;
use axum::{Extension, Router};
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use tokio::net::TcpListener;
use tollgate_client::Error;
use tollgate_client::auth::{Admission, End, Identity, Usage};
use tollgate_client::layer::AuthorizeLayer;
use tollgate_client::testing::{Fake, RecordedCall, Route};
use tollgate_client::{Check, Decide as _};
use tollgate_proto::v1;
use tollgate_proto::v1::authorization_client::AuthorizationClient;
use tollgate_proto::v1::authorization_server::{Authorization, AuthorizationServer};
use tonic::Code;
use tonic::transport::server::TcpIncoming;
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::authorize::{builder, held, node, sent};
use crate::fake_nodes::Action;

fn fake() -> Fake {
    Fake::new()
        .key("good", Identity::of_client("acme"))
        .limit("plan", 2, Duration::from_secs(60))
        .limit("tokens", 1000, Duration::from_secs(60))
        .concurrent("slot", 1)
        .route("api", Route::new().prefix("/").limit("plan").limit("slot"))
        .route("admin", Route::new().prefix("/admin").role("admin"))
        .route("chat", Route::new().usage_limit("tokens", 100))
}

fn request(path: &str, key: &str) -> Request<Body> {
    Request::get(path).header("x-api-key", key).body(Body::empty()).unwrap()
}

fn ends(fake: &Fake) -> Vec<End> {
    let end = |call| if let RecordedCall::Settle(it) = call { Some(it.end) } else { None };
    fake.calls().into_iter().filter_map(end).collect()
}

fn endless() -> Body {
    Body::from_stream(stream::iter([Ok::<_, Infallible>("line")]).chain(stream::pending()))
}

async fn call(fake: &Fake, handler: axum::routing::MethodRouter) -> Response<Body> {
    let app = Router::new().route("/", handler).layer(AuthorizeLayer::new(fake.clone(), "api"));
    app.oneshot(request("/", "good")).await.unwrap()
}

#[tokio::test]
async fn only_allowed_requests_reach_the_handler() {
    let fake = fake();
    let hello = async |identity: Extension<Identity>| identity.0.client.unwrap();
    let app = Router::new().fallback(hello).layer(AuthorizeLayer::by_request_line(fake.clone()));
    fake.fail_next(Error::Overloaded { in_flight_max: 1 });
    for (path, key, status) in [
        ("/", "good", 503),
        ("/", "bad", 401),
        ("/admin", "good", 403),
        ("/", "good", 200),
        ("/", "good", 200),
        ("/", "good", 429),
    ] {
        let response = app.clone().oneshot(request(path, key)).await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(response.headers().contains_key("ratelimit"), matches!(status, 200 | 429));
        assert_eq!(response.collect().await.unwrap().to_bytes() == "acme", status == 200);
    }
}

#[tokio::test]
async fn stream_holds_its_slot_until_dropped() {
    let fake = fake();
    let mut response = call(&fake, get(async || endless())).await;
    response.frame().await.unwrap().unwrap();
    assert_eq!(call(&fake, get("")).await.status(), 429);
    drop(response);
    assert_eq!(call(&fake, get("")).await.status(), 200);
    assert_eq!(ends(&fake), [End::Cancelled, End::Complete]);
}

#[tokio::test]
async fn nested_layers_charge_each_route_once() {
    let fake = fake();
    let report = async |it: Extension<Admission>| it.report_usage(Usage::new(3, 4));
    let layer = |route| AuthorizeLayer::new(fake.clone(), route);
    let app =
        Router::new().fallback(report).layer(layer("api")).layer(layer("api")).layer(layer("chat"));
    assert_eq!(app.oneshot(request("/", "good")).await.unwrap().status(), 200);
    let usage = |call| if let RecordedCall::Settle(it) = call { it.usage } else { None };
    assert_eq!(
        Vec::from_iter(fake.calls().into_iter().filter_map(usage)),
        vec![Usage::new(3, 4); 2]
    );
}

#[tokio::test]
async fn another_tollgate_or_key_is_asked() {
    let (fake, other) = (fake(), Fake::new().route("api", Route::new()));
    let inner = |fake| get("").layer(AuthorizeLayer::new(fake, "api"));
    assert_eq!(call(&fake, inner(other)).await.status(), 401);
    let change = tower::util::MapRequestLayer::new(|mut request: Request<Body>| {
        request.headers_mut().insert("x-api-key", 1.into());
        request
    });
    assert_eq!(call(&fake, inner(fake.clone()).layer(change)).await.status(), 401);
}

#[tokio::test]
async fn unpolled_ends_count_as_complete() {
    let fake = fake();
    let mut sized = call(&fake, get(async || ([("content-length", "4")], endless()))).await;
    sized.frame().await.unwrap().unwrap();
    drop(call(&fake, get(async || (http::StatusCode::NOT_MODIFIED, endless()))).await);
    assert_eq!(ends(&fake), [End::Complete; 2]);
}

#[tokio::test]
async fn panics_and_broken_bodies_fail() {
    fn panics<T>() -> T {
        panic!("as the test requires")
    }
    let panicking = || stream::poll_fn(|_| panics::<Poll<Option<Result<String, Infallible>>>>());
    for handler in [
        get(async || panics::<()>()),
        get(move || ready(Body::from_stream(panicking()))),
        get(async || Body::from_stream(stream::iter([Err::<String, _>(std::fmt::Error)]))),
    ] {
        let fake = fake();
        let own = fake.clone();
        drop(tokio::spawn(async move { call(&own, handler).await.collect().await }).await);
        assert_eq!(ends(&fake), [End::Failed]);
    }
}

#[tokio::test]
async fn reported_usage_replaces_the_estimate() {
    let fake = fake();
    let chat = async |admission: Extension<Admission>| admission.report_usage(Usage::new(3, 4));
    let app = Router::new().fallback(chat).layer(AuthorizeLayer::new(fake.clone(), "chat"));
    app.oneshot(request("/", "good")).await.unwrap();
    let tokens = Check::limit("tokens").value("client", "acme").hits(0);
    assert_eq!(fake.peek(&tokens).await.unwrap().remaining(), Some(993));
}

#[tokio::test]
async fn failure_costs_only_after_output() {
    for (output, remaining) in [("", 1000), ("line", 900)] {
        let fake = fake();
        let chat =
            move || ready(Body::from_stream(stream::iter([Ok(output), Err(std::fmt::Error)])));
        let app = Router::new().fallback(chat).layer(AuthorizeLayer::new(fake.clone(), "chat"));
        app.oneshot(request("/", "good")).await.unwrap().collect().await.unwrap_err();
        let tokens = Check::limit("tokens").value("client", "acme").hits(0);
        assert_eq!(fake.peek(&tokens).await.unwrap().remaining(), Some(remaining));
    }
}

#[tokio::test]
async fn costs_read_headers_and_trailers() {
    let node = node([Action::message(&held())]).await;
    let handler = service_fn(|_| async {
        let trailers = HeaderMap::from_iter([("x-total".parse().unwrap(), 9.into())]);
        let body = Body::from("text").with_trailers(ready(Some(Ok(trailers))));
        Response::builder().status(201).header("x-cost", 3).header("x-other", 1).body(body)
    });
    let service = AuthorizeLayer::new(builder(&node).build().unwrap(), "api").layer(handler);
    let body = service.oneshot(request("/", "good")).await.unwrap().collect().await.unwrap();
    assert_eq!(body.trailers().unwrap()["x-total"], "9");
    node.wait_for_calls(2).await;
    let settlement: v1::SettleRequest = sent(&node, "/Settle").remove(0);
    assert_eq!((settlement.end(), settlement.status), (v1::RequestEnd::Complete, 201));
    assert_eq!(settlement.values.into_values().collect::<Vec<_>>(), ["3", "9"]);
}

#[cfg(feature = "axum")]
#[tokio::test]
async fn nested_router_sends_the_whole_request() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let node = node([Action::message(&held())]).await;
    let (errors, reported) = std::sync::mpsc::channel();
    let client = builder(&node).on_error(move |error| drop(errors.send(error.clone())));
    let inner = Router::new()
        .route("/{name}", get(async |identity: Identity| identity.client.unwrap()))
        .layer(AuthorizeLayer::by_request_line(client.build().unwrap()));
    let app = Router::new().nest("/v1", inner);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let app = app.into_make_service_with_connect_info::<std::net::SocketAddr>();
    tokio::spawn(axum::serve(listener, app).into_future());
    let head = b"GET /v1/a%2Fb?c=d HTTP/1.0\r\nhost: shop:80\r\nx-a: 1\r\nx-a: \xff\r\n\
        x-forwarded-for: 192.0.2.1\r\n\r\n";
    stream.write_all(head).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.ends_with("\r\n\r\nacme"), "{response}");
    let seen: v1::AuthorizeRequest = sent(&node, "/Authorize").remove(0);
    assert_eq!([seen.path, seen.host, seen.ip], ["/v1/a%2Fb?c=d", "shop:80", "127.0.0.1"]);
    assert_eq!(seen.headers.len(), 4);
    assert_eq!(reported.try_recv().unwrap().word(), "misconfigured");
}

/// Any generated service will do. Its `renew` responds with the caller's name.
struct Greeter;

type Reply<T> = tonic::Result<tonic::Response<T>>;

#[tonic::async_trait]
impl Authorization for Greeter {
    async fn renew(
        &self,
        request: tonic::Request<v1::RenewHoldsRequest>,
    ) -> Reply<v1::RenewHoldsResponse> {
        let client = request.extensions().get::<Identity>().unwrap().client.clone();
        Ok(v1::RenewHoldsResponse { lost: vec![client.unwrap()] }.into())
    }

    async fn authorize(
        &self,
        _: tonic::Request<v1::AuthorizeRequest>,
    ) -> Reply<v1::AuthorizeResponse> {
        Err(tonic::Status::unimplemented(""))
    }

    async fn settle(&self, _: tonic::Request<v1::SettleRequest>) -> Reply<v1::SettleResponse> {
        Err(tonic::Status::unimplemented(""))
    }

    async fn abandon(&self, _: tonic::Request<v1::AbandonRequest>) -> Reply<v1::AbandonResponse> {
        Err(tonic::Status::unimplemented(""))
    }
}

#[tokio::test]
async fn tonic_callers_get_grpc_statuses() {
    for protects_whole_server in [true, false] {
        let fake = fake().counts_by("plan", &["ip"]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let incoming = TcpIncoming::from(listener);
        let layer = AuthorizeLayer::new(fake.clone(), "api");
        let service = AuthorizationServer::new(Greeter);
        let mut server = tonic::transport::Server::builder();
        if protects_whole_server {
            tokio::spawn(server.layer(layer).add_service(service).serve_with_incoming(incoming));
        } else {
            tokio::spawn(server.add_service(layer.layer(service)).serve_with_incoming(incoming));
        }
        let channel = tonic::transport::Endpoint::from_shared(address).unwrap().connect_lazy();
        let mut client = AuthorizationClient::new(channel);
        let mut greet = async |key: &str| {
            let mut request = tonic::Request::new(v1::RenewHoldsRequest::default());
            request.metadata_mut().insert("x-api-key", key.parse().unwrap());
            client.renew(request).await.map(|it| it.into_inner().lost).map_err(|it| it.code())
        };
        fake.fail_next(Error::Overloaded { in_flight_max: 1 });
        assert_eq!(greet("good").await, Err(Code::Unavailable));
        assert_eq!(greet("bad").await, Err(Code::Unauthenticated));
        for _ in 0..2 {
            assert_eq!(greet("good").await.unwrap(), ["acme"]);
        }
        assert_eq!(greet("good").await, Err(Code::ResourceExhausted));
        assert_eq!(ends(&fake), [End::Complete; 2]);
        let by_address = Check::limit("plan").value("ip", "127.0.0.1");
        assert!(!fake.peek(&by_address).await.unwrap().allowed());
    }
}
