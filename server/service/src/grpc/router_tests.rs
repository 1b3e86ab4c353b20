//! Messages that never end, and answers that take longer than a message may.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use prost::Message;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::{Clock, ManualClock};
use tollgate_proto::authorization::{self, AttributeContext, HttpAttributes, attribute_context};
use tollgate_proto::message;
use tollgate_proto::rls::rate_limit_descriptor::Entry;
use tollgate_proto::rls::{RateLimitDescriptor, RateLimitRequest};
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{CheckRequest, NamedLimit, Subject};
use tollgate_registry::Registry;
use tonic::Code;

use super::*;
use crate::authorize::{SharedAuthState, testing};
use crate::decide::testing::FakeLedger;
use crate::grpc::fixture::{self, router};
use crate::ledger::LedgerError;
use crate::snapshot::ActiveConfig;

const CHECK: &str = "/tollgate.v1.Decisions/Check";

/// A node whose ledger is replicated, and that ledger.
async fn node() -> (Arc<FakeLedger>, Router) {
    let text = "limits:\n  one: { by: [user], limit: 100, window: 365d }\n";
    let config = Config::parse("tested", text, Path::new("")).unwrap();
    let secret = KeySecret::new([9; 16]);
    let active = ActiveConfig::new(config.domains().unwrap(), ResponseOptions::default(), &secret);
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::default());
    let fake =
        FakeLedger::new(store::ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 }, 1, &clock);
    let decider = Arc::new(Arc::clone(&fake).decider(active, secret, Arc::clone(&clock)));
    (fake, router(decider, clock).await)
}

/// The status code of a call that fails.
async fn error_code<B>(router: &Router, path: &str, body: B) -> Code
where
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<StdError> + Send,
{
    let head = Request::post(path).header("content-type", "application/grpc");
    let response = router.call(head.header("grpc-timeout", "20S").body(body).unwrap()).await;
    tonic::Status::from_header_map(response.unwrap().headers()).unwrap().code()
}

fn message(message: &impl Message) -> Full<Bytes> {
    Full::from(fixture::frame(&message.encode_to_vec()))
}

#[tokio::test(start_paused = true)]
async fn unfinished_message_times_out() {
    let (_, router) = node().await;
    let never = || StreamBody::new(stream::pending::<Result<Frame<Bytes>, Infallible>>());
    assert_eq!(error_code(&router, CHECK, never()).await, Code::DeadlineExceeded);
    let response = router.call(fixture::head(SHOULD_RATE_LIMIT).map(|()| never())).await.unwrap();
    let body = http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes();
    assert!(fixture::Reply { body: body.into(), ..Default::default() }.is_undecided_denial());
}

#[tokio::test(start_paused = true)]
async fn response_may_outlast_message_timeout() {
    let (fake, router) = node().await;
    fake.delay(Duration::from_secs(15));
    let entry = |key: &str, value: &str| message!(Entry { key: key.into(), value: value.into() });
    let entries = vec![entry("limit", "one"), entry("user", "u")];
    let descriptor = message!(RateLimitDescriptor { entries });
    let request = message!(RateLimitRequest {
        domain: "tollgate".into(),
        descriptors: vec![descriptor],
        hits_addend: 1,
    });
    fake.fail(LedgerError::NoLeader);
    assert_eq!(error_code(&router, SHOULD_RATE_LIMIT, message(&request)).await, Code::Unavailable);
    let values = [("user".to_owned(), "u".to_owned())].into();
    let kind = Some(Kind::Limit(NamedLimit { name: "one".into(), values, tier: String::new() }));
    let check = CheckRequest { subject: Some(Subject { kind }), ..CheckRequest::default() };
    fake.fail(LedgerError::NoLeader);
    assert_eq!(error_code(&router, CHECK, message(&check)).await, Code::Unavailable);
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "the runtime's virtual time")]
async fn key_guesser_is_delayed_within_deadline() {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::default());
    let decider = testing::decider(Arc::clone(&clock));
    let sources = SharedAuthState::new(Registry::in_memory(Arc::clone(&clock)), Handle::current());
    let text = "providers: {keys: {api_key: {}}}\nroutes: [{id: r, auth: keys}]\n\
                authorization: {api_keys: {invalid_key_rate: 1/d}}";
    testing::load(&decider, &sources, text);
    let router = router(decider, clock).await;
    let http = message!(HttpAttributes {
        method: "GET".to_owned(),
        host: "a".to_owned(),
        path: "/".to_owned(),
        headers: [("x-api-key".to_owned(), "guess".to_owned())].into()
    });
    let request = message!(attribute_context::Request { time: None, http: Some(http) });
    let attributes = message!(AttributeContext { request: Some(request) });
    let guess = message!(authorization::CheckRequest { attributes: Some(attributes) });
    // The first one is free.
    for (timeout, late) in [("20S", 0), ("20S", 1_000), ("400m", 100)] {
        let head = Request::post("/envoy.service.auth.v3.Authorization/Check")
            .header("content-type", "application/grpc")
            .header("grpc-timeout", timeout);
        let started = Instant::now();
        assert!(router.call(head.body(message(&guess)).unwrap()).await.is_ok());
        // A timer ends up to a millisecond later.
        let took = started.elapsed().as_millis();
        assert!((late..late + 5).contains(&took), "{timeout}: {took} ms");
    }
}

#[tokio::test]
async fn unknown_paths_are_unimplemented() {
    let (_, router) = node().await;
    for known in ["/", "/tollgate.v1.Leases", CHECK, CHECK_STREAM, SHOULD_RATE_LIMIT] {
        let code = error_code(&router, &format!("{known}X"), message(&())).await;
        assert_eq!(code, Code::Unimplemented, "{known}");
    }
}

#[tokio::test]
async fn exchange_answers_like_single_calls_and_declines_the_rest() {
    let (_, router) = node().await;
    let call = async |path: &str, body: Vec<u8>| {
        let head = Request::post(path).header("content-type", "application/grpc");
        let response = router.call(head.body(Full::from(body)).unwrap()).await.unwrap();
        http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes()
    };
    let check = |path: String| {
        let http = message!(HttpAttributes { method: "GET".to_owned(), path });
        let request = Some(message!(attribute_context::Request { time: None, http: Some(http) }));
        let attributes = Some(message!(AttributeContext { request }));
        message!(authorization::CheckRequest { attributes }).encode_to_vec()
    };
    let frame = |id, message| fixture::frame(&Check { id, message }.encode_to_vec());
    let (valid, large) = (check("/".to_owned()), check("/".repeat(2_000)));
    let requests = [frame(8, large), frame(9, vec![0xff]), frame(7, valid.clone())].concat();
    let (declined, responses) =
        ([frame(8, Vec::new()), frame(9, Vec::new())].concat(), call(EXCHANGE, requests).await);
    let answer = Check::decode(&responses.strip_prefix(&*declined).unwrap()[5..]).unwrap();
    let single = call(crate::grpc::unary::CHECK, fixture::frame(&valid).into()).await;
    let http =
        |message: &[u8]| authorization::CheckResponse::decode(message).unwrap().http_response;
    assert!(http(&single[5..]).is_some());
    assert_eq!((answer.id, http(&answer.message)), (7, http(&single[5..])));
}
