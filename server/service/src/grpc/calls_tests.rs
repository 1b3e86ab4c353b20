//! Unary calls that wait, for the ledger or for their caller: what they hold, and how they end.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::{Clock, ManualClock};
use tollgate_listen::budget::MemoryBudget;
use tollgate_proto::authorization::CheckResponse;
use tollgate_proto::message;
use tollgate_proto::rls::rate_limit_descriptor::Entry;
use tollgate_proto::rls::{RateLimitDescriptor, RateLimitRequest};
use tollgate_proto::v1::CheckStreamRequest;
use tonic::Code;

use super::*;
use crate::decide::testing::FakeLedger;
use crate::grpc::Http2Bounds;
use crate::grpc::executor::CHECK_STREAM;
use crate::grpc::fail_closed::SHOULD_RATE_LIMIT;
use crate::grpc::fixture::{self, Client, Reply, head, run};
use crate::grpc::unary::CHECK;
use crate::snapshot::ActiveConfig;

/// Longer than any test.
const FOR_EVER: Duration = Duration::from_secs(3_600);

/// More calls than may wait outside the budget.
const CALLS: usize = 5;

/// A client of a node whose ledger answers after `delay`.
async fn client(delay: Duration, bounds: Http2Bounds, budget: MemoryBudget, window: u32) -> Client {
    let config = Config::parse("tested", "limits: {one: {rate: 100/d}}", Path::new("")).unwrap();
    let secret = KeySecret::new([9; 16]);
    let active = ActiveConfig::new(config.domains().unwrap(), ResponseOptions::default(), &secret);
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::default());
    let fake =
        FakeLedger::new(store::ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 }, 1, &clock);
    fake.delay(delay);
    let decider = Arc::new(fake.decider(active, secret, Arc::clone(&clock)));
    let server = fixture::server(fixture::router(decider, clock).await, bounds, budget);
    Client::connect(&server, window).await
}

fn request() -> [Bytes; 1] {
    let entries = vec![message!(Entry { key: "limit".into(), value: "one".into() })];
    let descriptors = vec![message!(RateLimitDescriptor { entries })];
    let request =
        message!(RateLimitRequest { domain: "tollgate".into(), descriptors, hits_addend: 0 });
    [fixture::frame(&request.encode_to_vec())]
}

async fn until(condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), met).await.expect("it never holds");
}

#[test]
fn call_over_budget_is_denied() {
    run(async {
        let client = client(FOR_EVER, Http2Bounds::default(), MemoryBudget::new(0), 1_000).await;
        let mut waiting = Vec::new();
        for _ in 0..CALLS {
            waiting.push(client.start(head(SHOULD_RATE_LIMIT), &request(), true).await);
        }
        let (last, _) = waiting.pop().unwrap();
        assert!(Reply::read(last).await.unwrap().is_undecided_denial());
        let (routed, _open) = client.start(head(SHOULD_RATE_LIMIT), &[], false).await;
        assert!(Reply::read(routed).await.unwrap().is_undecided_denial());
        // E8: an error would allow the request if Envoy fails open.
        let (check, _open) = client.start(head(CHECK), &[], false).await;
        let reply = Reply::read(check).await.unwrap();
        let denial = CheckResponse::decode(&reply.body[5..]).unwrap();
        assert_eq!(
            (reply.code(), denial.status.unwrap().code),
            (Code::Ok, Code::Unavailable as i32)
        );
    });
}

#[test]
fn cancelled_call_returns_its_budget() {
    run(async {
        let budget = MemoryBudget::new(1 << 20);
        let client = client(FOR_EVER, Http2Bounds::default(), budget, 1_000).await;
        let mut waiting = Vec::new();
        for _ in 0..CALLS {
            waiting.push(client.start(head(SHOULD_RATE_LIMIT), &request(), true).await);
        }
        until(|| budget.used() > 0).await;
        drop(waiting);
        until(|| budget.used() == 0).await;
    });
}

#[test]
fn unread_response_holds_budget_until_reset() {
    run(async {
        let budget = MemoryBudget::new(1 << 20);
        let bounds = Http2Bounds { wait_max: Duration::from_millis(300), ..Http2Bounds::default() };
        let client = client(Duration::ZERO, bounds, budget, 0).await;
        let mut bodies = Vec::new();
        for _ in 0..CALLS {
            bodies.push(client.start(head(SHOULD_RATE_LIMIT), &request(), true).await.0);
        }
        until(|| budget.used() > 0).await;
        for response in bodies {
            assert!(Reply::read(response).await.unwrap_err().is_reset());
        }
        assert_eq!(budget.used(), 0);
    });
}

#[test]
fn tiny_window_gets_the_whole_response() {
    run(async {
        let client = client(Duration::ZERO, Http2Bounds::default(), MemoryBudget::new(0), 1).await;
        let reply = client.call(head(SHOULD_RATE_LIMIT), &request()).await;
        assert_eq!(reply.code(), Code::Ok);
        assert!(crate::grpc::frame::single_message(&reply.body).is_some());
    });
}

#[test]
fn many_small_messages_are_all_answered() {
    run(async {
        let budget = MemoryBudget::new(64 << 20);
        let client = client(Duration::ZERO, Http2Bounds::default(), budget, 4_096).await;
        let message = fixture::frame(&CheckStreamRequest { id: 1, check: None }.encode_to_vec());
        let messages = vec![message; 50_000];
        let one = client.call(head(CHECK_STREAM), &messages[..1]).await;
        let all = client.call(head(CHECK_STREAM), &messages).await;
        assert_eq!((all.code(), all.body.len()), (Code::Ok, one.body.len() * messages.len()));
    });
}

#[test]
fn oversized_heads_are_denied() {
    run(async {
        let client =
            client(Duration::ZERO, Http2Bounds::default(), MemoryBudget::new(0), 1_000).await;
        let mut many = head(SHOULD_RATE_LIMIT);
        for _ in 0..FIELDS_MAX {
            many.headers_mut().append("a", 1.into());
        }
        assert!(client.call(many, &request()).await.is_undecided_denial());
        let mut long = head(SHOULD_RATE_LIMIT);
        long.headers_mut().insert("tracestate", "a".repeat(60 << 10).parse().unwrap());
        assert!(client.call(long, &request()).await.is_undecided_denial());
    });
}

#[test]
fn plain_http2_gets_415_or_405() {
    run(async {
        let budget = MemoryBudget::new(1 << 20);
        let client = client(Duration::ZERO, Http2Bounds::default(), budget, 1_000).await;
        for path in [SHOULD_RATE_LIMIT, CHECK, "/grpc.health.v1.Health/Check", "/healthz"] {
            for (method, content_type, expected) in [
                ("GET", None, 415),
                ("POST", None, 415),
                ("POST", Some("text/plain"), 415),
                ("POST", Some("application/grpc-web"), 415),
                ("GET", Some("application/grpc"), 405),
                ("POST", Some("application/grpc+proto"), 200),
            ] {
                let mut head =
                    http::Request::builder().method(method).uri(format!("http://a{path}"));
                if let Some(content_type) = content_type {
                    head = head.header("content-type", content_type);
                }
                let (response, _) = client.start(head.body(()).unwrap(), &request(), true).await;
                let response = response.await.unwrap();
                assert_eq!(response.status(), expected, "{method} {path} {content_type:?}");
                assert_eq!(response.headers().contains_key("allow"), expected == 405);
            }
        }
    });
}
