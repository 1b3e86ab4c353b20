//! The driver against the floor: a real server process, real connections.

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use envoy_types::pb::envoy::extensions::common::ratelimit::v3::RateLimitDescriptor;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use envoy_types::pb::envoy::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};
use prost::Message as _;
use tollgate_benches::bodies::Bodies;
use tollgate_benches::drive::{ConnectionPool, LoadError, Order, RunLength, RunSpec, Shape};
use tollgate_benches::floor;
use tollgate_benches::method::{CHECK, Method, RLS, code_of};
use tollgate_benches::process::{ServerProcess, StartError};
use tollgate_benches::usage;
use tollgate_proto::authorization::{
    CheckRequest, CheckResponse, DeniedHttpResponse, HttpResponse, Status,
};

const TIME_MAX: Duration = Duration::from_secs(20);
const SHAPE: Shape = Shape { connections: 3, streams: 5 };

fn floor(workers: usize) -> Result<ServerProcess, StartError> {
    floor::start(Path::new(env!("CARGO_BIN_EXE_floor-rls")), workers, None)
}

fn work(calls: u64, time_max: Duration) -> RunSpec {
    let request = |descriptors| RateLimitRequest {
        domain: "test".to_owned(),
        descriptors: vec![RateLimitDescriptor::default(); descriptors],
        hits_addend: 0,
    };
    let bodies = Arc::new(Bodies::encode([request(2), request(3)]));
    RunSpec { bodies, order: Order::Random, length: RunLength::Calls(calls), seed: 1, time_max }
}

#[tokio::test]
async fn any_worker_count_serves_all_calls() {
    for workers in [1, 2] {
        let server = floor(workers).unwrap();
        let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
        let work = work(2_000, TIME_MAX);
        let response: RateLimitResponse =
            pool.call_once(work.bodies.first(), TIME_MAX).await.unwrap();
        assert_eq!(response.overall_code(), Code::Ok);
        assert_eq!(response.statuses.len(), 2);

        let before = usage::cpu_time(server.pid()).unwrap();
        let outcome = pool.run(&work).await.unwrap();
        assert_eq!((outcome.ok, outcome.over, outcome.other), (2_000, 0, 0));
        assert_eq!((outcome.failed, outcome.first_failure), (0, None));
        assert_eq!(outcome.latency.len(), 2_000);
        assert!(usage::cpu_time(server.pid()).unwrap() > before);
    }
}

#[tokio::test]
async fn timed_run_counts_its_calls() {
    let server = floor(1).unwrap();
    let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
    let work = RunSpec { length: RunLength::Time(Duration::from_millis(50)), ..work(0, TIME_MAX) };
    let outcome = pool.run(&work).await.unwrap();
    assert!(outcome.ok > 0);
    assert_eq!((outcome.completed(), outcome.failed), (outcome.ok, 0));
}

#[tokio::test]
async fn cpu_time_is_read_per_thread() {
    let server = floor(2).unwrap();
    let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
    let cores = || usage::threads(server.pid(), "core-").unwrap();
    // A thread has its name once it runs.
    assert_eq!(pool.run(&work(100, TIME_MAX)).await.unwrap().failed, 0);
    let before = cores();
    assert_eq!(before.iter().map(|(name, _)| &**name).collect::<Vec<_>>(), ["core-0", "core-1"]);
    assert_eq!(pool.run(&work(2_000, TIME_MAX)).await.unwrap().failed, 0);
    let is_more = |(after, before): (&(String, Duration), &(String, Duration))| after.1 > before.1;
    assert!(cores().iter().zip(&before).all(is_more), "{before:?}");
}

#[tokio::test]
async fn refused_calls_fail_with_a_reason() {
    let server = floor(1).unwrap();
    let pool =
        ConnectionPool::connect(server.address(), Method { path: "/no.Such/Method", ..RLS }, SHAPE)
            .await
            .unwrap();
    let outcome = pool.run(&work(100, TIME_MAX)).await.unwrap();
    assert_eq!((outcome.ok, outcome.failed), (0, 100));
    assert!(outcome.first_failure.unwrap().starts_with("grpc-status 12"));
}

#[tokio::test]
async fn server_exit_fails_remaining_calls() {
    let server = floor(1).unwrap();
    let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
    assert_eq!(pool.run(&work(100, TIME_MAX)).await.unwrap().ok, 100);
    drop(server);
    let outcome = pool.run(&work(100, TIME_MAX)).await.unwrap();
    assert_eq!((outcome.ok, outcome.failed), (0, 100));
}

#[tokio::test]
async fn silent_server_hits_the_deadline() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let pool = ConnectionPool::connect(silent.local_addr().unwrap(), RLS, SHAPE).await.unwrap();
    let ran = pool.run(&work(100, Duration::from_millis(100))).await;
    assert!(matches!(ran, Err(LoadError::Deadline { .. })), "{ran:?}");
}

#[tokio::test]
async fn floor_returns_fixed_authz_response() {
    let denied = HttpResponse::DeniedResponse(DeniedHttpResponse::default());
    let status = Some(Status { code: 7, message: "forbidden".to_owned(), details: Vec::new() });
    let expected = CheckResponse { status, http_response: Some(denied), dynamic_metadata: None };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), expected.encode_to_vec()).unwrap();
    let floor = Path::new(env!("CARGO_BIN_EXE_floor-rls"));
    let server = floor::start(floor, 1, Some(file.path())).unwrap();

    let pool = ConnectionPool::connect(server.address(), CHECK, SHAPE).await.unwrap();
    let bodies = Arc::new(Bodies::encode([CheckRequest::default()]));
    let response: CheckResponse = pool.call_once(bodies.first(), TIME_MAX).await.unwrap();
    assert_eq!((code_of(&response), &response), (Code::OverLimit, &expected));
    let outcome = pool.run(&RunSpec { bodies, ..work(100, TIME_MAX) }).await.unwrap();
    assert_eq!((outcome.over, outcome.failed), (100, 0));
}
